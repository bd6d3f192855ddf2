/*
 * Finds a WAL of kv.db that has lost frames which a checkpoint has already copied. SQLite would apply its remaining
 * frames to the newer file, and so mix pages of two states, each with a valid checksum.
 *
 * Frames that no checkpoint has copied may be lost without harm, as they are in a power loss. Only the whole file
 * shows which is the case, so it is verified if the WAL ends irregularly or the file is ahead of it.
 */
#include "lib/base/mem.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/sqlite/wal_seal.h"
#include "lib/store/state/kv_file_internal.h"

enum { FRAME_BYTES = WAL_FRAME_HEADER_BYTES + PAGE_BYTES };

/* A process that is killed may have written a frame's header without its page. */
static int ends_irregularly(const char *wal, uint64_t bytes, bool *irregular, struct err *err)
{
    struct wal_scan scan;
    struct err why;
    int code = wal_scan(wal, PAGE_BYTES, &scan, &why);
    uint64_t rest = bytes - WAL_HEADER_BYTES - scan.frames * FRAME_BYTES;
    *irregular = code == ERR_CORRUPT || scan.torn ||
                 (rest > 0 && rest < FRAME_BYTES && rest != WAL_FRAME_HEADER_BYTES);
    return code == 0 || code == ERR_CORRUPT ? 0 : err_set(err, code, "%s", why.text);
}

/* Each commit changes table meta. */
static int read_position(sqlite3 *db, uint64_t *applied, int64_t *sum, struct err *err)
{
    struct sq_meta meta = {0};
    int code = sq_meta_open(&meta, db, err);
    code = code ? code : sq_meta_u64(&meta, "applied_index", applied, err);
    sq_meta_close(&meta);
    return code ? code : sq_integer(db, "SELECT sum(crc) FROM meta", sum, err);
}

/* The file may be unreadable by itself, if a checkpoint was interrupted. */
static int may_be_ahead(sqlite3 *db, bool *ahead, struct err *err)
{
    sqlite3 *alone = NULL;
    uint64_t applied = 0, file_applied = 0;
    int64_t sum = 0, file_sum = 0;
    *ahead = sq_open_immutable(sqlite3_db_filename(db, "main"), &alone, NULL) == 0 &&
             read_position(alone, &file_applied, &file_sum, NULL) == 0;
    sq_close(alone);
    int code = read_position(db, &applied, &sum, err);
    *ahead = *ahead && file_applied >= applied && file_sum != sum;
    return code;
}

int kv_file_check_wal(struct data_dir *dir, sqlite3 *db, struct err *err)
{
    const char *path = sqlite3_db_filename(db, "main"), *wal = sqlite3_filename_wal(path);
    uint64_t bytes = data_dir_file_bytes(dir, wal);
    bool suspect = false;
    int code = bytes > 0 ? may_be_ahead(db, &suspect, err) : 0;
    if (code == 0 && bytes > 0 && !suspect)
        code = ends_irregularly(wal, bytes, &suspect, err);
    if (code || !suspect)
        return code;
    struct kv_head *head = mem_zalloc(sizeof(*head));
    code = kv_file_verify(db, head, err);
    mem_free(head);
    if (code == ERR_CORRUPT && err)
        err_prefix(err, "%s or its -wal file is damaged; replace this member", path);
    return code;
}
