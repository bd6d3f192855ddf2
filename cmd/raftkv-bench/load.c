/*
 * raftkv-bench without a command: parses the options of a measurement, and runs it (see
 * lib/bench/bench.h).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-bench/command.h"
#include "cmd/raftkv-bench/outputs.h"
#include "lib/base/limits.h"
#include "lib/base/prng.h"
#include "lib/bench/report.h"
#include "lib/client/auth_options.h"
#include "lib/client/context.h"
#include "lib/client/tls_options.h"
#include "lib/net/url.h"

enum {
    PATH_BYTES = 4096,
    SEED_MAX = 1000000000,
    RATE_MAX = 10000000,
    LOCAL_MAX = 7,
    SCAN_DEFAULT = 100,
};

static const char *const consistency_words[] = {"linearizable", "lease", "stale", nullptr};
static const char *const order_words[] = {"uniform", "zipfian", "sequential", "latest", nullptr};
static const char *const target_words[] = {"all", "leader", nullptr};
static const char *const arrivals_words[] = {"even", "poisson", nullptr};
static const char *const output_words[] = {"text", "json", nullptr};
static const char *const workload_words[] = {
    "put", "get", "delete", "scan", "conditional", "mixed", "a",    "b",    "c",
    "d",   "e",   "f",      "txn",  "counter",     "watch", "lock", nullptr};
static const char *const protocol_words[] = {"http", "etcd", nullptr};

static const char *endpoints_text, *program_text, *ratio_text, *prefix_text, *keys_file;
static const char *value_text = "100", *seed_text, *slo_text, *history_path;
static const char *csv_path, *hdr_path, *html_path;
static int consistency_word = -1, order_word = -1, target_word, arrivals_word, output_word;
static int workload_word = -1, protocol_word;
static uint64_t local, keys_count, preload, clients = 64, connections, threads = 1, rate, watchers;
static uint64_t ramp_ms, warmup_ms, time_ms, count, timeout_ms = 5000, scan_max = SCAN_DEFAULT;

static const struct opt options[] = {
    {
        .name = "endpoints",
        .type = OPT_STRING,
        .value = &endpoints_text,
        .argument = "URL,…",
        .help = "the cluster to test (default: RAFTKV_ENDPOINTS, the current context, or " URL_LOCAL
                ")",
    },
    CONTEXT_OPTION,
    {
        .name = "local",
        .type = OPT_UINT,
        .value = &local,
        .argument = "N",
        .help = "start a temporary cluster of N nodes",
        .min = 1,
        .max = LOCAL_MAX,
    },
    {
        .name = "node-program",
        .type = OPT_STRING,
        .value = &program_text,
        .argument = "FILE",
        .help = "node executable for --local (default: raftkv-node in this program's directory)",
    },
    {
        .name = "target",
        .type = OPT_WORD,
        .value = &target_word,
        .argument = "all|leader",
        .help = "spread requests over all endpoints, or send them to the leader",
        .words = target_words,
        .fallback = "all",
    },
    {
        .name = "protocol",
        .type = OPT_WORD,
        .value = &protocol_word,
        .argument = "http|etcd",
        .help = "RaftKV's HTTP API, or etcd's gRPC API on an etcd port or a real etcd",
        .words = protocol_words,
        .fallback = "http",
    },
    {
        .name = "workload",
        .letter = 'w',
        .type = OPT_WORD,
        .value = &workload_word,
        .argument = "NAME",
        .help = "the mix of operations; see Workloads",
        .words = workload_words,
        .fallback = "mixed; get with --key-file",
    },
    {
        .name = "ratio",
        .type = OPT_STRING,
        .value = &ratio_text,
        .argument = "OP=N,…",
        .help = "weights for the mixed workload: put, insert, get, delete, scan, conditional",
        .fallback = "get=50,put=50",
    },
    {
        .name = "watchers",
        .type = OPT_UINT,
        .value = &watchers,
        .argument = "N",
        .help = "number of watchers in the watch workload",
        .min = 1,
        .max = BENCH_CLIENTS_MAX,
        .fallback = "1",
    },
    {
        .name = "keys",
        .type = OPT_UINT,
        .value = &keys_count,
        .argument = "N",
        .help = "number of distinct keys",
        .min = 1,
        .max = KEYS_COUNT_MAX,
        .fallback = "the value of --preload, or 10000; 1 for lock",
    },
    {
        .name = "key-order",
        .type = OPT_WORD,
        .value = &order_word,
        .argument = "ORDER",
        .help = "uniform, zipfian, sequential or latest (default: set by the workload)",
        .words = order_words,
    },
    {
        .name = "key-prefix",
        .type = OPT_STRING,
        .value = &prefix_text,
        .argument = "TEXT",
        .help = "prefix of all keys",
        .fallback = "bench/, plus a random part with --history",
    },
    {
        .name = "key-file",
        .type = OPT_STRING,
        .value = &keys_file,
        .argument = "FILE",
        .help = "read the keys from this file, one per line",
    },
    {
        .name = "value-size",
        .type = OPT_STRING,
        .value = &value_text,
        .argument = "N[..M]",
        .help = "value size in bytes, or a uniformly random size from N to M",
        .fallback = "100",
    },
    {
        .name = "scan-length",
        .type = OPT_UINT,
        .value = &scan_max,
        .argument = "N",
        .help = "each scan requests a uniformly random number of items from 1 to N",
        .min = 1,
        .max = LIMIT_PAGE_ITEMS,
        .fallback = "100",
    },
    {
        .name = "preload",
        .type = OPT_UINT,
        .value = &preload,
        .argument = "N",
        .help = "write N keys before the measurement starts",
        .min = 1,
        .max = KEYS_COUNT_MAX,
    },
    {
        .name = "clients",
        .letter = 'c',
        .type = OPT_UINT,
        .value = &clients,
        .argument = "N",
        .help = "number of clients, each with at most one request in flight",
        .min = 1,
        .max = BENCH_CLIENTS_MAX,
        .fallback = "64",
    },
    {
        .name = "connections",
        .type = OPT_UINT,
        .value = &connections,
        .argument = "N",
        .help = "maximum number of TCP connections (default: one per client)",
        .min = 1,
        .max = BENCH_CLIENTS_MAX,
    },
    {
        .name = "threads",
        .letter = 't',
        .type = OPT_UINT,
        .value = &threads,
        .argument = "N",
        .help = "number of threads that generate the load",
        .min = 1,
        .max = BENCH_THREADS_MAX,
        .fallback = "1",
    },
    {
        .name = "rate",
        .letter = 'r',
        .type = OPT_UINT,
        .value = &rate,
        .argument = "N",
        .help = "start N operations per second in an open loop (default: a closed loop)",
        .min = 1,
        .max = RATE_MAX,
    },
    {
        .name = "arrivals",
        .type = OPT_WORD,
        .value = &arrivals_word,
        .argument = "even|poisson",
        .help = "spacing of the requests in an open loop",
        .words = arrivals_words,
        .fallback = "even",
    },
    {
        .name = "ramp",
        .type = OPT_DURATION,
        .value = &ramp_ms,
        .argument = "DUR",
        .help = "raise the load gradually for this long, without measuring",
        .max = 86400000,
        .fallback = "0",
    },
    {
        .name = "warmup",
        .type = OPT_DURATION,
        .value = &warmup_ms,
        .argument = "DUR",
        .help = "then run the full load for this long, without measuring",
        .max = 86400000,
        .fallback = "0",
    },
    {
        .name = "time",
        .letter = 'd',
        .type = OPT_DURATION,
        .value = &time_ms,
        .argument = "DUR",
        .help = "duration of the measurement",
        .min = 1,
        .max = 604800000,
        .fallback = "10s",
    },
    {
        .name = "count",
        .letter = 'n',
        .type = OPT_UINT,
        .value = &count,
        .argument = "N",
        .help = "stop after N operations; there is then no time limit unless --time is given",
        .min = 1,
        .max = UINT64_C(1) << 50,
    },
    {
        .name = "timeout",
        .type = OPT_DURATION,
        .value = &timeout_ms,
        .argument = "DUR",
        .help = "time limit for each request",
        .min = 1,
        .max = 600000,
        .fallback = "5s",
    },
    {
        .name = "consistency",
        .type = OPT_WORD,
        .value = &consistency_word,
        .argument = "linearizable|lease|stale",
        .help = "read consistency (default: the node's setting)",
        .words = consistency_words,
    },
    {
        .name = "seed",
        .type = OPT_STRING,
        .value = &seed_text,
        .argument = "N",
        .help = "random seed for keys, operations and arrival times",
    },
    {
        .name = "slo",
        .type = OPT_STRING,
        .value = &slo_text,
        .argument = "OBJECTIVE,…",
        .help = "objectives to check, such as put.p99<10ms,get.p99<5ms,errors<0.1%",
    },
    {
        .name = "output",
        .letter = 'o',
        .type = OPT_WORD,
        .value = &output_word,
        .argument = "text|json",
        .help = "format of the result on standard output",
        .words = output_words,
        .fallback = "text",
    },
    {
        .name = "csv",
        .type = OPT_STRING,
        .value = &csv_path,
        .argument = "FILE",
        .help = "write the statistics of each second as CSV",
    },
    {
        .name = "hdr",
        .type = OPT_STRING,
        .value = &hdr_path,
        .argument = "FILE",
        .help = "write percentiles in HdrHistogram's format, and FILE.OP for each operation",
    },
    {
        .name = "html",
        .type = OPT_STRING,
        .value = &html_path,
        .argument = "FILE",
        .help = "write an HTML page with charts",
    },
    {
        .name = "history",
        .type = OPT_STRING,
        .value = &history_path,
        .argument = "FILE",
        .help = "record a client history of all requests and responses, for raftkv-check history",
    },
    TLS_OPTIONS,
    AUTH_OPTIONS,
};

static struct slo_set slo;
static struct outputs outputs;
static char program_path[PATH_BYTES], prefix[KEYS_PREFIX_BYTES];

/* ---- options ---- */

