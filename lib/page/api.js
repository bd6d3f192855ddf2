/* The responses of a node (debug.c, survey.c), and how to request them. */

/**
 * @typedef {{key?: string, key_base64?: string, value?: string, value_base64?: string}} Bytes
 * @typedef {Bytes & {version: number, timestamp: number, created?: number, writes?: number, lease?: string,
 *     folder?: boolean}} Item
 * @typedef {{message: string, outcome?: string, code?: string, version?: number, oldest?: number,
 *     limit?: number, actual?: number, index?: string, owner?: {cluster: string}, found?: (Bytes & {held: boolean})[]}} ApiError
 * @typedef {Bytes & {index: number, term: number, kind?: string, op?: string, lease?: string,
 *     keys: number, key_bytes: number}} Entry
 * @typedef {{number: number, at_us: number, term: number, decision: string, kind: string,
 *     peer: string, numbers: number[]}} Decision
 * @typedef {{name: string, state: string, match: number, contact_us?: number, role?: string}} Progress
 * @typedef {{id: number, kind: string}} Fault
 * @typedef {[number, number][]} Waits
 * @typedef {typeof EMPTY_VIEW} View
 * @typedef {{id: string, name: string, url: string, role: string, zone?: string, view: View | null, error?: string,
 *     asked_us: number, answered_us: number}} Respondent
 * @typedef {{self: string, cluster: string, now_us: number, members: Respondent[]}} Survey
 */

/* Defaults for the fields that a node omits if it has no cluster yet. */
const EMPTY_VIEW = {
    state: 'unknown', term: 0, vote: '', leader: '', checks: '', preferred_zone: '',
    first: 1, last: 0, durable: 0, commit: 0, applied: 0,
    now_us: 0, started_us: 0, election_us: 0, election_timeout_ms: 500,
    leases: 0, waiters: 0,
    shard_revision: 0, keys: 0, state_bytes: 0, proposals: 0, served_reads: 0,
    progress: /** @type {Progress[]} */ ([]),
    terms: /** @type {{first: number, term: number}[]} */ ([]),
    entries: /** @type {Entry[]} */ ([]),
    decisions: /** @type {Decision[]} */ ([]),
    reads: /** @type {Waits} */ ([]),
    writes: /** @type {Waits} */ ([]),
    faults: /** @type {Fault[] | null} */ (null),
};

/* A proxy may serve the page below a path of its own, with or without a slash at its end. */
const API_ROOT = location.origin + location.pathname.replace(/\/?$/, '/');

/** A request that failed. Its message is a sentence for the user, which gives the outcome of a write. */
class Failure extends Error {
    /** @param {string} method @param {ApiError} error */
    constructor(method, error) {
        const {outcome, code, limit} = error;
        const message = limit && !error.message.includes(String(limit))
            ? `${error.message}; the limit is ${limit.toLocaleString('en')}` : error.message;
        super(method === 'GET' ? `The read failed: ${message}.` : outcome === 'not_applied' ? `Not done: ${message}.`
            : `${code === 'timeout' ? 'Timed out' : `No result (${message})`}; it may still take effect.`);
        this.code = code;
        this.reason = message;
        this.details = error;
    }
}

let partnered = false; // The node's latest response has named the other cluster of a mirror.
let latestIndex = '0'; // The version that the node's latest response has named.

let servingNode = ''; // The name in the latest response that had one.

/** The header RaftKV-Page identifies the page behind a proxy (origin.c). */
const pageHeaders = () => ({'RaftKV-Page': '1', ...session.token && {Authorization: `Bearer ${session.token}`}});

/**
 * Sends a request and returns the JSON of its response, or throws a Failure. The body is sent as it is if it
 * is a Uint8Array, and as JSON otherwise.
 * @param {string} method @param {string} path @param {object} [body] @param {object} [headers]
 * @returns {Promise<any>}
 */
