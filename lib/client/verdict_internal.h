/*
 * Classifies one exchange (a request and its reply) into a verdict: whether it succeeded, may be
 * retried, or may have been applied. This is the pure part of the client.
 */
#ifndef RAFTKV_CLIENT_VERDICT_INTERNAL_H
#define RAFTKV_CLIENT_VERDICT_INTERNAL_H

#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/json/api.h"

/* How the exchange has ended. */
enum exchange_end {
    EXCHANGE_REPLIED,    /* a complete reply arrived */
    EXCHANGE_NOT_SENT,   /* no connection was made, so nothing was sent */
    EXCHANGE_TIMED_OUT,  /* sent, no reply in time */
    EXCHANGE_BROKEN,     /* sent; the connection was lost, or the reply is truncated or malformed */
    EXCHANGE_OVER_LIMIT, /* sent; the reply exceeds the size limit */
};

struct exchange {
    enum exchange_end end;
    const char *detail; /* description of the failure, unless a reply arrived */
    bool tls_failed;    /* the handshake failed, as it will until a setting is changed */
    bool unresolved;    /* the host name has no address, or its lookup did not end in time */
    int status;
    bool from_node; /* the reply has RaftKV-Node, as every success from a node does */
    int cause;      /* the first in RaftKV-Cause, or CAUSE_NONE */
    struct slice body;
    uint32_t retry_after_s; /* the Retry-After header; 0 if absent */
};

enum verdict_kind {
    VERDICT_DONE,        /* 2xx */
    VERDICT_REFUSED,     /* a definite refusal; a retry would get the same */
    VERDICT_RETRY,       /* certainly not applied; a retry may succeed */
    VERDICT_LOST,        /* a write may have been applied */
    VERDICT_UNREACHABLE, /* never sent, so certainly not applied */
};

struct verdict {
    enum verdict_kind kind;
    int code;  /* enum err_code; 0 on success */
    int cause; /* enum err_cause */
    /* the state machine answered; with a session, that settles earlier attempts too */
    bool evaluated;
    /* the reply came from a member of the cluster, not from another node or program */
    bool answered;
    uint32_t retry_after_ms;
    bool has_version;
    uint64_t version; /* the key's version after a failed condition */
    uint64_t oldest;  /* for ERR_COMPACTED */
    char text[ERR_TEXT_BYTES];
};

void verdict_of(const struct exchange *x, bool write, struct verdict *v);
/* Sets the verdict for a 2xx reply that is not a valid response to the call, and so presumably
 * came from another program. */
void verdict_garbled(const char *why, struct verdict *v);

#endif
