/* The times at which leases end; see lease_ends.h. */
#include "cmd/raftkv-ctl/lease_ends.h"

#include "lib/base/clock.h"
#include "lib/client/coordinate.h"

/* A command that meets this many leases reads the list of all, which has many in each reply. */
constexpr size_t SINGLE_LEASES_MAX = 256;

/* Adds the ends of one lease, or of all that the user may see if `lease` is 0. */
static int read_ends(struct ctl *c, uint64_t lease, struct number_map *ends, struct err *err)
{
    struct reply_leases page = {};
    int code;
    do {
        struct reply_leases former = page;
        page = (struct reply_leases){};
        code = client_leases(c->client, lease, former.next, &c->reply, &page, err);
        reply_leases_release(&former);
        if (code != 0)
            return code;
        const uint64_t now_ms = clock_wall_ms();
        for (size_t i = 0; i < page.count; i++)
            if (number_map_get(ends, page.leases[i].id) == 0)
                number_map_put(ends, page.leases[i].id, now_ms + page.leases[i].remaining_ms);
    } while (lease == 0 && page.next);
    reply_leases_release(&page);
    return 0;
}

int find_lease_end(struct ctl *c, uint64_t lease, struct lease_ends *ends, uint64_t *end_ms,
                   struct err *err)
{
    *end_ms = ends->unavailable ? END_UNKNOWN : number_map_get(&ends->times, lease);
    if (*end_ms != 0)
        return 0;
    int code = read_ends(c, lease, &ends->times, err);
    if (code == ERR_LEASE_UNKNOWN || code == ERR_FORBIDDEN) {
        number_map_put(&ends->times, lease, code == ERR_FORBIDDEN ? END_UNKNOWN : END_PASSED);
        code = 0;
    }
    if (code == 0 && ends->times.count == SINGLE_LEASES_MAX)
        code = read_ends(c, 0, &ends->times, err);
    ends->unavailable = code != 0 && c->reads_stale;
    *end_ms = code == 0 ? number_map_get(&ends->times, lease) : END_UNKNOWN;
    return ends->unavailable ? 0 : code;
}
