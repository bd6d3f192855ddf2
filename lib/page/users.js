/* The view of users, roles and tokens. A user who is no administrator sees only their own account there. */

const USERS_POLL_MS = 3000, NAMES_SHOWN = 100;

/**
 * @typedef {{name: string, roles: string[], password?: boolean}} User
 * @typedef {{name: string, built_in?: boolean, rights: Right[]}} Role
 * @typedef {{id: string, created: number, expires: number | null, login: boolean}} Token
 */

/** @type {Record<string, string>} */
const BUILT_IN_ROLES = {admin: 'may do everything', monitor: 'may see the state of the cluster'};

const accounts = {
    users: /** @type {User[]} */ ([]),
    roles: /** @type {Role[]} */ ([]),
    tokens: /** @type {Token[] | undefined} */ (undefined), // Those of the user who is shown, once they have arrived.
    loaded: false,
    failure: '',
};

const ownName = () => session.caller && session.caller.user || '';
const chosenUser = () => may.admin ? textOf(here.query.user || '') || '' : ownName();
const chosenRole = () => may.admin && !chosenUser() && textOf(here.query.role || '') || '';

/** @param {string} name */
const shownName = name => escaped(utf8(name));

/** @param {'user' | 'role'} kind @param {string} name @param {Record<string, string>} [attributes] */
const nameLink = (kind, name, attributes) =>
    may.admin ? link(el('bdi', {}, shownName(name)), 'users', {[kind]: utf8(name)}, attributes) : shownName(name);

/** Returns a name as a segment of a path. A browser would resolve dots, and so address something else.
 * @param {string} name */
function segment(name) {
    if (/^\.{0,2}$/.test(name))
        throw new Error(`A browser cannot address the name "${name}". Use raftkv-ctl for it.`);
    return encodeURIComponent(name);
}

const userPath = () => `users/${segment(chosenUser())}`;
const rolePath = () => `roles/${segment(chosenRole())}`;

const pollAccounts = poller(USERS_POLL_MS, async () => {
    const stillHere = whileHere(), user = chosenUser();
    let found;
    try {
        const {users} = may.admin ? await call('GET', 'users')
            : {users: [{name: user, roles: (session.caller || {roles: []}).roles}]};
        const {roles} = may.admin ? await call('GET', 'roles') : {roles: []};
        const known = /** @type {User[]} */ (users).some(({name}) => name === user);
        const {tokens} = known ? await call('GET', `tokens?user=${inQuery(utf8(user))}`) : {tokens: []};
        found = {users, roles, tokens, loaded: true, failure: ''};
    } catch (error) {
        found = {failure: /** @type {Error} */ (error).message};
    }
    if (stillHere()) {
        Object.assign(accounts, found);
        showAccounts();
    }
});

/* ---- drawing ---- */

/** @param {Child[][]} parts @returns {Child[]} */
const listed = parts => parts.flatMap((part, i) => [i > 0 && ', ', ...part]);

/** @param {Right} right */
const rightWords = right => [`${right.access === 'readwrite' ? 'read and write' : right.access} `, ...rangeWords(rangeOf(right))];

/** @param {Right[]} rights @returns {Child[]} */
const rightsWords = rights => rights.length === 0 ? ['no rights']
    : ['may ', ...listed(rights.slice(0, 3).map(rightWords)), rights.length > 3 && ` and ${rights.length - 3} more`];

/** @param {string} name @returns {Child[]} */
function roleWords(name) {
    const role = accounts.roles.find(other => other.name === name);
    return Object.keys(BUILT_IN_ROLES).includes(name) ? [BUILT_IN_ROLES[name]] : role ? rightsWords(role.rights) : [];
}

/** @template {{name: string}} T @param {'user' | 'role'} kind @param {T[]} all @param {string} chosen
 * @param {(entry: T) => Child[]} describe */
function showNames(kind, all, chosen, describe) {
    const filter = $('name-filter').value.toLowerCase(), matching = all.filter(({name}) => name.toLowerCase().includes(filter));
    show(`${kind}s`, tableNote(matching.length > NAMES_SHOWN
        ? `These are ${NAMES_SHOWN} of ${counted(matching.length, kind)}; the filter finds the others.`
        : matching.length === 0 && accounts.loaded ? `There are no ${filter ? 'such ' : ''}${kind}s.` : '', accounts.failure),
    matching.slice(0, NAMES_SHOWN).map(entry => el('tr', {},
        el('td', {}, nameLink(kind, entry.name, asRow(entry.name === chosen))), el('td', {class: 'dim'}, describe(entry)))));
}

/** @param {Child | Child[]} what @param {Child} action */
const itemRow = (what, action) => el('tr', {}, el('td', {}, what), el('td', {}, action));

