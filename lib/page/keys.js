/*
 * The key editor. Keys travel in the query, never in the path, because a browser or a proxy would normalize
 * a path such as /kv/.. before the node sees it.
 */

let edits = 0; // This counts every action in the editor, so that a late answer does not undo a newer one.

/** The key that the editor last read or wrote, and its version then. Version 0 means that it did not exist. */
let known = {key: new Uint8Array(), version: 0};

/** Returns the path prefix that reaches the chosen member, or else a member that can answer. */
function keyRoute() {
    if (recording.frames.length === 0) // No member is known until the node has answered once.
        return '';
    const self = selfNow(), chosen = membersNow().find(m => m.id === $('via').value);
    return routeTo(chosen || (!connected(self) && membersNow().find(connected)) || self);
}

/** @param {string} id */
const typed = id => $('escapes').checked ? unescaped($(id).value) : utf8($(id).value);

/** Puts a key and its value into the editor. It uses hex escapes if asked to, or if a text field would hide or change
 * any byte.
 * @param {Bytes} item */
function fillEditor(item, escapes = false) {
    const plain = !escapes && item.key !== undefined && item.value !== undefined &&
        !/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u.test(item.key + item.value.replace(/[\n\t]/g, ''));
    $('escapes').checked = !plain;
    $('key').value = plain ? String(item.key) : escaped(item, 'key');
    $('value').value = plain ? String(item.value) : escaped(item, 'value');
}

/** @param {Item} item */
function openItem(item) {
    fillEditor(item);
    return `${bytesOf(item, 'value').length.toLocaleString('en')} bytes, version ${item.version}.${
        item.lease ? ` The key ends with lease ${item.lease}; if you write it here, it no longer does.` : ''}`;
}

/** @param {Uint8Array} key @returns {Promise<Item | undefined>} */
async function fetchKey(key, route = keyRoute()) {
    if (!covers(may.read, key))
        throw new Error('Your roles do not allow reading this key.');
    const {items: [item]} = await readPage(`${route}kv?limit=1&${readableQueries(key)[0]}`);
    return item && bytesOf(item, 'key').length === key.length ? item : undefined;
}

/** @param {Uint8Array} key */
async function readKey(key) {
    const edit = ++edits, item = await fetchKey(key);
    if (edit !== edits)
        return 'The answer is not shown, because you have typed since. Press Read to ask again.';
    known = {key, version: item ? item.version : 0};
    return item ? openItem(item) : 'There is no such key.';
}

/** @param {string} verb @param {number} version */
const committed = (verb, version) => `${verb}: a majority has version ${version} on disk.`;

/** Writes the key, or deletes it if there is no value. The key must still have version `expected`, so that
 * the user never replaces a value unseen. On a conflict, the user may repeat the change against the new version.
 * @param {Uint8Array} key @param {Uint8Array | undefined} value @param {number | undefined} expected
 * @returns {Promise<Child | Child[]>} */
async function changeKey(key, value, expected) {
    const blind = !covers(may.read, key); // A condition needs the right to read.
    if (!covers(may.write, key))
        throw new Error('Your roles do not allow changing this key.');
    if (blind && value && !confirm('You may not read this key. Replace whatever value it has?'))
        return 'Not written.';
    if (!value && !expected && !blind) { // A delete cannot require that the key is absent, so an unseen key is read first.
        const found = await fetchKey(key);
        return found ? conflict(key, value, expected, found.version) : 'There is no such key.';
    }
    const condition = blind ? {} : expected ? {'If-Match': `"${expected}"`} : {'If-None-Match': '*'};
    try {
        const answer = await call(value ? 'PUT' : 'DELETE', `${keyRoute()}debug/kv?key=${inQuery(key)}`, value, condition);
        known = {key, version: value ? answer.version : 0};
        listKeys();
        return committed(value ? 'Written' : 'Deleted', answer.version);
    } catch (error) {
        if (!(error instanceof Failure) || error.code !== 'precondition_failed')
            throw error;
        return conflict(key, value, expected, error.version);
    }
}

/** Explains a conflict, and offers to repeat the change against version `now`.
 * @param {Uint8Array} key @param {Uint8Array | undefined} value @param {number | undefined} expected
 * @param {number} now @returns {Child[]} */
function conflict(key, value, expected, now) {
    const why = !now ? 'the key was deleted after you read it'
        : expected ? `the key has changed since you read it (version ${now}, expected ${expected})`
            : `the key already exists (version ${now})`;
    actions.force = () => report('outcome', () => changeKey(key, value, now));
    return [el('span', {class: 'bad'}, `Conflict, not ${value ? 'written' : 'deleted'}: ${why}.`),
        now > 0 && ' Read shows its current value. ',
        (now > 0 || Boolean(value)) && button(value ? 'Write anyway' : 'Delete anyway', 'force', '')];
}

function showKeyRoutes() {
    $('through').hidden = !selfNow().view.faults;
    show('via', el('option', {value: ''}, 'any member'), membersNow().map(m => el('option', {value: m.id}, m.name)));
}

$('editor').oninput = ({target}) => {
    const force = $('outcome').querySelector('button'); // It would write what was in the editor before.
    edits++;
    if (force && target !== $('via'))
        force.remove();
};

/* The fields keep their bytes when the notation changes. Escapes stay on if the text could not show them. */
$('escapes').onchange = () => {
    const read = $('escapes').checked ? utf8 : unescaped;
    const key = asItem(read($('key').value)), value = asItem(read($('value').value));
    fillEditor({...key, value: value.key, value_base64: value.key_base64}, $('escapes').checked);
};

$('editor').onsubmit = event => {
    const op = event.submitter ? event.submitter.getAttribute('value') : 'get';
    const key = typed('key'), expected = sameBytes(key, known.key) ? known.version : undefined;
    event.preventDefault();
    edits++;
    if (op === 'get')
        report('outcome', () => readKey(key));
    else if (op === 'put')
        report('outcome', () => changeKey(key, typed('value'), expected));
    else if (confirm(`Delete the key ${$('key').value.slice(0, KEY_SHOWN)}?`))
        report('outcome', () => changeKey(key, undefined, expected));
};
