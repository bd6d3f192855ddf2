#include "lib/net/grpc/gzip.h"

#define ZLIB_CONST
#include <zlib.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

enum {
    /* A step is limited on both sides, because input may also take time and produce nothing. */
    STEP_IN_BYTES = 8 << 10,
    STEP_OUT_BYTES = 32 << 10,
    ONLY_GZIP = 16, /* added to the window size, this makes zlib expect gzip's header and trailer */
};

struct gzip {
    z_stream z;
    size_t at; /* the offset of the first unread byte of the input */
    uint8_t part[STEP_OUT_BYTES];
};

static void *allocate(void *, unsigned count, unsigned size)
{
    return mem_calloc(count, size);
}

static void deallocate(void *, void *memory)
{
    mem_free(memory);
}

struct gzip *gzip_new(void)
{
    struct gzip *g = mem_zalloc(sizeof(*g));
    g->z.zalloc = allocate;
    g->z.zfree = deallocate;
    ASSERT(inflateInit2(&g->z, MAX_WBITS + ONLY_GZIP) == Z_OK);
    return g;
}

void gzip_free(struct gzip *g)
{
    if (g)
        inflateEnd(&g->z);
    mem_free(g);
}

void gzip_reset(struct gzip *g)
{
    inflateReset(&g->z);
    g->at = 0;
}

int gzip_step(struct gzip *g, struct slice in, struct buf *out, bool *done, struct err *err)
{
    size_t left = in.len - g->at;
    g->z.next_in = in.data + g->at;
    g->z.avail_in = left < STEP_IN_BYTES ? (unsigned)left : STEP_IN_BYTES;
    g->z.next_out = g->part;
    g->z.avail_out = sizeof(g->part);
    int result = inflate(&g->z, Z_NO_FLUSH);
    if (result == Z_BUF_ERROR) /* no progress is possible */
        return err_set(err, ERR_BAD_REQUEST, "the gzip data is truncated");
    if (result != Z_OK && result != Z_STREAM_END)
        return err_set(err, ERR_BAD_REQUEST, "the gzip data is damaged: %s",
                       g->z.msg ? g->z.msg : zError(result));
    g->at = (size_t)(g->z.next_in - in.data);
    *done = result == Z_STREAM_END && g->at == in.len;
    if (result == Z_STREAM_END && !*done) /* another member must follow */
        inflateReset(&g->z);
    return buf_append(out, g->part, sizeof(g->part) - g->z.avail_out);
}
