/* The responses about users, roles and tokens. None of them has a hash. */
#include "lib/json/api_auth.h"

#include "lib/json/api.h"
#include "lib/json/json_internal.h"

/* Appends a comma, unless a list has just begun. */
static int separate(struct buf *out)
{
    return out->data[out->len - 1] == '[' ? 0 : buf_append_byte(out, ',');
}

/* An id is a string, like that of a lease. */
static int put_id(struct buf *out, const char *lead, uint64_t id)
{
    return json_put_lease_after(out, lead, id);
}

/* ---- roles ---- */

static int put_span(struct span s, struct buf *out)
{
    const struct slice zero = slice_of("", 1);
    uint8_t storage[AUTH_BOUND_BYTES];
    bool endless = slice_compare(s.end, zero) == 0;
    if (s.end.len == 0)
        return json_bytes_member("key", s.key, out);
    if (endless && slice_compare(s.key, zero) == 0)
        return buf_append_str(out, "\"prefix\":\"\"");
    if (slice_compare(prefix_end(s.key, storage), s.end) == 0)
        return json_bytes_member("prefix", s.key, out);
    int code = json_bytes_member("start", s.key, out);
    if (code != 0 || endless)
        return code;
    code = buf_append_byte(out, ',');
    return code ? code : json_bytes_member("end", s.end, out);
}

int api_right_encode(const struct auth_right *right, struct buf *out)
{
    int code = buf_printf(out, "{\"access\":\"%s%s\",", (right->access & AUTH_READ) ? "read" : "",
                          (right->access & AUTH_WRITE) ? "write" : "");
    code = code ? code : put_span(right->span, out);
    return code ? code : buf_append_byte(out, '}');
}

static int put_rights(const struct auth_role *role, struct buf *out)
{
    int code = 0;
    for (const struct auth_right *r = nullptr;
         code == 0 && (r = auth_next_right(role, r)) != nullptr;) {
        code = separate(out);
        code = code ? code : api_right_encode(r, out);
    }
    return code;
}

static int put_role(const struct auth_role *role, struct buf *out)
{
    bool built_in = role->id == AUTH_ROLE_ADMIN || role->id == AUTH_ROLE_MONITOR;
    int code = json_put_text_after(out, "{\"name\":", role->name);
    code = code ? code : json_put_bool_after(out, ",\"built_in\":", built_in);
    code = code ? code : buf_append_str(out, ",\"rights\":[");
    code = code ? code : put_rights(role, out);
    return code ? code : buf_append_str(out, "]}");
}

static int put_roles(const struct auth *a, struct buf *out)
{
    int code = buf_append_str(out, "{\"roles\":[");
    for (const struct auth_role *r = nullptr; code == 0 && (r = auth_next_role(a, r)) != nullptr;) {
        code = separate(out);
        code = code ? code : put_role(r, out);
    }
    return code ? code : buf_append_str(out, "]}");
}

/* ---- users ---- */

static int put_role_name(const struct auth_role *role, struct buf *out)
{
    int code = separate(out);
    return code ? code : json_put_text(out, role->name);
}

/* `u` may be NULL. */
static int each_role(const struct auth *a, const struct auth_user *u,
                     int (*put)(const struct auth_role *, struct buf *), struct buf *out)
{
    int code = 0;
    for (uint32_t i = 0; code == 0 && u && i < u->role_count; i++) {
        const struct auth_role *role = auth_role(a, u->roles[i]);
        code = role ? put(role, out) : 0;
    }
    return code;
}

static int put_user(const struct auth *a, const struct auth_user *u, bool with_id, struct buf *out)
{
    int code = json_put_text_after(out, "{\"name\":", u->name);
    code = code || !with_id ? code : put_id(out, ",\"id\":", u->id);
    code = code ? code : buf_append_str(out, ",\"roles\":[");
    code = code ? code : each_role(a, u, put_role_name, out);
    code = code ? code : json_put_bool_after(out, "],\"password\":", u->password[0] != '\0');
    return code ? code : buf_append_byte(out, '}');
}

static int put_users(const struct auth *a, bool with_ids, struct buf *out)
{
    int code = buf_append_str(out, "{\"users\":[");
    for (const struct auth_user *u = nullptr; code == 0 && (u = auth_next_user(a, u)) != nullptr;) {
        code = separate(out);
        code = code ? code : put_user(a, u, with_ids, out);
    }
    return code ? code : buf_append_str(out, "]}");
}

