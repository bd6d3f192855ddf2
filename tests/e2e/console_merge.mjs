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

test('changes of different fields are merged', () => expect('both', [
    ['a=1\nb=2\n', 'a=3\nb=2\n', 'a=1\nb=4\nc=5\n', 'a=3\nb=4\nc=5\n'],
    ['a=1\nb=2', 'a=1\nb=4', 'a=1\nb=2\nc=5\n', 'a=1\nb=4\nc=5\n'],
    ['a=\r\nb=\r\n', 'x=\r\na=\r\nb=\r\n', 'a=\r\n', 'x=\r\na=\r\n'],
    ['---\na: [\n  1,\n]\nb: "(" # it\'s\n', '---\na: []\nb: "(" # it\'s\n', '---\na: [\n  1,\n]\nb: 2\n', '---\na: []\nb: 2\n'],
    ['a=\r\nb=\r\n', 'a=\r\nb=', 'a=\r\nb=\r\nc=\r\n', 'a=\r\nb=\r\nc='],
    ['# x\na:\n- 1\nb: 1\n', '# y\na:\n- 1\nb: 2\n', '# x\na:\n- 1\n- 2\nb: 1\n', '# y\na:\n- 1\n- 2\nb: 2\n'],
    ['{"a": {"x": 1}, "b": {"x": 1}}', '{"a": {"x": 2}, "b": {"x": 1}}', '{"a": {"x": 1}, "b": {"x": 3}}', '{"a": {"x": 2}, "b": {"x": 3}}'],
    ['{"a":"},\\"","A":[1,{}]}', '{"a":1.0e3,"A":[1,{}]}', '{"a":"},\\"","A":[]}\n', '{"a":1.0e3,"A":[]}\n'],
    ['{"a":1,"b":2}', '{"a":1}', '{"b":2}', '{}'],
    ['[s]\na=1\n[t]\n', '[s]\np=1\na=1\n[t]\n', '[s]\na=1\n[t]\np=2\n', '[s]\np=1\na=1\n[t]\np=2\n'],
    [script({a: 1, b: 2}), script({p: 1, a: 1, b: 2}), script({a: 1, b: 2, q: 2}), script({p: 1, a: 1, b: 2, q: 2})],
    [json({a: 1, b: 2, c: 3, d: 4}), json({b: 2, c: 3, d: 4}), json({a: 1, b: 2, c: 3, d: 5}), json({b: 2, c: 3, d: 5})],
]));

test('lists, repeated names, new orders and binary values are not merged', () => {
    const [al, bo] = ['al', 'bo'].map(name => ({name, admin: true})), revoked = {...al, admin: false};
    const lines = heading => records => records.map(({name, admin}) => `${heading}name: ${name}\n  admin: ${admin}\n`).join('');
    for (const write of [json, users => json({users}), lines('- '), lines('[[user]]\n'), lines('user:\n  '), lines('')])
        expect('both', [[[al, bo], [bo, al], [revoked, bo]].map(write)]);
    expect('both', [
        ['a=\n', 'a=\nb=\n', 'a=\nc=\n'],
        ['m="\nx=1\ny=1"\n', 'm="\nx=1\nz=1\ny=1"\n', 'm=1\n'],
        ['m=(\nx=1\n)\n', 'm=(\nz=1\nx=1\n)\n', 'm=1\n'],
        ['a: 1\n---\nb: 1\n', 'a: 1\n', 'a: 1\n---\nb: 1\nc: 1\n'],
        ['a=1\n [s]\nb=1\n', 'a=1\n', 'a=1\n [s]\nb=1\nc=1\n'],
        ['d=C:\\\nb=1\nc=1\n', 'd=C:\\\nb=2\nc=1\n', 'd=C:\\\nb=1\nc=1\nb=3\n'],
        ['h=a=s://a,\nb=s://b,\nc=s://c\n', 'h=b=s://b,\nc=s://c\n', 'h=a=s://a,\nb=s://b,\nc=s://d\n'],
        ['User a\n', 'Port 1\nUser a\n', 'User a\nPort 2\n'],
        ['x\ny\nz\n', 'y\nz\n', 'y\nz\nx\n'],
        ['a=1\nb=2\nc=3\n', 'b=2\na=1\nc=3\n', 'a=1\nb=2\nc=4\n'],
        ['p=1\na=1\nb=1\n', 'p=2\na=1\nb=1\n', 'p=1\na=1\nb=1\np=3\n'],
        ['{"p":1,"a":1}', '{"p":2,"a":1}', '{"p":1,"a":1,"p":3}'],
        ['{"a":1,"b":1}', '{"a":2,"b":1}', '{"a":1,"b":1'],
        ['a=1\nb=1\n', 'a=1\n[s]\n', 'a=1\nb=1\nc=1\n'],
        ['a=\xff\nb=1\n', 'a=\xfe\nb=1\n', 'a=\xff\nb=2\n'],
    ]);
});

test('two changes, additions or deletions of one field are a conflict on that field', () => expect('field', [
    ['{"a": "x y z"}', '{"a": "X y z"}', '{"a": "x y Z"}', 'a'],
    ['{"a": {"x": 1, "y": 1}}', '{"a": {"x": 2, "y": 1}}', '{"a": {"x": 1, "y": 2}}', 'a'],
    ['{"a": 1, "b": 2}', '{"\\u0070": [], "a": 1, "b": 2}', '{"a": 1, "b": 2, "p": []}', 'p'],
    ['{"a": 1, "d": {}}', '{"d": {}}', '{"d": {"a": 1}}', 'a'],
    ['admins=ann,bob\nguests=cy\n', 'admins=bob\nguests=cy\n', 'admins=bob\nguests=cy,ann\n', 'admins'],
    ['[[s]]\na=1\n[t]\n', '[[s]]\na=2\n[t]\n', '[[s]]\na=1\n[t]\n[ "s".tls ]\n', '[[s]]'],
    ['[s]\na=1\nb=1\n', '[s]\na=2\nb=1\n', '[s]\na=1\nb=2\n', '[s]'],
    ['\xef\xbb\xbfa: 1\nb: 2\n', '\xef\xbb\xbf"p": 1\na: 1\nb: 2\n', '\xef\xbb\xbfa: 1\nb: 2\np: 2\n', 'p'],
    ['a: 1\n', '.p q: 1\na: 1\n', 'a: 1\n.p q: 2\n', '.p q'],
    ['a=1\nb=2\n', 'declare -x p=1\na=1\nb=2\n', 'a=1\nb=2\nexport p=2\n', 'p'],
]));

test('a value that has one author is reproduced', () => expect('both', [['[1]', '[2]', '[1]', '[2]'], ['a\na', 'b', 'b', 'b']]));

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
