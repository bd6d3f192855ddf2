/*
 * The view that compares keys with their past, and undoes the difference by the rules of raftkv-ctl revert. The plan
 * comes from two scans. Each write is conditional on the version that the plan saw, so no later change is overwritten.
 *
 * The link that undoes one particular change has further parameters. `left` is the version at which that change left
 * its keys, or "absent", and protects what others have written since. `parts` has a version for each shard's part of the
 * prefix. It takes the place of `to`, because no two clocks agree well enough to name the moment before a write.
 */

const PLAN_STEPS = 5000, PLAN_KEYS = 200000, PLAN_CHARACTERS = 64 << 20; // The page gives up above any of these.
const STEPS_SHOWN = 100, STEPS_OPEN = 10;
const TXN_OPERATIONS = 1024, TXN_CHARACTERS = 3 << 19; // A transaction may have 2 MiB.

/**
 * @typedef {{key: string, then?: Item, now?: Item, obstacle: string}} Step a key that differs
 * @typedef {{steps: Step[], compared: number, complete: boolean, index: number}} Plan `index` is the version of the past
 * @typedef {{written: number, transactions: number, skipped: string[]}} Undone
 */

let plan = /** @type {Plan | undefined} */ (undefined);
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

/** Returns why a key must be left alone, if it must. A lock or a key whose lease has ended is never revived, and a
 * key that a client holds now is never taken from it.
 * @param {string} key @param {Item | undefined} then @param {Item | undefined} now @param {string} [left] */
function obstacleOf(key, then, now, left) {
    const leased = (then && then.lease) || (now && now.lease);
    if (leased && !(then && now && then.created === now.created && then.lease === now.lease))
        return now && now.lease ? 'it has a lease' : 'it had a lease';
    if (left && left !== (now ? String(now.version) : 'absent'))
        return 'it has a later change';
    return covers(may.write, key) ? '' : 'you may not write it';
}

/** @param {Item} a @param {Item} b */
const sameContents = (a, b) => a.value === b.value && a.value_base64 === b.value_base64 && a.lease === b.lease;

/** @param {string[]} queries @param {string} at */
const asOf = (queries, at) => queries.map(query => `${query}&at=${inQuery(at)}`);

/** Returns the scans that read each shard's part of a prefix at a version of its own.
 * @param {string} prefix @param {string[]} versions */
function partsAsOf(prefix, versions) {
    const parts = partsOf(prefix);
    if (parts.length !== versions.length)
        throw new Error('The shards have changed since. Press Compare to go by the time instead.');
    return parts.flatMap((part, i) =>
        asOf(readableQueries(prefix, '', may.read.flatMap(range => overlap(range, part))), versions[i]));
}

/** Returns a reader of a scan, whose `head` is the next row, or undefined at the end. It overrides the node's read mode,
 * because a node that is behind would overlook the very change that is to be undone.
 * @param {string[]} queries @param {string} [only] the one key that is wanted */
function scanReader(queries, only) {
    const pages = scanPages(queries, `limit=${only ? 1 : 10000}&consistency=linearizable`);
    const reader = {
        rows: /** @type {Row[]} */ ([]), // The next one is the last.
        index: 0,
        async head() {
            while (reader.rows.length === 0) {
                const {done, value: page} = await pages.next();
                if (done)
                    return undefined;
                Object.assign(reader, {index: reader.index || page.index, rows: page.items.map(rowOf).reverse()});
            }
            return only && lastOf(reader.rows).key !== only ? undefined : lastOf(reader.rows);
        },
    };
    return reader;
}

