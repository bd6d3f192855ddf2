/*
 * A large file, written from its beginning on by a thread of its own, so that the next pieces can be
 * fetched meanwhile. They go to the disk as they come: one sync of the whole would hold up those of a
 * node on the same disk.
 *
 * Errors are values of errno. After the first one nothing more is written.
 */
#ifndef RAFTKV_VERIFY_WRITE_BEHIND_INTERNAL_H
#define RAFTKV_VERIFY_WRITE_BEHIND_INTERNAL_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

struct write_behind;
int write_behind_start(int fd, struct write_behind **out, struct err *err);
/* Takes the bytes, and leaves an empty buffer for them. The error is that of an earlier piece. */
int write_behind_add(struct write_behind *w, struct buf *bytes);
/* Waits until all is written, not synced, and frees it. NULL is fine. */
int write_behind_end(struct write_behind *w);

#endif
