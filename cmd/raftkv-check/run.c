/* raftkv-check run: tests real nodes under load and faults (see lib/check/run/run.h). */
#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/cluster_options.h"
#include "cmd/raftkv-check/run_series.h"
#include "lib/base/prng.h"
#include "lib/check/run/fault/schedule.h"
#include "lib/check/run/run.h"
#include "lib/client/auth_options.h"
#include "lib/client/context.h"
#include "lib/client/tls_options.h"
#include "lib/kv/state.h"

enum { PATH_BYTES = 4096, HAND_OVERS_MAX = 5000, USUAL_TIME_MS = 30000 };

#define ETCD_FAULTS  "kill,pause,partition,slow"
#define USUAL_FAULTS ETCD_FAULTS ",transfer"

static const char *const consistency_words[] = {"linearizable", "lease", "stale", nullptr};
static const char *const workload_words[] = {"register", "append", "set",   "bank", "scan",
                                             "batch",    "txn",    "watch", "lock", nullptr};

static const char *const protocol_words[] = {"http", "grpc", "etcd",
                                             nullptr}; /* enum client_protocol */

static const char *program_text, *former_program, *endpoints_text, *seed_text, *report_dir,
    *json_path;
static const char *faults_text; /* NULL: the default faults */
static int workload_word, consistency_word, protocol_word;
static uint64_t nodes = 3, clients = 10, keys;
static uint64_t time_ms, rate = UINT64_MAX; /* see set_defaults */
static uint64_t data_format, shards, moves, switches;
static bool upgrade, mirror, promote;

