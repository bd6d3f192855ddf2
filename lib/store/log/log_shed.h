/*
 * Lets a member start whose log is damaged only in entries that its state has. The log is compacted up to the state's
 * index, without reading what is dropped. README.md has the proof.
 */
#ifndef RAFTKV_STORE_LOG_SHED_H
#define RAFTKV_STORE_LOG_SHED_H

#include "lib/store/log/log_store.h"

/* Call it after log_store_open has found damage, and then call that again. `*base` is set to the last entry that has been
 * dropped. Returns ERR_CORRUPT, and drops nothing, if the damage may reach beyond the state or the state is damaged too. */
int log_shed(struct data_dir *dir, const char *name, raft_index *base, struct err *err);

#endif
