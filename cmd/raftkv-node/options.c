/* The table of options, which also feeds --help and shell completion; see options.h. */
#include "cmd/raftkv-node/options.h"

#include <stdlib.h>
#include <string.h>

#include "cmd/raftkv-node/restore.h"
#include "lib/base/budget.h"
#include "lib/base/buf.h"
#include "lib/base/limits.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/text_file.h"
#include "lib/json/config.h"
#include "lib/net/io_threads.h"
#include "lib/net/url.h"
#include "lib/policy/archive_table.h"

enum { CONFIG_BYTES_MAX = 1 << 20 };

/* The value of every option, initialized to its default. */
static struct settings set = {
    .node_id = "node1",
    .host = "127.0.0.1",
    .advertise_source = "",
    .port = 5001,
    .election_timeout_ms = 500,
    .heartbeat_interval_ms = 50,
    .stop_timeout_ms = 5000,
    .trailing_entries = 10000,
    .connections_max = 12000,
    .io_threads = UINT64_MAX,
    .memory = {.limit = MEMORY_UNSET, .write_buffer = MEMORY_UNSET, .read_cache = MEMORY_UNSET},
    .history_ms = 15 * 60 * 1000,
    .history_bytes = UINT64_MAX,
    .standby_bytes = 1 << 30,
    .data_format = STATE_FORMAT_LATEST,
    .heal = MEMBER_HEAL_STATE,
    .heal_limit = MEMBER_HEAL_LIMIT,
    .scrub_interval_ms = MEMBER_SCRUB_INTERVAL_MS,
    .log_level = LOG_INFO,
};

static const char *const read_modes[] = {"linearizable", "lease", "stale", nullptr};
static const char *const hand_over_modes[] = {"on", "off", nullptr};
static const char *const heal_modes[] = {"off", "state", "all", nullptr};
static const char *const log_levels[] = {"debug", "info", "warn", "error", nullptr};
static const char *const log_formats[] = {"text", "json", nullptr};