static const struct opt options[] = {
    NODES_OPTION(.value = &nodes, .max = RUN_NODES_MAX, .fallback = "3"),
    {
        .name = "node-program",
        .type = OPT_STRING,
        .value = &program_text,
        .argument = "FILE",
        .help = "node executable, or etcd (default: raftkv-node in this program's directory)",
    },
    {
        .name = "endpoints",
        .type = OPT_STRING,
        .value = &endpoints_text,
        .argument = "URL,…",
        .help = "test this running cluster instead of starting nodes",
    },
    CONTEXT_OPTION,
    {
        .name = "workload",
        .type = OPT_WORD,
        .value = &workload_word,
        .argument = "NAME",
        .help = "client workload: register, append, set, bank, scan, batch, txn, watch or lock",
        .words = workload_words,
        .fallback = "register",
    },
    FAULTS_OPTION(.value = &faults_text,
                  .help = "faults to inject, or none; NAME+NAME injects both at once",
                  .fallback = USUAL_FAULTS "; none with --endpoints"),
    SEED_OPTION(.value = &seed_text, .help = "random seed for the fault schedule and the load"),
    {
        .name = "time",
        .type = OPT_DURATION,
        .value = &time_ms,
        .argument = "DUR",
        .help = "duration of the load and the faults",
        .min = 1000,
        .max = 86400000,
        .fallback = "30s",
    },
    {
        .name = "clients",
        .type = OPT_UINT,
        .value = &clients,
        .argument = "N",
        .help = "number of concurrent clients",
        .min = 1,
        .max = WORKLOAD_CLIENTS_MAX,
        .fallback = "10",
    },
    {
        .name = "keys",
        .type = OPT_UINT,
        .value = &keys,
        .argument = "N",
        .help = "number of keys in use at a time (default: set by the workload)",
        .min = 1,
        .max = WORKLOAD_KEYS_MAX,
    },
    {
        .name = "rate",
        .type = OPT_UINT,
        .value = &rate,
        .argument = "N",
        .help = "total operations per second; 0 means no limit",
        .max = 1000000,
        .fallback = "2000; 500 with --moves or --switches",
    },
    {
        .name = "consistency",
        .type = OPT_WORD,
        .value = &consistency_word,
        .argument = "linearizable|lease|stale",
        .help = "read consistency; reads are always checked for linearizability",
        .words = consistency_words,
        .fallback = "linearizable",
    },
    {
        .name = "protocol",
        .type = OPT_WORD,
        .value = &protocol_word,
        .argument = "http|grpc|etcd",
        .help = "client protocol",
        .words = protocol_words,
        .fallback = "http",
    },
    {
        .name = "data-format",
        .type = OPT_UINT,
        .value = &data_format,
        .argument = "N",
        .help = "data format in which the nodes start",
        .min = STATE_FORMAT_5,
        .max = STATE_FORMAT_LATEST,
        .fallback = "that of the nodes; with --upgrade, the one before the latest",
    },
    {
        .name = "upgrade",
        .type = OPT_FLAG,
        .value = &upgrade,
        .help = "switch to the latest data format during the run",
    },
    {
        .name = "upgrade-from",
        .type = OPT_STRING,
        .value = &former_program,
        .argument = "FILE",
        .help = "the same, but begin with this node executable, and first restart each node",
    },
    {
        .name = "mirror",
        .type = OPT_FLAG,
        .value = &mirror,
        .help = "start two clusters as a mirror, and switch between them repeatedly",
    },
    {
        .name = "promote",
        .type = OPT_FLAG,
        .value = &promote,
        .help = "with --mirror: at the end, cut the link and promote the standby",
    },
    {
        .name = "shards",
        .type = OPT_UINT,
        .value = &shards,
        .argument = "N",
        .help = "start N clusters as one store, and move ranges between them repeatedly",
        .min = 2,
        .max = FLEET_SITES_MAX,
    },
    {
        .name = "moves",
        .type = OPT_UINT,
        .value = &moves,
        .argument = "N",
        .help = "complete N moves between shards while their leaders are killed and paused",
        .min = 1,
        .max = HAND_OVERS_MAX,
    },
    {
        .name = "switches",
        .type = OPT_UINT,
        .value = &switches,
        .argument = "N",
        .help = "complete N switches of a mirror while its leaders are killed and paused",
        .min = 1,
        .max = HAND_OVERS_MAX,
    },
    {
        .name = "report",
        .type = OPT_STRING,
        .value = &report_dir,
        .argument = "DIR",
        .help = "keep the client history, logs, data and report.html in this directory",
    },
    {
        .name = "json",
        .type = OPT_STRING,
        .value = &json_path,
        .argument = "FILE",
        .help = "write the results as a JSON object; - means standard output",
    },
    TLS_OPTIONS,
    AUTH_OPTIONS,
};

static struct fault_set sets[FAULT_SETS_MAX];
static unsigned set_count;
static char program_path[PATH_BYTES];

/* ---- options ---- */

/* Finds the node executable: --node-program, or raftkv-node in this program's directory. */
static int find_program(void)
{
    if (program_text)
        snprintf(program_path, sizeof(program_path), "%s", program_text);
    else if (!program_beside("raftkv-node", program_path, sizeof(program_path)))
        return command_usage(
            &run_command,
            "cannot find raftkv-node in this program's directory; use --node-program");
    if (access(program_path, X_OK) == 0)
        return 0;
    return command_usage(&run_command, "--node-program: %s: %s", program_path, strerror(errno));
}

static int check_healing(const char *name)
{
    if (mirror || shards)
        return command_usage(&run_command, "--faults: %s cannot be used with %s", name,
                             mirror ? "--mirror" : "--shards");
    if (nodes < FAULT_DAMAGE_VOTERS_MIN)
        return command_usage(
            &run_command, "--faults: %s needs at least %d nodes, so that a majority stays intact",
            name, FAULT_DAMAGE_VOTERS_MIN);
    if (!program_has_option(program_path, "--heal"))
        return command_usage(&run_command,
                             "--faults: %s needs nodes that support --heal, and %s does not", name,
                             program_path);
    return 0;
}

