/*
 * A synchronous client for a cluster. It uses the first endpoint that answers, since any node
 * serves any request, and retries within one deadline where that is safe. When a write fails, it
 * reports whether the write may have been applied.
 *
 * The client retries reads, writes of keys, and any request that was certainly not applied.
 * Writes of keys are safe to retry because they carry a session (a client id and a sequence
 * number), so the cluster applies them only once. Membership changes and leadership transfers
 * have no session: if one was sent and no reply came, its outcome is unknown and it is not sent
 * again. Only a read is resent at once if its connection was stale.
 *
 * The write that opens a session carries RaftKV-Since, so that it is not applied twice even if the
 * cluster has forgotten the session by the time of a retry. A client that has not seen a version
 * yet gets one from GET /livez, which costs one round trip.
 *
 * A TLS handshake that fails because of a certificate or a setting would fail again, so a call
 * ends as soon as that has happened at every endpoint.
 *
 * With several endpoints, the client moves on from one that is silent, meaning that no byte has
 * been transferred in either direction for some time. A host name with several addresses counts
 * as several endpoints.
 *
 * All calls of a client go to one cluster: the one that served its first successful call. Each
 * request carries that cluster's id. If an endpoint now leads to a node of another cluster, that
 * node refuses the request, and the client tries the next endpoint. Calls that select an
 * endpoint by number carry no cluster id, so any node there accepts them.
 *
 * The two clusters of a mirror share their keys, leases, sessions and users, so a call for these goes
 * to whichever of them serves it, and the client then keeps to that one. Calls that concern a cluster
 * itself, such as client_read and client_change, never change sides. A call ends at once with
 * ERR_STANDBY if every endpoint leads to the same standby.
 *
 * In a sharded store, a call over HTTP that has a key or a fence goes to the shard that owns it, and the
 * reply has that shard's cluster id and versions. The client learns the owners and their URLs from refusals,
 * and has a session in each shard. It contacts no other address that a reply names, and no http URL if one of
 * its endpoints uses https. Its endpoints forward all other calls, and those for an owner that it cannot reach.
 *
 * A write that may have been applied is never reported as not applied. After an attempt with an
 * unknown outcome, only a result from the state machine (success or a failed condition) settles
 * the write.
 *
 * Transactions, leases and locks are declared in coordinate.h, watches in watch.h, and indexes in
 * indexes.h.
 *
 * etcd's API has no sessions, so with CLIENT_ETCD a write that may have been applied is never sent
 * again. It supports put, get, unconditional delete, forward scans of a prefix or between bounds,
 * watches of a prefix, and the calls of etcd.h.
 *
 * Every request carries the client's credentials, and no redirect is followed. A call ends at once if
 * it is refused with ERR_UNAUTHENTICATED or ERR_FORBIDDEN, unless the files of its credentials or
 * certificates have changed. The client reads those again every second, and after such a refusal.
 *
 * A client must be used by one thread only. It prints nothing and generates no load; see cmd and
 * lib/bench for that.
 */
#ifndef RAFTKV_CLIENT_CLIENT_H
#define RAFTKV_CLIENT_CLIENT_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/history_point.h"
#include "lib/base/limits.h"
#include "lib/json/api.h"
#include "lib/kv/command.h"
#include "lib/kv/index/index.h"

struct client;
struct credentials;
struct tls;

enum client_protocol {
    CLIENT_HTTP,
    CLIENT_GRPC, /* supports only put, get, delete and scan */
    CLIENT_ETCD,
};
/* The port of an endpoint that names none. */
uint16_t client_default_port(enum client_protocol protocol);

struct client_options {
    const char *endpoints; /* comma-separated URLs; the scheme may be omitted (url.h) */
    uint32_t timeout_ms;   /* limit for each call, including retries; must be > 0 */
    /* A request that is still moving when that time has passed goes on until it is silent (net/transfer.h). This is for a
     * timeout that no user has asked for, and for the steps of a long job. client_set_timeout turns it off. */
    bool follows_progress;
    const char *consistency; /* for gets and scans; NULL uses the node's default */
    const char *cluster;     /* id of the required cluster; NULL learns it from the first success */
    uint64_t seen;           /* a version of that cluster that the caller has seen; 0: none */
    enum client_protocol protocol;
    const struct credentials *credentials; /* copied; NULL: credentials_usual */
    /* Further headers of the reads over HTTP, each as "Name: value" and a NUL. They must outlive the client. */
    struct slice read_headers;
    /* It must outlive the client, and makes https the default scheme. NULL: that of the process. */
    struct tls *tls;
    uint64_t etcd_cluster; /* with CLIENT_ETCD, replies from other clusters are ignored; 0: any */
    /* Optional. Polled while a call waits; returning true ends the call as if it had timed out. */
    bool (*stop)(void *argument);
    void *argument;
};

enum { CLIENT_CAUSES_MAX = 64 };

