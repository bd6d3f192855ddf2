/*
 * Saves what is readable of the files in a data directory. The functions change that directory, so it must be a
 * copy (data_dir_copy). Damage is reported to the sink, and is an error only if nothing can be saved.
 */
#ifndef RAFTKV_STORE_SALVAGE_H
#define RAFTKV_STORE_SALVAGE_H

#include "lib/store/inspect.h"

enum dropped_kind {
    DROPPED_KEY,   /* the key `after` */
    DROPPED_KEYS,  /* any keys strictly between `after` and `before`; an empty one means no bound */
    DROPPED_COUNT, /* the ranges of the former kind had `last` keys in all */
    DROPPED_ENTRIES, /* the log entries from `first` to `last`; if that is 0, any from `first` on */
    DROPPED_HISTORY, /* the events up to version `last` */
    DROPPED_OTHER,   /* `what` */
};

struct dropped {
    enum dropped_kind kind;
    struct slice after, before;
    uint64_t first, last;
    const char *what;
};

struct salvage_sink {
    void (*dropped)(void *self, const struct dropped *d); /* `d` is borrowed */
    void *self;
    struct inspection in; /* the copy; its sink receives notes about the damage */
};

/* ---- the log ---- */

/* A field is 0 if it cannot be read. */
struct salvaged_log {
    struct digest cluster_id;
    uint64_t kv_generation;
    raft_index base, last; /* the readable entries lie after the first, and end with the second */
    raft_term last_term;
    raft_index acknowledged; /* the member has acknowledged this entry, which may be after `last` */
    bool complete;           /* it has every entry from 1 to `last` */
    bool open_end;           /* entries after `last` may be lost */
    bool removed;
    struct salvage_stage *stage;
};

/* Collects the intact entries of raft.db and its segments. The caller releases `log` even after an error. */
int salvage_log_read(const struct salvage_sink *sink, struct salvaged_log *log, struct err *err);
/* Returns the first entry from `index` on, with a reference for the caller, or ERR_NOT_FOUND. */
int salvage_log_entry(struct salvaged_log *log, raft_index index, struct entry **out,
                      struct err *err);
void salvage_log_release(struct salvaged_log *log);

/* ---- the state ---- */

/* Corrects flipped bits in a state file, and deletes a WAL that would take the file back. `*applied` is set to
 * the file's log index, or to 0 if that cannot be read. */
int salvage_state_correct(const struct salvage_sink *sink, uint64_t generation, raft_index *applied,
                          struct err *err);

struct salvage_rebuild {
    uint64_t from, to;              /* generations; the second has no file yet */
    const struct salvaged_log *log; /* it replaces lost rows of table meta */
    bool without_auth;              /* as in struct repair_plan */
    bool lacks_rows;                /* the result: rows or sessions may be missing */
};
/* Writes a consistent state without a history from the readable rows of a state file. */
int salvage_state_rebuild(const struct salvage_sink *sink, struct salvage_rebuild *plan,
                          struct err *err);

#endif
