/* The one function that decides whether a request is allowed, whatever its protocol. */
#ifndef RAFTKV_SERVER_AUTHORIZE_INTERNAL_H
#define RAFTKV_SERVER_AUTHORIZE_INTERNAL_H

#include "lib/api/api.h"

struct authority {
    const struct auth *auth;
    bool open_health, replaces_etcd;
    raft_index restored; /* for the cursors of scans */
};

/* Returns 0 if q->caller.who may make the request, and otherwise ERR_UNAUTHENTICATED or ERR_FORBIDDEN.
 * A request that its handler will refuse as malformed needs only an identity. */
int authorize(const struct authority *a, const struct api_request *q, struct err *err);

#endif
