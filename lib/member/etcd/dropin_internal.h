/*
 * What a member does only as raftkv-etcd. README.md has the protocol and its reasons.
 *
 *   dropin.c         the life cycle, the timer, and the member's own entries
 *   origin.c         the files that keep etcd away from the directory, and the seal of member/
 *   directory.c      whose data a directory has, and what has been done to member/
 *   force.c          --force-new-cluster
 *   survey.c         a round of hellos, and what they say besides the usual
 *   bootstrap.c      founding a cluster, or joining one
 *   preflight.c      whether a conversion may begin; `raftkv-etcd check` asks it too
 *   reader_thread.c  the thread that reads etcd's files
 *   conversion.c     how a leader chooses one of etcd's logs, copies it, and opens the cluster
 *   claims.c         members that are listed before they run
 *   given_name.c     the names of members that the log cannot hold
 *   key_count.c      the number of keys, for etcd's metric
 *   retention.c      the quota, and automatic compaction
 */
#ifndef RAFTKV_MEMBER_DROPIN_INTERNAL_H
#define RAFTKV_MEMBER_DROPIN_INTERNAL_H

#include <limits.h>

#include "lib/etcd_files/etcd_dir.h"
#include "lib/kv/cluster_id.h"
#include "lib/member/etcd/directory.h"
#include "lib/member/member_internal.h"

/* Paths in the data directory. etcd cannot read the seal, and so refuses a copy of member/ because of its name. */
#define FENCE         "proxy"
#define RECORD        FENCE "/raftkv-origin"
#define FORMER_FOLDER "former.%" PRIu64 /* in raftkv/; see struct origin */
#define SNAP_FOLDER   "member/snap"
#define WAL_FOLDER    "member/wal"
#define SEAL          WAL_FOLDER "/raftkv-seal.wal"
#define SEAL_COPY     FENCE "/raftkv-seal"
enum { SEAL_BYTES = 256 };

/* The end of one of etcd's logs. Its index is 0 if there is no log. */
struct log_tip {
    uint64_t term, index;
};

static inline bool tip_precedes(struct log_tip a, struct log_tip b)
{
    return a.term != b.term ? a.term < b.term : a.index < b.index;
}

/* A leader never rewrites its own entries, so a log of the same term that is as long contains the other. */
static inline bool tip_contains(struct log_tip own, struct log_tip other)
{
    return own.term == other.term && own.index >= other.index;
}

/* What a member has recorded of etcd's files when it shut etcd out. */
struct origin {
    uint64_t fingerprint; /* 0: there were none */
    struct log_tip tip;
    uint64_t attempt; /* the lowest attempt of a conversion that it may take part in */
    /* 1: its cluster will never open, so its files are deleted. A larger number is the time, in seconds, at which a new
     * member took its place; its files then move into a folder that is named after that time. */
    uint64_t wipes;
    uint64_t opened; /* 1: its own files have served, so they may have writes that etcd's lack */
    bool inferred;   /* the record is damaged, but the seal shows that the cluster has opened */
};

struct directory {
    enum directory_kind kind;
    uint64_t fingerprint; /* of etcd's files; 0: there are none, or they are retired */
    uint64_t serial;      /* of the seal; 0: it is not complete */
    bool damaged;         /* the record or a half of the seal; all three are then replaced */
    bool lost;            /* RaftKV has served here, but its data is gone */
    bool placeholder;     /* the only sign of that is a database without buckets */
};

/* What a node says of itself in a hello, besides struct hello. */
struct statement {
    struct digest cluster; /* that it has or would found; zero while it does not know */
    struct log_tip tip;
    bool leads;
};

struct surveyed {
    struct dropin *dropin;
    struct member_address asked;
    bool answered; /* the remaining fields are valid */
    char why[200]; /* otherwise: why it has not */
    struct hello hello;
    struct statement says;
    uint64_t format; /* the latest data format that it reads */
};

enum reading_kind { READING_IMAGE, READING_PAGE, READING_ORIGIN, READING_SEAL };

/* The one piece of work that the thread has at a time. The loop may read `dir` and `image` in between. */
struct reading {
    struct work work;
    struct worker *worker; /* NULL until there is work */
    bool busy, cancelled;  /* the second is atomic */
    unsigned share;        /* atomic: the progress of a build, from 0 to 1000 */
    void (*done_with)(struct dropin *d);
    struct etcd_dir *dir;
    struct etcd_image *image;
    uint64_t index; /* READING_IMAGE: that of the image; 0 stands for the end of the log */
    /* The results. */
    int code;
    struct err err;
    uint64_t fingerprint; /* of the locked files, once an image of the whole log was built */
    struct buf page;
    bool done;
    unsigned copied; /* from 0 to 1000 */
};

enum { RETENTION_SAMPLES = 61 };

struct retention {
    struct {
        uint64_t at_us, history_bytes;
        kv_version version;
    } samples[RETENTION_SAMPLES];
    uint64_t count;           /* of all samples that were taken */
    uint64_t compacted_bytes; /* `history_bytes` of the last sample that was compacted */

    uint64_t count_due_us;    /* the data size is not asked for again before this time */
    kv_version flushed_floor; /* the floor for which a flush was last hurried */
    /* While the data exceeds the quota without an alarm: the compaction that may still lower it, and until when. */
    kv_version awaited;
    uint64_t awaited_until_us;
};

