/* The one function that decides whether a request is allowed, whatever its protocol. */
#ifndef RAFTKV_SERVER_AUTHORIZE_INTERNAL_H
#define RAFTKV_SERVER_AUTHORIZE_INTERNAL_H

#include "lib/api/api.h"

struct authority {
    const struct auth *auth;
    bool open_health, replaces_etcd;
    raft_index restored; /* for the cursors of scans */
    bool closed;         /* raftkv-etcd has not opened, so `auth` may still lack etcd's users */
    bool joining;        /* `auth` is from before this node became a member */
    bool has_log;
    bool open_status; /* raftkv-etcd shows its members, status and alarms to everybody */
    const struct state_header *header; /* NULL without a log */
};

/* Returns ERR_NO_LEADER if the node cannot judge the request before it knows the users, and otherwise 0. */
int authorize_needs_users(const struct authority *a, const struct api_request *q, struct err *err);
/* Returns 0 if q->caller.who may make the request, and otherwise ERR_UNAUTHENTICATED or ERR_FORBIDDEN,
 * or ERR_NO_LEADER while the users are unknown.
 * A request that its handler will refuse as malformed needs only an identity. */
int authorize(const struct authority *a, const struct api_request *q, struct err *err);

#endif
