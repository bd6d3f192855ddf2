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
    return json_write_object(API_JSON_TO(out), "version", version, "created", created);
}

static int put_index(struct json_writer *w, const struct index *index)
{
    const struct index_definition *d = &index->definition;
    return json_write_object(w, "name", d->name, "id", json_decimal(index->id), "prefix",
                             json_bytes(d->prefix), "path", d->path, "type",
                             index_type_names[d->type], "state", index_state_names[index->state],
                             "done", index->done, "truncated", index->truncated);
}

int api_index_encode(const struct index *index, struct buf *out)
{
    return put_index(API_JSON_TO(out), index);
}

int api_index_list_encode(const struct index *list, size_t count, kv_version version,
                          struct buf *out)
{
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "indexes", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < count; i++)
        put_index(w, &list[i]);
    json_end(w);
    json_fields(w, "index", version);
    return json_end(w);
}
