/*
 * Parses the first page of a backup, which gives the file's length and shows whether the file is
 * a copy made by SQLite.
 *
 * A copy made by SQLite (.backup, VACUUM INTO) has a new header, so the checksum of its first
 * page is wrong. Such a copy must be accepted, but a backup with a damaged first page must not.
 * The fields are described in https://www.sqlite.org/fileformat2.html#the_database_header
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/store/backup/backup_internal.h"
#include "lib/store/sqlite/member_mark.h"

enum {
    AT_WRITE_VERSION = 18,
    AT_RESERVED = 20,
    AT_CHANGE_COUNTER = 24,
    AT_PAGE_COUNT = 28,
    AT_SCHEMA_COOKIE = 40,
    AT_VALID_FOR = 92,
    AT_CELL_COUNT = 103,  /* two bytes: the number of the schema's rows */
    AT_CELLS_START = 105, /* two bytes: where the schema's rows begin, after the unused space */
    HEADERS_BYTES = 108,  /* file header and page header; two bytes for each row follow */
    WRITE_VERSION_WAL = 2,
};

static uint32_t field(const uint8_t *page, size_t at)
{
    const uint8_t *p = page + at;
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

/* Each .backup advances the change counter and the schema cookie of its destination by one, so the
 * two are equal. VACUUM INTO builds new pages, and leaves zeros in place of their checksums. */
static bool has_header_of_copy(const uint8_t page[PAGE_BYTES])
{
    static const uint8_t no_sum[PAGE_SUM_BYTES];
    uint32_t changes = field(page, AT_CHANGE_COUNTER);
    return page[AT_RESERVED] == PAGE_SUM_BYTES && changes == field(page, AT_VALID_FOR) &&
           (changes == field(page, AT_SCHEMA_COOKIE) ||
            memcmp(page + PAGE_BYTES - PAGE_SUM_BYTES, no_sum, PAGE_SUM_BYTES) == 0);
}

static bool is_right_with(uint8_t page[PAGE_BYTES], size_t at, uint8_t byte)
{
    uint8_t found = page[at];
    page[at] = byte;
    bool right = byte != found && page_sum_is_right(page, 1);
    page[at] = found;
    return right;
}

/* The two counters of a young database can be equal by chance. If a stray byte in unused space, or
 * one flipped bit, explains the wrong checksum, then the page is damaged and not copied. The schema
 * cookie is exempt, because a copy can differ from its original in one bit of that field alone. */
static bool has_small_damage(const uint8_t found[PAGE_BYTES])
{
    uint8_t page[PAGE_BYTES];
    memcpy(page, found, sizeof(page));
    for (size_t at = 0; at < PAGE_BYTES; at++)
        if (is_right_with(page, at, 0))
            return true;
    size_t cells = field(page, AT_CELLS_START) >> 16;
    size_t used = HEADERS_BYTES + 2 * (size_t)(field(page, AT_CELL_COUNT) >> 16);
    for (size_t at = 0; at < PAGE_BYTES; at++) {
        bool unused = at >= used && at < cells && page[at] == 0;
        for (unsigned bit = 0; bit < 8 && !unused && at / 4 != AT_SCHEMA_COOKIE / 4; bit++)
            if (is_right_with(page, at, (uint8_t)(page[at] ^ 1U << bit)))
                return true;
    }
    return false;
}

int backup_page_damaged(const char *name, uint64_t number, struct err *err)
{
    return page_sum_fail(name, number, err);
}

bool backup_is_of_etcd(struct slice beginning)
{
    static const uint8_t magic[] = {0xed, 0xda, 0x0c,
                                    0xed}; /* after the head of bbolt's first page */
    return beginning.len >= BACKUP_ETCD_MAGIC_END &&
           memcmp(beginning.data + BACKUP_ETCD_MAGIC_END - sizeof(magic), magic, sizeof(magic)) ==
               0;
}

int backup_refuse_etcd(const char *name, struct err *err)
{
    return err_caused(err, ERR_CORRUPT, CAUSE_MISPLACED,
                      "%s: this is a snapshot of etcd; etcdutl restores it, and raftkv-ctl and "
                      "raftkv-check read it from a file that is not compressed",
                      name);
}

int backup_refuse_member(const char *name, struct err *err)
{
    return err_set(err, ERR_USAGE,
                   "%s is the state file of a member, and may lack acknowledged writes without "
                   "that member's log; use it in its data directory, or if the log is lost, run "
                   "'raftkv-check recover --salvage --write NEWDIR FILE'",
                   name);
}

int backup_header_read(const char *name, const uint8_t page[PAGE_BYTES], size_t len,
                       struct backup_header *out, struct err *err)
{
    static const char magic[] = "SQLite format 3";
    if (backup_is_of_etcd(slice_of(page, len)))
        return backup_refuse_etcd(name, err);
    if (len < sizeof(magic) || memcmp(page, magic, sizeof(magic)) != 0)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s: not a database", name);
    if (len < PAGE_BYTES)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: the file is truncated within its first page", name);
    *out = (struct backup_header){.bytes = (uint64_t)field(page, AT_PAGE_COUNT) * PAGE_BYTES,
                                  .wal_mode = page[AT_WRITE_VERSION] == WRITE_VERSION_WAL,
                                  .sqlite_copy = !page_sum_is_right(page, 1),
                                  .of_member = member_mark_is_in(page)};
    if (out->sqlite_copy && (!has_header_of_copy(page) || has_small_damage(page)))
        return backup_page_damaged(name, 1, err);
    return 0;
}