static int check_gray(const char *name)
{
    if (mirror || shards)
        return command_usage(&run_command, "--faults: %s cannot be used with %s", name,
                             mirror ? "--mirror" : "--shards");
    if (nodes < FAULT_GRAY_VOTERS_MIN)
        return command_usage(&run_command, "--faults: %s needs at least %d nodes", name,
                             FAULT_GRAY_VOTERS_MIN);
    return 0;
}

/* Gray faults are long, so the time must be chosen to have room for each. */
static int fit_time(struct run_options *o)
{
    const uint64_t gray = fault_sets_gray(sets, set_count);
    const uint32_t needed_s = gray ? (schedule_round_ms(set_count, gray) + 999) / 1000 : 0;
    if (time_ms && time_ms < needed_s * UINT64_C(1000))
        return command_usage(&run_command,
                             "--time: these faults need at least %us; raise the time, or omit it",
                             (unsigned)needed_s);
    if (!time_ms && !o->hand_overs)
        o->time_ms = needed_s * 1000 > USUAL_TIME_MS ? needed_s * 1000 : USUAL_TIME_MS;
    return 0;
}

/* Rejects faults that cannot be injected into the chosen nodes. */
static int check_faults(const struct run_options *o)
{
    for (unsigned i = 0; i < set_count; i++) {
        unsigned needs = fault_set_needs(&sets[i]);
        if (o->runs_etcd &&
            needs & ~(unsigned)(FAULT_OF_PROCESS | FAULT_OF_LINK | FAULT_OF_TIME | FAULT_OF_SYNCS))
            return command_usage(&run_command, "--faults: %s cannot be injected into etcd",
                                 sets[i].name);
        if (!mirror && !shards && needs & FAULT_OF_SITES)
            return command_usage(&run_command, "--faults: %s needs --mirror or --shards",
                                 sets[i].name);
        if (!shards && needs & FAULT_OF_SHARDS)
            return command_usage(&run_command, "--faults: %s needs --shards", sets[i].name);
        if (!mirror && needs & FAULT_OF_MIRROR)
            return command_usage(&run_command, "--faults: %s needs --mirror", sets[i].name);
        if (endpoints_text && (protocol_word == CLIENT_ETCD ||
                               needs & (FAULT_OF_PROCESS | FAULT_OF_CLIENTS | FAULT_OF_NAMES)))
            return command_usage(&run_command,
                                 "--faults: %s needs nodes that this command starts, so it cannot "
                                 "be used with --endpoints",
                                 sets[i].name);
        if (endpoints_text && needs & FAULT_OF_LINK)
            return command_usage(&run_command,
                                 "--faults: %s needs a proxy between the nodes, so it cannot be "
                                 "used with --endpoints",
                                 sets[i].name);
        if (!endpoints_text && needs & FAULT_OF_NODE &&
            !program_has_option(program_path, "--enable-faults"))
            return command_usage(
                &run_command,
                "--faults: %s needs nodes that support --enable-faults, and %s does not",
                sets[i].name, program_path);
        int status = needs & FAULT_OF_HEALING ? check_healing(sets[i].name)
                     : needs & FAULT_OF_TIME  ? check_gray(sets[i].name)
                                              : 0;
        if (status != 0)
            return status;
    }
    return 0;
}

static int check_protocol(const struct run_options *o)
{
    const char *port = o->protocol == CLIENT_ETCD ? "--etcd-port" : "--grpc-port";
    if (o->protocol == CLIENT_ETCD && strcmp(o->consistency, "lease") == 0)
        return command_usage(&run_command, "--consistency: etcd's API has no lease reads; use "
                                           "linearizable, or stale for serializable reads");
    if (o->protocol != CLIENT_HTTP && !endpoints_text && !o->runs_etcd &&
        !program_has_option(program_path, port))
        return command_usage(&run_command,
                             "--protocol %s needs nodes that support %s, and %s does not",
                             protocol_words[o->protocol], port, program_path);
    return 0;
}

