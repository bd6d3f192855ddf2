/*
 * The file of the audit log. The event loop queues finished lines, and a thread writes them, so a full or
 * hanging disk never delays a request. A line that cannot be queued or written is dropped and counted,
 * and a line with the event "gap" says so once the file can be written again.
 *
 * All functions are called on the event loop's thread.
 */
#ifndef RAFTKV_SERVER_AUDIT_FILE_H
#define RAFTKV_SERVER_AUDIT_FILE_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

/* Refusals have a share of the queue and a limited rate, because anybody can cause them. */
enum audit_class { AUDIT_CHANGE, AUDIT_REFUSAL, AUDIT_CLASSES };

struct audit_file;

/* `path` and `node` must stay valid until the process ends. */
int audit_file_open(const char *path, const char *node, struct audit_file **out, struct err *err);
/* Returns the buffer in which the caller completes a line, which has its time and node so far. Returns
 * NULL, and counts the line as dropped, if there is no room for it. */
struct buf *audit_file_begin(struct audit_file *f, enum audit_class class);
void audit_file_end(struct audit_file *f, enum audit_class class);

struct audit_file_stats {
    uint64_t written[AUDIT_CLASSES], dropped[AUDIT_CLASSES];
    uint64_t queued_bytes;
    bool failing; /* the last attempt to write or to reopen the file has failed */
};

/* The remaining functions accept NULL. */
struct audit_file_stats audit_file_stats(struct audit_file *f);
void audit_file_iterate(
    struct audit_file *f); /* hands the lines of a loop iteration to the thread */
void audit_file_reopen(struct audit_file *f);
/* Waits up to half a second for the queued lines. Later lines are dropped. */
void audit_file_stop(struct audit_file *f);
void audit_file_free(struct audit_file *f);

#endif
