/* What the thread of an uploader keeps to itself. */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_UPLOADER_INTERNAL_H
#define RAFTKV_ARCHIVE_ARCHIVER_UPLOADER_INTERNAL_H

#include "lib/archive/archiver/archiver_internal.h"
#include "lib/archive/log_object.h"

enum { LINE_LOST = 1 }; /* a result that is no error, and stands for UPLOADER_LINE_LOST */

/* The failures of uploader_prove_line since a line was last entered. */
struct failed_proofs {
    uint64_t since_us, due_us; /* the first failure, and the next attempt; 0 if none has failed */
    struct err why;            /* of the last failure */
    uint64_t abandoned_line;   /* a line that is not replayed again, or 0 */
};

struct copier {
    struct uploader *uploader;
    struct archiver *archiver;
    struct archive archive;
    struct client *client; /* NULL after a request has failed */
    struct client_reply reply;
    bool cluster_failed; /* in the present work */
    struct failure failure;
    uint64_t shard_revision;
    size_t withdrawn_ids;           /* of the archiver's former ones */
    _Atomic uint64_t confirming_us; /* since when it is in that state, or 0 */

    uint64_t line;
    struct log_position archived;
    /* The first entry of a term whose leader's log continues the line according to a replay, or zeros. */
    struct log_position proved_term;
    struct failed_proofs proofs;
    struct object term;     /* as in struct uploader */
    uint64_t idle_until_us; /* no empty object is needed before this time */
    uint64_t copied_us;     /* when the last copy ended, with or without an object */
    bool was_idle;          /* the last copy has found no new entries */
    /* The time at which a listing that precedes an upload is given up; 0 at other times. */
    _Atomic uint64_t listing_until_us;
    bool is_first_line;
};

/* ---- uploader.c ---- */

/* Reads the entries after an index, or only finds the end of the log if that is 0. Unless the request `holds` the log, the cluster
 * does not learn of the archive. ERR_COMPACTED and ERR_FUTURE_VERSION are answers, and any other error is the cluster's failure. */
int uploader_request(struct copier *c, raft_index after, bool holds, struct log_page *page,
                     struct err *err);
/* Reads the page that follows a position. Returns LINE_LOST unless the log is known to continue it. */
int uploader_read_page(struct copier *c, struct log_position after, struct log_page *page,
                       struct err *err);

/* ---- uploader_line.c ---- */

int uploader_resolve(struct copier *c, struct err *err);
/* Precedes each upload, and records its term if that is new. Returns LINE_LOST if another cluster writes to the line. */
int uploader_claim_line(struct copier *c, struct log_position first, struct err *err);
/* Lists the line, and returns LINE_LOST if another archiver has continued it with entries that the cluster lacks. */
int uploader_compare_line(struct copier *c, struct err *err);
/* Precedes each upload, which ends at `end`. Calls uploader_compare_line if there is a reason, and ignores its failure. */
int uploader_require_line(struct copier *c, struct log_position end, struct err *err);

/* ---- uploader_proof.c ---- */

/* Replays a line that ends at `end`, and sets `proved_term` to `term` if the cluster's log continues it. `term` is the first entry
 * of the leader's term. Returns LINE_LOST if the line leads to another state, or cannot be replayed. */
int uploader_prove_line(struct copier *c, const struct line *l, struct log_position end,
                        struct log_position term, struct err *err);

#endif
