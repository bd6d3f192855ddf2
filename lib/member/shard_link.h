/* The connections over which a node forwards requests to other shards. They are separate from those of Raft. */
#ifndef RAFTKV_MEMBER_SHARD_LINK_H
#define RAFTKV_MEMBER_SHARD_LINK_H

#include "lib/api/types.h"

struct loop;
struct shard_link;
struct shard_post;

struct shard_post_result {
    /* NULL if `body` is the reply. Otherwise its outcome is unknown unless the request certainly had no effect. */
    const struct api_error *failure;
    struct slice body;
};

struct shard_post {
    const char *url; /* of a member; needed only during shard_link_post */
    struct digest cluster;
    raft_id sender;
    uint32_t timeout_ms;
    size_t reply_max;
    bool idempotent, budgeted; /* see struct http_call */
    void (*ended)(void *argument, const struct shard_post_result *result);
    void *argument;
    void *pending; /* NULL unless the request is in flight */
};

int shard_link_new(struct loop *loop, struct shard_link **out, struct err *err);
void shard_link_free(struct shard_link *link); /* ends all requests; `link` may be NULL */
/* Takes the memory of `body`, and calls post->ended later. The post must stay in place until then. */
void shard_link_post(struct shard_link *link, struct shard_post *post, struct buf *body);
void shard_link_abandon(struct shard_post *post); /* makes a request in flight end soon */

#endif
