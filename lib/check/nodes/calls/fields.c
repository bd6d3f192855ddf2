/* Reads and writes the fields of requests and replies. */
#include "lib/check/nodes/client/client_internal.h"

uint64_t number_of(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

const char *string_of(const json_t *object, const char *name)
{
    const char *value = json_string_value(json_object_get(object, name));
    return value ? value : "";
}

bool flag_of(const json_t *object, const char *name)
{
    return json_is_true(json_object_get(object, name));
}

bool has(const json_t *object, const char *name)
{
    return json_object_get(object, name) != nullptr;
}

void set_number(json_t *object, const char *name, uint64_t value)
{
    json_object_set_new(object, name, json_integer((json_int_t)value));
}

void set_string(json_t *object, const char *name, const char *value)
{
    json_object_set_new(object, name, json_string_nocheck(value));
}

void set_flag(json_t *object, const char *name, bool value)
{
    json_object_set_new(object, name, json_boolean(value));
}

void append_to(json_t *object, const char *name, json_t *element)
{
    if (!has(object, name))
        json_object_set_new(object, name, json_array());
    json_array_append_new(json_object_get(object, name), element);
}

static bool is_default(const json_t *j)
{
    return json_is_null(j) || json_is_false(j) ||
           (json_is_integer(j) && json_integer_value(j) == 0) ||
           (json_is_string(j) && json_string_length(j) == 0) ||
           (json_is_array(j) && json_array_size(j) == 0);
}

json_t *without_defaults(json_t *j)
{
    const char *name;
    json_t *value;
    void *next;
    json_object_foreach_safe(j, next, name, value) if (is_default(without_defaults(value)))
        json_object_del(j, name);
    for (size_t i = 0; i < json_array_size(j); i++)
        without_defaults(json_array_get(j, i));
    return j;
}
