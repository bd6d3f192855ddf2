/*
 * Writes a large file sequentially on a background thread, so that the caller can fetch the next
 * pieces meanwhile. Data is written back to disk as it arrives, because one sync of the whole
 * file would delay the syncs of a node on the same disk.
 *
 * Write errors are returned as errno values. Nothing more is written after the first error.
 */
#ifndef RAFTKV_VERIFY_WRITE_BEHIND_INTERNAL_H
#define RAFTKV_VERIFY_WRITE_BEHIND_INTERNAL_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

struct write_behind;
int write_behind_start(int fd, struct write_behind **out, struct err *err);
/* Takes over the bytes, and leaves an empty buffer in their place. An error refers to an earlier
 * piece. */
int write_behind_add(struct write_behind *w, struct buf *bytes);
/* Waits until everything is written, though not synced, and frees the writer. Accepts NULL. */
int write_behind_end(struct write_behind *w);

#endif
