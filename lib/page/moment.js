/*
 * The ways in which people type a moment. They include every form in which the console shows a time, and every form of
 * lib/base/moment.c. Both files are tested against tests/unit/base_moment.tsv.
 */

const CLOCK_SLACK_MS = 60000; // A time of day that is this far ahead is still today's, because clocks differ.
const DAY_MS = 86400000, LAST_MS = Date.UTC(10000, 0) - 1;
const MONTHS = ['jan', 'feb', 'mar', 'apr', 'may', 'jun', 'jul', 'aug', 'sep', 'oct', 'nov', 'dec'];
const ZONE_LOCALES = ['en-US', 'en-GB', 'en-IE', 'en-CA', 'en-AU', 'en-IN', 'en-ZA', 'id'];

/** The abbreviations that are not the initials of a zone's name.
 * @type {Record<string, string>} */
const ZONE_NAMES = {'Moscow Standard Time': 'MSK', 'Pakistan Standard Time': 'PKT', 'Hong Kong Standard Time': 'HKT'};

/** The units of lib/base/duration.c, in nanoseconds.
 * @type {[RegExp, number][]} */
const UNITS = [[/^ns$/, 1], [/^[u\u00b5\u03bc]s$/, 1e3], [/^ms$/, 1e6], [/^(s|secs?|seconds?)$/, 1e9], [/^(m|mins?|minutes?)$/, 6e10],
    [/^(h|hrs?|hours?)$/, 36e11], [/^(d|days?)$/, 864e11], [/^(w|weeks?)$/, 6048e11]];

/** Returns the milliseconds of a duration such as 1h30m or 10 min, rounded up, or NaN.
 * @param {string} typed */
function durationOf(typed) {
    const text = typed.trim();
    let ns = 0n;
    const rest = text.replace(/(?=\.?\d)(\d*)(?:\.(\d*))? *([^\d. ]+) */gy, (term, whole, fraction = '', name) => {
        const unit = UNITS.find(([names]) => names.test(name));
        ns += unit ? BigInt(whole + fraction) * BigInt(unit[1]) / 10n ** BigInt(fraction.length) : 0n;
        return unit ? '' : term;
    });
    return text === '0' || (text && !rest) ? Number((ns + 999999n) / 1000000n) : NaN;
}

/** Returns the milliseconds since 1970 of a date and a time of day, or NaN if there is no such time.
 * @param {number[]} fields from the year to the millisecond; January is 0
 * @param {number | undefined} offsetMs of its zone, unless that is the browser's */
function civilTime([year, month, day, hour, minute, second, ms], offsetMs) {
    const utc = new Date(Date.UTC(year, month, day, hour, minute));
    if (year < 100 || utc.getUTCMonth() !== month || utc.getUTCDate() !== day || minute > 59 || second > 60)
        return NaN;
    return (offsetMs === undefined ? new Date(year, month, day, hour, minute).getTime() : utc.getTime() - offsetMs) + 1000 * second + ms;
}

/** @param {number} ms since 1970 */
const localOffsetMs = ms => -60000 * new Date(ms).getTimezoneOffset();

/** Returns a time of the browser's zone, or NaN if a change of the zone's offset repeats or skips what the clock was to show.
 * @param {number} ms since 1970 @param {number[]} clock the hour, minute, second and millisecond that were typed */
function ifUnique(ms, [hour, minute, second]) {
    const shown = ms + localOffsetMs(ms);
    const twins = [-DAY_MS, DAY_MS].map(step => shown - localOffsetMs(ms + step)).filter(at => at !== ms && at + localOffsetMs(at) === shown);
    const date = new Date(shown - 1000 * second);
    return twins.length === 0 && date.getUTCHours() === hour && date.getUTCMinutes() === minute ? ms : NaN;
}

/** Returns the abbreviations that the browser's zone has at a time, in lower case. A browser knows each only for the countries that
 * use it, and for other zones the initials of the full name serve.
 * @param {number} ms since 1970 */
function localZoneNames(ms) {
    /** @param {string} locale @param {'short' | 'long'} timeZoneName */
    const nameIn = (locale, timeZoneName) => new Intl.DateTimeFormat(locale, {timeZoneName}).formatToParts(ms)
        .filter(({type}) => type === 'timeZoneName').map(({value}) => value).join();
    const known = ZONE_LOCALES.map(locale => nameIn(locale, 'short')).filter(name => /^[a-z]+$/i.test(name)), long = nameIn('en', 'long');
    return (known.length > 0 ? known : [ZONE_NAMES[long] || long.replace(/[^A-Z]/g, '')]).map(name => name.toLowerCase());
}

/** Returns the year, month and day that lie some days after the present ones in a zone.
 * @param {number} now @param {number} days @param {number} offsetMs */
function dayNear(now, days, offsetMs = localOffsetMs(now)) {
    const date = new Date(now + offsetMs + days * DAY_MS);
    return [date.getUTCFullYear(), date.getUTCMonth(), date.getUTCDate()];
}

/** Rewrites a time such as 3pm or 03:10:00 am.
 * @param {string} text */
