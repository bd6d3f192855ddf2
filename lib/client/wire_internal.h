/*
 * Performs one blocking HTTP exchange over a persistent connection, in HTTP/1.1 or, for gRPC, in HTTP/2.
 * wire.c moves the request and its reply, wire_connect.c finds and keeps connections, and wire_headers.c
 * decodes headers.
 *
 * An exchange fails after `silence_ms` without progress, by the rule of net/transfer.h. Progress is a byte of the reply
 * arriving, or the peer's kernel acknowledging a byte of the request. On a slow link, the whole
 * exchange may therefore take longer than `silence_ms`.
 *
 * A host name can resolve to the addresses of several nodes. The next address is tried only
 * if one cannot be reached, but a hung node still accepts connections. struct wire_name therefore
 * records the addresses that failed, so that they are skipped.
 *
 * Paths are sent unmodified. No redirects are followed, no proxy or Expect header is used, and
 * no signal is raised. If a reused connection dies before the first byte of the reply, a request
 * that sets `send_again` is repeated on a new one.
 */
#ifndef RAFTKV_CLIENT_WIRE_INTERNAL_H
#define RAFTKV_CLIENT_WIRE_INTERNAL_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/base/limits.h"
#include "lib/client/client.h"
#include "lib/client/verdict_internal.h"

enum {
    WIRE_HEADERS_MAX = 10,
    WIRE_HEADER_BYTES = 128,
    WIRE_PASSED_MAX = 16,    /* failed addresses remembered for each host name */
    WIRE_ADDRESS_BYTES = 46, /* an IPv6 address as text */
};

/* What is known about a host name. All zero means that it has not been resolved yet. */
struct wire_name {
    unsigned ipv4, ipv6;   /* number of addresses of each family */
    unsigned passed_count; /* number of addresses to skip, listed in `passed` */
    char passed[WIRE_PASSED_MAX][WIRE_ADDRESS_BYTES];
    /* The last addresses found, separated by commas. */
    char known[WIRE_PASSED_MAX * WIRE_ADDRESS_BYTES];
    bool is_pinned; /* they replace those of the resolver */
};

struct wire_request {
    const char *method;                                /* for example "GET" */
    const char *url;                                   /* complete and percent-encoded */
    char headers[WIRE_HEADERS_MAX][WIRE_HEADER_BYTES]; /* "Name: value" */
    unsigned header_count;
    const char *authorization; /* a further header, unless it is NULL or "" */
    struct slice long_headers; /* further headers of any length, each terminated by a NUL */
    struct slice body;         /* sent if data is not NULL */
    bool grpc;                 /* use HTTP/2 */
    bool stream;           /* a reply with status 200 stays open after its first line has arrived */
    bool send_again;       /* repeating the request does no harm */
    bool follows_progress; /* only the silence ends it, and not `timeout_ms` */
    uint32_t timeout_ms, connect_timeout_ms, silence_ms;
    bool (*stop)(void *argument); /* optional; returning true ends the exchange as a timeout */
    void *argument;
    struct wire_name *name; /* state of the URL's host name; NULL allows any of its addresses */
};

/* The contents of the gRPC trailers. */
struct wire_grpc {
    int status; /* -1 if there was no grpc-status */
    char message[WIRE_HEADER_BYTES], error[32], outcome[32];
    bool has_version;
    uint64_t version;
};

struct wire_reply {
    struct exchange exchange; /* its body is valid until the next exchange */
    unsigned sends;
    bool has_version; /* ETag: "N" */
    uint64_t version;
    bool has_index; /* RaftKV-Index */
    uint64_t index;
    bool replayed;
    char node[LIMIT_NAME_BYTES + 1], leader[LIMIT_NAME_BYTES + 1]; /* "" if absent */
    char cluster[HEX128_BYTES], partner[HEX128_BYTES];             /* "" if absent */
    uint8_t causes[CLIENT_CAUSES_MAX];
    struct wire_grpc grpc;
};

struct wire;
struct tls;
/* Creates a wire. `tls` must outlive it; NULL selects the TLS settings of the process. */
struct wire *wire_new(struct tls *tls);
void wire_free(struct wire *w);
void wire_disconnect(struct wire *w); /* closes all connections */
/* Estimates the number of nodes behind the name, which is at least 1. One IPv4 and one IPv6
 * address together count as one node. */
unsigned wire_name_nodes(const struct wire_name *name);
/* Skips the address of the last exchange from now on, until all addresses of the name have been
 * tried. */
void wire_pass_over(struct wire *w, struct wire_name *name);
/* Resolves the host name into request->name without connecting. It waits only if the process has
 * never had an address for it. Returns false if it has none or the lookup timed out; `reply` then describes
 * an exchange that was not sent. */
bool wire_look_up(struct wire *w, const struct wire_request *request, struct wire_reply *reply);
void wire_exchange(struct wire *w, const struct wire_request *request, struct wire_reply *reply);
/* Stores a header or a trailer of the reply, if the client uses it. */
void wire_take_header(struct wire_reply *reply, const char *name, const char *value);

/* Identifies the open stream, or returns 0. The next exchange closes it. */
uint64_t wire_stream(const struct wire *w);
/* Waits for the next line of the stream, or in gRPC its next frame, which is valid until the next call.
 * Returns ERR_TOO_LARGE if it exceeds the limit of a reply, and ERR_UNREACHABLE if the stream has
 * ended. After ERR_TIMEOUT, because it is silent for `silence_ms` or is stopped, it can be read again. */
int wire_stream_line(struct wire *w, uint32_t silence_ms, struct slice *line);
uint64_t wire_stream_heard_us(const struct wire *w); /* when its last byte was read */
void wire_stream_close(struct wire *w);

#endif
