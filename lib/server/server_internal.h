/*
 * The private state of the server, shared by the files of lib/server.
 *
 *   operations.c  the table of operations; see operations_internal.h
 *   server.c      admission, routing, the end of each call, and the life cycle
 *   gate.c        whom TLS lets in, and the state of this node's certificates
 *   guard.c       the identity of a caller; authorize.c decides what it may do
 *   audit*.c      the audit log
 *   auth_call.c   the calls that read and change users, roles and tokens
 *   passwords.c   hashing and verifying passwords; login_limit.c limits the wrong ones
 *   kv_write.c    the path of a write to the log
 *   txn_call.c    writes that are transactions; txn_reply.c translates their results
 *   txn_read.c    transactions that only read, and the results of those that write
 *   lock.c        requests that wait for a lock
 *   lease_read.c  the list of leases, and the keys of one
 *   kv_read.c     the path of a read; get, scan and count; scan.c checks a scan's arguments
 *   index_read.c  lookups in an index, and the list of indexes
 *   range_read.c  ranges with the options of etcd's API
 *   maintenance.c exports, hashes of the keys, and defragmentation
 *   read_state.c  the part of a read that runs on the state machine thread
 *   write_queue.c the queue in which writes wait; write_limits.c has the limits that they share
 *   renewals.c    the quotas of renewals for connections and users; renewal_groups.c lets renewals share an entry
 *   watchdog.c    reads that the state machine does not answer in time, or that wait for a version
 *   watch*.c      watches; see watch_internal.h
 *   forward.c     requests that are forwarded to the leader; bundle*.c lets writes share a request
 *   mirror*.c     mirrors; see mirror_internal.h
 *   shard*.c      shards; see shard_internal.h
 *   reports.c     node status, readiness and health
 *   writers.c     the report on who writes most
 *   metrics*.c    all metrics
 *   stages.c      the latency breakdown of writes
 */
#ifndef RAFTKV_SERVER_SERVER_INTERNAL_H
#define RAFTKV_SERVER_SERVER_INTERNAL_H

#include "lib/api/cursor.h"
#include "lib/member/member.h"
#include "lib/net/loop.h"
#include "lib/policy/read_cache.h"
#include "lib/server/audit/audit_file.h"
#include "lib/server/auth/logins_internal.h"
#include "lib/server/operations_internal.h"
#include "lib/server/server.h"
#include "lib/server/stages_internal.h"
#include "lib/server/watch/watch_internal.h"
#include "lib/threads/machine.h"

/* ---- state ---- */

struct operation_meters {
    struct hist served; /* from request to response, on the node that executed it */
    struct hist client; /* the same on the node that received it from the client */
    uint64_t errors;
};

/* A request that has been submitted to the replica. */
struct kv_request {
    struct replica_request replica; /* must be the first field */
    struct server *server;
    struct api_call *call; /* NULL for a read whose call has timed out */
};

/* A scan with its cursor applied. The slices of `range` point into `bounds`. */
struct scan {
    struct state_scan range;
    struct scan_cursor bounds;
    raft_index restored; /* kv_restored.begins when the request arrived */
    bool digest;
    uint8_t delimiter;  /* 0: none */
    uint64_t time;      /* the HISTORY_POINT_TIME that the first page has named; 0: none */
    bool may_end_early; /* at the border of a shard */
    bool is_past;       /* the client has chosen its version */
    bool keeps_version; /* its cursor has the version of this page */

    /* The progress, which is written on the state machine thread. */
    struct api_page_end end;
    uint64_t bytes, slices;
    struct shard_border border; /* at which it ends early; empty if it does not */
    struct buf last;            /* the key of the last row */
    struct buf visited;         /* the next slice begins after this key */
    struct buf resume;          /* the first possible key after the last folder of the page */
    struct count *count;        /* NULL unless the scan only counts */
};
/* Returns the name of the folder that has this key of the scan, or an empty slice. */
struct slice scan_folder_of(const struct scan *scan, struct slice key);

struct gap;
struct kv_read;

