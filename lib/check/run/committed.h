/*
 * Checks that a set of rows is the state at one log index, judging by the responses that clients
 * received for their writes.
 */
#ifndef RAFTKV_RUN_COMMITTED_H
#define RAFTKV_RUN_COMMITTED_H

#include "lib/check/history/history.h"
#include "lib/kv/state.h"

/*
 * Each key must hold the result of its last acknowledged write up to `index`, or of a later
 * write with an unknown outcome. A write that was acknowledged before `asked_ns` must not have
 * an index above `index`. The history must contain every write; this function adds keys and
 * values to it.
 *
 * Returns ERR_CORRUPT with a description of the first mismatch, or an error from reading `rows`.
 */
int committed_judge(struct history *h, uint64_t index, uint64_t asked_ns,
                    const struct state_base *rows, struct err *err);

#endif
