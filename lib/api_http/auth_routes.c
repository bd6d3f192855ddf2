/* The routes for users, roles and tokens. */
#include <string.h>

#include "lib/api_http/decode_internal.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api_auth.h"

static const struct auth_route *route_in(const struct http_exchange *x)
{
    return (const struct auth_route *)x->route;
}

/* Returns the segment that follows `collection`, such as "/roles/", in the route's path. Its data is
 * NULL if the route has no such segment. */
static struct slice segment_after(const struct http_exchange *x, const char *collection)
{
    const char *pattern = x->route->path, *found = strstr(pattern, collection);
    const uint8_t *at = x->http->path.data, *end = at + x->http->path.len;
    if (!found)
        return (struct slice){};
    for (; pattern < found + strlen(collection); pattern++) {
        if (*pattern == '/')
            at = (const uint8_t *)memchr(at, '/', (size_t)(end - at)) + 1;
    }
    const uint8_t *slash = memchr(at, '/', (size_t)(end - at));
    return slice_of(at, (size_t)((slash ? slash : end) - at));
}

static int check_name(struct slice name, struct err *err)
{
    if (auth_name_valid(name))
        return 0;
    return err_set(err, ERR_BAD_REQUEST,
                   "a name must have 1 to %d bytes, and no control characters", AUTH_NAME_BYTES);
}

/* Leaves `name` unchanged if the path has none. */
static int decode_name(struct slice segment, char storage[AUTH_NAME_BYTES + 1], struct slice *name,
                       struct err *err)
{
    struct buf text;
    if (!segment.data)
        return 0;
    buf_init(&text, segment.len);
    int code = target_decode(segment, false, &text, err);
    code = code ? code : check_name(slice_of(text.data, text.len), err);
    if (code == 0)
        *name = slice_of(memcpy(storage, text.data, text.len + 1), text.len);
    buf_release(&text);
    return code;
}

/* ---- reads ---- */

static int decode_read(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct api_request *q = &x->call.request;
    q->auth_read.subject = route_in(x)->subject;
    bool tokens = q->auth_read.subject == API_AUTH_TOKENS;
    bool users = q->auth_read.subject == API_AUTH_USERS, with_ids;
    const struct query_parameter names[] = {{.name = "timeout"}, {.name = tokens ? "user" : "ids"}};
    int code = keep_parameters(x, names, tokens || users ? 2 : 1, err);
    code = code || !users ? code : query_flag(&x->parameters[1], &with_ids, err);
    code = code ? code : query_timeout(&x->parameters[0], &q->timeout_ms, err);
    if (code == 0 && tokens && x->parameters[1].seen) {
        q->auth_read.name = given_bytes(&x->parameters[1]);
        return check_name(q->auth_read.name, err);
    }
    if (code != 0 || argument.len == 0)
        return code;
    x->arguments = mem_alloc(AUTH_NAME_BYTES + 1);
    return decode_name(argument, x->arguments, &q->auth_read.name, err);
}

static void encode_read(const struct http_exchange *x, const struct api_response *response,
                        struct reply *reply)
{
    struct api_error e;
    bool with_ids = false;
    if (x->call.request.auth_read.subject == API_AUTH_USERS)
        query_flag(&x->parameters[1], &with_ids, nullptr);
    if (api_auth_read_encode(response->auth, &x->call.request, with_ids, reply->body) == 0)
        return;
    api_error_set(&e, ERR_TOO_LARGE, OUTCOME_NONE,
                  "the reply would exceed %zu bytes; ask for one user or role at a time",
                  reply->body->max);
    buf_clear(reply->body);
    api_error_encode(&e, reply->body);
    reply->status = err_http_status(e.code);
}

/* ---- changes ---- */

/* The error does not quote the path, where a client may have put the whole token. */
static int decode_token_id(struct slice segment, uint64_t *id, struct err *err)
{
    char text[DECIMAL_BYTES] = "";
    if (segment.len < sizeof(text))
        memcpy(text, segment.data, segment.len);
    if (opt_parse_uint(text, id) == 0 && *id > 0)
        return 0;
    return err_set(err, ERR_BAD_REQUEST,
                   "the path must end in the id of a token, which is the number after 'rkv_'");
}

