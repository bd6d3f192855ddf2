/*
 * A theme makes a seed concentrate on one feature, with few keys and a short time, so that its calls collide. The other
 * calls, acts and faults keep their weights, and so become rare.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/nodes/world_internal.h"

enum { FAVOURS_MAX = 24, THEME_PERCENT = 50, UNATTENDED_S = 14 };
enum { WEIGHT_FACTOR = 20 }; /* the weights of all other calls add up to about 12 times this */

static const struct theme {
    const char *name;
    unsigned weight;
    enum layout layout;
    uint32_t keys;              /* each group that is used must have its counter and its lock */
    unsigned requests;          /* of all clients together */
    unsigned acts, faults;      /* at least */
    unsigned watchers, members; /* at least */
    unsigned spares;            /* at most */
    bool unattended;            /* the operator then performs only the favoured acts */
    bool archives;
    struct favour {
        const char *name; /* of a call, an act or a fault; or of a limit, which is then small */
        unsigned weight;
    } favours[FAVOURS_MAX];
} themes[] = {
    /* clang-format off */
    {"locks", 2, LAYOUT_ANY, 0xc1, 150, .faults = 2,
     .favours = {{"lock", 20}, {"renewal", 4}, {"revocation", 3}, {"delete", 4}, {"add", 3},
                 {"etcd lock", 4}, {"etcd campaign", 3}, {"etcd observation", 1}}},
    {"leases", 2, LAYOUT_ANY, 0xff, 300, .faults = 2,
     .favours = {{"grant", 4}, {"renewal", 6}, {"revocation", 2}, {"put", 14}, {"txn", 4},
                 {"lease", 3}, {"lease list", 1}, {"etcd grant", 2}, {"etcd put", 6},
                 {"etcd renewal", 3}, {"etcd revocation", 1}, {"etcd time to live", 2},
                 {"tick_rows_max", 1}}},
    {"retries", 2, LAYOUT_ANY, 0xc1, 250, .faults = 8,
     .favours = {{"add", 12}, {"put", 6}, {"txn", 8}, {"batch", 4}, {"range delete", 2},
                 {"loss of replies", 3}, {"isolation before a reply", 3}, {"crash", 2}}},
    {"transactions", 2, LAYOUT_ANY, 0xf3, 350,
     .favours = {{"txn", 16}, {"etcd txn", 20}, {"batch", 4}, {"range delete", 2},
                 {"etcd delete", 3}, {"grant", 1}, {"pack_bytes", 1}}},
    {"watches", 2, LAYOUT_ANY, 0xf3, 300, .faults = 2, .watchers = 4,
     .favours = {{"put", 12}, {"batch", 8}, {"txn", 6}, {"range delete", 3}, {"etcd txn", 4},
                 {"pace_ms", 1}, {"block_bytes", 1}}},
    {"indexes and counts", 3, LAYOUT_ANY, 0xffff, 250, .members = 2,
     .favours = {{"lookup", 18}, {"count", 4}, {"etcd range", 6}, {"index creation", 2},
                 {"put", 14}, {"batch", 10}, {"delete", 4}, {"index_visits_max", 1},
                 {"read_slice_rows", 1}, {"tally_stride", 1}, {"history-size", 1},
                 {"history_min_ms", 1}, {"group_ms", 1}}},
    {"reads of the past", 3, LAYOUT_ANY, 0xc3, 450,
     .favours = {{"put", 8}, {"batch", 14}, {"add", 4}, {"get", 6}, {"scan", 8},
                 {"etcd range", 6}, {"get at a time", 2}, {"count at a time", 1},
                 {"etcd hash of a revision", 1}, {"pace_ms", 1}, {"pass_after_steps", 1},
                 {"pass_cost_min", 1}}},
    {"kv.db", 3, LAYOUT_CLUSTER, ALL_KEYS, 350, .acts = 2, .faults = 4,
     .favours = {{"batch", 14}, {"put", 6}, {"range delete", 3}, {"etcd delete", 2}, {"get", 4},
                 {"scan", 6}, {"etcd range", 4}, {"etcd defragment", 1}, {"crash", 2},
                 {"the format is upgraded", 2}, {"pace_ms", 1}, {"block_bytes", 1},
                 {"pack_bytes", 1}, {"read-cache", 1}, {"copy_gain_bytes", 1}}},
    {"damage", 2, LAYOUT_CLUSTER, ALL_KEYS, 200, .faults = 8, .members = 3,
     .favours = {{"put", 6}, {"batch", 8}, {"scan", 4}, {"flipped bit", 4}, {"lost write of a sector", 5},
                 {"misdirected sector", 2}, {"zeroed sector", 1}, {"cut file", 1}, {"deleted file", 1},
                 {"pace_ms", 1}, {"reader_cache_kib", 1}, {"read-cache", 1}}},
    {"snapshots and members", 3, LAYOUT_CLUSTER, 0xd1d1, 200, .acts = 6, .faults = 6,
     .members = 3,
     .favours = {{"put", 10}, {"a node joins", 2}, {"a member is added", 2},
                 {"a member is removed", 2}, {"a member is replaced", 2},
                 {"leadership is transferred", 2}, {"crash", 2}, {"isolation", 2},
                 {"trailing-entries", 1}, {"compaction_entries", 1}, {"pace_ms", 1},
                 {"snapshot_chunk_bytes", 1}}},
    {"moves", 3, LAYOUT_SHARDS, 0xd1d1d1d1, 200, .acts = 10,
     .favours = {{"put", 8}, {"add", 4}, {"txn", 4}, {"range delete", 2}, {"scan", 3}, {"lock", 2},
                 {"a range is moved", 10}, {"move_page.items", 1}}},
    {"switches", 1, LAYOUT_MIRROR, 0xd1d1, 200, .acts = 8,
     .favours = {{"put", 6}, {"batch", 4}, {"txn", 4}, {"lock", 2}, {"grant", 1},
                 {"a mirror is started", 4}, {"a mirror is switched", 6}, {"mirror_page.items", 1}}},
#define DAMAGE {"flipped bit", 2}, {"lost write of a sector", 1}, {"zeroed sector", 1}, \
               {"cut file", 1}, {"deleted file", 1}, {"crash", 1}, {"power loss", 2}, \
               {"put", 10}, {"pace_ms", 1}, {"index_stride", 1}
#define REPAIRS DAMAGE, {"damage to most states", 3}, {"divergence", 3}, {"batch", 4}, \
                {"compaction_entries", 1}, {"a backup is made", 1}, {"damage to old entries", 3}
    {"repairs", 5, LAYOUT_CLUSTER, 0xd1d1, 150, .faults = 10, .members = 3, .unattended = true,
     .favours = {REPAIRS, {"wipe", 1}, {"unreadable sector", 2}, {"leadership is transferred", 2},
                 {"trailing-entries", 1}}},
    {"repairs of the log", 3, LAYOUT_CLUSTER, 0xd1, 150, .faults = 8, .members = 3,
     .unattended = true,
     .favours = {DAMAGE, {"misdirected sector", 1}, {"unreadable sector", 3},
                 {"damage to old entries", 8}, {"log_segment_bytes", 1}}},
    {"repairs of raftkv-etcd", 2, LAYOUT_ETCD, 0xd1d1, 150, .faults = 10, .members = 3,
     .unattended = true, .favours = {REPAIRS}},
    {"spares", 3, LAYOUT_CLUSTER, 0xd1, 100, .faults = 8, .members = 3, .spares = 2,
     .unattended = true,
     .favours = {{"lost machine", 5}, {"pause", 2}, {"isolation", 3}, {"full disk", 1}, {"wipe", 1},
                 {"flipped bit", 2}, {"put", 10}, {"index_stride", 1}, {"leadership is transferred", 2}}},
    {"repairs during moves", 1, LAYOUT_SHARDS, 0xd1d1d1d1, 120, .acts = 6, .faults = 8,
     .members = 3, .unattended = true,
     .favours = {DAMAGE, {"wipe", 1}, {"a range is moved", 10}, {"move_page.items", 1}}},
    {"repairs during switches", 1, LAYOUT_MIRROR, 0xd1d1, 120, .acts = 6, .faults = 8,
     .members = 3, .unattended = true,
     .favours = {DAMAGE, {"wipe", 1}, {"a mirror is started", 4}, {"a mirror is switched", 6}}},
    {"quarantines", 2, LAYOUT_CLUSTER, 0xd1, 200, .faults = 4, .members = 3, .unattended = true,
     .favours = {{"divergence", 15}, {"put", 10}, {"pace_ms", 1}, {"index_stride", 1},
                 {"compaction_entries", 1}, {"trailing-entries", 1}}},
#define ARCHIVED {"put", 10}, {"pace_ms", 1}
    {"an archive", 3, LAYOUT_CLUSTER, 0xd1d1, 120, .acts = 3, .faults = 4, .archives = true,
     .favours = {ARCHIVED, {"the format is upgraded", 1}, {"isolation", 1}}},
    {"an archive of a short log", 2, LAYOUT_CLUSTER, 0xd1, 120, .acts = 3, .archives = true,
     .favours = {ARCHIVED, {"trailing-entries", 1}, {"compaction_entries", 1}}},
    {"an archive of raftkv-etcd", 2, LAYOUT_ETCD, 0xd1d1, 120, .acts = 3, .archives = true,
     .favours = {ARCHIVED}},
    {"an archive of shards", 2, LAYOUT_SHARDS, 0xd1d1d1d1, 100, .acts = 6, .archives = true,
     .favours = {ARCHIVED, {"a range is moved", 10}}},
    {"an archive of a mirror", 1, LAYOUT_MIRROR, 0xd1d1, 100, .acts = 6, .archives = true,
     .favours = {ARCHIVED, {"a mirror is started", 4}, {"a mirror is switched", 3}}},
    /* clang-format on */
};

