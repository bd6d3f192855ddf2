/* The values that requests and responses carry, independent of any protocol. */
#ifndef RAFTKV_API_TYPES_H
#define RAFTKV_API_TYPES_H

#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/base/hist.h"
#include "lib/kv/command.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard.h"

enum {
    API_TIMEOUT_DEFAULT_MS = 5000,
    API_SWITCH_TIMEOUT_DEFAULT_MS = 20000, /* for the switch of a mirror */
    API_TIMEOUT_MAX_MS = 60000,
    API_LOCK_WAIT_MAX_MS = 600000,
    API_PAGE_BYTES = 1 << 20,   /* of the keys and values in one page of a scan */
    API_ETCD_BYTES = 3 << 19,   /* of a request in etcd's API */
    API_REPORT_BYTES = 4 << 20, /* the largest status, health report or debug view */
};
/* The largest log index or sequence number: JSON represents integers exactly up to this. */
#define API_NUMBER_MAX ((UINT64_C(1) << 53) - 1)

/* In a request to another cluster, the data format that the sender's cluster has reached. */
#define API_DATA_FORMAT_HEADER "RaftKV-Data-Format"

/* ---- errors ---- */

/* What a fence or a condition has found. */
struct api_found {
    struct slice key;
    uint64_t version; /* 0: the key is absent */
    bool held, fence;
};

/* A range and its owner, as far as a node knows. */
struct api_owner {
    struct slice start, end; /* an empty `end` is unbounded */
    struct digest cluster;
    kv_version epoch;
    struct slice urls; /* separated by commas */
};

struct api_error {
    int code;
    char message[ERR_TEXT_BYTES];
    enum outcome outcome;
    bool retryable;
    bool has_version; /* set for precondition_failed */
    uint64_t version;
    bool has_limit; /* set for too_large */
    uint64_t limit, actual;
    uint64_t retry_after_ms;      /* 0: absent */
    bool has_configuration_index; /* only between members */
    uint64_t configuration_index;
    bool has_oldest; /* set for compacted */
    uint64_t oldest;
    /* For precondition_failed of a transaction or a fence. It is borrowed, and is not decoded. */
    const struct api_found *found;
    size_t found_count;
    bool results_gone; /* what was found is no longer known */
    /* For standby: the URLs of the partner's members, separated by commas. It is borrowed, may be NULL, and is
     * not decoded. */
    const char *primary;
    /* The owner of the key, for wrong_shard. It is borrowed, may be NULL, and is not decoded. */
    const struct api_owner *owner;
    unsigned auth_refusal; /* enum auth_refusal, for API_AUTH_READ and API_AUTH_CHANGE; 0: none */
    int cause;             /* enum err_cause; it travels in CAUSE_HEADER, and not in the body */
};

/* Fills `e` from `err`, marks it retryable if its code is a transient one, and returns the code. */
int api_error_from(struct api_error *e, const struct err *err, enum outcome outcome);
[[gnu::format(printf, 4, 5)]] int api_error_set(struct api_error *e, int code, enum outcome outcome,
                                                const char *fmt, ...);
/* Like api_error_set, for ERR_TOO_LARGE with its numbers. */
[[gnu::format(printf, 5, 6)]] int api_error_too_large(struct api_error *e, enum outcome outcome,
                                                      uint64_t limit, uint64_t actual,
                                                      const char *fmt, ...);

/* ---- leases ---- */

struct api_lease {
    uint64_t id, ttl_ms, remaining_ms;
};

struct api_lease_key {
    struct slice key;
    uint64_t waiters; /* the length of the key's lock queue */
};

/* A page of the list of leases, or one lease with a page of its keys. */
struct api_leases {
    const struct api_lease *leases;
    size_t count;
    const struct api_lease_key *keys;
    size_t key_count;
    const char *next; /* the cursor; NULL at the end */
};

/* ---- shards ---- */

/* A node's map. In a store of one cluster its revision is 0, and it has one row, which names that cluster. */
struct api_shards {
    const struct shard_map *map;
    kv_version version, catalog;  /* as in struct shard_side */
    uint64_t crossings;           /* at the source of a move */
    uint64_t copied;              /* at its target: the number of keys */
    bool whole;                   /* and whether those are all */
    char trouble[ERR_TEXT_BYTES]; /* on the leader: why the move makes no progress; may be "" */
    enum shard_adoption adoption;
};

