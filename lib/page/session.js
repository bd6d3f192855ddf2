/*
 * Who uses the page, and what they may see. The node decides every request; the page uses the rights only to
 * avoid requests that would be refused.
 *
 * When the session ends or the rights change, the page is loaded again, so that nothing of the former view remains.
 * If rights were only added, that waits until no work would be interrupted. Otherwise drafts.js keeps the typed text.
 */

const IDENTIFY_MS = 2000;

/**
 * @typedef {{low: string, high: string}} KeyRange from `low` up to but excluding `high`, which are byte strings
 * @typedef {Record<string, string>} Right
 * @typedef {{enabled: boolean, user: string | null, roles: string[], rights: Right[]}} Caller
 */

const ENDLESS = '\u0100'; // This follows every key.
const ALL_KEYS = [{low: '', high: ENDLESS}];

/* The page assumes every right until the node says otherwise, because it must also work without a leader. */
const may = {admin: true, monitor: true, read: ALL_KEYS, write: ALL_KEYS};

const session = {
    state: 'login', // It is 'login', 'running' or 'ending'.
    secured: document.documentElement.dataset.auth !== 'disabled',
    token: '',
    ours: false, // The page obtained the token with a password, and revokes it at the end.
    caller: /** @type {Caller | undefined} */ (undefined), // The node's latest description of the user.
    identifyAt: 0,
};

/* ---- the tab's storage ---- */

/** @param {{token?: string, ours?: boolean, note?: string}} state */
function keepInTab(state) {
    try {
        sessionStorage.setItem(API_ROOT, JSON.stringify(state));
    } catch {
        // The browser allows no storage, so a login lasts only until the page is loaded again.
    }
}

/** @returns {{token?: string, ours?: boolean, note?: string}} */
function keptInTab() {
    try {
        return JSON.parse(sessionStorage.getItem(API_ROOT) || '{}');
    } catch {
        return {};
    }
}

/* ---- rights ---- */

/** @param {string} prefix @returns {KeyRange} */
function prefixRange(prefix) {
    const stem = prefix.replace(/\xff+$/, '');
    return {low: prefix, high: stem ? stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1) : ENDLESS};
}

/** @param {Right} right @returns {KeyRange} */
function rangeOf(right) {
    const [prefix, key, start, end] = ['prefix', 'key', 'start', 'end'].map(name =>
        name in right || `${name}_base64` in right ? bytesOf(right, name) : undefined);
    return prefix !== undefined ? prefixRange(prefix)
        : key !== undefined ? {low: key, high: `${key}\0`} : {low: start || '', high: end || ENDLESS};
}

/** Returns the ranges to which the rights give this access, in order, and joined where they touch.
 * @param {Right[]} rights @param {string} access */
function rangesWith(rights, access) {
    /** @type {KeyRange[]} */
    const joined = [];
    for (const range of rights.filter(r => r.access.includes(access)).map(rangeOf).sort((a, b) => a.low < b.low ? -1 : 1)) {
        if (joined.length === 0 || range.low > lastOf(joined).high)
            joined.push(range);
        else if (range.high > lastOf(joined).high)
            lastOf(joined).high = range.high;
    }
    return joined;
}

/** @param {KeyRange[]} ranges @param {string} key */
const covers = (ranges, key) => ranges.some(({low, high}) => low <= key && key < high);

/** Returns the keys that both have in common, as a list of at most one range.
 * @param {KeyRange} a @param {KeyRange} b */
function overlap(a, b) {
    const low = a.low > b.low ? a.low : b.low, high = a.high < b.high ? a.high : b.high;
    return low < high ? [{low, high}] : [];
}

/** @param {KeyRange[]} ranges @param {string} prefix */
const coversSome = (ranges, prefix) => ranges.some(range => overlap(range, prefixRange(prefix)).length > 0);

/** @param {KeyRange[]} ranges @param {string} prefix */
const coversAll = (ranges, prefix) => ranges.some(({low, high}) => low <= prefix && prefixRange(prefix).high <= high);

/** Returns a query for each readable range among the keys that begin with `prefix` and do not precede `start`.
 * @param {string} prefix @param {string} start */
function readableQueries(prefix, start = '', ranges = may.read) {
    const whole = prefixRange(prefix);
    return ranges.flatMap(({low, high}) => {
        const from = lastOf([whole.low, start, low].sort());
        return from >= high || from >= whole.high ? [] : `prefix=${inQuery(prefix)}${
            from > whole.low ? `&start=${inQuery(from)}` : ''}${high < whole.high ? `&end=${inQuery(high)}` : ''}`;
    });
}

/** Returns the deepest folder that holds all keys of a range.
 * @param {KeyRange} range */
function folderAround({low, high}) {
    let folder = folderOf(low);
    while (prefixRange(folder).high < high)
        folder = parentOf(folder);
    return folder;
}

/** Returns the folder in which the user begins: the deepest one that holds all keys that they may read. */
function homePrefix() {
    const ranges = may.read.length > 0 ? may.read : may.write;
    return ranges.length > 0 ? folderAround({low: ranges[0].low, high: lastOf(ranges).high}) : '';
}

