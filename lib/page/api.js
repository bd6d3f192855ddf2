/* The responses of a node (debug.c, survey.c), how to request them, and conversions between bytes and text. */

/**
 * @typedef {{key?: string, key_base64?: string, value?: string, value_base64?: string}} Bytes
 * @typedef {Bytes & {version: number, lease?: string}} Item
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

/* Defaults for the fields that a node omits if it has no cluster yet, or is of an earlier release. */
const EMPTY_VIEW = {
    state: 'unknown', term: 0, vote: '', leader: '', checks: '', preferred_zone: '',
    first: 1, last: 0, durable: 0, commit: 0, applied: 0,
    now_us: 0, started_us: 0, election_us: 0, election_timeout_ms: 500,
    format: 0, leases: 0, waiters: 0,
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
    /** @param {string} method @param {{message: string, outcome: string, code?: string, version?: number}} error */
    constructor(method, {message, outcome, code, version}) {
        super(method === 'GET' ? `The read failed: ${message}.` : outcome === 'not_applied' ? `Not done: ${message}.`
            : `${code === 'timeout' ? 'Timed out' : `No result (${message})`}; it may still take effect.`);
        this.code = code;
        this.reason = message;
        this.version = version || 0;
    }
}

let partnered = false; // The node's latest response has named the other cluster of a mirror.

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
    let error = {message: 'the node did not answer', outcome: 'unknown', code: ''};
    try {
        const response = await fetch(API_ROOT + path, {method, signal: abort.signal, cache: 'no-store',
            body: body instanceof Uint8Array ? body : JSON.stringify(body),
            headers: {...pageHeaders(), ...headers, ...json && {'Content-Type': 'application/json'}}});
        error.message = `HTTP status ${response.status}`;
        partnered = response.headers.has('RaftKV-Partner');
        const answer = await response.json();
        if (response.ok)
            return answer;
        error = answer.error || error;
    } catch {
        // `error` describes how far the request got.
    } finally {
        clearTimeout(timer);
    }
    if (error.code === 'unauthenticated')
        credentialsRefused(error.message);
    throw new Failure(method, error);
}

/**
 * Runs a task, and shows its result or its error in the element `id`, unless a later task has taken the element.
 * @param {string} id @param {() => Promise<Child | Child[]>} task
 */
async function report(id, task) {
    const turn = $(id).dataset.turn = String(Number($(id).dataset.turn || 0) + 1);
    show(id, '…');
    const said = await task().catch(error => el('span', {class: 'bad'}, error.message));
    if ($(id).dataset.turn === turn)
        show(id, said);
}

/* ---- bytes ---- */

/** @param {string} text */
const utf8 = text => new TextEncoder().encode(text);

/** @param {Bytes} item @param {'key' | 'value'} name */
function bytesOf(item, name) {
    const encoded = name === 'key' ? item.key_base64 : item.value_base64;
    return encoded ? Uint8Array.from(atob(encoded), c => c.charCodeAt(0)) : utf8(item[name] || '');
}

/** @param {Uint8Array} bytes */
const latin1 = bytes => Array.from(bytes, byte => String.fromCharCode(byte)).join('');

/** @param {Iterable<number>} bytes @param {string} prefix */
const hex = (bytes, prefix) =>
    Array.from(bytes, byte => prefix + byte.toString(16).toUpperCase().padStart(2, '0')).join('');

/** Percent-encodes bytes for a query. Common characters stay as they are, so that long keys fit.
 * @param {Uint8Array} bytes */
const inQuery = bytes => latin1(bytes).replace(/[^\w./-]/g, c => hex([c.charCodeAt(0)], '%'));

/** @param {Uint8Array} a @param {Uint8Array} b */
const sameBytes = (a, b) => a.length === b.length && a.every((byte, i) => byte === b[i]);

/** Returns a key in the form in which a node sends it: as text if it is UTF-8, and in base64 otherwise.
 * @param {Uint8Array} key @returns {Bytes} */
function asItem(key) {
    const text = new TextDecoder('utf-8', {ignoreBOM: true}).decode(key);
    return sameBytes(utf8(text), key) ? {key: text} : {key_base64: btoa(latin1(key))};
}

/**
 * Returns text in which every byte is visible. \xNN replaces backslashes, invisible characters, characters
 * that change the direction of writing, and bytes that are not UTF-8.
 * @param {Bytes} item @param {'key' | 'value'} name
 */
function escaped(item, name, lengthMax = Infinity) {
    const text = item[name];
    if (text !== undefined)
        return text.slice(0, lengthMax).replace(/[\\\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, c => hex(utf8(c), '\\x'));
    return latin1(bytesOf(item, name).subarray(0, lengthMax))
        .replace(/\\|[^ -~]/g, c => hex([c.charCodeAt(0)], '\\x'));
}

/** @param {string} text */
const unescaped = text => Uint8Array.from(
    latin1(utf8(text)).replace(/\\x([0-9a-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16))),
    c => c.charCodeAt(0));
