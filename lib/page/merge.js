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

/** Returns the stretch of `base` in which an edit may have been made. A deletion or insertion beside equal text, such as
 * one of several similar records, has the same result at several places.
 * @param {string} base @param {Edit} edit */
function reachOf(base, {from, to, bytes}) {
    const old = base.slice(from, to), moved = old && bytes ? '' : old || bytes, size = moved.length;
    let left = 0, right = 0;
    while (size > 0 && base[from - 1 - left] === moved[size - 1 - left % size])
        left++;
    while (size > 0 && base[to + right] === moved[right % size])
        right++;
    return {from: from - left, to: to + right};
}

/** Returns whether another author's edit lies within the reach of edit `i`.
 * @param {string} base @param {(Edit & {author: number})[]} edits in the order of their places @param {number} i */
function meetsOther(base, edits, i) {
    const own = edits[i], {from, to} = reachOf(base, own);
    let first = i, last = i;
    while (first > 0 && edits[first - 1].to > from)
        first--;
    while (last + 1 < edits.length && edits[last + 1].from < to)
        last++;
    return edits.slice(first, last + 1).some(edit =>
        edit.author !== own.author && (edit.from !== own.from || edit.to !== own.to || edit.bytes !== own.bytes));
}

/** Returns whether the text between two edits shows that they concern different fields.
 * @param {string} text */
const separates = text => /[\w\x80-\xff\n]/.test(text) && /[\s,]/.test(text);

/** Returns a text with the edits of both, or nothing if they overlap.
 * @param {string} base @param {string} mine @param {string} theirs */
function combined(base, mine, theirs) {
    const edits = [mine, theirs].flatMap((text, author) => editsOf(base, text).map(edit => ({...edit, author})))
        .sort((a, b) => a.from - b.from || a.to - b.to);
    let result = '';
    for (const [i, {from, to, bytes, author}] of edits.entries()) {
        const last = edits[i - 1], between = base.slice(last ? last.to : 0, from);
        if (last && last.from === from && last.to === to && last.bytes === bytes)
            continue;
        if ((last && (from < last.to || (last.author !== author && !separates(between)))) || meetsOther(base, edits, i))
            return undefined;
        result += between + bytes;
    }
    return result + base.slice(edits.length > 0 ? lastOf(edits).to : 0);
}

/* ---- fields ---- */

/** @typedef {{name: string, value: string}} Setting a value of a field, or PRESENT, or REPEATED if its object has it again */

const PRESENT = '', REPEATED = '\n';

/** Adds a field to those of an object.
 * @param {Set<string>} names @param {string} name @returns {Setting[]} */
function mention(names, name) {
    const values = names.has(name) ? [PRESENT, REPEATED] : [PRESENT];
    names.add(name);
    return values.map(value => ({name, value}));
}

/** Returns the settings of a JSON text. The elements of an array count as values of its field.
 * @param {string} bytes valid JSON @returns {Setting[]} */
function jsonSettings(bytes) {
    const open = [{name: '', names: new Set()}];
    return jsonTokens(bytes).flatMap((token, i, tokens) => {
        const inner = lastOf(open);
        if (token === '{' || token === '[') {
            open.push({name: inner.name, names: new Set()});
        } else if (token === '}' || token === ']') {
            open.pop();
        } else if (tokens[i + 1] === ':') {
            inner.name = utf8(JSON.parse(textOf(token) || ''));
            return mention(inner.names, inner.name);
        } else if (token !== ',' && token !== ':') {
            return {name: inner.name, value: token};
        }
        return [];
    });
}

/** Matches the indentation and the name of a field. A shell's variable is the same with or without a word that declares it. */
const FIELD_LINE = /^([ \t]*(?:- +)?)(?:(?:export|readonly|declare|typeset)(?:[ \t]+-\w+)*[ \t]+)?([\w"'][\w."'/-]*(?: [\w."'/-]+)*)[ \t]*[:=]/;

/** Finds the fields among lines such as `name: value` or `export name=value`, as in YAML, INI files and shell scripts. A deeper
 * indentation, an item of a list and a section each begin another object.
 * @param {string} bytes @returns {Setting[]} */
