/*
 * The key editor. Keys travel in the query, never in the path, because a browser or a proxy would normalize
 * a path such as /kv/.. before the node sees it.
 */

const BOUND_BYTES_MAX = 1024; // No right and no shard has a longer bound.
const VALUE_BYTES_MAX = 16 << 20; // No cluster takes more.

/**
 * @typedef {{version: number | undefined, value: string, item: Item | undefined}} Reading what is known of a key; its
 *     version is 0 if it did not exist, and undefined if it has not been read
 */

/** @type {Reading} */
const UNREAD = {version: undefined, value: '', item: undefined};

/* `key` is the key that was last read or written. It is empty while a new one is entered. */
const editor = {key: '', ...UNREAD};

const valueField = new ValueField('value-box', 'Value');
valueField.view.getInputField().id = 'value';
let languageChosen = false; // The user has overruled the guess.

let edits = 0; // This counts every action in the editor, so that a late answer does not undo a newer one.

/** @typedef {{known: typeof editor, key: string, value: string, ttl: string}} Draft */

/** What was typed but not written when the user opened another key, by the key that was open.
 * @type {Map<string, Draft>} */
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

const typedKey = (escapes = $('escapes').checked) => (escapes ? unescaped : utf8)($('key').value);

const typedTtl = () => $('ttl').value.trim();

const unsaved = () => valueField.bytes !== editor.value;

/** Returns whether loading the page again would lose text, or interrupt an undo. */
const unfinished = () => unsaved() || drafts.size > 0 || undoing;

/** @param {string} key the name to show with the text */
function keepDraft(key) {
    if (unsaved())
        drafts.set(editor.key, {known: {...editor}, key, value: valueField.bytes, ttl: typedTtl()});
}

/** What the user has chosen for the lease of one key must not apply to the next one. */
function resetLeaseChoice(ttl = '') {
    $('ttl').value = ttl;
    $('keep-lease').checked = true;
}

/** Returns a sentence about the spaces at the ends of a field's text, if there are any.
 * @param {string} noun @param {string} head @param {string} tail */
function outerSpaces(noun, head, tail) {
    const ends = [/^\p{Zs}/u.test(head) && 'begins', /\p{Zs}$/u.test(tail) && 'ends'].filter(Boolean);
    return ends.length > 0 && `The ${noun} ${ends.join(' and ')} with a space. `;
}

function showSpaces() {
    const {view} = valueField;
    show('spaces', outerSpaces('key', $('key').value, $('key').value),
        outerSpaces('value', view.getLine(0), view.getLine(view.lastLine()).slice(-1)));
}

/** Puts a key and its value into the editor. It uses hex escapes if asked to, or if plain text would hide or change any byte.
 * @param {string} key @param {string} value */
function fillEditor(key, value, escapes = false) {
    const keyText = textOf(key);
    languageChosen = false;
    $('language').value = languageOf(key, value);
    valueField.fill(value, $('language').value, escapes || keyText === undefined || INVISIBLE.test(keyText));
    $('escapes').checked = valueField.escapes;
    $('key').value = valueField.escapes ? escaped(key) : keyText || '';
    $('crlf').hidden = valueField.lineEnd === '\n';
    showSpaces();
    showEditorActions();
}

/* The actions follow the key that is typed, so a value that may only be read can still be copied to another key. */
function showEditorActions() {
    const key = typedKey(), [reads, writes] = [may.read, may.write].map(ranges => key ? covers(ranges, key) : ranges.length > 0);
    const fixed = !writes && (may.write.length === 0 || key === editor.key);
    $('read').hidden = !reads;
    $('write').hidden = $('delete').hidden = !writes;
    $('format').hidden = $('upload').hidden = fixed;
    $('expires').hidden = !writes;
    $('leased').hidden = !(writes && key === editor.key && editor.item && editor.item.lease && !typedTtl());
    valueField.view.setOption('readOnly', fixed);
    valueField.view.getInputField().setAttribute('aria-readonly', String(fixed));
    show('denied', key && !writes && `Your roles do not allow ${reads ? '' : 'reading or '}changing this key.`);
}

/** @param {string} key */
const hasHistory = key => Boolean(key) && covers(may.read, key);

function showEditor() {
    const {key, value, item} = editor;
    show('editing', key ? el('bdi', {}, escaped(key.slice(folderOf(key).length) || key, 40))
        : may.write.length > 0 ? 'New key' : 'Read a key');
    show('key-actions', hasHistory(key) && link('History', 'history', {key}, AS_BUTTON),
        (key || here.query.new) && link('Close', 'keys', {...here.query, key: '', new: ''}, AS_BUTTON));
    show('facts', item && [`${counted(value.length, 'byte')}, version ${item.version}, changed `, wallTime(item.timestamp), '.'],
        item && item.lease && [' The key ends with ', link(`lease ${item.lease}`, 'leases', {lease: item.lease}), '.']);
    showEditorActions();
}

