/* Turns a typed request into the steps of a transaction, and checks its arguments on the way. */
#ifndef RAFTKV_API_STEPS_H
#define RAFTKV_API_STEPS_H

#include "lib/api/api.h"

/* Returns whether a put, delete or batch needs a transaction, because it has a lease or a fence. */
static inline bool api_needs_steps(const struct api_request *q)
{
    return q->fence_count > 0 || q->lease != 0 || q->ttl_ms != 0;
}

/* Initialises `steps`, which the caller must release, with steps that pass txn_check. Returns 0 or
 * e->code. */
int api_steps_build(const struct api_request *q, uint64_t value_bytes_max, struct buf *steps,
                    struct api_error *e);
/* Applies the limits of the API and txn_check to the encoded steps of API_TXN or API_COMMAND. Those of
 * the latter have passed txn_check when they were decoded. */
int api_steps_check(const struct api_request *q, struct slice steps, uint64_t value_bytes_max,
                    struct api_error *e);

#endif
