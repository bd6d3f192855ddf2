/*
 * Tells the reads of SQLite that need the disk from those that the kernel's page cache serves. The former are called cold.
 *
 * A watched read uses preadv2 with RWF_NOWAIT, which costs no more than pread if it succeeds. On a file system that lacks
 * this flag, no read counts as cold.
 */
#ifndef RAFTKV_STORE_COLD_READ_H
#define RAFTKV_STORE_COLD_READ_H

#include <stddef.h>
#include <sys/types.h>

struct cold_range {
    int fd;
    off_t offset;
    size_t len;
};

struct cold_watch {
    /* If this is set, a cold read is only begun in the background, and its statement is interrupted. Otherwise it waits. */
    bool yields;
    bool met; /* a cold read has been met, whose range is `range` */
    struct cold_range range;
    bool unsupported;
};

/* Watches the calling thread's reads until the next call. NULL watches none. */
void cold_read_watch(struct cold_watch *w);
/* Converts the result of the system's xRead, so that a read which has yielded gives
 * SQLITE_INTERRUPT. Unlike an I/O error, an interrupt leaves the transaction of a reader open. */
int cold_read_result(int code);
/* Waits until the page cache has the range, of at most one page of a state file. Returns false if the read fails. */
bool cold_read_await(struct cold_range range);
/* Makes SQLite read through this file, and so through sectors_pread. Call it once, before any file is opened. */
void cold_read_install(void);

#endif
