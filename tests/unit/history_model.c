/*
 * The three methods against each other and against brute force: random small histories, right ones
 * and ones with something changed in a reply, with what is shown of their violations; larger ones with one reply that cannot be; and crowded right ones.
 *
 *     RAFTKV_SEED=N         another first seed
 *     RAFTKV_HISTORIES=N    so many small histories (9000)
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/prng.h"
#include "lib/check/history/check.h"
#include "lib/check/history/proof.h"
#include "tests/support/history_brute.h"
#include "tests/support/history_maker.h"
#include "tests/unit/tap.h"

enum { PLANTED = 1000, SEARCH_STEPS = 10000000 };

static uint64_t first_seed = 1, history_count = 9000;

/* ---- a history from the maker ---- */

enum change { CHANGE_NOTHING, CHANGE_VALUE, CHANGE_VERSION, CHANGE_COUNT };

enum indexes {
    NO_INDEXES,
    INDEXES,          /* versions of all that was read, also of what is absent */
    INDEXES_OF_NODES, /* gets bear the index that they were served at, absent keys no version */
};

struct taking {
    struct history *h;
    enum indexes indexes;
    uint32_t line;
    struct err err;
    int code;
};

static uint32_t key_id(struct history *h, uint32_t key)
{
    const uint8_t name[2] = {'k', (uint8_t)('0' + key)};
    return intern_add(&h->keys, slice_of(name, 2));
}

static uint32_t value_id(struct history *h, const struct maker_value *v)
{
    return v->present ? intern_add(&h->values, slice_str(v->text)) : 0;
}

static void take_items(struct taking *t, const struct maker_operation *op, struct history_event *e)
{
    e->has_items = true;
    e->items = t->h->item_count;
    e->item_count = op->item_count;
    for (uint32_t i = 0; i < op->item_count; i++)
        history_add_item(t->h, (struct history_item){.key = key_id(t->h, op->items[i].key),
                                                     .value = value_id(t->h, &op->items[i].value),
                                                     .version = t->indexes != NO_INDEXES &&
                                                                        op->kind == HISTORY_SCAN
                                                                    ? op->items[i].value.version
                                                                    : 0});
}

static void take_event(void *argument, const struct maker_event *m)
{
    struct taking *t = argument;
    struct history_event e;
    history_event_init(&e);
    e.type = (uint8_t)m->type;
    e.kind = (uint8_t)m->op->kind;
    e.has_kind = true;
    e.process = m->process;
    e.line = ++t->line;
    bool call = m->type == HISTORY_INVOKE, ok = m->type == HISTORY_RETURN_OK;
    if (m->op->kind == HISTORY_SCAN)
        e.key = intern_add(&t->h->keys, slice_str("k"));
    else if (m->op->kind != HISTORY_BATCH)
        e.key = key_id(t->h, m->op->key);
    if (call || ok)
        e.value = value_id(t->h, &m->op->value);
    if (call)
        e.expect = value_id(t->h, &m->op->expect);
    if ((call && m->op->kind == HISTORY_BATCH) || (ok && m->op->kind == HISTORY_SCAN))
        take_items(t, m->op, &e);
    if (ok && t->indexes != NO_INDEXES) {
        e.version = m->op->version;
        e.index = m->op->kind == HISTORY_SCAN ||
                          (m->op->kind == HISTORY_GET && t->indexes == INDEXES_OF_NODES)
                      ? m->op->index
                      : 0;
        if (t->indexes == INDEXES_OF_NODES && m->op->kind == HISTORY_GET && !m->op->value.present)
            e.version = 0; /* an absent key is told without one */
    }
    if (ok && m->op->kind == HISTORY_DELETE && t->line % 2)
        e.existed = m->op->existed ? HISTORY_EXISTED : HISTORY_WAS_ABSENT;
    if (t->code == 0)
        t->code = history_add(t->h, &e, &t->err);
}

static void take(struct history *h, const struct maker_options *options, enum indexes indexes)
{
    struct taking t = {.h = h, .indexes = indexes};
    history_init(h);
    history_make(options, take_event, &t);
    if (t.code != 0)
        diag("seed %" PRIu64 ": %s", options->seed, t.err.text);
    must(t.code == 0);
}

/* ---- small histories ---- */

struct mix {
    const char *name;
    enum indexes indexes;
    uint32_t keys, values, unknown;
    uint32_t weights[HISTORY_KINDS];
};

