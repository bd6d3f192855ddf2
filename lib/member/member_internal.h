/*
 * The private state of a member, shared by the files of lib/member.
 *
 *   member.c         life cycle and periodic work
 *   states.c         the states, their transitions and their invariants
 *   startup.c        opening the stores and starting the replica
 *   member_io.c      the replica's I/O, and the replies of peers
 *   peers.c          /raft/message and /raft/hello
 *   forming.c        bootstrapping a cluster, and waiting to be added
 *   calls.c          the calls of members that keep an empty node from bootstrapping one
 *   joining.c        asking to be added to a running cluster, and knowing when that has been applied
 *   restored.c       the first start of a restored directory
 *   former_timeout.c the election timeout of the former run
 *   addresses.c      the current addresses of members
 *   copies.c         keeping this node out if it runs on a copy of a member's data directory
 *   listed_nodes.c   reporting the nodes of the options that belong to another cluster
 *   etcd_urls.c      the URLs of the members' etcd ports
 *   zones.c          the members' zones, and setting the preferred one
 *   tls_names.c      the names that members' certificates must have
 *   availability.c   reporting members that are down or impaired
 *   timings*.c       the timings of all members: link probes, and the reports on what is slow
 *   peer_errors.c    rejected appends, rolled-back disks and foreign clusters
 *   status.c         the status of the cluster and of this node
 *   health.c         admission, readiness and health
 *   changes.c        membership changes and leadership transfers
 *   change_guard.c   refusing changes that would leave no majority
 *   upgrade.c        the switch to a later data format, and the gate before it
 *   tls_required.c   the TLS that authentication requires of members
 *   snapshots*.c     taking, sending, receiving and installing snapshots
 *   backup.c         holding the state for a backup
 *   log_reads.c      pages of the committed log, for archivers
 *   archives.c       what archivers have reported, and the log that is held for them
 *   space.c          disk space accounting
 *   ballast.c        the ballast file, which reserves disk space for emergencies
 *   fault_control.c  injected faults
 *   heal/            finding damage, and repairing it
 *   etcd/            what only raftkv-etcd does
 *
 * A "hello" is a GET /raft/hello, which a node answers with its name, member id, cluster id and
 * list of members. Functions named *_iterate are called once in each loop iteration, and those
 * named *_poll once a second.
 *
 * Everything runs on the event loop's thread, except for the work on the ballast file and the
 * parts of the snapshot and backup files that are marked as running on the helper thread.
 */
#ifndef RAFTKV_MEMBER_MEMBER_INTERNAL_H
#define RAFTKV_MEMBER_MEMBER_INTERNAL_H

#include "lib/json/api.h"
#include "lib/json/peer.h"
#include "lib/member/calls.h"
#include "lib/member/heal/heal.h"
#include "lib/member/member.h"
#include "lib/member/states.h"
#include "lib/net/http/http_client.h"
#include "lib/net/http/http_route.h"
#include "lib/net/link.h"
#include "lib/net/loop.h"
#include "lib/net/peer_transport.h"
#include "lib/policy/discovery.h"
#include "lib/policy/health.h"
#include "lib/threads/disk.h"
#include "lib/threads/faults.h"
#include "lib/threads/machine.h"
#include "lib/threads/work.h"

enum {
    MEMBER_BALLAST = 16 << 20,         /* size of the ballast file */
    MEMBER_TRAILING_BYTES = 256 << 20, /* limit on the log kept before the last checkpoint */
};

/* The state of joining.c. */
struct joining {
    uint32_t next;       /* requests so far; selects the next URL of --join */
    uint32_t unanswered; /* the last so many have not reached a member of a cluster */
    bool asked;          /* a request is in flight */
    bool added;          /* the addition is committed, so the leader will contact this node */
    bool told;           /* the "not added" warning was logged */
    uint64_t alone_us;
    raft_index listed; /* from this entry on it is a member; UINT64_MAX if it knows of none */
    char why[1024];    /* the result of the last request, as text */
};

