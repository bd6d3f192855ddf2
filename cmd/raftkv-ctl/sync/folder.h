/* A folder whose files are keys: the path of a file is its key without the prefix, and its bytes are the value. */
#ifndef RAFTKV_CMD_CTL_FOLDER_H
#define RAFTKV_CMD_CTL_FOLDER_H

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/sync/key_set.h"

/* This file exists while a dump writes to its folder. A sync would delete the keys that the dump has not reached. */
constexpr char FOLDER_UNFINISHED[] = ".raftkv-unfinished-dump";

/* Returns an exit status, which is EXIT_DONE if the prefix names a folder of keys. */
[[nodiscard]] int folder_check_prefix(const struct ctl *c, const char *prefix);
/* Returns why no file can stand for the key with this name below the prefix, or NULL. */
const char *folder_flaw_of_name(struct slice name);
#define FOLDER_PARENT_IS_KEY "a key has the name of one of its folders"

/* Adds all regular files to `files`, and links and other special files to `skipped`, and sorts both. Names that begin with a dot
 * are ignored. It fails if anything cannot be read. If `skipped` is NULL, it only lists the names of the files. */
[[nodiscard]] int folder_read(const char *path, struct key_set *files, struct key_set *skipped,
                              struct err *err);

/* Implements dump --to-dir, and returns its exit status. */
int folder_dump(struct ctl *c, const char *prefix, const char *path);

#endif