/** @param {string} key the one in the editor */
function showInUrl(key) {
    if (here.view === 'keys' && here.query.key !== key)
        go('keys', key.startsWith(browser.listing.prefix) ? {...here.query, key, new: ''} : {prefix: folderOf(key), key});
    showEditor();
}

/** Notes what the key is now, and makes the URL name it.
 * @param {string} key @param {Item | undefined} item @param {string} value */
function takeKey(key, item, value) {
    Object.assign(editor, {key, item, value, version: item ? item.version : 0});
    show('elsewhere');
    showInUrl(key);
}

/** @param {string} key @param {Item} item */
function openItem(key, item) {
    const value = bytesOf(item, 'value');
    fillEditor(key, value);
    takeKey(key, item, value);
}

/** @param {string} key */
const discardsDraft = key => confirm(`Discard what you have typed for ${escaped(key, KEY_SHOWN) || 'the new key'}?`);

/** Puts what was typed for a key back into the editor, and returns whether there is any.
 * @param {string} key */
function resumeDraft(key) {
    const draft = drafts.get(key);
    if (!draft)
        return false;
    drafts.delete(key);
    Object.assign(editor, draft.known);
    resetLeaseChoice(draft.ttl);
    fillEditor(draft.key, draft.value);
    show('elsewhere', 'This is what you had typed. It has not been written.');
    return true;
}

/** Typed text is kept as a draft if it belongs to another key, and is otherwise replaced only after a question.
 * @param {string} key */
