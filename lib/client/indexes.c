/* The calls of indexes.h. */
#include "lib/client/indexes.h"

#include "lib/base/check.h"
#include "lib/client/call_internal.h"

/* In JSON, a byte can take six. */
enum { BODY_BYTES = 6 * (LIMIT_KEY_BYTES + INDEX_PATH_BYTES) + 128 };

/* Applies the state machine's own checks. An invalid name would change the meaning of the URL, and an
 * invalid path may have no form in JSON. */
static int check_definition(const struct index_definition *definition, struct err *err)
{
    struct buf step;
    buf_init(&step, BODY_BYTES);
    int code = index_create_append(&step, definition, err);
    buf_release(&step);
    return code;
}

static int call_index(struct client *c, struct call *call,
                      const struct index_definition *definition, struct client_reply *reply,
                      struct err *err)
{
    struct buf target, body;
    int code = check_definition(definition, err);
    call->unfenced = true;
    buf_init(&body, BODY_BYTES);
    if (code == 0 && call->content_type) {
        ASSERT(request_index_encode(definition, &body) == 0);
        call->body = slice_of(body.data, body.len);
    }
    target_init(&target, "/indexes/");
    code = code ? code : target_add(&target, "", definition->name, err);
    if (code == 0 && call->kind == CALL_READ)
        code = target_read(&target, c, 0, err);
    code = client_call_target(c, call, &target, code, reply, err);
    buf_release(&body);
    return code;
}

static int accept_change(const struct call *call, struct client_reply *reply, struct err *err)
{
    reply->has_version = true;
    return reply_index_change_decode(reply_body(reply), &reply->version, call->result, err);
}

int client_index_create(struct client *c, const struct index_definition *definition,
                        struct client_reply *reply, bool *created, struct err *err)
{
    struct call call = {.kind = CALL_WRITE,
                        .method = "PUT",
                        .content_type = "application/json",
                        .settling = ERR_TOO_LARGE,
                        .accept = accept_change,
                        .result = created};
    return call_index(c, &call, definition, reply, err);
}

int client_index_drop(struct client *c, const char *name, struct client_reply *reply,
                      struct err *err)
{
    struct call call = {
        .kind = CALL_WRITE, .method = "DELETE", .settling = ERR_NOT_FOUND, .accept = accept_change};
    return call_index(c, &call, &(struct index_definition){.name = slice_str(name)}, reply, err);
}

static int accept_single(const struct call *call, struct client_reply *reply, struct err *err)
{
    return reply_indexes_decode(reply_body(reply), true, call->result, err);
}

static int accept_all(const struct call *call, struct client_reply *reply, struct err *err)
{
    return reply_indexes_decode(reply_body(reply), false, call->result, err);
}

int client_indexes(struct client *c, const char *name, struct client_reply *reply,
                   struct reply_indexes *out, struct err *err)
{
    struct buf target;
    struct call call = {.kind = CALL_READ,
                        .method = "GET",
                        .accept = name ? accept_single : accept_all,
                        .result = out};
    *out = (struct reply_indexes){};
    if (name)
        return call_index(c, &call, &(struct index_definition){.name = slice_str(name)}, reply,
                          err);
    target_init(&target, "/indexes");
    return client_call_target(c, &call, &target, target_read(&target, c, 0, err), reply, err);
}
