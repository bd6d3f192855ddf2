/* Saves the keys of a folder as a file in the format of raftkv-ctl dump. */

const EXPORT_CHARACTERS = 256 << 20; // The file is assembled in memory.
/* These end the first and the last line of a file that has several, so that load recognizes one that was cut. */
const DUMP_FIRST_MARK = ' \t \t', DUMP_LAST_MARK = '\t \t ';
const SINGLE_LEASES_MAX = 256; // An export that meets this many leases reads the list of all.
const SUCCESSORS_MAX = 64; // How often an export follows a key from an ended lease to its next one.

/** When a lease ends, in milliseconds since 1970.
 * @typedef {number | 'passed' | 'unknown'} LeaseEnd */

/** Returns when a lease ends. Each lease is read only once, so that all its keys get the same time.
 * @param {string} id @param {Map<string, LeaseEnd>} ends @returns {Promise<LeaseEnd>} */
async function leaseEnd(id, ends) {
    if (!ends.has(id)) {
        ends.set(id, await call('GET', `leases/${id}?limit=1`).then(lease => Date.now() + lease.remaining_ms, error => {
            if (!['lease_unknown', 'forbidden'].includes(error.code))
                throw error;
            return error.code === 'forbidden' ? 'unknown' : 'passed';
        }));
        for (let query = ends.size === SINGLE_LEASES_MAX && 'limit=1000'; query;) {
            const page = await call('GET', `leases?${query}`);
            for (const {lease, remaining_ms} of page.leases)
                ends.set(lease, ends.get(lease) || Date.now() + remaining_ms);
            query = page.next && `limit=1000&cursor=${page.next}`;
        }
    }
    return ends.get(id) || 'unknown';
}

/** Returns the item with the time at which its key expires, if that is known. Leases are read later than the export's
 * moment. A put with a TTL replaces its key's lease, so a key whose lease has ended has expired only if it is gone too,
 * or still has that lease. Otherwise it gets its present lease.
 * @param {Item} item @param {Map<string, LeaseEnd>} ends @returns {Promise<Item & {expires?: number}>} */
async function withExpiry(item, ends) {
    for (let i = 0; item.lease && i <= SUCCESSORS_MAX; i++) {
        const end = await leaseEnd(item.lease, ends);
        if (end !== 'passed')
            return end === 'unknown' ? item : {...item, expires: end};
        const now = await fetchKey(bytesOf(item, 'key'), '', '');
        if (!now || now.lease === item.lease)
            return {...item, expires: Date.now()};
        if (!now.lease)
            break;
        item = {...item, lease: now.lease};
    }
    return item;
}

/** @param {string} prefix @returns {Child[]} */
function exportTooLarge(prefix) {
    const refusal = el('span', {class: 'bad'}, 'Nothing was exported: this is too much for the console.');
    return [refusal, ' Choose a longer prefix', prefix.includes('\0') ? '.'
        : el('span', {}, ', or run this command:', ctlCommand(`dump -- ${shellWord(prefix)}`))];
}

/** @param {string} prefix @returns {Promise<Child[]>} */
async function exportFolder(prefix, charactersMax = EXPORT_CHARACTERS) {
    const queries = readableQueries(prefix), parts = [], place = prefix ? [' below ', literal(prefix)] : [];
    const ends = new Map();
    let keys = 0, leased = 0, untimed = 0, characters = 0;
    for await (const {items} of scanPages(queries, 'limit=10000')) {
        const stale = mirror.stale; // A standby cannot show a lease.
        let lines = '';
        for (const item of items) {
            const line = stale ? item : await withExpiry(item, ends);
            untimed += Number(Boolean(item.lease) && !('expires' in line));
            lines += `${keys === 1 ? DUMP_FIRST_MARK : ''}${keys > 0 ? '\n' : ''}${JSON.stringify(line)}`;
            keys++;
        }
        characters += lines.length;
        if (characters > charactersMax)
            return exportTooLarge(prefix);
        parts.push(new Blob([lines]));
        leased += items.filter(item => item.lease).length;
    }
    if (keys === 0)
        return [el('span', {class: 'bad'}, 'Nothing was exported: there are no keys', place, '.')];
    parts.push(new Blob([`${keys > 1 ? DUMP_LAST_MARK : ''}\n`]));
    saveFile(`${escaped(prefix.replace(/\/$/, '').replace(/\//g, '-'), 100) || 'keys'}.jsonl`, parts);
    return [`Exported ${counted(keys, 'key')}`, ...place, leased > 0 && `, ${leased.toLocaleString('en')} with a lease`, '.',
        untimed > 0 && ` The file lacks the expiry of ${counted(untimed, 'key')}, so loading it needs --ttl.`,
        !coversAll(may.read, prefix) && ' The file has only the keys that you may read.'];
}

actions.exportFolder = () => report('swept', () => once(`export ${browser.listing.prefix}`, () => exportFolder(browser.listing.prefix)));
