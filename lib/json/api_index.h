/* The JSON of secondary indexes, on the node's side. See api.h for the rules. */
#ifndef RAFTKV_JSON_API_INDEX_H
#define RAFTKV_JSON_API_INDEX_H

#include "lib/kv/index/index.h"

/* Decodes the body of PUT /indexes/NAME into all fields but the name; index_create_append checks the
 * path. The slices point into `bytes`, which the caller must release, also after an error. */
int api_index_decode(struct slice body, struct index_definition *definition, struct buf *bytes,
                     struct err *err);

int api_index_created_encode(kv_version version, bool created, struct buf *out);
int api_index_encode(const struct index *index, struct buf *out);
int api_index_list_encode(const struct index *list, size_t count, kv_version version,
                          struct buf *out);

#endif
