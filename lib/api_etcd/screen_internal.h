/* Refuses a request of the size of a long transaction before all of it is held, if repeating it could not help. */
#ifndef RAFTKV_API_ETCD_SCREEN_INTERNAL_H
#define RAFTKV_API_ETCD_SCREEN_INTERNAL_H

#include "lib/api_etcd/exchange_internal.h"

enum { ETCD_UNSCREENED_BYTES = LIMIT_VALUE_BYTES_CEILING + ETCD_OVERHEAD_BYTES };

struct etcd_arrival {
    const struct etcd_method *method;
    struct server_visitor visitor;
    const char *proof; /* as for etcd_identify */
    size_t bytes;      /* of its message; more than ETCD_UNSCREENED_BYTES */
};

/* Returns GRPC_OK, or the status of the refusal, whose text is then in `err`. */
enum grpc_status etcd_screen(struct etcd_api *api, const struct etcd_arrival *a, struct err *err);
/* Returns ERR_TOO_LARGE if the size of a TxnRequest alone exceeds what the memory limit allows. */
int etcd_screen_txn(const struct etcd_api *api, size_t bytes, struct err *err);

#endif
