/*
 * The tail of the log in memory, as references to consecutive entries. Entries that are not
 * durable yet must stay here. A bounded number of bytes is kept beyond that, so that neither the
 * state machine nor followers that keep up have to wait for the disk.
 */
#ifndef RAFTKV_REPLICA_LOG_CACHE_H
#define RAFTKV_REPLICA_LOG_CACHE_H

#include <stddef.h>
#include <stdint.h>

#include "lib/kv/entry.h"

/* The number of entries is limited too, because a small entry takes three times its payload in
 * memory. */
enum { LOG_CACHE_ENTRIES = 100000 };

struct log_cache {
    struct entry **ring; /* an entry is at ring[index & mask] */
    size_t mask;         /* capacity - 1 */
    raft_index first;    /* the first entry held; equals `next` if the cache is empty */
    raft_index next;     /* one past the last entry held */
    uint64_t bytes;      /* the total size of the payloads */
};

/* Creates an empty cache whose first entry will have index `next`. */
void log_cache_init(struct log_cache *c, raft_index next);
void log_cache_release(struct log_cache *c);
/* The entry's index must be c->next. The cache takes its own reference. */
void log_cache_append(struct log_cache *c, struct entry *e);
/* Drops the entries at and after `from`. */
void log_cache_truncate(struct log_cache *c, raft_index from);
/* Returns true if the cache exceeds `bytes_max` or LOG_CACHE_ENTRIES. */
bool log_cache_over(const struct log_cache *c, uint64_t bytes_max);
/* Drops the oldest entries while the cache exceeds its limits, but none at or after `keep`. */
void log_cache_trim(struct log_cache *c, raft_index keep, uint64_t bytes_max);
void log_cache_reset(struct log_cache *c, raft_index next); /* drops all entries */
/* Returns a borrowed entry, or NULL if it is not cached. */
struct entry *log_cache_get(const struct log_cache *c, raft_index index);

#endif
