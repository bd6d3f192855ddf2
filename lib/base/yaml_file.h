/* Reads a configuration in YAML, through libyaml: a mapping whose values may be mappings once more. */
#ifndef RAFTKV_BASE_YAML_FILE_H
#define RAFTKV_BASE_YAML_FILE_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

/* The strings are valid only during the call that receives them. */
struct yaml_setting {
    const char *section; /* the key of the enclosing mapping, or NULL at the top */
    const char *key;
    const char *value; /* the items of a list are joined by commas */
    /* Why the value cannot be given as a text, or NULL. This matters only if the key is known. */
    const char *flaw;
};

typedef int yaml_file_setting(void *self, const struct yaml_setting *setting, struct err *err);

/* Passes each setting of the first document to `each`, except those that are null. Returns the first
 * error of `each`, or ERR_USAGE; the message then begins with the number of the line. */
int yaml_file_read(struct slice text, yaml_file_setting *each, void *self, struct err *err);

/* Parses a number of YAML whose value is whole, such as 1_000, 0b11, 0o17, 2.0 or 8.589934592e+09. */
bool yaml_file_whole_number(const char *text, int64_t *value);

#endif