static int parse_value(struct bench_options *o)
{
    char low[32] = "";
    const char *dots = strstr(value_text, ".."), *high = dots ? dots + 2 : value_text;
    size_t len = dots ? (size_t)(dots - value_text) : strlen(value_text);
    uint64_t from, to;
    if (len < sizeof(low))
        memcpy(low, value_text, len);
    if (opt_parse_bytes(low, &from) != 0 || opt_parse_bytes(high, &to) != 0 || from > to ||
        to > LIMIT_VALUE_BYTES_CEILING)
        return command_usage(
            &load_command,
            "--value-size: '%s' is neither a size N nor a range N..M of at most %d bytes",
            value_text, LIMIT_VALUE_BYTES_CEILING);
    if (history_path && from < BENCH_STAMP_BYTES)
        return command_usage(&load_command,
                             "--value-size: --history needs values of at least %d bytes, so that "
                             "each value is unique",
                             BENCH_STAMP_BYTES);
    o->value_min = (uint32_t)from;
    o->value_max = (uint32_t)to;
    return 0;
}

static int parse_workload(struct bench_options *o)
{
    struct err err;
    /* Keys that the user has chosen may hold real data, so only a workload that is named overwrites them. */
    const bool named = workload_word >= 0 || ratio_text;
    o->workload = *bench_workload_find(workload_word >= 0    ? workload_words[workload_word]
                                       : keys_file && !named ? "get"
                                                             : "mixed");
    o->scan_max = (uint32_t)scan_max;
    if (ratio_text && strcmp(o->workload.name, "mixed") != 0)
        return command_usage(&load_command, "--ratio applies only to --workload mixed, not %s",
                             o->workload.name);
    if (ratio_text) {
        o->workload.summary = ratio_text;
        if (bench_workload_parse_ratio(&o->workload, ratio_text, &err) != 0)
            return command_usage(&load_command, "--ratio: %s", err.text);
    }
    o->keys_must_be_new =
        prefix_text && (!named || (preload && !bench_workload_writes(&o->workload)));
    if (keys_file && preload && !bench_workload_writes(&o->workload))
        return command_usage(&load_command,
                             "--preload would overwrite the keys of --key-file, so it needs a "
                             "workload that writes, such as -w put");
    if (history_path && o->workload.ratio[BENCH_SCAN] > 0)
        return command_usage(
            &load_command, "--history cannot record range scans; choose a workload without scans");
    return 0;
}

