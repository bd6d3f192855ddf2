/*
 * A recorded history lists the requests that clients made, the responses that they received, and
 * the times of both. An operation has a call and, if its outcome is known, a return. If the
 * system is linearizable, the operation took effect between the two (Herlihy and Wing, 1990).
 *
 * A history is filled with events in the order in which they were recorded. Afterwards it is
 * read-only, except that checks may add values. Nothing in this layer does I/O.
 */
#ifndef RAFTKV_HISTORY_HISTORY_H
#define RAFTKV_HISTORY_HISTORY_H

#include <stdint.h>

#include "lib/base/err.h"
#include "lib/check/history/intern.h"

enum history_kind {
    HISTORY_GET,    /* `value` is the value read, or 0 for absent */
    HISTORY_PUT,    /* writes `value` */
    HISTORY_DELETE, /* writes the absent value */
    HISTORY_CAS,    /* changes the value from `expect` (0: absent) to `value` */
    HISTORY_APPEND, /* appends `value` to the current value */
    HISTORY_SCAN,   /* `key` is the prefix, and `items` are the results */
    HISTORY_BATCH,  /* writes `items` atomically; a value of 0 is a delete */
};
enum { HISTORY_KINDS = HISTORY_BATCH + 1 };

enum history_outcome {
    HISTORY_UNKNOWN, /* it never returned, or returned an unknown outcome */
    HISTORY_OK,
    HISTORY_FAIL, /* it certainly had no effect */
};

enum history_existed { HISTORY_MAY_EXIST, HISTORY_EXISTED, HISTORY_WAS_ABSENT };

enum {
    HISTORY_NO_ID = UINT32_MAX, /* an event does not give the field (0 is the absent value) */
    HISTORY_NEVER = UINT32_MAX, /* the return position of an operation that did not return */
    HISTORY_EVENTS_MAX = 1 << 29,
};

struct history_item {
    uint32_t key, value;
    uint64_t version; /* 0 if not given */
};

/* A position represents a moment in time; smaller positions are earlier. Calls have even
 * positions and returns have odd ones, so a call and a return at the same moment count as
 * concurrent. */
struct history_operation {
    uint64_t call_ns, return_ns; /* as recorded; 0 if the history has no times */
    /* log index of this write, or of the write that was read; 0 if not given */
    uint64_t version;
    uint64_t index;     /* applied index at which a read was served; 0 if not given */
    uint32_t call, ret; /* positions; `ret` may be HISTORY_NEVER */
    uint32_t call_line, return_line;
    uint32_t process;
    uint32_t key, value, expect;
    uint32_t items, item_count;
    uint8_t kind;    /* enum history_kind */
    uint8_t outcome; /* enum history_outcome */
    uint8_t existed; /* enum history_existed, for a delete */
};

struct history {
    struct intern keys, values;
    struct history_operation *operations; /* in call order */
    uint32_t count, space;
    uint32_t *returns; /* operation indexes in return order */
    uint32_t return_count, return_space;
    struct history_item *items;
    uint32_t item_count, item_space;
    struct history_processes *processes;
    struct ledger *ledger; /* versioned records, in place of operations; otherwise NULL */
    bool empty_is_absent;  /* "" equals the absent value, as in Jepsen's formats */
    bool sharded;          /* versions order only the operations that have a key in common */
    uint32_t moment;       /* the moment of the last event */
    uint64_t last_ns;
    bool timed;
    uint64_t event_count;
};

enum history_event_type { HISTORY_INVOKE, HISTORY_RETURN_OK, HISTORY_RETURN_FAIL, HISTORY_INFO };

struct history_event {
    uint64_t ns;
    bool has_ns;
    bool has_items;
    bool has_kind; /* always true for an invocation */
    uint8_t type;  /* enum history_event_type */
    uint8_t kind;
    uint8_t existed;
    uint32_t line;
    uint32_t process;
    uint32_t key, value, expect; /* HISTORY_NO_ID if not given */
    uint32_t items, item_count;
    uint64_t version, index;
};

void history_init(struct history *h);
void history_release(struct history *h);
/* Initializes an event with no fields given. */
void history_event_init(struct history_event *e);
/* Reserves memory for this many operations in total. An array that grew step by step to a
 * million elements would be copied, and its pages touched, several times. */
void history_reserve(struct history *h, uint32_t operations);
/* Appends an item to h->items and returns its index. Add an event's items before the event. */
uint32_t history_add_item(struct history *h, struct history_item item);
/* Adds the next event. Returns ERR_BAD_REQUEST if it is invalid, with a message to which the
 * caller adds file and line. */
int history_add(struct history *h, const struct history_event *e, struct err *err);
uint32_t history_process_count(const struct history *h);
/* Bytes that the history has allocated. */
uint64_t history_bytes(const struct history *h);

/* Returns false for failed operations and for reads with an unknown outcome, which neither
 * change nor reveal the state. */
bool history_matters(const struct history_operation *op);
static inline bool history_is_read(const struct history_operation *op)
{
    return op->kind == HISTORY_GET || op->kind == HISTORY_SCAN;
}

const char *history_kind_name(uint32_t kind);
/* Returns the id of `value` followed by `suffix`. */
uint32_t history_concat(struct history *h, uint32_t value, uint32_t suffix);

#endif
