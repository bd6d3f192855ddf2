/* The figures that an operator asks for first: release, keys, size, free disk and load. All of them need only the role monitor. */

const OVERVIEW_POLL_MS = 2000, LOAD_WINDOW_MS = 10000;
const READ_OPERATIONS = ['get', 'scan', 'count', 'range', 'lookup'];

/**
 * @typedef {{name: string, version: string, state: string,
 *     storage: {log_bytes: number, kv_bytes: number, wal_bytes: number, disk_free: number, keys: number}}} NodeReport
 * @typedef {{at: number, node: string, reads: Waits, writes: Waits}} Meters the requests that a node has had since its start
 */

const overview = {
    nodes: /** @type {Map<string, NodeReport>} */ (new Map()), // By id, of the members that have answered.
    meters: /** @type {Meters[]} */ ([]), // The latest readings, for a user who has no recording.
};

/** @param {number} bytes */
function sizeWords(bytes) {
    const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB'], power = [0, 1, 2, 3].filter(n => bytes >= 1000 * 1024 ** n).length;
    return `${rounded(bytes / 1024 ** power)} ${units[power]}`;
}

/** @param {NodeReport} node */
const sizeOnDisk = ({storage}) => storage.log_bytes + storage.kv_bytes + storage.wal_bytes;

/** Reads the histograms of this node's clients from its metrics.
 * @returns {Promise<Meters>} */
async function readMeters() {
    const abort = new AbortController();
    setTimeout(() => abort.abort(), LOAD_WINDOW_MS);
    const response = await fetch(`${API_ROOT}metrics`, {signal: abort.signal, cache: 'no-store', headers: pageHeaders()});
    if (!response.ok)
        throw new Error(`HTTP status ${response.status}`);
    const counts = [new Map(), new Map()];
    let below = 0, bound = 0; // The buckets are cumulative, and the last one has no bound.
    for (const line of (await response.text()).split('\n')) {
        const [, op, le, count] = /^raftkv_client_wait_seconds_bucket\{op="(\w+)",le="(.*)"\} (\S+)/.exec(line) || [];
        if (!op)
            continue;
        const of = counts[Number(!READ_OPERATIONS.includes(op))];
        bound = Number(le) * 1e6 || bound;
        of.set(bound, (of.get(bound) || 0) + Number(count) - below);
        below = le === '+Inf' ? 0 : Number(count);
    }
    return {at: performance.now(), node: response.headers.get('RaftKV-Node') || '', reads: [...counts[0]], writes: [...counts[1]]};
}

/* The members are asked one at a time, so that they leave the browser's other connections free. */
const pollOverview = poller(OVERVIEW_POLL_MS, async () => {
    const nodes = new Map();
    for (const {id} of knownMembers().filter(m => !m.error))
        await call('GET', id === recording.self ? 'node' : `members/${id}/node`).then(node => nodes.set(id, node), () => undefined);
    if (nodes.size > 0)
        overview.nodes = nodes;
    for (const id of ['overview', 'nodes'])
        markAge(id, nodes.size > 0);
    if (!may.admin)
        overview.meters = await readMeters().then(now =>
            [...overview.meters.filter(({at, node}) => node === now.node && now.at - at < LOAD_WINDOW_MS), now], () => overview.meters);
});

/** Returns the requests of the last seconds. Only an administrator may see those of the other members.
 * @returns {{reads: Waits, writes: Waits, ms: number, where: string} | undefined} */
function recentLoad() {
    if (may.admin) {
        const loads = recording.frames.flatMap(f => recording.end - f.at < LOAD_WINDOW_MS && f.load || []);
        return {reads: loads.flatMap(l => l.reads), writes: loads.flatMap(l => l.writes),
            ms: loads.reduce((sum, l) => sum + l.ms, 0), where: ''};
    }
    const [first] = overview.meters, last = lastOf(overview.meters);
    if (!first || answers(last.reads) < answers(first.reads) || answers(last.writes) < answers(first.writes)) // A restart.
        return undefined;
    return {reads: waitsSince(first.reads, last.reads), writes: waitsSince(first.writes, last.writes), ms: last.at - first.at,
        where: ` at ${last.node}`};
}

/** @param {string} name @param {string | false | undefined} figure @param {string | false | undefined} remark */
const tile = (name, figure, remark) =>
    el('div', {}, el('dt', {}, name), el('dd', {class: 'amount'}, figure || '–'), el('dd', {title: remark || ''}, remark));

function showOverview() {
    const nodes = [...overview.nodes.values()], load = recentLoad(), all = knownMembers().length;
    const releases = [...new Set(nodes.map(node => node.version))].sort();
    const [speaker] = [...nodes.filter(node => node.state === 'leader'), ...nodes];
    const [largest] = [...nodes].sort((a, b) => sizeOnDisk(b) - sizeOnDisk(a));
    const [fullest] = [...nodes].sort((a, b) => a.storage.disk_free - b.storage.disk_free);
    /** @param {string} name @param {'reads' | 'writes'} kind */
    const requests = (name, kind) => !load || load.ms === 0 ? tile(name, undefined, undefined)
        : tile(name + load.where, `${rounded(Math.round(answers(load[kind]) * 10000 / load.ms) / 10)}/s`,
            answers(load[kind]) > 0 && `99% within ${duration(quantile(load[kind], 0.99))}`);
    show('figures',
        tile('Release', releases.join(', '), speaker && `on ${nodes.length} of ${counted(all, 'member')}`),
        tile(shards.map ? 'Keys of this shard' : 'Keys', speaker && speaker.storage.keys.toLocaleString('en'),
            speaker && 'at the last flush'),
        tile('Size on disk', largest && sizeWords(sizeOnDisk(largest)), largest && `most on ${largest.name}`),
        tile('Free disk', fullest && sizeWords(fullest.storage.disk_free), fullest && `least on ${fullest.name}`),
        requests('Reads', 'reads'), requests('Writes', 'writes'));
}

function tickOverview() {
    if (knownMembers().length > 0) {
        pollOverview();
        pollWriters();
    }
    pollDoctor();
    showOverview();
    showTimings();
    showNodes();
    showWriters();
}
