/* The client's side of an HTTP/2 connection that carries one request at a time. It performs no I/O. */
#ifndef RAFTKV_NET_H2_CLIENT_H
#define RAFTKV_NET_H2_CLIENT_H

#include "lib/base/buf.h"

enum { H2_CLIENT_HEADERS_MAX = 16 };

/* Receives the parts of a reply. The callbacks run inside nghttp2, and must return to it. */
struct h2_receiver {
    void *self;
    void (*header)(void *self, const char *name, const char *value); /* also :status and trailers */
    bool (*body)(void *self, struct slice piece);                    /* false ends the connection */
};

struct h2_request {
    const char *method, *url;
    const char *const *headers; /* "Name: value" */
    size_t header_count;
    struct slice body; /* borrowed until the reply has ended, or h2_client_stop_sending is called */
};

enum h2_state { H2_OPEN, H2_COMPLETE, H2_FAILED }; /* of the last request */

struct h2_client *h2_client_new(const struct h2_receiver *receiver);
void h2_client_free(struct h2_client *h); /* `h` may be NULL */
bool h2_client_takes_requests(struct h2_client *h);
void h2_client_request(struct h2_client *h, const struct h2_request *request);
void h2_client_stop_sending(struct h2_client *h);
/* Returns the next bytes to send, if there are any. They are valid until the next call. */
struct slice h2_client_output(struct h2_client *h);
void h2_client_input(struct h2_client *h, struct slice input);
enum h2_state h2_client_state(struct h2_client *h);

#endif
