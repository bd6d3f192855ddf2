/*
 * The view of leases and locks. A lock is a key with a lease, whose value names its holder. Renewals and waiters
 * change no key, so no watch reports them, and the view is polled.
 */

const LEASES_A_PAGE = 20, KEYS_A_LEASE = 3, LEASES_POLL_MS = 1000;

/**
 * @typedef {{lease: string, ttl_ms: number, remaining_ms: number, at: number, next: string | null,
 *     keys: (Item & {waiters: number})[]}} Lease `at` is the time at which `remaining_ms` arrived
 */

const leases = {
    shown: /** @type {Lease[] | undefined} */ (undefined),
    next: '',
    failure: '',
};

/** Returns a lease with a page of its keys, or nothing if it has ended meanwhile.
 * @param {string} id @param {Query} query @returns {Promise<Lease[]>} */
async function fetchLease(id, query) {
    const found = /^\d+$/.test(id) && await readPage(`leases/${id}?${queryText(query)}`).catch(error => {
        if (error.code !== 'lease_unknown')
            throw error;
    });
    if (!found)
        return [];
    const lease = {...found, at: performance.now(), keys: []};
    for (const named of found.keys) {
        const item = await fetchKey(bytesOf(named, 'key'), '', '');
        if (item && item.lease === id)
            lease.keys.push({...item, waiters: named.waiters});
    }
    return [lease];
}

/* The requests are sent one at a time, so that they leave the browser's other connections free. */
const pollLeases = poller(LEASES_POLL_MS, async () => {
    const {lease: only, cursor} = here.query, query = {limit: String(LEASES_A_PAGE), cursor}, stillHere = whileHere();
    let result;
    try {
        const shown = only ? await fetchLease(only, query) : [];
        const page = only ? {leases: [], next: shown.length > 0 && shown[0].next} : await readPage(`leases?${queryText(query)}`);
        for (const {lease} of page.leases)
            shown.push(...stillHere() ? await fetchLease(lease, {limit: String(KEYS_A_LEASE)}) : []);
        result = {shown, next: page.next || '', failure: ''};
    } catch (error) {
        result = {failure: /** @type {Error} */ (error).message};
    }
    if (stillHere()) {
        Object.assign(leases, result);
        showLeases();
    }
});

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

/** Shows a dot for each of the first clients in the queue of a lock.
 * @param {number} waiters */
const drawQueue = waiters => waiters === 0 ? el('span', {class: 'dim'}, 'nobody')
    : [`${counted(waiters, 'client')} `, el('span', {class: 'warn', 'aria-hidden': 'true'}, '●'.repeat(Math.min(waiters, 5)))];

/** @param {Lease} lease */
function drawLease(lease) {
    const query = {lease: lease.lease};
    /** @param {Child} text */
    const remark = text => [el('td', {colspan: 3, class: 'dim lead'}, text)];
    const rows = lease.keys.map(item => [el('td', {class: 'bytes lead'}, keyLink(bytesOf(item, 'key'))),
        el('td', {class: 'bytes', 'data-label': 'Holder or value'}, preview(item)),
        el('td', {'data-label': 'Waiting'}, drawQueue(item.waiters))]);
    if (lease.next && !here.query.lease)
        rows.push(remark(link('and more keys', 'leases', query)));
    else if (rows.length === 0)
        rows.push(remark('no keys'));
    return rows.map((cells, i) => el('tr', {class: i === 0 ? '' : 'continued'}, cells, i === 0 && [
        el('td', {rowspan: rows.length, 'data-label': 'Time left'},
            el('meter', {max: lease.ttl_ms, value: Math.round(remaining(lease)), 'aria-hidden': 'true'}),
            `${roughly(remaining(lease))} of ${roughly(lease.ttl_ms)}`),
        el('td', {rowspan: rows.length, 'data-label': 'Lease'}, link(lease.lease, 'leases', query))]));
}

/** @param {Lease[]} shown */
function leasesNote(shown) {
    if (here.query.lease)
        return shown.length > 0 ? '' : 'This lease does not exist, or has ended.';
    if (shown.length === 0 && !leases.next)
        return may.admin ? 'There are no leases.' : 'There are no leases that you may see.';
    return recording.frames.length === 0 ? ''
        : `${counted(storeTotal('leases'), 'lease')}, and ${counted(storeTotal('waiters'), 'client')} waiting for a lock.`;
}

/** Revoking a lease needs the right to write all of its keys. Those on other pages are known only to be readable.
 * @param {Lease} lease */
const mayRevoke = ({keys, next}) => may.write.length > 0 && (next || here.query.cursor
    ? may.read.every(({low, high}) => may.write.some(range => range.low <= low && high <= range.high))
    : keys.every(item => covers(may.write, bytesOf(item, 'key'))));

function showLeases() {
    const {lease} = here.query, {shown = [], failure} = leases;
    show('leases-title', lease ? [link('Leases and locks', 'leases'), el('span', {class: 'dim'}, ' › '), escaped(lease, 20)]
        : 'Leases and locks');
    show('lease-actions',
        lease && shown.length > 0 && mayRevoke(shown[0]) && button('Revoke lease', 'revokeLease', shown[0].lease, 'danger'));
    show('leases', tableNote(leases.shown ? leasesNote(shown) : '…', failure && `${failure} The table may be out of date.`),
        shown.length > 0 && headings('Key', 'Holder or value', 'Waiting', 'Time left', 'Lease'), shown.flatMap(drawLease));
    show('lease-pages', pageLinks('cursor', leases.next));
}

actions.revokeLease = id => {
    if (confirm(`Revoke the lease ${id} ${inCluster()}? That deletes its keys and releases its locks, and cannot be undone.`))
        report('revoked', async () => {
            const {deleted, more} = await callOnce('DELETE', `leases/${id}`).finally(() => here.view === 'leases' && pollLeases(true));
            return `The lease was revoked, and ${counted(deleted, 'key')} deleted.${more ? ' The cluster deletes the others.' : ''}`;
        });
};

views.leases = {
    tab: 'leases',
    title: () => 'Leases and locks',
    allowed: () => may.read.length > 0,
    enter() {
        Object.assign(leases, {shown: undefined, next: '', failure: ''});
        retract('revoked');
        showLeases();
        pollLeases(true);
    },
    tick() {
        pollShards();
        pollLeases();
        showLeases();
    },
    shortcuts: ROW_SHORTCUTS,
};
