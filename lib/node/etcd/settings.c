/* Turns etcd's flags into the options of a node; see settings.h. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/opt.h"
#include "lib/base/secret.h"
#include "lib/net/io_threads.h"
#include "lib/node/etcd/settings_internal.h"

enum {
    ELECTION_MIN_MS = 50,
    ELECTION_MAX_MS = 50000, /* as in etcd */
    HEARTBEAT_MIN_MS = 5,
    HEARTBEATS_MIN = 5, /* in an election timeout, as in etcd */
    PROGRESS_MIN_MS = 100,
    BCRYPT_COST_MIN = 4,
    BCRYPT_COST_MAX = 31,
    NAME_SUFFIX_BYTES = 9,
    HOUR_MS = 3600 * 1000,
};

/* What etcd has no flags for. The history follows compaction, and has no limits of its own. */
static const struct node_options usual = {
    .member = {.trailing_entries = 10000,
               .history_ms = UINT64_MAX,
               .history_bytes = UINT64_MAX,
               .standby_bytes = 1 << 30,
               .data_format = STATE_FORMAT_LATEST,
               .tls_members = true},
    .server = {.read_mode = API_LINEARIZABLE, .connections_max = 100000},
    .stop_timeout_ms = 5000,
};

bool settings_next_item(const char **list, struct slice *item)
{
    if (*list)
        *list += strspn(*list, ", \t\r\n");
    if (!*list || !**list)
        return false;
    *item = slice_of(*list, strcspn(*list, ","));
    *list += item->len;
    while (strchr(" \t\r\n", item->data[item->len - 1]))
        item->len--;
    return true;
}

void etcd_settings_name(struct slice name, char out[LIMIT_NAME_BYTES + 1])
{
    const char *text = (const char *)name.data;
    uint8_t hash[SECRET_HASH_BYTES];
    size_t len = 0;
    if (member_name_valid(text, name.len)) {
        snprintf(out, LIMIT_NAME_BYTES + 1, "%.*s", (int)name.len, text);
        return;
    }
    for (; len < name.len && len < LIMIT_NAME_BYTES - NAME_SUFFIX_BYTES; len++)
        out[len] = (char)(member_name_valid(text + len, 1) ? text[len] : '_');
    secret_hash(text, name.len, hash);
    snprintf(out + len, NAME_SUFFIX_BYTES + 1, "-%02x%02x%02x%02x", hash[0], hash[1], hash[2],
             hash[3]);
}

static int treat_unused(struct flags *f, struct err *err)
{
    for (size_t row = FLAGS_USED; row < flag_count; row++) {
        const struct flag *flag = &flag_table[row];
        if (flag->treatment == FLAG_REFUSED && flags_changed(f, row))
            return err_set(err, ERR_USAGE, "--%s is not supported: %s", flag->name, flag->help);
        if (flag->treatment == FLAG_MISSED && flags_changed(f, row))
            flags_narrow(f, "--%s is ignored: %s, and remove the flag", flag->name, flag->help);
        else if (flag->treatment != FLAG_REFUSED && f->text[row] && f->text[row][0] &&
                 (!flag->usual || flags_changed(f, row)))
            flags_note(f, "--%s is ignored: %s", flag->name, flag->help);
    }
    return 0;
}

static int name_and_place(struct flags *f, struct etcd_settings *s, struct err *err)
{
    const char *name = flags_text(f, FLAG_NAME), *dir = flags_text(f, FLAG_DATA_DIR);
    etcd_settings_name(slice_str(name), s->name);
    if (strcmp(name, s->name) != 0)
        flags_note(f,
                   "RaftKV's own tools and logs call this member %s, because their names have 1 to "
                   "64 of the characters A-Z a-z 0-9 . _ -",
                   s->name);
    if (snprintf(s->data_dir, sizeof(s->data_dir), "%s%s", dir ? dir : name, dir ? "" : ".etcd") >=
        (int)sizeof(s->data_dir))
        return err_set(err, ERR_USAGE, "--data-dir is too long");
    snprintf(s->own_dir, sizeof(s->own_dir), "%s/" MEMBER_ETCD_FOLDER, s->data_dir);
    s->node.member.name = s->name;
    s->node.member.data_dir = s->own_dir;
    s->member = (struct member_etcd){
        .name = name,
        .data_dir = s->data_dir,
        .wal_dir = flags_text(f, FLAG_WAL_DIR),
        .token = flags_text(f, FLAG_CLUSTER_TOKEN),
        .existing = f->number[FLAG_CLUSTER_STATE] == 1,
        .force_new = f->number[FLAG_FORCE_NEW_CLUSTER],
        .strict = f->number[FLAG_STRICT_RECONFIG_CHECK],
        .quota_bytes = f->number[FLAG_QUOTA_BYTES] > 0 ? (uint64_t)f->number[FLAG_QUOTA_BYTES] : 0};
    if (s->member.wal_dir)
        flags_note(f, "--wal-dir is read only to convert etcd's data; RaftKV's log lies in %s",
                   s->own_dir);
    return 0;
}

/* Returns the flag's number or, with a warning, the nearest one that is possible. */
static uint64_t bounded(struct flags *f, enum flag_id id, int64_t least, int64_t most)
{
    int64_t given = f->number[id], used = given < least ? least : given > most ? most : given;
    if (used < given)
        flags_narrow(f,
                     "--%s is %" PRId64 " in place of %" PRId64 ", which RaftKV does not support; "
                     "if no client needs more, set --%s=%" PRId64,
                     flag_table[id].name, used, given, flag_table[id].name, used);
    else if (used > given)
        flags_note(f, "--%s is %" PRId64 " in place of %" PRId64 ", which RaftKV does not support",
                   flag_table[id].name, used, given);
    return (uint64_t)used;
}

