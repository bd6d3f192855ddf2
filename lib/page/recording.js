/*
 * The recording of the last minutes. A frame holds the views of all members at one time. An election takes
 * less time than the interval between two frames, so the state at any other time is reconstructed from the
 * preceding frame and the decisions made since.
 * Times are milliseconds on the clock of the node that serves the page.
 */

/**
 * @typedef {Omit<Respondent, 'view'> & {view: View, at: number}} Member with `error`: as last seen
 * @typedef {{commits: number, reads: Waits, writes: Waits, ms: number}} Load since the frame before
 * @typedef {{at: number, members: Member[], load?: Load}} Frame
 */

const KEPT_MS = 5 * 60000, KEPT_HAPPENINGS = 3000;
const GAP_MS = 3000; // If two frames are further apart, the time between them counts as not recorded.

/** @param {Member} m @param {string} kind */
const suffers = (m, kind) => (m.view.faults || []).some(f => f.kind === kind);

/** @param {Member} m */
const runs = m => !m.error && !suffers(m, 'pause');

/** @param {Member} m */
const connected = m => runs(m) && !suffers(m, 'isolate');

/** @param {Member} m */
const votes = m => m.role !== 'learner' && m.role !== 'none';

/** Returns the member with the latest term among those that believe that they lead.
 * @param {Member[]} members @returns {Member | undefined} */
const leaderOf = members => members.filter(m => runs(m) && m.view.state === 'leader')
    .sort((a, b) => b.view.term - a.view.term)[0];

/** @param {Waits} before @param {Waits} now @returns {Waits} */
function waitsSince(before, now) {
    const had = new Map(before);
    return now.flatMap(([us, count]) => count === had.get(us) ? [] : [[us, count - (had.get(us) || 0)]]);
}

/** Returns the number of entries committed between two frames. It is NaN if a leader may have been
 * unreachable, because its commits could then belong to an earlier time.
 * @param {Member[]} before @param {Member[]} now */
function commitsSince(before, now) {
    const leader = leaderOf(now);
    if (leader ? !before.some(m => m.id === leader.id && !m.error) : now.some(m => m.error))
        return NaN;
    const [had, has] = [before, now].map(members => Math.max(...members.map(m => m.view.commit)));
    return Math.max(has - had, 0);
}

class Recording {
    constructor() {
        this.self = '';
        this.cluster = '';
        this.wallOffset = 0;
        /** @type {Frame[]} */
        this.frames = [];
        /** @type {Happening[]} in the order of time */
        this.happenings = [];
        /** @type {Map<string, number>} the decisions that were already added, and their times */
        this.told = new Map();
        /** @type {Map<string, {low: number, high: number}>} bounds of our clock minus each member's, in µs */
        this.offsets = new Map();
        this.complete = false; // True if no decision can have been missed.
    }

    get begin() { return this.frames[0].at; }

    get end() { return lastOf(this.frames).at; }

    /** Returns whether the survey continues this recording. It does not after a restore or a reboot, or if
     * another node answers.
     * @param {Survey} survey */
    continuedBy(survey) {
        return survey.self === this.self && survey.cluster === this.cluster && survey.now_us / 1000 >= this.end;
    }

    /**
     * Estimates the offset of a member's clock. The member read it between our request and its response, which
     * bounds the offset. If the bounds include 0, the member is assumed to share our clock.
     * @param {Respondent} m @param {number} nowUs
     */
    offsetOf(m, nowUs) {
        const fresh = {low: m.asked_us - nowUs, high: m.answered_us - nowUs}, known = this.offsets.get(m.id) || fresh;
        const both = {low: Math.max(known.low, fresh.low), high: Math.min(known.high, fresh.high)};
        const {low, high} = both.low <= both.high ? both : fresh;
        this.offsets.set(m.id, {low, high});
        return low <= 0 && high >= 0 ? 0 : (low + high) / 2;
    }

    /** Adds a happening. Each gets a distinct time, so that a replay can stop at it.
     * @param {Happening} happening */
    tell(happening) {
        let i = this.happenings.length;
        while (i > 0 && this.happenings[i - 1].at >= happening.at)
            i--;
        for (; i < this.happenings.length && this.happenings[i].at <= happening.at; i++)
            happening.at = this.happenings[i].at + 0.001;
        this.happenings.splice(i, 0, happening);
    }

