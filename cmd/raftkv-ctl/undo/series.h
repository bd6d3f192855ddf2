/*
 * A series is the writes of one large delete, load, revert or undo. The history does not record which command has made
 * a write, so a series is recognized by its shape: each write but the last is full, and the next follows at once.
 */
#ifndef RAFTKV_CMD_CTL_SERIES_H
#define RAFTKV_CMD_CTL_SERIES_H

#include "cmd/raftkv-ctl/undo/rows.h"

enum {
    SERIES_PAUSE_MS = 10000, /* the next write follows within this time */
    SERIES_KEYS_MIN =
        256, /* a full write looks this small under indexes, or below a longer prefix */
};

struct series {
    uint64_t first, last; /* versions */
};

/* Finds the series of the write at `version`, which was made at `time_ms`. Both versions of the result are `version` if
 * the write stands alone. The keys must belong to one shard, whose latest version is `present`. */
int series_find(struct ctl *c, const struct selection *keys, uint64_t version, uint64_t time_ms,
                uint64_t present, struct series *out, struct err *err);

#endif
