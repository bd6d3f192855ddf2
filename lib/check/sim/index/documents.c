/* Draws JSON documents, and finds their fields. */
#include "lib/check/sim/index/documents.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

enum {
    SIM_DOCUMENT_DEPTH = 3,
    SIM_DOCUMENT_PARTS = 32, /* beyond so many, only a crowd grows */
};

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* ---- what documents are made of ---- */

struct scalar {
    const char *json; /* a string is given without its quotes */
    struct sim_field field;
    const char *plain; /* the bytes of a string, if they differ from `json` */
    uint16_t plain_len;
    uint16_t xs; /* a string begins with so many letters x */
};

#define PLAIN(text) .plain = (text), .plain_len = sizeof(text) - 1
static const struct scalar strings[] = {
    {.json = "", .field.whole = 0},
    {.json = "\\u0000", .field.whole = 1, PLAIN("\0")},
    {.json = "1", .field.whole = 2},
    {.json = "a", .field.whole = 3},
    {.json = "\\u0061", .field.whole = 3, PLAIN("a")},
    {.json = "a\\u0000", .field.whole = 4, PLAIN("a\0")},
    {.json = "a\\\"", .field.whole = 5, PLAIN("a\"")},
    {.json = "ab", .field.whole = 6},
    {.json = "b", .field.whole = 7},
    {.json = "", .field.whole = 8, .xs = INDEX_STRING_BYTES},
    /* These two are in the order of their hashes. */
    {.json = "c", .field.whole = 9, .xs = INDEX_STRING_BYTES},
    {.json = "a", .field.whole = 10, .xs = INDEX_STRING_BYTES},
    {.json = "y", .field.whole = 11},
    {.json = "\303\251", .field.whole = 12},
    {.json = "\\u00E9", .field.whole = 12, PLAIN("\303\251")},
    {.json = "\\ud83d\\ude00", .field.whole = 13, PLAIN("\360\237\230\200")},
};
#undef PLAIN

static const struct scalar numbers[] = {
    {.json = "-1e30", .field = {INT64_MIN, -1}},
    {.json = "-300", .field = {-300, 0}},
    {.json = "-1.5", .field = {-1, -1}},
    {.json = "-1", .field = {-1, 0}},
    {.json = "-0", .field = {0, 0}},
    {.json = "0", .field = {0, 0}},
    {.json = "1e-9", .field = {0, 1}},
    {.json = "1", .field = {1, 0}},
    {.json = "1.0", .field = {1, 0}},
    {.json = "10e-1", .field = {1, 0}},
    {.json = "1.01", .field = {1, 1}},
    {.json = "7", .field = {7, 0}},
    {.json = "1E+1", .field = {10, 0}},
    {.json = "256", .field = {256, 0}},
    {.json = "9223372036854775806", .field = {INT64_MAX - 1, 0}},
    {.json = "9223372036854775807", .field = {INT64_MAX, 0}},
    {.json = "1e30", .field = {INT64_MAX, 1}},
};

static const char *const no_fields[] = {"null", "true", "1e10000"};
static const char *const flaws[] = {"01", "\"\\ud800\"", "\"\377\"", "1."};

/* The second element of an array has NAME_1, as a pointer calls it. */
enum name { NAME_OTHER, NAME_A, NAME_BC, NAME_1 };

static const struct member {
    const char *json;
    enum name name;
} members[] = {
    {"\"a\":", NAME_A},    {"\"a\":", NAME_A},      {"\"a\" : ", NAME_A}, {"\"\\u0061\":", NAME_A},
    {"\"b/c\":", NAME_BC}, {"\"b\\/c\":", NAME_BC}, {"\"1\":", NAME_1},   {"\"ab\":", NAME_OTHER},
};

static const struct path {
    const char *text;
    uint32_t count;
    enum name names[2];
} paths[SIM_PATHS] = {
    {"", 0, {}},         {"/a", 1, {NAME_A}},           {"/b~1c", 1, {NAME_BC}},
    {"/1", 1, {NAME_1}}, {"/a/1", 2, {NAME_A, NAME_1}}, {"/a/a", 2, {NAME_A, NAME_A}},
};

