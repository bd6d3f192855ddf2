/*
 * raftkv-bench without a command: the options of a measurement, its live line, its reports
 * (lib/bench/bench.h).
 */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-bench/command.h"
#include "lib/base/limits.h"
#include "lib/base/prng.h"
#include "lib/base/text_file.h"
#include "lib/bench/report.h"
#include "lib/bench/text.h"
#include "lib/net/url.h"

enum {
    PATH_BYTES = 4096,
    SEED_MAX = 1000000000,
    RATE_MAX = 10000000,
    LOCAL_MAX = 7,
    SCAN_DEFAULT = 100,
    STAMP_BYTES = 24, /* of a value, that make it unlike all others: for a history */
};

static const char *const consistency_words[] = {"linearizable", "lease", "stale", NULL};
static const char *const order_words[] = {"uniform", "zipfian", "sequential", "latest", NULL};
static const char *const target_words[] = {"all", "leader", NULL};
static const char *const arrivals_words[] = {"even", "poisson", NULL};
static const char *const output_words[] = {"text", "json", NULL};
static const char *const workload_words[] = {
    "put", "get", "delete", "scan", "conditional", "mixed", "a", "b", "c", "d", "e", "f", NULL};

static const char *endpoints_text, *program_text, *ratio_text, *prefix_text, *keys_file;
static const char *value_text = "100", *seed_text, *slo_text, *history_path;
static const char *csv_path, *hdr_path, *html_path;
static int consistency_word = -1, order_word = -1, target_word, arrivals_word, output_word;
static int workload_word = 5;
static uint64_t local, keys_count, preload, clients = 64, connections, threads = 1, rate;
static uint64_t ramp_ms, warmup_ms, time_ms, count, timeout_ms = 5000, scan_max = SCAN_DEFAULT;

