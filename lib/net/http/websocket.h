/*
 * The server's side of a WebSocket (RFC 6455), without extensions. It performs no I/O; the connection
 * is an http_stream with `input`. wslay reads and writes the frames.
 */
#ifndef RAFTKV_NET_WEBSOCKET_H
#define RAFTKV_NET_WEBSOCKET_H

#include "lib/base/buf.h"

#define WEBSOCKET_VERSION "13"
#define WEBSOCKET_BEARER  "Bearer"

enum {
    WEBSOCKET_ACCEPT_BYTES = 28 + 1,
    WEBSOCKET_STEP_BYTES = 4096,
};

/* Computes Sec-WebSocket-Accept. Returns false if `key` is not a valid Sec-WebSocket-Key. */
bool websocket_accept(const char *key, char out[WEBSOCKET_ACCEPT_BYTES]);
/* A browser cannot set Authorization here, so etcd takes a token from the subprotocols "Bearer, TOKEN", or from the
 * cookie "token". Either header may be NULL. The result's `data` is NULL if neither has one. */
struct slice websocket_token(const char *protocols, const char *cookies);

struct websocket;

/* Receives a whole text or binary message, which is valid during the call. It must not use the socket. */
typedef void websocket_receiver(void *self, struct slice message);

/* A message of more than `message_max` bytes closes the socket. */
struct websocket *websocket_new(size_t message_max, websocket_receiver *receive, void *self);
void websocket_free(struct websocket *w); /* accepts NULL */

/* These three append the frames for the client to `out`, which must have no tight limit. */

/* Consumes up to WEBSOCKET_STEP_BYTES. It answers a ping, a close, and a violation of the protocol. */
void websocket_read(struct websocket *w, struct slice *input, struct buf *out);
void websocket_send(struct websocket *w, struct slice text, struct buf *out);
void websocket_close(struct websocket *w, struct buf *out);

/* Returns whether a close frame has been produced. Nothing is received or sent after that. */
bool websocket_closed(const struct websocket *w);
size_t websocket_pending(const struct websocket *w); /* the bytes of an incomplete message */

#endif
