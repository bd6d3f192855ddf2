/* Paths that lead through symbolic links. */
#ifndef RAFTKV_BASE_PATH_H
#define RAFTKV_BASE_PATH_H

#include <limits.h>

enum { PATH_LINKS_MAX = 40 }; /* as in Linux */

/* A link such as /proc/self/fd/3 stands for an open file, which may have no name any more. */
bool path_is_descriptor(const char *link);
bool path_reaches_descriptor(const char *path); /* also through other links, as /dev/stdout does */
/* Replaces `path` by the link's target. If it is no link, this fails with errno EINVAL or ENOENT. */
bool path_follow_link(char path[PATH_MAX]);

/* Follows `path` for as long as it names a link, even to a file that does not exist yet. Renaming to
 * the result keeps the links. Returns false, with errno set, if that fails. */
bool path_final(const char *path, char out[PATH_MAX]);

/* Writes a path by which a regular file can be opened later, from any directory and by any process.
 * Links are kept, because a file is often replaced by changing one of them. For anything else, such
 * as a pipe or "-", it writes "" and returns false. */
bool path_lasting(const char *path, char out[PATH_MAX]);

#endif
