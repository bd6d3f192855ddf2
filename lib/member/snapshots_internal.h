/*
 * Snapshot transfer. A leader takes a snapshot for a follower that needs entries which have been
 * compacted, and sends it in resumable chunks. The follower verifies and installs it.
 *
 *   sender    OFFERING   asks whether the receiver needs a snapshot and has the space for it
 *             DEFERRING  the receiver is busy with another snapshot; the offer will be repeated
 *             WAITING    kv.db is being copied, or is being held (kept unchanged) for sending
 *             ASKING     asks the receiver for the offset to continue from
 *             READING <-> SENDING   one chunk at a time, until the transfer ends or fails
 *             PAUSING    the receiver is verifying or unreachable; it will be asked again
 *   receiver  CLEARING   a damaged state is being closed, so that its deletion makes room
 *             WRITING    the helper thread writes a chunk
 *             VERIFYING  the helper thread verifies the complete file
 *             INSTALLING the replica decides when to switch to the new state
 *
 * If the sender sets `Prefer: respond-async`, the receiver answers the last chunk with
 * "verifying" and the sender polls for the result. Otherwise the receiver answers the last chunk
 * only when it has finished. An older receiver ignores that header, so the last request has a
 * timeout of one minute.
 *
 * A former leader finishes a transfer that it has begun. As long as that transfer makes good
 * progress, the receiver tells the new leader that it is busy.
 *
 * One helper thread does all slow file work: copying, reading, writing, verifying and deleting.
 * A node receives at most one snapshot at a time. After a failure, the core asks for the
 * snapshot again with the next heartbeat. Because copies are expensive, such requests fail
 * immediately until at least a second has passed.
 *
 * - snapshots.c: the helper thread
 * - snapshots_send.c: offering and sending
 * - snapshots_source.c: the file that is sent, which is a copy of kv.db or kv.db itself
 * - snapshots_receive.c: receiving and installing
 * - snapshots_hold.c: retaining the log that the receiver needs after the snapshot
 * - backup.c: sending the state to a backup client
 * - exports.c: sending it as a snapshot of etcd
 * - defragment.c: shrinking the files
 */
#ifndef RAFTKV_MEMBER_SNAPSHOTS_INTERNAL_H
#define RAFTKV_MEMBER_SNAPSHOTS_INTERNAL_H

#include "lib/member/member_internal.h"
#include "lib/store/backup/backup.h"

/* The space that must stay free beside an incoming snapshot. It is less than the reserve that
 * applies to clients' writes, because a snapshot may be a full member's only way to regain
 * space. */
enum { SNAPSHOT_RESERVE = MEMBER_BALLAST };

enum { SNAPSHOT_SPARE_BYTES = 32 << 20 }; /* left for writes, beyond the disk reserve */

/* How long the sender waits for a receiver that is unreachable or makes no progress. */
enum { SNAPSHOT_PATIENCE_US = 30000000 };

enum send_stage {
    SEND_FREE,
    SEND_REFUSED,
    SEND_OFFERING,
    SEND_DEFERRING,
    SEND_WAITING,
    SEND_ASKING,
    SEND_READING,
    SEND_SENDING,
    SEND_PAUSING
};

struct snapshot_send {
    struct work work; /* used in SEND_READING */
    struct snapshots *snapshots;
    enum send_stage stage;
    raft_id peer;        /* kept after the transfer ends, as is `not_before` */
    uint64_t not_before; /* earliest time of the next attempt, in microseconds */
    /* Consecutive failures; each doubles the delay of the next attempt. */
    unsigned failed;
    bool repairs;               /* the receiver has asked for it */
    bool no_space;              /* the last failure was the receiver's lack of space */
    bool no_hold;               /* the last transfer ended because this node lacked space */
    uint64_t refused_bytes;     /* size of a snapshot that the receiver lacks the space for, or 0 */
    bool all_sent;              /* all chunks were sent, and the receiver is verifying */
    struct backup_source *held; /* what SEND_READING reads: the held kv.db, or NULL for the copy */
    uint64_t expected;          /* estimated size of the snapshot when it was offered */
    uint64_t again_us;          /* when to ask again, in SEND_DEFERRING and SEND_PAUSING */
    /* When the receiver last made progress or was known to be working. */
    uint64_t moved_us;
    raft_index wanted; /* lowest snapshot index from which this node's log can continue */
    raft_term term;    /* the term in which the core asked for the snapshot */
    uint64_t offset;
    uint8_t *chunk;
    size_t chunk_len;
    size_t chunk_max; /* the size that was chosen for the latest chunk, and when that began */
    uint64_t chunk_us;
    int code;
    struct err err;
};

/* Retains the log after `from` for a member that is catching up, although no snapshot is in
 * flight. */
