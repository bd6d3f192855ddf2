/* Moments and durations as people type them. The examples are in base_moment.tsv, which the console's tests share. */
#include "lib/base/moment.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/base/duration.h"
#include "tests/unit/tap.h"

#define NOW_MS UINT64_C(1709294400000)

static unsigned char examples[] = {
#embed "base_moment.tsv" suffix(, )
    0};

static const char *meaning(const char *typed, char text[HISTORY_POINT_TEXT_BYTES])
{
    uint64_t past;
    return moment_parse(typed, NOW_MS, &past) ? history_point_text(past, text) : "refused";
}

static const char *length(const char *typed, char text[HISTORY_POINT_TEXT_BYTES])
{
    uint64_t ms;
    if (!duration_parse_ms(typed, &ms))
        return "duration refused";
    snprintf(text, HISTORY_POINT_TEXT_BYTES, "duration %" PRIu64, ms);
    return text;
}

int main(void)
{
    char text[HISTORY_POINT_TEXT_BYTES];
    setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
    tzset();
    for (char *rest = (char *)examples; *rest;) {
        char *typed = strsep(&rest, "\n");
        const char *meant = strsep(&typed, "\t");
        if (*meant == 'd')
            is_str(length(typed, text), meant, "'%s': %s", typed, meant);
        else if (*meant != '#')
            ok(strcmp(meaning(typed, text), meant) == 0, "'%s': %s", typed, meant);
    }
    ok(strcmp(meaning("56\r", text), "56") == 0, "the end of a line is ignored");
    ok(strcmp(meaning("", text), "refused") == 0, "an empty text is refused");
    uint64_t ns;
    ok(duration_parse_ns("1h0.000000001s2us", &ns) && ns == UINT64_C(3600000002001),
       "nanoseconds are exact");
    ok(!duration_parse_ns("600000d", &ns), "too many nanoseconds are refused");
    return done();
}
