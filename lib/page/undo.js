/*
 * The view that compares keys with their past, and undoes the difference by the rules of raftkv-ctl revert. The plan
 * comes from two scans. Each write is conditional on the version that the plan saw, so no later change is overwritten.
 *
 * The link that undoes one particular change has further parameters. `left` is the version at which that change left
 * its keys, or "absent", and protects what others have written since. `parts` has a version for each shard's part of the
 * prefix. It takes the place of `to`, because no two clocks agree well enough to name the moment before a write.
 * With `ttl`, keys with leases are restored too, and those whose lease has ended get a new one of that duration.
 */

const PLAN_STEPS = 5000, PLAN_KEYS = 200000, PLAN_CHARACTERS = 64 << 20; // The page gives up above any of these.
const TTL_MS_MIN = 1000, TTL_MS_MAX = 720 * 3600000;
const MOMENT_TIMEOUT_MS = 3000;
const TXN_OPERATIONS = 1024, TXN_CHARACTERS = 3 << 19; // A transaction may have 2 MiB.

/**
 * @typedef {{key: string, then?: Item, now?: Item, obstacle: string, ttl?: string}} Step a key that differs; it has `ttl`
 *     if it needs a new lease
 * @typedef {{steps: Step[], compared: number, complete: boolean, versions: number[]}} Plan `versions` are those of the past,
 *     one for each shard
 * @typedef {{written: number, transactions: number, skipped: string[]}} Undone
 */

let plan = /** @type {Plan | undefined} */ (undefined);
let planMoment = {words: '', to: ''}; // The moment of the plan as a phrase, and in a form that does not drift.
let undoing = false; // The writes go on in any view.
let undoneUnseen = false; // They have ended in another view, and their result waits for the user.

/** Returns the ranges into which shards divide a prefix.
 * @param {string} prefix */
const partsOf = prefix => (shards.map ? runsOf(shards.map) : ALL_KEYS).flatMap(run => overlap(run, prefixRange(prefix)));

/** @param {string} prefix */
const spansShards = prefix => partsOf(prefix).length > 1;

/** Returns a past moment in a form that does not drift. A version names one only within a shard.
 * @param {string} prefix @param {string} version @param {number} ms since 1970 */
const momentOf = (prefix, version, ms) => spansShards(prefix) ? new Date(ms).toISOString() : version;

/** Returns the query of the view that undoes one change of a key.
 * @param {string} key @param {number} version @param {boolean} exists after the change */
const undoOf = (key, version, exists) => ({key, to: String(version - 1), left: exists ? String(version) : 'absent'});

/* ---- planning ---- */

/** @param {Pick<Step, 'then' | 'now'>} step */
const changesLease = ({then, now}) => Boolean((then && then.lease) || (now && now.lease)) &&
    !(then && now && then.created === now.created && then.lease === now.lease);

const LEASE_OBSTACLES = ['it had a lease', 'it has a lease'];

/** Returns why a key must be left alone, if it must. Unless the user asks for it, a lock or a key whose lease has ended is
 * not revived, and a key that a client holds now is not taken from it.
 * @param {string} key @param {Item | undefined} then @param {Item | undefined} now @param {Query} query */
function obstacleOf(key, then, now, {left, ttl}) {
    if (!covers(may.write, key))
        return 'you may not write it';
    if (left && left !== (now ? String(now.version) : 'absent'))
        return 'it has a later change';
    return !ttl && changesLease({then, now}) ? LEASE_OBSTACLES[now && now.lease ? 1 : 0] : '';
}

/** @param {Item} a @param {Item} b */
const sameContents = (a, b) => a.value === b.value && a.value_base64 === b.value_base64 && a.lease === b.lease;

/** @param {string[]} queries @param {string} at */
const asOf = (queries, at) => queries.map(query => `${query}&at=${inQuery(at)}`);

/** Returns the scans of the keys that the user may read in one part of a prefix.
 * @param {string} prefix @param {KeyRange} part */
const readableIn = (prefix, part) => readableQueries(prefix, '', may.read.flatMap(range => overlap(range, part)));

/** Returns the scans that read each shard's part of a prefix at a version of its own.
 * @param {string} prefix @param {string[]} versions */
function partsAsOf(prefix, versions) {
    const parts = partsOf(prefix);
    if (parts.length !== versions.length)
        throw new Error('The shards have changed since. Press Compare to go by the time instead.');
    return parts.flatMap((part, i) => asOf(readableIn(prefix, part), versions[i]));
}

