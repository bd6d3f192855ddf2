/*
 * The compression of values with zstd. A compressed value is called a frame. Frames differ between versions of the
 * library, so no digest or checksum may depend on them. Any thread may call these functions.
 */
#ifndef RAFTKV_BASE_COMPRESS_H
#define RAFTKV_BASE_COMPRESS_H

#include "lib/base/buf.h"

/* Shorter values gain too little, and longer ones would delay the event loop. Frames are stored, so the upper limit
 * must never fall. */
enum { COMPRESS_BYTES_MIN = 401, COMPRESS_BYTES_MAX = 2 << 20 };

/* Returns a frame that is at least an eighth shorter than the value, in memory that the caller frees with mem_free.
 * Returns NULL if the length is outside the limits, or if the value does not shrink that much. */
uint8_t *compress_value(struct slice value, size_t *frame_len);

/* Returns whether a frame of `frame_len` bytes may hold a value of `len` bytes. Check this before allocating them. */
static inline bool compress_lengths_valid(uint64_t len, uint64_t frame_len)
{
    return len <= COMPRESS_BYTES_MAX && frame_len > 0 && frame_len < len;
}

/* Returns false unless the frame holds exactly `len` bytes. It is safe on any input, and needs no memory that depends on it. */
bool decompress_value(struct slice frame, uint8_t *out, size_t len);

#endif
