/* What the editor shows and offers when a key has changed since it was read. */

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

/** Returns a text with the changes of both, or nothing if they overlap. Binary values are never merged, nor is JSON that
 * would become invalid.
 * @param {string} base @param {string} mine @param {string} theirs */
function merged(base, mine, theirs) {
    if ([base, mine, theirs].some(bytes => textOf(bytes) === undefined))
        return undefined;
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
    result += base.slice(edits.length > 0 ? lastOf(edits).to : 0);
    return !jsonFlaw(mine) && !jsonFlaw(theirs) && jsonFlaw(result) ? undefined : result;
}

/** Shows what the key is now. Unless the editor has moved on, it offers to merge the changes, or to repeat the user's own.
 * @param {string} key @param {string | undefined} value @param {Reading} base @param {number} edit
 * @returns {Promise<Child[]>} */
async function conflict(key, value, base, edit) {
    const puts = value !== undefined, refused = `Conflict, not ${puts ? 'written' : 'deleted'}`;
    const now = await fetchKey(key).catch(error => Promise.reject(new Error(`${refused}. ${error.message}`)));
    const why = !now ? 'the key was deleted after you read it'
        : base.version ? `the key has changed since you read it (version ${now.version}, expected ${base.version})`
            : `the key already exists (version ${now.version})`;
    const losesLease = puts && base.item && base.item.lease && !(now && now.lease) && !typedTtl();
    const refusal = el('span', {class: 'bad'}, `${refused}: ${why}. `, losesLease && 'Its lease is gone, so it would never expire. ');
    if (edit !== edits)
        return [refusal];
    const force = button(losesLease ? 'Write without a lease' : puts ? 'Write anyway' : 'Delete anyway', 'force', '', 'danger');
    const theirs = now ? bytesOf(now, 'value') : '';
    actions.force = () => report('outcome', () => changeKey(key, value, {version: now ? now.version : 0, value: theirs, item: now}));
    if (!now)
        return [refusal, puts && force];
    const both = base.item && puts ? merged(base.value, value, theirs) : undefined;
    actions.downloadTheirs = () => download(key, theirs);
    actions.merge = () => {
        fillEditor(key, both || '');
        takeKey(key, now, theirs);
        show('outcome', 'The editor has both changes. Write would do this to the present value:', drawDiff(theirs, both));
        $('write').focus();
    };
    /** @param {string} title @param {string} before @param {string | undefined} after */
    const change = (title, before, after) => el('div', {}, el('h3', {}, title), (textOf(before) === undefined ? previewDiff : drawDiff)(before, after));
    return [refusal,
        base.item && puts && (both === undefined ? 'The changes cannot be merged.' : 'The changes do not overlap.'),
        el('div', {class: 'row'}, both !== undefined && button('Merge', 'merge', '', 'primary'), force,
            button('Download their value', 'downloadTheirs', ''),
            link('Read their value', 'history', {key, version: String(now.version), whole: '1'}, AS_BUTTON)),
        el('div', {class: 'changes'}, base.item && change('Their change', base.value, theirs),
            base.item && puts ? change('Your change', base.value, value) : change('Your change of the present value', theirs, value))];
}
