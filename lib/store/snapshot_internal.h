/* Shared by snapshot.c (taking, sending) and snapshot_receive.c. */
#ifndef RAFTKV_STORE_SNAPSHOT_INTERNAL_H
#define RAFTKV_STORE_SNAPSHOT_INTERNAL_H

#include "lib/store/store_internal.h"

/* A copy that is being made, or anything that is being deleted. */
#define SNAPSHOT_TEMPORARY "snapshot.tmp"

/* What another thread may set, by an atomic store; NULL: never. */
static inline bool snapshot_is_set(const volatile bool *flag)
{
    return flag && __atomic_load_n(flag, __ATOMIC_RELAXED);
}

int snapshot_cancelled(struct err *err); /* sets and returns ERR_AGAIN */

/* Reads the whole file. `cancelled` (may be NULL) set: ERR_AGAIN. */
int snapshot_checksum(struct plain_file *f, const volatile bool *cancelled, uint64_t *bytes,
                      uint32_t *crc, struct err *err);

/* delete.c: a missing file is fine. `cancelled` set: ERR_AGAIN, and a large one is left, or some of
 * it under the temporary name, until the next kv_store_clean. */
int store_delete(struct data_dir *dir, const char *name, const volatile bool *cancelled,
                 struct err *err);
/* The same for what is in a file that stays. */
int store_empty(struct plain_file *f, const volatile bool *cancelled, struct err *err);

#endif
