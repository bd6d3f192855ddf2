/* The login of a stream that renews leases in etcd's API. */
#ifndef RAFTKV_SERVER_RENEWER_H
#define RAFTKV_SERVER_RENEWER_H

#include "lib/server/server.h"

/* Like server_hold_login, but it also takes a listed login that is too old for other calls, unless the TTL is fixed. Such a
 * login stays too old for those. */
void renewer_hold_login(struct server *s, struct api_caller *caller);

#endif
