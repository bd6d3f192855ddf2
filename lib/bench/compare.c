/* Matches the loads of several series, and judges their differences; see compare.h. */
#include "lib/bench/compare.h"

#include <math.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

enum {
    TAIL_MIN = 10,    /* operations beyond a percentile, without which it is not judged */
    SHARE_MIN = 1000, /* operations of one kind in a mix, below which their rate is chance */
    FINDING_BYTES = 1024,
};

/* The probability of calling equal results worse, which all tests of a comparison share. */
constexpr double FALSE_ALARMS = 0.02;
/* Loads differ if the shares of their operations that find no key are this far apart. */
constexpr double ABSENT_APART = 0.25;
/* A result does not pass if it is typically worse by this factor than every run of the baseline. */
constexpr double FAR_WORSE = 2;

const char *compare_verdict_words(enum compare_verdict v)
{
    static const char *const words[] = {[COMPARE_UNJUDGED] = "",
                                        [COMPARE_FEW] = "too few samples",
                                        [COMPARE_NOISE] = "within the noise",
                                        [COMPARE_TOLERATED] = "within the limit",
                                        [COMPARE_BETTER] = "better",
                                        [COMPARE_UNSURE] = "too few runs",
                                        [COMPARE_WORSE] = "worse",
                                        [COMPARE_UNANSWERED] = "unanswered"};
    return words[v];
}

const char *compare_outcome_word(enum compare_outcome o)
{
    static const char *const words[] = {"passed", "inconclusive", "worse"};
    return words[o];
}

/* ---- rows ---- */

static int order_rows(const void *one, const void *other)
{
    const struct compare_row *a = one, *b = other;
    if (a->rate != b->rate)
        return a->rate < b->rate ? -1 : 1;
    return (a->clients > b->clients) - (a->clients < b->clients);
}

/* Makes one row for each load. Series that have one point each share a row even if their loads
 * differ, which then shows as a differing setting. */
static void make_rows(struct compare *c)
{
    unsigned points = 0;
    for (unsigned s = 0; s < c->count; s++)
        points += c->series[s].point_count;
    c->rows = mem_calloc(points, sizeof(*c->rows));
    for (unsigned s = 0; s < c->count; s++)
        for (unsigned i = 0; i < c->series[s].point_count; i++) {
            const struct series_point *p = &c->series[s].points[i];
            struct compare_row *row = c->rows, *end = c->rows + c->row_count;
            while (points > c->count && row < end &&
                   (row->clients != p->clients || row->rate != p->rate))
                row++;
            if (row == end)
                c->rows[c->row_count++] =
                    (struct compare_row){.clients = p->clients, .rate = p->rate};
            row->points[s] = p;
        }
    qsort(c->rows, c->row_count, sizeof(*c->rows), order_rows);
}

void compare_load_name(double clients, double rate, char out[COMPARE_TEXT_BYTES])
{
    int len = rate > 0 ? snprintf(out, COMPARE_TEXT_BYTES, "%.0f/s, ", rate) : 0;
    snprintf(out + len, COMPARE_TEXT_BYTES - (size_t)len, "%.0f client%s", clients,
             clients == 1 ? "" : "s");
}

bool compare_has(const struct compare_row *row, unsigned op, enum series_figure f)
{
    for (unsigned s = 0; s < COMPARE_SERIES_MAX; s++)
        if (!isnan(series_mean(row->points[s], op, f)))
            return true;
    return false;
}

double compare_change(const struct compare_row *row, unsigned series, unsigned op,
                      enum series_figure f)
{
    double base = series_mean(row->points[0], op, f);
    return 100 * (series_mean(row->points[series], op, f) - base) / base;
}

/* ---- settings ---- */

const char *compare_setting(const struct compare_row *row, unsigned series, unsigned setting)
{
    return row->points[series] ? row->points[series]->settings[setting] : nullptr;
}

