/*
 * Interprets Jepsen's operations, which consist of five forms: process, type, f, key and value.
 * EDN maps, JSON objects and log lines all pass through this file, so that a history means the
 * same in each format. In particular, :fail says only that the operation had no effect, not why.
 *
 * Tests of many keys (jepsen.independent) put the key in the value, as [KEY VALUE]. For a
 * compare-and-set, this differs from [FROM TO] in that its second element is itself a vector.
 */
#include "lib/base/mem.h"
#include "lib/check/history/parse/parse_internal.h"

/* Interns a string, keyword or number. nil gives the absent id, and so does "" as a value. */
static bool read_bytes(struct history *h, const struct edn_form *f, struct intern *in, uint32_t *id)
{
    if (f->type == EDN_SYMBOL && slice_is(f->text, "nil")) {
        *id = 0;
        return true;
    }
    if (f->type == EDN_NUMBER || f->type == EDN_KEYWORD) {
        *id = intern_add(in, f->type == EDN_NUMBER ? edn_number(f->text) : f->text);
        return true;
    }
    if (f->type != EDN_STRING)
        return false;
    if (f->text.len == 0 && in == &h->values) {
        *id = 0;
        return true;
    }
    uint8_t *bytes = mem_alloc(f->text.len + 1);
    size_t len;
    bool good = edn_unescape(f->text, bytes, &len);
    if (good)
        *id = intern_add(in, slice_of(bytes, len));
    mem_free(bytes);
    return good;
}

/* Reads a vector of exactly two forms. */
static bool read_pair(const struct edn_form *f, struct edn_form *a, struct edn_form *b)
{
    if (f->type != EDN_VECTOR)
        return false;
    struct edn_text t = edn_text_of(f->text);
    return edn_next(&t, a) && edn_next(&t, b) && edn_skip(&t) && t.at == t.end;
}

/* Splits a value of the form [KEY VALUE] into the key and value fields. */
static void split_key(struct parse_operation *o, uint8_t kind)
{
    struct edn_form key, value;
    if (o->key.text.data || !read_pair(&o->value, &key, &value) || key.type == EDN_VECTOR ||
        (kind == HISTORY_CAS && value.type != EDN_VECTOR))
        return;
    o->key = key;
    o->value = value;
}

static const char *read_key(struct history *h, const struct parse_operation *o,
                            struct history_event *e)
{
    if (o->key.text.data)
        return read_bytes(h, &o->key, &h->keys, &e->key) && e->key != 0
                   ? nullptr
                   : ":key must be a string or a number";
    if (e->type == HISTORY_INVOKE)
        e->key = intern_add(&h->keys, slice_str("register"));
    return nullptr;
}

static const char *read_value(struct history *h, const struct parse_operation *o,
                              struct history_event *e)
{
    struct edn_form from, to;
    if (e->kind == HISTORY_CAS) {
        if (!read_pair(&o->value, &from, &to) || !read_bytes(h, &from, &h->values, &e->expect) ||
            !read_bytes(h, &to, &h->values, &e->value))
            return ":value must be [FROM TO]";
    } else if (o->value.text.data && !read_bytes(h, &o->value, &h->values, &e->value)) {
        return ":value must be a string, a number or nil";
    }
    if (e->type == HISTORY_INVOKE && e->value == 0 &&
        (e->kind == HISTORY_CAS || e->kind == HISTORY_APPEND))
        return "a :cas or :append that writes nil or \"\" is not supported";
    if (e->kind == HISTORY_PUT && e->value == 0)
        e->kind = HISTORY_DELETE; /* writing nil or "" is the same as deleting */
    return nullptr;
}

static const char *wrong_with(struct history *h, struct parse_operation *o, struct history_event *e)
{
    uint64_t process;
    if (o->type.type != EDN_KEYWORD || !parse_type(o->type.text, &e->type))
        return ":type must be one of :invoke, :ok, :fail, :info";
    if (o->process.type != EDN_NUMBER ||
        !parse_number(edn_number(o->process.text), UINT32_MAX - 1, &process))
        return ":process must be a whole number";
    e->process = (uint32_t)process;
    if (o->f.type != EDN_KEYWORD || !parse_function(o->f.text, &e->kind))
        return ":f must be one of :read, :write, :cas, :get, :put, :append, :delete";
    split_key(o, e->kind);
    const char *wrong = read_key(h, o, e);
    if (wrong)
        return wrong;
    if (e->type == HISTORY_INVOKE || e->type == HISTORY_RETURN_OK)
        return read_value(h, o, e);
    e->has_kind = e->kind != HISTORY_PUT; /* a put of nil was invoked as a delete */
    return nullptr;
}

int parse_operation(struct history_parser *p, struct parse_operation *o, uint32_t line,
                    struct err *err)
{
    struct history_event e;
    if (!o->process.text.data)
        return parse_fail(p, line, err, ":process is missing");
    if (o->process.type == EDN_KEYWORD)
        return 0; /* :nemesis */
    p->history->empty_is_absent = true;
    history_event_init(&e);
    e.line = line;
    e.has_kind = true;
    const char *wrong = wrong_with(p->history, o, &e);
    return wrong ? parse_fail(p, line, err, "%s", wrong) : parse_event(p, &e, err);
}
