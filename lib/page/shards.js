/*
 * The view of shards and the standby. The node relays the requests for the other clusters (survey.c). The load is the
 * difference between two answers of each member.
 */

const SHARDS_POLL_MS = 2000, SHARDS_AT_ONCE = 2; // The browser's other connections stay free.

/**
 * @typedef {{start?: string, start_base64?: string, end?: string, end_base64?: string}} Borders
 * @typedef {Borders & {role: string, state: string, partner: string, force: boolean, crossings: number,
 *     copied: number, problem?: string}} Move
 * @typedef {{cluster: string, revision: number, detached: boolean, ranges: (Borders & {owner: string})[],
 *     clusters: {id: string, urls: string[]}[], move?: Move}} ShardMap
 * @typedef {{position: number, pollAt: number, failures: number, failure: string, map?: ShardMap,
 *     members: Respondent[], writes: number, reads: number}} Shard `position` selects one of its URLs
 */

const shards = {
    map: /** @type {ShardMap | undefined} */ (undefined), // Only a sharded store has one.
    known: /** @type {Map<string, Shard>} */ (new Map()),
};

/** @param {Borders} b @returns {KeyRange} */
const bordersOf = b => ({low: bytesOf(b, 'start'), high: bytesOf(b, 'end') || ENDLESS});

/** Returns the ranges, joined where adjacent ones have the same owner.
 * @param {ShardMap} map */
function runsOf(map) {
    /** @type {(KeyRange & {owner: string})[]} */
    const joined = [];
    for (const range of map.ranges) {
        if (joined.length > 0 && lastOf(joined).owner === range.owner)
            lastOf(joined).high = bordersOf(range).high;
        else
            joined.push({...bordersOf(range), owner: range.owner});
    }
    return joined;
}

/** Returns the ranges that this node's cluster owns. */
function ownRanges() {
    const {map} = shards;
    return !map ? ALL_KEYS : runsOf(map).filter(run => !map.detached && run.owner === map.cluster);
}

/** Returns the ids of the clusters to show: this one, the owners, and the partner of its move.
 * @param {ShardMap} map */
const clustersOf = ({cluster, ranges, move}) =>
    [...new Set([...ranges.map(r => r.owner), cluster, ...move && move.state !== 'idle' ? [move.partner] : []])];

/* ---- polling ---- */

/** @param {Respondent[]} before @param {Respondent[]} now @param {'proposals' | 'served_reads'} counter */
function rateOf(before, now, counter) {
    const rates = now.flatMap(({id, view}) => {
        const [then] = before.flatMap(m => m.id === id && m.view ? m.view : []);
        return view && then && then.started_us === view.started_us && view.now_us > then.now_us
            ? (view[counter] - then[counter]) * 1e6 / (view.now_us - then.now_us) : [];
    });
    return rates.length > 0 ? rates.reduce((sum, rate) => sum + rate) : NaN;
}

/** Returns the leader of the latest term, or else any member that has answered.
 * @param {Shard} shard */
const speakerOf = ({members}) => members.flatMap(m => m.view ? {url: m.url, view: m.view} : []).sort(({view: a}, {view: b}) =>
    b.term - a.term || Number(b.state === 'leader') - Number(a.state === 'leader'))[0];

/** Asks the leader if it can, because only that knows why a move makes no progress.
 * @param {ShardMap} map @param {string} id @param {Shard} shard */
async function askShard(map, id, shard) {
    const urls = map.clusters.flatMap(c => c.id === id ? c.urls : []);
    /** @param {string} path */
    const ask = path => call('GET', `debug/shards/${id}/${path}?position=${shard.position}`);
    shard.pollAt = Infinity;
    try {
        const own = await ask('shards'), {members} = await ask('debug/cluster');
        Object.assign(shard, {map: own, members, failure: '', failures: 0,
            writes: rateOf(shard.members, members, 'proposals'), reads: rateOf(shard.members, members, 'served_reads')});
        const {url, view} = speakerOf(shard);
        if (view.state === 'leader' && urls.includes(url))
            shard.position = urls.indexOf(url);
    } catch (error) {
        shard.position++;
        if (++shard.failures >= urls.length)
            Object.assign(shard, {map: undefined, members: [], failures: 0, failure: /** @type {Failure} */ (error).reason});
    }
    shard.pollAt = performance.now() + (shard.failures > 0 ? 0 : SHARDS_POLL_MS);
}

const pollMap = poller(SHARDS_POLL_MS, async () => {
    /** @type {ShardMap | undefined} */
    const map = await call('GET', 'shards').catch(() => shards.map);
    shards.map = map && map.revision > 0 ? map : undefined;
});

function pollShards() {
    const {map, known} = shards, now = performance.now();
    if (!map || !may.admin || document.hidden)
        return;
    shards.known = new Map(clustersOf(map).map(id => [id,
        known.get(id) || {position: 0, pollAt: 0, failures: 0, failure: '', members: [], writes: NaN, reads: NaN}]));
    const waiting = [...shards.known].filter(([, shard]) => shard.pollAt !== Infinity);
    waiting.filter(([, shard]) => now >= shard.pollAt).sort(([, a], [, b]) => a.pollAt - b.pollAt)
        .slice(0, Math.max(SHARDS_AT_ONCE - (shards.known.size - waiting.length), 0))
        .forEach(([id, shard]) => askShard(map, id, shard));
}

