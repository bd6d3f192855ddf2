/* Damage to the files of a node; see damage.h. */
#include "lib/check/run/fault/damage.h"

#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/store/sqlite/page_sum.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "lib/store/state/kv_digest.h"
#include "lib/store/state/kv_rows.h"

enum {
    SECTOR_BYTES = 512,
    TRIES = 1000,
    HEADER_PAGES_AT = 28, /* https://www.sqlite.org/fileformat2.html#database_header */
};

static const char *path_of(const char *dir, const char *name, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/%s", dir, name);
    return out;
}

/* ---- which file ---- */

/* Names the file with the highest rank. A rank of 0 excludes the file. */
static bool choose(const char *dir, uint64_t (*rank)(const char *name, struct prng *p),
                   struct prng *p, char name[DAMAGE_NAME_BYTES])
{
    struct dirent **entries;
    char path[PATH_MAX];
    uint64_t best = 0;
    int count = scandir(dir, &entries, nullptr, alphasort);
    for (int i = 0; i < count; i++) {
        struct stat st;
        uint64_t found = rank(entries[i]->d_name, p);
        if (found > best && lstat(path_of(dir, entries[i]->d_name, path), &st) == 0 &&
            S_ISREG(st.st_mode) && st.st_size > 0) {
            best = found;
            snprintf(name, DAMAGE_NAME_BYTES, "%s", entries[i]->d_name);
        }
        free(entries[i]);
    }
    if (count >= 0)
        free(entries);
    return best > 0;
}

static uint64_t rank_state(const char *name, struct prng *)
{
    char *rest;
    if (strncmp(name, "kv.", 3) != 0)
        return 0;
    uint64_t generation = strtoull(name + 3, &rest, 10);
    return strcmp(rest, ".db") == 0 ? generation : 0;
}

/* Only the files with entries count, because a node does without the others. */
static uint64_t rank_log(const char *name, struct prng *p)
{
    const bool has_entries =
        strncmp(name, "raft.db", 7) == 0 && !strstr(name, "-shm") && !strstr(name, "-end");
    return has_entries ? prng_next(p) | 1 : 0;
}

bool damage_state_file(const char *dir, char name[DAMAGE_NAME_BYTES])
{
    return choose(dir, rank_state, nullptr, name);
}

bool damage_log_file(const char *dir, struct prng *p, char name[DAMAGE_NAME_BYTES])
{
    return choose(dir, rank_log, p, name);
}

/* ---- which bytes ---- */

/* Most bytes of a small database are unused zeros, so this looks for another one. */
static uint64_t draw_offset(int fd, uint64_t size, struct prng *p, uint8_t *byte)
{
    uint64_t at = 0;
    *byte = 0;
    for (int i = 0; i < TRIES && *byte == 0; i++) {
        at = prng_below(p, size);
        if (pread(fd, byte, 1, (off_t)at) != 1)
            *byte = 0;
    }
    return at;
}

/* Returns false, with errno set, if that fails. */
static bool spoil(int fd, uint64_t size, enum damage_kind kind, struct prng *p,
                  char text[DAMAGE_TEXT_BYTES])
{
    static const uint8_t zeros[SECTOR_BYTES];
    uint8_t byte;
    uint64_t at = draw_offset(fd, size, p, &byte);
    if (kind == DAMAGE_TRUNCATED) {
        snprintf(text, DAMAGE_TEXT_BYTES, "cut from %" PRIu64 " to %" PRIu64 " bytes", size, at);
        return ftruncate(fd, (off_t)at) == 0;
    }
    if (kind == DAMAGE_BIT) {
        byte ^= (uint8_t)(1U << prng_below(p, 8));
        snprintf(text, DAMAGE_TEXT_BYTES, "bit flipped in byte %" PRIu64, at);
        return pwrite(fd, &byte, 1, (off_t)at) == 1;
    }
    at -= at % SECTOR_BYTES;
    size_t len = size - at < SECTOR_BYTES ? (size_t)(size - at) : SECTOR_BYTES;
    snprintf(text, DAMAGE_TEXT_BYTES, "sector %" PRIu64 " zeroed", at / SECTOR_BYTES);
    return pwrite(fd, zeros, len, (off_t)at) == (ssize_t)len;
}

