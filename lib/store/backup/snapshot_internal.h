/* Declarations shared by snapshot.c (taking and sending), snapshot_receive.c and delete.c. */
#ifndef RAFTKV_STORE_SNAPSHOT_INTERNAL_H
#define RAFTKV_STORE_SNAPSHOT_INTERNAL_H

#include "lib/store/store_internal.h"

/* The name of a snapshot while it is being copied, and of a large file while it is being
 * deleted. */
#define SNAPSHOT_TEMPORARY "snapshot.tmp"

/* Reads a flag that another thread may set with an atomic store. NULL counts as not set. */
static inline bool snapshot_is_set(const volatile bool *flag)
{
    return flag && __atomic_load_n(flag, __ATOMIC_RELAXED);
}

int snapshot_cancelled(struct err *err); /* sets and returns ERR_AGAIN */

/* Computes the size and CRC of a file. Returns ERR_AGAIN if `cancelled` (may be NULL) is set. */
int snapshot_checksum(struct plain_file *f, const volatile bool *cancelled, uint64_t *bytes,
                      uint32_t *crc, struct err *err);

/* Deletes a file, in steps if it is large (delete.c). A missing file is not an error. A link to a
 * state takes its target along (kv_link.h). If
 * `cancelled` is set, this returns ERR_AGAIN and leaves a large file, or its remainder under
 * SNAPSHOT_TEMPORARY, for the next kv_store_clean. */
int store_delete(struct data_dir *dir, const char *name, const volatile bool *cancelled,
                 struct err *err);
/* Truncates an open file to zero bytes, in the same steps. */
int store_empty(struct plain_file *f, const volatile bool *cancelled, struct err *err);

#endif
