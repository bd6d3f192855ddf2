#include "lib/base/moment.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "lib/base/date.h"
#include "lib/base/duration.h"

enum { TEXT_BYTES = 64 };
#define DIGITS "0123456789"

/* The formats before and after the time of day and its zone. Those with a weekday are the output of date(1) in the C and
 * English locales, and with -R. */
static const struct layout {
    const char *before, *after;
    enum { LATEST, TODAY, YESTERDAY, NUMERIC, NAMED } day;
} layouts[] = {{"", "", LATEST},           {"today", "", TODAY},       {"yesterday", "", YESTERDAY},
               {"%F", "", NUMERIC},        {"%a %b %d", "%Y", NAMED},  {"%a %d %b", "%Y", NAMED},
               {"%a %d %b %Y", "", NAMED}, {"%a, %d %b %Y", "", NAMED}};

static bool parse_ago(const char *text, uint64_t *past)
{
    char duration[TEXT_BYTES];
    uint64_t ms;
    text += *text == '-';
    size_t len = strlen(text);
    if (len > 4 && strcmp(text + len - 4, " ago") == 0)
        len -= 4;
    while (len > 0 && text[len - 1] == ' ')
        len--;
    snprintf(duration, sizeof(duration), "%.*s", (int)len, text);
    if (!duration_parse_ms(duration, &ms) || ms > HISTORY_POINT_NUMBER_MAX)
        return false;
    *past = HISTORY_POINT_AGO | ms;
    return true;
}

static const char *read_clock(const char *at, struct date *d)
{
    static const char *const formats[] = {"%I:%M:%S %p", "%I:%M %p", "%I %p", "%T", "%R"};
    const char *rest = nullptr;
    for (size_t i = 0; !rest && i < sizeof(formats) / sizeof(formats[0]); i++)
        rest = date_read(at, formats[i], d);
    return rest;
}

/* Sets the offset that a zone has at the time `d`. Names are ambiguous, so only UTC and the local zone are known. */
static bool find_zone(const char *name, bool may_be_local, struct date *d)
{
    for (int summer = 0; may_be_local && summer <= 1; summer++) {
        struct tm local = d->tm;
        local.tm_isdst = summer;
        if (mktime(&local) != -1 && local.tm_hour == d->tm.tm_hour &&
            strcasecmp(local.tm_zone, name) == 0) {
            d->tm.tm_gmtoff = local.tm_gmtoff;
            return true;
        }
    }
    return strcmp(name, "z") == 0 || strcmp(name, "utc") == 0 || strcmp(name, "gmt") == 0;
}

static bool read_layout(const char *text, const struct layout *l, struct date *d)
{
    char name[TEXT_BYTES];
    const char *at = date_read(text, l->before, d);
    if (!at || !*at)
        return at && l->day == NUMERIC;
    if (l->day != LATEST && !strchr("t ", *at++))
        return false;
    at = read_clock(at, d);
    if (!at)
        return false;
    at += strspn(at, " ");
    const size_t letters = strspn(at, "abcdefghijklmnopqrstuvwxyz");
    snprintf(name, sizeof(name), "%.*s", (int)letters, at);
    d->has_offset = letters > 0 || *at == '+' || *at == '-';
    at = d->has_offset && letters == 0 ? date_read(at, "%z", d) : at + letters;
    at = date_read(at, l->after, d);
    return at && !*at && (letters == 0 || find_zone(name, l->day == NAMED, d));
}

/* Returns the time of day `d` on the day that is `days` before the present one in its zone. */
static int64_t days_ago_ms(struct date d, uint64_t now_ms, int days)
{
    const time_t now = (time_t)(now_ms / 1000), there = now + d.tm.tm_gmtoff;
    struct tm day;
    if (!(d.has_offset ? gmtime_r(&there, &day) : localtime_r(&now, &day)))
        return -1;
    day.tm_mday -= days;
    timegm(&day);
    d.tm.tm_year = day.tm_year;
    d.tm.tm_mon = day.tm_mon;
    d.tm.tm_mday = day.tm_mday;
    return date_ms(d);
}

static bool parse_time(const char *text, uint64_t now_ms, uint64_t *past)
{
    for (size_t i = 0; i < sizeof(layouts) / sizeof(layouts[0]); i++) {
        const struct layout *l = &layouts[i];
        struct date d = {};
        if (!read_layout(text, l, &d))
            continue;
        int64_t ms = l->day >= NUMERIC ? date_ms(d) : days_ago_ms(d, now_ms, l->day == YESTERDAY);
        if (l->day == LATEST && ms > (int64_t)now_ms)
            ms = days_ago_ms(d, now_ms, 1);
        *past = HISTORY_POINT_TIME | (uint64_t)ms;
        return ms >= 0;
    }
    return false;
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
        const bool may_be_months = text[len] == 'M' && !isalpha((unsigned char)text[len + 1]) &&
                                   len > 0 && !isalpha((unsigned char)text[len - 1]);
        if (len + 1 == sizeof(own) || may_be_months)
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
