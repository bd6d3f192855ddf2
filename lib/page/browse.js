/* The view of keys, and its list: one page of a folder, or of the keys that a search finds. A slash separates folders. */

const ROWS_A_PAGE = 50;
const VALUES_LISTED_BYTES = 256 << 10; // After this much, the rest of a page is listed without values.
const SEARCHED_KEYS = 2000000; // After this many keys, a search pauses and offers to go on.
const EXCERPT_MARGIN = 16; // A match is shown after this many characters of its value.
const FOLDER_TIMEOUT_MS = 65000;
const FORMER_ROWS_MS = 200; // The rows of the former listing stay this long, so that a quick answer does not flicker.

/**
 * @typedef {{key: string, item: Item, excerpt?: string}} Row `excerpt` shows where a search has found its text in the value
 * @typedef {{prefix: string, start: string, flat: boolean, contains: string, values: boolean}} Listing
 * @typedef {{rows: Row[], next: string, note: string, searched?: number}} Listed `next` is the first key of the next page, if
 *     there is one; the note of a search ends the sentence that counts its matches
 */

const browser = {
    listing: /** @type {Listing} */ ({prefix: '', start: '', flat: false, contains: '', values: false}),
    rows: /** @type {Row[]} */ ([]),
    next: '',
    note: '',
    searched: /** @type {number | undefined} */ (undefined), // The number of keys among which a search has found the rows.
    failure: '',
    requests: 0, // Only the answer to the latest request is shown.
    pending: 0, // The number of requests that have not been answered.
    formerRows: 0, // The timer that removes the rows of the former listing.
};

/** @param {Item} item @returns {Row} */
const rowOf = item => ({key: bytesOf(item, 'key'), item});

/** Fetches a page and the first row of the next one.
 * @param {Listing} listing @param {Row[]} rows that were fetched already @returns {Promise<Listed>} */
async function fetchRows(listing, rows = [], keysOnly = '', first = {index: 0}) {
    const queries = readableQueries(listing.prefix, rows.length > 0 ? lastOf(rows).key : listing.start);
    const repeated = `limit=${ROWS_A_PAGE + 2}${listing.flat ? '' : '&delimiter=/'}`;
    let bytes = 0;
    for await (const {items} of scanPages(queries.map(query => query + keysOnly), repeated, keyRoute(), first)) {
        // Two ranges of a user's rights may lie in the same folder.
        rows.push(...items.map(rowOf).filter(({key}) => rows.length === 0 || key > lastOf(rows).key));
        bytes += items.reduce((sum, item) => sum + (item.value || item.value_base64 || '').length, 0);
        if (rows.length > ROWS_A_PAGE)
            break;
        if (bytes > VALUES_LISTED_BYTES)
            return fetchRows(listing, rows, '&keys_only', first);
    }
    return {rows: rows.slice(0, ROWS_A_PAGE), next: rows.length > ROWS_A_PAGE ? rows[ROWS_A_PAGE].key : '',
        note: rows.length > 0 ? '' : queries.length > 0 ? 'There are no keys here.' : 'Your roles allow reading no key here.'};
}

/** Returns an expression that finds a text in any letter case.
 * @param {string} text */
