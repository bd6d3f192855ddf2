/* The state of a client and of one call, which the files of the retry loop share. */
#ifndef RAFTKV_CLIENT_RETRY_INTERNAL_H
#define RAFTKV_CLIENT_RETRY_INTERNAL_H

#include "lib/base/prng.h"
#include "lib/client/call_internal.h"
#include "lib/client/credentials.h"
#include "lib/client/wire_internal.h"

struct endpoint {
    char *url;
    struct wire_name name;
};

/* The client has one for each shard. */
struct client_session {
    char id[HEX128_BYTES];
    uint64_t seq;  /* sequence number of the last write; 0 in a new session */
    bool broken;   /* the last write got no result from the state machine */
    uint64_t seen; /* the last RaftKV-Index of the shard; 0 if there was none */
};

/* A shard other than that of the client's endpoints. */
struct owner {
    char cluster[HEX128_BYTES];
    struct endpoint endpoints[LIMIT_ENDPOINTS];
    size_t endpoint_count, at;
    struct client_session session;
    bool reached;     /* one of its members has answered at some time */
    uint64_t lost_us; /* when the client stopped calling it directly; 0 if it has not */
};

struct client {
    struct wire *wire;
    struct wire *side_wire; /* checks a node while a request waits there; NULL until needed */
    struct tls *tls;
    uint64_t tls_reloaded_us; /* identifies the certificates of the open connections */
    struct endpoint endpoints[LIMIT_ENDPOINTS];
    size_t endpoint_count;
    size_t at; /* the endpoint to try next: the last one that answered, if any did */
    uint32_t timeout_ms;
    bool follows_progress;
    bool awaits_endpoints; /* see endpoints_await */
    struct wire_name pin;  /* see endpoints_pin */
    char *consistency;
    enum client_protocol protocol;
    uint64_t etcd_cluster;
    bool (*stop)(void *argument);
    void *argument;
    char cluster[HEX128_BYTES]; /* "" until it is known */
    /* the id is final: it was configured, or came from a cluster with a leader */
    bool cluster_leads;
    struct prng prng; /* jitter, which spreads the retries of many clients */
    struct client_session session;
    struct client_session *last_session; /* that of the last write */
    struct client_shards *shards;        /* NULL until a node has named the owner of a key */
    struct buf fences;                   /* RaftKV-If headers, each terminated by a NUL */
    struct shard_border fence_key;       /* the start of the first fence's key */
    struct slice read_headers;
    struct credentials credentials;
    char former_secret[CREDENTIALS_SECRET_BYTES + 1];  /* "" once its successor has been accepted */
    char authorization[CREDENTIALS_HEADER_BYTES + 16]; /* the header that carries them, or "" */
    bool logged_in;                                    /* etcd's Authenticate has answered */
};

struct failure {
    struct verdict verdict;
    const char *endpoint; /* NULL if no such failure has occurred */
};

struct retry {
    struct client *c;
    const struct call *call;
    struct client_reply *reply;
    uint64_t start_us, deadline_us;
    bool begun;              /* the call is a wait or a watch that the cluster has known of */
    bool fell_back;          /* the present series of refusals has led to the former secret */
    bool has_key;            /* the call belongs to one shard */
    bool direct;             /* the attempt asks not to be forwarded */
    struct shard_border key; /* by which it is routed; set once the store is known to have shards */
    struct owner *owner;     /* where the attempt goes; NULL: to the client's endpoints */
    char referrer[HEX128_BYTES]; /* the cluster at those endpoints that has named an owner, or "" */
    struct client_session *session; /* NULL if the call has none */
    uint64_t since;                 /* RaftKV-Since; 0 until a version is known */
    bool reopened;                  /* the call has begun a session after session_unknown */
    bool omits_since;               /* until an attempt may have been applied */
    uint64_t checked_us; /* when the node at which the request waits last showed that it is alive */
    struct buf url, message;    /* `message` holds the gRPC request, and then the converted reply */
    char cluster[HEX128_BYTES]; /* the id that the attempt carries, or "" */
    char primary
        [HEX128_BYTES]; /* the cluster that the client's own has named as its primary, or "" */
    char standby[HEX128_BYTES]; /* the cluster of the last refusal with ERR_STANDBY */
    size_t standby_refusals;    /* consecutive attempts that this cluster has refused so */
    struct verdict verdict;
    struct failure unsettled; /* the first attempt that may have been applied */
    bool maybe_applied;       /* whether `unsettled` is set */
    /* the last failure whose error code differs from the next attempt's */
    struct failure other;
    struct failure telling;  /* the latest of the most informative failures */
    unsigned telling_weight; /* its failure_weight */
    size_t silent;           /* consecutive attempts that no member of the cluster answered */
    size_t unanswered;       /* those of them that went to the present shard */
    size_t tls_failures;     /* consecutive attempts whose handshake cannot succeed */
    size_t turns;            /* number of moves to another endpoint */
    uint32_t backoff_ms;
    uint32_t silence_ms; /* longest wait for a silent node, if there are others to try */
};

static inline bool call_has_session(const struct call *call)
{
    return call->kind == CALL_WRITE;
}

/* Makes all further reads linearizable. */
void client_read_latest(struct client *c);
/* Sleeps, unless the client is stopped. */
void client_rest(const struct client *c, uint32_t ms);
/* Gives the call the next sequence number of this session. */
void retry_take_session(struct retry *t, struct client_session *s);

/* ---- identity.c ---- */

/* Sets `authorization` from the credentials. */
void identity_encode(struct client *c);
/* Whether a change of the client's files can cure a refusal with ERR_UNAUTHENTICATED. */
bool identity_is_renewable(const struct client *c);
/* Reads the files again if that is due. Call it before an attempt. */
void identity_refresh(struct retry *t);
/* Call it after an attempt. */
void identity_note_verdict(struct retry *t);
/* Returns false if a write may have been applied, and another thread has loaded the certificate of another user. */
bool identity_allows_retry(const struct retry *t);
/* Reads them after an attempt was denied or its handshake failed. Returns whether there is anything else to try. */
bool identity_renewed(struct retry *t);

/* ---- shards.c ---- */

void client_shards_free(struct client_shards *s);
void routing_key_set(struct shard_border *out, struct slice key);
/* Chooses the shard for the first attempt. If it knows the store's shards, it also takes the session. */
void retry_aim(struct retry *t);
/* After a failed attempt, follows a refusal to the owner, or gives up calling an owner directly. Returns
 * whether the next attempt takes another way, and so need not wait. */
bool retry_reroute(struct retry *t);
/* If the client's endpoints were to forward the call but are silent, turns to the owner again. */
void retry_end_round(struct retry *t);

/* ---- attempt.c ---- */

bool client_is_stopped(const struct client *c);
/* Counts the nodes that can be tried. An endpoint's host name may resolve to several. */
size_t client_node_count(const struct client *c);
/* These two concern the shard to which the attempt goes. */
size_t retry_node_count(const struct retry *t);
struct endpoint *retry_endpoint(const struct retry *t);
uint32_t retry_left_ms(const struct retry *t);
/* What is left of the wait for a lock, but no more than one request may ask for. */
uint32_t retry_wait_ms(const struct retry *t);
/* Sends the call's request to the current endpoint once. */
void retry_attempt(struct retry *t, struct wire_reply *wire);

#endif
