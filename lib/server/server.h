/*
 * The request server. It admits, routes, executes and times typed requests, independently of any
 * protocol.
 *
 * Protocol front ends include only this header and lib/api. Every request enters through
 * server_submit(). All functions are called on the event loop's thread.
 */
#ifndef RAFTKV_SERVER_SERVER_H
#define RAFTKV_SERVER_SERVER_H

#include "lib/api/api.h"
#include "lib/net/link.h"
#include "lib/net/port.h"

struct audit_file;
struct loop;
struct member;
struct server;
struct tls_peer;

/* ---- TLS ---- */

/* The sender of a request, as far as it is known before the body is read. */
struct server_visitor {
    const struct port *port; /* NULL in raftkv-node */
    bool encrypted;
    struct tls_peer *peer;
    bool as_member;  /* the request is one that only members send */
    unsigned access; /* the enum api_access flags of what it asks for; 0 if that is unknown */
    const uint8_t *address; /* as in struct api_caller */
    /* These are needed only for the record of a refusal. */
    enum api_protocol protocol;
    struct slice path; /* may be empty */
};

/* Returns 0 if the TLS settings let the request in, and otherwise the error for its sender. A front
 * end must call it before it acts on a request, even if the node has no TLS. It has no effects, and is cheap. */
int server_gate(const struct server *s, const struct server_visitor *v, struct err *err);
/* Counts a request that was refused for that reason, and logs it if it claimed to be a member's. */
void server_gate_refused(struct server *s, const struct server_visitor *v, const struct err *why);
/* Counts and records a request that a front end forbids by a rule of its own. */
void server_forbidden(struct server *s, const struct server_visitor *v, const struct err *why);
/*
 * Finds the credentials of a request that server_gate has let in: `authorization` unless that is empty,
 * otherwise a member's certificate, otherwise the common name of a valid client certificate. `bare` is as
 * in api_credentials_parse. The certificate of a request that is `as_member` does not count, because its
 * sender acts for somebody else. Only the fields that out->proof uses are set.
 */
void server_visitor_credentials(const struct server *s, const struct server_visitor *v,
                                struct slice authorization, bool bare, struct api_credentials *out);

/* Returns whether the visitor is served while this node is closed to the network; see auth/exposure.c. A front end
 * stores the result in the caller, whatever credentials the request has. */
bool server_is_insider(const struct server *s, const struct server_visitor *v);
/* Returns whether this node is closed to that caller at present. */
bool server_shuts_out(const struct server *s, const struct api_caller *caller);
/* Returns whether a port of raftkv-etcd that leads to the data admits other machines without a certificate. */
bool server_port_is_open(const struct port *port);

/* Returns whether clients need a certificate or a user, or must be insiders. */
bool server_guarded(const struct server *s);
/* Returns whether a request lacks an identity, as far as this node can tell at once. `proof` is the text
 * of its credentials, or NULL. This selects a share of the node's resources, and grants no right. */
bool server_stranger(const struct server *s, const struct server_visitor *v, const char *proof);

/* Begins to verify a stranger's password before a large body, within the usual limits on guesses. The
 * sender then soon counts as a user. Other kinds of `proof` are ignored. */
void server_verify_early(const struct server *s, const struct server_visitor *v, const char *proof);
/* Returns the version of the present password of the caller's name, or 0 if the caller has sent none. */
kv_version server_password_version(const struct server *s, const struct api_caller *caller);
/* Returns false if a stream of requests must end, because its credentials are not valid or no longer.
 * `password` is the result of server_password_version from when the stream began. */
bool server_still_admits(const struct server *s, const struct api_caller *caller,
                         kv_version password);
/* Lets a stream of etcd's API hold its login, if it has one that is valid here. From then on only a revocation ends that login
 * for the stream. This may be tried again, because the node may not know the login yet. The stream must release it at its end. */
void server_hold_login(struct server *s, struct api_caller *caller);
void server_release_login(struct server *s, struct api_caller *caller);

/* ---- requests ---- */

/* The most bytes of encoded rows in the response to API_RANGE. */
enum { SERVER_RANGE_BYTES = 1 << 30 };

/* Submits a call. The server owns it until it calls the responder's `done`. */
void server_submit(struct server *s, struct api_call *call);
/* Submits a call whose request could not be decoded; only its operation, caller and time of
 * arrival must be set. The call ends with `e`, unless it would not have been admitted anyway. */
void server_reject(struct server *s, struct api_call *call, const struct api_error *e);
/* Takes the request of an API_COMPACT that has succeeded, and ends the call once this node has removed
 * the compacted history from its files. The call is not authorized or counted again. A timeout of 0
 * means none. */
