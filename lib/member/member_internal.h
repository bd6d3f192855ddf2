/*
 * The private state of a member, shared by the files of lib/member.
 *
 *   member.c         life cycle and periodic work
 *   startup.c        opening the stores and starting the replica
 *   member_io.c      the replica's I/O, and the replies of peers
 *   peers.c          /raft/message and /raft/hello
 *   forming.c        bootstrapping a cluster, and standing by for one
 *   joining.c        asking to be added
 *   restored.c       the first start of a restored directory
 *   addresses.c      the current addresses of members
 *   presence.c       which members answer
 *   refusals.c       rejected appends, rolled-back disks and foreign clusters
 *   status.c         the status of the cluster and of this node
 *   health.c         admission, readiness and health
 *   changes.c        membership changes and leadership transfers
 *   change_guard.c   refusing changes that would leave no majority
 *   snapshots*.c     taking, sending, receiving and installing snapshots
 *   backup.c         holding the state for a backup
 *   space.c           disk space; ballast.c keeps a reserve of it
 *   fault_control.c  injected faults
 *
 * Everything runs on the loop's thread, except for the parts of the snapshot and backup files that
 * are marked as running on the helper's thread.
 */
#ifndef RAFTKV_MEMBER_MEMBER_INTERNAL_H
#define RAFTKV_MEMBER_MEMBER_INTERNAL_H

#include "lib/json/api.h"
#include "lib/json/peer.h"
#include "lib/member/member.h"
#include "lib/net/http_client.h"
#include "lib/net/http_route.h"
#include "lib/net/loop.h"
#include "lib/net/peer_transport.h"
#include "lib/policy/discovery.h"
#include "lib/policy/health.h"
#include "lib/threads/disk.h"
#include "lib/threads/faults.h"
#include "lib/threads/machine.h"
#include "lib/threads/work.h"

enum {
    MEMBER_BALLAST = 16 << 20,         /* the part of the disk reserve that a file occupies */
    MEMBER_TRAILING_BYTES = 256 << 20, /* of the log, after what is checkpointed */
};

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

enum member_phase { MEMBER_STARTING, MEMBER_FORMING, MEMBER_SERVING, MEMBER_STOPPING };

struct ballast {
    struct worker *worker;
    struct work work;
    int code;        /* of making it */
    bool busy;       /* the work is with the worker */
    bool drop_waits; /* for that */
    bool held;
};

struct member {
    struct member_options options;
    struct faults *faults; /* NULL: not enabled */
    struct loop *loop;
    struct member_clients clients;
    struct api_site site;
    struct peer_transport *transport;
    struct http_client *client; /* transport's: forwarding, snapshots, hello */
    struct data_dir *dir;
    struct log_store *log_store;
    struct log_store_state stored; /* valid between member_open() and member_start() */
    struct done_queue *done;
    struct disk *disk;
    struct machine *machine;
    struct replica *replica; /* NULL until there is a cluster */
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
    struct loop_timer *tick, *second;

    enum member_phase phase;
    raft_id id;
    bool has_cluster;
    struct digest cluster_id;
    uint64_t kv_generation;
    struct kv_restored restored; /* what this cluster began with */
    uint64_t started_us;
    uint64_t part_us; /* when a part of a peer's message came last, and more was to come */
    uint64_t disk_free, least_free; /* of the data directory; that or a linked raft.db's */
    uint64_t space_polled;          /* replica_written at the last look at it */
    raft_index flush_asked;         /* for the log's sake */
    struct ballast ballast;
    bool space_told, space_small;
    bool space_gone; /* a write found none, and it is not certain yet that there is some again */
    bool failed;     /* stop with fatal */
    struct err fatal;

    struct waiter *waiters;           /* changes.c */
    struct held_change *held_changes; /* change_guard.c */
    bool expired_asked;

    /* What the log said last. */
    raft_index configuration_said;
    bool searching_said, diverged_said, removed_said;
    struct machine_expired expired;
    struct member_stats stats;
};