static const struct opt options[] = {
    {.name = "node-id",
     .type = OPT_STRING,
     .value = &set.node_id,
     .argument = "NAME",
     .help = "name of this node, [A-Za-z0-9._-]{1,64}",
     .fallback = "node1"},
    {.name = "host",
     .type = OPT_STRING,
     .value = &set.host,
     .argument = "ADDR",
     .help = "IP address to listen on",
     .fallback = "127.0.0.1"},
    {.name = "port",
     .type = OPT_UINT,
     .value = &set.port,
     .argument = "N",
     .help = "TCP port to listen on, for clients and peers",
     .min = 1,
     .max = 65535,
     .fallback = "5001"},
    {.name = "grpc-port",
     .type = OPT_UINT,
     .value = &set.grpc_port,
     .argument = "N",
     .help = "TCP port to listen on for gRPC clients",
     .min = 1,
     .max = 65535},
    {.name = "etcd-port",
     .type = OPT_UINT,
     .value = &set.etcd_port,
     .argument = "N",
     .help = "TCP port to listen on for clients of etcd's v3 API",
     .min = 1,
     .max = 65535},
    {.name = "advertise",
     .type = OPT_STRING,
     .value = &set.advertise,
     .argument = "URL",
     .help = "URL at which others reach this node; required if --host is a wildcard",
     .fallback = URL_PREFIX "HOST:PORT"},
    {.name = "etcd-advertise",
     .type = OPT_STRING,
     .value = &set.etcd_advertise,
     .argument = "URL",
     .help = "URL at which clients of etcd's API reach this node",
     .fallback = "the advertised host with --etcd-port"},
    {.name = "zone",
     .type = OPT_STRING,
     .value = &set.zone,
     .argument = "ZONE",
     .help = "the data centre or other failure domain of this node, [A-Za-z0-9._-]{1,32}"},
    {.name = "data-dir",
     .type = OPT_STRING,
     .value = &set.data_dir,
     .argument = "DIR",
     .help = "directory for the databases and the lock file",
     .fallback = "./NAME.raftkv"},
    {.name = "cluster",
     .type = OPT_STRING,
     .value = &set.cluster,
     .argument = "NAME=URL,...",
     .help = "bootstrap a new cluster with these members",
     .fallback = "this node alone"},
    {.name = "join",
     .type = OPT_STRING,
     .value = &set.join,
     .argument = "URL,...",
     .help = "join a running cluster through these members; the node votes once it has caught up"},
    {.name = "learner",
     .type = OPT_FLAG,
     .value = &set.learner,
     .help = "with --join: remain a learner, which serves reads but does not vote"},
    {.name = "waiting",
     .type = OPT_FLAG,
     .value = &set.standby,
     .help = "start as a waiting node, without data, until 'raftkv-ctl member add' adds it"},
    {.name = "spare",
     .type = OPT_DURATION,
     .value = &set.spare_ms,
     .argument = "DUR",
     .help = "with --join: remain a learner until a voter is silent for this long, then replace it",
     .min = 1000,
     .max = 30ULL * 24 * 3600 * 1000},
    {.name = "take-over",
     .type = OPT_STRING,
     .value = &set.take_over,
     .argument = "CODE",
     .help = "let a node that is or may be a copy take its member's place; doctor shows the code"},
    {.name = "hand-over",
     .type = OPT_WORD,
     .value = &set.hand_over,
     .argument = "MODE",
     .help = "whether this node gives up leadership to a member that is far quicker: on or off",
     .words = hand_over_modes,
     .fallback = "on"},
    {.name = "heal",
     .type = OPT_WORD,
     .value = &set.heal,
     .argument = "MODE",
     .help = "what the node repairs by itself: off, state, or all to replace a lost log too",
     .words = heal_modes,
     .fallback = "state"},
    {.name = "heal-limit",
     .type = OPT_UINT,
     .value = &set.heal_limit,
     .argument = "N",
     .help = "number of repairs within a day after which the node makes no more",
     .min = 1,
     .max = 1000000,
     .fallback = "3"},
    {.name = "scrub-interval",
     .type = OPT_DURATION,
     .value = &set.scrub_interval_ms,
     .argument = "DUR",
     .help = "time within which the node verifies all its files on the disk; 0 turns that off",
     .max = MEMBER_SCRUB_INTERVAL_MS_MAX,
     .fallback = "24h"},
    {.name = "expect-archive",
     .type = OPT_DURATION,
     .value = &set.expect_archive_ms,
     .argument = "DUR",
     .help = "report a problem while no archive of the cluster is this recent",
     .max = ARCHIVE_HOLD_MS},
    {.name = "election-timeout",
     .type = OPT_DURATION,
     .value = &set.election_timeout_ms,
     .argument = "DUR",
     .help = "how long a node waits without hearing from the leader before it starts an election",
     .min = 50,
     .max = 60000,
     .fallback = "500ms"},
    {.name = "heartbeat-interval",
     .type = OPT_DURATION,
     .value = &set.heartbeat_interval_ms,
     .argument = "DUR",
     .help = "time between the leader's heartbeats, at most a third of the election timeout",
     .min = 5,
     .max = 20000,
     .fallback = "50ms"},
    {.name = "stop-timeout",
     .type = OPT_DURATION,
     .value = &set.stop_timeout_ms,
     .argument = "DUR",
     .help = "how long a shutdown may wait for the disk",
     .min = 5000,
     .max = 3600000,
     .fallback = "5s"},
    {.name = "read-mode",
     .type = OPT_WORD,
     .value = &set.read_mode,
     .argument = "MODE",
     .help = "consistency of reads that do not specify one: linearizable, lease or stale",
     .words = read_modes,
     .fallback = "linearizable"},
    {.name = "max-value-size",
     .type = OPT_BYTES,
     .value = &set.value_bytes_max,
     .argument = "BYTES",
     .help = "maximum size of a value",
     .min = 1,
     .max = LIMIT_VALUE_BYTES_CEILING,
     .fallback = "1MiB, or 1536KiB with --etcd-port"},
    {.name = "max-connections",
     .type = OPT_UINT,
     .value = &set.connections_max,
     .argument = "N",
     .help = "maximum number of open client connections",
     .min = 16,
     .max = 100000,
     .fallback = "12000"},
    {.name = "io-threads",
     .type = OPT_UINT,
     .value = &set.io_threads,
     .argument = "N",
     .help = "number of threads that read, write and encrypt the traffic of clients",
     .max = IO_THREADS_MAX,
     .fallback = "half of the cores, at most 4; on up to two cores, 1 with TLS and 0 without"},
    {.name = "trailing-entries",
     .type = OPT_UINT,
     .value = &set.trailing_entries,
     .argument = "N",
     .help = "number of log entries that compaction keeps for slow followers",
     .min = 0,
     .max = 100000000,
     .fallback = "10000"},
    {.name = "memory-limit",
     .type = OPT_BYTES,
     .value = &set.memory.limit,
     .argument = "BYTES",
     .help = "memory within which the node stays by refusing or delaying requests",
     .min = BUDGET_MIN_BYTES,
     .max = 1ULL << 44,
     .fallback = "half of the machine's, at most 80% of the cgroup's"},
    {.name = "read-cache",
     .type = OPT_BYTES,
     .value = &set.memory.read_cache,
     .argument = "BYTES",
     .help = "memory for cached GET responses; 0 disables the cache",
     .min = 0,
     .max = 1ULL << 40,
     .fallback = "32MiB"},
    {.name = "write-buffer",
     .type = OPT_BYTES,
     .value = &set.memory.write_buffer,
     .argument = "BYTES",
     .help = "maximum memory for changes that are applied but not yet flushed to kv.db",
     .min = 8 << 20,
     .max = 1ULL << 40,
     .fallback = "192MiB"},
    {.name = "history-time",
     .type = OPT_DURATION,
     .value = &set.history_ms,
     .argument = "DUR",
     .help = "how long the history keeps changes for watches and for reads of earlier versions",
     .min = 1000,
     .max = 30ULL * 24 * 3600 * 1000,
     .fallback = "15m"},
    {.name = "history-size",
     .type = OPT_BYTES,
     .value = &set.history_bytes,
     .argument = "BYTES",
     .help = "approximate limit on the size of the history",
     .min = 0,
     .max = HISTORY_BYTES_MAX,
     .fallback = "256MiB, or 1024GiB with --etcd-port"},
    {.name = "mirror-history",
     .type = OPT_BYTES,
     .value = &set.standby_bytes,
     .argument = "BYTES",
     .help = "limit on the history that is kept for a standby cluster that is behind",
     .min = 0,
     .max = 1ULL << 40,
     .fallback = "1GiB"},
    {.name = "data-format",
     .type = OPT_UINT,
     .value = &set.data_format,
     .argument = "N",
     .help = "data format of a new cluster; version 0.5.0 reads only 6",
     .min = STATE_FORMAT_SERVED,
     .max = STATE_FORMAT_LATEST,
     .fallback = "7"},
    {.name = "allowed-hosts",
     .type = OPT_STRING,
     .value = &set.allowed_hosts,
     .argument = "NAME,...",
     .help = "additional host names to accept in the Host header"},
    {.name = "insecure",
     .type = OPT_FLAG,
     .value = &set.insecure,
     .help = "serve the network even without TLS or authentication"},
    {.name = "tls-cert",
     .type = OPT_STRING,
     .value = &set.tls.cert,
     .argument = "FILE",
     .help = "this node's certificate in PEM format; turns on TLS for all ports"},
    {.name = "tls-key",
     .type = OPT_STRING,
     .value = &set.tls.key,
     .argument = "FILE",
     .help = "the private key of --tls-cert"},
    {.name = "tls-ca",
     .type = OPT_STRING,
     .value = &set.tls.ca,
     .argument = "FILE",
     .help = "the authorities of members' certificates; required in a cluster with TLS"},
    {.name = "tls-client-ca",
     .type = OPT_STRING,
     .value = &set.tls.client_ca,
     .argument = "FILE",
     .help = "require of every client a certificate from these authorities"},
    {.name = "tls-crl",
     .type = OPT_STRING,
     .value = &set.tls.rules.revocations,
     .argument = "FILE",
     .help = "refuse the certificates of members and clients that these revocation lists name"},
    {.name = "tls-member-subjects",
     .type = OPT_STRING,
     .value = &set.tls.member_subjects,
     .argument = "ATTR=VALUE,...",
     .help = "subjects that identify members' certificates, such as OU=db or CN=n1,CN=n2"},
    {.name = "tls-member-names",
     .type = OPT_STRING,
     .value = &set.tls_member_names,
     .argument = "NAME,...",
     .help = "names in members' certificates, such as *.db.example, besides the members' hosts"},
    {.name = "tls-transition",
     .type = OPT_FLAG,
     .value = &set.tls_transition,
     .help = "also accept connections without TLS, while a cluster moves to TLS"},
    {.name = "open-health",
     .type = OPT_FLAG,
     .value = &set.open_health,
     .help = "serve /livez, /readyz and /metrics without a client certificate"},
    {.name = "audit-log",
     .type = OPT_STRING,
     .value = &set.audit_log,
     .argument = "FILE",
     .help = "append a line of JSON to this file for each change and each refusal"},
    {.name = "enable-faults",
     .type = OPT_FLAG,
     .value = &set.enable_faults,
     .help = "let clients inject faults into this node; for tests only"},
    {.name = "log-level",
     .type = OPT_WORD,
     .value = &set.log_level,
     .argument = "LEVEL",
     .help = "least severe level to log: debug, info, warn or error",
     .words = log_levels,
     .fallback = "info"},
    {.name = "log-format",
     .type = OPT_WORD,
     .value = &set.log_format,
     .argument = "FORMAT",
     .help = "format of the log on standard error: text or json",
     .words = log_formats,
     .fallback = "text"},
    {.name = "config",
     .type = OPT_STRING,
     .value = &set.config,
     .argument = "FILE",
     .help = "read options from a JSON file; the command line and the environment override it"},
    {.name = "version", .type = OPT_ASK, .value = &set.version, .help = "print the version"},
};

