/*
 * Internals of lib/store: the data directory, plain files (those accessed without SQLite), and
 * the hooks through which disk faults are injected into both.
 */
#ifndef RAFTKV_STORE_STORE_INTERNAL_H
#define RAFTKV_STORE_STORE_INTERNAL_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

#include "lib/base/err.h"
#include "lib/store/log/log_store.h"

/* See kv_damage.c. The tools leave it at the first, in which all damage is an error. */
enum kv_damage_stage { KV_UNWATCHED, KV_SOUND, KV_DAMAGED, KV_LASTING };

struct data_dir {
    char *path; /* absolute */
    int fd;
    int lock_fd;
    bool logs_deletions;
    /* Incremented after each flush and complete checkpoint, so that the reader of the state file
     * renews its transaction. */
    atomic_uint_fast64_t kv_epoch;
    atomic_uint_fast64_t kv_replacements; /* how often a copy has replaced the state file */
    atomic_int kv_damage;                 /* enum kv_damage_stage */
    atomic_uint_fast64_t kv_damages;      /* how often it has left KV_SOUND */
    atomic_int kv_views;                  /* see kv_views.c */
    /* The size of a file that is deleted as soon as writes need its space, which therefore counts as free. */
    atomic_uint_fast64_t yielding_bytes;
    atomic_uint_fast64_t quota_left, log_quota_left; /* bytes, as of the last query */
    /* Whether this process can query quotas without being killed by a system call filter.
     * Determined at startup. */
    enum { QUOTA_UNTRIED, QUOTA_SAFE, QUOTA_DEADLY } quota_call;
};

/* Returns the path of `name` in the directory; the caller frees it with mem_free. Here and in
 * all functions that take a name, an absolute path is used as it is. That is needed because a
 * database may be a symbolic link, and SQLite keeps the -wal file beside the link's target. */
char *data_dir_join(const struct data_dir *d, const char *name);
/* Resolves symbolic links in the path of `name`, and appends `suffix`. The caller frees `*out`
 * with mem_free; it is NULL after an error. */
int data_dir_resolve(const struct data_dir *d, const char *name, const char *suffix, char **out,
                     struct err *err);
/* Returns ERR_CORRUPT if the database was moved and replaced by a link while its WAL, which
 * holds acknowledged writes, was left behind. */
int data_dir_check_link(const struct data_dir *d, const char *name, struct err *err);
/* Rewrites the database's WAL, if any, in place and syncs it. Call it before sq_take_wal_in,
 * while nothing writes to the WAL. After a failed sync the WAL may exist only in the page cache,
 * and it must be on disk to repair a torn checkpoint. Unreadable sectors are left as they are. */
int data_dir_keep_wal(struct data_dir *d, const char *name, struct err *err);
int data_dir_sync(struct data_dir *d, struct err *err);
/* Syncs the directory that holds `path`, which is absolute. */
int data_dir_sync_beside(const char *path, struct err *err);
/* A rename replaces an existing file. Renames and unlinks are durable only after data_dir_sync. */
int data_dir_rename(struct data_dir *d, const char *from, const char *to, struct err *err);
/* a missing file is not an error */
int data_dir_unlink(struct data_dir *d, const char *name, struct err *err);
/* Calls `visit` for each name in the directory. Stops at a non-zero result, and returns it. */
int data_dir_each(struct data_dir *d, int (*visit)(void *, const char *), void *argument,
                  struct err *err);
/* Like fstatat, but a missing file gives success and an all-zero `st`. Any other failure is an
 * error, because the file may exist. */
int file_stat(int at, const char *name, int flags, struct stat *st, struct err *err);
/* Returns the size of a file, or 0 if it is missing or cannot be examined. Use it for statistics
 * only, never for decisions about data. */
uint64_t data_dir_file_bytes(const struct data_dir *d, const char *name);
bool kv_file_parse(const char *name, uint64_t *generation, const char **suffix);
/* Whether the whole name matches the pattern, in which '#' stands for decimal digits, '@' for
 * hexadecimal digits, and any other character for itself. The match is strict because users keep
 * their own files beside ours. */