/** @param {User} user */
function showUser({name: userName, roles, password}) {
    const grantable = accounts.roles.filter(({name}) => !roles.includes(name)), chosen = $('granted-role').value;
    const {tokens} = accounts, rights = may.admin || !session.caller ? [] : session.caller.rights;
    show('user-roles', tableNote(roles.length === 0 ? 'This user has no roles, and so no rights.' : ''),
        roles.map(name => itemRow([nameLink('role', name), ' ', el('span', {class: 'dim'}, roleWords(name))],
            may.admin && button('Revoke', 'revokeRole', name))),
        rights.map(right => itemRow(el('span', {class: 'dim'}, 'You may ', rightWords(right), '.'), false)));
    show('granted-role', el('option', {value: ''}, 'choose'),
        grantable.map(({name}) => el('option', {value: name}, shownName(name))));
    $('granted-role').value = grantable.some(({name}) => name === chosen) ? chosen : '';
    show('tokens', tableNote(!tokens ? '…' : tokens.length === 0 ? 'There are no tokens.' : '', may.admin ? '' : accounts.failure),
        (tokens || []).map(({id, created, expires, login}) => itemRow([`${login ? 'Login' : 'Token'} ${id} `,
            id === session.token.split('_')[1] && el('span', {class: 'tag'}, 'this tab'),
            el('span', {class: 'dim'}, 'created ', wallTime(created),
                expires ? [', expires ', wallTime(expires)] : ', never expires')],
        button('Revoke', 'revokeToken', id))));
    $('no-password').hidden = !password;
    $('password-user').value = userName; // A password manager would otherwise replace the administrator's own password.
}

/** @param {Role} role */
function showRole({name, built_in: builtIn, rights}) {
    const holders = accounts.users.filter(({roles}) => roles.includes(name));
    const sorted = [...rights].sort((a, b) => rangeOf(a).low < rangeOf(b).low ? -1 : 1);
    show('rights', tableNote(builtIn ? `This role is built in, and ${BUILT_IN_ROLES[name]}.`
        : rights.length === 0 ? 'This role has no rights.' : ''),
        !builtIn && sorted.map(right =>
            itemRow(['May ', ...rightWords(right)], button('Revoke', 'revokeRight', JSON.stringify(right)))));
    $('grant-right').hidden = Boolean(builtIn);
    show('holders', holders.length === 0 ? el('span', {class: 'dim'}, 'Nobody has this role.')
        : listed(holders.slice(0, NAMES_SHOWN).map(user => [nameLink('user', user.name)])),
            holders.length > NAMES_SHOWN && ' and more');
}

function showAccounts() {
    const userName = chosenUser(), roleName = chosenRole();
    const user = accounts.users.find(({name}) => name === userName), role = accounts.roles.find(({name}) => name === roleName);
    $('users-view').classList.toggle('opened', Boolean(userName || roleName));
    $('unsecured').hidden = session.secured;
    showNames('user', accounts.users, userName, ({roles}) => [roles.map(shownName).join(', ') || 'no roles']);
    showNames('role', accounts.roles, roleName, ({name}) => roleWords(name));
    show('subject', user ? `User ${shownName(userName)}` : role ? `Role ${shownName(roleName)}`
        : el('span', {class: 'dim'}, !accounts.loaded ? accounts.failure || '…'
            : userName || roleName ? 'There is no such user or role.' : 'Choose a user or a role.'));
    show('subject-actions', user && button('Remove user', 'removeUser', '', 'danger'),
        role && !role.built_in && button('Remove role', 'removeRole', '', 'danger'),
        (userName || roleName) && link('Close', 'users', {}, AS_BUTTON));
    $('of-user').hidden = !user;
    $('of-role').hidden = !role;
    if (user)
        showUser(user);
    if (role)
        showRole(role);
}

/* ---- changes ---- */

/** Makes a change, after a question if it has one, and shows the new state.
 * @param {string} question @param {() => Promise<Child | Child[]>} change returns what to tell the user */
function manage(question, change) {
    if (!question || confirm(`${question} ${inCluster()}?`))
        report('managed', () => change().finally(() => pollAccounts(true)));
}

/** Empties a field, unless the user has typed on while its text was being sent.
 * @param {string} id @param {string} sent */
function clearSent(id, sent) {
    if ($(id).value === sent)
        $(id).value = '';
}

/** @param {'user' | 'role'} kind */
const addName = kind => report('added', async () => {
    const name = $(`new-${kind}`).value, stillHere = whileHere();
    await callOnce('POST', `${kind}s`, {name});
    clearSent(`new-${kind}`, name);
    await pollAccounts(true);
    if (stillHere())
        go('users', {[kind]: utf8(name)});
    return '';
});

