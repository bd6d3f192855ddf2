/* The steps of an undo as a list, in which the user chooses the keys. A filter reaches those that the list has no room for. */

const STEPS_SHOWN = 100, STEPS_OPEN = 10;

const choice = {
    subject: '', // The keys and the moment for which the user has chosen. The choice stays when leases are included.
    steps: /** @type {Step[]} */ ([]),
    declined: /** @type {Set<string>} */ (new Set()),
};

/** Returns whether a prefix had no keys at the plan's moment, so that undoing would delete all that it has.
 * @param {Plan} made */
const emptiesPrefix = ({steps, compared}) => !here.query.key && steps.length === compared && steps.every(({then}) => !then);

const chosenSteps = () => choice.steps.filter(({key, obstacle}) => !obstacle && !choice.declined.has(key));

function filteredSteps() {
    const pattern = patternOf($('plan-filter').value);
    return choice.steps.filter(({key}) => pattern.test(escaped(key)));
}

/** @param {Step} step */
const stepVerb = ({then, now}) => !now ? 'deleted' : !then ? 'created' : 'changed';

/** @param {string} key @param {boolean} chosen */
const chooseKey = (key, chosen) => chosen ? choice.declined.delete(key) : choice.declined.add(key);

/** @param {string} key */
function drawCheckbox(key) {
    const box = /** @type {HTMLInputElement} */ (el('input', {type: 'checkbox', 'aria-label': `Undo ${escaped(key)}`}));
    box.checked = !choice.declined.has(key);
    box.onchange = () => {
        chooseKey(key, box.checked);
        showChosen();
    };
    return box;
}

/** Draws one step. Its difference is computed when it is first opened.
 * @param {Step} step @param {boolean} open */
function drawStep(step, open) {
    const {key, then, now, obstacle, ttl} = step;
    const details = el('details', open ? {open: ''} : {},
        el('summary', {class: 'pick'}, plan && !obstacle && drawCheckbox(key),
            el('span', {class: `tag ${stepVerb(step)}`}, stepVerb(step)),
            el('bdi', {class: 'bytes'}, escaped(key)),
            obstacle && el('span', {class: 'warn'}, ` left alone: ${obstacle}`),
            !obstacle && then && then.lease && changesLease(step) &&
                el('span', {class: 'dim'}, ttl ? ' gets a new lease' : ' gets its lease back')));
    details.addEventListener('toggle', () => details.append(previewDiff(then && bytesOf(then, 'value'), now && bytesOf(now, 'value')),
        link('History', 'history', {key})), {once: true});
    return details;
}

function showChosen() {
    const free = plan ? choice.steps.filter(({obstacle}) => !obstacle).length : 0, chosen = chosenSteps().length;
    $('choosing').hidden = free === 0 || choice.steps.length === 1;
    show('chosen', free > 0 && [chosen > 0 && button(`Undo ${counted(chosen, 'change')}`, 'undo', '', 'primary'),
        el('span', {class: 'dim'}, `You have chosen ${chosen.toLocaleString('en')} of ${counted(free, 'key')}.`)]);
}

/* Shows the steps that pass the filter. If not all steps fit, those that replace a present value come first. */
function showSteps() {
    const steps = filteredSteps();
    if (steps.length > STEPS_SHOWN)
        steps.sort((a, b) => Number(!a.now) - Number(!b.now));
    show('plan'); // The elements have listeners, so none is used again.
    show('plan', steps.slice(0, STEPS_SHOWN).map(step => drawStep(step, steps.length <= STEPS_OPEN)),
        steps.length > STEPS_SHOWN && el('p', {class: 'dim'}, `These are the first ${STEPS_SHOWN} of ${counted(steps.length, 'key')}; ${
            plan ? 'the filter finds the others' : 'raftkv-ctl diff lists all'}.`));
    showChosen();
}

/** Shows the steps of a new plan. All keys are chosen at first, unless that would delete them all.
 * @param {Plan} made */
function beginChoice(made) {
    const subject = JSON.stringify([here.query.key, here.query.prefix, made.versions]);
    if (subject !== choice.subject)
        choice.declined = new Set();
    if (emptiesPrefix(made))
        choice.declined = new Set(made.steps.map(({key}) => key));
    Object.assign(choice, {subject, steps: made.steps});
    showSteps();
}

function dropPlan() {
    plan = undefined;
    choice.steps = [];
    $('plan-filter').value = '';
    retract('planned');
    showSteps();
}

$('plan-filter').oninput = showSteps;

actions.choose = all => {
    filteredSteps().forEach(({key}) => chooseKey(key, Boolean(all)));
    showSteps();
};
