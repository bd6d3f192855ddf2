/* The early refusals of very large requests; see screen_internal.h. */
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/screen_internal.h"
#include "lib/base/limit_hit.h"

/* The request has not been decoded. It is therefore refused only if even the cheapest one of its size would be, and the
 * refusal names a limit that suffices for the most costly. */
int etcd_screen_txn(const struct etcd_api *api, size_t bytes, struct err *err)
{
    const uint64_t steps = (TXN_PARTS - TXN_IF) * (uint64_t)api->settings.txn_ops + 1;
    const struct txn_size cheapest = {.bytes = bytes};
    const struct txn_size most_costly = {bytes + steps * TXN_STEP_OVERHEAD_BYTES, steps, true};
    if (bytes <= TXN_BYTES_MAX || server_check_txn_size(api->server, cheapest, err) == 0)
        return 0;
    limit_hit(HIT_TXN_MEMORY);
    return server_check_txn_size(api->server, most_costly, err);
}

/* A stranger gets the error that a small request would get, on which clients log in again. */
static enum grpc_status refuse_stranger(struct etcd_api *api, const struct etcd_arrival *a,
                                        struct err *err)
{
    const struct etcd_transport transport = {.json = a->visitor.protocol == API_BY_ETCD_JSON};
    struct etcd_exchange x = {.api = api, .method = a->method, .transport = &transport};
    struct api_error e;
    const char *text;
    etcd_identify(&x, &a->visitor, a->proof);
    const bool passes = server_gate(api->server, &a->visitor, err) == 0;
    if (!passes)
        server_gate_refused(api->server, &a->visitor, err);
    else if (server_shuts_out(api->server, &x.caller))
        err_set(err, ERR_AGAIN, "this node is closed to the network until it has authentication");
    else if (x.caller.credentials.proof == API_PASSWORD)
        err_set(err, ERR_AGAIN,
                "the password is wrong or not verified yet; try again, or use a token");
    else
        err_set(err, ERR_UNAUTHENTICATED, "a request of this size needs a login");
    api_error_from(&e, err, OUTCOME_NONE);
    enum grpc_status status = passes ? etcd_status_for(&x, &e, &text) : etcd_status_of(&e, &text);
    err_set(err, e.code, "%s", text);
    return status;
}

enum grpc_status etcd_screen(struct etcd_api *api, const struct etcd_arrival *a, struct err *err)
{
    if (server_stranger(api->server, &a->visitor, a->proof))
        return refuse_stranger(api, a, err);
    if (a->method->serve == etcd_txn && etcd_screen_txn(api, a->bytes, err) != 0)
        return GRPC_INVALID_ARGUMENT;
    return GRPC_OK;
}
