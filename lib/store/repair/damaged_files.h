/*
 * The files that a repair replaces: what can still be learned from them, and the folder damaged/ of the data directory,
 * which keeps the last of them. None of these files may be open. Each function that changes them may be interrupted,
 * and is then called again.
 */
#ifndef RAFTKV_STORE_DAMAGED_FILES_H
#define RAFTKV_STORE_DAMAGED_FILES_H

#include "lib/store/state/kv_store.h"

#define DAMAGED_FOLDER "damaged"

/* Returns true for ERR_CORRUPT, unless the file is intact but belongs elsewhere or to another release. */
bool error_is_damage(const struct err *err);
/* Returns true if `err` calls a file of the log another program's, although the end mark shows that a node has written
 * the log. Its header has no checksum. */
bool damaged_log_header(struct data_dir *dir, const struct err *err);
/* Returns true if the first page of the state has a wrong checksum, so that its header proves nothing. */
bool damaged_state_header(struct data_dir *dir, uint64_t generation);
/* Returns true if the state is missing and a later one exists, which means that the log is an older copy. */
bool damaged_state_superseded(struct data_dir *dir, uint64_t generation);
uint64_t damaged_state_bytes(struct data_dir *dir, uint64_t generation);
/* Reads the cluster and its members from the latest state, without its WAL. Returns false if it cannot. */
bool damaged_read_members(struct data_dir *dir, struct snapshot_info *out);
bool damaged_log_is_linked(struct data_dir *dir);
/* Names the disk as "device MAJOR:MINOR", and returns `out`. */
enum { DAMAGED_DEVICE_BYTES = 32 };
const char *damaged_device(const struct data_dir *dir, char out[DAMAGED_DEVICE_BYTES]);

/* The folder is the node's if it is missing or empty, or has this file. A user's is left alone: nothing is kept in it,
 * which is ERR_USAGE, and nothing is discarded. */
#define DAMAGED_MARK "raftkv.kept"
bool damaged_may_keep(struct data_dir *dir);
bool damaged_has_files(struct data_dir *dir);
int damaged_keep_state(struct data_dir *dir, uint64_t generation, struct err *err);
int damaged_keep_all(struct data_dir *dir, struct err *err); /* the log and snapshots too */
int damaged_delete_state(struct data_dir *dir, uint64_t generation, struct err *err);
/* Deletes what the two functions above have kept. Other files in the folder stay. */
int damaged_discard(struct data_dir *dir, const volatile bool *cancelled, struct err *err);

/* Renames the files of a diverged state to diverged.MEMBER.kv.N.db and so on, which nothing deletes. `name` is the new
 * name of the database, or "" if this call has not found it. */
enum { DIVERGED_NAME_BYTES = 96 };
int damaged_keep_diverged(struct data_dir *dir, raft_id member, uint64_t generation,
                          char name[DIVERGED_NAME_BYTES], struct err *err);

/* Moves the log, the states and the snapshots into the folder former.MEMBER.SECONDS, which nothing deletes. */
enum { FORMER_NAME_BYTES = 48 };
int damaged_keep_former(struct data_dir *dir, raft_id member, uint64_t seconds,
                        char name[FORMER_NAME_BYTES], struct err *err);

#endif