async function call(method, path, body, headers, timeoutMs = 8000) {
    const abort = new AbortController(), timer = setTimeout(() => abort.abort(), timeoutMs);
    const json = body && !(body instanceof Uint8Array);
    /** @type {ApiError} */
    let error = {message: 'the node did not answer', outcome: 'unknown'};
    let index;
    try {
        const response = await fetch(API_ROOT + path, {method, signal: abort.signal, cache: 'no-store',
            body: body instanceof Uint8Array ? /** @type {Uint8Array<ArrayBuffer>} */ (body) : JSON.stringify(body),
            headers: {...pageHeaders(), ...headers, ...json && {'Content-Type': 'application/json'}}});
        servingNode = response.headers.get('RaftKV-Node') || servingNode;
        error.message = `HTTP status ${response.status}`;
        partnered = response.headers.has('RaftKV-Partner');
        latestIndex = index = response.headers.get('RaftKV-Index') || latestIndex;
        const answer = await response.json();
        if (response.ok || (path === 'health' && !answer.error)) // A node that cannot serve still sends its summary.
            return answer;
        error = answer.error || error;
    } catch {
        // `error` describes how far the request got.
    } finally {
        clearTimeout(timer);
    }
    if (error.code === 'unauthenticated')
        credentialsRefused(error.message);
    throw new Failure(method, {...error, index});
}

/** Returns whether a version has the same meaning for all keys. Each shard has its own. */
const hasOneHistory = () => call('GET', 'shards').then(map => map.revision === 0, () => false);

/** Yields the pages of several scans, one scan after the other. Those without `at` show the version of the first page.
 * @param {string[]} queries @param {string} repeated the parameters that a cursor does not remember
 * @param {{index: number}} first receives that version, unless it has one from an earlier call
 * @returns {AsyncGenerator<{items: Item[], index: number}>} */
async function* scanPages(queries, repeated, route = '', first = {index: 0}) {
    for (let query of queries) {
        if (first.index > 0 && !query.includes('&at=') && await hasOneHistory())
            query += `&at=${first.index}`;
        while (query) {
            const page = await readPage(`${route}kv?${repeated}&${query}`);
            first.index = first.index || page.index;
            yield page;
            query = page.next && `cursor=${page.next}`;
        }
    }
}

/**
 * @typedef {Bytes & {version: number, op: string, expired?: boolean, before?: Item}} Change
 * @typedef {{next: number, timestamp?: number, events?: Change[], error?: ApiError}} WatchLine
 */

/** Passes each line of a watch to `take`, and returns the error that has ended it. An EventSource is not used,
 * because it could carry a token only in its URL.
 * @param {string} path @param {AbortSignal} signal @param {(line: WatchLine, length: number) => void} take
 * @returns {Promise<ApiError>} */
async function readWatch(path, signal, take) {
    /** @type {ApiError} */
    let error = {message: 'the connection was lost'};
    try {
        const response = await fetch(API_ROOT + path,
            {signal, cache: 'no-store', headers: {...pageHeaders(), Accept: 'application/x-ndjson', 'RaftKV-Direct': '1'}});
        if (!response.ok || !response.body) {
            error.message = `HTTP status ${response.status}`;
            error = (await response.json()).error || error;
        } else {
            for await (const text of linesOf(response.body)) {
                const line = JSON.parse(text);
                error = line.error || error;
                if (!signal.aborted)
                    take(line, text.length);
            }
        }
    } catch {
        // `error` describes how far the request got. A stream that is cut off may end inside a line.
    }
    if (error.code === 'unauthenticated')
        credentialsRefused(error.message);
    return error;
}

/** @param {ReadableStream<Uint8Array>} body */
async function* linesOf(body) {
    const reader = body.getReader(), decoder = new TextDecoder();
    let rest = '';
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
        const lines = (rest + decoder.decode(chunk.value, {stream: true})).split('\n');
        rest = lines.pop() || '';
        yield* lines.filter(Boolean);
    }
}

/** Returns a function that runs the task if it is due, or if its argument is true. After each run the task rests for
 * `restMs`, or for as long as it has taken. A hidden page asks nothing.
 * @param {number} restMs @param {() => Promise<unknown>} task */
function poller(restMs, task) {
    let dueAt = 0;
    return async (now = false) => {
        const began = performance.now();
        if (!now && (document.hidden || began < dueAt))
            return;
        dueAt = Infinity;
        await task().finally(() => { dueAt = performance.now() + Math.max(restMs, performance.now() - began); });
    };
}

/** Empties the element `id`, and takes it away from the task that would report there.
 * @param {string} id */
function retract(id) {
    show(id);
    return $(id).dataset.turn = String(Number($(id).dataset.turn || 0) + 1);
}

/**
 * Runs a task, and shows its result or its error in the element `id`, unless a later task has taken the element.
 * @param {string} id @param {() => Promise<Child | Child[]>} task
 */
async function report(id, task) {
    const turn = retract(id);
    show(id, '…');
    const said = await task().catch(error => el('span', {class: 'bad'}, error.message));
    if ($(id).dataset.turn === turn)
        show(id, said);
}