/* What differs between the kinds of read. */
struct read_kind {
    /* Runs on the state machine thread. Unless r->continued is set, it must start from the
     * beginning, because the replica may have discarded an earlier evaluation. */
    int (*evaluate)(struct kv_read *r, struct state *state, struct err *err);
    void (*respond)(struct kv_read *r, struct api_response *response);
    void (*release)(void *query); /* may be NULL */
    bool any_role;                /* a cluster that does not own the keys serves it too */
    bool keyed;                   /* it reads request.key, which it finds in r->key */
    bool cached;                  /* only for a get: the cache knows a response by its key alone */
    bool restartable;             /* for the first slice; see struct machine_read */
    /* Returns whether the read has a key in the gap. NULL: it may have any of the cluster's keys. */
    bool (*touches)(const struct kv_read *r, const struct gap *gap);
    /* May be NULL. Returns the version to read if the query has one of its own, and otherwise 0. */
    kv_version (*version)(const void *query);
};

enum { READ_SKEW_MS = 5000 }; /* how far the clock of a client or another node may be ahead */

#define READ_GO_ON          "start again, or add snapshot=false to continue with the present state"
#define READ_SHARDS_CHANGED "ranges have moved between shards since the first page; " READ_GO_ON
#define READ_TOO_LONG       "the read timed out: its range is too large for this timeout"

enum read_rest {
    READ_DONE,
    READ_WAITS,     /* its version has not been applied yet */
    READ_CONTINUES, /* a slice is done, and more follow */
};

/* A read for which the shard must own `start`. The state machine thread sets `end`. */
struct read_segment {
    struct shard_border start, end;
};

/* A read copies its arguments, because the state machine may keep it after its call has ended. */
struct kv_read {
    struct kv_request request; /* must be the first field */
    struct machine_read work;
    TAILQ_ENTRY(kv_read) with_state;
    bool watched;
    const struct api_row_encoder *encoder;
    const struct read_kind *kind;
    void *query;                  /* the arguments and results of its kind */
    struct read_segment *segment; /* may be NULL */
    bool has_at;                  /* as in struct api_read_options */
    kv_version at;
    bool by_cursor;            /* it is a later page of a scan or a lookup */
    bool of_whole_store;       /* one shard cannot answer it; see shards_would_walk */
    bool from_shard;           /* another shard has sent it */
    bool stale;                /* a standby may serve it */
    kv_version min_version;    /* the request's min_index */
    struct kv_restored origin; /* for gaps_may_hold */
    bool continued;            /* earlier slices have been accepted */
    uint64_t handed_us; /* when it went to the state machine; set only if timings were requested */
    bool cached;        /* the result is from the read cache */

    /* The result, which is written on the state machine thread. */
    int code;
    struct err *err; /* NULL unless the error has a message */
    enum read_rest rest;
    raft_index index;  /* the applied index at the evaluation */
    kv_version seen;   /* the version that the result reflects */
    kv_version oldest; /* the floor of the history */
    bool held;         /* the cluster took no writes, so the result is not cached */
    struct row row;    /* get: without key and value */
    struct buf body;

    size_t key_len;
    uint8_t key[];
};

/* A call that the server makes itself in order to serve another. It passes no admission, and ends in
 * its own `finish`. */
struct inner_call {
    struct api_call call;   /* must be the first field */
    struct api_call *outer; /* NULL once that has ended */
};

/* A request that has been turned into a transaction. */
struct txn_call {
    struct inner_call inner; /* must be the first field; its operation is API_COMMAND */
    struct command command;
    struct buf steps;
    struct renewal_ticket *ticket; /* NULL unless it renews a lease */
};

enum refusal { REFUSAL_UNAUTHENTICATED, REFUSAL_FORBIDDEN, REFUSAL_LIMITED, REFUSALS };

/* A caller of API_LOG_READ that the audit log has named lately. */
struct audited_reader {
    uint64_t user, token, archive;
    uint8_t address[16];
    raft_index after; /* of the request that was recorded */
    uint64_t until_us;
};
enum { AUDITED_READERS = 16 };

struct shown {
    kv_version highest;   /* since the start of the node; it is never forgotten */
    kv_version requested; /* the highest version from before the read index `round` */
    kv_version recent;    /* the highest one since then */
    raft_index index;     /* of the last write with an answer, if its version may not tell */
    uint64_t round, request_us;
};
/* Notes the result of a transaction that this node is about to report. */
void monotonic_reads_note(struct server *s, const struct apply_result *written);
bool server_is_dense(const struct server *s); /* see state_is_dense */

