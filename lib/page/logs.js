/* The table of logs, with one row for each member and one column for each index. */

const LOG_COLUMN_PX = 68, LOG_GAP_PX = 18, LOG_MARGIN_PX = 90, LOG_COLUMNS_MAX = 16;
const INDEX_DIGITS_MAX = 7; // This many fit into a column, but a restored cluster has indexes of 16 digits.
const OP_NAMES = new Map([['delete_range', 'delete range'], ['leave_queue', 'give up'], ['grant', 'new lease'],
    ['keep_places', 'still waiting']]);

/** The heading of a column shows the last digits of a long index, which are those that differ.
 * @param {number} index 0 for the entries that are left out */
function drawIndex(index) {
    const digits = String(index || '…');
    return digits.length <= INDEX_DIGITS_MAX ? el('th', {scope: 'col'}, digits)
        : el('th', {scope: 'col', title: digits}, `…${digits.slice(2 - INDEX_DIGITS_MAX)}`);
}

/**
 * Returns up to `room` indexes: the last one of each log, however far apart they are, and then earlier ones.
 * @param {Member[]} members @param {number} room
 */
function logIndexes(members, room) {
    const ends = members.map(m => m.view.last).sort((a, b) => b - a), indexes = new Set(ends.filter(Boolean));
    for (let back = 1; back < room; back++)
        for (const end of ends)
            if (end > back && indexes.size < room)
                indexes.add(end - back);
    return [...indexes].sort((a, b) => a - b);
}

/** Returns the columns that fit into `width` pixels. Index 0 stands for entries that are left out.
 * @param {Member[]} members @param {number} width */
function logColumns(members, width) {
    for (let room = LOG_COLUMNS_MAX; ; room--) {
        const columns = logIndexes(members, room)
            .flatMap((index, i, all) => index - 1 > (all[i - 1] || 0) ? [0, index] : [index]);
        if (room === 1 || columns.reduce((px, index) => px + (index ? LOG_COLUMN_PX : LOG_GAP_PX), 0) <= width)
            return columns;
    }
}

/** @param {Entry | undefined} entry */
function entryText(entry) {
    if (!entry || !entry.kind)
        return '';
    if (!entry.op)
        return {noop: 'no-op', configuration: 'members'}[entry.kind] || 'sessions';
    const op = OP_NAMES.get(entry.op) || entry.op;
    if (!entry.keys)
        return entry.lease ? `${op} ${entry.lease}` : op;
    const cut = entry.key_bytes > bytesOf(entry, 'key').length ? '…' : '';
    return `${op} ${escaped(bytesOf(entry, 'key'))}${cut}${entry.keys > 1 ? ` and ${entry.keys - 1} more` : ''}`;
}

/**
 * Entries with the same index and term are the same entry, so any member's copy can supply the contents.
 * @param {View} view @param {number} index @param {Entry[]} known
 */
function drawEntry(view, index, known) {
    if (index > view.last)
        return undefined;
    const run = view.terms.find(r => r.first <= index), term = run ? run.term : 0;
    const text = index < view.first ? 'snapshot' : index === 1 ? 'members'
        : entryText(known.find(e => e.index === index && e.term === term));
    const isCommitted = index <= view.commit, applied = index <= view.applied;
    const state = applied ? 'applied' : isCommitted ? 'committed' : index <= view.durable ? 'on disk' : 'not on disk yet';
    const title = [`entry ${index}`, term && `term ${term}`, state, text].filter(Boolean).join(', ');
    return el('span', {class: `entry ${term ? termColour(term) : ''} ${isCommitted ? 'committed' : ''}`, title,
        role: 'img', 'aria-label': title}, `${term ? `t${term}` : ''}${applied ? ' ✓' : ''}`, el('small', {}, text));
}

/** @param {Member[]} members */
function showLogs(members) {
    const width = $('logs-box').clientWidth - LOG_MARGIN_PX;
    const known = members.flatMap(m => m.view.entries.filter(e => e.kind));
    const columns = logColumns(members, width);
    show('logs',
        el('tr', {}, el('td', {}), columns.map(drawIndex)),
        members.map(m => el('tr', {},
            el('th', {scope: 'row'}, m.name, el('small', {class: 'dim'}, m.error ? 'last seen' : stateOf(m))),
            columns.map(index => el('td', {}, index > 0 && drawEntry(m.view, index, known))))));
}
