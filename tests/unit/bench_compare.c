/* Comparisons of synthetic results: what is read, what the gate decides, and how often it errs. */
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/html.h"
#include "lib/base/prng.h"
#include "lib/bench/compare.h"
#include "tests/support/cases.h"
#include "tests/unit/tap.h"

enum { LIMIT = 10, TRIALS = 400, LOADS = 4 };

/* ---- results as JSON ---- */

struct run { /* of puts; a field that is 0 has a usual value */
    double clients, rate, p99_us, p999_us, answered, errors;
    const char *more; /* further members, each followed by a comma */
};

static double or_else(double value, double usual)
{
    return value != 0 ? value : usual;
}

static void print_run(FILE *out, struct run r)
{
    fprintf(out, "{\"tool\":\"raftkv-bench\",%s\"clients\":%g,\"operations\":{",
            r.more ? r.more : "", or_else(r.clients, 4));
    for (int i = 0; i < 2; i++)
        fprintf(out,
                "%s:{\"answered\":%g,\"errors\":%g,\"unknown\":0,\"rate\":%g,\"p50_us\":100,"
                "\"p99_us\":%g,\"p999_us\":%g}",
                i ? ",\"all\"" : "\"put\"", or_else(r.answered, 20000), r.errors,
                or_else(r.rate, 1000), or_else(r.p99_us, 1000), or_else(r.p999_us, 9000));
    fputs("}}", out);
}

static struct series series_of(const char *label, const struct run *runs, size_t count)
{
    struct html_draft json;
    struct series s;
    FILE *out = html_draft_open(&json);
    fputs(count > 1 ? "{\"runs\":[" : "", out);
    for (size_t i = 0; i < count; i++) {
        fputs(i > 0 ? "," : "", out);
        print_run(out, runs[i]);
    }
    fputs(count > 1 ? "],\"tool\":\"raftkv-bench\"}" : "", out);
    must(series_read(&s, label, slice_str(html_draft_close(&json)), nullptr) == 0);
    free(json.text);
    return s;
}

/* Checks the outcome and a part of the text, and releases the series. */
static void expect(struct series a, struct series b, enum compare_outcome outcome, const char *part)
{
    struct series both[] = {a, b};
    struct html_draft text;
    struct compare c;
    compare_init(&c, both, 2, LIMIT);
    compare_text(html_draft_open(&text), &c);
    case_row("%s", part);
    CHECK_EQ(c.outcome, outcome);
    CHECK(strstr(html_draft_close(&text), part) != nullptr);
    case_row_done();
    free(text.text);
    compare_release(&c);
    series_release(&both[0]);
    series_release(&both[1]);
}

