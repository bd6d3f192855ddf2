/*
 * Parses versioned records. Requests and replies have the form of the HTTP API, and the fields may
 * come in any order, so every object is read with one table. Unknown fields are ignored.
 */
#include <string.h>

#include "lib/base/json_text.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/check/history/ledger/ledger_internal.h"
#include "lib/check/history/parse/parse_internal.h"

#define NUMBER_MAX ((uint64_t)INT64_MAX)

enum { WORD_BYTES = 32, DRIFT_PERCENT_MAX = 1000 };

enum place {
    IN_RECORD = 1,
    IN_REQUEST = 2,
    IN_REPLY = 4,
    IN_ERROR = 8,
    IN_ITEM = 16,
    IN_BEFORE = 32
};
enum { IN_DATA = IN_REQUEST | IN_REPLY | IN_ITEM };

struct reading {
    struct history *h;
    struct ledger_record record;
    struct ledger_stream stream;
    struct ledger_item request, reply; /* the fields outside of lists */
    bool has_kind, has_outcome, has_succeeded, complete;
    uint64_t drift_percent;
};

struct object {
    struct reading *r;
    enum place place;
    struct ledger_item *item;
    enum ledger_part part; /* of the list that is being read */
    uint64_t seen;         /* one bit for each field */
    unsigned tests;        /* the number of fields that make a condition */
};

enum field {
    F_RECORD,
    F_OUTCOME,
    F_SENT,
    F_RECEIVED,
    F_WATCHER,
    F_COMPLETE,
    F_DRIFT,
    F_REQUEST,
    F_REPLY,
    F_FENCE,
    F_IF,
    F_THEN,
    F_ELSE,
    F_LIST, /* in the order of enum ledger_part */
    F_FROM,
    F_PREFIX,
    F_START,
    F_END,
    F_SUCCEEDED,
    F_INITIAL,
    F_INDEX,
    F_NEXT,
    F_ERROR,
    F_CODE,
    F_KEY,
    F_VALUE,
    F_VERSION,
    F_LEASE,
    F_TTL,
    F_TTL_MS,
    F_BY,
    F_OP,
    F_FLAG,
    F_ABSENT,
    F_PRESENT,
    F_EXPIRED,
    F_BEFORE,
};

static const struct field_row {
    const char *name;
    enum field field;
    unsigned places;
} fields[] = {
    {"key", F_KEY, IN_DATA},
    {"op", F_OP, IN_ITEM},
    {"value", F_VALUE, IN_DATA | IN_BEFORE},
    {"version", F_VERSION, IN_REPLY | IN_ITEM | IN_BEFORE},
    {"record", F_RECORD, IN_RECORD},
    {"outcome", F_OUTCOME, IN_RECORD},
    {"sent", F_SENT, IN_RECORD},
    {"received", F_RECEIVED, IN_RECORD},
    {"watcher", F_WATCHER, IN_RECORD},
    {"complete", F_COMPLETE, IN_RECORD},
    {"drift_percent", F_DRIFT, IN_RECORD},
    {"request", F_REQUEST, IN_RECORD},
    {"reply", F_REPLY, IN_RECORD},
    {"fence", F_FENCE, IN_REQUEST},
    {"if", F_IF, IN_REQUEST},
    {"then", F_THEN, IN_REQUEST},
    {"else", F_ELSE, IN_REQUEST},
    {"results", F_LIST, IN_REPLY},
    {"events", F_LIST, IN_REPLY},
    {"found", F_LIST, IN_ERROR},
    {"from", F_FROM, IN_REQUEST},
    {"prefix", F_PREFIX, IN_REQUEST},
    {"start", F_START, IN_REQUEST},
    {"end", F_END, IN_REQUEST},
    {"succeeded", F_SUCCEEDED, IN_REPLY},
    {"initial", F_INITIAL, IN_REPLY},
    {"index", F_INDEX, IN_REPLY},
    {"next", F_NEXT, IN_REPLY},
    {"error", F_ERROR, IN_REPLY},
    {"code", F_CODE, IN_ERROR},
    {"lease", F_LEASE, IN_DATA},
    {"ttl", F_TTL, IN_REQUEST | IN_ITEM},
    {"ttl_ms", F_TTL_MS, IN_REPLY},
    {"by", F_BY, IN_REQUEST | IN_ITEM},
    {"found", F_FLAG, IN_ITEM},
    {"held", F_FLAG, IN_ITEM},
    {"deleted", F_FLAG, IN_REPLY | IN_ITEM},
    {"absent", F_ABSENT, IN_ITEM},
    {"present", F_PRESENT, IN_ITEM},
    {"expired", F_EXPIRED, IN_ITEM},
    {"before", F_BEFORE, IN_ITEM},
    {"key_base64", F_KEY, IN_DATA},
    {"value_base64", F_VALUE, IN_DATA | IN_BEFORE},
    {"prefix_base64", F_PREFIX, IN_REQUEST},
    {"start_base64", F_START, IN_REQUEST},
    {"end_base64", F_END, IN_REQUEST},
};

