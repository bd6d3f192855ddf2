/*
 * The view of a key's history. A watch from the oldest retained version lists the changes. It omits the values, which
 * may be large, so only those of the page that is shown are read, each at its version.
 */

const VERSIONS_A_PAGE = 20, VERSIONS_KEPT = 1000;
const HISTORY_POLL_MS = 2000, HISTORY_TIMEOUT_MS = 60000, HISTORY_TRIES = 8;

/**
 * @typedef {{version: number, timestamp: number, verb: string, at: string, exists: boolean}} KeyState
 *     `at` is the last version at which the key had this state, since earlier ones may no longer be readable
 * @typedef {{item?: Item, failure?: string}} PastItem
 */

/** @param {string} key */
const newChronicle = key => ({
    key,
    next: 1,
    route: '', // The path prefix that reaches the key's shard.
    changes: /** @type {(Change & {timestamp: number})[]} */ ([]), // The oldest comes first.
    dropped: 0,
    present: /** @type {Item | undefined} */ (undefined), // It is read only if there are no changes.
    items: /** @type {Map<number, PastItem>} */ (new Map()), // By version.
    loaded: false,
    failure: '',
    source: new AbortController(),
});

let chronicle = newChronicle('');

const pastField = new ValueField('past-value', 'The value of this version');
pastField.view.setOption('readOnly', true);

/** What the details of a version were made from. They stay until that changes, because large values take long to draw.
 * @type {unknown[]} */
let versionShown = [];

/** @param {string} cluster */
const routeToShard = cluster => shards.map && cluster === shards.map.cluster ? '' : `debug/shards/${cluster}/`;

/** Reads the changes that have not arrived yet. A node answers only for its own shard, and names the one to ask.
 * @param {typeof chronicle} c */
async function readChanges(c) {
    for (let tries = 1; ; tries++) {
        const {signal} = c.source = new AbortController(), timer = setTimeout(() => c.source.abort(), HISTORY_TIMEOUT_MS);
        let begun = false;
        const error = await readWatch(`${c.route}watch?key=${inQuery(c.key)}&from=${c.next}&values=0&before=1&wait=0s`, signal,
            ({next, timestamp = 0, events = []}) => {
                begun = true;
                c.next = next;
                c.changes.push(...events.map(event => ({...event, timestamp})));
                c.dropped += c.changes.splice(0, c.changes.length - VERSIONS_KEPT).length;
            });
        clearTimeout(timer);
        if (error.code === 'timeout' && begun)
            return;
        if (tries === HISTORY_TRIES || !(error.oldest || error.owner || (c.route && error.code === 'no_leader')))
            throw new Failure('GET', error);
        if (error.oldest)
            Object.assign(c, {next: error.oldest, changes: []});
        else if (error.owner)
            Object.assign(c, {route: routeToShard(error.owner.cluster)});
    }
}

/** Returns the known states of the key, the newest first. The last one is what the oldest change has replaced.
 * @param {typeof chronicle} c @returns {KeyState[]} */
function statesOf({changes, present}) {
    const [first] = changes, oldest = first ? first.before : present;
    const states = changes.map(change => ({...change, exists: change.op === 'put',
        verb: change.op === 'put' && !change.before ? 'created' : changeVerb(change)}));
    return [...states.reverse(), ...oldest ? [{...oldest, verb: 'oldest known', exists: true}] : []]
        .map((state, i, all) => ({...state, at: i === 0 ? 'now' : String(all[i - 1].version - 1)}));
}

/** Returns the states from the first one of the page on, and the position of the chosen one among all.
 * @param {KeyState[]} states */
function historyPage(states) {
    const chosen = states.findIndex(({version}) => String(version) === here.query.version);
    const from = states.findIndex(({version}) => version <= Number(here.query.from));
    const first = from >= 0 ? from : Math.max(chosen, 0) - Math.max(chosen, 0) % VERSIONS_A_PAGE;
    return {page: states.slice(first, first + VERSIONS_A_PAGE + 1), chosen: chosen >= 0 ? chosen : first};
}

/** Reads the values that the page shows, and forgets the others.
 * @param {typeof chronicle} c */
async function readValues(c) {
    const states = statesOf(c), {page, chosen} = historyPage(states), stillHere = whileHere();
    const needed = [...states.slice(chosen, chosen + 2), ...page].filter(state => state.exists);
    c.items = new Map([...c.items].filter(([version]) => needed.some(state => state.version === version)));
    for (const {version, at} of needed) {
        if (!stillHere() || (c.items.get(version) || {}).item)
            continue;
        c.items.set(version, await fetchKey(c.key, `&at=${at}`, '').then(
            item => item && item.version === version ? {item} : {failure: 'The key has changed meanwhile.'},
            error => ({failure: error.code === 'compacted' ? 'This value is no longer retained.' : error.message})));
        if (stillHere())
            showHistory();
    }
}

