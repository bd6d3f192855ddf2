/*
 * Scans an SQLite WAL file for corruption before SQLite opens the database.
 *
 * SQLite's recovery stops silently at the first frame with a wrong checksum. That is correct
 * after a crash in the middle of a commit (a torn tail), but it loses acknowledged entries if a
 * frame in the middle of the WAL is corrupt. The two cases can be distinguished if each commit
 * is synced before the next frame is written (synchronous=FULL, one writer, no cache spill).
 *
 * A bad frame is corruption if a commit frame follows it, and that is followed by another frame
 * of the same generation (one with the salts of the WAL header). The later frame shows that the
 * commit had been synced.
 *
 * A bad frame in the last transaction is a torn tail, unless the commit's seal (wal_seal.h)
 * shows that the commit is complete except for one flipped bit. The scan then reports that bit,
 * and counts the frames as if it were correct. Repairing the bit is safe in either case. If it
 * flipped on disk, the commit may have been acknowledged and must be kept. If a torn write
 * caused it, the repair completes the transaction, as a slightly later crash would have done.
 *
 * An unreadable sector (sectors.h) never passes for a torn tail, because it may hide the frames that prove corruption. It is
 * harmless only behind a frame whose header is readable and has other salts, if no frame of this generation follows that.
 *
 * The format is described in https://www.sqlite.org/fileformat2.html#the_write_ahead_log
 */
#ifndef RAFTKV_STORE_WAL_SCAN_H
#define RAFTKV_STORE_WAL_SCAN_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"

struct wal_scan {
    uint64_t frames;     /* consecutive valid frames from the beginning */
    uint64_t committed;  /* of these, the frames up to the last commit frame, which SQLite uses */
    bool torn;           /* frames of this generation follow the valid ones, but are unusable */
    bool torn_commit;    /* one of those ends a transaction */
    uint64_t rotten_bit; /* offset of a bit to repair before scanning again; 0 if none */
};

/* Returns 0, ERR_CORRUPT (naming the file and frame) or ERR_IO. A missing or empty file counts
 * as having no frames. */
int wal_scan(const char *path, uint32_t page_bytes, struct wal_scan *out, struct err *err);

/* Passes the committed frames of a WAL whose only damage is one flipped bit to `write`, as a valid WAL. The bit is corrected
 * if the checksums identify it. Often several bits of the page would do; the page then stays as it is, so its contents must
 * have checksums of their own. Returns ERR_NOT_FOUND, without a message, for a WAL that is intact or has other damage, and if
 * the bit may have changed the number of a page (wal_doubt.h). */
int wal_correct(const char *path, uint32_t page_bytes,
                int (*write)(void *self, uint64_t offset, const void *data, size_t len,
                             struct err *err),
                void *self, struct err *err);

/* Writes the 32 bytes with which a WAL begins. */
void wal_header_make(uint8_t *out, uint32_t page_bytes, uint64_t salts);

#endif
