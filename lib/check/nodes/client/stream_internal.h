/* A client's connection, which carries one request of HTTP/1.1 or one call of gRPC at a time. */
#ifndef RAFTKV_NODES_STREAM_INTERNAL_H
#define RAFTKV_NODES_STREAM_INTERNAL_H

#include "lib/check/nodes/world_internal.h"

struct stream_request {
    const struct node *node;
    uint16_t port;
    const char *method; /* NULL for gRPC */
    const char *path;
    json_t *headers; /* strings; the stream takes it */
    struct slice body;
    bool duplex; /* stream_write sends further messages */
};

struct stream {
    /* The response so far. */
    int status;      /* 0 until its head has arrived */
    json_t *headers; /* with names in lower case, and with the trailers */
    struct buf body; /* the caller consumes it */
    bool sent;       /* some of the request may have left */
    bool complete, broken;
    bool silent;       /* the last wait ended without any input */
    uint64_t pause_us; /* the caller may set it, to read slowly */

    const struct node *node;
    uint16_t port;
    int fd; /* 0: there is no connection */
    bool connected, grpc;
    uint64_t used_at;
    const char *holder; /* of the certificate; NULL: a member, if the nodes ask for one; "": none */
    struct os_host *from; /* the client's host; NULL: that of the supervisor */
    bool plain;           /* the client does not use TLS, although the nodes do */
    struct ssl_st *ssl;
    struct buf input, output;
    /* HTTP/1.1 */
    enum { BODY_BY_LENGTH, BODY_CHUNK_SIZE, BODY_CHUNK, BODY_LAST_CHUNK } framing;
    size_t left;
    bool head_only;
    /* HTTP/2 */
    struct nghttp2_session *session;
    int32_t id;
    struct buf messages; /* not yet sent */
    bool duplex;
};

/* ---- stream.c ---- */
void stream_begin(struct stream *s, const struct stream_request *r);
/* Sends and receives until there is more input. Returns false at the response's end, or at the time `until`. */
bool stream_advance(struct stream *s, uint64_t until);
void stream_close(struct stream *s);
void stream_present(struct stream *s, const char *holder); /* that certificate from now on */
/* These take the next line or gRPC message from the body, if it has arrived whole. The caller frees its data. */
bool stream_line(struct stream *s, struct buf *out);
bool stream_message(struct stream *s, struct buf *out);

/* ---- stream_http.c ---- */
void http1_begin(struct stream *s, const struct stream_request *r);
void http1_input(struct stream *s);

/* ---- stream_grpc.c ---- */
void http2_begin(struct stream *s, const struct stream_request *r);
void http2_input(struct stream *s);
void stream_write(struct stream *s, struct slice message);
void stream_cancel(struct stream *s); /* of gRPC, it keeps the connection */

#endif
