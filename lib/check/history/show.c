/* Formats operations as text. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/check/history/check_internal.h"
#include "lib/check/history/proof.h"

enum { SHOWN_BYTES = 48, SHOWN_ITEMS = 8 };

static int put_quoted(struct buf *out, struct slice s)
{
    int code = buf_append_byte(out, '"');
    for (size_t i = 0; i < s.len && code == 0; i++) {
        uint8_t c = s.data[i];
        if (c == '"' || c == '\\')
            code = buf_printf(out, "\\%c", c);
        else if (c < 0x20 || c >= 0x7f)
            code = buf_printf(out, "\\x%02x", c);
        else
            code = buf_append_byte(out, c);
    }
    return code == 0 ? buf_append_byte(out, '"') : code;
}

/* Abbreviates a long string to its two ends, and adds a checksum to distinguish strings that
 * differ only in the middle. */
int show_bytes(struct buf *out, struct slice s)
{
    const size_t half = SHOWN_BYTES / 2;
    if (s.len <= SHOWN_BYTES)
        return put_quoted(out, s);
    int code = put_quoted(out, slice_of(s.data, half));
    if (code == 0)
        code = buf_append_str(out, "…");
    if (code == 0)
        code = put_quoted(out, slice_of(s.data + s.len - half, half));
    return code == 0
               ? buf_printf(out, " (%zu bytes, crc %08" PRIx32 ")", s.len, crc32c(0, s.data, s.len))
               : code;
}

static int put_value(const struct history *h, uint32_t value, struct buf *out)
{
    return value ? show_bytes(out, intern_get(&h->values, value)) : buf_append_str(out, "absent");
}

static int put_key(const struct history *h, uint32_t key, struct buf *out)
{
    return key ? show_bytes(out, intern_get(&h->keys, key)) : buf_append_str(out, "\"\"");
}

static int put_items(const struct history *h, const struct history_operation *op, struct buf *out)
{
    int code = buf_append_str(out, "{");
    for (uint32_t i = 0; i < op->item_count && i < SHOWN_ITEMS && code == 0; i++) {
        const struct history_item *item = &h->items[op->items + i];
        code = buf_append_str(out, i > 0 ? ", " : "");
        if (code == 0)
            code = put_key(h, item->key, out);
        if (code == 0)
            code = buf_append_str(out, ": ");
        if (code == 0)
            code = put_value(h, item->value, out);
    }
    if (code == 0 && op->item_count > SHOWN_ITEMS)
        code = buf_printf(out, ", %" PRIu32 " more", op->item_count - SHOWN_ITEMS);
    return code == 0 ? buf_append_byte(out, '}') : code;
}

/* Prints the arguments and the response, which follow the key. */
static int put_rest(const struct history *h, const struct history_operation *op, struct buf *out)
{
    int code = 0;
    switch ((enum history_kind)op->kind) {
    case HISTORY_GET:
        code = buf_append_str(out, " -> ");
        return code == 0 ? put_value(h, op->value, out) : code;
    case HISTORY_PUT:
    case HISTORY_APPEND:
        code = buf_append_byte(out, ' ');
        return code == 0 ? put_value(h, op->value, out) : code;
    case HISTORY_CAS:
        code = buf_append_str(out, " from ");
        if (code == 0)
            code = put_value(h, op->expect, out);
        if (code == 0)
            code = buf_append_str(out, " to ");
        return code == 0 ? put_value(h, op->value, out) : code;
    case HISTORY_DELETE:
        if (op->existed == HISTORY_MAY_EXIST)
            return 0;
        return buf_append_str(out, op->existed == HISTORY_EXISTED ? " -> was present"
                                                                  : " -> was absent");
    case HISTORY_SCAN:
        code = buf_append_str(out, " -> ");
        return code == 0 ? put_items(h, op, out) : code;
    case HISTORY_BATCH: return put_items(h, op, out);
    }
    return code;
}

int history_operation_text(const struct history *h, const struct history_operation *op,
                           struct buf *out)
{
    int code = buf_printf(out, "%s ", history_kind_name(op->kind));
    if (code == 0 && op->kind != HISTORY_BATCH)
        code = put_key(h, op->key, out);
    if (code == 0)
        code = put_rest(h, op, out);
    if (code == 0 && op->version)
        code = buf_printf(out, ", version %" PRIu64, op->version);
    if (code == 0 && op->index)
        code = buf_printf(out, ", index %" PRIu64, op->index);
    if (code == 0 && op->outcome == HISTORY_UNKNOWN)
        code = buf_append_str(out, ", outcome unknown");
    return code;
}

int history_part_text(const struct history_part *p, struct buf *out)
{
    if (p->key_count != 1)
        return buf_printf(out, "%" PRIu32 " keys", p->key_count);
    int code = buf_append_str(out, "key ");
    return code == 0 ? put_key(p->history, p->keys[0], out) : code;
}

void history_methods_text(const struct history_parts *parts, const struct history_report *report,
                          char out[HISTORY_METHODS_BYTES])
{
    static const char *const how[METHOD_COUNT] = {[METHOD_INDEX] = "against the log order",
                                                  [METHOD_ZONES] = "by unique values",
                                                  [METHOD_SEARCH] = "by trying all orders"};
    bool groups = false;
    size_t len = 0;
    for (uint32_t i = 0; i < parts->count; i++)
        groups = groups || parts->parts[i].key_count > 1;
    out[0] = '\0';
    for (int m = 0; m < METHOD_COUNT && len < HISTORY_METHODS_BYTES; m++) {
        if (report->parts[m] == 0)
            continue;
        len +=
            (size_t)snprintf(out + len, HISTORY_METHODS_BYTES - len, "%s%" PRIu32 " %s%s %s%s (%s)",
                             len > 0 ? ", " : "", report->parts[m], groups ? "key group" : "key",
                             report->parts[m] == 1 ? "" : "s", len > 0 ? "" : "checked ", how[m],
                             history_method_name((enum history_method)m));
    }
}
