/* Shows the members three ways: as a headline, as a picture, and as a card for each. */

/** @param {Member} m */
function stateOf(m) {
    if (!runs(m))
        return m.error ? 'no answer' : 'stopped';
    return m.view.state === 'follower' && m.role === 'learner' ? 'learner' : m.view.state.replace('_', '-');
}

/** Returns the lines of /readyz?verbose that have this mark, as the name of a check and its text.
 * @param {Member} m @param {string} mark */
const checksOf = (m, mark) => m.view.checks.split('\n').filter(line => line.startsWith(`[${mark}]`))
    .map(line => ({check: line.slice(3).split(' ')[0], text: line.slice(line.indexOf(' ') + 1)}));

/** Returns the failed checks that keep the member from serving. The page shows a pause and an election in other ways.
 * @param {Member} m */
const troublesOf = m => checksOf(m, '-')
    .filter(({check}) => !(check === 'leader' && !m.view.leader) && !(check === 'running' && suffers(m, 'pause')))
    .map(({check, text}) => `${check}: ${text}`);

/** Returns what a member that still serves has found damaged, without the details in parentheses.
 * @param {Member} m */
const damageOf = m => checksOf(m, '!').filter(({check, text}) => check === 'damage' && text.includes(' ('))
    .map(({text}) => text.split(' (')[0]);

/** Returns whether the leader has recently heard from this member.
 * @param {Member} leader @param {Member} m */
function heardBy(leader, m) {
    const {progress, now_us, election_timeout_ms} = leader.view;
    if (m.name === leader.name)
        return true;
    if (!connected(leader) || (!m.error && !connected(m)))
        return false;
    if (progress.length === 0) // The leader was elected after the frame.
        return !m.error && m.view.term === leader.view.term;
    return progress.some(p => p.name === m.name && now_us - (p.contact_us || 0) < election_timeout_ms * 1000);
}

/** Returns the members in the leader's configuration, since that of the serving node may be out of date.
 * @param {Member} leader @param {Member[]} members @returns {Member[]} */
function ledBy(leader, members) {
    const led = leader.view.progress.flatMap(({name, role}) =>
        role ? {...members.find(m => m.name === name) || {...leader, error: 'not in sight'}, name, role} : []);
    return led.length > 0 ? led : members;
}

/** Counts the available voters. During a change, the old and the new voters each need a majority, and the
 * count of the weaker set is returned.
 * @param {Member[]} members @param {(m: Member) => boolean} isThere */
const tally = (members, isThere) => ['outgoing', 'incoming'].map(without => {
    const voters = members.filter(m => votes(m) && m.role !== without);
    const there = voters.filter(isThere).length, needed = Math.floor(voters.length / 2) + 1;
    return {there, all: voters.length, needed, spare: there - needed};
}).sort((a, b) => a.spare - b.spare)[0];

/** @param {Member[]} members @param {Member} self @param {Health} [health] only for the present
 * @returns {[string, string]} class and sentence */
function headline(members, self, health) {
    const leader = leaderOf(members), listed = leader ? ledBy(leader, members) : members;
    if (self.role === 'none')
        return ['warn', `${self.name} is not a member of a cluster.`];
    const {there, all, needed, spare} = tally(listed, leader ? m => heardBy(leader, m) : connected);
    if (!leader && spare >= 0)
        return ['warn', 'There is no leader. Writes must wait until a majority has elected one.'];
    if (!leader)
        return ['bad', `There is no leader: ${there} of ${counted(all, 'voter')} can be reached, and a majority is ${needed}. Nothing can be written without a majority.`];
    if (spare < 0)
        return ['bad', `${leader.name} believes that it leads term ${leader.view.term}, but no majority answers it, so it cannot commit anything.`];
    const leads = `${leader.name} leads term ${leader.view.term}`;
    const troubled = listed.filter(m => runs(m) && troublesOf(m).length > 0).map(m => m.name);
    if (troubled.length > 0)
        return ['warn', `${leads}. Not ready: ${troubled.join(', ')}.`];
    const margin = all === 1 ? `${leads}, as the only voter.`
        : `${leads}, with ${there} of ${all} voters. A majority is ${needed}, so ${spare || 'no more'} may fail.`;
    if (!listed.some(m => m.name === self.name))
        return ['warn', `${margin} ${self.name}, which serves this page, is not among its members.`];
    if (health && health.leader === leader.name && health.fault_tolerance < spare)
        return ['warn', `${leads}, with ${there} of ${all} voters. A member or a link has a problem, so ${health.fault_tolerance || 'no more'} may fail.`];
    const unheard = listed.filter(m => m.role === 'learner' && !heardBy(leader, m)).map(m => m.name);
    if (unheard.length > 0)
        return ['warn', `${margin} It gets no answer from ${counted(unheard.length, 'learner')}: ${unheard.join(', ')}.`];
    return [there === all ? 'good' : 'warn', margin];
}

/** Returns the milliseconds until the member campaigns, or NaN if its timer is not running.
 * @param {Member} m @param {number} at */
function timeLeft(m, at) {
    if (!runs(m) || m.view.state === 'leader' || !m.view.election_us)
        return NaN;
    return Math.max((m.view.election_us - m.view.now_us) / 1000 - Math.max(at - m.at, 0), 0);
}

/* ---- the picture ---- */

const RING_RADIUS = 116, BODY_RADIUS = 42;

/** @typedef {{x: number, y: number, scale: number}} Place */

