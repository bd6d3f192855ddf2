/*
 * raftkv-node runs one node of a cluster. This file reads the options from the command line, the
 * environment and the configuration file; lib/node does the rest.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/raftkv-node/access.h"
#include "cmd/raftkv-node/restore.h"
#include "cmd/raftkv-node/tls_options.h"
#include "lib/base/budget.h"
#include "lib/base/buf.h"
#include "lib/base/complete.h"
#include "lib/base/err.h"
#include "lib/base/limits.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/stdfd.h"
#include "lib/base/text_file.h"
#include "lib/base/version.h"
#include "lib/json/api.h"
#include "lib/json/config.h"
#include "lib/kv/zone.h"
#include "lib/net/io_threads.h"
#include "lib/net/url.h"
#include "lib/node/memory.h"
#include "lib/node/node.h"

enum { CONFIG_BYTES_MAX = 1 << 20 };

/*
 * jemalloc reads these settings when it starts. The background thread returns freed memory, such
 * as that of 10,000 closed connections, to the system. Without it jemalloc does so only during
 * further allocations, and an idle node makes few. All threads share one arena, because free
 * memory in one arena cannot be used by another: a follower that catches up would hold its write
 * buffer twice, once filled from the network and once from its log.
 */
extern const char *malloc_conf;
const char *malloc_conf = "background_thread:true,dirty_decay_ms:2000,narenas:1";

/* The value of every option, initialized to its default. */
static struct settings {
    const char *node_id, *host, *advertise, *data_dir, *cluster, *join, *config, *allowed_hosts;
    /* Names the source of --advertise in messages, because a container image may set the
     * environment variable without the user knowing. */
    const char *advertise_source;
    const char *etcd_advertise, *audit_log, *zone;
    uint64_t port, grpc_port, etcd_port, election_timeout_ms, heartbeat_interval_ms,
        stop_timeout_ms, value_bytes_max, trailing_entries, connections_max, io_threads, history_ms,
        history_bytes, standby_bytes, data_format;
    struct memory_options memory;
    struct tls_files tls;
    const char *tls_member_names;
    bool standby, learner, enable_faults, version, tls_transition, open_health;
    int read_mode, log_level, log_format;
} set = {
    .node_id = "node1",
    .host = "127.0.0.1",
    .advertise_source = "",
    .port = 5001,
    .election_timeout_ms = 500,
    .heartbeat_interval_ms = 50,
    .stop_timeout_ms = 5000,
    .value_bytes_max = LIMIT_VALUE_BYTES_DEFAULT,
    .trailing_entries = 10000,
    .connections_max = 12000,
    .io_threads = UINT64_MAX,
    .memory = {.limit = MEMORY_UNSET, .write_buffer = MEMORY_UNSET, .read_cache = MEMORY_UNSET},
    .history_ms = 15 * 60 * 1000,
    .history_bytes = 256 << 20,
    .standby_bytes = 1 << 30,
    .data_format = STATE_FORMAT_LATEST,
    .log_level = LOG_INFO,
};

static const char *const read_modes[] = {"linearizable", "lease", "stale", NULL};
static const char *const log_levels[] = {"debug", "info", "warn", "error", NULL};
static const char *const log_formats[] = {"text", "json", NULL};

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
    {.name = "standby",
     .type = OPT_FLAG,
     .value = &set.standby,
     .help = "start without data and wait to be added with 'raftkv-ctl member add'"},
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
     .fallback = "1MiB"},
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
     .help = "how long changes are kept for watches and for reads of earlier versions",
     .min = 1000,
     .max = 30ULL * 24 * 3600 * 1000,
     .fallback = "15m"},
    {.name = "history-size",
     .type = OPT_BYTES,
     .value = &set.history_bytes,
     .argument = "BYTES",
     .help = "approximate limit on the size of those changes",
     .min = 0,
     .max = 1ULL << 40,
     .fallback = "256MiB"},
    {.name = "mirror-history",
     .type = OPT_BYTES,
     .value = &set.standby_bytes,
     .argument = "BYTES",
     .help = "limit on the changes that are kept for a standby cluster that is behind",
     .min = 0,
     .max = 1ULL << 40,
     .fallback = "1GiB"},
    {.name = "data-format",
     .type = OPT_UINT,
     .value = &set.data_format,
     .argument = "N",
     .help = "data format of a new cluster; version 0.1.0 reads format 2, and 0.2.0 also 3",
     .min = STATE_FORMAT_2,
     .max = STATE_FORMAT_LATEST,
     .fallback = "4"},
    {.name = "allowed-hosts",
     .type = OPT_STRING,
     .value = &set.allowed_hosts,
     .argument = "NAME,...",
     .help = "additional host names to accept in the Host header"},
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
    {.name = "tls-member-subjects",
     .type = OPT_STRING,
     .value = &set.tls.member_subjects,
     .argument = "ATTR=VALUE,...",
     .help = "subjects that identify members' certificates, such as OU=db or CN=n1,CN=n2"},
    {.name = "tls-member-names",
     .type = OPT_STRING,
     .value = &set.tls_member_names,
     .argument = "NAME,...",
     .help = "names in members' certificates, such as *.db.example, instead of the members' hosts"},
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

