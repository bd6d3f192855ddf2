/*
 * The list of the log's files, oldest first. The last is raft.db, with the id that it will have as a segment. Each file
 * supplies the entries from its `first` up to the `first` of the next, whatever other rows it has. So a truncation
 * changes only raft.db, and a segment is never written.
 *
 * The row `segments` of table meta has the list as pairs of id and first (8 bytes each, little-endian).
 */
#ifndef RAFTKV_STORE_LOG_SEGMENTS_H
#define RAFTKV_STORE_LOG_SEGMENTS_H

#include "lib/store/log/log_dir.h"
#include "lib/store/log/log_rows.h"

struct log_segment {
    uint64_t id;
    raft_index first;
    uint64_t bytes; /* with its WAL; 0 for raft.db */
};

/* An open segment. Opening one reads its whole WAL, so each lagging follower should keep its own. */
struct log_segment_reader {
    uint64_t id, used; /* the id is 0 if it is closed */
    sqlite3 *db;
    sqlite3_stmt *rows;
};
enum { LOG_SEGMENT_READERS = 4 };

struct log_segments {
    struct log_dir *home; /* borrowed */
    raft_id member_id;
    uint32_t version; /* of raft.db */
    struct log_segment *list;
    size_t count;                 /* of the segments, which raft.db follows in `list` */
    struct log_segment *obsolete; /* they await deletion */
    size_t obsolete_count;
    uint64_t bytes; /* of both kinds */
    struct log_segment_reader readers[LOG_SEGMENT_READERS];
    uint64_t uses;
};

/* Reads the list of a log that begins after `base`. `g` must be zero but for its first two fields, and the caller
 * releases it even after an error. */
int log_segments_load(struct log_segments *g, struct sq_meta *meta, raft_index base,
                      struct err *err);
/* Measures the segments, and takes those that are not in the list for obsolete. Returns ERR_CORRUPT if one is newer
 * than raft.db. */
int log_segments_survey(struct log_segments *g, struct err *err);
void log_segments_release(struct log_segments *g);

static inline struct log_segment *log_segments_newest(const struct log_segments *g)
{
    return &g->list[g->count];
}

/* Stores the list in `meta` as it would be if its last file were `newest`, which is raft.db or its successor. */
int log_segments_store(const struct log_segments *g, struct log_segment newest,
                       struct sq_meta *meta, struct err *err);
/* Changes the list in the same way, and drops the segments that supply no entry after `base`. */
void log_segments_change(struct log_segments *g, struct log_segment newest, raft_index base);
int log_segments_delete_one(struct log_segments *g, struct err *err); /* if any is obsolete */

/* Opens segment number `i` of the list. The statement is LOG_ROWS_FROM, and is valid until the next call. */
int log_segments_open(struct log_segments *g, size_t i, sqlite3_stmt **rows, struct err *err);
void log_segments_close(struct log_segments *g, uint64_t id); /* if that segment is open */
/* Like log_rows_walk, through the segments and then through raft.db, whose statement is `rows`. */
int log_segments_walk(struct log_segments *g, sqlite3_stmt *rows, struct log_walk *walk,
                      raft_index last, struct err *err);

#endif
