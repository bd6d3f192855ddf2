/* The transactions that simulated clients send, in terms of key numbers. */
#ifndef RAFTKV_SIM_TXN_H
#define RAFTKV_SIM_TXN_H

#include "lib/check/sim/auth/auth.h"
#include "lib/kv/txn/txn.h"

struct sim;
struct sim_document;
struct sim_record;

/* A value is either a decimal number or the value of the record that wrote it (keys.c). */
struct sim_value {
    uint64_t record; /* the record that wrote it; 0: there is no value */
    bool numeric;
    int64_t number;
};

struct sim_definition { /* of an index, by the numbers of its name, its prefix and its path */
    uint8_t name, prefix, path, type;
    bool drops;
};

struct sim_step {
    enum txn_part part;
    enum txn_kind kind;
    /* Key numbers, or SIM_NO_KEY. Key 0 is one zero byte, so as the end of a span it is no bound. */
    uint32_t key, end;
    struct sim_value value;
    uint64_t number, lease, ttl_ms;
    unsigned flags;
    enum row_field field;
    enum txn_relation relation;
    uint32_t inner;           /* TXN_NESTED: the number of following steps that are inside it */
    struct range_query query; /* TXN_RANGE; its span is not set */
    struct sim_auth_change change; /* TXN_AUTH */
    struct sim_definition index;   /* TXN_INDEX */
};

enum { SIM_STEPS_MAX = 56 };

struct sim_txn {
    enum command_queue queue; /* that of the next attempt */
    uint64_t waiter;
    uint32_t count;
    struct sim_step steps[];
};

static inline struct sim_step sim_step_of(enum txn_part part, enum txn_kind kind, uint32_t key)
{
    return (struct sim_step){.part = part, .kind = kind, .key = key};
}

static inline const struct sim_step *sim_step_after(const struct sim_step *step) /* on its level */
{
    return step + 1 + step->inner;
}

static inline bool sim_step_has_span(const struct sim_step *step)
{
    return step->kind == TXN_COMPARE || step->kind == TXN_RANGE || step->kind == TXN_CLEAR;
}

/* Gives the record, which must be the next one to be numbered, a copy of these steps. */
void sim_txn_set(struct sim *s, struct sim_record *r, const struct sim_step *steps, uint32_t count);
void sim_txn_encode(const struct sim *s, const struct sim_txn *t, struct buf *out);
enum command_need sim_txn_need(const struct sim_txn *t);

/* These turn a record that a client has drawn into one of these requests, or leave it alone. */
void sim_draw_txn(struct sim *s, struct sim_record *r);
void sim_draw_later_read(struct sim *s, struct sim_record *r);
bool sim_draw_advance(struct sim *s, struct sim_record *r); /* returns whether it did */
uint64_t sim_draw_ttl_ms(struct sim *s);
uint64_t sim_draw_lease(struct sim *s); /* usually one that exists */

#endif
