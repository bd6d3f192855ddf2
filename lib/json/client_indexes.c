/* The JSON of indexes, as clients write and read it; see client_indexes.h. */
#include "lib/json/client_indexes.h"

#include <string.h>

#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api.h"
#include "lib/json/client_internal.h"
#include "lib/json/json_internal.h"
#include "lib/kv/command.h"

/* Returns the position of the field's text among `words`. */
static unsigned read_word(struct json_reader *r, const char *name, const char *const *words,
                          unsigned count)
{
    struct slice text;
    if (json_read_string(r, name, true, &text)) {
        for (unsigned i = 0; i < count; i++)
            if (json_text_is(text, words[i]))
                return i;
        json_reader_fail(r, name, "has an unknown value");
    }
    return 0;
}

static void read_index(struct json_reader *r, void *out)
{
    struct reply_index *index = out;
    char id[DECIMAL_BYTES];
    if (json_read_text(r, "name", true, index->name, sizeof(index->name)) &&
        !member_name_valid(index->name, strlen(index->name)))
        json_reader_fail(r, "name", "is not the name of an index");
    if (json_read_text(r, "id", true, id, sizeof(id)) && opt_parse_uint(id, &index->id) != 0)
        json_reader_fail(r, "id", "must be a decimal number");
    json_read_bytes(r, "prefix", "prefix_base64", true, LIMIT_KEY_BYTES, &index->prefix);
    json_read_bytes(r, "path", "path_base64", true, INDEX_PATH_BYTES, &index->path);
    index->type = (enum index_type)read_word(r, "type", index_type_names, INDEX_TYPES);
    index->state = (enum index_state)read_word(r, "state", index_state_names, INDEX_STATES);
    json_read_u64(r, "done", true, &index->done);
    json_read_u64(r, "truncated", true, &index->truncated);
}

static void read_all(struct json_reader *r, void *out)
{
    struct reply_indexes *all = out;
    all->list = reply_read_list(r, "indexes", true, read_index, sizeof(*all->list), &all->count);
}

static void read_single(struct json_reader *r, void *out)
{
    struct reply_indexes *one = out;
    one->list = mem_zalloc(sizeof(*one->list));
    one->count = 1;
    read_index(r, one->list);
}

int reply_indexes_decode(struct slice body, bool single, struct reply_indexes *out, struct err *err)
{
    *out = (struct reply_indexes){};
    int code = reply_decode(body, single ? read_single : read_all, out, err);
    if (code != 0)
        reply_indexes_release(out);
    return code;
}

void reply_indexes_release(struct reply_indexes *indexes)
{
    for (size_t i = 0; i < indexes->count; i++) {
        buf_release(&indexes->list[i].prefix);
        buf_release(&indexes->list[i].path);
    }
    mem_free(indexes->list);
    *indexes = (struct reply_indexes){};
}

int request_index_encode(const struct index_definition *definition, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "type", index_type_names[definition->type], "path",
                             definition->path, "prefix", json_bytes(definition->prefix));
}

struct change {
    uint64_t *version;
    bool *created;
};

static void read_change(struct json_reader *r, void *out)
{
    const struct change *change = out;
    json_read_u64(r, "version", true, change->version);
    if (change->created)
        json_read_bool(r, "created", true, change->created);
}

int reply_index_change_decode(struct slice body, uint64_t *version, bool *created, struct err *err)
{
    return reply_decode(body, read_change, &(struct change){version, created}, err);
}
