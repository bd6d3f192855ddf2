/*
 * An asynchronous HTTP/1.1 client that runs libcurl's multi socket interface on the event loop.
 *
 * Use it only on the loop's thread. Every call ends with exactly one callback, even if
 * http_client_free cancels it. The client follows no redirects, uses no proxy, sends no Expect
 * header, does not normalise paths and raises no signals.
 *
 * The outcome of a forwarded write depends on whether a failed call was sent. `sent` is false
 * only if it is certain that no byte of the request left this process, because no connection was
 * made, its TLS handshake failed, or the call was aborted first. libcurl resends a request by itself when a reused
 * connection dies before the reply. CURLOPT_PREREQFUNCTION prevents that unless the call is
 * `idempotent`.
 */
#ifndef RAFTKV_NET_HTTP_CLIENT_H
#define RAFTKV_NET_HTTP_CLIENT_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/limits.h"
#include "lib/net/http/http_server.h"
#include "lib/net/loop.h"
#include "lib/net/tls/tls_lane.h"
#include "lib/net/url.h"

struct http_client;
struct http_pending; /* a call in flight */

struct http_client_options {
    unsigned connections_per_host; /* the most that are open or kept for reuse */
    unsigned connect_timeout_ms;
    enum tls_lane lane;
    /* Requests bypass libcurl's transfers, and may be written within http_client_call. Each URL must have a path that needs
     * no encoding, and the caller must limit its calls, because connections_per_host does not apply. */
    bool direct;
};

struct http_call {
    enum http_method method;
    const char *url;                   /* complete, encoded; copied */
    const struct http_header *headers; /* copied */
    size_t header_count;
    const void *body; /* copied; with body_take, the client frees it with mem_free instead */
    size_t body_len;
    bool body_take;
    /* At least one of these is set. The first limits the whole call, and the second its pauses, as in transfer.h. */
    uint32_t timeout_ms, silence_ms;
    size_t reply_max; /* the call fails if the reply's body is larger */
    bool budgeted; /* it also fails, with ERR_OVERLOADED, if the memory budget has no room for it */
    bool idempotent; /* may be sent twice */
};

/* Why there is no reply, in categories that suggest different remedies to an operator. */
enum http_trouble {
    HTTP_NO_TROUBLE,
    HTTP_SILENT, /* no answer in time, or the connection broke */
    HTTP_CLOSED, /* the connection was refused */
    HTTP_NO_NAME,
    HTTP_NO_ROUTE,
    HTTP_TLS, /* the handshake fails until a setting changes; `detail` names cause and cure */
    HTTP_TROUBLES
};

struct http_result {
    /* 0 if there is a reply, whatever its status. Otherwise ERR_UNREACHABLE, ERR_TIMEOUT,
     * ERR_TOO_LARGE, ERR_OVERLOADED or ERR_UNKNOWN. */
    int code;
    bool sent;
    bool resent; /* an earlier transmission of the call got no reply */
    int status;
    struct slice body;  /* borrowed */
    const char *detail; /* a human-readable description of the error */
    enum http_trouble trouble;
    void *opaque; /* for http_result_header */
};

typedef void http_done(void *argument, const struct http_result *result);

/* The injected network fault that applies to a call. */
struct http_fate {
    bool lost; /* the call is not sent, but ends with ERR_TIMEOUT as if it had been */
    /* the call is sent this much later, or is lost if that is past its deadline */
    uint64_t delay_ms;
};
typedef struct http_fate http_fate_of(void *argument, const char *url);

int http_client_new(struct loop *l, const struct http_client_options *options,
                    struct http_client **out, struct err *err);
void http_client_free(struct http_client *c);
/* Changes the time that later calls have to connect, which includes the TLS handshake. */
void http_client_connect_timeout(struct http_client *c, unsigned timeout_ms);
/* Sets the User-Agent header of all later calls; `text` is copied. By default none is sent. */
void http_client_user_agent(struct http_client *c, const char *text);
/* Starts a call. The returned pointer is valid until the callback. */
struct http_pending *http_client_call(struct http_client *c, const struct http_call *call,
                                      http_done *done, void *argument);
/* Moves the call's deadline forward to `until_us`, if that is earlier. Never runs the callback
 * itself. */
void http_client_until(struct http_pending *call, uint64_t until_us);
/* These two concern a call with `silence_ms`. The first examines its connection, stores its present deadline, and returns
 * whether more of the request has been delivered while some is left. The second lets it be silent until that time. */
bool http_client_delivers(struct http_pending *call, uint64_t *deadline_us);
void http_client_prolong(struct http_pending *call, uint64_t until_us);
/* Returns the bytes of the reply's body so far. */
size_t http_client_received(const struct http_pending *call);
/* Returns the round trip of the call's connection as the kernel measures it, or 0. */
uint64_t http_client_round_trip_us(const struct http_pending *call);
bool http_client_sent(const struct http_pending *call); /* part of it may have been sent */
/* Keeps the addresses of the URL's host name known, for all clients of this process. A later call
 * then does not depend on the resolver, which may be unresponsive by that time. For `relies`, see
 * names_rely_on. */
void http_client_look_up(const char *url, bool relies);
/* Sets the function that chooses the injected fault for each later call. With NULL, the default,
 * all calls are sent at once. */
void http_client_fates(struct http_client *c, http_fate_of *fate_of, void *argument);
struct http_traffic {
    uint64_t sent, received; /* bytes of the bodies of the calls that have ended */
};
struct http_traffic http_client_traffic(const struct http_client *c);
unsigned http_client_pending(const struct http_client *c);
/* Returns a header of the reply, or NULL if it is absent. Use it only inside the callback. */
const char *http_result_header(const struct http_result *r, const char *name);

/* Reports, from inside the callback, that the wrong server answered, as happens when hosts have
 * swapped their IP addresses. The connection is closed, and the host name is resolved again. */
void http_result_misdirected(const struct http_result *r);

#endif
