/*
 * Decodes the body of POST /batch. A batch has up to a thousand small objects, and jansson would
 * allocate a hash table for each, so the streaming reader of base/json_text.h is used instead.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/json_text.h"
#include "lib/base/mem.h"
#include "lib/json/api.h"
#include "lib/json/json_internal.h"

struct batch {
    struct slice body;
    size_t value_bytes_max;
    struct api_error *error;
    struct buf bytes; /* the decoded form of base64 and of strings with escapes */
    bool has_ops;
    bool is_one_op; /* its caller says which operation a message concerns */
    uint32_t count;
    size_t total; /* bytes of keys and values */
    struct command_write writes[LIMIT_BATCH_WRITES];
};

enum member {
    MEMBER_OP,
    MEMBER_KEY,
    MEMBER_VALUE,
    MEMBER_KEY_BASE64,
    MEMBER_VALUE_BASE64,
    MEMBERS
};

static const char *const member_names[MEMBERS] = {"op", "key", "value", "key_base64",
                                                  "value_base64"};

/* An operation that is being parsed. */
struct op {
    struct batch *batch;
    bool seen[MEMBERS];
    struct command_write write;
};

[[gnu::format(printf, 3, 4)]] static bool fail(struct batch *b, int code, const char *fmt, ...);

static bool fail(struct batch *b, int code, const char *fmt, ...)
{
    va_list ap;
    b->error->code = code;
    va_start(ap, fmt);
    vsnprintf(b->error->message, sizeof(b->error->message), fmt, ap);
    va_end(ap);
    return false;
}

static bool too_large(struct batch *b, size_t limit, size_t actual, const char *what)
{
    b->error->has_limit = true;
    b->error->limit = limit;
    b->error->actual = actual;
    return fail(b, ERR_TOO_LARGE, "%s", what);
}

[[gnu::format(printf, 3, 4)]] static bool op_fail(struct op *op, int code, const char *fmt, ...);

static bool op_fail(struct op *op, int code, const char *fmt, ...)
{
    char what[ERR_TEXT_BYTES];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(what, sizeof(what), fmt, ap);
    va_end(ap);
    if (op->batch->is_one_op)
        return fail(op->batch, code, "%s", what);
    return fail(op->batch, code, "ops[%u]: %s", op->batch->count, what);
}

/* ---- one operation ---- */

/* Returns a slice that stays valid. Text inside the body is used in place, and decoded text is
 * copied. */
static struct slice keep(struct batch *b, struct slice text)
{
    const uint8_t *end = b->body.data + b->body.len;
    if (text.data >= b->body.data && text.data < end)
        return text;
    size_t at = b->bytes.len;
    /* space for the whole body is reserved */
    ASSERT(buf_append(&b->bytes, text.data, text.len) == 0);
    return slice_of(b->bytes.data + at, text.len);
}

/* Reads a string. An error names the field. */
static bool take_string(struct op *op, struct json_text *t, int member, struct slice *out)
{
    const uint8_t *from = t->at;
    if (json_text_string(t, out))
        return true;
    bool opened = memchr(from, '"', (size_t)(t->at - from)) != nullptr;
    if (!opened && t->at < t->end)
        return op_fail(op, ERR_BAD_REQUEST, "field '%s' must be a string", member_names[member]);
    return op_fail(op, ERR_BAD_REQUEST, "field '%s': %s", member_names[member], t->why);
}

static bool take_base64(struct op *op, struct json_text *t, int member, struct slice *out)
{
    struct buf *bytes = &op->batch->bytes;
    struct slice text;
    size_t len = 0;
    if (!take_string(op, t, member, &text))
        return false;
    if (text.len > 0 && (text.len < 4 || base64_decode(bytes->data + bytes->len, &len,
                                                       (const char *)text.data, text.len) != 0))
        return op_fail(op, ERR_BAD_REQUEST, "field '%s' must be base64 with padding",
                       member_names[member]);
    *out = slice_of(bytes->data + bytes->len, len);
    bytes->len += len;
    return true;
}

static bool take_op(struct op *op, struct json_text *t)
{
    struct slice word;
    if (!take_string(op, t, MEMBER_OP, &word))
        return false;
    if (json_text_is(word, "put"))
        op->write.op = COMMAND_PUT;
    else if (json_text_is(word, "delete"))
        op->write.op = COMMAND_DELETE;
    else
        return op_fail(op, ERR_BAD_REQUEST, "op '%.*s' must be put or delete",
                       word.len < 40 ? (int)word.len : 40, (const char *)word.data);
    return true;
}