static const struct opt_set program = {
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
    const struct opt *o = opt_find(&program, name);
    if (!o || o->value == &set.config || o->type == OPT_ASK)
        return err_set(err, ERR_USAGE, "--config %s: unknown option %s", set.config, name);
    if (seen[o - options])
        return 0; /* the command line and the environment override the file */
    return text ? opt_assign(&program, name, text, set.config, err) : 0;
}

/* An unknown name passes, so that `assign` reports the name and not its value. */
static bool may_be_list(const char *name)
{
    const struct opt *o = opt_find(&program, name);
    return !o || (o->argument && strchr(o->argument, ','));
}

static int read_config(const bool *seen, struct err *err)
{
    struct buf text;
    struct err detail = {0};
    if (!set.config)
        return 0;
    int code = text_file_whole(set.config, CONFIG_BYTES_MAX, &text, &detail);
    if (code != 0) {
        code = err_set(err, ERR_USAGE, "--config: %s", detail.text);
    } else if (text.len == 0 || strspn((const char *)text.data, " \t\r\n") == text.len) {
        code = err_set(err, ERR_USAGE,
                       "--config %s: the file is empty; it must hold a JSON object, which is {} "
                       "if it sets no option",
                       set.config);
    } else {
        code = json_config_object(slice_of(text.data, text.len), may_be_list, assign,
                                  (void *)(uintptr_t)seen, &detail);
        if (code != 0) {
            code = detail.code == ERR_USAGE
                       ? err_set(err, ERR_USAGE, "%s", detail.text)
                       : err_set(err, ERR_USAGE, "--config %s: %s", set.config, detail.text);
        }
    }
    buf_release(&text);
    return code;
}

/* ---- from settings to node_options ---- */

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct member_address *)a)->name,
                  ((const struct member_address *)b)->name);
}

static int parse_cluster(struct node_options *o, struct err *err)
{
    char *list = set.cluster ? mem_strdup(set.cluster) : NULL;
    char *rest = list;
    bool self = false;
    int code = 0;
    for (char *item; code == 0 && (item = strsep(&rest, ",")) != NULL;) {
        char *url = strchr(item, '=');
        struct member_address *a = &o->member.cluster[o->member.cluster_count];
        struct err detail = {0};
        if (!url || !member_name_valid(item, (size_t)(url - item))) {
            code = err_set(err, ERR_USAGE, "--cluster: '%s' is not NAME=URL", item);
        } else if (o->member.cluster_count == RAFT_MEMBERS_MAX) {
            code = err_set(err, ERR_USAGE, "--cluster: more than %d members", RAFT_MEMBERS_MAX);
        } else if (url_complete(url + 1, URL_PORT, a->url, &detail) != 0) {
            code = err_set(err, ERR_USAGE, "--cluster: %s", detail.text);
        } else {
            snprintf(a->name, sizeof(a->name), "%.*s", (int)(url - item), item);
            for (uint32_t i = 0; i < o->member.cluster_count; i++) {
                if (strcmp(o->member.cluster[i].name, a->name) == 0 ||
                    strcmp(o->member.cluster[i].url, a->url) == 0) {
                    code =
                        err_set(err, ERR_USAGE, "--cluster: %s or its URL is given twice", a->name);
                }
            }
            if (strcmp(a->name, o->member.name) == 0) {
                self = true;
                if (strcmp(a->url, o->member.advertise) != 0) {
                    code = err_set(err, ERR_USAGE,
                                   "--cluster has %s at %s, but this node advertises %s%s", a->name,
                                   a->url, o->member.advertise, set.advertise_source);
                }
            }
            o->member.cluster_count++;
        }
    }
    mem_free(list);
    if (code == 0 && o->member.cluster_count > 0 && !self)
        return err_set(
            err, ERR_USAGE,
            "--cluster does not name this node, %s; add it to the list, or correct --node-id",
            o->member.name);
    qsort(o->member.cluster, o->member.cluster_count, sizeof(o->member.cluster[0]), compare_names);
    return code;
}

