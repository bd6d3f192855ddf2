/*
 * Opens a connection for a request: its addresses, TCP and TLS.
 *
 * Addresses come from the process's cache (net/names.h), so only the first connection to a name waits for the resolver.
 * A later one waits briefly for a new answer, and otherwise uses the last. It turns to a new answer if that arrives while it
 * is still connecting, or soon after it has failed.
 */
#ifndef RAFTKV_CLIENT_WIRE_CONNECT_INTERNAL_H
#define RAFTKV_CLIENT_WIRE_CONNECT_INTERNAL_H

#include "lib/client/wire_internal.h"
#include "lib/net/client_socket.h"

/* The longest wait without a look at `stop`, the resolver and the socket's send queue, which no event reports. */
enum { WIRE_LOOK_MS = 50 };

struct dial {
    const struct wire_request *request; /* its `name` is not NULL */
    uint64_t began_us, deadline_us;
    char host[LIMIT_URL_BYTES + 1];
    char address[WIRE_ADDRESS_BYTES]; /* the one that has accepted the connection, or "" */
    bool unresolved;
    bool is_late;    /* the addresses were chosen while a lookup was still running */
    bool tls_failed; /* as in struct exchange */
    char detail[TLS_DETAIL_BYTES];
};

void dial_begin(struct dial *d, const struct wire_request *request);
/* These return false after a failure, which `d` describes. */
bool dial_look_up(struct dial *d);
bool dial_connect(struct dial *d, struct tls *tls, struct client_socket *out);
/* Returns whether the host has this address, by what the process knows now. */
bool dial_has_address(const char *host, const char *address);
bool dial_passes_over(const struct wire_name *name, const char *address);

#endif
