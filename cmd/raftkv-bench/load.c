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
#include "cmd/raftkv-bench/experiment.h"
#include "cmd/raftkv-bench/load_options.h"
#include "cmd/raftkv-bench/node_variables.h"
#include "cmd/raftkv-bench/outputs.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/bench/report.h"
#include "lib/client/auth_options.h"
#include "lib/client/context.h"
#include "lib/client/tls_options.h"
#include "lib/net/url.h"

enum { PATH_BYTES = 4096, SEED_MAX = 1000000000 };

static struct slo_set slo;
static struct outputs outputs;
static struct experiment experiment;
static char program_path[PATH_BYTES], prefix[KEYS_PREFIX_BYTES];

/* ---- options ---- */

static bool is_experiment(void)
{
    return experiment_runs(&experiment) > 1;
}

static int parse_experiment(struct bench_options *o)
{
    const char *unfit = given.history_path ? "history"
                        : given.csv_path   ? "csv"
                        : given.hdr_path   ? "hdr"
                                           : nullptr;
    experiment = (struct experiment){.repeat = given.repeat, .connections = given.connections};
    int status = experiment_parse_list(&experiment.clients, "--clients", given.clients_text,
                                       CLIENTS_DEFAULT, BENCH_CLIENTS_MAX);
    if (status == 0)
        status = experiment_parse_list(&experiment.rates, "--rate", given.rate_text, 0, RATE_MAX);
    if (status != 0)
        return status;
    if (experiment.clients.count > 1 && experiment.rates.count > 1)
        return command_usage(&load_command, "only one of --clients and --rate can be a list");
    if (is_experiment() && unfit)
        return command_usage(&load_command,
                             "--%s describes a single run, so it cannot be used with a list or "
                             "--repeat; -o json has the figures of every run",
                             unfit);
    experiment_aim(&experiment, 0, o);
    return 0;
}

static int parse_value(struct bench_options *o)
{
    char low[32] = "";
    const char *dots = strstr(given.value_text, ".."), *high = dots ? dots + 2 : given.value_text;
    size_t len = dots ? (size_t)(dots - given.value_text) : strlen(given.value_text);
    uint64_t from, to;
    if (len < sizeof(low))
        memcpy(low, given.value_text, len);
    if (opt_parse_bytes(low, &from) != 0 || opt_parse_bytes(high, &to) != 0 || from > to ||
        to > LIMIT_VALUE_BYTES_CEILING)
        return command_usage(
            &load_command,
            "--value-size: '%s' is neither a size N nor a range N..M of at most %d bytes",
            given.value_text, LIMIT_VALUE_BYTES_CEILING);
    if (given.history_path && from < BENCH_STAMP_BYTES)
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
    /* Keys that the user has chosen may hold real data, so they are overwritten only if the user
     * has also named a workload. */
    const bool named = given.workload_word >= 0 || given.ratio_text;
    o->workload =
        *bench_workload_find(given.workload_word >= 0    ? workload_words[given.workload_word]
                             : given.keys_file && !named ? "get"
                                                         : "mixed");
    o->scan_max = (uint32_t)given.scan_max;
    if (given.ratio_text && strcmp(o->workload.name, "mixed") != 0)
        return command_usage(&load_command, "--ratio applies only to --workload mixed, not %s",
                             o->workload.name);
    if (given.ratio_text) {
        o->workload.summary = given.ratio_text;
        if (bench_workload_parse_ratio(&o->workload, given.ratio_text, &err) != 0)
            return command_usage(&load_command, "--ratio: %s", err.text);
    }
    o->keys_must_be_new = given.prefix_text && !named;
    if (given.keys_file && given.preload && !bench_workload_writes(&o->workload))
        return command_usage(&load_command,
                             "--preload would overwrite the keys of --key-file, so it needs a "
                             "workload that writes, such as -w put");
    if (given.history_path && o->workload.ratio[BENCH_SCAN] > 0)
        return command_usage(
            &load_command, "--history cannot record range scans; choose a workload without scans");
    return 0;
}

