/* The statistics of a measurement; see stats.h. */
#include "lib/bench/stats.h"

#include <string.h>

#include "lib/base/check.h"

static unsigned kind_of(const struct bench_stats_end *end)
{
    int kind = end->begun ? end->code - ERR_FIRST_ : BENCH_STATS_NOT_BEGUN;
    ASSERT(kind >= 0 && kind < BENCH_STATS_KINDS);
    return (unsigned)kind;
}

const char *bench_stats_kind_name(unsigned kind)
{
    int code = (int)kind + ERR_FIRST_;
    if (kind == BENCH_STATS_NOT_BEGUN)
        return "not_begun";
    return code == ERR_UNKNOWN ? "no_reply" : err_name(code);
}

const char *bench_stats_op_name(unsigned op)
{
    return op == BENCH_STATS_ALL ? "all" : bench_op_name((enum bench_op)op);
}

void bench_stats_add(struct bench_stats *f, const struct bench_stats_end *end)
{
    struct bench_stats_op *op = &f->ops[end->op];
    bool answered = end->begun && end->code == 0;
    op->rated += answered && !end->late;
    if (end->early)
        return;
    if (answered) {
        hist_record(&op->latency, end->latency_us);
        op->absent += end->absent;
        op->unmet += end->unmet;
    } else if (end->unknown) {
        op->unknown[kind_of(end)]++;
    } else {
        op->errors[kind_of(end)]++;
    }
}

static void merge_op(struct bench_stats_op *into, const struct bench_stats_op *from)
{
    hist_merge(&into->latency, &from->latency);
    into->rated += from->rated;
    into->absent += from->absent;
    into->unmet += from->unmet;
    for (unsigned k = 0; k < BENCH_STATS_KINDS; k++) {
        into->errors[k] += from->errors[k];
        into->unknown[k] += from->unknown[k];
    }
}

void bench_stats_merge(struct bench_stats *into, const struct bench_stats *from)
{
    for (unsigned op = 0; op < BENCH_OPS; op++)
        merge_op(&into->ops[op], &from->ops[op]);
}

void stats_of(const struct bench_stats *f, unsigned op, struct bench_stats_op *out)
{
    memset(out, 0, sizeof(*out));
    for (unsigned i = 0; i < BENCH_OPS; i++)
        if (op == BENCH_STATS_ALL || op == i)
            merge_op(out, &f->ops[i]);
}

static uint64_t sum(const uint64_t kinds[BENCH_STATS_KINDS])
{
    uint64_t total = 0;
    for (unsigned k = 0; k < BENCH_STATS_KINDS; k++)
        total += kinds[k];
    return total;
}

uint64_t bench_stats_errors(const struct bench_stats_op *f)
{
    return sum(f->errors);
}

uint64_t bench_stats_unknown(const struct bench_stats_op *f)
{
    return sum(f->unknown);
}

double bench_stats_rate(const struct bench_stats_op *f, uint64_t measured_us)
{
    return measured_us > 0 ? (double)f->rated * 1e6 / (double)measured_us : 0;
}

uint64_t bench_stats_total(const struct bench_stats_op *f)
{
    return f->latency.count + bench_stats_errors(f) + bench_stats_unknown(f);
}

/* ---- statistics per second ---- */

void bench_stats_second_add(struct bench_stats_second *s, const struct bench_stats_end *end)
{
    if (end->begun && end->code == 0)
        hist_record(&s->latency, end->latency_us);
    else if (end->unknown)
        s->unknown++;
    else
        s->errors++;
}

void bench_stats_second_merge(struct bench_stats_second *into,
                              const struct bench_stats_second *from)
{
    hist_merge(&into->latency, &from->latency);
    into->errors += from->errors;
    into->unknown += from->unknown;
}

void bench_stats_second_row(const struct bench_stats_second *s, struct bench_stats_row *row)
{
    row->answered = s->latency.count;
    row->errors = s->errors;
    row->unknown = s->unknown;
    row->p50_us = hist_quantile(&s->latency, 0.5);
    row->p95_us = hist_quantile(&s->latency, 0.95);
    row->p99_us = hist_quantile(&s->latency, 0.99);
    row->p999_us = hist_quantile(&s->latency, 0.999);
    row->max_us = s->latency.max_us;
}