const patternOf = text => new RegExp(text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'), 'iu');

/** Returns a function that gives the row of an item if a search finds it. Bytes that are not text are searched as escapes.
 * @param {Listing} listing @returns {(item: Item) => Row | undefined} */
function matcherOf({contains, values}) {
    const pattern = patternOf(textOf(contains) || escapedText(contains));
    return item => {
        const text = values ? item.value || escapedText(bytesOf(item, 'value')) : '', at = text.search(pattern);
        if (at < 0)
            return pattern.test(item.key || escapedText(bytesOf(item, 'key'))) ? rowOf(item) : undefined;
        const head = [...text.slice(Math.max(at - 2 * EXCERPT_MARGIN - 1, 0), at)].slice(-EXCERPT_MARGIN).join('');
        const size = contains.length + 3 * EXCERPT_MARGIN, tail = [...text.slice(at, at + 2 * size)].slice(0, size).join('');
        const excerpt = `${at > head.length ? '…' : ''}${head}${tail}${at + tail.length < text.length ? '…' : ''}`;
        return {...rowOf(item), excerpt: onOneLine(item.value ? escapedText(utf8(excerpt)) : excerpt)};
    };
}

/** Reads keys until a page of them matches. A node has no search, so this takes as long as a scan.
 * @param {Listing} listing @param {() => boolean} wanted @returns {Promise<Listed>} */
async function searchRows(listing, wanted) {
    const {prefix, start, values} = listing, match = matcherOf(listing), rows = /** @type {Row[]} */ ([]);
    const queries = readableQueries(prefix, start).map(query => values ? query : `${query}&keys_only`);
    let searched = 0;
    const listed = (next = '', note = '.') => ({rows, next, note, searched});
    for await (const {items} of scanPages(queries, 'limit=10000', keyRoute())) {
        for (const item of items) {
            const row = match(item);
            if ((row && rows.length === ROWS_A_PAGE) || searched === SEARCHED_KEYS)
                return listed(bytesOf(item, 'key'), ', and the next page searches on.');
            searched++;
            if (row)
                rows.push(row);
        }
        if (!wanted())
            break;
        Object.assign(browser, listed('', ' so far; still searching.'));
        showKeys();
    }
    return listed();
}

/** Shows the user's own write or delete in the list. A finished search is corrected, because it may take long to repeat.
 * @param {string} key @param {Item | undefined} item @param {boolean} existed */
function listOwnChange(key, item, existed) {
    const {listing, rows, next, searched} = browser;
    if (searched === undefined || browser.pending > 0) {
        listKeys();
    } else if (key.startsWith(listing.prefix) && key >= listing.start && (!next || key < next) && covers(may.read, key)) {
        const row = item && matcherOf(listing)({...item, key: textOf(key), value: textOf(bytesOf(item, 'value'))});
        browser.rows = [...rows.filter(other => other.key < key), ...row ? [row] : [], ...rows.filter(other => other.key > key)];
        browser.searched = searched + Number(Boolean(item)) - Number(existed);
        showKeys();
    }
}

/** Reads and shows the list of keys. Returns false if the keys could not be read. */
async function listKeys() {
    const request = ++browser.requests, {listing} = browser, wanted = () => request === browser.requests;
    let failure = '';
    browser.pending++;
    const listed = await (listing.contains ? searchRows(listing, wanted) : fetchRows(listing)).catch(error => {
        failure = error.message;
        return {rows: [], next: '', searched: undefined};
    });
    browser.pending--;
    if (wanted()) {
        clearTimeout(browser.formerRows);
        Object.assign(browser, listed, {failure});
        showKeys();
    }
    return !failure;
}

/** @param {string} key */
const keyLink = key => link(escaped(key), 'keys', {prefix: folderOf(key), key}, asRow());

/** Marks the first place at which the search finds its text.
 * @param {string} shown @returns {Child[]} */
function marked(shown) {
    const {contains} = browser.listing, found = contains && patternOf(escapedText(contains)).exec(shown);
    return found ? [shown.slice(0, found.index), el('mark', {}, found[0]), shown.slice(found.index + found[0].length)] : [shown];
}

/** Returns a table of keys, in which `named` draws the first cell of each row.
 * @param {Row[]} rows @param {(row: Row) => Child} named */
const drawRows = (rows, named) => rows.length > 0 && [
    el('tr', {}, el('th', {}, 'Key'), el('th', {}, 'Value'), el('th', {class: 'brief optional'}, 'Changed')),
    ...rows.map(row => el('tr', {class: row.item.folder ? 'folder' : ''}, el('td', {class: 'bytes'}, named(row)),
        el('td', {class: row.excerpt ? 'bytes excerpt' : 'bytes'}, row.item.lease && el('span', {class: 'tag'}, 'lease'),
            row.excerpt ? marked(row.excerpt) : 'value' in row.item || 'value_base64' in row.item ? preview(row.item)
                : el('span', {class: 'dim'}, row.item.folder ? 'folder' : 'not loaded')),
        el('td', {class: 'brief optional dim'}, !row.item.folder && wallTime(row.item.timestamp))))];

/** Moves the focus to the row that shows this text, and returns whether there is one.
 * @param {string | null} name */
function focusKey(name, preventScroll = false) {
    const rows = /** @type {HTMLElement[]} */ ([...$('keys').querySelectorAll('.pick')]).filter(row => row.textContent === name);
    if (rows.length > 0 && !rows.some(row => row === document.activeElement))
        rows[0].focus({preventScroll});
    return rows.length > 0;
}

/** Returns a key as its row shows it: without the folder, unless a search has found its text only with the folder.
 * @param {string} key */
function rowName(key) {
    const folder = folderOf(browser.listing.prefix), name = escaped(key.startsWith(folder) && key.slice(folder.length) || key);
    return marked(name).length < marked(escaped(key)).length ? escaped(key) : name;
}

function showSearch() {
    const {prefix, contains, values} = browser.listing;
    show('searched', contains && [`This searches the ${values ? 'names and values' : 'names, but not the values,'} of `,
        ...prefix ? ['the keys that begin with ', literal(prefix)] : ['all keys'], ' for ', literal(contains), ', in any letter case.']);
}

/* Draws the list of keys. The focus stays with its key when rows above it come or go. */
function showKeys() {
    const {query} = here, focused = $('keys').querySelector(':focus'), name = focused && focused.textContent;
    const {rows, searched, note, failure} = browser;
    const count = searched === undefined ? '' : `${rows.length} of ${counted(searched, 'key')} match`;
    show('keys', tableNote(count + note, failure), drawRows(rows, ({key, item}) => link(marked(rowName(key)), 'keys',
        item.folder ? {prefix: key} : {...query, key, new: ''}, asRow(!item.folder && key === query.key))));
    show('key-pages', pageLinks('start', browser.next));
    if (focused && !focusKey(name, true) && !$('keys').contains(document.activeElement))
        focusRow(0);
}

/** Returns a link to each folder on the way to a key or a prefix.
 * @param {string} path */
function crumbs(path) {
    let prefix = '';
    return [link('Keys', 'keys'), ...(path.match(/[^/]*\/|[^/]+/g) || []).flatMap(name => {
        prefix += name;
        return [el('span', {class: 'dim', 'aria-hidden': 'true'}, ' › '),
            el('bdi', {}, name.endsWith('/') ? link(escaped(name), 'keys', {prefix}) : escaped(name))];
    })];
}

/** @param {string} prefix */
const mayDeleteAll = prefix => coversAll(may.read, prefix) && coversAll(may.write, prefix);

function showFolder() {
    const {prefix, contains} = browser.listing, limited = !may.admin && !mayDeleteAll('');
    /** @param {string} verb @param {KeyRange[]} ranges */
    const covered = (verb, ranges) => ranges.length === 0 ? [] : [`You may ${verb} `, ...ranges.slice(0, 8).flatMap((range, i) =>
        [i > 0 && ', ', link(rangeWords(range), 'keys', {prefix: folderAround(range)})]), ranges.length > 8 ? ' and more. ' : '. '];
    show('crumbs', crumbs(prefix));
    show('covered', limited && (JSON.stringify(may.read) === JSON.stringify(may.write) ? covered('read and write', may.read)
        : [...covered('read', may.read), ...covered('write', may.write)]));
    show('folder-actions', coversSome(may.write, prefix) && link('New key', 'keys', {...here.query, key: '', new: '1'}, AS_BUTTON),
        coversSome(may.read, prefix) && link(undoTitle(prefix), 'undo', {prefix}, AS_BUTTON),
        !contains && coversSome(may.read, prefix) && button('Export', 'exportFolder', ''),
        lookup.indexes.length > 0 && link('Secondary indexes', 'lookup', {}, AS_BUTTON),
        prefix.endsWith('/') && !contains && mayDeleteAll(prefix) &&
            button('Delete folder', 'deleteFolder', '', 'danger'));
}

/** Returns how a question before a destructive change names the cluster. */
const inCluster = () => `in the cluster at ${location.host}`;

/** Deletes each shard's part of the folder by itself, so that the undo has a version for each.
 * @param {string} prefix */
async function deleteFolder(prefix) {
    const queries = readableQueries(prefix, '', partsOf(prefix)), stillHere = whileHere();
    /** @param {string} query */
    const remove = query => new KeyWrite('DELETE', `kv?${query}&timeout=60s`, undefined, undefined, FOLDER_TIMEOUT_MS).send();
    const versions = []; // The versions from the count serve for a part whose delete gets no answer.
    let total = 0, deleted = 0, failure = '';
    for (const query of queries) {
        const {count, index} = await call('GET', `kv?count&${query}&timeout=60s`, undefined, undefined, FOLDER_TIMEOUT_MS);
        total += count;
        versions.push(index);
    }
    if (total === 0)
        return [el('span', {class: 'bad'}, 'Nothing was deleted: there are no keys below ', literal(prefix), '.')];
    if (!stillHere() || !confirm(`Delete ${counted(total, 'key')} below ${escaped(prefix)} ${inCluster()}?`))
        return '';
    const began = Date.now();
    try {
        for (const [i, query] of queries.entries()) {
            let answer = await remove(query);
            versions[i] = answer.version - 1;
            for (deleted += answer.deleted; answer.more; deleted += answer.deleted)
                answer = await remove(query);
        }
    } catch (error) {
        failure = /** @type {Error} */ (error).message;
    }
    listKeys();
    return [`Deleted ${counted(deleted, 'key')} below `, literal(prefix), '. ',
        failure && el('span', {class: 'bad'}, `${failure} `),
        link('Undo', 'undo', {prefix, to: momentOf(prefix, String(versions[0]), began), left: 'absent',
            parts: versions.length > 1 ? versions.join() : ''})];
}

actions.deleteFolder = () => report('swept', () => once(`delete ${browser.listing.prefix}`, () => deleteFolder(browser.listing.prefix)));

/** @param {boolean} atOnce */
function dropFormerRows(atOnce) {
    const dropped = {rows: [], note: browser.listing.contains ? 'Searching …' : 'Reading the keys …'};
    clearTimeout(browser.formerRows);
    Object.assign(browser, {next: '', note: '', searched: undefined, failure: ''}, atOnce && dropped);
    browser.formerRows = atOnce ? 0 : setTimeout(() => {
        Object.assign(browser, dropped);
        showKeys();
    }, FORMER_ROWS_MS);
}

/** @param {boolean} returned */
function enterKeys(returned) {
    const {prefix = '', start = '', flat, contains = '', values, key} = here.query;
    const listing = {prefix, start, flat: Boolean(flat), contains, values: Boolean(values)};
    const moved = JSON.stringify(listing) !== JSON.stringify(browser.listing), picking = $('keys').contains(document.activeElement);
    browser.listing = listing;
    $('keys-view').classList.toggle('opened', Boolean(key || here.query.new));
    if (moved || returned) {
        $('prefix').value = escaped(prefix);
        $('contains').value = textOf(contains) || '';
        $('folders').checked = !flat;
        $('in-values').checked = Boolean(values);
        scrollTo(0, 0);
        listKeys().then(() => picking && browser.listing === listing &&
            (document.activeElement === document.body || $('keys').contains(document.activeElement)) && focusRow(-ROWS_A_PAGE));
    }
    if (moved) {
        dropFormerRows(returned || Boolean(contains));
        followKeys(); // The live changes are those of the former folder too.
        showChanges();
    }
    if (!moved || browser.rows.length === 0)
        showKeys();
    if (!moved && !returned && editor.key && !key && !here.query.new) // A key was closed.
        focusKey(rowName(editor.key));
    showFolder();
    showSearch();
    enterEditor(returned);
}

function submitSearch() {
    const contains = utf8($('contains').value), before = browser.requests;
    go('keys', {prefix: unescaped($('prefix').value), flat: $('folders').checked ? '' : '1', contains,
        values: contains && $('in-values').checked ? '1' : ''});
    if (browser.requests === before)
        listKeys();
}

onSubmit('search', submitSearch);
$('folders').onchange = $('in-values').onchange = () => {
    const values = $('in-values').checked; // Without a search, the URL does not keep it.
    submitSearch();
    $('in-values').checked = values;
};

/** @type {Shortcut[]} */
const BROWSING_SHORTCUTS = [...ROW_SHORTCUTS,
    ['u', 'up', () => go('keys', here.query.key || here.query.new ? {...here.query, key: '', new: ''}
        : {prefix: parentOf(browser.listing.prefix)})],
    ['/', 'search', () => $('contains').focus()],
    ['h', 'history', () => hasHistory(editor.key) && go('history', {key: editor.key})]];

/** @type {Shortcut[]} */
const EDITING_SHORTCUTS = [
    ['n', 'new key', () => go('keys', {...here.query, key: '', new: '1'})],
    ['e', 'edit', () => valueField.view.focus()]];

views.keys = {
    tab: 'keys',
    title: () => 'Keys',
    allowed: () => may.read.length + may.write.length > 0,
    enter: enterKeys,
    tick() {
        followKeys();
        showChanges();
        showKeyRoutes();
        pollExpiry();
        showFacts();
        showFolder();
        if (may.read.length > 0)
            pollIndexes();
    },
    leave() {
        browser.requests++;
        closeWatch();
    },
    get shortcuts() {
        return [...BROWSING_SHORTCUTS, ...may.write.length > 0 ? EDITING_SHORTCUTS : []];
    },
};
