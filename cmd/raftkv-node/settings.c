/* Checks the settings against each other, and derives the options of lib/node from them. */
#include "cmd/raftkv-node/settings.h"

#include <arpa/inet.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-node/tls_options.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/base/text_file.h"
#include "lib/kv/zone.h"
#include "lib/net/io_threads.h"
#include "lib/net/url.h"

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct member_address *)a)->name,
                  ((const struct member_address *)b)->name);
}

/* Makes a node that --cluster does not name join the listed members, which needs --heal all. Such a
 * node never bootstraps. */
static int join_founders(struct member_options *m, struct err *err)
{
    static_assert((int)MEMBER_JOIN_MAX >= (int)RAFT_MEMBERS_MAX, "all founders fit");
    if (m->cluster_count > 0 && m->heal != MEMBER_HEAL_ALL)
        return err_set(err, ERR_USAGE,
                       "--cluster does not name this node, %s; add it to the list, or correct "
                       "--node-id; with --heal all, it would join these members",
                       m->name);
    for (; m->join_count < m->cluster_count; m->join_count++)
        m->join[m->join_count] = m->cluster[m->join_count].url;
    return 0;
}

static int parse_cluster(const struct settings *set, struct node_options *o, struct err *err)
{
    char *list = set->cluster ? mem_strdup(set->cluster) : nullptr;
    char *rest = list;
    bool self = false;
    int code = 0;
    for (char *item; code == 0 && (item = strsep(&rest, ",")) != nullptr;) {
        char *url = strchr(item, '=');
        struct member_address *a = &o->member.cluster[o->member.cluster_count];
        struct err detail = {};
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
                                   a->url, o->member.advertise, set->advertise_source);
                }
            }
            o->member.cluster_count++;
        }
    }
    mem_free(list);
    qsort(o->member.cluster, o->member.cluster_count, sizeof(o->member.cluster[0]), compare_names);
    return code || self ? code : join_founders(&o->member, err);
}

/* Reads the file "founders" in the data directory, whose list replaces --join until the cluster has
 * formed. Unlike --cluster, the list is lost with the data, so nodes that have all lost their data
 * do not bootstrap a second cluster. The text is never freed. */
static int read_founders(struct settings *set, struct node_options *o, struct err *err)
{
    static char path[PATH_MAX];
    static struct buf text;
    snprintf(path, sizeof(path), "%s/founders", set->data_dir);
    if (!set->join || access(path, F_OK) != 0)
        return 0;
    int code = text_file_whole(path, (size_t)RAFT_MEMBERS_MAX * 2 * LIMIT_URL_BYTES, &text, err);
    if (code == 0 && text.len == 0)
        code = err_set(err, ERR_USAGE, "%s is empty; it must list the founders as --cluster does",
                       path);
    if (code != 0)
        return code;
    set->cluster = strsep(&(char *){(char *)text.data}, "\n");
    set->join = nullptr;
    o->member.founders_file = path;
    return 0;
}

