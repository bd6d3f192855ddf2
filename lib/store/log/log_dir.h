/*
 * The log's directory is the one that has raft.db or, if that is a symbolic link, its target. The other
 * files have the name of that file with a suffix:
 *
 *     raft.db-segment-N, raft.db-segment-N-wal    a former raft.db, which is only read
 *     raft.db-segment-N-next                      the file that is about to replace raft.db, when that becomes segment N
 *     raft.db-wal-fixed                           the copy that is about to replace a WAL (log_repair.h)
 *
 * The replacement of raft.db, called a roll, takes three renames. It is decided by the first of them that reaches the disk, and
 * is then completed by whoever opens the log next.
 */
#ifndef RAFTKV_STORE_LOG_LOG_DIR_H
#define RAFTKV_STORE_LOG_LOG_DIR_H

#include <limits.h>

#include "lib/store/store_internal.h"

#define LOG_FIXED_SUFFIX "-wal-fixed"

enum { LOG_NAME_BYTES = NAME_MAX + 64 };
enum { LOG_PAGE_SMALL = 1024, LOG_PAGE_LARGE = 4096 };

struct log_dir {
    struct data_dir dir; /* it has no lock */
    char name[NAME_MAX + 1];
};

/* The caller calls log_dir_close even after an error. */
int log_dir_open(const struct data_dir *d, struct log_dir *h, struct err *err);
void log_dir_close(struct log_dir *h);

/* Returns `out`. The suffix is "", "-wal" or "-next". */
const char *log_segment_name(const struct log_dir *h, uint64_t id, const char *suffix,
                             char out[LOG_NAME_BYTES]);
/* Returns the N of a file that belongs to a segment of the log `base`, or 0. `*suffix` points into `name`. */
uint64_t log_segment_parse(const char *base, const char *name, const char **suffix);

/* Returns the page size of a file of the log, even if its header is damaged. SQLite must not have it open. */
uint32_t log_file_page_bytes(struct data_dir *d, const char *name);

/* Performs the renames of a roll that are not done yet. The next file must be on the disk, and none may be open. */
int log_dir_roll(struct log_dir *h, uint64_t id, struct err *err);
/* Completes a roll that has been decided, or deletes the next file of one that has not. */
int log_dir_settle(struct log_dir *h, struct err *err);

#endif
