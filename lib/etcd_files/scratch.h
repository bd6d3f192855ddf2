/*
 * The versions of etcd's keys, and its leases, in a temporary SQLite file. etcd orders its rows by revision, and
 * keeps their index by key in memory. This file takes the place of that index. Values stay in etcd's files.
 *
 * The first error is kept. From then on changes are ignored and nothing is found, so a caller needs to ask
 * scratch_status only now and then.
 */
#ifndef RAFTKV_ETCD_FILES_SCRATCH_H
#define RAFTKV_ETCD_FILES_SCRATCH_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

#define SCRATCH_NAME "etcd-index.tmp"

/* Where a value lies. File 0 is the database, and file 1 is the first segment of the WAL. */
struct scratch_value {
    uint64_t offset;
    uint32_t file, len;
};

struct scratch_row {
    struct slice key;
    uint64_t revision, created, writes; /* `writes` is 0 in a delete */
    int64_t lease;
    struct scratch_value value;
    uint16_t step; /* only in the events; as in struct event */
};

/* The row is valid during the call. Returning false ends the scan. */
typedef bool scratch_visitor(void *argument, const struct scratch_row *row);

struct scratch;

/* Replaces any file of that name. Rows up to the revision `compacted` will not be events. */
int scratch_open(const char *directory, uint64_t compacted, struct scratch **out, struct err *err);
void scratch_close(struct scratch *s); /* deletes the file; `s` may be NULL */
int scratch_status(const struct scratch *s, struct err *err);
uint64_t scratch_bytes(struct scratch *s);
uint64_t scratch_disk_bytes(
    const struct scratch *s); /* without the pages that are only in the cache */

/* ---- keys ---- */

/* Rows must come in etcd's order. They are added in batches until scratch_loaded, which must precede any read. */
void scratch_add(struct scratch *s, const struct scratch_row *row);
void scratch_loaded(struct scratch *s);
/* Returns the last revision that cannot be a version of RaftKV's history, or 0. Such a revision changes one key
 * twice, or is too large. */
uint64_t scratch_irregular(const struct scratch *s);

/* Returns whether the key exists. */
bool scratch_get(struct scratch *s, struct slice key, struct scratch_row *out);
/* Visits the keys that exist at a revision, from `low` up to `high` (exclusive; empty: unbounded). The visitor
 * may add a row for its key, and must not begin another such scan. */
void scratch_keys(struct scratch *s, struct slice low, struct slice high, uint64_t revision,
                  scratch_visitor *visit, void *argument);
/* Visits all rows, by key and then by revision. */
void scratch_versions(struct scratch *s, scratch_visitor *visit, void *argument);
/* Visits the events by revision and key. It begins after this revision and key, and then skips `skip`. They lack
 * `created`, and their `writes` is 0 or 1. */
void scratch_events(struct scratch *s, uint64_t revision, struct slice after, uint32_t skip,
                    scratch_visitor *visit, void *argument);

/* ---- leases ---- */

void scratch_grant(struct scratch *s, int64_t id, int64_t ttl); /* unless it exists */
void scratch_revoke(struct scratch *s, int64_t id);             /* this leaves its keys */
bool scratch_has_lease(struct scratch *s, int64_t id);
/* Finds the first lease whose id is at least `*id`. */
bool scratch_next_lease(struct scratch *s, int64_t *id, int64_t *ttl);
/* Visits the keys above `after` that are attached to a lease, in order. The visitor may delete its key. */
void scratch_lease_keys(struct scratch *s, int64_t id, struct slice after, scratch_visitor *visit,
                        void *argument);

#endif