#define EACH_THEME(t) for (const struct theme *t = themes; t < themes + COUNT(themes); t++)
#define EACH_FAVOUR(f, t)                                                                          \
    for (const struct favour *f = (t)->favours; f < (t)->favours + FAVOURS_MAX && f->name; f++)

void themes_register(void)
{
    EACH_THEME(t)
        coverage_add_to(t->unattended ? LAYOUT_HEALING
                        : t->archives ? LAYOUT_ARCHIVE
                                      : LAYOUT_ANY,
                        text("theme: %s", t->name));
}

void theme_draw(struct plan *plan)
{
    struct prng p = random_stream("theme", 0);
    unsigned sum = 0;
    const bool needed = plan->unattended || plan->archives;
    if (!needed && (plan->layout > LAYOUT_SHARDS || prng_below(&p, 100) >= THEME_PERCENT))
        return;
    EACH_THEME(t) {
        bool possible = t->layout == LAYOUT_ANY || world.setup->layout == LAYOUT_ANY ||
                        t->layout == world.setup->layout;
        possible = (possible || needed) && t->unattended == plan->unattended &&
                   t->archives == plan->archives;
        if (possible && prng_below(&p, sum += t->weight) < t->weight)
            plan->theme = t;
    }
    if (plan->theme->layout != LAYOUT_ANY)
        plan->layout = plan->theme->layout;
}