/* ---- member.c ---- */
/* Stops the loop, after which member_failure() returns the error. */
void member_give_up(struct member *me, const struct err *err);
bool member_paused(const struct member *me); /* by an injected fault */
void member_wake(struct member *me); /* something may have changed the replica's wake time */

/* ---- startup.c ---- */
/* Starts the replica of a new member. `first` is the membership that entry 1 holds, or NULL if the
 * log is empty and a leader will fill it. */
void member_enter_cluster(struct member *me, struct digest cluster_id,
                          const struct membership *first);

/* ---- member_io.c ---- */
struct replica_io member_io(struct member *me);
void member_io_membership(void *member,
                          const struct membership *latest); /* replica_io.membership */
void member_io_state_changed(void *member);                 /* replica_io.state_changed */
/* struct peer_transport_events */
void member_peer_replied(void *member, const struct peer_asked *asked,
                         const struct peer_message *reply);
void member_peer_failed(void *member, const struct peer_asked *asked, int code,
                        const struct peer_refusal *refusal);

/* ---- changes.c ---- */
/* Answers the changes and transfers that have completed, failed or timed out. */
void changes_turn(struct member *me, uint64_t now_us);
void changes_stop(struct member *me); /* answers those that still wait */

/* ---- peers.c ---- */
void peers_reply(void *member, uint64_t context,
                 const struct raft_message *reply); /* replica_io.reply */
void member_hello(struct member *me, struct hello *h);
void reply_hello(struct member *me, struct http_request *r, const struct http_header *extra);

/* ---- refusals.c ---- */
/* A member did not take an append or a heartbeat of ours: `code` and `refusal` as in
 * peer_transport_events. */
void refusals_heard(struct member *me, raft_id by, int code, const struct peer_refusal *refusal);
void refusals_answered(struct member *me,
                       const struct raft_message *reply); /* the core has seen it */
bool refusals_last(const struct member *me,
                   raft_id by); /* this member has not all, or gets nothing */
void refusals_own(struct member *me, const char *why); /* too large, or malformed */
/* A member of another cluster asks here, or lives where one of ours did. */
void refusals_stranger(struct member *me, raft_id id, const char *what);
void refusals_turn(struct member *me); /* is our directory an older copy? */
/* Calls `line` for each lasting refusal. Returns whether a member takes no writes or has lost some. */
bool refusals_describe(const struct member *me, void (*line)(void *argument, const char *text),
                       void *argument);
void refusals_forget(struct member *me); /* this node is no longer the leader */

/* ---- presence.c ---- */
void presence_start(struct member *me);                 /* as soon as there is a replica */
void presence_poll(struct member *me, uint64_t now_us); /* once a second, and before it is asked */
void presence_turn(struct member *me, uint64_t now_us); /* once a turn */
/* A heartbeat of our leader came, with this header or NULL. */
void presence_told(struct member *me, const char *troubles);
/* As far as a leader knows. */
bool presence_answers(const struct member *me, raft_id id);
bool presence_takes(const struct member *me, raft_id id);  /* entries, or a snapshot */
bool presence_counts(const struct member *me, raft_id id); /* for a write, soon */
/* The verdict of lib/policy/health.h. `refusals`: what refusals_describe has returned; only the
 * difference between ok and degraded depends on it. */
struct health_verdict presence_judge(const struct member *me, bool refusals);
/* A line for each member that is in trouble. */
void presence_describe(const struct member *me, void (*line)(void *argument, const char *text),
                       void *argument);
/* Why there is no leader, if too few voters answer: "1 of 3 voters answers, 2 are needed: …" */
bool presence_majority_missing(const struct member *me, char *out, size_t bytes);

/* ---- forming.c ---- */
int forming_start(struct member *me,
                  struct err *err); /* no cluster on disk: begins to look for one */
void forming_stop(struct member *me);
void forming_describe(struct member *me, struct buf *out); /* who is missing, for /readyz */
void forming_hello(const struct member *me, struct hello *h);
/* A leader addresses this node by its member id: it adopts that cluster, if it waits for one. true:
 * it will. */