static int parse_coordination(struct bench_options *o)
{
    const struct bench_workload *w = &o->workload;
    bool locks = w->ratio[BENCH_LOCK] > 0, adds = w->ratio[BENCH_ADD] > 0;
    const char *unfit = history_path                 ? "history"
                        : keys_file                  ? "key-file"
                        : preload && (locks || adds) ? "preload"
                                                     : nullptr;
    o->watchers = !w->watched ? 0 : watchers ? (uint32_t)watchers : 1;
    if (unfit && bench_workload_coordinates(w))
        return command_usage(&load_command, "--%s cannot be used with workload %s", unfit, w->name);
    if (watchers && !w->watched)
        return command_usage(&load_command, "--watchers applies only to --workload watch");
    if (w->watched && o->value_min < BENCH_STAMP_BYTES)
        return command_usage(&load_command,
                             "--value-size: workload watch needs values of at least %d bytes, "
                             "which carry the time of the put",
                             BENCH_STAMP_BYTES);
    if (locks && keys_count > BENCH_LOCKS_MAX)
        return command_usage(&load_command, "--keys: workload lock can use at most %d",
                             BENCH_LOCKS_MAX);
    return 0;
}

static int parse_protocol(struct bench_options *o)
{
    bool lease_reads = o->consistency && strcmp(o->consistency, "lease") == 0;
    const char *unfit = o->workload.ratio[BENCH_ADD] ? "workload counter: it has no additions"
                        : lease_reads                ? "--consistency lease: it has no lease reads"
                        : o->leader_only ? "--target leader: its responses name no leader"
                        : connections    ? "--connections: each client has its own connection"
                                         : nullptr;
    o->etcd = protocol_word == 1;
    if (!o->etcd)
        return 0;
    if (unfit)
        return command_usage(&load_command, "--protocol etcd cannot be used with %s", unfit);
    if (!local && !program_option_given("endpoints") && !context_option)
        return command_usage(&load_command, "--protocol etcd needs --endpoints or --local");
    if (!o->consistency)
        o->consistency = "linearizable";
    return 0;
}

