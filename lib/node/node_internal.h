/*
 * The inside of the node, shared by the files of lib/node only.
 *
 *   node.c          start, ticks, stop
 *   node_io.c       the replica's I/O, what peers answered
 *   forming.c       a first cluster, joining, standing by
 *   joining.c       asks to be added
 *   restored.c      the first start of a restored directory
 *   addresses.c     where members live today
 *   routes.c        table of routes, checks of every request, replies
 *   origin.c        the checks of Host and Origin, against foreign web pages
 *   http_kv.c       /kv: clients' reads and writes
 *   http_kv_request.c  their conditions, session and parameters
 *   http_scan.c     /kv with a query: scans
 *   read_watch.c    reads that the state machine does not answer
 *   read_state.c    what reads do on the state machine's thread
 *   http_batch.c    /batch
 *   http_status.c   status, health
 *   http_debug.c    /debug: the inside of this member; survey.c: that of all
 *   http_page.c     the live page, of the files in page/
 *   http_members.c  changes of members and of leadership
 *   change_guard.c  refuses changes that would leave no majority
 *   http_faults.c   /faults
 *   http_backup.c   /backup
 *   http_relay.c    /node and /backup of another member
 *   http_peers.c    /raft/message, /raft/hello
 *   grpc*.c         the same for clients that speak gRPC
 *   refusals.c      what a leader sends and a member does not take
 *   presence.c      who of the members is there, in words
 *   forward.c       to the leader
 *   snapshots*.c    taking, sending, receiving, installing; the log after them
 *   metrics.c       /metrics
 *   room.c          room on the disk
 *   stages.c        where the time of a write goes
 *
 * Everything is the loop thread's but read_state.c (the state machine's) and what snapshots.c and
 * snapshots_receive.c have under "the helper's thread".
 */
#ifndef RAFTKV_NODE_NODE_INTERNAL_H
#define RAFTKV_NODE_NODE_INTERNAL_H

#include "lib/base/hist.h"
#include "lib/json/api.h"
#include "lib/json/peer.h"
#include "lib/net/grpc_server.h"
#include "lib/net/http_client.h"
#include "lib/net/http_server.h"
#include "lib/net/loop.h"
#include "lib/net/peer_transport.h"
#include "lib/node/node.h"
#include "lib/node/stages.h"
#include "lib/policy/discovery.h"
#include "lib/policy/health.h"
#include "lib/policy/read_cache.h"
#include "lib/replica/replica.h"
#include "lib/threads/disk.h"
#include "lib/threads/faults.h"
#include "lib/threads/machine.h"
#include "lib/threads/work.h"

enum {
    NODE_APPEND_BYTES = 1 << 20,    /* payload of one append on the wire */
    NODE_TIMEOUT_DEFAULT_MS = 5000, /* of a request that names none */
    NODE_TIMEOUT_MAX_MS = 60000,
    NODE_STOP_MS = 3000,          /* for pending requests at a stop */
    NODE_DISK_RESERVE = 64 << 20, /* bytes; see room.c */
    NODE_BALLAST = 16 << 20,      /* … of which a full disk may have so many for what must be */
    NODE_TRANSPORT_TIMEOUT_MS = 2000,
    NODE_TRAILING_BYTES = 256 << 20, /* of the log, after what is checkpointed */
    NODE_PENDING_BYTES = 128 << 20,
    NODE_PENDING_WRITES = 16384,
    NODE_PENDING_READS = 65536,
    NODE_RECALLED_BYTES = 16 << 20, /* copied from the read cache in one turn */
    NODE_SCAN_LIMIT = 1000,
    NODE_SCAN_BYTES = 1 << 20,
    NODE_ADMIN_BODY = 4 << 20, /* of what operators ask, at most */
};

/* What is counted and timed, for /metrics. */
enum node_op { NODE_GET, NODE_PUT, NODE_DELETE, NODE_SCAN, NODE_BATCH, NODE_OPS };

