/* The calls for users, roles and tokens; see auth.h. */
#include "lib/client/auth.h"

#include <string.h>

#include "lib/client/retry_internal.h"
#include "lib/json/walk.h"
#include "lib/net/http/http_server.h"

static int call_path(struct client *c, struct call *call, const char *path,
                     const char *const *names, struct client_reply *reply, struct err *err)
{
    struct buf target;
    int code = 0;
    target_init(&target, "");
    for (; code == 0 && *path; path++)
        code = *path == '*' ? target_encode(slice_str(*names++), false, &target)
                            : buf_append_byte(&target, (uint8_t)*path);
    if (code != 0)
        code = err_set(err, code, "a name is too long for a request");
    return client_call_target(c, call, &target, code, reply, err);
}

struct wanted {
    enum reply_auth_kind kind;
    struct reply_auth *out;
};

static int accept_subjects(const struct call *call, struct client_reply *reply, struct err *err)
{
    const struct wanted *w = call->result;
    return reply_auth_decode(reply_body(reply), w->kind, w->out, err);
}

int client_auth_read(struct client *c, enum reply_auth_kind kind, const char *name,
                     struct client_reply *reply, struct reply_auth *out, struct err *err)
{
    static const char *const paths[] = {[REPLY_CALLER] = "/auth",       [REPLY_USER] = "/users/*",
                                        [REPLY_ROLE] = "/roles/*",      [REPLY_USERS] = "/users",
                                        [REPLY_ROLES] = "/roles",       [REPLY_TOKENS] = "/tokens",
                                        [REPLY_USER_IDS] = "/users?ids"};
    *out = (struct reply_auth){};
    struct wanted wanted = {kind, out};
    struct call call = {
        .kind = CALL_READ, .method = "GET", .accept = accept_subjects, .result = &wanted};
    return call_path(c, &call, kind == REPLY_TOKENS && name ? "/tokens?user=*" : paths[kind], &name,
                     reply, err);
}

static int accept_change(const struct call *call, struct client_reply *reply, struct err *err)
{
    return call->result ? reply_token_decode(reply_body(reply), call->result, err)
                        : json_walk(reply_body(reply), nullptr, nullptr, err);
}

/* Returns whether the change has a token or a password. A string in JSON cannot contain unescaped
 * quotes, so a match is always the field itself. */
static bool carries_secret(const struct client_auth_change *change)
{
    static const char pattern[] = "\"password\":\"";
    return change->token || (change->body.data &&
                             memmem(change->body.data, change->body.len, pattern, strlen(pattern)));
}

int client_auth_change(struct client *c, const struct client_auth_change *change,
                       struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_CHANGE,
                        .method = change->method,
                        .body = change->body,
                        .content_type = "application/json",
                        .accept = accept_change,
                        .result = change->token};
    /* A client without credentials may have plain endpoints for which the user has named no scheme. */
    for (size_t i = 0; i < c->endpoint_count; i++) {
        if (carries_secret(change) &&
            credentials_forbid_secrets(&c->credentials, c->endpoints[i].url)) {
            reply->outcome = OUTCOME_NOT_APPLIED;
            return err_set(err, ERR_USAGE, CREDENTIALS_WITHHELD);
        }
    }
    return call_path(c, &call, change->path, change->names, reply, err);
}
