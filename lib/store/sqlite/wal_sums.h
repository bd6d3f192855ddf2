/*
 * Checksums for the pages in the WAL of a state file that is in use.
 *
 * SQLite verifies a WAL only when it recovers it. A page that the disk damages later would be read as it is, and a
 * checkpoint would give it a valid checksum (page_sum.h). The page cannot hold its checksum yet, because SQLite has
 * summed the frame before it is written. The checksums are therefore kept in a sum list (sum_list.h), which is never
 * stored.
 *
 * A read of a wrong page fails with WAL_SUMS_WRONG. The WAL stays as it is: the next read may be right, and only the
 * WAL can complete a checkpoint that has been cut short. If the damage lasts, the next start finds it (kv_wal_check.c).
 */
#ifndef RAFTKV_STORE_WAL_SUMS_H
#define RAFTKV_STORE_WAL_SUMS_H

#include <sqlite3.h>
#include <stddef.h>

/* An extended code that SQLite neither returns nor translates. */
enum { WAL_SUMS_WRONG = SQLITE_IOERR | 255 << 8 };

/* Between these two calls, the calling thread reads zeros for an unreadable header or frame, so that SQLite's recovery ends
 * there as it does at any damaged one. The second returns whether that has happened. */
void wal_sums_recovery_begin(void);
bool wal_sums_recovery_end(void);

size_t wal_sums_file_bytes(void); /* the size of the wrapper of a file */
/* Opens a WAL, as xOpen does. No other process may write to it. */
int wal_sums_open(sqlite3_vfs *under, const char *path, sqlite3_file *file, int flags,
                  int *out_flags);

#endif
