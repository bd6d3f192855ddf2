/* Shows the difference between two values, line by line. */

const DIFF_CELLS = 1000000; // If the changed lines would need a larger table, all of them count as replaced.
const DIFF_CONTEXT = 2, DIFF_LINES = 300;
const DIFF_MARGIN = 80, DIFF_CHANGE = 1000; // The characters that are shown around and of the change in a line.

/** @typedef {{sign: string, bytes: string}} DiffLine `sign` is -, + or a space */

/** Returns how many elements both have in common at their beginning, and how many others at their end.
 * @param {ArrayLike<string>} a @param {ArrayLike<string>} b */
function commonEnds(a, b) {
    const shorter = Math.min(a.length, b.length);
    let head = 0, tail = 0;
    while (head < shorter && a[head] === b[head])
        head++;
    while (head + tail < shorter && a[a.length - 1 - tail] === b[b.length - 1 - tail])
        tail++;
    return [head, tail];
}

/** @param {string} sign @param {string[]} lines @returns {DiffLine[]} */
const signed = (sign, lines) => lines.map(bytes => ({sign, bytes}));

/** Keeps a longest common subsequence of the lines.
 * @param {string[]} a @param {string[]} b */
function alignLines(a, b) {
    if (a.length * b.length > DIFF_CELLS || a.length === 0 || b.length === 0)
        return signed('-', a).concat(signed('+', b));
    const width = b.length + 1, common = new Uint16Array((a.length + 1) * width), lines = [];
    for (let i = a.length - 1; i >= 0; i--)
        for (let k = b.length - 1; k >= 0; k--)
            common[i * width + k] = a[i] === b[k] ? common[(i + 1) * width + k + 1] + 1
                : Math.max(common[(i + 1) * width + k], common[i * width + k + 1]);
    for (let i = 0, k = 0; i < a.length || k < b.length;) {
        const sign = a[i] === b[k] ? ' '
            : k === b.length || (i < a.length && common[(i + 1) * width + k] >= common[i * width + k + 1]) ? '-' : '+';
        lines.push({sign, bytes: sign === '+' ? b[k] : a[i]});
        i += Number(sign !== '+');
        k += Number(sign !== '-');
    }
    return lines;
}

/** Marks the part of a line that differs from its counterpart, and leaves out what is far from that part.
 * @param {string} bytes @param {string | undefined} counterpart @returns {Child[]} */
function drawLine(bytes, counterpart) {
    /** @param {string} part @param {number} [most] */
    const shown = (part, most) => escaped(part, most).replace(/\\x09/g, '\t');
    /** @param {number} at @param {number} step */
    const boundary = (at, step) => { // A cut inside a character of UTF-8 would make both sides look binary.
        for (let moved = 0; moved < 3 && at > 0 && /[\x80-\xbf]/.test(bytes.charAt(at)); moved++)
            at += step;
        return at;
    };
    if (counterpart === undefined)
        return [shown(bytes, DIFF_CHANGE)];
    const [head, tail] = commonEnds(bytes, counterpart), from = boundary(head, -1), to = boundary(bytes.length - tail, 1);
    const first = boundary(Math.max(from - DIFF_MARGIN, 0), -1);
    return [first > 0 && '…', shown(bytes.slice(first, from)), el('mark', {}, shown(bytes.slice(from, to), DIFF_CHANGE)),
        shown(bytes.slice(to), DIFF_MARGIN)];
}

/** Returns the line that has replaced line `i`, or that it has replaced, if as many were added there as removed.
 * @param {DiffLine[]} lines @param {number} i */
function counterpartOf(lines, i) {
    /** @param {number} at @param {number} step @param {string} sign */
    const run = (at, step, sign) => {
        let length = 0;
        while (length < DIFF_LINES && (lines[at + step * length] || {}).sign === sign)
            length++;
        return length;
    };
    const removed = lines[i].sign === '-', firstAdded = removed ? i + run(i, 1, '-') : i + 1 - run(i, -1, '+');
    const count = run(firstAdded, 1, '+'), other = lines[removed ? i + count : i - count];
    return lines[i].sign !== ' ' && count === run(firstAdded - 1, -1, '-') && count < DIFF_LINES ? other.bytes : undefined;
}

/** An undefined value stands for a key that does not exist.
 * @param {string | undefined} before @param {string | undefined} after */
function drawDiff(before, after) {
    if (before === after)
        return el('p', {class: 'dim'}, 'The value is the same.');
    const [a, b] = [before, after].map(value => value === undefined ? [] : value.split('\n')), [head, tail] = commonEnds(a, b);
    const lines = signed(' ', a.slice(0, head)).concat(alignLines(a.slice(head, a.length - tail), b.slice(head, b.length - tail)),
        signed(' ', a.slice(a.length - tail)));
    /** @param {number} i */
    const near = i => lines.slice(Math.max(i - DIFF_CONTEXT, 0), i + DIFF_CONTEXT + 1).some(line => line.sign !== ' ');
    const rows = [];
    let i = 0;
    for (; i < lines.length && rows.length < DIFF_LINES; i++) {
        const {sign, bytes} = lines[i];
        if (near(i))
            rows.push(el(sign === '-' ? 'del' : sign === '+' ? 'ins' : 'div', {}, `${sign} `,
                drawLine(bytes, counterpartOf(lines, i))));
        else if (i === 0 || near(i - 1))
            rows.push(el('div', {class: 'dim'}, '  ⋮'));
    }
    return el('div', {class: 'diff'}, rows,
        i < lines.length && el('div', {class: 'dim'}, `and ${counted(lines.length - i, 'more line')}`));
}
