/* The responses about users, roles and tokens. None of them has a hash. */
#include "lib/json/api_auth.h"

#include "lib/json/api.h"
#include "lib/json/json_internal.h"

/* ---- roles ---- */

static void put_span(struct json_writer *w, struct span s)
{
    const struct slice zero = slice_of("", 1);
    uint8_t storage[AUTH_BOUND_BYTES];
    bool endless = slice_compare(s.end, zero) == 0;
    if (s.end.len == 0)
        json_fields(w, "key", json_bytes(s.key));
    else if (endless && slice_compare(s.key, zero) == 0)
        json_fields(w, "prefix", "");
    else if (slice_compare(prefix_end(s.key, storage), s.end) == 0)
        json_fields(w, "prefix", json_bytes(s.key));
    else
        json_fields(w, "start", json_bytes(s.key), "end", JSON_IF(!endless, json_bytes(s.end)));
}

static int put_right(struct json_writer *w, const struct auth_right *right)
{
    json_begin(w, "access",
               JSON_FORMAT("%s%s", (right->access & AUTH_READ) ? "read" : "",
                           (right->access & AUTH_WRITE) ? "write" : ""));
    put_span(w, right->span);
    return json_end(w);
}

int api_right_encode(const struct auth_right *right, struct buf *out)
{
    return put_right(API_JSON_TO(out), right);
}

static void put_rights(struct json_writer *w, const struct auth_role *role)
{
    for (const struct auth_right *r = nullptr; (r = auth_next_right(role, r)) != nullptr;)
        put_right(w, r);
}

static int put_role(struct json_writer *w, const struct auth_role *role)
{
    bool built_in = role->id == AUTH_ROLE_ADMIN || role->id == AUTH_ROLE_MONITOR;
    json_begin(w, "name", role->name, "built_in", built_in, "rights", JSON_OPEN_ARRAY);
    put_rights(w, role);
    json_end(w);
    return json_end(w);
}

static int put_roles(struct json_writer *w, const struct auth *a)
{
    json_begin(w, "roles", JSON_OPEN_ARRAY);
    for (const struct auth_role *r = nullptr; (r = auth_next_role(a, r)) != nullptr;)
        put_role(w, r);
    return json_finish(w);
}

/* ---- users ---- */

static void put_role_name(struct json_writer *w, const struct auth_role *role)
{
    json_write(w, role->name);
}

/* Fills the open array from the roles of `u`, which may be NULL, and closes it. */
static void put_each_role(struct json_writer *w, const struct auth *a, const struct auth_user *u,
                          void (*put)(struct json_writer *, const struct auth_role *))
{
    for (uint32_t i = 0; u && i < u->role_count; i++) {
        const struct auth_role *role = auth_role(a, u->roles[i]);
        if (role)
            put(w, role);
    }
    json_end(w);
}

static int put_user(struct json_writer *w, const struct auth *a, const struct auth_user *u,
                    bool with_id)
{
    json_begin(w, "name", u->name, "id", JSON_IF(with_id, json_decimal(u->id)), "roles",
               JSON_OPEN_ARRAY);
    put_each_role(w, a, u, put_role_name);
    json_fields(w, "password", (bool)u->password[0]);
    return json_end(w);
}

static int put_users(struct json_writer *w, const struct auth *a, bool with_ids)
{
    json_begin(w, "users", JSON_OPEN_ARRAY);
    for (const struct auth_user *u = nullptr; (u = auth_next_user(a, u)) != nullptr;)
        put_user(w, a, u, with_ids);
    return json_finish(w);
}

static int put_status(struct json_writer *w, const struct auth *a, struct identity who)
{
    const struct auth_user *u = auth_user(a, who.user);
    bool member = who.user == AUTH_MEMBER;
    json_begin(w, "enabled", auth_enabled(a), "user", JSON_OR_NULL(u, u->name), "member", member,
               "roles", JSON_OPEN_ARRAY);
    json_write(w, JSON_IF(member, AUTH_ADMIN_NAME));
    put_each_role(w, a, u, put_role_name);
    json_fields(w, "rights", JSON_OPEN_ARRAY);
    put_each_role(w, a, u, put_rights);
    return json_end(w);
}

/* ---- tokens ---- */

static int put_tokens(struct json_writer *w, const struct auth *a, struct slice name)
{
    const struct auth_user *u =
        name.len > 0 ? auth_user_named(a, name) : auth_next_user(a, nullptr);
    json_begin(w, "tokens", JSON_OPEN_ARRAY);
    for (; u; u = name.len > 0 ? nullptr : auth_next_user(a, u)) {
        for (const struct auth_token *t = nullptr; (t = auth_next_token(u, t)) != nullptr;)
            json_write_object(w, "id", json_decimal(t->id), "user", u->name, "created",
                              t->created_ms, "expires",
                              JSON_OR_NULL(t->expires_ms > 0, t->expires_ms), "login", t->login);
    }
    return json_finish(w);
}

/* ---- whole responses ---- */

int api_auth_read_encode(const struct auth *auth, const struct api_request *q, bool with_ids,
                         struct buf *out)
{
    const struct slice name = q->auth_read.name;
    struct json_writer *w = API_JSON_TO(out);
    switch (q->auth_read.subject) {
    case API_AUTH_STATUS: return put_status(w, auth, q->caller.who);
    case API_AUTH_USERS: return put_users(w, auth, with_ids);
    case API_AUTH_USER: return put_user(w, auth, auth_user_named(auth, name), false);
    case API_AUTH_ROLES: return put_roles(w, auth);
    case API_AUTH_ROLE: return put_role(w, auth_role_named(auth, name));
    case API_AUTH_TOKENS: return put_tokens(w, auth, name);
    }
    return ERR_INTERNAL;
}

int api_auth_change_encode(const struct auth_change *change, const struct api_response *response,
                           struct buf *out)
{
    const char *token = response->auth_change.token;
    const bool login = change->action == AUTH_LOGIN;
    if (!token || change->action == AUTH_ENABLE)
        return json_write_object(API_JSON_TO(out), "version", response->auth_change.version, "user",
                                 JSON_IF(token, AUTH_ADMIN_NAME), "token", JSON_IF(token, token));
    return json_write_object(API_JSON_TO(out), "token", token, "id",
                             json_decimal(response->auth_change.token_id), "ttl_ms",
                             JSON_IF(login, (uint64_t)API_LOGIN_TTL_MS), "user",
                             JSON_IF(!login, json_bytes(change->user)));
}
