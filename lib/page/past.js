/*
 * The past changes that the view of undo lists, each with a link to the moment before it. A watch only reads forwards, so the
 * page reads ever longer stretches of the history backwards until it has enough. The parameter `until` is the end of the list.
 */

const PAST_ROWS = 20, PAST_KEYS_NAMED = 3;
const PAST_STRETCH = 32, PAST_GROWTH = 8; // The versions of the first stretch, and how much longer each further one is.
const PAST_TIMEOUT_MS = 20000;

/** @typedef {{version: number, timestamp: number, count: number, named: Change[]}} PastChange all events of one version */

let pastSubject = ''; // What the table shows.

/** Returns the latest changes among some versions, the newest first, or else why the watch has ended. If the keys have moved,
 * their former shard has the earlier changes, and each shard names the next one to ask.
 * @param {string} watched @param {number} from @param {number} to */
async function readStretch(watched, from, to) {
    const source = new AbortController(), timer = setTimeout(() => source.abort(), PAST_TIMEOUT_MS);
    const read = {changes: /** @type {PastChange[]} */ ([]), next: from};
    /** @param {WatchLine} line */
    const take = ({next, timestamp = 0, events = []}) => {
        if (events.length > 0 && events[0].version <= to) {
            const change = {version: events[0].version, timestamp, count: events.length, named: events.slice(0, PAST_KEYS_NAMED)};
            read.changes = [change, ...read.changes.slice(0, PAST_ROWS)];
        }
        read.next = next || read.next;
        if (read.next > to)
            source.abort();
    };
    const ask = (route = '') => readWatch(`${route}watch?${watched}&from=${read.next}&values=0&wait=0s`, source.signal, take);
    let error = await ask();
    for (let tries = 1; tries < HISTORY_TRIES && error.owner && error.code === 'wrong_shard' && !source.signal.aborted; tries++)
        error = await ask(routeToShard(error.owner.cluster));
    clearTimeout(timer);
    return {changes: read.changes, error: read.next <= to && (source.signal.aborted ? {message: 'the history is too long to read'} : error)};
}

/** Returns the latest changes of some keys of one shard, up to a moment. More than a page of them shows that there are others.
 * @param {string} scan @param {string} watched the same keys as a watch names them @param {string} at @param {() => boolean} wanted */
async function pastChangesOf(scan, watched, at, wanted) {
    const found = /** @type {PastChange[]} */ ([]);
    let {index: to} = await readPage(`kv?limit=1&keys_only&${scan}&at=${inQuery(at)}`).catch(error =>
        error.code === 'compacted' ? {index: 0} : Promise.reject(error));
    for (let stretch = PAST_STRETCH, oldest = 1; to >= oldest && found.length <= PAST_ROWS && wanted();) {
        const from = Math.max(to - stretch + 1, oldest), {changes, error} = await readStretch(watched, from, to);
        if (!error) {
            found.push(...changes);
            to = from - 1;
            stretch *= PAST_GROWTH;
        } else if (error.oldest && error.oldest > oldest) {
            oldest = error.oldest;
        } else {
            throw new Failure('GET', error);
        }
    }
    return found;
}

/** @param {PastChange} change */
function momentBefore({version, timestamp}) {
    const {key, prefix = ''} = here.query;
    return key ? String(version - 1) : momentOf(prefix, String(version - 1), timestamp - 1);
}

/** @param {PastChange} change */
function drawPastChange(change) {
    const {key, prefix, until, to} = here.query, {version, timestamp, count, named} = change, before = momentBefore(change);
    return el('tr', {},
        el('td', {}, link(wallTime(timestamp), 'undo', {key, prefix, until, to: before}, asRow(before === to))),
        el('td', {class: 'optional'}, String(version)),
        el('td', {}, listed(named.map(event => [`${changeVerb(event)} `, literal(bytesOf(event, 'key'))])),
            count > named.length && ` and ${counted(count - named.length, 'more key')}`));
}

/** @param {() => boolean} wanted @returns {Promise<PastChange[]>} */
async function readPast(wanted) {
    const {key, prefix = '', until = 'now'} = here.query, {at} = parseMoment(until, Date.now()), changes = [];
    const scans = key ? selectionOf({key}) : partsOf(prefix).flatMap(part => readableIn(prefix, part));
    for (const scan of scans)
        changes.push(...await pastChangesOf(scan, key ? `key=${inQuery(key)}` : scan, at, wanted));
    return changes.sort((a, b) => b.timestamp - a.timestamp || b.version - a.version);
}

/* Returns a text that identifies what the list should show. The list depends on the map of shards, which may arrive
 * after the view has been entered. */
function pastSubjectNow() {
    const {key, prefix = '', until} = here.query;
    return JSON.stringify([key, prefix, until, partsOf(prefix)]);
}

async function listPast() {
    const subject = pastSubjectNow(), stillHere = whileHere(), wanted = () => stillHere() && subject === pastSubject;
    if (subject !== pastSubject) {
        show('past', tableNote('Reading the history …'));
        show('past-pages');
    }
    pastSubject = subject;
    let failure = '';
    const changes = await readPast(wanted).catch(error => {
        failure = error.message;
        return [];
    });
    if (!wanted())
        return;
    show('past', tableNote(changes.length > 0 ? 'Choose a change, to compare the present with the moment before it.'
        : 'The history that the cluster retains has no such changes.', failure),
    changes.length > 0 && el('tr', {}, el('th', {}, 'Time'), el('th', {class: 'optional'}, 'Version'), el('th', {}, 'Change')),
    changes.slice(0, PAST_ROWS).map(drawPastChange));
    show('past-pages', pageLinks('until', changes.length > PAST_ROWS ? momentBefore(changes[PAST_ROWS - 1]) : ''));
}
