/* The shares of the fair queue, and its bookkeeping under random operations. */
#include <string.h>

#include "lib/base/prng.h"
#include "lib/policy/fair_queue.h"
#include "tests/support/cases.h"

enum { ALL = (1 << FAIR_CLASSES) - 1, WRITERS = 66, TURNS = 20000, LARGE = 250000, SMALL = 300 };

/* Each item stands for a writer, which returns as soon as it is served. */
static void serve(struct fair_queue *q, const struct fair_item *items, uint64_t *served,
                  unsigned classes)
{
    for (int turn = 0; turn < TURNS; turn++) {
        struct fair_item *item = fair_queue_take(q, classes);
        REQUIRE(item);
        served[item - items] += item->cost;
        fair_queue_add(q, item);
    }
}

static void drain(struct fair_queue *q)
{
    while (fair_queue_take(q, ALL))
        continue;
    CHECK_EQ(fair_queue_classes(q), 0);
    fair_queue_free(q);
}

static bool about_equal(uint64_t a, uint64_t b)
{
    return a <= b + b / 10 && b <= a + a / 10;
}

/* Two writers are one group, and all others a second one, with larger writes. */
static void groups_get_equal_shares(void)
{
    for (unsigned level = 0; level < FAIR_LEVELS; level++) {
        struct fair_queue *q = fair_queue_new();
        struct fair_item items[WRITERS] = {};
        uint64_t served[WRITERS] = {}, others = 0;
        for (unsigned i = 0; i < WRITERS; i++) {
            items[i].path[level] = i >= 2;
            for (unsigned below = level + 1; below < FAIR_LEVELS; below++)
                items[i].path[below] = i;
            items[i].cost = i >= 2 ? 5000 : 1000;
            fair_queue_add(q, &items[i]);
        }
        serve(q, items, served, ALL);
        for (unsigned i = 2; i < WRITERS; i++)
            others += served[i];
        case_row("level %u", level);
        CHECK(about_equal(served[0] + served[1], others));
        CHECK(about_equal(served[2], served[WRITERS - 1]));
        drain(q);
    }
    case_row_done();
}

static void small_write_waits_for_one_large_one(void)
{
    struct fair_queue *q = fair_queue_new();
    struct fair_item large[WRITERS], small = {.cost = SMALL};
    for (unsigned i = 0; i < WRITERS; i++) {
        large[i] = (struct fair_item){.path = {1, i, i, i}, .cost = LARGE};
        fair_queue_add(q, &large[i]);
    }
    for (int round = 0; round < 5000; round++) {
        struct fair_item *first;
        fair_queue_add(q, &small);
        if ((first = fair_queue_take(q, ALL)) != &small) {
            fair_queue_add(q, first);
            REQUIRE(fair_queue_take(q, ALL) == &small);
        }
    }
    drain(q);
}

/* Each of these writers has one small write at a time, so its group is new whenever it returns. */
static void newcomers_starve_nobody(void)
{
    struct fair_queue *q = fair_queue_new();
    struct fair_item items[WRITERS];
    uint64_t served[WRITERS] = {};
    for (unsigned i = 0; i < WRITERS; i++) {
        items[i] = (struct fair_item){.path = {0, i}, .cost = i == 0 ? 10 * SMALL : SMALL};
        fair_queue_add(q, &items[i]);
    }
    serve(q, items, served, ALL);
    CHECK(about_equal(served[0], served[1]));
    drain(q);
}

static void closed_class_earns_no_credit(void)
{
    struct fair_queue *q = fair_queue_new();
    struct fair_item items[4];
    uint64_t before[4] = {}, after[4] = {};
    for (unsigned i = 0; i < 4; i++) {
        items[i] = (struct fair_item){.path = {i % 2}, .cost = SMALL};
        fair_queue_add(q, &items[i]);
    }
    CHECK(!fair_queue_take(q, 1 << 2));
    serve(q, items, before, 1 << 0);
    CHECK_EQ(before[1] + before[3], 0);
    serve(q, items, after, ALL);
    CHECK(about_equal(after[0], after[1]));
    drain(q);
}

/* The quiet client's write is the larger one, so it has a turn only because the other client is charged for its own. */
static void served_client_gives_up_its_turn(void)
{
    for (unsigned level = 0; level < FAIR_LEVELS; level++) {
        struct fair_queue *q = fair_queue_new();
        struct fair_item noisy[WRITERS], quiet = {.cost = 5 * SMALL / 2};
        for (unsigned i = 0; i < WRITERS; i++) {
            noisy[i] = (struct fair_item){.cost = SMALL};
            fair_queue_add(q, &noisy[i]);
        }
        quiet.path[level] = 1;
        fair_queue_add(q, &quiet);
        case_row("level %u", level);
        CHECK(fair_queue_first(q, 0) == &noisy[0]);
        CHECK(fair_queue_take(q, ALL) == &noisy[0]);
        CHECK(fair_queue_take(q, ALL) == &noisy[1]);
        CHECK(fair_queue_first(q, (unsigned)quiet.path[FAIR_CLASS]) == &quiet);
        CHECK(fair_queue_take(q, ALL) == &quiet);
        drain(q);
    }
    case_row_done();
}

