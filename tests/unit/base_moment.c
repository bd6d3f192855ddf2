/* Moments as people type them. The examples are in base_moment.tsv, which the console's tests share. */
#include "lib/base/moment.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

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

int main(void)
{
    char text[HISTORY_POINT_TEXT_BYTES];
    setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
    tzset();
    for (char *rest = (char *)examples; *rest;) {
        char *typed = strsep(&rest, "\n");
        const char *meant = strsep(&typed, "\t");
        if (*meant != '#')
            ok(strcmp(meaning(typed, text), meant) == 0, "'%s': %s", typed, meant);
    }
    ok(strcmp(meaning("56\r", text), "56") == 0, "the end of a line is ignored");
    ok(strcmp(meaning("", text), "refused") == 0, "an empty text is refused");
    return done();
}
