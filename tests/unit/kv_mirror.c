/*
 * Mirrors at the real limits, with a base that fails, and with malformed input. kv_mirror_switch.c has the
 * ordinary cases, and `raftkv-check mirror` runs random ones with tiny limits.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/mirror/mirror_internal.h"
#include "lib/kv/txn/txn.h"
#include "tests/support/cases.h"
#include "tests/support/kv_pair.h"

enum { PAGES_MAX = 200 };

static uint32_t catch_up(struct kv_pair *p)
{
    uint32_t pages = 0;
    while (kv_pair_move(p))
        REQUIRE(++pages < PAGES_MAX);
    return pages;
}

static int add_to_digest(void *argument, const struct row *row)
{
    uint64_t *digest = argument;
    const uint64_t numbers[] = {row->version, row->timestamp_ms, row->created, row->writes,
                                row->lease};
    *digest = hash64(row->key.data, row->key.len, *digest);
    *digest = hash64(row->value.data, row->value.len, *digest);
    *digest = hash64(numbers, sizeof(numbers), *digest);
    return 0;
}

static uint64_t digest_of(const struct kv_rig *rig)
{
    const struct state_scan all = {.limit = UINT32_MAX, .bytes_max = UINT64_MAX};
    uint64_t digest = state_version(rig->state) + state_header(rig->state)->leases;
    bool more;
    REQUIRE(state_scan(rig->state, &all, add_to_digest, &digest, &more, nullptr) == 0);
    return digest;
}

static void check_equal(const struct kv_pair *p)
{
    CHECK_EQ(state_header(p->standby.state)->mirror_role, MIRROR_STANDBY);
    CHECK_EQ(digest_of(&p->standby), digest_of(&p->source));
    CHECK_EQ(state_session_count(p->standby.state), state_session_count(p->source.state));
}

static uint64_t parts_of(const struct kv_rig *rig)
{
    struct mirror m;
    REQUIRE(state_mirror(rig->state, &m, nullptr) == 0);
    return m.parts;
}

/* ---- large things ---- */

/* Writes the largest value under the longest key, with a lease and a session. */
static void put_largest(struct kv_rig *rig, char letter)
{
    uint8_t *bytes =
        memset(mem_alloc(LIMIT_VALUE_BYTES_CEILING), letter, LIMIT_VALUE_BYTES_CEILING);
    const struct txn_step put = {TXN_THEN, TXN_PUT, slice_of(bytes, LIMIT_KEY_BYTES),
                                 slice_of(bytes, LIMIT_VALUE_BYTES_CEILING), .ttl_ms = 1000};
    const char client[] = {letter, '\0'};
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    REQUIRE(txn_step_append(&steps, &put) == 0);
    const struct command c = {.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)};
    CHECK_EQ(kv_rig_apply(rig, with_client(c, client, 1)).status, 0);
    buf_release(&steps);
    mem_free(bytes);
}

static void rewrite_first_key(struct kv_rig *rig)
{
    static const uint8_t value[128 << 10];
    struct command put = make_put("a", "");
    put.value = slice_of(value, sizeof(value));
    kv_rig_apply(rig, put);
}

/* Every page has a change, beside which the next row does not fit. */
static void largest_values_are_copied(void)
{
    for (int with_small_key = 0; with_small_key < 2; with_small_key++) {
        struct kv_pair p;
        kv_pair_init(&p);
        case_row("%s", with_small_key ? "after a small key" : "as the first key");
        put_largest(&p.source, with_small_key ? 'b' : 'A');
        put_largest(&p.source, 'c');
        kv_pair_start(&p);
        for (int i = 0; state_header(p.standby.state)->mirror_role == MIRROR_COPYING; i++) {
            REQUIRE(i < PAGES_MAX);
            rewrite_first_key(&p.source);
            kv_pair_move(&p);
        }
        catch_up(&p);
        check_equal(&p);
        kv_pair_release(&p);
    }
}

