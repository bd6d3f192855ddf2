/*
 * The calls of a client with CLIENT_ETCD. etcd takes a password only in Authenticate, which returns a
 * token for the other calls. That token expires, and ends when the user's rights change, so a call
 * that it fails is made once more with a new one.
 */
#include <stdio.h>
#include <string.h>

#include "lib/client/etcd.h"
#include "lib/client/retry_internal.h"

struct login {
    struct slice name, password, token;
};
static const struct protobuf_field request_fields[] = {PROTOBUF_FIELD(1, BYTES, login, name),
                                                       PROTOBUF_FIELD(2, BYTES, login, password)};
static const struct protobuf_field response_fields[] = {PROTOBUF_FIELD(2, BYTES, login, token)};
static const struct protobuf_message request = PROTOBUF_MESSAGE(request_fields),
                                     response = PROTOBUF_MESSAGE(response_fields);

static void use_token(struct client *c, const char *token)
{
    snprintf(c->authorization, sizeof(c->authorization), "%s%s", *token ? ETCD_TOKEN_HEADER : "",
             token);
}

static int accept_token(const struct call *call, struct client_reply *reply, struct err *err)
{
    char token[CREDENTIALS_SECRET_BYTES + 1];
    struct login told = {.token = {}};
    int code = protobuf_decode(reply_body(reply), &response, &told, err);
    code = code ? code : secret_from_text(SECRET_TOKEN, told.token, "Authenticate", token, err);
    if (code == 0)
        use_token(call->result, token);
    buf_clear(&reply->body);
    return code;
}

/* If authentication is disabled, the client goes on without a token. */
static int log_in(struct client *c, uint64_t start_us, struct client_reply *reply, struct err *err)
{
    const struct login q = {.name = slice_str(c->credentials.user),
                            .password = slice_str(c->credentials.secret)};
    struct buf message;
    buf_init(&message, sizeof(c->credentials) + 16);
    etcd_rpc_encode(&request, &q, &message);
    const struct call call = {.kind = CALL_READ,
                              .target = "",
                              .rpc = ETCD_RPC_AUTHENTICATE,
                              .body = slice_of(message.data, message.len),
                              .accept = accept_token,
                              .result = c};
    use_token(c, "");
    int code = client_retry(c, &call, start_us, reply, err);
    buf_release(&message);
    c->logged_in = code == 0 || code == ERR_CONFLICT;
    return c->logged_in ? 0 : code;
}

int client_call_etcd(struct client *c, const struct call *call, uint64_t start_us,
                     struct client_reply *reply, struct err *err)
{
    struct call once = *call;
    once.kind = call->kind == CALL_READ ? CALL_READ : CALL_CHANGE;
    if (!c->credentials.user[0] || c->logged_in) {
        int code = client_retry(c, &once, start_us, reply, err);
        if (code != ERR_UNAUTHENTICATED || !c->credentials.user[0])
            return code;
    }
    int code = log_in(c, start_us, reply, err);
    if (code == ERR_UNAUTHENTICATED && credentials_refresh(&c->credentials, 0))
        code = log_in(c, start_us, reply, err);
    if (code == 0)
        return client_retry(c, &once, start_us, reply, err);
    reply->outcome = once.kind == CALL_READ ? OUTCOME_NONE : OUTCOME_NOT_APPLIED;
    reply->sends = 0;
    return code;
}

const char *client_etcd_authorization(const struct client *c)
{
    return c->authorization[0] ? c->authorization : nullptr;
}