/** @param {Query} query @param {() => boolean} wanted @returns {Promise<Plan>} */
async function makePlan({key: only, prefix = '', to = '', left, parts}, wanted) {
    const queries = only ? [keyQuery(only)] : readableQueries(prefix);
    const past = scanReader(parts ? partsAsOf(prefix, parts.split(',')) : asOf(queries, to), only);
    const present = scanReader(asOf(queries, 'now'), only), steps = [];
    let compared = 0, characters = 0;
    if (queries.length === 0)
        throw new Error('Your roles allow reading no key here.');
    for (; wanted() && steps.length <= PLAN_STEPS && compared <= PLAN_KEYS && characters <= PLAN_CHARACTERS; compared++) {
        const heads = [await past.head(), await present.head()];
        const [key] = heads.flatMap(row => row ? row.key : []).sort();
        if (key === undefined)
            return {steps, compared, complete: true, index: past.index};
        const [then, now] = [past, present].map(({rows}, i) => (heads[i] || {}).key === key ? (rows.pop() || {}).item : undefined);
        for (const item of [then, now])
            characters += item ? key.length + (item.value || item.value_base64 || '').length : 0;
        if (!then || !now || !sameContents(then, now))
            steps.push({key, then, now, obstacle: obstacleOf(key, then, now, left)});
    }
    return {steps, compared, complete: false, index: past.index};
}

/* ---- writing ---- */

/** @param {Step} step */
const conditionOf = ({key, now}) => ({...asField('key', key), ...now ? {version: String(now.version)} : {absent: true}});

/** @param {Step} step */
const operationOf = ({key, then}) => then
    ? {op: 'put', ...asField('key', key), ...asField('value', bytesOf(then, 'value')), lease: then.lease}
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

/** A value may be larger than a transaction, but a single key needs none.
 * @param {Step[]} steps */