static const struct opt options[] = {
    {
        .name = "endpoints",
        .type = OPT_STRING,
        .value = &endpoints_text,
        .argument = "URL,…",
        .help = "a running cluster; RAFTKV_ENDPOINTS, or " URL_LOCAL,
    },
    {
        .name = "local",
        .type = OPT_UINT,
        .value = &local,
        .argument = "N",
        .help = "start so many nodes, and remove them in the end",
        .min = 1,
        .max = LOCAL_MAX,
    },
    {
        .name = "node-program",
        .type = OPT_STRING,
        .value = &program_text,
        .argument = "FILE",
        .help = "program of those nodes; raftkv-node beside this program",
    },
    {
        .name = "target",
        .type = OPT_WORD,
        .value = &target_word,
        .argument = "all|leader",
        .help = "spread over all endpoints, or follow the leader",
        .words = target_words,
        .fallback = "all",
    },
    {
        .name = "workload",
        .letter = 'w',
        .type = OPT_WORD,
        .value = &workload_word,
        .argument = "NAME",
        .help = "what is asked for, see Workloads",
        .words = workload_words,
        .fallback = "mixed",
    },
    {
        .name = "ratio",
        .type = OPT_STRING,
        .value = &ratio_text,
        .argument = "OP=N,…",
        .help = "parts of the operations of mixed: put, insert, get, delete, scan, conditional",
        .fallback = "get=50,put=50",
    },
    {
        .name = "keys",
        .type = OPT_UINT,
        .value = &keys_count,
        .argument = "N",
        .help = "different keys, or as many as --preload",
        .min = 1,
        .max = KEYS_COUNT_MAX,
        .fallback = "10000",
    },
    {
        .name = "key-order",
        .type = OPT_WORD,
        .value = &order_word,
        .argument = "ORDER",
        .help = "uniform, zipfian, sequential or latest; as the workload likes",
        .words = order_words,
    },
    {
        .name = "key-prefix",
        .type = OPT_STRING,
        .value = &prefix_text,
        .argument = "TEXT",
        .help = "what keys begin with; with --history something new",
        .fallback = "bench-",
    },
    {
        .name = "key-file",
        .type = OPT_STRING,
        .value = &keys_file,
        .argument = "FILE",
        .help = "take the keys from there, one a line",
    },
    {
        .name = "value-size",
        .type = OPT_STRING,
        .value = &value_text,
        .argument = "N[..M]",
        .help = "bytes of a value, or drawn evenly from N to M",
        .fallback = "100",
    },
    {
        .name = "scan-length",
        .type = OPT_UINT,
        .value = &scan_max,
        .argument = "N",
        .help = "items of a scan, drawn evenly from 1 to N",
        .min = 1,
        .max = LIMIT_PAGE_ITEMS,
        .fallback = "100",
    },
    {
        .name = "preload",
        .type = OPT_UINT,
        .value = &preload,
        .argument = "N",
        .help = "put so many keys before anything is measured",
        .min = 1,
        .max = KEYS_COUNT_MAX,
    },
    {
        .name = "clients",
        .letter = 'c',
        .type = OPT_UINT,
        .value = &clients,
        .argument = "N",
        .help = "requests under way at a time",
        .min = 1,
        .max = BENCH_CLIENTS_MAX,
        .fallback = "64",
    },
    {
        .name = "connections",
        .type = OPT_UINT,
        .value = &connections,
        .argument = "N",
        .help = "TCP connections at most; one a client",
        .min = 1,
        .max = BENCH_CLIENTS_MAX,
    },
    {
        .name = "threads",
        .letter = 't',
        .type = OPT_UINT,
        .value = &threads,
        .argument = "N",
        .help = "threads of this program",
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
        .help =
            "open loop: so many operations a second, whatever the answers do; without: closed loop",
        .min = 1,
        .max = RATE_MAX,
    },
    {
        .name = "arrivals",
        .type = OPT_WORD,
        .value = &arrivals_word,
        .argument = "even|poisson",
        .help = "distances of an open loop",
        .words = arrivals_words,
        .fallback = "even",
    },
    {
        .name = "ramp",
        .type = OPT_DURATION,
        .value = &ramp_ms,
        .argument = "DUR",
        .help = "begin with less and grow for so long; not counted",
        .max = 86400000,
        .fallback = "0",
    },
    {
        .name = "warmup",
        .type = OPT_DURATION,
        .value = &warmup_ms,
        .argument = "DUR",
        .help = "full load that is not counted",
        .max = 86400000,
        .fallback = "0",
    },
    {
        .name = "time",
        .letter = 'd',
        .type = OPT_DURATION,
        .value = &time_ms,
        .argument = "DUR",
        .help = "measure for so long",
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
        .help = "end after so many operations; without --time: only then",
        .min = 1,
        .max = UINT64_C(1) << 50,
    },
    {
        .name = "timeout",
        .type = OPT_DURATION,
        .value = &timeout_ms,
        .argument = "DUR",
        .help = "of a request",
        .min = 1,
        .max = 600000,
        .fallback = "5s",
    },
    {
        .name = "consistency",
        .type = OPT_WORD,
        .value = &consistency_word,
        .argument = "linearizable|lease|stale",
        .help = "of reads; as the nodes like",
        .words = consistency_words,
    },
    {
        .name = "seed",
        .type = OPT_STRING,
        .value = &seed_text,
        .argument = "N",
        .help = "draw keys, operations and arrivals from this number",
    },
    {
        .name = "slo",
        .type = OPT_STRING,
        .value = &slo_text,
        .argument = "OBJECTIVE,…",
        .help = "objectives: put.p99<10ms,get.p99<5ms,errors<0.1%",
    },
    {
        .name = "output",
        .letter = 'o',
        .type = OPT_WORD,
        .value = &output_word,
        .argument = "text|json",
        .help = "form of the result on stdout",
        .words = output_words,
        .fallback = "text",
    },
    {
        .name = "csv",
        .type = OPT_STRING,
        .value = &csv_path,
        .argument = "FILE",
        .help = "write a line a second",
    },
    {
        .name = "hdr",
        .type = OPT_STRING,
        .value = &hdr_path,
        .argument = "FILE",
        .help = "write percentiles as HdrHistogram does; FILE.OP for each operation",
    },
    {
        .name = "html",
        .type = OPT_STRING,
        .value = &html_path,
        .argument = "FILE",
        .help = "write a page with curves",
    },
    {
        .name = "history",
        .type = OPT_STRING,
        .value = &history_path,
        .argument = "FILE",
        .help = "record all that was asked and told, for raftkv-check history",
    },
};

static struct slo_set slo;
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
        return command_usage(&load_command,
                             "--value-size: '%s' is neither N nor N..M, bytes of at most %d",
                             value_text, LIMIT_VALUE_BYTES_CEILING);
    if (history_path && from < STAMP_BYTES)
        return command_usage(&load_command,
                             "--value-size: with --history at least %d bytes, which make each "
                             "value different",
                             STAMP_BYTES);
    o->value_min = (uint32_t)from;
    o->value_max = (uint32_t)to;
    return 0;
}

static int parse_workload(struct bench_options *o)
{
    struct err err;
    o->workload = *bench_workload_find(workload_words[workload_word]);
    o->scan_max = (uint32_t)scan_max;
    if (ratio_text && strcmp(o->workload.name, "mixed") != 0)
        return command_usage(&load_command, "--ratio is for --workload mixed, not %s",
                             o->workload.name);
    if (ratio_text) {
        o->workload.summary = ratio_text;
        if (bench_workload_parse_ratio(&o->workload, ratio_text, &err) != 0)
            return command_usage(&load_command, "--ratio: %s", err.text);
    }
    if (history_path && o->workload.ratio[BENCH_SCAN] > 0)
        return command_usage(&load_command,
                             "--history: scans of a range have no form in a history");
    return 0;
}

