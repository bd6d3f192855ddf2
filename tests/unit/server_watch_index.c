/* The tree of feeds, against a search of all of them. */
#include "lib/server/watch/watch_feed_internal.h"

#include "lib/base/mem.h"
#include "tests/unit/tap.h"

enum { FEEDS = 200, STEPS = 5000 };

static struct prng prng;

/* Few and short keys make equal and nested bounds frequent. It may be empty. */
static struct slice some_key(void)
{
    static const char letters[] = "aabacbbccadbdcdd";
    return slice_of(letters + prng_below(&prng, 13), prng_below(&prng, 4));
}

static void count_visit(void *total, struct watch_feed *f)
{
    ++*(unsigned *)total;
    f->members++;
}

/* Returns whether exactly the feeds that select the key are visited, once each. */
static bool visits_agree(struct watch_feed *tree, struct watch_feed **feeds, struct slice key,
                         unsigned *total)
{
    bool agree = true;
    watch_index_visit(tree, key, count_visit, total);
    for (int i = 0; i < FEEDS; i++) {
        agree &=
            feeds[i]->members == (feeds[i]->shared && watch_selects(&feeds[i]->selection, key));
        feeds[i]->members = 0;
    }
    return agree;
}

int main(void)
{
    struct watch_feed *feeds[FEEDS], *tree = nullptr;
    unsigned wrong_visits = 0, wrong_finds = 0, visits = 0;
    prng_seed(&prng, test_seed());
    for (unsigned i = 0; i < FEEDS; i++)
        feeds[i] = mem_zalloc(sizeof(*feeds[i]));
    for (int step = 0; step < STEPS; step++) {
        unsigned i = (unsigned)prng_below(&prng, FEEDS);
        struct watch_feed *f = feeds[i];
        if (!f->shared) {
            f->selection = (struct watch_selection){some_key(), some_key(), nullptr, i};
            f->priority = prng_next(&prng);
        }
        tree = f->shared ? watch_index_remove(tree, f) : watch_index_insert(tree, f);
        f->shared = !f->shared;
        wrong_finds += watch_index_find(tree, &f->selection) != (f->shared ? f : nullptr);
        wrong_visits += !visits_agree(tree, feeds, some_key(), &visits);
    }
    is_u64(wrong_finds, 0, "a feed is found exactly while it is in the tree");
    is_u64(wrong_visits, 0, "a key's feeds are visited, and no others");
    ok(visits > STEPS, "the keys had feeds");
    for (int i = 0; i < FEEDS; i++)
        mem_free(feeds[i]);
    return done();
}
