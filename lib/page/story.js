/*
 * The story: events as sentences for people who do not know Raft. They come from the decisions of the cores
 * (lib/raft/trace_table.h defines their numbers) and from the differences between two frames.
 */

/**
 * @typedef {object} Telling
 * @property {string} what
 * @property {string} [why]
 * @property {Partial<View>} [effect] on the member's view
 * @property {[string, string, string]} [arrow] from, to (* for all voters), label
 * @property {boolean} [detail] shown only on demand
 * @property {boolean} [chapter] a later line is never merged with one before this one
 * @property {boolean} [settled] it affects all members at once, so the next frame is shown for it
 * @property {number} [committedFrom]
 *
 * @typedef {Telling & {at: number, member: string}} Happening
 * @typedef {{me: string, peer: string, term: number, a: number, b: number, c: number, d: number}} Facts
 */

const PRE_CANDIDATE = 1, VOTE_WON = 1, VOTE_LOST = 2;
const REPETITION_MS = 30000; // A line that recurs after a longer time is shown again.

/** @type {Record<string, (facts: Facts) => Telling>} */
const TELLINGS = {
    STARTS: ({me, term, b}) => ({
        what: `${me} starts as a follower.`, chapter: true,
        why: `Its disk remembers term ${term} and the log up to entry ${b}.`}),
    LEADER_SILENT: ({me, peer, a}) => ({
        what: `${me}'s election timer runs out.`, effect: {leader: '', election_us: 1},
        why: `It has not heard from its leader ${peer} for ${duration(a / 1000)}. Timers have random lengths, so that one member times out first.`}),
    PRE_VOTE_STARTS: ({me, a}) => ({
        what: `${me} asks who would vote for it in term ${a}.`,
        why: 'This pre-vote changes no term, so a member that cannot win does not disturb the others.',
        effect: {state: 'pre_candidate', leader: '', election_us: 0}, arrow: [me, '*', 'would you?']}),
    PRE_VOTE_GRANTED: ({me, peer}) => ({
        what: `${me} would vote for ${peer}.`, arrow: [me, peer, 'I would'],
        why: `It has not heard from a leader either, and ${peer}'s log is not behind its own.`}),
    CAMPAIGNS: ({me, term, c}) => ({
        what: `${me} begins term ${term}, votes for itself and asks for votes.`,
        why: c ? 'Its leader has asked it to take over.' : 'A majority would vote for it.',
        effect: {state: 'candidate', term, vote: me, leader: ''}, arrow: [me, '*', 'vote for me']}),
    LATER_TERM: ({me, peer, term, b}) => ({
        what: `${me} learns of term ${b} from ${peer}.`,
        why: `It leaves term ${term}: a later term always overrules an earlier one.`,
        effect: {state: 'follower', term: b, vote: '', leader: ''}, arrow: [peer, me, `term ${b}`]}),
    VOTE_GRANTED: ({me, peer, term}) => ({
        what: `${me} votes for ${peer}.`, effect: {vote: peer, election_us: 0}, arrow: [me, peer, 'my vote'],
        why: `It had not yet voted in term ${term}, and ${peer}'s log is not behind its own.`}),
    VOTE_PROMISED: ({me, peer}) => ({
        what: `${me} refuses ${peer} its vote.`, arrow: [me, peer, 'no'],
        why: 'It is the leader, or less than an election timeout ago it heard from a leader or restarted.'}),
    VOTE_GIVEN: ({me, peer, a}) => ({
        what: `${me} refuses ${peer} its vote.`, arrow: [me, peer, 'no'],
        why: `It has only one vote in term ${a}, and has given it to another member.`}),
    VOTE_BEHIND: ({me, peer}) => ({
        what: `${me} refuses ${peer} its vote.`, arrow: [me, peer, 'no'],
        why: `${peer}'s log is behind its own, and might lack a committed entry.`}),
    VOTE_COUNTED: ({me, peer, a, b, c}) => ({
        what: `${me} counts a ${a ? 'yes' : 'no'} from ${peer} in its ${c === PRE_CANDIDATE ? 'pre-vote' : 'election'}.`,
        why: b === VOTE_WON ? 'That makes a majority.' : b === VOTE_LOST ? 'It cannot get a majority, and gives up.' : '',
        effect: b === VOTE_LOST ? {state: 'follower'} : {}, detail: b !== VOTE_LOST}),
    LEADS: ({me, term, a}) => ({
        what: `${me} is the leader of term ${term}.`, chapter: true,
        why: `A majority has voted for it. It adds entry ${a}, a no-op that changes no key, and sends it to the others.`,
        effect: {state: 'leader', leader: me, last: a, terms: [{first: a, term}]}, arrow: [me, '*', 'I lead']}),
    FOLLOWS: ({me, peer, term}) => ({
        what: `${me} follows ${peer}.`, why: `It has heard from it as the leader of term ${term}.`, chapter: true,
        effect: {state: 'follower', leader: peer, term}, arrow: [peer, me, 'I lead']}),
    READY: ({me, a}) => ({
        what: `${me} serves clients.`, settled: true,
        why: `A majority has its entry ${a}, so that entry and all earlier ones are committed.`}),
    NO_QUORUM: ({me, a}) => ({
        what: `${me} steps down.`, effect: {state: 'follower', leader: ''},
        why: `No majority has answered it for ${duration(a / 1000)}: it cannot commit anything, and there may be a new leader.`}),
    LEADS_NO_MORE: ({me, term}) => ({
        what: `${me} no longer leads term ${term}.`, effect: {state: 'follower', leader: ''}, detail: true}),
    TRUNCATES: ({me, peer, a, b, c, d}) => ({
        what: `${me} throws away its ${entryRange(a, b)}.`, effect: {last: a - 1},
        why: `Its entry ${a} is of term ${c}, but ${peer} has one of term ${d} there. These entries were never committed, so no client was told that they succeeded.`}),
    PROBE: ({me, peer, d}) => ({
        what: `${me} goes back to entry ${d} for ${peer}.`, arrow: [me, peer, `from ${d}`],
        why: `A follower accepts entries only if its log matches the leader's up to the entry before them.`}),
    SNAPSHOT_NEEDED: ({me, peer, a}) => ({
        what: `${me} offers ${peer} a snapshot, a copy of all keys.`, arrow: [me, peer, 'snapshot'],
        why: `${peer} needs entry ${a}, which has been compacted away to save disk space.`}),
    INSTALLED: ({me, a}) => ({what: `${me} has installed a snapshot.`, why: `It replaces the log up to entry ${a}.`}),
    STALLED: ({me, a}) => a ? {what: `${me}'s disk has stalled.`, why: 'A member that cannot write must not lead.'}
        : {what: `${me}'s disk works again.`, chapter: true},
    TRANSFER: ({me, peer}) => ({
        what: `${me} transfers leadership to ${peer}.`, why: `It adds no entries, so that ${peer} can catch up.`, chapter: true}),
    TIMEOUT_NOW: ({me, peer}) => ({
        what: `${me} tells ${peer} to begin an election at once.`, arrow: [me, peer, 'take over'],
        why: 'The new leader then need not wait for its election timer.'}),
    CONFIGURATION: ({me, a, b, c, d}) => ({
        what: `${me} now counts ${counted(b, 'voter')} among ${counted(d, 'member')}.`,
        why: `Entry ${a} changed the configuration.${c ? ` Until the change ends, decisions also need a majority of the ${counted(c, 'old voter')}.` : ''}`}),
    PROMOTES: ({me, peer}) => ({what: `${me} makes ${peer} a voter.`, why: 'It has caught up with the log.'}),
};

