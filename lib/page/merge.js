/* Merges two changes of one value. */

/** @typedef {{from: number, to: number, bytes: string}} Edit replaces the bytes from `from` up to `to` */

/** Returns the offset of each part, and of the end.
 * @param {string[]} parts @param {number} at that of the first */
const offsetsOf = (parts, at) => [at, ...parts.map(part => at += part.length)];

/** Returns what was done to a text. It goes down to words only where lines were replaced one for one, because words alone
 * could mistake the rest of a deleted line for its neighbour.
 * @param {string} before @param {string} after @returns {Edit[]} */
function editsOf(before, after) {
    const [a, b] = [before, after].map(text => /** @type {string[]} */ (text.match(/[^\n]*\n|[^\n]+/g) || []));
    const lineAt = offsetsOf(a, 0);
    return hunksOf(a, b).flatMap(({from, to, start, end}) => {
        if (to - from !== end - start)
            return {from: lineAt[from], to: lineAt[to], bytes: b.slice(start, end).join('')};
        return a.slice(from, to).flatMap((line, i) => {
            const [x, y] = [line, b[start + i]].map(wordsOf), wordAt = offsetsOf(x, lineAt[from + i]);
            return hunksOf(x, y).map(h => ({from: wordAt[h.from], to: wordAt[h.to], bytes: y.slice(h.start, h.end).join('')}));
        });
    });
}

/** Returns whether a text has every edit that another has made to their base.
 * @param {string} base @param {string} text @param {string} other */
function includesEdits(base, text, other) {
    const own = new Set(editsOf(base, text).map(edit => JSON.stringify(edit)));
    return editsOf(base, other).every(edit => own.has(JSON.stringify(edit)));
}

/* ---- fields ---- */

/**
 * @typedef {{name: string, space: string, text: string}} Field
 *     A field of the top level, with all that is nested in it. `space` is the white space before it.
 * @typedef {{head: string, fields: Field[], tail: string}} Outline
 *     A value, whose fields have one character between them.
 */

/** @param {string} bytes @returns {Outline | undefined} nothing unless they are an object of JSON */
function jsonOutline(bytes) {
    const start = bytes.indexOf('{') + 1, end = bytes.slice(0, bytes.lastIndexOf('}')).trimEnd().length, fields = [];
    if (jsonFlaw(bytes) || !/^\s*\{/.test(bytes))
        return undefined;
    let depth = 0, from = start;
    for (const {0: token, index} of `${bytes.slice(start, end)},`.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},]/g)) {
        depth += Number(token === '[' || token === '{') - Number(token === ']' || token === '}');
        if (token !== ',' || depth > 0 || start === end)
            continue;
        const member = bytes.slice(from, start + index), text = member.trimStart();
        fields.push({name: utf8(JSON.parse(textOf(jsonTokens(text)[0]) || '')), space: member.slice(0, -text.length), text});
        from = start + index + 1;
    }
    return {head: bytes.slice(0, start), fields, tail: bytes.slice(end)};
}