struct member {
    struct member_options options;
    struct faults *faults; /* NULL unless faults are enabled */
    struct loop *loop;
    struct member_clients clients;
    struct api_site site;
    struct peer_transport *transport;
    struct http_client *client; /* owned by `transport`; for forwarding, snapshots and hellos */
    struct data_dir *dir;
    struct log_store *log_store;
    struct log_store_state stored; /* valid between member_open() and member_start() */
    struct done_queue *done;
    struct disk *disk;
    struct machine *machine;
    struct replica *replica; /* NULL unless member_has_replica() */
    struct auth *auth;       /* as of the last entry that the state machine has reported */
    struct snapshots *snapshots;
    struct forming *forming;
    struct peer_urls *peer_urls; /* NULL in raftkv-node, and until the member starts */
    struct dropin *dropin;       /* NULL in raftkv-node */
    struct healing *healing;
    struct archives *archives;
    struct timings *timings;
    struct space *space;
    struct ballast *ballast;
    struct page_read *page_reads; /* see log_reads.c */
    struct joining joining;
    struct calls calls;
    struct peer_errors *peer_errors;
    struct availability *availability;
    struct discovery discovery; /* where the members can be reached now; see addresses.c */
    struct copies *copies;
    struct listed_nodes *listed_nodes;
    struct etcd_urls *etcd_urls;
    struct former_timeout *former_timeout; /* NULL in a run that only repairs */
    struct tls_names *names;
    struct loop_timer *tick, *second;

    enum member_state state; /* only member_enter() changes it */
    bool stopping;           /* see member_shutdown */
    raft_id id;
    struct digest cluster_id;
    uint64_t kv_generation;
    struct kv_restored restored; /* the restore that created this cluster, if any */
    uint64_t started_us;
    raft_index commit_noted;     /* as last given to the disk thread */
    kv_version large_compaction; /* see state_large_compaction */
    bool failed;                 /* the node stops with the error in `fatal` */
    struct err fatal;

    struct waiter *waiters;           /* see changes.c */
    struct held_change *held_changes; /* see change_guard.c */
    struct upgrade *upgrade;          /* the one in progress; see upgrade.c */
    struct preference *preference;    /* the change in progress; see zones.c */
    struct format_gate *gate;
    bool expired_asked;

    /* What has been logged already, so that it is not repeated. */
    struct io_said *said; /* by member_io.c */
    uint64_t zone_transfers_said, slow_hand_overs_said;
    struct machine_expired expired;
    struct member_stats stats;
};

/* ---- member.c ---- */
/* Stops the event loop, after which member_failure() returns the error. */
void member_give_up(struct member *me, const struct err *err);
void member_name_cluster(struct member *me, struct digest id); /* see member_knows_cluster */
void member_log_fatal(void *member, const struct err *err);    /* member_fatal, for the log */
/* Returns whether this node has TLS, and neither accepts nor makes connections without it. */
bool member_tls_only(const struct member *me);
void member_wake(struct member *me); /* sets the timer to the replica's next wake time */

/* ---- startup.c ---- */
int member_resume(struct member *me,
                  struct err *err); /* the rest of member_start(); see copies.h */
/* Starts the replica of a new member. `first` is the membership that entry 1 holds, or NULL if the
 * log is empty and a leader will fill it. */
void member_enter_cluster(struct member *me, struct digest cluster_id,
                          const struct membership *first);

/* ---- member_io.c ---- */
struct io_said *member_io_said_new(void);
struct replica_io member_io(struct member *me);
void member_io_membership(void *member,
                          const struct membership *latest); /* replica_io.membership */
void member_io_state_changed(void *member);                 /* replica_io.state_changed */
/* The callbacks of struct peer_transport_events. */
void member_peer_replied(void *member, const struct peer_request_info *asked,
                         const struct peer_message *reply);
void member_peer_failed(void *member, const struct peer_request_info *asked, int code,
                        const struct peer_refusal *refusal);
void member_peer_delivering(void *member, raft_id peer, uint64_t age_us);

/* ---- changes.c ---- */
/* Answers the changes and transfers that have completed, failed or timed out. */
void changes_iterate(struct member *me, uint64_t now_us);
void changes_stop(struct member *me); /* answers the requests that are still waiting */

/* ---- tls_required.c ---- */
void tls_required_hello_header(const struct member *me, struct reply *reply);
/* While authentication is enabled, this refuses a node whose answer to a hello shows too little TLS. */
int tls_required_judge_newcomer(const struct member *me, const struct http_result *hello,
                                const char *url, struct err *err);

