/* The view of the cluster, which shows one moment of the recording. */

const LIVE = Infinity;
const POLL_MS = 250, READING_MS = 4000; // At normal speed, a replay pauses this long at each line of the story.
const STORY_LINES = 150;

let recording = new Recording();
let cursor = LIVE;
let replay = 0; // The timer of a running replay.
let unanswered = false;
let storyEnd = 0; // The scroll position when the story was last scrolled to its end, so that it keeps following if it is resized.

const membersNow = () => lastOf(recording.frames).members;
const selfNow = () => membersNow().filter(m => m.id === recording.self)[0];
const story = () => storyLines(recording.happenings, $('detail').checked);
const stops = () => story().map(line => line.happening.at);

/** @param {number} at */
function timeOfDay(at, exact = false) {
    const date = new Date(at + recording.wallOffset), time = date.toTimeString().slice(0, 8);
    if (date.toDateString() !== new Date().toDateString())
        return `${date.toDateString().slice(4, 10)} ${time}`;
    return exact ? `${time}.${String(date.getMilliseconds()).padStart(3, '0')}` : time;
}

/** @param {Telling} telling */
const sentence = ({what, why}) => [el('b', {}, what), ' ', el('span', {class: 'dim'}, why)];

/** @param {boolean} moved true if the cursor has moved, so that the list scrolls to it */
function showStory(moved) {
    const list = $('story'), atEnd = list.scrollTop >= Math.min(storyEnd, list.scrollHeight - list.clientHeight) - 40;
    const all = story(), past = all.filter(line => line.happening.at <= cursor).length;
    const lines = all.slice(Math.max(past - STORY_LINES, 0), past + STORY_LINES);
    // The Step buttons reach every line, so the lines are not tab stops.
    show('story', lines.map(({happening: h, times}) => el('li', {class: h.at > cursor ? 'future' : ''},
        el('button', {'data-do': 'seek', 'data-with': h.at, tabindex: -1, 'aria-current': String(h.at === cursor)},
            el('time', {}, timeOfDay(h.at, true)), el('span', {}, sentence(h), times > 1 && ` (${times} times)`)))));
    const next = list.querySelector('.future');
    storyEnd = Infinity;
    if (moved && next instanceof HTMLElement) {
        list.scrollTop = next.offsetTop - list.clientHeight * 0.6;
    } else if (moved || (cursor === LIVE && atEnd)) {
        list.scrollTop = list.scrollHeight;
        storyEnd = list.scrollTop;
    }
}

/** @param {Member[]} members @param {number} at */
function showHeadline(members, at) {
    const self = selfNow();
    const [style, text] = unanswered && cursor === LIVE
        ? ['bad', `${self.name}, which serves this page, has not answered since ${timeOfDay(recording.end)}.${
            here.view === 'cluster' ? ' Everything below shows that moment.' : ''}`]
        : recording.covers(at) ? headline(members, self, cursor === LIVE ? lastHealth : undefined)
            : ['warn', `The page has no recording of that time. Members and logs are shown as of ${timeOfDay(recording.frames[recording.frameIndex(at)].at)}.`];
    show('headline', el('span', {class: style}, text), cursor === LIVE && !unanswered && slowMembers(),
        unanswered && offerOthers(self.name));
    show('where', `${recording.cluster ? `cluster ${recording.cluster.slice(0, 8)}, ` : ''}seen from ${self.name}`);
    showTitle(style !== 'good' && cursor === LIVE);
}

/** @param {number} at @param {Happening | undefined} happening */
function showTime(at, happening) {
    const slider = $('time');
    slider.min = String(-Math.ceil((recording.end - recording.begin) / POLL_MS) * POLL_MS);
    slider.max = '0';
    slider.value = String(at - recording.end);
    slider.setAttribute('aria-valuetext', cursor === LIVE ? 'live' : timeOfDay(at));
    show('clock', timeOfDay(at));
    show('play', cursor === LIVE || replay ? 'Pause' : 'Play');
    show('caption', happening ? sentence(happening) : 'This is the past. Step moves to the next event.');
    $('caption').hidden = cursor === LIVE;
    $('live').setAttribute('aria-pressed', String(cursor === LIVE));
    document.body.classList.toggle('past', cursor !== LIVE || unanswered);
}

