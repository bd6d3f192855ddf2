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
    /* The archive has the log up to this index. 0 means that it begins at the page's `after`. */
    raft_index archived;
    uint64_t archived_ms; /* a `complete_ms` up to which it can be restored; 0: none yet */
    enum archive_trouble trouble;
};

/* Names an entry. Two lives of a cluster, as before and after a restore, may have different logs that end with equal entries. */
struct log_position {
    raft_index index;
    raft_term term;
    uint32_t crc;   /* 0 if it is not known, as for the last entry of a snapshot */
    uint32_t nonce; /* that the leader of the term has drawn (policy/term_history.h), or 0 */
    bool timed;     /* the entry is known to have a time */
};

enum log_relation { LOG_DIFFERS, LOG_UNPROVED, LOG_PROVED };

/* Returns whether two logs are equal up to these positions. The nonce proves that, because a leader never changes its log. So does
 * the CRC of an entry with a time, which no other leader makes again. */
enum log_relation log_positions_relate(struct log_position a, struct log_position b);

struct log_page {
    struct log_position after; /* the entry before the first one */
    /* If this is not 0, the page reaches the end of the log: no later entry has an earlier time by the leader's clock. */
    uint64_t complete_ms;
    kv_version version;      /* of the state after the page; 0 exactly if `complete_ms` is */
    uint64_t shard_revision; /* as in the state's header, at present */
    bool serves;             /* the cluster is neither a standby nor a detached shard */
    /* The terms from that of `after` on, or all that the leader knows if only the end was asked for. */
    struct slice terms;
    struct slice entries; /* for entries_decode; may be empty */
};

/* Returns the first entry of the term that the page shows for an index, with its nonce. The result is of zeros if it shows none. */
struct log_position log_page_term(const struct log_page *page, raft_index index);
/* The same relation for a position and the log whose end is the page's `after`. That log need not have the entry any more. */
enum log_relation log_page_relate(const struct log_page *end, struct log_position position);

/* Appends the query of the request's URL, from the question mark on. */
void log_query_encode(const struct log_query *query, struct buf *url);

/* The body of the response is this head, followed by the terms and the entries. */
enum { LOG_PAGE_HEAD_BYTES = 60, LOG_PAGE_TERM_BYTES = 20 };
void log_page_encode_term(struct log_position first, uint8_t out[LOG_PAGE_TERM_BYTES]);
void log_page_encode_head(const struct log_page *page, uint8_t out[LOG_PAGE_HEAD_BYTES]);
/* The page borrows from `in`. Its entries are not examined. Fails with ERR_CORRUPT. */
int log_page_decode(struct slice in, struct log_page *page, struct err *err);

#endif