static const struct mix mixes[] = {
    {"unique values", NO_INDEXES, 1, 0, 200, {[HISTORY_GET] = 3, [HISTORY_PUT] = 2}},
    {"few values",
     NO_INDEXES,
     1,
     2,
     200,
     {[HISTORY_GET] = 2, [HISTORY_PUT] = 1, [HISTORY_CAS] = 1}},
    {"all of a key",
     NO_INDEXES,
     1,
     3,
     200,
     {[HISTORY_GET] = 3,
      [HISTORY_PUT] = 2,
      [HISTORY_CAS] = 1,
      [HISTORY_DELETE] = 1,
      [HISTORY_APPEND] = 1}},
    {"all of three keys",
     NO_INDEXES,
     3,
     2,
     200,
     {[HISTORY_GET] = 3,
      [HISTORY_PUT] = 2,
      [HISTORY_DELETE] = 1,
      [HISTORY_SCAN] = 2,
      [HISTORY_BATCH] = 2}},
    {"all of all",
     NO_INDEXES,
     2,
     2,
     400,
     {[HISTORY_GET] = 4,
      [HISTORY_PUT] = 3,
      [HISTORY_CAS] = 2,
      [HISTORY_DELETE] = 2,
      [HISTORY_APPEND] = 1,
      [HISTORY_SCAN] = 2,
      [HISTORY_BATCH] = 1}},
    {"indexes",
     INDEXES,
     1,
     0,
     200,
     {[HISTORY_GET] = 4, [HISTORY_PUT] = 2, [HISTORY_CAS] = 1, [HISTORY_DELETE] = 1}},
    {"indexes, few values",
     INDEXES,
     1,
     2,
     200,
     {[HISTORY_GET] = 4,
      [HISTORY_PUT] = 2,
      [HISTORY_CAS] = 1,
      [HISTORY_DELETE] = 1,
      [HISTORY_APPEND] = 1}},
    {"indexes, three keys",
     INDEXES,
     3,
     0,
     200,
     {[HISTORY_GET] = 3,
      [HISTORY_PUT] = 2,
      [HISTORY_DELETE] = 1,
      [HISTORY_SCAN] = 2,
      [HISTORY_BATCH] = 1}},
    {"indexes, scans, deletes and cas",
     INDEXES,
     2,
     2,
     300,
     {[HISTORY_GET] = 2,
      [HISTORY_PUT] = 2,
      [HISTORY_CAS] = 2,
      [HISTORY_DELETE] = 2,
      [HISTORY_SCAN] = 3}},
    {"indexes, as nodes reply",
     INDEXES_OF_NODES,
     1,
     2,
     300,
     {[HISTORY_GET] = 4,
      [HISTORY_PUT] = 2,
      [HISTORY_CAS] = 2,
      [HISTORY_DELETE] = 2,
      [HISTORY_APPEND] = 1}},
    {"indexes, as nodes reply, with scans",
     INDEXES_OF_NODES,
     2,
     2,
     300,
     {[HISTORY_GET] = 3,
      [HISTORY_PUT] = 2,
      [HISTORY_CAS] = 2,
      [HISTORY_DELETE] = 2,
      [HISTORY_SCAN] = 2}},
};
enum { MIXES = sizeof(mixes) / sizeof(mixes[0]) };

struct tally {
    uint64_t histories, parts, violated, disagree;
    uint64_t fit[METHOD_COUNT];
};

/* A get's reply becomes that of another moment, or of no moment. Which get; HISTORY_NO_ID. */
static uint32_t change_reply(struct history *h, enum change change, struct prng *prng)
{
    uint32_t gets[BRUTE_MAX], count = 0, writes[BRUTE_MAX], write_count = 0;
    for (uint32_t i = 0; i < h->count; i++) {
        const struct history_operation *op = &h->operations[i];
        if (op->kind == HISTORY_GET && op->outcome == HISTORY_OK)
            gets[count++] = i;
        if (op->kind == HISTORY_PUT)
            writes[write_count++] = i;
    }
    if (count == 0 || write_count == 0 || change == CHANGE_NOTHING)
        return HISTORY_NO_ID;
    struct history_operation *get = &h->operations[gets[prng_below(prng, count)]];
    const struct history_operation *put = &h->operations[writes[prng_below(prng, write_count)]];
    if (change == CHANGE_VERSION)
        get->version = put->version;
    get->value = prng_chance(prng, 1, 8) ? 0 : put->value;
    return (uint32_t)(get - h->operations);
}

