#include "cmd/raftkv-ctl/startup.h"

#include <sys/param.h>
#include <unistd.h>

#include "lib/base/clock.h"

enum { PROBE_SHARE = 4, PROBE_MAX_MS = 1000 }; /* what a silent endpoint adds to the timeout */

/* A node that has run for longer than the timeout is in an outage, and so is one that is silent. */
static bool is_starting(struct ctl *c, size_t endpoint, enum ctl_need need)
{
    struct api_node node;
    struct err err;
    const int code = client_read_from(c->client, endpoint, "/readyz", &c->reply, &err);
    if (code != 0)
        return code == ERR_UNREACHABLE && !c->reply.shut_out;
    if (c->reply.status == 200 || need == NEEDS_ALL_RUNNING)
        return false;
    if (client_fetch_from(c->client, endpoint, "/node", &c->reply, &err) != 0)
        return !c->reply.shut_out;
    return api_node_decode(ctl_body(c), &node, &err) != 0 || node.uptime_ms < c->timeout_ms;
}

static bool has_to_wait(struct ctl *c, enum ctl_need need, bool for_all)
{
    for (size_t i = 0; i < client_endpoint_count(c->client); i++)
        if (is_starting(c, i, need) == for_all)
            return for_all;
    return !for_all;
}

void startup_await(struct ctl *c, enum ctl_need need)
{
    const uint64_t deadline_us = clock_now_us() + c->timeout_ms * 1000;
    if (!c->timeout_given || need == NEEDS_NO_WAIT)
        return;
    client_set_timeout(c->client, (uint32_t)MIN(c->timeout_ms / PROBE_SHARE + 1, PROBE_MAX_MS));
    const bool waits = has_to_wait(c, need, false);
    if (waits && isatty(STDERR_FILENO))
        ctl_note("%s: no endpoint is ready; waiting for as long as --timeout allows",
                 c->command->name);
    while (waits && poll_wait(deadline_us) && has_to_wait(c, need, need != NEEDS_ONE_READY))
        continue;
    client_set_timeout(c->client, (uint32_t)c->timeout_ms);
}
