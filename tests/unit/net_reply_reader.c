/* The framing of HTTP replies, whatever the pieces in which they arrive. */
#include <string.h>

#include "lib/net/http/reply_reader.h"
#include "tests/unit/tap.h"

#define OK      "HTTP/1.1 200 OK\r\n"
#define INTERIM "HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n"

static const struct example {
    const char *text;
    int status; /* 0: it is not a complete reply, although the connection ends after it */
    const char *body, *rest;
} examples[] = {
    {OK "content-length: 2\r\n\r\nabcd", 200, "ab", "cd"},
    {OK "Content-Length: 0\r\n\r\n", 200, "", ""},
    {OK "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\nd", 200, "abc", "d"},
    {"HTTP/1.0 502\r\n\r\nuntil the end", 502, "until the end", ""},
    {"HTTP/1.1 204 No Content\r\n\r\nx", 204, "", "x"},
    {INTERIM OK "Content-Length: 1\r\n\r\na", 200, "a", ""},
    {.text = INTERIM INTERIM INTERIM INTERIM INTERIM INTERIM INTERIM INTERIM INTERIM OK "\r\n"},
    {.text = OK "Content-Length: 3\r\n\r\nab"},
    {.text = OK "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n"},
    {.text = OK "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"},
    {.text = OK "Content-Length: -1\r\n\r\n"},
    {.text = OK "Content-Length: 0\r\n"},
    {.text = "HTTP/1.1 2000 OK\r\n\r\n"},
    {.text = "HTTP/2 200\r\n\r\n"},
    {.text = "SSH-2.0-server\r\n"},
};

static bool is_read(struct reply_reader *reader, const struct example *e, size_t step)
{
    struct slice input = slice_str(e->text);
    const char *malformed = nullptr;
    char body[64] = "";
    reply_reader_begin(reader, HTTP_POST);
    while (input.len > 0 && !malformed && !reader->complete) {
        struct slice piece = slice_of(input.data, input.len < step ? input.len : step), part;
        malformed = reply_reader_take(reader, &piece, &part);
        memcpy(body + strlen(body), part.data, part.len);
        input = slice_str((const char *)piece.data);
    }
    if (!malformed)
        reply_reader_end(reader);
    if (!reader->complete)
        return e->status == 0;
    return reader->status == e->status && strcmp(body, e->body) == 0 &&
           slice_compare(input, slice_str(e->rest)) == 0;
}

int main(void)
{
    struct reply_reader reader = {};
    for (size_t i = 0; i < sizeof(examples) / sizeof(examples[0]); i++)
        ok(is_read(&reader, &examples[i], 1) && is_read(&reader, &examples[i], 7) &&
               is_read(&reader, &examples[i], SIZE_MAX),
           "example %zu", i);
    must(is_read(&reader, &examples[0], SIZE_MAX));
    is_str(reply_reader_header(&reader, "Content-Length"), "2",
           "a header is found in any letter case");
    ok(!reply_reader_header(&reader, "Content-Type"), "an absent one is not");
    reply_reader_release(&reader);
    return done();
}
