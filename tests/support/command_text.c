#include "tests/support/command_text.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/index/index.h"
#include "lib/kv/lease/places.h"

static const char *const kinds[TXN_KINDS] = {
    "",       "version", "present", "value", "compare", "nothing", "get",   "put",
    "delete", "add",     "read",    "clear", "nested",  "range",   "grant", "renew",
    "revoke", "compact", "advance", "auth",  "index",   "alarm",   "places"};
static const char *const queues[] = {"", "wait", "last", "leave"};
static const char *const fields[ROW_FIELDS] = {"KEY",     "WRITES", "CREATED",
                                               "VERSION", "VALUE",  "LEASE"};
static const char *const relations[TXN_RELATIONS] = {"is", "above", "below", "not"};

struct parsed {
    struct txn_step step;
    struct range_query query;
    const char *words[5]; /* its kind and its arguments */
};

static int position_in(const char *const *names, int count, const char *word)
{
    for (int i = 0; word && i < count; i++)
        if (strcmp(names[i], word) == 0)
            return i;
    return -1;
}

static uint64_t number_in(const char *word)
{
    return word ? (uint64_t)strtoll(word, nullptr, 10) : 0;
}

static struct slice bytes_in(const char *word)
{
    return slice_str(word && strcmp(word, "-") != 0 ? word : "");
}

/* "a..c" is a span, and "a.." one without a bound. */
static struct span span_in(const char *word)
{
    const char *dots = word ? strstr(word, "..") : nullptr;
    if (!dots)
        return (struct span){.key = bytes_in(word)};
    return (struct span){slice_of(word, (size_t)(dots - word)),
                         slice_of(dots + 2, dots[2] ? strlen(dots + 2) : 1)};
}

static void take_setting(struct command *c, struct parsed *p, const char *name, const char *value)
{
    static const char *const names[] = {"ttl", "lease", "at", "seq", "since", "of", "limit"};
    static const char *const filters[] = {"min", "max", "min_created", "max_created"};
    struct range_query *q = &p->query;
    uint64_t *const numbers[] = {&p->step.ttl_ms, &p->step.lease, &c->cluster_time_ms,
                                 &c->seq,         &c->since,      &q->at,
                                 &q->limit};
    int64_t *const bounds[] = {&q->min_version, &q->max_version, &q->min_created, &q->max_created};
    int number = position_in(names, 7, name), queue = position_in(queues, 4, name);
    int filter = position_in(filters, 4, name);
    c->has_since |= strcmp(name, "since") == 0;
    if (number >= 0) {
        *numbers[number] = number_in(value);
    } else if (filter >= 0) {
        *bounds[filter] = (int64_t)number_in(value);
    } else if (queue > 0) {
        c->queue = (enum command_queue)queue;
        c->waiter = number_in(value);
    } else {
        ASSERT(strcmp(name, "client") == 0);
        c->client = slice_str(value);
    }
}

/* Returns false if the word is the kind or an argument. */
static bool take_keyword(struct parsed *p, const char *word)
{
    static const char *const flags[] = {"former", "keep_value", "keep_lease", "inherit"};
    static const char *const names[] = {"descending", "keys", "count"};
    bool *const switches[] = {&p->query.descending, &p->query.keys_only, &p->query.count_only};
    int part = position_in(txn_part_names, TXN_PARTS, word),
        field = position_in(fields, ROW_FIELDS, word);
    int relation = position_in(relations, TXN_RELATIONS, word), flag = position_in(flags, 4, word);
    int name = position_in(names, 3, word);
    if (part >= 0)
        p->step.part = (enum txn_part)part;
    else if (field >= 0)
        p->step.field = p->query.order = (enum row_field)field;
    else if (relation >= 0)
        p->step.relation = (enum txn_relation)relation;
    else if (flag >= 0)
        p->step.flags |= 1u << flag;
    else if (name >= 0)
        *switches[name] = true;
    else
        return false;
    return true;
}

static void append_step(struct parsed *p, struct buf *out)
{
    struct txn_step *s = &p->step;
    s->kind = (enum txn_kind)position_in(kinds, TXN_KINDS, p->words[0]);
    bool keyless = s->kind == TXN_COMPACT || s->kind == TXN_ADVANCE;
    p->query.span = span_in(keyless ? nullptr : p->words[1]);
    s->key = p->query.span.key;
    s->end = p->query.span.end;
    if (keyless || s->kind == TXN_VERSION || s->kind == TXN_ADD ||
        (s->kind == TXN_COMPARE && s->field != FIELD_VALUE))
        s->number = number_in(p->words[keyless ? 1 : 2]);
    else if (s->kind != TXN_NESTED)
        s->value = bytes_in(p->words[2]);
    int code =
        s->kind == TXN_RANGE ? txn_range_append(out, s->part, &p->query) : txn_step_append(out, s);
    ASSERT(code == 0);
}

