/*
 * The JSON of an error: {"error":{"code":…,"message":…,"outcome":…,"retryable":…}}. Some codes
 * have additional fields.
 */
#include <string.h>

#include "lib/json/api.h"
#include "lib/json/api_write.h"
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

void api_error_fields(struct json_writer *w, const struct api_error *e)
{
    json_fields(w, "error", JSON_OPEN_OBJECT, "code", err_name(public_code(e->code)), "message",
                e->message, "outcome", JSON_IF(e->outcome != OUTCOME_NONE, outcomes[e->outcome]),
                "retryable", e->retryable, "version", JSON_IF(e->has_version, e->version));
    if (e->owner) {
        json_fields(w, "owner", JSON_OPEN_OBJECT);
        api_range_fields(w, (struct key_range){e->owner->start, e->owner->end});
        json_fields(w, "cluster", e->owner->cluster, "epoch", e->owner->epoch, "urls",
                    json_split(e->owner->urls));
        json_end(w);
    }
    if (e->has_limit)
        json_fields(w, "limit", e->limit, "actual", e->actual);
    json_fields(w, "retry_after_ms", JSON_IF_NONZERO(e->retry_after_ms), "configuration_index",
                JSON_IF(e->has_configuration_index, e->configuration_index), "oldest",
                JSON_IF(e->has_oldest, e->oldest), "primary",
                JSON_IF(e->primary, json_split(slice_str(e->primary))));
    if (e->found_count > 0) {
        json_fields(w, "found", JSON_OPEN_ARRAY);
        for (const struct api_found *f = e->found; f < e->found + e->found_count; f++)
            json_write_object(w, "key", json_bytes(f->key), "version", f->version, "held", f->held,
                              "fence", JSON_IF_TRUE(f->fence));
        json_end(w);
    }
    json_fields(w, "results_gone", JSON_IF_TRUE(e->results_gone));
    json_end(w);
}

int api_error_encode(const struct api_error *e, struct buf *out)
{
    struct json_writer *w = API_JSON_TO(out);
    json_write(w, JSON_OPEN_OBJECT);
    api_error_fields(w, e);
    return json_end(w);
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
