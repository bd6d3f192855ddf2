/* Makes the backup of one moment from an archive: one file for a cluster, or one for each shard of a store. */
#ifndef RAFTKV_ARCHIVE_EXTRACT_H
#define RAFTKV_ARCHIVE_EXTRACT_H

#include "lib/archive/inventory.h"
#include "lib/archive/workspace.h"
#include "lib/kv/shard/shard.h"
#include "lib/store/backup/backup.h"

struct extract_request {
    uint64_t at;       /* a version or a time (history_point.h); 0: the latest state */
    const char *lines; /* as for inventory_select */
    bool or_earlier;   /* if the archive lacks that state, take the last one before it */
    bool shards;       /* several clusters that match are the shards of a store */
};

struct extracted {
    struct line *line;
    const struct object *base;  /* the base from which the state was built */
    struct workspace workspace; /* its state file is a verified backup */
    struct backup_facts facts;
    kv_version version;
    /* The time at which the cluster had this state. For a base without a timeline, it is shortly
     * after that. */
    uint64_t time_ms;
    struct shard_map *map; /* of zeros unless the cluster was a shard */

    /* The replay ends at this index, or at `wanted` unless that is 0. */
    raft_index index;
    kv_version wanted;
    raft_index owners_index; /* no range has changed its owner after this entry */
};

struct extraction {
    struct archive *archive;
    struct inventory inventory;
    struct extracted *states;
    size_t count;
    bool or_earlier;
    bool skips_replaced, has_skipped; /* see is_replaced in extract_choice.c */
};

/* Fails with ERR_COMPACTED if the archive lacks the state, with ERR_USAGE if several states match, which it lists in
 * notes, and as archive_read does. Call extraction_release also after an error; it deletes the files. */
int archive_extract(struct archive *a, const struct extract_request *request,
                    struct extraction *out, struct err *err);
void extraction_release(struct extraction *x);

#endif