/* The result of a call. The caller owns the buffer and frees it with client_reply_release. */
struct client_reply {
    int status;           /* HTTP status of the last reply; 0 if none arrived */
    struct buf body;      /* body of the last reply, even if that was an error */
    enum outcome outcome; /* NOT_APPLIED or UNKNOWN for a failed write, otherwise NONE */
    bool has_version;
    /* From a put, get or delete. After a failed condition, the key's current version (0 if
     * absent). */
    uint64_t version;
    bool has_index;
    uint64_t index;         /* RaftKV-Index: the node's applied index */
    bool deleted;           /* for a delete: the key existed */
    bool replayed;          /* this is the stored result of an earlier attempt */
    uint64_t lease, ttl_ms; /* the lease of a key that was written, or of a call on a lease */
    uint64_t count;  /* the keys that were counted, or that a range delete or revocation deleted */
    bool more;       /* a range delete or revocation left some keys */
    uint64_t oldest; /* after ERR_COMPACTED: the lowest version that the call would accept */
    /* A time (clock_now_us) before which the write cannot have been applied. A lease that it
     * granted or renewed lasts at least its TTL from then. */
    uint64_t sent_us;
    char node[LIMIT_NAME_BYTES + 1];   /* the node that answered, or "" */
    char leader[LIMIT_NAME_BYTES + 1]; /* the leader according to that node, or "" */
    char cluster[HEX128_BYTES];        /* that node's cluster id, or "" */
    char partner[HEX128_BYTES];        /* the id of the other cluster of its mirror, or "" */
    uint8_t causes[CLIENT_CAUSES_MAX]; /* enum err_cause, from RaftKV-Cause; the rest is 0 */
    const char *endpoint; /* the last endpoint tried, or NULL; valid as long as the client */
    unsigned sends;       /* number of requests actually sent */
    /* TLS failed, or the node refused with 400 to 403. A retry at that endpoint cannot succeed. */
    bool shut_out;
    bool only_standby; /* every endpoint has led to the same standby */
};
void client_reply_init(struct client_reply *r);
void client_reply_release(struct client_reply *r);

/* Fails with ERR_USAGE if an endpoint is invalid; the message names it. */
int client_new(const struct client_options *options, struct client **out, struct err *err);
void client_free(struct client *c);
size_t client_endpoint_count(const struct client *c);
const char *client_endpoint(const struct client *c, size_t i);
/* Returns the id of the cluster to which all calls go, or "" while that is not decided. */
const char *client_cluster(const struct client *c);
/* Makes the next call start at the next endpoint, for a caller that wants another node's answer.
 * If no node that knows a leader has answered yet, the client also forgets the cluster id, so
 * the next endpoint may belong to another cluster. */
void client_rotate_endpoint(struct client *c);
void client_set_timeout(struct client *c, uint32_t timeout_ms);
void client_set_stop(struct client *c, bool (*stop)(void *argument), void *argument);

/* From now on, each write of keys or leases applies only while `key` has this version, where 0
 * means absent, and otherwise fails with ERR_PRECONDITION_FAILED. Not available with gRPC. */
int client_fence_add(struct client *c, struct slice key, uint64_t version, struct err *err);
void client_fences_clear(struct client *c);

/* All calls return 0 or an error code from lib/base/err.h. ERR_UNKNOWN means that a write may
 * have been applied, and ERR_UNREACHABLE that no node answered. `err` describes the failure and
 * names the endpoint. */
int client_put(struct client *c, struct slice key, struct slice value,
               enum command_condition condition, uint64_t expected, struct client_reply *reply,
               struct err *err);
/* A put without a session or fences, which a leader may answer as soon as it is committed. It is not
 * sent again once it may have been applied. */
int client_put_plain(struct client *c, struct slice key, struct slice value,
                     struct client_reply *reply, struct err *err);
int client_delete(struct client *c, struct slice key, enum command_condition condition,
                  uint64_t expected, struct client_reply *reply, struct err *err);
/* Applies puts and deletes as one write. `body` is the JSON of POST /batch. Sets reply->version. */
int client_batch(struct client *c, struct slice body, struct client_reply *reply, struct err *err);
/* With `raw`, the reply's body is the value's bytes; otherwise it is the item as JSON. */
int client_get(struct client *c, struct slice key, bool raw, struct client_reply *reply,
               struct err *err);

/* Where a version is expected, this asks the node for the present one. */
#define CLIENT_NOW UINT64_MAX
/* Like client_get, for the state as of `at`, a version or a time (history_point.h); 0 is an ordinary read. Fails with
 * ERR_COMPACTED if the history does not reach back that far. */
int client_get_at(struct client *c, struct slice key, uint64_t at, bool raw,
                  struct client_reply *reply, struct err *err);
/* Like client_get_at, but also decodes the item, which the caller releases after a success. */
int client_get_item(struct client *c, struct slice key, uint64_t at, struct client_reply *reply,
                    struct api_item *item, struct err *err);