struct server {
    struct server_options options;
    struct server_host host;
    struct loop *loop;
    struct member *member;
    struct api_site *site;

    uint64_t scraped_until_us; /* until then, the last scrape of the metrics is recent */

    struct read_cache *cache;
    /* The cache holds bare values, and items that this function has encoded. */
    int (*cached_form)(const struct row *row, struct buf *out);
    struct work_list cache_hits; /* reads of this loop iteration that the cache has answered */
    size_t cache_hit_bytes;
    struct ranges *ranges;
    struct shown shown;

    TAILQ_HEAD(, kv_read) reads; /* reads that the state machine has not answered yet */
    uint64_t reads_since_us;     /* no read has been answered since this time */
    struct loop_timer *watchdog;
    bool watchdog_set;
    struct loop_timer *waits_timer; /* for reads that wait for a version */
    bool waits_timer_set;

    STAILQ_HEAD(switch_waits, switch_wait) before_switch; /* see guard_await_switch */
    struct watches *watches;
    struct locks *locks;
    struct write_queue *write_queue;
    struct write_limits *write_limits;
    struct renewals *renewals;
    struct passwords *passwords;
    struct logins logins;
    struct mover *mover;
    struct shards *shards;
    struct writers *writers;
    uint64_t rights_changes;
    uint64_t refusals[REFUSALS];
    struct audited_reader audited_readers[AUDITED_READERS];

    struct forwarder *forwarder;
    struct bundles *bundles;
    struct renewal_groups *groups;
    struct loop_timer *forward_timer;

    TAILQ_HEAD(, ready_watch) ready_watches;
    struct loop_timer *ready_timer;
    uint64_t gate_refusals, gate_said_us;
    bool gate_unsecured; /* the log has said that authentication lacks its TLS */

    struct stages stages;
    struct operation_meters *meters[API_OPS]; /* NULL if the operation is not measured */
    struct hist stage_times[API_WRITE_TIMINGS];
    uint64_t forwarded, bundled, forward_failed, redirected, timeouts;
};

/* ---- server.c ---- */
void server_execute(struct server *s, struct api_call *call); /* runs the handler on this node */
/* Ends a call that this node has executed or refused, and records how long that took. */
void server_finish_here(struct server *s, struct api_call *call, struct api_response *response,
                        uint64_t now_us);
void server_fail_here(struct server *s, struct api_call *call, const struct api_error *e);
void server_redirect(struct server *s, struct api_call *call, const struct member_address *leader);
void error_from_answer(struct api_error *e, const struct replica_answer *a);
/* Serves the call on the leader if it answers in time, and otherwise here. */
void server_route_to_best(struct server *s, struct api_call *call);
uint64_t value_limit(const struct server *s, const struct api_request *q);
/* The inner call inherits the timeout, the limits, and the wish for a redirect or timings. */
void inner_call_init(struct inner_call *inner, struct server *s, struct api_call *outer,
                     enum api_op op, api_finisher *ended);

void server_route(struct server *s, struct api_call *call); /* serves a call that is authorized */

/* ---- monotonic_reads.c ---- */
/* Returns whether monotonic reads need a read index, because the state may be older than a
 * response. */
bool monotonic_reads_need_index(const struct server *s);
void monotonic_reads_iterate(struct server *s, uint64_t now_us);

/* ---- exposure.c ---- */
bool exposure_is_closed(const struct server *s);
bool exposure_is_open(const struct server *s); /* to strangers on other machines */
/* Describes the refusal of a caller that is shut out. Unless it is `certain`, the caller may try again. */
int exposure_refuse(const struct server *s, bool certain, struct err *err);

/* Returns false if the call has been refused, or waits for the switch of the data format. */
bool server_admits_call(struct server *s, struct api_call *call);

/* ---- guard.c ---- */
void guard_begin(struct server *s,
                 struct api_call *call); /* calls server_route, or ends the call */
/* Holds a call until the data format has been switched, and then admits it. Returns false if that is unlikely to be soon. */
bool guard_await_switch(struct server *s, struct api_call *call);
void guard_iterate(struct server *s);
/* Sees the response before the client does. If it returns true, the call goes on instead. */
bool guard_takes_back(struct server *s, struct api_call *call, const struct api_response *response);
/* Returns 0 if a call that has been authorized would still be. */
int guard_check_again(const struct server *s, const struct api_call *call, struct err *err);
/* Returns whether a call is to stop waiting, because its client has gone or would now be refused. In the
 * latter case, that refusal replaces the handler's error, unless the outcome is unknown. */