/* ---- values ---- */

static uint8_t peek(struct json_text *t)
{
    while (t->at < t->end && parse_is_blank(*t->at))
        t->at++;
    return t->at < t->end ? *t->at : 0;
}

/* Reads a short string. Any other string becomes "", which no caller accepts. */
static bool read_word(struct json_text *t, char word[WORD_BYTES])
{
    struct slice s;
    word[0] = '\0';
    if (!json_text_string(t, &s))
        return false;
    if (s.len > 0 && s.len < WORD_BYTES && !memchr(s.data, 0, s.len)) {
        memcpy(word, s.data, s.len);
        word[s.len] = '\0';
    }
    return true;
}

static bool read_choice(struct json_text *t, const char *const *names, size_t count, uint8_t *out,
                        const char *expected)
{
    char word[WORD_BYTES];
    if (!read_word(t, word))
        return false;
    for (size_t i = 0; i < count; i++)
        if (names[i] && strcmp(word, names[i]) == 0) {
            *out = (uint8_t)i;
            return true;
        }
    return json_text_fail(t, "expected one of %s", expected);
}

static bool read_number(struct json_text *t, uint64_t *out)
{
    return json_text_u64(t, NUMBER_MAX, out);
}

/* Reads a number, which may be in a string. With `or_now`, that string may also be "now". */
static bool read_id(struct json_text *t, bool or_now, uint64_t *out)
{
    char word[WORD_BYTES];
    if (peek(t) != '"')
        return read_number(t, out);
    if (!read_word(t, word))
        return false;
    *out = LEDGER_NEVER;
    return (or_now && strcmp(word, "now") == 0) || parse_number(slice_str(word), NUMBER_MAX, out) ||
           json_text_fail(t, "expected a number%s", or_now ? " or \"now\"" : "");
}

static bool read_ttl(struct json_text *t, uint64_t *ms)
{
    char word[WORD_BYTES];
    return read_word(t, word) && ((opt_parse_duration(word, ms) == 0 && *ms <= UINT32_MAX) ||
                                  json_text_fail(t, "expected a duration such as \"15s\""));
}

static bool read_amount(struct json_text *t, int64_t *by)
{
    bool quoted = peek(t) == '"';
    struct slice text = slice_of(t->at, 0);
    if (quoted ? !json_text_string(t, &text) : !json_text_skip(t))
        return false;
    if (!quoted)
        text.len = (size_t)(t->at - text.data);
    return ledger_integer(text, by) || json_text_fail(t, "expected a 64-bit integer");
}

/* In the reply to a revocation, "deleted" is a count. */
static bool read_flag(struct object *o, struct json_text *t)
{
    bool yes;
    if (o->place == IN_REPLY && peek(t) != 't' && peek(t) != 'f')
        return json_text_skip(t);
    if (!json_text_bool(t, &yes))
        return false;
    o->item->flag = yes ? ANSWER_YES : ANSWER_NO;
    return true;
}

static bool read_presence(struct object *o, struct json_text *t, bool present)
{
    bool yes;
    if (!json_text_bool(t, &yes))
        return false;
    if (o->part <= PART_IF)
        o->item->op = yes == present ? ITEM_IS_PRESENT : ITEM_HAS_VERSION;
    return true;
}

/* ---- objects and lists ---- */

static bool read_field(void *object, struct json_text *t, struct slice name);

static bool read_object(struct reading *r, struct json_text *t, enum place place,
                        struct ledger_item *item)
{
    struct object o = {.r = r, .place = place, .item = item};
    return json_text_null(t) || json_text_object(t, read_field, &o);
}

static bool read_before(struct object *o, struct json_text *t)
{
    struct ledger_item before = {};
    bool good = read_object(o->r, t, IN_BEFORE, &before);
    o->item->before_version = before.version;
    o->item->before_value = before.value;
    return good;
}

