/*
 * Internals of the comparison of running nodes: requests to one node (replicas_ask.c),
 * collecting all digests (replicas.c), reading the rows of two nodes (replicas_rows.c), and
 * comparing two versions of a row (replicas_judge.c).
 */
#ifndef RAFTKV_VERIFY_REPLICAS_INTERNAL_H
#define RAFTKV_VERIFY_REPLICAS_INTERNAL_H

#include "lib/client/client.h"
#include "lib/json/api.h"
#include "lib/verify/replicas.h"

struct queried_node {
    size_t endpoint;
    const char *url;
    bool relayed;                      /* the node at the endpoint relays requests to this node */
    bool detoured;                     /* do not look for another route */
    struct api_node node;              /* its last response; once set, the id never changes */
    char sender[LIMIT_NAME_BYTES + 1]; /* its RaftKV-Node header; "" until known */
    uint64_t shift;                    /* its versions minus its log indexes; 0 if `relayed` */
    struct api_status status;
    bool known;           /* `node` and `status` have been fetched */
    struct digest digest; /* at the chosen index, as is `sessions` */
    struct digest sessions;
    bool has_digest;
    bool silent; /* it did not answer and is not essential, so it is no longer asked */
};

struct replicas {
    const struct replicas_options *options;
    const struct finding_sink *sink;
    struct client *client;
    uint64_t deadline_us;
    struct queried_node *all;
    size_t count;
    struct client_reply reply;
    struct err why;   /* the most recent error */
    raft_index least; /* the lowest log index that may be chosen */
    /* Returns whether the digests received so far are sufficient. If this is NULL, all digests
     * are required, and no node is marked as silent. */
    bool (*suffice)(void *self);
    /* If not NULL, this is called for each candidate index once the nodes have been asked for
     * their digests at it. It returns ERR_CONFLICT if the index has already been passed. Any
     * other error is stored in `why` and ends the search. */
    int (*chosen)(void *self, uint64_t index, struct err *err);
    void *self;
    /* If not NULL, this is called when another node has answered in place of `x`. It may give
     * `x` a new route. */
    void (*detour)(struct replicas *r, const struct queried_node *x);
    void *router;       /* for `detour` */
    bool wants_members; /* retry a request that was answered by a node without a cluster */
    bool refused;       /* `chosen` ended the last search, so the next search calls it first */
};

[[gnu::format(printf, 3, 4)]] void replicas_tell(const struct replicas *r, enum finding kind,
                                                 const char *fmt, ...);
bool replicas_time_left(const struct replicas *r);
void replicas_pause(void);
enum replicas_request { REPLICAS_GET, REPLICAS_GET_BYTES, REPLICAS_DELETE };
/* Sends one request to one node, and leaves the response in r->reply. Returns ERR_UNREACHABLE
 * also if only other nodes answer, and ERR_NOT_FOUND also if the relaying node does not support
 * relaying. */
int replicas_send(struct replicas *r, const struct queried_node *to, enum replicas_request request,
                  const char *target, struct err *err);
/* Sends a GET to one node. A status other than 200 is returned as an error with the node's
 * message. */
int replicas_get(struct replicas *r, const struct queried_node *from, const char *target,
                 struct err *err);

/* Fetches /node into x->node, with the digest at `digest_at`, or that of the last flush if this
 * is 0. An error is stored in `why`. */
int replicas_ask(struct replicas *r, struct queried_node *x, uint64_t digest_at);
/* Collects the nodes' digests at a common index, and returns that index. On failure it returns 0
 * and sets `why`. */
uint64_t replicas_digests(struct replicas *r);
/* Returns a node that has the most common digest, and sets `*count` to the number of such nodes. */
const struct queried_node *replicas_agree(const struct replicas *r, size_t *count);

/* Compares all rows of two nodes, and reports the differences. Returns the number of differing
 * keys, up to the limit at which it stops. If rows could not be read, it reports that and
 * returns a negative code. */
int replicas_rows(struct replicas *r, const struct queried_node *a, const struct queried_node *b);

/* ---- two views of one key ---- */

struct replicas_view {
    kv_version index; /* the version of the state that was read */
    bool there;
    struct row row; /* without its key */
};

enum replicas_verdict {
    REPLICAS_SAME,
    REPLICAS_DIFFER,
    REPLICAS_ASK_A, /* read that side again, at `min_index` or later */
    REPLICAS_ASK_B,
};

/* Names the first part in which two rows of one version differ, or returns NULL. */
const char *replicas_difference(const struct row *a, const struct row *b);
enum replicas_verdict replicas_judge(const struct replicas_view *a, const struct replicas_view *b,
                                     kv_version *min_index);

#endif