bool forming_adopt(struct member *me, struct digest cluster_id);
bool forming_waits(const struct member *me); /* belongs to no cluster, and is entering none */
/* If the cluster of `h`, met at `url`, has a member of our name or address, this node has lost that
 * one's directory. It waits for people to say that it takes the place: whoever starts it again and
 * again with the same command shall not have to change that. */
bool forming_stand_by(struct member *me, const char *url, const struct hello *h);

/* ---- joining.c ---- */
void joining_ask(struct member *me); /* the next node of --join; nothing if an answer is due */
/* Once a second: who was left out asks again. */
void joining_poll(struct member *me, uint64_t now_us);

/* ---- addresses.c ---- */
void addresses_start(struct member *me); /* as soon as there is a replica */
/* The addresses that a hello lists; returns their number. */
uint32_t addresses_list(const struct member *me, struct member_address out[RAFT_MEMBERS_MAX]);
/* This node hears its leader, but does not reach it: what it forwards is lost. */
bool addresses_leader_missed(const struct member *me);
void addresses_membership(struct member *me, const struct membership *m); /* one is in force */
void addresses_poll(struct member *me, uint64_t now_us);                  /* once a second */
void addresses_turn(struct member *me, uint64_t now_us);                  /* once a turn */
void addresses_state(struct member *me); /* there may be another leader */
/* A hello with which a member says where it lives: true if it is answered, now or later. */
bool addresses_told(struct member *me, struct http_request *r);
/* Who answered at `url` is a member that has moved there; that is noted. */
bool addresses_moved(struct member *me, const struct hello *h, const char *url);

/* ---- snapshots.c ---- */
int snapshots_start(struct member *me, struct err *err);
/* First nothing is begun any more and no request is held, then the helper's thread ends: its files
 * may hang. */
void snapshots_leave(struct member *me);
void snapshots_stop(struct member *me);
void snapshots_send(void *member, raft_id peer, raft_index index); /* replica_io */
/* Once a second: copies that nobody needs, followers that wait for one, and a snapshot that the log
 * has overtaken. */
void snapshots_poll(struct member *me, uint64_t now_us);
/* On a leader, a line for each member that gets no snapshot for lack of disk space. `spare`: the
 * cluster commits without these members. */
void snapshots_describe(const struct member *me, bool spare,
                        void (*line)(void *argument, const char *text), void *argument);

/* ---- snapshots_source.c ---- */
void snapshots_flushed(struct member *me); /* a flush has just ended */
uint64_t snapshots_bytes(const struct member *me);

/* ---- snapshots_receive.c ---- */
void snapshots_install(void *member, uint64_t generation,
                       const struct snapshot_cut *cut); /* replica_io */
void snapshots_receive_chunk(struct member *me, struct http_request *r);
/* This node has refused the last snapshot that it was offered for lack of space, and needs it. */
bool snapshots_space_lacking(const struct member *me);

/* ---- backup.c ---- */
void backup_flushed(struct member *me, raft_index index); /* a flush has ended there */

/* ---- fault_control.c ---- */
const char *member_peer_at(void *member, const char *url); /* fault_peer_at */

/* ---- space.c ---- */
void space_start(struct member *me);                 /* before the stores are opened */
void space_memtables(struct member *me);             /* before the log is replayed */
void space_poll(struct member *me, uint64_t now_us); /* once a second … */
void space_turn(struct member *me, uint64_t now_us); /* … while much is written … */
void space_tick(struct member *me,
                uint64_t now_us); /* … and before a full disk passes for a hung one */

/* ---- ballast.c ---- */
int ballast_start(struct member *me, struct err *err);
/* At each look. `spare`: free beyond the reserve; `full`: a write of raft.db or kv.db finds no room. */
void ballast_keep(struct member *me, uint64_t spare, bool log_full, bool full);
uint64_t ballast_to_come(const struct ballast *b); /* bytes that it is about to take */

#endif
