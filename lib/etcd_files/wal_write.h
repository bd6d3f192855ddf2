/*
 * Writes a small data directory of etcd, for the simulator and for tests. It looks like one that was restored
 * from a snapshot and has since logged some entries, which its database lacks.
 */
#ifndef RAFTKV_ETCD_FILES_WAL_WRITE_H
#define RAFTKV_ETCD_FILES_WAL_WRITE_H

#include "lib/etcd_files/disk_proto.h"
#include "lib/etcd_files/etcd_dir.h"

struct wal_write_entry {
    uint64_t term,
        index; /* as in a WAL, an index that comes again replaces the entries from there on */
    struct slice data;    /* an InternalRaftRequest; empty in a no-op */
    bool changes_members; /* `data` is a disk_change instead */
};

struct wal_write_dir {
    uint64_t cluster_id, member_id;
    /* The snapshot has these members and no keys. Its index and term must not be 0, and the entries follow it. */
    const struct etcd_dir_member *members;
    size_t member_count;
    struct disk_marker snapshot;
    const struct wal_write_entry *entries;
    size_t entry_count;
    /* A term or commit index below the snapshot's is raised to the snapshot's. */
    struct disk_hard_state hard_state;
    size_t segment_entries; /* if not 0, each segment has this many */
};

/* Creates the directories if necessary, and syncs the files. `wal_dir` may be NULL. */
int wal_write(const char *data_dir, const char *wal_dir, const struct wal_write_dir *what,
              struct err *err);

/* Appends a request, such as DISK_PUT with an etcd_put_request. `header` may be NULL. */
int wal_write_request(struct buf *out, const struct disk_header *header,
                      enum disk_request_field field, const struct protobuf_message *m,
                      const void *request);

#endif
