#include "cmd/raftkv-ctl/startup.h"

#include <unistd.h>

#include "lib/base/clock.h"

enum { PROBE_SHARE = 4 }; /* an endpoint that is silent adds this part of the timeout */

/* One that is silent or refuses the client is not starting, so it counts as ready. */
static size_t count_ready(struct ctl *c, enum ctl_need need)
{
    size_t ready = 0;
    for (size_t i = 0; i < client_endpoint_count(c->client); i++) {
        struct err err;
        const int code = client_read_from(c->client, i, "/readyz", &c->reply, &err);
        if (code == 0)
            ready += c->reply.status == 200 || need == NEEDS_ALL_RUNNING;
        else if (code != ERR_UNREACHABLE || c->reply.shut_out)
            return client_endpoint_count(c->client);
    }
    return ready;
}

void startup_await(struct ctl *c, enum ctl_need need)
{
    const uint64_t deadline_us = clock_now_us() + c->timeout_ms * 1000;
    const size_t wanted = need == NEEDS_ONE_READY ? 1 : client_endpoint_count(c->client);
    client_set_timeout(c->client, (uint32_t)(c->timeout_ms / PROBE_SHARE + 1));
    const bool is_starting = count_ready(c, need) == 0;
    if (is_starting && isatty(STDERR_FILENO))
        ctl_note("%s: no endpoint is ready; waiting for as long as --timeout allows",
                 c->command->name);
    while (is_starting && poll_wait(deadline_us) && count_ready(c, need) < wanted)
        continue;
    client_set_timeout(c->client, (uint32_t)c->timeout_ms);
}
