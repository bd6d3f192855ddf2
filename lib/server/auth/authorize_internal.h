/* The one function that decides whether a request is allowed, whatever its protocol. */
#ifndef RAFTKV_SERVER_AUTHORIZE_INTERNAL_H
#define RAFTKV_SERVER_AUTHORIZE_INTERNAL_H

#include "lib/api/api.h"

/* What an operation needs. */
enum rule {
    RULE_NONE, /* it has been given no rule, so nobody may use it */
    RULE_OPEN, /* no identity */
    RULE_USER, /* any identity */
    RULE_MONITOR,
    RULE_METRICS, /* as RULE_MONITOR, but open with --open-health */
    RULE_ADMIN,
    RULE_STATED, /* what the request itself states */
    RULE_GET,
    RULE_SCAN,
    RULE_RANGE,
    RULE_WATCH,
    RULE_WRITE,    /* what its command needs; see auth_check_command */
    RULE_SOME_KEY, /* the right to read some key; the state checks the lease or the index */
    RULE_AUTH_READ,
    RULE_AUTH_CHANGE,
};
extern const enum rule rules[API_OPS];

struct authority {
    const struct auth *auth;
    bool open_health;
    raft_index restored; /* for the cursors of scans */
};

/* Returns 0 if q->caller.who may make the request, and otherwise ERR_UNAUTHENTICATED or ERR_FORBIDDEN.
 * A request that its handler will refuse as malformed needs only an identity. */
int authorize(const struct authority *a, const struct api_request *q, struct err *err);

#endif
