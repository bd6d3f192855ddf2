/*
 * Inside of lib/store: the data directory's parts, plain files, and the door of the fault VFS into
 * them.
 */
#ifndef RAFTKV_STORE_STORE_INTERNAL_H
#define RAFTKV_STORE_STORE_INTERNAL_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#include "lib/base/err.h"
#include "lib/store/log_store.h"

struct data_dir {
    char *path; /* absolute */
    int fd;
    int lock_fd;
    bool logs_deletions;
    /* Goes up when kv.db has something new for its reader: a flush, a complete checkpoint. */
    atomic_uint_fast64_t kv_epoch;
    atomic_uint_fast64_t quota_left, log_quota_left; /* bytes, when that was last asked */
    enum { QUOTA_UNTRIED, QUOTA_SAFE, QUOTA_DEADLY } quota_call; /* settled at the start */
};

/* The path of a name in it; mem_free. An absolute path stays as it is, here and in all that take a
 * name: a database may be a symbolic link, and SQLite has the -wal beside the file it leads to. */
char *data_dir_join(const struct data_dir *d, const char *name);
/* Where that link leads to, with `suffix` after. `*out` is for mem_free, and NULL after an error. */
int data_dir_resolve(const struct data_dir *d, const char *name, const char *suffix, char **out,
                     struct err *err);
/* ERR_CORRUPT: the file was moved and linked, and its WAL, which has acknowledged writes, was left
 * behind. */
int data_dir_check_link(const struct data_dir *d, const char *name, struct err *err);
/* Before sq_take_wal_in: writes that database's WAL, if any, over itself and syncs it. After a
 * failed sync only the page cache has it, and a torn checkpoint needs it. Nobody may write to it.
 */
int data_dir_keep_wal(struct data_dir *d, const char *name, struct err *err);
int data_dir_sync(struct data_dir *d, struct err *err);
/* Both replace what is there and are durable only after data_dir_sync. */
int data_dir_rename(struct data_dir *d, const char *from, const char *to, struct err *err);
int data_dir_unlink(struct data_dir *d, const char *name, struct err *err); /* missing is fine */
/* Calls `visit` for each name; its non-zero return ends it and is returned. */
int data_dir_each(struct data_dir *d, int (*visit)(void *, const char *), void *argument,
                  struct err *err);
/* As fstatat, but `st` is all 0 for what is not there. What cannot be looked at is an error: it may
 * be there all the same. */
int file_stat(int at, const char *name, int flags, struct stat *st, struct err *err);
/* For figures, not for decisions on data. 0: not there, or unknown. */
uint64_t data_dir_file_bytes(const struct data_dir *d, const char *name);
bool kv_file_parse(const char *name, uint64_t *generation, const char **suffix);
/* Whether all of a name is as the pattern says: '#' are digits, '@' hexadecimal ones, the rest is
 * itself. Users keep files of their own beside ours. */
bool data_dir_name_is(const char *name, const char *pattern);
#define INCOMING_PATTERN "incoming.#.#.#.@.db"
#define BALLAST_NAME     "raftkv.ballast"
/* Whether a node uses this name in its data directory. */
bool data_dir_name_is_reserved(const char *name);
/* Returns `code` if the lock, the ballast or the journal in `dir` is a file that no node has made. */
int data_dir_refuse_foreign(const char *dir, int code, struct err *err);
/* Returns `code`, with the message for a user's file that has a reserved name. */
int data_dir_name_taken(const char *dir, const char *name, int code, struct err *err);

/* Plain files, none of which SQLite has open. */
struct plain_file {
    int fd;
    char *path;
    int lost; /* errno of a write-back or sync that failed: what was written may be gone */
    unsigned write_backs;
};
/* A new one is for its owner alone, whatever the umask says; his group may read it where it may
 * read the directory and others may not. */
int plain_open(struct plain_file *f, struct data_dir *d, const char *name, bool create,
               struct err *err);
/* An empty one, if there is none: SQLite would let everybody read what it makes itself. */
int plain_create(struct data_dir *d, const char *name, struct err *err);
void plain_close(struct plain_file *f);
int plain_size(const struct plain_file *f, uint64_t *bytes, struct err *err);
int plain_write(struct plain_file *f, uint64_t offset, const void *data, size_t len,
                struct err *err);
int plain_truncate(struct plain_file *f, uint64_t bytes, struct err *err);
/* Once it has failed, or a write-back has, it fails for good: the kernel tells an error only once,
 * and the pages count as written then. */
int plain_sync(struct plain_file *f, struct err *err);
/* Writes out what was written so far and waits for it, so that the sync at the end is short and
 * does not hold up the syncs of other files. plain_sync has its errors. */
void plain_write_back(struct plain_file *f);
/* `len` in: room, out: bytes read, fewer only at the end. */
int plain_read(struct plain_file *f, uint64_t offset, void *out, size_t *len, struct err *err);
/* Into a file that is new; neither synced nor, after an error, deleted. Closes `in`. */
int plain_copy(struct plain_file *in, struct data_dir *to, const char *name, struct err *err);

/* ---- the fault VFS (fault_vfs.h) ---- */

bool fault_vfs_on(void);
/* The VFS for files that several connections of this process, and no other process, use. */
const char *store_vfs_shared(void);
/* What is about to be done to a file or directory outside of SQLite: 0, or the errno to fail with.
 * Builds for tests keep what is needed to undo it. `fd` is that of the file to be written or cut.
 */
int fault_plain_write(const char *path, int fd, uint64_t offset, const void *data, size_t len);
int fault_plain_truncate(const char *path, int fd, uint64_t bytes);
int fault_plain_sync(const char *path); /* before: a failed sync keeps it undoable */
void fault_plain_synced(const char *path);
int fault_write_back(int fd); /* also of a file that SQLite has open */
int fault_plain_open(const char *path, bool creates);
int fault_plain_read(const char *path);
int fault_plain_rename(const char *from, const char *to);
/* *done: the name is gone already (the file is kept aside until the directory is synced). */
int fault_plain_unlink(const char *path, bool *done);
int fault_directory_sync(void);
void fault_directory_synced(const char *path);

/* Gives a file that was just made the mode that its directory asks for. */
void data_dir_share_new(const struct data_dir *d, int fd);

#endif