/** Returns a reader of a scan, whose `head` is the next row, or undefined at the end. It overrides the node's read mode,
 * because a node that is behind would overlook the very change that is to be undone.
 * @param {string[]} queries @param {string} [only] the one key that is wanted */
function scanReader(queries, only) {
    const pages = scanPages(queries, `limit=${only ? 1 : 10000}&consistency=linearizable`);
    const reader = {
        rows: /** @type {Row[]} */ ([]), // The next one is the last.
        versions: /** @type {Set<number>} */ (new Set()),
        async head() {
            while (reader.rows.length === 0) {
                const {done, value: page} = await pages.next();
                if (done)
                    return undefined;
                reader.versions.add(page.index);
                Object.assign(reader, {rows: page.items.map(rowOf).reverse()});
            }
            return only && lastOf(reader.rows).key !== only ? undefined : lastOf(reader.rows);
        },
    };
    return reader;
}

/** @param {Query} query */
const selectionOf = ({key, prefix = ''}) => key ? covers(may.read, key) ? [keyQuery(key)] : [] : readableQueries(prefix);

/** @param {Query} query @param {string} at @param {() => boolean} wanted @returns {Promise<Plan>} */
async function makePlan(query, at, wanted) {
    const {key: only, prefix = '', parts} = query, queries = selectionOf(query);
    const past = scanReader(parts ? partsAsOf(prefix, parts.split(',')) : asOf(queries, at), only);
    const present = scanReader(asOf(queries, 'now'), only), steps = [];
    let compared = 0, characters = 0;
    if (queries.length === 0)
        throw new Error('Your roles allow reading no key here.');
    for (; wanted() && steps.length <= PLAN_STEPS && compared <= PLAN_KEYS && characters <= PLAN_CHARACTERS; compared++) {
        const heads = [await past.head(), await present.head()];
        const [key] = heads.flatMap(row => row ? row.key : []).sort();
        if (key === undefined)
            return {steps, compared, complete: true, versions: [...past.versions]};
        const [then, now] = [past, present].map(({rows}, i) => (heads[i] || {}).key === key ? (rows.pop() || {}).item : undefined);
        for (const item of [then, now])
            characters += item ? key.length + (item.value || item.value_base64 || '').length : 0;
        if (!then || !now || !sameContents(then, now))
            steps.push({key, then, now, obstacle: obstacleOf(key, then, now, query)});
    }
    return {steps, compared, complete: false, versions: [...past.versions]};
}

/** @param {string} typed */
const ttlFlaw = typed => durationOf(typed) >= TTL_MS_MIN && durationOf(typed) <= TTL_MS_MAX ? ''
    : 'Give a time to live from 1s to 30d, such as 90m.';

/** Gives the TTL to the steps whose former lease has ended.
 * @param {Step[]} steps @param {string} typed @param {() => boolean} wanted */
async function planLeases(steps, typed, wanted) {
    const codes = new Map();
    if (ttlFlaw(typed))
        throw new Error(ttlFlaw(typed));
    for (const step of steps) {
        const lease = !step.obstacle && changesLease(step) && step.then && step.then.lease;
        if (lease && !codes.has(lease) && wanted())
            codes.set(lease, await readPage(`leases/${lease}?limit=1`).then(() => '', error =>
                ['lease_unknown', 'forbidden'].includes(error.code) ? error.code : Promise.reject(error)));
        if (codes.get(lease) === 'lease_unknown')
            step.ttl = `${durationOf(typed)}ms`;
        if (codes.get(lease) === 'forbidden')
            step.obstacle = 'you may not use its lease';
    }
}

/** Returns the time of the first change of these keys after a version, or Infinity if it cannot be found. Only a watch
 * tells the time of a version, and only in its own shard.
 * @param {string} query @param {number} version @returns {Promise<number>} */
async function firstChangeAfter(query, version, route = '') {
    const source = new AbortController(), timer = setTimeout(() => source.abort(), MOMENT_TIMEOUT_MS);
    let first = Infinity;
    const {owner} = await readWatch(`${route}watch?${query}&from=${version + 1}&values=0&wait=0s`, source.signal, line => {
        first = line.timestamp || first;
        if (line.timestamp)
            source.abort();
    });
    clearTimeout(timer);
    return owner && !route && routeToShard(owner.cluster) ? firstChangeAfter(query, version, routeToShard(owner.cluster)) : first;
}