static void largest_values_follow(void)
{
    struct kv_pair p;
    kv_pair_init(&p);
    kv_pair_start(&p);
    catch_up(&p);
    rewrite_first_key(&p.source);
    put_largest(&p.source, 'b');
    put_largest(&p.source, 'c');
    rewrite_first_key(&p.source);
    CHECK(catch_up(&p) >= 4);
    check_equal(&p);
    kv_pair_release(&p);
}

/* Leaves the standby before a version that deletes as many keys as one entry can, each with an index entry. */
static void delete_huge_range(struct kv_pair *p)
{
    kv_pair_init(p);
    kv_pair_write(&p->source, "index n - - number");
    for (uint32_t i = 0; i < state_options_default.txn_rows_max; i++) {
        char key[128];
        snprintf(key, sizeof(key), "%0100u", i);
        kv_rig_apply(&p->source, make_put(key, "1"));
    }
    kv_pair_start(p);
    catch_up(p);
    check_equal(p);
    CHECK_EQ(kv_pair_write(&p->source, "clear 0..").status, 0);
}

static void huge_range_delete_appears_at_once(void)
{
    struct kv_pair p;
    delete_huge_range(&p);
    uint64_t before = digest_of(&p.standby), parts = 0;
    while (kv_pair_move(&p) && parts_of(&p.standby) > 0) {
        CHECK_EQ(parts_of(&p.standby), ++parts);
        CHECK_EQ(digest_of(&p.standby), before);
        kv_rig_settle(&p.standby, KV_RESTARTED);
    }
    CHECK(parts > 0);
    check_equal(&p);
    kv_pair_release(&p);
}

static void promotion_drops_the_parts_of_a_version(void)
{
    struct kv_pair p;
    delete_huge_range(&p);
    kv_pair_move(&p);
    REQUIRE(parts_of(&p.standby) == 1);
    CHECK_EQ(kv_pair_step(&p, &p.standby, MIRROR_PROMOTE), 0);
    CHECK_EQ(parts_of(&p.standby), 0);
    kv_rig_flush(&p.standby);
    CHECK_EQ(base_map_row_count(p.standby.map), state_options_default.txn_rows_max);
    kv_pair_release(&p);
}

static void sessions_take_several_pages(void)
{
    struct kv_pair p;
    char client[COMMAND_CLIENT_BYTES + 1];
    kv_pair_init(&p);
    for (uint32_t i = 3 * p.limits.sessions; i > 0; i--) {
        snprintf(client, sizeof(client), "%064u", i);
        kv_rig_apply(&p.source, with_client(make_put("k", "v"), client, 1));
    }
    kv_pair_start(&p);
    CHECK_EQ(catch_up(&p), 3);
    check_equal(&p);
    CHECK_EQ(kv_pair_step(&p, &p.standby, MIRROR_OPEN), 0);
    CHECK(kv_rig_apply(&p.standby, with_client(make_put("k", "v"), client, 1)).replayed);
    kv_pair_release(&p);
}

/* ---- failures ---- */

static void write_a_little(struct kv_rig *rig)
{
    static const char *const texts[] = {
        "index n - - number",
        "put a 1 ttl=5000; put b 2; add c 3",
        "wait=7 if version a 0; put a 4 ttl=1000",
        "delete b; put d 5",
    };
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        kv_pair_write(rig, texts[i]);
}

static int export_failing(struct kv_pair *p)
{
    int code = ERR_IO;
    for (uint64_t n = 1; code == ERR_IO; n++) {
        p->source.trap.fail_at = p->source.trap.calls + n;
        code = kv_pair_export(p);
    }
    CHECK(p->source.trap.calls < p->source.trap.fail_at); /* no error was ignored */
    p->source.trap.fail_at = 0;
    return code;
}

