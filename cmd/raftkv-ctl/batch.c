/*
 * The batch command, which applies the operations in a file as one atomic write.
 *
 * The input is a sequence, or one array, of JSON objects. Each object is an operation, a body of
 * POST /batch, or a page of a scan, whose items become puts. All operations are collected into one
 * body, which is checked with the node's own decoder and then sent in its compact form.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/check.h"
#include "lib/base/json_text.h"
#include "lib/base/json_writer.h"
#include "lib/base/text_file.h"
#include "lib/client/coordinate.h"

enum {
    ESCAPE_BYTES = 6, /* the longest JSON form of one byte, as in \u0000 */
    /* Enough for the largest batch, even if it is indented and every byte is escaped. */
    FILE_BYTES = ESCAPE_BYTES * LIMIT_BATCH_BYTES + LIMIT_BATCH_WRITES * 1024,
    /* A page's base64 may turn into escapes when its items are collected. */
    COLLECTED_BYTES = (ESCAPE_BYTES + 1) * FILE_BYTES,
};

struct reading {
    const char *name;
    struct slice text;
    struct json_writer *ops;
    struct json_writer *conditions; /* takes the elements of all fields "if" */
    bool has_ops;                   /* the current object has had its field "ops" */
    struct err *err;
};

enum shape { SHAPE_OP, SHAPE_BODY, SHAPE_PAGE };

static bool is_named(struct slice name, const char *word)
{
    return slice_compare(name, slice_str(word)) == 0;
}

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

static const uint8_t *skip_blanks(const struct json_text *t)
{
    const uint8_t *at = t->at;
    while (at < t->end && is_blank(*at))
        at++;
    return at;
}

static uint64_t line_of(const struct reading *r, const uint8_t *at)
{
    uint64_t line = 1;
    for (const uint8_t *c = r->text.data; c < at; c++)
        line += *c == '\n';
    return line;
}

/* Adds the file name and the line of `at` to the error that is set, and returns false. */
static bool fail_at(struct reading *r, const uint8_t *at)
{
    err_prefix(r->err, "%s, line %" PRIu64, r->name, line_of(r, at));
    return false;
}

/* Returns the text of the next value. If that is malformed, returns all the rest, so that the
 * decoder can say what is wrong. */
static struct slice next_value(struct json_text *t)
{
    const uint8_t *from = skip_blanks(t);
    const uint8_t *end = json_text_skip(t) ? t->at : t->end;
    return slice_of(from, (size_t)(end - from));
}

static bool take_op(void *argument, struct json_text *t)
{
    struct reading *r = argument;
    struct slice op = next_value(t);
    if (api_batch_op_check(op, r->err) != 0)
        return fail_at(r, op.data);
    ASSERT(json_write(r->ops, json_raw(op)) == 0);
    return true;
}

/* Copies one element of a field "if" to the conditions. Checking its form is left to the node. */
static bool take_condition(void *argument, struct json_text *t)
{
    struct reading *r = argument;
    const uint8_t *from = skip_blanks(t);
    if (!json_text_skip(t))
        return false;
    ASSERT(json_write(r->conditions, json_raw(slice_of(from, (size_t)(t->at - from)))) == 0);
    return true;
}

static bool take_body_field(void *argument, struct json_text *t, struct slice name)
{
    struct reading *r = argument;
    if (is_named(name, "if"))
        return json_text_array(t, take_condition, r);
    if (!is_named(name, "ops") || r->has_ops) {
        err_set(r->err, ERR_USAGE,
                "a request body must have the field \"ops\" once, and no other than \"if\"");
        return fail_at(r, t->at);
    }
    r->has_ops = true;
    return json_text_array(t, take_op, r);
}

static void add_put(struct reading *r, const struct api_item *item)
{
    json_write_object(r->ops, "op", "put", "key", json_bytes(json_contents(&item->key)), "value",
                      json_bytes(json_contents(&item->value)));
}

static bool take_page(struct reading *r, struct json_text *t)
{
    struct slice text = next_value(t);
    struct api_page page;
    if (api_page_decode(text, &page, r->err) != 0) {
        err_prefix(r->err, "invalid scan output");
        return fail_at(r, text.data);
    }
    const char *flaw = nullptr;
    for (size_t i = 0; !flaw && i < page.count; i++) {
        const struct api_item *item = &page.items[i];
        if (!item->has_value)
            flaw = "the scan output has no values; scan without --keys-only";
        else if (item->lease > 0)
            flaw = "the scan output has a key with a lease, which a batch would make permanent; "
                   "copy these keys with dump and load";
        else
            add_put(r, item);
    }
    api_page_release(&page);
    if (!flaw)
        return true;
    err_set(r->err, ERR_USAGE, "%s", flaw);
    return fail_at(r, text.data);
}

/* Stops at the first field that shows what kind of object this is. */
static bool find_shape(void *argument, struct json_text *t, struct slice name)
{
    enum shape *shape = argument;
    if (is_named(name, "ops"))
        *shape = SHAPE_BODY;
    else if (is_named(name, "items"))
        *shape = SHAPE_PAGE;
    return *shape == SHAPE_OP && !is_named(name, "op") && json_text_skip(t);
}

static bool take_object(void *argument, struct json_text *t)
{
    struct reading *r = argument;
    struct json_text ahead = *t;
    enum shape shape = SHAPE_OP;
    json_text_object(&ahead, find_shape, &shape);
    r->has_ops = false;
    if (shape == SHAPE_BODY)
        return json_text_object(t, take_body_field, r);
    return shape == SHAPE_PAGE ? take_page(r, t) : take_op(r, t);
}

