/*
 * Compares states with each other. Two states at the same index must be equal. At different
 * indexes, they must agree on every row and session that no entry between them changes. A write
 * that was lost or has reappeared is thus detected at whichever indexes the members stopped.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/verify/data_internal.h"
#include "lib/verify/header_internal.h"

enum { ITEMS_TOLD_MAX = 10 };

struct state_pair {
    /* `s` belongs to `a` and `t` to `b`; `s` is not after `t` */
    const struct data_directory *a, *b;
    const struct data_state *s, *t;
    const struct finding_sink *sink;
    uint64_t *changed; /* sorted names of everything that the entries between them may change */
    size_t changed_count;
    enum data_deletes deletes; /* the other keys that they may delete */
    bool drops_sessions;
    uint64_t imported_sessions;
};

/* ---- the entries between the two states ---- */

/* Returns the directory whose log has all the applied entries between the two states, or NULL if
 * neither has. */
static const struct data_directory *log_between(const struct state_pair *p)
{
    const struct data_directory *const logs[] = {p->b, p->a};
    for (size_t i = 0; i < 2; i++) {
        raft_index at = p->t->facts.applied;
        if (data_term_at(logs[i], at) != p->t->facts.applied_term)
            continue;
        while (at > p->s->facts.applied && data_line_at(logs[i], at))
            at--;
        if (at == p->s->facts.applied)
            return logs[i];
    }
    return nullptr;
}

