#include "lib/base/moment.h"

#include <ctype.h>
#include <regex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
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
        ms += strtod(at, NULL) * unit_ms(unit, len);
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
    struct match m = {.text = text};
    struct tm date;
    regex_t pattern;
    ASSERT(regcomp(&pattern, time_pattern, REG_EXTENDED) == 0);
    const bool matches = regexec(&pattern, text, GROUPS, m.groups, 0) == 0;
    regfree(&pattern);
    if (!matches || !(has(&m, YEAR) || has(&m, CLOCK)) || number(&m, HOUR) > 23 ||
        number(&m, MINUTE) > 59 || number(&m, SECOND) > 60 || number(&m, ZONE_HOURS) > 23 ||
        number(&m, ZONE_MINUTES) > 59 || !date_of(&m, (time_t)(now_ms / 1000), &date))
        return false;
    const bool undated = !has(&m, YEAR) && !has(&m, TODAY);
    date.tm_mday -= has(&m, YESTERDAY) || (undated && time_on(&m, date) > (int64_t)now_ms);
    const int64_t ms = time_on(&m, date);
    *past = HISTORY_POINT_TIME | (uint64_t)ms;
    return ms >= 0;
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
    return (parse_ago(own, past) || parse_epoch(own, past) || parse_time(own, now_ms, past)) &&
           history_point_parse(slice_str(history_point_text(*past, again)), past);
}
