/* The text report. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/bench/report.h"
#include "lib/bench/text.h"

static const char *order_name(enum keys_order order)
{
    static const char *const names[] = {"uniform", "zipfian", "sequential", "latest"};
    return names[order];
}

void report_load(FILE *out, const struct bench_options *o, bool intensity)
{
    fprintf(out, "%s: %s; ", o->workload.name, o->workload.summary);
    if (o->keys.file)
        fprintf(out, "keys from %s", o->keys.file);
    else
        fprintf(out, "%" PRIu64 " keys", o->keys.count);
    fprintf(out, ", %s, values of %" PRIu32, order_name(o->keys.order), o->value_min);
    if (o->value_max > o->value_min)
        fprintf(out, " to %" PRIu32, o->value_max);
    fprintf(out, " bytes; ");
    fputs(o->rate > 0 ? "open loop" : "closed loop", out);
    if (o->rate > 0 && intensity)
        fprintf(out, ", %.0f/s", o->rate);
    if (o->rate > 0)
        fputs(o->arrivals == ARRIVALS_POISSON ? ", poisson" : ", even", out);
    if (intensity)
        fprintf(out, ", %" PRIu32 " clients, %" PRIu32 " connections", o->clients, o->connections);
    fprintf(out, ", %" PRIu32 " thread%s", o->threads, o->threads > 1 ? "s" : "");
    if (o->watchers > 0)
        fprintf(out, ", %" PRIu32 " watcher%s", o->watchers, o->watchers > 1 ? "s" : "");
    if (o->etcd)
        fputs("; etcd's API", out);
    if (o->local)
        fprintf(out, "; %" PRIu32 " local node%s", o->local, o->local > 1 ? "s" : "");
    if (o->node_variables && o->node_variables[0])
        fprintf(out, " with %s", o->node_variables);
    fprintf(out, "; %s, read consistency %s; seed %" PRIu64,
            o->leader_only ? "leader only" : "all endpoints",
            o->consistency ? o->consistency : "set by the nodes", o->seed);
}

static void print_times(FILE *out, const struct bench_result *r)
{
    const struct bench_options *o = r->options;
    const struct bench_report *b = r->report;
    if (o->preload > 0)
        fprintf(out, "preload        %" PRIu64 " keys in %.1f s, %" PRIu64 " failed\n",
                b->preloaded, (double)b->preload_us / 1e6, b->preload_failed);
    fprintf(out, "measured       %.1f s", (double)b->measured_us / 1e6);
    if (o->ramp_ms + o->warmup_ms > 0)
        fprintf(out, ", after %.1f s of ramp and warm-up, whose %" PRIu64 " answers do not count",
                (double)(o->ramp_ms + o->warmup_ms) / 1e3, b->excluded);
    fputc('\n', out);
}

static void print_latencies(FILE *out, const char *name, const struct bench_stats_op *f,
                            uint64_t measured_us)
{
    static const double quantiles[] = {0.5, 0.95, 0.99, 0.999};
    const struct hist *h = &f->latency;
    char text[TEXT_LATENCY_BYTES];
    fprintf(out, "%-12s %10" PRIu64 " %9.0f/s %8" PRIu64 " %8" PRIu64, name, h->count,
            bench_stats_rate(f, measured_us), bench_stats_errors(f), bench_stats_unknown(f));
    text_latency(h->count ? (double)h->sum_us / (double)h->count : 0, text, sizeof(text));
    fprintf(out, " %8s", h->count ? text : "-");
    for (size_t i = 0; i < sizeof(quantiles) / sizeof(quantiles[0]); i++) {
        text_latency((double)hist_quantile(h, quantiles[i]), text, sizeof(text));
        fprintf(out, " %8s", h->count ? text : "-");
    }
    text_latency((double)h->max_us, text, sizeof(text));
    fprintf(out, " %8s\n", h->count ? text : "-");
}

static void print_table(FILE *out, const struct bench_result *r, struct bench_stats_op *f)
{
    unsigned kinds = 0;
    fprintf(out, "\n%-12s %10s %11s %8s %8s %8s %8s %8s %8s %8s %8s\n", "", "answered", "rate",
            "errors", "unknown", "mean", "P50", "P95", "P99", "P99.9", "max");
    for (unsigned op = 0; op <= BENCH_STATS_ALL; op++) {
        stats_of(&r->report->stats, op, f);
        if (op < BENCH_STATS_ALL && bench_stats_total(f) == 0)
            continue;
        if (op < BENCH_STATS_ALL || kinds != 1)
            print_latencies(out, bench_stats_op_name(op), f, r->report->measured_us);
        kinds++;
    }
    fputc('\n', out);
}

static void print_kinds(FILE *out, const char *title, const struct bench_result *r, bool unknown,
                        struct bench_stats_op *f)
{
    bool first = true;
    for (unsigned op = 0; op < BENCH_OPS; op++) {
        stats_of(&r->report->stats, op, f);
        const uint64_t *kinds = unknown ? f->unknown : f->errors;
        for (unsigned k = 0; k < BENCH_STATS_KINDS; k++)
            if (kinds[k] > 0) {
                fprintf(out, "%s%s %s %" PRIu64, first ? title : ", ", bench_stats_op_name(op),
                        bench_stats_kind_name(k), kinds[k]);
                first = false;
            }
    }
    if (!first)
        fputc('\n', out);
}

const char *report_missed_keys(const struct bench_options *o)
{
    return o->workload.ratio[BENCH_DELETE] > 0 && o->preload >= o->keys.count
               ? "most operations found no key; raise --keys, or limit the deletes with --count"
               : "most operations found no key; --preload writes the keys first";
}

static void print_answers(FILE *out, const struct bench_result *r, struct bench_stats_op *f)
{
    stats_of(&r->report->stats, BENCH_STATS_ALL, f);
    const uint64_t deletes = r->report->stats.ops[BENCH_DELETE].absent;
    if (f->absent > deletes)
        fprintf(out, "absent         %" PRIu64 " reads found that the key does not exist\n",
                f->absent - deletes);
    if (deletes > 0)
        fprintf(out, "absent         %" PRIu64 " deletes found that the key does not exist\n",
                deletes);
    if (r->report->keys_missed)
        fprintf(out, "caution        %s\n", report_missed_keys(r->options));
    if (f->unmet > 0)
        fprintf(
            out, "unmet          %" PRIu64 " %s\n", f->unmet,
            r->options->workload.ratio[BENCH_LOCK] > 0
                ? "locks were not granted in time"
                : "conditional writes were rejected because another client wrote the key first");
}

static const char *limit_text(const struct bench_report *b)
{
    if (!b->limited_by_us)
        return bench_lacked_cores(b) ? "; this waiting is included in the latencies" : "";
    return bench_needs_threads(b)
               ? ": raftkv-bench itself is the limit; use more --threads, each with its own core"
               : ": raftkv-bench itself is the limit, because other processes are using its cores";
}

static void print_honesty(FILE *out, const struct bench_result *r)
{
    const struct bench_report *b = r->report;
    if (r->options->rate > 0)
        fprintf(out, "schedule       %" PRIu64 " requests due, %" PRIu64 " begun in time%s\n",
                b->due, b->begun, b->rate_missed ? ": the requested rate was NOT sustained" : "");
    else
        fprintf(out, "in flight      %.1f requests on average, from %" PRIu32 " clients\n",
                b->under_way, r->options->clients);
    fprintf(out,
            "busiest thread used %.0f %% of a core, and waited for a core %.0f %% of the time%s\n",
            b->thread_cpu * 100, b->thread_waited * 100, limit_text(b));
    if (b->why[0])
        fprintf(out, "ended early    %s\n", b->why);
}

static void print_slo(FILE *out, const struct slo_set *set)
{
    char value[TEXT_LATENCY_BYTES];
    for (unsigned i = 0; i < set->count; i++) {
        slo_value_text(&set->list[i], value, sizeof(value));
        fprintf(out, "SLO            %-24s %s: %s\n", set->list[i].text,
                slo_verdict_word(set->list[i].verdict), value);
    }
}

void report_text(FILE *out, const struct bench_result *r)
{
    struct bench_stats_op *f = mem_alloc(sizeof(*f));
    fputs("load           ", out);
    report_load(out, r->options, true);
    fputc('\n', out);
    print_times(out, r);
    print_table(out, r, f);
    print_kinds(out, "errors        ", r, false, f);
    print_kinds(out, "unknown       ", r, true, f);
    print_answers(out, r, f);
    print_honesty(out, r);
    print_slo(out, r->slo);
    mem_free(f);
}
