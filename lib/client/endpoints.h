/* Lets a client wait for its endpoints to start, and reach each of the nodes behind one host name. */
#ifndef RAFTKV_CLIENT_ENDPOINTS_H
#define RAFTKV_CLIENT_ENDPOINTS_H

#include "lib/client/client.h"

/* Makes the next call that may use any endpoint go on for its whole timeout, even if none of them answers. */
void endpoints_await(struct client *c);

enum { ENDPOINTS_ADDRESSES_MAX = 16, ENDPOINTS_ADDRESS_BYTES = 46 };
struct endpoints_addresses {
    char items[ENDPOINTS_ADDRESSES_MAX][ENDPOINTS_ADDRESS_BYTES];
    size_t count;
};
/* Finds an address for each node behind an endpoint's host name. If the name has one node, or cannot be resolved, the
 * only address is "". */
void endpoints_look_up(struct client *c, size_t endpoint, struct endpoints_addresses *out);
/* Sends the calls that select an endpoint by number to this address, or with "" to any of its host name. */
void endpoints_pin(struct client *c, const char *address);

#endif