bool data_dir_name_is(const char *name, const char *pattern);
#define INCOMING_PATTERN "incoming.#.#.#.@.db"
#define KV_REPACK_SUFFIX "-repack" /* of the copy that is to replace a state file */
#define BALLAST_NAME     "raftkv.ballast"
/* Whether a node uses this name in its data directory. */
bool data_dir_name_is_reserved(const char *name);
/* Returns ERR_USAGE if `dir` has no log yet, and holds the data of another kind of store. */
int data_dir_refuse_other_store(const char *dir, struct err *err);
/* Returns `code`, with the message for a user's file that has a reserved name. */
int data_dir_name_taken(const char *dir, const char *name, int code, struct err *err);

/* A file that SQLite does not have open. */
struct plain_file {
    int fd;
    char *path;
    int lost; /* errno of a failed write-back or sync, after which written data may be lost */
    unsigned write_backs;
};
/* Opens a file: read-only, or with `create` for writing too. A new file is accessible only to
 * its owner, regardless of the umask. It is also group-readable if the group can read the
 * directory and others have no access to it. */
int plain_open(struct plain_file *f, struct data_dir *d, const char *name, bool create,
               struct err *err);
/* Creates an empty file if it is missing, because SQLite would create it world-readable. */
int plain_create(struct data_dir *d, const char *name, struct err *err);
void plain_close(struct plain_file *f);
int plain_size(const struct plain_file *f, uint64_t *bytes, struct err *err);
int plain_write(struct plain_file *f, uint64_t offset, const void *data, size_t len,
                struct err *err);
int plain_truncate(struct plain_file *f, uint64_t bytes, struct err *err);
/* Syncs the file. Once a sync or write-back has failed, every later sync fails too, because the
 * kernel reports an error only once and then treats the pages as written. */
int plain_sync(struct plain_file *f, struct err *err);
/* Writes the file's dirty pages to disk and waits for them, so that the final sync is short and
 * does not delay syncs of other files. The next plain_sync reports any error. */
void plain_write_back(struct plain_file *f);
/* `*len` is the buffer size on entry and the number of bytes read on return, which is smaller
 * only at the end of the file. An unreadable sector (sectors.h) is ERR_CORRUPT. */
int plain_read(struct plain_file *f, uint64_t offset, void *out, size_t *len, struct err *err);
/* Reads such a sector as zeros instead. It is for data whose checksum will be verified. */
int plain_read_lossy(struct plain_file *f, uint64_t offset, void *out, size_t *len,
                     struct err *err);
/* Copies `in` to a new file, and closes `in`. The copy is not synced, and is not deleted after
 * an error. */
int plain_copy(struct plain_file *in, struct data_dir *to, const char *name, struct err *err);

/* ---- the fault VFS (fault_vfs.h) ---- */

bool fault_vfs_on(void);
/* Returns the name of the VFS for files that several connections of this process use, and no
 * other process. */
const char *store_vfs_shared(void);
/* Hooks to call before an operation on a file or directory that bypasses SQLite. They return 0,
 * or the errno with which the operation must fail. In test builds they also record how to undo
 * it. `fd` is the file to be written or truncated. */
int fault_plain_write(const char *path, int fd, uint64_t offset, const void *data, size_t len);
int fault_plain_truncate(const char *path, int fd, uint64_t bytes);
int fault_plain_sync(const char *path); /* before a sync; changes stay undoable if it fails */
void fault_plain_synced(const char *path);
int fault_write_back(int fd); /* also for a file that SQLite has open */
int fault_plain_open(const char *path, bool creates);
int fault_plain_read(const char *path);
int fault_plain_rename(const char *from, const char *to);
/* Sets `*done` if the hook has removed the name itself. The file is then kept under another name
 * until the directory is synced. */
int fault_plain_unlink(const char *path, bool *done);
int fault_directory_sync(void);
void fault_directory_synced(const char *path);

/* Makes a new file group-readable if the directory's mode calls for it (see plain_open). */
void data_dir_share_new(const struct data_dir *d, int fd);

#endif
