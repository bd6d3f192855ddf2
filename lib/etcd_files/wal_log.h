/*
 * The Raft log that etcd's WAL holds. The WAL is only appended to, so an entry replaces all earlier ones from
 * its index on. One pass finds where the remaining entries lie.
 */
#ifndef RAFTKV_ETCD_FILES_WAL_LOG_H
#define RAFTKV_ETCD_FILES_WAL_LOG_H

#include "lib/etcd_files/dir_attributes.h"
#include "lib/etcd_files/wal_read.h"

/* Entries of one term that follow each other in the WAL. */
struct wal_run {
    uint64_t first, last, term;
    struct wal_position begins;
};

struct wal_change {
    uint64_t index;
    uint8_t *data; /* disk_change */
    size_t len;
};

struct wal_log {
    const char *directory;
    struct dir_file *segments;
    uint32_t segment_count;
    struct disk_ids ids;
    struct disk_hard_state hard_state;
    struct buf runs, markers, changes; /* arrays, the second of struct disk_marker */
    size_t change_bytes;
    uint64_t v2_index; /* the last entry that writes a key of the v2 API, or 0 */
    struct dir_quoted v2_key;
    struct dir_attributes attributes;
};

/* Returns ERR_NOT_FOUND if there are no segments. With `lock`, it returns ERR_LOCKED if etcd uses them. The log
 * must be released after a failure too, and `directory` must outlive it. */
int wal_log_open(struct wal_log *l, const char *directory, bool lock, struct err *err);
void wal_log_release(struct wal_log *l); /* accepts a zeroed one */

/* Returns whether the WAL has a marker of this snapshot, which its commit index has reached. */
bool wal_log_confirms(const struct wal_log *l, struct disk_marker snapshot);
/* Returns the last snapshot that the WAL confirms, or zeros. */
struct disk_marker wal_log_last_snapshot(const struct wal_log *l);
/* Finds the end of the log that continues a snapshot. Returns ERR_CORRUPT if entries are missing. */
int wal_log_end(const struct wal_log *l, struct disk_marker snapshot, struct disk_marker *end,
                struct err *err);

struct wal_entry {
    uint64_t index;
    bool normal;
    struct slice data;
    uint32_t segment;
    uint64_t offset; /* of the data */
};
typedef int wal_visitor(void *argument, const struct wal_entry *e, struct err *err);
/* Visits the entries above `after` and up to `last`, and returns the first result that is not 0. */
int wal_log_visit(const struct wal_log *l, uint64_t after, uint64_t last, wal_visitor *visit,
                  void *argument, struct err *err);

#endif
