/*
 * Speeds up scans of the past. The first event of a key after a version holds the key's row as of that version, so one
 * *pass* forward over the events finds the rows of a whole range. That is far cheaper than a walk back for each key
 * (row.c), unless most events belong to other keys. Nothing tells beforehand which is the case, so the two compete: a
 * pass may spend only a part of what walks cost, or would have cost without it.
 *
 * A pass outlives its scan, so that the next slice or page continues it. It changes only the cost of a read, and never
 * its result.
 */
#ifndef RAFTKV_KV_PAST_INTERNAL_H
#define RAFTKV_KV_PAST_INTERNAL_H

#include "lib/kv/state.h"

enum { PAST_PASSES = 4 };

/* The keys from `low` (inclusive) to `high` (exclusive; empty means unbounded), and the direction of their scan. */
struct scan_range {
    struct slice low, high;
    bool reverse;
};

/* The first event of a key after the version of its pass. */
struct first_event {
    kv_version version;
    struct row former; /* its key is always set, but a long value is left empty */
};

struct pass;

struct passes {
    struct pass *kept[PAST_PASSES]; /* the one that was used last is first; the rest may be NULL */
    uint64_t bytes_max;             /* of each */
    uint64_t operation;             /* counts the operations of the state */
    uint32_t steps; /* what passes have cost the present operation, in steps of a walk */
};

struct lookup;

void passes_init(struct passes *all);
void passes_release(struct passes *all);
void passes_age(struct passes *all); /* drops those that stay unused for several calls */

/* These three serve a lookup of a scan, in this order. An event is valid until the next of these calls. */

/* Returns the key's first event, if a pass has found it already. */
const struct first_event *pass_find(struct state *s, const struct lookup *l);
/* Continues the pass until it finds that event, or has spent its share. `*found` is NULL in the latter case. */
int pass_advance(struct state *s, const struct lookup *l, const struct first_event **found,
                 struct err *err);
/* Reports a walk of this many steps, which may begin a pass. */
void pass_note_walk(struct state *s, const struct lookup *l, uint32_t steps);

#endif