enum { OPTION_COUNT = sizeof(options) / sizeof(options[0]) };

const struct opt_set options_of_node = {
    .program = "raftkv-node",
    .usage = "[options] | COMMAND …",
    .summary = "run one node of a RaftKV cluster",
    .env_prefix = "RAFTKV_",
    .options = options,
    .option_count = OPTION_COUNT,
    .footer =
        "Options may also be set in the environment, such as RAFTKV_READ_MODE for --read-mode.\n\n"
        "Commands:\n  " RESTORE_COMMAND "  " RESTORE_SUMMARY "\n\n"
        "raftkv-node COMMAND --help shows the options of a command.\n",
};

/* ---- the configuration file ---- */

static int assign(void *argument, const char *name, const char *text, struct err *err)
{
    const bool *seen = argument;
    const struct opt *o = opt_find(&options_of_node, name);
    if (!o || o->value == &set.config || o->type == OPT_ASK)
        return err_set(err, ERR_USAGE, "--config %s: unknown option %s", set.config, name);
    if (seen[o - options])
        return 0; /* the command line and the environment override the file */
    return text ? opt_assign(&options_of_node, name, text, set.config, err) : 0;
}

/* An unknown name passes, so that `assign` reports the name and not its value. */
static bool may_be_list(const char *name)
{
    const struct opt *o = opt_find(&options_of_node, name);
    return !o || (o->argument && strchr(o->argument, ','));
}