static int by_value(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

/* The last page of a version also changes the keys in the parts that were stored before. */
static void changed_gather(struct state_pair *p, const struct data_directory *log)
{
    const struct data_line *first = data_line_at(log, p->s->facts.applied + 1);
    const struct data_line *last = data_line_at(log, p->t->facts.applied);
    size_t named = last->names_at + last->name_count - first->names_at;
    p->changed_count = named + p->s->parts.count;
    p->changed = mem_calloc(p->changed_count + 1, sizeof(p->changed[0]));
    for (size_t i = 0; i < p->changed_count; i++)
        p->changed[i] =
            i < named ? log->names[first->names_at + i] : p->s->parts.list[i - named].name;
    qsort(p->changed, p->changed_count, sizeof(p->changed[0]), by_value);
    for (const struct data_line *line = first; line <= last; line++) {
        if (line->deletes > p->deletes)
            p->deletes = line->deletes;
        p->drops_sessions |= line->drops_sessions;
        p->imported_sessions += line->imported_sessions;
    }
}

static bool is_changed(const struct state_pair *p, uint64_t name)
{
    return p->changed_count > 0 &&
           bsearch(&name, p->changed, p->changed_count, sizeof(name), by_value) != nullptr;
}

static bool may_be_deleted(enum data_deletes deletes, const struct data_item *row)
{
    return deletes == DATA_DELETES_ANY || (deletes == DATA_DELETES_LEASED && row->leased);
}

/* ---- rows and sessions ---- */

/* Reports a differing item. `x` and `y` have the same name, and either is NULL if it is missing. */
static void item_tell(const struct state_pair *p, const char *table, const struct data_item *x,
                      const struct data_item *y)
{
    char mine[40] = "is missing", theirs[40] = "is missing";
    const char *origin = strcmp(table, "kv") == 0 ? "has version" : "is from entry";
    if (x)
        snprintf(mine, sizeof(mine), "%s %" PRIu64, origin, x->written);
    if (y)
        snprintf(theirs, sizeof(theirs), "%s %" PRIu64, origin, y->written);
    data_tell(p->sink, FINDING_WRONG,
              "%s/%s and %s/%s: table %s: a row %s in the first (at log index %" PRIu64
              ") and %s in the second (at log index %" PRIu64
              "), but no entry between them changes it",
              p->a->in.shown, p->s->file, p->b->in.shown, p->t->file, table, mine,
              p->s->facts.applied, theirs, p->t->facts.applied);
}

/* Compares one table of two states. Returns the number of items that differ. */
static uint64_t items_compare(const struct state_pair *p, const char *table,
                              const struct data_items *s, const struct data_items *t,
                              enum data_deletes deletes)
{
    uint64_t differing = 0;
    for (size_t i = 0, j = 0; i < s->count || j < t->count;) {
        const struct data_item *x = i < s->count ? &s->list[i] : nullptr;
        const struct data_item *y = j < t->count ? &t->list[j] : nullptr;
        if (x && y && x->name != y->name)
            *(x->name < y->name ? &y : &x) = nullptr;
        ASSERT(x || y);
        i += x != nullptr;
        j += y != nullptr;
        const struct data_item *either = x ? x : y;
        if ((x && y && x->content == y->content) || is_changed(p, either->name) ||
            (!y && may_be_deleted(deletes, x)))
            continue;
        if (differing++ < ITEMS_TOLD_MAX)
            item_tell(p, table, x, y);
    }
    if (differing > ITEMS_TOLD_MAX)
        data_tell(p->sink, FINDING_WRONG,
                  "%s/%s and %s/%s: table %s: %" PRIu64 " rows differ in total", p->a->in.shown,
                  p->s->file, p->b->in.shown, p->t->file, table, differing);
    return differing;
}

/* Whether no session can have been evicted between the states. Evictions are not recorded in any
 * entry, so sessions cannot be compared otherwise. */
static bool sessions_stay(const struct state_pair *p)
{
    return p->s->facts.sessions + p->imported_sessions + p->t->facts.applied -
               p->s->facts.applied <=
           state_options_default.sessions_max;
}

/* ---- two states ---- */

static bool at_two_indexes(struct state_pair *p)
{
    const struct data_directory *log = log_between(p);
    if (!log || !p->s->facts.whole || !p->t->facts.whole)
        return false;
    changed_gather(p, log);
    items_compare(p, "kv", &p->s->rows, &p->t->rows, p->deletes);
    if (sessions_stay(p))
        items_compare(p, "sessions", &p->s->sessions, &p->t->sessions,
                      p->drops_sessions ? DATA_DELETES_ANY : DATA_DELETES_NAMED);
    mem_free(p->changed);
    return true;
}

static void headers_compare(const struct state_pair *p)
{
    struct header_difference all[HEADER_FIELDS];
    size_t count = header_compare(&p->s->facts.header, &p->t->facts.header, all);
    for (size_t i = 0; i < count; i++)
        data_tell(p->sink, FINDING_WRONG,
                  "%s/%s and %s/%s: both have applied up to %" PRIu64
                  ", but '%s' in their headers differs: %" PRIu64 " and %" PRIu64,
                  p->a->in.shown, p->s->file, p->b->in.shown, p->t->file, p->s->facts.applied,
                  all[i].field, all[i].first, all[i].second);
}

static bool at_one_index(const struct state_pair *p)
{
    const struct kv_facts *s = &p->s->facts, *t = &p->t->facts;
    char x[HEX128_BYTES], y[HEX128_BYTES];
    if (!(s->has & t->has & KV_HAS_DIGEST))
        return false;
    bool same = digest_equal(s->digest, t->digest);
    if (!same)
        data_tell(p->sink, FINDING_WRONG,
                  "%s/%s and %s/%s: both have applied up to %" PRIu64
                  ", but their digests differ: %s and %s",
                  p->a->in.shown, p->s->file, p->b->in.shown, p->t->file, s->applied,
                  hex128(s->digest, x), hex128(t->digest, y));
    if (!s->whole || !t->whole)
        return true;
    if (!same && items_compare(p, "kv", &p->s->rows, &p->t->rows, DATA_DELETES_NAMED) == 0)
        data_tell(p->sink, FINDING_NOTE, "%s/%s and %s/%s: the rows of table kv are equal%s",
                  p->a->in.shown, p->s->file, p->b->in.shown, p->t->file,
                  state_upgraded(&s->header)
                      ? ", so the difference is in the leases, the lock queues or the history, "
                        "unless a digest is reported as wrong above"
                      : "");
    items_compare(p, "sessions", &p->s->sessions, &p->t->sessions, DATA_DELETES_NAMED);
    if (s->has & t->has & KV_HAS_HEADER)
        headers_compare(p);
    return true;
}

static bool pair_compare(struct state_pair *p)
{
    if (!(p->s->facts.has & p->t->facts.has & KV_HAS_APPLIED))
        return false;
    if (p->s->facts.applied == p->t->facts.applied)
        return at_one_index(p);
    if (p->s->facts.applied < p->t->facts.applied)
        return at_two_indexes(p);
    struct state_pair turned = {.a = p->b, .b = p->a, .s = p->t, .t = p->s, .sink = p->sink};
    return at_two_indexes(&turned);
}

bool data_states_compare(const struct data_directory *a, const struct data_directory *b,
                         const struct finding_sink *sink)
{
    bool compared = false;
    for (size_t i = 0; i < a->state_count; i++)
        for (size_t j = a == b ? i + 1 : 0; j < b->state_count; j++) {
            struct state_pair p = {
                .a = a, .b = b, .s = &a->states[i], .t = &b->states[j], .sink = sink};
            compared = pair_compare(&p) || compared;
        }
    return compared;
}
