/*
 * The JSON values that clients write in runs with indexes.
 *
 * A document is drawn as a tree, and its text is written from that. The model finds fields in the tree
 * and compares them by a rank that a table gives, so it shares neither parsing nor encoding with lib/kv.
 */
#ifndef RAFTKV_SIM_DOCUMENTS_H
#define RAFTKV_SIM_DOCUMENTS_H

#include "lib/check/sim/txn/txn.h"
#include "lib/kv/index/index.h"

enum { SIM_PATHS = 6, SIM_BOUND_BYTES = 2 * INDEX_STRING_BYTES };

/* A string is its rank. A number is an integer, or lies just above or below one. */
struct sim_field {
    int64_t whole;
    int32_t part;
};

static inline int sim_field_compare(struct sim_field a, struct sim_field b)
{
    return a.whole != b.whole ? (a.whole > b.whole) - (a.whole < b.whole) : a.part - b.part;
}

/* The most elements of a crowd. A crowd is an array of ascending numbers, whose length is near the
 * number of fields that get index entries. */
enum { SIM_CROWD_MAX = INDEX_ELEMENTS_MAX + 2 };

struct sim_fields {
    uint32_t count;                        /* the number of fields that have entries */
    uint32_t truncated;                    /* the number of further fields */
    struct sim_field items[SIM_CROWD_MAX]; /* in ascending order */
};

/* May give a record a document as its value, and then sets its value_bytes. Free it with mem_free. */
void sim_draw_document(struct sim *s, struct sim_record *r);
struct slice sim_document_text(const struct sim_document *d);
struct slice sim_path(uint32_t path);
void sim_fields_of(const struct sim *s, struct sim_value value, uint32_t path, enum index_type type,
                   struct sim_fields *out);
/* Picks a value that documents contain, and returns it as the bound of a lookup. */
struct slice sim_bound(enum index_type type, uint32_t pick, struct sim_field *field,
                       uint8_t out[SIM_BOUND_BYTES]);

#endif