bool guard_unwanted(struct api_call *call);
void guard_cancel(struct api_call *call); /* ends a watch that is `waiting` */
/* Returns whether raftkv-etcd shows its members, status and alarms without a login. */
bool guard_has_open_status(const struct server *s);
bool guard_is_refusal(int code); /* for lack of an identity or of a right */
void guard_admit(struct server *s, struct api_call *call); /* serves API_ADMIT */

/* ---- audit.c ---- */
/* Copies the user's name into the credentials, because the user may be gone when the call ends. */
void audit_keep_name(const struct server *s, struct api_caller *caller);
/* Counts and records a call that ends. `served` says that it had been authorized. */
void audit_call(struct server *s, const struct api_call *call, const struct api_response *response,
                bool served);
void audit_visitor(const struct server *s, const struct server_visitor *v, const struct err *why);

/* ---- auth_call.c ---- */
void auth_read_serve(struct server *s, struct api_call *call);
void auth_change_serve(struct server *s, struct api_call *call);

/* ---- kv_write.c ---- */
/* Returns the command of a request, for the operations that kv_write serves. */
struct command command_of(const struct api_request *q);
/* Serves a put, delete or batch, or API_COMMAND. The response to the latter has no error once its entry
 * is applied, whatever written->status says. */
void kv_write(struct server *s, struct api_call *call);
void kv_write_propose(struct server *s, struct api_call *call,
                      struct command *command); /* admitted */
/* Ends a write that was never proposed, and may be repeated. */
void kv_write_refuse(struct server *s, struct api_call *call, int code, const char *why);
void kv_write_answered(struct kv_request *w, const struct replica_answer *a);
/* Describes why the state machine has refused a committed write. */
void describe_refusal(const struct api_request *q, const struct apply_result *result,
                      struct api_error *e);
#define INDEX_ROWS_EXCESS                                                                          \
    "the keys have too many indexed fields for one write; send fewer at a time"
/* `version` is the key's current version, or 0 if the key does not exist. */
void describe_failed_condition(const struct api_request *q, uint64_t version, struct api_error *e);

/* ---- txn_call.c, txn_reply.c, txn_read.c ---- */
void txn_serve(struct server *s, struct api_call *call);
void txn_serve_forwarded(struct server *s, struct api_call *call);
/* On success the caller must release t->steps. Otherwise the call has ended. */
int txn_call_init(struct txn_call *t, struct server *s, struct api_call *call, api_finisher *ended);
/* long_txn.c: returns 0 unless the steps, which need not be checked, are long and this node cannot serve them. */
int long_txn_admit(const struct server *s, struct slice steps, struct api_error *e);
/* Ends a call with the response to its API_COMMAND. */
void txn_reply(struct api_call *call, struct slice steps, const struct api_response *applied);
/* Serves an API_COMMAND that only reads. */
void txn_read_submit(struct server *s, struct api_call *call);
/* Adds the results to the response to an API_COMMAND, and ends the call, now or later. */
void txn_collect(struct server *s, struct api_call *call, struct api_response *response,
                 uint64_t now_us);

/* ---- lock.c ---- */
struct kv_write;
struct locks *locks_new(struct server *s);
void locks_free(struct locks *l);
void lock_serve(struct server *s, struct api_call *call);
void locks_applied(struct locks *l, const struct replica_applied_entry *results, size_t count);
/* Submits a write. If it may release a lock, the node's next waiter for that lock tries right behind it. */
void locks_submit_write(struct locks *l, const struct kv_write *w);
/* Returns whether an entry that this node has stored, but not seen committed, may bring the turn of one of its waiters. */
bool locks_await_commit(struct locks *l, const struct replica *replica);
void locks_state_replaced(struct locks *l, raft_index index);
/* Ends the calls that wait, or lets them end with their attempt in flight. May be called again. */
void locks_stop(struct locks *l);
uint64_t locks_waiting(const struct locks *l);
uint64_t locks_waiting_max(const struct locks *l);

