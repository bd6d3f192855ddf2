/* The start and the addresses of a client's endpoints; see endpoints.h. */
#include "lib/client/endpoints.h"

#include <stdio.h>
#include <string.h>

#include "lib/client/retry_internal.h"

void endpoints_await(struct client *c)
{
    c->awaits_endpoints = true;
}

/* A node may have an address of each family, so only the family with more addresses counts. */
void endpoints_look_up(struct client *c, size_t endpoint, struct endpoints_addresses *out)
{
    struct wire_name name = {};
    struct wire_reply reply;
    const struct wire_request request = {.method = "GET",
                                         .url = client_endpoint(c, endpoint),
                                         .timeout_ms = c->timeout_ms,
                                         .connect_timeout_ms = c->timeout_ms,
                                         .silence_ms = c->timeout_ms,
                                         .name = &name};
    *out = (struct endpoints_addresses){};
    const bool several = wire_look_up(c->wire, &request, &reply) && wire_name_nodes(&name) > 1;
    for (char *rest = several ? name.known : nullptr;
         rest && out->count < ENDPOINTS_ADDRESSES_MAX;) {
        const char *address = strsep(&rest, ",");
        if ((strchr(address, ':') != nullptr) == (name.ipv6 > name.ipv4))
            snprintf(out->items[out->count++], ENDPOINTS_ADDRESS_BYTES, "%s", address);
    }
    if (out->count == 0)
        out->count = 1;
}

void endpoints_pin(struct client *c, const char *address)
{
    if (address[0] || c->pin.known[0])
        wire_disconnect(c->wire); /* an open connection leads to the former address */
    c->pin = (struct wire_name){.ipv4 = 1, .is_pinned = true};
    snprintf(c->pin.known, sizeof(c->pin.known), "%s", address);
}
