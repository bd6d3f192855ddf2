/*
 * The parser of HTTP/1.1 requests and replies (RFC 9112). It performs no I/O and allocates nothing.
 *
 * It is strict wherever two programs could disagree about where a request ends, because a proxy in
 * front of the node could otherwise be used to smuggle requests. It tolerates what ordinary clients
 * send: a bare LF as the line end in the head, though never in chunks, several spaces after the
 * method, and bytes over 127 in the target and in header values.
 */
#ifndef RAFTKV_NET_HTTP_PARSE_H
#define RAFTKV_NET_HTTP_PARSE_H

#include "lib/net/http/http_server.h"

/* Why a request is refused. The status is 0 if it is not. After a refusal the rest of the input has
 * no defined framing, so nothing more may be parsed on that connection. */
struct http_refusal {
    int status;
    const char *why;
};

/* ---- the head: the request line and the headers ---- */

/* Returns the length of the empty lines that may precede a request. */
size_t http_parse_blank(struct slice input);

/* The progress of the search for the end of a head. It starts as all zeros. */
struct http_search {
    size_t seen;  /* bytes examined; the length of the head once it is complete */
    size_t lines; /* complete lines, which bounds the number of headers */
    bool complete;
};

/* Continues the search in `input`, which begins with the request line and may grow between calls. */
struct http_refusal http_parse_search(struct http_search *search, struct slice input);

/* Returns the method with which a head begins, even if that is incomplete or malformed. */
enum http_method http_parse_method(struct slice input);

struct http_head {
    enum http_method method;
    struct slice path, query; /* as in struct http_request */
    const char *authority;    /* of an absolute target, or NULL; it replaces the value of Host */
    struct http_header *headers;
    size_t header_count;
    uint64_t length; /* from Content-Length; INT64_MAX stands for anything larger */
    bool chunked;
    bool old;     /* HTTP/1.0 */
    bool close;   /* the connection ends after the response */
    bool expects; /* the client waits for "100 Continue" */
};

/* Parses a complete head in place, and ends each string in it with a NUL. `out->headers` must have
 * space for one element for each line, or for LIMIT_HTTP_HEADERS. After a refusal, `out` holds what
 * had been parsed until then. */
struct http_refusal http_parse_head(char *text, size_t len, struct http_head *out);

/* Returns whether a header's value has the word among its items, in any case. */
bool http_parse_list_has(const char *list, const char *word);

#define HTTP_LENGTH_UNTIL_CLOSE UINT64_MAX /* the length of a reply that ends with its connection */
/* The same for the head of a reply, which has a status in place of the method and the target. */
struct http_refusal http_parse_reply_head(char *text, size_t len, struct http_head *out,
                                          int *status);

/* ---- a chunked body ---- */

/* The state between two pieces of input. It starts as all zeros. */
struct http_chunks {
    int state;
    uint64_t left;    /* of the current chunk */
    size_t line;      /* bytes of the current chunk's size and extensions, or of all trailers */
    size_t padding;   /* bytes of leading zeros and extensions in the whole body */
    char trailer[20]; /* the beginning of the current trailer's name */
    bool complete;
};

/* Consumes `*input` up to the end of the next piece of data, of the input, or of the body. `*data`
 * receives that piece, which may be empty. */
struct http_refusal http_parse_chunks(struct http_chunks *chunks, struct slice *input,
                                      struct slice *data);

#endif