function sendSteps(steps) {
    const [{key, then, now}] = steps;
    if (steps.length > 1 || !then || then.lease)
        return call('POST', 'txn', {if: steps.map(conditionOf), then: steps.map(operationOf)});
    return call('PUT', `debug/kv?key=${inQuery(key)}`, asArray(bytesOf(then, 'value')), unchangedSince(now ? now.version : 0));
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

/** @param {Step[]} steps @returns {Promise<Child[]>} */
async function carryOut(steps) {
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
    return [el('p', {class: failure ? '' : skipped.length > 0 ? 'warn' : 'good'}, `Reverted ${counted(written, 'key')}`,
        transactions > 1 ? ` in ${transactions} transactions, so not atomically.`
            : written > 0 && !failure ? ' in one atomic write.' : '.'),
    failure && el('p', {class: 'bad'}, failure),
    skipped.length > 0 && el('p', {}, `Skipped ${counted(skipped.length, 'key')} that changed after the comparison: `,
        skipped.slice(0, STEPS_SHOWN).flatMap((key, i) => [i > 0 && ', ', link(literal(key), 'history', {key})]),
        skipped.length > STEPS_SHOWN && ' and more')];
}

actions.undo = () => {
    const steps = plan ? plan.steps.filter(({obstacle}) => !obstacle) : [];
    if (undoing || steps.length === 0 || !confirm(`Revert ${counted(steps.length, 'key')} ${inCluster()}?`))
        return;
    plan = undefined;
    undoing = true;
    ['planned', 'plan', 'swept'].forEach(retract);
    $('main').focus({preventScroll: true});
    report('undone', () => carryOut(steps).finally(() => {
        undoing = false;
        undoneUnseen = here.view !== 'undo';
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

/** @param {string} prefix @param {string} to @param {number} index @param {number} askedAt @returns {Child[]} */
function revertCommand(prefix, to, index, askedAt) {
    const [, amount, unit = ''] = /^(\d+)(s|m|h)$/.exec(to) || [], unitMs = {s: 1000, m: 60000, h: 3600000}[unit];
    const moment = momentOf(prefix, String(index), unitMs ? askedAt - Number(amount) * unitMs : askedAt);
    if (prefix.includes('\0'))
        return [' Choose a longer prefix.'];
    return [' Choose a longer prefix, or run this command, which has no such limit:', el('pre', {class: 'command'},
        'raftkv-ctl revert ', prefix ? `--prefix ${shellWord(prefix)}` : '--all',
        ` --to ${shellWord(unitMs || !spansShards(prefix) ? moment : to)}`)];
}

/** @param {Step} step */
const stepVerb = ({then, now}) => !now ? 'deleted' : !then ? 'created' : 'changed';

/** @param {Step} step @param {boolean} open */
const drawStep = (step, open) => el('details', open ? {open: ''} : {},
    el('summary', {class: 'pick'}, el('span', {class: `tag ${stepVerb(step)}`}, stepVerb(step)),
        el('bdi', {class: 'bytes'}, escaped(step.key, KEY_SHOWN)),
        step.obstacle && el('span', {class: 'warn'}, ` left alone: ${step.obstacle}`)),
    drawDiff(step.then && bytesOf(step.then, 'value'), step.now && bytesOf(step.now, 'value')),
    link('History', 'history', {key: step.key}));

/** @returns {Promise<Child | Child[]>} */
async function compare() {
    const {query} = here, {prefix = '', to = ''} = query, stillHere = whileHere(), askedAt = Date.now();
    /** @type {Plan} */
    let made;
    try {
        made = await makePlan(query, stillHere);
    } catch (error) {
        const oldest = error instanceof Failure && error.details.oldest;
        if (!oldest)
            throw error;
        return [el('span', {class: 'bad'}, 'The history does not reach back that far. '),
            spansShards(query.key || prefix) ? 'Choose a later moment.'
                : link(`Compare with version ${oldest}, the oldest`, 'undo', {...query, to: String(oldest)})];
    }
    if (!stillHere())
        return '';
    const {steps, compared, complete, index} = made, free = steps.filter(({obstacle}) => !obstacle).length;
    const counts = ['deleted', 'changed', 'created']
        .map(verb => `${steps.filter(step => stepVerb(step) === verb).length.toLocaleString('en')} ${verb}`);
    plan = complete ? made : undefined;
    // If not all steps fit, those that replace a present value come first.
    const shown = steps.length > STEPS_SHOWN ? [...steps].sort((a, b) => Number(!a.now) - Number(!b.now)) : steps;
    show('plan', shown.slice(0, STEPS_SHOWN).map(step => drawStep(step, steps.length <= STEPS_OPEN)),
        steps.length > STEPS_SHOWN && el('p', {class: 'dim'}, `These are the first ${STEPS_SHOWN}; raftkv-ctl diff lists all.`));
    if (!complete)
        return [el('span', {class: 'warn'},
            `This is too much for the console, which stopped after ${counted(compared, 'key')}: ${counts.join(', ')}.`),
            ...revertCommand(prefix, to, index, askedAt),
            query.left && 'The command also reverts later changes, so try it with --dry-run first.'];
    if (steps.length === 0)
        return `Nothing differs among ${counted(compared, 'key')}.`;
    return el('div', {class: 'title'}, el('span', {}, el('b', {}, `Since then: ${counts.join(', ')}.`),
        ' Undoing writes the old values (-) again in place of the present ones (+).',
        free < steps.length && ` It leaves ${counted(steps.length - free, 'key')} alone.`,
        free < steps.length && query.left && ' To undo later changes as well, press Compare.'),
    free > 0 && button(`Undo ${counted(free, 'change')}`, 'undo', '', 'primary'));
}

onSubmit('compare',
    () => go('undo', {[$('undo-scope').value]: unescaped($('undo-keys').value), to: utf8($('undo-to').value.trim())}));

views.undo = {
    tab: 'keys',
    title: () => 'Compare and undo',
    allowed: () => upgraded() && may.read.length > 0,
    enter() {
        const {key, prefix = '', to} = here.query;
        plan = undefined;
        show('undo-title', crumbs(key || prefix), el('span', {class: 'dim'}, ' › '), 'Compare and undo');
        $('undo-scope').value = key ? 'key' : 'prefix';
        $('undo-keys').value = escaped(key || prefix);
        $('undo-to').value = escaped(to || '10m');
        ['planned', 'plan', ...undoing || undoneUnseen ? [] : ['undone']].forEach(retract);
        undoneUnseen = false;
        if (to)
            report('planned', compare);
    },
    shortcuts: [...ROW_SHORTCUTS, ['/', 'choose the moment', () => $('undo-to').select()]],
};
