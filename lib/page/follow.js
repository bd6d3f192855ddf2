/*
 * Follows the keys under the browser's prefix through one watch. It lists their latest changes, and refreshes the
 * key browser and the editor if a change concerns what they show.
 *
 * The work is bounded whatever the load. The watch omits values, and a refresh waits in proportion to the time that
 * the previous one took. If changes come too fast, the watch is closed, and begins again later at the present.
 *
 * A node has only the changes of its own shard. If the prefix has keys of others, the key browser is polled as well.
 */

const CHANGES_SHOWN = 8, REFRESH_MS = 400, REOPEN_MS = 1000;
const FLOOD_MS = 1000, FLOOD_MESSAGES = 200, FLOOD_CHARACTERS = 200000; // The limits for that time.
const SILENCE_MS = 25000; // A node reports its progress every 10 s.

const follower = {
    source: /** @type {AbortController | undefined} */ (undefined),
    subject: '', // The cluster, the query and the prefix to which `next` and `changes` belong.
    next: 0, // The first version that has not arrived, or 0 to begin at the present.
    changes: /** @type {((Change & {timestamp: number}) | null)[]} */ ([]), // Newest first; null stands for skipped ones.
    trouble: '',
    part: /** @type {KeyRange | undefined} */ (undefined), // What is watched, if shards divide the prefix.
    openAt: 0, heardAt: 0, refreshAt: 0,
    flood: {since: 0, messages: 0, characters: 0},
    stale: false, // The key browser or the editor may be out of date.
};

function closeWatch(trouble = '', pauseMs = 0) {
    if (follower.source)
        follower.source.abort();
    Object.assign(follower, {source: undefined, trouble, openAt: performance.now() + pauseMs});
}

function skipChanges() {
    follower.next = 0;
    if (follower.changes[0] !== null)
        follower.changes = [null, ...follower.changes].slice(0, CHANGES_SHOWN);
}

/** @param {ApiError} error */
function watchFailed({code = '', message}) {
    if (['wrong_shard', 'cross_shard', 'compacted', 'wrong_cluster'].includes(code))
        skipChanges();
    // With fewer rights the page will be loaded again, or the user chooses another prefix.
    closeWatch(`The watch ended: ${message}.`, code === 'forbidden' ? Infinity : REOPEN_MS);
}

/** Returns whether a change may alter the open key, or the rows that the key browser shows.
 * @param {Change} change */
function concernsPage(change) {
    const key = bytesOf(change, 'key'), {rows, next, listing: {prefix, start, flat}} = browser;
    const slash = flat ? -1 : key.indexOf('/', prefix.length), row = slash < 0 ? key : key.slice(0, slash + 1);
    if (key === editor.key)
        return true;
    if (slash >= 0 && change.op === 'put' && rows.some(shown => shown.key === row))
        return false;
    return row >= start && (!next || row <= next);
}

/** @param {number} length */
function floods(length) {
    if (follower.heardAt - follower.flood.since > FLOOD_MS)
        follower.flood = {since: follower.heardAt, messages: 0, characters: 0};
    follower.flood.characters += length;
    return ++follower.flood.messages > FLOOD_MESSAGES || follower.flood.characters > FLOOD_CHARACTERS;
}

/** @param {WatchLine} line @param {number} length */
function takeLine({next, timestamp = 0, events = []}, length) {
    follower.heardAt = performance.now();
    if (floods(length)) {
        skipChanges();
        follower.stale = true;
        closeWatch('', REOPEN_MS);
        return;
    }
    // A listing that is made after the watch has its position cannot miss a change, nor can one that overlaps it.
    follower.stale = follower.stale || !follower.next || (events.length > 0 && browser.pending > 0) ||
        events.some(concernsPage);
    follower.changes = [...events.slice(-CHANGES_SHOWN).reverse().map(event => ({...event, timestamp})), ...follower.changes]
        .slice(0, CHANGES_SHOWN);
    follower.next = next || follower.next;
    follower.trouble = '';
}

/** @param {string} query */
async function openWatch(query) {
    const {signal} = follower.source = new AbortController();
    follower.heardAt = performance.now();
    const error = await readWatch(`watch?${query}&values=0&from=${follower.next || 'now'}`, signal, takeLine);
    if (!signal.aborted)
        watchFailed(error);
}

/* A search may read millions of keys, so it is not repeated. */
async function refreshKeys() {
    const began = performance.now();
    Object.assign(follower, {stale: false, refreshAt: Infinity});
    const done = await Promise.all([Boolean(browser.listing.contains) || listKeys(), checkOpenKey()]);
    Object.assign(follower, {stale: follower.stale || done.includes(false),
        refreshAt: performance.now() + Math.max(REFRESH_MS, 4 * (performance.now() - began))});
}

/** @param {{op: string, expired?: boolean}} change */
const changeVerb = ({op, expired}) => expired ? 'expired' : op === 'put' ? 'written' : 'deleted';

/** @param {(Change & {timestamp: number}) | null} change */
const drawChange = change => !change
    ? el('tr', {}, el('td', {colspan: 3, class: 'dim'}, 'Some changes are left out here.'))
    : el('tr', {},
        el('td', {class: 'bytes'}, link(escaped(bytesOf(change, 'key')), 'history', {key: bytesOf(change, 'key')})),
        el('td', {class: 'brief'}, changeVerb(change)), el('td', {class: 'brief dim'}, wallTime(change.timestamp)));

function showChanges() {
    const {trouble, changes, part} = follower;
    const where = ['under this prefix', ...part ? [', among ', ...rangeWords(part), ', which this shard owns'] : []];
    show('changes', el('caption', {class: trouble ? 'warn' : 'dim'},
        !$('follow').checked ? 'Changes are not followed.' : trouble ? `Changes are not followed at present. ${trouble}`
            : changes.length > 0 ? ['The latest changes ', ...where, ':'] : ['Waiting for changes ', ...where, '.']),
    changes.length > 0 && el('tr', {}, el('th', {}, 'Key'), ['Change', 'Time'].map(name => el('th', {class: 'brief'}, name))),
    changes.map(drawChange));
}

/** Opens or closes the watch as needed. A hidden page keeps none, because a browser has few connections. */
function followKeys() {
    const {prefix} = browser.listing, queries = readableQueries(prefix), now = performance.now();
    const parts = ownRanges().flatMap(own => may.read.flatMap(readable => overlap(own, readable)));
    const [part] = parts.filter(range => readableQueries(prefix, '', [range]).length > 0);
    const [query] = part ? readableQueries(prefix, '', [part]) : [], divided = query !== queries[0];
    const subject = `${recording.cluster} ${query} ${inQuery(prefix)}`;
    if (subject !== follower.subject) {
        closeWatch();
        Object.assign(follower, {subject, next: 0, changes: [], part: divided ? part : undefined});
    }
    if (document.hidden || !$('follow').checked) {
        closeWatch();
        return;
    }
    if (follower.source && now - follower.heardAt > SILENCE_MS)
        closeWatch('The node has sent nothing for too long.');
    if (queries.length !== 1)
        closeWatch(queries.length > 0 ? 'Your roles cover several ranges of keys here; open one of them.'
            : 'Your roles allow reading no key here.');
    else if (!query)
        closeWatch('Other shards own these keys, so the list of keys is polled instead.');
    else if (!follower.source && now >= follower.openAt)
        openWatch(query);
    follower.stale = follower.stale || ((divided || queries.length > 1) && now >= follower.refreshAt + SHARDS_POLL_MS);
    if (follower.stale && (browser.pending === 0 || browser.listing.contains) && now >= follower.refreshAt)
        refreshKeys();
}
