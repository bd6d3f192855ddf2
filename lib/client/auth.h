/*
 * The calls for users, roles and tokens. They follow the rules of client.h. A change has no session, so
 * it is not sent again once it may have been applied.
 */
#ifndef RAFTKV_CLIENT_AUTH_H
#define RAFTKV_CLIENT_AUTH_H

#include "lib/client/client.h"
#include "lib/json/client_auth.h"

/* `name` is that of the user or role. For REPLY_TOKENS it is a user, or NULL for all users. After a
 * success, free `out` with reply_auth_release. */
int client_auth_read(struct client *c, enum reply_auth_kind kind, const char *name,
                     struct client_reply *reply, struct reply_auth *out, struct err *err);

struct client_auth_change {
    const char *method;
    const char *path; /* each '*' stands for the next of `names` */
    const char *const *names;
    struct slice body; /* JSON; its data is NULL if there is none */
    char *token;       /* receives a new token, in REPLY_TOKEN_BYTES; NULL if none is expected */
};
int client_auth_change(struct client *c, const struct client_auth_change *change,
                       struct client_reply *reply, struct err *err);

#endif
