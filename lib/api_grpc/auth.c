/* The messages of AuthService. The server checks the names, and which fields fit an action. */
#include <inttypes.h>

#include "lib/api_grpc/grpc_internal.h"
#include "lib/base/mem.h"

/* Also LoginRequest and AuthReadRequest. */
struct request {
    uint64_t kind, ttl_ms, token_id; /* `kind` is the action or the subject */
    struct slice user, role, password, right;
};
struct right {
    uint64_t access;
    struct slice key, end;
    bool prefix;
};
/* Also Role. */
struct user {
    struct slice name;
    bool flag;
};
struct token {
    uint64_t id, created, expires;
    struct slice user;
    bool login;
};
/* Either response. */
struct response {
    uint64_t version, token_id;
    struct slice token;
    bool enabled, member;
};

enum { USER_ROLES = 3, ROLE_RIGHTS = 3, READ_USERS = 3, READ_ROLES = 4, READ_TOKENS = 5 };

#define MESSAGE(name, ...)                                                                         \
    static const struct protobuf_field name##_fields[] = {__VA_ARGS__};                            \
    static const struct protobuf_message name = PROTOBUF_MESSAGE(name##_fields)

MESSAGE(login_request, PROTOBUF_FIELD(1, STRING, request, user),
        PROTOBUF_FIELD(2, STRING, request, password));
MESSAGE(change_request, PROTOBUF_FIELD(1, UINT, request, kind),
        PROTOBUF_FIELD(2, STRING, request, user), PROTOBUF_FIELD(3, STRING, request, role),
        PROTOBUF_FIELD(4, STRING, request, password), PROTOBUF_FIELD(5, NESTED, request, right),
        PROTOBUF_FIELD(6, UINT, request, ttl_ms), PROTOBUF_FIELD(7, UINT, request, token_id));
MESSAGE(read_request, PROTOBUF_FIELD(1, UINT, request, kind),
        PROTOBUF_FIELD(2, STRING, request, user));
MESSAGE(right_message, PROTOBUF_FIELD(1, UINT, right, access), PROTOBUF_FIELD(2, BYTES, right, key),
        PROTOBUF_FIELD(3, BYTES, right, end), PROTOBUF_FIELD(4, BOOL, right, prefix));
MESSAGE(user_message, PROTOBUF_FIELD(1, STRING, user, name), PROTOBUF_FIELD(2, BOOL, user, flag));
MESSAGE(token_message, PROTOBUF_FIELD(1, UINT, token, id), PROTOBUF_FIELD(2, STRING, token, user),
        PROTOBUF_FIELD(3, UINT, token, created), PROTOBUF_FIELD(4, UINT, token, expires),
        PROTOBUF_FIELD(5, BOOL, token, login));
MESSAGE(change_response, PROTOBUF_FIELD(1, UINT, response, version),
        PROTOBUF_FIELD(2, STRING, response, token), PROTOBUF_FIELD(3, UINT, response, token_id));
MESSAGE(read_response, PROTOBUF_FIELD(1, BOOL, response, enabled),
        PROTOBUF_FIELD(2, BOOL, response, member));

/* As the least key it stands for the empty one, and as an end it means that there is none. */
static const struct slice zero_byte = {(const uint8_t *)"", 1};

/* ---- requests ---- */

int grpc_decode_login(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct request m = {.kind = 0};
    int code = protobuf_decode(message, &login_request, &m, err);
    q->auth_change.change.action = AUTH_LOGIN;
    if (code == 0 && (m.user.len > 0 || m.password.len > 0))
        api_credentials_password(m.user, m.password, &q->caller.credentials);
    return code;
}

static int take_right(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct auth_change *c = &x->call.request.auth_change.change;
    struct right m = {.access = 0};
    if (protobuf_decode(message, &right_message, &m, err) != 0)
        return err_prefix(err, "right");
    if (m.access == 0 || m.access > (AUTH_READ | AUTH_WRITE))
        return err_set(err, ERR_BAD_REQUEST, "access must be READ, WRITE or READWRITE");
    if (m.prefix && m.end.len > 0)
        return err_set(err, ERR_BAD_REQUEST, "prefix and end cannot be combined");
    if (m.prefix) {
        x->bound = mem_alloc(m.key.len + 1);
        m.end = prefix_end(m.key, x->bound);
        m.end = m.end.len > 0 ? m.end : zero_byte;
    }
    c->access = (unsigned)m.access;
    c->span = (struct span){m.key.len == 0 && m.end.len > 0 ? zero_byte : m.key, m.end};
    return 0;
}

int grpc_decode_auth_change(struct grpc_exchange *x, struct slice message, struct err *err)
{
    static const enum auth_action actions[] = {
        AUTH_ENABLE,      AUTH_DISABLE,     AUTH_USER_ADD,    AUTH_USER_PASSWORD, AUTH_USER_REMOVE,
        AUTH_USER_GRANT,  AUTH_USER_REVOKE, AUTH_ROLE_ADD,    AUTH_ROLE_REMOVE,   AUTH_ROLE_GRANT,
        AUTH_ROLE_REVOKE, AUTH_TOKEN_ADD,   AUTH_TOKEN_REVOKE};
    struct api_request *q = &x->call.request;
    struct request m = {.kind = 0};
    int code = protobuf_decode(message, &change_request, &m, err);
    if (code != 0)
        return code;
    if (m.kind == 0 || m.kind > sizeof(actions) / sizeof(actions[0]))
        return err_set(err, ERR_BAD_REQUEST, "action %" PRIu64 " is not known", m.kind);
    enum auth_action action = actions[m.kind - 1];
    if (m.password.data && action != AUTH_USER_ADD && action != AUTH_USER_PASSWORD)
        return err_set(err, ERR_BAD_REQUEST, "password needs USER_ADD or USER_PASSWORD");
    if (m.ttl_ms != 0 && action != AUTH_TOKEN_ADD)
        return err_set(err, ERR_BAD_REQUEST, "ttl_ms needs TOKEN_CREATE");
    if (m.token_id != 0 && action != AUTH_TOKEN_REVOKE)
        return err_set(err, ERR_BAD_REQUEST, "token_id needs TOKEN_REVOKE");
    q->auth_change.change = (struct auth_change){
        .action = action, .user = m.user, .role = m.role, .number = m.ttl_ms | m.token_id};
    q->auth_change.password = m.password;
    q->auth_change.with_admin = action == AUTH_ENABLE;
    return m.right.data ? take_right(x, m.right, err) : 0;
}

int grpc_decode_auth_read(struct grpc_exchange *x, struct slice message, struct err *err)
{
    static const enum api_auth_subject subjects[][2] = {/* without a name, and with one */
                                                        {API_AUTH_STATUS, API_AUTH_STATUS},
                                                        {API_AUTH_USERS, API_AUTH_USER},
                                                        {API_AUTH_ROLES, API_AUTH_ROLE},
                                                        {API_AUTH_TOKENS, API_AUTH_TOKENS}};
    struct request m = {.kind = 0};
    int code = protobuf_decode(message, &read_request, &m, err);
    if (code != 0)
        return code;
    if (m.kind >= sizeof(subjects) / sizeof(subjects[0]))
        return err_set(err, ERR_BAD_REQUEST, "subject %" PRIu64 " is not known", m.kind);
    if (m.kind == 0 && m.user.len > 0)
        return err_set(err, ERR_BAD_REQUEST, "name needs the subject USERS, ROLES or TOKENS");
    x->call.request.auth_read.subject = subjects[m.kind][m.user.len > 0];
    x->call.request.auth_read.name = m.user;
    return 0;
}

/* ---- responses ---- */

int grpc_encode_auth_change(const struct grpc_exchange *, const struct api_response *response,
                            struct buf *out)
{
    struct response m = {.version = response->auth_change.version};
    if (response->auth_change.token) {
        m.token = slice_str(response->auth_change.token);
        m.token_id = response->auth_change.token_id;
    }
    return protobuf_encode(&change_response, &m, out);
}

/* Begins a User or a Role. */
static int open_named(uint32_t number, const char *name, bool flag, size_t *mark, struct buf *out)
{
    int code = protobuf_open(number, mark, out);
    return code ? code : protobuf_encode(&user_message, &(struct user){slice_str(name), flag}, out);
}

static int put_user(const struct auth *a, const struct auth_user *u, struct buf *out)
{
    size_t mark;
    int code = open_named(READ_USERS, u->name, u->password_version > 0, &mark, out);
    for (uint32_t i = 0; code == 0 && i < u->role_count; i++) {
        const struct auth_role *role = auth_role(a, u->roles[i]);
        code = role ? protobuf_nest(USER_ROLES, slice_str(role->name), out) : 0;
    }
    if (code == 0)
        protobuf_close(mark, out);
    return code;
}

static struct right right_of(const struct auth_right *r)
{
    uint8_t space[AUTH_BOUND_BYTES];
    struct right m = {.access = r->access, .key = r->span.key, .end = r->span.end};
    bool endless = slice_compare(m.end, zero_byte) == 0;
    if (endless && slice_compare(m.key, zero_byte) == 0)
        m.key.len = 0;
    const struct slice beyond = prefix_end(m.key, space);
    m.prefix = beyond.len > 0 ? slice_compare(m.end, beyond) == 0 : endless;
    if (m.prefix)
        m.end.len = 0;
    return m;
}

static int put_role(const struct auth_role *role, struct buf *out)
{
    size_t mark;
    int code = open_named(READ_ROLES, role->name, role->id <= AUTH_ROLE_MONITOR, &mark, out);
    for (const struct auth_right *r = nullptr;
         code == 0 && (r = auth_next_right(role, r)) != nullptr;) {
        const struct right m = right_of(r);
        code = protobuf_put(ROLE_RIGHTS, &right_message, &m, out);
    }
    if (code == 0)
        protobuf_close(mark, out);
    return code;
}

static int put_tokens(const struct auth_user *u, struct buf *out)
{
    int code = 0;
    for (const struct auth_token *t = nullptr;
         code == 0 && (t = auth_next_token(u, t)) != nullptr;) {
        const struct token m = {t->id, t->created_ms, t->expires_ms, slice_str(u->name), t->login};
        code = protobuf_put(READ_TOKENS, &token_message, &m, out);
    }
    return code;
}

static int put_caller(const struct auth *a, const struct auth_user *u, struct buf *out)
{
    int code = put_user(a, u, out);
    for (uint32_t i = 0; code == 0 && i < u->role_count; i++) {
        const struct auth_role *role = auth_role(a, u->roles[i]);
        code = role ? put_role(role, out) : 0;
    }
    return code;
}

int grpc_encode_auth_read(const struct grpc_exchange *x, const struct api_response *response,
                          struct buf *out)
{
    const struct api_request *q = &x->call.request;
    const struct auth *a = response->auth;
    const struct slice name = q->auth_read.name;
    const struct response m = {.enabled = auth_enabled(a),
                               .member = q->caller.who.user == AUTH_MEMBER};
    const struct auth_user *u = nullptr;
    const struct auth_role *role = nullptr;
    int code = protobuf_encode(&read_response, &m, out);
    if (code != 0)
        return code;
    switch (q->auth_read.subject) {
    case API_AUTH_STATUS:
        u = auth_user(a, q->caller.who.user);
        return u ? put_caller(a, u, out) : 0;
    case API_AUTH_USER: return put_user(a, auth_user_named(a, name), out);
    case API_AUTH_ROLE: return put_role(auth_role_named(a, name), out);
    case API_AUTH_USERS:
        while (code == 0 && (u = auth_next_user(a, u)) != nullptr)
            code = put_user(a, u, out);
        break;
    case API_AUTH_ROLES:
        while (code == 0 && (role = auth_next_role(a, role)) != nullptr)
            code = put_role(role, out);
        break;
    case API_AUTH_TOKENS:
        if (name.len > 0)
            return put_tokens(auth_user_named(a, name), out);
        while (code == 0 && (u = auth_next_user(a, u)) != nullptr)
            code = put_tokens(u, out);
        break;
    }
    return code;
}