static int parse_keys(struct bench_options *o)
{
    o->preload = preload;
    o->keys = (struct keys_options){.order = o->workload.order, .file = keys_file};
    o->keys.count = keys_count                      ? keys_count
                    : preload                       ? preload
                    : o->workload.ratio[BENCH_LOCK] ? 1
                                                    : 10000;
    if (order_word >= 0)
        o->keys.order = (enum keys_order)order_word;
    if (keys_file && (keys_count || prefix_text))
        return command_usage(&load_command, "--key-file and --%s cannot be used together",
                             keys_count ? "keys" : "key-prefix");
    if (keys_file && o->workload.inserts > 0)
        return command_usage(&load_command,
                             "--key-file cannot be used with workload %s, which inserts new keys",
                             o->workload.name);
    if (!keys_file && preload > o->keys.count)
        return command_usage(&load_command, "--preload must not exceed --keys, which is %" PRIu64,
                             o->keys.count);
    if (prefix_text && strlen(prefix_text) >= sizeof(prefix))
        return command_usage(&load_command, "--key-prefix must not be longer than %d bytes",
                             KEYS_PREFIX_BYTES - 1);
    if (!prefix_text &&
        bench_workload_coordinates(&o->workload)) /* a put must not overwrite a counter or a lock */
        snprintf(prefix, sizeof(prefix), "bench/%s-", o->workload.name);
    else if (prefix_text || !history_path)
        snprintf(prefix, sizeof(prefix), "%s", prefix_text ? prefix_text : "bench/");
    else /* a history assumes that its keys are absent at the start */
        snprintf(prefix, sizeof(prefix), "bench/%08x-", (unsigned)random_id());
    o->keys.prefix = prefix;
    return 0;
}

