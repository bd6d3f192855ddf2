/*
 * Clients and their calls. A request and its reply are JSON objects with the fields of the gRPC messages, whichever
 * protocol carries them, and bytes are plain strings. A reply lacks the fields that have default values. That of a
 * failure has `error`, with the name of a code in base/err.h.
 */
#ifndef RAFTKV_NODES_CLIENT_INTERNAL_H
#define RAFTKV_NODES_CLIENT_INTERNAL_H

#include "lib/api/caller.h"
#include "lib/check/nodes/client/stream_internal.h"
#include "lib/check/nodes/judge/truth_internal.h"

/* ---- fields.c; a missing field, or a NULL object, gives 0, "" or false ---- */

uint64_t number_of(const json_t *object, const char *name);
const char *string_of(const json_t *object, const char *name);
bool flag_of(const json_t *object, const char *name);
bool has(const json_t *object, const char *name);
void set_number(json_t *object, const char *name, uint64_t value);
void set_string(json_t *object, const char *name, const char *value);
void set_flag(json_t *object, const char *name, bool value);
void append_to(json_t *object, const char *name, json_t *element); /* takes it; creates the array */
json_t *without_defaults(json_t *j);                               /* changes and returns it */
/* Iterates over an array that is a field. */
#define EACH_IN(element, object, name)                                                             \
    for (size_t i_ = 0; i_ < json_array_size(json_object_get(object, name)); i_++)                 \
        for (json_t *element = json_array_get(json_object_get(object, name), i_); element;         \
             element = nullptr)

/* ---- calls ---- */

enum ending {
    CALL_OPEN,
    CALL_ANSWERED, /* the model must explain the reply, even if it is an error */
    CALL_REFUSED,  /* it had no effect, and says nothing about the state */
    CALL_UNKNOWN,
};

struct kind;
struct client;
struct pass;

struct call {
    unsigned number;
    const struct kind *kind;
    json_t *request;
    uint32_t keys; /* all that it names */
    bool writes;
    bool stale;                   /* it need not be linearizable */
    bool past;                    /* it reads an earlier version */
    bool repeatable;              /* each attempt may be applied, even in a session */
    const struct call *previous;  /* the page before it */
    const struct call *own_write; /* the one whose version is its min_index */
    struct call *first;           /* the first attempt in a session; otherwise the call itself */
    struct client *client;
    const struct pass *pass; /* NULL: the administrator's */
    enum api_protocol protocol;
    struct node *node;
    bool streamed; /* a stream has answered it */
    bool behind;   /* that node may have lacked an applied entry when it was sent */
    bool guarded;  /* that node certainly knew then that authentication is enabled */
    uint64_t wall_sent_ms, wall_ended_ms; /* by its clock */
    uint64_t timeout_ms, wait_ms;         /* `wait_ms` comes on top */
    uint64_t sent_at, ended_at;
    enum ending ending;
    json_t *reply;
    const char *message; /* of an error */
    uint64_t version;    /* of the state that the reply shows; 0 if it does not say */
    /* The judge sets these. */
    const struct commit *commit;     /* that has applied it */
    const struct commit *any_commit; /* in a first attempt: that has applied any attempt */
    bool failed; /* in a first attempt: some attempt has shown that it changed nothing */
    struct commit *assigned; /* the one that it explains, although its outcome is unknown */
    unsigned visited;
};

static inline bool call_succeeded(const struct call *c)
{
    return c->ending == CALL_ANSWERED && !has(c->reply, "error");
}

enum { OLD_WRITES = 8 };

struct client {
    char name[OS_NAME_BYTES];
    unsigned item;    /* its present request */
    struct prng prng; /* of that request */
    struct stream stream;
    struct node *node; /* it mostly stays with this node and this protocol */
    enum api_protocol protocol;
    const char *authorization; /* NULL: none */
    const struct pass *pass;   /* for the calls that it makes as a user */
    bool denied;               /* that pass has met a refusal */
    bool aims;                 /* some of its calls are sent by another user; see rights_identify */
    const char *session;       /* NULL: it has none */
    uint64_t seq;
    const struct call *last_write; /* that has succeeded and changed `last_key` */
    int last_key;
    const struct call *old_writes[OLD_WRITES]; /* a random sample of the earlier ones */
    int lock_key;                              /* the lock that it got last; -1: none */
    uint64_t lock_token, lock_lease;
    json_t *options; /* those of its last request over HTTP; see draw_options in native.c */
    bool patient;    /* it never disconnects early */
};

