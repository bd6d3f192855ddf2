/* Lets other threads see when a thread last ended a sync. They can thus tell a long series of slow
 * syncs from a disk that hangs. */
#ifndef RAFTKV_STORE_SYNC_CLOCK_H
#define RAFTKV_STORE_SYNC_CLOCK_H

#include <stdatomic.h>

/* From now on, the calling thread stores the end of each of its syncs in `*synced_us`. */
void sync_clock_attach(atomic_uint_least64_t *synced_us);
void sync_clock_note(void); /* a sync has ended */

#endif
