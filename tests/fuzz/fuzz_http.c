/* The HTTP parser. The first byte is the size of the pieces in which the rest arrives, which must not
 * change the result. */
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/net/http/reply_reader.h"
#include "tests/fuzz/fuzz.h"

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

static struct slice after(struct slice input, size_t bytes)
{
    return slice_of(input.data + bytes, input.len - bytes);
}

/* Appends the body to `result`. Returns false unless it is complete. */
static bool read_chunks(struct slice *input, size_t step, struct buf *result)
{
    struct http_chunks chunks = {};
    while (input->len > 0 && !chunks.complete) {
        struct slice piece = slice_of(input->data, smaller(step, input->len)), data;
        size_t offered = piece.len;
        struct http_refusal refusal = http_parse_chunks(&chunks, &piece, &data);
        FUZZ_CHECK(piece.len < offered && data.len <= offered - piece.len);
        buf_append(result, data.data, data.len);
        if (refusal.status)
            return false;
        *input = after(*input, offered - piece.len);
    }
    return chunks.complete;
}

static void describe_head(const struct http_head *head, struct buf *result)
{
    FUZZ_CHECK(head->method != HTTP_OTHER && head->path.data[0] == '/');
    FUZZ_CHECK(!head->chunked || (head->length == 0 && !head->old));
    buf_append(result, head->path.data, head->path.len);
    for (size_t i = 0; i < head->header_count; i++) {
        const struct http_header *h = &head->headers[i];
        FUZZ_CHECK(h->name[0] && !strpbrk(h->name, " \t\r\n:") && !strpbrk(h->value, "\r\n"));
        buf_printf(result, "%s=%s;", h->name, h->value);
    }
}

/* Appends a description of the next request to `result`. Returns false if no other can follow. */
static bool read_request(struct slice *input, size_t step, struct buf *result)
{
    struct http_search search = {};
    struct http_refusal refusal = {};
    *input = after(*input, http_parse_blank(*input));
    for (size_t len = 0; len < input->len && !search.complete && !refusal.status;) {
        len = smaller(len + smaller(step, input->len), input->len);
        refusal = http_parse_search(&search, slice_of(input->data, len));
    }
    buf_printf(result, "|%d|", refusal.status);
    if (!search.complete)
        return false;
    char *text = mem_dup(input->data, search.seen); /* exact sizes let the sanitizer see overruns */
    struct http_head head = {
        .headers = mem_calloc(smaller(search.lines, LIMIT_HTTP_HEADERS), sizeof(*head.headers))};
    refusal = http_parse_head(text, search.seen, &head);
    buf_printf(result, "%d|", refusal.status);
    if (refusal.status == 0)
        describe_head(&head, result);
    mem_free(head.headers);
    mem_free(text);
    *input = after(*input, search.seen);
    if (refusal.status || head.length > input->len)
        return false;
    *input = after(*input, (size_t)head.length);
    return !head.chunked || read_chunks(input, step, result);
}

static void read_reply(struct slice input, size_t step, struct buf *result)
{
    struct reply_reader reader = {};
    const char *malformed = nullptr;
    reply_reader_begin(&reader, HTTP_GET);
    while (input.len > 0 && !malformed && !reader.complete) {
        struct slice piece = slice_of(input.data, smaller(step, input.len)), body;
        malformed = reply_reader_take(&reader, &piece, &body);
        buf_append(result, body.data, body.len);
        input = after(input, (size_t)(piece.data - input.data));
    }
    if (!malformed)
        reply_reader_end(&reader);
    buf_printf(result, "|%d|%d|%zu", reader.status, reader.complete,
               reader.complete ? input.len : 0);
    reply_reader_release(&reader);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const size_t steps[] = {SIZE_MAX, fuzz_choose(&data, &size)};
    struct buf results[2];
    if (steps[1] == 0)
        return -1;
    for (int i = 0; i < 2; i++) {
        struct slice input = slice_of(data, size);
        buf_init(&results[i], 5 * size + 200);
        while (read_request(&input, steps[i], &results[i]))
            continue;
        read_reply(slice_of(data, size), steps[i], &results[i]);
    }
    fuzz_check_same(&results[0], &results[1]);
    buf_release(&results[0]);
    buf_release(&results[1]);
    return 0;
}
