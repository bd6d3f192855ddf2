/* The response to POST /batch. */
#include "lib/json/api.h"
#include "lib/json/json_internal.h"

int api_batch_reply_encode(struct slice writes, const struct apply_result *result, struct buf *out)
{
    struct json_writer *w = API_JSON_TO(out);
    struct command_write write;
    uint64_t puts = 0;
    for (struct slice rest = writes; command_write_next(&rest, &write);)
        puts += write.op == COMMAND_PUT;
    json_begin(w, "version", result->version, "timestamp", result->timestamp_ms, "puts", puts,
               "deletes", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; command_write_next(&writes, &write); i++)
        if (write.op == COMMAND_DELETE)
            json_write_object(w, "key", json_bytes(write.key), "deleted",
                              batch_existed(result->batch_existed, i));
    return json_finish(w);
}

int api_batch_reply_decode(struct slice body, struct api_batch_reply *reply, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct api_batch_reply found = {};
    struct json_reader r, inner;
    json_reader_init(&r, root, err);
    json_read_u64(&r, "version", true, &found.version);
    json_read_u64(&r, "timestamp", true, &found.timestamp_ms);
    json_read_u64(&r, "puts", true, &found.puts);
    const json_t *deletes = json_read_array(&r, "deletes", true);
    for (size_t i = 0; i < json_array_size(deletes); i++) {
        bool deleted;
        if (!json_read_element(&r, "deletes", deletes, i, &inner))
            break;
        json_read_bool(&inner, "deleted", true, &deleted);
        json_read_close(&r, &inner, MEMBERS_MORE);
        found.deletes++;
        found.deleted += deleted;
    }
    code = json_reader_end(&r, MEMBERS_MORE);
    if (code == 0)
        *reply = found;
    json_decref(root);
    return code;
}

int api_batch_result_decode(struct slice body, struct slice writes, struct apply_result *result,
                            struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct json_reader r, inner;
    struct command_write w;
    size_t seen = 0;
    json_reader_init(&r, root, err);
    json_read_u64(&r, "version", true, &result->version);
    json_read_u64(&r, "timestamp", true, &result->timestamp_ms);
    const json_t *deletes = json_read_array(&r, "deletes", true);
    for (uint32_t i = 0; command_write_next(&writes, &w); i++) {
        bool deleted = false;
        if (w.op != COMMAND_DELETE)
            continue;
        if (seen == json_array_size(deletes)) {
            json_reader_fail(&r, "deletes", "has too few elements");
            break;
        }
        if (!json_read_element(&r, "deletes", deletes, seen++, &inner))
            break;
        json_read_bool(&inner, "deleted", true, &deleted);
        json_read_close(&r, &inner, MEMBERS_MORE);
        result->batch_existed[i / 8] |= (uint8_t)(deleted << (i % 8));
    }
    code = json_reader_end(&r, MEMBERS_MORE);
    json_decref(root);
    return code;
}
