/* Reads a configuration file: a flat JSON object in which a list may be an array. */
#ifndef RAFTKV_JSON_CONFIG_H
#define RAFTKV_JSON_CONFIG_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

/* Like json_flat_object, but a field for which `is_list` holds may be an array of strings. `each`
 * gets them separated by commas, or NULL for an empty array. */
int json_config_object(struct slice body, bool (*is_list)(const char *name),
                       int (*each)(void *, const char *name, const char *text, struct err *err),
                       void *argument, struct err *err);

#endif
