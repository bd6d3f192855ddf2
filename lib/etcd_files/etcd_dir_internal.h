/* The state of an open directory. */
#ifndef RAFTKV_ETCD_FILES_ETCD_DIR_INTERNAL_H
#define RAFTKV_ETCD_FILES_ETCD_DIR_INTERNAL_H

#include "lib/etcd_files/bolt_read.h"
#include "lib/etcd_files/etcd_dir.h"
#include "lib/etcd_files/wal_log.h"

struct etcd_dir {
    char *snap_dir, *wal_dir;
    struct etcd_dir_facts facts;
    struct wal_log log;
    struct disk_marker snapshot; /* zeros if there is none */
    bool lacks_snap_file; /* only the WAL has that snapshot, so the database gives the members */
    struct dir_file db;   /* snap/db, which has the lock */
    struct dir_file received; /* a newer *.snap.db, which etcd has not yet renamed */

    const struct dir_file *database; /* one of those two */
    struct bolt_reader *bolt;
    struct disk_marker applied; /* the last entry that it has; etcd 3.4 records no term */
    bool made_closed;           /* the database is from etcd 3.7, or has RELEASE_CLOSED_KEY */
    unsigned version;           /* of the cluster, as of that entry; see release.h */
    int64_t compacted;          /* -1 if there was no compaction */
};

#endif
