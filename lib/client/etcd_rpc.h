/*
 * What every client of etcd's gRPC API needs, whatever its transport: the methods, the framing, the
 * parts of a Txn, and the meaning of errors. Nothing here does I/O. The functions that append require
 * a buffer that is large enough. Those that read return false if the reply is malformed, and their
 * results point into it.
 */
#ifndef RAFTKV_CLIENT_ETCD_RPC_H
#define RAFTKV_CLIENT_ETCD_RPC_H

#include "lib/api/types.h"
#include "lib/net/grpc/etcd_proto.h"

enum { ETCD_RPC_PORT = 2379 };
#define ETCD_TOKEN_HEADER "token: "

enum etcd_rpc {
    ETCD_RPC_NONE,
    ETCD_RPC_RANGE,
    ETCD_RPC_PUT,
    ETCD_RPC_DELETE,
    ETCD_RPC_TXN,
    ETCD_RPC_WATCH,
    ETCD_RPC_GRANT,
    ETCD_RPC_RENEW,
    ETCD_RPC_REVOKE,
    ETCD_RPC_TIME_TO_LIVE,
    ETCD_RPC_LEASES,
    ETCD_RPC_LOCK,
    ETCD_RPC_UNLOCK,
    ETCD_RPC_AUTHENTICATE,
};
const char *etcd_rpc_path(enum etcd_rpc method);

/* ---- requests ---- */

/* The body of a request is what is appended between these calls. The first one clears the buffer. */
void etcd_rpc_begin(struct buf *body);
void etcd_rpc_end(struct buf *body);
void etcd_rpc_encode(const struct protobuf_message *m, const void *request, struct buf *body);

/* Returns whether reads with this consistency, which may be NULL, are serializable ones. */
bool etcd_rpc_serializable(const char *consistency);
/* Sets the bounds of the keys with a prefix. `space` must have room for the prefix. */
void etcd_rpc_prefix(struct slice prefix, uint8_t *space, struct slice *key, struct slice *end);

/* These append a part of a Txn. `branch` is ETCD_TXN_SUCCESS or ETCD_TXN_FAILURE. */
void etcd_rpc_if(struct etcd_compare compare, struct buf *body); /* `which` need not be set */
void etcd_rpc_then_get(uint32_t branch, struct slice key, bool serializable, struct buf *body);
void etcd_rpc_then_put(uint32_t branch, struct slice key, struct slice value, uint64_t lease,
                       struct buf *body);
void etcd_rpc_then_delete(uint32_t branch, struct slice key, struct buf *body);
/* Appends a Txn that puts the value if the key has this version, or 0 if absent, and else gets it. */
void etcd_rpc_swap(struct slice key, uint64_t version, struct slice value, struct buf *body);

/* ---- replies ---- */

struct etcd_rpc_reply {
    struct slice message;
    struct etcd_response_header header;
};
bool etcd_rpc_open(struct slice body, struct etcd_rpc_reply *reply); /* the first message */

struct etcd_rpc_result {
    uint32_t op;              /* ETCD_OP_RANGE, ETCD_OP_PUT or ETCD_OP_DELETE_RANGE */
    bool existed;             /* a key was read or deleted */
    struct etcd_key_value kv; /* the first key that was read; otherwise all zero */
};
bool etcd_rpc_key_value(struct slice message, struct etcd_key_value *kv);
/* Reads the response to one of these three operations. */
bool etcd_rpc_result(uint32_t op, struct slice message, struct etcd_rpc_result *result);
/* Reads the next result of a Txn, where `rest` begins as the response. False if there is none. */
bool etcd_rpc_next_result(struct slice *rest, struct etcd_rpc_result *result);
/* Reads the response to etcd_rpc_swap. `version` is the one that the key has afterwards. */
bool etcd_rpc_swapped(const struct etcd_rpc_reply *reply, bool *succeeded, uint64_t *version);

/* Describes a status other than OK. The outcome is OUTCOME_NOT_APPLIED only if the error proves that,
 * and otherwise OUTCOME_UNKNOWN. */
void etcd_rpc_error(int status, const char *text, struct api_error *e);

#endif