/* ---- the model ---- */

/* A call that is tried on one commit. A write begins with the state before it, and must produce the one after it. */
struct sketch {
    const struct call *call;
    const json_t *request;
    const json_t *reply; /* for what the server may choose; NULL if the outcome is unknown */
    bool http;
    const struct commit *commit;
    const struct snapshot *state;
    uint32_t needed; /* the keys that the cluster must own */
    uint32_t changed;
    struct change changes[KEYS];
    unsigned steps[KEYS], step_count; /* the order of those changes */
    bool changes_indexes;
    unsigned granted;            /* leases */
    uint64_t revoked;            /* a lease that must have ended */
    struct lease promises[KEYS]; /* the leases whose TTL begins with this call */
    unsigned promise_count;
    uint64_t at;        /* the earlier version that it reads; 0: none */
    bool shares_commit; /* the commit changes nothing, so it may also be that of another call */
    bool unfit;         /* the commit cannot be the one, whatever the reply says */
};

struct kind {
    const char *name;
    unsigned weight;
    unsigned protocols; /* bits of enum api_protocol */
    const char *method; /* gRPC's path */
    /* HTTP's method and path, in which {NAME} is a field; or the gateway's path. */
    const char *route;
    /* Fills in the request, and `keys`, `writes`, `stale`, `previous` and `wait_ms`. May return false. */
    bool (*draw)(struct client *c, struct call *call);
    /* Returns the reply that the request must get. */
    json_t *(*model)(struct sketch *d);
    /* May be NULL. It follows each answer, and may make further calls. */
    void (*follow)(struct client *c, const struct call *call);
    bool sessions; /* it can have one */
    bool merges;   /* in a sharded store, it asks all shards, and its `index` is only the node's */
    bool endless;  /* in gRPC, only its client heeds its deadline */
    bool has_mode; /* unless it writes, it takes a consistency */
    bool local;    /* it concerns the cluster of its node, so all its pages go there */
    /* May be NULL. It checks a report, which has no model. */
    void (*judge)(const struct call *call);
    /* These may be NULL. The first rearranges a copy of the request; see `places` in native.c. The second
     * returns the reply for a response without an error, whose body may not be JSON. */
    void (*for_http)(json_t *fields);
    json_t *(*from_http)(const struct stream *s, json_t *body);
};

enum {
    BY_HTTP = 1 << API_BY_HTTP,
    BY_NATIVE = BY_HTTP | 1 << API_BY_GRPC,
    BY_ETCD = 1 << API_BY_ETCD_GRPC | 1 << API_BY_ETCD_JSON,
};
#define NATIVE(method) "/raftkv.v1.RaftKVService/" method

/* Each list ends with a row without a name. */
extern const struct kind read_kinds[], write_kinds[], lease_kinds[];
extern const struct kind lease_read_kinds[], index_kinds[], report_kinds[], invalid_request_kinds[],
    version_kinds[];
const struct kind *kind_named(const char *name);
const struct kind *kind_numbered(size_t number); /* NULL after the last */
const char *protocol_name(unsigned protocol);

/* ---- sketch.c ---- */
const struct change *sketch_get(struct sketch *d, int key); /* NULL if it is absent */
const struct change *sketch_put(struct sketch *d, int key, const char *value, uint64_t lease);
bool sketch_delete(struct sketch *d, int key); /* returns whether it existed */
/* These return the id of the commit's new lease. With `id` 0 the cluster chooses it. */
uint64_t sketch_grant(struct sketch *d, uint64_t id, uint64_t ttl_ms);
uint64_t sketch_own_lease(struct sketch *d, int key, uint64_t ttl_ms);
void sketch_promise(struct sketch *d, uint64_t lease, uint64_t ttl_ms);
json_t *sketch_refuse(struct sketch *d,
                      const char *error); /* undoes all changes, and returns the reply */
