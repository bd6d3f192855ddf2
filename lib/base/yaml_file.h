/* Reads YAML through libyaml: either a configuration, whose values may be mappings of one further
 * level, or a tree of any depth. */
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

/* A member of a tree. The slices are valid only during the call that receives them. */
struct yaml_member {
    unsigned depth; /* the number of members that enclose it */
    size_t line;
    struct slice name, value; /* as they were typed, without quotes and escapes */
    bool is_mapping;          /* its members follow it, and it has no value */
};

typedef int yaml_file_member(void *self, const struct yaml_member *member, struct err *err);

/* Passes each member of a tree of mappings and scalars to `each`, which must limit the depth. Lists, nulls, tags that change a
 * value, and further documents are refused. Returns the first error of `each`, or ERR_USAGE. */
int yaml_file_walk(struct slice text, yaml_file_member *each, void *self, struct err *err);

/* Parses a number of YAML whose value is whole, such as 1_000, 0b11, 0o17, 2.0 or 8.589934592e+09. */
bool yaml_file_whole_number(const char *text, int64_t *value);

#endif
