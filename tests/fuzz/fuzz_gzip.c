/*
 * Inflation in steps. If the first byte is even, the rest is taken for gzip data. If it is odd, the rest
 * is repeated that many times and compressed, and must come back unchanged or exceed the limit.
 */
#define ZLIB_CONST
#include <zlib.h>

#include "lib/net/grpc/gzip.h"
#include "tests/fuzz/fuzz.h"

enum { CONTENTS_MAX = 100000, BUFFER_BYTES = 4 << 20 };

static int inflate_all(struct slice in, struct buf *out)
{
    static struct gzip *g; /* as in the server, it is used again after any result */
    struct err err = {};
    bool done = false;
    int code = 0;
    if (!g)
        g = gzip_new();
    gzip_reset(g);
    while (code == 0 && !done)
        code = gzip_step(g, in, out, &done, &err);
    if (code != 0 && code != ERR_TOO_LARGE)
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
    return code;
}

static struct slice compressed(const struct buf *contents, int level)
{
    static uint8_t bytes[BUFFER_BYTES];
    z_stream z = {.next_in = contents->data,
                  .avail_in = (unsigned)contents->len,
                  .next_out = bytes,
                  .avail_out = sizeof(bytes)};
    FUZZ_CHECK(deflateInit2(&z, level, Z_DEFLATED, MAX_WBITS + 16, 1, Z_DEFAULT_STRATEGY) == Z_OK);
    FUZZ_CHECK(deflate(&z, Z_FINISH) == Z_STREAM_END && deflateEnd(&z) == Z_OK);
    return slice_of(bytes, z.total_out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t choice = fuzz_choose(&data, &size);
    struct buf contents, out;
    buf_init(&contents, 2 * (size_t)CONTENTS_MAX);
    buf_init(&out, CONTENTS_MAX);
    if (choice % 2 == 0) {
        inflate_all(slice_of(data, size), &out);
    } else {
        for (unsigned i = 0; i < choice && buf_append(&contents, data, size) == 0; i++)
            continue;
        struct slice in = compressed(&contents, choice & 2 ? Z_NO_COMPRESSION : Z_BEST_SPEED);
        FUZZ_CHECK(inflate_all(in, &out) == (contents.len > CONTENTS_MAX ? ERR_TOO_LARGE : 0));
        if (contents.len <= CONTENTS_MAX)
            fuzz_check_same(&contents, &out);
        buf_clear(&out);
        FUZZ_CHECK(inflate_all(slice_of(in.data, in.len - 1), &out) != 0);
    }
    buf_release(&contents);
    buf_release(&out);
    return 0;
}
