/*
 * The writer's changes to the tables of a state file, other than sessions and meta. kv_tables.c
 * writes memtables, and kv_cleanup.c removes old events.
 *
 * The functions that take a `head` run inside the writer's transaction, and update `head` to match.
 */
#ifndef RAFTKV_STORE_KV_TABLES_INTERNAL_H
#define RAFTKV_STORE_KV_TABLES_INTERNAL_H

#include "lib/store/state/data_size.h"
#include "lib/store/state/kv_file_internal.h"

enum kv_statement { /* all need format 3 */
                    SQL_LARGE_PUT,
                    SQL_LARGE_LENGTH,
                    SQL_LARGE_DELETE,
                    SQL_BLOCK_PUT,
                    SQL_BLOCK_FIRST,
                    SQL_BLOCK_DELETE,
                    SQL_START_PUT,
                    SQL_START_DELETE,
                    SQL_STATEMENTS
};

struct kv_pace {
    void (*rest)(void *self);                   /* may pause */
    int (*usable)(void *self, struct err *err); /* an error ends the work */
    void *self;
};

struct kv_tables {
    sqlite3 *db;
    struct sq_meta *meta;
    struct tombstones *tombstones; /* while kv_tables_trim removes deletes */
    struct data_size data_size;
    struct kv_pace pace;
    size_t worked; /* since the last rest; see kv_tables_pace */
    sqlite3_stmt *st[SQL_STATEMENTS];
    sqlite3_stmt *frame_put; /* needs format 5 */
    struct kv_rows_writer *rows;
    struct kv_repack *repack; /* the copy that follows the changes, for its SQL function */
    struct kv_packer packer;
    size_t start_len; /* at most this much of its first key goes into table history_starts */
    kv_version newest_packed; /* no event in the file is later; 0: unknown */
};

void kv_tables_open(struct kv_tables *t, sqlite3 *db, struct sq_meta *meta, struct kv_pace pace);
void kv_tables_close(struct kv_tables *t);
/* Prepares the statements for the file's format, which must be 3 or later, unless that was done before. */
int kv_tables_upgraded(struct kv_tables *t, uint64_t format, struct err *err);
/* Writes the rows, system rows and events of a memtable. The file and `head` must already have
 * the memtable's format. In format 3 it also calls kv_tables_trim with `trim_budget`. */
int kv_tables_flush(struct kv_tables *t, struct kv_head *head, const struct memtable *m,
                    uint64_t trim_budget, struct err *err);

/*
 * The next two functions stop when they have done about `budget` bytes of work, which is an
 * estimate of what they add to the WAL. They always make some progress.
 */

/* Removes events up to the floor, with their landmarks and the large values that they own. From
 * format 4 on, deletes leave tombstones. */
int kv_tables_trim(struct kv_tables *t, struct kv_head *head, uint64_t budget, struct err *err);
/* Shortens a file that has a pointer map by up to about `*pages` free pages, and subtracts them
 * (kv_shrink.c). */
int kv_tables_vacuum(struct kv_tables *t, uint64_t *pages, uint64_t budget, struct err *err);

/* ---- shared by these files ---- */

static inline void kv_spend(uint64_t *budget, uint64_t bytes)
{
    *budget -= bytes < *budget ? bytes : *budget;
}

/* Accounts for the handling of one row or event with this many bytes, and rests from time to time. */
int kv_tables_pace(struct kv_tables *t, size_t bytes, struct err *err);
/* If the row holds a large value itself, this adds the value to table large and refers to it. */
int kv_tables_store_value(struct kv_tables *t, struct kv_stored *s, struct err *err);
int kv_tables_delete_value(struct kv_tables *t, uint64_t id, struct err *err);
/* Stores the packer's block under `id`, or after all others if that is 0, and clears the packer. */
int kv_tables_store_block(struct kv_tables *t, uint64_t id, struct err *err);
/* Runs a statement whose parameters are the key and the version of `row`. */
int kv_tables_run(struct kv_tables *t, enum kv_statement which, const struct row *row,
                  struct err *err);

#endif