static void errors_of_the_base_change_nothing(void)
{
    struct kv_pair p;
    struct mirror_page_facts facts = {.news = true};
    kv_pair_init(&p);
    p.limits.items = 2;
    write_a_little(&p.source);
    kv_rig_apply_failing(&p.standby, kv_pair_command(&p, &p.standby, MIRROR_FOLLOW));
    kv_rig_apply_failing(&p.source, kv_pair_command(&p, &p.source, MIRROR_OFFER));
    for (int i = 0; facts.news; i++) {
        if (i < PAGES_MAX / 2 && i % 10 == 3)
            write_a_little(&p.source);
        kv_rig_flush(&p.source);
        kv_rig_flush(&p.standby);
        REQUIRE(i < PAGES_MAX && export_failing(&p) == 0);
        REQUIRE(mirror_page_check(slice_of(p.page.data, p.page.len), &facts));
        const struct command import = kv_pair_command(&p, &p.standby, MIRROR_IMPORT);
        CHECK_EQ(kv_rig_apply_failing(&p.standby, import).status, 0);
    }
    check_equal(&p);
    kv_pair_release(&p);
}

static void only_an_unused_cluster_follows(void)
{
    static const char *const uses[][2] = {{"set a 1", "tick"},
                                          {"set a 1", "unset a"},
                                          {"grant ttl=1000", "tick"},
                                          {"index n - - number", "tick"}};
    for (size_t i = 0; i < sizeof(uses) / sizeof(uses[0]); i++) {
        struct kv_pair p;
        kv_pair_init(&p);
        case_row("%s; %s", uses[i][0], uses[i][1]);
        kv_pair_write(&p.standby, uses[i][0]);
        kv_pair_write(&p.standby, uses[i][1]);
        CHECK_EQ(kv_pair_step(&p, &p.standby, MIRROR_FOLLOW), ERR_COMPACTED);
        CHECK_EQ(state_header(p.standby.state)->mirror_role, MIRROR_NONE);
        kv_pair_release(&p);
    }
}

/* ---- malformed input ---- */

static void truncated_pages_are_malformed(void)
{
    struct kv_pair p;
    kv_pair_init(&p);
    write_a_little(&p.source);
    kv_pair_write(&p.source, "client=c seq=1 put e 1");
    kv_pair_start(&p);
    REQUIRE(kv_pair_export(&p) == 0);
    buf_append_byte(&p.page, 0);
    for (size_t len = 0; len <= p.page.len; len++)
        CHECK_EQ(mirror_page_check(slice_of(p.page.data, len), nullptr), len + 1 == p.page.len);
    kv_pair_release(&p);
}

enum {
    AT = 2,
    MALFORMED = 1
}; /* the standby's version, and a status for pages that cannot be logged */

struct forged_item {
    unsigned flags;
    kv_version version;
    const char *key;
    size_t value_bytes;
};

static const struct forgery {
    const char *name;
    int status;
    struct page page; /* `version` and `present` are AT + 2 */
    struct forged_item items[2];
} forgeries[] = {
    {"a correct page", 0, {.from = AT}, {{0, AT + 1, "b", 1}, {0, AT + 2, "a", 1}}},
    {"a gap before it", ERR_BAD_REQUEST, {.from = AT + 1}, {{}}},
    {"an earlier position", ERR_BAD_REQUEST, {.from = AT - 1}, {{}}},
    {"a first page", ERR_BAD_REQUEST, {.from = 0}, {{}}},
    {"another epoch", ERR_BAD_REQUEST, {.from = AT, .epoch = 1}, {{}}},
    {"the end of a copy", ERR_BAD_REQUEST, {PAGE_WHOLE, AT, .epoch = 0}, {{}}},
    {"an old change", ERR_BAD_REQUEST, {.from = AT}, {{0, AT, "a", 1}}},
    {"a future change", ERR_BAD_REQUEST, {.from = AT}, {{0, AT + 3, "a", 1}}},
    {"a key twice", ERR_BAD_REQUEST, {.from = AT}, {{0, AT + 1, "a", 1}, {0, AT + 1, "a", 1}}},
    {"versions that descend",
     ERR_BAD_REQUEST,
     {.from = AT},
     {{0, AT + 2, "a", 1}, {0, AT + 1, "b", 1}}},
    {"a short lease", ERR_BAD_REQUEST, {.from = AT}, {{ITEM_SYSTEM, AT + 1, "l12345678", 24}}},
    {"a waiter with too long a key",
     ERR_BAD_REQUEST,
     {.from = AT},
     {{ITEM_SYSTEM, AT + 1, "w12345678", 24 + LIMIT_KEY_BYTES + 1}}},
    {"a malformed index", ERR_BAD_REQUEST, {.from = AT}, {{ITEM_SYSTEM, AT + 1, "i12345678", 1}}},
    {"a row of the mirror itself", MALFORMED, {.from = AT}, {{ITEM_SYSTEM, AT + 1, "m", 1}}},
    {"an empty key", MALFORMED, {.from = AT}, {{0, AT + 1, "", 1}}},
    {"a delete with a value", MALFORMED, {.from = AT}, {{ITEM_DELETED, AT + 1, "a", 1}}},
    {"an unknown flag", MALFORMED, {1 << 7, AT, .epoch = 0}, {{}}},
    {"a version that goes back", MALFORMED, {.from = AT + 3}, {{}}},
};

