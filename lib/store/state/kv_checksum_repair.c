/*
 * Restores the checksums of pages in kv.<generation>.db that another program has written.
 *
 * A node does not read the whole file at startup. It checks all pages only if it sees one of
 * three signs, in data that it reads anyway:
 *
 * - The file is in WAL mode but has no WAL. A killed node leaves its WAL, and a stopped node
 *   leaves WAL mode, so another program has merged or removed the WAL. Old and new pages may
 *   then be mixed, each with a valid checksum, so the whole file is verified.
 * - Page 1 has a wrong checksum, and there is no WAL that could hold a newer version. Every
 *   program that writes without a WAL, or copies the file through SQLite, changes page 1.
 * - The WAL is empty, and table meta, which every commit changes, has a wrong checksum. Another
 *   program has merged the WAL, and it or a later reader has left an empty one.
 *
 * A stored sum list (sum_list.h) is deleted once the contents have been verified. That is also done
 * if table meta differs only from the list, as it does when a copy of the file has been put back.
 * If the copy came with a WAL, the sign is a page that differs from the list and is not in that WAL.
 * A damaged list causes the same verification, because nothing else would show a lost write of its pages.
 *
 * The repair invalidates the checksum of page 1 first and restores it last, so that the next
 * startup sees a sign again if the process crashes in between.
 */
#include <bsd/sys/endian.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/cause.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/wal_seal.h"
#include "lib/store/state/kv_file_internal.h"

enum {
    PAGES_AT_ONCE = 256,
    AT_RESERVED = 20,
    AT_SUM = PAGE_BYTES - PAGE_SUM_BYTES,
    AT_WRITING = 18, /* https://www.sqlite.org/fileformat2.html#file_format_version_numbers */
    HAS_WAL = 2,
    ROOT_PAGES = 64,        /* these include table meta, which every commit changes */
    COMPARED_PAGES = 16384, /* this bounds the start after a kill in a checkpoint */
};

struct reseal {
    struct plain_file file;
    bool has_space; /* pages have reserved space for a checksum */
    bool lacks_wal, has_frames;
    bool has_list;
    uint64_t wrong, first_wrong; /* number of bad pages, and the page number of the first */
};

/* Sets `*bytes` to the size of the file `path` + `suffix`, or to -1 if it does not exist. */
static int bytes_beside(const char *path, const char *suffix, int64_t *bytes, struct err *err)
{
    struct stat st;
    size_t space = strlen(path) + strlen(suffix) + 1;
    char *beside = mem_alloc(space);
    snprintf(beside, space, "%s%s", path, suffix);
    int code = file_stat(AT_FDCWD, beside, 0, &st, err);
    *bytes = st.st_mode != 0 ? (int64_t)st.st_size : -1;
    mem_free(beside);
    return code;
}

/* Rolls back a transaction that a crash interrupted outside WAL mode. Any query makes SQLite do
 * that. */
static int roll_back(const char *path, struct err *err)
{
    sqlite3 *db = nullptr;
    int64_t objects, bytes;
    int code = bytes_beside(path, "-journal", &bytes, err);
    if (bytes <= 0)
        return code;
    code = sq_open(path, SQ_WRITE | SQ_SUMS, &db, err);
    if (code == 0)
        code = sq_integer(db, "SELECT count(*) FROM sqlite_schema", &objects, err);
    sq_close(db);
    return code == ERR_CORRUPT ? 0 : code; /* the caller examines corruption */
}

static int look_at_meta(const char *path, bool *damaged, struct err *err)
{
    sqlite3 *db = nullptr;
    int64_t rows;
    struct err why = {};
    int code = sq_open_immutable(path, &db, &why);
    if (code == 0)
        code = sq_integer(db, "SELECT count(value) FROM meta", &rows, &why);
    sq_close(db);
    *damaged = code == ERR_CORRUPT;
    return code == 0 || *damaged ? 0 : err_copy(err, code, &why);
}