static void two_single_runs_are_judged_by_the_limit(void)
{
    static const struct {
        struct run a, b;
        enum compare_outcome outcome;
        const char *part;
    } rows[] = {
        {{},
         {.rate = 2000},
         COMPARE_PASSED,
         "put          rate           1000/s       2000/s   +100.0 %\n"},
        {{}, {.rate = 500}, COMPARE_FAILED, "worse by 50.0 %: put rate\n"},
        {{}, {.p99_us = 1100}, COMPARE_PASSED, "+10.0 %\n"},
        {{}, {.p99_us = 1200, .p999_us = 18000}, COMPARE_FAILED, "worse by 100.0 %: put P99.9\n"},
        {{.answered = 9999}, {.p999_us = 18000}, COMPARE_PASSED, "+100.0 %\n"},
        {{.answered = 1000}, {.p99_us = 2000}, COMPARE_FAILED, "worse by 100.0 %: put P99\n"},
        {{}, {.errors = 400}, COMPARE_FAILED, "worse: put P99, because too few"},
        {{.answered = 500}, {.answered = 500, .errors = 1}, COMPARE_PASSED, "errors"},
        {{.answered = 500}, {.answered = 500, .errors = 10}, COMPARE_FAILED, "worse: put P99,"},
        {{.errors = 19}, {.errors = 25}, COMPARE_PASSED, "errors"},
        {{}, {.clients = 9, .rate = 1}, COMPARE_INCONCLUSIVE, "differs      clients: 4, 9\n"},
        {{.more = "\"preload\":{\"keys\":5},"},
         {.more = "\"preload\":{\"keys\":0},"},
         COMPARE_INCONCLUSIVE,
         "the loads differ in preload.keys"},
        {{.more = "\"local\":1,"}, {.more = "\"local\":3,"}, COMPARE_PASSED, "local: 1, 3\n"},
        {{}, {.more = "\"scan_length\":5,"}, COMPARE_PASSED, "P50"},
        {{.more = "\"version\":\"1\","},
         {.more = "\"version\":\"\\u001b[2J\","},
         COMPARE_PASSED,
         "version: 1, ?[2J\n"},
        {{.more = "\"limited_by_bench\":true,"},
         {.rate = 1},
         COMPARE_INCONCLUSIVE,
         "the limit when a was measured"},
        {{},
         {.more = "\"ended_early\":\"interrupted\","},
         COMPARE_INCONCLUSIVE,
         "ended early when b"},
        {{}, {.more = "\"keys_missed\":true,"}, COMPARE_INCONCLUSIVE, "found no key"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        expect(series_of("a", &rows[i].a, 1), series_of("b", &rows[i].b, 1), rows[i].outcome,
               rows[i].part);
}

static void repeated_runs_are_judged_by_their_spread(void)
{
    const struct run calm[] = {{.rate = 990}, {.rate = 1000}, {.rate = 1010}},
                     slow[] = {{.rate = 790}, {.rate = 800}, {.rate = 810}},
                     wild[] = {{.rate = 500}, {.rate = 800}, {.rate = 1100}},
                     stalls[] = {{.rate = 1000}, {.rate = 100}, {.rate = 100}},
                     loads[] = {{.clients = 8}, {.clients = 4}};
    expect(series_of("a", calm, 3), series_of("b", slow, 3), COMPARE_FAILED,
           "1000/s ±  1 %     800/s ±  1 %    -20.0 % worse\n");
    expect(series_of("a", slow, 3), series_of("b", calm, 3), COMPARE_PASSED, "+25.0 % better\n");
    expect(series_of("a", calm, 3), series_of("b", wild, 3), COMPARE_PASSED,
           "-20.0 % within the noise\n");
    expect(series_of("a", calm, 2), series_of("b", wild, 2), COMPARE_INCONCLUSIVE,
           "raise --repeat");
    expect(series_of("a", calm, 3), series_of("b", stalls, 3), COMPARE_INCONCLUSIVE,
           "raise --repeat");
    expect(series_of("a", loads, 2), series_of("b", calm, 3), COMPARE_INCONCLUSIVE,
           "inconclusive at 8 clients: b lacks this load\n");
}

static void what_is_no_result_is_refused(void)
{
    static const char *const rows[][2] = {
        {"{}", "not a result of raftkv-bench"},
        {"{\"tool\":\"raftkv-bench compare\"}", "not a result of raftkv-bench"},
        {"{\"tool\":", ""},
        {"{\"tool\":\"raftkv-bench\",\"runs\":[]}", "a run lacks clients"},
        {"{\"tool\":\"raftkv-bench\",\"runs\":[1,[2]]}", "a run lacks clients"},
        {"{\"tool\":\"raftkv-bench\",\"clients\":\"nan\"}", "clients is not a number"},
        {"{\"tool\":\"raftkv-bench\",\"operations\":{\"all\":{\"rate\":-1}}}", "all.rate is not"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct series s;
        struct err err;
        case_row("%s", rows[i][0]);
        CHECK_EQ(series_read(&s, "a", slice_str(rows[i][0]), &err), ERR_BAD_REQUEST);
        CHECK(strstr(err.text, rows[i][1]) != nullptr);
        series_release(&s);
    }
    case_row_done();
}

/* ---- the gate's errors ---- */

/* The expected values are the critical values of a printed table. */
static void the_chance_is_that_of_students_distribution(void)
{
    static const struct {
        unsigned freedom;
        double t, chance;
    } rows[] = {{1, 6.314, 0.05},
                {2, 6.965, 0.01},
                {5, 2.571, 0.025},
                {8, 4.501, 0.001},
                {29, 2.462, 0.01}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const unsigned freedom = rows[i].freedom;
        const struct noise a = {.count = freedom + 1, .logarithmic.squares = freedom},
                           b = {.count = 1,
                                .logarithmic.mean = rows[i].t * sqrt(1 + 1.0 / a.count)};
        case_row("%u degrees of freedom", freedom);
        CHECK(fabs(noise_chance(&a, &b) / rows[i].chance - 1) < 0.002);
    }
    case_row_done();
}

static double normal(struct prng *p)
{
    double u = ldexp((double)(prng_next(p) >> 11) + 1, -53),
           v = ldexp((double)(prng_next(p) >> 11), -53);
    return sqrt(-2 * log(u)) * cos(2 * M_PI * v);
}

struct study {
    unsigned runs;
    double noise;    /* the standard deviation of each figure's logarithm */
    double outliers; /* the share of latencies that a stall has tripled */
    double factor;   /* by which one P99 of the second result has grown */
};

/* Every figure varies on its own, which gives the gate the most occasions to err. */
static void draw(struct series_point *p, struct study study, double factor, struct prng *prng)
{
    static const unsigned ops[] = {BENCH_PUT, BENCH_GET, BENCH_STATS_ALL};
    for (; p->runs < study.runs; p->runs++)
        for (size_t i = 0; i < sizeof(ops) / sizeof(ops[0]); i++) {
            noise_add(&p->figures[ops[i]][SERIES_ANSWERED], 50000);
            for (enum series_figure f = SERIES_RATE; f <= SERIES_P999; f++) {
                bool stall =
                    f >= SERIES_P99 && (double)prng_below(prng, 1000) < 1000 * study.outliers;
                noise_add(&p->figures[ops[i]][f], 1000 * exp(study.noise * normal(prng)) *
                                                      (stall ? 3 : 1) *
                                                      (i == 0 && f == SERIES_P99 ? factor : 1));
            }
        }
}

/* Counts the outcomes of TRIALS comparisons, each of 60 judged figures. */
static void try_gate(struct study study, unsigned outcomes[COMPARE_FAILED + 1])
{
    static struct series_point points[2][LOADS];
    static char label[] = "result";
    const struct series both[] = {{.label = label, .points = points[0], .point_count = LOADS},
                                  {.label = label, .points = points[1], .point_count = LOADS}};
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned trial = 0; trial < TRIALS; trial++) {
        struct compare c;
        for (unsigned s = 0; s < 2; s++)
            for (unsigned load = 0; load < LOADS; load++) {
                points[s][load] = (struct series_point){.clients = 1 + load};
                draw(&points[s][load], study, s == 1 && load == 2 ? study.factor : 1, &prng);
            }
        compare_init(&c, both, 2, LIMIT);
        outcomes[c.outcome]++;
        compare_release(&c);
    }
    printf("# %u runs, noise %g, outliers %g, factor %g: %u passed, %u inconclusive, %u worse\n",
           study.runs, study.noise, study.outliers, study.factor, outcomes[COMPARE_PASSED],
           outcomes[COMPARE_INCONCLUSIVE], outcomes[COMPARE_FAILED]);
}

static void equal_distributions_rarely_fail(void)
{
    static const struct study studies[] = {
        {3, 0.05, 0, 1}, {5, 0.05, 0, 1}, {5, 0.3, 0, 1}, {5, 0.1, 0.1, 1}, {10, 0.3, 0, 1}};
    for (size_t i = 0; i < sizeof(studies) / sizeof(studies[0]); i++) {
        unsigned outcomes[COMPARE_FAILED + 1] = {};
        try_gate(studies[i], outcomes);
        CHECK(outcomes[COMPARE_FAILED] <= TRIALS * 4 / 100);
        CHECK(outcomes[COMPARE_PASSED] >= TRIALS * 85 / 100);
    }
}

static void one_real_regression_fails(void)
{
    static const struct study studies[] = {
        {3, 0.05, 0, 2}, {5, 0.05, 0, 1.3}, {5, 0.1, 0, 1.6}, {10, 0.1, 0, 1.3}};
    for (size_t i = 0; i < sizeof(studies) / sizeof(studies[0]); i++) {
        unsigned outcomes[COMPARE_FAILED + 1] = {};
        try_gate(studies[i], outcomes);
        CHECK(outcomes[COMPARE_FAILED] >= TRIALS * 90 / 100);
    }
}

static const struct test_case cases[] = {
    {"two_single_runs_are_judged_by_the_limit", two_single_runs_are_judged_by_the_limit},
    {"repeated_runs_are_judged_by_their_spread", repeated_runs_are_judged_by_their_spread},
    {"what_is_no_result_is_refused", what_is_no_result_is_refused},
    {"the_chance_is_that_of_students_distribution", the_chance_is_that_of_students_distribution},
    {"equal_distributions_rarely_fail", equal_distributions_rarely_fail},
    {"one_real_regression_fails", one_real_regression_fails},
};

CASES_MAIN(cases)
