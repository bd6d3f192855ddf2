/*
 * A seal is an extra checksum written after each commit in the WAL of raft.db. It distinguishes
 * a flipped bit in the last commit from a write torn by a crash, and identifies the bit so that
 * it can be repaired (wal_scan.h).
 *
 * SQLite's own checksums cannot identify the bit, because flipping a high bit has the same
 * effect in several words. The seal is the sum, modulo 2^64, of the XXH3 hashes of everything
 * that the commit wrote, with each piece's file offset as the seed. The correct hash of one
 * frame can thus be computed from the seal and the other frames.
 *
 *     … the commit's frames | 0 (8 bytes) | seal (8 bytes) | older frames, or the end of the file
 *
 * A VFS writes the seal together with the commit's last page, so one sync makes both durable. It
 * lies where the next commit will begin, and looks like the header of a frame for page 0, which
 * SQLite treats as the end of the WAL.
 *
 * The next commit overwrites the seal with its salts, and these eight bytes never span a sector
 * boundary. The position therefore always holds either the seal or the salts, and the salts
 * prove that this commit was synced before the next one began.
 */
#ifndef RAFTKV_STORE_WAL_SEAL_H
#define RAFTKV_STORE_WAL_SEAL_H

#include <stddef.h>
#include <stdint.h>

enum { WAL_HEADER_BYTES = 32, WAL_FRAME_HEADER_BYTES = 24 };
/* offset and total size, counted from the end of the commit's last frame */
enum { WAL_SEAL_AT = 8, WAL_SEAL_BYTES = 16 };

/* Returns a frame's contribution to the seal: the hashes of its header and of its page. */
uint64_t wal_frame_hash(const uint8_t *frame, size_t frame_bytes, uint64_t offset);

/* Registers the VFS over the default one. Call it once, after that one is registered. */
void wal_seal_register(void);
const char *wal_seal_vfs(void);

#endif