struct counted_keys {
    raft_index index; /* 0: there is no count */
    uint64_t keys;
};

struct key_count {
    struct counted_keys known;
    uint64_t due_us;
    bool busy; /* the state machine thread has the remaining fields */
    struct replica_request request;
    struct machine_read read;
    struct counted_keys found;
};

struct dropin {
    struct member *member;
    const struct member_etcd *options;
    struct loop_timer *timer;
    bool stopped;
    struct origin origin;
    bool fenced;     /* `origin` is on the disk */
    char doing[800]; /* why the member serves no clients yet */
    uint64_t doing_said_us;
    uint64_t seal_due_us;
    raft_index sealed_index; /* what had been applied when the seal was last written */
    bool seals_at_close;

    /* If member/ was emptied: the member whose files remain, and the refusal unless it has been replaced. */
    raft_id former_id;
    struct err emptied;

    /* The cluster that this node would found, and its place there. They are known once `id` is not 0. */
    raft_id id;
    struct membership founders;
    struct digest cluster;
    bool entering, founds; /* the decision has been made */
    struct disk_cluster write;

    /* For a node that joins: the founders, and the members that they list. */
    struct membership contacts;
    struct surveyed surveyed[RAFT_MEMBERS_MAX];
    uint32_t surveyed_count, unanswered;
    char statement[128];

    struct reading reading;

    /* A leader's work. It has at most one entry or one read of the state in flight. */
    struct replica_request request;
    bool waits;
    raft_term term;
    struct machine_read read;
    struct mirror record; /* as last read */
    int read_code;
    uint64_t short_said_us; /* when it last warned that the conversion lacks space */
    uint64_t held_us;       /* when it last saw a member that has the chosen log */

    struct retention retention;
    struct key_count key_count;
    raft_id outdated_told; /* the last member whose earlier release has been logged */
};

/* ---- dropin.c ---- */
void dropin_wake(struct dropin *d); /* makes the timer due */
/* Sets `doing`, and logs it now and then. */
[[gnu::format(printf, 2, 3)]] void dropin_doing(struct dropin *d, const char *fmt, ...);
/* Returns whether this member leads, has applied its whole log, and has no work in flight. */
bool dropin_may_decide(const struct dropin *d);
/* Proposes an entry, and wakes the timer when it has been applied. Returns false if it is refused for now. */
bool dropin_propose(struct dropin *d, struct command *command, struct replica_answer *refusal);

/* ---- key_count.c ---- */
void key_count_iterate(struct dropin *d, uint64_t now_us);

/* ---- origin.c ---- */
/* These run before the data directory is opened, and after the log has been. */
int origin_prepare(struct dropin *d, struct err *err);
int origin_verify(struct dropin *d, struct err *err);
/* Shuts etcd out, and stores d->origin. It blocks. */
int origin_store(const struct dropin *d, struct err *err);
int origin_load(const char *data_dir, struct origin *o, bool *found, struct err *err);
/* Retires etcd's files and seals member/, or renews the seal. It blocks. A failure is only logged, because the
 * member can serve meanwhile, and the next call continues. */
void origin_seal(const struct dropin *d);

/* ---- directory.c ---- */
const char *directory_path(const char *folder, const char *name, char out[PATH_MAX]);
void directory_wal_path(const char *data_dir, const char *wal_dir, char out[PATH_MAX]);
void directory_seal_text(uint64_t serial, char out[SEAL_BYTES]);
/* `has_cluster` says whether RaftKV's log belongs to one. `out->kind` is also set if it fails. */
int directory_examine(const char *data_dir, const char *wal_dir, bool has_cluster,
                      struct directory *out, struct err *err);
int directory_refuse_lost(const char *data_dir, const struct directory *found, struct err *err);

/* ---- survey.c ---- */
/* Asks those of the members that `wanted` accepts, or all if that is NULL, and calls `dropin_surveyed` once all have
 * answered or failed. It does nothing while a survey runs. */
void survey_begin(struct dropin *d, const struct membership *members,
                  bool (*wanted)(const struct member_address *a));
void dropin_surveyed(struct dropin *d);
/* Returns whether the node that has answered is that member of this member's cluster. */
bool survey_is_member(const struct surveyed *s);

/* ---- bootstrap.c ---- */
int bootstrap_start(struct dropin *d, struct err *err);
void bootstrap_iterate(struct dropin *d);
void bootstrap_surveyed(struct dropin *d);
/* Stops the node, so that it starts again without its files and takes part in this attempt. */
void bootstrap_again(struct dropin *d, uint64_t attempt);

/* ---- reader_thread.c ---- */
/* `done` runs on the loop if the work succeeds. Otherwise the member gives up. */
void reader_thread_post(struct dropin *d, enum reading_kind kind, void (*done)(struct dropin *d));
void reader_thread_close(struct dropin *d); /* waits for the thread */

/* ---- conversion.c ---- */
void conversion_iterate(struct dropin *d);
void conversion_surveyed(struct dropin *d);

/* ---- claims.c ---- */
bool claims_iterate(struct dropin *d); /* returns whether a member is unclaimed */
void claims_surveyed(struct dropin *d);

/* ---- retention.c ---- */
void retention_iterate(struct dropin *d, uint64_t now_us);

#endif
