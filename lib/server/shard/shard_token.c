/*
 * Tells a token that this shard has missed from one that does not exist. The id of a token is the version that
 * created it, so only one above this shard's catalog is in doubt, and the owner of the first range can settle that.
 */
#include <bsd/sys/endian.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/server/shard/shard_internal.h"

enum {
    QUESTIONS_MAX = 16, /* at a time, because anybody can cause one */
    QUESTION_US = 1000000,
    /* An adoption takes a shard for lost if neither its map nor a denial arrives in time. */
    MAP_QUESTION_US = 100000,
};

struct question {
    struct api_call *call;
    kv_version credential;
};

/* For a cluster that is detached or awaits its users, see shards_leave_to_others. */
bool shards_may_lack(const struct server *s, const struct api_request *q, kv_version credential)
{
    const struct state_header *h = shards_header(s->shards);
    if (h->shard_revision == 0) /* a member that another shard calls is then behind its own */
        return q->caller.shard;
    return !h->detached && !h->lacks_users && credential > h->catalog_version &&
           credential > h->catalog_users_version;
}

static void answered(void *question, const struct api_response *response, struct digest)
{
    const struct question asked = *(struct question *)question;
    const struct server *s = asked.call->server;
    const struct buf *page = response->error ? nullptr : response->page;
    mem_free(question);
    s->shards->questions--;
    if (s->shards->stopped || member_stopping(s->member))
        api_refuse(asked.call, ERR_SHUTTING_DOWN, "this node is shutting down");
    else if (response->error ||
             (page && page->len == sizeof(uint64_t) && le64dec(page->data) >= asked.credential))
        api_finish(asked.call, &(struct api_response){});
    else
        api_refuse(asked.call, ERR_NOT_FOUND, "no shard has had that token");
}

bool shards_can_ask(const struct server *s)
{
    return s->shards->questions < QUESTIONS_MAX && !s->shards->stopped;
}

void shards_ask_for(struct server *s, struct api_call *call, enum api_op wanted,
                    kv_version credential)
{
    const uint64_t patience_us = wanted == API_SHARDS ? MAP_QUESTION_US : QUESTION_US;
    const struct question question = {call, credential};
    const struct api_request q = {
        .op = API_SHARD_SYNC,
        .caller = {.credentials.proof = API_ASSERTED, .who.user = AUTH_MEMBER},
        .segment.given = true,
        .read.consistency = server_strong_consistency(s)};
    s->shards->questions++;
    trip_begin(s->shards, call, &q, &(struct trip_plan){.until_us = clock_now_us() + patience_us},
               answered, mem_dup(&question, sizeof(question)));
}
