#include "lib/store/sqlite/sum_list.h"

#include <bsd/sys/endian.h>
#include <bsd/sys/queue.h>
#include <sqlite3.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"

enum {
    SUM_BYTES = 4,
    SECTOR_BYTES = 512,
    SECTOR_SUMS = 126,
    AT_HASH = SECTOR_SUMS * SUM_BYTES,
    /* The file is read and written in blocks. */
    BLOCK_SECTORS = 8,
    BLOCK_BYTES = BLOCK_SECTORS * SECTOR_BYTES,
    BLOCK_SUMS = BLOCK_SECTORS * SECTOR_SUMS,
};

struct block {
    uint32_t sums[BLOCK_SUMS];
    bool changed; /* since it was saved */
};

struct sum_list {
    LIST_ENTRY(sum_list) link;
    char *name; /* of the list's file; empty if the list has been replaced */
    unsigned users;
    bool is_kept, has_file, has_warned;
    bool was_damaged; /* a sector of its file could not be read, or had a wrong hash */
    struct block **blocks;
    size_t count;
};

static LIST_HEAD(, sum_list) lists;

/* It protects `lists`, and in each list the name, the users and the sums. */
static sqlite3_mutex *mutex(void)
{
    return sqlite3_mutex_alloc(SQLITE_MUTEX_STATIC_VFS2);
}

/* ---- the entries ---- */

uint32_t sum_list_entry(uint64_t checksum)
{
    return (uint32_t)checksum == SUM_UNKNOWN ? 1 : (uint32_t)checksum;
}

static struct block *block_at(struct sum_list *l, size_t number)
{
    if (number >= l->count)
        l->blocks = mem_realloc(l->blocks, (number + 1) * sizeof(struct block *));
    while (l->count <= number)
        l->blocks[l->count++] = mem_zalloc(sizeof(struct block));
    return l->blocks[number];
}

/* An equal sum counts as a change too, because an earlier process may have failed to sync it. */
void sum_list_set(struct sum_list *l, size_t at, uint32_t sum)
{
    sqlite3_mutex_enter(mutex());
    struct block *b = block_at(l, at / BLOCK_SUMS);
    b->sums[at % BLOCK_SUMS] = sum;
    b->changed = true;
    sqlite3_mutex_leave(mutex());
}

uint32_t sum_list_get(const struct sum_list *l, size_t at)
{
    size_t number = at / BLOCK_SUMS;
    sqlite3_mutex_enter(mutex());
    uint32_t sum = number < l->count ? l->blocks[number]->sums[at % BLOCK_SUMS] : SUM_UNKNOWN;
    sqlite3_mutex_leave(mutex());
    return sum;
}

bool sum_list_was_damaged(const struct sum_list *l)
{
    return l->was_damaged;
}

/* ---- the file ---- */

static void block_encode(const struct block *b, size_t number, uint8_t out[BLOCK_BYTES])
{
    for (size_t s = 0; s < BLOCK_SECTORS; s++, out += SECTOR_BYTES) {
        for (size_t i = 0; i < SECTOR_SUMS; i++)
            le32enc(out + i * SUM_BYTES, b->sums[s * SECTOR_SUMS + i]);
        le64enc(out + AT_HASH, hash64(out, AT_HASH, number * BLOCK_SECTORS + s));
    }
}

/* Returns whether all sectors are whole. */
static bool block_decode(struct block *b, size_t number, const uint8_t in[BLOCK_BYTES])
{
    bool all_whole = true;
    for (size_t s = 0; s < BLOCK_SECTORS; s++, in += SECTOR_BYTES) {
        bool whole = le64dec(in + AT_HASH) == hash64(in, AT_HASH, number * BLOCK_SECTORS + s);
        for (size_t i = 0; whole && i < SECTOR_SUMS; i++)
            b->sums[s * SECTOR_SUMS + i] = le32dec(in + i * SUM_BYTES);
        all_whole = all_whole && whole;
    }
    return all_whole;
}

/* SQLite gives a new journal the owner and the mode of its database, and syncs the directory with it. */
static int file_open(const struct sum_list *l, int access, sqlite3_file **file)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find(nullptr);
    *file = mem_zalloc((size_t)vfs->szOsFile);
    int code = vfs->xOpen(vfs, l->name, *file, access | SQLITE_OPEN_SUPER_JOURNAL, nullptr);
    if (code == SQLITE_OK || access == SQLITE_OPEN_READONLY)
        return code;
    return vfs->xOpen(vfs, l->name, *file, access | SQLITE_OPEN_MAIN_JOURNAL | SQLITE_OPEN_CREATE,
                      nullptr);
}

static void file_close(sqlite3_file *file)
{
    if (file->pMethods)
        file->pMethods->xClose(file);
    mem_free(file);
}

