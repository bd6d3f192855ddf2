/* What the parts of the simulated disk share. */
#ifndef RAFTKV_OS_DISK_INTERNAL_H
#define RAFTKV_OS_DISK_INTERNAL_H

#include <sys/stat.h>

#include "lib/check/os/os_internal.h"

/* ---- disk.c ---- */
bool disk_is_recorded(void); /* a power loss may undo what the calling process changes */
void disk_forget_writes(const struct os_host *h, int fd);
int disk_copy(int from, const char *path); /* creates that file, and returns its descriptor */

/* ---- disk_names.c ---- */
int disk_open(int dir, const char *path, int flags, unsigned mode); /* the real openat */
bool disk_is_temporary(int fd); /* the file is outside the directory of a shared host */
/* Visits all that is below a directory, in the order of the names, and each directory after its contents. */
typedef void disk_visit(void *argument, const char *path, const struct stat *st);
void disk_walk(const char *directory, disk_visit *visit, void *argument);
/* Returns the former name of the last file whose rename is not durable, or NULL. */
const char *disk_names_renamed(const struct os_host *h);
void disk_names_sync(const struct os_host *h, int fd); /* of that directory, or with -1 of all */
void disk_names_lose(const struct os_host *h, bool all);

/* ---- disk_sectors.c ---- */
/* Returns how many of those bytes a read gets, or -1 with errno set. A negative offset is the descriptor's own. */
ssize_t disk_sectors_limit(int fd, off_t offset, size_t len);
/* The calling process overwrites those bytes, or with a negative `end` cuts them off. */
void disk_sectors_replace(int fd, off_t offset, off_t end);
void disk_sectors_move(const struct os_host *h, ino_t from, const char *path); /* to that copy */

/* ---- disk_space.c ---- */
bool disk_is_limited(void); /* that of the calling process */
/* Returns whether that disk has the space for a file to change its size like this, and counts it as used. */
bool disk_space_take(off_t size, off_t new_size);
void disk_space_delete(const struct stat *file); /* it has lost its name, but may still be open */

#endif