static bool op_member(void *argument, struct json_text *t, struct slice name)
{
    struct op *op = argument;
    struct slice text;
    int i = 0;
    while (i < MEMBERS && !json_text_is(name, member_names[i]))
        i++;
    if (i == MEMBERS)
        return op_fail(op, ERR_BAD_REQUEST, "field '%.*s' is unknown",
                       name.len < 64 ? (int)name.len : 64, (const char *)name.data);
    if (op->seen[i])
        return op_fail(op, ERR_BAD_REQUEST, "field '%s' is given twice", member_names[i]);
    op->seen[i] = true;
    switch ((enum member)i) {
    case MEMBER_OP: return take_op(op, t);
    case MEMBER_KEY_BASE64: return take_base64(op, t, i, &op->write.key);
    case MEMBER_VALUE_BASE64: return take_base64(op, t, i, &op->write.value);
    default: break;
    }
    if (!take_string(op, t, i, &text))
        return false;
    *(i == MEMBER_KEY ? &op->write.key : &op->write.value) = keep(op->batch, text);
    return true;
}

static bool op_judge(struct op *op)
{
    const bool *seen = op->seen;
    bool key = seen[MEMBER_KEY] || seen[MEMBER_KEY_BASE64];
    bool value = seen[MEMBER_VALUE] || seen[MEMBER_VALUE_BASE64];
    size_t key_len = op->write.key.len, value_len = op->write.value.len;
    if (!seen[MEMBER_OP])
        return op_fail(op, ERR_BAD_REQUEST, "field 'op' is missing");
    if (seen[MEMBER_KEY] && seen[MEMBER_KEY_BASE64])
        return op_fail(op, ERR_BAD_REQUEST, "'key' and 'key_base64' cannot be combined");
    if (seen[MEMBER_VALUE] && seen[MEMBER_VALUE_BASE64])
        return op_fail(op, ERR_BAD_REQUEST, "'value' and 'value_base64' cannot be combined");
    if (!key)
        return op_fail(op, ERR_BAD_REQUEST, "field 'key' is missing");
    if (key_len == 0)
        return op_fail(op, ERR_BAD_REQUEST, "the key is empty");
    if (key_len > LIMIT_KEY_BYTES)
        return too_large(op->batch, LIMIT_KEY_BYTES, key_len, "a key in the batch is too long");
    if (op->write.op == COMMAND_PUT && !value)
        return op_fail(op, ERR_BAD_REQUEST, "field 'value' is missing");
    if (op->write.op == COMMAND_DELETE && value)
        return op_fail(op, ERR_BAD_REQUEST, "a delete must not have a value");
    if (value_len > op->batch->value_bytes_max)
        return too_large(op->batch, op->batch->value_bytes_max, value_len,
                         "a value in the batch is too long");
    return true;
}

static bool read_op(struct batch *b, struct json_text *t, struct command_write *out)
{
    struct op op = {.batch = b};
    if (!json_text_object(t, op_member, &op) || !op_judge(&op))
        return false;
    *out = op.write;
    return true;
}

/* ---- the whole batch ---- */

static bool element(void *argument, struct json_text *t)
{
    struct batch *b = argument;
    struct command_write beyond;
    if (!read_op(b, t, b->count < LIMIT_BATCH_WRITES ? &b->writes[b->count] : &beyond))
        return false;
    if (b->count < LIMIT_BATCH_WRITES)
        b->total += b->writes[b->count].key.len + b->writes[b->count].value.len;
    b->count++;
    return true;
}

static bool root_member(void *argument, struct json_text *t, struct slice name)
{
    struct batch *b = argument;
    if (!json_text_is(name, "ops"))
        return fail(b, ERR_BAD_REQUEST, "field '%.*s' is unknown",
                    name.len < 64 ? (int)name.len : 64, (const char *)name.data);
    if (b->has_ops)
        return fail(b, ERR_BAD_REQUEST, "field 'ops' is given twice");
    b->has_ops = true;
    return json_text_array(t, element, b);
}

static bool too_many(struct batch *b)
{
    char what[96];
    snprintf(what, sizeof(what), "too many operations in a batch: %" PRIu32 ", the limit is %d",
             b->count, LIMIT_BATCH_WRITES);
    return too_large(b, LIMIT_BATCH_WRITES, b->count, what);
}

