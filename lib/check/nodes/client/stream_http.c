/* A client's side of HTTP/1.1. It reads only what a node sends, and takes anything else for a violation. */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "lib/check/nodes/client/client_internal.h"

void http1_begin(struct stream *s, const struct stream_request *r)
{
    const char *name;
    json_t *value;
    buf_printf(&s->output, "%s %s HTTP/1.1\r\nHost: 10.0.0.%u:%u\r\n", r->method, r->path,
               r->node->host->number, r->port);
    json_object_foreach(r->headers, name, value)
        buf_printf(&s->output, "%s: %s\r\n", name, json_string_value(value));
    if (r->body.len > 0 || r->method[0] == 'P')
        buf_printf(&s->output, "Content-Length: %zu\r\n", r->body.len);
    buf_append_str(&s->output, "\r\n");
    buf_append(&s->output, r->body.data, r->body.len);
    s->head_only = strcmp(r->method, "HEAD") == 0;
}

static void require(const struct stream *s, bool valid)
{
    if (!valid)
        violated(PROMISE_PROTOCOL, ALL_KEYS, "%s has sent malformed HTTP: %.200s",
                 s->node->host->name, s->input.data);
}

static void end_response(struct stream *s)
{
    s->complete = true;
    require(s, s->input.len == 0);
    if (strcmp(string_of(s->headers, "connection"), "close") == 0)
        stream_close(s);
}

static void read_head(struct stream *s, char *head, const char *end)
{
    require(s, strncmp(head, "HTTP/1.1 ", strlen("HTTP/1.1 ")) == 0);
    s->status = (int)strtol(head + strlen("HTTP/1.1 "), nullptr, 10);
    for (char *line = strstr(head, "\r\n") + 2, *next; line < end; line = next + 2) {
        char *colon = strstr(line, ": ");
        next = strstr(line, "\r\n");
        require(s, colon && colon < next);
        *colon = *next = '\0';
        for (char *c = line; *c; c++)
            *c = (char)tolower(*c);
        set_string(s->headers, line, colon + 2);
    }
    bool bodiless = s->head_only || s->status == 204 || s->status == 304;
    require(s,
            bodiless || has(s->headers, "content-length") != has(s->headers, "transfer-encoding"));
    s->framing =
        !bodiless && has(s->headers, "transfer-encoding") ? BODY_CHUNK_SIZE : BODY_BY_LENGTH;
    s->left = bodiless ? 0 : strtoul(string_of(s->headers, "content-length"), nullptr, 10);
    buf_consume(&s->input, (size_t)(end - head) + 4);
}

/* Returns false if it needs more input. */
static bool read_body(struct stream *s)
{
    size_t part = s->left < s->input.len ? s->left : s->input.len;
    buf_append(&s->body, s->input.data, part);
    buf_consume(&s->input, part);
    s->left -= part;
    if (s->left > 0)
        return false;
    if (s->framing == BODY_BY_LENGTH) {
        end_response(s);
        return false;
    }
    char *line = (char *)s->input.data, *end = strstr(line, "\r\n"), *digits_end = line;
    if (!end)
        return false;
    s->left = s->framing == BODY_CHUNK_SIZE ? strtoul(line, &digits_end, 16) : 0;
    require(s, digits_end == end && (end > line) == (s->framing == BODY_CHUNK_SIZE));
    buf_consume(&s->input, (size_t)(end - line) + 2);
    s->framing = s->framing == BODY_CHUNK        ? BODY_CHUNK_SIZE
                 : s->framing == BODY_LAST_CHUNK ? BODY_BY_LENGTH
                 : s->left > 0                   ? BODY_CHUNK
                                                 : BODY_LAST_CHUNK;
    return true;
}

void http1_input(struct stream *s)
{
    char *head = (char *)s->input.data, *end = s->status == 0 ? strstr(head, "\r\n\r\n") : nullptr;
    if (end)
        read_head(s, head, end);
    while (s->status != 0 && read_body(s))
        continue;
}
