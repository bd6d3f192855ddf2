/*
 * A queue of records between the threads that read a watch and the one that handles its events, so that a slow
 * handler does not let the watch's position leave the history.
 *
 * The oldest record is in memory, and the others are in a temporary file without a name. If that cannot be written,
 * the queue says so once, and holds one record at a time.
 */
#ifndef RAFTKV_CMD_CTL_BACKLOG_H
#define RAFTKV_CMD_CTL_BACKLOG_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

struct backlog;

struct backlog *backlog_new(const char *directory);
void backlog_free(struct backlog *b);

/* Appends a record that is not empty, and releases it. A `limited` one waits while those of its kind fill 1 GiB of
 * the file. One thread at a time may call it. */
void backlog_put_take(struct backlog *b, struct buf *record, bool limited);
/* Waits for the oldest record. It is empty if the queue is closed and has no more. The caller releases it. */
int backlog_get(struct backlog *b, struct buf *record, struct err *err);
/* From now on, no call waits, and new records are dropped. */
void backlog_close(struct backlog *b);

#endif