function showParts() {
    const running = session.state === 'running';
    document.body.classList.toggle('admin', may.admin);
    $('main').hidden = !running;
    $('login').hidden = session.state !== 'login';
    $('logout').hidden = !running || !session.token;
    showTabs();
}

/** Hides what the node has refused, until it has told the user's present rights.
 * @param {Partial<typeof may>} remaining */
function loseRights(remaining) {
    Object.assign(may, remaining);
    session.identifyAt = 0;
    showParts();
    if (here.view)
        arrive();
}

/** @param {Caller} caller */
const grantsOf = ({enabled, user, roles, rights}) => [[enabled, user], ...roles, ...rights].map(grant => JSON.stringify(grant));

/** @param {Caller} caller */
function takeCaller(caller) {
    const grants = new Set(grantsOf(caller));
    const keepsAll = session.caller && grantsOf(session.caller).every(grant => grants.has(grant));
    if (JSON.stringify(session.caller) === JSON.stringify(caller) || (keepsAll && unfinished()))
        return;
    if (session.state === 'running') {
        session.state = 'ending';
        storeDrafts(session.caller || caller);
        location.reload();
        return;
    }
    session.caller = caller;
    may.admin = !caller.enabled || caller.roles.includes('admin');
    may.monitor = may.admin || caller.roles.includes('monitor');
    may.read = may.admin ? ALL_KEYS : rangesWith(caller.rights, 'read');
    may.write = may.admin ? ALL_KEYS : rangesWith(caller.rights, 'write');
    show('user', caller.user || '');
}

async function identify() {
    session.identifyAt = Infinity;
    try {
        takeCaller(await call('GET', 'auth?timeout=1s'));
    } finally {
        session.identifyAt = performance.now() + IDENTIFY_MS;
    }
}

/** Notices that the token has ended or that the rights have changed. Other failures only mark the page as old, for a user who
 * polls nothing else. */
function checkSession() {
    if (session.secured && !document.hidden && performance.now() >= session.identifyAt)
        identify().then(() => true, () => false).then(answered => may.monitor || markAge('main', answered));
}

/* ---- logging in and out ---- */

/** @param {string} note */
function askForLogin(note) {
    Object.assign(session, {state: 'login', token: '', ours: false});
    keepInTab({});
    showParts();
    show('headline', 'This cluster requires a login.');
    show('login-note', note);
    $('login-user').focus();
}

/** @param {string} note */
function endSession(note) {
    session.state = 'ending';
    showParts();
    keepInTab({note});
    location.reload();
}

/** Called for every request that was refused for lack of valid credentials.
 * @param {string} message */
function credentialsRefused(message) {
    const why = session.token ? `The login has ended: ${message}.` : 'Authentication is required from now on.';
    if (session.state === 'running')
        endSession(`${why} ${storeDrafts(session.caller)}`.trim());
}

/** @param {string} token @param {boolean} ours */
async function beginSession(token, ours) {
    Object.assign(session, {token, ours});
    const failure = session.secured && await identify().catch(error => error);
    if (failure && failure.code === 'unauthenticated') {
        askForLogin(`Not logged in: ${failure.reason}.`);
        return;
    }
    if (token)
        keepInTab({token, ours});
    markAge('main', !failure);
    restoreDrafts();
    Object.assign(session, {state: 'running'});
    showParts();
    watch();
}

function resumeSession() {
    const {token = '', ours = false, note = ''} = keptInTab();
    if (session.secured && !token && (note || document.documentElement.dataset.auth === 'anonymous'))
        askForLogin(note);
    else
        beginSession(session.secured ? token : '', ours);
}

async function logIn() {
    const user = $('login-user').value, password = $('login-password').value, token = $('login-token').value.trim();
    $('login-password').value = $('login-token').value = '';
    if (token && !/^rkv_[\w-]+$/.test(token))
        askForLogin('That is not a token. A token begins with rkv_, and has only letters, digits, - and _.');
    else if (token)
        await beginSession(token, false);
    else if (!user || !password)
        askForLogin('Enter a user and a password, or a token.');
    else
        await beginSession((await call('POST', 'auth/login', {user, password})).token, true);
}

onSubmit('login', async () => {
    $('login-button').disabled = true;
    show('login-note');
    await logIn().catch(error => askForLogin(`Not logged in: ${error.reason}.`));
    $('login-button').disabled = false;
});

/* A token that the user has entered may be in use elsewhere, so it is only forgotten. */
$('logout').onclick = async () => {
    if (unfinished() && !confirm(undoing ? 'Log out, and interrupt the undo?' : 'Log out, and discard the text that you have not written?'))
        return;
    session.state = 'ending';
    showParts();
    closeWatch();
    keepInTab({});
    history.replaceState(null, '', location.pathname + location.search); // The next user begins at their own first view.
    const failure = session.ours &&
        await call('DELETE', `tokens/${session.token.split('_')[1]}`).then(() => undefined, error => error);
    endSession(!failure || failure.code === 'unauthenticated' ? 'You have logged out.'
        : `This tab has forgotten its token, but the token may be valid until it expires: ${failure.reason}.`);
};
