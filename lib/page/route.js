/*
 * The views and their URLs. A URL such as #/keys?prefix=app/ holds everything that is needed to show its view again.
 * It is a fragment, so that it works below any path of a proxy, and so that the browser leaves "." and ".." alone.
 */

/**
 * @typedef {Record<string, string | undefined>} Query its values are byte strings, and empty ones are left out
 * @typedef {[string, string, () => unknown]} Shortcut the KeyboardEvent.key in lower case, its label, and its action
 * @typedef {object} ConsoleView It is shown in the element NAME-view.
 * @property {string} tab the view whose tab is marked
 * @property {() => string} title
 * @property {() => boolean} allowed
 * @property {(returned: boolean) => unknown} enter is called for each URL; `returned` if another view was shown before
 * @property {() => unknown} [tick] is called a few times a second
 * @property {() => unknown} [leave]
 * @property {Shortcut[]} [shortcuts]
 */

/** @type {Record<string, ConsoleView>} */
const views = {};

const TABS = ['cluster', 'keys', 'leases', 'users', 'shards'];

const here = {
    view: '', // It is empty until the first arrival, and 'no' if the URL names no view that the user may see.
    query: /** @type {Query} */ ({}),
    arrivals: 0,
};

/** @param {Query} query */
const queryText = query => Object.entries(query).flatMap(([name, bytes]) => bytes ? `${name}=${inQuery(bytes)}` : []).join('&');

/** @param {string} view @param {Query} query */
const hashOf = (view, query = {}) => `#/${view}?${queryText(query)}`.replace(/\?$/, '');

/** @param {Child | Child[]} label @param {string} view @param {Query} [query] @param {Record<string, string>} [attributes] */
const link = (label, view, query, attributes) => el('a', {href: hashOf(view, query), ...attributes}, label);

/** Returns the attributes of a link that the keyboard reaches as a row of a list.
 * @param {boolean} current */
const asRow = (current = false) => ({class: 'pick', 'aria-current': String(current)});

const AS_BUTTON = {class: 'button'};

/** Shows a view. If its URL is the present one, the view is entered again.
 * @param {string} view @param {Query} [query] */
function go(view, query) {
    if (hashOf(view, query) !== location.hash)
        history.pushState(null, '', hashOf(view, query));
    arrive();
}

/** Returns a function that tells whether the URL is still the same, so that a late answer can be dropped. */
function whileHere() {
    const {arrivals} = here;
    return () => here.arrivals === arrivals;
}

const viewShown = () => /** @type {ConsoleView | undefined} */ (views[here.view]);

/** @param {string} tab */
const tabHash = tab => hashOf(tab, tab === 'keys' ? {prefix: homePrefix()} : {});

const openTabs = () => TABS.filter(tab => views[tab].allowed());

function showTabs() {
    const view = viewShown();
    show('tabs', session.state === 'running' && openTabs().map(tab => {
        const [first, rest] = views[tab].title().split(/( .*)/); // A narrow window has room for one word.
        return el('a', {href: tabHash(tab), 'aria-current': view && view.tab === tab ? 'page' : 'false'},
            first, rest && el('span', {class: 'optional'}, rest));
    }));
}

/** @param {boolean} [warning] */
function showTitle(warning = document.title.startsWith('⚠')) {
    const view = viewShown(), {key, prefix, lease, user, role} = here.query;
    const parts = [escaped(key || prefix || lease || user || role || '', 80), view && view.title(), 'RaftKV'];
    document.title = (warning ? '⚠ ' : '') + parts.filter(Boolean).join(' · ');
}

