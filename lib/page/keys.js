/*
 * Keys: listed, read, written. Scans and batches do it all, since a browser would change a path
 * such as /kv/.. before it is sent.
 */

const KEYS_A_PAGE = 10, KEY_SHOWN = 200;

/** @type {{items: Item[], next: string | null}} */
let listing = {items: [], next: null};
let listings = 0;
let edits = 0; // all that is done in the editor: an answer that comes late must not undo it

/** What stands before a path, for the member that is chosen, or for one that can answer. */
function keyRoute() {
    if (recording.frames.length === 0) // no member is known until the node has answered once
        return '';
    const self = selfNow(), chosen = membersNow().find(m => m.id === $('via').value);
    return routeTo(chosen || (!connected(self) && membersNow().find(connected)) || self);
}

/** @param {string} id */
const typed = id => $('escapes').checked ? unescaped($(id).value) : utf8($(id).value);

/** @param {string} [cursor] */
async function listKeys(cursor) {
    const from = cursor ? `cursor=${cursor}` : `prefix=${hex(typed('prefix'), '%')}`, turn = ++listings;
    const page = await call('GET', `${keyRoute()}kv?limit=${KEYS_A_PAGE}&${from}`)
        .catch(error => ({items: [], next: null, failure: error.message}));
    if (turn !== listings)
        return;
    listing = page;
    $('more').disabled = !listing.next;
    const found = listing.items.length > 0, when = new Date().toString().slice(4, 24);
    const long = listing.items.some(item => String(item.version).length > INDEX_DIGITS_MAX);
    show('keys', el('caption', {class: 'dim'}, page.failure || (!found && 'No such keys.'), ` As of ${when}; List asks again.`),
        found && el('tr', {}, el('th', {}, 'Key'), el('th', {}, 'Value'), el('th', {class: long ? 'long' : ''}, 'Version')),
        listing.items.map((item, i) => el('tr', {},
            el('td', {}, button(escaped(item, 'key', KEY_SHOWN), 'open', i)),
            el('td', {}, escaped(item, 'value', KEY_SHOWN)),
            el('td', {}, String(item.version)))));
}

/** Into the editor, with escapes where its fields would hide or change a byte.
 * @param {Item} item */
function openItem(item) {
    const plain = item.key !== undefined && item.value !== undefined &&
        !/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u.test(item.key + item.value.replace(/[\n\t]/g, ''));
    $('escapes').checked = !plain;
    $('key').value = plain ? String(item.key) : escaped(item, 'key');
    $('value').value = plain ? String(item.value) : escaped(item, 'value');
    return `${bytesOf(item, 'value').length.toLocaleString('en')} bytes, written by entry ${item.version}.`;
}

/** @param {Uint8Array} key */
async function readKey(key) {
    const turn = ++edits;
    const {items: [item]} = await call('GET', `${keyRoute()}kv?limit=1&prefix=${hex(key, '%')}`);
    if (turn !== edits)
        return 'The answer is not shown, because you have typed since. Read asks again.';
    return item && bytesOf(item, 'key').length === key.length ? openItem(item) : 'There is no such key.';
}

/** @param {string} route @param {Uint8Array} key @param {Uint8Array} [value] without it: deletes */
async function writeKey(route, key, value) {
    const op = {op: value ? 'put' : 'delete', key_base64: btoa(latin1(key)), value_base64: value && btoa(latin1(value))};
    const answer = await call('POST', `${route}batch`, {ops: [op]});
    listKeys();
    if (!value && !answer.deletes[0].deleted)
        return 'There was no such key.';
    return `${value ? 'Written' : 'Deleted'}: a majority has entry ${answer.version} on disk.`;
}

function showKeyRoutes() {
    $('through').hidden = !selfNow().view.faults;
    show('via', el('option', {value: ''}, 'any member'), membersNow().map(m => el('option', {value: m.id}, m.name)));
}

actions.more = () => listKeys(listing.next || undefined);
actions.open = i => report('outcome', () => readKey(bytesOf(listing.items[Number(i)], 'key')));

$('search').onsubmit = event => {
    event.preventDefault();
    listKeys();
};

$('editor').oninput = () => { edits++; };

$('editor').onsubmit = event => {
    const op = event.submitter ? event.submitter.getAttribute('value') : 'get';
    event.preventDefault();
    edits++;
    if (op === 'get')
        report('outcome', () => readKey(typed('key')));
    else if (op === 'put')
        report('outcome', () => writeKey(keyRoute(), typed('key'), typed('value')));
    else if (confirm(`Delete the key ${$('key').value.slice(0, KEY_SHOWN)}?`))
        report('outcome', () => writeKey(keyRoute(), typed('key')));
};