/* Splits `text` at commas into `out`. The strings are never freed. */
static int parse_list(const char *option, const char *text, const char **out, uint32_t max,
                      uint32_t *count, bool urls, struct err *err)
{
    char *list = text ? mem_strdup(text) : NULL, *rest = list;
    int code = 0;
    for (char *item; code == 0 && (item = strsep(&rest, ",")) != NULL;) {
        char *url = urls ? mem_alloc(LIMIT_URL_BYTES + 1) : NULL;
        struct err detail = {0};
        if (*item == '\0') {
            code = err_set(err, ERR_USAGE, "--%s: the list has an empty item", option);
        } else if (*count == max) {
            code = err_set(err, ERR_USAGE, "--%s: more than %u items", option, max);
        } else if (urls && url_complete(item, URL_PORT, url, &detail) != 0) {
            code = err_set(err, ERR_USAGE, "--%s: %s", option, detail.text);
        } else {
            out[(*count)++] = urls ? url : item;
            url = NULL;
        }
        mem_free(url);
    }
    if (code != 0 || urls)
        mem_free(list);
    if (code != 0)
        *count = 0;
    return code;
}

/* Parses a numeric address and tells whether it is a wildcard in any spelling, such as "::" or
 * "0::0". */
static bool parse_address(const char *host, bool *wildcard)
{
    struct in_addr v4;
    struct in6_addr v6;
    if (inet_pton(AF_INET, host, &v4) == 1) {
        *wildcard = v4.s_addr == htonl(INADDR_ANY);
        return true;
    }
    if (inet_pton(AF_INET6, host, &v6) == 1) {
        *wildcard = IN6_IS_ADDR_UNSPECIFIED(&v6) ||
                    (IN6_IS_ADDR_V4MAPPED(&v6) && memcmp(v6.s6_addr + 12, "\0\0\0", 4) == 0);
        return true;
    }
    return false;
}

/* Returns whether a valid URL has a wildcard address such as 0.0.0.0, which would connect each
 * caller to its own host. */
static bool url_of_wildcard(const char *url)
{
    char host[INET6_ADDRSTRLEN];
    const char *at = url + url_scheme_bytes(url);
    bool wildcard = false;
    at += *at == '[';
    size_t len = strcspn(at, at[-1] == '[' ? "]" : ":");
    if (len >= sizeof(host))
        return false;
    memcpy(host, at, len);
    host[len] = '\0';
    return parse_address(host, &wildcard) && wildcard;
}

