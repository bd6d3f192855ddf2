/* The JSON of secondary indexes; see api_index.h. */
#include "lib/json/api_index.h"

#include <inttypes.h>

#include "lib/json/api.h"
#include "lib/json/json_internal.h"

static enum index_type read_type(struct json_reader *r)
{
    struct slice word;
    if (!json_read_string(r, "type", false, &word))
        return INDEX_STRING;
    for (enum index_type type = 0; type < INDEX_TYPES; type++)
        if (json_text_is(word, index_type_names[type]))
            return type;
    json_reader_fail(r, "type", "must be \"string\" or \"number\"");
    return INDEX_STRING;
}

int api_index_decode(struct slice body, struct index_definition *definition, struct buf *bytes,
                     struct err *err)
{
    json_t *root = nullptr;
    struct json_reader r;
    struct buf prefix;
    struct slice path;
    buf_init(bytes, body.len);
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    json_reader_init(&r, root, err);
    json_read_bytes(&r, "prefix", "prefix_base64", true, LIMIT_KEY_BYTES, &prefix);
    json_read_string(&r, "path", true, &path);
    definition->type = read_type(&r);
    code = json_reader_end(&r, MEMBERS_EXACT);
    if (code == 0) { /* decoding never makes a text longer, so both fit */
        buf_append(bytes, prefix.data, prefix.len);
        buf_append(bytes, path.data, path.len);
        definition->prefix = slice_of(bytes->data, prefix.len);
        definition->path = slice_of(bytes->data + prefix.len, path.len);
    }
    buf_release(&prefix);
    json_decref(root);
    return code;
}

int api_index_created_encode(kv_version version, bool created, struct buf *out)
{
    int code = json_put_u64_after(out, "{\"version\":", version);
    code = code ? code : json_put_bool_after(out, ",\"created\":", created);
    return code ? code : buf_append_byte(out, '}');
}

int api_index_encode(const struct index *index, struct buf *out)
{
    const struct index_definition *d = &index->definition;
    int code = buf_append_str(out, "{\"name\":");
    code = code ? code : json_quote(d->name, out);
    code = code ? code : buf_printf(out, ",\"id\":\"%" PRIu64 "\",", index->id);
    code = code ? code : json_bytes_member("prefix", d->prefix, out);
    code = code ? code : buf_append_str(out, ",\"path\":");
    code = code ? code : json_quote(d->path, out);
    code = code ? code : json_put_text_after(out, ",\"type\":", index_type_names[d->type]);
    code = code ? code : json_put_text_after(out, ",\"state\":", index_state_names[index->state]);
    code = code ? code : json_put_u64_after(out, ",\"done\":", index->done);
    code = code ? code : json_put_u64_after(out, ",\"truncated\":", index->truncated);
    return code ? code : buf_append_byte(out, '}');
}

int api_index_list_encode(const struct index *list, size_t count, kv_version version,
                          struct buf *out)
{
    int code = buf_append_str(out, "{\"indexes\":[");
    for (size_t i = 0; code == 0 && i < count; i++) {
        code = i == 0 ? 0 : buf_append_byte(out, ',');
        code = code ? code : api_index_encode(&list[i], out);
    }
    code = code ? code : json_put_u64_after(out, "],\"index\":", version);
    return code ? code : buf_append_byte(out, '}');
}
