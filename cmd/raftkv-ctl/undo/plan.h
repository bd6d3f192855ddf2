/*
 * The plan of a revert or an undo: all its writes, in a file. The writes of a revert push the state that it restores out of the
 * history, so the plan is complete before the first of them, and outlasts an interruption.
 *
 *     file  = head, chunk ...
 *     head  = magic 8 | cluster id 32 | the numbers of struct plan_progress, 8 each | CRC32C 4
 *     chunk = length 4 | CRC32C 4 | steps, as row_append writes them
 *
 * Numbers are little endian. A chunk is meant to be one transaction.
 */
#ifndef RAFTKV_CMD_CTL_PLAN_H
#define RAFTKV_CMD_CTL_PLAN_H

#include <limits.h>

#include "lib/kv/state.h"

/* A step is a row with the key, value and lease to write. Its version is the one that the key must still have, or 0 if
 * the key must be absent. */
static inline bool step_deletes(const struct row *step)
{
    return step->writes == 0;
}

/* Returns whether the step's lease has ended. One whose TTL is the step's timestamp then replaces it. */
static inline bool step_needs_lease(const struct row *step)
{
    return step->lease != 0 && step->created == 0;
}

struct plan_progress {
    uint64_t next, end; /* the offsets of the first chunk that is not done, and after the last */
    uint64_t steps;
    uint64_t put, deleted, changed, refused; /* the steps that are done, by their result */
    uint64_t leased;                         /* the keys that have no step because of a lease */
    uint64_t writes, version; /* the number of writes so far, and the version of the last */
    /* The numbers of keys that have no step because of a later write, and for lack of rights. */
    uint64_t spared, denied;
    uint64_t flags;
};

/* The flag of a plan whose backup had only some of the shards of the selected keys. The lowest bit
 * of the flags is ignored, because 0.5.0 may have set it. */
constexpr uint64_t PLAN_LACKS_SHARDS = 2;

static inline uint64_t plan_steps_done(const struct plan_progress *at)
{
    return at->put + at->deleted + at->changed + at->refused;
}

struct plan {
    char path[PATH_MAX];
    int fd;
    char cluster[HEX128_BYTES];
    struct plan_progress at;
    struct buf chunk;
    uint32_t chunk_steps;
    uint64_t chunks; /* that were added */
};

/* If a signal ends the process, a new file is deleted, unless plan_keep has been called. After that call, the process
 * prints how to continue. Call plan_close also after an error. */
int plan_create(struct plan *p, const char *directory, struct err *err);
int plan_add(struct plan *p, const struct row *step, struct err *err);
int plan_finish(struct plan *p, const char *cluster, struct err *err);
int plan_keep(struct plan *p, struct err *err);
int plan_open(struct plan *p, const char *path, struct err *err);
void plan_close(struct plan *p, bool remove);

/* Reads the next chunk into p->chunk, and sets p->chunk_steps. There must be one. */
int plan_read(struct plan *p, struct err *err);
/* Records that this chunk is done, together with the other numbers of p->at. */
int plan_advance(struct plan *p, struct err *err);

#endif
