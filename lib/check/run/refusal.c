/* Checks refused conditional writes; see refusal.h. */
#include "lib/check/run/refusal.h"

#include <inttypes.h>
#include <stdio.h>

/* Returns true if a key's version decreased. Version 0 (absent) is possible at any time. */
static bool goes_back(uint64_t earlier, uint64_t later)
{
    return later != 0 && later < earlier;
}

bool refusal_fits(const struct refusal *r, char why[REFUSAL_WHY_BYTES])
{
    int len = snprintf(why, REFUSAL_WHY_BYTES,
                       "a write that expected version %" PRIu64 " was refused, ", r->expected);
    char *rest = why + len;
    size_t space = REFUSAL_WHY_BYTES - (size_t)len;
    if (!r->has_named)
        snprintf(rest, space, "but the response did not name the key's version");
    else if (r->named == r->expected)
        snprintf(rest, space, "although the response named that same version, %" PRIu64, r->named);
    else if (goes_back(r->expected, r->named))
        snprintf(rest, space, "but the response named an older version, %" PRIu64, r->named);
    else if (r->has_after && r->after == r->expected && r->expected != 0)
        snprintf(rest, space, "but the key still has that version");
    else if (r->has_after && goes_back(r->named, r->after))
        snprintf(rest, space,
                 "citing version %" PRIu64 ", but a later read returned the older version %" PRIu64,
                 r->named, r->after);
    else
        return true;
    return false;
}
