/*
 * Turns the writes that a promotion has lost into lines of input for the batch command.
 *
 * Each key appears once, with its last lost value and the condition that it is still as the standby had it. A second line
 * for a key could have no such condition, because the version that the first one gives it is not known. Versions that
 * share a key therefore form one group, which gets one line, so that no transaction is replayed in part.
 */
#ifndef RAFTKV_CMD_CTL_MIRROR_REPLAY_H
#define RAFTKV_CMD_CTL_MIRROR_REPLAY_H

#include "cmd/raftkv-ctl/ctl.h"

/* The lost writes that have been collected. A zeroed struct is empty. */
struct mirror_replay {
    struct replay_key **slots; /* a hash table with linear probing, which is at most half full */
    size_t slot_count, key_count;
    size_t *joined; /* for each version, by its position: a later one of its group, or itself */
    size_t version_count;
    uint64_t version; /* that of the last event */
};

/* Adds a lost event. The events must come in the order of their versions. */
[[nodiscard]] int mirror_replay_add(struct mirror_replay *r, const struct reply_event *e,
                                    struct err *err);
/* Prints the lines, and returns the number of keys that it has left out because they have leases. */
[[nodiscard]] uint64_t mirror_replay_print(struct mirror_replay *r);
void mirror_replay_release(struct mirror_replay *r);

#endif
