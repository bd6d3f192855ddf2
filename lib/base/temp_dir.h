/* Temporary directories. Whoever makes one deletes it, and decides what a signal does meanwhile. */
#ifndef RAFTKV_BASE_TEMP_DIR_H
#define RAFTKV_BASE_TEMP_DIR_H

#include <stddef.h>

#include "lib/base/err.h"

/* Returns the first of `chosen`, $TMPDIR and "/tmp" that is neither NULL nor empty. */
const char *temp_dir_parent(const char *chosen);
/* Creates a directory with mode 0700 in temp_dir_parent(parent). Its name is `prefix` and a random number. Returns
 * ERR_USAGE if its path does not fit into `out`, and ERR_IO. */
int temp_dir_make(const char *parent, const char *prefix, char *out, size_t bytes, struct err *err);
/* Deletes as much as it can of a directory and all that is below it, and follows no link. It may be missing. */
int temp_dir_erase(const char *path, struct err *err);

#endif