static void disagree(struct tally *t, const struct history_part *p, uint64_t seed, const char *mix,
                     const char *what)
{
    if (t->disagree++ > 1)
        return;
    diag("seed %" PRIu64 ", %s: %s", seed, mix, what);
    for (uint32_t i = 0; i < p->count; i++) {
        const struct history_operation *op = &p->history->operations[p->ops[i]];
        struct buf text;
        buf_init(&text, 4096);
        history_operation_text(p->history, op, &text);
        diag("  %" PRIu32 " to %" PRId32 ": %s", op->call, (int32_t)op->ret,
             (const char *)text.data);
        buf_release(&text);
    }
}

/* ---- what is shown of a violation ---- */

/* Whether nothing else of the set can have seen what operation `i` did, by kinds and values alone. */
static bool stands_alone(const struct history_part *set, uint32_t i)
{
    const struct history_operation *op = &set->history->operations[set->ops[i]];
    for (uint32_t k = 0; k < set->count && !history_is_read(op); k++) {
        const struct history_operation *other = &set->history->operations[set->ops[k]];
        uint32_t saw = other->kind == HISTORY_GET ? other->value : other->expect;
        bool saw_another = (other->kind == HISTORY_GET || other->kind == HISTORY_CAS) &&
                           op->kind != HISTORY_BATCH && saw != op->value &&
                           (op->version == 0 || op->version != other->version);
        if (other->kind == HISTORY_APPEND || (k != i && other->kind != HISTORY_PUT && !saw_another))
            return false;
    }
    return true;
}

/* Brute force knows only some of what indexes tell. */
static bool is_violated(const struct history_part *p, enum history_method method)
{
    char why[HISTORY_WHY_BYTES];
    return !by_brute_force(p, false) ||
           (method == METHOD_INDEX &&
            check_index(p, &(struct history_limits){}, why) == VERDICT_VIOLATED);
}

/* NULL: it has none. `changed` is the one reply that is wrong. */
static const char *flaw_of(const struct history_proof *proof, struct history_part p,
                           enum history_method method, uint32_t changed)
{
    if (!proof->smallest || proof->breaks == HISTORY_NO_ID)
        return "the proof is not finished";
    p.until = p.history->operations[proof->breaks].ret;
    if (is_violated(&p, method))
        return "it is violated before the moment";
    p.until++;
    if (method != METHOD_INDEX && !is_violated(&p, method)) /* indexes may tell of the set alone */
        return "it is not violated at the moment";
    p.ops = proof->ops;
    p.count = proof->count;
    if (!is_violated(&p, method))
        return "the set is not violated";
    bool blamed = false;
    for (uint32_t i = 0; i < p.count; i++) {
        uint32_t others[BRUTE_MAX];
        struct history_part less = p;
        less.ops = others;
        less.count--;
        for (uint32_t k = 0; k < less.count; k++)
            others[k] = p.ops[k + (k >= i)];
        if (stands_alone(&p, i) && is_violated(&less, method))
            return "an operation can be left out of the set";
        blamed = blamed || p.ops[i] == changed;
    }
    return blamed ? nullptr : "the set has right replies only";
}

static const char *prove(const struct history_part *p, enum history_method method, uint32_t changed)
{
    const struct history_limits limits = {};
    struct history_proof proof;
    history_prove(p, method, &limits, &proof);
    const char *flaw = flaw_of(&proof, *p, method, changed);
    history_proof_release(&proof);
    return flaw;
}

/* ---- verdicts ---- */

/* With several keys the index method looks at the order of writes of different keys too, and where
 * gets bear indexes at those, and not at what values alone would allow: then it may only err on the
 * side of a violation. */
