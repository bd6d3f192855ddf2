/* Makes a change take effect once, although the user presses its button twice, or repeats it after a lost answer. */

const SESSION_TRIES = 3;

/** @type {Map<string, Promise<any>>} */
const runningTasks = new Map();

/** Starts a task, unless one of that name is running. Both callers then get the same result.
 * @template T @param {string} name @param {() => Promise<T>} task @returns {Promise<T>} */
function once(name, task) {
    const running = runningTasks.get(name) || task().finally(() => runningTasks.delete(name));
    runningTasks.set(name, running);
    return running;
}

/** Returns whether a write was refused because its key or its lease is no longer what the page has seen.
 * @param {Failure} failure */
const isConflict = ({code = ''}) => ['precondition_failed', 'lease_unknown'].includes(code);

/** A write of keys in a session of its own (raftkv-http(7)). If it is sent again, by the user or by a browser that has lost
 * its connection, it gets the answer of the first attempt. */
class KeyWrite {
    /** @param {string} method @param {string} path @param {object} [body] @param {object} [headers] @param {number} [timeoutMs] */
    constructor(method, path, body, headers, timeoutMs) {
        this.request = {method, path, body, headers, timeoutMs};
        this.uncertain = false; // An attempt has ended with an unknown outcome.
        this.session = this.newSession(latestIndex);
    }

    /** Returns the headers of a new session, or false for a relay to another member, which takes no session.
     * @param {string | undefined} since */
    newSession(since) {
        return !this.request.path.startsWith('debug/members/') && {'RaftKV-Seq': '1', 'RaftKV-Since': since,
            'RaftKV-Client': `console-${hex(fromArray(crypto.getRandomValues(new Uint8Array(12))), '')}`};
    }

    /** @returns {Promise<any>} */
    async send(tries = SESSION_TRIES) {
        const {method, path, body, headers, timeoutMs} = this.request;
        try {
            return await call(method, path, body, {...headers, ...this.session}, timeoutMs);
        } catch (error) {
            const failure = /** @type {Failure} */ (error), {code, details} = failure;
            if (code === 'session_unknown') { // The key's shard has other versions than this node's, or has forgotten the session.
                this.session = this.newSession(details.index);
                if (!this.uncertain && tries > 1)
                    return this.send(tries - 1);
            }
            this.uncertain = this.uncertain || details.outcome !== 'not_applied';
            // Any other refusal says nothing about the earlier attempts.
            throw this.uncertain && !isConflict(failure) ? new Failure(method, {...details, outcome: 'unknown'}) : failure;
        }
    }
}

let unansweredChange = ''; // The latest request of `callOnce` whose outcome is unknown.

/** Sends a change of users or leases, for which a session is no help, unless the same one is in flight.
 * @param {string} method @param {string} path @param {object} [body] */
function callOnce(method, path, body) {
    const name = JSON.stringify([method, path, body]), repeated = name === unansweredChange;
    return once(name, async () => {
        unansweredChange = '';
        try {
            return await call(method, path, body);
        } catch (error) {
            const failure = /** @type {Failure} */ (error), refused = failure.details.outcome === 'not_applied';
            if (repeated || !refused)
                unansweredChange = name;
            if (repeated && refused)
                failure.message = `Your earlier attempt may have taken effect. This one was refused: ${failure.reason}.`;
            throw failure;
        }
    });
}

/** Cancels a repeated click or key press. A node may answer between the two clicks of a double click, and another
 * button may then be under the pointer. Only the buttons of the timeline are meant to be pressed in quick succession.
 * @param {Event} event */
function ignoreRepeatedPress(event) {
    if (event.target instanceof Element && !event.target.closest('#timeline')) {
        event.preventDefault();
        event.stopPropagation();
    }
}

document.addEventListener('click', event => event.detail > 1 && event.target instanceof HTMLButtonElement &&
    ignoreRepeatedPress(event), true);

document.addEventListener('keydown', event => event.repeat && event.key === 'Enter' && event.target instanceof HTMLElement &&
    (event.ctrlKey || event.metaKey || !event.target.isContentEditable) && ignoreRepeatedPress(event), true);
