// Tests of lib/page/merge.js. The page's scripts share one scope, so they are evaluated in the global one.
import assert from 'node:assert/strict';
import {readFileSync} from 'node:fs';
import test from 'node:test';
import vm from 'node:vm';

for (const name of ['bytes', 'dom', 'field', 'diff', 'merge'])
    vm.runInThisContext(readFileSync(new URL(`../../lib/page/${name}.js`, import.meta.url), 'utf8'), `${name}.js`);

/** Each case has the base, the two changed texts, and the expected value of `property`, whichever change is one's own. */
function expect(property, cases) {
    for (const [base, one, other, expected] of cases) {
        for (const [mine, theirs] of [[one, other], [other, one]]) {
            const result = globalThis.merged(base, mine, theirs), story = JSON.stringify({base, mine, theirs, result});
            assert.equal(result[property], expected, story);
            assert.ok(result.both === undefined || result.field === undefined, story);
        }
    }
}

/** Returns a function that draws a number below its argument, always in the same sequence. */
function randomNumbers(state = 1) {
    return limit => (state = state * 48271 % 0x7fffffff) % limit;
}

const json = fields => JSON.stringify(fields, null, 1);
const script = fields => Object.entries(fields).map(([name, value]) => `export ${name}=${value}\n`).join('');

test('changes at different places are merged', () => expect('both', [
    ['a=1\nb=2\n', 'a=3\nb=2\n', 'a=1\nb=4\nc=5\n', 'a=3\nb=4\nc=5\n'],
    ['a=1\nb=2\n', 'a=3\nb=2\n', 'a=1\nb=4\n', 'a=3\nb=4\n'],
    ['a\r\nb\r\nc\r\n', 'x\r\na\r\nb\r\nc\r\n', 'a\r\nb\r\n', 'x\r\na\r\nb\r\n'],
    ['a b c', 'x b c', 'x b y', 'x b y'],
    ['a: on\nb: 1\nc: off\n', 'a: off\nb: 1\nc: on\n', 'a: off\nb: 1\nc: off\n', 'a: off\nb: 1\nc: on\n'],
    ['{"a": {"x": 1}, "b": {"x": 1}}', '{"a": {"x": 2}, "b": {"x": 1}}', '{"a": {"x": 1}, "b": {"x": 3}}', '{"a": {"x": 2}, "b": {"x": 3}}'],
    ['- a: 1\n- b: 2\n', '- p: 1\n- a: 1\n- b: 2\n', '- a: 1\n- b: 2\n- p: 2\n', '- p: 1\n- a: 1\n- b: 2\n- p: 2\n'],
    ['[s]\na=1\n[t]\n', '[s]\np=1\na=1\n[t]\n', '[s]\na=1\n[t]\np=2\n', '[s]\np=1\na=1\n[t]\np=2\n'],
    [script({a: 1, b: 2}), script({p: 1, a: 1, b: 2}), script({a: 1, b: 2, q: 2}), script({p: 1, a: 1, b: 2, q: 2})],
    [json({a: 1, b: 2, c: 3, d: 4}), json({b: 2, c: 3, d: 4}), json({b: 2, c: 3, d: 5}), json({b: 2, c: 3, d: 5})],
    [json({a: 1, b: 2, c: 3, d: 4}), json({b: 2, c: 3, a: 1, d: 4}), json({a: 1, b: 2, c: 3, d: 4}), json({b: 2, c: 3, a: 1, d: 4})],
]));

test('changes that overlap, or may overlap, and binary values are not merged', () => expect('both', [
    ['a\n', 'a\nb\n', 'a\nc\n'],
    ['x.a: 1\nx.b: 1\n', 'x.b: 1\n', 'y.a: 1\nx.b: 1\n'],
    ['1.0.0', '2.0.0', '1.0.1'],
    ['[{on: 0, id: a}, {on: 0, id: b}]', '[{on: 0, id: b}]', '[{on: 1, id: a}, {on: 0, id: b}]'],
    ['port=10', 'port=20', 'port=11'],
    ['admins: [ann, bob, cy, dee]', 'admins: [bob, cy, dee, ann]', 'admins: [bob, cy, dee]'],
    ['hosts=a b c d\nx=1\nfirst=a', 'hosts=b c d a\nx=1\nfirst=z', 'hosts=b c d\nx=1\nfirst=a'],
    ['admins: [ann, bob,\n  cy, dee]\n', 'admins: [bob,\n  cy, dee, ann]\n', 'admins: [bob,\n  cy, dee]\n'],
    ['h: [a:80, b:80,\n  c:80, d:80]\n', 'h: [b:80,\n  c:80, d:80, a:80]\n', 'h: [b:80,\n  c:80, d:80]\n'],
    ['h: [s://a, s://b,\n  s://c, s://d]\n', 'h: [s://b,\n  s://c, s://d, s://a]\n', 'h: [s://b,\n  s://c, s://d]\n'],
    ['{"admins": "ann,bob,cy,dee"}', '{"admins": "bob,cy,dee,ann"}', '{"admins": "bob,cy,dee"}'],
    ['\xff a b c', '\xff x b c', '\xff a b y'],
]));

