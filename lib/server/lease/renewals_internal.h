/* The quotas of renewals in progress; see renewals.c. */
#ifndef RAFTKV_SERVER_RENEWALS_INTERNAL_H
#define RAFTKV_SERVER_RENEWALS_INTERNAL_H

#include "lib/server/server_internal.h"

struct renewals *renewals_new(struct server *s);
void renewals_stop(struct renewals *r); /* refuses those that wait */
void renewals_free(struct renewals *r);

/* Passes the inner call to kv_write, now or later, or refuses it. This sets txn->ticket, which must be given
 * to renewals_end when that call ends. */
void renewals_submit(struct renewals *r, struct txn_call *txn);
void renewals_end(struct renewals *r, struct renewal_ticket *t);

#endif
