/*
 * An accepted connection as a stream of bytes, with or without TLS. The HTTP and gRPC servers are
 * built on it.
 *
 * All functions and callbacks run on the home loop (io_threads.h), whichever thread has the socket.
 * No function calls back before it returns. Output is sent at the end of the loop iteration, after
 * the messages to other members.
 */
#ifndef RAFTKV_NET_CONNECTION_H
#define RAFTKV_NET_CONNECTION_H

#include "lib/base/buf.h"
#include "lib/net/io_threads.h"
#include "lib/net/tls/tls_lane.h"

struct connection;
struct port;
struct tls;
struct tls_peer;

struct connection_protocol {
    const char *name; /* for ALPN; see tls_accept */
    /* Bytes have arrived. They are valid only during the call. */
    void (*input)(void *self, struct slice bytes);
    /* The client has ended its side, or the connection is broken and can send nothing either. */
    void (*ended)(void *self, bool broken);
    /* The socket has accepted more output. This may be long in coming unless the connection is
     * blocked. */
    void (*sent)(void *self, size_t bytes);
    /* Returns when the oldest call in progress began, or UINT64_MAX. If that call outlives the client's
     * certificate, the connection is reported as broken. May be NULL. */
    uint64_t (*busy_since_us)(const void *self);
    /* Returns whether a call in progress has an identity by now. Only intake.h needs it. */
    bool (*identified)(void *self);
};

/* Takes over the socket. With `tls`, the client's first byte decides whether TLS is used. Nothing is
 * read until connection_window allows it. */
struct connection *connection_new(struct io_threads *threads, int fd, struct tls *tls,
                                  const struct connection_protocol *protocol, void *self);
/* Records the port on which it has arrived. Without this call, connection_port returns NULL. */
void connection_set_port(struct connection *c, struct port *port);
struct port *connection_port(const struct connection *c);
/* Passes the connection to another protocol, which gets all further callbacks. */
void connection_pass(struct connection *c, const struct connection_protocol *protocol, void *self);
/* Closes and frees the connection; no callback follows. Output that the socket does not accept at
 * once is lost. With `reset`, so is the output in the kernel's buffers. */
void connection_close(struct connection *c, bool reset);

/* Lets `bytes` more bytes arrive. An earlier allowance is not added to this, but neither is it
 * withdrawn. */
void connection_window(struct connection *c, size_t bytes);

/* Queues `len` bytes of output, which the caller writes to the result before it calls
 * connection_commit with the number that it has used. */
uint8_t *connection_reserve(struct connection *c, size_t len);
void connection_commit(struct connection *c, size_t len);
void connection_write(struct connection *c, const void *data, size_t len);
void connection_write_take(struct connection *c, void *data, size_t len); /* frees `data` */
/* Ends our side after the queued output. The connection is blocked until that has been done. */
void connection_shut(struct connection *c);

/* Returns an upper bound on the output that the socket has not accepted yet. */
size_t connection_unsent(const struct connection *c);
/* Returns whether more than a few KiB of output may be waiting. The `sent` callback then reports the
 * progress, until this is false again. */
bool connection_blocked(const struct connection *c);
/* Returns the bytes that TCP has received, plus those that the client has acknowledged. */
uint64_t connection_transferred(const struct connection *c);
/* Returns the time since the connection was accepted. */
uint64_t connection_age_us(const struct connection *c);
/* Returns the lane that the client has named, even if the socket's thread has not looked yet. */
enum tls_lane connection_lane(const struct connection *c);

/* Copies the client's address: IPv6, or IPv4 mapped to it. It is zero if the socket has none. */
void connection_address(const struct connection *c, uint8_t out[16]);

/* Moves the socket to the home loop, where its traffic never waits for that of clients. */
void connection_bring_home(struct connection *c);

/* These two are valid once input has arrived. */
bool connection_encrypted(const struct connection *c);
struct tls_peer *connection_peer(const struct connection *c); /* NULL: no client certificate */

#endif