test('two changes or additions of one field are a conflict on that field', () => expect('field', [
    ['{"a": "x y z"}', '{"a": "X y z"}', '{"a": "x y Z"}', 'a'],
    ['{"a": 1}', '{"a": 2}', '{"a": 3}', 'a'],
    ['{"a": 1, "b": 2}', '{"\\u0070": [], "a": 1, "b": 2}', '{"a": 1, "b": 2, "p": []}', 'p'],
    ['a: 1\nb: 2\n', 'p: 1\na: 1\nb: 2\n', 'a: 1\nb: 2\np: 2\n', 'p'],
    [script({a: 1, b: 2}), script({p: 1, a: 1, b: 2}), script({a: 1, b: 2, p: 2}), 'p'],
    [script({p: 0, a: 1, b: 2, c: 3}), script({a: 1, b: 2, p: 1, c: 3}), script({a: 1, b: 2, c: 3, p: 2}), 'p'],
    ['a=1\nb=2\n', 'declare -x p=1\na=1\nb=2\n', 'a=1\nb=2\np=2\n', 'p'],
    ['a = 1\nb = 2\n', 'log level = 1\na = 1\nb = 2\n', 'a = 1\nb = 2\nlog level = 2\n', 'log level'],
]));

test('a move does not undo a deletion', () => {
    const base = {a: 1, b: 2, c: 3, d: {e: 4}}, {a, ...rest} = base;
    expect('field', [
        [json(base), json(rest), json({b: 2, c: 3, a, d: {e: 4}}), 'a'],
        [json(base), json(rest), json({b: 2, c: 3, a: 9, d: {e: 4}}), 'a'],
        [json(base), json(rest), json({b: 2, c: 3, d: {a, e: 4}}), 'a'],
        [json({l: [1, 2, 3, 4]}), json({l: [2, 3, 4]}), json({l: [2, 3, 1, 4]}), 'l'],
        [script({a: 1, b: 2, c: 3}), script({b: 2, c: 3}), script({b: 2, c: 3, a: 1}), 'a'],
    ]);
    expect('both', [['x\ny\nz\n', 'y\nz\n', 'y\nz\nx\n'], ['w\nx\ny\nz\n', 'x\ny\nw\nz\n', 'x\ny\nz\nw\n']]);
});

test('a change that meets no other is reproduced', () => {
    const draw = randomNumbers(), text = () => Array.from({length: draw(30)}, () => 'ab \n'[draw(4)]).join('');
    expect('both', Array.from({length: 300}, () => [text(), text()]).map(([a, b]) => [a, b, a, b]));
});

for (const [kind, write, read] of [
    ['indented JSON', json, text => [...text.matchAll(/"(\w)": (\d+)/g)]],
    ['compact JSON', JSON.stringify, text => [...text.matchAll(/"(\w)":(\d+)/g)]],
    ['a shell script', script, text => [...text.matchAll(/^export (\w)=(\d+)$/gm)]],
]) {
    test(`a merge of random changes to ${kind} has each field as the one who changed it left it`, () => {
        const draw = randomNumbers(), base = {a: 1, b: 2, c: 3, d: 4, e: 5, f: 6, g: 7};
        const changed = () => {
            const fields = Object.entries(base);
            for (let steps = 1 + draw(2); steps > 0; steps--) {
                const at = draw(fields.length), [[name, value]] = fields.splice(at, 1), other = 10 + draw(3);
                const [place, ...added] = [[at], [at, [name, other]], [draw(fields.length + 1), [name, draw(2) ? value : other]],
                    [at, [name, value], ['pq'[draw(2)], other]]][draw(4)];
                fields.splice(place, 0, ...added);
            }
            return Object.fromEntries(fields);
        };
        let merges = 0;
        for (let round = 0; round < 1000; round++) {
            const mine = changed(), theirs = changed(), {both} = globalThis.merged(write(base), write(mine), write(theirs));
            if (both === undefined)
                continue;
            const story = JSON.stringify({mine, theirs, both}), expected = [];
            for (const name of 'abcdefgpq') {
                const values = new Set([mine[name], theirs[name]].filter(value => value !== base[name]));
                assert.ok(values.size < 2, story);
                const [value] = values.size > 0 ? values : [base[name]];
                if (value !== undefined)
                    expected.push(`${name}=${value}`);
            }
            assert.deepEqual(read(both).map(([, name, value]) => `${name}=${value}`).sort(), expected, story);
            merges++;
        }
        assert.ok(merges > 100, `only ${merges} changes were merged`);
    });
}