/* Returns the latest data format that the program has, or 0 if it has none of the formats that are
 * served. */
static uint32_t latest_format_of(const char *program)
{
    for (uint32_t format = STATE_FORMAT_LATEST; format >= STATE_FORMAT_SERVED; format--)
        if (program_has_format(program, format))
            return format;
    return 0;
}

/* Sets up an upgrade between two raftkv-etcd programs. raftkv-etcd cannot be told a format, so the
 * cluster begins in the latest format of the former program. The cluster gets users, because the
 * members then treat each other's requests differently. */
static int choose_etcd_upgrade(struct run_options *o)
{
    if (!former_program || data_format || !program_has_option(program_path, "raftkv-etcd") ||
        !program_has_option(former_program, "--initial-advertise-peer-urls") ||
        !program_has_option(former_program, "raftkv-etcd"))
        return command_usage(&run_command,
                             "--upgrade and --data-format cannot be used with etcd, and "
                             "--upgrade-from only if both programs are raftkv-etcd");
    o->upgrade_format = STATE_FORMAT_LATEST;
    credentials_usual = (struct credentials){.user = "root"};
    snprintf(credentials_usual.secret, sizeof(credentials_usual.secret), "check-%" PRIx64,
             random_id());
    return 0;
}

/* Sets the formats in which an upgrade begins and ends. check_format refuses the nodes that cannot be upgraded. */
static int choose_upgrade(struct run_options *o)
{
    if (o->runs_etcd)
        return upgrade || data_format ? choose_etcd_upgrade(o) : 0;
    const uint32_t latest = upgrade && !endpoints_text ? latest_format_of(program_path) : 0;
    if (latest == 0)
        return 0;
    if (o->hand_overs > 0)
        return command_usage(&run_command, "--upgrade cannot be used with --moves or --switches");
    const uint32_t former = former_program ? latest_format_of(former_program) : latest;
    if (former == 0)
        return command_usage(&run_command,
                             "--upgrade-from: %s is not a raftkv-node of 0.5.0 or later",
                             former_program);
    if (former > latest)
        return command_usage(&run_command, "--upgrade-from: %s is of a later release than %s",
                             former_program, program_path);
    o->upgrade_format = latest;
    o->data_format = data_format ? o->data_format : former < latest ? former : latest - 1;
    if (o->data_format >= latest || o->data_format > former)
        return command_usage(&run_command, "--upgrade cannot be used with --data-format %u",
                             o->data_format);
    return 0;
}

static int check_format(const struct run_options *o)
{
    const char *option = upgrade ? "--upgrade" : "--data-format";
    if (endpoints_text && (upgrade || data_format))
        return command_usage(&run_command,
                             "%s needs nodes that this command starts, so it cannot be "
                             "used with --endpoints",
                             option);
    if (o->runs_etcd)
        return 0;
    const char *first = former_program ? former_program : program_path;
    const uint32_t format = o->data_format ? o->data_format : STATE_FORMAT_LATEST;
    if ((upgrade || data_format) && !program_has_format(first, format))
        return command_usage(&run_command, "%s: %s does not serve data format %u", option, first,
                             format);
    return 0;
}

/* Returns the option that has asked for several clusters. */
static const char *sites_option(void)
{
    return moves ? "--moves" : switches ? "--switches" : mirror ? "--mirror" : "--shards";
}

static int check_hand_overs(void)
{
    const char *option = sites_option();
    if (time_ms)
        return command_usage(
            &run_command, "%s decides when the run ends, so it cannot be used with --time", option);
    if (faults_text)
        return command_usage(
            &run_command, "%s has faults of its own, so it cannot be used with --faults", option);
    if (mirror && !switches)
        return command_usage(&run_command, "with --moves, use --switches instead of --mirror");
    if (shards && !moves)
        return command_usage(&run_command, "with --switches, --shards needs --moves");
    if (nodes < STRIKE_NODES_MIN)
        return command_usage(
            &run_command,
            "%s needs at least %d nodes in a cluster, so that a leader can be replaced", option,
            STRIKE_NODES_MIN);
    return 0;
}