static int look_for_signs(struct reseal *r, const char *path, bool *found, struct err *err)
{
    uint8_t page[PAGE_BYTES];
    size_t len = sizeof(page);
    int64_t wal_bytes, list_bytes = -1;
    int code = bytes_beside(path, "-wal", &wal_bytes, err);
    code = code ? code : bytes_beside(path, SUM_LIST_SUFFIX, &list_bytes, err);
    if (code)
        return code;
    r->has_list = list_bytes > 0;
    r->has_frames = wal_bytes > 0;
    code = plain_read(&r->file, 0, page, &len, err);
    r->has_space = len == sizeof(page) && page[AT_RESERVED] == PAGE_SUM_BYTES;
    r->lacks_wal = page[AT_WRITING] == HAS_WAL && wal_bytes < 0;
    *found = code == 0 && len == sizeof(page) &&
             (r->lacks_wal || (wal_bytes <= 0 && !page_sum_is_right(page, 1)));
    if (code == 0 && !*found && r->has_space && (wal_bytes == 0 || (wal_bytes < 0 && r->has_list)))
        code = look_at_meta(path, found, err);
    return code;
}

/* Calls `each` for the pages whose checksum is wrong. */
static int each_wrong(struct reseal *r,
                      int (*each)(struct reseal *r, uint8_t *page, uint64_t number,
                                  struct err *err),
                      struct err *err)
{
    uint8_t *block = mem_alloc((size_t)PAGES_AT_ONCE * PAGE_BYTES);
    uint64_t number = 1;
    size_t len;
    int code;
    do {
        len = (size_t)PAGES_AT_ONCE * PAGE_BYTES;
        code = plain_read_lossy(&r->file, (number - 1) * PAGE_BYTES, block, &len, err);
        for (size_t at = 0; code == 0 && at + PAGE_BYTES <= len; at += PAGE_BYTES, number++) {
            if (number != PAGE_NEVER_WRITTEN && !page_sum_is_right(block + at, number))
                code = each(r, block + at, number, err);
        }
    } while (code == 0 && len == (size_t)PAGES_AT_ONCE * PAGE_BYTES);
    mem_free(block);
    return code;
}

static int count(struct reseal *r, uint8_t *, uint64_t number, struct err *)
{
    if (r->wrong++ == 0)
        r->first_wrong = number;
    return 0;
}

static int seal(struct reseal *r, uint8_t *page, uint64_t number, struct err *err)
{
    page_sum_set(page, number);
    return plain_write(&r->file, (number - 1) * PAGE_BYTES + AT_SUM, page + AT_SUM, PAGE_SUM_BYTES,
                       err);
}

static int seal_others(struct reseal *r, uint8_t *page, uint64_t number, struct err *err)
{
    return number == 1 ? 0 : seal(r, page, number, err);
}

static int unseal_first(struct reseal *r, struct err *err)
{
    static const uint8_t none[PAGE_SUM_BYTES];
    int code = plain_write(&r->file, AT_SUM, none, sizeof(none), err);
    return code ? code : plain_sync(&r->file, err);
}

/* Verifies the contents without relying on page checksums. */
static int prove(const char *path, struct err *err)
{
    sqlite3 *db = nullptr;
    struct kv_head *head = mem_zalloc(sizeof(*head));
    int code = sq_open_unsummed(path, &db, err);
    if (code == 0)
        code = kv_file_verify(db, head, err);
    sq_close(db);
    mem_free(head);
    return code;
}

static int not_whole(const struct reseal *r, const struct err *why, struct err *err)
{
    struct err damage = *why;
    if (damage.cause == CAUSE_NONE)
        damage.cause = CAUSE_DAMAGED;
    if (r->wrong == 0 && !r->lacks_wal)
        return err_reword(
            err, ERR_CORRUPT, &damage,
            "%s: the disk has lost a write, and the database is inconsistent without it "
            "(%s). Put back a copy of the whole data directory, or replace this member",
            r->file.path, why->text);
    if (r->wrong == 0)
        return err_reword(
            err, ERR_CORRUPT, &damage,
            "%s: its -wal file is missing, and the database is inconsistent without it "
            "(%s). Put both files back as they were, or replace this member",
            r->file.path, why->text);
    struct err wrong;
    page_sum_fail(r->file.path, r->first_wrong, &wrong);
    return err_reword(
        err, ERR_CORRUPT, cause_is_misfit(why->cause) ? why : &wrong,
        "%s. Another program has written to this file, or the disk has corrupted it (%s). "
        "Put back a copy of the whole data directory, or replace this member",
        wrong.text, why->text);
}