/** Describes the moment of a plan as versions and as a time.
 * @param {Query} query @param {Plan} made @param {number | undefined} ms unless the user has given a version */
async function describeMoment(query, {versions}, ms) {
    const words = versions.length > 1 ? `versions ${versions.join(', ')} of the shards` : `version ${versions[0]}`;
    if (ms !== undefined)
        return {words: `${words}, at ${exactTime(ms)}`,
            to: query.key ? String(versions[0]) : momentOf(query.prefix || '', String(versions[0]), ms)};
    let first = Infinity;
    for (const selected of selectionOf(query))
        first = Math.min(first, await firstChangeAfter(selected, versions[0]));
    return {words: first < Infinity ? `${words}, before the change at ${exactTime(first)}` : words, to: String(versions[0])};
}

/* ---- writing ---- */

/** @param {Pick<Step, 'key' | 'now'>} step */
const conditionOf = ({key, now}) => ({...asField('key', key), ...now ? {version: String(now.version)} : {absent: true}});

/** @param {Step} step */
const operationOf = ({key, then, ttl}) => then
    ? {op: 'put', ...asField('key', key), ...asField('value', bytesOf(then, 'value')), ...ttl ? {ttl} : {lease: then.lease}}
    : {op: 'delete', ...asField('key', key)};

/** Returns the steps in groups that fit into a transaction each.
 * @param {Step[]} steps */
function transactionsOf(steps) {
    const groups = /** @type {Step[][]} */ ([]);
    let characters = Infinity;
    for (const step of steps) {
        const size = 2 * step.key.length + (step.then ? bytesOf(step.then, 'value').length : 0);
        characters += size;
        if (characters > TXN_CHARACTERS || lastOf(groups).length === TXN_OPERATIONS) {
            groups.push([]);
            characters = size;
        }
        lastOf(groups).push(step);
    }
    return groups;
}

/** Sends the steps as one write. A single key without a lease is sent as a put, because a value may be larger than a
 * transaction.
 * @param {Step[]} steps */
function sendSteps(steps) {
    const [{key, then, now}] = steps;
    if (steps.length > 1 || !then || then.lease)
        return new KeyWrite('POST', 'txn', {if: steps.map(conditionOf), then: steps.map(operationOf)}).send();
    return new KeyWrite('PUT', `debug/kv?key=${inQuery(key)}`, asArray(bytesOf(then, 'value')), unchangedSince(now ? now.version : 0)).send();
}

/** Writes the steps at once if it can. It skips the keys that have changed, and divides what the node cannot take in
 * one piece.
 * @param {Step[]} steps @param {Undone} undone */
async function writeSteps(steps, undone) {
    if (steps.length === 0)
        return;
    try {
        await sendSteps(steps);
        undone.written += steps.length;
        undone.transactions++;
    } catch (error) {
        const {code = '', details: {found = []}} = /** @type {Failure} */ (error);
        const changed = new Set(found.filter(({held}) => !held).map(condition => bytesOf(condition, 'key')));
        if (code === 'precondition_failed' && (changed.size > 0 || steps.length === 1)) {
            const kept = steps.filter(({key}) => steps.length > 1 && !changed.has(key));
            undone.skipped.push(...steps.filter(step => !kept.includes(step)).map(({key}) => key));
            await writeSteps(kept, undone);
        } else if (steps.length > 1 && ['cross_shard', 'too_large'].includes(code)) {
            await writeSteps(steps.slice(0, steps.length >> 1), undone);
            await writeSteps(steps.slice(steps.length >> 1), undone);
        } else {
            throw error;
        }
    }
}

/** @param {string[]} keys @returns {Child[]} */
const namedKeys = keys => [...keys.slice(0, STEPS_SHOWN).flatMap((key, i) => [i > 0 && ', ', link(literal(key), 'history', {key})]),
    keys.length > STEPS_SHOWN && ' and more'];

/** Names the keys that a plan passes over, in a paragraph for each reason.
 * @param {Step[]} steps */
const drawLeftAlone = steps => [...new Set(steps.map(step => step.obstacle))].filter(Boolean).map(reason => {
    const keys = steps.filter(({obstacle}) => obstacle === reason).map(({key}) => key);
    return el('p', {}, el('span', {class: 'warn'},
        `${counted(keys.length, 'key')} left alone, ${keys.length > 1 ? 'each ' : ''}because ${reason}: `), namedKeys(keys));
});

