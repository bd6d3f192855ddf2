/* Serves a request that another shard has forwarded. It passes the same checks as a client's, with the rights of the
 * user that it names. */
#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/member/states.h"
#include "lib/server/shard/shard_internal.h"

struct served {
    struct api_call call; /* must be the first field */
    struct api_call *outer;
    struct decoded_request decoded;
};

static bool done(struct api_call *call, const struct api_response *response)
{
    struct served *c = (struct served *)call;
    const struct server *s = call->server;
    const struct member_address *leader =
        member_has_replica(s->member) ? member_leader(s->member) : nullptr;
    struct api_error e;
    struct buf body;
    buf_init(&body, SHARD_CALL_BYTES_MAX);
    bool fits = shard_response_encode(&call->request, response,
                                      slice_str(leader ? leader->url : ""), &body);
    if (!fits) { /* only a range can be that large */
        api_error_set(
            &e, ERR_TOO_LARGE, OUTCOME_NONE,
            "another shard can return at most %d MiB; read the range in pages with a limit",
            SHARD_CALL_BYTES_MAX >> 20);
        buf_clear(&body);
        shard_response_encode(&call->request, &(struct api_response){.error = &e},
                              slice_of(nullptr, 0), &body);
    }
    const int cause = fits && response->error ? response->error->cause : CAUSE_NONE;
    api_finish(c->outer, &(struct api_response){.page = &body, .cause = cause});
    buf_release(&body);
    mem_free(c);
    return fits;
}

static bool gone(const struct api_call *call)
{
    const struct api_call *outer = ((const struct served *)call)->outer;
    return outer->responder->gone(outer);
}

void shard_call_serve(struct server *s, struct api_call *call)
{
    static const struct api_responder responder = {.done = done, .gone = gone};
    struct served *c = mem_zalloc(sizeof(*c));
    if (!call->request.caller.cluster || !shard_request_decode(call->request.value, &c->decoded)) {
        mem_free(c);
        api_refuse(call, ERR_BAD_REQUEST, "this is not a request of another shard");
        return;
    }
    c->outer = call;
    c->call = (struct api_call){
        .request = c->decoded.request, .responder = &responder, .rows = &shard_rows};
    struct api_request *q = &c->call.request;
    const struct identity who = q->caller.who;
    q->received_us = call->request.received_us;
    q->caller = call->request.caller;
    q->caller.who = who;
    q->caller.credentials.proof = who.user > 0 ? API_ASSERTED : API_NO_PROOF;
    q->caller.member = false;
    q->caller.shard = q->caller.direct = true;
    server_submit(s, &c->call);
}
