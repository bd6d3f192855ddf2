/*
 * A stage is a temporary database in which salvaged records are sorted. Its first error is kept in `code`, and
 * its functions do nothing from then on.
 */
#ifndef RAFTKV_STORE_SALVAGE_STAGE_INTERNAL_H
#define RAFTKV_STORE_SALVAGE_STAGE_INTERNAL_H

#include "lib/store/salvage/salvage.h"
#include "lib/store/salvage/trees.h"

enum { STAGE_STATEMENTS_MAX = 24 };

struct salvage_stage {
    sqlite3 *db;
    struct sq_meta meta; /* the rows from stage_meta, which these functions verify */
    struct {
        const char *sql;
        sqlite3_stmt *st;
    } prepared[STAGE_STATEMENTS_MAX];
    int code;
    struct err err;
};

/* Table meta is added to the schema. The result is never NULL. */
struct salvage_stage *stage_new(struct data_dir *dir, const char *name, const char *schema);
/* Returns `code` unless that is 0, and otherwise the stage's error. Accepts NULL. */
int stage_result(const struct salvage_stage *s, int code, struct err *err);
void stage_free(struct salvage_stage *s); /* accepts NULL */
/* Returns the statement, reset. `sql` must be a literal. After an error the result is NULL. */
sqlite3_stmt *stage_statement(struct salvage_stage *s, const char *sql);
/* Steps a statement, and returns whether there is a row. */
bool stage_step(struct salvage_stage *s, sqlite3_stmt *st);
/* Copies the records of table meta, which is tree `which`. Returns false if some may be missing. */
bool stage_meta(struct salvage_stage *s, struct trees *t, size_t which);
/* Returns an integer of that table, or 0 if it is lost. */
uint64_t stage_number(struct salvage_stage *s, const char *name);

#define STAGE_META_TREE {"meta", {"tii", "tti", "tbi"}, .order = 1, .checked = true}

#endif