static void keep_item(struct reading *r, enum ledger_part part, struct ledger_item item)
{
    struct ledger *l = r->h->ledger;
    struct ledger_span *span = &r->record.parts[part];
    if (span->count++ == 0)
        span->first = l->item_count;
    span->given = true;
    l->items = ledger_grow(l->items, l->item_count, &l->item_space, sizeof(item));
    l->items[l->item_count++] = item;
}

static const char *wrong_with_step(const struct ledger_item *step)
{
    if (step->op == ITEM_NO_OP)
        return "'op' is missing in an operation";
    if (step->key == 0)
        return "'key' is missing in the request";
    return step->op == ITEM_PUT && step->value == 0 ? "'value' is missing in a put" : nullptr;
}

static bool read_element(void *list, struct json_text *t)
{
    const struct object *outer = list;
    struct ledger_item item = {};
    struct object o = {.r = outer->r, .place = IN_ITEM, .item = &item, .part = outer->part};
    if (!json_text_object(t, read_field, &o))
        return false;
    if (item.key == 0)
        return json_text_fail(t, "'key' is missing in an element");
    if (o.part <= PART_IF && (o.tests != 1 || o.seen >> F_OP & 1))
        return json_text_fail(t, "a condition must have one of version, absent, present and value");
    if (o.part <= PART_IF && item.op == ITEM_NO_OP)
        item.op = item.value ? ITEM_HAS_VALUE : ITEM_HAS_VERSION;
    if (o.part != PART_REPLY && wrong_with_step(&item))
        return json_text_fail(t, "%s", wrong_with_step(&item));
    keep_item(o.r, o.part, item);
    return true;
}

static bool read_list(struct object *o, struct json_text *t, enum ledger_part part)
{
    if (o->r->record.parts[part].given)
        return json_text_fail(t, "a reply can have only one of results, events and found");
    o->r->record.parts[part].given = true;
    o->part = part;
    return json_text_array(t, read_element, o);
}

static bool read_code(struct reading *r, struct json_text *t)
{
    char word[WORD_BYTES];
    bool good = read_word(t, word);
    r->record.lease_unknown = strcmp(word, "lease_unknown") == 0;
    return good;
}

static bool read_value(struct object *o, struct json_text *t, enum field field, bool base64)
{
    static const char *const outcomes[] = {
        [HISTORY_UNKNOWN] = "info", [HISTORY_OK] = "ok", [HISTORY_FAIL] = "fail"};
    struct reading *r = o->r;
    struct intern *keys = &r->h->keys;
    switch (field) {
    case F_RECORD:
        r->has_kind = true;
        return read_choice(
            t, ledger_kind_names, LEDGER_KINDS, &r->record.kind,
            "about, txn, put, delete, add, lock, grant, renew, revoke, watch, events");
    case F_OUTCOME:
        r->has_outcome = true;
        return read_choice(t, outcomes, 3, &r->record.outcome, "ok, fail, info");
    case F_SENT: return read_number(t, &r->record.sent);
    case F_RECEIVED: return read_number(t, &r->record.received);
    case F_WATCHER: return parse_json_bytes(t, &r->h->ledger->watchers, false, &r->stream.watcher);
    case F_COMPLETE: return json_text_bool(t, &r->complete);
    case F_DRIFT: return json_text_u64(t, DRIFT_PERCENT_MAX, &r->drift_percent);
    case F_REQUEST: return read_object(r, t, IN_REQUEST, &r->request);
    case F_REPLY: return read_object(r, t, IN_REPLY, &r->reply);
    case F_FENCE:
    case F_IF:
    case F_THEN:
    case F_ELSE:
    case F_LIST: return read_list(o, t, (enum ledger_part)(field - F_FENCE));
    case F_FROM: return read_id(t, true, &r->stream.from);
    case F_PREFIX: return parse_json_bytes(t, keys, base64, &r->stream.prefix);
    case F_START: return parse_json_bytes(t, keys, base64, &r->stream.start);
    case F_END: return parse_json_bytes(t, keys, base64, &r->stream.end);
    case F_SUCCEEDED: r->has_succeeded = true; return json_text_bool(t, &r->record.succeeded);
    case F_INITIAL: return json_text_bool(t, &r->record.initial);
    case F_INDEX: return read_number(t, &r->record.index);
    case F_NEXT: return read_number(t, &r->record.next);
    case F_ERROR: return read_object(r, t, IN_ERROR, o->item);
    case F_CODE: return read_code(r, t);
    case F_KEY: return parse_json_bytes(t, keys, base64, &o->item->key);
    case F_VALUE: return parse_json_bytes(t, &r->h->values, base64, &o->item->value);
    case F_VERSION: return read_number(t, &o->item->version);
    case F_LEASE: return read_id(t, false, &o->item->lease);
    case F_TTL: return read_ttl(t, &o->item->ttl_ms);
    case F_TTL_MS: return json_text_u64(t, UINT32_MAX, &o->item->ttl_ms);
    case F_BY: return read_amount(t, &o->item->by);
    case F_OP:
        return read_choice(t, item_op_names, ITEM_GET + 1, &o->item->op, "put, delete, add, get");
    case F_FLAG: return read_flag(o, t);
    case F_ABSENT: return read_presence(o, t, false);
    case F_PRESENT: return read_presence(o, t, true);
    case F_EXPIRED: return json_text_bool(t, &o->item->expired);
    case F_BEFORE: return read_before(o, t);
    }
    return false;
}

