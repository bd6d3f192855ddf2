/*
 * Internals of the fault-injecting VFS: its rules (fault_rules.c), its handling of SQLite's
 * files (fault_vfs.c) and of other files (fault_plain.c), and the hooks that test builds add
 * (test_vfs.c).
 */
#ifndef RAFTKV_STORE_FAULT_INTERNAL_H
#define RAFTKV_STORE_FAULT_INTERNAL_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/store/fault/fault_vfs.h"

/* The hooks by which a test build records file changes, so that a simulated power loss can undo
 * those that were not synced. Hooks are called with the rules' mutex held. The mutex stays held
 * until the change is made, so changes are recorded in the order in which they happen. */
struct fault_memory {
    /* Reloads the rules. Called before each I/O call, and every few milliseconds while a call
     * waits. */
    void (*look)(void);
    bool (*dead)(void); /* true after a simulated crash: every call fails */
    /* Carries out FAULT_CRASH or FAULT_POWERLOSS, and returns the errno for the failing call. */
    int (*end)(const struct fault_rule *rule);
    /* The next five are called before the change is made. */
    void (*write)(const char *path, uint64_t old_size, uint64_t offset, const void *old,
                  const void *data, size_t len);
    void (*truncate)(const char *path, uint64_t old_size, uint64_t size, const void *cut,
                     size_t len);
    void (*create)(const char *path);
    int (*rename)(const char *from, const char *to); /* returns 0 or an errno */
    int (*unlink)(const char *path);                 /* also removes the name; 0 or an errno */
    /* The remaining hooks are called after the operation. */
    void (*synced)(const char *path);
    /* A sync or write-back has failed. As on Linux, the next sync succeeds, but the data that
     * the failed one should have written is lost. */
    void (*not_written)(const char *path);
    void (*forget)(const char *path); /* the file was deleted permanently */
    void (*directory_synced)(const char *path_inside);
};

/* ---- fault_rules.c ---- */

const struct fault_memory *fault_memory(void); /* NULL except in test builds */
/* Applies the rules to an I/O call that is about to be made. Returns 0, or the errno with which
 * the call must fail. In test builds the mutex then stays held until fault_rules_done, whatever
 * the result. */
int fault_rules_begin(const char *path, enum fault_operation operation);
void fault_rules_done(void);
/* For a call whose result SQLite ignores. No test can expect an error from it, so it exists only for a rule that names it. */
bool fault_rules_fail_unchecked(const char *name, enum fault_operation operation);
/* The lock is recursive, because a write by SQLite reaches our replacement of pwrite
 * (write_pace.c), which consults the rules again. */
void fault_rules_lock(void);
void fault_rules_unlock(void);
/* Replaces all rules of `owner`. The caller holds the mutex. */
int fault_rules_replace(uint64_t owner, const struct fault_rule *rules, size_t count,
                        struct err *err);
uint64_t fault_rules_calls(enum fault_operation operation); /* the caller holds the mutex */

#ifdef RAFTKV_TEST_VFS
/* ---- test_vfs.c ---- */

extern const struct fault_memory test_vfs_memory;
#endif

/* ---- fault_vfs.c ---- */

/* Registers the fault VFS as SQLite's default. Only the first call has an effect, and lib/store
 * makes it. */
int fault_vfs_register(struct err *err);

#endif
