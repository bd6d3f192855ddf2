/*
 * Translates between Protocol Buffers messages and their JSON form
 * (https://protobuf.dev/programming-guides/json/), with the options that etcd's gateway uses. Both
 * directions are driven by the messages' tables, build no tree, and take time and memory linear in
 * their input. They return ERR_BAD_REQUEST for bad input, and ERR_TOO_LARGE if `out` is full; what
 * they have appended is then incomplete.
 */
#ifndef RAFTKV_API_ETCD_TRANSCODE_H
#define RAFTKV_API_ETCD_TRANSCODE_H

#include "lib/net/grpc/protobuf.h"

enum {
    TRANSCODE_DEPTH_MAX = 100, /* messages within messages; a nested Txn takes two levels */
    TRANSCODE_FIELDS_MAX = 16, /* in one table */
};

/* Returns whether `text` has nothing but white space. */
bool transcode_at_end(struct slice text);
/*
 * Consumes one JSON object from `text`, and appends it as a message. Names may be spelled as in the
 * table or in camelCase, integers bare or quoted, enums by name or number, and bytes in either
 * alphabet of base64, with or without padding. Unknown fields and nulls are ignored. A field that
 * occurs twice is an error, and so is a second member of a oneof.
 */
int transcode_from_json(struct slice *text, const struct protobuf_message *m, struct buf *out,
                        struct err *err);
/* Appends a message as a JSON object on one line. Integers are quoted. Fields with default values
 * are left out, unless they are members of a oneof. */
int transcode_to_json(struct slice message, const struct protobuf_message *m, struct buf *out,
                      struct err *err);

/* Translates a large message in steps. Its field `bulk`, a repeated message, is written first. */
struct transcode_steps {
    const struct protobuf_message *message;
    const struct protobuf_field *bulk;
    struct slice rest; /* initially the whole message */
    struct buf others; /* the other fields so far; the caller initialises and releases it */
    bool begun;        /* an element has been written */
};
/* Consumes about `bytes` of `rest`. The JSON is complete once `rest` is empty, and this must not be
 * called again. */
int transcode_step(struct transcode_steps *s, size_t bytes, struct buf *out, struct err *err);

/* Writes a JSON string. If `text` is not UTF-8, all of its bytes above 127 become '?'. */
struct json_writer;
int transcode_quote(struct json_writer *w, struct slice text);

#endif