static bool batch_judge(struct batch *b)
{
    if (!b->has_ops)
        return fail(b, ERR_BAD_REQUEST, "field 'ops' is missing");
    if (b->count == 0)
        return fail(b, ERR_BAD_REQUEST, "the list of operations, 'ops', is empty");
    if (b->count > LIMIT_BATCH_WRITES)
        return too_many(b);
    if (b->total > LIMIT_BATCH_BYTES)
        return too_large(b, LIMIT_BATCH_BYTES, b->total,
                         "the keys and values in the batch are too large in total");
    return true;
}

static int by_key(const void *a, const void *b)
{
    return slice_compare(((const struct command_write *)a)->key,
                         ((const struct command_write *)b)->key);
}

static bool doubled_key(struct batch *b, struct slice key)
{
    struct buf shown;
    buf_init(&shown, 3 * LIMIT_KEY_BYTES * 2 + 64);
    json_append(&shown, "key", json_bytes(key));
    fail(b, ERR_BAD_REQUEST, "%.200s appears in the batch more than once",
         (const char *)shown.data);
    buf_release(&shown);
    return false;
}

/* Encodes the operations sorted by key, and rejects a key that occurs twice. */
static bool encode(struct batch *b, struct buf *writes)
{
    bool ascending = true;
    for (uint32_t i = 1; i < b->count && ascending; i++)
        ascending = slice_compare(b->writes[i - 1].key, b->writes[i].key) < 0;
    if (!ascending)
        qsort(b->writes, b->count, sizeof(b->writes[0]), by_key);
    size_t bytes = 0;
    for (uint32_t i = 0; i < b->count; i++) {
        bytes += command_write_bytes(&b->writes[i]);
        if (i > 0 && slice_compare(b->writes[i - 1].key, b->writes[i].key) == 0)
            return doubled_key(b, b->writes[i].key);
    }
    buf_init(writes, bytes);
    for (uint32_t i = 0; i < b->count; i++)
        ASSERT(command_write_append(writes, &b->writes[i]) == 0);
    return true;
}

/* Parses the whole body with `take`, and checks that nothing follows. */
static bool read_text(struct batch *b, bool (*take)(struct batch *, struct json_text *))
{
    struct json_text t;
    struct buf scratch;
    buf_init(&scratch, b->body.len + 8);
    /* Slices point into b->bytes, so it must never be reallocated. Decoding base64 may need two
     * extra bytes. */
    buf_init(&b->bytes, b->body.len + 8);
    ASSERT(buf_reserve(&b->bytes, b->body.len + 8) == 0);
    json_text_init(&t, b->body, &scratch);
    bool good = take(b, &t) && json_text_end(&t);
    if (!good && b->error->code == 0)
        fail(b, ERR_BAD_REQUEST, "bad JSON: %s", t.why);
    buf_release(&scratch);
    return good;
}

static bool take_batch(struct batch *b, struct json_text *t)
{
    return json_text_object(t, root_member, b);
}

static bool take_one(struct batch *b, struct json_text *t)
{
    return read_op(b, t, &b->writes[0]);
}

int api_batch_decode(struct slice body, size_t value_bytes_max, struct buf *writes, uint32_t *count,
                     struct api_error *e)
{
    struct batch *b = mem_alloc(sizeof(*b)); /* not zeroed, because the array is large */
    *e = (struct api_error){.outcome = OUTCOME_NOT_APPLIED};
    b->body = body;
    b->value_bytes_max = value_bytes_max;
    b->error = e;
    b->is_one_op = false;
    b->has_ops = false;
    b->count = 0;
    b->total = 0;
    if (read_text(b, take_batch) && batch_judge(b) && encode(b, writes))
        *count = b->count;
    buf_release(&b->bytes);
    mem_free(b);
    return e->code;
}

int api_batch_op_check(struct slice text, struct err *err)
{
    struct api_error e = {};
    struct batch *b = mem_zalloc(sizeof(*b));
    b->body = text;
    b->value_bytes_max = LIMIT_VALUE_BYTES_CEILING; /* the node checks its own limit later */
    b->error = &e;
    b->is_one_op = true;
    read_text(b, take_one);
    buf_release(&b->bytes);
    mem_free(b);
    return e.code ? err_set(err, e.code, "%s", e.message) : 0;
}