    /** @param {Survey} survey of states, or of traces */
    addDecisions(survey) {
        for (const m of survey.members) {
            if (!m.view || !m.view.now_us)
                continue;
            const offset = this.offsetOf(m, m.view.now_us);
            for (const d of m.view.decisions) {
                const name = `${m.id} ${d.number} ${d.at_us}`, at = (d.at_us + offset) / 1000;
                if (d.kind === 'APPEND_TAKEN' || this.told.has(name))
                    continue;
                this.told.set(name, at);
                this.tell({...tellDecision(m.name, d), at, member: m.id});
            }
        }
    }

    /** @param {Survey} survey */
    addFrame(survey) {
        const earlier = lastOf(this.frames), at = survey.now_us / 1000;
        if (earlier && earlier.at === at)
            return;
        this.self = survey.self;
        this.cluster = survey.cluster;
        const late = Date.now() - at - this.wallOffset; // The fastest response gives the best estimate.
        if (late < 0 || late > GAP_MS)
            this.wallOffset += late;
        const members = survey.members.map(m => {
            const before = earlier && earlier.members.find(b => b.id === m.id);
            if (!m.view)
                return {...m, error: m.error || 'no answer', view: before ? before.view : EMPTY_VIEW, at};
            const us = m.view.now_us ? m.view.now_us + this.offsetOf(m, m.view.now_us) : m.answered_us;
            return {...m, view: {...EMPTY_VIEW, ...m.view, decisions: []}, at: us / 1000};
        }).sort((a, b) => a.name.localeCompare(b.name, 'en', {numeric: true}));
        this.addDecisions(survey);
        this.frames.push({at, members});
        if (earlier && at - earlier.at < GAP_MS)
            this.compare(earlier, lastOf(this.frames));
        else
            this.complete = false;
        this.forget();
    }

    /** @param {Frame} earlier @param {Frame} frame */
    compare(earlier, frame) {
        frame.load = {commits: commitsSince(earlier.members, frame.members), reads: [], writes: [], ms: frame.at - earlier.at};
        for (const m of frame.members) {
            const before = earlier.members.find(b => b.id === m.id);
            if (!before)
                continue;
            if (before.error || before.view.started_us !== m.view.started_us) {
                this.complete = this.complete && Boolean(m.error);
            } else {
                frame.load.reads.push(...waitsSince(before.view.reads, m.view.reads));
                frame.load.writes.push(...waitsSince(before.view.writes, m.view.writes));
            }
            for (const telling of tellFaults(before, m)) // A fault is dated early, before its consequences.
                this.tell({...telling, at: earlier.at + 0.001, member: m.id});
            const change = tellChange(before, m, earlier);
            if (change)
                this.tellOrExtend(change, m, frame);
            before.view = {...before.view, reads: [], writes: []}; // The histograms take most of a frame's memory.
        }
    }

    /** Adds a change. Consecutive commits are merged into one line, so that load does not flood the story.
     * @param {Telling} change @param {Member} m @param {Frame} frame */
    tellOrExtend(change, m, frame) {
        const {happening: last} = lastOf(storyLines(this.happenings, false)) || {};
        if (change.committedFrom && last && last.committedFrom && last.member === m.id) {
            this.happenings.splice(this.happenings.indexOf(last), 1);
            change = tellCommit(m, last.committedFrom);
        }
        this.tell({...change, at: frame.at, member: m.id});
    }

    forget() {
        while (this.end - this.begin > KEPT_MS)
            this.frames.shift();
        if (this.happenings.length <= KEPT_HAPPENINGS)
            return;
        this.happenings.splice(0, this.happenings.length - KEPT_HAPPENINGS);
        for (const [name, at] of this.told)
            if (at < this.happenings[0].at)
                this.told.delete(name);
    }

    /** @param {number} at */
    frameIndex(at) {
        const after = this.frames.findIndex(f => f.at > at);
        return after < 0 ? this.frames.length - 1 : Math.max(after - 1, 0);
    }

    /** @param {number} at */
    covers(at) {
        return at >= this.begin && at - this.frames[this.frameIndex(at)].at < GAP_MS;
    }

    /** @param {number} at @returns {Member[]} */
    membersAt(at) {
        const i = this.frameIndex(at), frame = this.frames[i], next = this.frames[i + 1];
        const since = this.happenings.filter(h => h.at > frame.at - GAP_MS && h.at <= at);
        if (next && next.load && since.some(h => h.settled && h.at > frame.at))
            return next.members;
        return frame.members.map(m => ({...m, view: since.reduce((view, {member, at: when, effect}) =>
            effect && member === m.id && when > m.at
                ? {...view, ...effect, terms: [...effect.terms || [], ...view.terms]} : view, m.view)}));
    }
}
