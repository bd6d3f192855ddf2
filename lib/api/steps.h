/* Turns a typed request into the steps of a transaction, and checks its arguments on the way. */
#ifndef RAFTKV_API_STEPS_H
#define RAFTKV_API_STEPS_H

#include "lib/api/api.h"

/* Two values of `lease` that stand for an explicit `keep_lease`. An addition that names no lease
 * keeps that of its key. Between shards, an explicit `keep_lease` travels as one of these values,
 * because release 0.5.0 has the opposite default. In encoded steps the TTL is added to them. They
 * never reach the log. */
#define API_LEASE_KEPT     (UINT64_C(2) << 62)
#define API_LEASE_REPLACED (UINT64_C(3) << 62)
/* For a decoder that has found `keep_lease`. Returns NULL, or what is wrong with that field. */
static inline const char *api_keep_lease(bool keep, uint64_t *lease)
{
    if (*lease != 0)
        return keep ? "cannot be combined with 'lease'" : nullptr;
    *lease = keep ? API_LEASE_KEPT : API_LEASE_REPLACED;
    return nullptr;
}

static inline bool api_is_keep_lease(uint64_t lease)
{
    return lease == API_LEASE_KEPT || lease == API_LEASE_REPLACED;
}

/* Returns whether a put, delete or batch needs a transaction, because it has a lease or a fence. */
static inline bool api_needs_steps(const struct api_request *q)
{
    return q->fence_count > 0 || q->lease != 0 || q->ttl_ms != 0;
}

/* Returns whether a range delete has a prefix or a bound, and none that is empty. An unset variable in a script must not
 * widen the range. */
bool api_range_is_explicit(const struct api_scan *range);

/* Initialises `steps`, which the caller must release, with steps that pass txn_check. Returns 0 or
 * e->code. */
int api_steps_build(const struct api_request *q, uint64_t value_bytes_max, struct buf *steps,
                    struct api_error *e);
/* Applies the limits of the API and txn_check_long to the encoded steps of API_TXN or API_COMMAND. Those of
 * the latter have passed that check when they were decoded. */
int api_steps_check(const struct api_request *q, struct slice steps, uint64_t value_bytes_max,
                    struct api_error *e);

#endif