/* Returns the first keys of the set, in that direction, as far as the cluster owns them without a gap. */
uint32_t sketch_run(const struct sketch *d, uint32_t keys, bool reverse);
bool sketch_fits(const struct sketch *d); /* its changes are those of the commit */
json_t *item_of(const struct change *row, bool with_value);

/* ---- client.c ---- */
extern struct call **calls;
extern size_t call_count;

void clients_register(void);
void client_init(struct client *c, const char *name);
void client_run(void *client); /* `item` is its first request */
struct call *call_new(struct client *c, const struct kind *kind);
void call_attempt(struct client *c, struct call *call); /* one attempt, which waits for its end */
void call_record(struct client *c, struct call *call);  /* one that a stream has answered */
/* Makes a call and attempts it, for a request on one key. */
struct call *call_simply(struct client *c, const char *kind, json_t *request, bool writes);
/* Attempts a write in the client's session, perhaps several times, and returns the last attempt. */
struct call *call_in_session(struct client *c, struct call *call);
const char *call_shown(const struct call *call);

/* ---- refusals.c ---- */

bool is_one_of(const char *word, const char *list); /* each of its words stands between spaces */
/* It says nothing about the keys, and this run can cause it. */
bool error_passes(const char *error);
void refusal_needs_cause(const struct call *call);
/* Repeats some calls that met a timeout, a move or a missing leader, until they meet none. */
void refusals_must_end(struct client *c);
bool crosses_border(uint32_t keys);
bool sessions_replayed(const json_t *request); /* an entry has given it a stored result */

/* ---- arguments.c ---- */
void hear_version(int key, uint64_t version);
void hear_lease(uint64_t id);
uint64_t draw_version(struct prng *p, int key); /* these two may return 0 */
uint64_t draw_lease(struct prng *p);
int draw_key(struct prng *p);
uint32_t draw_neighbours(struct prng *p); /* keys for one transaction */
const char *draw_value(struct prng *p, int key);
/* Adds a prefix, a start or an end, and returns the keys that they select. There may be none. */
uint32_t draw_range(struct prng *p, json_t *request);
uint32_t range_of(const json_t *request);
void draw_consistency(struct client *c, struct call *call);
void draw_fences(struct client *c, struct call *call);

/* ---- reads.c ---- */
/* Makes sketch_read show the version `at`. Returns the refusal if the reply says that it is compacted. */
json_t *model_past(struct sketch *d, uint64_t at, uint32_t keys);
const struct change *sketch_read(struct sketch *d, int key);
bool sketch_merges(const struct sketch *d); /* the reply may combine moments of several shards */
bool sketch_on_standby(const struct sketch *d); /* it is a stale read, tried on its own standby */
uint64_t sketch_index(const struct sketch *d);  /* the field `index` of a read */
void draw_page(struct client *c, struct call *call);
const struct call *first_page(const struct call *call);
void follow_pages(struct client *c, const struct call *call);

/* ---- indexes.c ---- */
void indexes_create_all(struct client *c);
void indexes_look_up_all(struct client *c);
const char *indexes_unsettled(
    void); /* says which are not ready, or differ between shards, or NULL */

/* ---- reports.c ---- */
void reports_hear(const struct call *call, const json_t *headers); /* of any response over HTTP */
const char *reports_cluster_id(const struct cluster *c);           /* "" if none has told it yet */
void reports_judge(void);

/* ---- versions.c ---- */
void versions_advance(struct client *c); /* in some seeds, before the first write */

/* ---- invalid_requests.c ---- */
void misuse_session(struct client *c, const struct call *write); /* now and then */

