/* The bodies of requests. Unknown fields are rejected, so that a misspelt one is not ignored. */
#include "lib/json/api.h"
#include "lib/json/json_internal.h"

int api_member_request_encode(const struct api_member_request *r, bool with_auto_promote,
                              struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "name", r->name, "url", r->url, "auto_promote",
                             JSON_IF(with_auto_promote, r->auto_promote), "if_silent",
                             JSON_IF_TRUE(r->if_silent));
}

int api_member_request_decode(struct slice body, bool with_auto_promote,
                              struct api_member_request *request, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct api_member_request found = {};
    struct json_reader r;
    json_reader_init(&r, root, err);
    json_read_name(&r, "name", true, found.name);
    json_read_url(&r, "url", true, found.url);
    if (!with_auto_promote || !json_read_bool(&r, "auto_promote", false, &found.auto_promote))
        found.auto_promote = true;
    if (!with_auto_promote)
        json_read_bool(&r, "if_silent", false, &found.if_silent);
    code = json_reader_end(&r, MEMBERS_EXACT);
    if (code == 0)
        *request = found;
    json_decref(root);
    return code;
}

int api_empty_request_decode(struct slice body, struct err *err)
{
    json_t *root = nullptr;
    if (body.len == 0)
        return 0;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct json_reader r;
    json_reader_init(&r, root, err);
    code = json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    return code;
}

int api_leader_request_decode(struct slice body, struct api_leader_request *request,
                              struct err *err)
{
    struct api_leader_request found = {};
    json_t *root = nullptr;
    if (body.len == 0) { /* no target is given, so the leader chooses the best follower */
        *request = found;
        return 0;
    }
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct json_reader r;
    json_reader_init(&r, root, err);
    json_read_name(&r, "to", false, found.to);
    code = json_reader_end(&r, MEMBERS_EXACT);
    if (code == 0)
        *request = found;
    json_decref(root);
    return code;
}

int api_prefer_request_encode(struct slice zone, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "zone", JSON_OR_NULL(zone.len > 0, zone));
}

int api_prefer_request_decode(struct slice body, char zone[LIMIT_ZONE_BYTES + 1], struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct json_reader r;
    json_reader_init(&r, root, err);
    json_read_zone(&r, "zone", true, zone);
    code = json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    return code;
}
