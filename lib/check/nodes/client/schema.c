/*
 * Translates between the JSON of requests and replies and Protocol Buffers. The messages of RaftKV's own API come from
 * protoc's description of raftkv.proto, and not from the server's tables, so a wrong number in those shows.
 */
#include <string.h>

#include "lib/api_grpc/descriptors.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/net/grpc/protobuf.h"

enum { METHODS_MAX = 128, FIELDS_MAX = 32 };

static struct method {
    const char *path;
    const struct protobuf_message *request, *response;
} methods[METHODS_MAX];
static size_t method_count;

/* ---- descriptors; see descriptor.proto of Protocol Buffers ---- */

enum {
    NAME = 1,
    FILE_PACKAGE = 2,
    FILE_MESSAGE = 4,
    FILE_ENUM = 5,
    FILE_SERVICE = 6,
    PART = 2,
    MESSAGE_ENUM = 4,
    INPUT = 2,
    OUTPUT = 3
};
enum {
    TYPE_BOOL = 8,
    TYPE_STRING = 9,
    TYPE_MESSAGE = 11,
    TYPE_BYTES = 12,
    TYPE_ENUM = 14,
    LABEL_REPEATED = 3
};

struct field_descriptor {
    uint64_t number, label, type;
    struct slice type_name;
};

static const char *name_in(struct slice descriptor, uint32_t field)
{
    struct slice name = {};
    protobuf_next(&descriptor, field, &name);
    return text("%.*s", (int)name.len, (const char *)name.data);
}

static bool find(struct slice parent, uint32_t field, const char *type, struct slice *out)
{
    while (protobuf_next(&parent, field, out))
        if (strcmp(name_in(*out, NAME), strrchr(type, '.') + 1) == 0)
            return true;
    return false;
}

static const char *const *enum_of(struct slice file, struct slice message, const char *type)
{
    const char **names = mem_calloc(FIELDS_MAX, sizeof(*names));
    struct slice found, value;
    ASSERT(find(message, MESSAGE_ENUM, type, &found) || find(file, FILE_ENUM, type, &found));
    for (size_t i = 0; i + 1 < FIELDS_MAX && protobuf_next(&found, PART, &value); i++)
        names[i] = name_in(value, NAME);
    return names;
}

static const struct protobuf_message *message_of(struct slice file, const char *type)
{
    static const struct protobuf_field parts[] = {
        PROTOBUF_FIELD(3, UINT, field_descriptor, number),
        PROTOBUF_FIELD(4, UINT, field_descriptor, label),
        PROTOBUF_FIELD(5, UINT, field_descriptor, type),
        PROTOBUF_FIELD(6, BYTES, field_descriptor, type_name)};
    struct protobuf_message *m = mem_zalloc(sizeof(*m));
    struct protobuf_field *fields = mem_calloc(FIELDS_MAX, sizeof(*fields));
    struct slice message, one;
    ASSERT(find(file, FILE_MESSAGE, type, &message));
    for (struct slice rest = message; protobuf_next(&rest, PART, &one);) {
        struct field_descriptor d = {};
        ASSERT(protobuf_decode(one, &(struct protobuf_message)PROTOBUF_MESSAGE(parts), &d,
                               nullptr) == 0);
        const char *inner = text("%.*s", (int)d.type_name.len,
                                 d.type_name.len ? (const char *)d.type_name.data : "");
        bool many = d.label == LABEL_REPEATED;
        struct protobuf_field f = {.number = (uint32_t)d.number, .name = name_in(one, NAME)};
        f.kind = d.type == TYPE_MESSAGE ? many ? PROTOBUF_REPEATED : PROTOBUF_NESTED
                 : d.type == TYPE_STRING || d.type == TYPE_BYTES
                     ? many ? PROTOBUF_REPEATED_BYTES : PROTOBUF_BYTES
                 : d.type == TYPE_BOOL ? PROTOBUF_BOOL
                                       : PROTOBUF_UINT;
        f.message = d.type == TYPE_MESSAGE ? message_of(file, inner) : nullptr;
        f.values = d.type == TYPE_ENUM ? enum_of(file, message, inner) : nullptr;
        size_t at = m->field_count++;
        ASSERT(at < FIELDS_MAX);
        for (; at > 0 && fields[at - 1].number > f.number; at--)
            fields[at] = fields[at - 1];
        fields[at] = f;
    }
    m->fields = fields;
    return m;
}

void schema_add(const char *path, const struct protobuf_message *request,
                const struct protobuf_message *response)
{
    ASSERT(method_count < METHODS_MAX);
    methods[method_count++] = (struct method){path, request, response};
}

