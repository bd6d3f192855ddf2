/*
 * A series is the writes of one large delete, load, revert or undo. The history does not record which command has made
 * a write, so these commands give their writes a shape by which a series is recognized:
 *
 * - Each write but the last is full.
 * - The last write of a load is large, because its keys may be in any order.
 * - The other commands proceed in the order of the keys, so their last write begins with the next key.
 *
 * Writes of other clients can have the same shapes, so a series that is found may be too long.
 */
#ifndef RAFTKV_CMD_CTL_SERIES_H
#define RAFTKV_CMD_CTL_SERIES_H

#include "cmd/raftkv-ctl/undo/rows.h"

enum {
    SERIES_PAUSE_MS = 10000,      /* the next write follows within this time */
    SERIES_LOAD_PAUSE_MS = 60000, /* a load may have to wait for its input */
    /* A large write reaches one of these. A full one looks this small under indexes. */
    SERIES_KEYS_MIN = 256,
    SERIES_LARGE_BYTES = 192 << 10,
    SERIES_FULL_BYTES = 824 << 10,
};

struct series {
    uint64_t first, last; /* versions */
};

/* Finds the series of the write at `version`, which was made at `time_ms`. Both versions of the result are `version` if
 * the write stands alone. The keys must belong to one shard, whose latest version is `present`. */
int series_find(struct ctl *c, const struct selection *keys, bool may_read_all, uint64_t version,
                uint64_t time_ms, uint64_t present, struct series *out, struct err *err);

#endif