async function readKey(key) {
    if (key !== editor.key && drafts.has(key)) {
        keepDraft(editor.key || key);
        resumeDraft(key);
        showInUrl(key);
        return '';
    }
    const edit = ++edits, item = await fetchKey(key);
    if (edit !== edits)
        return 'The answer is not shown, because you have typed since. Press Read to ask again.';
    if (!item) {
        takeKey(key, undefined, unsaved() ? '' : valueField.bytes);
        return 'There is no such key.';
    }
    if (editor.key && key !== editor.key)
        keepDraft(editor.key);
    else if (unsaved() && !discardsDraft(key))
        return 'Your text was kept. It has not been written.';
    if (key !== editor.key)
        resetLeaseChoice();
    openItem(key, item);
    return '';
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
        if (item && !unsaved() && typedKey() === key) {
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

/** Returns the field that gives a write a new lease or the key's present one, if it is to have any.
 * @param {Item | undefined} item that it replaces @returns {{ttl?: string, lease?: string} | undefined} */
function chosenLease(item) {
    const typed = typedTtl();
    if (typed && ttlFlaw(typed))
        throw new Error(`Not written. ${ttlFlaw(typed)}`);
    if (typed)
        return {ttl: `${durationOf(typed)}ms`};
    return item && item.lease && $('keep-lease').checked ? {lease: item.lease} : undefined;
}

/** Writes a key with a lease, which /debug/kv cannot name.
 * @param {string} key @param {string} value @param {{ttl?: string, lease?: string}} leasing @param {object[]} conditions
 * @returns {Promise<Item>} */
async function putLeased(key, value, leasing, conditions) {
    const {version, results} = await call('POST', 'txn', {if: conditions,
        then: [{op: 'put', ...asField('key', key), ...asField('value', value), ...leasing}]});
    return {version, lease: leasing.lease || results[0].lease, timestamp: Date.now()};
}

/** Returns false if the value is meant to be JSON but is not, and the user would rather correct it. A value whose
 * beginning is damaged no longer looks like JSON, so the former value counts too.
 * @param {string} former */
function acceptsJsonFlaw(former) {
    const meant = $('language').value === 'json' || (!languageChosen && languageOf('', former) === 'json' && !jsonFlaw(former));
    const flaw = meant && jsonFlaw(valueField.bytes);
    return !flaw || confirm(`The value is not valid JSON: ${escapedText(utf8(flaw))}. Write it anyway?`);
}

/** Writes the key, or deletes it if there is no value. The key must still be what `base` says, so that the user never
 * replaces a value unseen.
 * @param {string} key @param {string | undefined} value @param {Reading} base @returns {Promise<Child | Child[]>} */
async function changeKey(key, value, base) {
    const blind = !covers(may.read, key), puts = value !== undefined; // A condition needs the right to read.
    const open = editor.key, edit = edits, {item} = base, leasing = puts && chosenLease(item);
    if (!covers(may.write, key))
        throw new Error('Your roles do not allow changing this key.');
    if (blind && puts && !confirm('You may not read this key. Replace whatever value and lease it has?'))
        return 'Not written.';
    const typed = puts && valueField.needlessEscape;
    if (typed && !confirm(`Hex escapes are on, so ${typed[0]} is one character. A backslash is written \\x5C. Write it so?`))
        return 'Not written.';
    if (!puts && !base.version && !blind) // A delete cannot require that the key is absent, so an unseen key is read first.
        return await fetchKey(key, '&keys_only') ? conflict(key, value, base, edit) : 'There is no such key.';
    try {
        const answer = puts && leasing ? await putLeased(key, value, leasing, blind ? [] : [conditionOf({key, now: item})])
            : await call(puts ? 'PUT' : 'DELETE', `${keyRoute()}debug/kv?key=${inQuery(key)}`, puts ? asArray(value) : undefined,
                blind ? {} : unchangedSince(base.version));
        if (answer.deleted === false)
            return 'There is no such key.';
        if (!puts || (drafts.get(open) || {}).value === value) // The user may have typed on.
            drafts.delete(open);
        if (editor.key === open && edit === edits && typedTtl()) // The next write keeps the new lease.
            resetLeaseChoice();
        if (editor.key === open)
            takeKey(key, puts ? answer : undefined, puts ? value : valueField.bytes);
        if (here.view === 'keys' && !browser.listing.contains)
            listKeys();
        return [committed(puts ? 'Written' : 'Deleted', answer.version), ' ',
            !blind && link('Undo', 'undo', undoOf(key, answer.version, puts))];
    } catch (error) {
        if (!(error instanceof Failure) || !['precondition_failed', 'lease_unknown'].includes(error.code || ''))
            throw error;
        return conflict(key, value, base, edit);
    }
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
        keepDraft(typedKey());
        edits++;
        retract('outcome');
        if (!resumeDraft(key)) {
            Object.assign(editor, {key, ...UNREAD});
            resetLeaseChoice();
            fillEditor(key || folderOf(browser.listing.prefix), '');
            show('elsewhere');
            if (key && covers(may.read, key))
                report('outcome', () => readKey(key));
        }
    }
    showEditor();
    if (here.query.new && !returned)
        $('key').focus();
}

/* The buttons of a conflict would act on what was in the editor before. */
function noteEdit() {
    edits++;
    $('outcome').querySelectorAll('[data-do=force], [data-do=merge]').forEach(stale => stale.remove());
}

$('key').oninput = $('ttl').oninput = () => {
    noteEdit();
    showSpaces();
    showEditorActions();
};

valueField.view.on('change', view => {
    noteEdit();
    showSpaces();
    if (!languageChosen)
        valueField.highlight($('language').value = languageOf(typedKey(), view.getRange({line: 0, ch: 0}, {line: 20, ch: 0})));
});

/* Enter in a field of the form would press Read, which is not what a time to live is typed for. */
$('editor').onkeydown = event => event.key === 'Enter' && (event.ctrlKey || event.metaKey || event.target === $('ttl'))
    ? ($('write').click(), false) : true;

/* The fields keep their bytes when the notation changes. Escapes stay on if the text could not show them. */
$('escapes').onchange = () => fillEditor(typedKey(valueField.escapes), valueField.bytes, $('escapes').checked);

$('language').onchange = () => {
    languageChosen = true;
    valueField.highlight($('language').value);
};

/** Throws an error if the value is not JSON, and moves the cursor to the place that the browser names. */
function requireJson() {
    const flaw = jsonFlaw(valueField.bytes), [, line, column] = /line (\d+) column (\d+)/.exec(flaw) || [];
    if (line) {
        valueField.view.focus();
        valueField.view.setCursor(Number(line) - 1, Number(column) - 1);
    }
    if (flaw)
        throw new Error(`The value is not valid JSON: ${flaw}.`);
}

actions.validate = () => report('outcome', async () => {
    requireJson();
    return 'The value is valid JSON.';
});

actions.format = () => report('outcome', async () => {
    requireJson();
    valueField.replace(formattedJson(valueField.bytes, valueField.lineEnd));
    return unsaved() ? 'The value is formatted, but has not been written.' : 'The value was formatted already.';
});

actions.download = () => download(typedKey(), valueField.bytes);
actions.upload = () => $('file').click();

$('file').onchange = () => report('outcome', async () => {
    const [file] = Array.from($('file').files || []), edit = edits;
    $('file').value = ''; // The same file can then be chosen again.
    if (file.size > VALUE_BYTES_MAX)
        throw new Error(`The file has ${counted(file.size, 'byte')}, which is more than a value can have.`);
    const bytes = fromArray(new Uint8Array(await file.arrayBuffer()));
    if (edit !== edits || (unsaved() && !discardsDraft(editor.key)))
        return 'The file was not loaded, so that your text stays.';
    noteEdit();
    fillEditor(typedKey(), bytes);
    return `The editor has the file's ${counted(bytes.length, 'byte')}. They have not been written.`;
});

onSubmit('editor', ({submitter}) => {
    const op = submitter ? submitter.getAttribute('value') : 'get';
    const key = typedKey(), base = key === editor.key ? {...editor} : UNREAD;
    edits++;
    if (op === 'get')
        report('outcome', () => readKey(key));
    else if (op === 'put')
        report('outcome', async () => acceptsJsonFlaw(base.value) ? changeKey(key, valueField.bytes, base) : 'Not written.');
    else if (confirm(`Delete the key ${escaped(key, KEY_SHOWN)} ${inCluster()}?`))
        report('outcome', () => changeKey(key, undefined, base));
});

onbeforeunload = event => {
    if (session.state === 'running' && unfinished())
        event.preventDefault();
};
