/* Finds and shows the differences between two values, by lines and then by words. Only what is equal is ever shortened. */

const DIFF_STEPS = 4000000; // After this much work, everything between the first and the last difference counts as replaced.
const DIFF_CONTEXT = 2, DIFF_MARGIN = 60; // The equal lines, and the equal bytes of a line, that are shown beside a change.
const DIFF_PREVIEW_BYTES = 100000;

/**
 * @typedef {{from: number, to: number, start: number, end: number}} Hunk
 *     The elements from `from` up to `to` of one sequence were replaced by those from `start` up to `end` of the other.
 */

/** Splits bytes into words and single characters, but never within a character of UTF-8.
 * @param {string} bytes @returns {string[]} */
const wordsOf = bytes => bytes.match(/[\w\x80-\xff]+|[^]/g) || [];

/** Returns how many elements both have in common at their beginning, and how many others at their end.
 * @param {string[]} a @param {string[]} b */
function commonEnds(a, b) {
    const shorter = Math.min(a.length, b.length);
    let head = 0, tail = 0;
    while (head < shorter && a[head] === b[head])
        head++;
    while (head + tail < shorter && a[a.length - 1 - tail] === b[b.length - 1 - tail])
        tail++;
    return [head, tail];
}

/** Returns whether the furthest path with `i` insertions, and one edit more than those of `round`, ends in an insertion.
 * @param {Int32Array} round @param {number} i */
const inserts = (round, i) => i === round.length || (i > 0 && round[i - 1] > round[i]);

/** Follows a path back through the rounds of `hunksOf`.
 * @param {Int32Array[]} rounds @param {number} i its insertions */
function hunksAlong(rounds, i) {
    const hunks = /** @type {Hunk[]} */ ([]);
    for (let d = rounds.length - 1; d >= 0; d--) {
        const inserted = Number(inserts(rounds[d], i)), later = lastOf(hunks);
        i -= inserted;
        const from = rounds[d][i], start = from - d + 2 * i, to = from + 1 - inserted, end = start + inserted;
        if (later && later.from === to && later.start === end)
            Object.assign(later, {from, start});
        else
            hunks.push({from, to, start, end});
    }
    return hunks.reverse();
}

/** Returns the fewest edits that turn `a` into `b` (Myers, "An O(ND) Difference Algorithm and Its Variations", 1986).
 * @param {string[]} a @param {string[]} b @param {number} budget in steps @returns {Hunk[]} */
function hunksOf(a, b, budget = DIFF_STEPS) {
    const [head, tail] = commonEnds(a, b), to = a.length - tail, end = b.length - tail;
    const rounds = /** @type {Int32Array[]} */ ([]); // rounds[d][i] is how far in `a` d edits with i insertions can get.
    for (let d = 0, steps = 0; steps < budget && head < to && head < end; d++) {
        const before = lastOf(rounds), round = new Int32Array(d + 1);
        for (let i = 0; i <= d; i++, steps++) {
            let x = d === 0 ? head : inserts(before, i) ? before[i - 1] : before[i] + 1, y = x - d + 2 * i;
            for (; x < to && y < end && a[x] === b[y]; x++, y++)
                steps++;
            if (x >= to && y >= end)
                return hunksAlong(rounds, i);
            round[i] = x;
        }
        rounds.push(round);
    }
    return head < to || head < end ? [{from: head, to, start: head, end}] : [];
}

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
            return hunksOf(x, y, DIFF_STEPS * line.length / before.length)
                .map(h => ({from: wordAt[h.from], to: wordAt[h.to], bytes: y.slice(h.start, h.end).join('')}));
        });
    });
}

/* ---- drawing ---- */

/** Shows equal bytes, and leaves out the middle of many.
 * @param {string} bytes */
