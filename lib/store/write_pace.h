/*
 * Spreads what a thread writes through SQLite over time.
 *
 * A flush of kv.db and its checkpoint write many megabytes, which Linux keeps in memory until
 * SQLite asks for a sync; the syncs of raft.db, for which clients wait, then stand after all of
 * them at the device. Here they go out in slices, each waited for, so that other syncs find a gap.
 *
 * It takes the system call pwrite of SQLite's unix VFS in its hands (sqlite3_vfs.xSetSystemCall),
 * and does nothing where that cannot be done. SQLite's syncs stay where they are. But who waits for
 * a slice is told its error instead of them, since Linux tells it only once; so the write fails
 * then.
 */
#ifndef RAFTKV_STORE_WRITE_PACE_H
#define RAFTKV_STORE_WRITE_PACE_H

#include <stdint.h>
#include <sys/types.h>

/* Writes a part of a file out and waits for it; `bytes` 0: up to its end. 0, or the errno that a
 * later sync will not tell any more. */
int write_back(int fd, off_t first, off_t bytes);

/* The device may keep what was written back in a cache of its own, and the next sync of any file waits
 * for all of that. So who writes a large file syncs it after so many parts of so many bytes. */
enum { WRITE_BACK_BYTES = 1 << 20, WRITE_BACKS_A_SYNC = 16 };

/* Before the first connection is opened; once. */
void write_pace_install(void);

/* Between these, of one thread: after each slice written to a file, waits until it is on the device
 * and then `pause_us` more. */
void write_pace_begin(uint64_t pause_us);
void write_pace_end(void);

#endif