/** @param {'user' | 'role'} kind @param {string} name @param {() => string} path */
const removeName = (kind, name, path) => manage(`Remove the ${kind} ${shownName(name)}`, async () => {
    const stillHere = whileHere();
    await callOnce('DELETE', path());
    if (stillHere())
        go('users');
    show('added', `The ${kind} ${shownName(name)} was removed.`);
    return '';
});

onSubmit('add-user', () => addName('user'));
onSubmit('add-role', () => addName('role'));
actions.removeUser = () => removeName('user', chosenUser(), userPath);
actions.removeRole = () => removeName('role', chosenRole(), rolePath);

onSubmit('grant-role', () => manage('', async () => {
    await callOnce('PUT', `${userPath()}/roles/${segment($('granted-role').value)}`);
    return 'The role was granted.';
}));

actions.revokeRole = name => manage(`Revoke the role ${shownName(name)} from ${shownName(chosenUser())}`, async () => {
    await callOnce('DELETE', `${userPath()}/roles/${segment(name)}`);
    return 'The role was revoked.';
});

/** Creates a token, and shows it. Only this answer has the token, so it is revoked if the user is no longer there to
 * see it. */
async function createToken() {
    const typed = $('token-ttl').value.trim(), ms = durationOf(typed), user = chosenUser();
    const {token} = await callOnce('POST', 'tokens', {user, ttl: ms > 0 ? `${ms}ms` : typed || undefined})
        .catch(error => Promise.reject(error.details.outcome === 'not_applied' ? error
            : new Error(`${error.message} If a new token appears in the list, revoke it, because nobody has received it.`)));
    if (here.view !== 'users' || chosenUser() !== user)
        await callOnce('DELETE', `tokens/${token.split('_')[1]}`);
    else
        show('new-token', 'Copy this token now, because it is not shown again:', el('pre', {class: 'command'}, token));
    return '';
}

onSubmit('add-token', () => manage($('new-token').textContent ? 'Hide the token that is shown, and create another one' : '', createToken));

actions.revokeToken = id => manage(`Revoke the token ${id} of ${shownName(chosenUser())}`, async () => {
    await callOnce('DELETE', `tokens/${id}`);
    if ($('new-token').textContent.includes(`rkv_${id}_`))
        show('new-token');
    return 'The token was revoked.';
});

/** @param {string | null} password */
async function setPassword(password) {
    $('password').value = '';
    await callOnce('POST', `${userPath()}/password`, {password});
    return `The password was ${password === null ? 'removed' : 'set'}, and the user's logins have ended.`;
}

onSubmit('set-password', () => manage('', () => setPassword($('password').value)));
actions.removePassword = () => manage(`Remove the password of ${shownName(chosenUser())}`, () => setPassword(null));

/* An empty prefix means all keys, so the page asks before it grants such a right. */
onSubmit('grant-right', () => {
    const scope = $('scope').value, typed = $('right-keys').value, typedEnd = $('right-end').value;
    const keys = unescaped(typed), end = scope === 'start' && unescaped(typedEnd);
    manage(keys || end || scope === 'key' ? '' : 'Grant this right to all keys', async () => {
        await callOnce('POST', `${rolePath()}/grant`,
            {access: $('access').value, ...asField(scope, keys), ...end && asField('end', end)});
        clearSent('right-keys', typed);
        clearSent('right-end', typedEnd);
        return 'The right was granted.';
    });
});

actions.revokeRight = json => manage(
    `Revoke the right of ${shownName(chosenRole())} to ${el('span', {}, rightWords(JSON.parse(json))).textContent}`, async () => {
        await callOnce('POST', `${rolePath()}/revoke`, JSON.parse(json));
        return 'The right was revoked.';
    });

$('scope').onchange = () => { $('right-end').hidden = $('scope').value !== 'start'; };
$('name-filter').oninput = showAccounts;

views.users = {
    tab: 'users',
    title: () => may.admin ? 'Users and roles' : 'Account',
    allowed: () => (may.admin || Boolean(ownName())),
    enter() {
        accounts.tokens = undefined;
        $('password').value = '';
        $('access').value = 'read'; // Each role starts with the safe choice.
        ['managed', 'added', 'new-token'].forEach(retract);
        showAccounts();
        pollAccounts(true);
    },
    tick: () => pollAccounts(),
    leave: () => retract('new-token'),
    get shortcuts() {
        return may.admin ? [...ROW_SHORTCUTS, /** @type {Shortcut} */ (['/', 'filter', () => $('name-filter').focus()])] : [];
    },
};
