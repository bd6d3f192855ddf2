/* Decodes the bodies of POST /txn and POST /leases. Like a batch, a transaction is read as a stream. */
#include "lib/json/api_txn.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/api/steps.h"
#include "lib/base/check.h"
#include "lib/base/json_text.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/api.h"
#include "lib/json/json_internal.h"

/* ---- numbers and durations as text ---- */

enum { WORD_BYTES = 32 };

/* Returns "" for text that is too long or contains a NUL. */
static const char *word_of(struct slice text, char out[WORD_BYTES])
{
    if (text.len == 0 || text.len >= WORD_BYTES || memchr(text.data, 0, text.len))
        return "";
    memcpy(out, text.data, text.len);
    out[text.len] = '\0';
    return out;
}

const char *api_ttl_parse(struct slice text, uint64_t *ttl_ms)
{
    char word[WORD_BYTES];
    if (opt_parse_duration(word_of(text, word), ttl_ms) != 0 || *ttl_ms == 0)
        return "must be a duration from 1s to 720h, such as 1h30m";
    return nullptr;
}

const char *api_lease_parse(struct slice text, uint64_t *id)
{
    char word[WORD_BYTES];
    if (opt_parse_uint(word_of(text, word), id) != 0 || *id == 0)
        return "must be the id of a lease";
    return nullptr;
}

const char *api_addend_parse(struct slice text, int64_t *addend)
{
    char word[WORD_BYTES];
    const char *digits = word_of(text, word);
    bool negative = digits[0] == '-';
    uint64_t size;
    if (opt_parse_uint(digits + negative, &size) != 0 || size > (uint64_t)INT64_MAX + negative)
        return "must be a signed 64-bit integer";
    *addend = negative && size > 0 ? -(int64_t)(size - 1) - 1 : (int64_t)size;
    return nullptr;
}

/* ---- one condition or operation ---- */

enum field {
    F_OP,
    F_KEY,
    F_VALUE,
    F_VERSION,
    F_ABSENT,
    F_PRESENT,
    F_BY,
    F_TTL,
    F_LEASE,
    F_KEEP_LEASE,
    F_KEY_BASE64,
    F_VALUE_BASE64,
    FIELDS
};
static const char *const field_names[FIELDS] = {
    "op", "key", "value", "version",    "absent",     "present",
    "by", "ttl", "lease", "keep_lease", "key_base64", "value_base64"};
static const char *const part_names[TXN_PARTS] = {"", "if", "then", "else"};

enum {
    TESTS = 1 << F_VALUE | 1 << F_VERSION | 1 << F_ABSENT | 1 << F_PRESENT,
    EXPIRY = 1 << F_TTL | 1 << F_LEASE,
};

/* Every operation also requires `op` and `key`. */
static const struct shape {
    const char *name;
    enum txn_kind kind;
    unsigned required, optional;
} shapes[] = {
    {"put", TXN_PUT, 1 << F_VALUE, EXPIRY},
    {"delete", TXN_DELETE, 0, 0},
    {"add", TXN_ADD, 1 << F_BY, EXPIRY | 1 << F_KEEP_LEASE},
    {"get", TXN_GET, 0, 0},
};

enum { WHERE_BYTES = 64 };

struct parser {
    struct api_txn *txn;
    size_t capacity;
    struct err *err;
    bool failed; /* `err` is set */
    bool has_part[TXN_PARTS];

    /* The step that is being read. */
    size_t number; /* within its part */
    struct txn_step step;
    unsigned seen; /* a base64 field counts as its plain form */
    const struct shape *shape;
    bool keep_lease;
};

[[gnu::format(printf, 2, 3)]] static bool fail(struct parser *p, const char *fmt, ...);

static bool fail(struct parser *p, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(p->err, ERR_BAD_REQUEST, fmt, ap);
    va_end(ap);
    p->failed = true;
    return false;
}

static bool field_fails(struct parser *p, const char *name, const char *what)
{
    return fail(p, "%s[%zu]: field '%s' %s", part_names[p->step.part], p->number, name, what);
}

/* Reports a syntax error. The reader counts columns from the start of the text, but a transaction often
 * comes from a file of several lines, so its position is replaced. */
static bool syntax_fails(struct parser *p, const struct json_text *t, const char *where)
{
    const char *what = strchr(t->why, ':');
    size_t line = 1, column = 1;
    for (const uint8_t *c = t->start; c < t->at; c++) {
        line += *c == '\n';
        column = *c == '\n' ? 1 : column + 1;
    }
    return fail(p, "%s: line %zu, column %zu%s", where, line, column, what ? what : "");
}

/* Slices point into the buffer, so it is allocated once, with space for the whole body. Decoding base64
 * may need two extra bytes. */
static uint8_t *space(struct parser *p)
{
    struct buf *bytes = &p->txn->bytes;
    if (bytes->cap == 0)
        ASSERT(buf_reserve(bytes, bytes->max) == 0);
    return bytes->data + bytes->len;
}

