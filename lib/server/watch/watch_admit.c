/* Decides whether a request becomes a watch: its arguments, and the limits on the number of watches. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/limit_hit.h"
#include "lib/net/intake.h"
#include "lib/net/occupancy.h"
#include "lib/server/watch/watch_feed_internal.h"

static int check_arguments(const struct api_watch *q, struct err *err)
{
    const struct {
        const char *name;
        struct slice value;
    } bounds[] = {{"key", q->key}, {"prefix", q->prefix}, {"start", q->start}, {"end", q->end}};
    for (size_t i = 0; i < sizeof(bounds) / sizeof(bounds[0]); i++) {
        if (bounds[i].value.len > (q->etcd ? SPAN_BOUND_BYTES : LIMIT_KEY_BYTES)) {
            return err_set(err, ERR_BAD_REQUEST, "%s: a key may have at most %d bytes",
                           bounds[i].name, LIMIT_KEY_BYTES);
        }
        if (i > 0 && q->key.data && bounds[i].value.data)
            return err_set(err, ERR_BAD_REQUEST, "key cannot be combined with %s", bounds[i].name);
    }
    if (q->key.data && q->key.len == 0)
        return err_set(err, ERR_BAD_REQUEST, "key: must not be empty");
    if (q->begin == API_WATCH_VERSION && (q->from == 0 || q->from > API_NUMBER_MAX))
        return err_set(err, ERR_BAD_REQUEST, "from=%" PRIu64 ": is not a version", q->from);
    if (q->wait_ms != API_WATCH_FOREVER && q->wait_ms > API_WATCH_WAIT_MAX_MS)
        return err_set(err, ERR_BAD_REQUEST, "wait: must be at most 10m");
    return 0;
}

static int select_keys(const struct api_watch *q, uint8_t space[WATCH_BOUND_BYTES],
                       struct watch_selection *s, struct err *err)
{
    *s = (struct watch_selection){.low = slice_str(""), .high = slice_str("")};
    s->encoder = q->encoder;
    s->parts =
        EVENT_KEY | EVENT_ROW | (q->values ? EVENT_VALUE : 0) | (q->before ? EVENT_FORMER : 0);
    if (q->key.len > 0) {
        memcpy(space, q->key.data, q->key.len);
        space[q->key.len] = 0;
        s->low = q->key;
        s->high = slice_of(space, q->key.len + 1);
    } else if (q->prefix.len > 0) {
        s->low = q->prefix;
        s->high = slice_of(space, prefix_end(q->prefix, space).len);
    }
    if (q->start.len > 0 && slice_compare(q->start, s->low) > 0)
        s->low = q->start;
    if (q->end.len > 0 && (s->high.len == 0 || slice_compare(q->end, s->high) < 0))
        s->high = q->end;
    if (!watch_selects(s, s->low)) {
        return err_set(err, ERR_BAD_REQUEST, "no key can lie between start and end%s",
                       q->prefix.len > 0 ? " and have the prefix" : "");
    }
    return 0;
}

/* Fails if this node has no room for another watch. The watches of etcd's API share their streams,
 * so only memory bounds them. A native watch counts as a connection, and an eighth of the
 * connections is left for other requests, such as the renewals of leases. */
static int check_space(const struct watches *ws, const struct api_watch *q, struct err *err)
{
    const struct server_host *host = &ws->server->host;
    const uint64_t most = occupancy_max(OCCUPANT_WATCH, ws->server->options.connections_max);
    const uint64_t used = ws->open - ws->etcd_open + locks_waiting(ws->server->locks);
    if (ws->stopped)
        return err_set(err, ERR_SHUTTING_DOWN, "this node is shutting down");
    /* A watch stays, like a connection, so it must leave memory for other requests. */
    if (!budget_allows(BUDGET_CONNECTION, 0)) {
        limit_hit(HIT_WATCH_MEMORY);
        return err_set(err, ERR_OVERLOADED, "%s", intake_no_memory);
    }
    if (q->etcd || (used < most && host->shared_occupancy(host->self) <= most))
        return 0;
    limit_hit(HIT_LASTING_CALLS);
    if (used < most)
        return err_set(err, ERR_OVERLOADED, OCCUPANCY_REFUSAL);
    return err_set(err, ERR_OVERLOADED,
                   "this node has %" PRIu64 " watches and requests for locks, the most that %s "
                   "allows; try again later, or use another member",
                   most, limit_hit_setting(HIT_LASTING_CALLS));
}

int watch_admit(const struct watches *ws, const struct api_watch *q,
                uint8_t space[WATCH_BOUND_BYTES], struct watch_selection *selection,
                struct err *err)
{
    int code = check_arguments(q, err);
    code = code ? code : select_keys(q, space, selection, err);
    return code ? code : check_space(ws, q, err);
}
