/*
 * Memtables, and the row hash: a hash index over all memtables of a state. The row hash finds a
 * key's newest row in one lookup, however many memtables wait for the flusher. Keys and system
 * rows have one each.
 *
 * Two threads use a frozen memtable concurrently, but they use different fields. The flusher
 * reads those that no longer change, such as the key, value and version. The state machine
 * thread changes those that link a row into the row hash (`link`, `older`, `newer`) and into the
 * tree (`node`), and it fills in `row.created` and `row.writes` when they are first needed.
 */
#ifndef RAFTKV_KV_MEMTABLE_INTERNAL_H
#define RAFTKV_KV_MEMTABLE_INTERNAL_H

#include <bsd/sys/queue.h>
#include <bsd/sys/tree.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/kv/hash_index_internal.h"
#include "lib/kv/lazy_sort_internal.h"
#include "lib/kv/state.h"

enum table { TABLE_KEYS, TABLE_SYSTEM, TABLES };

struct memrow {
    struct hash_link link; /* only the newest row of a key is in the row hash */
    struct memrow *older;  /* the key's other rows are chained to it, newest first */
    struct memrow *newer;
    RB_ENTRY(memrow) node;
    uint64_t table;      /* the number of its memtable */
    struct entry *entry; /* a reference to the entry that the key and value point into */
    struct row row;
    uint32_t position; /* among the rows of its list in its memtable */
    uint16_t step;     /* as in struct event */
    bool deleted : 1, expired : 1, in_tree : 1;
    bool event; /* it is part of the history, so a later write does not overwrite it */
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
    TAILQ_ENTRY(memrow_chunk) chunks;
    uint32_t dropped, used, space;
    struct memrow rows[];
};

TAILQ_HEAD(memrow_chunks, memrow_chunk);

/* The rows of one table in a memtable. */
struct memrows {
    uint32_t count, event_count;
    /* If true, the newest row of each key is in `tree` or else in `early`, and new rows are inserted
     * into the tree immediately. If false, both are empty. */
    bool in_order;
    bool scanned;
    struct memrow_tree tree;
    struct lazy_sort early; /* the rows that were written before the first scan */
    /* Two lists in the order of writing, which `memrow.event` selects. No key is in both. */
    struct memrow_chunks chunks[2];
};

struct memtable {
    TAILQ_ENTRY(memtable) tables;
    uint64_t number;
    raft_index first, last; /* its range of log indexes; last == first-1 if it is empty */
    raft_term last_term;
    uint64_t cluster_time_ms; /* this field and the next three are set when it is frozen */
    struct state_header header;
    struct digest sessions_digest;
    struct shared_membership *membership;
    uint64_t bytes;
    uint64_t overflow_bytes; /* see growth.h */
    uint64_t data_bytes;     /* see memtable_data_bytes */
    uint32_t row_count;      /* in both tables */
    bool keeps_history;      /* false in format 2, and while the role is MIRROR_COPYING */
    struct memrows rows[TABLES];
    struct bulk *bulk; /* the bulk delete that ends it, or NULL */
    struct session_record *sessions;
    uint32_t session_count, session_space;
};

struct memtable *memtable_new(uint64_t number, raft_index first, bool in_order, bool keeps_history);
/* Drops up to `rows` rows, oldest first, and removes them from `row_hashes` unless that is NULL. Returns false
 * when no row is left. Only the oldest memtable of a state may be dropped, and afterwards it may
 * only be dropped further or freed. */
bool memtable_drop(struct memtable *m, struct hash_index row_hashes[TABLES], uint32_t rows);
/* Drops the remaining rows first. */
void memtable_free(struct memtable *m, struct hash_index row_hashes[TABLES]);
bool memtable_empty(const struct memtable *m);

struct memrow *row_hash_find(const struct hash_index *row_hash, struct slice key, uint64_t hash);

/* A row that is about to be written. */
struct memwrite {
    enum table table;
    uint64_t hash;         /* the key's hash in the table's row hash */
    struct memrow *newest; /* the result of row_hash_find */
    struct entry *entry;   /* the key and value point into it */
    struct row row;
    bool deleted, expired;
    bool silent; /* it is not an event, even if the memtable keeps history */
    uint16_t step;
};
/* Writes a row into the active memtable. Only state_write calls it. */
void memtable_write(struct memtable *m, struct hash_index row_hashes[TABLES],
                    const struct memwrite *w);
/* Records the current contents of a session. `*record` is its position in this memtable, and is
 * assigned here if `fresh` says that it has none yet. */
void memtable_note_session(struct memtable *m, const struct session *session, bool gone, bool fresh,
                           uint32_t *record);

/* The two sorted runs as which a scan reads each memtable. If both have a key, the row in the first
 * one is newer. */
enum memrun { MEMRUN_TREE, MEMRUN_EARLY, MEMRUNS };

struct memcursor {
    struct memrow *row;      /* NULL at the end */
    struct lazy_sort *early; /* the run MEMRUN_EARLY, or NULL for a cursor in the tree */
    uint32_t rank;
};
/* Finds the first row with a key >= `from` or, if `reverse`, the last row with a key < `from`.
 * An empty `from` selects the first or the last row of all. */
struct memcursor memtable_seek(struct memtable *m, enum table table, enum memrun run,
                               struct slice from, bool reverse);
void memtable_step(struct memcursor *c, bool reverse);

/* A place among the events of a memtable. `chunk` is NULL at the end. */
struct memevent {
    struct memrow_chunk *chunk;
    uint32_t at;
};
/* Finds the first event that is not before (version, key). */
struct memevent memtable_event_seek(struct memtable *m, kv_version version, struct slice key);
struct memevent memtable_event_step(struct memevent e);

#endif
