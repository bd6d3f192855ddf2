/* What the role monitor may see of the cluster: its status, and the findings of doctor. */

const STATUS_POLL_MS = 1000;
const DOCTOR_POLL_MS = 20000, DOCTOR_REST_MS = 5000, DOCTOR_TIMEOUT_MS = 60000; // Doctor asks every member.

/**
 * @typedef {{leader: string | null, term: number, fault_tolerance: number, preferred_zone?: string,
 *     members: {name: string, url: string, role: string, zone?: string, state?: string, match?: number}[]}} Status
 */

/** @param {Status} status */
function showStatus({leader, term, fault_tolerance: spare, preferred_zone: preferred, members}) {
    const zones = members.some(m => m.zone);
    show('headline', el('span', {class: leader ? 'good' : 'bad'},
        leader ? `${leader} leads term ${term}, and ${counted(spare, 'voter')} may fail.` : 'There is no leader.'));
    showTitle(!leader);
    show('status', el('tr', {}, ['Member', 'Role', 'State', 'Log up to', 'Address'].map(name => el('th', {}, name)),
        zones && el('th', {}, 'Zone')),
    members.map(m => el('tr', {}, [m.name, m.role, m.state, m.match, m.url].map(v => el('td', {}, String(v || ''))),
        zones && el('td', {}, preferred && m.zone === preferred ? `${m.zone} (preferred)` : m.zone))));
}

const pollStatus = poller(STATUS_POLL_MS, async () => {
    try {
        showStatus(await call('GET', 'status'));
    } catch (error) {
        show('headline', el('span', {class: 'bad'}, /** @type {Error} */ (error).message));
        show('status');
        if (/** @type {Failure} */ (error).code === 'forbidden')
            loseRights({monitor: false});
    }
});

/* ---- doctor ---- */

/** @typedef {{findings: {about: string, what: string, do: string}[], notes?: string[]}} Diagnosis */

const doctor = {
    headline: '', // What the page said of the cluster when the last examination began.
    restedAt: 0,
};

/** @param {Diagnosis} diagnosis */
function showDiagnosis({findings, notes = []}) {
    show('verdict', findings.length > 0 && button(`Doctor has ${counted(findings.length, 'finding')}`, 'findings', '', 'danger'));
    show('findings', findings.length === 0 && el('li', {class: 'good'}, 'Nothing is wrong.'),
        findings.map(finding => el('li', {class: 'finding'}, el('b', {}, finding.what),
            el('p', {class: 'dim'}, finding.do))),
        notes.map(note => el('li', {class: 'dim'}, `Note: ${note}`)));
}

const examine = poller(DOCTOR_POLL_MS, async () => {
    Object.assign(doctor, {headline: $('headline').textContent, restedAt: Infinity});
    show('examined', 'Examining …');
    try {
        showDiagnosis(await call('GET', 'debug/doctor', undefined, undefined, DOCTOR_TIMEOUT_MS));
    } catch (error) {
        show('verdict');
        show('findings', el('li', {class: 'warn'}, /** @type {Error} */ (error).message));
    }
    show('examined', 'as of ', wallTime(Date.now()));
    Object.assign(doctor, {restedAt: performance.now() + DOCTOR_REST_MS});
});

/* A new headline means that the findings are probably out of date. */
function pollDoctor() {
    examine(!document.hidden && performance.now() >= doctor.restedAt && doctor.headline !== $('headline').textContent);
}

actions.examine = () => doctor.restedAt !== Infinity && examine(true);
actions.findings = () => {
    $('findings').scrollIntoView({block: 'center'});
    $('examine').focus({preventScroll: true});
};