struct slice sim_path(uint32_t path)
{
    return slice_str(paths[path].text);
}

static const struct scalar *scalar_of(enum index_type type, uint64_t pick)
{
    return type == INDEX_STRING ? &strings[pick % COUNT(strings)] : &numbers[pick % COUNT(numbers)];
}

struct slice sim_bound(enum index_type type, uint32_t pick, struct sim_field *field,
                       uint8_t out[SIM_BOUND_BYTES])
{
    const struct scalar *x = scalar_of(type, pick);
    const struct slice rest = x->plain ? slice_of(x->plain, x->plain_len) : slice_str(x->json);
    memset(out, 'x', x->xs);
    memcpy(out + x->xs, rest.data, rest.len);
    *field = x->field;
    return slice_of(out, x->xs + rest.len);
}

/* ---- drawing ---- */

enum part_kind { PART_STRING = INDEX_STRING, PART_NUMBER = INDEX_NUMBER, PART_ARRAY, PART_OTHER };

struct part { /* a JSON value */
    struct sim_field field;
    enum part_kind kind;
    enum name name;
    uint32_t inner; /* the number of following parts that are inside it */
};

struct sim_document {
    struct slice text;
    uint32_t count; /* 0: it is not JSON */
    struct part parts[];
};

struct maker {
    struct prng *g;
    uint32_t bytes_max;
    struct progress {
        uint32_t len, count;
        bool flawed;
    } at;
    char text[2 * SIM_VALUE_BYTES]; /* an element is written before it is found too long */
    struct part parts[SIM_CROWD_MAX + 2];
};

static void put(struct maker *m, const char *text)
{
    size_t len = strlen(text);
    ASSERT(m->at.len + len <= sizeof(m->text));
    memcpy(m->text + m->at.len, text, len);
    m->at.len += (uint32_t)len;
}

static struct part *add_part(struct maker *m, enum part_kind kind, enum name name)
{
    m->parts[m->at.count] = (struct part){.kind = kind, .name = name};
    return &m->parts[m->at.count++];
}

static void add_scalar(struct maker *m, enum name name)
{
    uint64_t how = prng_below(m->g, 64), pick = prng_next(m->g);
    if (how < 4) {
        add_part(m, PART_OTHER, name);
        put(m, how == 0 ? flaws[pick % COUNT(flaws)] : no_fields[pick % COUNT(no_fields)]);
        m->at.flawed |= how == 0;
        return;
    }
    const enum index_type type = how % 2 ? INDEX_STRING : INDEX_NUMBER;
    const struct scalar *x = scalar_of(type, pick);
    const char *quote = type == INDEX_STRING ? "\"" : "";
    add_part(m, (enum part_kind)type, name)->field = x->field;
    put(m, quote);
    memset(m->text + m->at.len, 'x', x->xs);
    m->at.len += x->xs;
    put(m, x->json);
    put(m, quote);
}

/* It leaves out the elements that do not fit. */
static void add_container(struct maker *m, enum name name, bool array, uint32_t depth)
{
    const uint32_t first = m->at.count;
    uint32_t elements = 0;
    add_part(m, array ? PART_ARRAY : PART_OTHER, name);
    put(m, array ? "[" : "{");
    for (uint64_t left = sim_draw(m->g, 1, 3); left > 0 && m->at.count < SIM_DOCUMENT_PARTS;
         left--) {
        const struct progress before = m->at;
        const struct member *member = &members[prng_below(m->g, COUNT(members))];
        const enum name own = !array ? member->name : elements == 1 ? NAME_1 : NAME_OTHER;
        put(m, elements > 0 ? "," : "");
        put(m, array ? "" : member->json);
        if (depth < SIM_DOCUMENT_DEPTH && prng_chance(m->g, 1, array ? 10 : 2 * depth))
            add_container(m, own, prng_chance(m->g, 3, 4), depth + 1);
        else
            add_scalar(m, own);
        if (m->at.len + depth > m->bytes_max)
            m->at = before;
        else
            elements++;
    }
    put(m, array ? "]" : "}");
    m->parts[first].inner = m->at.count - first - 1;
}

