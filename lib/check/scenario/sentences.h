/*
 * The decisions of a core as plain sentences, for readers who do not know Raft. They are shown by
 * `raftkv-check scenario --play` and `--html`. Scenario files hold the terse lines of
 * lib/raft/trace_table.h instead.
 */
#ifndef RAFTKV_SCENARIO_SENTENCES_H
#define RAFTKV_SCENARIO_SENTENCES_H

#include "lib/raft/raft.h"

/* Writes what node `self` decided and why, NUL-terminated and truncated if necessary. `name`
 * converts a node id to its name. The result is empty for an unknown kind of decision. */
void scenario_sentence(const struct raft_trace *t, raft_id self, char *out, size_t out_bytes,
                       const char *(*name)(void *, raft_id), void *name_argument);

#endif