const in24Hours = text => text.replace(/(?<=^| )(0?[1-9]|1[0-2])((?::\d\d){0,2}) ?([ap])m(?= |$)/,
    (_, hour, rest, half) => `${hour % 12 + (half === 'p' ? 12 : 0)}${rest || ':00'}`);

/** Finds the parts of a time, or returns nothing if the text has anything else.
 * @param {string} text */
function timeParts(text) {
    let rest = in24Hours(text.toLowerCase()).replace(/^(mon|tue|wed|thu|fri|sat|sun),? +| \(.*\)$/g, '');
    /** @param {RegExp} pattern @returns {(string | undefined)[]} */
    const take = pattern => {
        const found = pattern.exec(rest) || [];
        rest = rest.replace(pattern, ' ');
        return found;
    };
    const [, ...numeric] = take(/^(\d{4})-(\d\d)-(\d\d)/), [word] = take(/^(today|yesterday)/);
    const [named = ''] = take(new RegExp(`^(?:(?:${MONTHS.join('|')}) +\\d\\d?|\\d\\d? (?:${MONTHS.join('|')}))\\b`));
    const [clock, hour = 0, minute = 0, second = 0, fraction = ''] = take(/\bt?(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?/);
    const [zone, sign, hours = 0, minutes = 0] = take(/(?:utc|gmt)?([+-])([01]\d|2[0-3])(?::?([0-5]\d))?|\b(?:z|utc|gmt)\b/);
    const [year] = named ? take(/\b\d{4}\b/) : [], [zoneName] = year && clock && !zone ? take(/\b[a-z]+\b/) : [];
    if (rest.trim() || !(clock || named || numeric.length > 0))
        return undefined;
    const monthAndDay = named ? [MONTHS.findIndex(name => named.includes(name)), Number(named.replace(/\D/g, ''))] : [];
    return {word, zoneName,
        date: numeric.length > 0 ? numeric.map((n, i) => Number(n) - Number(i === 1)) : [...year ? [Number(year)] : [], ...monthAndDay],
        clock: [hour, minute, second, fraction.padEnd(3, '0').slice(0, 3)].map(Number),
        offsetMs: zone === undefined ? undefined : (sign === '-' ? -60000 : 60000) * (60 * Number(hours) + Number(minutes))};
}

/** Returns the milliseconds since 1970 of a time, or NaN. Without a day or a year, it is the latest such time that has passed.
 * @param {string} text @param {number} now */
function timeOf(text, now) {
    const parts = timeParts(text);
    if (!parts)
        return /^@\d+(\.\d*)?$/.test(text) ? Math.round(1000 * Number(text.slice(1))) : NaN;
    const {date, word, clock, offsetMs, zoneName} = parts;
    /** @param {number[]} day */
    const on = (day, offset = offsetMs) => civilTime([...day, ...clock], offset);
    if (zoneName) { // An hour occurs twice when summer time ends, and only the name tells which is meant.
        return [-DAY_MS, DAY_MS].map(step => on(date, localOffsetMs(on(date) + step)))
            .find(ms => ms >= 0 && localZoneNames(ms).includes(zoneName)) || NaN;
    }
    /** @param {number} ms */
    const checked = ms => offsetMs === undefined ? ifUnique(ms, clock) : ms;
    if (date.length === 3)
        return checked(on(date));
    if (word)
        return checked(on(dayNear(now, word === 'today' ? 0 : -1, offsetMs)));
    return checked([1, 0, -1, -2].map(step => on(date.length > 0 ? [new Date(now).getFullYear() + step, ...date] : dayNear(now, step, offsetMs)))
        .find(ms => ms <= now + CLOCK_SLACK_MS) || NaN);
}

/** Returns a moment as a node's parameter `at`, and its time by the browser's clock unless it is a version.
 * @param {string} typed @param {number} now @returns {{at: string, ms?: number}} */
function parseMoment(typed, now) {
    const text = typed.trim(), ago = /^now$/i.test(text) ? 0 : durationOf(text.toLowerCase().replace(/^-| ago$/g, '')), ms = timeOf(text, now);
    if (/^\d+$/.test(text))
        return {at: text};
    if (Number.isSafeInteger(ago) && !/[^a-zA-Z]M(?![a-zA-Z])/.test(text)) // M could mean months.
        return {at: `${ago}ms`, ms: now - ago};
    if (ms >= 0 && ms <= LAST_MS)
        return {at: new Date(ms).toISOString(), ms};
    throw new Error(`"${escaped(text, 60)}" is not a moment. Give a version, a time ago such as 1h30m, or a time such as 15:00. ` +
        'A time at a change of summer time needs an offset, such as +02:00.');
}

/** Shows a time exactly, in the browser's zone.
 * @param {number} ms since 1970 */
function exactTime(ms) {
    const offset = -new Date(ms).getTimezoneOffset(), zone = new Date(Math.abs(offset) * 60000).toISOString().slice(11, 16);
    return `${new Date(ms + offset * 60000).toISOString().slice(0, 23).replace('T', ' ')} ${offset < 0 ? '-' : '+'}${zone}`;
}
