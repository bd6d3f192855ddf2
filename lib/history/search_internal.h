/* The search: what its files share. */
#ifndef RAFTKV_HISTORY_SEARCH_INTERNAL_H
#define RAFTKV_HISTORY_SEARCH_INTERNAL_H

#include "lib/history/check_internal.h"

/* Stands for all values that no operation reads or expects: nothing can tell them apart. */
enum { VALUE_UNREAD = UINT32_MAX - 1 };

struct fingerprint { /* of a set of operations and a state: the sum (xor) of its members' */
    uint64_t a, b;
};

struct search_pair {
    uint32_t slot, value; /* of a batch: written; of a scan: seen, 0 for absent */
};

/* What an operation does to slots; a slot is a key of the part. */
struct search_effect {
    uint8_t kind;    /* enum history_kind */
    uint8_t existed; /* enum history_existed */
    bool impossible; /* a scan that shows what its prefix does not cover */
    uint32_t slot, value, expect;
    uint32_t pairs, pair_count;
};

struct search_op {
    struct search_effect effect;
    uint32_t call, ret;
    uint32_t line;
};

/* Operations of unknown outcome that do the same: the one called first can do all that the others
 * can, so they are used in the order of their calls. */
struct search_group {
    const struct search_op *members;
    uint32_t count, used;
    uint64_t missed; /* the last step that might have led further had fewer been used */
};

/* A value of a slot that some operation reads or expects. */
struct search_value {
    uint32_t first_write; /* the earliest call of what writes it; HISTORY_NEVER */
    uint32_t last_return; /* the latest return of what writes or may append it */
    bool appended;        /* an append may make it */
};

/* A state on the way from the beginning: the move that led to it, and which is tried next. */
struct search_level {
    struct fingerprint print;
    uint64_t entered; /* the step */
    uint64_t from;    /* the moves of this pass that rank lower have been tried */
    uint32_t group;   /* that moved; HISTORY_NO_ID: an operation that returned did */
    uint32_t taken_count, undo_count; /* before the move */
    uint32_t urgent;                  /* the operation whose return is the first that is left */
    uint32_t unnoticed; /* moves of groups in a row, up to this one, that nothing has seen yet */
    uint8_t pass;
};

/* States from which no order leads to the end. */
struct dead_ends {
    struct dead_end *table; /* a power of two of them */
    uint64_t space, count;
    uint32_t *reasons;
    uint64_t reason_count, reason_space;
};

/* An operation that returned has these nodes in doubly linked lists, until it is linearized. */
enum search_node {
    NODE_CALL, /* these two in the list of all calls and returns, in order */
    NODE_RETURN,
    NODE_WRITER, /* in the list of those that write its value, by call */
    NODE_READER, /* in the list of those that need the value that it needs, by return */
    NODES,
};

struct search {
    const struct history_part *part;
    struct search_op *ops; /* those that returned, then those of unknown outcome */
    uint32_t op_count, all_count;
    struct search_group *groups;
    uint32_t group_count;
    struct search_pair *pairs;
    uint32_t pair_count, pair_space;
    uint64_t *value_names; /* slot << 32 | value, in order */
    struct search_value *values;
    uint32_t value_count;
    uint32_t *by_bytes; /* if there are appends: the values in the order of their bytes */
    const struct search_op *wrong; /* saw a value that cannot have been there; NULL */
    const char *wrong_value;       /* why not */
    uint32_t *next, *previous;     /* by node: operation * NODES + enum search_node */
    uint32_t head;                 /* of calls and returns; those of the values follow */

    uint32_t *slots; /* the state: slot -> value */
    struct search_pair *undo;
    uint32_t undo_count, undo_space;
    uint32_t *taken; /* the operations that are linearized */
    uint32_t taken_count;
    struct fingerprint now;
    struct search_level *levels, *level; /* the first, and the one that it is at */
    struct dead_ends dead;
    uint32_t attempt;
    uint64_t attempt_ends; /* with this step */
    uint64_t steps, bytes;
    bool full;
};

/* The head of a value's list of NODE_WRITER or NODE_READER. */
static inline uint32_t value_head(const struct search *s, uint32_t value, enum search_node list)
{
    return s->head + 1 + value * 2 + (list == NODE_READER);
}

/* The one value that it needs, or that it leaves whatever was there; HISTORY_NO_ID. */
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

/* Operations, values, groups, slots and the lists. */
void search_set_up(struct search *s);
void *search_array(struct search *s, uint64_t count, size_t size); /* of zeros; counts its bytes */
/* Where the groups begin whose effect has this value. */
struct search_group *search_groups_with(const struct search *s, uint32_t value);
int effect_order(const struct search_effect *x, const struct search_effect *y);

/* ---- search_values.c ---- */

/* Finds the values, and lets writes of other values write VALUE_UNREAD. */
void search_find_values(struct search *s);
/* Looks for one that is `wrong`, along the list of calls and returns. */
void search_glance(struct search *s);
/* Its place in `values`; HISTORY_NO_ID. */
uint32_t search_value_at(const struct search *s, uint32_t slot, uint32_t value);
/* What an append makes of the state. */
uint32_t search_appended(const struct search *s, const struct search_effect *e);

/* ---- search_dead_ends.c ---- */

/* Room for one more; false: the search would have more than `bytes_max`. */
bool dead_ends_reserve(struct search *s, uint64_t bytes_max);
/* It is one whenever the groups that were missed after step `since` are used as much as now. */
void dead_ends_add(struct search *s, struct fingerprint f, uint64_t since);
/* If it is one, the groups that make it so are missed in this step. */
bool dead_ends_have(struct search *s, struct fingerprint f);

#endif
