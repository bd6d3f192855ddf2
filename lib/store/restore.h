/*
 * The data directory of the single first member of a new cluster, made from a state that was kept: a
 * backup, or what a member of a lost cluster has left.
 *
 *     an empty directory -> raft.db without a name -> kv.2.db: a copy with another identity
 *         -> one transaction of raft.db, which names that file: from here on it is a member
 *         -> its first start, which knows name and address
 *
 * Before that transaction there is no member, and the restore may be repeated; a node does not start
 * there. Nobody but the caller knows the directory; one thread.
 *
 * The new log begins at an index that no other cluster has reached. Its number is that of the
 * microseconds since 1970, and RESTORE_STEP more than the state's at least, where the clock is wrong:
 * so indexes go on growing through any number of restores, also of the same backup, as long as a
 * cluster does no million writes a second.
 */
#ifndef RAFTKV_STORE_RESTORE_H
#define RAFTKV_STORE_RESTORE_H

#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/store/log_store.h"

#define RESTORE_STEP 1000000000000ULL

struct restored {
    struct digest from_cluster, cluster_id;
    raft_index after;  /* the state is that at this index of the former cluster … */
    raft_index begins; /* … and at this one of the new cluster */
    uint64_t keys;
    uint64_t generation; /* of its kv.N.db */
};

/*
 * Proves `file`, a state in one file, and makes `dir` (which may exist and be empty) from it. A stream
 * (backup_is_stream) is unpacked into `dir` and verified there, so a damaged one leaves an unfinished
 * restore. ERR_USAGE: `dir` has data already, and stays as it is; or the file is in a form that is not
 * read. ERR_CORRUPT names what is wrong with the file.
 * ERR_NOT_FOUND, ERR_LOCKED, ERR_DISK_FULL, ERR_IO: nothing was restored; it may be tried again.
 */
int restore_state(const char *file, const char *dir, struct restored *out, struct err *err);

/* ERR_USAGE names whose data `dir` has, or a file in it that a restore or the node would delete.
 * restore_state checks this itself; a caller with much to do beforehand can ask early. */
int restore_refuse_data(const char *dir, struct err *err);

/* The first start of such a directory calls this before it changes anything. ERR_CORRUPT: the restore
 * was not finished. ERR_USAGE names a file that the restore has not made and the node would delete. */
int restore_check_start(const struct data_dir *dir, const struct log_store_state *state,
                        struct err *err);

/* After that check, the member's name and address go into both files, and into
 * `state`. Nothing else has kv.<generation>.db open. */
int restore_settle(struct log_store *log, struct log_store_state *state, const char *name,
                   const char *url, struct err *err);

#endif
