/* Lookups in secondary indexes. The form appears once the user can read an index. */

const INDEXES_POLL_MS = 2000;

/** @typedef {{name: string, prefix?: string, prefix_base64?: string, path: string, type: string, state: string,
 *     done: number}} Index */

const lookup = {
    indexes: /** @type {Index[]} */ ([]),
    pollAt: 0,
    queries: /** @type {string[]} */ ([]), // The query of each page, up to the one that is shown.
    next: '',
    items: /** @type {Item[]} */ ([]),
    requests: 0, // Only the answer to the latest request is shown.
};

function showIndexes() {
    const chosen = $('index').value;
    $('lookup').hidden = lookup.indexes.length === 0;
    show('index', lookup.indexes.map(({name}) => el('option', {value: name}, name)));
    if (lookup.indexes.some(({name}) => name === chosen))
        $('index').value = chosen;
    const index = lookup.indexes.find(({name}) => name === $('index').value);
    const prefix = index && escaped({key: index.prefix, key_base64: index.prefix_base64}, 'key', KEY_SHOWN);
    show('indexed', index && [`The ${index.type}s at ${escaped({key: index.path}, 'key') || 'the top'} in the values of `,
        prefix ? `the keys that begin with ${prefix}.` : 'all keys.',
        index.state === 'building' && ` It is still being built, and has passed ${counted(index.done, 'key')}.`]);
}

/* The list is read from this node alone, so that the poll does not wait while there is no leader. */
async function pollIndexes() {
    if (document.hidden || !upgraded() || performance.now() < lookup.pollAt)
        return;
    lookup.pollAt = Infinity;
    const answer = await call('GET', 'indexes?consistency=stale').catch(() => lookup);
    const indexes = /** @type {Index[]} */ (answer.indexes).filter(({state}) => state !== 'dropping');
    Object.assign(lookup, {indexes, pollAt: performance.now() + INDEXES_POLL_MS});
    showIndexes();
}

async function listFound() {
    const request = ++lookup.requests;
    let failure = '';
    lookup.next = ''; // A second click before the answer finds none.
    const page = await readPage(`${keyRoute()}kv?limit=${ROWS_A_PAGE}&${lastOf(lookup.queries)}`).catch(error => {
        failure = error.message;
        return {items: []};
    });
    if (request !== lookup.requests)
        return;
    Object.assign(lookup, {items: page.items, next: page.next || ''});
    $('earlier-found').disabled = lookup.queries.length === 1;
    $('later-found').disabled = !lookup.next;
    show('found', el('caption', {class: failure ? 'warn' : 'dim'},
        failure || `${lookup.items.length === 0 && !lookup.next ? 'No keys were found. ' : ''}Page ${lookup.queries.length}.`),
    lookup.items.length > 0 && el('tr', {}, el('th', {}, 'Key'), el('th', {}, 'Value'),
        versionHeading(lookup.items.map(({version}) => version))),
    lookup.items.map((item, i) => el('tr', {}, el('td', {}, button(escaped(item, 'key', KEY_SHOWN), 'openFound', i)),
        el('td', {}, escaped(item, 'value', KEY_SHOWN)), el('td', {}, String(item.version)))));
}

$('index').onchange = showIndexes;

$('find').onsubmit = event => {
    const from = $('from').value, to = $('to').value;
    const bounds = [['index', $('index').value], [to ? 'gte' : 'eq', from], ['lte', to]].filter(([, text]) => text);
    event.preventDefault();
    lookup.queries = [bounds.map(([name, text]) => `${name}=${inQuery(utf8(text))}`).join('&')];
    listFound();
};

actions.openFound = i => {
    const item = lookup.items[Number(i)];
    if (item)
        report('outcome', () => readKey(bytesOf(item, 'key')));
};

actions.laterFound = () => {
    if (lookup.next) {
        lookup.queries.push(`cursor=${lookup.next}`);
        listFound();
    }
};

actions.earlierFound = () => {
    if (lookup.queries.length > 1) {
        lookup.queries.pop();
        listFound();
    }
};
