#include "lib/base/moment.h"

#include <ctype.h>
#include <regex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "lib/base/check.h"

enum { TEXT_BYTES = 64, GROUPS = 20 };
#define DIGITS  "0123456789"
#define LETTERS "abcdefghijklmnopqrstuvwxyz"

/* ---- a time ago ---- */

/* Returns the milliseconds of the unit that these letters name, or 0. */
static double unit_ms(const char *letters, size_t len)
{
    static const struct {
        const char *names;
        double ms;
    } units[] = {{" ms ", 1},
                 {" s sec secs second seconds ", 1e3},
                 {" m min mins minute minutes ", 6e4},
                 {" h hr hrs hour hours ", 36e5},
                 {" d day days ", 864e5},
                 {" w week weeks ", 6048e5}};
    char word[TEXT_BYTES + 2];
    snprintf(word, sizeof(word), " %.*s ", (int)len, letters);
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++)
        if (strstr(units[i].names, word))
            return units[i].ms;
    return 0;
}

static bool parse_ago(const char *at, uint64_t *past)
{
    double ms = 0;
    at += *at == '-';
    do {
        size_t len = strspn(at, DIGITS);
        if (len == 0)
            return false;
        len += at[len] == '.' ? 1 + strspn(at + len + 1, DIGITS) : 0;
        const char *unit = at + len + strspn(at + len, " ");
        len = strspn(unit, LETTERS);
        if (unit_ms(unit, len) == 0)
            return false;
        ms += strtod(at, nullptr) * unit_ms(unit, len);
        at = unit + len + strspn(unit + len, " ");
    } while (*at && strcmp(at, "ago") != 0);
    if (ms > (double)HISTORY_POINT_NUMBER_MAX)
        return false;
    *past = HISTORY_POINT_AGO | (uint64_t)(ms + 0.5);
    return true;
}

/* ---- a time ---- */

static const char time_pattern[] = "^(([0-9]{4})-([0-9]{2})-([0-9]{2})|(today)|(yesterday))?[t ]?"
                                   "(([0-9]{1,2}):([0-9]{2})(:([0-9]{2})([.,]([0-9]+))?)?"
                                   " ?(z|utc|([+-])([0-9]{2})(:?([0-9]{2}))?)?)?$";
enum {
    YEAR = 2,
    MONTH,
    DAY,
    TODAY,
    YESTERDAY,
    CLOCK,
    HOUR,
    MINUTE,
    SECOND = 11,
    FRACTION = 13,
    ZONE,
    ZONE_SIGN,
    ZONE_HOURS,
    ZONE_MINUTES = 18,
};

struct match {
    const char *text;
    regmatch_t groups[GROUPS];
};

static bool match(struct match *m, const char *text, const char *expression)
{
    regex_t pattern;
    m->text = text;
    ASSERT(regcomp(&pattern, expression, REG_EXTENDED) == 0);
    const bool matches = regexec(&pattern, text, GROUPS, m->groups, 0) == 0;
    regfree(&pattern);
    return matches;
}

static bool has(const struct match *m, int group)
{
    return m->groups[group].rm_so >= 0;
}

/* Returns 0 for a group that is missing. */
static int number(const struct match *m, int group)
{
    int value = 0;
    for (regoff_t i = m->groups[group].rm_so; i < m->groups[group].rm_eo; i++)
        value = value * 10 + (m->text[i] - '0');
    return value;
}

static int fraction_ms(const struct match *m)
{
    int ms = 0, worth = 100;
    for (regoff_t i = m->groups[FRACTION].rm_so; i < m->groups[FRACTION].rm_eo; i++, worth /= 10)
        ms += (m->text[i] - '0') * worth;
    return ms;
}

static time_t zone_seconds(const struct match *m)
{
    const time_t seconds = ((time_t)number(m, ZONE_HOURS) * 60 + number(m, ZONE_MINUTES)) * 60;
    return has(m, ZONE_SIGN) && m->text[m->groups[ZONE_SIGN].rm_so] == '-' ? -seconds : seconds;
}

