/* Chooses the part of a command's entry that is stored and sent compressed. */
#include "lib/base/check.h"
#include "lib/base/compress.h"
#include "lib/kv/txn/txn_internal.h"

static void span_extend(struct slice *span, struct slice value)
{
    if (value.len < COMPRESS_BYTES_MIN)
        return;
    const uint8_t *begin = span->data ? span->data : value.data;
    *span = slice_of(begin, (size_t)(value.data - begin) + value.len);
}

struct entry *command_compress(struct entry *e)
{
    struct command c;
    struct command_write w;
    struct txn_step step;
    struct slice span = {};
    if (e->size < COMPRESS_BYTES_MIN)
        return e;
    int code = command_decode_quickly(e, &c);
    ASSERT(code == 0);
    span_extend(&span, c.value);
    while (command_write_next(&c.writes, &w))
        span_extend(&span, w.value);
    while (c.op == COMMAND_TXN && txn_step_next(&c.steps, &step))
        span_extend(&span, step.value);
    return span.data ? entry_compress(e, span) : e;
}
