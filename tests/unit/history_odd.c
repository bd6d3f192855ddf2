/*
 * Verdicts and proofs against brute force, on what history_maker.c does not make: empty values, values
 * that are pieces of each other, keys that are prefixes of each other, events of one moment, writes
 * that take effect long after their call, and a wrong reply of any kind.
 *
 *     RAFTKV_HISTORIES=N    so many histories (4000)
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/opt.h"
#include "lib/base/prng.h"
#include "lib/check/history/proof.h"
#include "tests/support/history_brute.h"
#include "tests/unit/tap.h"

enum { KEYS = 3, VALUES = 5, SEARCH_STEPS = 10000000, SHOWN = 3, PERMUTED_MAX = 4 };

/* The id of each is its place + 1. */
static const char *const keys[KEYS] = {"kk", "k", "j"};
static const char *const values[VALUES] = {"a", "", "aa", "b", "ab"};

struct store {
    struct history h;
    struct prng prng;
    uint32_t kinds, key_count, value_count, unknown;
    bool indexes, gets_bear_index;
    bool terse;    /* some replies leave out a version that they need not bear */
    uint32_t liar; /* the process that gets a wrong reply, if there is such a one */
    uint64_t index, ns;
    struct history_item state[KEYS + 1];
};

static uint32_t draw(struct store *s, uint32_t below)
{
    return (uint32_t)prng_below(&s->prng, below);
}

static void record(struct store *s, struct history_event *e)
{
    s->ns += draw(s, 8) != 0;
    e->ns = s->ns;
    e->has_ns = true;
    e->line = (uint32_t)s->h.event_count + 1;
    must(history_add(&s->h, e, nullptr) == 0);
}

static void call(struct store *s, struct history_event *e, uint32_t process)
{
    history_event_init(e);
    e->process = process;
    do
        e->kind = (uint8_t)draw(s, HISTORY_KINDS);
    while (!(s->kinds >> e->kind & 1));
    e->key = 1 + draw(s, s->key_count);
    e->value = 1 + draw(s, s->value_count);
    e->expect = e->kind == HISTORY_CAS ? draw(s, s->value_count + 1) : 0;
    e->has_items = true;
    e->items = s->h.item_count;
    e->item_count = e->kind == HISTORY_BATCH ? 1 + draw(s, s->key_count) : 0;
    for (uint32_t i = 0; i < e->item_count; i++)
        history_add_item(&s->h, (struct history_item){.key = 1 + (e->key + i) % s->key_count,
                                                      .value = draw(s, s->value_count + 1)});
    record(s, e);
}

/* What is told of a key. */
static struct history_item told(struct store *s, const struct history_event *e, uint32_t key)
{
    struct history_item item = {key, s->state[key].value, s->state[key].version};
    if (e->process == s->liar)
        item.value = draw(s, s->value_count + 1);
    item.version = item.value && !(s->terse && draw(s, 2)) ? item.version : 0;
    return item;
}

static void scan(struct store *s, struct history_event *e)
{
    const char *prefix = keys[e->key - 1];
    e->items = s->h.item_count;
    e->index = s->index;
    for (uint32_t k = 0; k < KEYS; k++) {
        struct history_item item = told(s, e, k + 1);
        if (item.value && strncmp(keys[k], prefix, strlen(prefix)) == 0)
            history_add_item(&s->h, item);
    }
    e->item_count = s->h.item_count - e->items;
}

static void set(struct store *s, struct history_event *e, uint32_t key, uint32_t value)
{
    e->version = s->index;
    s->state[key] = (struct history_item){key, value, s->index};
}

/* Makes the reply of the call. */
static void serve(struct store *s, struct history_event *e)
{
    struct history_item seen = told(s, e, e->key);
    e->type = HISTORY_RETURN_OK;
    s->index += s->indexes && e->kind != HISTORY_GET && e->kind != HISTORY_SCAN;
    switch (e->kind) {
    case HISTORY_GET:
        e->value = seen.value;
        e->version = seen.version;
        e->index = s->gets_bear_index ? s->index : 0;
        break;
    case HISTORY_SCAN: scan(s, e); break;
    case HISTORY_APPEND:
        set(s, e, e->key, history_concat(&s->h, s->state[e->key].value, e->value));
        break;
    case HISTORY_DELETE:
        if (draw(s, 4) != 0)
            e->existed = seen.value ? HISTORY_EXISTED : HISTORY_WAS_ABSENT;
        if ((s->indexes && !s->terse) || e->existed != HISTORY_WAS_ABSENT) /* else it is a read */
            set(s, e, e->key, 0);
        break;
    case HISTORY_BATCH:
        for (uint32_t i = e->items; i < e->items + e->item_count; i++)
            set(s, e, s->h.items[i].key, s->h.items[i].value);
        break;
    default:
        if (e->kind == HISTORY_CAS && seen.value != e->expect)
            e->type = HISTORY_RETURN_FAIL;
        else
            set(s, e, e->key, e->value);
    }
}

