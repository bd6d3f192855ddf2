/*
 * A backup: the state as of one index in one file, a kv.N.db without a WAL (kv_store.h), under
 * whatever name. sqlite3 reads it; what writes to it breaks the checksums of its pages.
 */
#ifndef RAFTKV_STORE_BACKUP_H
#define RAFTKV_STORE_BACKUP_H

#include <stdbool.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/store/kv_store.h"

/* What it says of itself. */
struct backup_facts {
    uint64_t bytes;
    struct digest cluster_id;
    raft_index index;
    raft_term term;
    struct membership membership;
    struct digest digest; /* of all rows */
    uint64_t keys;
    /* SQLite has copied it (.backup, VACUUM INTO), which does not keep the checksums of pages valid.
     * It is verified by its structure, digest and CRCs, as a node verifies such a file. */
    bool sqlite_copy;
};

/* Of the file, only what is needed for that is looked at. ERR_NOT_FOUND, ERR_IO, ERR_CORRUPT. */
int backup_read(const char *path, struct backup_facts *out, struct err *err);
/* Reads all of it: each byte counts. ERR_CORRUPT says what is wrong. Nothing is written, nor made
 * beside it. */
int backup_prove(const char *path, struct backup_facts *out, struct err *err);

/* Whether the backup has to be unpacked before it can be read: `path` is "-" for standard input, a
 * pipe, or a compressed file. Nothing is consumed from a pipe. */
bool backup_is_stream(const char *path);
/* The path, or "standard input"; for messages. */
const char *backup_input_name(const char *path);
/* backup_prove for such a path. It is unpacked into the existing directory `scratch`, which the
 * caller erases. ERR_USAGE: it is in a form that is not read; the message says how to unpack it.
 * ERR_DISK_FULL: it does not fit. */
int backup_prove_stream(const char *path, const char *scratch, struct backup_facts *out,
                        struct err *err);

/* ERR_USAGE: a backup of that name would replace a node's file, or be taken for one. */
int backup_refuse_name(const char *path, struct err *err);

/*
 * The state of a node as a backup, without a copy. A checkpoint moves all into the file, and a read
 * transaction keeps later ones from touching it: until the source is closed, flushes stay in the WAL.
 * Opened on the writer's thread, then used by one thread at a time.
 */
struct backup_source;
/* ERR_AGAIN: an older reader is in the way. Else the errors of kv_writer_checkpoint. */
int backup_source_open(struct data_dir *dir, uint64_t generation, struct kv_writer *w,
                       struct backup_source **out, raft_index *index, struct err *err);
uint64_t backup_source_bytes(const struct backup_source *s);
/* Within its bytes. Damage is passed on, for backup_prove to find. */
int backup_source_read(struct backup_source *s, uint64_t offset, uint8_t *out, size_t len,
                       struct err *err);
/* Reads all of it, to describe it as a snapshot. `cancelled` set by another thread: ERR_AGAIN.
 * ERR_CORRUPT names a page whose checksum is wrong. */
int snapshot_describe(struct backup_source *s, const volatile bool *cancelled,
                      struct snapshot_info *info, struct err *err);
void backup_source_close(struct backup_source *s); /* NULL is fine */

#endif
