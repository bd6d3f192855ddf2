/* The member's knowledge of the other clusters of a mirror or a sharded store, and the requests to them. */
#include <stdio.h>

#include "lib/base/mem.h"
#include "lib/json/api.h"
#include "lib/kv/mirror/mirror_page.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/member/member_internal.h"

enum { PATH_BYTES = 32 };
_Static_assert((int)SHARD_MESSAGE_BYTES_MAX >= (int)MIRROR_MESSAGE_BYTES_MAX,
               "one limit serves both");

void member_partner(struct member *me, struct digest cluster, const char *urls)
{
    snprintf(me->partner_urls, sizeof(me->partner_urls), "%s", urls);
    me->site.partner[0] = '\0';
    if (urls[0])
        hex128(cluster, me->site.partner);
    if (me->replica)
        names_update(me, replica_membership(me->replica));
}

void member_shards(struct member *me, const struct shard_map *map)
{
    struct buf urls;
    size_t len;
    buf_init(&urls, (size_t)SHARD_CLUSTERS_MAX * SHARD_URLS_BYTES);
    for (uint32_t i = 0; i < map->cluster_count && !map->detached; i++)
        if (!digest_equal(map->clusters[i].id, map->self))
            buf_printf(&urls, "%s%s", urls.len > 0 ? "," : "", map->clusters[i].urls);
    mem_free(me->shard_urls);
    me->shard_urls = (char *)buf_take(&urls, &len);
    if (me->replica)
        names_update(me, replica_membership(me->replica));
}

struct question {
    member_partner_answered *done;
    void *argument;
};

static void answered(void *question, const struct http_result *result)
{
    const struct question q = *(struct question *)question;
    struct api_error refusal;
    struct err err;
    mem_free(question);
    if (result->code != 0)
        err_set(&err, result->code, "%s", result->detail);
    else if (result->status != 200 && api_error_decode(result->body, &refusal, NULL) == 0)
        err_set(&err, ERR_UNKNOWN, "%s", refusal.message);
    else
        err_set(&err, ERR_UNKNOWN, "the reply has status %d", result->status);
    q.done(q.argument, result->body, result->code == 0 && result->status == 200 ? NULL : &err);
}

void member_ask_partner(struct member *me, const char *url, const char *path, struct slice message,
                        uint32_t timeout_ms, member_partner_answered *done, void *argument)
{
    char format[sizeof("4294967295")];
    snprintf(format, sizeof(format), "%u",
             me->replica ? (unsigned)state_format(replica_header(me->replica)) : 0);
    const struct http_header headers[] = {{"Content-Type", "application/octet-stream"},
                                          {API_DATA_FORMAT_HEADER, format}};
    char route[LIMIT_URL_BYTES + PATH_BYTES];
    const struct http_call call = {.method = HTTP_POST,
                                   .url = route,
                                   .headers = headers,
                                   .header_count = sizeof(headers) / sizeof(headers[0]),
                                   .body = message.data,
                                   .body_len = message.len,
                                   .timeout_ms = timeout_ms,
                                   .reply_max = SHARD_MESSAGE_BYTES_MAX,
                                   .idempotent = true};
    struct err err;
    if (!url_valid(url, &err)) {
        done(argument, slice_of(NULL, 0), &err);
        return;
    }
    snprintf(route, sizeof(route), "%s%s", url, path);
    http_client_call(me->client, &call, answered,
                     mem_dup(&(struct question){done, argument}, sizeof(struct question)));
}