/* ---- the cluster ---- */

struct api_member {
    char name[LIMIT_NAME_BYTES + 1];
    raft_id id;
    char url[LIMIT_URL_BYTES + 1];
    char peer_url[LIMIT_URL_BYTES + 1]; /* raftkv-etcd: where members reach it; otherwise "" */
    char zone[LIMIT_ZONE_BYTES + 1];    /* "": it has none, or it is not known */
    const char *role;                   /* "voter", "learner", "incoming", "outgoing" */
    const char *state;                  /* "leader", "follower", …; "unknown" */
    uint64_t match;
    int64_t last_contact_ms; /* -1: unknown, which is null in JSON */
    bool reachable;
    /* The remaining fields are only for API_ETCD_URLS. */
    /* The member's URL for etcd's API. It is borrowed, and NULL if unknown. raftkv-etcd has a list,
     * separated by commas. */
    const char *etcd_url;
    const char *etcd_name; /* borrowed; what raftkv-etcd was given for `name`, or NULL if unknown */
    bool auto_promote;     /* it is a learner that becomes a voter by itself */
    bool unclaimed;        /* no node has started as this member yet; see lib/member/etcd */
};
struct api_change {    /* the membership change in progress; `kind` is NULL if there is none */
    const char *kind;  /* "add", "promote", "remove", "replace" */
    const char *phase; /* "catching_up", "joint", "final" */
    raft_id id;
};
struct api_status {
    bool has_cluster;
    struct digest cluster;
    char leader[LIMIT_NAME_BYTES + 1]; /* "": no leader is known */
    uint64_t term, commit, applied;
    int fault_tolerance; /* how many more voters can fail without losing the majority */
    uint32_t member_count;
    struct api_member members[RAFT_MEMBERS_MAX];
    struct api_change change;
    uint64_t configuration_index;
    uint64_t format;                           /* of the data; 0: a node of an earlier release */
    char preferred_zone[LIMIT_ZONE_BYTES + 1]; /* "": none */
};

/* A member that needs an operator. */
struct api_alarm {
    raft_id id;
    bool full;     /* its disk has no space for writes */
    bool diverged; /* its state differs from that of a majority */
};

/* How a node is operated; lib/api_http/openapi.json describes the fields. */
struct api_setup {
    uint64_t time_ms; /* the node's wall clock; 0: an earlier release, which sends no setup */
    uint64_t trust;   /* a hash of its authorities of members and its revocation lists */
    bool replaces_etcd, bootstraps, insecure, expects_archive, archived, scraped;
};

struct api_node {
    char name[LIMIT_NAME_BYTES + 1];
    raft_id id;
    const char *version;
    const char *state;
    char leader[LIMIT_NAME_BYTES + 1];
    uint64_t term;
    bool ready;
    bool damaged, diverged; /* what it knows to be wrong with its state */
    bool open_to_network;   /* a stranger on another machine can read and change the data */
    uint64_t uptime_ms;
    uint64_t election_timeout_ms; /* 0: a node of an earlier release */
    uint64_t last, commit, applied, snapshot, first;
    uint64_t digest_index;
    struct digest digest;
    struct digest sessions_digest;
    uint64_t log_bytes, kv_bytes, wal_bytes, disk_free, log_entries, keys;
    struct api_setup setup;
    /* The remaining fields are not sent in JSON. */
    /* The sizes that etcd's clients compare with the quota, and that quota; see raftkv-dropin(7). */
    uint64_t db_bytes, db_bytes_in_use, db_quota_bytes;
    raft_id leader_id; /* 0: none is known */
    bool learner;
    bool repairing; /* it has no state until it has repaired its files */
    /* This member or a majority of the voters lacks disk space, or the quota is exceeded. */
    bool lacks_space;
    uint32_t alarm_count;
    struct api_alarm alarms[RAFT_MEMBERS_MAX];
};

struct api_leader {
    struct member_address address;
    uint64_t term;
};

struct api_member_request { /* a node that is added, or replaces a member */
    char name[LIMIT_NAME_BYTES + 1];
    char url[LIMIT_URL_BYTES + 1];
    bool auto_promote; /* default true */
    bool if_silent;    /* the replacement is refused while the member answers the leader */
};
struct api_leader_request {
    char to[LIMIT_NAME_BYTES + 1]; /* name or id; "": the best follower */
};

