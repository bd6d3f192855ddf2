/*
 * The last replacements of a cluster's members. The node that is replaced has usually lost its disk, so the others must
 * remember. A leader adds a record, and the members merge each other's tables.
 *
 * The text has "FORMER:TIME:FLAGS:NAME," for each record, with hexadecimal numbers, and then a checksum that depends on
 * the cluster's id. Flag 1 is `automatic`, and flag 2 is `displaced`.
 */
#ifndef RAFTKV_POLICY_REPLACEMENT_TABLE_H
#define RAFTKV_POLICY_REPLACEMENT_TABLE_H

#include "lib/base/hash.h"
#include "lib/base/limits.h"
#include "lib/raft/raft.h"

enum {
    REPLACEMENTS_MAX = 32,
    REPLACEMENT_TABLE_BYTES =
        REPLACEMENTS_MAX * (2 * HEX64_BYTES + 3 + LIMIT_NAME_BYTES) + HEX64_BYTES,
};

struct replacement_record {
    raft_id former;
    uint64_t wall_ms;
    bool automatic; /* no operator has asked for it */
    bool displaced; /* the successor has another name */
    char name[LIMIT_NAME_BYTES + 1];
};

/* A zeroed table is empty. */
struct replacement_table {
    struct replacement_record list[REPLACEMENTS_MAX]; /* the newest first */
    uint32_t count;
};

/* A table has the newest record of each former member. The result does not depend on the order of the additions. */
void replacement_table_add(struct replacement_table *t, const struct replacement_record *r);
/* Adds the records of a text. It is ignored if it is NULL, damaged, or of another cluster. */
void replacement_table_merge(struct replacement_table *t, const char *text, struct digest cluster);
void replacement_table_encode(const struct replacement_table *t, struct digest cluster,
                              char out[REPLACEMENT_TABLE_BYTES]);

const struct replacement_record *replacement_table_find(const struct replacement_table *t,
                                                        raft_id former); /* or NULL */
/* Counts the automatic replacements of the last 24 hours: of members with that name, or of all if it is NULL. */
uint32_t replacement_table_today(const struct replacement_table *t, const char *name,
                                 uint64_t wall_ms);
/* Returns whether a node of another name has taken the place of the last member with this one. */
bool replacement_table_displaced(const struct replacement_table *t, const char *name);

#endif