struct node_meters {
    struct hist total[NODE_OPS];  /* request to reply, where it was done */
    struct hist client[NODE_OPS]; /* … at the node that the client asked */
    uint64_t errors[NODE_OPS];
    struct hist persist;        /* a write's batch on the disk */
    struct hist apply;          /* a batch in the state machine */
    struct hist stages[STAGES]; /* of writes that were applied */
    uint64_t forwarded, forward_failed, redirected, peer_refused, stale_refused, timeouts;
    uint64_t bytes_in, bytes_out;
};

struct snapshots;                         /* snapshots.c */
struct forming;                           /* forming.c */
struct waiter;                            /* http_members.c */
TAILQ_HEAD(health_watches, health_watch); /* grpc.c */

/* joining.c */
struct joining {
    uint32_t next; /* of --join: whom to ask */
    bool asked;    /* an answer is waited for */
    bool added;    /* a committed configuration has this node; its leader will speak */
    bool told;     /* the log says that an addition came to nothing */
    uint64_t alone_us;
    char why[256]; /* the last answer */
};

/* refusals.c */
struct refusal {
    raft_id by;
    bool lasts;
    raft_index needed; /* it is over when the member has this entry */
    uint64_t said_us;  /* in the log */
    uint64_t last_us;
    char what[400];
};

/* presence.c */
struct presence {
    struct health_view health;
    struct peer_troubles said; /* in the log */
    uint64_t alone_us;         /* since then no leader is known */
    uint64_t why_us;
    char why[512]; /* there is none, as the log says */
};

enum node_phase { NODE_STARTING, NODE_FORMING, NODE_MEMBER, NODE_STOPPING };

TAILQ_HEAD(client_requests, client_request);

struct ballast {
    struct worker *worker;
    struct work work;
    int code;        /* of making it */
    bool busy;       /* the work is with the worker */
    bool drop_waits; /* for that */
    bool held;
};

struct node {
    struct node_options options;
    struct faults *faults; /* NULL: not enabled */
    struct loop *loop;
    struct http_server *server;
    struct grpc_server *grpc; /* NULL: not asked for */
    struct health_watches health_watches;
    struct peer_transport *transport;
    struct http_client *client; /* transport's: forwarding, snapshots, hello */
    struct data_dir *dir;
    struct log_store *log_store;
    struct done_queue *done;
    struct disk *disk;
    struct machine *machine;
    struct replica *replica; /* NULL until there is a cluster */
    struct read_cache *cache;
    struct work_list recalled;    /* reads of this turn that the cache has answered */
    size_t recalled_bytes;        /* of their answers */
    struct client_requests reads; /* with the state machine … */
    uint64_t reads_since_us;      /* … which has answered none since */
    struct loop_timer *read_look;
    bool reads_looked; /* read_look is set */
    struct snapshots *snapshots;
    struct forming *forming;
    struct joining joining;
    struct refusal refusals[RAFT_MEMBERS_MAX]; /* of this leader's appends, by members */
    struct refusal refused_here;               /* what peers sent */
    struct {
        raft_id id;
        uint64_t said_us;
    } strangers[RAFT_MEMBERS_MAX]; /* members of other clusters, in the log */
    uint64_t stranger_us;          /* when one was last met */
    struct presence presence;
    raft_id older[RAFT_MEMBERS_MAX]; /* who has, as this leader's log says, an older copy … */
    uint32_t older_count;
    raft_index older_here;      /* … of its directory; this node: it had acknowledged so much */
    struct discovery discovery; /* addresses.c */
    struct loop_timer *tick, *second, *stop_timer, *service_timer;

    enum node_phase phase;
    raft_id id;
    bool has_cluster;
    struct digest cluster_id;
    uint64_t kv_generation;
    struct kv_restored restored; /* what this cluster began with */
    uint64_t started_us, stop_deadline_us;
    uint64_t part_us; /* when a part of a peer's message came last, and more was to come */
    uint64_t disk_free, least_free; /* of the data directory; that or a linked raft.db's */
    uint64_t room_looked;           /* replica_written at the last look at it */
    raft_index flush_asked;         /* for the log's sake */
    struct ballast ballast;
    bool room_told, room_small;
    bool room_gone; /* a write found none, and it is not certain yet that there is some again */
    bool failed;    /* stop with fatal */
    struct err fatal;

