/*
 * One member of a cluster, with its data directory, its threads and its connections to its
 * peers.
 *
 * A member starts from an empty or existing directory, finds or bootstraps its cluster, and then
 * runs a replica. It serves the routes under /raft/ itself. Clients' reads and writes are
 * handled by lib/server, which attaches itself through `struct member_clients`. All functions
 * are called on the event loop's thread.
 */
#ifndef RAFTKV_MEMBER_MEMBER_H
#define RAFTKV_MEMBER_MEMBER_H

#include "lib/api/api.h"
#include "lib/net/link.h"
#include "lib/replica/replica.h"

enum {
    MEMBER_JOIN_MAX = 16,
    MEMBER_NAMES_MAX = 64,
    MEMBER_DISK_RESERVE = 64 << 20, /* bytes that must stay free; see space.c */
    MEMBER_PENDING_BYTES = 128 << 20,
    MEMBER_PENDING_WRITES = 16384,
    MEMBER_PENDING_READS = 65536,
};

struct tls;
struct tls_files;

/* Whether etcd's member list, status and alarms need a login; see state_header.closed_status. */
enum member_status_access { MEMBER_STATUS_AS_OPENED, MEMBER_STATUS_OPEN, MEMBER_STATUS_CLOSED };

/* What raftkv-etcd adds to the options of a member; see lib/member/etcd. */
struct member_etcd {
    /* etcd's own directories. The member's data_dir is MEMBER_ETCD_FOLDER in the first. */
    const char *data_dir, *wal_dir; /* `wal_dir` is NULL if it has the default place */
    /* These and the member's `cluster` count only while the directories have no data. If `cluster` is
     * unusable, `cluster_flaw` is the message with which such a member stops; otherwise it is NULL. */
    const char *token, *cluster_flaw;
    const struct url_groups *peer_urls; /* of the members that have several in the flags */
    bool existing;                      /* --initial-cluster-state existing */
    bool force_new;                     /* the member becomes the only one of its cluster */
    bool strict;          /* a change of members is refused if it would cost the majority */
    uint64_t quota_bytes; /* 0: none */
    const char *narrowed; /* a line for each setting that does less than in etcd, or NULL */
    const struct tls_files *tls_clients, *tls_peers, *tls_outgoing; /* all or none are NULL */
    /* What automatic compaction keeps. At most one is not 0. */
    uint64_t retain_ms, retain_revisions;
    enum member_status_access status_access;
    /* The name as it was given. The member's own name has only the characters that the log
     * allows. */
    const char *name;
};
#define MEMBER_ETCD_FOLDER "raftkv"

enum member_heal { MEMBER_HEAL_OFF, MEMBER_HEAL_STATE, MEMBER_HEAL_ALL }; /* see heal/README.md */
#define MEMBER_HEAL_LIMIT            3
#define MEMBER_SCRUB_INTERVAL_MS     (UINT64_C(24) * 3600 * 1000)
#define MEMBER_SCRUB_INTERVAL_MS_MAX (365 * MEMBER_SCRUB_INTERVAL_MS)

struct member_options {
    const struct member_etcd *etcd; /* NULL in raftkv-node */
    const char *name;
    const char *advertise; /* the URL at which other nodes reach this one */
    const char *etcd_url;  /* the URL of its etcd port; NULL if it has none */
    const char *zone;      /* NULL if it has none */
    const char *data_dir;
    /* How the member starts if the data directory belongs to no cluster yet. At most one of
     * `cluster`, `join` and `standby` is set; with none, the node bootstraps a single-node
     * cluster. */
    struct member_address cluster[RAFT_MEMBERS_MAX]; /* names and URLs, ids 0, sorted by name */
    uint32_t cluster_count;
    const char *founders_file; /* if `cluster` comes from this file, the member deletes it */
    const char *join[MEMBER_JOIN_MAX];
    uint32_t join_count;
    bool standby;
    bool learner; /* with `join`: it asks to remain a learner */

    const char *take_over; /* an operator's decision for a copy (copies.h), or NULL */

    bool keeps_leadership; /* it does not hand over for being slow */
    enum member_heal heal;
    uint64_t heal_limit;        /* repairs within a day */
    uint64_t scrub_interval_ms; /* 0: no scrubs */
    uint64_t spare_ms; /* if not 0, a learner replaces a voter that is silent for this long */

    uint64_t expect_archive_ms; /* if not 0, the lack of an archive this recent is a problem */

    uint64_t election_timeout_ms, heartbeat_interval_ms;
    uint64_t trailing_entries;
    uint64_t write_buffer_bytes;        /* limit on changes that are applied but not yet in kv.db */
    uint64_t write_buffer_ceiling;      /* the most to which a large store may raise that limit */
    uint64_t history_ms, history_bytes; /* the history of keys that it keeps as leader */
    uint64_t standby_bytes;             /* and the most that it keeps for a standby */
    uint64_t data_format;               /* the format of a cluster that it founds */
    bool faults;                        /* faults may be injected */

