/* Reads a configuration in YAML, through libyaml: a mapping whose values may be mappings once more. */
#ifndef RAFTKV_BASE_YAML_FILE_H
#define RAFTKV_BASE_YAML_FILE_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

/* Receives one setting. `section` is the key of the enclosing mapping, or NULL at the top. The items
 * of a list are joined by commas. The strings are valid only during the call. */
typedef int yaml_file_setting(void *self, const char *section, const char *key, const char *value,
                              struct err *err);

/* Passes each setting of the first document to `each`, except those that are null. Returns the first
 * error of `each`, or ERR_USAGE; the message then begins with the number of the line. */
int yaml_file_read(struct slice text, yaml_file_setting *each, void *self, struct err *err);

#endif