/* A block that cannot be read stays unknown. A save replaces whole blocks, so the file stays right. */
static void load(struct sum_list *l, size_t entries)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find(nullptr);
    sqlite3_file *file;
    uint8_t bytes[BLOCK_BYTES];
    int exists = 0;
    if (vfs->xAccess(vfs, l->name, SQLITE_ACCESS_EXISTS, &exists) != SQLITE_OK || !exists)
        return;
    l->is_kept = l->has_file = true;
    int code = file_open(l, SQLITE_OPEN_READONLY, &file);
    for (size_t i = 0; code == SQLITE_OK && i * BLOCK_SUMS < entries; i++) {
        int result = file->pMethods->xRead(file, bytes, BLOCK_BYTES, (int64_t)i * BLOCK_BYTES);
        const bool has_ended = result == SQLITE_IOERR_SHORT_READ;
        const bool is_whole =
            (result == SQLITE_OK || has_ended) && block_decode(block_at(l, i), i, bytes);
        if (!is_whole && !has_ended)
            l->was_damaged = true;
    }
    file_close(file);
}

/* Sets `*end` to the first block that remains to be written. */
static int write_changes(const struct sum_list *l, sqlite3_file *file, size_t *end)
{
    uint8_t bytes[BLOCK_BYTES];
    sqlite3_int64 size = 0;
    int code = file->pMethods->xFileSize(file, &size);
    for (*end = 0; code == SQLITE_OK && *end < l->count; ++*end) {
        sqlite3_int64 offset = (sqlite3_int64)*end * BLOCK_BYTES;
        if (!l->blocks[*end]->changed && offset + BLOCK_BYTES <= size)
            continue;
        block_encode(l->blocks[*end], *end, bytes);
        code = file->pMethods->xWrite(file, bytes, BLOCK_BYTES, offset);
        if (code == SQLITE_FULL && offset >= size)
            return SQLITE_OK;
    }
    return code;
}

static bool has_changes(const struct sum_list *l)
{
    for (size_t i = 0; i < l->count; i++)
        if (l->blocks[i]->changed || !l->has_file)
            return true;
    return false;
}

void sum_list_keep(struct sum_list *l)
{
    l->is_kept = true;
}

/* SQLite does not tell whether it was for lack of space that a file could not be created. */
int sum_list_save(struct sum_list *l)
{
    sqlite3_file *file;
    size_t end = 0;
    if (!l->is_kept || !has_changes(l))
        return SQLITE_OK;
    int code = file_open(l, SQLITE_OPEN_READWRITE, &file);
    l->has_file |= code == SQLITE_OK;
    if (!l->has_file && !l->has_warned)
        log_warn(
            "sums not saved",
            "what=\"the file kv.N.db%s cannot be created; until a later checkpoint creates it, a "
            "restart forgets which pages were written last\"",
            SUM_LIST_SUFFIX);
    l->has_warned = !l->has_file;
    if (code == SQLITE_OK)
        code = write_changes(l, file, &end);
    if (code == SQLITE_OK)
        code = file->pMethods->xSync(file, SQLITE_SYNC_NORMAL | SQLITE_SYNC_DATAONLY);
    for (size_t i = 0; code == SQLITE_OK && i < end; i++)
        l->blocks[i]->changed = false;
    file_close(file);
    return l->has_file ? code : SQLITE_OK;
}

int sum_list_delete(struct sum_list *l)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find(nullptr);
    int code = l->has_file ? vfs->xDelete(vfs, l->name, true) : SQLITE_OK;
    l->has_file = code == SQLITE_IOERR_DELETE;
    return code == SQLITE_IOERR_DELETE_NOENT ? SQLITE_OK : code;
}

/* ---- the lists of the process ---- */

static void list_free(struct sum_list *l)
{
    while (l->count > 0)
        mem_free(l->blocks[--l->count]);
    mem_free(l->blocks);
    mem_free(l->name);
    mem_free(l);
}

/* Uses the list that has the name of `fresh`. If there is none, `fresh` becomes that list or NULL is returned. */
static struct sum_list *use_list(struct sum_list *fresh, bool may_add)
{
    struct sum_list *l;
    sqlite3_mutex_enter(mutex());
    for (l = LIST_FIRST(&lists); l && strcmp(l->name, fresh->name) != 0;)
        l = LIST_NEXT(l, link);
    if (!l && may_add) {
        l = fresh;
        LIST_INSERT_HEAD(&lists, l, link);
    }
    if (l)
        l->users++;
    sqlite3_mutex_leave(mutex());
    return l;
}

/* The file is read without the mutex, which every read of a page needs. */
struct sum_list *sum_list_acquire(const char *path, size_t stored)
{
    struct sum_list *fresh = mem_zalloc(sizeof(*fresh));
    size_t bytes =
        strlen(path) + sizeof(SUM_LIST_SUFFIX) + 1; /* SQLite's names end with two zeros */
    fresh->name = mem_zalloc(bytes);
    snprintf(fresh->name, bytes, "%s" SUM_LIST_SUFFIX, path);
    struct sum_list *l = use_list(fresh, stored == 0);
    if (!l) {
        load(fresh, stored);
        l = use_list(fresh, true);
    }
    if (l != fresh)
        list_free(fresh);
    return l;
}

void sum_list_release(struct sum_list *l)
{
    sqlite3_mutex_enter(mutex());
    if (--l->users == 0) {
        LIST_REMOVE(l, link);
        list_free(l);
    }
    sqlite3_mutex_leave(mutex());
}

void sum_list_replace(struct sum_list *l, struct sum_list *successor)
{
    sqlite3_mutex_enter(mutex());
    mem_free(successor->name);
    successor->name = l->name;
    l->name = mem_strdup("");
    l->is_kept = false;
    sqlite3_mutex_leave(mutex());
}