static int delete_list(struct data_dir *dir, const char *name, struct err *err)
{
    char *path;
    int code = data_dir_resolve(dir, name, SUM_LIST_SUFFIX, &path, err);
    code = code ? code : data_dir_unlink(dir, path, err);
    code = code ? code : data_dir_sync_beside(path, err);
    mem_free(path);
    return code;
}

/* ---- a list that belongs to another copy of the file ---- */

/* A list beside a symbolic link was left behind, and would be stale if the file came back. The list that is in use
 * is opened only so that a failure names it, which a checkpoint cannot do. */
static int prepare_list(struct data_dir *dir, const char *name, bool exists, struct err *err)
{
    char beside[KV_NAME_BYTES + sizeof(SUM_LIST_SUFFIX)], *path = nullptr;
    struct plain_file f = {.fd = -1};
    struct stat st;
    snprintf(beside, sizeof(beside), "%s" SUM_LIST_SUFFIX, name);
    int code = file_stat(dir->fd, name, AT_SYMLINK_NOFOLLOW, &st, err);
    if (S_ISLNK(st.st_mode))
        code = data_dir_unlink(dir, beside, err);
    if (code == 0 && exists)
        code = data_dir_resolve(dir, name, SUM_LIST_SUFFIX, &path, err);
    if (path)
        code = plain_open(&f, dir, path, true, err);
    plain_close(&f);
    mem_free(path);
    return code;
}

/* Clears `differs` for the pages that the WAL's present generation has, since a checkpoint may have been writing them. */
static int excuse_wal_pages(struct data_dir *dir, const char *name, bool *differs)
{
    enum { AT_SALTS = 16, AT_FRAME_SALTS = 8, SALTS_BYTES = 8 };
    uint8_t header[WAL_HEADER_BYTES] = {}, frame[WAL_FRAME_HEADER_BYTES];
    struct plain_file f = {.fd = -1};
    size_t len = sizeof(header);
    char *path;
    int code = data_dir_resolve(dir, name, "-wal", &path, nullptr);
    code = code ? code : plain_open(&f, dir, path, false, nullptr);
    code = code ? code : plain_read_lossy(&f, 0, header, &len, nullptr);
    for (uint64_t at = sizeof(header); code == 0; at += sizeof(frame) + PAGE_BYTES) {
        len = sizeof(frame);
        code = plain_read_lossy(&f, at, frame, &len, nullptr);
        if (code || len < sizeof(frame) ||
            memcmp(frame + AT_FRAME_SALTS, header + AT_SALTS, SALTS_BYTES) != 0)
            break;
        if (be32dec(frame) <= COMPARED_PAGES)
            differs[be32dec(frame)] = false;
    }
    plain_close(&f);
    mem_free(path);
    return code;
}

/* A page that cannot be read is no sign. It is reported by the code that needs it. */
static bool list_looks_stale(struct data_dir *dir, const char *name, const char *path)
{
    uint8_t page[PAGE_BYTES];
    sqlite3 *db = nullptr;
    bool *differs = mem_zalloc((COMPARED_PAGES + 1) * sizeof(*differs)), any = false;
    uint64_t pages = data_dir_file_bytes(dir, name) / PAGE_BYTES;
    int code = sq_open_immutable(path, &db, nullptr);
    for (uint64_t n = 1; code == 0 && n <= pages && n <= (any ? COMPARED_PAGES : ROOT_PAGES); n++) {
        code = page_sum_read_raw(db, (n - 1) * PAGE_BYTES, page, sizeof(page), nullptr);
        differs[n] = code == 0 && !page_sum_is_current(db, page, n) && page_sum_is_right(page, n);
        any |= differs[n];
    }
    sq_close(db);
    any =
        any && excuse_wal_pages(dir, name, differs) == 0 && memchr(differs, 1, COMPARED_PAGES + 1);
    mem_free(differs);
    return any;
}

/* Verifies the file together with its WAL. The connection shares an empty list, and so does not read the stored one. After
 * ERR_CORRUPT, `wrong_page` is set to the first page with a wrong checksum or to 0, unless it is NULL. */