/* ---- upgrade.c ---- */
struct format_gate *upgrade_gate_new(void);
/* Returns whether a change of members is in progress, or has replaced the configuration `since`. */
bool upgrade_members_changed(const struct member *me, raft_index since);
void upgrade_hello_headers(const struct member *me, struct reply *reply);
/* Lowers the format of a new cluster to that of the node which has answered, even if that is silent later. */
void upgrade_note_founder(struct member *me, const struct http_result *hello);
/* Returns the latest format that the node which has answered can read. */
uint64_t upgrade_known_format(const struct http_result *hello);
/* Refuses a node whose answer to a hello shows that it could not read this cluster's log. */
int upgrade_judge_newcomer(const struct member *me, const struct http_result *hello,
                           const char *url, struct err *err);
bool upgrade_awaited(const struct member *me);            /* the member is gated */
const char *upgrade_describe(const struct member *me);    /* why the member is gated */
void upgrade_iterate(struct member *me, uint64_t now_us); /* before replica_iterate() */
/* Takes the replica's answer, and returns true, if the request is the upgrade's. */
bool upgrade_answered(struct member *me, struct replica_request *r, const struct replica_answer *a);

/* ---- peers.c ---- */
#define REPLACEMENTS_HEADER "RaftKV-Replaced" /* in hellos and their answers; see heal/replaced.c */
#define UNATTENDED_HEADER                                                                          \
    "RaftKV-Unattended" /* in such an answer: the node asks to join because of --heal all */
void peers_reply(void *member, uint64_t context,
                 const struct raft_message *reply); /* replica_io.reply */
/* Sends a hello to the node at `url`. `claim` is NULL, or the headers that announce this member's address; one without a
 * value ends them. */
void peers_send_hello(struct member *me, const char *url, const struct http_header *claim,
                      uint32_t timeout_ms, http_done *done, void *argument);
void member_hello(struct member *me, struct hello *h);
void reply_hello(struct member *me, struct http_request *r, const struct http_header *extra);

/* ---- peer_errors.c ---- */
struct peer_errors *peer_errors_new(void);
void peer_errors_conflict(struct member *me, raft_id member); /* it has a commit conflict */
/* What a leader reports of such a member. */
#define PEER_ERRORS_CONFLICT                                                                       \
    "it has committed entries that its leader lacks, so the cluster has lost acknowledged "        \
    "writes; keep a copy of that member's data directory before you replace it"
/* Records that a member has not accepted an append or a heartbeat from this node. `code` and
 * `refusal` are as in struct peer_transport_events. */
void peer_errors_heard(struct member *me, raft_id by, int code, const struct peer_refusal *refusal);
/* Records whether a hello to a member has failed because of TLS, on either side. */
void peer_errors_tls(struct member *me, raft_id to, const char *url,
                     const struct http_result *result);
/* Called after the core has processed the reply. */
void peer_errors_answered(struct member *me, const struct raft_message *reply);
/* Returns whether the member keeps refusing appends, or has lost acknowledged
 * entries. */
bool peer_errors_last(const struct member *me, raft_id by);
/* Records that this node has refused a peer's message as too large, malformed or foreign. */
void peer_errors_own(struct member *me, int cause, const char *why);
/* Logs that a member of another cluster has contacted this node, or has answered at the address
 * of one of this cluster's members. */
void peer_errors_stranger(struct member *me, raft_id id, const char *what);
void peer_errors_iterate(struct member *me); /* logs whether this node's disk was rolled back */
/* Adds each persistent refusal. Returns true if a member accepts no writes or has
 * lost acknowledged entries, or if another cluster has recently contacted this node. */
bool peer_errors_describe(const struct member *me, struct problems *problems);
void peer_errors_forget(struct member *me); /* called when this node is not the leader */

/* ---- availability.c ---- */
struct availability *availability_new(void);
const struct health_view *availability_view(const struct member *me);
void availability_note_reply(struct member *me); /* another member has replied to Raft */
void availability_start(struct member *me);      /* called as soon as there is a replica */
void availability_poll(struct member *me,
                       uint64_t now_us); /* also called before each health report */