function render(moved = false) {
    if (recording.frames.length === 0) {
        show('headline', unanswered ? 'This node does not answer.' : 'Asking the members …');
        return;
    }
    const at = cursor === LIVE ? recording.end : cursor, {load} = recording.frames[recording.frameIndex(at)];
    const members = recording.membersAt(at), happening = recording.happenings.find(h => h.at === cursor);
    showHeadline(members, at);
    if (here.view !== 'cluster')
        return;
    showTime(at, happening);
    showLane(recording);
    showRing(members, at, recording.covers(at) ? happening : undefined, Boolean(load && load.commits));
    showMembers(members, at);
    showExperiments();
    showStory(moved);
    showLogs(members);
    showCurves(recording, at);
}

/* ---- moving in time ---- */

/** @param {number} at @param {number} [restMs] continues playing after this pause, at normal speed */
function goTo(at, restMs) {
    if (recording.frames.length === 0)
        return;
    clearTimeout(replay);
    cursor = at;
    replay = restMs && at !== LIVE ? setTimeout(playOn, restMs / Number($('speed').value)) : 0;
    render(true);
}

const nextStop = () => stops().find(at => at > cursor) || LIVE;

/* Between events, normal speed is twice real time, so that a replay catches up with the present. */
function playOn() {
    const frame = recording.frames.find(f => f.at > cursor), next = frame ? frame.at : LIVE;
    if (nextStop() <= next)
        goTo(nextStop(), READING_MS);
    else
        goTo(next, POLL_MS / 2);
}

actions.live = () => goTo(LIVE);
actions.seek = at => goTo(Number(at));
actions.replay = at => goTo(Number(at), READING_MS);
actions.forth = () => goTo(nextStop());
actions.back = () => recording.frames.length > 0 &&
    goTo(lastOf(stops().filter(at => at < cursor)) || Math.min(cursor, recording.begin));
actions.play = () => cursor === LIVE || replay ? recording.frames.length > 0 && goTo(Math.min(cursor, recording.end)) : playOn();

$('time').oninput = () =>
    goTo($('time').value === '0' ? LIVE : Math.max(recording.end + Number($('time').value), recording.begin));
$('detail').onchange = () => render(true);

$('speed').onchange = () => replay && goTo(cursor, stops().includes(cursor) ? READING_MS : POLL_MS / 2);

/** @param {number} steps */
function changeSpeed(steps) {
    const speed = /** @type {HTMLSelectElement} */ (document.getElementById('speed'));
    speed.selectedIndex = Math.min(Math.max(speed.selectedIndex + steps, 0), speed.length - 1);
    speed.dispatchEvent(new Event('change'));
}

/** @type {Shortcut[]} */
const REPLAY_SHORTCUTS = [
    ['arrowleft', 'step back', () => actions.back('')],
    ['arrowright', 'step forward', () => actions.forth('')],
    ['p', 'play or pause', () => actions.play('')],
    ['l', 'return to the present', () => actions.live('')],
    ['r', 'replay the last fault', () => lastFault() && actions.replay(String(lastFault().at))],
    ['-', 'slower', () => changeSpeed(-1)],
    ['+', 'faster', () => changeSpeed(1)],
    ['=', '', () => changeSpeed(1)],
];

views.cluster = {
    tab: 'cluster',
    title: () => 'Cluster',
    allowed: () => may.monitor,
    enter: () => may.admin && render(true),
    tick: tickOverview,
    leave: () => goTo(LIVE),
    get shortcuts() {
        return may.admin ? REPLAY_SHORTCUTS : [];
    },
};