function arrive() {
    if (!location.hash && openTabs().length > 0)
        history.replaceState(null, '', tabHash(openTabs()[0]));
    const [, name = '', pairs = ''] = /^#\/(\w+)(?:\?(.*))?$/.exec(location.hash) || [];
    const known = Object.keys(views).includes(name), before = viewShown();
    here.view = known && views[name].allowed() ? name : 'no';
    here.query = Object.fromEntries(pairs.split('&').map(pair => pair.split(/=(.*)/, 2).map(fromQuery)));
    here.arrivals++;
    const view = viewShown();
    if (before && before !== view && before.leave)
        before.leave();
    for (const other of ['no', ...Object.keys(views)])
        $(`${other}-view`).hidden = other !== here.view;
    show('no-view', known ? 'Your roles do not allow this view.' : 'There is no such view.');
    showTabs();
    showTitle();
    showShortcuts();
    if (view)
        view.enter(before !== view);
    const focused = document.activeElement;
    if (before && (before !== view || (focused && !isVisible(focused)))) {
        scrollTo(0, 0);
        $('main').focus({preventScroll: true});
    }
}

onhashchange = () => session.state === 'running' && here.view && arrive();

/* ---- pages ---- */

/** The position of the page before each one. A scan by folders and a cursor cannot go backwards.
 * @type {Map<string, string>} */
const earlierPages = new Map();

/** Returns the links to the pages around the present one, whose position is in a parameter of the URL.
 * @param {string} parameter @param {string | undefined} next the position of the next page, if there is one */
function pageLinks(parameter, next) {
    const {view, query} = here, position = query[parameter] || '';
    /** @param {string} at */
    const name = at => hashOf(view, {prefix: query.prefix, contains: query.contains, flat: query.flat, at});
    /** @param {string} label @param {string} at */
    const to = (label, at) => link(label, view, {...query, [parameter]: at}, AS_BUTTON);
    const previous = earlierPages.get(name(position));
    if (next)
        earlierPages.set(name(next), position);
    return [Boolean(position) && previous !== '' && to('First', ''),
        Boolean(position) && previous !== undefined && to('Previous', previous), next && to('Next', next)];
}

/* ---- the keyboard ---- */

/** @param {number} step */
function focusRow(step) {
    const rows = /** @type {HTMLElement[]} */ ([...document.querySelectorAll('.pick')].filter(isVisible));
    const focused = rows.findIndex(row => row === document.activeElement);
    const at = focused >= 0 ? focused : rows.findIndex(row => row.getAttribute('aria-current') === 'true');
    if (rows.length > 0)
        rows[Math.min(Math.max(at + step, 0), rows.length - 1)].focus();
}

/** @type {Shortcut[]} */
const ROW_SHORTCUTS = [['j', 'next row', () => focusRow(1)], ['k', 'previous row', () => focusRow(-1)]];

/** @returns {Shortcut[]} */
const tabShortcuts = () => openTabs().map((tab, i) => [String(i + 1), '', () => { location.hash = tabHash(tab); }]);

const viewShortcuts = () => (viewShown() || {shortcuts: []}).shortcuts || [];

function showShortcuts() {
    const names = new Map([['arrowleft', '←'], ['arrowright', '→']]);
    show('shortcuts', [[`1–${openTabs().length}`, 'views'], ...viewShortcuts(), ['Esc', 'leave a field']].map(([key, label]) =>
        label && el('span', {}, el('kbd', {}, names.get(key) || key), ` ${label}`)));
}

/* Text fields and lists keep all their keys, and the slider keeps its arrows. */
document.onkeydown = event => {
    const {target} = event, key = (event.key || '').toLowerCase();
    if (!(target instanceof HTMLElement) || session.state !== 'running' || event.ctrlKey || event.altKey || event.metaKey)
        return;
    if (target.isContentEditable ||
        target.matches(`select, input:not([type=checkbox]${key.startsWith('arrow') ? '' : ', [type=range]'})`)) {
        if (key === 'escape')
            target.blur();
        return;
    }
    const wanted = target.matches('.pick') && {arrowdown: 'j', arrowup: 'k'}[key] || key;
    const shortcut = [...tabShortcuts(), ...viewShortcuts()].find(([name]) => name === wanted);
    if (shortcut) {
        event.preventDefault();
        shortcut[2]();
    }
};

document.onclick = ({target}) => {
    const pressed = target instanceof Element && target.closest('button');
    if (pressed && pressed.dataset.do)
        actions[pressed.dataset.do](pressed.dataset.with || '');
};