void availability_iterate(struct member *me, uint64_t now_us);
#define MEMBER_REPAIRING "this node is repairing its files"
/* Reports whether a member's latest answer was a refusal because of a repair. */
void availability_note_repair(struct member *me, raft_id id, bool repairing);
/* Reports a heartbeat from the leader. `troubles` is its PEER_TROUBLES_HEADER, or NULL. */
void availability_told(struct member *me, const char *troubles);
/* These return what the leader knows of a member: whether it answers, whether it also has disk
 * space for entries or a snapshot, and whether it can confirm a write soon. */
bool availability_answers(const struct member *me, raft_id id);
bool availability_takes(const struct member *me, raft_id id);
bool availability_counts(const struct member *me, raft_id id);
/* Returns the verdict of lib/policy/health.h. `refusals` is the result of peer_errors_describe();
 * it only affects the choice between "ok" and "degraded". */
struct health_verdict availability_judge(const struct member *me, bool refusals);
/* Adds a problem for each member that is down or impaired. It is a warning if `warns` is set. */
void availability_describe(const struct member *me, bool warns, struct problems *problems);
/* If there is no leader because too few voters answer, returns true and writes the explanation
 * to `out`: "1 of 3 voters answers, 2 are needed: …". */
bool availability_majority_missing(const struct member *me, char *out, size_t bytes);

/* ---- forming.c ---- */
/* Begins to bootstrap or join a cluster. Called if the data directory belongs
 * to none. */
int forming_start(struct member *me, struct err *err);
void forming_stop(struct member *me);
/* Makes a configuration entry that no leader has proposed. The caller has its only reference. */
struct entry *forming_entry(const struct membership *m, raft_index index, raft_term term);
/* Posts `c`, which has its callback, to the disk thread. `first` is NULL if entry 1 will come from a leader. */
void forming_write(struct member *me, struct disk_cluster *c, struct digest cluster_id,
                   const struct membership *first);
/* Appends what this node is waiting for, as /readyz reports it, and returns the cause. */
int forming_describe(struct member *me, struct buf *out);
void forming_hello(const struct member *me, struct hello *h);
/* Called when a leader addresses this node by its member id. A node that is waiting for a
 * cluster enters the leader's. Returns true if the node is entering a cluster. */
bool forming_adopt(struct member *me, struct digest cluster_id);
/* Returns whether this node is about to found that cluster, which another founder may have done already. */
bool forming_expects(const struct member *me, struct digest cluster_id);
void forming_displaced(struct member *me);   /* the cluster lets only an operator add this node */
bool forming_waits(const struct member *me); /* the node has no cluster and is not entering one */
/* Makes this node a waiting node, and returns true, if the cluster that answered with `h` at `url`
 * already has a member with this node's name or address. That member's data directory was
 * probably lost. The node waits for `member replace` instead of exiting, so that a supervisor
 * can keep starting it with the same command. With --heal all it asks for that itself. */
bool forming_stand_by(struct member *me, const char *url, const struct hello *h);

/* ---- etcd/ ---- */
#define DROPIN_LOG_NAME                                                                            \
    "raftkv-etcd" /* raft.db has no name of a node, since etcd allows that to change */
/* The life cycle, in the order of the calls. The last three accept NULL. */
struct dropin *dropin_new(struct member *me);
int dropin_prepare(struct member *me, struct err *err);  /* before the data directory is opened */
int dropin_open_log(struct member *me, struct err *err); /* in place of log_store_open */
int dropin_start(struct member *me, struct err *err);    /* in place of forming_start */
void dropin_leave(struct dropin *d);
void dropin_close(struct dropin *d);
void dropin_free(struct dropin *d);
void dropin_members_changed(struct member *me);       /* also called when the leader has */
const char *dropin_describe(const struct member *me); /* why `dropin_closed` holds */
bool dropin_has_opened(const struct member *me);      /* its own files have served clients */
int dropin_force(struct member *me, struct err *err); /* before the disk thread has the log */
/* A sender of the cluster that this one has left by --force-new-cluster is not heard. */
enum dropin_sender { SENDER_HEARD, SENDER_REFUSED, SENDER_FORCED_OUT };
enum dropin_sender dropin_judge_sender(const struct member *me, const struct raft_message *m);
#define DROPIN_FORCED_OUT                                                                          \
    (UINT64_C(1) << 52) /* the configuration's index in the refusal of that sender */
void dropin_told_forced_out(struct member *me, raft_id by);
void dropin_hello_header(const struct member *me, struct reply *reply);
bool dropin_withholds_log(const struct member *me, raft_id id); /* from an unclaimed learner */
bool dropin_in_sync(const struct member *me,
                    raft_id id); /* a leader may make that member a voter */
