/*
 * Answers to GETs that are given again without asking the state machine.
 *
 * What is kept for a key is what the state machine would answer after all entries that were handed
 * to it: whoever hands it entries says so here first, and what they write is forgotten, also if a
 * condition of theirs will not hold. So a read that may be evaluated now may be answered from here
 * now. What comes back from the state machine is kept only if nothing that was handed over since
 * has written it.
 *
 * Keys share 64-byte sets of four, the last one used first; the last one of a set goes first, and
 * over `bytes_max` those of all sets in turn. Loop thread only; no I/O, no clock.
 */
#ifndef RAFTKV_POLICY_READ_CACHE_H
#define RAFTKV_POLICY_READ_CACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/kv/entry.h"

struct read_cache;

struct read_cache *read_cache_new(size_t bytes_max); /* 0: keeps nothing, and costs nothing */
void read_cache_free(struct read_cache *c);

/* These go to the state machine next. */
void read_cache_handed(struct read_cache *c, struct entry *const *entries, size_t count);
/* The state machine begins anew, after `index`: a start, or a snapshot that was installed. */
void read_cache_reset(struct read_cache *c, raft_index index);

/* `raw`: of the two forms of an answer, the value's bytes alone. */
struct read_answer {
    bool raw;
    uint64_t version, timestamp_ms;
    raft_index index; /* up to which the state is told */
};

/* It will be asked for soon: only makes that quicker. */
void read_cache_expect(struct read_cache *c, struct slice key);
/* What to answer now: fills `a` but for `raw`, which it asks for, and appends the body. */
bool read_cache_find(struct read_cache *c, struct slice key, struct read_answer *a,
                     struct buf *body);
/* What the state machine answered, at a->index. */
void read_cache_keep(struct read_cache *c, struct slice key, const struct read_answer *a,
                     struct slice body);

struct read_cache_stats {
    uint64_t hits, misses;
    size_t bytes;
};
void read_cache_stats(const struct read_cache *c, struct read_cache_stats *out);

#endif
