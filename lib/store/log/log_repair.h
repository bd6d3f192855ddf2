/*
 * Lets a member start whose log is damaged, but has lost no information. Call each function after log_store_open has found
 * damage, and then call that again. README.md has the proofs.
 */
#ifndef RAFTKV_STORE_LOG_REPAIR_H
#define RAFTKV_STORE_LOG_REPAIR_H

#include "lib/store/log/log_store.h"

/* Replaces each WAL that has one flipped bit (wal_correct), so that SQLite reads its later frames. Returns ERR_CORRUPT if
 * there is none. */
int log_correct_wals(struct data_dir *dir, struct err *err);

/* Compacts the log up to the state's index, `*base`, without reading what is dropped. Returns ERR_CORRUPT, and drops nothing,
 * if the damage may reach beyond the state or the state is damaged too. */
int log_drop_damage(struct data_dir *dir, const char *name, raft_index *base, struct err *err);

#endif
