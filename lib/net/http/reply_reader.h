/*
 * Reads one HTTP/1.1 reply from the bytes of a connection, with the parser of http_parse.h. It performs no I/O. It knows all
 * three kinds of framing and skips interim replies, because a proxy may stand between two members.
 */
#ifndef RAFTKV_NET_REPLY_READER_H
#define RAFTKV_NET_REPLY_READER_H

#include "lib/base/limits.h"
#include "lib/net/http/http_parse.h"

struct reply_reader {
    struct buf text; /* the head */
    struct http_search search;
    struct http_head head;
    struct http_header headers[LIMIT_HTTP_HEADERS];
    struct http_chunks chunks;
    uint64_t left; /* of a body that has a length */
    int status;    /* 0 until the head of the final reply is complete */
    int interim;   /* the replies before it */
    bool bodiless; /* the request was HEAD */
    bool complete;
};

/* Prepares a reader, which is all zeros or has been used, for the reply to a request with this method. */
void reply_reader_begin(struct reply_reader *r, enum http_method method);
void reply_reader_release(struct reply_reader *r);
/* Consumes a part of `*input`, and sets `*body` to the piece of the body in it, which may be empty. Returns NULL, or why the
 * input is not a reply. It must not be called after that, or once the reply is complete. */
const char *reply_reader_take(struct reply_reader *r, struct slice *input, struct slice *body);
/* Reports the end of the connection, which completes a body that has no other framing. */
void reply_reader_end(struct reply_reader *r);
const char *reply_reader_header(const struct reply_reader *r,
                                const char *name); /* NULL if it is absent */

#endif