/* ---- writes.c ---- */
/* Returns the refusal by a fence or a condition, or NULL. `held` says which branch runs. */
json_t *model_conditions(struct sketch *d, bool *held);
/* Returns whether `o` is an addition that keeps the lease of its key. */
bool addition_keeps_lease(const json_t *o);
json_t *model_single(struct sketch *d);
json_t *model_written(const struct sketch *d,
                      json_t *reply); /* takes the reply, and applies results_gone */
void follow_write(struct client *c, const struct call *call);

/* ---- leases.c ---- */
const struct lease *model_lease(struct sketch *d,
                                uint64_t id); /* of a call that finds it in any shard */
json_t *refuse_lease(struct sketch *d);
uint64_t model_revocation(struct sketch *d, uint64_t id,
                          bool *more); /* returns the number of deleted keys */

/* ---- native.c ---- */
/* These two send the request of a call, and translate the response that is complete on the client's stream. */
void native_begin(struct client *c, const struct call *call);
void native_end(struct client *c, struct call *call);
json_t *native_from_http(const char *body, size_t len);           /* NULL if it is not JSON */
uint64_t native_header(const struct stream *s, const char *name); /* a number, or 0 */
json_t *native_error(const struct stream *s, json_t *body, const char **message);

/* ---- schema.c; a method is named by its path ---- */
struct protobuf_message;
void schema_init(void);
void schema_add(const char *path, const struct protobuf_message *request,
                const struct protobuf_message *response);
void schema_register(void); /* each method, and each field of its request, is a situation */
const char *schema_field(const char *method,
                         size_t number); /* of its request; NULL after the last */
void schema_reach(const char *method, const json_t *request);
void schema_encode(const char *method, const json_t *request,
                   struct buf *out); /* initialises `out` */
json_t *schema_decode(const char *method, struct slice response);

/* ---- gateway.c ---- */
/* Sends JSON with the administrator's token, if any. Returns the last message of the response, which may be an
 * error, or NULL if there is none. */
json_t *gateway_post(struct stream *s, const struct node *n, const char *path, const char *body);
const char *gateway_encoded(const char *plain); /* bytes are in base64 */
const char *gateway_decoded(const json_t *object, const char *name);
uint64_t gateway_integer(const json_t *object, const char *name);

/* ---- judge.c ---- */
void judge_calls(void);
/* Visits the commits that the call can have seen, until `visit` returns true. Returns whether it has. */
bool judge_each_moment(const struct call *call, bool (*visit)(struct commit *x, void *),
                       void *argument);
const struct commit *cluster_at(const struct cluster *c, uint64_t at); /* its latest one, or NULL */
/* Sets the keys that existed throughout a call, and those that existed at some time of it. */
void judge_presence(const struct call *call, uint32_t *always, uint32_t *ever);
bool judge_lease_lasts(const struct call *call,
                       uint64_t id); /* one shard had it throughout the call */

/* ---- rights.c ---- */
extern const struct kind user_kinds[];
extern const char *admin_authorization; /* NULL until there is a token */
void rights_register(void);
void rights_choose(struct client *c);                      /* between two requests; it may log in */
void rights_identify(struct client *c, struct call *call); /* sets `authorization` for an attempt */
/* A certificate outlasts the removal of its user, and a session would then continue as another user's. */
bool rights_keep_session(const struct client *c);
/* Returns whether the call's node may have answered without hearing from a leader. */
bool rights_may_lag(const struct call *call);
/* Each of these ends the run if a node has allowed or denied too much. */
void rights_try_administration(void); /* as a user, when the faults have ended */
void rights_try_others_keys(void);    /* likewise */
void rights_judge_call(struct call *call);
void rights_judge_denial(const struct call *call, const char *error); /* ignores other errors */
void rights_judge_event(const struct call *watch, const struct change *c);
void rights_judge_commits(void); /* and the audit logs; after judge_calls */

/* ---- watcher.c ---- */
json_t *event_of_change(const struct change *c, bool values, bool http);
void watchers_register(void);
void watcher_run(void *item);
const char *watcher_behind(void); /* the name of one that lacks a change, or NULL */

#endif