static void add_crowd(struct maker *m)
{
    const uint32_t count = SIM_CROWD_MAX - (uint32_t)prng_below(m->g, 4);
    bool member = prng_chance(m->g, 1, 2);
    if (member)
        add_part(m, PART_OTHER, NAME_OTHER)->inner = 1 + count;
    add_part(m, PART_ARRAY, NAME_A)->inner = count;
    put(m, member ? "{\"a\":" : "");
    for (uint32_t i = 0; i < count; i++) {
        char element[16];
        snprintf(element, sizeof(element), "%c%u", i == 0 ? '[' : ',', i);
        add_part(m, PART_NUMBER, i == 1 ? NAME_1 : NAME_OTHER)->field.whole = i;
        put(m, element);
    }
    put(m, member ? "]}" : "]");
}

static void add_root(struct maker *m)
{
    uint64_t how = prng_below(m->g, 32);
    put(m, how == 0 ? "\357\273\277" : how == 1 ? " " : "");
    add_container(m, NAME_OTHER, prng_chance(m->g, 2, 5), 1);
    m->at.len -= how == 2; /* the text is cut off */
    m->at.flawed |= how == 2;
}

void sim_draw_document(struct sim *s, struct sim_record *r)
{
    struct maker m; /* it is large, and is filled as needed */
    m.g = &s->indexes.prng;
    m.bytes_max = r->value_bytes;
    m.at = (struct progress){};
    if (!sim_has(s, SIM_WITH_INDEXES) || r->value_bytes == 0 || prng_chance(m.g, 1, 10))
        return;
    if (r->kind == SIM_PUT && !s->calm && sim_chance(m.g, s->plan.crowd_share))
        add_crowd(&m);
    else
        add_root(&m);
    const uint32_t count = m.at.flawed ? 0 : m.at.count;
    struct sim_document *d = mem_alloc(sizeof(*d) + count * sizeof(d->parts[0]) + m.at.len);
    ASSERT(m.at.len <= SIM_VALUE_BYTES);
    d->count = count;
    memcpy(d->parts, m.parts, count * sizeof(d->parts[0]));
    d->text = slice_of(memcpy(d->parts + count, m.text, m.at.len), m.at.len);
    r->document = d;
    r->value_bytes = m.at.len;
}

struct slice sim_document_text(const struct sim_document *d)
{
    return d->text;
}

/* ---- fields ---- */

static const struct part *after(const struct part *p)
{
    return p + 1 + p->inner;
}

static const struct part *last_named(const struct part *container, enum name name)
{
    const struct part *found = nullptr;
    for (const struct part *p = container + 1; p < after(container); p = after(p))
        found = p->name == name ? p : found;
    return found;
}

static void note_field(struct sim_fields *f, struct sim_field field)
{
    uint32_t at = f->count;
    while (at > 0 && sim_field_compare(f->items[at - 1], field) > 0)
        at--;
    if (at > 0 && sim_field_compare(f->items[at - 1], field) == 0)
        return;
    if (f->count == INDEX_ELEMENTS_MAX) {
        f->items[f->count + f->truncated++] = field;
        return;
    }
    memmove(f->items + at + 1, f->items + at, (f->count++ - at) * sizeof(field));
    f->items[at] = field;
}

/* A value that is neither numeric nor a document contains a zero byte or is empty, so it is not JSON. */
void sim_fields_of(const struct sim *s, struct sim_value value, uint32_t path, enum index_type type,
                   struct sim_fields *out)
{
    const struct sim_document *d =
        value.record > 0 && !value.numeric ? s->model.records[value.record].document : nullptr;
    const struct part *named = d && d->count > 0 ? d->parts : nullptr;
    out->count = 0;
    out->truncated = 0;
    if (value.numeric && type == INDEX_NUMBER && paths[path].count == 0)
        note_field(out, (struct sim_field){value.number, 0});
    for (uint32_t i = 0; named && i < paths[path].count; i++)
        named = last_named(named, paths[path].names[i]);
    if (!named)
        return;
    for (const struct part *p = named + (named->kind == PART_ARRAY); p < after(named); p = after(p))
        if (p->kind == (enum part_kind)type)
            note_field(out, p->field);
}
