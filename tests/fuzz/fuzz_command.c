/* Log entries: commands, memberships, runs of entries. Their codecs are strict, so there is one run
 * of bytes for one meaning. The first byte chooses. */
#include "lib/base/mem.h"
#include "lib/check/sim/base_map.h"
#include "lib/kv/auth/auth.h"
#include "lib/kv/index/index.h"
#include "lib/kv/index/index_verify.h"
#include "tests/fuzz/fuzz.h"

static void apply(struct state *s, const struct command *c, struct apply_result *result)
{
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(c));
    command_encode(c, e->data);
    entry_seal(e);
    entry_place(e, state_applied(s) + 1, 1);
    FUZZ_CHECK(command_weight(e) >= e->size && state_apply(s, e, result, nullptr) == 0);
    entry_unref(e);
}

static void change(struct state *s, struct auth_change c)
{
    struct apply_result result;
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    FUZZ_CHECK(auth_change_append(&steps, &c) == 0);
    apply(s, &(struct command){.op = COMMAND_TXN, .steps = {steps.data, steps.len}}, &result);
    FUZZ_CHECK(result.status == 0);
    buf_release(&steps);
}

/* The user "u" gets the id 2 and the token 6, and may use the keys from "a" up to "c". */
static void secure(struct state *s)
{
    const struct slice u = slice_str("u"), r = slice_str("r"),
                       hash = slice_str("0123456789abcdef0123456789abcdef");
    const struct span keys = {slice_str("a"), slice_str("c")};
    change(s, (struct auth_change){AUTH_USER_ADD, .user = u, .secret = hash});
    change(s, (struct auth_change){AUTH_ROLE_ADD, .role = r});
    change(s, (struct auth_change){AUTH_ROLE_SET, .role = r, .span = keys, AUTH_READ | AUTH_WRITE});
    change(s, (struct auth_change){AUTH_USER_GRANT, .user = u, .role = r});
    change(s, (struct auth_change){AUTH_TOKEN_ADD, .user = u, .secret = hash});
    change(s, (struct auth_change){AUTH_ENABLE, .secret = hash});
}

/* The index "i" covers all numbers. It is still being built, because a step passes only two keys. */
static void add_index(struct state *s)
{
    const struct index_definition numbers = {.name = slice_str("i"), .type = INDEX_NUMBER};
    struct command put = {.op = COMMAND_PUT, .who.user = AUTH_MEMBER, .value = slice_str("[1,2]")};
    struct apply_result result;
    struct buf steps;
    for (const char *key = "bxy"; *key; key++) {
        put.key = slice_of(key, 1);
        apply(s, &put, &result);
    }
    buf_init(&steps, TXN_BYTES_MAX);
    FUZZ_CHECK(index_create_append(&steps, &numbers, nullptr) == 0);
    apply(s, &(struct command){.op = COMMAND_TXN, .who = put.who, .steps = {steps.data, steps.len}},
          &result);
    FUZZ_CHECK(result.status == 0 && state_header(s)->indexes_building == 1);
    buf_release(&steps);
}

static void no_fault(void *, const struct index_fault *fault)
{
    check_failed(fault->what, __FILE__, __LINE__);
}

static void follow(struct state *s, struct auth *copy)
{
    struct buf changes;
    buf_init(&changes, 1 << 20);
    FUZZ_CHECK(state_auth_changes(s, &changes, nullptr) == 0);
    auth_update(copy, slice_of(changes.data, changes.len));
    buf_release(&changes);
}

/* A copy of the users decides as the state does, except that the state also knows the keys of leases.
 * Only a command that admits to it changes rights. */
static void apply_checked(struct state *s, struct auth *copy, const struct command *c,
                          struct apply_result *result)
{
    follow(s, copy);
    kv_version before = auth_version(copy);
    int verdict = auth_check_command(copy, c);
    apply(s, c, result);
    follow(s, copy);
    FUZZ_CHECK(verdict != 0 ? result->status == verdict : result->status != ERR_UNAUTHENTICATED);
    FUZZ_CHECK((auth_version(copy) != before) ==
               (auth_command_changes_rights(c) && result->status == 0 && !result->replayed));
}

/* The rows that a change has written can be loaded again, and the indexes match the keys. */
static void reload(struct state *s, struct base_map *map, struct auth *copy)
{
    struct state_image image;
    kv_version before = auth_version(copy);
    state_freeze(s);
    for (const struct memtable *m; (m = state_oldest_frozen(s)) != nullptr; state_flushed(s, m))
        base_map_flush(map, m);
    base_map_image(map, &image);
    FUZZ_CHECK(index_verify(base_map_base(map), &image.header, no_fault, nullptr, nullptr) == 0);
    state_reset(s, &image);
    follow(s, copy);
    FUZZ_CHECK(auth_version(copy) == before);
}

/* Any command that can be decoded can be applied, here twice, and a transaction has well-formed results.
 * An odd wall clock chooses a state with an index. */
