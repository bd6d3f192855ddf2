/*
 * Finds a WAL of kv.db that has lost frames which a checkpoint has already copied. SQLite would apply its remaining
 * frames to the newer file, and so mix pages of two states, each with a valid checksum.
 *
 * Frames that no checkpoint has copied may be lost without harm, as they are in a power loss. Only the whole file
 * shows which is the case. Verifying it takes long, so that is done only after a sign that a transaction has been lost
 * which was once complete. A process that is killed in a flush leaves an incomplete one, whose checksums may be wrong.
 */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/sqlite/wal_seal.h"
#include "lib/store/state/kv_file_internal.h"

enum { FRAME_BYTES = WAL_FRAME_HEADER_BYTES + PAGE_BYTES };

/* A process that is killed may have written a frame's header without its page. */
static bool ends_within_frame(const struct wal_scan *scan, uint64_t bytes)
{
    uint64_t rest = bytes - WAL_HEADER_BYTES - scan->frames * FRAME_BYTES;
    return rest > 0 && rest < FRAME_BYTES && rest != WAL_FRAME_HEADER_BYTES;
}

/* The file may be unreadable by itself, if a checkpoint was interrupted. */
static bool file_is_ahead(const char *path, raft_index applied)
{
    sqlite3 *alone = nullptr;
    struct sq_meta meta = {};
    uint64_t in_file = 0;
    bool ahead = sq_open_unsummed(path, &alone, nullptr) == 0 &&
                 sq_meta_open(&meta, alone, nullptr) == 0 &&
                 sq_meta_u64(&meta, "applied_index", &in_file, nullptr) == 0 && in_file > applied;
    sq_meta_close(&meta);
    sq_close(alone);
    return ahead;
}

/* Finds out whether a checkpoint has begun to copy the transaction that lacks its end. A checkpoint copies the pages in
 * their order, and so begins with those up to table meta, of which each commit changes some. */
static int tail_is_in_file(struct data_dir *dir, sqlite3 *db, const char *wal,
                           const struct wal_scan *scan, bool *found, struct err *err)
{
    struct plain_file f = {.fd = -1};
    uint8_t frame[FRAME_BYTES], page[PAGE_BYTES];
    int64_t meta_page = 0;
    int code =
        sq_integer(db, "SELECT rootpage FROM sqlite_schema WHERE name='meta'", &meta_page, err);
    code = code ? code : plain_open(&f, dir, wal, false, err);
    *found = false;
    for (uint64_t i = scan->committed; code == 0 && i < scan->frames; i++) {
        size_t len = sizeof(frame);
        code = plain_read(&f, WAL_HEADER_BYTES + i * FRAME_BYTES, frame, &len, err);
        uint64_t number = code == 0 && len == sizeof(frame) ? be32dec(frame) : 0;
        if (number == 0 || number > (uint64_t)meta_page)
            continue;
        code = page_sum_read_raw(db, (number - 1) * PAGE_BYTES, page, sizeof(page), err);
        *found = code == 0 &&
                 memcmp(page, frame + WAL_FRAME_HEADER_BYTES, PAGE_BYTES - PAGE_SUM_BYTES) == 0;
        if (!*found)
            break;
    }
    plain_close(&f);
    return code;
}

static int look_for_signs(struct data_dir *dir, sqlite3 *db, raft_index applied, bool *found,
                          struct err *err)
{
    const char *path = sqlite3_db_filename(db, "main"), *wal = sqlite3_filename_wal(path);
    uint64_t bytes = data_dir_file_bytes(dir, wal);
    struct wal_scan scan;
    struct err why;
    *found = false;
    if (bytes == 0)
        return 0;
    int code = wal_scan(wal, PAGE_BYTES, &scan, &why);
    if (code != 0 && code != ERR_CORRUPT)
        return err_copy(err, code, &why);
    *found = code == ERR_CORRUPT || scan.torn_commit || ends_within_frame(&scan, bytes) ||
             file_is_ahead(path, applied);
    return *found ? 0 : tail_is_in_file(dir, db, wal, &scan, found, err);
}

/* The verification makes the cache small, and the writer needs its own size back. SQLite shows KiB as negative. */
static int verify(sqlite3 *db, struct err *err)
{
    struct kv_head *head = mem_zalloc(sizeof(*head));
    int64_t cache = 0;
    int code = sq_integer(db, "PRAGMA cache_size", &cache, err);
    code = code ? code : kv_file_verify(db, head, err);
    mem_free(head);
    return code ? code : kv_cache_set(db, (int)-cache, err);
}

int kv_file_check_wal(struct data_dir *dir, sqlite3 *db, raft_index applied, bool cut,
                      struct err *err)
{
    const char *path = sqlite3_db_filename(db, "main");
    bool suspect = cut;
    int code = cut ? 0 : look_for_signs(dir, db, applied, &suspect, err);
    if (code || !suspect)
        return code;
    log_info("verifying kv.db",
             "what=\"%s-wal may have lost a transaction, so the whole state is read\"", path);
    code = verify(db, err);
    if (code == ERR_CORRUPT && err)
        err_prefix(err,
                   "%s or its -wal file is damaged. Replace this member; if it is the only one, "
                   "see \"a frame is damaged\" in raftkv-operations(7)",
                   path);
    return code;
}
