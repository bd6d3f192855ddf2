/*
 * The key editor. Keys travel in the query, never in the path, because a browser or a proxy would normalize
 * a path such as /kv/.. before the node sees it.
 */

const BOUND_BYTES_MAX = 1024; // No right and no shard has a longer bound.

const editor = {
    key: '', // The key that was last read or written. It is empty while a new one is entered.
    version: /** @type {number | undefined} */ (undefined), // The key's version then, or 0 if it did not exist.
    value: '',
    item: /** @type {Item | undefined} */ (undefined),
};

let edits = 0; // This counts every action in the editor, so that a late answer does not undo a newer one.

/** What was typed but not written when the user opened another key, by the key that was open.
 * @type {Map<string, {known: typeof editor, key: string, value: string}>} */
const drafts = new Map();

/** Returns the path prefix that reaches the chosen member, or else a member that can answer. */
function keyRoute() {
    if (recording.frames.length === 0) // No member is known until the node has answered once.
        return '';
    const self = selfNow(), chosen = membersNow().find(m => m.id === $('via').value);
    return routeTo(chosen || (!connected(self) && membersNow().find(connected)) || self);
}

/** Returns the query of a scan that begins with the key, and that stays within its shard and the rights to it. A long
 * key would not fit into a query twice.
 * @param {string} key */
const keyQuery = key => `prefix=${inQuery(key)}${key.length <= BOUND_BYTES_MAX ? `&end=${inQuery(key)}%00` : ''}`;

/** @param {string} key @param {string} options further parameters @returns {Promise<Item | undefined>} */
async function fetchKey(key, options = '', route = keyRoute()) {
    if (!covers(may.read, key))
        throw new Error('Your roles do not allow reading this key.');
    const {items: [item]} = await readPage(`${route}kv?limit=1&${keyQuery(key)}${options}`);
    return item && bytesOf(item, 'key') === key ? item : undefined;
}

/** @param {string} id */
const typed = id => $('escapes').checked ? unescaped($(id).value) : utf8($(id).value);

const unsaved = () => typed('value') !== editor.value;

/** Returns whether loading the page again would lose text, or interrupt an undo. */
const unfinished = () => unsaved() || drafts.size > 0 || undoing;

/** @param {string} key the name to show with the text */
function keepDraft(key) {
    if (unsaved())
        drafts.set(editor.key, {known: {...editor}, key, value: typed('value')});
}

/** Puts a key and its value into the editor. It uses hex escapes if asked to, or if a text field would hide or change
 * any byte.
 * @param {string} key @param {string} value */
function fillEditor(key, value, escapes = false) {
    const keyText = textOf(key), text = textOf(value);
    const plain = !escapes && keyText !== undefined && text !== undefined && !INVISIBLE.test(keyText + text.replace(/[\n\t]/g, ''));
    $('escapes').checked = !plain;
    $('key').value = plain ? keyText : escaped(key);
    $('value').value = plain ? text : escaped(value);
}

function showEditor() {
    const {key, value, item} = editor;
    show('editing', key ? el('bdi', {}, escaped(key.slice(folderOf(key).length) || key, 40))
        : may.write.length > 0 ? 'New key' : 'Read a key');
    show('key-actions', key && views.history.allowed() && link('History', 'history', {key}, AS_BUTTON),
        (key || here.query.new) && link('Close', 'keys', {...here.query, key: '', new: ''}, AS_BUTTON));
    show('facts', item && [`${counted(value.length, 'byte')}, version ${item.version}, changed `, wallTime(item.timestamp), '.'],
        item && item.lease && [' The key ends with ', link(`lease ${item.lease}`, 'leases', {lease: item.lease}),
            '; if you write it here, it no longer does.']);
    $('write').hidden = $('delete').hidden = $('value').readOnly = may.write.length === 0;
}

/** Notes what the key is now, and makes the URL name it.
 * @param {string} key @param {Item | undefined} item @param {string} value */
function takeKey(key, item, value) {
    Object.assign(editor, {key, item, value, version: item ? item.version : 0});
    show('elsewhere');
    if (here.view === 'keys' && here.query.key !== key)
        go('keys', key.startsWith(browser.listing.prefix) ? {...here.query, key, new: ''} : {prefix: folderOf(key), key});
    showEditor();
}

/** @param {string} key @param {Item} item */
function openItem(key, item) {
    const value = bytesOf(item, 'value');
    fillEditor(key, value);
    takeKey(key, item, value);
}

/** @param {string} key */
async function readKey(key) {
    const edit = ++edits, item = await fetchKey(key);
    if (edit !== edits)
        return 'The answer is not shown, because you have typed since. Press Read to ask again.';
    if (item && key !== editor.key)
        keepDraft(editor.key || key);
    if (item)
        openItem(key, item);
    else
        takeKey(key, undefined, unsaved() ? '' : typed('value'));
    return item ? '' : 'There is no such key.';
}

/** Shows a change that somebody else has made to the open key, but never replaces what the user has typed. Returns
 * false if the key could not be read. */
async function checkOpenKey() {
    const {key, version} = editor, unchanged = () => editor.key === key && editor.version === version;
    if (version === undefined || !covers(may.read, key))
        return true;
    try {
        const head = await fetchKey(key, '&keys_only');
        const item = head && head.version !== version ? await fetchKey(key) : head;
        if (!unchanged() || (item ? item.version : 0) === version)
            return true;
        if (item && !unsaved() && typed('key') === key) {
            openItem(key, item);
            retract('outcome');
            show('elsewhere', 'The key has changed, and this is its new value.');
        } else {
            show('elsewhere', `The key was ${item ? 'changed' : 'deleted'} after you read it.`);
        }
        return true;
    } catch {
        return false;
    }
}

