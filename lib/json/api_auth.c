/* The bodies of the requests that change users, roles and tokens. */
#include "lib/json/api_auth.h"

#include <string.h>

#include "lib/base/opt.h"
#include "lib/json/json_internal.h"

static const uint8_t zero_byte[1]; /* in a span: the lowest key, or no end */

/* ---- names and passwords ---- */

static struct slice read_name(struct json_reader *r, const char *field, bool required,
                              char out[AUTH_NAME_BYTES + 1])
{
    if (json_read_text(r, field, required, out, AUTH_NAME_BYTES + 1) &&
        !auth_name_valid(slice_str(out)))
        json_reader_fail(r, field, "must have 1 to %d bytes, and no control characters",
                         AUTH_NAME_BYTES);
    return slice_str(out);
}

static void read_password(struct json_reader *r, bool required, struct api_auth_request *q)
{
    if (!json_read_text(r, "password", required, q->text, sizeof(q->text)))
        return;
    q->password = slice_str(q->text);
    if (q->password.len == 0)
        json_reader_fail(r, "password", "must not be empty");
}

static void read_new_user(struct json_reader *r, struct api_auth_request *q)
{
    q->change.user = read_name(r, "name", true, q->user);
    read_password(r, false, q);
}

static void read_new_password(struct json_reader *r, struct api_auth_request *q)
{
    if (!json_is_null(json_read(r, "password", true)))
        read_password(r, true, q);
}

static void read_login(struct json_reader *r, struct api_auth_request *q)
{
    bool given = json_object_size(r->object) > 0;
    q->change.user = read_name(r, "user", given, q->user);
    read_password(r, given, q);
}

static void read_new_role(struct json_reader *r, struct api_auth_request *q)
{
    q->change.role = read_name(r, "name", true, q->role);
}

static void read_new_token(struct json_reader *r, struct api_auth_request *q)
{
    char ttl[32];
    q->change.user = read_name(r, "user", true, q->user);
    if (json_read_text(r, "ttl", false, ttl, sizeof(ttl)) &&
        (opt_parse_duration(ttl, &q->change.number) != 0 || q->change.number == 0))
        json_reader_fail(r, "ttl", "must be a positive duration, such as 24h or 90d");
}

/* ---- rights ---- */

static bool read_bound(struct json_reader *r, const char *name, const char *name_base64,
                       uint8_t storage[AUTH_BOUND_BYTES], struct slice *out)
{
    struct buf bytes;
    if (!json_read_bytes(r, name, name_base64, false, AUTH_BOUND_BYTES, &bytes))
        return false;
    if (bytes.len > 0)
        memcpy(storage, bytes.data, bytes.len);
    *out = slice_of(storage, bytes.len);
    buf_release(&bytes);
    return true;
}

static void read_access(struct json_reader *r, unsigned *access)
{
    struct slice text;
    json_read_string(r, "access", true, &text);
    if (json_text_is(text, "read") || json_text_is(text, "readwrite"))
        *access |= AUTH_READ;
    if (json_text_is(text, "write") || json_text_is(text, "readwrite"))
        *access |= AUTH_WRITE;
    if (*access == 0)
        json_reader_fail(r, "access", "must be read, write or readwrite");
}

static void read_right(struct json_reader *r, struct api_auth_request *q)
{
    const struct slice zero = slice_of(zero_byte, 1);
    struct span *s = &q->change.span;
    read_access(r, &q->change.access);
    bool key = read_bound(r, "key", "key_base64", q->key, &s->key);
    bool prefix = read_bound(r, "prefix", "prefix_base64", q->key, &s->key);
    bool start = read_bound(r, "start", "start_base64", q->key, &s->key);
    bool end = read_bound(r, "end", "end_base64", q->end, &s->end);
    if (key + prefix + start != 1)
        json_reader_fail(r, "prefix", "or 'key' or 'start' must be given, and only one of them");
    if (key && s->key.len == 0)
        json_reader_fail(r, "key", "must not be empty");
    if (end && !start)
        json_reader_fail(r, "end", "can only be combined with 'start'");
    if (prefix)
        s->end = prefix_end(s->key, q->end);
    if (s->key.len == 0)
        s->key = zero;
    if (end && slice_compare(s->key, s->end) >= 0)
        json_reader_fail(r, "end", "must be greater than 'start'");
    if (!key && s->end.len == 0)
        s->end = zero;
}

/* ---- all requests ---- */

static const struct {
    void (*read)(struct json_reader *r, struct api_auth_request *q); /* NULL: it has no fields */
    const char *form; /* for errors, if the body can hold a password */
} bodies[AUTH_ACTIONS] = {
    [AUTH_USER_ADD] = {read_new_user, "the field 'name', and optionally 'password'"},
    [AUTH_USER_PASSWORD] = {read_new_password, "only the field 'password'"},
    [AUTH_LOGIN] = {read_login, "the fields 'user' and 'password', or none"},
    [AUTH_ROLE_ADD] = {read_new_role, nullptr},
    [AUTH_ROLE_GRANT] = {read_right, nullptr},
    [AUTH_ROLE_REVOKE] = {read_right, nullptr},
    [AUTH_TOKEN_ADD] = {read_new_token, nullptr},
};

int api_auth_request_decode(enum auth_action action, struct slice body,
                            struct api_auth_request *out, struct err *err)
{
    struct json_reader r = {.code = 0};
    json_t *root = nullptr;
    memset(out, 0, sizeof(*out));
    out->change.action = action;
    if (body.len == 0 && (!bodies[action].read || action == AUTH_LOGIN))
        return 0;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code == 0) {
        json_reader_init(&r, root, err);
        if (bodies[action].read)
            bodies[action].read(&r, out);
    }
    /* The errors of the parser, and those about unknown fields, quote the input. */
    bool quotes = r.code == 0;
    code = code ? code : json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    if (code == ERR_BAD_REQUEST && quotes && bodies[action].form)
        return err_set(err, code, "the body must be a valid JSON object with %s",
                       bodies[action].form);
    return code;
}
