/* Reading and verifying a backup; see backup.h. */
#include "lib/store/backup/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard.h"
#include "lib/store/backup/backup_internal.h"
#include "lib/store/state/kv_file_internal.h"

int backup_header_of_file(const char *path, struct backup_header *out, struct err *err)
{
    uint8_t page[PAGE_BYTES];
    size_t len = sizeof(page);
    struct plain_file f = {.fd = open(path, O_RDONLY | O_CLOEXEC)};
    if (f.fd < 0)
        return err_errno(err, ERR_IO, errno, "%s: cannot open", path);
    f.path = mem_strdup(path);
    int code = plain_read(&f, 0, page, &len, err);
    plain_close(&f);
    return code ? code : backup_header_read(path, page, len, out, err);
}

/* A file in WAL mode belongs to a running or killed node, and may lack its newest rows. A copy
 * made by SQLite inherits the mode but has those rows, so it is accepted unless it has acquired
 * a WAL of its own. */
static int refuse_wal(const char *path, const struct backup_header *header, struct err *err)
{
    char wal[PATH_MAX + sizeof("-wal")];
    struct stat st;
    snprintf(wal, sizeof(wal), "%s-wal", path);
    if (!header->wal_mode || (header->sqlite_copy && (stat(wal, &st) != 0 || st.st_size == 0)))
        return 0;
    return err_set(err, ERR_CORRUPT,
                   "%s: not a backup, but a database with a WAL; to recover from a node's data "
                   "directory, use raftkv-check recover",
                   path);
}

/* Makes the checks that need only the first page, and opens the file. */
static int file_open(const char *path, struct backup_facts *out, sqlite3 **db, struct err *err)
{
    struct backup_header header = {};
    struct stat st;
    bool empty = false;
    if (stat(path, &st) != 0)
        return err_errno(err, errno == ENOENT ? ERR_NOT_FOUND : ERR_IO, errno, "%s: cannot open",
                         path);
    if (!S_ISREG(st.st_mode))
        return err_set(err, ERR_CORRUPT, "%s: not a regular file", path);
    int code = sq_format_check_header(path, &kv_format, &empty, err);
    if (code == 0 && empty)
        code = err_set(err, ERR_CORRUPT, "%s: the file is empty", path);
    if (code == 0)
        code = backup_header_of_file(path, &header, err);
    if (code == 0)
        code = refuse_wal(path, &header, err);
    if (code)
        return code;
    out->bytes = (uint64_t)st.st_size;
    out->sqlite_copy = header.sqlite_copy;
    if (out->bytes != header.bytes)
        return err_set(err, ERR_CORRUPT, "%s: the file has %" PRIu64 " bytes, expected %" PRIu64,
                       path, out->bytes, header.bytes);
    return header.sqlite_copy ? sq_open_unsummed(path, db, err) : sq_open_immutable(path, db, err);
}

static int facts_take(const char *path, const struct kv_head *head, struct backup_facts *out,
                      struct err *err)
{
    if (head->applied == 0 || digest_equal(head->cluster_id, (struct digest){}))
        return err_set(err, ERR_CORRUPT,
                       "%s: not a usable backup: it has no cluster id or no applied entries", path);
    if (head->header.mirror_role == MIRROR_COPYING)
        return err_set(err, ERR_CORRUPT, "%s: not a usable backup: " BACKUP_COPY_INCOMPLETE, path);
    out->cluster_id = head->cluster_id;
    out->index = head->applied;
    out->term = head->applied_term;
    out->membership = head->membership;
    out->digest = head->digest;
    out->keys = head->keys;
    out->header = head->header;
    return 0;
}

static int head_read(sqlite3 *db, struct kv_head *head, struct err *err)
{
    struct sq_meta meta = {};
    int code = kv_file_check(db, err);
    if (code == 0)
        code = sq_meta_open(&meta, db, err);
    if (code == 0)
        code = kv_head_read(&meta, head, err);
    sq_meta_close(&meta);
    return code;
}

/* It checks every page's checksum, including those of free pages, which SQLite never reads. */
int backup_prove_open(sqlite3 *db, const char *path, struct kv_head *head, struct err *err)
{
    uint64_t wrong = 0;
    int code = page_sum_first_wrong(db, &wrong, err);
    if (code == 0 && wrong > 0)
        code = backup_page_damaged(path, wrong, err);
    code = code ? code : head_read(db, head, err);
    return code == 0 && !kv_file_is_whole(db, head) ? kv_file_verify(db, head, err) : code;
}

static int look(const char *path, bool all, struct backup_facts *out, struct err *err)
{
    struct kv_head *head = mem_zalloc(sizeof(*head));
    sqlite3 *db = nullptr;
    int code = file_open(path, out, &db, err);
    if (code == 0)
        code = !all               ? head_read(db, head, err)
               : out->sqlite_copy ? kv_file_verify(db, head, err)
                                  : backup_prove_open(db, path, head, err);
    if (code == 0)
        code = facts_take(path, head, out, err);
    sq_close(db);
    mem_free(head);
    return code;
}

int backup_read(const char *path, struct backup_facts *out, struct err *err)
{
    return look(path, false, out, err);
}

int backup_prove(const char *path, struct backup_facts *out, struct err *err)
{
    return look(path, true, out, err);
}

int backup_read_shards(const char *path, struct shard_map *map, struct err *err)
{
    /* lib/kv/shard/shard_internal.h describes this row. */
    static const uint8_t key[9] = {'s'};
    struct backup_facts facts;
    struct kv_stored s;
    sqlite3 *db = nullptr;
    int code = backup_read(path, &facts, err);
    code = code ? code : file_open(path, &facts, &db, err);
    struct kv_rows *c = kv_rows_new(db, KV_TABLE_SYSTEM);
    code = code ? code : kv_rows_get(c, slice_of(key, sizeof(key)), KV_PARTS_VALUE, &s, err);
    if (code == ERR_NOT_FOUND || (code == 0 && !shard_map_decode(s.row.value, map)))
        code = err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: the map of the shards is missing or malformed", path);
    if (code == 0)
        map->detached = facts.header.detached > 0;
    kv_rows_free(c);
    sq_close(db);
    return code;
}

/* ---- names that a backup must not have ---- */

/* Returns ERR_USAGE if the file named by the first `len` bytes of `path`, followed by `end`,
 * exists. An invalid path is not reported here, but by the code that opens it. */
static int refuse_beside(const char *path, size_t len, const char *end, const char *why,
                         struct err *err)
{
    char other[PATH_MAX];
    struct stat st;
    if (snprintf(other, sizeof(other), "%.*s%s", (int)len, path, end) >= PATH_MAX)
        return 0;
    if (lstat(other, &st) == 0)
        return err_set(err, ERR_USAGE, "%s: %s; choose another name", path, why);
    if (errno == ENOENT || errno == ENOTDIR || errno == ENAMETOOLONG || errno == EACCES)
        return 0;
    return err_errno(err, ERR_IO, errno, "%s: cannot stat", other);
}

/* The decision is made by name, because the file need not exist yet. */
int backup_refuse_name(const char *path, struct err *err)
{
    const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
    int code = 0;
    if (data_dir_name_is_reserved(name))
        code = refuse_beside(path, (size_t)(name - path), "raft.db",
                             "a node uses this name in its data directory", err);
    return code ? code
                : refuse_beside(path, strlen(path), "-wal",
                                "a -wal file exists for this name, so it belongs to a database",
                                err);
}
