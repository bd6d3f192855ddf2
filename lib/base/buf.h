/*
 * A growable byte buffer with a maximum size that is set at initialisation. An operation that
 * would exceed the maximum returns ERR_TOO_LARGE, so no input can cause an unbounded allocation.
 * The contents are always followed by a NUL, which `len` does not count.
 */
#ifndef RAFTKV_BASE_BUF_H
#define RAFTKV_BASE_BUF_H

#include <stddef.h>
#include <stdint.h>

struct buf {
    uint8_t *data;
    size_t len;
    size_t cap; /* allocated bytes, not counting the NUL */
    size_t max;
};

/* A borrowed range of bytes. Keys, values and bodies are passed as slices. */
struct slice {
    const uint8_t *data;
    size_t len;
};

void buf_init(struct buf *b, size_t max);
void buf_clear(struct buf *b);   /* empties the buffer and keeps its memory */
void buf_release(struct buf *b); /* frees the memory; the buffer stays usable, with the same max */
int buf_append(struct buf *b, const void *data, size_t len);
int buf_append_byte(struct buf *b, uint8_t byte);
int buf_append_str(struct buf *b, const char *s);
[[gnu::format(printf, 2, 3)]] int buf_printf(struct buf *b, const char *fmt, ...);
int buf_reserve(struct buf *b, size_t more);   /* makes space for `more` bytes after len */
void buf_consume(struct buf *b, size_t n);     /* drops the first n bytes */
uint8_t *buf_take(struct buf *b, size_t *len); /* the caller gets the memory, for mem_free */
/* Like buf_reserve, but returns ERR_AGAIN if there is no memory. */
int buf_try_reserve(struct buf *b, size_t more);

struct slice slice_of(const void *data, size_t len);
struct slice slice_str(const char *s);
int slice_compare(struct slice a, struct slice b); /* memcmp order; a prefix sorts first */
bool slice_has_prefix(struct slice s, struct slice prefix);

#endif