/* Takes the replica's answer, and returns true, if the request is one of its own. */
bool dropin_answered(struct member *me, struct replica_request *r, const struct replica_answer *a);

/* ---- joining.c ---- */
/* Asks the next node of --join to add this one, unless a request is in flight or has succeeded. */
void joining_ask(struct member *me);
/* These two find the entry that has made this node a member. */
void joining_start(struct member *me, const struct replica_start *start);
void joining_note_membership(struct member *me, const struct membership *m);
/* Notices that this node's addition was never committed, logs that, and may ask again. */
void joining_poll(struct member *me, uint64_t now_us);

/* ---- addresses.c ---- */
#define INCARNATION_HEADER "RaftKV-Incarnation" /* in claims, and in the answers to all hellos */
/* Sends a hello with this node's claim. With `guesses`, an empty node does not take it for a call. */
void addresses_send_claim(struct member *me, const char *url, bool guesses, uint32_t timeout_ms,
                          http_done *done, void *argument);
/* Returns false unless a node of this cluster has answered a hello. `heard` borrows from `h`. */
bool addresses_read_answer(const struct member *me, const struct http_result *result,
                           struct hello *h, struct discovery_hello *heard);
/* The message of the refusal that follows when addresses_admit returns false. */
#define ADDRESSES_DOUBT                                                                            \
    "this node has not verified that the sender is that member, and no copy of it"
/* Returns false if the sender of a Raft message or a snapshot may be a copy of the member
 * `from`. */
bool addresses_admit(struct member *me, struct http_request *r, raft_id from);
void addresses_start(struct member *me); /* called as soon as there is a replica */
/* Copies the addresses that this node lists in its answer to a hello, and returns their number. */
uint32_t addresses_list(const struct member *me, struct member_address out[RAFT_MEMBERS_MAX]);
/* Returns true if this node hears from its leader but cannot reach it, so forwarded requests are
 * lost. */
bool addresses_leader_missed(const struct member *me);
/* Called when a new membership takes effect. */
void addresses_membership(struct member *me, const struct membership *m);
void addresses_poll(struct member *me, uint64_t now_us);
void addresses_iterate(struct member *me, uint64_t now_us);
void addresses_greet_members(struct member *me); /* sends each member a hello now */
void addresses_state(struct member *me);         /* called when the leader may have changed */
/* Handles a hello in which a member announces its address. Returns true if this function answers
 * the request, now or later, and false if the caller must. */
bool addresses_told(struct member *me, struct http_request *r);
/* Returns true, and records the address, if the node that answered with `h` at `url` is a member
 * that advertises that URL. */
bool addresses_moved(struct member *me, const struct hello *h, const char *url);

/* ---- etcd_urls.c ---- */
struct etcd_urls *etcd_urls_new(struct member *me);
/* Also called when the membership or the leader has changed. */
void etcd_urls_poll(struct member *me, uint64_t now_us);
/* The reply refers to `text`, which the caller releases after it has sent the reply. */
void etcd_urls_hello_header(const struct member *me, struct reply *reply, struct buf *text);
void etcd_urls_stop(struct member *me); /* answers the calls that are waiting */
void etcd_urls_free(struct etcd_urls *r);

/* ---- zones.c ---- */
void zones_announce(struct member *me);               /* called before a heartbeat is sent */
void zones_told(struct member *me, const char *list); /* the leader's PEER_ZONES_HEADER, or "" */
/* Logs a transfer of leadership if the preferred zone is its reason. */
void zones_transfer_begun(struct member *me, raft_id to);
/* Takes the replica's answer, and returns true, if the request is that of member_prefer(). */
bool zones_answered(struct member *me, struct replica_request *r, const struct replica_answer *a);

/* ---- tls_names.c ---- */
/* Called at startup, with `m` NULL, and whenever the membership has changed. */
void tls_names_update(struct member *me, const struct membership *m);
void tls_names_moved(struct member *me); /* a member was found at another address */
void tls_names_heard(struct member *me, const struct hello *h); /* a member has answered a hello */

