/*
 * A log entry with its payload. It is allocated once and shared by reference among the event
 * loop, the disk thread, the state machine thread and the flusher.
 *
 * The event loop sets the index and term before any other thread sees the entry. After that the
 * entry is immutable, except for its atomic reference count. A CRC32C covers the payload, index,
 * term and kind. It accompanies the entry from proposal to apply, on disk, on the network and in
 * memory, and is verified whenever an entry is read from disk or from the network.
 *
 * In format 5 an entry may also have a frame (compress.h) for one span of its payload, which then replaces that span
 * on disk and on the network. In memory the payload is always whole, and its size and CRC do not depend on the frame.
 */
#ifndef RAFTKV_KV_ENTRY_H
#define RAFTKV_KV_ENTRY_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/raft/raft.h"

/* The total size of the entries up to `index`, counted from an arbitrary origin. */
struct entry_mark {
    raft_index index;
    uint64_t bytes;
};

struct entry {
    atomic_uint refs;
    enum raft_entry_kind kind : 8;
    unsigned frame_bytes : 24; /* 0 if it has no frame */
    raft_index index;
    raft_term term;
    uint32_t crc;
    uint32_t size; /* the size of `data` */
    uint8_t data[];
};

/* Returns a new entry with one reference for the caller. This computes the CRC of the payload,
 * and entry_place completes it. */
struct entry *entry_new(enum raft_entry_kind kind, const void *data, size_t size);
/* Like entry_new, but the caller fills in `data` and then calls entry_seal. */
struct entry *entry_alloc(enum raft_entry_kind kind, size_t size);
void entry_seal(struct entry *e);
/* Like entry_alloc, for an entry whose `len` bytes from offset `at` are those of `frame`, unless that is empty. */
struct entry *entry_alloc_framed(enum raft_entry_kind kind, size_t size, size_t at, size_t len,
                                 struct slice frame);
/* Gives an entry that nobody else refers to a frame for a span of its data, if that pays. The entry may move. */
struct entry *entry_compress(struct entry *e, struct slice span);
/* Returns the entry's frame if it is that of exactly these bytes of its data, and otherwise an empty slice. */
struct slice entry_frame_of(const struct entry *e, struct slice span);
size_t entry_stored_bytes(
    const struct entry *e); /* its payload, with the frame in place of its span */
size_t entry_held_bytes(const struct entry *e);                      /* its payload and its frame */
void entry_place(struct entry *e, raft_index index, raft_term term); /* call only once */
struct entry *entry_ref(struct entry *e);
void entry_unref(struct entry *e);   /* accepts NULL */
size_t entry_footprint(size_t size); /* the memory taken by an entry with `size` bytes of data */
bool entry_intact(const struct entry *e); /* verifies the CRC */
/* Creates an entry from the index, term, CRC and data read from disk or from the network. If the
 * CRC does not match, returns NULL and sets ERR_CORRUPT, with the index in the message. */
struct entry *entry_restore(enum raft_entry_kind kind, raft_index index, raft_term term,
                            uint32_t crc, const void *data, size_t size, struct err *err);

/* Encodes the entries of an append for the network, as one sequence of bytes. Each consists of
 * index, term, kind, crc, size and data (little endian); see entry.c. */
int entries_encode(struct buf *out, struct entry *const *entries, size_t count);
/* Decoding is strict: indexes must be consecutive from `first`, terms must not decrease, CRCs
 * must match, no bytes may remain, and all frames together may hold at most LIMIT_ENTRY_BYTES. On success,
 * `*entries` is an array of `*count` entries with one reference each. The caller frees the array with mem_free. */
int entries_decode(struct slice in, raft_index first, struct entry ***entries, size_t *count,
                   struct err *err);
size_t entry_encoded_bytes(const struct entry *e);

#endif