/** Returns the header that makes a write depend on a version of its key, or on its absence.
 * @param {number | undefined} version */
const unchangedSince = version => version ? {'If-Match': `"${version}"`} : {'If-None-Match': '*'};

/** @param {string} verb @param {number} version */
const committed = (verb, version) => `${verb}: a majority has version ${version} on disk.`;

/** Writes the key, or deletes it if there is no value. The key must still have version `expected`, so that
 * the user never replaces a value unseen. On a conflict, the user may repeat the change against the new version.
 * @param {string} key @param {string | undefined} value @param {number | undefined} expected
 * @returns {Promise<Child | Child[]>} */
async function changeKey(key, value, expected) {
    const blind = !covers(may.read, key), puts = value !== undefined; // A condition needs the right to read.
    const open = editor.key, edit = edits;
    if (!covers(may.write, key))
        throw new Error('Your roles do not allow changing this key.');
    if (blind && puts && !confirm('You may not read this key. Replace whatever value it has?'))
        return 'Not written.';
    if (!puts && !expected && !blind) // A delete cannot require that the key is absent, so an unseen key is read first.
        return await fetchKey(key, '&keys_only') ? conflict(key, value, expected, edit) : 'There is no such key.';
    const condition = blind ? {} : unchangedSince(expected);
    try {
        const answer = await call(puts ? 'PUT' : 'DELETE', `${keyRoute()}debug/kv?key=${inQuery(key)}`,
            puts ? asArray(value) : undefined, condition);
        if (!puts || (drafts.get(open) || {}).value === value) // The user may have typed on.
            drafts.delete(open);
        if (editor.key === open)
            takeKey(key, puts ? answer : undefined, puts ? value : typed('value'));
        if (here.view === 'keys' && !browser.listing.contains)
            listKeys();
        return [committed(puts ? 'Written' : 'Deleted', answer.version), ' ',
            upgraded() && !blind && link('Undo', 'undo', undoOf(key, answer.version, puts))];
    } catch (error) {
        if (!(error instanceof Failure) || error.code !== 'precondition_failed')
            throw error;
        return conflict(key, value, expected, edit);
    }
}

/** Shows what the key is now, and offers to repeat the change against that unless the editor has moved on.
 * @param {string} key @param {string | undefined} value @param {number | undefined} expected @param {number} edit
 * @returns {Promise<Child[]>} */
async function conflict(key, value, expected, edit) {
    const puts = value !== undefined, refused = `Conflict, not ${puts ? 'written' : 'deleted'}`;
    const now = await fetchKey(key).catch(error => Promise.reject(new Error(`${refused}. ${error.message}`)));
    const why = !now ? 'the key was deleted after you read it'
        : expected ? `the key has changed since you read it (version ${now.version}, expected ${expected})`
            : `the key already exists (version ${now.version})`;
    const refusal = el('span', {class: 'bad'}, `${refused}: ${why}.`);
    if (edit !== edits)
        return [refusal];
    actions.force = () => report('outcome', () => changeKey(key, value, now ? now.version : 0));
    return [refusal, now ? ' Your change would do this to its present value:' : ' ',
        now && drawDiff(bytesOf(now, 'value'), value),
        (Boolean(now) || puts) && button(puts ? 'Write anyway' : 'Delete anyway', 'force', '', 'danger')];
}

function showKeyRoutes() {
    $('through').hidden = recording.frames.length === 0 || !selfNow().view.faults;
    if (!$('through').hidden)
        show('via', el('option', {value: ''}, 'any member'), membersNow().map(m => el('option', {value: m.id}, m.name)));
}

/** Opens the key that the URL names.
 * @param {boolean} returned */
function enterEditor(returned) {
    const key = here.query.key || '';
    if (key !== editor.key || !unsaved() && (returned || !key)) {
        keepDraft(typed('key'));
        const draft = drafts.get(key);
        drafts.delete(key);
        edits++;
        Object.assign(editor, draft ? draft.known : {key, version: undefined, value: '', item: undefined});
        fillEditor(draft ? draft.key : key || folderOf(browser.listing.prefix), draft ? draft.value : '');
        show('elsewhere', draft && 'This is what you had typed. It has not been written.');
        retract('outcome');
        if (key && !draft)
            report('outcome', () => readKey(key));
    }
    showEditor();
    if (here.query.new && !returned)
        $('key').focus();
}

$('editor').oninput = ({target}) => {
    const force = $('outcome').querySelector('button'); // It would write what was in the editor before.
    edits++;
    if (force && target !== $('via'))
        force.remove();
};

$('editor').onkeydown = event => event.key === 'Enter' && (event.ctrlKey || event.metaKey) ? ($('write').click(), false) : true;

/* The fields keep their bytes when the notation changes. Escapes stay on if the text could not show them. */
$('escapes').onchange = () => {
    const read = $('escapes').checked ? utf8 : unescaped;
    fillEditor(read($('key').value), read($('value').value), $('escapes').checked);
};

onSubmit('editor', ({submitter}) => {
    const op = submitter ? submitter.getAttribute('value') : 'get';
    const key = typed('key'), expected = key === editor.key ? editor.version : undefined;
    edits++;
    if (op === 'get')
        report('outcome', () => readKey(key));
    else if (op === 'put')
        report('outcome', () => changeKey(key, typed('value'), expected));
    else if (confirm(`Delete the key ${escaped(key, KEY_SHOWN)} ${inCluster()}?`))
        report('outcome', () => changeKey(key, undefined, expected));
});

onbeforeunload = event => {
    if (session.state === 'running' && unfinished())
        event.preventDefault();
};
