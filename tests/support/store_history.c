/* A workload of format 3, and the comparison of two histories; see tests/unit/store.h. */
#include <stdio.h>
#include <string.h>

#include "lib/kv/txn/txn.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { KEYS = 60, LONGEST = 20000 };

struct state_options store_options(void)
{
    struct state_options options = kv_rig_options();
    options.txn_rows_max = options.tick_rows_max = 20;
    options.txn_bytes_max = 1 << 20;
    options.leases_max = options.waiters_max = 100;
    options.group_ms = 50;
    options.group_bytes = 1 << 14;
    options.history_min_ms = 0;
    return options;
}

/* Key 0 is hot, so that it gets landmarks without being deleted. A few keys are of the greatest
 * length, so that their events exceed a block. */
static struct slice random_key(struct prng *p, bool may_be_hot, char key[LIMIT_KEY_BYTES])
{
    unsigned number = may_be_hot && prng_chance(p, 1, 3) ? 0 : 1 + (unsigned)prng_below(p, KEYS);
    memset(key, 0xff, LIMIT_KEY_BYTES);
    snprintf(key, LIMIT_KEY_BYTES, "key+%03u", number);
    return slice_of(key, number % 29 == 28 ? LIMIT_KEY_BYTES : 7);
}

static struct slice random_value(struct prng *p)
{
    static uint8_t value[LONGEST];
    static const size_t least[] = {0, 0, 0, 0, KV_INLINE_BYTES - 1, 500, 4000, 0};
    static const size_t more[] = {3, 100, 100, 300, 3, 1000, 100, LONGEST};
    size_t kind = prng_below(p, 8), len = least[kind] + prng_below(p, more[kind]);
    prng_fill(p, value, len < 64 ? len : 64);
    return slice_of(value, len);
}

static void random_steps(struct prng *p, const struct state_header *header, struct buf *steps)
{
    char key[LIMIT_KEY_BYTES];
    struct txn_step step = {.part = TXN_THEN, .kind = TXN_PUT, .key = random_key(p, false, key)};
    uint64_t lease = header->last_lease_id ? header->last_lease_id : 1;
    switch (prng_below(p, 8)) {
    case 0: step = (struct txn_step){.part = TXN_THEN, .kind = TXN_GRANT, .ttl_ms = 1500}; break;
    case 1: step = (struct txn_step){.part = TXN_THEN, .kind = TXN_REVOKE, .lease = lease}; break;
    case 2:
        step.kind = TXN_DELETE_RANGE;
        step.key = slice_str("key+04");
        step.value = slice_str("key+06");
        break;
    case 3:
        step.kind = TXN_ADD;
        step.key = prng_chance(p, 1, 4) ? step.key : slice_str("counter");
        step.number = 7;
        break;
    case 4:
    case 5:
        step.lease = lease;
        step.value = random_value(p);
        break;
    default:
        step.ttl_ms = 1000;
        step.value = random_value(p);
        break;
    }
    must(txn_step_append(steps, &step) == 0);
    if (step.kind != TXN_PUT)
        return;
    step = (struct txn_step){.part = TXN_THEN, .kind = TXN_PUT, .key = slice_str("companion")};
    must(txn_step_append(steps, &step) == 0); /* it is written last, but sorts first */
}

struct entry *store_history_entry(struct prng *p, const struct state *s, raft_index upgrade_at,
                                  raft_term term)
{
    raft_index index = state_applied(s) + 1;
    char key[LIMIT_KEY_BYTES];
    struct buf steps;
    struct command c;
    if (upgrade_at == 0 || (index != upgrade_at && prng_chance(p, 1, 8)))
        return store_random_entry(p, index, term);
    buf_init(&steps, TXN_BYTES_MAX);
    uint64_t kind = prng_below(p, index < upgrade_at ? 6 : 10);
    if (index == upgrade_at) {
        c = (struct command){.op = COMMAND_UPGRADE};
    } else if (kind == 0) {
        c = (struct command){.op = COMMAND_DELETE, .key = random_key(p, false, key)};
    } else if (kind < 6) {
        c = (struct command){.op = COMMAND_PUT, .key = random_key(p, true, key)};
        c.value = random_value(p);
    } else if (kind == 6) {
        c = (struct command){.op = COMMAND_TICK, .keep_bytes = 1 << 30};
        c.keep_ms = prng_chance(p, 1, 10) ? 100 : index * 4;
    } else {
        random_steps(p, state_header(s), &steps);
        c = (struct command){.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)};
        if (kind == 7)
            c = with_client(c, "teller", state_applied(s) % 4 ? index : 1);
    }
    c = with_time(c, 1700000000000 + index - prng_below(p, 200), index * 10);
    struct entry *e = make_entry(&c, index, term);
    buf_release(&steps);
    return e;
}

