/*
 * Paces the writes that a thread makes through SQLite.
 *
 * A flush of kv.db and its checkpoint write many megabytes, which Linux keeps in memory until
 * SQLite syncs. The syncs of raft.db, for which clients wait, would then queue behind all that
 * data at the device. Pacing writes the data out in slices and waits for each, so that other
 * syncs can run in between.
 *
 * This works by replacing the pwrite system call of SQLite's unix VFS
 * (sqlite3_vfs.xSetSystemCall), and does nothing where that is impossible. SQLite's syncs are
 * unchanged. However, Linux reports a write error only once, to the call that waits for the
 * slice rather than to the later sync, so such an error makes the write itself fail.
 */
#ifndef RAFTKV_STORE_WRITE_PACE_H
#define RAFTKV_STORE_WRITE_PACE_H

#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

/* Writes a range of a file to the device and waits for it. If `bytes` is 0, the range extends to
 * the end of the file. Returns 0, or an errno that a later sync will not report again. */
int write_back(int fd, off_t first, off_t bytes);

/* The device may hold written-back data in its own cache, and the next sync of any file waits
 * for all of it. Code that writes a large file therefore writes back every WRITE_BACK_BYTES, and
 * syncs after every WRITE_BACKS_A_SYNC write-backs. */
enum { WRITE_BACK_BYTES = 1 << 20, WRITE_BACKS_A_SYNC = 16 };

/* Call this once, before the first connection is opened. */
void write_pace_install(void);

/* Between these two calls the calling thread's writes are paced: after each slice, the thread
 * waits until the slice is on the device, and then pauses if `*throttled` is true at that
 * moment. With NULL it never pauses. */
void write_pace_begin(const atomic_bool *throttled);
void write_pace_end(void);

#endif
