/*
 * Checks whether a history is linearizable. Keys are independent of each other (locality;
 * Herlihy and Wing 1990, theorem 1), so a history is checked in parts. A part is one key, or a
 * group of keys that scans or batches tie together. Failed operations and reads with an unknown
 * outcome carry no information and belong to no part.
 *
 * There are three methods:
 *
 *     index   Takes the order of the log from the indexes in the responses, and checks that it
 *             respects real time and explains every response. O(n log n).
 *     zones   Requires unique values (Gibbons and Korach, "Testing Shared Memories", 1997).
 *             O(n log n).
 *     search  Tries all orders depth first, and remembers the states that it has seen (Wing and
 *             Gong 1993, Lowe 2017).
 */
#ifndef RAFTKV_HISTORY_CHECK_H
#define RAFTKV_HISTORY_CHECK_H

#include "lib/check/history/history.h"

enum history_method { METHOD_INDEX, METHOD_ZONES, METHOD_SEARCH, METHOD_COUNT };

enum history_verdict {
    VERDICT_LINEARIZABLE,
    VERDICT_VIOLATED,
    VERDICT_OPEN,  /* inconclusive: a step, time or memory limit was reached */
    VERDICT_UNFIT, /* the method is not applicable to this history */
};

enum { HISTORY_WHY_BYTES = 200 };

/* A set of operations, considered up to the position `until`. An operation that returns at or
 * after `until` counts as having an unknown outcome, and one that is called at or after `until`
 * is ignored. An operation's "place in the part" is its index in `ops`. */
struct history_part {
    struct history *history; /* a check may add values to it */
    const uint32_t *ops;     /* operation indexes in call order; borrowed */
    uint32_t count;
    uint32_t until; /* HISTORY_NEVER: the whole history */
    bool several_keys;
    const uint32_t *keys; /* the part's keys in byte order; borrowed */
    uint32_t key_count;
};

/* Returns the position of the operation's return, or HISTORY_NEVER if it has none within the
 * part. */
static inline uint32_t part_return(const struct history_part *p, const struct history_operation *op)
{
    return op->outcome == HISTORY_OK && op->ret < p->until ? op->ret : HISTORY_NEVER;
}

/* Returns whether a delete found its key, or HISTORY_MAY_EXIST if it has not returned within the
 * part. */
static inline enum history_existed part_existed(const struct history_part *p,
                                                const struct history_operation *op)
{
    bool told = op->kind == HISTORY_DELETE && part_return(p, op) != HISTORY_NEVER;
    return told ? (enum history_existed)op->existed : HISTORY_MAY_EXIST;
}

/* Returns true if the operation is to be checked: it was called before `until`, and is not a
 * read without a return. */
static inline bool part_has(const struct history_part *p, const struct history_operation *op)
{
    return op->call < p->until && (part_return(p, op) != HISTORY_NEVER || !history_is_read(op));
}

/* Each method fills `why` (HISTORY_WHY_BYTES) when it returns VERDICT_VIOLATED or VERDICT_UNFIT. */
struct history_limits;
enum history_verdict check_index(const struct history_part *p, const struct history_limits *limits,
                                 char *why);
enum history_verdict check_zones(const struct history_part *p, char *why);

/* Returns true if `order`, a list of places in the part, is a linearization of the part. */
bool check_order(const struct history_part *p, const uint32_t *order, uint32_t count);

/* A resumable search. Each call to search_run continues it for `steps` more steps. */
struct search;
struct search *search_new(const struct history_part *p); /* `p` must outlive it */
void search_free(struct search *s);
/* Returns VERDICT_OPEN if the steps are used up, or if more than `bytes_max` of memory would be
 * needed. */
enum history_verdict search_run(struct search *s, uint64_t steps, uint64_t bytes_max);
void search_why(const struct search *s, char *why); /* call after VERDICT_VIOLATED */
bool search_is_full(const struct search *s);        /* true if the memory limit stopped it */
uint64_t search_bytes(const struct search *s);
uint64_t search_steps(const struct search *s);

/* ---- parts ---- */

struct history_parts {
    struct history_part *parts;
    uint32_t count;
    uint32_t *ops, *keys; /* storage for the arrays of all parts */
};

/* Splits a history into parts, which point into `h` and `parts`. */
void history_parts_init(struct history_parts *parts, struct history *h);
void history_parts_release(struct history_parts *parts);

/* ---- checking a whole history ---- */

struct history_limits {
    bool forced; /* use only `method`, instead of the fastest applicable one */
    enum history_method method;
    uint64_t memory_bytes;        /* for history and searches together; 0: no limit */
    bool (*stop)(void *argument); /* polled; returns true when time is up; may be NULL */
    void *argument;
};

struct history_report {
    enum history_verdict verdict;
    uint32_t parts[METHOD_COUNT]; /* number of parts that each method checked */
    uint32_t open;                /* number of parts whose check did not finish */
    uint32_t violated;            /* index of the part with the violation */
    enum history_method method;   /* the method that returned VIOLATED or UNFIT */
    uint64_t steps;               /* total steps of all searches */
    bool out_of_memory;
    char why[HISTORY_WHY_BYTES];
};

/* Checks all parts. The verdict can be VERDICT_UNFIT only if a method was forced. */
void history_judge(const struct history_parts *parts, const struct history_limits *limits,
                   struct history_report *report);
/* Checks one part with one method. `steps` and `bytes_max` limit a search. */
enum history_verdict history_judge_part(const struct history_part *p, enum history_method method,
                                        uint64_t steps, uint64_t bytes_max, char *why);
const char *history_method_name(enum history_method method);

#endif