/* A user and password in the body replace any other credentials. */
static int prepare_login(struct api_auth_request *a, struct api_credentials *credentials,
                         struct err *err)
{
    if (a->password.data)
        api_credentials_password(a->change.user, a->password, credentials);
    a->change = (struct auth_change){.action = AUTH_LOGIN};
    a->password = (struct slice){};
    if (credentials->proof == API_PASSWORD || credentials->proof == API_MALFORMED)
        return 0;
    return err_set(err, ERR_BAD_REQUEST,
                   "a login needs the fields 'user' and 'password', or Basic authentication");
}

static int decode_change(struct http_exchange *x, struct slice argument, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct api_auth_request *a = x->arguments = mem_zalloc(sizeof(*a));
    struct auth_change *c = &a->change;
    enum auth_action action = route_in(x)->action;
    int code = api_auth_request_decode(action, x->http->body, a, err);
    code = code ? code : decode_write_parameters(x, err);
    code = code ? code : decode_name(segment_after(x, "/users/"), a->user, &c->user, err);
    code = code ? code : decode_name(segment_after(x, "/roles/"), a->role, &c->role, err);
    if (code == 0 && action == AUTH_TOKEN_REVOKE)
        code = decode_token_id(argument, &c->number, err);
    if (code == 0 && action == AUTH_LOGIN)
        code = prepare_login(a, &q->caller.credentials, err);
    q->auth_change.change = *c;
    q->auth_change.password = a->password;
    q->auth_change.with_admin = action == AUTH_ENABLE;
    return code;
}

static void encode_change(const struct http_exchange *x, const struct api_response *response,
                          struct reply *reply)
{
    const struct auth_change *c = &x->call.request.auth_change.change;
    if (c->action == AUTH_USER_ADD || c->action == AUTH_ROLE_ADD || c->action == AUTH_TOKEN_ADD)
        reply->status = 201;
    api_auth_change_encode(c, response, reply->body);
}

/* ---- the table ---- */

#define READ(path, what)                                                                           \
    {{API_AUTH_READ, HTTP_GET, path, BODY_NONE, decode_read, encode_read}, .subject = (what)}
#define CHANGE(method, path, body, what)                                                           \
    {{API_AUTH_CHANGE, method, path, body, decode_change, encode_change}, .action = (what)}

const struct auth_route auth_routes[] = {
    READ("/auth", API_AUTH_STATUS),
    READ("/users", API_AUTH_USERS),
    READ("/users/{id}", API_AUTH_USER),
    READ("/roles", API_AUTH_ROLES),
    READ("/roles/{id}", API_AUTH_ROLE),
    READ("/tokens", API_AUTH_TOKENS),
    CHANGE(HTTP_POST, "/auth/enable", BODY_SMALL, AUTH_ENABLE),
    CHANGE(HTTP_POST, "/auth/disable", BODY_SMALL, AUTH_DISABLE),
    CHANGE(HTTP_POST, "/auth/login", BODY_SMALL, AUTH_LOGIN),
    CHANGE(HTTP_POST, "/users", BODY_SMALL, AUTH_USER_ADD),
    CHANGE(HTTP_POST, "/users/{id}/password", BODY_SMALL, AUTH_USER_PASSWORD),
    CHANGE(HTTP_DELETE, "/users/{id}", BODY_NONE, AUTH_USER_REMOVE),
    CHANGE(HTTP_PUT, "/users/{id}/roles/{id}", BODY_EMPTY, AUTH_USER_GRANT),
    CHANGE(HTTP_DELETE, "/users/{id}/roles/{id}", BODY_NONE, AUTH_USER_REVOKE),
    CHANGE(HTTP_POST, "/roles", BODY_SMALL, AUTH_ROLE_ADD),
    CHANGE(HTTP_DELETE, "/roles/{id}", BODY_NONE, AUTH_ROLE_REMOVE),
    CHANGE(HTTP_POST, "/roles/{id}/grant", BODY_SMALL, AUTH_ROLE_GRANT),
    CHANGE(HTTP_POST, "/roles/{id}/revoke", BODY_SMALL, AUTH_ROLE_REVOKE),
    CHANGE(HTTP_POST, "/tokens", BODY_SMALL, AUTH_TOKEN_ADD),
    CHANGE(HTTP_DELETE, "/tokens/{id}", BODY_NONE, AUTH_TOKEN_REVOKE),
};
const size_t auth_route_count = sizeof(auth_routes) / sizeof(auth_routes[0]);