/* Splits `text` at commas into `out`. The strings are never freed. */
static int parse_list(const char *option, const char *text, const char **out, uint32_t max,
                      uint32_t *count, bool urls, struct err *err)
{
    char *list = text ? mem_strdup(text) : nullptr, *rest = list;
    int code = 0;
    for (char *item; code == 0 && (item = strsep(&rest, ",")) != nullptr;) {
        char *url = urls ? mem_alloc(LIMIT_URL_BYTES + 1) : nullptr;
        struct err detail = {};
        if (*item == '\0') {
            code = err_set(err, ERR_USAGE, "--%s: the list has an empty item", option);
        } else if (*count == max) {
            code = err_set(err, ERR_USAGE, "--%s: more than %u items", option, max);
        } else if (urls && url_complete(item, URL_PORT, url, &detail) != 0) {
            code = err_set(err, ERR_USAGE, "--%s: %s", option, detail.text);
        } else {
            out[(*count)++] = urls ? url : item;
            url = nullptr;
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
static bool tls_only(const struct settings *set)
{
    return set->tls.cert && !set->tls_transition;
}

static int name_and_place(struct settings *set, struct node_options *o, struct err *err)
{
    static char advertise[LIMIT_URL_BYTES + 1], own_url[LIMIT_URL_BYTES + 1],
        dir[LIMIT_NAME_BYTES + 16];
    struct err detail = {};
    bool wildcard = false;
    if (!member_name_valid(set->node_id, strlen(set->node_id)))
        return err_set(
            err, ERR_USAGE,
            "--node-id '%s': a name must have 1 to 64 of the characters A-Z a-z 0-9 . _ -",
            set->node_id);
    if (!parse_address(set->host, &wildcard)) {
        return err_set(err, ERR_USAGE,
                       "--host '%s': must be an IPv4 or IPv6 address; use 0.0.0.0 or :: to listen "
                       "on all addresses",
                       set->host);
    }
    if (!set->advertise && wildcard) {
        return err_set(
            err, ERR_USAGE,
            "--host %s is a wildcard: set --advertise to the URL at which others reach this node",
            set->host);
    }
    if (!set->advertise) {
        set->advertise = (tls_only(set) ? url_format_tls : url_format)(
            set->host, (unsigned)set->port, advertise, sizeof(advertise));
    }
    if (url_complete(set->advertise, (unsigned)set->port, own_url, &detail) != 0)
        return err_set(err, ERR_USAGE, "--advertise: %s", detail.text);
    const char *url = set->advertise = own_url;
    if (url_of_wildcard(url))
        return err_set(err, ERR_USAGE,
                       "--advertise %s: other nodes cannot connect to a wildcard address; use an "
                       "address or name of this machine",
                       url);
    if (!set->data_dir) {
        snprintf(dir, sizeof(dir), "./%s.raftkv", set->node_id);
        set->data_dir = dir;
    }
    if (*set->data_dir == '\0')
        return err_set(err, ERR_USAGE, "--data-dir is empty");
    if (set->heartbeat_interval_ms * 3 > set->election_timeout_ms) {
        return err_set(
            err, ERR_USAGE,
            "--heartbeat-interval %llums must be at most a third of --election-timeout %llums",
            (unsigned long long)set->heartbeat_interval_ms,
            (unsigned long long)set->election_timeout_ms);
    }
    if (set->grpc_port == set->port)
        return err_set(err, ERR_USAGE, "--grpc-port must differ from --port");
    if ((set->cluster != nullptr) + (set->join != nullptr) + set->standby > 1)
        return err_set(err, ERR_USAGE, "--cluster, --join and --waiting cannot be combined");
    o->member.name = set->node_id;
    o->host = set->host;
    o->port = (uint16_t)set->port;
    o->member.advertise = url;
    o->member.data_dir = set->data_dir;
    return 0;
}

static int place_etcd_port(const struct settings *set, struct node_options *o, struct err *err)
{
    static char url[LIMIT_URL_BYTES + 1];
    char host[LIMIT_URL_BYTES + 1], usual[2 * LIMIT_URL_BYTES];
    const char *text = set->etcd_advertise;
    struct err detail = {};
    if (set->etcd_port == 0)
        return text ? err_set(err, ERR_USAGE, "--etcd-advertise requires --etcd-port") : 0;
    if (set->etcd_port == set->port || set->etcd_port == set->grpc_port)
        return err_set(err, ERR_USAGE, "--etcd-port must differ from --port and --grpc-port");
    if (!text && url_host(set->advertise, host)) {
        text = (url_is_tls(set->advertise) ? url_format_tls : url_format)(
            host, (unsigned)set->etcd_port, usual, sizeof(usual));
    }
    if (url_complete(text ? text : "", (unsigned)set->etcd_port, url, &detail) != 0)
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
    o->etcd_port = (uint16_t)set->etcd_port;
    o->member.etcd_url = url;
    return 0;
}

static int zone_and_role(const struct settings *set, struct node_options *o, struct err *err)
{
    if (set->zone && !zone_valid(slice_str(set->zone)))
        return err_set(err, ERR_USAGE, "--zone '%.80s': a zone must have " ZONE_RULE, set->zone);
    if (set->learner && !set->join)
        return err_set(err, ERR_USAGE,
                       "--learner requires --join; a node with --waiting becomes a learner through "
                       "raftkv-ctl member add --learner");
    if (set->spare_ms > 0 && !set->join)
        return err_set(err, ERR_USAGE, "--spare requires --join");
    o->member.zone = set->zone;
    o->member.learner = set->learner || set->spare_ms > 0;
    o->member.spare_ms = set->spare_ms;
    return 0;
}

/* Returns an advertised URL that leads beyond this machine, or NULL. */
static const char *network_url(const struct member_options *m)
{
    if (!url_is_loopback(m->advertise))
        return m->advertise;
    return m->etcd_url && !url_is_loopback(m->etcd_url) ? m->etcd_url : nullptr;
}

/* Sets o->server.reach, and refuses a node that the network can reach without TLS, unless
 * --insecure is given. A connection without TLS may claim to be a member's, so a node that accepts
 * one cannot keep strangers out. */
static int check_reach(const struct settings *set, struct node_options *o, struct err *err)
{
    const char *url = network_url(&o->member);
    const bool listens = !url_host_is_loopback(set->host);
    o->server.reach = listens ? SERVER_NETWORK : url ? SERVER_PROXIED : SERVER_LOCAL;
    o->server.insecure = set->insecure;
    if (o->server.reach == SERVER_LOCAL || set->insecure || tls_only(set))
        return 0;
    return err_set(err, ERR_USAGE,
                   "%s, anybody who reaches %.100s could read and change all data; secure the "
                   "cluster with 'raftkv-ctl init', as raftkv-production(7) describes, or accept "
                   "that with --insecure (RAFTKV_INSECURE=true)",
                   set->tls.cert ? "with --tls-transition" : "without TLS",
                   listens ? set->host : url);
}

int settings_convert(struct settings *set, struct node_options *o, struct err *err)
{
    url_default_tls(tls_only(set));
    if (set->value_bytes_max == 0) /* what one API accepts must be writable through the others */
        set->value_bytes_max = set->etcd_port ? API_ETCD_BYTES : LIMIT_VALUE_BYTES_DEFAULT;
    int code = name_and_place(set, o, err);
    code = code ? code : memory_choose(&set->memory, set->value_bytes_max, err);
    o->tls = set->tls;
    o->tls.serves = true;
    o->tls.rules.revocations_option = "--tls-crl";
    o->member.tls_members = set->tls.ca != nullptr;
    o->member.tls_transition = set->tls_transition;
    o->server.client_certificates = set->tls.client_ca != nullptr;
    o->server.open_health = set->open_health;
    o->audit_log = set->audit_log;
    o->member.standby = set->standby;
    o->member.heal = (enum member_heal)set->heal;
    o->member.keeps_leadership = set->hand_over != 0;
    o->member.take_over = set->take_over;
    o->member.heal_limit = set->heal_limit;
    o->member.scrub_interval_ms = set->scrub_interval_ms;
    o->member.expect_archive_ms = set->expect_archive_ms;
    o->member.election_timeout_ms = set->election_timeout_ms;
    o->member.heartbeat_interval_ms = set->heartbeat_interval_ms;
    o->stop_timeout_ms = set->stop_timeout_ms;
    o->server.read_mode = (enum api_consistency)(API_LINEARIZABLE + set->read_mode);
    o->server.value_bytes_max = set->value_bytes_max;
    o->member.trailing_entries = set->trailing_entries;
    o->server.read_cache_bytes = set->memory.read_cache;
    o->member.write_buffer_bytes = set->memory.write_buffer;
    o->member.write_buffer_ceiling = set->memory.write_buffer_ceiling;
    o->member.history_ms = set->history_ms;
    /* etcd's clients expect a revision to last until they compact it. */
    o->member.history_bytes = set->history_bytes <= HISTORY_BYTES_MAX ? set->history_bytes
                              : set->etcd_port > 0                    ? HISTORY_BYTES_MAX
                                                                      : HISTORY_BYTES_USUAL;
    o->member.standby_bytes = set->standby_bytes;
    o->member.data_format = set->data_format;
    o->server.connections_max = set->connections_max;
    o->io_threads = set->io_threads <= IO_THREADS_MAX ? (unsigned)set->io_threads
                                                      : io_threads_usual(o->tls.cert != nullptr);
    o->grpc_port = (uint16_t)set->grpc_port;
    o->member.faults = set->enable_faults;
    code = code ? code : place_etcd_port(set, o, err);
    code = code ? code : zone_and_role(set, o, err);
    code = code ? code : read_founders(set, o, err);
    code = code ? code : parse_cluster(set, o, err);
    code = code ? code
                : parse_list("join", set->join, o->member.join, MEMBER_JOIN_MAX,
                             &o->member.join_count, true, err);
    code = code ? code
                : parse_list("allowed-hosts", set->allowed_hosts, o->allowed_hosts,
                             HTTP_API_HOSTS_MAX, &o->allowed_host_count, false, err);
    code = code ? code : check_allowed_hosts(o, err);
    code = code ? code
                : parse_list("tls-member-names", set->tls_member_names, o->member.member_names,
                             MEMBER_NAMES_MAX, &o->member.member_name_count, false, err);
    code = code ? code : tls_options_check(o, err);
    return code ? code : check_reach(set, o, err);
}
