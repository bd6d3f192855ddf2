/* Decoders for the replies about users, roles and tokens; see client_auth.h. */
#include "lib/json/client_auth.h"

#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/client_internal.h"

static bool is_given(struct json_reader *r, const char *name)
{
    const json_t *value = json_object_get(r->object, name);
    return value && !json_is_null(value);
}

static void read_right(struct json_reader *r, void *out)
{
    static const char *const fields[][2] = {[REPLY_PREFIX] = {"prefix", "prefix_base64"},
                                            [REPLY_KEY] = {"key", "key_base64"},
                                            [REPLY_RANGE] = {"start", "start_base64"}};
    struct reply_right *right = out;
    json_read_text(r, "access", true, right->access, sizeof(right->access));
    while (right->keys < REPLY_RANGE && !is_given(r, fields[right->keys][0]) &&
           !is_given(r, fields[right->keys][1]))
        right->keys++;
    json_read_bytes(r, fields[right->keys][0], fields[right->keys][1], true, SPAN_BOUND_BYTES,
                    &right->first);
    if (is_given(r, "end") || is_given(r, "end_base64"))
        json_read_bytes(r, "end", "end_base64", true, SPAN_BOUND_BYTES, &right->end);
}

static void read_rights(struct json_reader *r, struct reply_subject *s)
{
    s->rights = reply_read_list(r, "rights", true, read_right, sizeof(*s->rights), &s->right_count);
}

static void read_roles(struct json_reader *r, struct reply_subject *s)
{
    const json_t *array = json_read_array(r, "roles", true);
    size_t count = array ? json_array_size(array) : 0;
    if (count > AUTH_USER_ROLES_MAX) {
        json_reader_fail(r, "roles", "has more than %d elements", AUTH_USER_ROLES_MAX);
        return;
    }
    s->roles = count > 0 ? mem_calloc(count, sizeof(*s->roles)) : nullptr;
    for (; s->role_count < count; s->role_count++) {
        const json_t *name = json_array_get(array, s->role_count);
        const struct slice text = {(const uint8_t *)json_string_value(name),
                                   json_string_length(name)};
        if (!text.data || !auth_name_valid(text)) {
            json_reader_fail(r, "roles", "must be a list of names");
            return;
        }
        memcpy(s->roles[s->role_count], text.data, text.len);
    }
}

static void read_caller(struct json_reader *r, void *out)
{
    struct reply_subject *s = out;
    json_read_bool(r, "enabled", true, &s->enabled);
    json_read_bool(r, "member", true, &s->member);
    if (is_given(r, "user"))
        json_read_text(r, "user", true, s->name, sizeof(s->name));
    read_roles(r, s);
    read_rights(r, s);
}

static void read_id(struct json_reader *r, bool required, struct reply_subject *s)
{
    char id[DECIMAL_BYTES];
    if (json_read_text(r, "id", required, id, sizeof(id)) && opt_parse_uint(id, &s->id) != 0)
        json_reader_fail(r, "id", "must be a decimal number");
}

static void read_user(struct json_reader *r, void *out)
{
    struct reply_subject *s = out;
    json_read_text(r, "name", true, s->name, sizeof(s->name));
    read_id(r, false, s);
    json_read_bool(r, "password", true, &s->password);
    read_roles(r, s);
}

static void read_role(struct json_reader *r, void *out)
{
    struct reply_subject *s = out;
    json_read_text(r, "name", true, s->name, sizeof(s->name));
    json_read_bool(r, "built_in", true, &s->built_in);
    read_rights(r, s);
}

static void read_token(struct json_reader *r, void *out)
{
    struct reply_subject *s = out;
    read_id(r, true, s);
    json_read_text(r, "user", true, s->name, sizeof(s->name));
    json_read_u64(r, "created", true, &s->created_ms);
    if (is_given(r, "expires"))
        json_read_u64(r, "expires", true, &s->expires_ms);
    json_read_bool(r, "login", true, &s->login);
}

static const struct form {
    const char *list; /* the field that has the subjects; NULL: the reply is one subject */
    object_reader *read;
} forms[] = {
    [REPLY_CALLER] = {nullptr, read_caller}, [REPLY_USER] = {nullptr, read_user},
    [REPLY_ROLE] = {nullptr, read_role},     [REPLY_USERS] = {"users", read_user},
    [REPLY_ROLES] = {"roles", read_role},    [REPLY_TOKENS] = {"tokens", read_token},
    [REPLY_USER_IDS] = {"users", read_user},
};

struct reading {
    const struct form *form;
    struct reply_auth *out;
};

static void read_subjects(struct json_reader *r, void *reading)
{
    const struct form *form = ((struct reading *)reading)->form;
    struct reply_auth *a = ((struct reading *)reading)->out;
    if (form->list) {
        a->subjects =
            reply_read_list(r, form->list, true, form->read, sizeof(*a->subjects), &a->count);
        return;
    }
    a->subjects = mem_zalloc(sizeof(*a->subjects));
    a->count = 1;
    form->read(r, a->subjects);
}

int reply_auth_decode(struct slice body, enum reply_auth_kind kind, struct reply_auth *out,
                      struct err *err)
{
    *out = (struct reply_auth){};
    int code = reply_decode(body, read_subjects, &(struct reading){&forms[kind], out}, err);
    if (code != 0)
        reply_auth_release(out);
    return code;
}

void reply_auth_release(struct reply_auth *a)
{
    for (size_t i = 0; i < a->count; i++) {
        struct reply_subject *s = &a->subjects[i];
        for (size_t k = 0; k < s->right_count; k++) {
            buf_release(&s->rights[k].first);
            buf_release(&s->rights[k].end);
        }
        mem_free(s->rights);
        mem_free(s->roles);
    }
    mem_free(a->subjects);
    *a = (struct reply_auth){};
}

static void read_new_token(struct json_reader *r, void *token)
{
    if (json_read_text(r, "token", true, token, REPLY_TOKEN_BYTES) &&
        !auth_name_valid(slice_str(token)))
        json_reader_fail(r, "token", "must be printable text");
}

int reply_token_decode(struct slice body, char token[REPLY_TOKEN_BYTES], struct err *err)
{
    return reply_decode(body, read_new_token, token, err);
}
