/* Warns of users whose last token is about to expire. */
#ifndef RAFTKV_SERVER_AUTH_TOKEN_EXPIRY_INTERNAL_H
#define RAFTKV_SERVER_AUTH_TOKEN_EXPIRY_INTERNAL_H

#include "lib/server/server_internal.h"

unsigned token_expiry_count(const struct server *s); /* of such users */
/* Adds a warning for each such user, up to a limit. Only an administrator is told their names. */
void token_expiry_describe(const struct server *s, const struct api_caller *caller,
                           struct problems *problems);

#endif
