/*
 * The client's calls for secondary indexes. They follow the rules of client.h, and need CLIENT_HTTP.
 * Fences do not apply to them. Lookups are client_scan and client_lookup_count.
 */
#ifndef RAFTKV_CLIENT_INDEXES_H
#define RAFTKV_CLIENT_INDEXES_H

#include "lib/client/client.h"
#include "lib/json/client_indexes.h"

/* Returns as soon as the index exists, which may be before it is ready. Sets reply->version, and
 * `created`, which is false if the same index existed already. Fails with ERR_INDEX_EXISTS if the name
 * is taken by a different one, and with ERR_TOO_LARGE if there are INDEXES_MAX. */
int client_index_create(struct client *c, const struct index_definition *definition,
                        struct client_reply *reply, bool *created, struct err *err);
/* Sets reply->version. Fails with ERR_NOT_FOUND if there is no such index. */
int client_index_drop(struct client *c, const char *name, struct client_reply *reply,
                      struct err *err);
/* Fetches all indexes whose prefix the caller may read or, unless `name` is NULL, exactly one. After
 * a success, the caller releases `out` with reply_indexes_release. */
int client_indexes(struct client *c, const char *name, struct client_reply *reply,
                   struct reply_indexes *out, struct err *err);

#endif