    /* constant headers of every reply; remade when something of them changes */
    char header_leader[LIMIT_NAME_BYTES + 1], header_term[24], header_cluster[HEX128_BYTES];

    struct waiter *waiters; /* http_members.c: requests that wait for a change or a transfer */
    struct held_change *held_changes; /* change_guard.c */
    bool expired_asked;

    /* What the log said last. */
    raft_index configuration_said;
    bool searching_said, fenced_said, removed_said;
    struct machine_expired expired;
    struct node_meters meters;
    struct stages stages;
    uint64_t peer_requests_pending;
    struct forwards *forwards; /* forward.c */
    struct survey *survey;     /* survey.c; NULL until somebody looks */
    struct relay *relay;       /* http_relay.c; NULL until it is used */
};

/* ---- node.c ---- */
void node_fatal(void *node,
                const struct err *err); /* logs, ends the process with the error's exit status */
void node_give_up(struct node *n, const struct err *err); /* an orderly end that node_run returns */
/* A first membership was persisted (entry 1 in the log, or an empty log that a leader will fill):
 * the replica starts. */
void node_become_member(struct node *n, struct digest cluster_id, const struct membership *first);
const struct member_address *node_leader(const struct node *n); /* NULL: not known */
const char *node_member_name(const struct node *n, raft_id id); /* "" if not known */
void node_wake(struct node *n); /* something may have changed the replica's wake time */

/* ---- node_io.c ---- */
struct replica_io node_io(struct node *n);
void node_io_membership(void *node, const struct membership *latest); /* replica_io.membership */
void node_io_state_changed(void *node);                               /* replica_io.state_changed */
/* struct peer_transport_events */
void node_peer_replied(void *node, const struct peer_asked *asked,
                       const struct peer_message *reply);
void node_peer_failed(void *node, const struct peer_asked *asked, int code,
                      const struct peer_refusal *refusal);

/* ---- routes.c ---- */
bool request_writes(const struct http_request *r);
bool routes_member(void *node, const struct http_request *head);
bool routes_probe(void *node, const struct http_request *head);
size_t routes_body_max(void *node, const struct http_request *head, struct http_reply *refuse);
void routes_part(void *node, const struct http_request *head);
/* ERR_WRONG_CLUSTER if a client names a cluster (NULL: it does not) that is not ours. */
int routes_check_cluster(const struct node *n, const char *cluster, struct err *err);
void routes_handle(void *node, struct http_request *r);
void routes_refusal(void *node, struct http_request *r, int status, const char *why, uint64_t limit,
                    uint64_t actual);

/* A reply with the headers that each bears. `body` is taken. `index`: the applied index it was
 * served at. */
struct reply {
    int status;
    const char *content_type; /* NULL: application/json */
    struct buf *body;         /* taken; NULL: none */
    struct http_facts facts;  /* index 0: as far as this node has applied */
    bool etag;                /* facts.version is that */
    struct http_header extra[6];
    size_t extra_count;
    bool close;
    bool by_accept; /* other headers of the request would have brought another body */
};
void reply_send(struct node *n, struct http_request *r, struct reply *reply);
void reply_error(struct node *n, struct http_request *r, const struct api_error *e);
/* code, outcome not given (a read or a request that is no write), message */
void reply_failure(struct node *n, struct http_request *r, int code, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));
void reply_err(struct node *n, struct http_request *r, const struct err *err, enum outcome outcome);
void reply_answer(struct node *n, struct http_request *r, const struct replica_answer *a);

/* Common query parameters. */
int parse_flag(const struct query_parameter *p, bool *out, struct err *err);
int parse_number(const struct query_parameter *p, uint64_t max, uint64_t *out, struct err *err);
int parse_timeout(const struct query_parameter *p, uint64_t *ms, struct err *err);
/* ERR_BAD_REQUEST unless the query is empty but for what the table names. */
int parse_query(const struct http_request *r, struct query_parameter *table, size_t count,
                struct err *err);
