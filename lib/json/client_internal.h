/* What the decoders of client_replies.h and client_auth.h share. */
#ifndef RAFTKV_JSON_CLIENT_INTERNAL_H
#define RAFTKV_JSON_CLIENT_INTERNAL_H

#include "lib/json/json_internal.h"

typedef void object_reader(struct json_reader *r, void *out);

int reply_decode(struct slice body, object_reader *read, void *out, struct err *err);
/* Returns the objects of an array in new memory. After an error the last one is incomplete. */
void *reply_read_list(struct json_reader *r, const char *name, bool required, object_reader *read,
                      size_t size, size_t *count);

#endif
