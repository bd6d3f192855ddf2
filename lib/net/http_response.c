/*
 * Turns replies into libmicrohttpd's response objects.
 *
 * libmicrohttpd copies each header of a response twice and scans it five times. For the eight
 * headers that every reply has, that is a third of the cost of a small GET outside the kernel.
 * Most headers are the same from one reply to the next, so responses with small bodies are
 * reused, and only the headers that differ are replaced. They are grouped by body length, which
 * libmicrohttpd fixes when a response is created.
 */
#include <string.h>
#include <sys/socket.h>

#include "lib/base/check.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/net/server_internal.h"

enum { KEPT_BODY_BYTES = 1024, KEPT_HEADERS = 12, KEPT_NAME_BYTES = 32, KEPT_VALUE_BYTES = 72 };
enum { STATUS_LINE_BYTES = 256 }; /* including the Content-Length header */
_Static_assert(KEPT_HEADERS *(KEPT_NAME_BYTES + KEPT_VALUE_BYTES + 4) + STATUS_LINE_BYTES <=
                   LIMIT_HTTP_REPLY_HEAD_BYTES,
               "there is always room for the head of one that is kept");

struct kept_response {
    struct kept_response *next; /* in the list of unused responses */
    struct MHD_Response *response;
    unsigned header_count;
    struct {
        char name[KEPT_NAME_BYTES], value[KEPT_VALUE_BYTES];
    } headers[KEPT_HEADERS];
    size_t body_len;
    char body[];
};

/* Writes all headers of a reply to `out`, and returns their number. */
static size_t headers_of(const struct http_reply *reply, bool close, struct http_header *out)
{
    size_t count = 0;
    if (reply->content_type || reply->body_len)
        out[count++] = (struct http_header){
            "Content-Type", reply->content_type ? reply->content_type : "application/json"};
    for (size_t i = 0; i < reply->header_count; i++)
        out[count++] = reply->headers[i];
    if (close)
        out[count++] = (struct http_header){"Connection", "close"};
    return count;
}

static void add_header(struct MHD_Response *response, const struct http_header *h)
{
    if (MHD_add_response_header(response, h->name, h->value) != MHD_YES)
        log_error("reply_header", "name=%s problem=\"refused by libmicrohttpd\"", h->name);
}

/* Casts away const. libmicrohttpd has one parameter type for bodies that it frees and bodies
 * that it only reads. */
static void *body_of(const void *body)
{
    union {
        const void *in;
        void *out;
    } it = {.in = body};
    return it.out;
}

void http_reply_drop(const struct http_reply *reply)
{
    if (reply->body_take)
        mem_free(body_of(reply->body));
}

/* ---- reusable responses ---- */

static void kept_free(struct kept_response *k)
{
    MHD_destroy_response(k->response);
    mem_free(k);
}

static struct kept_response *kept_new(size_t body_len)
{
    struct kept_response *k = mem_alloc(sizeof(*k) + body_len + 1);
    memset(k, 0, offsetof(struct kept_response, headers));
    k->body_len = body_len;
    k->response = MHD_create_response_from_buffer(body_len, k->body, MHD_RESPMEM_PERSISTENT);
    ASSERT(k->response); /* it allocates a few hundred bytes */
    return k;
}

static bool fits(const struct http_header *headers, size_t count, const struct http_reply *reply)
{
    if (reply->body_len > KEPT_BODY_BYTES || count > KEPT_HEADERS)
        return false;
    for (size_t i = 0; i < count; i++)
        if (strlen(headers[i].name) >= KEPT_NAME_BYTES ||
            strlen(headers[i].value) >= KEPT_VALUE_BYTES)
            return false;
    return true;
}

static bool same_names(const struct kept_response *k, const struct http_header *headers,
                       size_t count)
{
    if (k->header_count != count)
        return false;
    for (size_t i = 0; i < count; i++)
        if (strcmp(k->headers[i].name, headers[i].name) != 0)
            return false;
    return true;
}

static void set_headers(struct kept_response *k, const struct http_header *headers, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (i < k->header_count && strcmp(k->headers[i].value, headers[i].value) == 0)
            continue;
        if (i < k->header_count)
            MHD_del_response_header(k->response, k->headers[i].name, k->headers[i].value);
        else
            memcpy(k->headers[i].name, headers[i].name, strlen(headers[i].name) + 1);
        memcpy(k->headers[i].value, headers[i].value, strlen(headers[i].value) + 1);
        add_header(k->response, &headers[i]);
    }
    k->header_count = (unsigned)count;
}

