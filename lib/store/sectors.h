/*
 * Reads that may meet an unreadable sector. A read that fails with EIO is repeated, because the cause may lie on the way
 * from the disk. If it fails again, the sector is damaged, just as if it had wrong contents.
 */
#ifndef RAFTKV_STORE_SECTORS_H
#define RAFTKV_STORE_SECTORS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/* The kernel reads whole pages, so no smaller part of a file fails alone. */
enum { SECTORS_UNIT_BYTES = 4096 };

#define SECTORS_UNREADABLE "the disk cannot read it"

/* Like pread, with that repetition. */
ssize_t sectors_pread(int fd, void *out, size_t len, off_t offset);

struct sectors {
    size_t len;      /* less than was asked for only at the end of the file */
    bool unreadable; /* some of those bytes are zeros in place of what the file has */
};
/* Reads past unreadable sectors. Returns 0, or the errno of another failure. */
int sectors_read(int fd, uint64_t offset, void *out, size_t len, struct sectors *got);

#endif