static void fuzz_apply(const struct command *c)
{
    struct state_options options = state_options_default;
    struct base_map *map = base_map_new();
    struct auth *copy = auth_new();
    struct state_image image;
    struct apply_result result;
    struct buf results;
    options.memtable_rows_max = 16;
    options.tick_rows_max = 2;
    base_map_image(map, &image);
    struct state *s = state_new(&options, base_map_base(map), &image);
    apply(s, &(struct command){.op = COMMAND_UPGRADE}, &result);
    if (c->who.user != 0)
        secure(s);
    if (c->wall_ms % 2 == 1)
        add_index(s);
    apply_checked(s, copy, c, &result);
    apply(s, &(struct command){.op = COMMAND_PUT, .who.user = AUTH_MEMBER, .key = slice_str("d")},
          &result);
    apply_checked(s, copy, c, &result);
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    if (c->op == COMMAND_TXN) {
        FUZZ_CHECK(txn_results(s, c->steps, &result, &results, nullptr) == 0);
        FUZZ_CHECK(txn_results_fit(c->steps, &result, slice_of(results.data, results.len)));
    }
    buf_release(&results);
    reload(s, map, copy);
    auth_free(copy);
    state_free(s);
    base_map_free(map);
}

static void fuzz_one_command(struct slice in)
{
    struct command c;
    struct err err = {};
    int code = command_decode(in, &c, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_CORRUPT, &err);
        return;
    }
    FUZZ_CHECK(command_encoded_bytes(&c) == in.len);
    uint8_t *again = mem_alloc(in.len);
    command_encode(&c, again);
    FUZZ_CHECK(memcmp(again, in.data, in.len) == 0);
    mem_free(again);
    fuzz_apply(&c);
}

static void fuzz_membership(struct slice in)
{
    struct membership m;
    struct err err = {};
    int code = membership_decode(in, 7, &m, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_CORRUPT, &err);
        return;
    }
    struct buf again;
    buf_init(&again, 1 << 16);
    FUZZ_CHECK(membership_encode(&m, &again) == in.len);
    FUZZ_CHECK(slice_compare(slice_of(again.data, again.len), in) == 0);
    for (uint32_t i = 0; i < m.configuration.count; i++) {
        FUZZ_CHECK(membership_by_id(&m, m.addresses[i].id) == &m.addresses[i]);
        FUZZ_CHECK(membership_by_name(&m, m.addresses[i].name));
    }
    buf_release(&again);
}

static void check_run(struct slice in, raft_index first)
{
    struct entry **entries;
    size_t count;
    struct err err = {};
    int code = entries_decode(in, first, &entries, &count, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_CORRUPT, &err);
        return;
    }
    struct buf again;
    buf_init(&again, in.len);
    FUZZ_CHECK(entries_encode(&again, entries, count) == 0);
    FUZZ_CHECK(slice_compare(slice_of(again.data, again.len), in) == 0);
    for (size_t i = 0; i < count; i++) {
        FUZZ_CHECK(entry_intact(entries[i]) && entries[i]->index == first + i);
        entry_unref(entries[i]);
    }
    mem_free(entries);
    buf_release(&again);
}

/* A run with checksums that fit: for each entry a byte of length, its payload, which the third repeats until it is
 * compressed; then pairs of a place and a byte that is changed there. */
static void fuzz_run(const uint8_t *data, size_t size)
{
    struct entry *entries[4];
    size_t count = 0;
    struct buf run;
    buf_init(&run, 1 << 16);
    while (count < 4 && size > 1) {
        size_t len = fuzz_choose(&data, &size) & 31;
        len = len < size ? len : size;
        const size_t times = count == 2 ? 100 : 1;
        struct entry *e = entry_alloc(count % 2 ? RAFT_NOOP : RAFT_NORMAL, len * times);
        for (size_t i = 0; i < times; i++)
            memcpy(e->data + i * len, data, len);
        entry_seal(e);
        entries[count] = entry_compress(e, slice_of(e->data + e->size / 4, e->size / 2));
        entry_place(entries[count], 5 + count, 3 + count / 2);
        count++;
        data += len;
        size -= len;
    }
    FUZZ_CHECK(entries_encode(&run, entries, count) == 0);
    for (; size > 1 && run.len > 0; size -= 2, data += 2)
        run.data[data[0] % run.len] = data[1];
    check_run(slice_of(run.data, run.len), 5);
    for (size_t i = 0; i < count; i++)
        entry_unref(entries[i]);
    buf_release(&run);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    switch (fuzz_choose(&data, &size)) {
    case 'c': fuzz_one_command(slice_of(data, size)); break;
    case 'm': fuzz_membership(slice_of(data, size)); break;
    case 'e': check_run(slice_of(data, size), 1); break;
    case 'E': fuzz_run(data, size); break;
    default: return -1;
    }
    return 0;
}