/* Returns an unused response with the reply's body length and header names. If the first one in
 * the list does not match, it is replaced by a new one. */
static struct kept_response *kept_take(struct http_server *s, const struct http_header *headers,
                                       size_t count, const struct http_reply *reply)
{
    struct kept_list *list = &s->kept[reply->body_len % KEPT_LISTS];
    struct kept_response *k = list->first;
    if (k) {
        list->first = k->next;
        list->count--;
        for (size_t at = 0; k->next && at < sizeof(*k); at += CACHE_LINE_BYTES)
            __builtin_prefetch((const char *)k->next + at); /* replies come in bursts */
        if (k->body_len == reply->body_len && same_names(k, headers, count))
            return k;
        kept_free(k);
    }
    return kept_new(reply->body_len);
}

void response_give_back(struct http_server *s, struct kept_response *k)
{
    if (!k)
        return;
    struct kept_list *list = &s->kept[k->body_len % KEPT_LISTS];
    if (list->count == KEPT_IN_LIST) {
        kept_free(k);
        return;
    }
    k->next = list->first;
    list->first = k;
    list->count++;
}

void response_free_kept(struct http_server *s)
{
    for (int i = 0; i < KEPT_LISTS; i++)
        while (s->kept[i].first) {
            struct kept_response *k = s->kept[i].first;
            s->kept[i].first = k->next;
            kept_free(k);
        }
}

/* ---- queueing ---- */

/* Returns whether the headers fit into the connection's memory pool. */
static bool has_space(const struct request *r, const struct http_header *headers, size_t count)
{
    size_t bytes = STATUS_LINE_BYTES;
    for (size_t i = 0; i < count; i++)
        bytes += strlen(headers[i].name) + strlen(headers[i].value) + 4;
    return bytes <= r->space;
}

void response_send(const struct request *r, const struct http_reply *reply)
{
    struct http_header headers[LIMIT_HTTP_REPLY_HEADERS + 2];
    ASSERT(reply->header_count <= LIMIT_HTTP_REPLY_HEADERS);
    size_t count = headers_of(reply, true, headers);
    struct buf text;
    buf_init(&text, 2 * LIMIT_HTTP_CONNECTION_BYTES + reply->body_len);
    buf_printf(&text, "HTTP/1.1 %d %s\r\nContent-Length: %zu\r\n", reply->status,
               MHD_get_reason_phrase_for((unsigned)reply->status), reply->body_len);
    for (size_t i = 0; i < count; i++)
        buf_printf(&text, "%s: %s\r\n", headers[i].name, headers[i].value);
    buf_append_str(&text, "\r\n");
    if (r->pub.method != HTTP_HEAD)
        buf_append(&text, reply->body, reply->body_len);
    ssize_t n = send(r->fd, text.data, text.len, MSG_DONTWAIT | MSG_NOSIGNAL);
    (void)n; /* if the write fails, the client sees the connection close */
    buf_release(&text);
    http_reply_drop(reply);
}

bool response_queue(struct request *r, const struct http_reply *reply, bool close)
{
    struct http_header headers[LIMIT_HTTP_REPLY_HEADERS + 2];
    ASSERT(reply->header_count <= LIMIT_HTTP_REPLY_HEADERS);
    size_t count = headers_of(reply, close, headers);
    if (!close && fits(headers, count, reply)) {
        struct kept_response *k = kept_take(r->server, headers, count, reply);
        set_headers(k, headers, count);
        if (reply->body_len)
            memcpy(k->body, reply->body, reply->body_len);
        http_reply_drop(reply);
        r->kept = k; /* set first, because the next call can end the request */
        MHD_queue_response(r->mhd, (unsigned)reply->status, k->response);
        return true;
    }
    if (!has_space(r, headers, count)) {
        http_reply_drop(reply);
        return false;
    }
    enum MHD_ResponseMemoryMode mode =
        reply->body_take ? MHD_RESPMEM_MUST_FREE : MHD_RESPMEM_MUST_COPY;
    if (!reply->body)
        mode = MHD_RESPMEM_PERSISTENT;
    struct MHD_Response *response = MHD_create_response_from_buffer(
        reply->body ? reply->body_len : 0, body_of(reply->body ? reply->body : ""), mode);
    ASSERT(response);
    for (size_t i = 0; i < count; i++)
        add_header(response, &headers[i]);
    MHD_queue_response(r->mhd, (unsigned)reply->status, response);
    MHD_destroy_response(response);
    return true;
}
