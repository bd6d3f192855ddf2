/* The JSON of a batch, written from its decoded form; see api.h. */
#include "lib/json/api.h"
#include "lib/json/json_internal.h"

enum { MEMBER_OVERHEAD_BYTES = 32 };

/* Escapes can make text six times as long, so base64 is used where they would more than double it. */
static int put_bytes(const char *name, struct slice bytes, struct buf *out)
{
    size_t start = out->len;
    if (json_bytes_member(name, bytes, out) == 0 &&
        out->len - start <= 2 * bytes.len + MEMBER_OVERHEAD_BYTES)
        return 0;
    out->len = start;
    int code = buf_printf(out, "\"%s_base64\":", name);
    return code ? code : json_put_base64(out, bytes);
}

static int put_write(const struct command_write *w, struct buf *out)
{
    bool put = w->op == COMMAND_PUT;
    int code = buf_append_str(out, put ? "{\"op\":\"put\"," : "{\"op\":\"delete\",");
    code = code ? code : put_bytes("key", w->key, out);
    if (put) {
        code = code ? code : buf_append_byte(out, ',');
        code = code ? code : put_bytes("value", w->value, out);
    }
    return code ? code : buf_append_byte(out, '}');
}

int api_batch_encode(struct slice writes, struct buf *out)
{
    struct command_write w;
    int code = buf_append_str(out, "{\"ops\":[");
    for (bool first = true; code == 0 && command_write_next(&writes, &w); first = false) {
        code = first ? 0 : buf_append_byte(out, ',');
        code = code ? code : put_write(&w, out);
    }
    return code ? code : buf_append_str(out, "]}");
}