static void append_index(const struct parsed *p, struct buf *out)
{
    const struct index_definition d = {
        bytes_in(p->words[1]), bytes_in(p->words[2]), bytes_in(p->words[3]),
        (enum index_type)position_in(index_type_names, INDEX_TYPES, p->words[4])};
    int code = p->words[2] ? index_create_append(out, &d, nullptr)
                           : index_drop_append(out, d.name, nullptr);
    ASSERT(code == 0);
}

static void append_places(const struct parsed *p, struct buf *out)
{
    struct buf places;
    buf_init(&places, TXN_BYTES_MAX);
    for (size_t i = 1; i < 5 && p->words[i]; i++) {
        const char *colon = strchr(p->words[i], ':');
        places_append(&places, number_in(p->words[i]), colon ? number_in(colon + 1) : 0);
    }
    const struct txn_step step = {TXN_THEN, TXN_KEEP_PLACES,
                                  .value = slice_of(places.data, places.len)};
    int code = txn_step_append(out, &step);
    ASSERT(code == 0);
    buf_release(&places);
}

static void finish_step(struct command *c, struct parsed *p, struct buf *out)
{
    static const char *const lone[] = {"", "set", "unset", "", "", "upgrade", "", "tick", "step"};
    int op = position_in(lone, COMMAND_INDEX_STEP + 1, p->words[0]);
    c->op = op > 0 ? (enum command_op)op : COMMAND_TXN;
    if (c->op == COMMAND_TICK) {
        c->keep_ms = p->words[1] ? number_in(p->words[1]) : UINT64_MAX;
        c->keep_bytes = p->words[2] ? number_in(p->words[2]) : UINT64_MAX;
    } else if (c->op == COMMAND_UPGRADE) {
        c->format = p->words[1] ? (uint8_t)number_in(p->words[1]) : 0;
    } else if (c->op != COMMAND_TXN) {
        c->key = bytes_in(p->words[1]);
        c->value = bytes_in(p->words[2]);
    } else if (strcmp(p->words[0], kinds[TXN_INDEX]) == 0) {
        append_index(p, out);
    } else if (strcmp(p->words[0], kinds[TXN_KEEP_PLACES]) == 0) {
        append_places(p, out);
    } else {
        append_step(p, out);
    }
}

/* Takes the steps of one level. Returns the text after them. */
static char *take_level(struct command *c, char *text, struct buf *out)
{
    for (char end = ';'; end == ';';) {
        struct parsed p = {.step.part = TXN_THEN};
        struct buf inner;
        size_t count = 0;
        buf_init(&inner, TXN_BYTES_MAX);
        do {
            char *word = text;
            text += strcspn(text, " ;{}");
            end = *text;
            if (end != '\0')
                *text++ = '\0';
            char *value = strchr(word, '=');
            if (value) {
                *value = '\0';
                take_setting(c, &p, word, value + 1);
            } else if (*word != '\0' && !take_keyword(&p, word) && count < 5) {
                p.words[count++] = word;
            }
            if (end == '{') {
                text = take_level(c, text, &inner);
                p.words[0] = kinds[TXN_NESTED];
                p.step.value = slice_of(inner.data, inner.len);
            }
        } while (end == ' ' || end == '{');
        if (p.words[0])
            finish_step(c, &p, out);
        buf_release(&inner);
    }
    return text;
}

void command_text_parse(struct command_text *t, const char *text)
{
    t->command = (struct command){};
    buf_init(&t->steps, TXN_BYTES_MAX);
    ASSERT(snprintf(t->words, sizeof(t->words), "%s", text) < (int)sizeof(t->words));
    take_level(&t->command, t->words, &t->steps);
    t->command.steps = slice_of(t->steps.data, t->steps.len);
}

void command_text_release(struct command_text *t)
{
    buf_release(&t->steps);
}

void describe_row(struct buf *out, const struct row *row)
{
    buf_append(out, row->key.data, row->key.len);
    if (row->value.len > 0)
        buf_printf(out, "=%.*s", (int)row->value.len, (const char *)row->value.data);
    if (row->version > 0)
        buf_printf(out, "@%" PRIu64, row->version);
    if (row->writes > 0)
        buf_printf(out, "/%" PRIu64 "#%" PRIu64, row->created, row->writes);
    if (row->lease > 0)
        buf_printf(out, "~%" PRIu64, row->lease);
}

void describe_event(struct buf *out, const struct event *event)
{
    const struct row key_only = {.key = event->row.key};
    buf_append_str(out, event->expired ? "!" : event->deleted ? "-" : "+");
    describe_row(out, event->deleted ? &key_only : &event->row);
    if (event->step > 0)
        buf_printf(out, ":%u", event->step);
}

void describe_results(struct buf *out, struct slice results)
{
    struct txn_result r;
    while (txn_result_next(&results, &r)) {
        buf_printf(out, " %s(", kinds[r.kind]);
        describe_row(out, &r.row);
        if (r.number > 0)
            buf_printf(out, " %" PRIu64, r.number);
        for (struct row row; row_next(&r.rows, &row);) {
            buf_append_str(out, ", ");
            describe_row(out, &row);
        }
        buf_append_str(out, r.flag ? " yes)" : ")");
    }
    ASSERT(results.len == 0);
}