void server_await_compaction(struct server *s, struct api_call *call);
/* Counts a request that a front end has refused without creating a call for it. */
void server_count_refusal(struct server *s, enum api_op op, uint64_t received_us);

const char *server_operation_name(enum api_op op);
unsigned server_access(enum api_op op);  /* returns its enum api_access flags */
bool server_vital(enum api_op op);       /* it may use the reserve of the memory budget */
bool server_administers(enum api_op op); /* it needs the role admin, whatever its arguments are */
/* Applies the admission rules to a request that is not an operation, such as a peer's message. */
int server_admit(struct server *s, unsigned access, const struct api_caller *caller,
                 struct api_error *e);

/* ---- facts about the node ---- */

struct server_identity {
    uint64_t cluster; /* the first half of the cluster's id; 0 while the node belongs to none */
    raft_id member;
    raft_term term;
    bool has_leader, removed;
};

void server_identity(struct server *s, struct server_identity *out); /* cheap */
struct api_site *server_site(struct server *s);
uint64_t server_value_bytes_max(const struct server *s);
size_t server_message_bytes_max(const struct server *s); /* of a peer's message */
size_t server_command_bytes_max(const struct server *s); /* of one that a follower forwards */
struct txn_size {
    uint64_t bytes, steps;
    bool writes;
};
/* Returns ERR_TOO_LARGE, and names the setting to raise, unless the memory limit allows a long transaction of this size. */
int server_check_txn_size(const struct server *s, struct txn_size size, struct err *err);
bool server_auth_enabled(const struct server *s); /* as far as this node knows */
/* Returns whether this node cannot tell yet if authentication is enabled. */
bool server_users_unknown(const struct server *s);
/* Returns whether a stream that has renewals in progress should submit another; see api_caller.connection. */
bool server_takes_renewal(const struct server *s, uint64_t connection);
bool server_replaces_etcd(const struct server *s); /* the program is raftkv-etcd */
/* These get and set all peer URLs of a member of raftkv-etcd; see member/peer_urls.h. */
const char *server_peer_urls(const struct server *s, const char *logged);
void server_set_peer_urls(struct server *s, const char *urls, uint64_t version);
bool server_stopping(const struct server *s);
/* Returns the data format, as far as this node has applied the log. */
uint64_t server_format(const struct server *s);
/* Returns whether the cluster owns its keys, as far as this node knows. Otherwise it adds a failure to `checks`,
 * unless that is NULL. */
bool server_primary(const struct server *s, struct problems *checks);
/* Returns this node's copy of the map of the shards, which may be stale, and changes between two loop iterations. Its
 * revision is 0 in a store of one cluster. */
const struct shard_map *server_shards(const struct server *s);
/* Returns the consistency for a read that must be linearizable: the node's default, unless that is
 * API_STALE. */
enum api_consistency server_strong_consistency(const struct server *s);
/* Returns the consistency for a read as of version `at`. If this node has not reached that version, only
 * a linearizable read can tell whether it exists. */
enum api_consistency server_consistency_at(const struct server *s, enum api_consistency wanted,
                                           kv_version at);
/* Reports that a client is told a version, of any shard. A front end that submits monotonic reads begins with
 * SERVER_SHOWN_UNKNOWN, which stands for the responses from before the node's start. */
void server_shows(struct server *s, kv_version version);
#define SERVER_SHOWN_UNKNOWN UINT64_MAX
/* Returns the applied version, or a later one of this cluster that has been shown. */
kv_version server_present(const struct server *s);
/* Returns whether that may still be older than a response from before this node's start. A node that cannot catch up, as for
 * lack of a leader or of disk space, does not count, because it must be able to say so. */
bool server_catches_up(const struct server *s);
/* Returns this node's URL as recorded in the Raft log, or NULL. It may differ from the
 * advertised one. */
const char *server_logged_url(const struct server *s);
/* Looks a member up by name or id, and returns ERR_NOT_FOUND if there is none. The node must
 * belong to a cluster. */
int server_find_member(const struct server *s, struct slice name, struct member_address *out,
                       bool *self, struct err *err);
/* If `checks` is not NULL, the result of each check is added to it. */
bool server_ready(struct server *s, struct problems *checks);
/* Like server_ready, but a lack of disk space does not count, because reads and deletes are still served. */
bool server_serves(struct server *s);
bool server_reads_hang(const struct server *s);               /* the disk does not answer them */
void server_describe(struct server *s, struct api_node *out); /* as API_NODE does */
/* Passes the samples of API_METRICS to `take`, without a call and so without authorization. */
void server_metrics(struct server *s,
                    void (*take)(void *self, const struct api_sample *samples, size_t count),
                    void *self);