/* Returns whether two series differ in a setting. A result of an earlier release lacks some
 * settings, which is no difference. */
static bool differ(const struct compare_row *row, unsigned a, unsigned b, unsigned setting)
{
    const char *one = compare_setting(row, a, setting), *other = compare_setting(row, b, setting);
    return one && other && strcmp(one, other) != 0;
}

const struct compare_row *compare_differs(const struct compare *c, unsigned setting)
{
    for (const struct compare_row *row = c->rows; row < c->rows + c->row_count; row++)
        for (unsigned a = 0; a < c->count; a++)
            for (unsigned b = 0; b < a; b++)
                if (differ(row, a, b, setting))
                    return row;
    return nullptr;
}

/* ---- findings ---- */

[[gnu::format(printf, 3, 4)]] static void find(struct compare *c, enum compare_outcome outcome,
                                               const char *fmt, ...)
{
    char text[FINDING_BYTES];
    va_list ap;
    if (!c->gated)
        return;
    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    c->findings = mem_realloc(c->findings, (c->finding_count + 1) * sizeof(*c->findings));
    c->findings[c->finding_count++] = (struct compare_finding){outcome, mem_strdup(text)};
    c->outcome = outcome > c->outcome ? outcome : c->outcome;
}

/* Writes " at LOAD in LABEL", or as much of that as is ambiguous. */
static void place_of(const struct compare *c, const struct compare_row *row, unsigned s,
                     char out[FINDING_BYTES / 2])
{
    char name[COMPARE_TEXT_BYTES];
    compare_load_name(row->clients, row->rate, name);
    snprintf(out, FINDING_BYTES / 2, "%s%s%s%s", c->row_count > 1 ? " at " : "",
             c->row_count > 1 ? name : "", c->count > 2 ? " in " : "",
             c->count > 2 ? c->series[s].label : "");
}

/* ---- one figure ---- */

/* Returns the mean of a count over the runs. */
static double count_of(const struct series_point *p, unsigned op, enum series_figure f)
{
    return p->figures[op][f].plain.mean;
}

static double unanswered(const struct series_point *p, unsigned op)
{
    return count_of(p, op, SERIES_ERRORS) + count_of(p, op, SERIES_UNKNOWN);
}

static double total(const struct series_point *p, unsigned op)
{
    return count_of(p, op, SERIES_ANSWERED) + unanswered(p, op);
}

static bool is_judged(enum series_figure f)
{
    return f == SERIES_RATE || series_figures[f].quantile > 0;
}

static bool reaches(const struct series_point *p, unsigned op, enum series_figure f)
{
    return count_of(p, op, SERIES_ANSWERED) >= series_figures[f].quantile * total(p, op);
}

/* Returns whether the percentile falls among the unanswered operations in `b`, but not in the
 * baseline `a`. A few failures, or about as many as the baseline had, do not count, because they
 * may fall on either side of a percentile. */
static bool lost_answers(const struct series_point *a, const struct series_point *b, unsigned op,
                         enum series_figure f)
{
    return total(a, op) > 0 && reaches(a, op, f) && !reaches(b, op, f) &&
           unanswered(b, op) >= TAIL_MIN + 2 * unanswered(a, op) / total(a, op) * total(b, op);
}

static bool has_samples(const struct series_point *a, const struct series_point *b, unsigned op,
                        enum series_figure f)
{
    if (f == SERIES_RATE)
        return total(a, op) >= fmin(SHARE_MIN, total(a, BENCH_STATS_ALL));
    double fewest = fmin(a->figures[op][SERIES_ANSWERED].min, b->figures[op][SERIES_ANSWERED].min);
    return fewest >= round(TAIL_MIN / (1 - series_figures[f].quantile));
}

/* Returns by how many per cent `value` is worse than `base`. */
static double worse_by(enum series_figure f, double base, double value)
{
    return (f == SERIES_RATE ? -100 : 100) * (value - base) / base;
}

