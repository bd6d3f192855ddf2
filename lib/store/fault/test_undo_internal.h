/*
 * The undo log for simulated power loss. It records each file's changes since its last sync, and
 * each directory's name changes since its last sync. Callers hold the mutex of the fault rules.
 */
#ifndef RAFTKV_STORE_TEST_UNDO_INTERNAL_H
#define RAFTKV_STORE_TEST_UNDO_INTERNAL_H

#include <stddef.h>
#include <stdint.h>

/* Functions that record a change are called before the change is made. */
void test_undo_write(const char *path, uint64_t old_size, uint64_t offset, const void *old,
                     const void *data, size_t len);
void test_undo_truncate(const char *path, uint64_t old_size, uint64_t size, const void *cut,
                        size_t len);
void test_undo_synced(const char *path);
void test_undo_not_written(const char *path); /* a sync failed, so the changes never reach disk */
void test_undo_forget(const char *path);      /* the file was deleted permanently */

void test_undo_create(const char *path);
int test_undo_rename(const char *from, const char *to); /* returns 0 or an errno */
int test_undo_unlink(const char *path);                 /* also removes the name; 0 or an errno */
void test_undo_directory_synced(const char *path_inside);

/* Simulates a power loss. With seed 0, all unsynced changes are undone. Otherwise each unsynced
 * sector is kept or lost at random. */
void test_undo_power_loss(uint64_t seed);

#endif
