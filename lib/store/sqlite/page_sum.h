/*
 * Page checksums for state files. The last eight bytes of each page hold a checksum; SQLite
 * leaves them alone as "reserved space"
 * (https://www.sqlite.org/fileformat2.html#database_header). The checksum covers the page number
 * as well as the contents, so a page at the wrong position is detected too. It must also match the
 * file's sum list (sum_list.h), which reveals an earlier version of the page.
 *
 * A VFS sets the checksum whenever a page is written to the database file, and verifies it
 * whenever one is read. WAL frames are covered by wal_sums.h, and get these checksums when they are
 * checkpointed. A page with a wrong checksum is never returned: the read fails with
 * SQLITE_IOERR_DATA, which sq_fail turns into ERR_CORRUPT with the page number. The same happens to an
 * unreadable page.
 *
 * All functions are thread-safe.
 */
#ifndef RAFTKV_STORE_PAGE_SUM_H
#define RAFTKV_STORE_PAGE_SUM_H

#include <sqlite3.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/store/sqlite/sum_list.h"

enum { PAGE_BYTES = 4096, PAGE_SUM_BYTES = 8 };

#define PAGE_SUM_WRONG "wrong checksum" /* appears in the error message */
/* Fails with ERR_CORRUPT and CAUSE_WRONG_CHECKSUM, for this page of that file. */
int page_sum_fail(const char *path, uint64_t number, struct err *err);
int page_sum_fail_unreadable(const char *path, uint64_t number, struct err *err); /* likewise */

/* The page that holds SQLite's locks, in a file that is large enough. It has no checksum. */
enum { PAGE_NEVER_WRITTEN = 0x40000000 / PAGE_BYTES + 1 };

/* Page numbers start at 1. */
void page_sum_set(uint8_t page[PAGE_BYTES], uint64_t number);
bool page_sum_is_right(const uint8_t page[PAGE_BYTES], uint64_t number);

/* Registers two VFSes, one over the default VFS and one over `shared`. Call it once, after those
 * are registered. */
void page_sum_register(const char *shared);
const char *page_sum_vfs(bool shared);

/* For a page that was read raw from `db`, checks both its checksum and the sum list. */
bool page_sum_is_current(sqlite3 *db, const uint8_t page[PAGE_BYTES], uint64_t number);
struct sum_list *page_sum_list(sqlite3 *db); /* valid until `db` is closed */

/* Declares that no other connection writes while this one makes a checkpoint, which may then join its writes (joined_io.h).
 * The connection must be in WAL mode, with a shared index. */
void page_sum_sole_writer(sqlite3 *db);

/* Calls `wrong` for each page of the database file that has a wrong checksum; the WAL is not
 * checked. `db` must use one of the two VFSes. Returns ERR_IO if the file cannot be read. */
int page_sum_scan(sqlite3 *db, void (*wrong)(void *self, uint64_t number), void *self,
                  struct err *err);
/* Like page_sum_scan, but stops at the first bad page. `*number` is 0 if there is none. */
int page_sum_first_wrong(sqlite3 *db, uint64_t *number, struct err *err);

/* Reads bytes of the database file without verifying them; unreadable pages and bytes past the end read
 * as zeros. It uses SQLite's descriptor, because closing a second one would release SQLite's POSIX locks. */
int page_sum_read_raw(sqlite3 *db, uint64_t offset, void *out, size_t len, struct err *err);

/* From now on, the calling thread calls `allows` before each write to a database file, while it
 * holds no mutex. The write fails if that returns false. */
void page_sum_guard_writes(bool (*allows)(void *self), void *self);

/* While this is on, the calling thread may read beyond the end of a file. To make room for the root of a new table,
 * SQLite moves a page away and then reads its place, although the same transaction may have appended that page. */
void page_sum_creating_tables(bool on);

/* The page for which this thread last got SQLITE_IOERR_DATA. */
uint64_t page_sum_wrong_page(void);
int page_sum_fail_read(const char *path, struct err *err); /* page_sum_fail for that page */

#endif
