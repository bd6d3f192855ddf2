/* Text in pages, and charts: ticks, gaps, long curves, lanes. */
#include <math.h>
#include <string.h>

#include "lib/base/chart.h"
#include "tests/support/cases.h"

static char page[1 << 16];

static void check_text(const char *got, const char *want)
{
    if (!got || strcmp(got, want) != 0)
        case_fail("got %s, want %s", got ? got : "nothing", want);
}

static void draw(const struct chart *c)
{
    FILE *out = fmemopen(page, sizeof(page), "w");
    chart_put(out, c);
    CHECK(!ferror(out));
    CHECK_EQ(fclose(out), 0);
}

/* The texts between the tags, each with a bar behind it. */
static const char *words(void)
{
    static char text[1024];
    FILE *out = fmemopen(text, sizeof(text), "w");
    for (const char *at = page; (at = strchr(at, '>'));) {
        int length = (int)strcspn(++at, "<\n");
        fprintf(out, "%.*s%s", length, at, length > 0 ? "|" : "");
    }
    fclose(out);
    return text;
}

static struct chart chart_of(const struct chart_point *points, size_t count, double seconds)
{
    return (struct chart){
        .title = "", .x_to = seconds, .lines = {{"", points, count}}, .line_count = 1};
}

static void text_stays_text(void)
{
    FILE *out = fmemopen(page, sizeof(page), "w");
    html_put(out, "<a b='\"'>&ü\xff\x1b\n€\xe2\x82");
    fclose(out);
    check_text(page, "&lt;a b=&#39;&quot;&#39;&gt;&amp;ü??\n€??");
}

static void ticks_are_round(void)
{
    static const struct {
        double seconds, y;
        enum chart_y kind;
        const char *want;
    } rows[] = {
        {5.998, 11873, CHART_RATE, "0/s|5k/s|10k/s|15k/s|0 s|1 s|2 s|3 s|4 s|5 s|"},
        {0.6, 0, CHART_RATE, "0/s|1/s|0 s|0.1 s|0.2 s|0.3 s|0.4 s|0.5 s|0.6 s|"},
        {1234, 870, CHART_MICROSECONDS, "100 µs|1 ms|0 min|5 min|10 min|15 min|20 min|"},
        {86400, NAN, CHART_MICROSECONDS, "10 µs|100 µs|0 h|5 h|10 h|15 h|20 h|"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct chart_point point = {0.5, rows[i].y};
        struct chart c = chart_of(&point, 1, rows[i].seconds);
        c.y = rows[i].kind;
        draw(&c);
        check_text(words(), rows[i].want);
    }
}

static void long_curve(void)
{
    enum { DAY = 86400 };
    static struct chart_point points[DAY];
    for (int i = 0; i < DAY; i++)
        points[i] = (struct chart_point){i, 50};
    points[DAY / 4].y = 100;
    points[DAY / 2].y = NAN;
    points[DAY - DAY / 4].y = 0;
    struct chart c = chart_of(points, DAY, DAY);
    draw(&c);
    CHECK(strlen(page) < 20000);
    CHECK(strstr(page, " 25.00,0.00 ") && strstr(page, " 75.00,100.00 "));
    CHECK(strstr(page, "points=\"50.00,50.00 "));
}

static void lanes(void)
{
    static const struct chart_span spans[] = {
        {.from = 0, .to = 61, .lane = "<a>", .number = 1},
        {.from = 61, .to = 62, .lane = "b", .number = 2, .detail = "\">"},
        {.from = 63, .to = 99, .lane = "<a>", .number = 3},
        {.from = 64, .to = 99, .lane = "outside", .number = 4},
    };
    draw(&(struct chart){.title = "", .x_from = 60, .x_to = 64, .spans = spans, .span_count = 4});
    check_text(strstr(words(), "64 s"), "64 s|&lt;a&gt;|1|3|b|2|");
    CHECK(strstr(page, "left:0.000%;width:25.000%") && strstr(page, "left:75.000%;width:25.000%"));
}

static const struct test_case cases[] = {
    {"text stays text", text_stays_text},
    {"ticks are round", ticks_are_round},
    {"the curve of a day is small, and keeps its peak, its dip and its gap", long_curve},
    {"spans share lanes, and end at the chart's edges", lanes},
};
CASES_MAIN(cases)
