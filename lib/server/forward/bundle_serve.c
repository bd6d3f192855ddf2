/* Serves a bundle on the leader. Each write passes the same checks as if it had been forwarded alone. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/server/forward/bundle_codec.h"
#include "lib/server/server_internal.h"

struct served {
    struct api_call *outer;
    unsigned
        references; /* one for each write that has not ended, and one while they are submitted */
    struct buf reply;
};

struct served_write {
    struct api_call call; /* must be the first field */
    struct served *bundle;
    unsigned position;
    struct command command;
};

static void release(struct served *b)
{
    if (--b->references > 0)
        return;
    api_finish(b->outer, &(struct api_response){.page = &b->reply});
    buf_release(&b->reply);
    mem_free(b);
}

/* The follower takes the outcome of a write without a result for unknown. */
static bool done(struct api_call *call, const struct api_response *response)
{
    struct served_write *w = (struct served_write *)call;
    struct served *b = w->bundle;
    bundle_result_append(w->position, bundle_excludes(&w->command, response) ? nullptr : response,
                         &b->reply);
    mem_free(w);
    release(b);
    return true;
}

static bool gone(const struct api_call *call)
{
    const struct api_call *outer = ((const struct served_write *)call)->bundle->outer;
    return outer->responder->gone(outer);
}

static void submit(struct server *s, struct served *b, struct served_write *w)
{
    static const struct api_responder responder = {.done = done, .gone = gone};
    const struct api_request *outer = &b->outer->request;
    struct api_request *q = &w->call.request;
    q->received_us = outer->received_us;
    q->timeout_ms = outer->timeout_ms;
    q->caller.member = true;
    q->caller.protocol = outer->caller.protocol;
    memcpy(q->caller.address, outer->caller.address, sizeof(q->caller.address));
    q->caller.credentials.proof = q->caller.who.user > 0 ? API_ASSERTED : API_NO_PROOF;
    w->call.responder = &responder;
    w->bundle = b;
    b->references++;
    server_submit(s, &w->call);
}

void bundle_serve(struct server *s, struct api_call *call)
{
    struct served_write *writes[BUNDLE_WRITES];
    struct slice rest = call->request.value;
    unsigned count = 0;
    for (bool valid = true; valid && rest.len > 0 && count < BUNDLE_WRITES; count++) {
        struct served_write *w = writes[count] = mem_zalloc(sizeof(*w));
        w->position = count;
        valid = bundle_write_next(&rest, &w->call.request, &w->command);
    }
    if (count == 0 || rest.len > 0) {
        while (count > 0)
            mem_free(writes[--count]);
        api_refuse(call, ERR_BAD_REQUEST, "this is not a bundle of 1 to %d writes", BUNDLE_WRITES);
        return;
    }
    struct served *b = mem_alloc(sizeof(*b));
    *b = (struct served){.outer = call, .references = 1};
    buf_init(&b->reply, SERVER_REPLY_BYTES_MAX);
    for (unsigned i = 0; i < count; i++)
        submit(s, b, writes[i]);
    release(b);
}