static int parse_coordination(struct bench_options *o)
{
    const struct bench_workload *w = &o->workload;
    bool locks = w->ratio[BENCH_LOCK] > 0, adds = w->ratio[BENCH_ADD] > 0;
    const char *unfit = given.history_path                 ? "history"
                        : given.keys_file                  ? "key-file"
                        : given.preload && (locks || adds) ? "preload"
                                                           : nullptr;
    o->watchers = !w->watched ? 0 : given.watchers ? (uint32_t)given.watchers : 1;
    if (unfit && bench_workload_coordinates(w))
        return command_usage(&load_command, "--%s cannot be used with workload %s", unfit, w->name);
    if (given.watchers && !w->watched)
        return command_usage(&load_command, "--watchers applies only to --workload watch");
    if (w->watched && o->value_min < BENCH_STAMP_BYTES)
        return command_usage(&load_command,
                             "--value-size: workload watch needs values of at least %d bytes, "
                             "which carry the time of the put",
                             BENCH_STAMP_BYTES);
    if (locks && given.keys_count > BENCH_LOCKS_MAX)
        return command_usage(&load_command, "--keys: workload lock can use at most %d",
                             BENCH_LOCKS_MAX);
    return 0;
}

static int parse_protocol(struct bench_options *o)
{
    bool lease_reads = o->consistency && strcmp(o->consistency, "lease") == 0;
    const char *unfit = o->workload.ratio[BENCH_ADD] ? "workload counter: it has no additions"
                        : lease_reads                ? "--consistency lease: it has no lease reads"
                        : o->leader_only    ? "--target leader: its responses name no leader"
                        : given.connections ? "--connections: each client has its own connection"
                                            : nullptr;
    o->etcd = given.protocol_word == 1;
    if (!o->etcd)
        return 0;
    if (unfit)
        return command_usage(&load_command, "--protocol etcd cannot be used with %s", unfit);
    if (!given.local && !program_option_given("endpoints") && !context_option)
        return command_usage(&load_command, "--protocol etcd needs --endpoints or --local");
    if (!o->consistency)
        o->consistency = "linearizable";
    return 0;
}

static int parse_keys(struct bench_options *o)
{
    o->keys = (struct keys_options){.order = o->workload.order, .file = given.keys_file};
    o->keys.count = given.keys_count                ? given.keys_count
                    : given.preload                 ? given.preload
                    : o->workload.ratio[BENCH_LOCK] ? 1
                                                    : 10000;
    if (given.order_word >= 0)
        o->keys.order = (enum keys_order)given.order_word;
    if (given.keys_file && (given.keys_count || given.prefix_text))
        return command_usage(&load_command, "--key-file and --%s cannot be used together",
                             given.keys_count ? "keys" : "key-prefix");
    if (given.keys_file && o->workload.inserts > 0)
        return command_usage(&load_command,
                             "--key-file cannot be used with workload %s, which inserts new keys",
                             o->workload.name);
    if (!given.keys_file && given.preload > o->keys.count)
        return command_usage(&load_command, "--preload must not exceed --keys, which is %" PRIu64,
                             o->keys.count);
    if (given.prefix_text && strlen(given.prefix_text) >= sizeof(prefix))
        return command_usage(&load_command, "--key-prefix must not be longer than %d bytes",
                             KEYS_PREFIX_BYTES - 1);
    return 0;
}

/* Returns whether the keys are preloaded although --preload was not given. YCSB loads its records
 * first. Other workloads get their keys if they would certainly find none, or if the loads of an
 * experiment would each find a different share of them. */
static bool preloads_by_default(const struct bench_workload *w)
{
    if (given.keys_file || program_option_given("preload") || !bench_workload_needs_keys(w))
        return false;
    return bench_workload_is_ycsb(w) || is_experiment() ||
           (given.local && !bench_workload_creates_keys(w));
}

/* Decides which keys exist when a run begins, and which ones it leaves. */
static int parse_state(struct bench_options *o)
{
    const bool implied = preloads_by_default(&o->workload);
    const bool writes = bench_workload_writes(&o->workload);
    o->preload = implied ? o->keys.count : given.preload;
    o->preload_clients = implied || is_experiment() ? CLIENTS_DEFAULT : 0;
    o->erases_keys = is_experiment() && !given.local && (writes || o->preload > 0);
    /* Naming a workload is no agreement to a preload that overwrites all of its keys. */
    const bool spares = !writes || implied;
    o->keys_must_be_new |= o->erases_keys || (given.prefix_text && o->preload > 0 && spares);
    if (o->erases_keys && given.keys_file)
        return command_usage(
            &load_command, "an experiment cannot write the keys of --key-file, because each run "
                           "would change them for the next; use --local, or a workload that reads");
    if (given.prefix_text)
        snprintf(prefix, sizeof(prefix), "%s", given.prefix_text);
    else if (given.history_path || o->erases_keys) /* these need keys absent at the start */
        snprintf(prefix, sizeof(prefix), "bench/%08x-", (unsigned)random_id());
    else if (bench_workload_coordinates(&o->workload))
        /* A put must not overwrite a counter or a lock. */
        snprintf(prefix, sizeof(prefix), "bench/%s-", o->workload.name);
    else
        snprintf(prefix, sizeof(prefix), "bench/");
    o->keys.prefix = prefix;
    return 0;
}