static int check_sites(const struct run_options *o)
{
    const char *option = sites_option();
    if (promote && !mirror)
        return command_usage(&run_command, "--promote needs --mirror or --switches");
    if (!mirror && !shards)
        return 0;
    if (mirror && shards && !o->hand_overs)
        return command_usage(&run_command, "use either --mirror or --shards, not both");
    if (endpoints_text)
        return command_usage(&run_command,
                             "%s needs nodes that this command starts, so it "
                             "cannot be used with --endpoints",
                             option);
    if (o->protocol != CLIENT_HTTP)
        return command_usage(&run_command, "%s cannot be used with --protocol %s", option,
                             protocol_words[o->protocol]);
    if (shards * nodes > FLEET_NODES_MAX)
        return command_usage(&run_command, "%s: a run can start at most %d nodes in all", option,
                             FLEET_NODES_MAX);
    if (!program_has_option(program_path, "--mirror-history"))
        return command_usage(&run_command, "%s needs nodes that support %s, and %s does not",
                             option, shards ? "shards" : "mirrors", program_path);
    return 0;
}

static int start_security(void)
{
    struct err err;
    int code = endpoints_text
                   ? tls_options_start(endpoints_text, &err)
                   : tls_options_refuse("without --endpoints, the nodes use plain HTTP", &err);
    if (code == 0)
        code = endpoints_text
                   ? auth_options_start(endpoints_text, &err)
                   : auth_options_refuse("without --endpoints, the nodes have no users", &err);
    return code == 0 ? 0 : command_usage(&run_command, "%s", err.text);
}

static int check_report(void)
{
    if (!report_dir)
        return 0;
    if (mkdir(report_dir, 0777) != 0 && errno != EEXIST)
        return command_usage(&run_command, "--report: %s: %s", report_dir, strerror(errno));
    DIR *dir = opendir(report_dir);
    struct dirent *entry;
    bool empty = true;
    if (!dir)
        return command_usage(&run_command, "--report: %s: %s", report_dir, strerror(errno));
    while ((entry = readdir(dir)) != nullptr)
        empty = empty && (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0);
    closedir(dir);
    return empty ? 0
                 : command_usage(&run_command,
                                 "--report: %s is not empty; name a new or empty directory",
                                 report_dir);
}

/* Sets the defaults that depend on --moves and --switches. */
static void set_defaults(void)
{
    if (rate == UINT64_MAX)
        rate = moves || switches ? 500 : 2000;
    if (moves && !shards)
        shards = 3;
    mirror = mirror || switches;
}

