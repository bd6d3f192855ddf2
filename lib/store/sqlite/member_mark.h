/*
 * The mark by which the state file of a stopped member differs from a backup, whatever its name.
 *
 * It takes the place of SQLite's version number in the database header, which no program interprets and the sum list leaves
 * out. It is written together with the end of WAL mode. SQLite stores its version again when the file returns to that mode,
 * so the backups and snapshots that a member of any release sends never have the mark.
 */
#ifndef RAFTKV_STORE_MEMBER_MARK_H
#define RAFTKV_STORE_MEMBER_MARK_H

#include <stdint.h>

/* While this is on, a state file gets the mark when the calling thread takes it out of WAL mode. */
void member_mark_writes(bool on);
bool member_mark_is_in(const uint8_t *first_page);

#endif
