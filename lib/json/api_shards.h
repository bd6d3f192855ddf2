/* The JSON of the routes under /shards and /moves. */
#ifndef RAFTKV_JSON_API_SHARDS_H
#define RAFTKV_JSON_API_SHARDS_H

#include "lib/api/types.h"

/* The reply to all of them. It is also the body of POST /shards/adopt. */
int api_shards_encode(const struct api_shards *shards, struct buf *out);
/* Sets out->map to `map`. Fields that it does not know are ignored. */
int api_shards_decode(struct slice body, struct api_shards *out, struct shard_map *map,
                      struct err *err);

/* The body of POST /moves: a SHARD_OFFER or SHARD_EXPECT, without `self` and `own_urls`. */
struct api_move_storage {
    struct shard_border start, end;
    char urls[MIRROR_URLS_BYTES];
};
int api_move_encode(const struct shard_step *step, struct buf *out);
int api_move_decode(struct slice body, struct shard_step *step, struct api_move_storage *storage,
                    struct err *err);

/* Reads the owner that an error with wrong_shard names. `owner` borrows from `storage`. */
bool api_error_owner_decode(struct slice body, struct api_owner *owner,
                            struct api_move_storage *storage);

#endif
