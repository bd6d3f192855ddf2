/* What nodes say (debug.c, survey.c), and how they are asked. */

/**
 * @typedef {{key?: string, key_base64?: string, value?: string, value_base64?: string}} Bytes
 * @typedef {Bytes & {version: number}} Item
 * @typedef {Bytes & {index: number, term: number, kind?: string, op?: string, keys: number,
 *     key_bytes: number}} Entry
 * @typedef {{number: number, at_us: number, term: number, decision: string, kind: string,
 *     peer: string, numbers: number[]}} Decision
 * @typedef {{name: string, state: string, match: number, contact_us?: number, role?: string}} Progress
 * @typedef {{id: number, kind: string}} Fault
 * @typedef {[number, number][]} Waits
 * @typedef {typeof EMPTY_VIEW} View
 * @typedef {{id: string, name: string, url: string, role: string, view: View | null, error?: string,
 *     asked_us: number, answered_us: number}} Respondent
 * @typedef {{self: string, cluster: string, now_us: number, members: Respondent[]}} Survey
 */

/* Stands for what a node does not say: one without a cluster, or of an earlier release. */
const EMPTY_VIEW = {
    state: 'unknown', term: 0, vote: '', leader: '', checks: '',
    first: 1, last: 0, durable: 0, commit: 0, applied: 0,
    now_us: 0, started_us: 0, election_us: 0, election_timeout_ms: 500,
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

/**
 * The header RaftKV-Page identifies our requests behind a proxy (origin.c). A failure is thrown
 * as a sentence, which says of a write what became of it.
 * @param {string} method @param {string} path @param {object} [body] @returns {Promise<any>}
 */
async function call(method, path, body, timeoutMs = 8000) {
    const abort = new AbortController(), timer = setTimeout(() => abort.abort(), timeoutMs);
    let error = {message: 'no answer', outcome: 'unknown'};
    try {
        const response = await fetch(API_ROOT + path, {method, body: JSON.stringify(body), signal: abort.signal,
            cache: 'no-store', headers: {'RaftKV-Page': '1', ...body && {'Content-Type': 'application/json'}}});
        error.message = `status ${response.status}`;
        const answer = await response.json();
        if (response.ok)
            return answer;
        error = answer.error || error;
    } catch {
        // `error` says how far it came
    } finally {
        clearTimeout(timer);
    }
    const done = method === 'GET' ? 'Not read' : error.outcome === 'not_applied' ? 'Not done'
        : 'Unknown whether it is done';
    throw new Error(`${done}: ${error.message}.`);
}

/**
 * Shows what a task has to say, or why it failed.
 * @param {string} id @param {() => Promise<string>} task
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

/**
 * Text in which each byte can be seen: \xNN stands for backslashes, for what is invisible or turns
 * the direction of writing, and for what is not UTF-8.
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