/** Matches the end of the line before a field: the next one begins with a word, and does not continue a list or a command. */
const BEFORE_FIELD = /(?<![\\,]\r?)\n(?=["']?[\w\x80-\xff])/;
/** Finds the name of a field or section. A shell's variable is the same with or without a word that declares it. */
const FIELD_NAME = /^(?:(?:export|readonly|declare|typeset)(?:[ \t]+-\w+)*[ \t]+)?["']?(\[.*?\]|[\w\x80-\xff][\w\x80-\xff./-]*)/;

/** Divides text such as YAML, an INI file or a shell script. A section is one field, and what precedes the first field has no name.
 * @param {string} bytes @returns {Outline} */
function lineOutline(bytes) {
    const head = bytes.startsWith('\xef\xbb\xbf') ? bytes.slice(0, 3) : '', tail = bytes.endsWith('\n') ? '\n' : '';
    const [first, ...sections] = bytes.slice(head.length, bytes.length - tail.length).split(/\n(?=\[)/);
    const texts = [...first.startsWith('[') ? [first] : first.split(BEFORE_FIELD), ...sections];
    return {head, fields: texts.map(text => ({name: FIELD_NAME.exec(text)?.[1] ?? '', space: '', text})), tail};
}

/** Returns the one of two parts that differs from the base. @template T @param {T} base @param {T} mine @param {T} theirs */
const changedOf = (base, mine, theirs) => mine === base ? theirs : mine;

/** Returns the fields that an author has added, each under the name of the former field before it. Returns nothing if the
 * author has changed the order of the former fields.
 * @param {Map<string, Field>} base @param {Map<string, Field>} own */
function additionsOf(base, own) {
    const kept = [...base.keys()].filter(name => own.has(name)).reverse();
    const additions = /** @type {Map<string | undefined, Field[]>} */ (new Map());
    let former;
    for (const [name, field] of own) {
        if (!base.has(name))
            (additions.get(former) ?? additions.set(former, []).get(former))?.push(field);
        else if (name !== (former = kept.pop()))
            return undefined;
    }
    return additions;
}

/** Returns the fields of both authors, none of which both have changed, or nothing if their order is uncertain.
 * @param {Map<string, Field>} base @param {Map<string, Field>} mine @param {Map<string, Field>} theirs */
function fieldsOfBoth(base, mine, theirs) {
    const [ours, others] = [mine, theirs].map(own => additionsOf(base, own));
    if (!ours || !others || [...ours.keys()].some(name => others.has(name)))
        return undefined;
    /** @param {string} [name] */
    const addedAfter = name => ours.get(name) ?? others.get(name) ?? [];
    return addedAfter().concat([...base].flatMap(([name, {space, text}]) => {
        const own = mine.get(name), other = theirs.get(name);
        const kept = own && other && {name: own.name, space: changedOf(space, own.space, other.space), text: changedOf(text, own.text, other.text)};
        return [...kept ? [kept] : [], ...addedAfter(name)];
    }));
}

/** Returns a value with the changes of both, or else a field that both have changed, if there is one. Each field comes whole from
 * one author, because nothing identifies the records and items within it. Binary values, and values that repeat a name, are
 * never merged. Names of text are compared without case, as some programs do.
 * @param {string} base @param {string} mine @param {string} theirs @returns {{both?: string, field?: string}} */
function merged(base, mine, theirs) {
    const values = [base, mine, theirs], isJson = !values.every(jsonFlaw), outlineOf = isJson ? jsonOutline : lineOutline;
    if (values.some(bytes => textOf(bytes) === undefined))
        return {};
    if (mine === base || theirs === base || mine === theirs)
        return {both: changedOf(base, mine, theirs)};
    const outlines = values.flatMap(bytes => outlineOf(bytes) ?? []);
    const named = outlines.map(({fields}) => new Map(fields.map(field => [isJson ? field.name : field.name.toLowerCase(), field])));
    if (outlines.length < values.length || named.some((fields, i) => fields.size < outlines[i].fields.length))
        return {};
    const [former, own, other] = named, [a, b, c] = outlines;
    const shared = [...former, ...own].find(([name]) => [own, other].every(side => side.get(name)?.text !== former.get(name)?.text));
    if (shared)
        return {field: shared[1].name};
    const fields = fieldsOfBoth(former, own, other);
    if (!fields)
        return {};
    const both = changedOf(a.head, b.head, c.head) + fields.map(({space, text}) => space + text).join(isJson ? ',' : '\n')
        + changedOf(a.tail, b.tail, c.tail);
    // A new neighbour can change what a line means, as the heading of a section does.
    const found = outlineOf(both)?.fields ?? [];
    return fields.every(({text}, i) => found[i]?.text === text) ? {both} : {};
}
