/* The ways in which people type a moment, which include every form in which the console shows a time. */

const CLOCK_SLACK_MS = 60000; // A time of day that is this far ahead is still today's, because clocks differ.
const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];

/** @type {[RegExp, number][]} */
const UNITS = [[/^ms$/, 1], [/^(s|secs?|seconds?)$/, 1000], [/^(m|mins?|minutes?)$/, 60000], [/^(h|hrs?|hours?)$/, 3600000],
    [/^(d|days?)$/, 86400000], [/^(w|weeks?)$/, 604800000]];

/** Returns the milliseconds of a duration such as 1h30m or 10 min, or NaN.
 * @param {string} text */
function durationOf(text) {
    let ms = 0;
    const rest = text.toLowerCase().replace(/(\d+(?:\.\d+)?) *([a-z]+)/g, (_, amount, unit) => {
        ms += Number(amount) * (UNITS.find(([name]) => name.test(unit)) || [unit, NaN])[1];
        return '';
    });
    return text.trim() && !rest.trim() ? Math.round(ms) : NaN;
}

/** Returns the milliseconds since 1970 of a date and a time of day, or NaN if there is no such time.
 * @param {number[]} fields from the year to the millisecond; January is 0
 * @param {number | undefined} offsetMs of its zone, unless that is the browser's */
function civilTime([year, month, day, hour, minute, second, ms], offsetMs) {
    const utc = new Date(Date.UTC(year, month, day, hour, minute, second, ms));
    if (utc.getUTCMonth() !== month || utc.getUTCDate() !== day || minute > 59 || second > 59)
        return NaN;
    return offsetMs === undefined ? new Date(year, month, day, hour, minute, second, ms).getTime() : utc.getTime() - offsetMs;
}

/** Returns the milliseconds since 1970 of a time, or NaN. Without a day or a year, it is the latest such time that has passed.
 * @param {string} text @param {number} now */
function timeOf(text, now) {
    let rest = text.toLowerCase().replace(/^(mon|tue|wed|thu|fri|sat|sun) | \(.*\)$/g, '');
    /** @param {RegExp} pattern @returns {(string | undefined)[]} */
    const take = pattern => {
        const found = pattern.exec(rest) || [];
        rest = rest.replace(pattern, ' ');
        return found;
    };
    const [, ...numeric] = take(/^(\d{4})-(\d\d)-(\d\d)t?/), [, name, day] = take(new RegExp(`^(${MONTHS.join('|')}) +(\\d\\d?)\\b`));
    const [clock, hour = 0, minute = 0, second = 0, fraction = ''] = take(/\b(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?/);
    const [zone, sign, hours = 0, minutes = 0] = take(/(?:utc|gmt)?([+-])([01]\d)(?::?([0-5]\d))?|\b(?:z|utc|gmt)\b/);
    const [year] = name ? take(/\b\d{4}\b/) : [];
    if (rest.trim() || !(clock || name || numeric.length > 0))
        return NaN;
    const offsetMs = zone === undefined ? undefined : (sign === '-' ? -60000 : 60000) * (60 * Number(hours) + Number(minutes));
    /** @param {number[]} date */
    const on = date => civilTime([...date, ...[hour, minute, second, fraction.padEnd(3, '0').slice(0, 3)].map(Number)], offsetMs);
    if (numeric.length > 0)
        return on(numeric.map((n, i) => Number(n) - Number(i === 1)));
    if (name && year)
        return on([Number(year), MONTHS.indexOf(name), Number(day)]);
    return [1, 0, -1, -2].map(step => {
        const near = new Date(now + step * 86400000);
        return on(name ? [new Date(now).getFullYear() + step, MONTHS.indexOf(name), Number(day)]
            : [near.getFullYear(), near.getMonth(), near.getDate()]);
    }).find(ms => ms <= now + CLOCK_SLACK_MS) || NaN;
}

/** Returns a moment as a node's parameter `at`, and its time by the browser's clock unless it is a version.
 * @param {string} typed @param {number} now @returns {{at: string, ms?: number}} */
function parseMoment(typed, now) {
    const text = typed.trim(), ago = /^now$/i.test(text) ? 0 : durationOf(text.replace(/ ago$/i, '')), ms = timeOf(text, now);
    if (/^\d+$/.test(text))
        return {at: text};
    if (ago >= 0)
        return {at: `${ago}ms`, ms: now - ago};
    if (ms >= 0)
        return {at: new Date(ms).toISOString(), ms};
    throw new Error(`"${escaped(text, 60)}" is not a moment. Give a version, a time ago such as 1h30m, or a time such as 15:00.`);
}

/** Shows a time exactly, in the browser's zone.
 * @param {number} ms since 1970 */
function exactTime(ms) {
    const offset = -new Date(ms).getTimezoneOffset(), zone = new Date(Math.abs(offset) * 60000).toISOString().slice(11, 16);
    return `${new Date(ms + offset * 60000).toISOString().slice(0, 23).replace('T', ' ')} ${offset < 0 ? '-' : '+'}${zone}`;
}
