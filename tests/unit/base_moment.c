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
};

static const char *const refused[] = {
    "",      "t",     "-1",         "ago",        "10x",        "1h30",  "1e3s",          "today",
    "24:00", "12:60", "2023-02-29", "2024-13-01", "1969-01-01", "@10m",  "12:00 +24:00",  "1 ago",
    "@",     "h",     "2024-2-29",  "10m ago x",  "12:00 CET",  "10 5m", "999999999999w",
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