static int verify_without_list(const char *path, uint64_t *wrong_page, struct err *err)
{
    sqlite3 *db = nullptr;
    struct kv_head *head = mem_zalloc(sizeof(*head));
    struct sum_list *empty = sum_list_acquire(path, 0);
    int code = sq_open(path, SQ_WRITE | SQ_SHARED | SQ_SUMS, &db, err);
    code = code ? code : kv_file_verify(db, head, err);
    if (code == ERR_CORRUPT && db && wrong_page)
        (void)page_sum_first_wrong(db, wrong_page, nullptr);
    sq_close(db);
    sum_list_release(empty);
    mem_free(head);
    return code;
}

/* ---- a damaged list ---- */

static bool list_is_damaged(struct data_dir *dir, const char *name, const char *path)
{
    struct sum_list *l = sum_list_acquire(path, data_dir_file_bytes(dir, name) / PAGE_BYTES);
    const bool damaged = sum_list_was_damaged(l);
    sum_list_release(l);
    return damaged;
}

/* A page with a wrong checksum ends the verification, but leaves the other keys usable, as it does without this check. */
static int replace_damaged_list(const struct reseal *r, struct data_dir *dir, const char *name,
                                const char *path, struct err *err)
{
    struct err why = {};
    uint64_t wrong_page = 0;
    log_info("verifying kv.db",
             "what=\"%s" SUM_LIST_SUFFIX " is damaged, so the whole state is read\"", name);
    const int code = verify_without_list(path, &wrong_page, &why);
    if (code == 0)
        return delete_list(dir, name, err);
    if (code != ERR_CORRUPT)
        return err_copy(err, code, &why);
    return wrong_page > 0 ? 0 : not_whole(r, &why, err);
}

/* ---- the whole repair ---- */

int kv_store_repair_checksums(struct data_dir *dir, uint64_t generation, uint64_t *pages,
                              struct err *err)
{
    struct reseal r = {.file = {.fd = -1}};
    struct err why = {};
    char name[KV_NAME_BYTES];
    bool empty = false, suspicious = false;
    *pages = 0;
    kv_file_name(generation, name);
    char *path;
    int code = data_dir_resolve(dir, name, "", &path, err);
    if (code == 0)
        code = sq_format_check_header(path, &kv_format, &empty, err);
    if (code || empty)
        goto out; /* the code that opens the file reports an empty one */
    code = data_dir_check_link(dir, name, err);
    if (code == 0)
        code = roll_back(path, err);
    if (code == 0)
        code = plain_open(&r.file, dir, name, true, err);
    if (code == 0)
        code = look_for_signs(&r, path, &suspicious, err);
    if (code == 0)
        code = prepare_list(dir, name, r.has_list, err);
    if (code == 0 && r.has_list && r.has_frames && list_looks_stale(dir, name, path) &&
        verify_without_list(path, nullptr, &why) == 0)
        code = delete_list(dir, name, err);
    if (code == 0 && r.has_list && !suspicious && list_is_damaged(dir, name, path))
        code = replace_damaged_list(&r, dir, name, path, err);
    if (code == 0 && suspicious)
        code = each_wrong(&r, count, err);
    if (code || !suspicious || (r.wrong == 0 && !r.lacks_wal && !r.has_list))
        goto out;
    if (r.has_space)
        code = prove(path, &why);
    else
        code = err_set(&why, ERR_CORRUPT, "its pages have no space reserved for checksums");
    if (code) {
        code = code == ERR_CORRUPT ? not_whole(&r, &why, err) : err_copy(err, code, &why);
        goto out;
    }
    code = r.has_list ? delete_list(dir, name, err) : 0;
    if (code || r.wrong == 0)
        goto out;
    code = unseal_first(&r, err);
    if (code == 0)
        code = each_wrong(&r, seal_others, err);
    if (code == 0)
        code = plain_sync(&r.file, err);
    if (code == 0)
        code = each_wrong(&r, seal, err);
    if (code == 0)
        code = plain_sync(&r.file, err);
    if (code == 0)
        *pages = r.wrong;
out:
    plain_close(&r.file);
    mem_free(path);
    return code;
}
