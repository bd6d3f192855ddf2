/*
 * Extensions of the fault VFS in test builds (RAFTKV_TEST_VFS): rules in text form, crashes, and
 * the loss of unsynced data.
 *
 * Each line is one rule: `FILE OPERATION ACTION [after=N] [count=N] [seed=N] [ms=N]`
 *
 *   FILE       a prefix of the file name, such as raft.db or kv, which also matches -wal files;
 *              * for every file; dir for directory syncs
 *   OPERATION  write, sync, writeback (writing pages out ahead of a sync), truncate, open, delete,
 *              rename, read, or any (all but read)
 *   ACTION     stall (until the rules change), delay (by ms=N), full, error, crash (the process
 *              ends at once, as with kill -9), or powerloss (a crash in which contents revert to
 *              the last sync, and names to the last directory sync)
 *   after=N    the first N matching calls pass
 *   count=N    only N calls are affected (default: all)
 *   seed=N     for powerloss: each unsynced 512-byte sector is kept or lost at random
 *
 * The first rule that triggers decides. Delays apply before that, to every call that they match.
 * As on Linux, a sync succeeds after a failed `sync` or `writeback`, but the data of the failed
 * call is still lost in a power loss unless it is written again.
 *
 * A program reads its rules from the file named by the environment variable
 * RAFTKV_TEST_VFS_CONTROL. It checks that file for changes before every call, and every few
 * milliseconds while a call is stalled. Unit tests call test_vfs_rules instead. For them a crash
 * or power loss does not end the process, but makes all further calls fail until
 * test_vfs_restart.
 *
 * All functions are thread-safe.
 */
#ifndef RAFTKV_STORE_TEST_VFS_H
#define RAFTKV_STORE_TEST_VFS_H

#include <stdint.h>

#include "lib/base/err.h"

int test_vfs_rules(const char *rules, struct err *err); /* replaces all rules; "" clears them */
/* Returns the number of calls so far of one operation, or of "any", over all files. */
uint64_t test_vfs_calls(const char *operation);
/* Clears the rules and lets calls succeed again after a crash or power loss. Close all
 * connections first. */
void test_vfs_restart(void);
bool test_vfs_dead(void); /* whether a crash or power loss has happened */

#endif
