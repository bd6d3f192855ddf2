/* The form in which rows travel between shards, and their translation into the client's protocol. */
#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/server/shard/shard_internal.h"

/* A page ends with its cursor and a zero byte, or with neither, and then these numbers. */
enum { END_INDEX, END_DIGEST_HI, END_DIGEST_LO, END_ROWS, END_CURSOR_BYTES, END_NUMBERS };
enum { END_BYTES = END_NUMBERS * 8, REPLY_BYTES = 160 << 20 };

static int page_row(struct buf *out, const struct row *row, bool keys_only, bool)
{
    struct row sent = *row;
    sent.value.len = keys_only ? 0 : sent.value.len;
    return row_append(out, &sent);
}

static int page_end(const struct api_page_end *end, struct buf *out)
{
    size_t cursor_bytes = end->next ? strlen(end->next) + 1 : 0;
    const uint64_t numbers[END_NUMBERS] = {end->index, end->digest.hi, end->digest.lo, end->rows,
                                           cursor_bytes};
    uint8_t bytes[END_BYTES];
    for (size_t i = 0; i < END_NUMBERS; i++)
        le64enc(bytes + i * sizeof(*numbers), numbers[i]);
    int code = end->next ? buf_append(out, end->next, cursor_bytes) : 0;
    return code ? code : buf_append(out, bytes, sizeof(bytes));
}

const struct api_row_encoder shard_rows = {.page_row = page_row, .page_end = page_end};

bool shard_page_split(struct slice page, struct slice *rows, struct api_page_end *end)
{
    uint64_t numbers[END_NUMBERS];
    if (page.len < END_BYTES)
        return false;
    page.len -= END_BYTES;
    for (size_t i = 0; i < END_NUMBERS; i++)
        numbers[i] = le64dec(page.data + page.len + i * sizeof(*numbers));
    uint64_t cursor_bytes = numbers[END_CURSOR_BYTES];
    if (cursor_bytes > page.len || (cursor_bytes > 0 && page.data[page.len - 1] != '\0'))
        return false;
    *rows = slice_of(page.data, page.len - cursor_bytes);
    *end = (struct api_page_end){
        .next = cursor_bytes > 0 ? (const char *)page.data + rows->len : nullptr,
        .index = numbers[END_INDEX],
        .digest = {.hi = numbers[END_DIGEST_HI], .lo = numbers[END_DIGEST_LO]},
        .rows = numbers[END_ROWS]};
    return true;
}

/* ---- for the client ---- */

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static int encode_rows(const struct api_call *call, struct slice rows, bool keys_only,
                       struct buf *out)
{
    struct row row;
    int code = 0;
    for (bool first = true; code == 0 && row_next(&rows, &row); first = false)
        code = call->rows->page_row(out, &row, keys_only, first);
    return code == 0 && rows.len > 0 ? ERR_CORRUPT : code;
}

int shard_page_encode(const struct api_call *call, struct slice rows, bool keys_only,
                      const struct api_page_end *end, struct buf *out)
{
    int code = call->rows->page_begin ? call->rows->page_begin(out) : 0;
    code = code ? code : encode_rows(call, rows, keys_only, out);
    return code ? code : call->rows->page_end(end, out);
}

static int translate(const struct api_call *call, struct api_response *r, struct buf *out)
{
    const struct api_request *q = &call->request;
    struct scan_bounds bounds;
    struct api_page_end end;
    struct slice rows;
    enum result_shape shape = operations[q->op].shard.result;
    if (shape == RESULT_ITEM && call->rows->item) {
        const struct row row = {q->key,          bytes_of(r->item.encoded),
                                r->item.version, r->item.timestamp_ms,
                                r->item.created, r->item.writes,
                                r->item.lease};
        r->item.encoded = out;
        return call->rows->item(&row, out);
    }
    if (shape == RESULT_RANGE) {
        rows = bytes_of(r->range.rows);
        r->range.rows = out;
        out->max = SERVER_RANGE_BYTES;
        return encode_rows(call, rows, q->range.keys_only, out);
    }
    if (shape != RESULT_PAGE)
        return 0;
    if (!shard_page_split(bytes_of(r->page), &rows, &end) ||
        !shard_bounds_of(call->server, q, &bounds))
        return ERR_CORRUPT;
    r->page = out;
    return shard_page_encode(call, rows, bounds.keys_only, &end, out);
}

void trip_relay(void *argument, const struct api_response *response, struct digest)
{
    struct api_call *call = argument;
    struct api_response own = *response;
    struct buf encoded;
    buf_init(&encoded, REPLY_BYTES);
    if (!response->error && translate(call, &own, &encoded) != 0)
        api_refuse(call, ERR_INTERNAL, "the rows from the owner of the keys cannot be encoded");
    else
        api_finish(call, &own);
    buf_release(&encoded);
}