    struct tls *tls;     /* NULL: the node has no TLS */
    bool tls_members;    /* it has an authority for members; otherwise it cannot have peers */
    bool tls_transition; /* it also accepts and makes connections without TLS */
    /* The names of members' certificates. If there are none, the members' hosts are used. */
    const char *member_names[MEMBER_NAMES_MAX];
    uint32_t member_name_count;
};

/* The callbacks of the layer that submits clients' requests to the replica. */
struct member_clients {
    void *self;
    void (*read)(void *self, struct replica_request *r); /* as in struct replica_io */
    void (*answer)(void *self, struct replica_request *r, const struct replica_answer *a);
    /* Announces the entries that are about to be passed to the state machine. */
    void (*applying)(void *self, struct entry *const *entries, size_t count);
    /* Reports entries that the state machine has applied, after the replica has seen them. */
    void (*applied)(void *self, const struct replica_applied_entry *results, size_t count);
    /* Called when a user may have lost a right, and before any callback that follows from later
     * entries. `revoked` is as in struct machine_apply. */
    void (*rights_changed)(void *self, const struct state_header *header, struct slice revoked);
    /* The state machine restarts from the state at `index`, at startup or after a snapshot. */
    void (*state_replaced)(void *self, raft_index index);
    /* Takes back a call that must be forwarded to a new leader. */
    void (*forward)(void *self, struct api_call *call);
    bool (*reads_hang)(void *self); /* the state machine has stopped answering reads */
    void (*stepped)(void *self, const struct raft *raft,
                    uint64_t now_us); /* after each Raft event */
};

struct disk;
struct faults;
struct http_routes;
struct kv_restored;
struct loop;
struct machine;
struct member;

/* ---- life cycle, in the order of the calls ---- */

struct member *member_new(struct loop *loop, const struct member_options *options);
void member_attach(struct member *me, const struct member_clients *clients);
/* Opens the data directory and starts the threads. */
int member_open(struct member *me, struct err *err);
/* Starts the replica, or begins to bootstrap or join a cluster. The node must be listening. */
int member_start(struct member *me, struct err *err);
/* Starts the periodic work. */
void member_run(struct member *me);

/* The owner calls these at the end of each loop iteration, so that the iteration's requests
 * share one proposal, one round of reads and one wake-up of each thread. member_iterate() returns
 * false, and does nothing, while there is no replica or an injected fault pauses it. */
bool member_iterate(struct member *me, uint64_t now_us);
void member_end_iteration(struct member *me);

/* Refuses new writes, and transfers leadership if this member is the leader. */
void member_shutdown(struct member *me);
bool member_transferring(const struct member *me);
/* Frees the replica, which answers all pending requests, and ends all calls to peers. */
void member_leave(struct member *me);
/* Waits for the threads and closes the files. This ends the reads that the state machine still
 * had. */
void member_close(struct member *me);
void member_free(struct member *me);

/* Returns what to do if the error that ends a member is about a damaged file, and otherwise NULL. */
const char *member_damage_advice(const struct err *err);
/* Returns the error that made the member stop the event loop, or NULL. */
const struct err *member_failure(const struct member *me);
/* Logs an error of the state, and ends the process with its exit status or restarts it for a repair. Any thread may call
 * it, and `member` may be NULL. */
void member_fatal(void *member, const struct err *err);
/* Reports ERR_CORRUPT from reading the state for a client, on any thread. Returns the code with which the request fails,
 * and changes `err` to it. */
int member_read_damaged(struct member *me, struct err *err);
bool member_leads_damaged(const struct member *me); /* it leads, and knows of damage in its state */

/* ---- accessors ---- */

const struct member_options *member_options(const struct member *me);
raft_id member_id(const struct member *me);
struct api_site *member_site(struct member *me);
struct replica *member_replica(const struct member *me); /* NULL while there is no cluster */
/* The users and roles as of the applied index. They remain while the node stops. */
const struct auth *member_auth(const struct member *me);
/* These two are NULL while the member repairs its files. */
struct machine *member_machine(const struct member *me);
struct disk *member_disk(const struct member *me);
/* NULL unless faults are enabled */
struct faults *member_faults(const struct member *me);
bool member_paused(const struct member *me); /* by an injected fault */
/* Returns the link to the leader, and to the leaders of other clusters. */
struct link member_link(const struct member *me);
/* The restore that created this cluster, if any. */
const struct kv_restored *member_restored(const struct member *me);
uint64_t member_started_us(const struct member *me);
bool member_stopping(const struct member *me);
/* Returns whether this node has moved, and has no replica yet. */
bool member_seeks_original(const struct member *me);
void member_routes(struct member *me, struct http_routes *out);

/* ---- the cluster ---- */