/* ---- lease_read.c ---- */
void lease_read(struct server *s, struct api_call *call);
void lease_clock(struct server *s, struct api_call *call);

/* ---- kv_read.c ---- */
/* Takes ownership of `query`. */
void kv_read_submit(struct server *s, struct api_call *call, const struct read_kind *kind,
                    void *query);
/* Ends the call without a result, once this node has applied all that was committed before. */
void kv_read_barrier(struct server *s, struct api_call *call);
void kv_read_reject(struct server *s, struct api_call *call, const struct err *err);
enum replica_read_mode kv_read_mode(const struct server *s, const struct api_request *q);
void kv_get(struct server *s, struct api_call *call);
void kv_scan(struct server *s, struct api_call *call);       /* also serves a count */
void kv_read_ready(void *server, struct replica_request *r); /* member_clients.read */
void kv_read_refused(struct kv_read *r, const struct replica_answer *a);
/* Ends the call while the state machine still has the read. */
void kv_read_abandon(struct kv_read *r, int code, const char *why);
void kv_read_iterate(struct server *s); /* ends the reads that the cache has answered */

/* ---- index_read.c ---- */
void lookup_serve(struct server *s, struct api_call *call); /* a page or a count */
void index_list_serve(struct server *s, struct api_call *call);

/* ---- mirror_lost.c ---- */
void mirror_lost_serve(struct server *s, struct api_call *call);

/* ---- range_read.c ---- */
struct ranges *ranges_new(void);
void ranges_free(struct ranges *all);
struct tallies *ranges_tallies(struct ranges *all);
void range_read(struct server *s, struct api_call *call);

/* ---- maintenance.c ---- */
void export_serve(struct server *s, struct api_call *call);
void hash_serve(struct server *s, struct api_call *call);
void defragment_serve(struct server *s, struct api_call *call);

/* ---- scan.c ---- */
/* If the cursor has a version, this sets `at` in the request. */
int scan_new(struct api_request *q, raft_index restored, struct scan **out, struct err *err);
void scan_free(void *scan);
/* Checks the arguments that a lookup has too, and sets `limit` and `bytes_max` of `page`. */
int scan_limits(const struct api_request *q, struct state_scan *page, struct err *err);
/* Refuses `reverse` and `keys_only` if they differ from these values of the cursor. */
int scan_check_choices(const struct api_scan *q, bool reverse, bool keys_only, struct err *err);

/* ---- read_state.c ---- */
void read_evaluate(struct replica_request *request,
                   struct state *state); /* machine_read.evaluate */
int read_get(struct kv_read *r, struct state *state, struct err *err);
int read_page(struct kv_read *r, struct state *state, struct err *err);
int read_count(struct kv_read *r, struct state *state, struct err *err);
struct count *count_new(struct tallies *tallies); /* for the scan of read_count */
void count_free(struct count *count);             /* accepts NULL */

/* ---- watchdog.c ---- */
void watchdog_start(struct server *s);
void watchdog_add(struct kv_read *r);
void watchdog_remove(struct kv_read *r);
void watchdog_note_wait(struct server *s); /* a read may have begun to wait for a version */
void watchdog_stop(struct server *s);      /* ends the calls that are still waiting */
bool watchdog_reads_hang(const struct server *s);

/* ---- forward.c, bundle_serve.c ---- */
void bundle_serve(struct server *s, struct api_call *call);
void forward_start(struct server *s);
void forward_call(struct server *s, struct api_call *call);
void forward_iterate(struct server *s, uint64_t now_us);
void forward_stop(struct server *s); /* called after the link has ended all attempts */

/* ---- mirror*.c ---- */
struct mover *mirror_new(struct server *s);
void mirror_iterate(struct server *s, uint64_t now_us);
void mirror_stop(struct mover *m); /* ends the calls that wait */
void mirror_free(struct mover *m);
void mirror_status_serve(struct server *s, struct api_call *call);
void mirror_change_serve(struct server *s, struct api_call *call);
void mirror_exchange_serve(struct server *s, struct api_call *call);
void mirror_describe(const struct server *s, struct api_mirror *out);
/* Returns 0 if the cluster's role allows the read. It runs on the state machine thread. */
int mirror_judge_read(const struct kv_read *r, const struct state *state, struct err *err);
/* If `e` is an ERR_STANDBY or ERR_MOVING, copies it to `out` with the message for clients. */
bool mirror_explain(const struct server *s, const struct api_error *e, struct api_error *out);
/* A standby's users may be out of date. If it has refused the credentials of a request that only the primary
 * serves, this sets `out` to an ERR_STANDBY, so that the client goes on to the primary. */
