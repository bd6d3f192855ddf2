/*
 * Follows the keys under the browser's prefix through one watch. It lists their latest changes, and refreshes the
 * key browser if a change concerns the page that is shown.
 *
 * The work is bounded whatever the load. The watch omits values, and a refresh waits in proportion to the time that
 * the previous one took. If changes come too fast, the watch is closed, and begins again later at the present.
 *
 * A node has only the changes of its own shard. If the prefix has keys of others, the key browser is polled as well.
 */

const CHANGES_SHOWN = 6, REFRESH_MS = 400, REOPEN_MS = 1000;
const FLOOD_MS = 1000, FLOOD_MESSAGES = 200, FLOOD_CHARACTERS = 200000; // The limits for that time.
const SILENCE_MS = 25000; // A node reports its progress every 10 s.

/**
 * @typedef {Bytes & {version: number, op: string, expired?: boolean}} Change
 * @typedef {{next: number, events?: Change[], error?: {code: string, message: string}}} WatchLine
 */

const follower = {
    source: /** @type {AbortController | undefined} */ (undefined),
    subject: '', // The cluster, the query and the prefix to which `next` and `changes` belong.
    next: 0, // The first version that has not arrived, or 0 to begin at the present.
    changes: /** @type {(Change | null)[]} */ ([]), // The newest comes first, and null stands for skipped ones.
    trouble: '',
    part: /** @type {KeyRange | undefined} */ (undefined), // What is watched, if shards divide the prefix.
    openAt: 0, heardAt: 0, refreshAt: 0,
    flood: {since: 0, messages: 0, characters: 0},
    stale: false, // The key browser may be out of date.
};

/* Only a cluster with data format 3 has users. */
const upgraded = () => !may.admin || selfNow().view.format >= 3;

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

/** @param {{code?: string, message: string}} error */
function watchFailed({code, message}) {
    const moved = code === 'wrong_shard' || code === 'cross_shard';
    shards.refused = shards.refused || moved;
    if (moved || code === 'compacted' || code === 'wrong_cluster')
        skipChanges();
    // With fewer rights the page will be loaded again, or the user chooses another prefix.
    closeWatch(message, code === 'forbidden' ? Infinity : REOPEN_MS);
}

/** Returns whether a change may alter the rows that the key browser shows.
 * @param {Change} change */
function concernsPage(change) {
    const {key, item} = rowOf(change, browser.prefix), beyond = browser.rows[ROWS_A_PAGE];
    if (!item && change.op === 'put' && browser.rows.some(row => !row.item && sameBytes(row.key, key)))
        return false;
    return latin1(key) >= latin1(lastOf(browser.starts)) && (!beyond || latin1(key) <= latin1(beyond.key));
}

/** @param {string} data */
function floods(data) {
    if (follower.heardAt - follower.flood.since > FLOOD_MS)
        follower.flood = {since: follower.heardAt, messages: 0, characters: 0};
    follower.flood.characters += data.length;
    return ++follower.flood.messages > FLOOD_MESSAGES || follower.flood.characters > FLOOD_CHARACTERS;
}

/** @param {string} data */
function takeLine(data) {
    follower.heardAt = performance.now();
    if (floods(data)) {
        skipChanges();
        follower.stale = true;
        closeWatch('', REOPEN_MS);
        return;
    }
    /** @type {WatchLine} */
    const {next, events = [], error} = JSON.parse(data);
    // A listing that is made after the watch has its position cannot miss a change, nor can one that overlaps it.
    follower.stale = follower.stale || !follower.next || (events.length > 0 && browser.pending > 0) ||
        events.some(concernsPage);
    follower.changes = [...events.slice(-CHANGES_SHOWN).reverse(), ...follower.changes].slice(0, CHANGES_SHOWN);
    follower.next = next || follower.next;
    follower.trouble = '';
    if (error && error.code === 'unauthenticated')
        credentialsRefused(error.message);
    else if (error)
        watchFailed({...error, message: `The watch ended: ${error.message}.`});
}

/** Passes each line to takeLine until the stream ends or is closed.
 * @param {ReadableStream<Uint8Array>} body @param {AbortSignal} closed */