static unsigned at_least(unsigned value, unsigned least)
{
    return value > least ? value : least;
}

void theme_apply(struct plan *plan)
{
    const struct theme *t = plan->theme;
    struct prng p = random_stream("theme", 1);
    if (!t)
        return;
    plan->keys = t->keys;
    plan->duration = (t->unattended ? UNATTENDED_S : t->acts > 2 ? 8 : ONE_OF(&p, 3, 6)) * OS_S;
    plan->spares = t->spares;
    plan->clients = at_least(plan->clients, 4);
    plan->requests = t->requests / plan->clients;
    plan->members = at_least(plan->members, t->members);
    plan->acts = at_least(plan->acts, t->acts);
    plan->faults = at_least(plan->faults, t->faults);
    plan->watchers = at_least(plan->watchers, t->watchers);
}

/* Each call, act, fault and limit has a situation. Without this check, a renamed one would silently lose its weight. */
static bool is_known(const char *name)
{
    const char *situation;
    bool required;
    for (size_t i = 0; (situation = nodes_situation(i, LAYOUT_ANY, &required)) != nullptr; i++) {
        const char *colon = strstr(situation, ": "), *answer = strstr(situation, "answer to ");
        if (colon ? strcmp(colon + strlen(": "), name) == 0
                  : answer && strstr(answer, text(" to %s over ", name)))
            return true;
    }
    return false;
}

void theme_tell(void)
{
    const struct theme *t = world.plan.theme;
    if (!t)
        return;
    EACH_FAVOUR(f, t)
        ASSERT(is_known(f->name));
    tell("plan", "theme: %s", t->name);
    reach(text("theme: %s", t->name));
}

unsigned theme_weight(const char *choice)
{
    if (world.plan.theme)
        EACH_FAVOUR(f, world.plan.theme)
            if (strcmp(f->name, choice) == 0)
                return f->weight * WEIGHT_FACTOR;
    return 0;
}