const struct member_address *member_leader(const struct member *me); /* NULL if none is known */
const char *member_name_of(const struct member *me, raft_id id);     /* "" if it is not known */
/* Returns the current address of a member, which may be newer than the log's, or NULL. */
const struct member_address *member_address_of(const struct member *me, raft_id id);
/* Looks a member up by name or id, and returns ERR_NOT_FOUND if there is none. With `leaving`, a
 * member whose removal is not committed yet is found too. */
int member_find(const struct member *me, struct slice name, bool leaving, raft_id *id,
                struct err *err);
struct digest member_cluster(const struct member *me); /* its id */
uint64_t member_data_format(const struct member *me);  /* 0 while it has no state */
/* Names the other cluster of a mirror, whose members' certificates are then accepted like those of this cluster.
 * `urls` are separated by commas, and empty if there is none. */
void member_partner(struct member *me, struct digest cluster, const char *urls);
/* The same for the other clusters of a sharded store. */
void member_shards(struct member *me, const struct shard_map *map);
const char *member_role(const struct raft_configuration *c, const struct raft_member *m);

/* ---- reports ---- */

/* Returns 0, or the error with which the member refuses a request that has these enum api_access
 * flags. */
int member_admit(struct member *me, unsigned access, const struct api_caller *caller,
                 struct err *err);
/* Returns whether a request that is refused with CAUSE_OLD_FORMAT is likely to be admitted in a moment. */
bool member_switch_expected(const struct member *me);
/* If `e` is an ERR_NO_LEADER, copies it to `out` and appends the reason why there is no leader.
 * Returns false if `e` is to stay as it is. */
bool member_explain(const struct member *me, const struct api_error *e, struct api_error *out);
void member_status(const struct member *me, struct api_status *out);
/* Fills all fields but `ready`. See `digest_at` in struct api_request. */
void member_describe(struct member *me, raft_index digest_at, struct api_node *out);
/* If `checks` is not NULL, the result of each check is added to it. */
bool member_ready(struct member *me, struct problems *checks);
/* The same, but a lack of disk space does not count, because reads and deletes are still served. */
bool member_serves(struct member *me);
/* Returns whether this is raftkv-etcd, and its cluster serves no clients yet. */
bool dropin_closed(const struct member *me);
uint64_t dropin_key_count(const struct member *me); /* only in raftkv-etcd; it may lag */
/* Fills all fields but `problems`, and adds the problems to the list. */
void member_health(struct member *me, struct api_health *out, struct problems *problems);

struct member_stats {
    struct hist persist; /* durations of batches of log writes */
    struct hist apply;   /* durations of batches in the state machine */
    uint64_t peer_refused;
    /* The following fields are updated by each call of member_stats(). */
    uint64_t peer_bytes_sent, snapshot_bytes, disk_free, faults_active;
    uint32_t voters, voters_up;
    uint32_t identity_conflicts; /* copies of members, and listed nodes of other clusters */
    int fault_tolerance;
    uint64_t scrubbed_bytes, repairs, repairs_today, replacements_today;
    bool commit_conflict, state_damaged, log_damaged, repairing, repairs_stopped;
};
const struct member_stats *member_stats(struct member *me);

/* ---- operations: each ends the call, now or later ---- */

/* These are called only on the leader. */
void member_add(struct member *me, struct api_call *call);
void member_remove(struct member *me, struct api_call *call);
void member_promote(struct member *me, struct api_call *call);
void member_replace(struct member *me, struct api_call *call);
void member_transfer(struct member *me, struct api_call *call);
void member_prefer(struct member *me, struct api_call *call);
void member_upgrade(struct member *me, struct api_call *call);

/* Asks all members whether they use TLS as authentication requires. `done` is called once, now or later;
 * its `obstacle` is NULL if they all do. */
typedef void member_checked(void *argument, const struct err *obstacle);
void member_check_tls(struct member *me, uint64_t timeout_ms, member_checked *done, void *argument);
/* Returns what this node's options lack for authentication, such as "runs without TLS", or NULL. */
const char *member_tls_flaw(const struct member *me);

void member_report_status(struct member *me, struct api_call *call);
void member_report_etcd_urls(struct member *me, struct api_call *call);
void member_report_leader(struct member *me, struct api_call *call);

void member_backup_read(struct member *me, struct api_call *call);
void member_backup_end(struct member *me, struct api_call *call);

void member_fault_list(struct member *me, struct api_call *call);
void member_fault_add(struct member *me, struct api_call *call);
void member_fault_remove(struct member *me, struct api_call *call);
void member_fault_clear(struct member *me, struct api_call *call);
void member_fault_text(const struct api_fault *fault,
                       struct buf *out); /* appends its description */

/* Returns whether a write that was refused for lack of space may fit soon, because the members can free
 * that space by themselves. Once a wait has been in vain, there is none until member_found_space. */
bool member_awaits_space(struct member *me, uint64_t bytes, bool deletes, uint64_t since_us,
                         uint64_t now_us);
void member_measure_space(struct member *me); /* at once, instead of within a second */
void member_found_space(struct member *me);   /* a write that adds data has been admitted */

#endif
