/* The JSON report, a single object. series.c reads this format. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/base/version.h"
#include "lib/bench/report.h"
#include "lib/json/api.h"

const char *report_json_text(const char *text)
{
    return !text || utf8_valid(text, strlen(text)) ? text : "?";
}

static void put_options(struct json_writer *w, const struct bench_options *o)
{
    static const char *const orders[] = {"uniform", "zipfian", "sequential", "latest"};
    json_fields(w, "workload", report_json_text(o->workload.name), "ratio", JSON_OPEN_OBJECT);
    for (unsigned op = 0; op < BENCH_MIXED_OPS; op++)
        json_fields(w, bench_stats_op_name(op), o->workload.ratio[op]);
    json_fields(w, "insert", o->workload.inserts);
    json_end(w);
    json_fields(w, "keys", o->keys.count, "key_order", orders[o->keys.order], "value_bytes",
                JSON_ARRAY_OF(o->value_min, o->value_max), "clients", o->clients, "connections",
                o->connections, "threads", o->threads, "rate_wanted", json_fixed(o->rate, 3),
                "arrivals", o->arrivals == ARRIVALS_POISSON ? "poisson" : "even");
    json_fields(w, "ramp_ms", o->ramp_ms, "warmup_ms", o->warmup_ms, "timeout_ms", o->timeout_ms,
                "seed", o->seed, "local", o->local, "target", o->leader_only ? "leader" : "all",
                "protocol", o->etcd ? "etcd" : "http", "watchers", o->watchers, "scan_length",
                o->scan_max, "time_ms", o->time_ms, "count", o->count, "history", (bool)o->history);
    json_fields(w, "key_file", report_json_text(o->keys.file ? o->keys.file : ""), "node_variables",
                report_json_text(o->node_variables ? o->node_variables : ""), "consistency",
                report_json_text(o->consistency ? o->consistency : "node"));
}

static void put_kinds(struct json_writer *w, const char *name,
                      const uint64_t kinds[BENCH_STATS_KINDS])
{
    json_fields(w, name, JSON_OPEN_OBJECT);
    for (unsigned k = 0; k < BENCH_STATS_KINDS; k++)
        if (kinds[k] > 0)
            json_fields(w, bench_stats_kind_name(k), kinds[k]);
    json_end(w);
}

static void put_op(struct json_writer *w, const char *name, const struct bench_stats_op *f,
                   uint64_t measured_us)
{
    const struct hist *h = &f->latency;
    json_fields(w, name, JSON_OPEN_OBJECT, "total", bench_stats_total(f), "answered", h->count,
                "absent", f->absent, "unmet", f->unmet, "errors", bench_stats_errors(f), "unknown",
                bench_stats_unknown(f));
    put_kinds(w, "error_kinds", f->errors);
    put_kinds(w, "unknown_kinds", f->unknown);
    json_fields(w, "rate", json_fixed(bench_stats_rate(f, measured_us), 3));
    if (h->count > 0)
        json_fields(w, "mean_us", json_fixed((double)h->sum_us / (double)h->count, 1), "p50_us",
                    hist_quantile(h, 0.5), "p95_us", hist_quantile(h, 0.95), "p99_us",
                    hist_quantile(h, 0.99), "p999_us", hist_quantile(h, 0.999), "max_us",
                    h->max_us);
    json_end(w);
}

static void put_ops(struct json_writer *w, const struct bench_report *b)
{
    struct bench_stats_op *f = mem_alloc(sizeof(*f));
    json_fields(w, "operations", JSON_OPEN_OBJECT);
    for (unsigned op = 0; op <= BENCH_STATS_ALL; op++) {
        stats_of(&b->stats, op, f);
        if (op == BENCH_STATS_ALL || bench_stats_total(f) > 0)
            put_op(w, bench_stats_op_name(op), f, b->measured_us);
    }
    json_end(w);
    mem_free(f);
}

static void put_slo(struct json_writer *w, const struct slo_set *set)
{
    json_fields(w, "slo", JSON_OPEN_ARRAY);
    for (const struct slo *s = set->list; s < set->list + set->count; s++)
        json_write_object(w, "objective", report_json_text(s->text), "verdict",
                          slo_verdict_word(s->verdict), "value",
                          JSON_IF(s->verdict != SLO_INCONCLUSIVE, json_fixed(s->value, 3)));
    json_end(w);
}

static void put_seconds(struct json_writer *w, const struct bench_report *b)
{
    json_fields(w, "seconds", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < b->row_count; i++) {
        const struct bench_stats_row *row = &b->rows[i];
        json_write_object(w, "from_s", json_fixed(row->from_s, 3), "length_s",
                          json_fixed(row->seconds, 3), "phase", row->phase, "answered",
                          row->answered, "errors", row->errors, "unknown", row->unknown, "p50_us",
                          row->p50_us, "p95_us", row->p95_us, "p99_us", row->p99_us, "p999_us",
                          row->p999_us, "max_us", row->max_us);
    }
    json_end(w);
}

void report_json(FILE *out, const struct bench_result *r)
{
    const struct bench_report *b = r->report;
    struct json_writer *w = JSON_TO(out);
    json_begin(w, "tool", "raftkv-bench", "version", RAFTKV_VERSION);
    put_options(w, r->options);
    json_fields(w, "nodes", JSON_IF_NONZERO(b->nodes), "keys_missed", b->keys_missed, "measured_s",
                json_fixed((double)b->measured_us / 1e6, 6), "excluded", b->excluded);
    json_fields(w, "preload",
                JSON_OBJECT_OF("keys", b->preloaded, "seconds",
                               json_fixed((double)b->preload_us / 1e6, 3), "failed",
                               b->preload_failed));
    put_ops(w, b);
    json_fields(w, "due", b->due, "begun", b->begun, "rate_missed", b->rate_missed, "thread_cpu",
                json_fixed(b->thread_cpu, 3), "thread_waited", json_fixed(b->thread_waited, 3),
                "limited_by_bench", b->limited_by_us, "under_way",
                JSON_IF(r->options->rate <= 0, json_fixed(b->under_way, 1)), "ended_early",
                report_json_text(b->why));
    put_slo(w, r->slo);
    put_seconds(w, b);
    json_end_line(w);
}