/* Of a GET that knows no parameter: false if one is there (answered). */
bool no_query(struct node *n, struct http_request *r);

/* ---- http_kv.c ---- */
void http_kv_key(struct node *n, struct http_request *r, struct slice raw_key);
void http_kv_scan(struct node *n, struct http_request *r);
void http_batch(struct node *n, struct http_request *r);
void http_kv_answer(void *node, struct replica_request *r,
                    const struct replica_answer *a);      /* replica_io.answer */
void http_kv_read(void *node, struct replica_request *r); /* replica_io.read */
void http_kv_turn(struct node *n); /* once a turn: gives out what the cache has answered */

/* ---- read_watch.c ---- */
void read_watch_start(struct node *n);
void read_watch_stop(struct node *n);  /* who still waits is told so */
bool reads_hang(const struct node *n); /* the state machine answers none for long */

/* ---- forward.c ---- */
/* Sends the request to the leader as it is (body and conditional headers) and passes the answer on.
 * `fallback` answers a read instead when the leader cannot be asked; NULL for a write, whose client
 * is told what became of it: `target` gets what is left of its time, as `timeout`. `repeatable`: it
 * does no more when it is done twice. */
void forward_request(struct node *n, struct http_request *r, const char *target,
                     uint32_t timeout_ms, bool repeatable,
                     void (*fallback)(struct node *, struct http_request *));
void forward_turn(struct node *n, uint64_t now_us); /* once a turn: there may be another leader */
void forward_start(struct node *n);
void forward_stop(struct node *n); /* after the end of n->client */
bool forward_redirect(struct node *n, struct http_request *r, const struct member_address *leader);
bool request_forwarded(const struct http_request *r);

/* ---- http_status.c ---- */
void http_status(struct node *n, struct http_request *r);
void http_node(struct node *n, struct http_request *r);
void http_members(struct node *n, struct http_request *r);
void http_livez(struct node *n, struct http_request *r);
void http_readyz(struct node *n, struct http_request *r);
void http_health(struct node *n, struct http_request *r);
const char *member_role(const struct raft_configuration *c, const struct raft_member *m);
void reply_members(struct node *n, struct http_request *r); /* as this node knows them */
bool node_ready(struct node *n, struct buf *why); /* the checks of /readyz, a line each if `why` */

/* ---- http_debug.c ---- */
typedef void debug_view(struct node *n, struct buf *out); /* appends a JSON object */
debug_view debug_raft, debug_trace;
void http_debug_raft(struct node *n, struct http_request *r);
void http_debug_log(struct node *n, struct http_request *r);
void http_debug_trace(struct node *n, struct http_request *r);

/* ---- http_relay.c ---- */
void http_relay_node(struct node *n, struct http_request *r, struct slice member);
void http_relay_backup(struct node *n, struct http_request *r, struct slice member);
void relay_stop(struct node *n);

/* ---- survey.c ---- */
void http_survey_raft(struct node *n, struct http_request *r);
void http_survey_trace(struct node *n, struct http_request *r);
void http_survey_relay(struct node *n, struct http_request *r, struct slice member);
void survey_stop(struct node *n);

/* ---- http_page.c ---- */
void http_page(struct node *n, struct http_request *r);

/* ---- grpc.c ---- */
int grpc_start(struct node *n, struct err *err);
void grpc_look(struct node *n); /* who watches this node's health is told */
void grpc_quiesce(struct node *n);

/* ---- http_members.c ---- */
/* {id} is a name or a member id. 0: not found, and answered. `leaving`: one that is being removed
 * counts. */
raft_id http_member_find(struct node *n, struct http_request *r, struct slice raw, bool leaving);
void http_members_add(struct node *n, struct http_request *r);
void http_member_remove(struct node *n, struct http_request *r, struct slice id);
void http_member_promote(struct node *n, struct http_request *r, struct slice id);
void http_member_replace(struct node *n, struct http_request *r, struct slice id);
void http_leader_get(struct node *n, struct http_request *r);
void http_leader_post(struct node *n, struct http_request *r);
/* Waiting transfers and changes are answered when leadership or configuration moves, or their time
 * is over. */
