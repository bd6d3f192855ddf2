/*
 * Explains why a part of a history is not linearizable. A proof consists of the moment at which
 * the part stops being linearizable, and a set of operations, as small as possible, that is not
 * linearizable either. It can be printed as text or as an HTML page.
 *
 * Operations are only removed, never changed, and only in ways that keep a linearizable history
 * linearizable. Any read may be removed, but a write only together with every operation that may
 * have seen it (see sources_internal.h).
 */
#ifndef RAFTKV_HISTORY_PROOF_H
#define RAFTKV_HISTORY_PROOF_H

#include "lib/check/history/check.h"

struct history_proof {
    uint32_t *ops; /* operation indexes in call order */
    uint32_t count;
    /* The operation whose return makes the history non-linearizable, or HISTORY_NO_ID if it was
     * not determined. */
    uint32_t breaks;
    uint32_t until; /* the position after that return, or HISTORY_NEVER */
    bool smallest;  /* no operation can be removed; false if a limit ended the minimization */
};

/* Builds the proof for a part in which `method` found a violation. If a limit is reached, the
 * proof is the best one found so far. */
void history_prove(const struct history_part *p, enum history_method method,
                   const struct history_limits *limits, struct history_proof *proof);
void history_proof_release(struct history_proof *proof);

/* Formats an operation with its response, such as `put "k" "v"`. Unprintable bytes become \xNN,
 * and long strings are abbreviated. */
int history_operation_text(const struct history *h, const struct history_operation *op,
                           struct buf *out);
/* Formats the part's key, or the number of its keys if it has several. */
int history_part_text(const struct history_part *p, struct buf *out);

enum { HISTORY_METHODS_BYTES = 176 };

/* Describes how many keys each method checked, such as "10 keys checked against the log order
 * (index)". The text is empty if no part was checked. */
void history_methods_text(const struct history_parts *parts, const struct history_report *report,
                          char out[HISTORY_METHODS_BYTES]);

/* Writes a self-contained HTML page that shows the operations of a part as bars on a timeline,
 * with one row for each process. `proof` is NULL if there is no violation, and `p` is NULL if
 * nothing was checked. Returns ERR_TOO_LARGE if the page does not fit in `out`. */
int history_page(const struct history_part *p, const struct history_report *report,
                 const struct history_proof *proof, const char *title, struct buf *out);

#endif