static int parse_load(struct bench_options *o)
{
    o->clients = (uint32_t)clients;
    o->connections = (uint32_t)(connections ? connections : clients);
    o->threads = (uint32_t)threads;
    o->rate = (double)rate;
    o->arrivals = (enum arrivals_kind)arrivals_word;
    o->ramp_ms = ramp_ms;
    o->warmup_ms = warmup_ms;
    o->time_ms = time_ms ? time_ms : count ? 0 : 10000;
    o->count = count;
    o->timeout_ms = (uint32_t)timeout_ms;
    if (threads > clients || (connections && threads > connections))
        return command_usage(&load_command, "--threads must not exceed --%s",
                             threads > clients ? "clients" : "connections");
    o->seed = 1 + random_id() % SEED_MAX;
    if (seed_text && (opt_parse_uint(seed_text, &o->seed) != 0 || o->seed == 0))
        return command_usage(&load_command, "--seed: '%s' is not a positive number", seed_text);
    return 0;
}

static int parse_cluster(struct bench_options *o)
{
    struct err err;
    o->leader_only = target_word == 1;
    o->consistency = consistency_word >= 0 ? consistency_words[consistency_word] : nullptr;
    if (local && (endpoints_text || context_option))
        return command_usage(&load_command, "use either --%s or --local, not both",
                             endpoints_text ? "endpoints" : "context");
    if (program_text && !local)
        return command_usage(&load_command, "--node-program applies only with --local");
    o->local = (uint32_t)local;
    o->node_program = program_path;
    if (!local) {
        if (context_apply(&endpoints_text, nullptr, &err) != 0)
            return command_usage(&load_command, "%s", err.text);
        o->endpoints = endpoints_text ? endpoints_text : URL_LOCAL;
        return 0;
    }
    if (program_text)
        snprintf(program_path, sizeof(program_path), "%s", program_text);
    else if (!program_beside("raftkv-node", program_path, sizeof(program_path)))
        return command_usage(
            &load_command,
            "cannot find raftkv-node in this program's directory; use --node-program");
    if (access(program_path, X_OK) == 0)
        return 0;
    return command_usage(&load_command, "--node-program: %s: %s", program_path, strerror(errno));
}

static int parse_security(struct bench_options *o)
{
    struct err err;
    int code = local ? tls_options_refuse("the nodes of --local use plain HTTP", &err)
                     : tls_options_start(o->endpoints, &err);
    if (code == 0)
        code = local ? auth_options_refuse("the nodes of --local have no users", &err)
                     : auth_options_start(o->endpoints, &err);
    return code == 0 ? 0 : command_usage(&load_command, "%s", err.text);
}

static int parse_output(void)
{
    struct err err;
    if (slo_text && slo_parse(&slo, slo_text, &err) != 0)
        return command_usage(&load_command, "--slo: %s", err.text);
    outputs = (struct outputs){csv_path, hdr_path, html_path, keys_file, history_path, output_word};
    return outputs_check(&outputs);
}

static int parse(struct bench_options *o)
{
    int (*const parts[])(struct bench_options *) = {
        parse_value, parse_workload, parse_coordination, parse_keys,
        parse_load,  parse_cluster,  parse_protocol,     parse_security};
    int status = parse_output();
    memset(o, 0, sizeof(*o));
    o->history = history_path;
    for (size_t i = 0; status == 0 && i < sizeof(parts) / sizeof(parts[0]); i++)
        status = parts[i](o);
    return status;
}

/* ---- the measurement ---- */

static int run_load(int, const char *const *)
{
    static struct bench_report report;
    struct bench_options o;
    struct err err;
    int status = parse(&o);
    if (status != 0)
        return status;
    if (isatty(STDERR_FILENO))
        o.show = outputs_show;
    int code = bench_execute(&o, &report, &err);
    if (o.show)
        fprintf(stderr, "\r\x1b[K");
    if (report.tls_note[0])
        fprintf(stderr, "raftkv-bench: %s\n", report.tls_note);
    if (code != 0) {
        bench_report_release(&report);
        auth_options_advise(code, &err);
        return command_failed(&load_command, &err);
    }
    if (report.keys_note[0])
        fprintf(stderr, "raftkv-bench: %s\n", report.keys_note);
    struct bench_result result = {.options = &o, .report = &report, .slo = &slo};
    int judged = outputs_judge(&slo, &report);
    status = outputs_write(&outputs, &result);
    bench_report_release(&report);
    return status == EXIT_DONE ? judged : status;
}

const struct program_command load_command = {
    .name = "load",
    .usage = "[options]",
    .summary = "put a cluster under load",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .run = run_load,
};