static bool read_field(void *object, struct json_text *t, struct slice name)
{
    struct object *o = object;
    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        const struct field_row *row = &fields[i];
        enum field f = row->field;
        if (!(row->places & o->place) || !slice_is(name, row->name))
            continue;
        if (o->seen >> f & 1)
            return json_text_fail(t, "'%s' is given twice", row->name);
        o->seen |= UINT64_C(1) << f;
        o->tests += f == F_VERSION || f == F_VALUE || f == F_ABSENT || f == F_PRESENT;
        return read_value(o, t, f, strstr(row->name, "_base64") != nullptr);
    }
    return json_text_skip(t);
}

/* ---- whole records ---- */

/* Turns a put, a delete, an addition or a lock into a transaction with one operation. */
static const char *finish_single(struct reading *r)
{
    struct ledger_record *record = &r->record;
    const struct ledger_span *parts = record->parts;
    if (parts[PART_THEN].given || parts[PART_ELSE].given)
        return "only a txn can have 'then' and 'else'";
    if (record->kind == LEDGER_LOCK && parts[PART_IF].given)
        return "a lock cannot have 'if'";
    r->request.op = record->kind == LEDGER_DELETE ? ITEM_DELETE
                    : record->kind == LEDGER_ADD  ? ITEM_ADD
                                                  : ITEM_PUT;
    keep_item(r, PART_THEN, r->request);
    if (record->kind == LEDGER_LOCK)
        keep_item(r, PART_IF, (struct ledger_item){.key = r->request.key, .op = ITEM_HAS_VERSION});
    r->reply.op = r->request.op;
    r->reply.key = r->request.key;
    if (record->outcome == HISTORY_OK && !parts[PART_REPLY].given)
        keep_item(r, PART_REPLY, r->reply);
    record->succeeded = true;
    return wrong_with_step(&r->request);
}

static const char *finish_call(struct reading *r)
{
    struct ledger_record *record = &r->record;
    bool ok = record->outcome == HISTORY_OK;
    if (!r->has_outcome)
        return "'outcome' is missing";
    record->lease = r->request.lease ? r->request.lease : r->reply.lease;
    record->ttl_ms = r->reply.ttl_ms;
    if (!record_is_txn(record) && record->lease == 0 && (ok || record->kind != LEDGER_GRANT))
        return "'lease' is missing";
    if (record->kind == LEDGER_GRANT || record->kind == LEDGER_RENEW)
        return ok && record->ttl_ms == 0 ? "'ttl_ms' is missing in the reply" : nullptr;
    if (ok && record->version == 0)
        return "'version' is missing in the reply";
    if (record->kind == LEDGER_TXN)
        return ok && !r->has_succeeded ? "'succeeded' is missing in the reply" : nullptr;
    return record->kind == LEDGER_REVOKE ? nullptr : finish_single(r);
}