static int parse(struct run_options *o)
{
    struct err err;
    enum client_protocol protocol = (enum client_protocol)protocol_word;
    const struct workload *workload = workload_find(workload_words[workload_word], protocol);
    bool expressible = workload != nullptr;
    upgrade |= former_program != nullptr;
    if (!expressible)
        workload = workload_find(workload_words[workload_word], CLIENT_HTTP);
    *o = (struct run_options){.nodes = (uint32_t)nodes,
                              .program = program_path,
                              .endpoints = endpoints_text,
                              .workload = workload,
                              .sets = sets,
                              .time_ms = (uint32_t)time_ms,
                              .clients = (uint32_t)clients,
                              .keys = keys ? (uint32_t)keys : workload->keys,
                              .rate = (uint32_t)rate,
                              .consistency = consistency_words[consistency_word],
                              .protocol = protocol,
                              .data_format = (uint32_t)data_format,
                              .former_program = former_program,
                              .mirror = mirror,
                              .promote = promote,
                              .shards = (uint32_t)shards,
                              .hand_overs = (uint32_t)(moves ? moves : switches),
                              .report = report_dir};
    o->runs_etcd = protocol == CLIENT_ETCD && program_text &&
                   program_has_option(program_text, "--initial-advertise-peer-urls");
    const char *usual = endpoints_text || o->hand_overs ? "none"
                        : o->runs_etcd                  ? ETCD_FAULTS
                        : mirror ? USUAL_FAULTS ",partition-sites,crash-mirror"
                        : shards ? USUAL_FAULTS ",partition-sites,crash-shard"
                                 : USUAL_FAULTS;
    if (seeds_choose(&run_command, seed_text, &o->seed) != 0)
        return EXIT_USAGE;
    if (protocol == CLIENT_GRPC && endpoints_text)
        return command_usage(&run_command, "--protocol grpc needs nodes that this command starts, "
                                           "so it cannot be used with --endpoints");
    if (!expressible)
        return command_usage(&run_command, "the %s workload cannot be used with --protocol %s",
                             workload->name, protocol_words[protocol]);
    if (endpoints_text && program_text)
        return command_usage(&run_command, "use either --endpoints or --node-program, not both");
    if (fault_sets_parse(faults_text ? faults_text : usual, sets, &set_count, &err) != 0)
        return command_usage(&run_command, "--faults: %s", err.text);
    o->set_count = set_count;
    int status = endpoints_text ? 0 : find_program();
    if (status == 0)
        status = start_security();
    if (status == 0)
        status = choose_upgrade(o);
    if (status == 0)
        status = check_sites(o);
    if (status == 0)
        status = check_protocol(o);
    if (status == 0)
        status = check_format(o);
    if (status == 0)
        status = check_faults(o);
    if (status == 0)
        status = fit_time(o);
    if (status == 0)
        status = check_report();
    return status;
}

/* A sharded store cannot have a standby, so moves and switches get a run each. */
static unsigned divide(const struct run_options *o, struct run_options runs[RUN_SERIES_MAX])
{
    runs[0] = runs[1] = *o;
    if (!moves || !switches)
        return 1;
    runs[0].mirror = runs[0].promote = false;
    runs[1].shards = 0;
    runs[1].hand_overs = (uint32_t)switches;
    return 2;
}

static int run_run(int, const char *const *)
{
    struct run_options o, runs[RUN_SERIES_MAX];
    struct err err;
    /* This command writes, and injects faults, so only the command line can select an existing
     * cluster. */
    if (context_option && context_apply(&endpoints_text, nullptr, &err) != 0)
        return command_usage(&run_command, "%s", err.text);
    int status = moves || switches ? check_hand_overs() : 0;
    if (status != 0)
        return status;
    set_defaults();
    status = parse(&o);
    return status == 0 ? run_series(runs, divide(&o, runs), json_path) : status;
}

static const char footer[] =
    "Faults: kill, kill-all, pause, partition (one of: partition-halves, partition-leader,\n"
    "partition-one-way, partition-ring, partition-flapping), slow, lossy, disk-stall,\n"
    "disk-error, disk-full, clock-jump, clock-drift, crash, membership, transfer,\n"
    "rolling-restart, connections, names; with --mirror, partition-sites and crash-mirror;\n"
    "with --shards, partition-sites and crash-shard. The cluster must heal these by itself:\n"
    "bit-flip, lost-sector, truncated-file, deleted-file, wipe, divergence, lost-machine.\n"
    "Gray faults last 20 s each: slow-disk-leader, slow-disk-follower, far-leader,\n"
    "lossy-leader, mtu-leader, partial-leader, partial-followers, narrow, noisy-client.\n"
    "Exit codes: 0 no violation, 2 usage, 9 a guarantee was violated, 10 inconclusive (the\n"
    "run was interrupted, no request was answered, or the client history could not be checked\n"
    "completely).\n";

const struct program_command run_command = {
    .name = "run",
    .usage = "[options]",
    .summary = "check real nodes under load and faults",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer = footer,
    .run = run_run,
};