async function readLines(body, closed) {
    const reader = body.getReader(), decoder = new TextDecoder();
    let rest = '';
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
        const lines = (rest + decoder.decode(chunk.value, {stream: true})).split('\n');
        rest = lines.pop() || '';
        lines.forEach(line => line && !closed.aborted && takeLine(line));
    }
}

/** An EventSource is not used, because it could carry a token only in its URL.
 * @param {string} query */
async function openWatch(query) {
    const {signal} = follower.source = new AbortController();
    let error = {code: '', message: 'The connection was lost.'};
    follower.heardAt = performance.now();
    try {
        const response = await fetch(`${API_ROOT}watch?${query}&values=0&from=${follower.next || 'now'}`,
            {signal, cache: 'no-store', headers: {...pageHeaders(), Accept: 'application/x-ndjson', 'RaftKV-Direct': '1'}});
        if (response.ok && response.body) {
            await readLines(response.body, signal);
        } else {
            error.message = `The watch was refused with HTTP status ${response.status}.`;
            const {code, message} = (await response.json()).error;
            error = {code, message: `The watch was refused: ${message}.`};
        }
    } catch {
        // `error` describes how far the request got. A stream that is cut off may end inside a line.
    }
    if (!signal.aborted)
        watchFailed(error);
}

async function refreshKeys() {
    const began = performance.now();
    follower.stale = false;
    const listed = await listKeys();
    follower.stale = follower.stale || !listed;
    follower.refreshAt = performance.now() + Math.max(REFRESH_MS, 4 * (performance.now() - began));
}

/** @param {Change | null} change */
const drawChange = change => !change
    ? el('tr', {}, el('td', {colspan: 3, class: 'dim'}, 'Some changes are left out here.'))
    : el('tr', {}, el('td', {}, escaped(change, 'key', KEY_SHOWN)),
        el('td', {}, change.expired ? 'expired' : change.op === 'put' ? 'written' : 'deleted'),
        el('td', {}, String(change.version)));

function showChanges() {
    const {trouble, changes, part} = follower;
    const where = ['under this prefix', ...part ? [', among ', ...rangeWords(part), ', which this shard owns'] : []];
    $('following').hidden = !upgraded();
    show('changes', el('caption', {class: trouble ? 'warn' : 'dim'},
        !$('follow').checked ? 'Changes are not followed.' : trouble ? `Changes are not followed at present. ${trouble}`
            : changes.length > 0 ? ['The latest changes ', ...where, ':'] : ['Waiting for changes ', ...where, '.']),
    changes.length > 0 && el('tr', {}, el('th', {}, 'Key'), el('th', {}, 'Change'),
        versionHeading(changes.map(change => change ? change.version : 0))),
    changes.map(drawChange));
}

/** Opens or closes the watch as needed. A hidden page keeps none, because a browser has few connections. */
function followKeys() {
    const queries = readableQueries(browser.prefix), now = performance.now();
    const parts = ownRanges().flatMap(own => may.read.flatMap(readable => overlap(own, readable)));
    const [part] = parts.filter(range => readableQueries(browser.prefix, undefined, [range]).length > 0);
    const [query] = part ? readableQueries(browser.prefix, undefined, [part]) : [], divided = query !== queries[0];
    const subject = `${recording.cluster} ${query} ${inQuery(browser.prefix)}`;
    if (subject !== follower.subject) {
        closeWatch();
        Object.assign(follower, {subject, next: 0, changes: [], part: divided ? part : undefined});
    }
    if (document.hidden || !upgraded() || !$('follow').checked || (sharded() && !shards.map)) {
        closeWatch();
        return;
    }
    if (queries.length !== 1) {
        closeWatch(queries.length > 0 ? 'Your roles cover several ranges of keys here; open one of them.'
            : 'Your roles allow reading no key here.');
        return;
    }
    if (follower.source && now - follower.heardAt > SILENCE_MS)
        closeWatch('The node has sent nothing for too long.');
    if (!query)
        closeWatch('Other shards own these keys. Their pages list the changes.');
    else if (!follower.source && now >= follower.openAt)
        openWatch(query);
    follower.stale = follower.stale || (divided && now >= follower.refreshAt + SHARDS_POLL_MS);
    if (follower.stale && browser.pending === 0 && now >= follower.refreshAt)
        refreshKeys();
}