struct snapshot_hold {
    raft_id peer;
    raft_index from;
    uint64_t moved_us;
};

enum helper_kind {
    HELPER_TAKE,
    HELPER_READ,
    HELPER_RELEASE,
    HELPER_RECEIVE,
    HELPER_VERIFY,
    HELPER_DELETE,
    HELPER_BACKUP_READ,
    HELPER_EXPORT
};

/* Files that are no longer needed. They may have gigabytes, so the helper thread deletes them. */
enum deletion {
    DELETE_COPY,     /* this node's snapshot copy with the given index */
    DELETE_PART,     /* a partly received snapshot that will not be continued */
    DELETE_RECEIVED, /* a received state, of the given generation, that was not installed */
    DELETE_DAMAGED,  /* this node's state, of the given generation, which has been closed */
    DELETE_KEPT,     /* the damaged files that a repair has kept */
    DELETE_OTHERS,   /* every state except that of the given generation */
};

struct snapshot_deletion {
    struct work work;
    enum deletion what;
    uint64_t number;
    int code;
    struct err err;
};

enum receive_stage {
    RECEIVE_IDLE,
    RECEIVE_CLEARING,
    RECEIVE_WRITING,
    RECEIVE_VERIFYING,
    RECEIVE_INSTALLING
};

struct snapshot_receive {
    struct work work;
    enum receive_stage stage;
    struct http_request *request; /* NULL if no request is waiting for an answer */
    bool patient;                 /* the sender polls for the result (Prefer: respond-async) */
    struct snapshot_info info;    /* as announced by the sender */
    raft_id from;
    struct term_history terms; /* the sender's; empty if it has named none */
    /* For credit_us after answered_us, requests of other senders are refused. */
    uint64_t answered_us, credit_us;
    uint64_t offset;
    void *chunk; /* a copy, because the request may end before the helper thread is done */
    size_t chunk_len;
    bool in_part;   /* a file may contain the beginning of `info` */
    bool installed; /* `info` is the snapshot that this node installed last */
    bool no_space;  /* `info` was refused for lack of space */
    int verdict;    /* error with which `info` was refused, kept for a polling sender; or 0 */
    struct snapshot_info verified;
    uint64_t generation;
    uint64_t next; /* offset from which the sender must continue */
    int code;
    struct err err;
};

enum backup_stage {
    BACKUP_NONE,
    BACKUP_DUE,
    BACKUP_OPENING,
    BACKUP_READY,
    BACKUP_FAILED /* the next request for this index receives the error */
};

struct backup_piece {
    struct work work;
    struct api_call *call; /* NULL if no call is waiting */
    bool reading;
    uint64_t offset;
    size_t bytes_max; /* the size that was chosen for the latest piece, and when it was requested */
    uint64_t requested_us;
    struct buf data;
    int code;
    struct err err;
};

struct backup {
    struct snapshots *snapshots;
    enum backup_stage stage;
    raft_index index;
    uint64_t used_us; /* when a client last asked for the backup */
    bool discard;     /* release the state as soon as no other thread uses it */
    struct machine_source held;
    struct backup_piece piece;
};

enum { EXPORTS_MAX = 4 };

struct defragment {
    struct defragment_call *calls;
    uint64_t shrinks; /* of machine_stats, when `shed` was chosen */
    raft_index shed;  /* the log's tail is given up to this index */
};

struct snapshots {
    struct member *member;
    struct worker *helper;
    struct loop_timer *again; /* wakes the transfers that are paused or deferred */
    struct work take;
    bool taking, have;
    bool spoilt;  /* the copy is damaged, so no more of it is sent */
    bool discard; /* the snapshot being taken is obsolete; DELETE_OTHERS removes its file */
    uint64_t take_generation;
    bool copy_too_large; /* the last copy ran out of space, so kv.db is held next time */
    bool hold_given_up;  /* the held kv.db was released for lack of space */
    bool holding;        /* the source that was requested last is kv.db itself */
    /* Its `source` is set until snapshot_describe() has run on `held`. */
    struct machine_source opened;
    struct backup_source *held;  /* kv.db if that is the source, otherwise NULL */
    volatile bool cancelled;     /* cancels the snapshot that is being taken */
    struct snapshot_cancel stop; /* cancels all slow work when the node stops */
    struct snapshot_info info;
    struct snapshot_info taken;
    uint64_t used_us; /* when a transfer last used the source */
    int take_code;
    struct err take_err;
    struct snapshot_send sends[RAFT_MEMBERS_MAX];
    struct snapshot_hold holds[RAFT_MEMBERS_MAX + 1];
    uint32_t hold_count;
    raft_term holds_term;  /* the term in which this node, as leader, created `holds` */
    raft_index taken_over; /* index from which the log was retained when that term began */
    struct snapshot_receive receive;
    struct snapshot_receiver *receiver; /* used only by the helper thread */
    struct snapshot_info receiver_info; /* used only by the helper thread */
    struct disk_install install;
    struct backup backup;
    struct export_call *exports[EXPORTS_MAX]; /* NULL: free */
    raft_index noted_commit;                  /* see member_note_commit */
    raft_term noted_term;
    struct defragment defragment;
};