void http_members_look(struct node *n, uint64_t now_us);
void http_members_stop(struct node *n); /* who still waits is told so */

/* ---- http_peers.c ---- */
void http_peer_message(struct node *n, struct http_request *r);
void http_peer_hello(struct node *n, struct http_request *r);
void http_peer_reply(void *node, uint64_t context,
                     const struct raft_message *reply); /* replica_io.reply */
void node_hello(struct node *n, struct hello *h);
void reply_hello(struct node *n, struct http_request *r, const struct http_header *extra);

/* ---- refusals.c ---- */
/* A member did not take an append or a heartbeat of ours: `code` and `refusal` as in
 * peer_transport_events. */
void refusals_heard(struct node *n, raft_id by, int code, const struct peer_refusal *refusal);
void refusals_answered(struct node *n, const struct raft_message *reply); /* the core has seen it */
bool refusals_last(const struct node *n, raft_id by); /* this member has not all, or gets nothing */
void refusals_own(struct node *n, const char *why);   /* too large, or malformed */
/* A member of another cluster asks here, or lives where one of ours did. */
void refusals_stranger(struct node *n, raft_id id, const char *what);
void refusals_turn(struct node *n); /* is our directory an older copy? */
/* Appends what lasts, as JSON strings with commas between; whether members take no writes, or have
 * lost some. */
bool refusals_describe(struct node *n, struct buf *out);
void refusals_forget(struct node *n); /* this node is no longer the leader */

/* ---- presence.c ---- */
void presence_start(struct node *n);                 /* as soon as there is a replica */
void presence_look(struct node *n, uint64_t now_us); /* once a second, and before it is asked */
void presence_turn(struct node *n, uint64_t now_us); /* once a turn */
/* A heartbeat of our leader came, with this header or NULL. */
void presence_told(struct node *n, const char *troubles);
/* As far as a leader knows. */
bool presence_answers(const struct node *n, raft_id id);
bool presence_takes(const struct node *n, raft_id id);  /* entries, or a snapshot */
bool presence_counts(const struct node *n, raft_id id); /* for a write, soon */
/* The verdict of lib/policy/health.h. `refusals`: what refusals_describe has returned; only the
 * difference between ok and degraded depends on it. */
struct health_verdict presence_judge(const struct node *n, bool refusals);
/* A line for each member that is in trouble. */
void presence_describe(const struct node *n, void (*line)(void *argument, const char *text),
                       void *argument);
/* Why there is no leader, if too few voters answer: "1 of 3 voters answers, 2 are needed: …" */
bool presence_majority_missing(const struct node *n, char *out, size_t bytes);

/* ---- forming.c ---- */
int forming_start(struct node *n, struct err *err); /* no cluster on disk: begins to look for one */
void forming_stop(struct node *n);
void forming_describe(struct node *n, struct buf *out); /* who is missing, for /readyz */
void forming_hello(const struct node *n, struct hello *h);
/* A leader addresses this node by its member id: it adopts that cluster, if it waits for one. true:
 * it will. */
bool forming_adopt(struct node *n, struct digest cluster_id);
bool forming_waits(const struct node *n); /* belongs to no cluster, and is entering none */
/* If the cluster of `h`, met at `url`, has a member of our name or address, this node has lost that
 * one's directory. It waits for people to say that it takes the place: whoever starts it again and
 * again with the same command shall not have to change that. */
bool forming_stand_by(struct node *n, const char *url, const struct hello *h);

/* ---- joining.c ---- */
void joining_ask(struct node *n); /* the next node of --join; nothing if an answer is due */
/* Once a second: who was left out asks again. */
void joining_look(struct node *n, uint64_t now_us);