/* The functions that take a field return NULL, or what is wrong with it. */

static const char *take_string(struct json_text *t, struct slice *out)
{
    const uint8_t *from = t->at;
    if (json_text_string(t, out))
        return nullptr;
    return t->at > from && memchr(from, '"', (size_t)(t->at - from)) ? t->why : "must be a string";
}

static const char *take_bytes(struct parser *p, struct json_text *t, bool base64, struct slice *out)
{
    struct slice text;
    const char *flaw = take_string(t, &text);
    if (flaw)
        return flaw;
    *out = text;
    if (text.len == 0 || (!base64 && text.data != t->scratch->data))
        return nullptr; /* the text is in the body */
    uint8_t *to = space(p);
    size_t len = text.len;
    if (!base64)
        memcpy(to, text.data, len);
    else if (text.len < 4 || base64_decode(to, &len, (const char *)text.data, text.len) != 0)
        return "must be base64 with padding";
    p->txn->bytes.len += len;
    *out = slice_of(to, len);
    return nullptr;
}

/* Returns the text of a number, or of a string, in which some languages must send 64 bits. */
static struct slice take_digits(struct json_text *t)
{
    const uint8_t *from = t->at;
    if (!json_text_skip(t))
        return slice_str("");
    while (*from <= ' ')
        from++;
    size_t quotes = *from == '"';
    return slice_of(from + quotes, (size_t)(t->at - from) - 2 * quotes);
}

static const char *take_version(struct json_text *t, uint64_t *version)
{
    const uint8_t *from = t->at;
    char word[WORD_BYTES];
    if (json_text_u64(t, API_NUMBER_MAX, version))
        return nullptr;
    t->at = from;
    if (opt_parse_uint(word_of(take_digits(t), word), version) != 0 || *version > API_NUMBER_MAX)
        return "must be a version, or 0";
    return nullptr;
}

static const char *take_op(struct parser *p, struct json_text *t)
{
    struct slice word;
    const char *flaw = take_string(t, &word);
    for (size_t i = 0; !flaw && i < sizeof(shapes) / sizeof(shapes[0]); i++)
        if (json_text_is(word, shapes[i].name))
            p->shape = &shapes[i];
    return flaw || p->shape ? flaw : "must be put, delete, add or get";
}

static const char *take_field(struct parser *p, struct json_text *t, enum field field)
{
    struct txn_step *step = &p->step;
    struct slice text;
    const char *flaw;
    int64_t addend = 0;
    bool yes;
    switch (field) {
    case F_OP: return take_op(p, t);
    case F_KEY:
    case F_KEY_BASE64: return take_bytes(p, t, field == F_KEY_BASE64, &step->key);
    case F_VERSION: step->kind = TXN_VERSION; return take_version(t, &step->number);
    case F_ABSENT:
    case F_PRESENT:
        if (!json_text_bool(t, &yes))
            return "must be true or false";
        step->kind = yes == (field == F_PRESENT) ? TXN_PRESENT : TXN_VERSION;
        return nullptr;
    case F_BY:
        flaw = api_addend_parse(take_digits(t), &addend);
        step->number = (uint64_t)addend;
        return flaw;
    case F_TTL:
        flaw = take_string(t, &text);
        return flaw ? flaw : api_ttl_parse(text, &step->ttl_ms);
    case F_LEASE: return api_lease_parse(take_digits(t), &step->lease);
    case F_KEEP_LEASE: return json_text_bool(t, &p->keep_lease) ? nullptr : "must be true or false";
    default: step->kind = TXN_VALUE; return take_bytes(p, t, field == F_VALUE_BASE64, &step->value);
    }
}

static bool step_member(void *parser, struct json_text *t, struct slice name)
{
    struct parser *p = parser;
    enum field field = 0;
    while (field < FIELDS && !json_text_is(name, field_names[field]))
        field++;
    if (field == FIELDS) {
        return fail(p, "%s[%zu]: field '%.*s' is unknown", part_names[p->step.part], p->number,
                    name.len < 64 ? (int)name.len : 64, (const char *)name.data);
    }
    enum field plain = field == F_KEY_BASE64 ? F_KEY : field == F_VALUE_BASE64 ? F_VALUE : field;
    if (p->seen & 1U << plain)
        return field_fails(p, field_names[plain], "is given twice");
    p->seen |= 1U << plain;
    const char *flaw = take_field(p, t, field);
    if (flaw == t->why) {
        char where[WHERE_BYTES];
        snprintf(where, sizeof(where), "%s[%zu]: field '%s'", part_names[p->step.part], p->number,
                 field_names[field]);
        return syntax_fails(p, t, where);
    }
    return !flaw || field_fails(p, field_names[field], flaw);
}