/* A Host header is compared without its port, so each item must be a bare host name. */
static int check_allowed_hosts(const struct node_options *o, struct err *err)
{
    for (uint32_t i = 0; i < o->allowed_host_count; i++) {
        const char *host = o->allowed_hosts[i];
        if (host[strspn(host,
                        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_")]) {
            return err_set(err, ERR_USAGE,
                           "--allowed-hosts: '%s' must be a host name without a scheme or port",
                           host);
        }
    }
    return 0;
}

/* During a transition, addresses stay http until the operator changes them. */
static bool tls_only(void)
{
    return set.tls.cert && !set.tls_transition;
}

static int name_and_place(struct node_options *o, struct err *err)
{
    static char advertise[LIMIT_URL_BYTES + 1], own_url[LIMIT_URL_BYTES + 1],
        dir[LIMIT_NAME_BYTES + 16];
    struct err detail = {0};
    bool wildcard = false;
    if (!member_name_valid(set.node_id, strlen(set.node_id)))
        return err_set(
            err, ERR_USAGE,
            "--node-id '%s': a name must have 1 to 64 of the characters A-Z a-z 0-9 . _ -",
            set.node_id);
    if (!parse_address(set.host, &wildcard)) {
        return err_set(err, ERR_USAGE,
                       "--host '%s': must be an IPv4 or IPv6 address; use 0.0.0.0 or :: to listen "
                       "on all addresses",
                       set.host);
    }
    if (!set.advertise && wildcard) {
        return err_set(
            err, ERR_USAGE,
            "--host %s is a wildcard: set --advertise to the URL at which others reach this node",
            set.host);
    }
    if (!set.advertise) {
        set.advertise = (tls_only() ? url_format_tls : url_format)(set.host, (unsigned)set.port,
                                                                   advertise, sizeof(advertise));
    }
    if (url_complete(set.advertise, (unsigned)set.port, own_url, &detail) != 0)
        return err_set(err, ERR_USAGE, "--advertise: %s", detail.text);
    const char *url = set.advertise = own_url;
    if (url_of_wildcard(url))
        return err_set(err, ERR_USAGE,
                       "--advertise %s: other nodes cannot connect to a wildcard address; use an "
                       "address or name of this machine",
                       url);
    if (!set.data_dir) {
        snprintf(dir, sizeof(dir), "./%s.raftkv", set.node_id);
        set.data_dir = dir;
    }
    if (*set.data_dir == '\0')
        return err_set(err, ERR_USAGE, "--data-dir is empty");
    if (set.heartbeat_interval_ms * 3 > set.election_timeout_ms) {
        return err_set(
            err, ERR_USAGE,
            "--heartbeat-interval %llums must be at most a third of --election-timeout %llums",
            (unsigned long long)set.heartbeat_interval_ms,
            (unsigned long long)set.election_timeout_ms);
    }
    if (set.grpc_port == set.port)
        return err_set(err, ERR_USAGE, "--grpc-port must differ from --port");
    if ((set.cluster != NULL) + (set.join != NULL) + set.standby > 1)
        return err_set(err, ERR_USAGE, "--cluster, --join and --standby cannot be combined");
    o->member.name = set.node_id;
    o->host = set.host;
    o->port = (uint16_t)set.port;
    o->member.advertise = url;
    o->member.data_dir = set.data_dir;
    return 0;
}

static int place_etcd_port(struct node_options *o, struct err *err)
{
    static char url[LIMIT_URL_BYTES + 1];
    char host[LIMIT_URL_BYTES + 1], usual[2 * LIMIT_URL_BYTES];
    const char *text = set.etcd_advertise;
    struct err detail = {0};
    if (set.etcd_port == 0)
        return text ? err_set(err, ERR_USAGE, "--etcd-advertise requires --etcd-port") : 0;
    if (set.etcd_port == set.port || set.etcd_port == set.grpc_port)
        return err_set(err, ERR_USAGE, "--etcd-port must differ from --port and --grpc-port");
    if (!text && url_host(set.advertise, host)) {
        text = (url_is_tls(set.advertise) ? url_format_tls : url_format)(
            host, (unsigned)set.etcd_port, usual, sizeof(usual));
    }
    if (url_complete(text ? text : "", (unsigned)set.etcd_port, url, &detail) != 0)
        return err_set(err, ERR_USAGE, "--etcd-advertise: %s", detail.text);
    if (url_of_wildcard(url))
        return err_set(err, ERR_USAGE,
                       "--etcd-advertise %s: clients cannot connect to a wildcard address; use an "
                       "address or name of this machine",
                       url);
    if (strcmp(url, o->member.advertise) == 0)
        return err_set(err, ERR_USAGE,
                       "--etcd-advertise %s is the URL of the node's main port; give that of its "
                       "etcd port",
                       url);
    o->etcd_port = (uint16_t)set.etcd_port;
    o->member.etcd_url = url;
    return 0;
}

static int zone_and_role(struct node_options *o, struct err *err)
{
    if (set.zone && !zone_valid(slice_str(set.zone)))
        return err_set(err, ERR_USAGE, "--zone '%.80s': a zone must have " ZONE_RULE, set.zone);
    if (set.learner && !set.join)
        return err_set(err, ERR_USAGE,
                       "--learner requires --join; a node with --standby becomes a learner through "
                       "raftkv-ctl member add --learner");
    o->member.zone = set.zone;
    o->member.learner = set.learner;
    return 0;
}

static int make_options(struct node_options *o, struct err *err)
{
    url_default_tls(tls_only());
    int code = name_and_place(o, err);
    code = code ? code : memory_choose(&set.memory, set.value_bytes_max, err);
    o->tls = set.tls;
    o->tls.serves = true;
    o->member.tls_members = set.tls.ca != NULL;
    o->member.tls_transition = set.tls_transition;
    o->server.client_certificates = set.tls.client_ca != NULL;
    o->server.open_health = set.open_health;
    o->audit_log = set.audit_log;
    o->member.standby = set.standby;
    o->member.election_timeout_ms = set.election_timeout_ms;
    o->member.heartbeat_interval_ms = set.heartbeat_interval_ms;
    o->stop_timeout_ms = set.stop_timeout_ms;
    o->server.read_mode = (enum api_consistency)(API_LINEARIZABLE + set.read_mode);
    o->server.value_bytes_max = set.value_bytes_max;
    o->member.trailing_entries = set.trailing_entries;
    o->server.read_cache_bytes = set.memory.read_cache;
    o->member.write_buffer_bytes = set.memory.write_buffer;
    o->member.history_ms = set.history_ms;
    o->member.history_bytes = set.history_bytes;
    o->member.standby_bytes = set.standby_bytes;
    o->member.data_format = set.data_format;
    o->server.connections_max = set.connections_max;
    o->io_threads = set.io_threads <= IO_THREADS_MAX ? (unsigned)set.io_threads
                                                     : io_threads_usual(o->tls.cert != NULL);
    o->grpc_port = (uint16_t)set.grpc_port;
    o->member.faults = set.enable_faults;
    code = code ? code : place_etcd_port(o, err);
    code = code ? code : zone_and_role(o, err);
    code = code ? code : parse_cluster(o, err);
    code = code ? code
                : parse_list("join", set.join, o->member.join, MEMBER_JOIN_MAX,
                             &o->member.join_count, true, err);
    code = code ? code
                : parse_list("allowed-hosts", set.allowed_hosts, o->allowed_hosts,
                             HTTP_API_HOSTS_MAX, &o->allowed_host_count, false, err);
    code = code ? code : check_allowed_hosts(o, err);
    code = code ? code
                : parse_list("tls-member-names", set.tls_member_names, o->member.member_names,
                             MEMBER_NAMES_MAX, &o->member.member_name_count, false, err);
    return code ? code : tls_options_check(o, err);
}

/* --cluster, --join and --standby are alternatives. Once one of them is set, all three are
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

static int flush_output(void)
{
    if (fflush(stdout) == 0 && !ferror(stdout))
        return 0;
    fprintf(stderr, "raftkv-node: cannot write the output: %s\n", strerror(errno));
    return err_exit_status(ERR_IO);
}

static bool completed(int argc, char **argv)
{
    const struct program_command serve = {.options = options, .option_count = OPTION_COUNT};
    const struct program_command restore = restore_command(), *commands[] = {&restore, NULL};
    return complete_main(&(struct program){.commands = commands, .otherwise = &serve}, argc, argv);
}

static int failed(int code, const struct err *err, const char *data_dir)
{
    struct err advice;
    if (access_advise(&program, data_dir, err, &advice))
        fprintf(stderr, "raftkv-node: %s; %s\n", err->text, advice.text);
    else
        fprintf(stderr, "raftkv-node: %s\n", err->text);
    return err_exit_status(code);
}

int main(int argc, char **argv)
{
    if (completed(argc, argv))
        return flush_output();
    const char **operands = mem_calloc((size_t)argc + 1, sizeof(*operands));
    bool seen[OPTION_COUNT] = {false}, help = false;
    static struct node_options node;
    struct err err = {0};
    int operand_count = 0;
    int code = stdfd_open(&err);
    if (code == 0 && argc > 1 && strcmp(argv[1], RESTORE_COMMAND) == 0) {
        mem_free(operands);
        int status = restore_main(argc - 1, argv + 1);
        return flush_output() ? err_exit_status(ERR_IO) : status;
    }
    code =
        code ? code
             : opt_parse(&program, argc, argv, false, operands, &operand_count, &help, seen, &err);
    if (code == 0 && !help && operand_count > 0)
        code = err_set(&err, ERR_USAGE, "unexpected argument '%s' (see raftkv-node --help)",
                       operands[0]);
    mem_free(operands);
    if (code == 0 && (help || set.version)) {
        char *text = help ? opt_help(&program) : NULL;
        fputs(text ? text : "raftkv-node " RAFTKV_VERSION "\n", stdout);
        mem_free(text);
        return flush_output();
    }
    close_choice(seen);
    bool advertise_flag = set.advertise != NULL;
    code = code ? code : opt_environment(&program, seen, &err);
    if (set.advertise && !advertise_flag)
        set.advertise_source = " (from RAFTKV_ADVERTISE, which overrides a --config file)";
    close_choice(seen);
    code = code ? code : read_config(seen, &err);
    code = code ? code : make_options(&node, &err);
    if (code != 0)
        return failed(code, &err, NULL);
    struct log_options log = (struct log_options){.level = (enum log_level)set.log_level,
                                                  .format = (enum log_format)set.log_format,
                                                  .fd = 2,
                                                  .node = set.node_id};
    log_start(&log);
    memory_warn(&set.memory);
    code = node_run(&node, &err);
    log_stop();
    return code == 0 ? 0 : failed(code, &err, node.member.data_dir);
}