/* Each operation has a process of its own. */
static void make(struct store *s, uint64_t seed)
{
    *s = (struct store){};
    prng_seed(&s->prng, seed);
    history_init(&s->h);
    for (uint32_t i = 0; i < KEYS; i++)
        must(intern_add(&s->h.keys, slice_str(keys[i])) == i + 1);
    for (uint32_t i = 0; i < VALUES; i++)
        must(intern_add(&s->h.values, slice_str(values[i])) == i + 1);
    s->kinds = draw(s, 1 << HISTORY_KINDS) | 1 << HISTORY_GET;
    s->key_count = s->kinds >> HISTORY_SCAN ? 1 + draw(s, KEYS) : 1;
    s->value_count = 1 + draw(s, VALUES);
    s->unknown = draw(s, 4);
    s->index = s->indexes = draw(s, 2);
    s->gets_bear_index = draw(s, 2);
    s->terse = draw(s, 3) == 0;
    uint32_t count = 3 + draw(s, BRUTE_MAX - 2), called = 0, open = 0;
    s->liar = draw(s, count * 2);
    struct history_event events[BRUTE_MAX];
    while (called < count || open > 0) {
        uint32_t which = draw(s, open + (called < count));
        struct history_event *e = &events[which];
        if (which == open) {
            call(s, &events[open++], called++);
        } else if (e->type == HISTORY_INVOKE && draw(s, 16) >= s->unknown) {
            serve(s, e);
        } else {
            bool reads = e->kind == HISTORY_GET || e->kind == HISTORY_SCAN;
            if (e->type != HISTORY_INVOKE && (reads || draw(s, 4) >= s->unknown))
                record(s, e);
            *e = events[--open];
        }
    }
}

static const char *flaw_of_proof(const struct store *s, struct history_part p,
                                 enum history_method method)
{
    const struct history_limits limits = {};
    struct history_proof proof;
    const char *flaw = nullptr;
    history_prove(&p, method, &limits, &proof);
    p.until = proof.until - 1;
    if (!proof.smallest || proof.breaks == HISTORY_NO_ID)
        flaw = "the proof is not finished";
    else if (!by_brute_force(&p, false))
        flaw = "it is violated before the moment";
    p.until++;
    if (s->liar >= s->h.count || s->h.operations[s->liar].call >= p.until)
        flaw = "the moment is before the wrong reply";
    if (method != METHOD_INDEX && by_brute_force(&p, false))
        flaw = "it is not violated at the moment";
    p.ops = proof.ops;
    p.count = proof.count;
    if (method != METHOD_INDEX && by_brute_force(&p, false))
        flaw = "the set is not violated";
    bool blamed = s->liar >= s->h.count || s->h.operations[s->liar].kind == HISTORY_CAS;
    for (uint32_t i = 0; i < p.count; i++)
        blamed = blamed || p.ops[i] == s->liar;
    history_proof_release(&proof);
    return blamed ? flaw : "the set has right replies only";
}

/* NULL: it has none. Indexes may show a wrong reply that values alone allow. */
static const char *flaw_of(const struct store *s, const struct history_part *p,
                           enum history_method method, bool allowed)
{
    char why[HISTORY_WHY_BYTES];
    switch (history_judge_part(p, method, SEARCH_STEPS, UINT64_MAX, why)) {
    case VERDICT_UNFIT: return strstr(why, "did not confirm") ? "a wrong order was found" : nullptr;
    case VERDICT_OPEN: return "undecided";
    case VERDICT_LINEARIZABLE: return allowed ? nullptr : "a violation passes";
    case VERDICT_VIOLATED: break;
    }
    if (s->liar >= s->h.count || (allowed && method != METHOD_INDEX))
        return "a right history is blamed";
    return flaw_of_proof(s, *p, method);
}

/* Whether check_order takes any sequence that begins so, even one that has an operation twice. */
static bool some_order_holds(const struct history_part *p, uint32_t *order, uint32_t count)
{
    bool holds = check_order(p, order, count);
    for (uint32_t i = 0; i < p->count && count < p->count && !holds; i++) {
        order[count] = i;
        holds = some_order_holds(p, order, count + 1);
    }
    return holds;
}

static void show(const struct store *s, const struct history_part *p, const char *flaw,
                 enum history_method method)
{
    struct buf text;
    buf_init(&text, 1 << 16);
    for (uint32_t i = 0; i < p->count; i++) {
        const struct history_operation *op = &s->h.operations[p->ops[i]];
        must(buf_printf(&text, "; %s%" PRIu32 " to %" PRId32 " ", p->ops[i] == s->liar ? "*" : "",
                        op->call, (int32_t)op->ret) == 0);
        must(history_operation_text(&s->h, op, &text) == 0);
    }
    diag("%s: %s%s", history_method_name(method), flaw, (const char *)text.data);
    buf_release(&text);
}

int main(void)
{
    uint64_t count = 4000, flaws = 0, violated = 0, unsorted = 0, misjudged = 0;
    const char *asked = getenv("RAFTKV_HISTORIES");
    must(!asked || opt_parse_uint(asked, &count) == 0);
    for (uint64_t seed = 0; seed < count; seed++) {
        struct store s;
        struct history_parts parts;
        make(&s, seed);
        history_parts_init(&parts, &s.h);
        for (const struct history_part *p = parts.parts; p < parts.parts + parts.count; p++) {
            for (uint32_t k = 1; k < p->key_count; k++)
                unsorted += strcmp(keys[p->keys[k - 1] - 1], keys[p->keys[k] - 1]) >= 0;
            bool allowed = by_brute_force(p, false);
            violated += !allowed;
            uint32_t order[PERMUTED_MAX] = {};
            misjudged += p->count <= PERMUTED_MAX && some_order_holds(p, order, 0) != allowed;
            for (int m = 0; m < METHOD_COUNT && p->count > 0; m++) {
                const char *flaw = flaw_of(&s, p, (enum history_method)m, allowed);
                if (flaw && flaws++ < SHOWN)
                    show(&s, p, flaw, (enum history_method)m);
            }
        }
        history_parts_release(&parts);
        history_release(&s.h);
    }
    is_u64(flaws, 0, "brute force agrees with verdicts and proofs");
    is_u64(misjudged, 0, "an order is confirmed exactly where brute force finds one");
    is_u64(unsorted, 0, "the keys of a part are in order");
    ok(violated > count / 50 && violated < count / 2, "some are linearizable and some are not");
    return done();
}
