/* The description of a request, which calls.c builds and the retry loop in client.c executes. */
#ifndef RAFTKV_CLIENT_CALL_INTERNAL_H
#define RAFTKV_CLIENT_CALL_INTERNAL_H

#include <stddef.h>

#include "lib/client/client.h"
#include "lib/client/etcd_rpc.h"

enum call_kind {
    CALL_READ,   /* may be retried */
    CALL_WRITE,  /* has a session, so it may be retried */
    CALL_RENEW,  /* a write that is harmless to repeat, so it is retried without a session */
    CALL_CHANGE, /* a write without a session; not retried if it may have been applied */
};

struct call {
    enum call_kind kind;
    const char *method;
    const char *target; /* path and query, percent-encoded */
    bool pass_timeout;  /* the target accepts the timeout= parameter */
    bool raw;           /* request raw bytes rather than JSON */
    bool pinned;        /* one attempt at one endpoint */
    bool one_cluster;  /* it concerns the cluster itself, so a mirror's partner must not serve it */
    bool any_status;   /* a node's reply is a success whatever its HTTP status */
    bool fenced;       /* it has no session, but writes keys, so it takes the fences */
    bool unfenced;     /* it has a session, but writes no key or lease, so it takes no fences */
    bool stream;       /* the reply is a stream of JSON lines; see wire_stream */
    bool waits;        /* it may wait for a lock; requires pass_timeout */
    bool continues;    /* it continues a wait or a watch that has begun */
    uint64_t wait_ms;  /* how long it may wait, in addition to the client's timeout */
    struct slice body; /* data is NULL if there is no body */
    const char *content_type;
    enum command_condition condition;
    uint64_t expected; /* the version for CONDITION_VERSION */
    /* The key of a put, get or delete, and the arguments of a scan. gRPC needs these because it
     * does not use `target`. */
    struct slice key;
    const struct client_scan *scan;
    /* A call goes to the shard that owns `key`, or else `home`, or else its first fence, or else with
     * `keys_in_body` the first key in its JSON. Any other call goes to the client's endpoints. */
    struct slice home;
    bool keys_in_body;
    bool resumes; /* it repeats the last write, with the same session and sequence number */
    /* For this call, a refusal with this code is a result of the state machine, and so settles earlier
     * attempts too. 0: none. */
    int settling;
    enum etcd_rpc rpc; /* if set, `body` is a message for this method of etcd's API */
    /* Validates the body of a successful reply and fills in the fields of `reply`. May be NULL. */
    int (*accept)(const struct call *call, struct client_reply *reply, struct err *err);
    struct api_page *page; /* receives the decoded page of a scan */
    void *result;          /* receives what `accept` decodes for any other call; may be NULL */
};

static inline bool call_is_fenced(const struct call *call)
{
    return call->fenced ||
           ((call->kind == CALL_WRITE || call->kind == CALL_RENEW) && !call->unfenced);
}

static inline struct slice reply_body(const struct client_reply *reply)
{
    return slice_of(reply->body.data, reply->body.len);
}

/* ---- calls.c ---- */

/* Initialises `b` with a path, which the caller releases. */
void target_init(struct buf *b, const char *path);
/* Appends `name` as it is, and then `bytes` percent-encoded. */
int target_add(struct buf *b, const char *name, struct slice bytes, struct err *err);
/* Appends the parameter "name=value" to the query, or begins the query with it. */
int target_parameter(struct buf *b, const char *name, struct slice value, struct err *err);
void target_number(struct buf *b, const char *name, uint64_t value, const char *unit);
/* Appends the parameters of a read: the client's consistency, and `at` unless it is 0. */
int target_read(struct buf *b, const struct client *c, uint64_t at, struct err *err);
/* Appends prefix, and start and end if they are set. */
int target_range(struct buf *b, const struct client_range *range, struct err *err);
/* Appends the index of a lookup, and those of its bounds that are set. */
int target_lookup(struct buf *b, const struct client_scan *lookup, struct err *err);
/* Executes the call with this target, unless `code` already is an error. Releases the target. */
int client_call_target(struct client *c, struct call *call, struct buf *target, int code,
                       struct client_reply *reply, struct err *err);

/* ---- etcd_login.c ---- */

int client_call_etcd(struct client *c, const struct call *call, uint64_t start_us,
                     struct client_reply *reply, struct err *err);

/* ---- client.c ---- */

/* Executes a call in the client's protocol. */
int client_call(struct client *c, const struct call *call, struct client_reply *reply,
                struct err *err);
/* The retry loop. The call's time limit counts from `start_us`. */
int client_retry(struct client *c, const struct call *call, uint64_t start_us,
                 struct client_reply *reply, struct err *err);
int client_call_at(struct client *c, size_t endpoint, const struct call *call,
                   struct client_reply *reply, struct err *err);
const char *client_consistency(const struct client *c);

#endif
