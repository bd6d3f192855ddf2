/*
 * The key editor. Keys travel in the query, never in the path, because a browser or a proxy would normalize
 * a path such as /kv/.. before the node sees it.
 */

const BOUND_BYTES_MAX = 1024; // No right and no shard has a longer bound.
const VALUE_BYTES_MAX = 16 << 20; // No cluster takes more.
const EXPIRY_POLL_MS = 2000;

/**
 * @typedef {{version: number | undefined, value: string, item: Item | undefined}} Reading what is known of a key; its
 *     version is 0 if it did not exist, and undefined if it has not been read
 */

/** @type {Reading} */
const UNREAD = {version: undefined, value: '', item: undefined};

/** @param {Item | undefined} item @param {string} value @returns {Reading} */
const readingOf = (item, value) => ({version: item ? item.version : 0, value, item});

/**
 * @typedef {Reading & {key: string, opened?: Reading, pasted?: boolean}} Editor `key` was last read or written, and is empty
 *     while a new one is entered. If the editor has followed the changes of others, `opened` is what the user had read before
 *     them. `pasted` tells that text from elsewhere has entered the editor since it was filled.
 */

/** @type {Editor} */
const editor = {key: '', ...UNREAD};

/** @param {Editor} known */
const setEditor = known => Object.assign(editor, {opened: undefined, pasted: false}, known);

const valueField = new ValueField('value-box', 'Value');
valueField.view.getInputField().id = 'value';
let languageChosen = false; // The user has overruled the guess.

let edits = 0; // This counts every action in the editor, so that a late answer does not undo a newer one.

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

/* Shows the actions that the user's rights allow. They follow the key that is typed, so a value that may only be read
 * can still be copied to another key. */
function showEditorActions() {
    const key = typedKey(), [reads, writes] = [may.read, may.write].map(ranges => key ? covers(ranges, key) : ranges.length > 0);
    const fixed = !writes && (may.write.length === 0 || key === editor.key);
    $('read').hidden = !reads;
    $('write').hidden = $('delete').hidden = !writes;
    $('format').hidden = $('upload').hidden = fixed;
    $('expires').hidden = !writes;
    $('leased').hidden = !(writes && key === editor.key && editor.item && editor.item.lease && !typedTtl());
    $('keep-lease').checked = $('keep-lease').checked || Boolean($('leased').hidden); // A hidden box must detach no lease.
    valueField.view.setOption('readOnly', fixed);
    valueField.view.getInputField().setAttribute('aria-readonly', String(fixed));
    show('denied', key && !writes && `Your roles do not allow ${reads ? '' : 'reading or '}changing this key.`);
}

/** @param {string} key */
const hasHistory = key => Boolean(key) && covers(may.read, key);

/** When the lease of the open key ends. It is polled, because a renewal changes no key.
 * @type {{lease?: string, end: LeaseEnd}} */
const expiry = {end: 'unknown'};

const pollExpiry = poller(EXPIRY_POLL_MS, async () => {
    const lease = editor.item && editor.item.lease;
    if (lease && !mirror.stale && !(expiry.lease === lease && expiry.end === 'passed'))
        Object.assign(expiry, {lease, end: await leaseEnd(lease, new Map()).catch(() => 'unknown')});
});

/** @param {string} lease @returns {Child[]} */
function expiryWords(lease) {
    const end = expiry.lease === lease ? expiry.end : 'unknown', named = link(`lease ${lease}`, 'leases', {lease});
    if (end === 'passed')
        return [' Its ', named, ' has ended.'];
    return [' The key ends with ', named, ...end === 'unknown' ? ['.']
        : [`, which expires in ${roughly(Math.max(end - Date.now(), 0))} (`, wallTime(end), ') unless it is renewed.']];
}

function showFacts() {
    const {value, item} = editor;
    show('facts', item && [`${counted(value.length, 'byte')}, version ${item.version}, changed `, wallTime(item.timestamp), '.'],
        item && item.lease && expiryWords(item.lease));
}

function showEditor() {
    const {key, item} = editor;
    show('editing', key ? el('bdi', {}, escaped(key.slice(folderOf(key).length) || key))
        : may.write.length > 0 ? 'New key' : 'Read a key');
    show('key-actions', hasHistory(key) && link('History', 'history', {key}, AS_BUTTON),
        (key || here.query.new) && link('Close', 'keys', {...here.query, key: '', new: ''}, AS_BUTTON));
    showFacts();
    if (item && item.lease && item.lease !== expiry.lease)
        pollExpiry(true).then(showFacts);
    showDrafts();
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
    if (key !== editor.key)
        $('keep-lease').checked = true;
    setEditor({key, ...readingOf(item, value)});
    unsettled.delete(key);
    show('resumed');
    show('elsewhere');
    showInUrl(key);
}

/** @param {string} key @param {Item} item */
function openItem(key, item, escapes = false) {
    const value = bytesOf(item, 'value');
    fillEditor(key, value, escapes);
    takeKey(key, item, value);
}

/** Shows that a key does not exist. Typed text stays if it is meant for this key, and otherwise becomes a draft.
 * @param {string} key */
function openAbsent(key) {
    const moves = Boolean(editor.key) && key !== editor.key;
    if (moves) {
        keepDraft(editor.key);
        resetLeaseChoice();
    }
    if (moves || !unsaved())
        fillEditor(key, '');
    takeKey(key, undefined, '');
}

/** Reads a key into the editor. Typed text is kept as a draft if it belongs to another key, and is otherwise replaced
 * only after a question.
 * @param {string} key */