bool mirror_leaves_to_primary(const struct server *s, const struct api_request *q,
                              const struct api_error *e, struct api_error *out);
#define MIRROR_MOVING "this cluster is handing its keys over to its standby; try again"

/* ---- shard*.c ---- */
struct shards *shards_new(struct server *s);
void shards_iterate(struct server *s, uint64_t now_us);
void shards_stop(struct shards *h); /* ends the calls that wait */
void shards_free(struct shards *h);
/* Returns whether this is an adopted shard whose users may have rights that were revoked since. */
bool shards_lack_users(const struct server *s);
/* Return whether a range has had no owner for several seconds, or one that does not answer. */
bool shards_have_orphan(const struct server *s);
bool shards_miss_owner(const struct server *s);
/* Returns true, and replaces a refusal of credentials, if this cluster's users may be outdated. */
bool shards_leave_to_others(const struct server *s, const struct api_request *q,
                            const struct api_error *e, struct api_error *out);
/* Returns whether a token or password of that version may exist although this shard does not have it. */
bool shards_may_lack(const struct server *s, const struct api_request *q, kv_version credential);
/* Asks the owner of the first range, and ends the call with ERR_NOT_FOUND if that proves that it does not exist. */
void shards_ask_for(struct server *s, struct api_call *call, enum api_op wanted,
                    kv_version credential);
bool shards_can_ask(const struct server *s);
void shards_serve(struct server *s, struct api_call *call);
void shard_change_serve(struct server *s, struct api_call *call);
void shard_exchange_serve(struct server *s, struct api_call *call);
void shard_call_serve(struct server *s, struct api_call *call);
void shard_sync_serve(struct server *s, struct api_call *call);
void lease_find_serve(struct server *s, struct api_call *call);
/* These return true if they have taken the call over: before it is served here, or after that has failed. */
bool shards_route(struct server *s, struct api_call *call);
bool shards_take_back(struct server *s, struct api_call *call, const struct api_response *response);
/* Returns whether the call is served here only because this node does not know of any shards yet. */
bool shards_would_walk(const struct api_call *call);
/* Returns ERR_MOVING if the command's range is sealed, and otherwise 0. It sets the number that struct
 * replica_request describes. */
int shards_admit_write(const struct server *s, const struct command *c, uint64_t *served_revision);
/* If `e` is a refusal of a shard, copies it to `out` with a message for clients. */
bool shards_explain(const struct server *s, const struct api_error *e, struct api_error *out);
/* Returns the number that the checksums of cursors include. It is the same in all shards. */
raft_index server_cursor_salt(const struct server *s);
/* These run on the state machine thread, and return 0 if the shard may answer. The first judges the read's key or
 * segment. The last also ends the range of a scan or count at the shard's border. */
int shard_judge_read(struct kv_read *r, struct state *state, struct err *err);
int shard_judge_range(struct kv_read *r, struct state *state, struct key_range range,
                      struct err *err);
int shard_clip_scan(struct kv_read *r, struct state *state, struct state_scan *range,
                    struct err *err);

/* ---- gate.c ---- */
struct tls_validity;
void gate_iterate(
    struct server *s); /* warns once if authentication lacks the TLS that it requires */
/* Returns whether at most 30 days are left, and at most a third of the certificate's lifetime. */
bool gate_expires_soon(const struct tls_validity *v);
/* Adds a warning for each problem of TLS. */
void gate_describe(const struct server *s, struct problems *checks);

/* ---- reports.c ---- */
void reports_start(struct server *s);
void report_node(struct server *s, struct api_call *call);
void report_ready(struct server *s, struct api_call *call);
void report_ready_changes(struct server *s, struct api_call *call);
/* Returns by how much the versions are ahead of version_jump_clock, or 0 if they are not. */
uint64_t server_versions_ahead_ms(const struct server *s);
void report_health(struct server *s, struct api_call *call);

/* ---- metrics.c ---- */
void report_metrics(struct server *s, struct api_call *call);

#endif