static void forge(struct buf *out, const struct forgery *f)
{
    static const uint8_t zeros[2 * LIMIT_KEY_BYTES];
    struct page page = f->page;
    page.version = page.present = AT + 2;
    buf_clear(out);
    buf_append(out, zeros, PAGE_HEAD_BYTES);
    for (; page.count < 2 && f->items[page.count].key; page.count++) {
        const struct forged_item *i = &f->items[page.count];
        item_append(out, &(struct item){.flags = i->flags,
                                        .row = {slice_str(i->key), slice_of(zeros, i->value_bytes),
                                                .version = i->version}});
    }
    page.items.len = out->len - PAGE_HEAD_BYTES;
    page_head_encode(&page, out->data);
}

static void pages_that_do_not_fit_change_nothing(void)
{
    for (size_t i = 0; i < sizeof(forgeries) / sizeof(forgeries[0]); i++) {
        struct kv_pair p;
        kv_pair_init(&p);
        kv_pair_start(&p);
        catch_up(&p);
        case_row("%s", forgeries[i].name);
        const struct state_header before = *state_header(p.standby.state);
        REQUIRE(before.frozen_version == AT);
        forge(&p.page, &forgeries[i]);
        const struct command c = kv_pair_command(&p, &p.standby, MIRROR_IMPORT);
        int status = command_flaw(&c) ? MALFORMED : kv_rig_apply(&p.standby, c).status;
        CHECK_EQ(status, forgeries[i].status);
        CHECK_EQ(memcmp(&before, state_header(p.standby.state), sizeof(before)) == 0, status != 0);
        CHECK_EQ(kv_rig_version(&p.standby, "a") == 0, status != 0);
        kv_pair_release(&p);
    }
}

static void lists_of_urls(void)
{
    static const char *const invalid[] = {"", ",", "a,", ",a", "a,,b", "a b", "a\n", "\x80"};
    char text[MIRROR_URLS_BYTES + 1];
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        CHECK(!mirror_urls_valid(slice_str(invalid[i])));
    memset(text, 'u', sizeof(text));
    CHECK(!mirror_urls_valid(slice_of(text, LIMIT_URL_BYTES + 1)));
    for (size_t i = LIMIT_URL_BYTES; i < sizeof(text); i += LIMIT_URL_BYTES + 1)
        text[i] = ',';
    CHECK(mirror_urls_valid(slice_of(text, MIRROR_URLS_BYTES - 1)));
    CHECK(!mirror_urls_valid(slice_of(text, MIRROR_URLS_BYTES + 1)));
}

static const struct test_case cases[] = {
    {"the largest values are copied while clients write", largest_values_are_copied},
    {"the largest values reach a whole standby", largest_values_follow},
    {"a huge range delete appears at once", huge_range_delete_appears_at_once},
    {"a promotion drops the parts of a version", promotion_drops_the_parts_of_a_version},
    {"sessions take several pages", sessions_take_several_pages},
    {"errors of the base change nothing", errors_of_the_base_change_nothing},
    {"only an unused cluster follows", only_an_unused_cluster_follows},
    {"truncated pages are malformed", truncated_pages_are_malformed},
    {"pages that do not fit change nothing", pages_that_do_not_fit_change_nothing},
    {"lists of URLs", lists_of_urls},
};
CASES_MAIN(cases)
