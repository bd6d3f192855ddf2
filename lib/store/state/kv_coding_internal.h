/* The numbers and bytes of which blocks consist. A number is an unsigned LEB128 of the least length. */
#ifndef RAFTKV_STORE_KV_CODING_INTERNAL_H
#define RAFTKV_STORE_KV_CODING_INTERNAL_H

#include <string.h>

#include "lib/base/buf.h"

enum { NUMBER_BYTES_MAX = 10 };

static inline uint8_t *put_number(uint8_t *at, uint64_t number)
{
    for (; number >= 0x80; number >>= 7)
        *at++ = (uint8_t)(number | 0x80);
    *at = (uint8_t)number;
    return at + 1;
}

static inline uint8_t *put_bytes(uint8_t *at, const uint8_t *data, size_t len)
{
    if (len > 0)
        memcpy(at, data, len);
    return at + len;
}

struct input {
    struct slice rest;
    bool wrong;
};

/* Records a failed condition. Returns false if this or any earlier condition has failed. */
static inline bool need(struct input *in, bool holds)
{
    in->wrong |= !holds;
    return !in->wrong;
}

static inline struct slice take(struct input *in, uint64_t len)
{
    if (!need(in, len <= in->rest.len) || len == 0)
        return (struct slice){.data = in->rest.data};
    struct slice taken = {.data = in->rest.data, .len = (size_t)len};
    in->rest.data += len;
    in->rest.len -= taken.len;
    return taken;
}

static inline uint64_t take_number(struct input *in)
{
    uint64_t number = 0;
    if (!in->wrong && in->rest.len > 0 && in->rest.data[0] < 0x80) {
        in->rest.len--;
        return *in->rest.data++;
    }
    const size_t most = in->rest.len < NUMBER_BYTES_MAX ? in->rest.len : NUMBER_BYTES_MAX;
    size_t len = 0;
    uint8_t last = 0x80;
    for (; len < most && last >= 0x80; len++) {
        last = in->rest.data[len];
        number |= (uint64_t)(last & 0x7f) << 7 * len;
    }
    if (!need(in, last > 0 && last < (len < NUMBER_BYTES_MAX ? 0x80 : 2)))
        return 0;
    in->rest.data += len;
    in->rest.len -= len;
    return number;
}

static inline size_t common_prefix(struct slice a, struct slice b)
{
    const size_t most = a.len < b.len ? a.len : b.len;
    size_t len = 0;
    while (len + 8 <= most && memcmp(a.data + len, b.data + len, 8) == 0)
        len += 8;
    while (len < most && a.data[len] == b.data[len])
        len++;
    return len;
}

#endif
