/* What a user who is no administrator sees of the cluster: its status with the role monitor, and otherwise nothing. */

const STATUS_POLL_MS = 1000;

/**
 * @typedef {{leader: string | null, term: number, fault_tolerance: number, preferred_zone?: string,
 *     members: {name: string, url: string, role: string, zone?: string, state?: string, match?: number}[]}} Status
 */

let statusAt = 0;

/** @param {Status} status */
function showStatus({leader, term, fault_tolerance: spare, preferred_zone: preferred, members}) {
    const zones = members.some(m => m.zone);
    show('headline', el('span', {class: leader ? 'good' : 'bad'},
        leader ? `${leader} leads term ${term}, and ${counted(spare, 'voter')} may fail.` : 'There is no leader.'));
    show('status', el('tr', {}, ['Member', 'Role', 'State', 'Log up to', 'Address'].map(name => el('th', {}, name)),
        zones && el('th', {}, 'Zone')),
    members.map(m => el('tr', {}, [m.name, m.role, m.state, m.match, m.url].map(v => el('td', {}, String(v || ''))),
        zones && el('td', {}, preferred && m.zone === preferred ? `${m.zone} (preferred)` : m.zone))));
}

async function pollStatus() {
    statusAt = Infinity;
    try {
        showStatus(await call('GET', 'status'));
    } catch (error) {
        show('headline', el('span', {class: 'bad'}, /** @type {Error} */ (error).message));
        show('status');
        may.monitor = /** @type {Failure} */ (error).code !== 'forbidden';
        showParts();
    }
    statusAt = performance.now() + STATUS_POLL_MS;
}

function watchAsUser() {
    if (!may.monitor)
        show('headline', !session.caller ? 'The cluster cannot tell your rights at present.'
            : may.read.length + may.write.length > 0 ? 'These are the keys that your roles cover.'
                : 'Your roles allow nothing that this page shows.');
    else if (!document.hidden && performance.now() >= statusAt)
        pollStatus();
    if (may.read.length === 0)
        return;
    if (browser.requests === 0)
        listKeys();
    pollShards();
    followKeys();
    showChanges();
    pollIndexes();
}