static bool judge_fields(struct parser *p, unsigned required, unsigned optional)
{
    unsigned missing = required & ~p->seen, extra = p->seen & ~(required | optional);
    if (missing)
        return field_fails(p, field_names[__builtin_ctz(missing)], "is missing");
    return !extra || field_fails(p, field_names[__builtin_ctz(extra)], "is not allowed here");
}

static bool judge_step(struct parser *p)
{
    if (p->step.part == TXN_IF) {
        return judge_fields(p, 1 << F_KEY, TESTS) &&
               (__builtin_popcount(p->seen & TESTS) == 1 ||
                fail(p, "if[%zu]: give exactly one of 'version', 'absent', 'present' and 'value'",
                     p->number));
    }
    if (!p->shape)
        return field_fails(p, "op", "is missing");
    p->step.kind = p->shape->kind;
    if (!judge_fields(p, 1 << F_OP | 1 << F_KEY | p->shape->required, p->shape->optional))
        return false;
    const char *flaw =
        p->seen & 1U << F_KEEP_LEASE ? api_keep_lease(p->keep_lease, &p->step.lease) : nullptr;
    return !flaw || field_fails(p, field_names[F_KEEP_LEASE], flaw);
}

/* ---- the whole transaction ---- */

/* The length of the body bounds the number of steps. */
static void keep_step(struct parser *p)
{
    struct api_txn *txn = p->txn;
    if (txn->count == p->capacity) {
        p->capacity = p->capacity ? 2 * p->capacity : 8;
        txn->steps = mem_realloc(txn->steps, p->capacity * sizeof(*txn->steps));
    }
    txn->steps[txn->count++] = p->step;
    p->number++;
}

static bool element(void *parser, struct json_text *t)
{
    struct parser *p = parser;
    p->step = (struct txn_step){.part = p->step.part};
    p->seen = 0;
    p->shape = nullptr;
    if (!json_text_object(t, step_member, p) || !judge_step(p))
        return false;
    keep_step(p);
    return true;
}

static bool root_member(void *parser, struct json_text *t, struct slice name)
{
    struct parser *p = parser;
    enum txn_part part = TXN_IF;
    while (part < TXN_PARTS && !json_text_is(name, part_names[part]))
        part++;
    if (part == TXN_PARTS) {
        return fail(p, "field '%.*s' is unknown", name.len < 64 ? (int)name.len : 64,
                    (const char *)name.data);
    }
    if (p->has_part[part])
        return fail(p, "field '%s' is given twice", part_names[part]);
    p->has_part[part] = true;
    p->step = (struct txn_step){.part = part, .kind = TXN_NOTHING};
    p->number = 0;
    if (!json_text_array(t, element, p)) {
        char where[WHERE_BYTES];
        snprintf(where, sizeof(where), "field '%s': bad JSON", part_names[part]);
        return !p->failed && syntax_fails(p, t, where);
    }
    if (part == TXN_ELSE && p->number == 0)
        keep_step(p);
    return true;
}

int api_txn_decode(struct slice body, struct api_txn *txn, struct err *err)
{
    struct parser p = {.txn = txn, .err = err};
    struct json_text t;
    struct buf scratch;
    *txn = (struct api_txn){};
    buf_init(&txn->bytes, body.len + 8);
    buf_init(&scratch, body.len + 8);
    json_text_init(&t, body.data ? body : slice_str(""), &scratch);
    if (!(json_text_object(&t, root_member, &p) && json_text_end(&t)) && !p.failed)
        syntax_fails(&p, &t, "bad JSON");
    buf_release(&scratch);
    return p.failed ? ERR_BAD_REQUEST : 0;
}

void api_txn_release(struct api_txn *txn)
{
    mem_free(txn->steps);
    buf_release(&txn->bytes);
}

int api_advance_decode(struct slice body, kv_version *version, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct json_reader r;
    json_reader_init(&r, root, err);
    json_read_u64(&r, "version", true, version);
    code = json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    return code;
}

int api_grant_encode(uint64_t ttl_ms, struct slice key, struct buf *out)
{
    return json_write_object(API_JSON_TO(out), "ttl", JSON_FORMAT("%" PRIu64 "ms", ttl_ms), "key",
                             JSON_IF(key.len > 0, json_bytes(key)));
}

int api_grant_decode(struct slice body, uint64_t *ttl_ms, struct buf *key, struct err *err)
{
    json_t *root = nullptr;
    int code = json_parse_object(body, LIMIT_JSON_DEPTH, &root, err);
    if (code < 0)
        return code;
    struct json_reader r;
    struct slice text;
    json_reader_init(&r, root, err);
    const char *flaw =
        json_read_string(&r, "ttl", true, &text) ? api_ttl_parse(text, ttl_ms) : nullptr;
    if (flaw)
        json_reader_fail(&r, "ttl", "%s", flaw);
    json_read_bytes(&r, "key", "key_base64", false, LIMIT_KEY_BYTES, key);
    code = json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    return code;
}
