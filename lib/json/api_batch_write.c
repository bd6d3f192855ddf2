/* The JSON of a batch, written from its decoded form; see api.h. */
#include "lib/json/api.h"
#include "lib/json/json_internal.h"

enum { FIELD_OVERHEAD_BYTES = 33 };

/* Escapes can make text six times as long, so base64 is used where they would more than double it. */
static void put_bytes(struct json_writer *w, const char *name, struct slice bytes)
{
    const struct json_writer before = *w;
    const size_t start = w->out->len;
    if (json_fields(w, name, json_bytes(bytes)) == 0 &&
        w->out->len - start <= 2 * bytes.len + FIELD_OVERHEAD_BYTES)
        return;
    *w = before;
    w->out->len = start;
    json_fields(w, JSON_FORMAT("%s_base64", name), json_base64(bytes));
}

int api_batch_encode(struct slice writes, struct buf *out)
{
    struct json_writer *w = API_JSON_TO(out);
    json_begin(w, "ops", JSON_OPEN_ARRAY);
    for (struct command_write write; command_write_next(&writes, &write);) {
        json_begin(w, "op", write.op == COMMAND_PUT ? "put" : "delete");
        put_bytes(w, "key", write.key);
        if (write.op == COMMAND_PUT)
            put_bytes(w, "value", write.value);
        json_end(w);
    }
    return json_finish(w);
}
