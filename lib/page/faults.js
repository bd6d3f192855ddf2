/* The faults that the page can inject into members that run with --enable-faults, and experiments that use them. */

/** @type {Record<string, {label: string, state: string, why: string, fields?: (view: View) => object}>} */
const FAULTS = {
    pause: {label: 'Stop', state: 'stopped',
        why: 'It neither sends nor receives anything. The others can only notice its silence.'},
    isolate: {label: 'Cut off', state: 'cut off',
        why: 'It still runs and clients can reach it, but all messages between it and other members are lost.'},
    'fsync-delay': {label: 'Slow', state: 'slowed down',
        why: 'Each write to its disk is delayed. Commits wait for it only if the other members are not a majority.',
        // The delay is short enough that two such writes in a row do not count as a stall.
        fields: view => ({file: 'raft.db', delay_ms: Math.ceil(view.election_timeout_ms * 0.4)})},
};

const EXPERIMENT_KEY = 'raft-demo';

/** Returns the path prefix that sends a request to this member.
 * @param {Member} m */
const routeTo = m => m.id === recording.self ? '' : `debug/members/${m.id}/`;

/** @param {Member} m @param {string} kind */
function inflict(m, kind) {
    const {fields} = FAULTS[kind];
    return call('POST', `${routeTo(m)}faults`, {kind, ...fields && fields(m.view)});
}

/** @param {Member} m */
const heal = m => call('DELETE', `${routeTo(m)}faults`);

/** @param {Member} m */
const takesFaults = m => Boolean(selfNow().view.faults && m.view.faults && !m.error);

function leaderNow() {
    const leader = leaderOf(membersNow());
    if (!leader)
        throw new Error('There is no leader right now. Wait for the election, or heal some members.');
    return leader;
}

/** Returns a key of this shard, so that the write appears in the logs that are shown. */
function experimentKey() {
    const own = ownRanges(), keys = [EXPERIMENT_KEY, ...own.map(({low}) => `${low}-${EXPERIMENT_KEY}`)];
    return asField('key', keys.find(key => covers(own, key)) || keys[0]);
}

/** Writes the experiments' key without a condition.
 * @param {string} route @param {string} value */
async function writeDemoKey(route, value) {
    const {version} = await call('POST', `${route}batch`, {ops: [{op: 'put', ...experimentKey(), value}]});
    return committed('Written', version);
}

/** Each experiment returns a lesson, which tells the user what to look for.
 * @type {Record<string, () => Promise<string>>} */
const EXPERIMENTS = {
    async 'Write a key'() {
        const done = await writeDemoKey(keyRoute(), new Date().toLocaleTimeString());
        return `${done} Find it at the end of the logs.`;
    },
    async 'Stop the leader'() {
        const leader = leaderNow();
        await inflict(leader, 'pause');
        if (tally(membersNow(), m => m.id !== leader.id && connected(m)).spare < 0)
            return `Without ${leader.name} no majority is left, so nobody can be elected until a member is back.`;
        return `${leader.name} sends no more heartbeats: watch the timers of the others run out. The election itself takes a few milliseconds. Replay shows it slowly.`;
    },
    async 'Write to a cut-off leader'() {
        const leader = leaderNow();
        if (membersNow().filter(votes).length === 1)
            throw new Error('A single voter is a majority by itself: this needs more members.');
        await inflict(leader, 'isolate');
        report('result', () => writeDemoKey(routeTo(leader), 'written at a cut-off leader').catch(error => error.message)
            .then(outcome => `The write to ${leader.name}: ${outcome}`));
        return `${leader.name} adds the write to its log, but cannot commit it alone. Once the others have elected a leader, compare the logs. Then heal ${leader.name}, and see which entry stays.`;
    },
    async 'Stop a majority'() {
        const voters = membersNow().filter(votes), leader = leaderOf(voters);
        const first = voters.sort((a, b) => Number(a === leader) - Number(b === leader));
        await Promise.all(first.slice(0, Math.floor(voters.length / 2) + 1).filter(runs).map(m => inflict(m, 'pause')));
        return 'The remaining members cannot know whether the others have stopped or are continuing without them, so they commit nothing. Try to write; then heal one member and try again.';
    },
    async 'Heal all'() {
        await Promise.all(membersNow().filter(takesFaults).map(heal));
        return 'Members that were away learn the current term, and get the entries that they have missed.';
    },
};

/** Returns a member's fault buttons. They act on the present, whatever time is shown.
 * @param {string} id */
function faultButtons(id) {
    return membersNow().some(m => m.id === id && takesFaults(m)) && [
        ...Object.entries(FAULTS).map(([kind, {label}]) => button(label, 'fault', `${id} ${kind}`)),
        button('Heal', 'fault', id)];
}

const lastFault = () => lastOf(recording.happenings.filter(h => h.effect && h.effect.faults));

function showExperiments() {
    show('experiments', selfNow().view.faults
        ? [el('b', {}, 'Try:'), ...Object.keys(EXPERIMENTS).map(name => button(name, 'experiment', name)),
            lastFault() && button('Replay', 'replay', lastFault().at)]
        : el('span', {class: 'dim'}, 'Members that run with --enable-faults can be stopped, cut off and slowed down here.'));
}

actions.experiment = name => {
    goTo(LIVE);
    if ($('result').textContent !== '…') // A write that is still waiting gets its answer during this experiment.
        show('result');
    report('lesson', EXPERIMENTS[name]);
};

actions.fault = argument => {
    const [id, kind] = argument.split(' '), m = membersNow().find(member => member.id === id);
    goTo(LIVE);
    if (m && !suffers(m, kind))
        report('lesson', () => (kind ? inflict(m, kind) : heal(m)).then(() => ''));
};
