/*
 * A sum list holds four bytes of the latest checksum of each page of a file. It shows what a checksum inside the page
 * cannot: that the disk has confirmed a write and then lost it, so that the page is a valid earlier version of itself.
 * The connections of a process share the list of a path.
 *
 * The list of a state file is stored beside it, in PATH-sums. It is synced together with that file, which is before the
 * WAL restarts. An entry on disk is therefore right, or belongs to a page that the next start takes from the WAL. Each
 * sector of 512 bytes has:
 *
 *     126 sums of 4 bytes | XXH3 of them, seeded with the sector's number, 8 bytes            (little-endian)
 *
 * The pages of a sector that is missing or damaged have no known sum, so the file may be deleted while the node is down.
 */
#ifndef RAFTKV_STORE_SUM_LIST_H
#define RAFTKV_STORE_SUM_LIST_H

#include <stddef.h>
#include <stdint.h>

#define SUM_LIST_SUFFIX "-sums"

enum { SUM_UNKNOWN = 0 };

struct sum_list;

/* Returns the list of a path, as SQLite spells it. If it is not in use yet, its first `stored` entries are read. */
struct sum_list *sum_list_acquire(const char *path, size_t stored);
void sum_list_release(struct sum_list *l);
uint32_t sum_list_get(const struct sum_list *l, size_t at);
bool sum_list_was_damaged(const struct sum_list *l); /* when it was read */
/* Shortens a checksum to an entry, which is never SUM_UNKNOWN. */
uint32_t sum_list_entry(uint64_t checksum);

/* Only the thread that writes to the listed file may call the remaining functions. They return SQLite's codes. */

void sum_list_set(struct sum_list *l, size_t at, uint32_t sum);
/* Makes the list one that is stored, as is any that was read from its file. */
void sum_list_keep(struct sum_list *l);
/* Writes and syncs the changes of a stored list. Entries that the file has no space to add wait for the next call. */
int sum_list_save(struct sum_list *l);
/* Deletes the list's file durably, before the listed file is replaced. The next save would write it again. */
int sum_list_delete(struct sum_list *l);
/* Gives `successor` the path of `l`, after its file has been renamed. Open connections keep their lists. */
void sum_list_replace(struct sum_list *l, struct sum_list *successor);

#endif
