/*
 * The requests that shards forward to each other, and their responses. Decoding is safe on any input, and borrows
 * from it.
 *
 * What has a meaning only in one cluster does not travel: the caller apart from its identity, redirects, timings,
 * log indexes, the turns of locks, and the position up to which an index has been built.
 */
#ifndef RAFTKV_SERVER_SHARD_CODEC_H
#define RAFTKV_SERVER_SHARD_CODEC_H

#include "lib/api/api.h"

enum { SHARD_CALL_BYTES_MAX = 256 << 20 };

struct decoded_request {
    struct api_request request;
    struct api_fence fences[TXN_FENCES_MAX];
};
/* Returns false if the request cannot be sent. */
bool shard_request_encode(const struct api_request *q, struct buf *out);
bool shard_request_decode(struct slice in, struct decoded_request *out);

struct decoded_response {
    struct api_response response;
    struct slice leader; /* the URL of the answering cluster's leader; may be empty */
    struct api_error error;
    struct api_owner owner;
    struct apply_result written;
    struct txn_result first;
    struct api_leases leases;
    struct api_shards shards;
    struct shard_map *map;
    struct buf rows;
    void *lists[4]; /* what it has allocated */
};
bool shard_response_encode(const struct api_request *q, const struct api_response *r,
                           struct slice leader, struct buf *out);
/* The caller must release `out`, also after a failure. */
bool shard_response_decode(const struct api_request *q, struct slice in,
                           struct decoded_response *out);
void shard_response_release(struct decoded_response *d);

#endif
