#include "lib/base/compress.h"

#include <bsd/sys/endian.h>
#include <stdatomic.h>
#include <zstd.h>

#include "lib/base/mem.h"

enum {
    LEVEL = 1,
    SAVED_SHARE = 8,
    /* A sample has this many runs of bytes. If they are random, 162 of the 256 possible bytes occur, give or take 5. */
    SAMPLE_RUNS = 16,
    SAMPLE_RUN_BYTES = 16,
    RANDOM_DISTINCT_MIN = 145,
    KEPT_CONTEXTS = 4,
};

/* ---- contexts ---- */

/* Creating a context takes as long as decompressing 2 kB, so idle ones are kept. */
struct contexts {
    _Atomic(void *) idle[KEPT_CONTEXTS];
};

static struct contexts compressors, decompressors;

static void *context_take(struct contexts *c)
{
    void *context = nullptr;
    for (size_t i = 0; i < KEPT_CONTEXTS && !context; i++)
        context = atomic_exchange(&c->idle[i], nullptr);
    return context;
}

/* Returns a context that has found no place, or NULL. */
static void *context_keep(struct contexts *c, void *context)
{
    for (size_t i = 0; i < KEPT_CONTEXTS && context; i++)
        context = atomic_exchange(&c->idle[i], context);
    return context;
}

/* ---- values ---- */

/* Encrypted and compressed values are common, and zstd would read all of one to find that it gains nothing. */
static bool looks_random(struct slice value)
{
    const size_t stride = (value.len - SAMPLE_RUN_BYTES) / (SAMPLE_RUNS - 1);
    bool seen[UINT8_MAX + 1] = {};
    unsigned distinct = 0;
    for (size_t run = 0; run < SAMPLE_RUNS; run++)
        for (size_t i = 0; i < SAMPLE_RUN_BYTES; i++)
            seen[value.data[run * stride + i]] = true;
    for (size_t i = 0; i <= UINT8_MAX; i++)
        distinct += seen[i];
    return distinct >= RANDOM_DISTINCT_MIN;
}

uint8_t *compress_value(struct slice value, size_t *frame_len)
{
    if (value.len < COMPRESS_BYTES_MIN || value.len > COMPRESS_BYTES_MAX || looks_random(value))
        return nullptr;
    const size_t most = value.len - value.len / SAVED_SHARE;
    uint8_t *frame = mem_alloc(most);
    ZSTD_CCtx *context = context_take(&compressors);
    if (!context && (context = ZSTD_createCCtx()) == nullptr)
        mem_exhausted();
    const size_t result = ZSTD_compressCCtx(context, frame, most, value.data, value.len, LEVEL);
    ZSTD_freeCCtx(context_keep(&compressors, context));
    if (ZSTD_isError(result)) {
        mem_free(frame);
        return nullptr;
    }
    *frame_len = result;
    return frame;
}

/* The library also reads the frames of its early versions, with other code and other needs for memory. */
static bool is_one_current_frame(struct slice frame)
{
    return frame.len >= sizeof(uint32_t) && le32dec(frame.data) == ZSTD_MAGICNUMBER &&
           ZSTD_findFrameCompressedSize(frame.data, frame.len) == frame.len;
}

bool decompress_value(struct slice frame, uint8_t *out, size_t len)
{
    if (!is_one_current_frame(frame))
        return false;
    ZSTD_DCtx *context = context_take(&decompressors);
    if (!context && (context = ZSTD_createDCtx()) == nullptr)
        mem_exhausted();
    const size_t result = ZSTD_decompressDCtx(context, out, len, frame.data, frame.len);
    ZSTD_freeDCtx(context_keep(&decompressors, context));
    return result == len;
}
