#include "lib/base/history_point.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "lib/base/date.h"
#include "lib/base/duration.h"
#include "lib/base/opt.h"

enum { TEXT_BYTES = 64 };
#define LAST_MS INT64_C(253402300799999) /* the end of the year 9999 */

/* Reads a time of RFC 3339, section 5.6. A space stands for the plus sign, which an unescaped query turns into one. */
static bool parse_time(const char *text, uint64_t *wall_ms)
{
    struct date d = {.has_offset = true};
    char zone[sizeof("+00:00")] = "Z";
    const char *at = isdigit((unsigned char)*text) ? date_read(text, "%F", &d) : nullptr;
    at = at && *at && strchr("Tt ", *at) ? date_read(at + 1, "%T", &d) : nullptr;
    if (at && strlen(at) == sizeof(zone) - 1 && at[3] == ':')
        snprintf(zone, sizeof(zone), "%c%s", *at == ' ' ? '+' : *at, at + 1);
    else if (!at || strcasecmp(at, zone) != 0)
        return false;
    at = date_read(zone, "%z", &d);
    const int64_t ms = date_ms(d);
    *wall_ms = (uint64_t)ms;
    return at && !*at && ms >= 0 && ms <= LAST_MS;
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
    else if (duration_parse_ms(own, &number))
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
