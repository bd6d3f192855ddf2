/*
 * The workloads whose history consists of versioned records (lib/check/history/ledger/ledger.h): transactions,
 * watches and locks. They check nothing themselves. Each call is recorded with the reply that the
 * node gave, and the history is judged afterwards.
 *
 * The first watcher of each workload follows all keys for the whole run. Its events show which of
 * the writes with an unknown outcome were applied, and when leases ended.
 */
#ifndef RAFTKV_RUN_VERSIONED_H
#define RAFTKV_RUN_VERSIONED_H

#include "lib/check/run/workload.h"
#include "lib/json/client_replies.h"

/* versioned_load.c */
bool versioned_prepare(struct worker *w);
void txn_load_step(struct worker *w);
void watch_load_step(struct worker *w);
void lock_load_step(struct worker *w);
bool versioned_finish(struct worker *w);

/* etcd_load.c */
bool etcd_load_prepare(struct worker *w);
void etcd_load_txn_step(struct worker *w);
void etcd_load_watch_step(struct worker *w);
void etcd_load_lock_step(struct worker *w);
bool etcd_load_finish(struct worker *w);
/* Marks the deletes that were caused by the end of a lease, which etcd's events do not say. */
void etcd_load_mark_expired(const struct load *l, struct reply_events *line);

/* versioned_watch.c */
/* The loop of watcher number `which`. It returns when the load stops. */
void watcher_run(struct worker *w, uint32_t which);
/* Continues the first watcher, after its thread has ended, until it has passed `version`. */
bool watcher_catch_up(struct worker *w, uint64_t version);

#endif
