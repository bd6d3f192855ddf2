/* kv.db as a simulated node's state machine reads it. */
#ifndef RAFTKV_SIM_BASE_H
#define RAFTKV_SIM_BASE_H

#include "lib/check/sim/base_map.h"
#include "lib/kv/watch/history.h"

struct sim_node;

enum {
    SIM_ROW_BYTES = 3072,         /* for a key, or for the list of its fields in an index */
    SIM_JOURNAL_BYTES = 40 << 10, /* for a row of a mirror's journal, which is the longest value */
};

/* Holds a copy of a row, which the next one overwrites. */
struct sim_row_space {
    uint8_t key[SIM_ROW_BYTES], value[SIM_JOURNAL_BYTES];
};

struct sim_table {
    struct state_base base;
    struct sim_base *file;
    const struct state_base *map;
    /* predicate for values to hide: for the next cursor, and for this one */
    state_has_newer *to_hide, *hides;
    const void *argument;
    struct sim_row_space got, cursor;
};

struct sim_base {
    struct sim_table keys, system;
    struct history_base history;
    struct event event; /* the event at the cursor, as the map returned it */
    struct sim_row_space event_row, event_former;
    uint8_t landmark[SIM_ROW_BYTES];
    uint32_t fails_in; /* reads until one fails; 0: none fails */
    bool failed;
};

void sim_base_open(struct sim_base *b, struct base_map *map);
/* Arranges that one of the next reads may fail. */
void sim_base_risk(struct sim_node *n);
/* Returns whether a read failed. If so, `code` must report the failure. */
bool sim_base_failed(struct sim_node *n, int code);

#endif