static int read_config(const bool *seen, struct err *err)
{
    struct buf text;
    struct err detail = {};
    if (!set.config)
        return 0;
    int code = text_file_whole(set.config, CONFIG_BYTES_MAX, &text, &detail);
    if (code != 0) {
        code = err_reword(err, ERR_USAGE, &detail, "--config: %s", detail.text);
    } else if (text.len == 0 || strspn((const char *)text.data, " \t\r\n") == text.len) {
        code = err_set(err, ERR_USAGE,
                       "--config %s: the file is empty; it must hold a JSON object, which is {} "
                       "if it sets no option",
                       set.config);
    } else {
        code = json_config_object(slice_of(text.data, text.len), may_be_list, assign,
                                  (void *)(uintptr_t)seen, &detail);
        if (code != 0) {
            code = detail.code == ERR_USAGE ? err_copy(err, ERR_USAGE, &detail)
                                            : err_reword(err, ERR_USAGE, &detail, "--config %s: %s",
                                                         set.config, detail.text);
        }
    }
    buf_release(&text);
    return code;
}

/* ---- the environment ---- */

static int read_variable(const char *prefix, const struct opt *o, bool *seen, struct err *err)
{
    const struct opt_set one = {.env_prefix = prefix, .options = o, .option_count = 1};
    return opt_environment(&one, seen, err);
}

/* A container image sets these defaults, which every other source overrides. A user cancels one by
 * emptying the usual variable. */
