/*
 * The encoding of events in table history of a state file. A block is a sequence of one or more
 * events in order. Each consists of a head, which is relative to the event before it in the block,
 * and a body, which stands alone. A number is an unsigned LEB128 of the least possible length, and
 * a difference of timestamps is first mapped to 0, -1, 1, -2, ... -> 0, 1, 2, 3, ...
 *
 *   head:   the increase of the version; the difference of the timestamps; the length of the prefix
 *           that the key shares with the one before; the length of the rest; the rest
 *   body:   one byte of flags (1: deleted, 2: expired, 4: there is a former row, 8: its step is
 *           not 0, 16: the former value is abridged); that step; the new row's `fields` unless it
 *           was deleted; the `former` row if there is one
 *   former: how far its version and its timestamp lie before those of the event; if it is abridged,
 *           the lengths of its value's head and tail; its `fields`
 *   fields: version - created; writes; lease; then either the value's length and the value, or
 *           KV_INLINE_BYTES + 1, the value's id in table large, and its hash (16 bytes)
 *
 * From format 4 on, a former value is abridged if it begins or ends like the new one: `fields` then holds only
 * the bytes between the longest common head and the longest common tail that remains. Both values must lie in
 * the block, and have more than four such bytes in common.
 *
 * A sequence of events (with their flags `abridge`) has exactly one encoding.
 * The decoder is safe on arbitrary input.
 */
#ifndef RAFTKV_STORE_KV_BLOCK_H
#define RAFTKV_STORE_KV_BLOCK_H

#include "lib/store/state/kv_store.h"

enum {
    /* This fills one page. Up to format 4, only a block of a single event may be larger. */
    KV_BLOCK_BYTES = 4040,
    KV_OVERFLOW_BYTES = 4084, /* what each further page holds */
    KV_WIDE_OVERFLOWS = 3,
    KV_WIDE_BYTES = KV_BLOCK_BYTES + KV_WIDE_OVERFLOWS * KV_OVERFLOW_BYTES,
    KV_HASH_BYTES = 16,
    KV_BODY_BYTES_MAX = 2 * KV_INLINE_BYTES + 128,
    KV_EVENT_BYTES_MAX = 32 + LIMIT_KEY_BYTES + KV_BODY_BYTES_MAX,
};

/* A row as the file holds it. */
struct kv_stored {
    struct row row;
    uint64_t value_id;  /* if not 0, the value is in table large, and row.value is ignored */
    struct digest hash; /* kv_value_hash of that value */
};

/* An event as the file holds it; see struct event. Both rows are complete (row_complete). */
struct kv_event {
    struct kv_stored now, former;
    bool deleted, expired;
    bool abridge; /* the former value is abridged if it can be */
    uint16_t step;
};

struct event kv_event_plain(const struct kv_event *e); /* large values are left empty */

void kv_hash_encode(struct digest hash, uint8_t out[KV_HASH_BYTES]);
struct digest kv_hash_decode(const uint8_t in[KV_HASH_BYTES]);

/* The last event that was packed or unpacked. Its version is 0 before the first. */
struct kv_block_place {
    kv_version version;
    uint64_t timestamp_ms;
    size_t key_len;
    uint8_t key[LIMIT_KEY_BYTES];
};

/* Compares two places in the order of events. */
int kv_event_order(kv_version a, struct slice a_key, kv_version b, struct slice b_key);

/* Encodes the body of an event, and returns its length. */
size_t kv_body_encode(const struct kv_event *e, uint8_t out[KV_BODY_BYTES_MAX]);

/* Whether a block of format 5 that has `len` bytes takes an item of `more` bytes. It ends with a page
 * unless that would waste over an eighth of its space, and has at most KV_WIDE_BYTES. `shared` is the
 * prefix that the next block and its separator would have to repeat; a long one calls for more pages. */
bool kv_block_takes(size_t len, size_t more, size_t shared);
size_t kv_block_wide_bytes(void); /* KV_WIDE_BYTES for blocks of tuning.block_bytes */

enum kv_fill {
    KV_FILL_PAGE,  /* up to format 4 */
    KV_FILL_PAGES, /* by kv_block_takes */
    KV_FILL_ALL,   /* up to KV_WIDE_BYTES */
};

struct kv_packer {
    struct kv_block_place last;
    size_t len;
    uint8_t block[KV_WIDE_BYTES];
};
void kv_packer_clear(struct kv_packer *p);
/* Appends the event that has this body and the key, version and timestamp of `row`. It must follow
 * the last one. Returns false, and changes nothing, if the block is full. */
bool kv_packer_add(struct kv_packer *p, const struct row *row, struct slice body);
bool kv_packer_fill(struct kv_packer *p, const struct row *row, struct slice body,
                    enum kv_fill fill);
/* Returns the length of the shortest prefix of the next event's key that, with that event's version,
 * lies behind the packer's last event. */
size_t kv_packer_separator(const struct kv_packer *p, const struct row *next);

struct kv_unpacker {
    struct kv_block_place last;
    struct slice rest;               /* borrowed */
    struct slice body;               /* that of the last event */
    uint8_t former[KV_INLINE_BYTES]; /* its former value, if that was abridged */
};
void kv_unpacker_init(struct kv_unpacker *u, struct slice block);
/* Decodes the next event, which is valid until the next call. Returns ERR_NOT_FOUND at the end, and
 * ERR_CORRUPT if the block is malformed or empty. */
int kv_unpacker_next(struct kv_unpacker *u, struct kv_event *e);

#endif
