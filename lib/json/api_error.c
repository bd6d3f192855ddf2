/*
 * The JSON of an error: {"error":{"code":…,"message":…,"outcome":…,"retryable":…}}. Some codes
 * have additional fields.
 */
#include <string.h>

#include "lib/json/api.h"
#include "lib/json/json_internal.h"

static const char *const outcomes[] = {
    [OUTCOME_NOT_APPLIED] = "not_applied",
    [OUTCOME_UNKNOWN] = "unknown",
};

/* Maps the internal codes of lib/base/err.h, which clients must not see, to public codes with
 * the same HTTP status. */
static int public_code(int code)
{
    switch (code) {
    case ERR_USAGE: return ERR_BAD_REQUEST;
    case ERR_IO:
    case ERR_CORRUPT: return ERR_INTERNAL;
    case ERR_LOCKED:
    case ERR_UNREACHABLE:
    case ERR_AGAIN: return ERR_NO_LEADER;
    case ERR_UNKNOWN: return ERR_TIMEOUT;
    default: return code;
    }
}

static int put_found(const struct api_error *e, struct buf *out)
{
    int code = buf_append_str(out, ",\"found\":[");
    for (size_t i = 0; code == 0 && i < e->found_count; i++) {
        const struct api_found *f = &e->found[i];
        code = buf_append_str(out, i == 0 ? "{" : ",{");
        code = code ? code : json_bytes_member("key", f->key, out);
        code = code ? code : json_put_u64_after(out, ",\"version\":", f->version);
        code = code ? code : json_put_bool_after(out, ",\"held\":", f->held);
        code = code ? code : buf_append_str(out, f->fence ? ",\"fence\":true}" : "}");
    }
    return code < 0 ? code : buf_append_byte(out, ']');
}

int api_error_encode(const struct api_error *e, struct buf *out)
{
    int code = json_put_text_after(out, "{\"error\":{\"code\":", err_name(public_code(e->code)));
    if (code == 0)
        code = json_put_text_after(out, ",\"message\":", e->message);
    if (code == 0 && e->outcome != OUTCOME_NONE)
        code = json_put_text_after(out, ",\"outcome\":", outcomes[e->outcome]);
    if (code == 0)
        code = json_put_bool_after(out, ",\"retryable\":", e->retryable);
    if (code == 0 && e->has_version)
        code = json_put_u64_after(out, ",\"version\":", e->version);
    if (code == 0 && e->owner) {
        code = buf_append_str(out, ",\"owner\":");
        code = code ? code : json_put_owner(out, e->owner);
    }
    if (code == 0 && e->has_limit) {
        code = json_put_u64_after(out, ",\"limit\":", e->limit);
        if (code == 0)
            code = json_put_u64_after(out, ",\"actual\":", e->actual);
    }
    if (code == 0 && e->retry_after_ms > 0)
        code = json_put_u64_after(out, ",\"retry_after_ms\":", e->retry_after_ms);
    if (code == 0 && e->has_configuration_index)
        code = json_put_u64_after(out, ",\"configuration_index\":", e->configuration_index);
    if (code == 0 && e->has_oldest)
        code = json_put_u64_after(out, ",\"oldest\":", e->oldest);
    if (code == 0 && e->primary)
        code = json_put_urls_after(out, ",\"primary\":", slice_str(e->primary));
    if (code == 0 && e->found_count > 0)
        code = put_found(e, out);
    if (code == 0 && e->results_gone)
        code = buf_append_str(out, ",\"results_gone\":true");
    return code < 0 ? code : buf_append_str(out, "}}");
}

static void read_error(struct json_reader *r, struct api_error *e)
{
    struct slice text;
    if (json_read_string(r, "code", true, &text)) {
        /* jansson's strings are NUL-terminated. A code that only a newer node knows becomes
         * ERR_INTERNAL. */
        int code = err_by_name((const char *)text.data);
        e->code = code ? public_code(code) : ERR_INTERNAL;
    }
    /* A long message can safely be truncated, because only people read it. */
    if (json_read_string(r, "message", true, &text)) {
        size_t len = text.len < sizeof(e->message) ? text.len : sizeof(e->message) - 1;
        memcpy(e->message, text.data, len);
        e->message[len] = '\0';
    }
    if (json_read_string(r, "outcome", false, &text)) {
        /* An outcome that is not recognised guarantees nothing, so it counts as unknown. */
        bool not_applied = json_text_is(text, outcomes[OUTCOME_NOT_APPLIED]);
        e->outcome = not_applied ? OUTCOME_NOT_APPLIED : OUTCOME_UNKNOWN;
    }
    json_read_bool(r, "retryable", false, &e->retryable);
    e->has_version = json_read_u64(r, "version", false, &e->version);
    e->has_limit = json_read_u64(r, "limit", false, &e->limit);
    json_read_u64(r, "actual", false, &e->actual);
    json_read_u64(r, "retry_after_ms", false, &e->retry_after_ms);
    e->has_configuration_index =
        json_read_u64(r, "configuration_index", false, &e->configuration_index);
    e->has_oldest = json_read_u64(r, "oldest", false, &e->oldest);
    json_read_bool(r, "results_gone", false, &e->results_gone);
}

int api_error_decode(struct slice body, struct api_error *e, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct api_error found = {};
    struct json_reader r, inner;
    json_reader_init(&r, root, err);
    if (json_read_object(&r, "error", true, &inner)) {
        read_error(&inner, &found);
        json_read_close(&r, &inner, MEMBERS_MORE);
    }
    code = json_reader_end(&r, MEMBERS_MORE);
    if (code == 0)
        *e = found;
    json_decref(root);
    return code;
}
