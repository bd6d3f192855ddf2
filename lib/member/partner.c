/* The member's knowledge of the other cluster of a mirror, and the requests to it. */
#include <stdio.h>

#include "lib/base/mem.h"
#include "lib/json/api.h"
#include "lib/kv/mirror_page.h"
#include "lib/member/member_internal.h"

void member_partner(struct member *me, struct digest cluster, const char *urls)
{
    snprintf(me->partner_urls, sizeof(me->partner_urls), "%s", urls);
    me->site.partner[0] = '\0';
    if (urls[0])
        hex128(cluster, me->site.partner);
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

void member_ask_partner(struct member *me, const char *url, struct slice message,
                        uint32_t timeout_ms, member_partner_answered *done, void *argument)
{
    static const struct http_header binary = {"Content-Type", "application/octet-stream"};
    char route[LIMIT_URL_BYTES + sizeof("/raft/mirror")];
    const struct http_call call = {.method = HTTP_POST,
                                   .url = route,
                                   .headers = &binary,
                                   .header_count = 1,
                                   .body = message.data,
                                   .body_len = message.len,
                                   .timeout_ms = timeout_ms,
                                   .reply_max = MIRROR_MESSAGE_BYTES_MAX,
                                   .idempotent = true};
    struct err err;
    if (!url_valid(url, &err)) {
        done(argument, slice_of(NULL, 0), &err);
        return;
    }
    snprintf(route, sizeof(route), "%s/raft/mirror", url);
    http_client_call(me->client, &call, answered,
                     mem_dup(&(struct question){done, argument}, sizeof(struct question)));
}
