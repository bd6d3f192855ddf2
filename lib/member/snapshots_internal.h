/*
 * Snapshots on their way: taken for followers that are behind the log, sent in resumable chunks,
 * received, installed.
 *
 *   leader    OFFERING  does the receiver need one, and has it room for a state of that size?
 *             DEFERRING it is busy with another one: it is asked again
 *             WAITING   kv.db is copied, or held still
 *             ASKING    where do we go on?
 *             READING <-> SENDING   a chunk each time, until it is done or has failed
 *             PAUSING   the receiver verifies, or could not be reached: it is asked again
 *   follower  WRITING      a chunk, by the helper's thread
 *             VERIFYING    the whole, there too
 *             INSTALLING   the replica says when to switch
 *
 * A sender that says `Prefer: respond-async` is told "verifying" after the last chunk, and asks
 * again; any other has its last request answered when all is over. To one that knows no such word
 * the last request is given a minute.
 *
 * A leader that is deposed sends the rest of what it has begun, and its successor is told that the
 * receiver is busy, for as long as that makes good progress.
 *
 * One helper thread does what takes long with files: copying, reading, writing, verifying,
 * deleting. At most one snapshot is received at a time. The core asks again for what failed with
 * the next heartbeat: it is told at once that this fails too until a second has passed, since
 * copies cost much.
 *
 * - snapshots.c: offering, sending, the helper's thread
 * - snapshots_source.c: the copy of kv.db that is sent, or kv.db itself
 * - snapshots_receive.c: receiving, installing
 * - snapshots_hold.c: the log that a receiver goes on from
 * - backup.c: the state for somebody who is no member
 */
#ifndef RAFTKV_MEMBER_SNAPSHOTS_INTERNAL_H
#define RAFTKV_MEMBER_SNAPSHOTS_INTERNAL_H

#include "lib/member/member_internal.h"
#include "lib/store/backup.h"

/* Free beside a snapshot that comes in: less than clients must leave, since a member without room
 * may have no other way to get some. */
enum { SNAPSHOT_RESERVE = MEMBER_BALLAST };

enum { SNAPSHOT_SPARE_BYTES = 32 << 20 }; /* left to writes, beyond the disk reserve */

enum { SNAPSHOT_PATIENCE_US = 30000000 }; /* with one that cannot be reached, or does not move */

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
    struct work work; /* READING */
    struct snapshots *snapshots;
    enum send_stage stage;
    raft_id peer;               /* stays after the end, with the next */
    uint64_t not_before;        /* us */
    unsigned failed;            /* in a row: copies that it called damaged, or had no room for */
    bool no_space;              /* … the last one */
    bool no_hold;               /* the last transfer ended because this node lacked space */
    uint64_t refused_bytes;     /* of a snapshot that the receiver lacks the space for; 0: none */
    bool all_sent;              /* the receiver verifies it */
    struct backup_source *held; /* READING: the source; NULL: the copy */
    uint64_t expected;          /* bytes of a copy, when it was offered one */
    uint64_t again_us;          /* DEFERRING, PAUSING */
    uint64_t moved_us;          /* it last took something, or was at work */
    raft_index wanted;          /* our log goes on from there */
    raft_term term;             /* in which it was asked for */
    uint64_t offset;
    uint8_t *chunk;
    size_t chunk_len;
    int code;
    struct err err;
};

/* The log is kept for a member that catches up, though nothing is sent. */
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
    HELPER_BACKUP_READ
};

/* Files of gigabytes that nobody needs any more. */
enum deletion {
    DELETE_COPY,     /* ours, by its index */
    DELETE_PART,     /* what has come of one that nobody will go on sending */
    DELETE_RECEIVED, /* a state that did not come into force, by its generation */
    DELETE_OTHERS,   /* all but the state of this generation */
};

struct snapshot_deletion {
    struct work work;
    enum deletion what;
    uint64_t number;
    int code;
    struct err err;
};

enum receive_stage { RECEIVE_IDLE, RECEIVE_WRITING, RECEIVE_VERIFYING, RECEIVE_INSTALLING };

struct snapshot_receive {
    struct work work;
    enum receive_stage stage;
    struct http_request *request; /* NULL: its sender asks again */
    bool patient;                 /* it will */
    struct snapshot_info info;    /* as announced */
    raft_id from;
    uint64_t answered_us, credit_us; /* for so long after that answer, only it is listened to */
    uint64_t offset;
    void *chunk; /* a copy: the request may end before the helper does */
    size_t chunk_len;
    bool in_part;   /* a file may have the beginning of `info` */
    bool installed; /* `info` is what this node has installed last */
    bool no_space;  /* `info` was refused for lack of space */
    int verdict;    /* why `info` was refused, for a sender that asks again; 0: none */
    struct snapshot_info verified;
    uint64_t generation;
    uint64_t next; /* offset to go on from */
    int code;
    struct err err;
};