/* Returns the milliseconds since 1970 of the matched time of day on the date `t`. */
static int64_t time_on(const struct match *m, struct tm t)
{
    t.tm_hour = number(m, HOUR);
    t.tm_min = number(m, MINUTE);
    t.tm_sec = number(m, SECOND);
    t.tm_isdst = -1;
    const time_t seconds = has(m, ZONE) ? timegm(&t) - zone_seconds(m) : mktime(&t);
    return (int64_t)seconds * 1000 + fraction_ms(m);
}

/* Finds the date that is written, or else the present one in the zone of the time. */
static bool date_of(const struct match *m, time_t now, struct tm *date)
{
    if (!has(m, YEAR)) {
        const time_t there = now + zone_seconds(m);
        return has(m, ZONE) ? gmtime_r(&there, date) : localtime_r(&now, date);
    }
    *date = (struct tm){.tm_year = number(m, YEAR) - 1900,
                        .tm_mon = number(m, MONTH) - 1,
                        .tm_mday = number(m, DAY)};
    timegm(date); /* it moves a day that does not exist into another month */
    return date->tm_mon == number(m, MONTH) - 1 && date->tm_mday == number(m, DAY);
}

static bool parse_time(const char *text, uint64_t now_ms, uint64_t *past)
{
    struct match m;
    struct tm date;
    if (!match(&m, text, time_pattern) || !(has(&m, YEAR) || has(&m, CLOCK)) ||
        number(&m, HOUR) > 23 || number(&m, MINUTE) > 59 || number(&m, SECOND) > 60 ||
        number(&m, ZONE_HOURS) > 23 || number(&m, ZONE_MINUTES) > 59 ||
        !date_of(&m, (time_t)(now_ms / 1000), &date))
        return false;
    const bool undated = !has(&m, YEAR) && !has(&m, TODAY);
    date.tm_mday -= has(&m, YESTERDAY) || (undated && time_on(&m, date) > (int64_t)now_ms);
    const int64_t ms = time_on(&m, date);
    *past = HISTORY_POINT_TIME | (uint64_t)ms;
    return ms >= 0;
}

/* ---- other spellings of a time, which are rewritten into the form above ---- */

static const char *group_text(const struct match *m, int group, char out[TEXT_BYTES])
{
    const regmatch_t g = has(m, group) ? m->groups[group] : (regmatch_t){};
    snprintf(out, TEXT_BYTES, "%.*s", (int)(g.rm_eo - g.rm_so), m->text + g.rm_so);
    return out;
}

/* Returns the text itself unless it has a time such as 3pm or 03:10:00 am. */
static const char *to_24_hours(const char *text, char out[2 * TEXT_BYTES])
{
    enum { BEFORE = 1, HOURS, REST, HALF = 5, AFTER };
    char before[TEXT_BYTES], rest[TEXT_BYTES], after[TEXT_BYTES];
    struct match m;
    if (!match(&m, text, "^(.* )?(0?[1-9]|1[0-2])((:[0-9]{2}){0,2}) ?([ap])m( .*)?$"))
        return text;
    const int hour = number(&m, HOURS) % 12 + (text[m.groups[HALF].rm_so] == 'p' ? 12 : 0);
    const int len =
        snprintf(out, 2 * (size_t)TEXT_BYTES, "%s%02d%s%s", group_text(&m, BEFORE, before), hour,
                 *group_text(&m, REST, rest) ? rest : ":00", group_text(&m, AFTER, after));
    return len < TEXT_BYTES ? out : text;
}

/* The name of a zone is ambiguous, so only the two names of the local zone are known. `t` is the local time. */
static bool local_zone_offset(const char *name, struct tm t, char out[TEXT_BYTES])
{
    for (t.tm_isdst = 0; t.tm_isdst <= 1; t.tm_isdst++) {
        struct tm local = t;
        if (mktime(&local) != -1 && local.tm_hour == t.tm_hour &&
            strftime(out, TEXT_BYTES, "%Z", &local) > 0 && strcasecmp(out, name) == 0)
            return strftime(out, TEXT_BYTES, "%z", &local) > 0;
    }
    return false;
}

