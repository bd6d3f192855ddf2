#include "lib/net/http/reply_reader.h"

#include <strings.h>

#include "lib/base/check.h"

enum { INTERIM_MAX = 8, STATUS_FINAL = 200, STATUS_NO_CONTENT = 204, STATUS_NOT_MODIFIED = 304 };

void reply_reader_begin(struct reply_reader *r, enum http_method method)
{
    if (!r->text.data)
        buf_init(&r->text, LIMIT_HTTP_HEAD_BYTES);
    buf_clear(&r->text);
    r->search = (struct http_search){};
    r->head = (struct http_head){.headers = r->headers};
    r->chunks = (struct http_chunks){};
    r->status = r->interim = 0;
    r->bodiless = method == HTTP_HEAD;
    r->complete = false;
}

void reply_reader_release(struct reply_reader *r)
{
    buf_release(&r->text);
}

static struct slice take(struct slice *input, uint64_t most)
{
    struct slice taken = slice_of(input->data, input->len < most ? input->len : (size_t)most);
    *input = slice_of(input->data + taken.len, input->len - taken.len);
    return taken;
}

static const char *take_head(struct reply_reader *r, struct slice *input)
{
    struct slice rest = *input, piece = take(&rest, LIMIT_HTTP_HEAD_BYTES - r->text.len);
    size_t before = r->text.len;
    int code = buf_append(&r->text, piece.data, piece.len), status = 0;
    ASSERT(code == 0);
    if (http_parse_search(&r->search, slice_of(r->text.data, r->text.len)).status != 0)
        return "the server's answer is not an HTTP reply, or its headers are too large";
    take(input, r->search.seen - before);
    if (!r->search.complete)
        return nullptr;
    struct http_refusal refusal =
        http_parse_reply_head((char *)r->text.data, r->search.seen, &r->head, &status);
    if (refusal.status != 0)
        return refusal.why;
    if (status < STATUS_FINAL) {
        buf_clear(&r->text);
        r->search = (struct http_search){};
        return ++r->interim > INTERIM_MAX ? "the server sends too many interim replies" : nullptr;
    }
    r->status = status;
    r->left = r->head.length;
    r->complete = r->bodiless || status == STATUS_NO_CONTENT || status == STATUS_NOT_MODIFIED ||
                  (!r->head.chunked && r->left == 0);
    return nullptr;
}

const char *reply_reader_take(struct reply_reader *r, struct slice *input, struct slice *body)
{
    ASSERT(!r->complete && input->len > 0);
    *body = slice_of(input->data, 0);
    if (r->status == 0)
        return take_head(r, input);
    if (r->head.chunked) {
        struct http_refusal refusal = http_parse_chunks(&r->chunks, input, body);
        r->complete = refusal.status == 0 && r->chunks.complete;
        return refusal.why;
    }
    *body = take(input, r->left);
    r->left -= body->len;
    r->complete = r->left == 0;
    return nullptr;
}

void reply_reader_end(struct reply_reader *r)
{
    r->complete |= r->status != 0 && r->head.length == HTTP_LENGTH_UNTIL_CLOSE;
}

const char *reply_reader_header(const struct reply_reader *r, const char *name)
{
    for (size_t i = 0; r->status != 0 && i < r->head.header_count; i++)
        if ((r->headers[i].name[0] | 0x20) == (name[0] | 0x20) &&
            strcasecmp(r->headers[i].name, name) == 0)
            return r->headers[i].value;
    return nullptr;
}
