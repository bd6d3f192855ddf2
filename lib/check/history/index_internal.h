/* State shared by the two halves of the index method, index_collect.c and check_index.c. */
#ifndef RAFTKV_HISTORY_INDEX_INTERNAL_H
#define RAFTKV_HISTORY_INDEX_INTERNAL_H

#include "lib/check/history/check_internal.h"

/* Converts a log index to a place in the log. Places are doubled indexes, so the odd place
 * before each index is free for a write whose index is unknown but which must precede it. */
static inline uint64_t index_place(uint64_t index)
{
    return index * 2;
}

static inline uint64_t index_shown(uint64_t place)
{
    return (place + 1) / 2;
}

struct index_write {
    uint64_t version;    /* the write's place in the log */
    uint32_t key, value; /* `value` is the key's value from this write on */
    uint32_t op, place_in_part;
    bool explained; /* the preceding write was inferred in this round */
    bool appended;  /* `value` is the result of an append */
};

/* A write to one key by an operation with an unknown outcome. */
struct index_unknown {
    uint32_t key, value; /* for an append, `value` is the suffix */
    uint32_t call;
    uint32_t place_in_part;
    uint8_t kind;
    bool placed;
    bool alike;     /* all unknown writes of this key and value are puts or deletes */
    uint32_t taken; /* in the first entry for a key and value: how many are placed */
};

struct index_check {
    const struct history_part *part;
    const struct history_limits *limits;
    struct index_write *writes; /* sorted by key, then version */
    uint32_t write_count, write_space;
    uint32_t sorted_count;         /* length of the sorted prefix of `writes` */
    struct index_unknown *unknown; /* sorted by key, then value, then call */
    uint32_t unknown_count, unknown_space;
    uint64_t *versions; /* each write's place in the log, by place in the part; 0 if unknown */
    uint64_t *places;
    bool changed; /* a write was moved in this round */
    bool guessed; /* some unknown write was placed by a guess, not by a version that was read */
    bool appends; /* there are appends in the log */
    bool appends_unknown; /* there are appends with an unknown outcome */
    char *why;
};

/* Polls the time limit, in loops where one step may visit all writes or all items of a scan. */
static inline bool index_stops(const struct index_check *c, uint32_t step)
{
    enum { BETWEEN_LOOKS = 256 };
    return (step + 1) % BETWEEN_LOOKS == 0 && limits_stop(c->limits);
}

/* Collects the writes with their versions. Writes with an unknown outcome get the versions at
 * which they were read. VERDICT_LINEARIZABLE means that the check can continue. */
enum history_verdict index_collect(struct index_check *c);
/* Assigns the given place in the log to an unknown write of this value, other than an append.
 * Returns false if no such write is available. Afterwards the writes are no longer sorted. */
bool index_infer(struct index_check *c, uint32_t key, uint32_t value, uint64_t place);
void index_share_out(struct index_check *c);
void index_release(struct index_check *c);
void index_sort_writes(struct index_check *c);
/* Returns the index of the first element of `writes` that sorts after (key, version). */
uint32_t index_write_behind(const struct index_check *c, uint32_t key, uint64_t version);

/* ---- index_shards.c ---- */

static inline bool index_spans_shards(const struct history_part *p)
{
    return p->history->sharded && p->several_keys;
}
/* `marks` has a number for each key of the part. These read and raise those of the operation's keys. */
uint64_t index_marks_highest(const struct history_part *p, const uint64_t *marks,
                             const struct history_operation *op);
void index_marks_raise(const struct history_part *p, uint64_t *marks,
                       const struct history_operation *op, uint64_t least);
/* Turns an order that is right for each key into one that also respects real time, if there is one. */
void index_order_by_time(const struct history_part *p, uint32_t *order, uint32_t count);

#endif