/* snapshots.c. snapshots_help() queues a work item for the helper thread. */
void snapshots_help(struct snapshots *s, struct work *w, int kind, void (*done)(struct work *));
void snapshots_delete(struct snapshots *s, enum deletion what, uint64_t number);

/* snapshots_send.c. The first function runs on the helper thread. */
void snapshots_run_read(struct snapshots *s, struct snapshot_send *send);
void snapshots_resume_sends(void *snapshots); /* the callback of the timer `again` */
/* Reports that an attempt to prepare the source has ended. `failure` is its error, or NULL. If
 * there is no error and `have` is false, the attempt will be repeated. */
void snapshots_source_ready(struct snapshots *s, const struct err *failure);
/* Returns whether a transfer that is still useful is waiting for the source. */
bool snapshots_source_awaited(const struct snapshots *s);

/* snapshots_source.c, on the helper thread */
void snapshots_run_take(struct snapshots *s);
void snapshots_run_release(struct work *w);
/* snapshots_source.c, on the event loop. The first two call snapshots_source_ready() later,
 * never before they return. */
/* Prepares a new source, unless the old one is in use. */
void snapshots_source_take(struct snapshots *s);
void snapshots_source_reuse(struct snapshots *s);    /* uses the existing source again */
void snapshots_source_used(struct snapshots *s);     /* a transfer has stopped reading the source */
void snapshots_source_replaced(struct snapshots *s); /* another state is being installed */
/* The source could not be prepared or sent. Reports the damage if this node's state is to blame. */
void snapshots_source_failed(struct snapshots *s, const struct err *err);
#define SOURCE_IS_MISSING "kv.db is missing"
/* Returns whether `err` comes from a state file that has been deleted or emptied while the node runs. */
bool snapshots_source_is_missing(const struct snapshots *s, const struct err *err);
void snapshots_source_poll(struct snapshots *s, uint64_t now_us); /* once a second */
/* Estimated size of a copy made now. */
uint64_t snapshots_expected(const struct snapshots *s);
/* Returns whether a copy of this size leaves enough space for the log, even while it is being
 * made. */
bool snapshots_space(const struct snapshots *s, uint64_t bytes);
/* Returns how many bytes must be freed so that a copy can be sent instead of kv.db itself,
 * including a margin for writes. */
uint64_t snapshots_space_to_free(const struct snapshots *s);

/* Returns whether a reader that holds kv.db must let go, because its WAL takes the space for writes. */
bool snapshots_hold_hinders_writes(const struct snapshots *s);

/* snapshots_hold.c. These do nothing unless this node is the leader. */
void snapshots_hold(struct snapshots *s, raft_id peer, raft_index from);
void snapshots_hold_poll(struct snapshots *s, uint64_t now_us); /* once a second */

/* backup.c, on the helper thread */
void backup_run_read(struct snapshots *s);
/* backup.c, on the event loop */
void backup_poll(struct snapshots *s, uint64_t now_us); /* once a second */
void backup_drop(struct snapshots *s);                  /* releases the held state */
void backup_leave(struct snapshots *s);                 /* called when the node stops */

/* exports.c. The first function runs on the helper thread. */
void exports_run(struct work *w);
void exports_flushed(struct snapshots *s);
void exports_poll(struct snapshots *s, uint64_t now_us); /* once a second */
bool exports_running(const struct snapshots *s);
void exports_drop(struct snapshots *s, int code, const char *why); /* ends all calls */

/* defragment.c */
void defragment_iterate(struct member *me, uint64_t now_us);
void defragment_restart(struct snapshots *s); /* another state has been installed */
void defragment_drop(struct snapshots *s, int code, const char *why); /* ends all calls */
/* Returns the index up to which the log should keep no tail, or 0. */
raft_index defragment_shed(struct member *me, const struct machine_stats *m);

/* snapshots_receive.c, on the helper thread */
void snapshots_run_receive(struct snapshots *s, struct snapshot_receive *r);
void snapshots_run_verify(struct snapshots *s, struct snapshot_receive *r);
void snapshots_run_abandon(struct snapshots *s);
/* snapshots_receive.c, on the event loop. Drops a snapshot, partly received or awaiting
 * installation, that the log has overtaken. */
void snapshots_receive_poll(struct snapshots *s);

#endif
