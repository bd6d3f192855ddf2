/* The request and the response of GET /log, with which an archiver reads the committed entries. */
#ifndef RAFTKV_API_LOG_PAGE_H
#define RAFTKV_API_LOG_PAGE_H

#include "lib/kv/command.h"

/* The entries of a page have at most this size, encoded or not, unless it has only one. */
enum { LOG_PAGE_BYTES = 1 << 20 };
extern const uint32_t log_page_bytes_default; /* the same; the simulator lowers it */

/* Why an archive needs attention although its log may be recent. The numbers are sent. */
enum archive_trouble {
    ARCHIVE_WELL = 0,
    ARCHIVE_UNVERIFIED = 1,
    ARCHIVE_BASE_FAILS = 2,
    ARCHIVE_WITHDRAWN = 3, /* until its next report, it holds no log and is not judged */
};

struct log_query {
    raft_index after; /* 0 asks only for the end of the log */
    /* Identifies the archive for which the log is held. If it is 0, the following fields are ignored. */
    uint64_t archive;
    raft_index
        archived; /* the archive has the log up to here; 0: it begins at the page's `after` */
    uint64_t archived_ms; /* a `complete_ms` up to which it can be restored; 0: none yet */
    enum archive_trouble trouble;
};

/* Identifies an entry, and thereby the log up to it. */
struct log_position {
    raft_index index;
    raft_term term;
    uint32_t crc; /* 0 if it is not known, as for the last entry of a snapshot */
};

struct log_page {
    struct log_position after; /* the entry before the first one */
    /* If this is not 0, the page reaches the end of the log: no later entry has an earlier time by the leader's clock. */
    uint64_t complete_ms;
    kv_version version;      /* of the state after the page; 0 exactly if `complete_ms` is */
    uint64_t shard_revision; /* as in the state's header, at present */
    bool serves;             /* the cluster is neither a standby nor a detached shard */
    struct slice entries;    /* for entries_decode; may be empty */
};

#define LOG_EARLIER_RELEASE "runs a release before 0.4.0, which does not serve its log"

/* Appends the query of the request's URL, from the question mark on. */
void log_query_encode(const struct log_query *query, struct buf *url);

/* The body of the response is this head, followed by the entries. */
enum { LOG_PAGE_HEAD_BYTES = 56 };
void log_page_encode_head(const struct log_page *page, uint8_t out[LOG_PAGE_HEAD_BYTES]);
/* The page borrows from `in`. Its entries are not examined. Fails with ERR_CORRUPT. */
int log_page_decode(struct slice in, struct log_page *page, struct err *err);

#endif
