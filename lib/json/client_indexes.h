/* The JSON of indexes, as clients write and read it. The decoders follow the rules of client_replies.h. */
#ifndef RAFTKV_JSON_CLIENT_INDEXES_H
#define RAFTKV_JSON_CLIENT_INDEXES_H

#include "lib/kv/index/index.h"

/* See struct index. */
struct reply_index {
    char name[INDEX_NAME_BYTES + 1];
    uint64_t id;
    struct buf prefix, path;
    enum index_type type;
    enum index_state state;
    uint64_t done, truncated;
};
struct reply_indexes {
    struct reply_index *list;
    size_t count;
};
/* Reads the reply to GET /indexes or, with `single`, to GET /indexes/NAME. */
int reply_indexes_decode(struct slice body, bool single, struct reply_indexes *out,
                         struct err *err);
void reply_indexes_release(struct reply_indexes *indexes);

/* Appends the body of PUT /indexes/NAME. The definition must be valid. */
int request_index_encode(const struct index_definition *definition, struct buf *out);
/* Reads the reply to a creation or, if `created` is NULL, to a drop. */
int reply_index_change_decode(struct slice body, uint64_t *version, bool *created, struct err *err);

#endif
