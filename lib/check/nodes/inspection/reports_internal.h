/* What the checks of reports share; see reports.c. */
#ifndef RAFTKV_NODES_REPORTS_INTERNAL_H
#define RAFTKV_NODES_REPORTS_INTERNAL_H

#include "lib/check/nodes/client/client_internal.h"

/* ---- reports.c ---- */
void require(const struct call *call, bool holds, const char *otherwise);
bool says(const json_t *object, const char *name, const char *word);
const struct commit *commit_at(const struct cluster *c, uint64_t index); /* or NULL */
/* Returns whether the cluster had that many keys, and had them at that index unless it is 0. */
bool had_keys(const struct call *call, uint64_t count, uint64_t index);

/* Iterates over the commits that the cluster had applied by the end of the call, from the latest one back. */
#define EACH_EARLIER(x, call)                                                                      \
    for (const struct commit *(x) = cluster_at((call)->node->cluster, (call)->ended_at); (x);      \
         (x) = commit_at((x)->cluster, (x)->index - 1))

/* ---- raft_states.c ---- */

enum core_field {
    CORE_TERM,
    CORE_LEADS,
    CORE_FIRST,
    CORE_SNAPSHOT,
    CORE_APPLIED, /* as the replica has heard it */
    CORE_COMMIT,
    CORE_DURABLE,
    CORE_LAST,
    CORE_CONFIGURATION, /* the index of the latest one */
    CORE_FIELDS,
};
/* Returns whether the node's core had all these numbers of the reply at one moment of the call. `names` has the name of
 * each field in the reply, or NULL. */
bool raft_states_had(const struct node *n, const struct call *call,
                     const char *const names[CORE_FIELDS]);
/* Returns the highest index that the node had on its disk by the end of the call. */
uint64_t raft_states_last(const struct node *n, int field); /* 0 if it has had no core */
uint64_t raft_states_durable(const struct node *n, const struct call *call);
/* Returns whether one process of the node has run from the start of `earlier` to the end of `later`. */
bool raft_states_lasted(const struct call *earlier, const struct call *later);

/* ---- metrics.c ---- */
json_t *metrics_from_http(const struct stream *s, json_t *body);
void check_metrics(const struct call *call);

#endif
