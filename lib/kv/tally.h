/*
 * Counts the keys of a range without visiting all of them.
 *
 * A *tally* divides a range into blocks, and has the number of keys in each at one version. A scan that
 * must visit a whole range leaves one. A later count of that range, or of a rest of it, then visits keys only
 * up to the next block. For another version, the tally is first corrected from the events in between.
 *
 * Tallies are only in memory, so they cost a write nothing, and no member depends on another's.
 * Only the state machine thread may use a set of them.
 */
#ifndef RAFTKV_KV_TALLY_H
#define RAFTKV_KV_TALLY_H

#include "lib/kv/watch/history.h"

struct tallies;
struct tally;

struct tallies *tallies_new(void);
void tallies_free(struct tallies *all);

/* One count, which accompanies a scan. The scan must go on until the count is known. */
struct counter {
    bool known;
    uint64_t count; /* before it is known: the keys that the scan has passed */

    struct tallies *all;
    struct slice low, high;
    kv_version version;
    bool ascends;
    struct tally *draft;       /* that is being made or corrected */
    struct event_position *at; /* NULL unless it is being corrected */
    uint64_t effort_left;
    struct buf border; /* the start of the next block, unless it is empty */
    uint64_t rest;     /* the keys from there on */
};

/* `c` must be zero or have been used before. The bounds must last as long as it; an empty `high` is unbounded. */
void counter_begin(struct counter *c, struct tallies *all, const struct state *s, struct slice low,
                   struct slice high, kv_version version, bool ascends);
/* Does a bounded part of the work that precedes the scan. Returns 0, ERR_AGAIN if more remains, or an error of the base. */
int counter_prepare(struct counter *c, struct state *s, struct err *err);
/* For each key of the scan. It may be repeated for the last one, and the count may then be known. */
void counter_reach(struct counter *c, struct slice key);
void counter_pass(struct counter *c, struct slice key); /* once for each key, after counter_reach */
void counter_end(struct counter *c);                    /* the scan has passed all keys */
size_t counter_bytes(const struct counter *c);
void counter_release(struct counter *c);

#endif