/* Returns the histogram of clients' latencies for this operation, or NULL if it is not measured. */
const struct hist *server_client_waits(const struct server *s, enum api_op op);

/* ---- the link over which requests are forwarded to the leader ---- */

enum { SERVER_REPLY_BYTES_MAX = 256 << 20 };

/* One transmission of a request. It stays in place until the link has called `ended`. */
struct server_attempt {
    const struct api_request *request;
    raft_id sender;
    uint32_t timeout_ms;        /* the link ends the attempt after this time */
    uint32_t leader_timeout_ms; /* the timeout that the leader is given for a write */
    bool budgeted;              /* the reply may be large, and must fit into the memory budget */
    bool alone;      /* a bundle has returned it without effect, and none may carry it again */
    bool may_resend; /* the link may repeat it on a new connection */
    /* `response` is the decoded answer, or NULL if there is none or it is unusable. */
    void (*ended)(struct server_attempt *attempt, const struct link_reply *reply,
                  const struct api_response *response);
    struct link_call call;
};

struct server_link {
    void *self;
    /* Calls attempt->ended later, exactly once. */
    void (*send)(void *self, struct server_attempt *attempt, const struct member_address *leader);
};

/* ---- life cycle ---- */

struct server_listener_stats {
    unsigned http_connections, grpc_connections, etcd_connections, requests_pending;
    uint64_t requests_refused;
};

/* The number of calls of one method of etcd's API that have ended with one status. */
enum { SERVER_ETCD_CALLS_MAX = 1100 };
struct server_etcd_calls {
    const char *method, *status;
    uint64_t count;
};

enum { SERVER_TLS_MAX = 3 };

/* From where raftkv-node can be reached. */
enum server_reach {
    SERVER_LOCAL,
    SERVER_NETWORK, /* it listens on an address other than loopback */
    SERVER_PROXIED, /* it only advertises one, so other machines arrive from loopback too */
};

struct server_options {
    enum server_reach reach;
    bool insecure;                  /* it is never closed to the network */
    enum api_consistency read_mode; /* default consistency of reads */
    uint64_t value_bytes_max;
    uint64_t read_cache_bytes; /* 0 disables the cache */
    uint64_t connections_max;  /* limit for each port */
    bool client_certificates;  /* every client needs a certificate */
    bool open_health;          /* except for what is marked API_OPEN_HEALTH */
    struct audit_file *audit;  /* NULL without an audit log */
    /* The node's TLS files, for reports. Those in use come first. */
    struct tls *tls[SERVER_TLS_MAX];

    /* The remaining fields are only for raftkv-etcd. */
    const struct port *ports;
    unsigned port_count;
    bool long_transactions;   /* the flags allow them; see txn_is_long */
    bool member_certificates; /* every peer port requires a certificate */
    bool certificate_users;   /* the common name of a client's certificate is a user */
    unsigned bcrypt_cost;     /* new passwords are hashed with bcrypt, and not with Argon2id */
    uint64_t login_ttl_ms; /* a login that a node has not seen for this long is not valid there */
    bool login_ttl_fixed;  /* that time counts from the login, however often it is used */
    /* A key of SECRET_KEY_BYTES, or NULL. Logins are valid only with the same key. */
    const uint8_t *login_key;
};

/* What the server needs from the process that runs it. */
struct server_host {
    struct server_link link;
    void (*listener_stats)(void *self, struct server_listener_stats *out);
    /* Iterates over the counts that are not 0. `*at` is 0 at first. Returns false at the end. */
    bool (*etcd_calls)(void *self, size_t *at, struct server_etcd_calls *out);
    /* If RaftKV's own API shares its port with etcd's, returns the occupied connections of that port (net/occupancy.h),
     * including that of the present request. Otherwise returns 0. */
    unsigned (*shared_occupancy)(void *self);
    void *self;
};

/* The server attaches itself to the member, which must not have started yet. */
struct server *server_new(struct loop *loop, struct member *member,
                          const struct server_options *options);
/* Must be called before the first request. */
void server_start(struct server *s, const struct server_host *host);
/* Called after member_iterate() in each loop iteration. */
void server_iterate(struct server *s, uint64_t now_us);
/* Ends all streams, so that a stopping node does not wait for them. */
void server_quiesce(struct server *s);
/* Answers all remaining calls. Called after member_leave(). */
void server_stop(struct server *s);
/* Called after member_close(). */
void server_free(struct server *s);

#endif
