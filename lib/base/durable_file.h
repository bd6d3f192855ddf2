/*
 * Publishes files so that they survive a power loss: a file is written under a temporary name, synced and renamed, and
 * its directory is synced. The caller creates the temporary file, because each has its own rules for names, modes and
 * links. Only the databases of a node go through store/data_dir.c instead, where tests inject faults.
 *
 * All functions return false, with errno set, if they fail. Success means that the change is durable:
 *
 * - A directory that may be written but not listed cannot be opened for a sync, so its whole file system is synced.
 * - Some network and FUSE file systems have no sync of directories, and answer that they do not support it. That is
 *   accepted, because their servers store each change of a directory before they answer.
 * - Every other error is a failure, although the new name may already be visible.
 */
#ifndef RAFTKV_BASE_DURABLE_FILE_H
#define RAFTKV_BASE_DURABLE_FILE_H

#include <sys/types.h>

#include "lib/base/buf.h"

/* Writes `rest`, which may be empty, to the file `temporary`, and replaces `path` by it. This closes `fd`, and deletes
 * the temporary file unless it was renamed. If `fd` is -1, the call fails with the errno that `open` has left. */
bool durable_publish(int fd, struct slice rest, const char *temporary, const char *path);

/* Creates a directory. It fails with EEXIST if the name is taken, and leaves no new directory after a failure. */
bool durable_mkdir(const char *path, mode_t mode);
/* Creates whatever is missing of a directory and those above it, with mode 0700. */
bool durable_mkdir_all(const char *path);

/* ---- the steps, for callers that keep the file open, or change several names before one sync ---- */

bool durable_write(int fd, struct slice data); /* writes all of it, but does not sync */
bool durable_sync_file(int fd);                /* its contents, but not its name */
/* Renames a file, which is not durable before one of the syncs below. The names are relative to `dir`, which may be
 * AT_FDCWD. Without `replace`, it fails if `to` exists; check that beforehand too, because some network file systems
 * cannot. */
bool durable_rename(int dir, const char *from, const char *to, bool replace);
/* Syncs the directory that contains `path`. */
bool durable_sync_name(const char *path);
/* Syncs a directory that the caller may list. */
bool durable_sync_directory(const char *path);
/* Syncs the whole file system of an open file, which is cheaper than a sync of each of many new files. */
bool durable_sync_file_system(int fd);

#endif
