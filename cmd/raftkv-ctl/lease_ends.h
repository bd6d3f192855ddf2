/* Finds out when leases end, with few requests even if there are many. */
#ifndef RAFTKV_CMD_CTL_LEASE_ENDS_H
#define RAFTKV_CMD_CTL_LEASE_ENDS_H

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/undo/number_map.h"

constexpr uint64_t END_UNKNOWN = UINT64_MAX;
constexpr uint64_t END_PASSED = UINT64_MAX - 1;

struct lease_ends {
    struct number_map times; /* in milliseconds since 1970, or one of the two constants */
    bool unavailable;        /* the cluster serves only stale reads, which cannot show a lease */
};

/* Sets `end_ms` to the time at which the lease ends, or to END_UNKNOWN or END_PASSED. Each lease is
 * read only once, so that all its keys get the same time. `ends` begins zeroed, and the caller
 * releases its `times`. */
[[nodiscard]] int find_lease_end(struct ctl *c, uint64_t lease, struct lease_ends *ends,
                                 uint64_t *end_ms, struct err *err);

#endif
