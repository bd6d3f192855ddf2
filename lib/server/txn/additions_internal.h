/* Writes that have additions; see "Additions keep the lease" in lib/kv/txn/README.md. */
#ifndef RAFTKV_SERVER_ADDITIONS_INTERNAL_H
#define RAFTKV_SERVER_ADDITIONS_INTERNAL_H

#include "lib/server/server_internal.h"

bool additions_in(struct slice steps);
/* Submits a transaction that has additions. Ends the outer call of `t`, and frees `t`. */
void additions_submit(struct server *s, struct txn_call *t);

#endif