static const char *finish_watch(struct reading *r, uint32_t known_watchers)
{
    struct ledger *l = r->h->ledger;
    struct ledger_stream s = r->stream;
    s.key = r->request.key;
    s.first = s.last = l->count;
    l->last_stream = ledger_grow(l->last_stream, s.watcher - 1, &l->last_space, sizeof(uint32_t));
    s.resumes = s.watcher <= known_watchers ? l->last_stream[s.watcher - 1] : HISTORY_NO_ID;
    r->record.stream = l->last_stream[s.watcher - 1] = l->stream_count;
    l->streams = ledger_grow(l->streams, l->stream_count, &l->stream_space, sizeof(s));
    l->streams[l->stream_count++] = s;
    return s.key && (s.prefix || s.start || s.end)
               ? "'key' cannot be combined with prefix, start and end"
               : nullptr;
}

static const char *finish_events(struct reading *r, uint32_t known_watchers)
{
    struct ledger *l = r->h->ledger;
    struct ledger_record *record = &r->record;
    const struct ledger_span *events = &record->parts[PART_REPLY];
    if (r->stream.watcher > known_watchers)
        return "this watcher has no earlier watch record";
    for (uint32_t i = 0; i < events->count; i++) {
        struct ledger_item *e = &l->items[events->first + i];
        e->version = e->version ? e->version : record->version;
        if (e->version == 0)
            return "'version' is missing in an event";
        if (e->op != ITEM_PUT && (e->op != ITEM_DELETE || record->initial))
            return "'op' of an event must be put or delete, and put in the initial state";
    }
    if (record->initial && record->index == 0)
        return "'index' is missing in the initial state";
    if (!record->initial && events->count > 0 && record->next == 0)
        return "'next' is missing in the reply";
    record->stream = l->last_stream[r->stream.watcher - 1];
    l->records[l->streams[record->stream].last].following = l->count;
    l->streams[record->stream].last = l->count;
    return nullptr;
}

static const char *finish(struct reading *r, uint32_t known_watchers)
{
    struct ledger *l = r->h->ledger;
    uint8_t kind = r->record.kind;
    if (!r->has_kind)
        return "'record' is missing";
    if (r->record.received < r->record.sent)
        return "'received' is earlier than 'sent'";
    if ((kind == LEDGER_WATCH || kind == LEDGER_EVENTS) != (r->stream.watcher != 0))
        return "'watcher' is required in the records watch and events, and not allowed in others";
    if (l->item_count > HISTORY_EVENTS_MAX || l->count >= HISTORY_EVENTS_MAX)
        return "the file has too many records";
    r->record.version = r->reply.version;
    switch (kind) {
    case LEDGER_ABOUT:
        l->complete = r->complete;
        l->drift_percent = r->drift_percent;
        return l->count > 0 ? "an about record must be the first one" : nullptr;
    case LEDGER_WATCH: return finish_watch(r, known_watchers);
    case LEDGER_EVENTS: return finish_events(r, known_watchers);
    default: return finish_call(r);
    }
}

int parse_ledger_object(struct history_parser *p, struct slice text, uint32_t line, bool ends,
                        struct err *err)
{
    struct history *h = p->history;
    struct reading r = {
        .h = h,
        .record = {.received = LEDGER_NEVER, .line = line, .following = HISTORY_NO_ID},
        .stream = {.from = LEDGER_NEVER}};
    struct json_text t;
    if (!h->ledger) {
        h->ledger = mem_zalloc(sizeof(*h->ledger));
        intern_init(&h->ledger->watchers);
    }
    struct ledger *l = h->ledger;
    uint32_t known_watchers = l->watchers.count - 1;
    json_text_init(&t, text, &p->scratch);
    if (!read_object(&r, &t, IN_RECORD, &r.request) || !json_text_end(&t))
        return parse_fail(p, line, err, "%s%s", t.why, ends ? " (the file ends in this line)" : "");
    const char *wrong = finish(&r, known_watchers);
    if (wrong)
        return parse_fail(p, line, err, "%s", wrong);
    l->records = ledger_grow(l->records, l->count, &l->space, sizeof(r.record));
    l->records[l->count++] = r.record;
    h->event_count++;
    return 0;
}

struct names {
    bool record, process;
};

static bool note_name(void *names, struct json_text *t, struct slice name)
{
    struct names *found = names;
    found->record |= slice_is(name, "record");
    found->process |= slice_is(name, "process");
    return json_text_skip(t);
}

bool parse_is_ledger_object(struct history_parser *p, struct slice text)
{
    struct names found = {false, false};
    struct json_text t;
    json_text_init(&t, text, &p->scratch);
    json_text_object(&t, note_name, &found); /* the real parse reports a syntax error */
    return found.record && !found.process;
}