#define WEEKDAY_NAME "^(mon|tue|wed|thu|fri|sat|sun),? +"
#define DATE_CLOCK   "(([0-9]{2}):[0-9]{2}:[0-9]{2}) ([a-z]+|[+-][0-9]{2,4})"

/* The output of date(1) in the C and English locales, and with -R. The numbers are those of the groups. */
static const struct date_layout {
    const char *pattern;
    int year, month, day, clock; /* the hour and the zone follow the clock */
} date_layouts[] = {
    {WEEKDAY_NAME "([a-z]{3}) +([0-9]{1,2}) " DATE_CLOCK " ([0-9]{4})$", 7, 2, 3, 4},
    {WEEKDAY_NAME "([0-9]{1,2}) ([a-z]{3}) " DATE_CLOCK " ([0-9]{4})$", 7, 3, 2, 4},
    {WEEKDAY_NAME "([0-9]{1,2}) ([a-z]{3}) ([0-9]{4}) " DATE_CLOCK "$", 4, 3, 2, 5},
};

static bool rewrite_date(const struct match *m, const struct date_layout *l,
                         char out[3 * TEXT_BYTES])
{
    static const char months[] = "jan feb mar apr may jun jul aug sep oct nov dec";
    char word[TEXT_BYTES], zone[TEXT_BYTES];
    const char *month = strstr(months, group_text(m, l->month, word));
    if (!month)
        return false;
    const struct tm t = {.tm_year = number(m, l->year) - 1900,
                         .tm_mon = (int)(month - months) / 4,
                         .tm_mday = number(m, l->day),
                         .tm_hour = number(m, l->clock + 1)};
    if (!local_zone_offset(group_text(m, l->clock + 2, word), t, zone))
        snprintf(zone, sizeof(zone), "%s", strcmp(word, "gmt") == 0 ? "utc" : word);
    snprintf(out, 3 * (size_t)TEXT_BYTES, "%04d-%02d-%02d %s %s", t.tm_year + 1900, t.tm_mon + 1,
             t.tm_mday, group_text(m, l->clock, word), zone);
    return true;
}

static bool parse_any_time(const char *text, uint64_t now_ms, uint64_t *past)
{
    char in_24_hours[2 * TEXT_BYTES], date[3 * TEXT_BYTES];
    struct match m;
    text = to_24_hours(text, in_24_hours);
    for (size_t i = 0; i < sizeof(date_layouts) / sizeof(date_layouts[0]); i++)
        if (match(&m, text, date_layouts[i].pattern))
            return rewrite_date(&m, &date_layouts[i], date) && parse_time(date, now_ms, past);
    return parse_time(text, now_ms, past);
}

/* As date(1) reads it. */
static bool parse_epoch(const char *text, uint64_t *past)
{
    char *end;
    if (*text != '@' || !isdigit((unsigned char)text[1]) || text[1 + strspn(text + 1, DIGITS ".")])
        return false;
    const double ms = strtod(text + 1, &end) * 1000 + 0.5;
    if (*end || ms > (double)HISTORY_POINT_NUMBER_MAX)
        return false;
    *past = HISTORY_POINT_TIME | (uint64_t)ms;
    return true;
}

bool moment_parse(const char *text, uint64_t now_ms, uint64_t *past)
{
    char own[TEXT_BYTES], again[HISTORY_POINT_TEXT_BYTES];
    size_t len = 0;
    for (text += strspn(text, " \t"); text[len]; len++) {
        if (len + 1 == sizeof(own))
            return false;
        own[len] = (char)tolower((unsigned char)text[len]);
    }
    while (len > 0 && isspace((unsigned char)own[len - 1]))
        len--;
    own[len] = '\0';
    if (history_point_parse(slice_str(strcmp(own, "now") == 0 ? "0s" : own), past))
        return true;
    /* A node must be able to read the result. */
    return (parse_ago(own, past) || parse_epoch(own, past) || parse_any_time(own, now_ms, past)) &&
           history_point_parse(slice_str(history_point_text(*past, again)), past);
}
