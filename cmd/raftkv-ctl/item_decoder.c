#include "cmd/raftkv-ctl/item_decoder.h"

#include <inttypes.h>

#include "lib/base/hash.h"

static const char *const formats[] = {
    [ITEM_OF_DUMP] = "dump", [ITEM_OF_ETCD] = "etcd", [ITEM_OF_CONSUL] = "consul"};

void item_decoder_init(struct item_decoder *d, const char *command, int format)
{
    *d = (struct item_decoder){.command = command, .format = format, .origin = ITEM_OF_NOTHING};
    item_stream_init(&d->stream, ITEM_JSON_BYTES);
}

void item_decoder_release(struct item_decoder *d)
{
    item_stream_release(&d->stream);
}

/* Decodes an item outside an array that has the fields of an export, and corrects `origin` if the
 * item is not in base64. Such a line may have been decoded already, for example by jq. */
static int decode_line(struct item_fields *fields, enum item_origin *origin,
                       struct reply_item *item, struct err *err)
{
    if (item_stream_decode(fields, *origin, item, err) != 0)
        return item_stream_decode(fields, *origin = ITEM_OF_DUMP, item, err);
    const struct buf *decoded = *origin == ITEM_OF_ETCD ? &item->key : &item->value;
    if (utf8_valid(decoded->data, decoded->len))
        return 0;
    reply_item_release(item);
    return err_set(err, ERR_USAGE,
                   "it may or may not be in base64; give --format %s or --format dump",
                   formats[*origin]);
}

static int decode_item(struct item_decoder *d, struct item_fields *fields, enum item_origin origin,
                       struct reply_item *item, struct err *err)
{
    if (d->format >= 0)
        return item_stream_decode(fields, (enum item_origin)d->format, item, err);
    const bool is_certain = origin == ITEM_OF_DUMP || origin == d->origin || d->stream.is_nested;
    int code = is_certain ? item_stream_decode(fields, origin, item, err)
                          : decode_line(fields, &origin, item, err);
    /* An empty value, as that of a folder, is the same with and without base64. */
    if (code != 0 || origin == d->origin ||
        (!is_certain && origin == ITEM_OF_CONSUL && item->value.len == 0))
        return code;
    if (d->origin < ITEM_OF_NOTHING && origin < ITEM_OF_NOTHING) {
        reply_item_release(item);
        return err_set(err, ERR_USAGE,
                       "it has the format %s, and the items before it %s; give --format",
                       formats[origin], formats[d->origin]);
    }
    if (origin != ITEM_OF_DUMP)
        ctl_note("%s: this is an export of %s, so its base64 is decoded", d->command,
                 origin == ITEM_OF_ETCD ? "etcd" : "Consul");
    d->origin = origin;
    return 0;
}

/* Notes whether the item is evidence for or against undecoded base64. Only an item in an array can
 * be evidence for it, because consul kv import reads only arrays. */
static void note_look(struct item_decoder *d, const struct reply_item *item,
                      const struct item_details *details)
{
    if (d->has_plain)
        return;
    const enum item_look look =
        d->format < 0 && d->origin == ITEM_OF_DUMP && d->stream.is_nested && details->fits_consul
            ? item_stream_look(slice_of(item->value.data, item->value.len))
            : LOOKS_PLAIN;
    d->has_plain = look == LOOKS_PLAIN;
    d->has_base64 |= look == LOOKS_BASE64;
}

static int read_fields(struct item_decoder *d, struct item_fields *fields, struct reply_item *item,
                       struct item_details *details, struct err *err)
{
    const enum item_origin origin = item_stream_origin(fields);
    int code = item_stream_details(fields, details, err);
    d->stream.is_partial = details->is_partial;
    if (code != 0 || origin == ITEM_OF_NOTHING)
        return code;
    code = decode_item(d, fields, origin, item, err);
    if (code != 0)
        return code;
    note_look(d, item, details);
    d->has_values |= item->has_value;
    return 0;
}

int item_decoder_read(struct item_decoder *d, struct slice text, struct reply_item *item,
                      struct item_details *details, struct err *err)
{
    struct item_fields fields;
    *item = (struct reply_item){};
    int code = item_stream_parse(text, &fields, err);
    if (code == 0) {
        code = read_fields(d, &fields, item, details, err);
        item_fields_release(&fields);
    }
    if (code != 0)
        err_prefix(err, "line %" PRIu64, d->stream.item_line);
    return code;
}

int item_decoder_check_base64(const struct item_decoder *d, struct err *err)
{
    if (!d->has_base64 || d->has_plain)
        return 0;
    return err_set(err, ERR_USAGE,
                   "all values look like base64, as in a file for consul kv import; give "
                   "--format consul to decode them, or --format dump to store them as they are");
}
