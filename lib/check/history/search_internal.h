/* State shared by the files of the search method; check_search.c describes the algorithm. */
#ifndef RAFTKV_HISTORY_SEARCH_INTERNAL_H
#define RAFTKV_HISTORY_SEARCH_INTERNAL_H

#include "lib/check/history/check_internal.h"

/* Represents all values that no operation reads or expects, since nothing can distinguish them. */
enum { VALUE_UNREAD = UINT32_MAX - 1 };

/* hash of a set of operations and a state: the xor of their elements' hashes */
struct fingerprint {
    uint64_t a, b;
};

struct search_pair {
    uint32_t slot, value; /* written by a batch, or seen by a scan; value 0 is absent */
};

/* An operation's effect on slots. A slot holds the value of one key of the part. */
struct search_effect {
    uint8_t kind;    /* enum history_kind */
    uint8_t existed; /* enum history_existed */
    bool impossible; /* a scan that returned a key twice or outside its prefix */
    uint32_t slot, value, expect;
    uint32_t pairs, pair_count;
};

struct search_op {
    struct search_effect effect;
    uint32_t call, ret;
    uint32_t line;
};

/* Operations with an unknown outcome and the same effect. The one called first can take effect
 * wherever the others can, so they are used in call order. */
struct search_group {
    const struct search_op *members;
    uint32_t count, used;
    uint64_t missed; /* the last step that was blocked because too many of the group were used */
};

/* A value of a slot that some operation reads or expects. */
struct search_value {
    uint32_t first_write; /* earliest call of a write of this value, or HISTORY_NEVER */
    uint32_t last_return; /* latest return of a write or append that may produce it */
    bool appended;        /* an append may produce it */
};

/* One state on the search's current path, with the move that led to it and the next move to try.
 * A move linearizes one operation. */
struct search_level {
    struct fingerprint print;
    uint64_t entered; /* the step at which this level was entered */
    uint64_t from;    /* moves of the current pass with a lower rank have been tried */
    uint32_t group;   /* the group that moved, or HISTORY_NO_ID for an operation that returned */
    uint32_t taken_count, undo_count; /* their values before the move */
    uint32_t urgent;                  /* the remaining operation that returns first */
    /* consecutive group moves, up to this one, that no operation has observed */
    uint32_t unnoticed;
    uint8_t pass;
};

/* The states from which no order linearizes the remaining operations. */
struct dead_ends {
    struct dead_end *table; /* hash table whose size is a power of two */
    uint64_t space, count;
    uint32_t *reasons;
    uint64_t reason_count, reason_space;
};

/* An operation that returned has these nodes in doubly linked lists until it is linearized. */
enum search_node {
    NODE_CALL, /* this and the next are in the ordered list of all calls and returns */
    NODE_RETURN,
    NODE_WRITER, /* in the list of the writers of its value, ordered by call */
    NODE_READER, /* in the list of the readers of the value that it needs, ordered by return */
    NODES,
};

struct search {
    const struct history_part *part;
    struct search_op *ops; /* first those that returned, then those with an unknown outcome */
    uint32_t op_count, all_count;
    struct search_group *groups;
    uint32_t group_count;
    struct search_pair *pairs;
    uint32_t pair_count, pair_space;
    uint64_t *value_names; /* sorted array of (slot << 32 | value) */
    struct search_value *values;
    uint32_t value_count;
    uint32_t *by_bytes;            /* the values in byte order; NULL if there are no appends */
    const struct search_op *wrong; /* an operation that saw an impossible value, or NULL */
    const char *wrong_value;       /* why that value is impossible */
    uint32_t *next, *previous;     /* indexed by operation * NODES + enum search_node */
    uint32_t head;                 /* head node of calls and returns; the values' heads follow it */

    uint32_t *slots; /* the current state: the value of each slot */
    struct search_pair *undo;
    uint32_t undo_count, undo_space;
    uint32_t *taken; /* the operations linearized so far */
    uint32_t taken_count;
    struct fingerprint now;
    struct search_level *levels, *level; /* the first level, and the current one */
    struct dead_ends dead;
    uint32_t attempt;
    uint64_t attempt_ends; /* the step at which the search restarts */
    uint64_t steps, bytes;
    bool full;
};

/* Returns the head node of a value's NODE_WRITER or NODE_READER list. */
static inline uint32_t value_head(const struct search *s, uint32_t value, enum search_node list)
{
    return s->head + 1 + value * 2 + (list == NODE_READER);
}

/* effect_needs returns the single value that an operation requires, and effect_writes the single
 * new value that it writes. Both return HISTORY_NO_ID if there is no such value. */
static inline uint32_t effect_needs(const struct search_effect *e)
{
    if (e->kind == HISTORY_GET)
        return e->value;
    if (e->kind == HISTORY_CAS)
        return e->expect;
    return e->existed == HISTORY_WAS_ABSENT ? 0 : HISTORY_NO_ID;
}

static inline uint32_t effect_writes(const struct search_effect *e)
{
    bool writes = e->kind == HISTORY_PUT || e->kind == HISTORY_CAS || e->kind == HISTORY_DELETE;
    return writes && e->value != effect_needs(e) ? e->value : HISTORY_NO_ID;
}

/* ---- search_set_up.c ---- */

/* Builds the operations, values, groups, slots and lists. */
void search_set_up(struct search *s);
/* zeroed, and added to s->bytes */
void *search_array(struct search *s, uint64_t count, size_t size);
/* Returns the first of the groups whose effect has this value, or the position where they would
 * be. */
struct search_group *search_groups_with(const struct search *s, uint32_t value);
int effect_order(const struct search_effect *x, const struct search_effect *y);

/* ---- search_values.c ---- */

/* Collects the values that are read or expected, and changes writes of other values to
 * VALUE_UNREAD. */
void search_find_values(struct search *s);
/* Walks the list of calls and returns once, and sets `wrong` if an operation saw an impossible
 * value. */
void search_glance(struct search *s);
/* Returns the value's index in `values`, or HISTORY_NO_ID. */
uint32_t search_value_at(const struct search *s, uint32_t slot, uint32_t value);
/* Returns the value that the append produces from the current state. */
uint32_t search_appended(const struct search *s, const struct search_effect *e);

/* ---- search_dead_ends.c ---- */

/* Reserves memory for one more dead end. Returns false if the search would exceed `bytes_max`. */
bool dead_ends_reserve(struct search *s, uint64_t bytes_max);
/* Records a dead end. It applies whenever the groups that were missed after step `since` are
 * used at least as much as now. */
void dead_ends_add(struct search *s, struct fingerprint f, uint64_t since);
/* Returns true if the state is a known dead end, and then marks the groups that cause it as
 * missed in this step. */
bool dead_ends_have(struct search *s, struct fingerprint f);

#endif
