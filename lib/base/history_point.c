#include "lib/base/history_point.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/opt.h"

enum { TEXT_BYTES = 64, MINUTE_MS = 60000 };
#define LAST_MS INT64_C(253402300799999) /* the end of the year 9999 */

/* Reads exactly `digits` digits that are at most `max`, and then one of the characters in `then` unless that is NULL. */
static bool take_field(const char **at, int digits, int max, const char *then, int *value)
{
    for (*value = 0; digits > 0; digits--) {
        if (!isdigit((unsigned char)**at))
            return false;
        *value = *value * 10 + (*(*at)++ - '0');
    }
    return *value <= max && (!then || (**at && strchr(then, *(*at)++)));
}

/* A space stands for the plus sign, which an unescaped query turns into one. */
static bool take_offset(const char *at, int64_t *offset_ms)
{
    int hours, minutes, sign = *at == '-' ? -1 : 1;
    *offset_ms = 0;
    if (*at == 'Z' || *at == 'z')
        return at[1] == '\0';
    if (!*at || !strchr("+- ", *at++) || !take_field(&at, 2, 23, ":", &hours) ||
        !take_field(&at, 2, 59, nullptr, &minutes))
        return false;
    *offset_ms = (int64_t)sign * (hours * 60 + minutes) * MINUTE_MS;
    return *at == '\0';
}

/* RFC 3339, section 5.6. strptime would also accept fields of other lengths, and days that a month does not have. */
static bool parse_time(const char *at, uint64_t *wall_ms)
{
    struct tm t = {};
    int year, month, day, second;
    int64_t ms = 0, offset_ms;
    if (!take_field(&at, 4, 9999, "-", &year) || !take_field(&at, 2, 12, "-", &month) ||
        !take_field(&at, 2, 31, "Tt ", &day) || !take_field(&at, 2, 23, ":", &t.tm_hour) ||
        !take_field(&at, 2, 59, ":", &t.tm_min) || !take_field(&at, 2, 60, nullptr, &second))
        return false;
    if (at[0] == '.' && isdigit((unsigned char)at[1]))
        for (int64_t worth = 100; isdigit((unsigned char)*++at); worth /= 10)
            ms += (*at - '0') * worth;
    if (!take_offset(at, &offset_ms))
        return false;
    t.tm_year = year - 1900;
    t.tm_mon = month - 1;
    t.tm_mday = day;
    ms += ((int64_t)timegm(&t) + second) * 1000 - offset_ms;
    *wall_ms = (uint64_t)ms;
    return t.tm_mon == month - 1 && t.tm_mday == day && ms >= 0 && ms <= LAST_MS;
}

bool history_point_parse(struct slice text, uint64_t *past)
{
    char own[TEXT_BYTES];
    uint64_t number, kind;
    if (text.len == 0 || text.len >= sizeof(own) || memchr(text.data, '\0', text.len))
        return false;
    memcpy(own, text.data, text.len);
    own[text.len] = '\0';
    if (opt_parse_uint(own, &number) == 0)
        kind = 0;
    else if (opt_parse_duration(own, &number) == 0)
        kind = HISTORY_POINT_AGO;
    else if (parse_time(own, &number))
        kind = HISTORY_POINT_TIME;
    else
        return false;
    *past = kind | number;
    return number <= HISTORY_POINT_NUMBER_MAX;
}

const char *history_point_text(uint64_t past, char out[HISTORY_POINT_TEXT_BYTES])
{
    const time_t seconds = (time_t)(history_point_ms(past) / 1000);
    struct tm t;
    if (history_point_is_time(past) && gmtime_r(&seconds, &t)) {
        size_t len = strftime(out, HISTORY_POINT_TEXT_BYTES, "%Y-%m-%dT%H:%M:%S", &t);
        snprintf(out + len, HISTORY_POINT_TEXT_BYTES - len, ".%03uZ",
                 (unsigned)(history_point_ms(past) % 1000));
    } else {
        snprintf(out, HISTORY_POINT_TEXT_BYTES, "%" PRIu64 "%s", history_point_ms(past),
                 history_point_is_version(past) ? "" : "ms");
    }
    return out;
}

uint64_t history_point_anchor(uint64_t past, uint64_t wall_ms)
{
    if ((past & ~HISTORY_POINT_NUMBER_MAX) != HISTORY_POINT_AGO)
        return past;
    return HISTORY_POINT_TIME |
           (wall_ms > history_point_ms(past) ? wall_ms - history_point_ms(past) : 0);
}
