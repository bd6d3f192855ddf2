/*
 * Reading, verifying and serving backups.
 *
 * A backup is a single file that holds the replicated state as of one log index. It has the
 * format of a state file (kv.N.db, see kv_store.h) without a WAL, and may have any name. The
 * sqlite3 shell can read it, but a program that writes to it invalidates its page checksums.
 */
#ifndef RAFTKV_STORE_BACKUP_H
#define RAFTKV_STORE_BACKUP_H

#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/store/state/kv_store.h"

/* The metadata of a backup, as recorded in the file. */
struct backup_facts {
    uint64_t bytes;
    struct digest cluster_id;
    raft_index index;
    raft_term term;
    struct membership membership;
    struct digest digest; /* of the state; see kv_store.h */
    uint64_t keys;
    struct state_header header; /* all zero in format 2 */
    /* True if the file is a copy made by SQLite (.backup, VACUUM INTO). Such a copy has invalid
     * page checksums, so it is verified by its structure, digest and CRCs, as a node would
     * verify it. */
    bool sqlite_copy;
};

/* Why the state of a cluster in the role MIRROR_COPYING is never accepted as a backup. */
#define BACKUP_COPY_INCOMPLETE                                                                     \
    "the cluster is a standby whose copy of its primary is incomplete; back up the primary "       \
    "instead"

#define BACKUP_SALVAGE_ADVICE                                                                      \
    "if this is a damaged backup and there is no other, 'raftkv-check recover --salvage --write "  \
    "NEWDIR FILE' saves all that is readable"

/* Reads the metadata of a backup without verifying the rest of the file. Errors: ERR_NOT_FOUND,
 * ERR_IO, ERR_CORRUPT. */
int backup_read(const char *path, struct backup_facts *out, struct err *err);
/* Reads and verifies every byte of a backup. On ERR_CORRUPT the message describes the damage.
 * This neither writes to the file nor creates files beside it. */
int backup_prove(const char *path, struct backup_facts *out, struct err *err);

/* Does what backup_prove does, and leaves a backup whose rows and large values SQL shows. Every
 * release that knows the backup's format can read the result. If the backup needs a conversion, the
 * copy is written to the empty or missing file `spare`, synced, and renamed to `path`. Otherwise,
 * and after an error, `path` is unchanged and the caller deletes `spare`. ERR_CORRUPT always
 * concerns the original. */
int backup_expand(const char *path, const char *spare, struct backup_facts *facts, struct err *err);

struct shard_map;
/* Reads the map from the verified backup of a shard. */
int backup_read_shards(const char *path, struct shard_map *map, struct err *err);

/* Returns the name to use in messages: the path, or "standard input". */
const char *backup_input_name(const char *path);

/* Returns ERR_USAGE if a backup at this path would replace a file of a node, or be mistaken for
 * one. */
int backup_refuse_name(const char *path, struct err *err);

/*
 * A backup source serves a running node's state file as a backup, without copying it. Opening
 * the source checkpoints the whole WAL into the file and starts a read transaction. That
 * transaction keeps later checkpoints from changing the file, so flushes stay in the WAL until
 * the source is closed.
 *
 * A source is opened on the writer's thread. After that, one thread at a time may use it.
 */
struct backup_source;
/* Returns ERR_AGAIN if an older read transaction blocks the checkpoint, or if that needs more
 * steps. Other errors are those of kv_writer_checkpoint. */
int backup_source_open(struct data_dir *dir, uint64_t generation, struct kv_writer *w,
                       struct backup_source **out, raft_index *index, struct err *err);
uint64_t backup_source_bytes(const struct backup_source *s);
/* Reads a range, which must lie within backup_source_bytes. A damaged page is passed to
 * kv_store_outlives, but is no error here: the receiver detects it with backup_prove. */
int backup_source_read(struct backup_source *s, uint64_t offset, uint8_t *out, size_t len,
                       struct err *err);
/* Reads the whole source and fills in `info`, so that it can be sent as a snapshot. Returns
 * ERR_AGAIN if another thread sets `cancelled`, and ERR_CORRUPT if a page has a wrong checksum. */
int snapshot_describe(struct backup_source *s, const volatile bool *cancelled,
                      struct snapshot_info *info, struct err *err);
void backup_source_close(struct backup_source *s); /* accepts NULL */

#endif