static int choose_timeouts(struct flags *f, struct member_options *m, struct err *err)
{
    int64_t heartbeat_ms = f->number[FLAG_HEARTBEAT_INTERVAL],
            election_ms = f->number[FLAG_ELECTION_TIMEOUT];
    if (heartbeat_ms == 0 || election_ms > ELECTION_MAX_MS ||
        heartbeat_ms > election_ms / HEARTBEATS_MIN) {
        return err_set(err, ERR_USAGE,
                       "--election-timeout must be at least %d times --heartbeat-interval, which "
                       "must not be 0, and at most %d",
                       HEARTBEATS_MIN, ELECTION_MAX_MS);
    }
    m->heartbeat_interval_ms = bounded(f, FLAG_HEARTBEAT_INTERVAL, HEARTBEAT_MIN_MS, INT64_MAX);
    m->election_timeout_ms = bounded(f, FLAG_ELECTION_TIMEOUT, ELECTION_MIN_MS, INT64_MAX);
    return 0;
}

/* A bare number means hours or revisions. */
static int choose_retention(const struct flags *f, struct member_etcd *m, struct err *err)
{
    const char *text = flags_text(f, FLAG_COMPACTION_RETENTION);
    bool periodic = f->number[FLAG_COMPACTION_MODE] == 0;
    uint64_t number;
    int64_t ns;
    if (opt_parse_uint(text, &number) == 0 &&
        number <= INT64_MAX / (periodic ? HOUR_MS * INT64_C(1000) : 1)) {
        m->retain_ms = periodic ? number * HOUR_MS : 0;
        m->retain_revisions = periodic ? 0 : number;
    } else if (flags_parse_duration(text, &ns) && ns >= 0) {
        /* etcd takes the nanoseconds of a duration for revisions too. */
        m->retain_ms = periodic ? ((uint64_t)ns + 999999) / 1000000 : 0;
        m->retain_revisions = periodic ? 0 : (uint64_t)ns;
    } else {
        return err_set(
            err, ERR_USAGE,
            "--auto-compaction-retention: '%.100s' is neither a number nor a duration such as 30m",
            text);
    }
    return 0;
}

static void choose_limits(struct flags *f, struct etcd_settings *s)
{
    struct server_options *o = &s->node.server;
    struct etcd_api_settings *limits = &s->etcd.api;
    int64_t cost = f->number[FLAG_BCRYPT_COST], progress_ns = f->number[FLAG_WATCH_PROGRESS];
    limits->txn_ops = (uint32_t)bounded(f, FLAG_MAX_TXN_OPS, 1, LIMIT_LONG_STEPS);
    limits->request_bytes =
        (uint32_t)bounded(f, FLAG_MAX_REQUEST_BYTES, 1, LIMIT_LONG_REQUEST_BYTES);
    o->value_bytes_max = MIN(limits->request_bytes, LIMIT_VALUE_BYTES_CEILING);
    o->long_transactions =
        limits->txn_ops > TXN_STEPS_MAX || limits->request_bytes > o->value_bytes_max;
    limits->progress_ms = progress_ns > 0 ? (uint64_t)progress_ns / 1000000 : HOUR_MS / 6;
    limits->progress_ms =
        limits->progress_ms < PROGRESS_MIN_MS ? PROGRESS_MIN_MS : limits->progress_ms;
    o->bcrypt_cost = cost >= BCRYPT_COST_MIN && cost <= BCRYPT_COST_MAX ? (unsigned)cost : 10;
    if (o->bcrypt_cost != cost)
        flags_note(f, "--bcrypt-cost is %u, because it must be from %d to %d", o->bcrypt_cost,
                   BCRYPT_COST_MIN, BCRYPT_COST_MAX);
}

int etcd_settings_convert(struct flags *f, struct etcd_settings *s, struct err *err)
{
    int64_t level = f->number[FLAG_LOG_LEVEL];
    memset(s, 0, sizeof(*s));
    s->node = usual;
    s->node.etcd = &s->etcd;
    s->node.member.etcd = &s->member;
    s->log = (struct log_options){.level = level < LOG_ERROR ? (enum log_level)level : LOG_ERROR,
                                  .format = (enum log_format)f->number[FLAG_LOG_FORMAT],
                                  .node = s->name};
    int code = treat_unused(f, err);
    code = code ? code : name_and_place(f, s, err);
    code = code ? code : choose_timeouts(f, &s->node.member, err);
    code = code ? code : choose_retention(f, &s->member, err);
    code = code ? code : settings_logins(f, s, err);
    code = code ? code : settings_gates(f, s, err);
    code = code ? code : settings_ports(f, s, err);
    code = code ? code : settings_advertise(f, s, err);
    code = code ? code : settings_tls(f, s, err);
    if (code != 0)
        return code;
    settings_cluster(f, s);
    choose_limits(f, s);
    s->member.narrowed = f->narrowed.len > 0 ? (const char *)f->narrowed.data : nullptr;
    s->etcd.api.gateway = f->number[FLAG_GATEWAY];
    s->etcd.api.timed_calls = f->number[FLAG_METRICS] == 1;
    s->etcd.host_whitelist = flags_text(f, FLAG_HOST_WHITELIST);
    s->node.io_threads = io_threads_usual(s->etcd.tls[NODE_TLS_CLIENTS].cert != nullptr);
    return 0;
}