/** @param {Step[]} all @returns {Promise<Child[]>} */
async function carryOut(all) {
    const steps = all.filter(({obstacle}) => !obstacle);
    const undone = {written: 0, transactions: 0, skipped: /** @type {string[]} */ ([])};
    let failure = '';
    try {
        for (const group of transactionsOf(steps)) {
            await writeSteps(group, undone);
            show('undone', `${undone.written.toLocaleString('en')} of ${counted(steps.length, 'key')} are done …`);
        }
    } catch (error) {
        failure = `${/** @type {Error} */ (error).message} Compare again to see what remains.`;
    }
    const {written, transactions, skipped} = undone;
    return [el('p', {class: failure ? '' : written < all.length ? 'warn' : 'good'}, `Reverted ${counted(written, 'key')}`,
        transactions > 1 ? ` in ${transactions} transactions, so not atomically.`
            : written > 0 && !failure ? ' in one atomic write.' : '.'),
    failure && el('p', {class: 'bad'}, failure),
    skipped.length > 0 && el('p', {}, `Skipped ${counted(skipped.length, 'key')} that changed after the comparison: `,
        namedKeys(skipped)), ...drawLeftAlone(all)];
}

actions.undo = () => {
    const chosen = chosenSteps(), steps = [...chosen, ...choice.steps.filter(({obstacle}) => obstacle)];
    const leased = chosen.filter(changesLease).length, deleted = chosen.filter(({then}) => !then).length;
    const question = [`Revert ${counted(chosen.length, 'key')} ${inCluster()} to ${planMoment.words}?`,
        deleted > 0 && `This deletes ${counted(deleted, 'key')}.`,
        leased > 0 && `This includes ${counted(leased, 'key')} with a lease, so it may revive a lock, or take one from its holder.`];
    if (undoing || !plan || chosen.length === 0 || !confirm(question.filter(Boolean).join(' ')))
        return;
    undoing = true;
    dropPlan();
    retract('swept');
    $('main').focus({preventScroll: true});
    report('undone', () => carryOut(steps).finally(() => {
        undoing = false;
        undoneUnseen = here.view !== 'undo';
        if (here.view === 'undo')
            listPast();
        else if (here.view === 'keys')
            listKeys();
    }));
};

/* ---- drawing ---- */

/** Quotes bytes for a shell. Those that cannot be typed need the $'…' of bash, zsh and POSIX.1-2024.
 * @param {string} bytes */
function shellWord(bytes) {
    const text = textOf(bytes);
    if (text === undefined || INVISIBLE.test(text))
        return `$'${bytes.replace(/[^\w./-]/g, c => `\\${c.charCodeAt(0).toString(8).padStart(3, '0')}`)}'`;
    return /^[\w./:-]+$/.test(text) ? text : `'${text.replace(/'/g, '\'\\\'\'')}'`;
}

/** Shows a command of raftkv-ctl for this cluster. An endpoint has no path, so a proxy that adds one cannot be named.
 * @param {string} words that follow the endpoints */
function ctlCommand(words) {
    const endpoints = location.pathname === '/' ? location.origin : knownMembers().map(({url}) => url).join() || 'URL_OF_A_NODE';
    return el('pre', {class: 'command'}, `raftkv-ctl --endpoints ${shellWord(utf8(endpoints))} ${words}`);
}

/** @param {string} prefix @returns {Child[]} */
function revertCommand(prefix) {
    if (prefix.includes('\0') || !coversSome(may.write, prefix))
        return [' Choose a longer prefix.'];
    return [' Choose a longer prefix, or run this command, which has no such limit:',
        ctlCommand(`revert ${prefix ? `--prefix ${shellWord(prefix)}` : '--all'} --to ${planMoment.to}`)];
}

/** A name that matches nothing is a slip, and no proof that nothing has changed.
 * @param {Query} query @param {string} at @returns {Promise<Child[]>} */
async function nothingSelected(query, at) {
    const {key = '', prefix = ''} = query;
    /** @param {string} moment */
    const begins = moment => scanReader(asOf(readableQueries(key).map(scan => `${scan}&keys_only`), moment)).head().catch(() => undefined);
    return [el('span', {class: 'bad'}, ...key ? ['There is no key ', literal(key)] : prefix ? ['No key begins with ', literal(prefix)]
        : ['There are no keys'], ', neither now nor at that moment. '),
    key && (await begins(at) || await begins('now')) &&
        link('Compare the keys that begin with it', 'undo', {prefix: key, to: query.to})];
}

