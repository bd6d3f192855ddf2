/* What the server must know about the answers to changes of users and roles. */
#ifndef RAFTKV_SERVER_AUTH_CALL_INTERNAL_H
#define RAFTKV_SERVER_AUTH_CALL_INTERNAL_H

#include "lib/api/api.h"

struct server;

/* Returns whether the error reports a revocation that found no listed token, but was recorded at the error's version, because
 * the id may be that of an evicted login. It is the only error that follows a change. */
bool auth_revoked_unlisted(const struct api_error *e);

/* On the leader, returns false and fills in `e` if the command would lock out the administrators (ERR_CONFLICT), or if that
 * cannot be known yet (ERR_OVERLOADED). It judges only in format 6, whose state machine does not. */
bool auth_call_admits(const struct server *s, const struct command *command, struct api_error *e);

#endif
