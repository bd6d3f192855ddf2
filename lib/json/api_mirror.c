#include "lib/json/api_mirror.h"

#include <string.h>

#include "lib/json/api_watch.h"
#include "lib/json/json_internal.h"
#include "lib/kv/version_jump.h"

/* ---- writing ---- */

static struct json_value cluster_or_null(struct digest id)
{
    return JSON_OR_NULL(!digest_equal(id, (struct digest){}), id);
}

int api_mirror_encode(const struct api_mirror *m, struct buf *out)
{
    const struct mirror_side *side = &m->side;
    const bool heard = m->partner_heard;
    return json_write_object(
        API_JSON_TO(out), "role", mirror_role_names[side->role], "cluster",
        cluster_or_null(m->cluster), "partner", cluster_or_null(side->partner), "urls",
        json_split(slice_str(m->urls)), "epoch", side->epoch, "version", side->version, "copied",
        m->copied, "parted", JSON_OR_NULL(side->parted > 0, side->parted), "partner_role",
        JSON_OR_NULL(heard, mirror_role_names[m->partner_role]), "partner_version",
        JSON_OR_NULL(heard, m->partner_version), "silent_ms", m->silent_ms, "lag_ms", m->lag_ms,
        "lag_known", m->lag_known, "broken", m->broken, "problem",
        JSON_OR_NULL(m->problem[0], m->problem));
}

int api_mirror_partner_encode(const struct mirror_step *step, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "cluster", cluster_or_null(step->partner), "urls",
                             json_split(step->urls), "fixed", step->fixed);
}

int api_lost_begin(struct buf *out)
{
    return json_begin(JSON_TO(out), "events", JSON_OPEN_ARRAY);
}

int api_lost_end(const struct api_lost *page, struct buf *out)
{
    struct json_writer *w = json_resume(API_JSON_TO(out), "{[");
    json_end(w);
    json_fields(w, "parted", page->parted, "complete", page->complete, "users_lost",
                page->users_lost, "next", page->next);
    return json_end(w);
}

/* ---- reading ---- */

static bool is_one_url(struct slice text)
{
    return text.len > 0 && !memchr(text.data, ',', text.len) && mirror_urls_valid(text);
}

size_t json_read_urls(struct json_reader *r, const char *name, char *out)
{
    const json_t *list = json_read_array(r, name, true);
    size_t count = list ? json_array_size(list) : 0, len = 0;
    out[0] = '\0';
    if (count > RAFT_MEMBERS_MAX)
        json_reader_fail(r, name, "has more than %d elements", RAFT_MEMBERS_MAX);
    for (size_t i = 0; r->code == 0 && i < count; i++) {
        const json_t *item = json_array_get(list, i);
        const struct slice url = slice_of(json_string_value(item), json_string_length(item));
        if (!is_one_url(url)) {
            json_reader_fail(r, name, "must have one URL of at most %d bytes in each element",
                             LIMIT_URL_BYTES);
            break;
        }
        if (i > 0)
            out[len++] = ',';
        memcpy(out + len, url.data, url.len + 1);
        len += url.len;
    }
    return count;
}

static bool is_given(const struct json_reader *r, const char *name)
{
    const json_t *value = json_object_get(r->object, name);
    return value && !json_is_null(value);
}

static enum mirror_role read_role(struct json_reader *r, const char *name)
{
    struct slice text;
    json_read_string(r, name, true, &text);
    for (enum mirror_role role = 0; role < MIRROR_ROLES; role++)
        if (json_text_is(text, mirror_role_names[role]))
            return role;
    json_reader_fail(r, name, "is a role that this release does not know");
    return MIRROR_NONE;
}

static void read_mirror(struct json_reader *r, struct api_mirror *m)
{
    struct slice problem;
    m->side.role = read_role(r, "role");
    if (is_given(r, "cluster"))
        json_read_hex128(r, "cluster", true, &m->cluster);
    if (is_given(r, "partner"))
        json_read_hex128(r, "partner", true, &m->side.partner);
    json_read_urls(r, "urls", m->urls);
    json_read_u64(r, "epoch", true, &m->side.epoch);
    json_read_u64(r, "version", true, &m->side.version);
    json_read_u64(r, "copied", true, &m->copied);
    if (is_given(r, "parted"))
        json_read_u64(r, "parted", true, &m->side.parted);
    m->partner_heard = is_given(r, "partner_role");
    if (m->partner_heard) {
        m->partner_role = read_role(r, "partner_role");
        json_read_u64(r, "partner_version", true, &m->partner_version);
    }
    json_read_u64(r, "silent_ms", true, &m->silent_ms);
    json_read_u64(r, "lag_ms", true, &m->lag_ms);
    json_read_bool(r, "lag_known", true, &m->lag_known);
    json_read_bool(r, "broken", true, &m->broken);
    /* A long text can safely be truncated, because only people read it. */
    if (is_given(r, "problem") && json_read_string(r, "problem", true, &problem)) {
        size_t len = problem.len < sizeof(m->problem) ? problem.len : sizeof(m->problem) - 1;
        memcpy(m->problem, problem.data, len);
    }
}

int api_mirror_decode(struct slice body, struct api_mirror *m, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct api_mirror found = {};
    struct json_reader r;
    json_reader_init(&r, root, err);
    read_mirror(&r, &found);
    code = json_reader_end(&r, MEMBERS_MORE);
    if (code == 0)
        *m = found;
    json_decref(root);
    return code;
}

int api_mirror_partner_decode(struct slice body, struct mirror_step *step,
                              char urls[MIRROR_URLS_BYTES], struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct json_reader r;
    json_reader_init(&r, root, err);
    json_read_hex128(&r, "cluster", true, &step->partner);
    if (digest_equal(step->partner, (struct digest){}))
        json_reader_fail(&r, "cluster", "must be the id of the other cluster");
    if (json_read_urls(&r, "urls", urls) == 0)
        json_reader_fail(&r, "urls", "must have the URL of at least one member");
    step->urls = slice_str(urls);
    json_read_bool(&r, "fixed", false, &step->fixed);
    code = json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    return code;
}

int api_mirror_promotion_encode(kv_version above, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "above_version", JSON_IF_NONZERO(above));
}

int api_mirror_promotion_decode(struct slice body, kv_version *above, struct err *err)
{
    json_t *root = nullptr;
    *above = 0;
    int code =
        json_parse_object(body.len > 0 ? body : slice_str("{}"), LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct json_reader r;
    json_reader_init(&r, root, err);
    json_read_u64(&r, "above_version", false, above);
    if (*above >= JUMP_VERSION_MAX)
        json_reader_fail(&r, "above_version", "must be below 9000000000000000");
    code = json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    return code;
}

bool api_error_primary_decode(struct slice body, char urls[MIRROR_URLS_BYTES])
{
    json_t *root = nullptr;
    struct json_reader r, inner;
    if (json_parse_object(body, LIMIT_JSON_DEPTH, &root, nullptr) < 0)
        return false;
    json_reader_init(&r, root, nullptr);
    bool found = json_read_object(&r, "error", true, &inner) &&
                 json_read_urls(&inner, "primary", urls) > 0 && inner.code == 0;
    json_decref(root);
    return found;
}
