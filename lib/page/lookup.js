/* The view of lookups in secondary indexes. The view of keys links to it once the user can read an index. */

const INDEXES_POLL_MS = 2000;

/** @typedef {{name: string, prefix?: string, prefix_base64?: string, path: string, type: string, state: string,
 *     done: number}} Index */

const lookup = {
    indexes: /** @type {Index[]} */ ([]),
    chosen: '', // The name in the form, which may be chosen before the indexes are known.
};

function showIndexes() {
    const index = lookup.indexes.find(({name}) => name === lookup.chosen) || lookup.indexes[0];
    const prefix = index && bytesOf(index, 'prefix');
    show('index', lookup.indexes.map(({name}) => el('option', {value: name}, name)));
    $('index').value = index ? index.name : '';
    show('indexed', !index ? 'There is no secondary index that you may read.'
        : [`The ${index.type}s at ${escaped(utf8(index.path)) || 'the top'} in the values of `,
            ...rangeWords(prefixRange(prefix)), '.',
            index.state === 'building' && ` It is still being built, and has passed ${counted(index.done, 'key')}.`]);
}

/* The list is read from this node alone, so that the poll does not wait while there is no leader. */
const pollIndexes = poller(INDEXES_POLL_MS, async () => {
    const answer = await call('GET', 'indexes?consistency=stale').catch(() => lookup);
    lookup.indexes = /** @type {Index[]} */ (answer.indexes).filter(({state}) => state !== 'dropping');
    showIndexes();
});

/* Shows one page of the keys that a lookup finds. A page stays in the browser's history for any length of time, so it
 * shows the present, as a page of keys does. */
async function listFound() {
    const {index, from, to, cursor} = here.query, stillHere = whileHere();
    const query = queryText(cursor ? {cursor} : {index, [to ? 'gte' : 'eq']: from, lte: to});
    let failure = '';
    const {items, next} = await readPage(`${keyRoute()}kv?limit=${ROWS_A_PAGE}&snapshot=false&${query}`).catch(error => {
        failure = error.message;
        return {items: []};
    });
    if (!stillHere())
        return;
    show('found', tableNote(items.length === 0 && !next ? 'No keys were found.' : '', failure),
        drawRows(items.map(rowOf), ({key}) => keyLink(key)));
    show('found-pages', pageLinks('cursor', next));
}

$('index').onchange = () => {
    lookup.chosen = $('index').value;
    showIndexes();
};

onSubmit('find', () => go('lookup', {index: $('index').value, from: utf8($('from').value), to: utf8($('to').value)}));

views.lookup = {
    tab: 'keys',
    title: () => 'Secondary indexes',
    allowed: () => may.read.length > 0,
    enter() {
        const {index = '', from = '', to = ''} = here.query;
        lookup.chosen = index;
        $('from').value = textOf(from) || '';
        $('to').value = textOf(to) || '';
        showIndexes();
        show('found', index && tableNote('Looking for the keys …'));
        show('found-pages');
        if (index)
            listFound();
    },
    tick: () => pollIndexes(),
    shortcuts: [...ROW_SHORTCUTS, ['/', 'search', () => $('from').focus()]],
};