static void judge_part(const struct history_part *p, const struct mix *mix, uint64_t seed,
                       uint32_t changed, struct tally *t)
{
    char why[HISTORY_WHY_BYTES];
    bool allowed = by_brute_force(p, false);
    bool with_versions = mix->indexes != NO_INDEXES ? by_brute_force(p, true) : allowed;
    t->parts++;
    t->violated += !with_versions;
    for (int m = 0; m < METHOD_COUNT; m++) {
        enum history_verdict v =
            history_judge_part(p, (enum history_method)m, SEARCH_STEPS, UINT64_MAX, why);
        if (v == VERDICT_UNFIT)
            continue;
        t->fit[m]++;
        bool wanted = m == METHOD_INDEX ? with_versions : allowed;
        bool found = v == VERDICT_LINEARIZABLE;
        if (m == METHOD_INDEX && (p->several_keys || mix->indexes == INDEXES_OF_NODES)
                ? found && !wanted
                : found != wanted)
            disagree(t, p, seed, mix->name, history_method_name((enum history_method)m));
        if (v == VERDICT_VIOLATED && changed == HISTORY_NO_ID)
            disagree(t, p, seed, mix->name, "what a linearizable store did is violated");
        const char *flaw =
            v == VERDICT_VIOLATED ? prove(p, (enum history_method)m, changed) : nullptr;
        if (flaw)
            disagree(t, p, seed, mix->name, flaw);
        if (v == VERDICT_OPEN)
            disagree(t, p, seed, mix->name, "the search did not end");
    }
}

static void small_history(uint64_t seed, const struct mix *mix, struct tally *t)
{
    struct history h;
    struct history_parts parts;
    struct prng prng;
    prng_seed(&prng, seed);
    struct maker_options options = {.seed = seed,
                                    .operations = 2 + (uint32_t)prng_below(&prng, BRUTE_MAX - 1),
                                    .processes = 2 + (uint32_t)prng_below(&prng, 3),
                                    .keys = mix->keys,
                                    .unknown = mix->unknown,
                                    .values = mix->values,
                                    .batch_deletes = true};
    memcpy(options.weights, mix->weights, sizeof(options.weights));
    enum change change = (enum change)prng_below(&prng, CHANGE_COUNT);
    take(&h, &options, mix->indexes);
    uint32_t changed = change_reply(&h,
                                    mix->indexes != NO_INDEXES ? change
                                    : change == CHANGE_VERSION ? CHANGE_VALUE
                                                               : change,
                                    &prng);
    history_parts_init(&parts, &h);
    t->histories++;
    for (uint32_t i = 0; i < parts.count; i++)
        if (parts.parts[i].count > 0)
            judge_part(&parts.parts[i], mix, seed, changed, t);
    history_parts_release(&parts);
    history_release(&h);
}

static void test_small(void)
{
    for (size_t m = 0; m < MIXES; m++) {
        struct tally t = {};
        for (uint64_t i = 0; i < history_count / MIXES; i++)
            small_history(first_seed + i * MIXES + m, &mixes[m], &t);
        is_u64(t.disagree, 0, "%s: brute force agrees with verdicts and proofs", mixes[m].name);
        ok(t.violated > t.parts / 50 && t.violated < t.parts,
           "%s: some are linearizable and some are not", mixes[m].name);
        ok(t.fit[METHOD_SEARCH] == t.parts, "%s: the search fits all", mixes[m].name);
        ok((mixes[m].indexes != NO_INDEXES) == (t.fit[METHOD_INDEX] > 0),
           "%s: indexes are used where they are", mixes[m].name);
        diag("%s: %" PRIu64 " histories, %" PRIu64 " parts, %" PRIu64 " violated; index %" PRIu64
             ", zones %" PRIu64,
             mixes[m].name, t.histories, t.parts, t.violated, t.fit[METHOD_INDEX],
             t.fit[METHOD_ZONES]);
    }
}

/* ---- one reply that cannot be ---- */

/* A get is given the value of a put that another put had overwritten before the get was called. */
static bool plant(struct history *h, struct prng *prng)
{
    for (uint32_t tries = 0; tries < 1000; tries++) {
        struct history_operation *get = &h->operations[prng_below(prng, h->count)];
        const struct history_operation *old = &h->operations[prng_below(prng, h->count)];
        const struct history_operation *newer = &h->operations[prng_below(prng, h->count)];
        if (get->kind != HISTORY_GET || old->kind != HISTORY_PUT || newer->kind != HISTORY_PUT ||
            get->outcome != HISTORY_OK || old->outcome != HISTORY_OK ||
            newer->outcome != HISTORY_OK || old->key != get->key || newer->key != get->key ||
            old->ret >= newer->call || newer->ret >= get->call)
            continue;
        get->value = old->value;
        get->version = old->version;
        return true;
    }
    return false;
}

static bool finds(struct history *h, enum history_method method, enum history_verdict wanted)
{
    struct history_parts parts;
    struct history_report report;
    const struct history_limits limits = {.forced = true, .method = method};
    history_parts_init(&parts, h);
    history_judge(&parts, &limits, &report);
    history_parts_release(&parts);
    return report.verdict == wanted;
}