async function readKey(key) {
    const edit = ++edits;
    if (key !== editor.key && drafts.has(key)) {
        keepDraft(editor.key || key);
        resumeDraft(key);
        showInUrl(key);
        return '';
    }
    const item = await fetchKey(key);
    if (edit !== edits)
        return 'The answer is not shown, because you have typed since. Press Read to ask again.';
    if (!item) {
        openAbsent(key);
        return `There is no such key.${unsaved() ? ' The editor has what you have typed.' : ''}`;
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

/** Returns what the user has read of the open key, before any changes that the editor has followed.
 * @returns {Reading} */
const firstReading = () => editor.opened || {version: editor.version, value: editor.value, item: editor.item};

/** Notes that the editor shows a value which the user has not asked for.
 * @param {Reading} opened */
function noteFollowed(opened) {
    editor.opened = opened;
    show('elsewhere', 'The key has changed, and this is its new value.');
}

/** Shows the new value of the open key, but keeps the user's place in it, and their choice of notation and language.
 * @param {Item} item */
function refreshEditor(item) {
    const {key, value} = editor, opened = firstReading();
    const language = languageChosen && $('language').value, escapes = valueField.escapes && isPlainText(value);
    valueField.keepingPlace(() => openItem(key, item, escapes));
    if (language) {
        languageChosen = true;
        valueField.highlight($('language').value = language);
    }
    retract('outcome');
    noteFollowed(opened);
}

/** Returns a sentence about the open key, which is no longer what the editor has read.
 * @param {Item | undefined} item */
function changeWords(item) {
    const sent = unsettled.get(editor.key), latest = follower.changes.find(change => change && bytesOf(change, 'key') === editor.key);
    if (sent && sent.value === (item && bytesOf(item, 'value')))
        return item ? 'The key now has the value that you have sent.' : 'The key is gone, as you have asked.';
    return `The key ${item ? 'was changed' : latest && latest.expired ? 'expired' : 'was deleted'} after you read it.`;
}

/** Shows a change that somebody else has made to the open key, but never replaces what the user has typed. Returns
 * false if it should be called again. */
async function checkOpenKey(refreshes = true) {
    const {key, version} = editor, unchanged = () => editor.key === key && editor.version === version;
    if (version === undefined || !covers(may.read, key))
        return true;
    try {
        const head = await fetchKey(key, '&keys_only');
        const item = head && head.version !== version ? await fetchKey(key) : head;
        if (!unchanged() || (item ? item.version : 0) === version)
            return true;
        if (valueField.composing)
            return false;
        if (refreshes && item && !unsaved() && typedKey() === key && !unsettled.has(key))
            refreshEditor(item);
        else
            show('elsewhere', changeWords(item));
        return true;
    } catch {
        return false;
    }
}

function showKeyRoutes() {
    $('through').hidden = recording.frames.length === 0 || !selfNow().view.faults;
    if (!$('through').hidden)
        show('via', el('option', {value: ''}, 'any member'), membersNow().map(m => el('option', {value: m.id}, m.name)));
}

/** Drops what is in the editor, and reads the key.
 * @param {string} key @param {Reading} opened what the user had read of it before they went to another view */
function openAfresh(key, opened = UNREAD) {
    setEditor({key, ...UNREAD});
    resetLeaseChoice();
    fillEditor(key || folderOf(browser.listing.prefix), '');
    show('resumed');
    show('elsewhere');
    if (!key || !covers(may.read, key))
        return;
    report('outcome', async () => {
        const remark = await readKey(key);
        if (!remark && opened.version !== undefined && opened.version !== editor.version)
            noteFollowed(opened);
        return remark;
    });
}

/** Opens the key that the URL names.
 * @param {boolean} returned */
function enterEditor(returned) {
    const key = here.query.key || '';
    if (key !== editor.key || !unsaved() && (returned || !key)) {
        keepDraft(typedKey());
        edits++;
        retract('outcome');
        if (!resumeDraft(key))
            openAfresh(key, key === editor.key ? firstReading() : UNREAD);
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

valueField.view.on('change', (view, {origin = ''}) => {
    editor.pasted = editor.pasted || ['paste', 'drop', 'setValue'].includes(origin);
    noteEdit();
    showSpaces();
    if (!languageChosen)
        valueField.highlight($('language').value = languageOf(typedKey(), view.getRange({line: 0, ch: 0}, {line: 20, ch: 0})));
});

/* Enter in a field of the form would press Read, which is not what a time to live is typed for. */
$('editor').onkeydown = event => event.key === 'Enter' && (event.ctrlKey || event.metaKey || event.target === $('ttl'))
    ? ($('write').click(), false) : true;

/* The fields keep their bytes when the notation changes. Escapes stay on if the text could not show them. */
$('escapes').onchange = () =>
    valueField.keepingPlace(() => fillEditor(typedKey(valueField.escapes), valueField.bytes, $('escapes').checked));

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
        throw new Error(`Not loaded. ${excessWords(file.size)}`);
    const bytes = fromArray(new Uint8Array(await file.arrayBuffer()));
    if (edit !== edits || (unsaved() && !discardsDraft(editor.key)))
        return 'The file was not loaded, so that your text stays.';
    noteEdit();
    fillEditor(typedKey(), bytes);
    editor.pasted = true;
    return `The editor has the file's ${counted(bytes.length, 'byte')}. They have not been written.`;
});

onSubmit('editor', ({submitter}) => {
    const op = submitter ? submitter.getAttribute('value') : 'get';
    valueField.endComposing();
    const key = typedKey(), value = op === 'put' ? valueField.bytes : undefined;
    const name = JSON.stringify([op, key, typedTtl(), $('keep-lease').checked, value]);
    report('outcome', () => op === 'get' ? readKey(key) : once(name, () => saveKey(key, value)));
});

onbeforeunload = event => {
    if (session.state === 'running' && unfinished())
        event.preventDefault();
};