static int read_defaults(const bool *seen, struct err *err)
{
    static const struct {
        const char *option, *usual;
    } defaults[] = {{"host", "RAFTKV_HOST"}, {"advertise", "RAFTKV_ADVERTISE"}};
    int code = 0;
    for (size_t i = 0; code == 0 && i < sizeof(defaults) / sizeof(defaults[0]); i++) {
        const struct opt *o = opt_find(&options_of_node, defaults[i].option);
        bool skipped = seen[o - options] || getenv(defaults[i].usual);
        code = read_variable("RAFTKV_DEFAULT_", o, &skipped, err);
    }
    return code;
}

/* Returns whether clients read the usual variable of this option too. */
static bool shared_with_clients(const struct opt *o)
{
    return o->value == &set.tls.cert || o->value == &set.tls.key || o->value == &set.tls.ca;
}

static bool has_own_tls_files(void)
{
    static const char *const names[] = {"RAFTKV_NODE_TLS_CERT", "RAFTKV_NODE_TLS_KEY",
                                        "RAFTKV_NODE_TLS_CA"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const char *text = getenv(names[i]);
        if (text && strcspn(text, "\r") > 0)
            return true;
    }
    return false;
}

/* The variables that clients share are a fallback only as a whole, so that a node never combines
 * its own files with a client's. */
static int read_environment(bool seen[OPTION_COUNT], struct err *err)
{
    const bool own_files = has_own_tls_files();
    int code = 0;
    for (size_t i = 0; code == 0 && i < OPTION_COUNT; i++) {
        const struct opt *o = &options[i];
        if (strncmp(o->name, "tls-", 4) == 0)
            code = read_variable("RAFTKV_NODE_", o, &seen[i], err);
        if (code == 0 && !(own_files && shared_with_clients(o)))
            code = read_variable(options_of_node.env_prefix, o, &seen[i], err);
    }
    return code;
}

/* ---- the order of the sources ---- */

/* An option that is set under one of its names is marked as seen under all of them. */
static void close_aliases(bool seen[OPTION_COUNT])
{
    for (size_t i = 0; i < OPTION_COUNT; i++)
        for (size_t j = 0; j < OPTION_COUNT; j++)
            seen[i] |= seen[j] && options[i].value == options[j].value;
}

/* --cluster, --join and --waiting are alternatives. Once one of them is set, all three are
 * marked as seen, so that sources of lower precedence cannot set another. */
static void close_choice(bool seen[OPTION_COUNT])
{
    bool made = false;
    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i < OPTION_COUNT; i++) {
            const void *to = options[i].value;
            if (to == &set.cluster || to == &set.join || to == &set.standby) {
                /* "false" selects nothing */
                made |= seen[i] && (to != &set.standby || set.standby);
                seen[i] |= made;
            }
        }
    }
}

static int read_command_line(int argc, char **argv, bool *seen, bool *help, struct err *err)
{
    const char **operands = mem_calloc((size_t)argc + 1, sizeof(*operands));
    int count = 0;
    int code = opt_parse(&options_of_node, argc, argv, false, operands, &count, help, seen, err);
    if (code == 0 && !*help && count > 0)
        code = err_set(err, ERR_USAGE, "unexpected argument '%s' (see raftkv-node --help)",
                       operands[0]);
    mem_free(operands);
    return code;
}

int options_read(int argc, char **argv, struct settings **settings, bool *help, struct err *err)
{
    bool seen[OPTION_COUNT] = {false};
    *settings = &set;
    int code = read_command_line(argc, argv, seen, help, err);
    if (code != 0 || *help || set.version)
        return code;
    close_choice(seen);
    const char *given = set.advertise;
    code = read_environment(seen, err);
    if (set.advertise != given)
        set.advertise_source = " (from RAFTKV_ADVERTISE, which overrides a --config file)";
    close_aliases(seen);
    close_choice(seen);
    given = set.advertise;
    code =
        code ? code : read_defaults(seen, err); /* these mark nothing, so the file replaces them */
    const char *by_default = set.advertise;
    code = code ? code : read_config(seen, err);
    if (!given && by_default && set.advertise == by_default)
        set.advertise_source = " (from RAFTKV_DEFAULT_ADVERTISE; set --advertise)";
    return code;
}
