/* Takes the files of earlier releases to a later form. Each function works inside the caller's transaction. */
#ifndef RAFTKV_STORE_MIGRATE_INTERNAL_H
#define RAFTKV_STORE_MIGRATE_INTERNAL_H

#include "lib/store/state/kv_file_internal.h"

struct kv_tables;
struct log_store;

/* Gives raft.db the latest version. */
int migrate_log(struct log_store *s, struct err *err);
/* Gives a state file the tables of a later format. From format 5 on, a small file also gets blocks. */
int migrate_schema(sqlite3 *db, uint64_t from, uint64_t to, struct err *err);
/* Calls migrate_schema for the format of `head`, and adds what table meta and `head` then need. */
int migrate_state(struct sq_meta *meta, uint64_t from, struct kv_head *head, struct err *err);
/* Moves large values of format 2 to table large, in key order from head->unmoved, until about `budget` bytes are written. */
int migrate_large_values(struct kv_tables *t, struct kv_head *head, uint64_t budget,
                         struct err *err);

#endif
