/* Paths that lead through symbolic links. */
#ifndef RAFTKV_BASE_PATH_H
#define RAFTKV_BASE_PATH_H

#include <limits.h>
#include <stdbool.h>

/* Follows `path` for as long as it names a link, even to a file that does not exist yet. Renaming to
 * the result keeps the links. Returns false, with errno set, if that fails. */
bool path_final(const char *path, char out[PATH_MAX]);

/* Writes a path by which a regular file can be opened later, from any directory and by any process.
 * Links are kept, because a file is often replaced by changing one of them. For anything else, such
 * as a pipe or "-", it writes "" and returns false. */
bool path_lasting(const char *path, char out[PATH_MAX]);

#endif