/* ---- mirrors ---- */

/* The state of a mirror, as one of its two clusters sees it. Only the leader knows the fields from
 * `partner_heard` on. */
struct api_mirror {
    struct digest cluster;
    struct mirror_side side;
    char urls[MIRROR_URLS_BYTES]; /* the partner's, separated by commas */
    uint64_t copied;              /* the keys that the initial copy has brought */
    bool partner_heard;           /* the next two fields are from the partner's last message */
    enum mirror_role partner_role;
    kv_version partner_version;
    /* The time since that message, or since this node began to wait for one. */
    uint64_t silent_ms;
    /* The standby has every write that was acknowledged this long ago. If `lag_known` is false, it has not
     * caught up since this node began to lead, and `lag_ms` is the time since then. */
    bool lag_known;
    uint64_t lag_ms;
    bool broken;                  /* the mirror cannot go on without an operator */
    char problem[ERR_TEXT_BYTES]; /* why it does not advance; "" if it does */
    int cause;                    /* of that problem, or CAUSE_NONE; it travels in CAUSE_HEADER */
};

/* A page of the writes that a deposed cluster has and its partner lacks. */
struct api_lost {
    kv_version parted;
    bool complete;      /* the history reaches back to `parted` */
    bool users_lost;    /* users, roles or tokens were changed after `parted` */
    struct buf *events; /* from page_begin and page_event of the call's row encoder */
    const char *next;   /* the cursor; NULL after the last event */
};

/* ---- health ---- */

struct problems; /* see problems.h */

struct api_readiness {
    bool ready;
    int code;                      /* the error code to report if the node is not ready */
    const struct problems *checks; /* one has failed unless the node is ready */
    const char *causes;            /* the value of CAUSE_HEADER for them, or NULL */
};

struct api_health {
    const char *status; /* "ok", "degraded" or "unavailable" */
    bool serves, ready, writable;
    char leader[LIMIT_NAME_BYTES + 1]; /* "": none */
    int fault_tolerance;
    uint32_t member_count;
    const struct api_timing_table *timings;
    const struct problems *problems; /* with the warnings, which do not affect the status */
};

/* One series of a metric. The series of a metric follow each other. */
struct api_sample {
    const char *name, *kind, *help;
    struct {
        const char *name; /* NULL ends the list */
        char value[LIMIT_NAME_BYTES + 1];
    } labels[3];
    double value;                 /* NAN: the metric exists, but has no series now */
    const struct hist *histogram; /* in place of `value` if the kind is "histogram" */
    /* If there are any, the histogram has this many buckets, whose edges double from `first_edge_us`. */
    uint32_t edges, first_edge_us;
};

/* ---- the durations of a request's stages ---- */

enum api_timing {
    API_TIMING_QUEUE,
    API_TIMING_PERSIST,
    API_TIMING_REPLICATE, /* 0 where no other member is needed */
    API_TIMING_COMMIT,
    API_TIMING_APPLY,
    API_WRITE_TIMINGS, /* the stages of a write on the leader end here */
    API_TIMING_READ = API_WRITE_TIMINGS,
    API_TIMING_FORWARD,
    API_TIMINGS
};
extern const char *const api_timing_names[API_TIMINGS];

struct api_timings {
    unsigned given; /* bit i is set if us[i] was measured */
    uint64_t us[API_TIMINGS];
};

static inline void api_timing_set(struct api_timings *t, enum api_timing which, uint64_t us)
{
    t->given |= 1U << which;
    t->us[which] = us;
}

/* ---- the node that answers ---- */

/* The information that every reply of a node includes. The member keeps it current, and the code
 * that receives and sends bodies updates the byte counters. Only the loop's thread uses it. */
struct api_site {
    const char *name;
    char leader[LIMIT_NAME_BYTES + 1]; /* "" if none is known */
    char term[24];
    char cluster[HEX128_BYTES]; /* "" before the node belongs to a cluster */
    char partner[HEX128_BYTES]; /* the id of the other cluster of its mirror, or "" */
    raft_index (*applied)(const struct api_site *site);
    uint64_t bytes_in, bytes_out;
    uint64_t socket_bytes; /* as from io_threads_sent; the node updates it */
};

#endif