static int put_status(const struct auth *a, struct identity who, struct buf *out)
{
    const struct auth_user *u = auth_user(a, who.user);
    bool member = who.user == AUTH_MEMBER;
    int code = json_put_bool_after(out, "{\"enabled\":", auth_enabled(a));
    code = code ? code : buf_append_str(out, ",\"user\":");
    if (code == 0)
        code = u ? json_put_text(out, u->name) : buf_append_str(out, "null");
    code = code ? code : json_put_bool_after(out, ",\"member\":", member);
    code = code ? code : buf_printf(out, ",\"roles\":[%s", member ? "\"" AUTH_ADMIN_NAME "\"" : "");
    code = code ? code : each_role(a, u, put_role_name, out);
    code = code ? code : buf_append_str(out, "],\"rights\":[");
    code = code ? code : each_role(a, u, put_rights, out);
    return code ? code : buf_append_str(out, "]}");
}

/* ---- tokens ---- */

static int put_token(const struct auth_user *u, const struct auth_token *t, struct buf *out)
{
    int code = separate(out);
    code = code ? code : put_id(out, "{\"id\":", t->id);
    code = code ? code : json_put_text_after(out, ",\"user\":", u->name);
    code = code ? code : json_put_u64_after(out, ",\"created\":", t->created_ms);
    code = code ? code : buf_append_str(out, ",\"expires\":");
    if (code == 0)
        code = t->expires_ms > 0 ? json_put_u64(out, t->expires_ms) : buf_append_str(out, "null");
    code = code ? code : json_put_bool_after(out, ",\"login\":", t->login);
    return code ? code : buf_append_byte(out, '}');
}

static int put_tokens(const struct auth *a, struct slice name, struct buf *out)
{
    const struct auth_user *u =
        name.len > 0 ? auth_user_named(a, name) : auth_next_user(a, nullptr);
    int code = buf_append_str(out, "{\"tokens\":[");
    for (; code == 0 && u; u = name.len > 0 ? nullptr : auth_next_user(a, u)) {
        for (const struct auth_token *t = nullptr;
             code == 0 && (t = auth_next_token(u, t)) != nullptr;)
            code = put_token(u, t, out);
    }
    return code ? code : buf_append_str(out, "]}");
}

/* ---- whole responses ---- */

int api_auth_read_encode(const struct auth *auth, const struct api_request *q, bool with_ids,
                         struct buf *out)
{
    const struct slice name = q->auth_read.name;
    switch (q->auth_read.subject) {
    case API_AUTH_STATUS: return put_status(auth, q->caller.who, out);
    case API_AUTH_USERS: return put_users(auth, with_ids, out);
    case API_AUTH_USER: return put_user(auth, auth_user_named(auth, name), false, out);
    case API_AUTH_ROLES: return put_roles(auth, out);
    case API_AUTH_ROLE: return put_role(auth_role_named(auth, name), out);
    case API_AUTH_TOKENS: return put_tokens(auth, name, out);
    }
    return ERR_INTERNAL;
}

int api_auth_change_encode(const struct auth_change *change, const struct api_response *response,
                           struct buf *out)
{
    const char *token = response->auth_change.token;
    kv_version version = response->auth_change.version;
    int code;
    if (!token || change->action == AUTH_ENABLE) {
        code = json_put_u64_after(out, "{\"version\":", version);
        if (code == 0 && token)
            code = json_put_text_after(out, ",\"user\":\"" AUTH_ADMIN_NAME "\",\"token\":", token);
        return code ? code : buf_append_byte(out, '}');
    }
    code = json_put_text_after(out, "{\"token\":", token);
    code = code ? code : put_id(out, ",\"id\":", response->auth_change.token_id);
    code = code ? code : buf_append_byte(out, ',');
    if (code == 0 && change->action == AUTH_LOGIN)
        code = json_put_u64_after(out, "\"ttl_ms\":", API_LOGIN_TTL_MS);
    else if (code == 0)
        code = json_bytes_member("user", change->user, out);
    return code ? code : buf_append_byte(out, '}');
}
