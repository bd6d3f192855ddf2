/* The changes of selected keys in the history, which are read with a watch. */
#ifndef RAFTKV_CMD_CTL_CHANGES_H
#define RAFTKV_CMD_CTL_CHANGES_H

#include "cmd/raftkv-ctl/undo/rows.h"

struct changes {
    struct selection keys;
    uint64_t first, last; /* versions; `last` must not lie in the future */
    bool with_values, with_replaced_rows;
    /* Gets one or more events of one version. A version that is too large for a watch comes in several calls, in the
     * order of its keys, and without values or replaced rows. Returning false ends the reading. */
    bool (*visit)(void *argument, const struct reply_events *version);
    void *argument;
    /* After ERR_CROSS_SHARD, a key of the selection at which another shard begins. It may be empty. */
    uint8_t border[LIMIT_KEY_BYTES];
    size_t border_len;
};
int changes_read(struct ctl *c, struct changes *changes, struct err *err);
/* Reads from `first` on, or from the beginning of the history if that is later. It updates `first`. */
int changes_read_retained(struct ctl *c, struct changes *changes, struct err *err);

#endif
