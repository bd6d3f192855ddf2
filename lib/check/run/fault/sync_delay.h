/*
 * Makes the disks of child processes slow, whatever their program is, and without privileges. A
 * seccomp filter suspends each of their calls of fsync and fdatasync, and a thread of this process
 * lets the call continue after a delay. This needs Linux 5.5.
 *
 * Each child has a place, which is an index below SYNC_DELAY_PLACES. Every function may be called
 * by any thread.
 */
#ifndef RAFTKV_RUN_SYNC_DELAY_H
#define RAFTKV_RUN_SYNC_DELAY_H

#include <stdint.h>

#include "lib/base/err.h"

enum { SYNC_DELAY_PLACES = 16 };

struct sync_delay;

/* Fails if the system does not allow such filters. */
int sync_delay_new(struct sync_delay **out, struct err *err);
/* The children must have ended, because their syncs fail from now on. `d` may be NULL. */
void sync_delay_free(struct sync_delay *d);
/* A child calls this between fork and exec, and takes over the place from any earlier child. It is
 * async-signal-safe, and sets errno if it returns false. */
bool sync_delay_enter(const struct sync_delay *d, unsigned place);
/* Sets the delay of later syncs, which is 0 at first. */
void sync_delay_set(struct sync_delay *d, unsigned place, uint32_t delay_ms);

#endif
