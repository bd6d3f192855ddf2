#include "lib/member/shard_link.h"

#include <stdio.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/json/api.h"
#include "lib/net/http/http_client.h"

enum {
    CONNECTIONS = 4096, /* to one node; each waiter for a lock takes one */
    CONNECT_MS = 1000,
};

struct shard_link {
    struct http_client *client;
};

int shard_link_new(struct loop *loop, struct shard_link **out, struct err *err)
{
    static const struct http_client_options options = {CONNECTIONS, CONNECT_MS, TLS_LANE_MEMBER};
    struct shard_link link;
    int code = http_client_new(loop, &options, &link.client, err);
    if (code == 0)
        *out = mem_dup(&link, sizeof(link));
    return code;
}

void shard_link_free(struct shard_link *link)
{
    if (link)
        http_client_free(link->client);
    mem_free(link);
}

/* A node's own refusal of the request says whether it may have had an effect. */
static void replied(void *argument, const struct http_result *result)
{
    struct shard_post *post = argument;
    bool served = result->code == 0 && result->status == 200;
    struct api_error e;
    post->pending = NULL;
    if (result->code != 0)
        api_error_set(&e, result->code, result->sent ? OUTCOME_UNKNOWN : OUTCOME_NOT_APPLIED, "%s",
                      result->detail);
    else if (!served && api_error_decode(result->body, &e, NULL) != 0)
        api_error_set(&e, ERR_UNKNOWN, OUTCOME_UNKNOWN, "the reply has status %d", result->status);
    else if (!served && e.outcome != OUTCOME_NOT_APPLIED)
        e.outcome = OUTCOME_UNKNOWN;
    post->ended(post->argument, &(struct shard_post_result){served ? NULL : &e, result->body});
}

void shard_link_post(struct shard_link *link, struct shard_post *post, struct buf *body)
{
    char url[LIMIT_URL_BYTES + sizeof("/forward/shard")], sender[HEX64_BYTES],
        cluster[HEX128_BYTES];
    const struct http_header headers[] = {{"RaftKV-Forwarded", hex64(post->sender, sender)},
                                          {"RaftKV-Cluster", hex128(post->cluster, cluster)},
                                          {"Content-Type", "application/octet-stream"}};
    struct http_call call = {.method = HTTP_POST,
                             .url = url,
                             .headers = headers,
                             .header_count = sizeof(headers) / sizeof(headers[0]),
                             .body_take = true,
                             .timeout_ms = post->timeout_ms,
                             .reply_max = post->reply_max,
                             .budgeted = post->budgeted,
                             .idempotent = post->idempotent};
    snprintf(url, sizeof(url), "%s/forward/shard", post->url);
    call.body = buf_take(body, &call.body_len);
    post->pending = http_client_call(link->client, &call, replied, post);
}

void shard_link_abandon(struct shard_post *post)
{
    http_client_until(post->pending, clock_now_us());
}
