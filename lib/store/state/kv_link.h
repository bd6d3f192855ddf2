/*
 * A state on another disk. If kv.N.db is a symbolic link, each later state is one too. Its file lies beside the target,
 * and has that name from its first byte on:
 *
 *     kv.1.db -> /disk/kv        incoming.….db, and then kv.2.db -> /disk/kv-state-RANDOM
 *
 * So only links are ever renamed, within the data directory, and an installation has the same steps as with plain files.
 * Several nodes may share the other directory. It is never searched for files to delete: each goes with its link.
 *
 * A missing target may lie on a disk that is not mounted, so the next state then goes into the data directory. A node that
 * deletes a target to make room therefore leaves an empty file beside it, which shows that the disk is there.
 */
#ifndef RAFTKV_STORE_KV_LINK_H
#define RAFTKV_STORE_KV_LINK_H

#include "lib/store/log/log_store.h"

/* Returns the free space on the disk of this state, where its successor will lie too. Any thread may call it. */
uint64_t kv_link_free_bytes(const struct data_dir *dir, uint64_t generation);

/* Returns whether this state is a link whose target may lie on a disk that is not mounted. */
bool kv_link_is_hidden(const struct data_dir *dir, uint64_t generation);
/* Removes the link of this state, if it has one, and leaves the target for the operator. */
int kv_link_abandon(struct data_dir *dir, uint64_t generation, struct err *err);

/* ---- for lib/store ---- */

bool kv_link_exists(const struct data_dir *dir, const char *name);  /* it may lack its target */
bool kv_link_dangles(const struct data_dir *dir, const char *name); /* it does lack it */
int kv_link_report_missing(const struct data_dir *dir, const char *name,
                           struct err *err); /* any state */
/* Call it before a state is written under this name. If the state belongs on another disk, and the name is free, that
 * becomes a link to a new name there. */
int kv_link_prepare(struct data_dir *dir, const char *name, struct err *err);
int kv_link_sync(struct data_dir *dir, const char *name, struct err *err); /* the target's name */
/* Deletes the target of a link, with its WAL and its other files, unless another link in `dir` leads to it. Without
 * `forced`, a file that the operator has named is deleted only if a node has begun a successor beside it. */
int kv_link_delete_target(struct data_dir *dir, const char *name, bool forced, struct err *err);
int kv_link_move(struct data_dir *dir, const char *from, const char *to, struct err *err);

#endif