static int parse_load(struct bench_options *o)
{
    const uint64_t clients = experiment.clients.least;
    o->threads = (uint32_t)given.threads;
    o->arrivals = (enum arrivals_kind)given.arrivals_word;
    o->ramp_ms = given.ramp_ms;
    o->warmup_ms = given.warmup_ms;
    o->time_ms = given.time_ms ? given.time_ms : given.count ? 0 : 10000;
    o->count = given.count;
    o->timeout_ms = (uint32_t)given.timeout_ms;
    if (given.threads > clients || (given.connections && given.threads > given.connections))
        return command_usage(&load_command, "--threads must not exceed --%s",
                             given.threads > clients ? "clients" : "connections");
    o->seed = 1 + random_id() % SEED_MAX;
    if (given.seed_text && (opt_parse_uint(given.seed_text, &o->seed) != 0 || o->seed == 0))
        return command_usage(&load_command, "--seed: '%s' is not a positive number",
                             given.seed_text);
    return 0;
}

static int parse_cluster(struct bench_options *o)
{
    struct err err;
    o->leader_only = given.target_word == 1;
    o->consistency =
        given.consistency_word >= 0 ? consistency_words[given.consistency_word] : nullptr;
    if (given.local && (given.endpoints_text || context_option))
        return command_usage(&load_command, "use either --%s or --local, not both",
                             given.endpoints_text ? "endpoints" : "context");
    if (given.program_text && !given.local)
        return command_usage(&load_command, "--node-program applies only with --local");
    o->local = (uint32_t)given.local;
    o->node_program = program_path;
    if (!given.local) {
        if (context_apply(&given.endpoints_text, nullptr, &err) != 0)
            return command_usage(&load_command, "%s", err.text);
        o->endpoints = given.endpoints_text ? given.endpoints_text : URL_LOCAL;
        return 0;
    }
    if (given.program_text)
        snprintf(program_path, sizeof(program_path), "%s", given.program_text);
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
    int code = given.local ? tls_options_refuse("the nodes of --local use plain HTTP", &err)
                           : tls_options_start(o->endpoints, &err);
    if (code == 0)
        code = given.local ? auth_options_refuse("the nodes of --local have no users", &err)
                           : auth_options_start(o->endpoints, &err);
    return code == 0 ? 0 : command_usage(&load_command, "%s", err.text);
}

static int parse_output(void)
{
    struct err err;
    if (given.slo_text && slo_parse(&slo, given.slo_text, &err) != 0)
        return command_usage(&load_command, "--slo: %s", err.text);
    outputs = (struct outputs){given.csv_path,  given.hdr_path,     given.html_path,
                               given.keys_file, given.history_path, given.output_word};
    return outputs_check(&outputs);
}

static int parse(struct bench_options *o)
{
    int (*const parts[])(struct bench_options *) = {
        parse_value, parse_workload, parse_coordination, parse_keys,    parse_state,
        parse_load,  parse_cluster,  parse_protocol,     parse_security};
    *o = (struct bench_options){.history = given.history_path};
    int status = parse_experiment(o);
    if (status == 0)
        status = parse_output();
    for (size_t i = 0; status == 0 && i < sizeof(parts) / sizeof(parts[0]); i++)
        status = parts[i](o);
    return status;
}

/* ---- the measurement ---- */

static int run_once(const struct bench_options *o)
{
    static struct bench_report report;
    struct err err;
    int status = outputs_measure(o, &report, &err);
    if (status == EXIT_DONE) {
        int judged = outputs_judge(o, &slo, &report);
        status = outputs_write(&outputs, &(struct bench_result){o, &report, &slo});
        status = status == EXIT_DONE ? judged : status;
    }
    bench_report_release(&report);
    return status;
}

int run_load(int, const char *const *)
{
    struct bench_options o;
    struct keys keys;
    struct err err;
    int status = parse(&o);
    if (status != 0)
        return status;
    if (keys_init(&keys, &o.keys, &err) != 0) {
        keys_release(&keys);
        return command_failed(&load_command, &err);
    }
    if (keys.note[0])
        fprintf(stderr, "raftkv-bench: %s\n", keys.note);
    char *variables = given.local ? node_variables(o.node_program) : nullptr;
    o.keys = keys.options;
    o.node_variables = variables;
    status = is_experiment() ? experiment_run(&experiment, &o, &slo, &outputs) : run_once(&o);
    mem_free(variables);
    keys_release(&keys);
    return status;
}