struct client_range { /* a slice whose data is NULL is not set */
    struct slice prefix, start, end;
};
/* Sets reply->count. `at` is as for client_get_at. */
int client_count(struct client *c, const struct client_range *range, uint64_t at,
                 struct client_reply *reply, struct err *err);

struct client_scan { /* a slice whose data is NULL is not set */
    struct slice prefix, start, end;
    uint64_t at; /* as for client_get_at */
    /* NULL for the first page. Otherwise it overrides all fields but `limit`, `delimiter` and `no_snapshot`,
     * except in etcd's API. It keeps the version of the first page. */
    const char *cursor;
    uint32_t limit; /* 0 uses the node's default */
    bool reverse, keys_only;
    struct slice delimiter; /* CLIENT_HTTP only */
    /* If set, the scan is a lookup in the index of this name (CLIENT_HTTP only), and has no prefix,
     * start, end or `at`. Keep it set when there is a cursor. A page of a lookup may be empty although
     * more follow. */
    const char *index;
    struct slice bounds[INDEX_BOUNDS]; /* as in struct index_query */
    bool no_snapshot; /* each page shows the present (CLIENT_HTTP only); excludes `at` */
};
/* Fetches one page (see pages.h for all), and leaves its JSON in the reply. If `page` is not NULL, also decodes it
 * there; free it with api_page_release. */
int client_scan(struct client *c, const struct client_scan *scan, struct client_reply *reply,
                struct api_page *page, struct err *err);
/* Returns the `end` that limits a scan with the prefix `key` to that key, as a right to a single key requires. It is
 * not set if `key` is not set, or is so long that no other key begins with it. */
struct slice client_key_end(struct slice key, uint8_t space[LIMIT_KEY_BYTES]);
/* Sets reply->count to the number of keys that a lookup selects. Uses only `index` and `bounds`. */
int client_lookup_count(struct client *c, const struct client_scan *lookup,
                        struct client_reply *reply, struct err *err);

/* GETs a JSON object, such as /status or /members, from the first endpoint that answers. */
int client_read(struct client *c, const char *path, struct client_reply *reply, struct err *err);
/* GETs and decodes /status or /members. A node may have lost its disk, be partitioned, or be
 * left over from an old cluster, so endpoints are tried until one knows a cluster or a leader,
 * as `wanted` says. If none does, the most informative reply is returned. */
enum client_wanted { CLIENT_CLUSTER, CLIENT_LEADER };
int client_status(struct client *c, const char *path, enum client_wanted wanted,
                  struct client_reply *reply, struct api_status *status, struct err *err);
/* Sends one GET to the given endpoint, without retries. Any JSON reply from a node is a success,
 * whatever its HTTP status, because /readyz and /health report problems with 503. Only 400 to 403,
 * with which a node refuses a client, are failures. */
int client_read_from(struct client *c, size_t endpoint, const char *path,
                     struct client_reply *reply, struct err *err);

/* Like client_read_from, for a plain-text reply. */
int client_text_from(struct client *c, size_t endpoint, const char *path,
                     struct client_reply *reply, struct err *err);

/* Like client_read_from, but an error response from the node makes the call fail. */
int client_fetch_from(struct client *c, size_t endpoint, const char *path,
                      struct client_reply *reply, struct err *err);

/* Like client_fetch_from, for a reply of raw bytes. */
int client_bytes_from(struct client *c, size_t endpoint, const char *path,
                      struct client_reply *reply, struct err *err);

enum client_change { CLIENT_POST, CLIENT_DELETE };
/* Requests a membership change or leadership transfer. These have no session; see the top of
 * this file. `body` is JSON, or empty for a DELETE. */
int client_change(struct client *c, enum client_change change, const char *path, struct slice body,
                  struct client_reply *reply, struct err *err);
/* Sets the zone that should have the leader, which must be valid, or "" for none. The reply's body is the status. */
int client_prefer(struct client *c, const char *zone, bool force, struct client_reply *reply,
                  struct err *err);
/* Switches the cluster to a data format. The reply's body is the status. */
int client_upgrade(struct client *c, uint64_t format, struct client_reply *reply, struct err *err);
/* Sends a change that affects only one node to the given endpoint, without retries. */
int client_change_at(struct client *c, size_t endpoint, enum client_change change, const char *path,
                     struct slice body, struct client_reply *reply, struct err *err);

/* Sends that endpoint a delete whose condition never holds. It does not change the key, but has to be
 * committed and applied like any write. Returns 0 if it was. */
int client_probe_write_at(struct client *c, size_t endpoint, struct slice key,
                          struct client_reply *reply, struct err *err);

static inline bool client_denied(int code)
{
    return code == ERR_UNAUTHENTICATED || code == ERR_FORBIDDEN;
}

/* Returns the exit status for a call's result. The status for an unknown outcome is used only
 * for a write that may have been applied, never for a read or for a write that certainly was
 * not. */
int client_exit_status(int code, const struct client_reply *reply);
/* Whether a call has failed because the cluster is unavailable for now, so that a wait should go on. */
bool client_is_outage(int code, const struct client_reply *reply);

#endif