/* These decisions have no sentence above, but are important enough to be shown by default in the core's words. */
const ALARMS = ['TWO_LEADERS', 'FENCED', 'OWES', 'LOST', 'VOTE_OWED', 'APPEND_CONTRADICTS', 'REMOVED', 'RETIRES',
    'ROLLBACK', 'TRANSFER_FAILED'];

/** @param {string} me @param {Decision} decision @returns {Telling} */
function tellDecision(me, {kind, peer, term, decision, numbers: [a, b, c, d]}) {
    return kind in TELLINGS ? TELLINGS[kind]({me, peer: peer || 'a former member', term, a, b, c, d})
        : {what: `${me}:`, why: decision, detail: !ALARMS.includes(kind)};
}

/** @param {Member} before @param {Member} m @returns {Telling[]} */
function tellFaults(before, m) {
    const restarted = before.view.started_us !== m.view.started_us;
    const had = (!restarted && before.view.faults) || [], faults = m.view.faults || [];
    /** @type {Telling[]} */
    const told = faults.filter(f => !had.some(h => h.id === f.id)).map(({kind}) => kind in FAULTS
        ? {what: `${m.name} is ${FAULTS[kind].state}.`, why: FAULTS[kind].why}
        : {what: `${m.name} is given the fault ${kind}.`});
    if (had.length > 0 && faults.length === 0)
        told.push({what: `${m.name} is healed.`, why: 'It continues from the state that it had.'});
    return told.map(telling => ({...telling, effect: {faults}, chapter: true}));
}

/** @param {Member} leader @param {number} from @returns {Telling} */
function tellCommit({name, view}, from) {
    const have = view.progress.filter(p => p.match >= view.commit && p.role !== 'learner').map(p => p.name).sort();
    return {what: `${name} commits ${entryRange(from, view.commit)}.`, committedFrom: from,
        why: `A majority has ${from === view.commit ? 'it' : 'them'} on disk: ${have.join(', ')}.`};
}

/** @param {Member} before @param {Member} m @param {Frame} earlier @returns {Telling | undefined} */
function tellChange(before, m, earlier) {
    const was = before.view, is = m.view, leader = leaderOf(earlier.members);
    if (Boolean(m.error) !== Boolean(before.error))
        return {what: `${m.name} ${m.error ? 'does not answer this page' : 'answers again'}.`, why: m.error, chapter: true};
    if (is.state === 'leader' && is.term === was.term && is.commit > was.commit)
        return tellCommit(m, was.commit + 1);
    // It may have stepped down since.
    if ((is.state === 'leader' || (was.state === 'leader' && is.term === was.term)) && is.last > Math.max(was.last, is.commit)) {
        return {what: `${m.name} has added ${entryRange(Math.max(was.last, is.commit) + 1, is.last)} to its log.`,
            why: 'An entry is not committed until a majority has it.'};
    }
    if (leader && was.leader !== leader.name && was.commit < leader.view.commit && is.commit > was.commit)
        return {what: `${m.name} catches up, to entry ${is.commit}.`, why: 'Its leader sends what it has missed.'};
    return undefined;
}

/**
 * Returns the lines of the story. A line that repeats within a chapter is shown once, with a count.
 * @param {Happening[]} happenings @param {boolean} details
 */
function storyLines(happenings, details) {
    /** @type {{happening: Happening, times: number, until: number}[]} */
    const lines = [];
    /** @type {Map<string, {times: number, until: number}>} */
    const told = new Map();
    for (const happening of happenings.filter(h => details || !h.detail)) {
        if (happening.chapter || details)
            told.clear();
        const words = happening.what + happening.why, same = told.get(words);
        if (same && happening.at - same.until < REPETITION_MS) {
            same.times++;
            same.until = happening.at;
        } else {
            lines.push({happening, times: 1, until: happening.at});
            told.set(words, lastOf(lines));
        }
    }
    return lines;
}
