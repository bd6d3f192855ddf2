/*
 * Reads the records of a damaged SQLite database, and says where some are missing. It is safe on arbitrary input.
 *
 * A table is read in fragments, each of which is in order: the tree below its root, and each subtree that has lost its
 * parent. A free page keeps its former rows and a valid checksum, so such a subtree is used only if the freelist
 * or the pointer map shows that it is not free.
 */
#ifndef RAFTKV_STORE_SALVAGE_TREES_H
#define RAFTKV_STORE_SALVAGE_TREES_H

#include "lib/store/salvage/pages.h"
#include "lib/store/sqlite/sqlite_util.h"

enum { RECORD_COLUMNS_MAX = 12, TREES_MAX = 8 };

struct tree {
    const char *name;
    /* The types of a record's columns, by which a subtree is recognised: i, b and t for an integer, a blob
     * and a text, and r for the rowid. */
    const char *shapes[3];
    uint32_t order; /* the number of tables that a file gets before it, which gives its root */
    bool checked; /* its rows are verified by the caller, so a damaged page is searched for them */
    bool hashed;  /* that also rejects former rows, so a page that may be free is searched too */
    /* A client's value could pass for one of its records, so only the pointer map can assign a subtree to it. */
    bool by_map;
};

struct record {
    char shape[RECORD_COLUMNS_MAX + 1];
    struct column {
        uint64_t number;
        struct slice bytes;
    } columns[RECORD_COLUMNS_MAX];
    /* If an overflow page is damaged, the columns from there on are empty. These are the bytes that remain of
     * the first of them, and the size of the record. */
    struct slice remains;
    uint64_t len;
    bool whole;
    uint64_t place; /* for trees_record_at */
};

struct tree_visitor {
    void (*record)(void *self, const struct record *r); /* `r` is borrowed */
    void (*hole)(void *self);     /* records may be missing here; may be NULL */
    void (*fragment)(void *self); /* a fragment begins; may be NULL */
    void *self;
};

struct trees;

/* The list ends with a NULL name. It and the pages must outlive the result. */
struct trees *trees_new(struct pages *p, const struct tree *list);
void trees_free(struct trees *t);              /* accepts NULL */
uint32_t trees_version(const struct trees *t); /* user_version; 0 if page 1 is damaged */
void trees_walk(struct trees *t, size_t which, const struct tree_visitor *v);
/* Reads a record again. It is valid until the next record is read. Returns whether it is whole. */
bool trees_record_at(struct trees *t, uint64_t place, struct record *r);
/* Binds the columns to the first parameters of a statement. */
void record_bind(const struct record *r, sqlite3_stmt *st);

#endif