int damage_file(const char *dir, const char *name, enum damage_kind kind, struct prng *p,
                char text[DAMAGE_TEXT_BYTES], struct err *err)
{
    char path[PATH_MAX];
    struct stat st;
    path_of(dir, name, path);
    if (kind == DAMAGE_DELETED) {
        snprintf(text, DAMAGE_TEXT_BYTES, "deleted");
        return unlink(path) == 0 ? 0 : err_errno(err, ERR_IO, errno, "%s", name);
    }
    int code = 0, fd = open(path, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return err_errno(err, ERR_IO, errno, "%s", name);
    if (fstat(fd, &st) != 0 || st.st_size == 0)
        code = err_set(err, ERR_IO, "%s has no bytes", name);
    else if (!spoil(fd, (uint64_t)st.st_size, kind, p, text))
        code = err_errno(err, ERR_IO, errno, "%s", name);
    close(fd);
    return code;
}

/* ---- divergence ---- */

static int add_to_meta(sqlite3 *db, const struct kv_stored *row, struct err *err)
{
    struct sq_meta meta = {};
    struct digest digest;
    uint64_t keys;
    int code = sq_meta_open(&meta, db, err);
    code = code ? code : sq_meta_digest(&meta, "digest", &digest, err);
    code = code ? code : sq_meta_u64(&meta, "keys", &keys, err);
    if (code == 0)
        code = sq_meta_set_digest(&meta, "digest", digest_add(digest, kv_stored_digest(row)), err);
    code = code ? code : sq_meta_set_u64(&meta, "keys", keys + 1, err);
    sq_meta_close(&meta);
    return code;
}

static int add_stray_row(sqlite3 *db, struct err *err)
{
    const struct kv_stored stray = {.row = {.key = slice_str("stray"),
                                            .value = slice_str("only on this member"),
                                            .version = 1,
                                            .created = 1,
                                            .writes = 1}};
    struct kv_rows_writer *writer = kv_rows_writer_new(db);
    int code = kv_rows_put(writer, KV_TABLE_KEYS, &stray, nullptr, nullptr, err);
    code = kv_rows_finish(writer, code, err);
    kv_rows_writer_free(writer);
    return code ? code : add_to_meta(db, &stray, err);
}

int damage_diverge(const char *dir, const char *name, struct err *err)
{
    char path[PATH_MAX];
    sqlite3 *db = nullptr;
    int frames, moved;
    int code = sq_open(path_of(dir, name, path), SQ_WRITE | SQ_SUMS, &db, err);
    code = code ? code : sq_exec(db, "PRAGMA locking_mode=EXCLUSIVE; BEGIN", err);
    code = code ? code : add_stray_row(db, err);
    code = code ? code : sq_exec(db, "COMMIT", err);
    code = code ? code : sq_checkpoint(db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, err);
    sq_close(db);
    return code;
}

/* ---- soundness ---- */

bool damage_state_is_sound(const char *dir, const char *name)
{
    char path[PATH_MAX];
    uint8_t page[PAGE_BYTES];
    uint32_t pages = 1;
    int fd = open(path_of(dir, name, path), O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    bool sound = fd >= 0;
    for (uint64_t number = 1; sound && number <= pages; number++) {
        sound = read(fd, page, PAGE_BYTES) == PAGE_BYTES &&
                (number == PAGE_NEVER_WRITTEN || page_sum_is_right(page, number));
        if (sound && number == 1) {
            memcpy(&pages, page + HEADER_PAGES_AT, sizeof(pages));
            pages = be32toh(pages);
        }
    }
    if (fd >= 0)
        close(fd);
    return sound;
}