/** Adds up a figure over the shards that answer.
 * @param {'leases' | 'waiters'} figure */
const storeTotal = figure => !shards.map ? selfNow().view[figure]
    : [...shards.known.values()].flatMap(shard => speakerOf(shard) || []).reduce((sum, {view}) => sum + view[figure], 0);

/* ---- drawing ---- */

/** @param {KeyRange} range */
function rangeWords({low, high}) {
    if (high === ENDLESS)
        return low ? ['the keys from ', literal(low), ' on'] : ['all keys'];
    if (high === `${low}\0`)
        return ['the key ', literal(low)];
    if (high === prefixRange(low).high)
        return ['the keys that begin with ', literal(low)];
    return low ? ['the keys from ', literal(low), ' and below ', literal(high)] : ['the keys below ', literal(high)];
}

/** @param {string} id @param {Pick<Shard, 'map' | 'failure'>} shard @returns {Child[]} */
function shardNote(id, {map, failure}) {
    const name = `Shard ${id.slice(0, 8)}`, move = map && map.move;
    if (failure)
        return [el('span', {class: 'bad'}, `${name} does not answer: ${failure}.`)];
    if (map && map.detached)
        return [el('span', {class: 'warn'}, `${name} was restored, retired or replaced, and serves no keys.`)];
    if (!move || move.state === 'idle')
        return [];
    const keys = rangeWords(bordersOf(move)), partner = `shard ${move.partner.slice(0, 8)}`;
    /** @type {Record<string, Child[]>} */
    const sentences = {
        offered: [` is giving ${partner} `, ...keys, '.', move.crossings > 0 && !move.force && el('span', {class: 'warn'},
            ` The move waits for --force, because the new border would have refused ${counted(move.crossings, 'write')}.`)],
        sealed: [` is handing ${partner} `, ...keys, ', and writes to them wait.'],
        given: [` has just given ${partner} `, ...keys, '.'],
        incoming: [' is receiving ', ...keys, `, and has copied ${counted(move.copied, 'key')} from ${partner}.`],
        purging: [' is deleting the keys that it does not own.'],
    };
    return [name, ...sentences[move.state], move.problem && el('span', {class: 'warn'}, ` Problem: ${move.problem}.`)];
}

const SHARD_FIGURES = ['Keys', 'Size', 'Writes/s', 'Reads/s'];

/** @param {Shard} shard */
function shardCells(shard) {
    const speaker = speakerOf(shard), view = speaker && speaker.view;
    const figures = view ? [view.keys, view.state_bytes / 2 ** 20, shard.writes, shard.reads] : Array(4).fill(NaN);
    return [el('td', {'data-label': 'Members'}, shard.members.flatMap((m, i) => [i > 0 && ', ', linkTo(m),
        !m.view ? el('span', {class: 'bad'}, ' (silent)') : m.view === view && view.state === 'leader' && ' (leader)']),
    view && view.state !== 'leader' && el('span', {class: 'bad'}, ' There is no leader.')),
    ...figures.map((n, i) => el('td', {class: 'figure', 'data-label': SHARD_FIGURES[i]},
        Number.isNaN(n) ? '–' : i === 1 ? `${n.toFixed(1)} MiB` : Math.round(n).toLocaleString('en')))];
}

/* The figures are those of a whole shard, so only its first range has them. They need the role admin. */
function showShards() {
    const {map, known} = shards, ranges = map ? runsOf(map) : [];
    $('unsharded').hidden = Boolean(map);
    $('shards').hidden = $('moves').hidden = !map;
    if (!map)
        return;
    /** @param {string} id @param {Child[]} keys @param {boolean} first */
    const row = (id, keys, first) => {
        const shard = first && known.get(id), urls = map.clusters.flatMap(c => c.id === id ? c.urls : []);
        return el('tr', {}, el('td', {class: 'lead'}, keys),
            el('td', {'data-label': 'Shard'}, id.slice(0, 8), id === map.cluster && ' (this one)'),
            shard ? shardCells(shard) : el('td', {colspan: 5, class: 'dim'},
                first ? urls.flatMap(url => [linkTo({name: url, url}), ' ']) : 'see above'));
    };
    show('shards', el('tr', {class: 'headings'}, ['Range', 'Shard', 'Members'].map(name => el('th', {}, name)),
        may.admin && SHARD_FIGURES.map(name => el('th', {class: 'figure'}, name))),
    ranges.map((run, i) => row(run.owner, rangeWords(run), ranges.findIndex(r => r.owner === run.owner) === i)),
    [...known.keys()].filter(id => !ranges.some(run => run.owner === id)).map(id => row(id, ['none'], true)));
    const notes = may.admin ? [...known].map(([id, shard]) => shardNote(id, shard)) : [shardNote(map.cluster, {map, failure: ''})];
    show('moves', notes.filter(note => note.length > 0).map(note => el('p', {}, note)));
}

function tickShards() {
    pollShards();
    showShards();
    showStandby();
}

views.shards = {tab: 'shards', title: () => 'Shards and standby', allowed: () => may.monitor, enter: tickShards, tick: tickShards};
