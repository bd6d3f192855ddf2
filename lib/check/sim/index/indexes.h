/*
 * Secondary indexes in a simulated run.
 *
 * - documents.h: the values that are indexed
 * - indexes.c: the changes and lookups that clients ask for, and the seekers
 * - model_indexes.c: creating, building and dropping, and the rows that writes change
 * - model_lookups.c: compares lookups, the list of indexes and their stored rows with the model
 * - audit_indexes.c: checks that a leader's steps come neither too often nor too seldom
 *
 * A client's lookup reads all of its pages from one state. A seeker reads one page, or one slice of a
 * count, at a time, from whichever node it likes, so that entries are applied in between.
 */
#ifndef RAFTKV_SIM_INDEXES_H
#define RAFTKV_SIM_INDEXES_H

#include "lib/base/prng.h"
#include "lib/check/sim/base_map.h"
#include "lib/check/sim/index/documents.h"

struct sim_version;

enum { SIM_SEEKERS = 2, SIM_INDEX_NAME_BYTES = 8 };

/* ---- the model ---- */

struct sim_index {
    uint64_t id;
    struct sim_definition definition;
    enum index_state state;
    uint32_t keys;           /* the set of keys that have its prefix */
    uint32_t ahead;          /* the set of those that building has yet to reach */
    uint32_t done;           /* as in struct index */
    uint32_t entries, lists; /* while it is dropped: the rows that are left */
};

struct sim_catalog { /* the indexes between two changes, in the order of their ids */
    uint32_t count;
    struct sim_index *items;
    raft_term term; /* of the entry that made the change */
};

struct sim_place { /* an entry of an index */
    struct sim_field field;
    uint8_t key;
    bool lowest; /* the key has no lower field within the bounds */
};

struct sim_catalogs { /* the model keeps all that there have been */
    struct sim_catalog *items;
    size_t count, space;
    uint64_t steps;    /* that have had work to do */
    uint32_t rows_max; /* the most rows of indexes that an entry has changed */
    struct sim_place *places;
    size_t place_space;
};

/* ---- lookups ---- */

struct sim_query {
    uint8_t name;
    uint8_t bounds;    /* a set of enum index_bound */
    uint16_t picks[2]; /* for sim_bound: the lower and the upper one */
    bool counts, reverse, keys_only;
    bool repeats; /* it gives the name and the bounds again with a cursor */
    uint32_t limit, bytes_max;
};

struct sim_lookup { /* one that is under way */
    struct sim_query query;
    struct identity who;
    bool ended;
    uint64_t id;              /* of its index; 0 before the first call */
    struct sim_place passed;  /* the last entry so far */
    uint64_t listed;          /* the keys up to there, as of the last call */
    struct index_count count; /* its cursor also serves for pages */
};

struct sim_indexes {
    struct prng prng;
    bool rush;             /* clients ask only for changes to indexes */
    uint64_t steps_before; /* the steps when the wait for the next one began */
    struct sim_seeker {
        raft_id node;
        struct sim_lookup lookup;
    } seekers[SIM_SEEKERS];
};

/* indexes.c */
struct slice sim_index_name(uint32_t name, char out[SIM_INDEX_NAME_BYTES]);
void sim_index_encode(const struct sim_definition *d, struct buf *steps);
bool sim_draw_index(struct sim *s, struct sim_record *r);  /* returns whether it drew a change */
void sim_draw_lookup(struct sim *s, struct sim_record *r); /* may turn a read into a lookup */
void sim_seekers_make(struct sim *s);
void sim_seeker_event(struct sim *s, uint32_t number);

/* model_indexes.c */
struct sim_catalog sim_catalog_at(const struct sim *s, raft_index index);
/* Returns the index of that name which is not being dropped, or NULL. */
const struct sim_index *sim_index_named(struct sim_catalog c, uint32_t name);
/* The fields that the index holds for a key, of which `v` is the present version. */
void sim_index_fields(const struct sim *s, const struct sim_index *x, uint32_t key,
                      const struct sim_version *v, struct sim_fields *out);
/* Returns the status of a TXN_INDEX, and sets the fields of its result. */
int sim_model_index_change(struct sim *s, const struct sim_definition *d, uint64_t *id,
                           bool *changed);
void sim_model_index_step(struct sim *s);
void sim_model_index_write(struct sim *s, uint32_t key, const struct sim_version *next);
/* Whether the entry must stop deleting keys, if the rows of indexes after the first `since` count. */
bool sim_model_indexed_a_step(const struct sim *s, uint32_t since);
/* Whether it has changed so many rows that it is refused if it clears another key of a span. */
bool sim_model_indexed_enough(const struct sim *s);
bool sim_model_indexed_too_much(const struct sim *s); /* or is refused if it names another key */

/* model_lookups.c; these return the state machine's code, or 0 for a refusal that the model expects */
int sim_model_lookup_call(struct sim *s, struct state *state, raft_index index,
                          struct sim_lookup *l);
/* Lists the indexes, and carries out a whole lookup. */
int sim_model_lookup(struct sim *s, struct state *state, raft_index index,
                     const struct sim_query *q, struct identity who);
int sim_model_read_indexes(struct sim *s, struct state *state, raft_index index); /* all entries */
void sim_model_index_rows(const struct sim_node *n); /* counts the rows in its kv.db */

/* audit_indexes.c */
void audit_index_step(struct sim_node *n, raft_index index); /* a leader has proposed one */
/* Requires a step in each period of `for_us` until no work is left. `when` ends the message. */
void sim_indexes_finish(struct sim *s, uint64_t for_us, const char *when);
void sim_indexes_end(struct sim *s); /* lets steps meet constant writes and full disks */

#endif
