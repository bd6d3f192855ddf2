/*
 * Memtables, and the overlay: a hash index over all memtables of a state. The overlay finds a
 * key's newest row in one lookup, however many memtables wait for the flusher. In names such as
 * `overlay_bytes`, and outside lib/kv, "overlay" means the whole write buffer.
 *
 * Two threads use a frozen memtable concurrently, but they use different fields. The flusher
 * reads those that no longer change, such as the key, value and version. The state machine
 * thread changes those that link a row into the overlay (`link`, `older`, `newer`) and into the
 * tree (`node`).
 */
#ifndef RAFTKV_KV_MEMTABLE_INTERNAL_H
#define RAFTKV_KV_MEMTABLE_INTERNAL_H

#include <bsd/sys/queue.h>
#include <bsd/sys/tree.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/kv/hash_index_internal.h"
#include "lib/kv/state.h"

struct memrow {
    struct hash_link link; /* only the newest row of a key is in the overlay */
    struct memrow *older;  /* the key's other rows are chained to it, newest first */
    struct memrow *newer;
    RB_ENTRY(memrow) node;
    uint64_t table;      /* the number of its memtable */
    struct entry *entry; /* a reference to the entry that the key and value point into */
    struct row row;
    bool deleted;
};

RB_HEAD(memrow_tree, memrow);

/* A membership takes nearly 6 KiB and rarely changes, and every memtable needs one, so the state
 * and its memtables share it. Only the state machine thread changes the reference count; the
 * flusher only reads the value. */
struct shared_membership {
    uint32_t references;
    struct membership value;
};

struct shared_membership *shared_membership_new(const struct membership *value);
struct shared_membership *shared_membership_ref(struct shared_membership *m);
void shared_membership_unref(struct shared_membership *m); /* accepts NULL */

struct session_record {
    struct session session;
    bool gone;
};

enum { MEMROW_CHUNK_FIRST = 16, MEMROW_CHUNK_MAX = 512 };

struct memrow_chunk {
    SLIST_ENTRY(memrow_chunk) chunks;
    uint32_t used, space;
    struct memrow rows[];
};

SLIST_HEAD(memrow_chunks, memrow_chunk);

struct memtable {
    TAILQ_ENTRY(memtable) tables;
    uint64_t number;
    raft_index first, last; /* its range of log indexes; last == first-1 if it is empty */
    raft_term last_term;
    uint64_t cluster_time_ms; /* this field and the next two are set when it is frozen */
    struct digest sessions_digest;
    struct shared_membership *membership;
    uint64_t bytes;
    uint32_t row_count;
    /* If true, all rows are in the tree `rows`, and new rows are inserted immediately. If false,
     * the tree is empty. */
    bool in_order;
    bool scanned;
    struct memrow_tree rows; /* for scans */
    struct memrow_chunks chunks;
    struct session_record *sessions;
    uint32_t session_count, session_space;
};

struct memtable *memtable_new(uint64_t number, raft_index first, bool in_order);
/* Drops up to `rows` rows, and removes them from `overlay` unless that is NULL. Returns false
 * when no row is left. Only the oldest memtable of a state may be dropped, and afterwards it may
 * only be dropped further or freed. */
bool memtable_drop(struct memtable *m, struct hash_index *overlay, uint32_t rows);
void memtable_free(struct memtable *m, struct hash_index *overlay); /* drops the remaining rows */
bool memtable_empty(const struct memtable *m);

struct memrow *overlay_find(const struct hash_index *overlay, struct slice key, uint64_t hash);
/* Writes a row into the active memtable. `newest` is the result of overlay_find for its key. The
 * key and value point into `e`. */
void memtable_write(struct memtable *m, struct hash_index *overlay, struct memrow *newest,
                    uint64_t hash, struct entry *e, const struct row *row, bool deleted);
/* Records the current contents of a session. `*record` is its position in this memtable, and is
 * assigned here if `fresh` says that it has none yet. */
void memtable_note_session(struct memtable *m, const struct session *session, bool gone, bool fresh,
                           uint32_t *record);

/* Returns the first row with a key >= `from` or, if `reverse`, the last row with a key < `from`.
 * An empty `from` selects the first or the last row of all. */
struct memrow *memtable_seek(struct memtable *m, struct slice from, bool reverse);
struct memrow *memtable_step(struct memrow *row, bool reverse);

#endif
