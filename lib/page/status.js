/* What the role monitor may see of the cluster: its status, and the findings of doctor. */

const STATUS_POLL_MS = 1000;
const DOCTOR_POLL_MS = 20000, DOCTOR_REST_MS = 5000, DOCTOR_TIMEOUT_MS = 60000; // Doctor asks every member.

/**
 * @typedef {{leader: string | null, term: number, fault_tolerance: number, preferred_zone?: string,
 *     members: {id: string, name: string, url: string, role: string, zone?: string, state?: string, match?: number}[]}} Status
 */

let lastStatus = /** @type {Status | undefined} */ (undefined);

/** Returns the members as this user can know them. An administrator has them from the recording, which needs no leader.
 * @returns {(Status['members'][0] & {error?: string})[]} */
const knownMembers = () => !may.admin ? lastStatus ? lastStatus.members : []
    : recording.frames.length === 0 ? [] : membersNow().map(m => ({...m, state: stateOf(m), match: m.view.durable}));

/** When each part of the page last had an answer, in milliseconds since 1970.
 * @type {Map<string, number>} */
const renewedAt = new Map();

/** Marks the element `id` as old while the requests for its contents fail. It keeps what it has shown.
 * @param {string} id @param {boolean} renewed */
function markAge(id, renewed) {
    const at = renewedAt.get(id);
    if (renewed) {
        renewedAt.set(id, Date.now());
        delete $(id).dataset.old;
    } else if (at) {
        $(id).dataset.old = `Out of date: this is how it was at ${wallTime(at).textContent}.`;
    }
}

/** Returns the end of a headline that offers the present view at the other members.
 * @param {string} self the name of the node that serves the page */
function offerOthers(self) {
    const others = knownMembers().filter(m => m.name !== self);
    return others.length > 0 && [' Watch from', ...others.flatMap(m => [' ', linkTo(m, location.hash)])];
}

/** @param {Status} status */
function showStatus({leader, term, fault_tolerance: spare, members}) {
    const style = !leader ? 'bad' : spare === 0 && members.filter(m => m.role === 'voter').length > 1 ? 'warn' : 'good';
    show('headline', el('span', {class: style},
        leader ? `${leader} leads term ${term}, and ${counted(spare, 'voter')} may fail.` : 'There is no leader.'), slowMembers());
    showTitle(style !== 'good');
}

function showNodes() {
    const members = knownMembers(), zones = members.some(m => m.zone);
    const preferred = may.admin ? members.length > 0 && selfNow().view.preferred_zone : lastStatus && lastStatus.preferred_zone;
    show('status', el('tr', {}, ['Member', 'Role', 'State', 'Log up to', 'Release', 'Keys', 'Size on disk', 'Free disk', 'Address']
        .map(name => el('th', {}, name)), zones && el('th', {}, 'Zone')),
    members.map(m => {
        const node = overview.nodes.get(m.id), figures = !node ? Array(4).fill('–')
            : [node.version, node.storage.keys.toLocaleString('en'), sizeWords(sizeOnDisk(node)), sizeWords(node.storage.disk_free)];
        return el('tr', {}, [m.name, m.role, m.state, m.match, ...figures, m.url].map(v => el('td', {}, String(v || ''))),
            zones && el('td', {}, preferred && m.zone === preferred ? `${m.zone} (preferred)` : m.zone));
    }));
}

const pollStatus = poller(STATUS_POLL_MS, async () => {
    try {
        showStatus(lastStatus = await call('GET', 'status'));
        markAge('main', true);
    } catch (error) {
        show('headline', el('span', {class: 'bad'}, /** @type {Error} */ (error).message), offerOthers(servingNode));
        showTitle(true);
        markAge('main', false);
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

/** @param {Diagnosis['findings'][0]} finding */
const findingWords = ({about, what}) => what.startsWith(`${about} `) ? what : `${about}: ${what}`;

/** @param {string} style @param {string} verdict @param {string} remark */
const showVerdict = (style, verdict, remark) => show('verdict', el('div', {}, el('dt', {}, 'Doctor'),
    el('dd', {class: 'amount'}, button(verdict, 'findings', '', style)), el('dd', {title: remark}, remark)));

/** @param {Diagnosis} diagnosis */
function showDiagnosis({findings, notes = []}) {
    const [first] = findings;
    showVerdict(first ? 'bad' : 'good', first ? counted(findings.length, 'finding') : 'Nothing is wrong',
        first ? findingWords(first) : notes.length > 0 ? counted(notes.length, 'note') : '');
    show('findings', findings.length === 0 && el('li', {class: 'good'}, 'Nothing is wrong.'),
        findings.map(finding => el('li', {class: 'finding'}, el('b', {}, findingWords(finding)),
            el('p', {class: 'dim'}, finding.do))),
        notes.map(note => el('li', {class: 'dim'}, `Note: ${note}`)));
}

const examine = poller(DOCTOR_POLL_MS, async () => {
    Object.assign(doctor, {headline: $('headline').textContent, restedAt: Infinity});
    show('examined', 'Examining …');
    try {
        showDiagnosis(await call('GET', 'debug/doctor', undefined, undefined, DOCTOR_TIMEOUT_MS));
        markAge('findings', true);
        show('examined', 'as of ', wallTime(Date.now()));
    } catch (error) {
        showVerdict('warn', 'No report', /** @type {Error} */ (error).message);
        markAge('findings', false);
        show('examined', el('span', {class: 'warn'}, /** @type {Error} */ (error).message));
    }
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
