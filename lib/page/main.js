/* Polls the node while the page is visible, and keeps the headline and the present view up to date. */

const TRACE_TRIES = 6;

/** Fetches the decisions that were missed. A member's trace that arrives late is returned by the next request.
 * @param {Recording} asking */
async function catchUp(asking, tries = TRACE_TRIES) {
    asking.complete = true;
    /** @type {Survey | undefined} */
    const traces = await call('GET', 'debug/cluster/trace').catch(() => { asking.complete = false; });
    if (!traces || traces.self !== asking.self)
        return;
    asking.addDecisions(traces);
    if (tries > 1 && traces.members.some(t => !t.view && membersNow().some(m => m.id === t.id && !m.error)))
        setTimeout(catchUp, 2 * POLL_MS, asking, tries - 1);
}

async function poll() {
    /** @type {Survey | undefined} */
    const survey = await call('GET', 'debug/cluster', undefined, undefined, GAP_MS).catch(error => {
        if (error.code === 'forbidden' && session.secured)
            loseRights({admin: false, read: [], write: []});
    });
    unanswered = !survey;
    markAge('main', !unanswered);
    if (!survey)
        return;
    if (!recording.continuedBy(survey)) {
        recording = new Recording();
        cursor = LIVE;
    }
    recording.addFrame(survey);
    if (!recording.complete)
        catchUp(recording);
}

async function updateHeadline() {
    if (document.hidden) {
        document.title = 'Not watching · RaftKV'; // Otherwise the lack of a warning would suggest that all is well.
    } else if (may.admin) {
        await poll();
        if (session.state === 'running' && may.admin)
            render();
    } else if (may.monitor) {
        pollStatus();
    } else {
        show('headline', !session.caller ? 'The cluster cannot tell your rights at present.'
            : Boolean($('main').dataset.old) && el('span', {class: 'bad'},
                `${servingNode}, which serves this page, does not answer or has no leader. Try the address of another member.`));
        showTitle();
    }
}

/* Polls the cluster and updates the page, every POLL_MS. The first view waits for the first answer, which tells the
 * members that can serve keys. */
async function watch() {
    if (session.state !== 'running')
        return;
    try {
        checkSession();
        pollMirror();
        pollMap();
        if (may.monitor)
            pollHealth();
        await updateHeadline();
        if (session.state !== 'running')
            return;
        if (!here.view)
            arrive();
        showTabs();
        const view = viewShown();
        if (view && view.tick)
            view.tick();
    } finally {
        setTimeout(watch, POLL_MS);
    }
}

resumeSession();
