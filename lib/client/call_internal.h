/* The description of a request, which calls.c builds and the retry loop in client.c executes. */
#ifndef RAFTKV_CLIENT_CALL_INTERNAL_H
#define RAFTKV_CLIENT_CALL_INTERNAL_H

#include <stdbool.h>
#include <stddef.h>

#include "lib/client/client.h"

enum call_kind {
    CALL_READ,   /* may be retried */
    CALL_WRITE,  /* has a session, so it may be retried */
    CALL_CHANGE, /* a write without a session; not retried if it may have been applied */
};

struct call {
    enum call_kind kind;
    const char *method;
    const char *target; /* path and query, percent-encoded */
    bool pass_timeout;  /* the target accepts the timeout= parameter */
    bool raw;           /* request raw bytes rather than JSON */
    bool pinned;        /* one attempt at one endpoint */
    bool any_status;    /* a node's reply is a success whatever its HTTP status */
    struct slice body;  /* data is NULL if there is no body */
    const char *content_type;
    enum command_condition condition;
    uint64_t expected; /* the version for CONDITION_VERSION */
    /* The key of a put, get or delete, and the arguments of a scan. gRPC needs these because it
     * does not use `target`. */
    struct slice key;
    const struct client_scan *scan;
    /* Validates the body of a successful reply and fills in the fields of `reply`. May be NULL. */
    int (*accept)(const struct call *call, struct client_reply *reply, struct err *err);
    struct api_page *page; /* receives the decoded page of a scan */
};

int client_call(struct client *c, const struct call *call, struct client_reply *reply,
                struct err *err);
int client_call_at(struct client *c, size_t endpoint, const struct call *call,
                   struct client_reply *reply, struct err *err);
const char *client_consistency(const struct client *c);

#endif