/** @returns {Promise<Child | Child[]>} */
async function compare() {
    const {query} = here, {prefix = '', to = '', ttl} = query, stillHere = whileHere(), {at, ms} = parseMoment(to, Date.now());
    /** @type {Plan} */
    let made;
    try {
        made = await makePlan(query, at, stillHere);
    } catch (error) {
        if (!(error instanceof Failure && error.details.oldest))
            throw error;
        return [el('span', {class: 'bad'}, `The history does not reach back ${ms ? `to ${exactTime(ms)}` : 'that far'}. `),
            'Choose a later moment, or one of the past changes.'];
    }
    const moment = stillHere() && await describeMoment(query, made, ms);
    if (ttl && made.complete)
        await planLeases(made.steps, ttl, stillHere);
    if (!moment || !stillHere())
        return '';
    planMoment = moment;
    show('moment', `The moment is ${moment.words}.`);
    if (made.compared === 0)
        return nothingSelected(query, at);
    const {steps, compared, complete} = made;
    const counts = ['deleted', 'changed', 'created']
        .map(verb => `${steps.filter(step => stepVerb(step) === verb).length.toLocaleString('en')} ${verb}`);
    plan = complete ? made : undefined;
    $('with-leases').hidden = !complete || !steps.some(({obstacle}) => LEASE_OBSTACLES.includes(obstacle));
    beginChoice(made);
    if (!complete)
        return [el('span', {class: 'warn'},
            `This is too much for the console, which stopped after ${counted(compared, 'key')}: ${counts.join(', ')}.`),
            ...emptiesPrefix(made) ? [' None of them existed then, so undoing would delete them all.'] : revertCommand(prefix),
            query.left && 'The command also reverts later changes, so try it with --dry-run first.'];
    if (steps.length === 0)
        return [`Nothing differs among ${counted(compared, 'key')}.`, ms === undefined && ' To undo a write, give the version before it.'];
    const writes = steps.some(({key}) => covers(may.write, key));
    return [el('b', {}, `Since then: ${counts.join(', ')}.`),
        writes ? ' Undoing writes the old values (-) again in place of the present ones (+).'
            : ' The old values have a minus sign, and the present ones a plus sign.',
        query.left && steps.some(({obstacle}) => obstacle === 'it has a later change') && ' To undo later changes as well, press Compare.',
        writes && emptiesPrefix(made) &&
            el('p', {class: 'warn'}, 'None of these keys existed then, so undoing deletes them. Choose those that should go.'),
        ...writes ? drawLeftAlone(steps) : []];
}

/** @param {string} prefix */
const undoTitle = prefix => coversSome(may.write, prefix) ? 'Compare and undo' : 'Compare';

onSubmit('with-leases', () => go('undo', {...here.query, to: planMoment.to, ttl: utf8($('undo-ttl').value)}));
$('undo-ttl').oninput = () => $('undo-ttl').setCustomValidity(ttlFlaw($('undo-ttl').value));

onSubmit('compare',
    () => go('undo', {[$('undo-scope').value]: unescaped($('undo-keys').value), to: utf8($('undo-to').value.trim())}));

views.undo = {
    tab: 'keys',
    title: () => undoTitle(here.query.key || here.query.prefix || ''),
    allowed: () => may.read.length > 0,
    enter() {
        const {key, prefix = '', to} = here.query;
        dropPlan();
        show('undo-title', crumbs(key || prefix), el('span', {class: 'dim'}, ' › '), undoTitle(key || prefix));
        $('undo-scope').value = key ? 'key' : 'prefix';
        $('undo-keys').value = escaped(key || prefix);
        $('undo-to').value = escaped(to || '');
        $('with-leases').hidden = true;
        [...undoing || undoneUnseen ? [] : ['undone'], 'moment'].forEach(retract);
        undoneUnseen = false;
        if (to) {
            scrollTo(0, 0); // The link of a past change may be far below the result.
            report('planned', compare);
        }
        listPast();
    },
    tick: () => pastSubjectNow() !== pastSubject && listPast(),
    shortcuts: [...ROW_SHORTCUTS, ['/', 'choose the moment', () => $('undo-to').select()]],
};
