/* The rules for the steps of a transaction, and for the results that another node reports. */
#include <string.h>

#include "lib/base/prng.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

static int check_text(const char *text, struct err *err)
{
    struct command_text t;
    command_text_parse(&t, text);
    int code = txn_check(t.command.steps, err);
    command_text_release(&t);
    return code;
}

static void test_rules(void)
{
    static const struct {
        const char *steps;
        int code;
        const char *message;
    } cases[] = {
        {"put a 1; get a; add a 1", ERR_CONFLICT, "then[2]: the key is also written by then[0]"},
        {"if present a; else delete b; else put b 1", ERR_CONFLICT,
         "else[1]: the key is also written by else[0]"},
        {"get a; {{put b 1}}; clear a..c", ERR_CONFLICT,
         "then[2]: the key is also written by then[1]"},
        {"if put a 1", ERR_BAD_REQUEST, "if[0]: a condition is expected"},
        {"get a; present a", ERR_BAD_REQUEST, "then[1]: an operation is expected"},
        {"get -", ERR_BAD_REQUEST, "then[0]: the key is empty"},
        {"get a; {clear ..a}", ERR_BAD_REQUEST, "then[1]: the key is empty"},
        {"get a 1", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"delete a..b", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"delete a former", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"clear a keep_value", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"put a 1 keep_value", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"put a 1 keep_lease lease=1", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"put a 1 inherit", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"add a 1 inherit lease=1", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"put a 1 keep_lease ttl=1", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"if compare a KEY is 0", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"if version a above 1", ERR_BAD_REQUEST, "does not belong to its kind"},
        {"put a 1 ttl=5 lease=5", ERR_BAD_REQUEST, "not both"},
        {"put a 1 ttl=2592000001", ERR_BAD_REQUEST, "the ttl is out of range"},
        {"grant ttl=9000000000000 lease=5", 0, ""},
        {"grant ttl=9000000000001", ERR_BAD_REQUEST, "the ttl is out of range"},
        {"grant", ERR_BAD_REQUEST, "the ttl is out of range"},
        {"advance 4503599627370496", 0, ""},
        {"advance 4503599627370497", ERR_BAD_REQUEST, "at most 2^52"},
        {"get a; if present a", ERR_BAD_REQUEST, "misplaced"},
        {"{get a; if present a}", ERR_BAD_REQUEST, "misplaced"},
        {"else nothing; else get a", ERR_BAD_REQUEST, "else[1]"},
        {"{else get a; else nothing}", ERR_BAD_REQUEST, "marked as empty"},
        {"{}; {else nothing}", 0, ""},
        {"{fence present a}", ERR_BAD_REQUEST, "cannot be nested"},
        {"{revoke lease=1}", ERR_BAD_REQUEST, "cannot be nested"},
        {"range a b; get a", ERR_BAD_REQUEST, "cannot be combined"},
        {"if present a; renew lease=1", ERR_BAD_REQUEST, "cannot be combined"},
        {"renew lease=1; renew lease=2", 0, ""},
        {"renew lease=1; renew lease=2; get a", ERR_BAD_REQUEST, "cannot be combined"},
        {"renew lease=1; revoke lease=2", ERR_BAD_REQUEST, "cannot be combined"},
        {"compact 1; get a", ERR_BAD_REQUEST, "cannot be combined"},
        {"else advance 1", ERR_BAD_REQUEST, "cannot be combined"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct err err = {};
        int code = check_text(cases[i].steps, &err);
        if (!ok(code == cases[i].code && strstr(err.text, cases[i].message), "%s: %s",
                cases[i].steps, err_name(cases[i].code)))
            diag("got %s: %s", err_name(code), err.text);
    }
}

/* Checks `gets` gets that lie within `depth` nested transactions. */
static int check_size(unsigned depth, unsigned gets)
{
    struct buf levels[2];
    buf_init(&levels[0], TXN_BYTES_MAX);
    buf_init(&levels[1], TXN_BYTES_MAX);
    while (gets-- > 0)
        txn_step_append(&levels[0], &(struct txn_step){TXN_THEN, TXN_GET, .key = slice_str("k")});
    for (unsigned i = 0; i < depth; i++) {
        const struct slice inner = slice_of(levels[i % 2].data, levels[i % 2].len);
        buf_clear(&levels[1 - i % 2]);
        txn_step_append(&levels[1 - i % 2],
                        &(struct txn_step){TXN_THEN, TXN_NESTED, .value = inner});
    }
    int code = txn_check(slice_of(levels[depth % 2].data, levels[depth % 2].len), nullptr);
    buf_release(&levels[0]);
    buf_release(&levels[1]);
    return code;
}

static void test_sizes(void)
{
    is_i64(check_size(TXN_DEPTH_MAX, TXN_STEPS_MAX - TXN_DEPTH_MAX), 0,
           "the most levels and steps");
    is_i64(check_size(TXN_DEPTH_MAX + 1, 0), ERR_TOO_LARGE, "a level too many");
    is_i64(check_size(0, TXN_STEPS_MAX + 1), ERR_TOO_LARGE, "a step too many");
    is_i64(check_size(1, TXN_STEPS_MAX), ERR_TOO_LARGE, "nested steps count too");
}

/* ---- keys that are written twice, against a model that tries every choice of branches ---- */

enum { KEYS = 6, LEVELS = 6, WRITES_MAX = LEVELS * 2 * 3, ROUNDS = 5000 };

struct maker {
    struct prng prng;
    uint32_t levels, count;
    struct write {
        enum txn_kind kind;
        uint32_t keys;
        uint32_t within,
            held; /* it runs if, of the levels in the first set, just the second hold */
    } writes[WRITES_MAX];
};

static void make_write(struct maker *m, struct write w, struct txn_step *step)
{
    static const char letters[] = "abcdef"; /* its terminator is the end that is no bound */
    static const enum txn_kind kinds[] = {TXN_PUT, TXN_ADD, TXN_DELETE, TXN_CLEAR, TXN_CLEAR};
    uint32_t key = (uint32_t)prng_below(&m->prng, KEYS), end = key + 1;
    step->kind = w.kind = kinds[prng_below(&m->prng, sizeof(kinds) / sizeof(kinds[0]))];
    step->key = slice_of(&letters[key], 1);
    if (w.kind == TXN_CLEAR && prng_chance(&m->prng, 2, 3)) {
        end = (uint32_t)prng_below(&m->prng, KEYS + 1);
        step->end = slice_of(&letters[end], 1);
    }
    w.keys = end > key ? (1u << end) - (1u << key) : 0;
    m->writes[m->count++] = w;
}

static void make_level(struct maker *m, struct write place, struct buf *out)
{
    uint32_t level = 1u << m->levels++;
    place.within |= level;
    for (enum txn_part part = TXN_THEN; part <= TXN_ELSE; part++) {
        place.held = part == TXN_THEN ? place.held | level : place.held & ~level;
        for (uint64_t left = 1 + prng_below(&m->prng, 2); left > 0; left--) {
            struct txn_step step = {.part = part, .kind = TXN_NESTED};
            struct buf inner;
            buf_init(&inner, TXN_BYTES_MAX);
            if (m->levels < LEVELS && prng_chance(&m->prng, 1, 2))
                make_level(m, place, &inner);
            else
                make_write(m, place, &step);
            step.value = slice_of(inner.data, inner.len);
            must(txn_step_append(out, &step) == 0);
            buf_release(&inner);
        }
    }
}

static bool collide(const struct write *a, const struct write *b, uint32_t held)
{
    bool harmless = (a->kind == TXN_CLEAR && (b->kind == TXN_CLEAR || b->kind == TXN_DELETE)) ||
                    (a->kind == TXN_DELETE && b->kind == TXN_CLEAR);
    return (held & a->within) == a->held && (held & b->within) == b->held && (a->keys & b->keys) &&
           !harmless;
}

static bool writes_twice(const struct maker *m)
{
    for (uint32_t held = 0; held < 1u << m->levels; held++)
        for (uint32_t a = 0; a < m->count; a++)
            for (uint32_t b = 0; b < a; b++)
                if (collide(&m->writes[a], &m->writes[b], held))
                    return true;
    return false;
}

static void test_repeats(void)
{
    struct maker m;
    struct buf steps;
    int refused = 0, wrong = 0;
    prng_seed(&m.prng, test_seed());
    buf_init(&steps, TXN_BYTES_MAX);
    for (int round = 0; round < ROUNDS; round++) {
        m.levels = m.count = 0;
        buf_clear(&steps);
        make_level(&m, (struct write){}, &steps);
        int want = writes_twice(&m) ? ERR_CONFLICT : 0;
        refused += want != 0;
        wrong += txn_check(slice_of(steps.data, steps.len), nullptr) != want;
    }
    is_i64(wrong, 0, "random transactions are refused exactly if they can write a key twice");
    ok(refused > ROUNDS / 5 && refused < ROUNDS * 4 / 5, "%d of %d were refused", refused, ROUNDS);
    buf_release(&steps);
}

/* ---- results ---- */

static void test_results_fit(void)
{
    static const struct {
        const char *steps;
        bool fits;
    } cases[] = {
        {"read a..; {if present x; put b 1; else get a}", true},
        {"read a..; {if present x; else get a}; else get a", true},
        {"read a..; {if present x; get a}", false},
        {"read a..; {if present x; else delete a}", false},
        {"read a..; {if present x; else get a}; get a", false},
        {"read a..; get a", false},
        {"else read a..; else {if present x; else get a}", false},
    };
    struct state_options options = kv_rig_options();
    struct command_text t;
    struct kv_rig rig;
    struct buf out;
    size_t accepted = 0;
    kv_rig_init(&rig, &options);
    buf_init(&out, TXN_RESULTS_BYTES_MAX);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE});
    kv_rig_apply(&rig, make_put("a", "1"));
    command_text_parse(&t, cases[0].steps);
    const struct apply_result applied = kv_rig_apply(&rig, t.command);
    must(txn_results(rig.state, t.command.steps, &applied, &out, nullptr) == 0);
    const struct slice results = slice_of(out.data, out.len);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct command_text other;
        command_text_parse(&other, cases[i].steps);
        ok(txn_results_fit(other.command.steps, &applied, results) == cases[i].fits,
           "the results %s: %s", cases[i].fits ? "fit" : "do not fit", cases[i].steps);
        command_text_release(&other);
    }
    for (size_t len = 0; len < results.len; len++)
        accepted += txn_results_fit(t.command.steps, &applied, slice_of(results.data, len));
    is_u64(accepted, 0, "no truncated results fit");
    struct slice rest = results;
    struct txn_result range;
    must(txn_result_next(&rest, &range) && range.rows.len > 0);
    out.data[range.rows.data - out.data]++; /* the length of a row's key */
    ok(!txn_results_fit(t.command.steps, &applied, results), "nor do those with a malformed row");
    command_text_release(&t);
    buf_release(&out);
    kv_rig_release(&rig);
}

int main(void)
{
    test_rules();
    test_sizes();
    test_repeats();
    test_results_fit();
    return done();
}
