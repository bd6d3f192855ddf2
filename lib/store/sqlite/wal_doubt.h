/*
 * Judges a frame of a WAL whose one flipped bit may lie either in its page or in the number of that page. A wrong number
 * would bring back an earlier version of a page, which passes all checksums and may lack a vote or the last entries.
 */
#ifndef RAFTKV_STORE_WAL_DOUBT_H
#define RAFTKV_STORE_WAL_DOUBT_H

#include <stdint.h>

struct wal_doubt {
    const char *path; /* of the WAL, which is that of its database with "-wal" */
    uint32_t page_bytes;
    uint64_t committed;  /* the number of frames, which are all valid but for that bit */
    uint64_t frame;      /* counted from 0 */
    uint32_t other_page; /* its page if the bit lies in the number */
};

enum wal_verdict {
    WAL_UNDECIDED,
    WAL_NUMBER_STANDS, /* it is right, or the frame is obsolete under either number */
    WAL_NUMBER_FLIPPED,
};

/* Changes no file. The database must never shrink, and must not be open in this process. */
enum wal_verdict wal_doubt_judge(const struct wal_doubt *d);

#endif
