/*
 * Walks an arbitrary JSON object, for programs that display a node's response without knowing
 * each of its fields.
 */
#ifndef RAFTKV_JSON_WALK_H
#define RAFTKV_JSON_WALK_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

enum { JSON_WALK_PATH_BYTES = 256 };

/* `path` is like "name", "index.commit" or "members[0].name". `text` is an unquoted string, a
 * number, "true", "false" or "null". Both are valid only during the call. Returning nonzero ends
 * the walk. */
typedef int json_walk_each(void *argument, const char *path, struct slice text);

/* Visits every scalar in document order. If `each` is NULL, only checks that `text` is one JSON
 * object. Returns ERR_BAD_REQUEST if it is not, or if a path is longer than
 * JSON_WALK_PATH_BYTES. Otherwise returns the last result of `each`. */
int json_walk(struct slice text, json_walk_each *each, void *argument, struct err *err);

#endif
