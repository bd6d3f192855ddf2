/*
 * What archivers have reported, which log is held for them, and whether their archives are recent. The leader records
 * the reports, and every member keeps a copy of the table. All times are those of wall clocks.
 */
#ifndef RAFTKV_POLICY_ARCHIVE_TABLE_H
#define RAFTKV_POLICY_ARCHIVE_TABLE_H

#include "lib/api/log_page.h"

enum {
    ARCHIVES_MAX = 8, /* a further one displaces a withdrawn one, or else the longest silent */
    ARCHIVE_HOLD_MS = 24 * 3600 * 1000, /* for how long the log is held after the last report */
    ARCHIVE_CHECK_MS = 60 * 1000,       /* between two calls of archive_table_check_clock() */
    ARCHIVE_STALE_MS = 15 * 60 * 1000, /* the age that is too high unless an option names another */
    ARCHIVE_GRACE_MS = 5 * 60 * 1000,  /* the longest that a node waits for the first report */
    ARCHIVE_SAVE_MS = 60 * 1000,       /* the most by which a member's stored table lags */
    ARCHIVE_TABLE_BYTES = 1024,
};

struct archive_record {
    uint64_t id;
    /* The term of the last report and the number of reports, which order two copies without a clock. */
    raft_term term;
    uint64_t reports;
    raft_index position;         /* the first entry that is held */
    uint64_t archived_ms;        /* 0: nothing can be restored yet */
    uint64_t first_ms, heard_ms; /* of the first and the last report */
    uint64_t trouble;            /* enum archive_trouble, or a value of a later release */
};

struct archive_table {
    struct archive_record list[ARCHIVES_MAX];
    size_t count;
    bool has_news; /* it has changed by more than an archive's progress; its owner clears this */
    uint64_t clock_offset_ms; /* the wall clock less the monotonic one, at the last check */
    uint64_t confirmed_ms; /* the last reading of the wall clock that agreed with the one before */
};

/* Records a request that names an archive, and whose page begins after the entry `after`. */
void archive_table_report(struct archive_table *t, const struct log_query *q, raft_index after,
                          raft_term term, uint64_t now_ms);
/* Returns false if the archive is unknown. It may have been withdrawn already. */
bool archive_table_withdraw(struct archive_table *t, uint64_t id, raft_term term);
/* Ends the holds of silent archives, and moves times that lie in the future back to the present. Neither can be undone,
 * so both happen only if the wall clock has kept pace with the monotonic one since the last call. */
void archive_table_check_clock(struct archive_table *t, uint64_t now_ms, uint64_t monotonic_ms);
bool archive_table_holds_log(const struct archive_table *t, const struct archive_record *r);
/* Returns the table without the withdrawn archives, whose records remain only to supersede other members' copies. */
struct archive_table archive_table_active(const struct archive_table *t);

/* The text has the fields of each record in their order, in hexadecimal. Each field ends with a colon, and each record
 * with a comma. A reader skips further fields and malformed records. */
void archive_table_encode(const struct archive_table *t, char out[ARCHIVE_TABLE_BYTES]);
/* Takes the records that are newer than its own, and returns whether there were any. `leader_term` is 0 unless
 * the text comes from that term's leader. */
bool archive_table_merge(struct archive_table *t, const char *text, raft_term leader_term);

struct archive_expectation {
    uint64_t now_ms;
    uint64_t expected_ms; /* --expect-archive, or 0 */
    uint64_t serving_ms;  /* for how long this node has judged archives in its present role */
};

/* The age of an archive without contents is the time since its first report. */
uint64_t archive_age_ms(const struct archive_record *r, uint64_t now_ms);
bool archive_is_stale(const struct archive_record *r, struct archive_expectation e);
/* Returns whether an archive is expected, and none is recent. */
bool archive_table_overdue(const struct archive_table *t, struct archive_expectation e);

#endif
