/* Temporary data directories for nodes that do not outlive this process. */
#ifndef RAFTKV_RUN_DIRECTORY_H
#define RAFTKV_RUN_DIRECTORY_H

#include <stddef.h>

#include "lib/base/err.h"

/* Creates $TMPDIR/NAME-XXXXXX (in /tmp if TMPDIR is not set), and stores its path in `out`. */
int directory_make_temporary(const char *name, char *out, size_t bytes, struct err *err);
/* Deletes a directory recursively. */
void directory_erase(const char *path);

#endif
