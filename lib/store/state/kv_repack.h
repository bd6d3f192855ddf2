/*
 * Copies the rows of a state file into a new file, which has no free pages and packs its rows densely.
 *
 * The writer of the state file copies one table after the other in key order, in steps between its
 * transactions. Each change that it makes to a part which has been copied is repeated in the copy at
 * once. The copy therefore equals the file as soon as the last table has been passed, and stays so.
 * The memory that this needs is the copy's page cache.
 *
 * The copy cannot follow a rollback or a change of the format. The caller must then free it.
 */
#ifndef RAFTKV_STORE_KV_REPACK_H
#define RAFTKV_STORE_KV_REPACK_H

#include "lib/store/state/kv_tables_internal.h"

struct kv_repack;

extern const uint32_t kv_repack_step_bytes_default;

/* Creates the copy at `path`, which may be relative to `dir`. This and all other functions must be called outside of
 * the writer's transactions. If `live` is given, it is the writer's head, and the copy takes only the live data. */
int kv_repack_new(struct kv_tables *source, struct data_dir *dir, const char *path,
                  const struct kv_head *live, struct kv_repack **out, struct err *err);
/* Deletes the file at `path`, if it is still there. Accepts NULL. */
void kv_repack_free(struct kv_repack *c);

/* Copies rows of about `bytes`. Its errors and those of kv_repack_failure leave the state file
 * unharmed, but the copy can then only be freed. */
int kv_repack_step(struct kv_repack *c, uint64_t bytes, struct err *err);
int kv_repack_failure(const struct kv_repack *c, struct err *err); /* of a repeated change, or 0 */
bool kv_repack_in_history(const struct kv_repack *c);              /* it is copying the events */
bool kv_repack_complete(const struct kv_repack *c);
const char *kv_repack_filename(
    const struct kv_repack *c); /* as SQLite spells it; not after finishing */
/* Returns the bytes that the writer has added to the parts that remain to be copied, since the last call. */
uint64_t kv_repack_take_added(struct kv_repack *c);
/* Checks a complete copy against `head`, which describes the state file, and closes and syncs it.
 * Returns ERR_CORRUPT if the rows do not match the sums in `head`. The copy is in WAL mode afterwards. */
int kv_repack_finish(struct kv_repack *c, const struct kv_head *head, struct err *err);

/* ---- kv_repack_sums.c ---- */

/* The sums of kv_audit.h over what the copy holds, kept up to date as rows come and go. */
struct kv_repack_sums {
    uint64_t keys;
    struct digest rows, events;
    struct digest values, landmarks, blocks; /* what is referred to, minus what exists */
};

/* These add a row, or subtract it if it is `gone`. The last three take the columns of their table. */
void kv_repack_count_row(struct kv_repack_sums *s, enum kv_table table, const struct kv_stored *row,
                         bool gone);
typedef bool kv_repack_counter(struct kv_repack_sums *s, sqlite3_value **columns, bool gone);
kv_repack_counter kv_repack_count_large, kv_repack_count_start;
kv_repack_counter kv_repack_count_block; /* returns false if the block cannot be decoded */
/* Returns what is wrong, or NULL. */
const char *kv_repack_sums_fault(const struct kv_repack_sums *s, const struct kv_head *head);

/* ---- kv_repack_live.c ---- */

struct kv_live_copy {
    struct kv_tables *source;
    const struct kv_head *head; /* of the source; it stays current */
    sqlite3 *db;
    struct kv_rows_writer *rows;
    struct kv_repack_sums *sums;
};
struct kv_live;
/* The caller frees `*out` even after an error. */
int kv_live_new(const struct kv_live_copy *copy, struct kv_live **out, struct err *err);
void kv_live_free(struct kv_live *l); /* accepts NULL */
/* Copies a large value, unless `id` is 0 or the copy has it. */
int kv_live_value(struct kv_live *l, uint64_t id, uint64_t *budget, struct err *err);
/* Copies further events. Returns ERR_NOT_FOUND if there are no more at present. */
int kv_live_history(struct kv_live *l, uint64_t *budget, struct err *err);
/* Copies the last events, and makes table meta account for those that were left behind. */
int kv_live_finish(struct kv_live *l, struct err *err);

#endif
