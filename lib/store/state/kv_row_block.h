/*
 * The encoding of a block of rows in a state file of format 5. Here a row is a key and a payload;
 * kv_rows_internal.h says what those hold. Numbers are those of kv_block.h.
 *
 *   block:   one or more rows in ascending order of keys; the offset of each restart row (2 bytes,
 *            little-endian); the number of those offsets (2 bytes); the table (1 byte)
 *   row:     the length of a prefix that the key shares with the one before; the length of the rest;
 *            the length of the payload; the rest; the payload
 *
 * The prefix of a restart row is also a prefix of the block's first key. Such a row can be decoded
 * without the rows between, which allows a binary search, and yet does not repeat a long prefix.
 * Only a block of a single row may have more than KV_WIDE_BYTES.
 *
 * The decoder is safe on arbitrary input.
 */
#ifndef RAFTKV_STORE_KV_ROW_BLOCK_H
#define RAFTKV_STORE_KV_ROW_BLOCK_H

#include "lib/store/state/kv_block.h"

enum {
    KV_SORTED_KEY_BYTES = 2 * LIMIT_KEY_BYTES + 10, /* the longest is that of a landmark */
    KV_ROW_BLOCK_BYTES_MAX = 2 * LIMIT_VALUE_BYTES_CEILING,
    KV_RESTART_ROWS = 8, /* the least distance between restart rows */
};

struct kv_row_packer {
    struct buf bytes;
    size_t rows;
    size_t first_at, first_len; /* the first key, in `bytes` */
    size_t first_shared;        /* its common prefix with the last key */
    size_t restart_count, rows_since_restart;
    uint16_t restarts[KV_WIDE_BYTES / 4 / KV_RESTART_ROWS]; /* a row has at least 4 bytes */
    size_t key_len;
    uint8_t key[KV_SORTED_KEY_BYTES]; /* the last one */
};
void kv_row_packer_init(struct kv_row_packer *p);
void kv_row_packer_release(struct kv_row_packer *p);
void kv_row_packer_clear(struct kv_row_packer *p);
/* Appends a row, whose key must follow the last one. Returns false, and changes nothing, if the
 * block is full (kv_block_takes) or would exceed `bytes_max`. An empty block takes any row. */
bool kv_row_packer_add(struct kv_row_packer *p, struct slice key, struct slice payload,
                       size_t bytes_max);
/* Completes a block that has rows. The result is valid until the packer is cleared. */
struct slice kv_row_packer_end(struct kv_row_packer *p, uint8_t table);

struct kv_row_unpacker {
    struct slice rows, restarts, first; /* borrowed */
    uint8_t table;
    size_t at, next;           /* the offsets of the current row and of the one behind it */
    struct slice key, payload; /* of the current row */
    uint8_t key_space[KV_SORTED_KEY_BYTES];
};
/* Positions the unpacker before the first row. These functions return ERR_CORRUPT if what they read
 * is malformed, and ERR_NOT_FOUND if there is no such row. */
int kv_row_unpacker_init(struct kv_row_unpacker *u, struct slice block);
int kv_row_unpacker_next(struct kv_row_unpacker *u);
int kv_row_unpacker_previous(struct kv_row_unpacker *u);
/* Finds the first row whose key is >= `key`. If there is none, the position is behind the last. */
int kv_row_unpacker_seek(struct kv_row_unpacker *u, struct slice key);
int kv_row_unpacker_last(struct kv_row_unpacker *u);
/* Checks the whole block, and ends at its last row. In a block that passes, all functions agree. */
int kv_row_unpacker_check(struct kv_row_unpacker *u);

#endif
