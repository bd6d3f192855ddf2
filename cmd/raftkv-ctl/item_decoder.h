/* Decodes the items of a dump, or of an export of etcd or Consul, and finds out which of those a file is. */
#ifndef RAFTKV_CMD_CTL_ITEM_DECODER_H
#define RAFTKV_CMD_CTL_ITEM_DECODER_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/json/item_stream.h"

struct item_decoder {
    const char *command;
    int format; /* the enum item_origin that --format names, or -1 */
    struct item_stream stream;
    enum item_origin origin;    /* of the items so far; ITEM_OF_NOTHING before the first */
    bool has_values;            /* an item so far has had a value */
    bool has_plain, has_base64; /* an item so far is evidence against, or for, undecoded base64 */
};

void item_decoder_init(struct item_decoder *d, const char *command, int format);
void item_decoder_release(struct item_decoder *d);
/* Decodes the text that d->stream has just yielded. After a success, the caller releases `item`. Its key is empty if the text
 * is a page without keys. */
[[nodiscard]] int item_decoder_read(struct item_decoder *d, struct slice text,
                                    struct reply_item *item, struct item_details *details,
                                    struct err *err);
/* Fails if the values so far seem to be in base64. Only many items show that, because consul kv import needs no field besides
 * the key and the value. */
[[nodiscard]] int item_decoder_check_base64(const struct item_decoder *d, struct err *err);

#endif
