/* Collects the readable records of a state file in a stage, from which salvage_state.c writes a new file. */
#ifndef RAFTKV_STORE_SALVAGE_COLLECT_INTERNAL_H
#define RAFTKV_STORE_SALVAGE_COLLECT_INTERNAL_H

#include "lib/store/salvage/stage_internal.h"
#include "lib/store/state/kv_file_internal.h"

enum { COLLECTED_TABLES = KV_TABLE_SYSTEM + 1 }; /* landmarks belong to the history */

struct collection {
    struct pages pages;
    struct trees *trees;
    struct salvage_stage *stage; /* it has meta and sessions, and the empty table repaired */
    bool meta_whole, sessions_whole;
    bool holed[COLLECTED_TABLES];
    bool upgraded;      /* something was found that format 2 does not have */
    kv_version highest; /* of all rows */
    uint8_t *expanded;  /* the last value that was decompressed, or NULL */
};

/* The caller calls collection_close even after an error. */
int collection_open(struct collection *c, struct data_dir *dir, const char *name, struct err *err);
void collection_close(struct collection *c);

struct collection_visitor {
    /* Unless `readable`, only the key is known. A large value is in s->row, and `s` has no reference to it. */
    void (*row)(void *self, const struct kv_stored *s, bool readable);
    /* Rows may be missing strictly between these keys. An empty one means no bound. */
    void (*hole)(void *self, struct slice after, struct slice before);
    void *self;
};
/* Visits a table in key order. Either function may be NULL. */
void collection_visit(struct collection *c, enum kv_table table,
                      const struct collection_visitor *v);

#endif
