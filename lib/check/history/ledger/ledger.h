/*
 * A ledger is a history of versioned records: transactions, locks, calls on leases and watch
 * streams, as described in raftkv-check-history(1). The versions in the replies
 * give the order of all writes, so the check needs no search. It collects the changes that any
 * record shows, and then compares each record with them.
 *
 * A violation is reported only if no write outside the records, and no outcome of the writes whose
 * outcome is unknown, could explain it.
 */
#ifndef RAFTKV_HISTORY_LEDGER_H
#define RAFTKV_HISTORY_LEDGER_H

#include "lib/check/history/check.h"

enum { LEDGER_WHY_BYTES = 480, LEDGER_PROOF_MAX = 4, LEDGER_TEXT_BYTES = 256 };

struct ledger_report {
    enum history_verdict verdict;     /* VERDICT_LINEARIZABLE means that every check passed */
    char why[LEDGER_WHY_BYTES];       /* for any other verdict */
    uint32_t proof[LEDGER_PROOF_MAX]; /* the records that `why` refers to, in the file's order */
    uint32_t proof_count;
    bool stopped;  /* limits->stop ended the check */
    bool complete; /* the file declares that it has every write */
    uint32_t records, transactions, locks, streams, events, expiries;
    uint32_t unknown, unknown_applied; /* writes with an unknown outcome */
};

/* These require h->ledger, which the parser creates when it finds a versioned record. */
void ledger_judge(const struct history *h, const struct history_limits *limits,
                  struct ledger_report *report);
uint32_t ledger_line(const struct history *h, uint32_t record);
/* Describes a record in one line. Long lists are abbreviated. */
int ledger_record_text(const struct history *h, uint32_t record, struct buf *out);

/* "consistent", "not consistent" or "inconclusive" */
const char *ledger_verdict_text(const struct ledger_report *report);
/* Writes the verdict and the numbers of the report. */
void ledger_summary(const struct ledger_report *report, char out[LEDGER_TEXT_BYTES]);

/* These accept NULL. The bytes include the memory that ledger_judge will need. */
uint64_t ledger_bytes(const struct ledger *l);
void ledger_free(struct ledger *l);

#endif
