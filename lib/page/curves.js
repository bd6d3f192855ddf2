/* Charts of the cluster's throughput and latency with one point a second, and the timeline of leaders. */

/** @param {Waits} waits */
const answers = waits => waits.reduce((sum, [, count]) => sum + count, 0);

/** Returns the quantile in milliseconds, or NaN if there were no requests.
 * @param {Waits} waits @param {number} share */
function quantile(waits, share) {
    let left = answers(waits) * share;
    const bucket = waits.sort((a, b) => a[0] - b[0]).find(([, count]) => (left -= count) <= 0);
    return bucket ? bucket[0] / 1000 : NaN;
}

/** @type {{title: string, series: [string, (load: Load) => number][]}[]} */
const CHARTS = [
    {title: 'Throughput, per second', series: [['entries committed', l => l.commits * 1000 / l.ms],
        ['reads', l => answers(l.reads) * 1000 / l.ms]]},
    {title: 'Write latency, in ms', series: [['median', l => quantile(l.writes, 0.5)],
        ['99th percentile', l => quantile(l.writes, 0.99)]]},
    {title: 'Read latency, in ms', series: [['median', l => quantile(l.reads, 0.5)],
        ['99th percentile', l => quantile(l.reads, 0.99)]]},
];

const PLOT = {left: 48, right: 385, top: 8, bottom: 108};

/** @typedef {{at: number, values: number[][]}} Point by chart and series */

/** @type {WeakMap<Frame, Point>} by the last frame of its second */
const points = new WeakMap();

/** @param {Frame[]} frames of one second @returns {Point} */
function pointOf(frames) {
    const loads = frames.flatMap(f => f.load || []);
    const sum = {commits: loads.reduce((n, l) => n + l.commits, 0), ms: loads.reduce((n, l) => n + l.ms, 0),
        reads: loads.flatMap(l => l.reads), writes: loads.flatMap(l => l.writes)};
    return {at: lastOf(frames).at, values: CHARTS.map(chart => chart.series.map(([, of]) => of(sum)))};
}

/** Returns a point for each completed second.
 * @param {Frame[]} frames */
function pointsOf(frames) {
    let first = 0;
    return frames.slice(0, -1).flatMap((frame, i) => {
        if (Math.floor(frame.at / 1000) === Math.floor(frames[i + 1].at / 1000))
            return [];
        const point = points.get(frame) || pointOf(frames.slice(first, i + 1));
        points.set(frame, point);
        first = i + 1;
        return [point];
    });
}

/** Returns round numbers for an axis from 0 to at least `most`.
 * @param {number} most */
function ticksTo(most) {
    const power = 10 ** Math.floor(Math.log10(most / 3));
    const step = power * ([1, 2, 5].find(n => n * power * 3 >= most) || 10);
    return Array.from({length: Math.ceil(most / step) + 1}, (_, i) => i * step);
}

/** @param {Recording} recorded @param {number} at */
function showCurves({frames, begin, end}, at) {
    const all = pointsOf(frames), {left, right, top, bottom} = PLOT;
    const current = lastOf(all.filter(p => p.at <= at)), minutes = Math.max(Math.ceil((end - begin) / 60000), 1);
    /** @param {number} time */
    const x = time => (right - (right - left) * (end - time) / (minutes * 60000)).toFixed(1);
    show('curves', CHARTS.map(({title, series}, c) => {
        const ticks = ticksTo(Math.max(0, ...all.flatMap(p => p.values[c]).filter(v => v > 0)) || 1);
        /** @param {number} value */
        const y = value => (bottom - (bottom - top) * value / lastOf(ticks)).toFixed(1);
        const lines = series.map((_, s) => all.map((p, i) => {
            const joined = i > 0 && p.at - all[i - 1].at < GAP_MS && all[i - 1].values[c][s] >= 0;
            return p.values[c][s] >= 0 ? `${joined ? 'L' : 'M'}${x(p.at)} ${y(p.values[c][s])}${joined ? '' : 'h2'}` : '';
        }).join(''));
        return el('figure', {},
            el('figcaption', {}, el('b', {}, title), series.map(([name], s) => el('span', {class: `c${s}`},
                `${s ? '┅' : '━'} ${name} ${current && current.values[c][s] >= 0 ? rounded(current.values[c][s]) : '–'}`))),
            el('svg', {viewBox: '0 0 400 128', role: 'img', 'aria-label': title},
                ticks.flatMap(tick => [el('path', {d: `M${left} ${y(tick)}H${right}`}),
                    el('text', {x: left - 6, y: y(tick), dy: 4, 'text-anchor': 'end'}, rounded(tick))]),
                Array.from({length: minutes + 1}, (_, i) =>
                    el('text', {x: x(end - i * 60000), y: bottom + 16, 'text-anchor': 'middle'}, i ? `−${i} min` : 'now')),
                lines.map((d, s) => el('path', {class: `c${s}`, d})),
                at >= begin && at < end && el('path', {class: 'cursor', d: `M${x(at)} ${top}V${bottom}`})));
    }));
}

/** @param {Recording} recorded */
function showLane({frames, begin, end}) {
    /** @type {{from: number, to: number, leader: Member}[]} */
    const spans = [];
    frames.slice(1).forEach((next, i) => {
        const leader = leaderOf(frames[i].members), last = lastOf(spans);
        if (!leader || !next.load)
            return;
        if (last && last.to === frames[i].at && last.leader.view.term === leader.view.term)
            last.to = next.at;
        else
            spans.push({from: frames[i].at, to: next.at, leader});
    });
    const percent = 100 / (end - begin);
    show('lane', spans.map(({from, to, leader: {name, view}}) => el('span',
        {class: termColour(view.term), style: `left: ${(from - begin) * percent}%; width: ${(to - from) * percent}%`},
        `${name} leads term ${view.term}`)));
}
