/*
 * A checkpoint of kv.db that runs in steps, so that flushes can take place between them.
 *
 * SQLite cannot resume a checkpoint, but it lets another connection write while one is in
 * progress. The checkpoint therefore has a connection and a thread of its own, and pauses between
 * two page writes. That thread runs only while its owner waits in long_checkpoint_step, so the
 * two connections are never active at the same time.
 */
#ifndef RAFTKV_STORE_LONG_CHECKPOINT_H
#define RAFTKV_STORE_LONG_CHECKPOINT_H

#include <stdatomic.h>
#include <stdint.h>

#include "lib/base/err.h"

struct long_checkpoint;

/* Logs the cause and returns NULL if the file cannot be opened or no thread can be started.
 * Once any thread has set `cancelled`, a step fails before its next write. */
struct long_checkpoint *long_checkpoint_new(const char *path, const atomic_bool *cancelled);

/* Writes up to `pages` pages, paced with `throttled` (write_pace.h). If the checkpoint ends or
 * fails, it is freed and `*checkpoint` becomes NULL. `*moved` is set only when it ends, to the
 * number of frames of the WAL that are now in the file. They need not be synced yet. */
int long_checkpoint_step(struct long_checkpoint **checkpoint, uint64_t pages,
                         const atomic_bool *throttled, int *moved, struct err *err);

/* Frees the checkpoint without another write. The WAL still has all its frames. Accepts NULL. */
void long_checkpoint_abandon(struct long_checkpoint *checkpoint);

#endif