function shortened(bytes) {
    /** @param {number} at */
    const boundary = at => { // A cut inside a character of UTF-8 would make both sides look binary.
        for (let moved = 0; moved < 3 && /[\x80-\xbf]/.test(bytes[at]); moved++)
            at--;
        return at;
    };
    return bytes.length <= 3 * DIFF_MARGIN ? escapedLine(bytes)
        : `${escapedLine(bytes.slice(0, boundary(DIFF_MARGIN)))} … ${escapedLine(bytes.slice(boundary(bytes.length - DIFF_MARGIN)))}`;
}

/** Draws the lines of one side of a change.
 * @param {'del' | 'ins'} tag @param {string[]} words @param {number[]} borders at which marks begin and end, in turn */
function drawSide(tag, words, borders) {
    const newRow = () => el(tag, {}, tag === 'del' ? '- ' : '+ '), rows = [newRow()];
    [0, ...borders].forEach((from, i) => words.slice(from, borders[i]).join('').split('\n').forEach((part, k) => {
        if (k > 0)
            rows.push(newRow());
        if (part)
            lastOf(rows).append(i % 2 ? el('mark', {}, escapedLine(part)) : shortened(part));
    }));
    return rows;
}

/** @param {string[]} removed @param {string[]} added lines */
function drawChangedLines(removed, added) {
    if (removed.length === 0 || added.length === 0)
        return removed.map(line => el('del', {}, `- ${escapedLine(line)}`))
            .concat(added.map(line => el('ins', {}, `+ ${escapedLine(line)}`)));
    const [a, b] = [removed, added].map(lines => wordsOf(lines.join('\n'))), hunks = hunksOf(a, b);
    return drawSide('del', a, hunks.flatMap(h => [h.from, h.to])).concat(drawSide('ins', b, hunks.flatMap(h => [h.start, h.end])));
}

/** Draws the equal lines that are near a change.
 * @param {string[]} lines @param {boolean} first @param {boolean} last true if no change precedes or follows them */
function drawEqualLines(lines, first, last) {
    const head = first ? 0 : DIFF_CONTEXT, tail = last ? 0 : DIFF_CONTEXT;
    /** @param {string[]} some */
    const rows = some => some.map(line => el('div', {}, `  ${shortened(line)}`));
    return lines.length <= head + tail ? rows(lines)
        : [...rows(lines.slice(0, head)), el('div', {class: 'dim'}, '  ⋮'), ...rows(lines.slice(lines.length - tail))];
}

/** Draws every difference. An undefined value stands for a key that does not exist.
 * @param {string | undefined} before @param {string | undefined} after */
function drawDiff(before, after) {
    if (before === after)
        return el('p', {class: 'dim'}, 'The value is the same.');
    const lineEnd = lineEndOf(`${before || ''}${after || ''}`);
    const [a, b] = [before, after].map(value => value === undefined ? [] : value.split(lineEnd)), hunks = hunksOf(a, b);
    return el('div', {class: 'diff'}, hunks.flatMap(({from, to, start, end}, i) =>
        drawEqualLines(a.slice(i === 0 ? 0 : hunks[i - 1].to, from), i === 0, false)
            .concat(drawChangedLines(a.slice(from, to), b.slice(start, end)))),
    drawEqualLines(a.slice(lastOf(hunks).to), false, true));
}

/** Draws every difference too, unless they are so large that drawing takes seconds. A part of them would mislead, so it then
 * shows only a button that asks for all.
 * @param {string | undefined} before @param {string | undefined} after @returns {Element} */
function previewDiff(before, after) {
    const [a, b] = [before, after].map(value => value || '');
    const [x, y] = a.length + b.length > DIFF_PREVIEW_BYTES ? [a, b].map(wordsOf) : [[], []];
    const size = hunksOf(x, y).reduce((sum, {from, to, start, end}) =>
        sum + x.slice(from, to).join('').length + y.slice(start, end).join('').length, 0);
    if (size <= DIFF_PREVIEW_BYTES)
        return drawDiff(before, after);
    const reveal = el('button', {type: 'button'}, 'Show the differences');
    const note = el('p', {class: 'warn'}, `The values differ in up to ${counted(size, 'byte')}. `, reveal);
    reveal.addEventListener('click', () => note.replaceWith(drawDiff(before, after)));
    return note;
}