/** @param {KeyState | undefined} state @param {KeyState | undefined} earlier @param {boolean} latest */
function showVersion(state, earlier, latest) {
    const {key, items} = chronicle, [now, then] = [state, earlier].map(s => s && s.exists ? items.get(s.version) : {});
    const inputs = [location.hash, state && state.version, state && state.at,
        ...[now, then].map(past => past && (past.item || past.failure || 'no key'))];
    if (inputs.every((input, i) => input === versionShown[i]))
        return;
    versionShown = inputs;
    const [value, former] = [now, then].map(past => past && past.item && bytesOf(past.item, 'value'));
    const whole = Boolean(here.query.whole) && value !== undefined;
    $('past-value').hidden = !whole;
    pastField.fill(whole && value || '', languageOf(key, value || ''));
    $('version-change').replaceChildren(!state || whole ? '' : !now || !then ? '…'
        : now.failure ? el('p', {class: 'warn'}, now.failure) : previewDiff(former, value));
    if (!state) {
        show('version-head', el('p', {class: 'dim'}, 'There is no version to show.'));
        return;
    }
    const back = latest ? earlier : state, restores = covers(may.write, key) && (back || state.verb === 'created');
    const query = latest ? undoOf(key, state.version, state.exists) : {key, to: state.at};
    actions.downloadPast = () => download(key, value || '');
    show('version-head', el('div', {class: 'title'}, el('h2', {}, `Version ${state.version}`), el('div', {class: 'row'},
        value !== undefined && [link(whole ? 'Changes' : 'Whole value', 'history',
            {...here.query, version: String(state.version), whole: whole ? '' : '1'}, AS_BUTTON), button('Download', 'downloadPast', '')],
        restores && link(latest ? 'Undo this change' : 'Return to this version', 'undo', query, AS_BUTTON))),
    el('p', {class: 'dim'}, `${state.verb}, ${exactTime(state.timestamp)}`, value !== undefined && `, ${counted(value.length, 'byte')}`,
        !whole && then && then.failure && '. The value before it is not known.'));
}

function showHistory() {
    const {key, items, loaded, dropped, failure} = chronicle, states = statesOf(chronicle), {page, chosen} = historyPage(states);
    show('history-title', crumbs(folderOf(key)), el('span', {class: 'dim'}, ' › '), 'History of ',
        link(el('bdi', {}, escaped(key.slice(folderOf(key).length) || key)), 'keys', {prefix: folderOf(key), key}));
    show('versions', tableNote(!loaded ? 'Reading the history …'
        : states.length === 0 ? 'The key does not exist, and has no retained changes.'
        : dropped > 0 ? `These are the latest changes; raftkv-ctl history lists ${dropped.toLocaleString('en')} more.`
            : `${counted(chronicle.changes.length, 'change')} in the history that the cluster retains.`, failure),
    page.length > 0 &&
        el('tr', {}, el('th', {class: String(page[0].version).length > INDEX_DIGITS_MAX ? 'long' : 'short'}, 'Version'),
        el('th', {class: 'brief'}, 'Time'), el('th', {class: 'brief optional'}, 'Change'), el('th', {}, 'Value')),
    page.slice(0, VERSIONS_A_PAGE).map(state => {
        const {item} = items.get(state.version) || {item: undefined};
        return el('tr', {},
            el('td', {}, link(String(state.version), 'history', {...here.query, version: String(state.version)},
                asRow(state === states[chosen]))),
            el('td', {}, wallTime(state.timestamp)), el('td', {class: 'optional'}, state.verb),
            el('td', {class: 'bytes'}, item ? preview(item) : el('span', {class: 'dim'}, state.exists ? '…' : 'no key')));
    }));
    show('version-pages', pageLinks('from', page.length > VERSIONS_A_PAGE ? String(lastOf(page).version) : ''));
    showVersion(states[chosen], states[chosen + 1], chosen === 0);
}

const pollHistory = poller(HISTORY_POLL_MS, async () => {
    const c = chronicle;
    try {
        await readChanges(c);
        c.present = c.changes.length === 0 ? await fetchKey(c.key, '&keys_only', '') : undefined;
        c.failure = '';
    } catch (error) {
        c.failure = /** @type {Error} */ (error).message;
    }
    c.loaded = true;
    if (c === chronicle && here.view === 'history') {
        showHistory();
        await readValues(c);
    }
});

views.history = {
    tab: 'keys',
    title: () => 'History',
    allowed: () => may.read.length > 0,
    enter(returned) {
        const key = here.query.key || '';
        if (returned || key !== chronicle.key) {
            chronicle.source.abort();
            chronicle = newChronicle(key);
            pollHistory(true);
        }
        showHistory();
        $('version').scrollIntoView({block: 'nearest'}); // A narrow window has it above the list.
        readValues(chronicle);
    },
    tick: () => chronicle.loaded && pollHistory(),
    leave: () => chronicle.source.abort(),
    shortcuts: [...ROW_SHORTCUTS, ['u', 'up', () => go('keys', {prefix: folderOf(chronicle.key), key: chronicle.key})]],
};