static void test_planted(void)
{
    uint32_t planted = 0, found[METHOD_COUNT] = {}, clean[METHOD_COUNT] = {};
    for (uint64_t seed = first_seed; planted < PLANTED; seed++) {
        struct maker_options options = {.seed = seed,
                                        .operations = 60,
                                        .processes = 5,
                                        .keys = 2,
                                        .unknown = 50,
                                        .weights = {[HISTORY_GET] = 1, [HISTORY_PUT] = 1}};
        struct history h;
        struct prng prng;
        prng_seed(&prng, seed);
        take(&h, &options, INDEXES);
        bool right[METHOD_COUNT];
        for (int m = 0; m < METHOD_COUNT; m++)
            right[m] = finds(&h, (enum history_method)m, VERDICT_LINEARIZABLE);
        if (plant(&h, &prng)) {
            planted++;
            for (int m = 0; m < METHOD_COUNT; m++) {
                clean[m] += right[m];
                found[m] += finds(&h, (enum history_method)m, VERDICT_VIOLATED);
            }
        }
        history_release(&h);
    }
    for (int m = 0; m < METHOD_COUNT; m++) {
        is_u64(clean[m], PLANTED, "%s: %d right histories are linearizable",
               history_method_name((enum history_method)m), PLANTED);
        is_u64(found[m], PLANTED, "%s: a stale read is found in each of %d",
               history_method_name((enum history_method)m), PLANTED);
    }
}

/* ---- many at once, many of unknown outcome ---- */

/* What the search leaves untried must not be the only order that there is. */
static void test_crowded(void)
{
    static const struct maker_options crowds[] = {
        {.operations = 900,
         .processes = 8,
         .unknown = 150,
         .weights = {[HISTORY_GET] = 2, [HISTORY_PUT] = 2, [HISTORY_DELETE] = 1}},
        {.operations = 600,
         .processes = 30,
         .unknown = 20,
         .weights = {[HISTORY_GET] = 2, [HISTORY_PUT] = 2, [HISTORY_CAS] = 1}},
        {.operations = 900,
         .processes = 10,
         .unknown = 100,
         .values = 10,
         .weights = {[HISTORY_GET] = 2, [HISTORY_PUT] = 1, [HISTORY_CAS] = 2}},
        {.operations = 200,
         .processes = 4,
         .unknown = 100,
         .weights = {[HISTORY_GET] = 3, [HISTORY_PUT] = 3, [HISTORY_APPEND] = 1}},
    };
    for (size_t c = 0; c < sizeof(crowds) / sizeof(crowds[0]); c++) {
        uint64_t violated = 0, open = 0, count = 1 + history_count / 3000;
        for (uint64_t seed = first_seed; seed < first_seed + count; seed++) {
            char why[HISTORY_WHY_BYTES];
            struct maker_options options = crowds[c];
            struct history h;
            struct history_parts parts;
            options.seed = seed;
            options.keys = 1;
            take(&h, &options, NO_INDEXES);
            history_parts_init(&parts, &h);
            enum history_verdict v =
                history_judge_part(&parts.parts[1], METHOD_SEARCH, SEARCH_STEPS, UINT64_MAX, why);
            violated += v == VERDICT_VIOLATED;
            open += v == VERDICT_OPEN;
            if (v != VERDICT_LINEARIZABLE)
                diag("seed %" PRIu64 ": %s", seed, v == VERDICT_OPEN ? "undecided" : why);
            history_parts_release(&parts);
            history_release(&h);
        }
        is_u64(violated, 0, "crowd %zu: no right history is violated", c);
        ok(open <= count / 100, "crowd %zu: 99 of 100 are decided", c);
    }
}

static uint64_t number(const char *name, uint64_t fallback)
{
    const char *text = getenv(name);
    uint64_t n;
    return text && opt_parse_uint(text, &n) == 0 ? n : fallback;
}

int main(void)
{
    first_seed = number("RAFTKV_SEED", 1);
    history_count = number("RAFTKV_HISTORIES", history_count);
    diag("seeds from %" PRIu64 " on (RAFTKV_SEED), %" PRIu64 " histories (RAFTKV_HISTORIES)",
         first_seed, history_count);
    test_small();
    test_planted();
    test_crowded();
    return done();
}
