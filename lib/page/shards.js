/*
 * The table of shards, which appears in a sharded store. The node relays the requests for the other clusters
 * (survey.c). The load is the difference between two answers of each member.
 */

const SHARDS_POLL_MS = 2000, SHARDS_AT_ONCE = 2; // The browser's other connections stay free.

/**
 * @typedef {{start?: string, start_base64?: string, end?: string, end_base64?: string}} Borders
 * @typedef {Borders & {role: string, state: string, partner: string, force: boolean, crossings: number,
 *     copied: number, problem?: string}} Move
 * @typedef {{cluster: string, detached: boolean, ranges: (Borders & {owner: string})[],
 *     clusters: {id: string, urls: string[]}[], move?: Move}} ShardMap
 * @typedef {{position: number, pollAt: number, failures: number, failure: string, map?: ShardMap,
 *     members: Respondent[], writes: number, reads: number}} Shard `position` selects one of its URLs
 */

const shards = {
    refused: false, // A watch was refused because of a border. Only an administrator can tell sooner.
    map: /** @type {ShardMap | undefined} */ (undefined),
    pollAt: 0,
    known: /** @type {Map<string, Shard>} */ (new Map()),
};

const sharded = () => shards.refused || (may.admin && selfNow().view.shard_revision > 0);

/** @param {Borders} b @returns {KeyRange} */
const bordersOf = b => ({low: latin1(bytesOf({key: b.start, key_base64: b.start_base64}, 'key')),
    high: latin1(bytesOf({key: b.end, key_base64: b.end_base64}, 'key')) || ENDLESS});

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

async function readMap() {
    shards.pollAt = Infinity;
    shards.map = await call('GET', 'shards').catch(() => shards.map);
    shards.pollAt = performance.now() + SHARDS_POLL_MS;
}

function pollShards() {
    const {map, known} = shards, now = performance.now();
    if (!sharded())
        Object.assign(shards, {map: undefined, known: new Map()});
    if (!sharded() || document.hidden)
        return;
    if (now >= shards.pollAt)
        readMap();
    if (!map || !may.admin)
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

/** @param {string} border with a character for each byte */
const borderText = border => escaped(asItem(fromLatin1(border)), 'key');

/** @param {KeyRange} range */
function rangeWords({low, high}) {
    const [from, below] = [low, high].map(border => el('bdi', {class: 'border'}, borderText(border)));
    return high === ENDLESS ? low ? ['the keys from ', from, ' on'] : ['all keys']
        : low ? ['the keys from ', from, ' and below ', below] : ['the keys below ', below];
}

/** @param {string} id @param {Shard} shard @returns {Child[]} */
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

/** @param {Shard} shard */
function shardCells(shard) {
    const speaker = speakerOf(shard), view = speaker && speaker.view;
    const figures = view ? [view.keys, view.state_bytes / 2 ** 20, shard.writes, shard.reads] : Array(4).fill(NaN);
    return [el('td', {}, shard.members.flatMap((m, i) => [i > 0 && ', ', linkTo(m),
        !m.view ? el('span', {class: 'bad'}, ' (silent)') : m.view === view && view.state === 'leader' && ' (leader)']),
    view && view.state !== 'leader' && el('span', {class: 'bad'}, ' There is no leader.')),
    ...figures.map((n, i) => el('td', {class: 'figure'},
        Number.isNaN(n) ? '–' : i === 1 ? `${n.toFixed(1)} MiB` : Math.round(n).toLocaleString('en')))];
}

/* The figures are those of a whole shard, so only its first range has them. */
function showShards() {
    const {map, known} = shards, ranges = map ? runsOf(map) : [];
    $('sharded').hidden = !map;
    if (!map)
        return;
    /** @param {string} id @param {Child[]} keys @param {boolean} first */
    const row = (id, keys, first) => {
        const shard = first && known.get(id);
        return el('tr', {}, el('td', {}, keys), el('td', {}, id.slice(0, 8), id === map.cluster && ' (this one)'),
            shard ? shardCells(shard) : el('td', {colspan: 5, class: 'dim'}, !first && 'see above'));
    };
    show('shards', el('tr', {}, ['Range', 'Shard', 'Members'].map(name => el('th', {}, name)),
        ['Keys', 'Size', 'Writes/s', 'Reads/s'].map(name => el('th', {class: 'figure'}, name))),
    ranges.map((run, i) => row(run.owner, rangeWords(run), ranges.findIndex(r => r.owner === run.owner) === i)),
    [...known.keys()].filter(id => !ranges.some(run => run.owner === id)).map(id => row(id, ['none'], true)));
    show('moves', [...known].map(([id, shard]) => shardNote(id, shard)).filter(note => note.length > 0)
        .map(note => el('p', {}, note)));
}