static int parse_keys(struct bench_options *o)
{
    o->preload = preload;
    o->keys = (struct keys_options){.order = o->workload.order, .file = keys_file};
    o->keys.count = keys_count ? keys_count : preload ? preload : 10000;
    if (order_word >= 0)
        o->keys.order = (enum keys_order)order_word;
    if (keys_file && (keys_count || prefix_text))
        return command_usage(&load_command, "--key-file says what --%s would",
                             keys_count ? "keys" : "key-prefix");
    if (keys_file && o->workload.inserts > 0)
        return command_usage(&load_command, "--key-file has no new keys, which workload %s inserts",
                             o->workload.name);
    if (!keys_file && preload > o->keys.count)
        return command_usage(&load_command, "--preload: more than --keys, %" PRIu64, o->keys.count);
    if (prefix_text && strlen(prefix_text) >= sizeof(prefix))
        return command_usage(&load_command, "--key-prefix: more than %d bytes",
                             KEYS_PREFIX_BYTES - 1);
    if (prefix_text || !history_path)
        snprintf(prefix, sizeof(prefix), "%s", prefix_text ? prefix_text : "bench-");
    else /* what a history does not tell of must not be there */
        snprintf(prefix, sizeof(prefix), "bench-%08x-", (unsigned)random_id());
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
        return command_usage(&load_command, "--threads: more than --%s",
                             threads > clients ? "clients" : "connections");
    o->seed = 1 + random_id() % SEED_MAX;
    if (seed_text && (opt_parse_uint(seed_text, &o->seed) != 0 || o->seed == 0))
        return command_usage(&load_command, "--seed: '%s' is not a positive number", seed_text);
    return 0;
}

static int parse_cluster(struct bench_options *o)
{
    const char *variable = getenv("RAFTKV_ENDPOINTS");
    o->leader_only = target_word == 1;
    o->consistency = consistency_word >= 0 ? consistency_words[consistency_word] : NULL;
    if (local && endpoints_text)
        return command_usage(&load_command, "either --endpoints or --local");
    if (program_text && !local)
        return command_usage(&load_command, "--node-program is for --local");
    o->local = (uint32_t)local;
    o->node_program = program_path;
    if (!local) {
        o->endpoints = endpoints_text          ? endpoints_text
                       : variable && *variable ? variable
                                               : URL_LOCAL;
        return 0;
    }
    if (program_text)
        snprintf(program_path, sizeof(program_path), "%s", program_text);
    else if (!program_beside("raftkv-node", program_path, sizeof(program_path)))
        return command_usage(&load_command, "raftkv-node is not found: use --node-program");
    if (access(program_path, X_OK) == 0)
        return 0;
    return command_usage(&load_command, "--node-program: %s: %s", program_path, strerror(errno));
}

/* Before the load, not after it: what cannot be written in the end. */
static int check_file(const char *option, const char *path)
{
    if (path && text_file_is_pipe(path) && access(path, W_OK) == 0)
        return 0; /* closing it would send its reader away */
    FILE *file = path ? fopen(path, "ae") : NULL;
    if (path && !file)
        return command_usage(&load_command, "--%s: %s: %s", option, path, strerror(errno));
    if (file)
        fclose(file);
    return 0;
}

/* After check_file, so that the reports exist. */
static int check_files_differ(void)
{
    const char *const names[] = {"key-file", "history", "csv", "hdr", "html"};
    const char *const paths[] = {keys_file, history_path, csv_path, hdr_path, html_path};
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
        for (size_t k = 0; k < i; k++)
            if (paths[i] && paths[k] && text_file_same(paths[i], paths[k]))
                return command_usage(&load_command, "--%s would overwrite the file of --%s",
                                     names[i], names[k]);
    return 0;
}

static int parse_output(void)
{
    struct err err;
    if (slo_text && slo_parse(&slo, slo_text, &err) != 0)
        return command_usage(&load_command, "--slo: %s", err.text);
    int status = check_file("csv", csv_path);
    if (status == 0)
        status = check_file("hdr", hdr_path);
    if (status == 0)
        status = check_file("html", html_path);
    return status == 0 ? check_files_differ() : status;
}

static int parse(struct bench_options *o)
{
    int (*const parts[])(struct bench_options *) = {parse_value, parse_workload, parse_keys,
                                                    parse_load, parse_cluster};
    int status = parse_output();
    memset(o, 0, sizeof(*o));
    o->history = history_path;
    for (size_t i = 0; status == 0 && i < sizeof(parts) / sizeof(parts[0]); i++)
        status = parts[i](o);
    return status;
}