/** @param {number} i @param {number} count @returns {Place} */
function placeOf(i, count) {
    if (count === 1)
        return {x: 0, y: 0, scale: 1.5};
    const angle = 2 * Math.PI * (i + (count % 2 ? 0 : -0.5)) / count;
    const lowest = Math.cos(Math.PI / count), down = count % 2 ? (1 - lowest) / 2 : 0;
    return {x: RING_RADIUS * Math.sin(angle), y: RING_RADIUS * (down - Math.cos(angle)), scale: Math.min(1, 4 / count)};
}

/** @param {string} name */
const shortName = name => name.length > 8 ? `…${name.slice(-6)}` : name;

/** @param {Place} from @param {Place} to @param {string} style @param {string} label */
function drawArrow(from, to, style, label) {
    const dx = to.x - from.x, dy = to.y - from.y, margin = (BODY_RADIUS + 11) * from.scale;
    const tip = Math.hypot(dx, dy) - margin, degrees = Math.atan2(dy, dx) * 180 / Math.PI;
    const beside = Math.abs(dy) < 1 ? -10 : 4;
    return el('g', {},
        el('g', {transform: `translate(${from.x} ${from.y}) rotate(${degrees})`},
            el('path', {class: `line ${style}`, d: `M${margin} 0H${tip}`}),
            el('path', {class: `line ${style.replace('beat', '')}`, d: `M${tip - 7} -5l7 5l-7 5`})),
        from.scale > 0.7 && el('text', {class: 'label', x: from.x + dx / 2, y: from.y + dy / 2 + beside}, label));
}

/** @param {Member} m @param {Place} place @param {number} at */
function drawMember(m, {x, y, scale}, at) {
    const share = timeLeft(m, at) / (2 * m.view.election_timeout_ms) || 0;
    const style = !runs(m) ? 'away' : m.view.state === 'leader' ? 'leads' : '';
    return el('g', {class: `${termColour(m.view.term)} ${style}`, transform: `translate(${x} ${y}) scale(${scale})`},
        el('circle', {class: 'body', r: BODY_RADIUS}),
        el('circle', {class: 'timer', r: BODY_RADIUS + 5, pathLength: 1, 'stroke-dasharray': `${share} 1`,
            transform: 'rotate(-90)'}),
        el('text', {class: 'name', y: -10}, shortName(m.name)),
        el('text', {y: 7}, stateOf(m)),
        el('text', {y: 22}, m.view.term > 0 && `term ${m.view.term}`),
        suffers(m, 'isolate') && el('circle', {class: 'wall', r: BODY_RADIUS + 12}));
}

/** @param {Member[]} members @param {number} at @param {Happening | undefined} happening @param {boolean} writes */
function showRing(members, at, happening, writes) {
    const places = members.map((_, i) => placeOf(i, members.length));
    const arrows = members.flatMap((from, i) => members.map((to, k) => {
        if (i === k)
            return undefined;
        if (happening && happening.arrow) {
            const [sender, receiver, label] = happening.arrow;
            return from.name === sender && (receiver === '*' ? votes(to) : receiver === to.name) &&
                drawArrow(places[i], places[k], '', connected(from) && connected(to) ? label : '✕ lost');
        }
        const progress = from.view.progress.find(p => p.name === to.name);
        const label = progress && progress.state === 'snapshot' ? 'snapshot'
            : writes || to.view.last < from.view.last ? 'entries' : 'heartbeats';
        return from.view.state === 'leader' && heardBy(from, to) &&
            drawArrow(places[i], places[k], `beat ${termColour(from.view.term)}`, label);
    }));
    show('ring', members.map((m, i) => drawMember(m, places[i], at)), arrows);
}

/* ---- numbers ---- */

/** @param {Member} m @param {Member | undefined} leader */
function lagOf(m, leader) {
    const progress = leader && leader !== m && leader.view.progress.find(p => p.name === m.name);
    if (!leader || !progress)
        return '';
    const has = progress.match || m.view.commit; // A new leader knows no match index until the member answers.
    if (has === 0 && m.error)
        return 'lag unknown';
    const lag = Math.max(leader.view.last - has, 0);
    return `lag ${lag.toLocaleString('en')}`;
}

/** @param {Member} m @param {string} preferred */
const zoneOf = ({zone}, preferred) => zone && `zone ${zone}${zone === preferred ? ' (preferred)' : ''}`;

/** @param {{name: string, url: string}} m */
const linkTo = (m, hash = '') => /^https?:/i.test(m.url) ? el('a', {href: m.url + hash}, m.name) : m.name;

/** @param {Member[]} members @param {number} at */
function showMembers(members, at) {
    const leader = leaderOf(members);
    show('members', members.map(m => {
        const {term, vote, faults, commit} = m.view, left = timeLeft(m, at);
        const notes = m.error ? [m.error] : [...troublesOf(m), ...damageOf(m), ...(faults || []).filter(f => f.kind !== 'pause')
            .map(f => f.kind in FAULTS ? FAULTS[f.kind].state : `fault: ${f.kind}`)];
        const facts = [zoneOf(m, (leader || m).view.preferred_zone), term > 0 && `commit ${commit}`, lagOf(m, leader),
            left >= 0 && `election in ${(left / 1000).toFixed(1)} s`];
        return el('div', {class: `member ${runs(m) ? termColour(term) : ''}`, role: 'group', 'aria-label': m.name},
            el('b', {}, linkTo(m), ` ${stateOf(m)}`),
            el('span', {class: 'dim'}, (m.role === 'incoming' || m.role === 'outgoing') && `, ${m.role}`),
            el('p', {class: 'dim'}, term > 0 && `${m.error ? 'last seen in ' : ''}term ${term} · voted for ${vote || 'nobody'}`),
            el('p', {class: 'dim'}, facts.filter(Boolean).join(' · ')),
            el('div', {class: 'row'}, faultButtons(m.id)),
            el('p', {class: 'bad'}, notes.join(' · ')));
    }));
}
