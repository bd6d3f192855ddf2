/* The logs of all members, with equal indexes below each other. */

const LOG_COLUMN_PX = 72, LOG_MARGIN_PX = 90, LOG_COLUMNS_MAX = 16;
const INDEX_DIGITS_MAX = 7; // that fit into a column; a restored cluster has indexes of 16 digits

/** The heading of a column shows the last digits of a long index, which are those that differ.
 * @param {number} index 0 for the entries that are left out */
function drawIndex(index) {
    const digits = String(index || '…');
    return digits.length <= INDEX_DIGITS_MAX ? el('th', {scope: 'col'}, digits)
        : el('th', {scope: 'col', title: digits}, `…${digits.slice(2 - INDEX_DIGITS_MAX)}`);
}

/**
 * The end of each log, however far they lie apart, and before these ends as much as fits.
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

/** @param {Entry | undefined} entry */
function entryText(entry) {
    if (!entry || !entry.kind)
        return '';
    if (!entry.op)
        return {noop: 'no-op', configuration: 'members'}[entry.kind] || 'sessions';
    const cut = entry.key_bytes > bytesOf(entry, 'key').length ? '…' : '';
    return `${entry.op} ${escaped(entry, 'key')}${cut}${entry.keys > 1 ? ` and ${entry.keys - 1} more` : ''}`;
}

/**
 * Entries with the same index and term are the same entry, so any member may say what is in one.
 * @param {View} view @param {number} index @param {Entry[]} known
 */
function drawEntry(view, index, known) {
    if (index > view.last)
        return undefined;
    const run = view.terms.find(r => r.first <= index), term = run ? run.term : 0;
    const text = index < view.first ? 'snapshot' : index === 1 ? 'members'
        : entryText(known.find(e => e.index === index && e.term === term));
    const committed = index <= view.commit, applied = index <= view.applied;
    const state = applied ? 'applied' : committed ? 'committed' : index <= view.durable ? 'on disk' : 'not on disk yet';
    const title = [`entry ${index}`, term && `term ${term}`, state, text].filter(Boolean).join(', ');
    return el('span', {class: `entry ${term ? termColour(term) : ''} ${committed ? 'committed' : ''}`, title,
        role: 'img', 'aria-label': title}, `${term ? `t${term}` : ''}${applied ? ' ✓' : ''}`, el('small', {}, text));
}

/** @param {Member[]} members */
function showLogs(members) {
    const room = Math.floor(($('curves').clientWidth - LOG_MARGIN_PX) / LOG_COLUMN_PX);
    const known = members.flatMap(m => m.view.entries.filter(e => e.kind));
    const columns = logIndexes(members, Math.min(room, LOG_COLUMNS_MAX)) // 0 stands for those left out
        .flatMap((index, i, all) => index - 1 > (all[i - 1] || 0) ? [0, index] : [index]);
    show('logs',
        el('tr', {}, el('td', {}), columns.map(drawIndex)),
        members.map(m => el('tr', {},
            el('th', {scope: 'row'}, m.name, el('small', {class: 'dim'}, m.error ? 'last seen' : stateOf(m))),
            columns.map(index => el('td', {}, index > 0 && drawEntry(m.view, index, known))))));
}
