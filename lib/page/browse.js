/* The key browser, which lists keys page by page. A slash in a key separates folders. */

const ROWS_A_PAGE = 10, KEY_SHOWN = 200, SLASH = 0x2f;

/** @typedef {{key: Uint8Array, item?: Item}} Row a key with its item, or a folder without one */

const browser = {
    prefix: new Uint8Array(),
    starts: [new Uint8Array()], // The first key of each page, up to the one that is shown.
    rows: /** @type {Row[]} */ ([]), // The rows that are shown, and the first row of the next page.
    requests: 0, // Only the answer to the latest request is shown.
    pending: 0, // The number of requests that have not been answered.
};

/** Returns the row that stands for an item: the item itself, or the folder below `prefix` that holds it.
 * @param {Item} item @param {Uint8Array} prefix @returns {Row} */
function rowOf(item, prefix) {
    const key = bytesOf(item, 'key'), slash = $('folders').checked ? key.indexOf(SLASH, prefix.length) : -1;
    return slash < 0 ? {key, item} : {key: key.subarray(0, slash + 1)};
}

/** Fetches one row more than a page shows. A scan that ends inside a folder continues after the folder, so
 * the number of requests does not depend on how many keys the folders hold.
 * @param {Uint8Array} prefix @param {Uint8Array} start */
async function fetchRows(prefix, start) {
    /** @type {Row[]} */
    const rows = [];
    for (let queries = readableQueries(prefix, start); queries.length > 0 && rows.length <= ROWS_A_PAGE;) {
        const page = await readPage(`${keyRoute()}kv?limit=${ROWS_A_PAGE + 1}&${queries[0]}`);
        for (const row of /** @type {Item[]} */ (page.items).map(item => rowOf(item, prefix)))
            if (rows.length === 0 || !sameBytes(row.key, lastOf(rows).key))
                rows.push(row);
        const last = lastOf(rows);
        if (!page.next)
            queries.shift();
        else if (page.items.length === 0 || last.item) // A page that ends at the border of a shard may be empty.
            queries[0] = `cursor=${page.next}`;
        else
            queries = readableQueries(prefix, Uint8Array.from([...last.key.subarray(0, -1), SLASH + 1]));
    }
    return rows.slice(0, ROWS_A_PAGE + 1);
}

/** @param {Row} row @param {number} i */
const drawRow = ({key, item}, i) => el('tr', {},
    el('td', {}, button(escaped(asItem(key), 'key', KEY_SHOWN), 'open', i)),
    item ? el('td', {}, escaped(item, 'value', KEY_SHOWN)) : el('td', {class: 'dim'}, 'folder'),
    el('td', {}, item && String(item.version)));

/** @param {number[]} versions */
const versionHeading = versions =>
    el('th', {class: versions.some(v => String(v).length > INDEX_DIGITS_MAX) ? 'long' : ''}, 'Version');

/** Returns false if the keys could not be read. */
async function listKeys() {
    const request = ++browser.requests;
    let failure = '';
    browser.pending++;
    const rows = await fetchRows(browser.prefix, lastOf(browser.starts)).catch(error => {
        failure = error.message;
        return /** @type {Row[]} */ ([]);
    });
    browser.pending--;
    if (request === browser.requests)
        showKeys(rows, failure);
    return !failure;
}

/** @param {Row[]} rows @param {string} failure */
function showKeys(rows, failure) {
    browser.rows = rows;
    $('up').disabled = browser.prefix.length === 0;
    $('previous').disabled = browser.starts.length === 1;
    $('next').disabled = rows.length <= ROWS_A_PAGE;
    const when = new Date().toString().slice(4, 24);
    show('keys', el('caption', {class: 'dim'}, failure || (rows.length === 0 && 'No keys were found.'),
        ` Page ${browser.starts.length}, as of ${when}.`),
    rows.length > 0 && el('tr', {}, el('th', {}, 'Key'), el('th', {}, 'Value'),
        versionHeading(rows.map(({item}) => item ? item.version : 0))),
    rows.slice(0, ROWS_A_PAGE).map(drawRow));
}

/** Shows the first page of the keys that begin with `prefix`.
 * @param {Uint8Array} prefix */
function browse(prefix) {
    $('prefix').value = escaped(asItem(prefix), 'key');
    browser.prefix = prefix;
    browser.starts = [new Uint8Array()];
    browser.rows = [];
    listKeys();
}

actions.open = i => {
    const row = browser.rows[Number(i)];
    if (row && row.item)
        report('outcome', () => readKey(row.key));
    else if (row)
        browse(row.key);
};

actions.up = () => browse(browser.prefix.subarray(0, browser.prefix.subarray(0, -1).lastIndexOf(SLASH) + 1));

actions.next = () => {
    const [first] = browser.rows.splice(ROWS_A_PAGE); // A second click before the answer finds none.
    if (first) {
        browser.starts.push(first.key);
        listKeys();
    }
};

actions.previous = () => {
    if (browser.starts.length > 1)
        browser.starts.pop();
    listKeys();
};

$('folders').onchange = () => browse(browser.prefix);

$('search').onsubmit = event => {
    const prefix = unescaped($('prefix').value);
    event.preventDefault();
    if (sameBytes(prefix, browser.prefix))
        listKeys();
    else
        browse(prefix);
};
