/*
 * Restoring: creates the data directory of the first and only member of a new cluster. The state
 * comes from a backup, or from the directory of a member of a lost cluster. The steps are:
 *
 * 1. Create raft.db, with a placeholder for the node name.
 * 2. Copy the state to kv.2.db, and give the copy a new cluster id and membership.
 * 3. Commit one transaction of raft.db that names that file. This is the commit point.
 * 4. At the node's first startup, record its name and address.
 *
 * Until step 3 the directory belongs to no member: a node refuses to start there, and the
 * restore may be repeated. The caller must be the directory's only user, on one thread.
 *
 * The state keeps its format, and each lease gets its full TTL. The history begins anew at the new
 * index, and the node removes the older events in the background.
 * The new cluster has no mirror.
 *
 * The new log begins at the index that version_jump_choose returns, and the new versions equal the new indexes.
 */
#ifndef RAFTKV_STORE_RESTORE_H
#define RAFTKV_STORE_RESTORE_H

#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/state.h"
#include "lib/store/log/log_store.h"

struct restored {
    struct digest from_cluster, cluster_id;
    raft_index after;   /* the state's index in the former cluster */
    kv_version version; /* its version there */
    raft_index begins;  /* its index and its version in the new cluster */
    uint64_t keys;
    enum mirror_role from_role;
    uint64_t generation;        /* of its kv.N.db */
    struct state_header header; /* that of the new cluster; all zero in format 2 */
};

/*
 * Verifies `file`, which holds a state without a WAL, and restores it into `dir`, which may be
 * missing or empty. A stream (BACKUP_STREAM) is unpacked into `dir` and verified there, so a
 * damaged stream leaves an unfinished restore.
 *
 * Returns ERR_USAGE if `dir` already holds data, which is left unchanged, or if the file has an
 * unsupported format, and ERR_CORRUPT if the file is damaged. After ERR_NOT_FOUND, ERR_LOCKED,
 * ERR_DISK_FULL or ERR_IO nothing was restored, and the call may be repeated.
 *
 * `above` is as for version_jump_choose. If the restore needs it, or a higher one, the error is ERR_USAGE.
 */
int restore_state_above(const char *file, const char *dir, kv_version above, struct restored *out,
                        struct err *err);
static inline int restore_state(const char *file, const char *dir, struct restored *out,
                                struct err *err)
{
    return restore_state_above(file, dir, 0, out, err);
}

/* Returns what the operator should know if the former cluster had a mirror, and otherwise NULL. */
const char *restore_mirror_advice(const struct restored *r);
/* Returns a warning if the store may have made a jump since the backup that this one has not passed, or NULL. */
const char *restore_version_advice(const struct restored *r, kv_version above);

/* Returns ERR_USAGE if `dir` holds a node's data, or a file that the restore or the node would
 * delete. restore_state makes this check itself, but a caller with lengthy preparations can make
 * it early. */
int restore_refuse_data(const char *dir, struct err *err);

/* Called at the first startup of a restored directory, before anything is changed. Returns
 * ERR_CORRUPT if the restore was not finished, and ERR_USAGE if the node would delete a file
 * that the restore did not create. */
int restore_check_start(const struct data_dir *dir, const struct log_store_state *state,
                        struct err *err);

/* Called after that check. Records the member's name and address in both databases and in
 * `state`. The state file must not be open elsewhere. */
int restore_settle(struct log_store *log, struct log_store_state *state, const char *name,
                   const char *url, struct err *err);

#endif
