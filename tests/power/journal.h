/*
 * The journal of a node says how to undo each change in its data directory, and what was synced when.
 * intercept.c reports the changes, and journal.py reads the records after a power loss.
 *
 * These variables of the environment are required:
 *
 *     POWER_DIRECTORY    the data directory, as an absolute path without symbolic links
 *     POWER_JOURNAL      the file to which the records are appended
 *     POWER_KEPT         a directory that gets a hard link to each file that loses its name
 *     POWER_SWITCH       the file that all nodes share with switch.py
 *     POWER_NODE         the number of this node's bit in that file
 */
#ifndef RAFTKV_TESTS_POWER_JOURNAL_H
#define RAFTKV_TESTS_POWER_JOURNAL_H

#include <limits.h>
#include <sys/types.h>

/* journal.py has the same list. */
enum journal_kind {
    JOURNAL_WRITE,
    JOURNAL_RESIZE,
    JOURNAL_SYNC,
    JOURNAL_SYNC_NAMES,
    JOURNAL_CREATE,
    JOURNAL_RENAME,
    JOURNAL_UNLINK,
};

/* A file in the data directory. The name of the directory itself is ".". */
struct journal_file {
    char name[NAME_MAX + 1];
};

/* Both return false if the file is not in the data directory, and then need no record. */
bool journal_find_open(int fd, struct journal_file *out);
bool journal_find_path(int dir, const char *path, struct journal_file *out);

/* Begins an operation, and excludes all others until journal_end. It does not return if the power
 * has failed, or fails at this operation. `bytes` is the length of a write, and otherwise 0. */
void journal_begin(enum journal_kind kind, const struct journal_file *file, size_t bytes);
/* Returns `result`, and preserves errno. */
long journal_end(long result);

/* Records the present size of a file, and the contents of the range that is about to change. */
void journal_note_contents(enum journal_kind kind, int fd, off_t offset, off_t bytes);
/* Records a sync or a change of names. `fd` may be -1, and only a rename has `to`. */
void journal_note_names(enum journal_kind kind, int fd, const struct journal_file *file,
                        const struct journal_file *to);
/* Keeps a file that is about to lose its name, because the power loss may bring that name back.
 * The node then sees a link to it, and so never cuts a replaced kv.db in steps. */
void journal_keep(const struct journal_file *file);

#endif
