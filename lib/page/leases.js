/*
 * The table of leases and locks. A lock is a key with a lease, whose value names its holder. Renewals and waiters
 * change no key, so no watch reports them, and the table is polled while the cluster has any lease.
 */

const LEASES_A_PAGE = 8, KEYS_A_LEASE = 3, LEASES_POLL_MS = 1000;

/**
 * @typedef {{lease: string, ttl_ms: number, remaining_ms: number, at: number, more: boolean,
 *     keys: (Item & {waiters: number})[]}} Lease `at` is the time at which `remaining_ms` arrived
 */

const leases = {
    cursors: [''], // The cursor of each page, up to the one that is shown.
    next: '',
    shown: /** @type {Lease[]} */ ([]),
    failure: '',
    requests: 0, // Only the answer to the latest request is shown.
    pollAt: 0,
};

/** Returns a lease with its first keys, or nothing if it has ended meanwhile.
 * @param {string} id @returns {Promise<Lease[]>} */
async function fetchLease(id) {
    const found = await readPage(`leases/${id}?limit=${KEYS_A_LEASE}`).catch(error => {
        if (error.code !== 'lease_unknown')
            throw error;
    });
    if (!found)
        return [];
    const lease = {...found, at: performance.now(), more: Boolean(found.next), keys: []};
    for (const named of found.keys) {
        const item = await fetchKey(bytesOf(named, 'key'), '');
        if (item && item.lease === id)
            lease.keys.push({...item, waiters: named.waiters});
    }
    return [lease];
}

/* The requests are sent one at a time, so that they leave the browser's other connections free. */
async function listLeases() {
    const request = ++leases.requests, began = performance.now(), cursor = lastOf(leases.cursors), shown = [];
    let result;
    leases.pollAt = Infinity;
    try {
        const page = await readPage(`leases?limit=${LEASES_A_PAGE}${cursor && `&cursor=${cursor}`}`);
        for (const {lease} of page.leases)
            shown.push(...await fetchLease(lease));
        result = {shown, next: page.next || '', failure: ''};
    } catch (error) {
        result = {failure: /** @type {Error} */ (error).message};
    }
    if (request === leases.requests)
        Object.assign(leases, result, {pollAt: performance.now() + Math.max(LEASES_POLL_MS, performance.now() - began)});
}

function pollLeases() {
    if (storeTotal('leases') === 0)
        Object.assign(leases, {cursors: [''], next: '', shown: [], failure: '', requests: leases.requests + 1, pollAt: 0});
    else if (!document.hidden && performance.now() >= leases.pollAt)
        listLeases();
}

/** Uses the largest unit of which there are at least two.
 * @param {number} ms */
function roughly(ms) {
    const [unit, size] = Object.entries({d: 86400000, h: 3600000, min: 60000}).find(([, n]) => ms >= 2 * n) || ['s', 1000];
    return `${Math.round(ms / size)} ${unit}`;
}

/** The time is not counted down while the leases cannot be read, because they do not age without a leader.
 * @param {Lease} lease */
const remaining = lease =>
    Math.min(Math.max(lease.remaining_ms - (leases.failure ? 0 : performance.now() - lease.at), 0), lease.ttl_ms);

/** @param {Lease} lease */
function drawLease(lease) {
    /** @param {string} text */
    const remark = text => [el('td', {colspan: 3, class: 'dim'}, text)];
    const rows = lease.keys.map(item => [el('td', {class: 'bytes'}, escaped(item, 'key', KEY_SHOWN)),
        el('td', {class: 'bytes'}, escaped(item, 'value', KEY_SHOWN)), el('td', {}, String(item.waiters))]);
    if (lease.more || rows.length === 0)
        rows.push(remark(lease.more ? 'and more keys' : 'no keys'));
    return rows.map((cells, i) => el('tr', {class: i === 0 ? 'first' : ''}, cells, i === 0 && [
        el('td', {rowspan: rows.length}, el('meter', {max: lease.ttl_ms, value: Math.round(remaining(lease)), 'aria-hidden': 'true'}),
            `${roughly(remaining(lease))} of ${roughly(lease.ttl_ms)}`),
        el('td', {rowspan: rows.length}, lease.lease)]));
}

function showLeases() {
    const {format} = selfNow().view, count = storeTotal('leases'), waiters = storeTotal('waiters');
    $('upgrade').hidden = format !== 2;
    $('leased').hidden = !upgraded();
    $('lease-pages').hidden = leases.cursors.length === 1 && !leases.next;
    $('earlier-leases').disabled = leases.cursors.length === 1;
    $('later-leases').disabled = !leases.next;
    show('leases', el('caption', {class: leases.failure ? 'warn' : 'dim'},
        leases.failure ? `${leases.failure} The table may be out of date.` : count === 0 ? 'There are no leases.'
            : `${counted(count, 'lease')}, and ${counted(waiters, 'client')} waiting for a lock.`),
    leases.shown.length > 0 &&
        el('tr', {}, ['Key', 'Holder or value', 'Waiting', 'Time left', 'Lease'].map(name => el('th', {}, name))),
    leases.shown.flatMap(drawLease));
}

actions.laterLeases = () => {
    if (leases.next)
        leases.cursors.push(leases.next);
    leases.next = ''; // A second click before the answer finds none.
    listLeases();
};

actions.earlierLeases = () => {
    if (leases.cursors.length > 1)
        leases.cursors.pop();
    listLeases();
};