enum backup_stage {
    BACKUP_NONE,
    BACKUP_DUE,
    BACKUP_OPENING,
    BACKUP_READY,
    BACKUP_FAILED /* whoever asks for that index is told why */
};

struct backup_piece {
    struct work work;
    struct api_call *call; /* NULL: none waits */
    bool reading;
    uint64_t offset;
    struct buf data;
    int code;
    struct err err;
};

struct backup {
    struct snapshots *snapshots;
    enum backup_stage stage;
    raft_index index;
    uint64_t used_us; /* somebody asked for it last */
    bool discard;     /* as soon as no other thread works with it */
    struct machine_source held;
    struct backup_piece piece;
};

struct snapshots {
    struct member *member;
    struct worker *helper;
    struct loop_timer *again; /* for those that pause */
    struct work take;
    bool taking, have;
    bool spoilt;  /* the copy is damaged: no more of it is sent */
    bool discard; /* the copy that is being taken: what the helper deletes next has it too */
    uint64_t take_generation;
    bool copy_too_large;          /* the last copy ran out of space: kv.db is held next time */
    bool hold_given_up;           /* … and was released for lack of space */
    bool holding;                 /* the source that was asked for last is kv.db itself */
    struct machine_source opened; /* its `source` is set until `held` has been described */
    struct backup_source *held;   /* kv.db, if that is the source; NULL: a copy is, or nothing */
    volatile bool cancelled;      /* taking a copy */
    struct snapshot_cancel stop;  /* everything that takes long */
    struct snapshot_info info;
    struct snapshot_info taken;
    uint64_t used_us; /* last time that somebody was sent it */
    int take_code;
    struct err take_err;
    struct snapshot_send sends[RAFT_MEMBERS_MAX];
    struct snapshot_hold holds[RAFT_MEMBERS_MAX + 1];
    uint32_t hold_count;
    raft_term holds_term;  /* in which we led, and they were made */
    raft_index taken_over; /* where the log was kept from when that began */
    struct snapshot_receive receive;
    struct snapshot_receiver *receiver; /* the helper's */
    struct snapshot_info receiver_info; /* the helper's */
    struct disk_install install;
    struct backup backup;
};

/* snapshots.c: hands a work to the helper's thread. */
void snapshots_help(struct snapshots *s, struct work *w, int kind, void (*done)(struct work *));
void snapshots_delete(struct snapshots *s, enum deletion what, uint64_t number);
/* Taking a source has ended, with `failure` or NULL. Without either a failure or `have`, it will be
 * tried again. */
void snapshots_source_ready(struct snapshots *s, const struct err *failure);
bool snapshots_source_awaited(const struct snapshots *s); /* by a transfer that is still of use */

/* snapshots_source.c, on the helper's thread */
void snapshots_run_take(struct snapshots *s);
void snapshots_run_release(struct work *w);
/* … and on the loop's. The first two call snapshots_source_ready later, never from inside. */
void snapshots_source_take(struct snapshots *s);     /* a new one, unless the old one is in use */
void snapshots_source_reuse(struct snapshots *s);    /* the one that there is */
void snapshots_source_used(struct snapshots *s);     /* a transfer reads no more of it */
void snapshots_source_replaced(struct snapshots *s); /* another state is being installed */
void snapshots_source_poll(struct snapshots *s, uint64_t now_us); /* once a second */
uint64_t snapshots_expected(const struct snapshots *s);           /* bytes of a copy made now */
/* A copy of so many bytes leaves the log its room, also while it is made. */
bool snapshots_space(const struct snapshots *s, uint64_t bytes);
/* The bytes to free so that a copy can be sent instead of kv.db itself, with a margin for writes. */
uint64_t snapshots_space_to_free(const struct snapshots *s);

/* snapshots_hold.c: nothing but on a leader */
void snapshots_hold(struct snapshots *s, raft_id peer, raft_index from);
void snapshots_hold_poll(struct snapshots *s, uint64_t now_us); /* once a second */

/* backup.c, on the helper's thread */
void backup_run_read(struct snapshots *s);
/* … and on the loop's */
void backup_poll(struct snapshots *s, uint64_t now_us); /* once a second */
void backup_drop(struct snapshots *s);                  /* the state that is held is given up */
void backup_leave(struct snapshots *s);                 /* the node stops */

/* snapshots_receive.c, on the helper's thread */
void snapshots_run_receive(struct snapshots *s, struct snapshot_receive *r);
void snapshots_run_verify(struct snapshots *s, struct snapshot_receive *r);
void snapshots_run_abandon(struct snapshots *s);
/* … and on the loop's: the log may have overtaken what comes in, or is to be installed. */
void snapshots_receive_poll(struct snapshots *s);

#endif
