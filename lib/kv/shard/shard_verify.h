/* What the checks of stopped nodes need to know about shards. */
#ifndef RAFTKV_KV_SHARD_VERIFY_H
#define RAFTKV_KV_SHARD_VERIFY_H

#include "lib/kv/mirror/mirror_verify.h"

/* Checks the map and the position against the header, and that the state has no keys of other shards,
 * apart from those of a move. Faults go to `visit`; the result is 0 or an error from the base. */
int shard_verify(const struct state_base *base, const struct state_header *header,
                 mirror_fault_visitor *visit, void *argument, struct err *err);

struct shard_effects {
    bool purges; /* it may delete keys without naming them */
    /* The command may raise the shift, or bring rows that have the versions of another cluster. */
    bool shifts;
};
/* Reports the keys and sessions that the payload of a COMMAND_SHARD carries. */
struct shard_effects shard_step_changes(struct slice step, const struct mirror_changes *visit);

#endif