static void heaviest_client_loses_its_last_item(void)
{
    for (unsigned level = 0; level < FAIR_LEVELS; level++) {
        struct fair_queue *q = fair_queue_new();
        struct fair_item noisy[WRITERS], quiet = {.cost = SMALL, .burden = 4 * (uint64_t)SMALL};
        for (unsigned i = 0; i < WRITERS; i++) {
            noisy[i] = (struct fair_item){.cost = SMALL, .burden = SMALL};
            fair_queue_add(q, &noisy[i]);
        }
        quiet.path[level] = 1;
        fair_queue_add(q, &quiet);
        case_row("level %u", level);
        for (unsigned left = WRITERS; left > 8; left--) {
            CHECK(fair_queue_heaviest(q, &quiet) == &noisy[left - 1]);
            fair_queue_remove(&noisy[left - 1]);
        }
        CHECK(fair_queue_heaviest(q, &quiet) == &quiet);
        drain(q);
    }
    case_row_done();
}

static bool same_path(const struct fair_item *a, const struct fair_item *b, unsigned level)
{
    return memcmp(a->path, b->path, (level + 1) * sizeof(a->path[0])) == 0;
}

/* Returns the burden of the waiting items whose paths agree with that of `item` down to `level`. */
static uint64_t burden_of(const struct fair_item *items, const uint64_t *added,
                          const struct fair_item *item, unsigned level)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < WRITERS; i++)
        sum += added[i] && same_path(&items[i], item, level) ? items[i].burden : 0;
    return sum;
}

static void check_heaviest(struct fair_queue *q, const struct fair_item *items,
                           const uint64_t *added, const struct fair_item *newcomer, unsigned level)
{
    const struct fair_item *found = fair_queue_heaviest(q, newcomer);
    const uint64_t burden = burden_of(items, added, found, level) +
                            (same_path(found, newcomer, level) ? newcomer->burden : 0);
    REQUIRE(added[found - items]);
    for (unsigned i = 0; i < WRITERS; i++)
        if (added[i] && (level == 0 || same_path(&items[i], found, level - 1)))
            CHECK(burden_of(items, added, &items[i], level) <= burden);
}

static void check_classes(const struct fair_queue *q, const struct fair_item *items,
                          const uint64_t *added)
{
    unsigned classes = 0;
    for (unsigned i = 0; i < WRITERS; i++)
        classes |= added[i] ? 1U << items[i].path[FAIR_CLASS] : 0;
    REQUIRE(fair_queue_classes(q) == classes);
}

static void random_operations(void)
{
    struct fair_queue *q = fair_queue_new();
    struct fair_item items[WRITERS] = {};
    uint64_t added[WRITERS] = {}; /* the step at which it was added, or 0 */
    struct prng g;
    prng_seed(&g, 1);
    for (uint64_t step = 1; step <= TURNS; step++) {
        const uint64_t at = prng_below(&g, WRITERS);
        const unsigned classes = (unsigned)prng_below(&g, 8), waiting = fair_queue_classes(q);
        if (!added[at]) {
            for (unsigned level = 0; level < FAIR_LEVELS; level++)
                items[at].path[level] = prng_below(&g, 3);
            items[at].cost = 1 + prng_below(&g, LARGE);
            items[at].burden = 1 + prng_below(&g, LARGE);
            fair_queue_add(q, &items[at]);
            added[at] = step;
            check_heaviest(q, items, added, &items[at], (unsigned)prng_below(&g, FAIR_LEVELS));
        } else if (prng_chance(&g, 1, 3)) {
            fair_queue_remove(&items[at]);
            added[at] = 0;
        } else if (classes & waiting) {
            const struct fair_item *item = fair_queue_take(q, classes);
            if (!item) {
                case_fail("no item of these classes was taken");
                break;
            }
            REQUIRE(added[item - items] && classes >> item->path[FAIR_CLASS] & 1);
            for (unsigned i = 0; i < WRITERS; i++)
                CHECK(!added[i] || !same_path(&items[i], item, FAIR_CONNECTION) ||
                      added[i] >= added[item - items]);
            added[item - items] = 0;
        }
        check_classes(q, items, added);
    }
    drain(q);
}

static const struct test_case cases[] = {
    {"groups get equal shares at each level, however many writers they have",
     groups_get_equal_shares},
    {"a small write waits for at most one large one", small_write_waits_for_one_large_one},
    {"writers that come and go starve nobody", newcomers_starve_nobody},
    {"a class that had to wait earns no credit", closed_class_earns_no_credit},
    {"a client that has been served gives up its turn", served_client_gives_up_its_turn},
    {"the heaviest client loses its last item, until it is hardly heavier than the newcomer",
     heaviest_client_loses_its_last_item},
    {"random operations keep the order within a path, and lose no item", random_operations},
};
CASES_MAIN(cases)
