/*
 * Changes to authentication, users and roles that can be repeated. These functions use the client of `c`, leave the last
 * reply in it for ctl_failed, and print nothing.
 *
 * They fail with ERR_PRECONDITION_FAILED, before any change, if a user or role exists differently.
 */
#ifndef RAFTKV_CMD_CTL_AUTH_PROVISION_H
#define RAFTKV_CMD_CTL_AUTH_PROVISION_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/json/client_auth.h"

struct provision_right {
    unsigned access;    /* AUTH_READ, AUTH_WRITE or both */
    const char *prefix; /* of 1 to AUTH_BOUND_BYTES bytes */
};

struct provision_user {
    const char *name;
    const char *password; /* NULL: a new user gets none */
    bool no_password;     /* an existing user must have none either */
    const char *const *roles;
    size_t role_count;
    const struct provision_right *rights; /* given to a role with the user's name */
    size_t right_count;
};

/* Enables authentication, and returns the new token of the user admin. If it was enabled already, which only an
 * administrator is told, `token` is empty. */
int provision_auth(struct ctl *c, char token[REPLY_TOKEN_BYTES], struct err *err);

/* Creates the role unless it exists. Its rights are not compared, because they are granted afterwards. */
int provision_role(struct ctl *c, const char *name, bool *created, struct err *err);

/* Creates the user, or completes one that lacks some of the roles, as an interrupted call leaves it. The roles of an existing
 * user are compared only if roles or rights are requested. */
int provision_user(struct ctl *c, const struct provision_user *u, bool *changed, struct err *err);

/* Creates a further token at each call. With a `ttl_ms` of 0, it never expires. */
int provision_token(struct ctl *c, const char *user, uint64_t ttl_ms, char token[REPLY_TOKEN_BYTES],
                    struct err *err);

#endif
