/* The members' timings and the links between them, as /health reports them at present. The node decides what is slow. */

const HEALTH_POLL_MS = 1000;
const TIMING_CAUSES = ['member_disk_slow', 'member_processor_slow', 'member_links_slow', 'member_lags', 'catching_up',
    'falling_behind',
    'link_slow', 'link_down', 'link_drops_large'];

/**
 * @typedef {{name: string, sync_us: number | null, pause_us: number | null, lag_us: number | null, commit_us: number | null,
 *     slow: string[]}} MemberTimings
 * @typedef {{between: string[], state: string, round_trip_us: number | null}} Link
 * @typedef {{members: MemberTimings[], links: Link[]}} Timings
 * @typedef {{cause: string, member?: string}} Cause
 * @typedef {{leader: string | null, fault_tolerance: number, problems: string[], causes?: Cause[], warnings?: string[],
 *     warning_causes?: Cause[], timings?: Timings}} Health
 */

let lastHealth = /** @type {Health | undefined} */ (undefined); // It is undefined if the latest request has failed.
let shownHealth = lastHealth;

const pollHealth = poller(HEALTH_POLL_MS, async () => {
    lastHealth = await call('GET', 'health').catch(() => undefined);
    shownHealth = lastHealth || shownHealth;
    markAge('timings', Boolean(lastHealth));
});

/** Returns the timings without the members that a fault has disconnected, and with their links down. A node itself
 * notices such a fault only at its next probe.
 * @param {Timings} timings @returns {Timings} */
function withFaults({members, links}) {
    const away = new Set(!may.admin || recording.frames.length === 0 ? []
        : membersNow().filter(m => !m.error && !connected(m)).map(m => m.name));
    return {members: members.filter(m => !away.has(m.name)),
        links: links.map(link => link.between.some(name => away.has(name)) ? {...link, state: 'down', round_trip_us: null} : link)};
}

/** @param {number | null} us */
const timeWords = us => us === null ? '–' : duration(us / 1000);

/** @param {Link} link */
const linkWords = ({state, round_trip_us}) => state === 'ok' ? timeWords(round_trip_us)
    : state === 'slow' ? `slow: ${timeWords(round_trip_us)}` : state === 'down' ? '✕ down' : '✕ drops large';

/** @param {Link} link */
const linkStyle = ({state}) => state === 'ok' ? '' : state === 'slow' ? 'warn' : 'bad';

/** Returns the end of the headline, which names the slow members. */
function slowMembers() {
    const slow = lastHealth && lastHealth.timings ? lastHealth.timings.members.filter(m => m.slow.length > 0) : [];
    return slow.length > 0 && el('span', {class: 'warn'}, ` Slow: ${slow.map(m => `${m.name} (${m.slow.join(', ')})`).join(', ')}.`);
}

/** @param {Timings} timings @param {string[]} names @param {string | null} leader */
function showMesh({members, links}, names, leader) {
    /** @param {string} name */
    const place = name => placeOf(names.indexOf(name), names.length);
    const ends = links.map(link => link.between.map(place));
    const lines = links.map((link, i) =>
        el('path', {class: `link ${linkStyle(link)}`, d: `M${ends[i].map(({x, y}) => `${x} ${y}`).join('L')}`}));
    const bodies = names.map(name => {
        const {x, y, scale} = place(name), row = members.find(m => m.name === name), slow = row ? row.slow : [];
        return el('g', {class: !row ? 'away' : slow.length > 0 ? 'warn' : '', transform: `translate(${x} ${y}) scale(${scale})`},
            el('circle', {class: 'body', r: BODY_RADIUS}),
            el('text', {class: 'name', y: -10}, shortName(name)),
            el('text', {y: 7}, !row ? 'no timings' : slow.length > 0 && `slow ${slow[0]}`),
            el('text', {y: 22}, name === leader && 'leader'));
    });
    // The diagonals of four members cross in the middle. Among more members, only the table has room for all figures.
    const labels = links.map((link, i) => {
        const [from, to] = ends[i], share = names.length === 4 && Math.abs(from.x + to.x) + Math.abs(from.y + to.y) < 1 ? 0.37 : 0.5;
        return (names.length <= 4 || link.state !== 'ok') && el('text',
            {class: `label ${linkStyle(link)}`, x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share + 4},
            linkWords(link));
    });
    show('mesh', lines, bodies, labels);
}

/** @param {Timings} timings @param {string[]} names */
function showTimingTable({members, links}, names) {
    /** @param {number | null} us @param {boolean} slow */
    const cell = (us, slow = false) => el('td', {class: slow ? 'warn' : ''}, slow && 'slow: ', timeWords(us));
    show('timing-table', headings('Member', 'Disk sync', 'Event loop delay', 'Lag', 'Commit if it led', ...names.map(name => `To ${name}`)),
        names.map(name => {
            const row = members.find(m => m.name === name);
            return el('tr', {}, el('td', {}, name),
                !row ? el('td', {class: 'dim', colspan: 4}, 'no timings') : [cell(row.sync_us, row.slow.includes('disk')),
                    cell(row.pause_us, row.slow.includes('processor')), cell(row.lag_us), cell(row.commit_us)],
                names.map(other => {
                    const link = other !== name && links.find(({between}) => between.includes(name) && between.includes(other));
                    return link ? el('td', {class: linkStyle(link)}, linkWords(link)) : el('td', {});
                }));
        }));
}

/** @param {string} style @param {string[]} sentences @param {Cause[]} causes */
const timingTroubles = (style, sentences = [], causes = []) =>
    causes.map(({cause}, i) => TIMING_CAUSES.includes(cause) && el('li', {class: style}, sentences[i]));

function showTimings() {
    $('timings').hidden = !shownHealth || !shownHealth.timings;
    if (!shownHealth || !shownHealth.timings)
        return;
    const {leader, problems, causes, warnings, warning_causes} = shownHealth, timings = withFaults(shownHealth.timings);
    const names = [...new Set(timings.links.flatMap(link => link.between))].sort((a, b) => a.localeCompare(b, 'en', {numeric: true}));
    showMesh(timings, names, leader);
    showTimingTable(timings, names);
    show('timing-troubles', timingTroubles('bad', problems, causes), timingTroubles('warn', warnings, warning_causes));
}