/* ---- while it runs, and afterwards ---- */

static void show(void *argument, const struct bench_progress *p)
{
    char p99[TEXT_LATENCY_BYTES];
    (void)argument;
    text_latency((double)p->p99_us, p99, sizeof(p99));
    fprintf(stderr,
            "\r%s: %.0f s, %" PRIu64 " answered, %.0f/s, P99 %s, %" PRIu64 " errors, %" PRIu64
            " unknown\x1b[K",
            p->phase, p->elapsed_s, p->answered, p->answered_a_s, p99, p->failed, p->unknown);
    fflush(stderr);
}

static int write_failed(const char *path)
{
    struct err err;
    err_errno(&err, ERR_IO, errno, "%s", path);
    return command_failed(&load_command, &err);
}

/* The load has blocked SIGINT and SIGTERM, and the reader of a pipe may never come. */
static FILE *open_report(const char *path)
{
    sigset_t none;
    sigemptyset(&none);
    if (text_file_is_pipe(path))
        pthread_sigmask(SIG_SETMASK, &none, NULL);
    return fopen(path, "we");
}

typedef void print(FILE *out, const struct bench_result *r);

static int write_file(const char *path, print *what, const struct bench_result *r)
{
    FILE *file = path ? open_report(path) : NULL;
    if (!path)
        return EXIT_DONE;
    if (!file)
        return write_failed(path);
    what(file, r);
    bool broken = ferror(file);
    return fclose(file) != 0 || broken ? write_failed(path) : EXIT_DONE;
}

static int write_hdr(const char *path, const struct bench_result *r, unsigned op)
{
    FILE *file = open_report(path);
    if (!file)
        return write_failed(path);
    report_hdr(file, r, op);
    bool broken = ferror(file);
    return fclose(file) != 0 || broken ? write_failed(path) : EXIT_DONE;
}

/* All together in the file, each operation in one of its own. */
static int write_hdrs(const struct bench_result *r)
{
    char path[PATH_BYTES];
    int status = hdr_path ? write_hdr(hdr_path, r, BENCH_STATS_ALL) : EXIT_DONE;
    for (unsigned op = 0; hdr_path && status == EXIT_DONE && op < BENCH_OPS; op++) {
        if (r->report->stats.ops[op].latency.count == 0)
            continue;
        if (snprintf(path, sizeof(path), "%s.%s", hdr_path, bench_stats_op_name(op)) >=
            (int)sizeof(path))
            errno = ENAMETOOLONG, status = write_failed(hdr_path);
        else
            status = write_hdr(path, r, op);
    }
    return status;
}

static int write_reports(const struct bench_result *r)
{
    int status = write_file(csv_path, report_csv, r);
    if (status == EXIT_DONE)
        status = write_file(html_path, report_html, r);
    if (status == EXIT_DONE)
        status = write_hdrs(r);
    if (output_word)
        report_json(stdout, r);
    else
        report_text(stdout, r);
    return status;
}

static bool anything_answered(const struct bench_report *report)
{
    for (unsigned op = 0; op < BENCH_OPS; op++)
        if (report->stats.ops[op].rated > 0 || report->stats.ops[op].latency.count > 0)
            return true;
    return false;
}

static int judge(const struct bench_report *report)
{
    enum slo_verdict verdict = slo_judge(&slo, &report->stats, report->measured_us);
    if (verdict == SLO_VIOLATED)
        return EXIT_VIOLATED;
    if (report->why[0]) {
        fprintf(stderr, "raftkv-bench: %s\n", report->why);
        return EXIT_INCONCLUSIVE;
    }
    if (verdict == SLO_INCONCLUSIVE)
        return EXIT_INCONCLUSIVE;
    if (anything_answered(report))
        return EXIT_DONE;
    fprintf(stderr, "raftkv-bench: nothing was answered while it was measured\n");
    return EXIT_UNAVAILABLE;
}

static int run_load(int operand_count, const char *const *operands)
{
    static struct bench_report report;
    struct bench_options o;
    struct err err;
    (void)operand_count;
    (void)operands;
    int status = parse(&o);
    if (status != 0)
        return status;
    if (isatty(STDERR_FILENO))
        o.show = show;
    int code = bench_execute(&o, &report, &err);
    if (o.show)
        fprintf(stderr, "\r\x1b[K");
    if (code != 0) {
        bench_report_release(&report);
        return command_failed(&load_command, &err);
    }
    if (report.keys_note[0])
        fprintf(stderr, "raftkv-bench: %s\n", report.keys_note);
    struct bench_result result = {.options = &o, .report = &report, .slo = &slo};
    int judged = judge(&report);
    status = write_reports(&result);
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