/* ---- snapshots*.c ---- */
int snapshots_start(struct member *me, struct err *err);
/* Stopping takes two steps, because the helper thread's file I/O may hang. snapshots_leave()
 * cancels the work and gives up all requests; snapshots_stop() then waits for the thread. */
void snapshots_leave(struct member *me);
void snapshots_stop(struct member *me);
/* If another member is being repaired first, the reply names it in this header. */
#define REPAIR_AHEAD_HEADER "RaftKV-Ahead"
void snapshots_serve_repair(struct member *me, struct http_request *r); /* POST /raft/repair */
void snapshots_discard_damaged(struct member *me); /* deletes what a repair has kept */
void snapshots_send(void *member, raft_id peer, raft_index index); /* replica_io.snapshot_send */
/* Deletes unused snapshot copies, serves the followers that wait for one, and drops an incoming
 * snapshot that the log has overtaken. */
void snapshots_poll(struct member *me, uint64_t now_us);
/* On a leader, adds a problem for each member that gets no snapshot for lack of disk space.
 * `spare` is true if the cluster can commit without these members. */
void snapshots_describe(const struct member *me, bool spare, struct problems *problems);

/* ---- defragment.c ---- */
void defragment_told(struct member *me, const struct http_request *hello);

/* ---- snapshots_source.c ---- */
void snapshots_flushed(struct member *me); /* called after each flush */
uint64_t snapshots_bytes(const struct member *me);

/* ---- snapshots_receive.c ---- */
void snapshots_install(void *member, uint64_t generation,
                       const struct snapshot_cut *cut); /* replica_io.install */
void snapshots_receive_chunk(struct member *me, struct http_request *r);
/* The same for a piece of a backup. Returns false if the receiver is busy with another state. */
bool snapshots_receive_piece(struct member *me, raft_id from, const struct snapshot_info *info,
                             uint64_t offset, struct slice piece);
bool snapshots_receiving(const struct member *me); /* it writes, verifies or installs one now */
/* Returns true if this node refused the last snapshot for lack of disk space, and still needs
 * it. */
bool snapshots_space_lacking(const struct member *me);

/* ---- backup.c ---- */
void backup_flushed(struct member *me, raft_index index); /* called after a flush up to `index` */

/* ---- fault_control.c ---- */
const char *member_peer_at(void *member, const char *url); /* a fault_peer_at callback */

/* ---- space.c ---- */
struct space_figures {
    uint64_t disk_free;    /* for the data directory; UINT64_MAX until it has been measured */
    uint64_t least_free;   /* the lesser of that and the free bytes for raft.db */
    uint64_t deletes_soon; /* for deletes, after the next flush and compaction of the log */
    uint64_t bulk_limit;   /* see replica_bulk_limit */
};
struct space *space_new(void);
struct space_figures space_figures(const struct member *me); /* as last measured */
void space_measure_directory(struct member *me);             /* updates only `disk_free` */
void space_start(struct member *me); /* called before the stores are opened */
/* Sizes the memtables; first called before log replay. */
void space_memtables(struct member *me);
void space_poll(struct member *me, uint64_t now_us); /* measures the free space */
/* Polls after many rows, or long keys. It must be called before the replica learns that the entries
 * are applied, because the replica then stops charging for them. */
void space_applied(struct member *me, const struct machine_apply *a, uint64_t now_us);
void space_iterate(struct member *me, uint64_t now_us); /* polls after every few MiB of writes */
/* Polls before a tick of the replica if raft.db is out of space, so that the
 * replica does not mistake a full disk for a hung one. */
void space_tick(struct member *me, uint64_t now_us);

/* ---- ballast.c ---- */
struct ballast *ballast_new(struct member *me);
int ballast_start(struct member *me, struct err *err);
/* Creates or deletes the ballast file as needed; called by space_poll(). `spare` is the free
 * space beyond the reserve. `wanted` means that something cannot be written without the file's space,
 * and `full` that a write to raft.db or kv.db has run out of space. */
void ballast_keep(struct member *me, uint64_t spare, bool wanted, bool full);
uint64_t ballast_to_come(const struct ballast *b); /* bytes that the file is about to occupy */
bool ballast_is_busy(const struct ballast *b);     /* the file is being created or deleted */
/* Returns whether a write ran out of space, and free space has not been confirmed since. */
bool ballast_space_is_gone(const struct ballast *b);
void ballast_stop(struct ballast *b);

#endif