/* Returns whether `b` is typically worse by the factor FAR_WORSE than every run of `a`. A
 * regression that strikes only some runs widens the noise, and would otherwise hide in it. */
static bool is_far_worse(const struct noise *a, const struct noise *b, enum series_figure f)
{
    const double typical = exp(b->logarithmic.mean);
    return f == SERIES_RATE ? FAR_WORSE * typical < a->min : typical > FAR_WORSE * a->max;
}

/* Judges a figure of `b` against the baseline `a`. `alarm` is the probability below which a
 * difference is not chance. */
static enum compare_verdict weigh(const struct noise *a, const struct noise *b,
                                  enum series_figure f, double limit, double alarm)
{
    double worse = worse_by(f, a->plain.mean, b->plain.mean);
    if (a->count + b->count > 2) {
        /* A single outlier can move the mean one way, and the mean of the logarithms the other. */
        bool agree = (b->plain.mean > a->plain.mean) == (b->logarithmic.mean > a->logarithmic.mean);
        double least = f == SERIES_RATE ? worse_by(f, a->min, b->max) : worse_by(f, a->max, b->min);
        if (!agree || noise_chance(a, b) > alarm)
            return least > limit || (worse > limit && is_far_worse(a, b, f)) ? COMPARE_UNSURE
                                                                             : COMPARE_NOISE;
    }
    return worse > limit ? COMPARE_WORSE : worse < -limit ? COMPARE_BETTER : COMPARE_TOLERATED;
}

static enum compare_verdict judge_figure(const struct compare *c, const struct compare_row *row,
                                         unsigned s, unsigned op, enum series_figure f,
                                         double alarm)
{
    const struct series_point *a = row->points[0], *b = row->points[s];
    if (!is_judged(f) || a->flaw || b->flaw)
        return COMPARE_UNJUDGED;
    if (lost_answers(a, b, op, f))
        return COMPARE_UNANSWERED;
    if (!isfinite(compare_change(row, s, op, f)) || !reaches(a, op, f))
        return COMPARE_UNJUDGED;
    if (!has_samples(a, b, op, f))
        return COMPARE_FEW;
    if (!c->gated && a->runs + b->runs == 2)
        return COMPARE_UNJUDGED; /* neither a limit nor the noise is known */
    return weigh(&a->figures[op][f], &b->figures[op][f], f, c->limit, alarm);
}

/* ---- one point ---- */

static double absent_share(const struct series_point *p)
{
    double absent = 0, answered = 0;
    /* Deletes are left out, because a faster cluster runs out of keys sooner. */
    for (unsigned op = 0; op < BENCH_OPS; op++)
        if (op == BENCH_GET || op == BENCH_CONDITIONAL) {
            absent += count_of(p, op, SERIES_ABSENT);
            answered += count_of(p, op, SERIES_ANSWERED);
        }
    return absent / answered;
}

/* Returns what makes the loads of two points differ, or NULL. */
static const char *load_difference(const struct compare_row *row, unsigned s)
{
    for (unsigned i = 0; i < SERIES_SETTINGS; i++)
        if (series_settings[i].load && differ(row, 0, s, i))
            return series_settings[i].path;
    if (fabs(absent_share(row->points[0]) - absent_share(row->points[s])) > ABSENT_APART)
        return "the share of reads that found no key";
    return nullptr;
}