/* Reads one array of objects, or a sequence of objects with any line breaks. */
static bool take_all(struct reading *r, struct json_text *t)
{
    const uint8_t *at = skip_blanks(t);
    if (at < t->end && *at == '[')
        return json_text_array(t, take_object, r) && json_text_end(t);
    while (skip_blanks(t) < t->end)
        if (!take_object(r, t))
            return false;
    return true;
}

/* Writes all operations of `text` into `body` as {"ops":[…]}. */
static int collect(const char *name, struct slice text, struct buf *body, struct buf *conditions,
                   struct err *err)
{
    struct reading r = {.name = name,
                        .text = text,
                        .ops = JSON_TO(body),
                        .conditions = JSON_TO(conditions),
                        .err = err};
    struct json_text t;
    struct buf scratch;
    buf_init(&scratch, text.len);
    json_text_init(&t, text, &scratch);
    err->code = 0;
    json_begin(r.ops, "ops", JSON_OPEN_ARRAY);
    const size_t empty_len = body->len;
    if (!take_all(&r, &t) && err->code == 0)
        err_set(err, ERR_USAGE, "%s, line %" PRIu64 ": bad JSON: %s", name, line_of(&r, t.at),
                t.why);
    else if (err->code == 0 && body->len == empty_len)
        err_set(err, ERR_USAGE, "%s contains no operations", name);
    ASSERT(json_finish(r.ops) == 0);
    buf_release(&scratch);
    return err->code;
}

static int over_limit(const char *why, struct err *err)
{
    return err_set(
        err, ERR_TOO_LARGE,
        "%s. Nothing was written. A batch holds at most %d operations and %d MiB of keys "
        "and values, so split the input; scan output can be split by lines",
        why, LIMIT_BATCH_WRITES, LIMIT_BATCH_BYTES >> 20);
}

/* Checks the batch as a whole, and rewrites `body` in a form that fits the node's limit on the size
 * of a request. Only the node knows its limit on the size of a value. */
static int compact(struct buf *body, struct buf *writes, struct err *err)
{
    struct api_error e;
    uint32_t count;
    int code = api_batch_decode(slice_of(body->data, body->len), LIMIT_VALUE_BYTES_CEILING, writes,
                                &count, &e);
    if (code == ERR_TOO_LARGE)
        return over_limit(e.message, err);
    if (code != 0)
        return err_set(err, code, "%s", e.message);
    buf_clear(body);
    ASSERT(api_batch_encode(slice_of(writes->data, writes->len), body) == 0);
    return 0;
}

/* Sends a batch that has conditions. POST /batch has no conditions, so the operations become the
 * branch of a transaction. */
static int batch_if(struct ctl *c, struct slice conditions, struct slice body, struct slice writes,
                    struct err *err)
{
    static const char pattern[] = "{\"ops\":";
    const struct slice ops = slice_of(body.data + strlen(pattern), body.len - strlen(pattern) - 1);
    struct command_write first;
    struct buf txn;
    buf_init(&txn, COLLECTED_BYTES);
    ASSERT(command_write_next(&writes, &first) &&
           json_write_object(JSON_TO(&txn), "if", JSON_ARRAY_OF(json_raw(conditions)), "then",
                             json_raw(ops)) == 0);
    int code = client_txn_write(c->client, first.key, slice_of(txn.data, txn.len), &c->reply, err);
    buf_release(&txn);
    return code;
}

static int batch(struct ctl *c, struct slice conditions, struct slice body, struct slice writes)
{
    struct err err;
    int code = conditions.len > 0 ? batch_if(c, conditions, body, writes, &err)
                                  : client_batch(c->client, body, &c->reply, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, nullptr);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        printf("%" PRIu64 "\n", c->reply.version);
    return EXIT_DONE;
}

static int run_batch(struct ctl *c, int, const char *const *argv)
{
    const char *name = strcmp(argv[0], "-") == 0 ? "standard input" : argv[0];
    struct buf text, body, conditions, writes = {};
    struct err err;
    buf_init(&body, COLLECTED_BYTES);
    buf_init(&conditions, FILE_BYTES);
    int code = text_file_whole(argv[0], FILE_BYTES, &text, &err);
    if (code == ERR_TOO_LARGE) {
        struct err why = err;
        over_limit(why.text, &err);
    }
    code = code ? code : collect(name, slice_of(text.data, text.len), &body, &conditions, &err);
    code = code ? code : compact(&body, &writes, &err);
    int status = code == 0 ? batch(c, slice_of(conditions.data, conditions.len),
                                   slice_of(body.data, body.len), slice_of(writes.data, writes.len))
                           : ctl_failed(c, code, &err, nullptr);
    buf_release(&text);
    buf_release(&body);
    buf_release(&conditions);
    buf_release(&writes);
    return status;
}

const struct ctl_command batch_command = {
    .command =
        {
            .name = "batch",
            .usage = "[options] FILE",
            .summary = "apply several puts and deletes atomically, and print their version",
            .footer =
                "FILE (- for standard input) contains operations as JSON objects:\n"
                "  {\"op\":\"put\",\"key\":\"a\",\"value\":\"1\"}\n"
                "  {\"op\":\"delete\",\"key\":\"b\"}\n"
                "It may also contain a body of POST /batch, or the output of -o json scan.\n"
                "A body may have conditions in \"if\", as for txn; the exit status is 3 if one "
                "fails.\n"
                "Either all operations take effect or none does. Each key may appear only once.\n"
                "A batch holds at most 1024 operations and 2 MiB of keys and values.\n",
            .operands_min = 1,
            .operands_max = 1,
        },
    .run = run_batch,
};
