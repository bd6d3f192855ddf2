/* Additions that keep the lease of their key; see "Additions that keep a lease" in lib/kv/txn/README.md. */
#ifndef RAFTKV_SERVER_KEPT_LEASE_INTERNAL_H
#define RAFTKV_SERVER_KEPT_LEASE_INTERNAL_H

#include "lib/server/server_internal.h"

/* Serves the call if one of its checked steps is such an addition, and otherwise returns false. */
bool kept_lease_takes(struct server *s, struct api_call *call, struct slice steps);

#endif
