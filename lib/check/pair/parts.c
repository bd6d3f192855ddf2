/* The parts of a simulated run that need no world. */
#include "lib/check/pair/parts.h"

#include <setjmp.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/index/index.h"

#define ANY_OF(prng, ...)                                                                          \
    ((const uint32_t[]){                                                                           \
        __VA_ARGS__})[prng_below(prng, sizeof((uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t))]

const char *const index_names[PAIR_INDEXES] = {"numbers", "strings"};

void *array_grow(void *array, size_t count, size_t item_bytes)
{
    bool full = (count & (count - 1)) == 0;
    return full ? mem_realloc(array, (count > 0 ? 2 * count : 1) * item_bytes) : array;
}

struct escape {
    jmp_buf place;
    char *violation;
};

static void assertion_failed(void *argument, const char *text)
{
    struct escape *e = argument;
    if (!e->violation[0])
        snprintf(e->violation, PAIR_VIOLATION_BYTES, "%s", text);
    longjmp(e->place, 1);
}

bool pair_run_guarded(void (*run)(void *), void *argument, char violation[PAIR_VIOLATION_BYTES])
{
    struct escape escape = {.violation = violation};
    violation[0] = '\0';
    check_set_hook(assertion_failed, &escape);
    if (setjmp(escape.place) == 0)
        run(argument);
    check_set_hook(NULL, NULL);
    return !violation[0];
}

void pair_choose_options(struct prng *prng, bool forgets_sessions, struct state_options *o)
{
    *o = state_options_default;
    o->index_stride = ANY_OF(prng, 5, 16, 64);
    o->txn_rows_max = ANY_OF(prng, 4, 100);
    o->tick_rows_max = ANY_OF(prng, 2, 5, 100);
    o->waiter_ms = ANY_OF(prng, 2000, 5000);
    o->group_ms = ANY_OF(prng, 50, 1000);
    o->group_bytes = ANY_OF(prng, 200, 5000);
    o->history_min_ms = 100;
    o->pack_bytes = (uint32_t)o->group_ms / 5;
    if (forgets_sessions) {
        o->sessions_max = ANY_OF(prng, 3, 6, 12);
        o->session_ttl_ms = ANY_OF(prng, 3000, 20000, 1000000);
    }
}

/* The digest of the sessions is current only where all members end a memtable. */
uint64_t pair_outcome(const struct state *s, const struct apply_result *r, uint32_t index_stride)
{
    bool common = r->index % index_stride == 0;
    const uint64_t numbers[] = {(uint64_t)r->status,
                                r->replayed,
                                r->existed,
                                r->version,
                                r->timestamp_ms,
                                r->turn,
                                hash64(r->batch_existed, sizeof(r->batch_existed), 0),
                                hash64(state_header(s), sizeof(struct state_header), 0),
                                state_session_count(s),
                                common ? state_sessions_digest(s).lo : 0};
    return hash64(numbers, sizeof(numbers), 0);
}

bool pair_same_answer(const struct apply_result *a, const struct apply_result *b)
{
    return a->status == b->status && a->existed == b->existed && a->version == b->version &&
           a->timestamp_ms == b->timestamp_ms &&
           memcmp(a->batch_existed, b->batch_existed, sizeof(a->batch_existed)) == 0;
}

void pair_user_change(struct prng *prng, struct slice key, uint64_t ttl_ms, struct buf *out)
{
    static const char *const users[] = {"ann", "bob"}, *const roles[] = {"low", "high", "admin"};
    uint8_t hash[AUTH_TOKEN_BYTES];
    prng_fill(prng, hash, sizeof(hash));
    const struct slice user = slice_str(users[prng_below(prng, 2)]),
                       role = slice_str(roles[prng_below(prng, 3)]),
                       token = slice_of(hash, sizeof(hash));
    const struct span span = {key, slice_str("m")};
    const struct auth_change changes[] = {
        {AUTH_ENABLE, .secret = token},
        {AUTH_DISABLE, .number = 0},
        {AUTH_USER_ADD, .user = user},
        {AUTH_USER_ADD, .user = user, .secret = slice_str("first")},
        {AUTH_USER_PASSWORD, .user = user, .secret = slice_str("second")},
        {AUTH_USER_REMOVE, .user = user},
        {AUTH_USER_GRANT, .user = user, .role = role},
        {AUTH_USER_GRANT, .user = user, .role = role},
        {AUTH_ROLE_ADD, .role = role},
        {AUTH_ROLE_ADD, .role = role},
        {AUTH_ROLE_REMOVE, .role = role},
        {AUTH_ROLE_GRANT, .role = role, .span = span, .access = AUTH_READ | AUTH_WRITE},
        {AUTH_ROLE_REVOKE, .role = role, .span = span, .access = AUTH_READ | AUTH_WRITE},
        {AUTH_TOKEN_ADD, .user = user, .secret = token, .number = ttl_ms},
    };
    const struct auth_change *change =
        &changes[prng_below(prng, sizeof(changes) / sizeof(changes[0]))];
    ASSERT(auth_change_append(out, change) == 0);
}

void pair_index_change(struct prng *prng, struct buf *out)
{
    bool strings = prng_chance(prng, 1, 2);
    const struct index_definition definition = {
        slice_str(index_names[strings]), slice_str(prng_chance(prng, 1, 2) ? "k0" : ""),
        slice_str(strings ? "/s" : "/n"), strings ? INDEX_STRING : INDEX_NUMBER};
    ASSERT((prng_chance(prng, 1, 3) ? index_drop_append(out, definition.name, NULL)
                                    : index_create_append(out, &definition, NULL)) == 0);
}
