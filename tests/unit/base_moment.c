/* Moments as people type them, one hour east of Greenwich. The present is 2024-03-01T12:00:00Z. */
#include "lib/base/moment.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "tests/unit/tap.h"

#define NOW_MS UINT64_C(1709294400000)

static const struct {
    const char *typed, *meant;
} accepted[] = {
    {"56", "56"},
    {" 56\r", "56"},
    {"Now", "0ms"},
    {"1h30m", "5400000ms"},
    {"1.5h", "5400000ms"},
    {"1 hour 30 minutes ago", "5400000ms"},
    {"-10MIN", "600000ms"},
    {"1d", "86400000ms"},
    {"@1709294400", "2024-03-01T12:00:00.000Z"},
    {"@1709294400.077", "2024-03-01T12:00:00.077Z"},
    {"12:59", "2024-03-01T11:59:00.000Z"},
    {"15:00", "2024-02-29T14:00:00.000Z"},
    {"9:14:10.5", "2024-03-01T08:14:10.500Z"},
    {"12:30 UTC", "2024-02-29T12:30:00.000Z"},
    {"01:00+14", "2024-03-01T11:00:00.000Z"},
    {"today 15:00", "2024-03-01T14:00:00.000Z"},
    {"yesterday 9:00", "2024-02-29T08:00:00.000Z"},
    {"2024-02-29", "2024-02-28T23:00:00.000Z"},
    {"2023-07-01 12:00", "2023-07-01T10:00:00.000Z"},
    {"2024-02-29T12:00:00", "2024-02-29T11:00:00.000Z"},
    {"2024-02-29T12:00:00,123456789+00:00", "2024-02-29T12:00:00.123Z"},
    {"2024-02-29T17:30:00+0530", "2024-02-29T12:00:00.000Z"},
    {"2024-02-29 04:00:00 -0800", "2024-02-29T12:00:00.000Z"},
    {"3pm", "2024-02-29T14:00:00.000Z"},
    {"12am", "2024-02-29T23:00:00.000Z"},
    {"12:30 PM", "2024-03-01T11:30:00.000Z"},
    {"yesterday 9am", "2024-02-29T08:00:00.000Z"},
    {"2024-02-28 11:05:09pm UTC", "2024-02-28T23:05:09.000Z"},
    {"Thu Feb  1 13:20:20 UTC 2024", "2024-02-01T13:20:20.000Z"},
    {"Thu Feb  1 01:20:20 PM CET 2024", "2024-02-01T12:20:20.000Z"},
    {"Thu Feb  1 13:20:20 +03 2024", "2024-02-01T10:20:20.000Z"},
    {"Thu  1 Feb 13:20:20 GMT 2024", "2024-02-01T13:20:20.000Z"},
    {"Sat 01 Jul 2023 12:00:00 AM CEST", "2023-06-30T22:00:00.000Z"},
    {"Thu, 01 Feb 2024 13:20:20 -0800", "2024-02-01T21:20:20.000Z"},
    /* This hour occurs twice, and only the name of the zone tells which is meant. */
    {"Sun Oct 29 02:30:00 CEST 2023", "2023-10-29T00:30:00.000Z"},
    {"Sun Oct 29 02:30:00 CET 2023", "2023-10-29T01:30:00.000Z"},
};

static const char *const refused[] = {
    "",
    "t",
    "-1",
    "ago",
    "10x",
    "1h30",
    "1e3s",
    "today",
    "24:00",
    "12:60",
    "2023-02-29",
    "2024-13-01",
    "1969-01-01",
    "@10m",
    "12:00 +24:00",
    "1 ago",
    "@",
    "h",
    "2024-2-29",
    "10m ago x",
    "12:00 CET",
    "10 5m",
    "999999999999w",
    "13pm",
    "0am",
    "pm",
    "3:60pm",
    "Thu Feb  1 13:20:20 EST 2024",
    "Fri Feb 30 13:20:20 UTC 2024",
    "Thu Fex  1 13:20:20 UTC 2024",
};

int main(void)
{
    char text[HISTORY_POINT_TEXT_BYTES];
    uint64_t past;
    setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
    tzset();
    for (size_t i = 0; i < sizeof(accepted) / sizeof(accepted[0]); i++)
        ok(moment_parse(accepted[i].typed, NOW_MS, &past) &&
               strcmp(history_point_text(past, text), accepted[i].meant) == 0,
           "form %zu means %s", i, accepted[i].meant);
    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++)
        ok(!moment_parse(refused[i], NOW_MS, &past), "'%s' is refused", refused[i]);
    return done();
}