struct entry *store_upgrade_entry(raft_index index, raft_term term, uint8_t format)
{
    const struct command c = with_time((struct command){.op = COMMAND_UPGRADE, .format = format},
                                       1700000000000 + index, index * 10);
    return make_entry(&c, index, term);
}

bool store_same_row(const struct row *a, const struct row *b)
{
    struct row x = *a, y = *b;
    if (x.version == 0 || y.version == 0)
        return x.version == y.version;
    row_complete(&x);
    row_complete(&y);
    return slice_compare(x.key, y.key) == 0 && slice_compare(x.value, y.value) == 0 &&
           x.version == y.version && x.timestamp_ms == y.timestamp_ms && x.created == y.created &&
           x.writes == y.writes && x.lease == y.lease;
}

static int next_whole(const struct history_base *h, struct event *e)
{
    int code = h->next(h->self, e, nullptr);
    return code ? code : h->values(h->self, EVENT_VALUE | EVENT_FORMER, e, nullptr);
}

/* Compares up to `count` events from a position on, and the landmark before each. */
static const char *events_differ(const struct history_base *a, const struct history_base *b,
                                 kv_version version, struct slice key, uint64_t count)
{
    if (a->seek(a->self, version, key, nullptr) || b->seek(b->self, version, key, nullptr))
        return "seeking an event";
    for (; count > 0; count--) {
        struct event x, y;
        kv_version mark_x = 0, mark_y = 0;
        int left = next_whole(a, &x), right = next_whole(b, &y);
        if (left || right)
            return left == ERR_NOT_FOUND && right == left ? nullptr : "number of events";
        left = a->landmark(a->self, y.row.key, y.row.version - 1, &mark_x, nullptr);
        right = b->landmark(b->self, y.row.key, y.row.version - 1, &mark_y, nullptr);
        if (left != right || (left == 0 && mark_x != mark_y))
            return "a landmark";
        if (!store_same_row(&x.row, &y.row) || !store_same_row(&x.former, &y.former) ||
            x.deleted != y.deleted || x.expired != y.expired || x.step != y.step)
            return "an event";
    }
    return nullptr;
}

/* Advances `*key` to the next key that has a landmark after the floor. */
static int next_marked(const struct history_base *h, kv_version floor, bool reverse,
                       struct buf *key)
{
    for (;;) {
        struct slice found;
        kv_version version;
        if (!reverse && key->len > 0)
            must(buf_append_byte(key, 0) == 0);
        int code =
            h->landmark_key(h->self, slice_of(key->data, key->len), reverse, &found, nullptr);
        if (code)
            return code;
        buf_clear(key);
        must(buf_append(key, found.data, found.len) == 0);
        code = h->landmark(h->self, found, floor, &version, nullptr);
        if (code != ERR_NOT_FOUND)
            return code;
    }
}

static const char *marked_keys_differ(const struct history_base *a, const struct history_base *b,
                                      kv_version floor, bool reverse)
{
    struct buf x, y;
    int left, right;
    buf_init(&x, LIMIT_KEY_BYTES + 1);
    buf_init(&y, LIMIT_KEY_BYTES + 1);
    do {
        left = next_marked(a, floor, reverse, &x);
        right = next_marked(b, floor, reverse, &y);
    } while (!left && !right && !slice_compare(slice_of(x.data, x.len), slice_of(y.data, y.len)));
    buf_release(&x);
    buf_release(&y);
    return left == ERR_NOT_FOUND && right == left ? nullptr : "the keys that have landmarks";
}

const char *store_history_differs(const struct history_base *a, const struct history_base *b,
                                  kv_version floor, kv_version newest)
{
    const char *what = events_differ(a, b, floor + 1, (struct slice){}, UINT64_MAX);
    for (kv_version v = floor + 1; v <= newest + 1 && !what; v += 1 + (newest - floor) / 16)
        what = events_differ(a, b, v, slice_str("key+030"), 2);
    for (int reverse = 0; reverse < 2 && !what; reverse++)
        what = marked_keys_differ(a, b, floor, reverse);
    return what;
}