function lineSettings(bytes) {
    let open = /** @type {{depth: number, names: Set<string>}[]} */ ([]);
    return bytes.split('\n').flatMap(line => {
        const [, indent = '', name] = FIELD_LINE.exec(line) || [], depth = indent.length;
        if (/^(\[|---)/.test(line))
            open = [];
        if (!name)
            return [];
        open = open.filter(outer => outer.depth < depth || (outer.depth === depth && !indent.includes('-')));
        if (open.length === 0 || lastOf(open).depth < depth)
            open.push({depth, names: new Set()});
        return mention(lastOf(open).names, name);
    });
}

/** Returns the names of the fields that have a setting in a text which none of the others has.
 * @param {string} text @param {string[]} others */
function newFields(text, others) {
    const settingsOf = [text, ...others].some(jsonFlaw) ? lineSettings : jsonSettings;
    const known = new Set(others.flatMap(settingsOf).map(setting => JSON.stringify(setting)));
    return settingsOf(text).filter(setting => !known.has(JSON.stringify(setting))).map(({name}) => name);
}

/** Returns the lines that have a word, without the white space around them.
 * @param {string} bytes */
const wordyLines = bytes => bytes.split('\n').map(line => line.trim()).filter(line => /[\w\x80-\xff]/.test(line));

/** Returns the words of a text, each after the name of the field that has it.
 * @param {string} name @param {string} bytes */
const wordsOfField = (name, bytes) => (bytes.match(/[\w\x80-\xff]+/g) || []).map(word => `${name} ${word}`);
/** Returns the words of all fields. A line continues the field before it if it has no name, or begins like host:port or a URL.
 * @param {string} bytes */
function lineWords(bytes) {
    let name = '';
    return bytes.split('\n').flatMap(line => {
        const field = FIELD_LINE.exec(line);
        if (field && !/^:\S/.test(line.slice(field[0].length - 1)))
            name = field[2];
        return wordsOfField(name, line);
    });
}

/** @param {string} bytes */
const jsonWords = bytes => jsonSettings(bytes).flatMap(({name, value}) => wordsOfField(name, value));

/** Returns a part of the base that the merged text has more or less often than the changes of both explain. A move is a deletion and an
 * insertion, so it brings back a part that the other has deleted, and doubles one that the other has moved elsewhere.
 * @param {string[][]} texts the parts of the base, of the two changed texts, and of the merged one */
function miscounted(texts) {
    const counts = /** @type {Map<string, number[]>} */ (new Map(texts[0].map(part => [part, [0, 0, 0, 0]])));
    texts.forEach((parts, i) => parts.forEach(part => {
        const count = counts.get(part);
        if (count)
            count[i]++;
    }));
    return texts[0].find(part => {
        const [, mine, theirs, both] = (counts.get(part) || []).map((count, _, [base]) => count - base);
        const shared = mine + theirs - both; // Both may have made the same additions or deletions.
        return shared < Math.min(0, Math.max(mine, theirs)) || shared > Math.max(0, Math.min(mine, theirs));
    });
}

/** Returns a text with the changes of both, or else the field that both have changed, if that is known. Binary values are
 * never merged, nor is JSON that would become invalid. Edits at different places may still concern one field, so the result
 * must not repeat a field, bring back a deleted field, line or word, or give a field of JSON a value that neither has written.
 * @param {string} base @param {string} mine @param {string} theirs @returns {{both?: string, field?: string}} */
function merged(base, mine, theirs) {
    if ([base, mine, theirs].some(bytes => textOf(bytes) === undefined))
        return {};
    const both = combined(base, mine, theirs);
    if (both === undefined || (!jsonFlaw(mine) && !jsonFlaw(theirs) && jsonFlaw(both))) {
        const changed = new Set(newFields(theirs, [base, mine]));
        return {field: newFields(mine, [base, theirs]).find(name => changed.has(name))};
    }
    const [field] = newFields(both, [mine, theirs]);
    if (field !== undefined)
        return {field};
    const texts = [base, mine, theirs, both], isJson = !texts.some(jsonFlaw);
    const moved = miscounted(texts.map(text => (isJson ? jsonSettings : lineSettings)(text).map(setting => JSON.stringify(setting))));
    if (moved !== undefined)
        return {field: JSON.parse(moved).name};
    return (isJson ? [jsonWords] : [wordyLines, lineWords]).every(partsOf => miscounted(texts.map(partsOf)) === undefined) ? {both} : {};
}
