/*
 * The workloads whose history consists of versioned records (lib/history/ledger.h): transactions,
 * watches and locks. They check nothing themselves. Each call is recorded with the reply that the
 * node gave, and the history is judged afterwards.
 *
 * The first watcher of each workload follows all keys for the whole run. Its events show which of
 * the writes with an unknown outcome were applied, and when leases ended.
 */
#ifndef RAFTKV_RUN_VERSIONED_H
#define RAFTKV_RUN_VERSIONED_H

#include "lib/run/workload.h"

/* versioned_load.c */
bool versioned_prepare(struct worker *w);
void txn_load_step(struct worker *w);
void watch_load_step(struct worker *w);
void lock_load_step(struct worker *w);
bool versioned_finish(struct worker *w);

/* versioned_watch.c */
/* The loop of watcher number `which`. It returns when the load stops. */
void watcher_run(struct worker *w, uint32_t which);
/* Continues the first watcher, after its thread has ended, until it has passed `version`. */
bool watcher_catch_up(struct worker *w, uint64_t version);

#endif