/* Reports the gravest verdict of a point, and the largest regression among equal verdicts. */
static void find_gravest(struct compare *c, const struct compare_row *row, unsigned s,
                         const char *place)
{
    enum compare_verdict gravest = COMPARE_UNJUDGED;
    char name[COMPARE_TEXT_BYTES] = "";
    double worst = 0;
    for (unsigned op = 0; op < SERIES_OPS; op++)
        for (enum series_figure f = 0; f < SERIES_FIGURES; f++) {
            enum compare_verdict v = row->verdicts[s][op][f];
            double worse = fabs(compare_change(row, s, op, f));
            if (v < gravest || (v == gravest && (v == COMPARE_UNANSWERED || !(worse > worst))))
                continue;
            gravest = v;
            worst = worse;
            snprintf(name, sizeof(name), "%s %s", bench_stats_op_name(op), series_figures[f].title);
        }
    if (gravest == COMPARE_UNANSWERED)
        find(c, COMPARE_FAILED,
             "worse: %s%s, because too few operations were answered to reach that percentile", name,
             place);
    else if (gravest == COMPARE_WORSE)
        find(c, COMPARE_FAILED, "worse by %.1f %%: %s%s", worst, name, place);
    else if (gravest == COMPARE_UNSURE)
        find(c, COMPARE_INCONCLUSIVE,
             "inconclusive%s: %s is worse, which may be chance; raise --repeat", place, name);
    else if (gravest <= COMPARE_FEW && !row->points[0]->flaw && !row->points[s]->flaw)
        find(c, COMPARE_INCONCLUSIVE, "inconclusive%s: no statistic can be judged", place);
}

static void judge_point(struct compare *c, struct compare_row *row, unsigned s, double alarm)
{
    char place[FINDING_BYTES / 2];
    place_of(c, row, s, place);
    if (!row->points[0] || !row->points[s]) {
        if (row->points[0] || row->points[s])
            find(c, COMPARE_INCONCLUSIVE, "inconclusive%s: %s lacks this load", place,
                 c->series[row->points[0] ? s : 0].label);
        return;
    }
    const char *difference = load_difference(row, s);
    if (difference) {
        find(c, COMPARE_INCONCLUSIVE, "inconclusive%s: the loads differ in %s", place, difference);
        return;
    }
    for (unsigned op = 0; op < SERIES_OPS; op++)
        for (enum series_figure f = 0; f < SERIES_FIGURES; f++)
            row->verdicts[s][op][f] = judge_figure(c, row, s, op, f, alarm);
    find_gravest(c, row, s, place);
    const unsigned flawed = row->points[s]->flaw ? s : 0;
    if (row->points[flawed]->flaw)
        find(c, COMPARE_INCONCLUSIVE, "inconclusive%s: %s when %s was measured", place,
             row->points[flawed]->flaw, c->series[flawed].label);
}

/* ---- the comparison ---- */

static unsigned count_tests(const struct compare *c)
{
    unsigned tests = 0;
    for (const struct compare_row *row = c->rows; row < c->rows + c->row_count; row++)
        for (unsigned s = 1; s < c->count; s++)
            for (unsigned op = 0; op < SERIES_OPS; op++)
                for (enum series_figure f = 0; f < SERIES_FIGURES; f++)
                    tests += is_judged(f) && isfinite(compare_change(row, s, op, f)) &&
                             has_samples(row->points[0], row->points[s], op, f);
    return tests;
}

void compare_init(struct compare *c, const struct series *series, unsigned count, double limit)
{
    ASSERT(count >= 1 && count <= COMPARE_SERIES_MAX);
    *c = (struct compare){
        .series = series, .count = count, .gated = !isnan(limit), .limit = fmax(limit, 0)};
    make_rows(c);
    /* The tests share FALSE_ALARMS (Bonferroni's correction), because among dozens of figures one
     * would otherwise stand out by chance. */
    const double alarm = FALSE_ALARMS / fmax(count_tests(c), 1);
    for (unsigned s = 0; s < count; s++) {
        if (series[s].ended_early)
            find(c, COMPARE_INCONCLUSIVE, "inconclusive: the experiment of %s ended early",
                 series[s].label);
        for (unsigned i = 0; s > 0 && i < c->row_count; i++)
            judge_point(c, &c->rows[i], s, alarm);
    }
}

void compare_release(struct compare *c)
{
    for (unsigned i = 0; i < c->finding_count; i++)
        mem_free(c->findings[i].text);
    mem_free(c->findings);
    mem_free(c->rows);
}