/* ---- addresses.c ---- */
void addresses_start(struct node *n); /* as soon as there is a replica */
/* The addresses that a hello lists; returns their number. */
uint32_t addresses_list(const struct node *n, struct member_address out[RAFT_MEMBERS_MAX]);
/* This node hears its leader, but does not reach it: what it forwards is lost. */
bool addresses_leader_missed(const struct node *n);
/* Where a member lives today, as far as is known here; NULL if it is none. */
const struct member_address *node_address(const struct node *n, raft_id id);
void addresses_membership(struct node *n, const struct membership *m); /* one is in force */
void addresses_look(struct node *n, uint64_t now_us);                  /* once a second */
void addresses_turn(struct node *n, uint64_t now_us);                  /* once a turn */
void addresses_state(struct node *n); /* there may be another leader */
/* A hello with which a member says where it lives: true if it is answered, now or later. */
bool addresses_told(struct node *n, struct http_request *r);
/* Who answered at `url` is a member that has moved there; that is noted. */
bool addresses_moved(struct node *n, const struct hello *h, const char *url);

/* ---- snapshots.c ---- */
int snapshots_start(struct node *n, struct err *err);
/* First nothing is begun any more and no request is held, then the helper's thread ends: its files
 * may hang. */
void snapshots_leave(struct node *n);
void snapshots_stop(struct node *n);
void snapshots_send(void *node, raft_id peer, raft_index index); /* replica_io */
/* Once a second: copies that nobody needs, followers that wait for one, and a snapshot that the log
 * has overtaken. */
void snapshots_look(struct node *n, uint64_t now_us);
/* On a leader, a line for each member that gets no snapshot for lack of disk space. `spare`: the
 * cluster commits without these members. */
void snapshots_describe(const struct node *n, bool spare,
                        void (*line)(void *argument, const char *text), void *argument);

/* ---- snapshots_source.c ---- */
void snapshots_flushed(struct node *n); /* a flush has just ended */
uint64_t snapshots_bytes(const struct node *n);

/* ---- snapshots_receive.c ---- */
void snapshots_install(void *node, uint64_t generation,
                       const struct snapshot_cut *cut); /* replica_io */
void http_peer_snapshot(struct node *n, struct http_request *r);
/* This node has refused the last snapshot that it was offered for lack of space, and needs it. */
bool snapshots_space_lacking(const struct node *n);

/* ---- http_backup.c ---- */
void http_backup(struct node *n, struct http_request *r);
void http_backup_end(struct node *n, struct http_request *r);
void backup_flushed(struct node *n, raft_index index); /* a flush has ended there */

/* ---- http_faults.c ---- */
/* false: answered, since faults are not enabled; since one keeps this request from the node. */
bool faults_enabled(struct node *n, struct http_request *r);
bool faults_admit(struct node *n, struct http_request *r);
void http_faults_get(struct node *n, struct http_request *r);
void http_faults_post(struct node *n, struct http_request *r);
void http_faults_clear(struct node *n, struct http_request *r);
void http_fault_clear(struct node *n, struct http_request *r, struct slice id);
const char *node_peer_at(void *node, const char *url); /* fault_peer_at */

/* ---- room.c ---- */
void room_start(struct node *n);                 /* before the stores are opened */
void room_memtables(struct node *n);             /* before the log is replayed */
void room_look(struct node *n, uint64_t now_us); /* once a second … */
void room_turn(struct node *n, uint64_t now_us); /* … while much is written … */
void room_tick(struct node *n,
               uint64_t now_us); /* … and before a full disk passes for a hung one */

/* ---- ballast.c ---- */
int ballast_start(struct node *n, struct err *err);
/* At each look. `spare`: free beyond the reserve; `full`: a write of raft.db or kv.db finds no room. */
void ballast_keep(struct node *n, uint64_t spare, bool log_full, bool full);
uint64_t ballast_to_come(const struct ballast *b); /* bytes that it is about to take */

/* ---- metrics.c ---- */
void http_metrics(struct node *n, struct http_request *r);
/* Buckets, sum and count of one series; `labels` without braces, or "". */
void metrics_histogram(struct buf *out, const char *name, const char *labels, const struct hist *h);

#endif
