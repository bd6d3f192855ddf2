/* The keys, users and clients that write most. The node leaves out the names that the user may not see. */

const WRITERS_POLL_MS = 2000;

/**
 * @typedef {{kind: string, name?: string, name_base64?: string, bytes: number, writes: number}} Writer
 * @typedef {{cluster: string, leader: string, period_ms: number, bytes: number, writes: number, restricted: boolean,
 *     by_bytes: Writer[], by_writes: Writer[]}} Writers
 */

const writers = {
    report: /** @type {Writers | undefined} */ (undefined),
    failure: '',
};

const pollWriters = poller(WRITERS_POLL_MS, async () => {
    Object.assign(writers, await call('GET', 'writers').then(report => ({report, failure: ''}),
        error => ({failure: error.message})));
    markAge('heaviest', !writers.failure);
});

function showWriters() {
    const w = writers.report, by = $('writers-by').value === 'writes' ? 'writes' : 'bytes';
    const rows = !w ? [] : (by === 'writes' ? w.by_writes : w.by_bytes).map(row => el('tr', {},
        el('td', {class: 'bytes lead'}, escaped(bytesOf(row, 'name'))),
        el('td', {'data-label': 'Kind'}, row.kind),
        el('td', {'data-label': 'Share'}, el('meter', {max: w[by], value: row[by], 'aria-hidden': 'true'}),
            `${Math.round(100 * row[by] / w[by])}%`),
        el('td', {'data-label': 'Size'}, sizeWords(row.bytes)),
        el('td', {'data-label': 'Writes'}, row.writes.toLocaleString('en'))));
    const summary = !w ? '…' : `${w.leader}, the leader of cluster ${w.cluster.slice(0, 8)}, has counted ${
        counted(w.writes, 'write')} with ${sizeWords(w.bytes)} in the last ${roughly(w.period_ms)}.${
        w.restricted ? ' Other users, and keys that you may not read, are left out.' : ''}`;
    show('writers', tableNote(summary, writers.failure), rows.length > 0 && headings('Name', 'Kind', 'Share', 'Size', 'Writes'), rows);
}

$('writers-by').onchange = showWriters;
