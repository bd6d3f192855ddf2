/*
 * Disk fault injection. The fault VFS sits between SQLite and the system's VFS, and simulates
 * disks that are slow, stalled, full or failing, as a list of rules says. The file operations
 * that lib/store performs without SQLite (snapshots, renames, directory syncs) obey the same
 * rules.
 *
 * The fault VFS is active in test builds (RAFTKV_TEST_VFS, see test_vfs.h), and in any process
 * that has called fault_vfs_enable. Every I/O call then consults the rules; the list is empty at
 * first. Otherwise SQLite uses the system's VFS, and the other file operations only test one
 * flag.
 *
 * All functions are thread-safe.
 */
#ifndef RAFTKV_STORE_FAULT_VFS_H
#define RAFTKV_STORE_FAULT_VFS_H

#include <stdint.h>

enum fault_operation {
    FAULT_READ,
    FAULT_WRITE,
    FAULT_SYNC,
    FAULT_WRITE_BACK, /* sync_file_range, which writes pages out ahead of a sync */
    FAULT_TRUNCATE,
    FAULT_OPEN,
    FAULT_DELETE,
    FAULT_RENAME,
    FAULT_OPERATIONS
};

enum fault_action {
    FAULT_DELAY,     /* the call waits, and is then subject to the other rules */
    FAULT_STALL,     /* the call waits until the rule is removed */
    FAULT_FULL,      /* ENOSPC or SQLITE_FULL; data_dir_free_bytes reports 0 meanwhile */
    FAULT_ERROR,     /* EIO, or an SQLite I/O error */
    FAULT_CRASH,     /* test builds only; see test_vfs.h */
    FAULT_POWERLOSS, /* test builds only */
};

enum { FAULT_RULES_MAX = 256, FAULT_FILE_BYTES = 32 };

struct fault_rule {
    uint64_t owner; /* the key for fault_rules_remove; test_vfs_rules uses 0 */
    /* A prefix of the file name, so it also matches the -wal file. "*" matches every file, and
     * "dir" matches directory syncs. */
    char file[FAULT_FILE_BYTES];
    unsigned operations; /* bit mask of 1 << enum fault_operation */
    enum fault_action action;
    uint64_t delay_ms; /* for FAULT_DELAY */
    /* For all actions but FAULT_DELAY: the first `after` matching calls pass, and the next
     * `count` are affected. */
    uint64_t after, count;
    uint64_t seed; /* for FAULT_POWERLOSS */
    uint64_t seen; /* number of matching calls so far */
};

/* Must be called before the first store is opened and before any other thread is started. */
void fault_vfs_enable(void);

/* Adds a rule, or returns false if FAULT_RULES_MAX rules exist already. If several rules match a
 * call, the longest delay applies, followed by the first other rule that triggers. Waiting calls
 * re-evaluate the rules whenever these change. */
bool fault_rules_add(const struct fault_rule *rule);
void fault_rules_remove(uint64_t owner);
bool fault_rules_full(void); /* whether a FAULT_FULL rule would fail its next call */

#endif
