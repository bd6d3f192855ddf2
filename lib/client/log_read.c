#include "lib/client/log_read.h"

#include <inttypes.h>

#include "lib/client/call_internal.h"

struct expected_page {
    raft_index after;
    struct log_page *page;
};

static int accept_page(const struct call *call, struct client_reply *reply, struct err *err)
{
    const struct expected_page *e = call->result;
    int code = log_page_decode(reply_body(reply), e->page, err);
    if (code == 0 && e->after != 0 && e->page->after.index != e->after)
        return err_set(err, ERR_CORRUPT, "the page of the log begins at another entry");
    return code;
}

int client_log_read(struct client *c, const struct log_query *query, struct client_reply *reply,
                    struct log_page *page, struct err *err)
{
    struct expected_page expected = {query->after, page};
    struct call call = {.kind = CALL_READ,
                        .method = "GET",
                        .pass_timeout = true,
                        .raw = true,
                        .one_cluster = true,
                        .accept = accept_page,
                        .result = &expected};
    struct buf target;
    target_init(&target, "/log");
    log_query_encode(query, &target);
    return client_call_target(c, &call, &target, 0, reply, err);
}

int client_archive_withdraw(struct client *c, uint64_t id, struct client_reply *reply,
                            struct err *err)
{
    struct call call = {.kind = CALL_RENEW,
                        .method = "DELETE",
                        .pass_timeout = true,
                        .one_cluster = true,
                        .unfenced = true};
    struct buf target;
    target_init(&target, "/archives/");
    buf_printf(&target, "%016" PRIx64, id);
    return client_call_target(c, &call, &target, 0, reply, err);
}
