/*
 * A streaming JSON (RFC 8259) reader. It builds no tree and allocates memory only for strings
 * that contain escapes, which matters because a history has millions of small lines and a batch
 * has up to a thousand small objects. Invalid JSON is rejected with a message that says what was
 * expected.
 */
#ifndef RAFTKV_BASE_JSON_TEXT_H
#define RAFTKV_BASE_JSON_TEXT_H

#include <endian.h>
#include <stdint.h>
#include <string.h>

#include "lib/base/buf.h"

enum { JSON_TEXT_WHY_BYTES = 160, JSON_TEXT_DEPTH_MAX = 16 };

struct json_text {
    const uint8_t *start, *at, *end;
    struct buf *scratch;           /* holds the decoded form of a string with escapes; borrowed */
    char why[JSON_TEXT_WHY_BYTES]; /* the error message, after a function has returned false */
};

void json_text_init(struct json_text *t, struct slice text, struct buf *scratch);
/* Sets `why`, with the current column, and returns false. The functions below fail in this way
 * when the input is not what they expect. */
[[gnu::format(printf, 2, 3)]] bool json_text_fail(struct json_text *t, const char *fmt, ...);
/* The result is valid until the next string with escapes is read. */
bool json_text_string(struct json_text *t, struct slice *out);
bool json_text_u64(struct json_text *t, uint64_t max, uint64_t *out); /* accepts 1.0 as 1 */
bool json_text_bool(struct json_text *t, bool *out);
bool json_text_null(struct json_text *t); /* consumes a null if one comes next; never sets `why` */
bool json_text_skip(struct json_text *t); /* skips one value of any type */
bool json_text_end(struct json_text *t);  /* checks that only white space is left */
/* Calls `member` for each field, positioned before the field's value, which it must consume. */
bool json_text_object(struct json_text *t,
                      bool (*member)(void *argument, struct json_text *t, struct slice name),
                      void *argument);
bool json_text_array(struct json_text *t, bool (*element)(void *argument, struct json_text *t),
                     void *argument);

/* Returns how many of the eight bytes at `at` precede the first quote, backslash or control character. */
static inline size_t json_text_plain_bytes(const uint8_t *at)
{
    constexpr uint64_t each = UINT64_MAX / 0xff;
    uint64_t word;
    memcpy(&word, at, sizeof(word));
    word = le64toh(word);
    /* A quote, backslash or control character makes one of the terms borrow, which sets that byte's
     * high bit and affects only the later bytes. */
    const uint64_t controls = word - each * 0x20;
    const uint64_t quotes = (word ^ each * '"') - each, backslashes = (word ^ each * '\\') - each;
    const uint64_t marks = (controls | quotes | backslashes) & ~word & each * 0x80;
    return marks == 0 ? sizeof(word) : (size_t)__builtin_ctzll(marks) / 8;
}

#endif
