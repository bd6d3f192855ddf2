/* The JSON of users, roles and tokens, on the node's side. See api.h for the rules. */
#ifndef RAFTKV_JSON_API_AUTH_H
#define RAFTKV_JSON_API_AUTH_H

#include "lib/api/api.h"

/* ---- requests ---- */

/* The slices point into the struct itself, so it must not be moved. */
struct api_auth_request {
    struct auth_change change; /* for AUTH_LOGIN, `user` is the name that was given, if any */
    struct slice password;     /* data is NULL if there is none */
    char user[AUTH_NAME_BYTES + 1], role[AUTH_NAME_BYTES + 1], text[API_PASSWORD_BYTES + 1];
    uint8_t key[AUTH_BOUND_BYTES], end[AUTH_BOUND_BYTES];
};

/* Decodes the body of the route for this action. Names that are in the route's path are left empty. If
 * the body can hold a password, no error quotes any part of it. */
int api_auth_request_decode(enum auth_action action, struct slice body,
                            struct api_auth_request *out, struct err *err);

/* ---- responses ---- */

int api_right_encode(const struct auth_right *right, struct buf *out);
/* Encodes the subject of an API_AUTH_READ. `with_ids` concerns the list of users. */
int api_auth_read_encode(const struct auth *auth, const struct api_request *q, bool with_ids,
                         struct buf *out);
int api_auth_change_encode(const struct auth_change *change, const struct api_response *response,
                           struct buf *out);

#endif