void schema_init(void)
{
    struct slice file, service, method;
    for (struct slice set = descriptor_set; protobuf_next(&set, 1, &file);) {
        const char *package = name_in(file, FILE_PACKAGE);
        if (strstr(package, "reflection")) /* it depends on no state */
            continue;
        for (struct slice services = file; protobuf_next(&services, FILE_SERVICE, &service);)
            for (struct slice rest = service; protobuf_next(&rest, PART, &method);)
                schema_add(
                    text("/%s.%s/%s", package, name_in(service, NAME), name_in(method, NAME)),
                    message_of(file, name_in(method, INPUT)),
                    message_of(file, name_in(method, OUTPUT)));
    }
}

static const struct method *method_of(const char *path)
{
    const struct method *m = methods;
    while (m->path && strcmp(m->path, path) != 0)
        m++;
    ASSERT(m->path);
    return m;
}

/* ---- situations ---- */

void schema_register(void)
{
    for (const struct method *m = methods; m->path; m++) {
        coverage_add(text("call of %s", m->path), true);
        for (size_t i = 0; i < m->request->field_count; i++)
            coverage_add(text("call of %s with %s", m->path, m->request->fields[i].name), true);
    }
}

const char *schema_field(const char *method, size_t number)
{
    const struct protobuf_message *m = method_of(method)->request;
    return number < m->field_count ? m->fields[number].name : nullptr;
}

void schema_reach(const char *method, const json_t *request)
{
    const struct protobuf_message *m = method_of(method)->request;
    reach(text("call of %s", method));
    for (size_t i = 0; i < m->field_count; i++)
        if (has(request, m->fields[i].name))
            reach(text("call of %s with %s", method, m->fields[i].name));
}

/* ---- translation ---- */

static void encode(const struct protobuf_message *m, const json_t *object, struct buf *out);

static void encode_value(const struct protobuf_field *f, const json_t *value, struct buf *out)
{
    uint64_t number = json_is_true(value) ? 1 : (uint64_t)json_integer_value(value);
    size_t mark;
    if (json_is_array(value)) {
        for (size_t i = 0; i < json_array_size(value); i++)
            encode_value(f, json_array_get(value, i), out);
    } else if (f->message) {
        protobuf_open(f->number, &mark, out);
        encode(f->message, value, out);
        protobuf_close(mark, out);
    } else if (json_is_string(value) && !f->values) {
        protobuf_nest(f->number, slice_of(json_string_value(value), json_string_length(value)),
                      out);
    } else {
        while (json_is_string(value) && strcmp(f->values[number], json_string_value(value)) != 0)
            number++;
        protobuf_put_number(f->number, number, out);
    }
}

/* Fields that the message does not have are for HTTP alone. */
static void encode(const struct protobuf_message *m, const json_t *object, struct buf *out)
{
    for (size_t i = 0; i < m->field_count; i++)
        if (has(object, m->fields[i].name))
            encode_value(&m->fields[i], json_object_get(object, m->fields[i].name), out);
}

void schema_encode(const char *method, const json_t *request, struct buf *out)
{
    buf_init(out, BUFFER_BYTES);
    encode(method_of(method)->request, request, out);
}

static json_t *enum_value(const char *const *names, uint64_t number)
{
    for (uint64_t i = 0; number > 0 && names[i]; i++)
        if (i == number)
            return json_string(names[i]);
    return json_integer((json_int_t)number);
}

static json_t *decode(const struct protobuf_message *m, struct slice in)
{
    json_t *object = json_object();
    struct err err = {.text = "it has an unknown field"};
    for (struct protobuf_value v; in.len > 0;) {
        if (protobuf_take(&in, m, &v, &err) != 0 || !v.field)
            violated(PROMISE_PROTOCOL, ALL_KEYS, "a message of gRPC is malformed: %s", err.text);
        const struct protobuf_field *f = v.field;
        json_t *value = f->message ? decode(f->message, v.bytes)
                        : v.bytes.data
                            ? json_stringn_nocheck((const char *)v.bytes.data, v.bytes.len)
                        : f->kind == PROTOBUF_BOOL ? json_boolean(v.number)
                        : f->values                ? enum_value(f->values, v.number)
                                                   : json_integer((json_int_t)v.number);
        if (protobuf_is_repeated(f))
            append_to(object, f->name, value);
        else
            json_object_set_new(object, f->name, value);
    }
    return object;
}

json_t *schema_decode(const char *method, struct slice response)
{
    return without_defaults(decode(method_of(method)->response, response));
}
