/* Whether rows are the state at one index of the log, by what clients were told of their writes. */
#ifndef RAFTKV_RUN_COMMITTED_H
#define RAFTKV_RUN_COMMITTED_H

#include "lib/history/history.h"
#include "lib/kv/state.h"

/*
 * Each key must be as its last acknowledged write up to `index` left it, or as one of unknown outcome
 * may have after that. What was acknowledged before `asked_ns` must not lie past `index`. The history
 * has all writes that there were; keys and values are added to it.
 *
 * ERR_CORRUPT says what is not so. Else an error of `rows`.
 */
int committed_judge(struct history *h, uint64_t index, uint64_t asked_ns,
                    const struct state_base *rows, struct err *err);

#endif
