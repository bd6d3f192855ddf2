/* Merges two changes of one value. */

const NAME_BYTES = 200; // Dots beyond these divide no name, which bounds the work for each.

/**
 * @typedef {{name: string, space: string, text: string}} Field
 *     A field of the top level, with all that is nested in it. `space` is the white space before it.
 * @typedef {{head: string, fields: Field[], separator: string, tail: string}} Outline a value in its parts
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
    return {head: bytes.slice(0, start), fields, separator: ',', tail: bytes.slice(end)};
}

/** Finds the name in a line such as `name: value` or `export name=value`. */
const SETTING = /^(?:(?:export|readonly|declare|typeset)(?: +-\w+)* +)?["']?([\w\x80-\xff./][\w\x80-\xff./ -]{0,200}?)["']?[ \t]*(?:=|:(?!\S))/;
const SECTION = /^\[\[?[^[\]]+\]\]?(?=\s*(?:[#;]|$))/;
/** Matches a line that belongs to the field before it: it is empty or indented, a comment, an item, or a closing bracket. */
const CONTINUATION = /^(?:$|[\s#;)\]}]|- )/;

/** Returns whether the lines of a field leave no string, bracket or list open, which the next line would continue.
 * @param {string} text */
function isClosed(text) {
    const code = text.replace(/^[ \t]*;.*|(?<!\S)#.*|"[^"\\\n]*(?:\\.[^"\\\n]*)*"|'[^'\n]*'|(["'`]).*/gm, '$1');
    return !/["'`]|<</.test(code) && !/[\\,]$/.test(code.trimEnd()) && code.split(/[[({]/).length === code.split(/[\])}]/).length;
}

/** Divides settings such as those of YAML, an INI file or a shell. A section is one field, and what precedes the first field has no name.
 * @param {string} bytes @returns {Outline | undefined} nothing if any line may be something else */
function lineOutline(bytes) {
    const head = /^(?:\xef\xbb\xbf)?(?:---\r?\n)?/.exec(bytes)?.[0] ?? '';
    const separator = lineEndOf(bytes), tail = bytes.endsWith(separator) ? separator : '';
    const fields = /** @type {Field[]} */ ([]);
    for (const line of bytes.slice(head.length, bytes.length - tail.length).split(separator)) {
        const section = SECTION.exec(line)?.[0], name = section ?? SETTING.exec(line)?.[1], last = lastOf(fields);
        if (!name && (!CONTINUATION.test(line) || SECTION.test(line.trimStart())))
            return undefined;
        if (!last || section || (name && !last.name.startsWith('[')))
            fields.push({name: name ?? '', space: '', text: line});
        else
            last.text += separator + line;
    }
    return fields.every(({text}) => isClosed(text)) ? {head, fields, separator, tail} : undefined;
}

/** Returns the name of a line's field without what some programs ignore: case, quotes, brackets and spaces.
 * @param {string} name */
const plainName = name => name.toLowerCase().replace(/[\s"'[\]]/g, '');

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

/** Returns a field that both authors have changed, added or deleted. A name with dots, such as `[a.b]`, is also part of `a`.
 * @param {Map<string, Field>} base @param {Map<string, Field>} mine @param {Map<string, Field>} theirs */
function sharedField(base, mine, theirs) {
    const changes = [mine, theirs].map(own =>
        new Map([...base, ...own].filter(([name]) => own.get(name)?.text !== base.get(name)?.text)));
    for (const [i, own] of changes.entries()) {
        for (const name of own.keys()) {
            const ends = [...name.slice(0, NAME_BYTES).matchAll(/\./g)].map(dot => dot.index);
            const outer = [name, ...ends.map(end => name.slice(0, end))].find(prefix => changes[1 - i].has(prefix));
            if (outer !== undefined)
                return changes[1 - i].get(outer);
        }
    }
    return undefined;
}

/** Returns a value with the changes of both, or else a field that both have changed, if there is one. Each field comes whole from
 * one author, because nothing identifies the records and items within it. Binary values, and values that repeat a name, are not merged.
 * @param {string} base @param {string} mine @param {string} theirs @returns {{both?: string, field?: string}} */
function merged(base, mine, theirs) {
    if ([base, mine, theirs].some(bytes => textOf(bytes) === undefined))
        return {};
    if (mine === base || theirs === base || mine === theirs)
        return {both: changedOf(base, mine, theirs)};
    const values = [base, mine, theirs], isJson = !values.every(jsonFlaw), outlineOf = isJson ? jsonOutline : lineOutline;
    const outlines = values.flatMap(bytes => outlineOf(bytes) ?? []), [a, b, c] = outlines;
    const named = outlines.map(({fields}) => new Map(fields.map(field => [isJson ? field.name : plainName(field.name), field])));
    if (!c || outlines.some(({fields, separator}, i) => separator !== a.separator || named[i].size < fields.length))
        return {};
    const [former, own, other] = named, shared = sharedField(former, own, other);
    if (shared)
        return {field: shared.name};
    const fields = fieldsOfBoth(former, own, other);
    if (!fields)
        return {};
    const both = changedOf(a.head, b.head, c.head) + fields.map(({space, text}) => space + text).join(a.separator)
        + changedOf(a.tail, b.tail, c.tail);
    // A new neighbour can change what a line means, as the heading of a section does.
    const found = outlineOf(both)?.fields ?? [];
    return fields.every(({text}, i) => found[i]?.text === text) ? {both} : {};
}
