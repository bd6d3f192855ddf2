/* Draws the shape of a run. Each seed has its own mix, because a rare fault hides where everything happens at once. */
#include <limits.h>

#include "lib/check/nodes/fault/clones_internal.h"
#include "lib/check/nodes/fault/formats_internal.h"
#include "lib/check/nodes/fault/load_internal.h"
#include "lib/check/nodes/fault/narrow_internal.h"
#include "lib/check/nodes/fault/signals_internal.h"
#include "lib/kv/state.h"

enum { MEMORY_LIMIT_BYTES = 16 << 20, AMPLE_QUOTA_BYTES = 1 << 30 };

struct world world;

static void draw_system(struct prng *p, struct os_options *o)
{
    o->seed = prng_next(p);
    o->wake_us = (uint32_t)ONE_OF(p, 5, 50, 500);
    o->preempt_us = (uint32_t)ONE_OF(p, 0, 1000, 10000, 50000);
    o->work_us = (uint32_t)ONE_OF(p, 1, 100, 1000);
    o->latency_us = (uint32_t)ONE_OF(p, 50, 300, 2000, 10000);
    o->jitter_us = (uint32_t)ONE_OF(p, 0, 5000, 50000, 400000);
    o->socket_bytes = (uint32_t)ONE_OF(p, 16 << 10, 256 << 10, 4 << 20);
    o->split_percent = (uint32_t)ONE_OF(p, 0, 2, 30);
    o->sync_us = (uint32_t)ONE_OF(p, 100, 2000, 20000);
    o->power_fails = !one_in(p, 3);
}

/* Few keys make clients collide, and many fill pages. Each group that is used has its counter and its lock. */
static uint32_t draw_keys(struct prng *p)
{
    static const uint32_t in_group[] = {0xc1, 0xd1, 0xf3, 0xff};
    uint32_t keys = 0, pattern = in_group[prng_below(p, COUNT(in_group))];
    uint64_t groups = between(p, 1, 15);
    for (int group = 0; group < KEYS / GROUP_KEYS; group++)
        keys |= groups >> group & 1 ? pattern << group * GROUP_KEYS : 0;
    return keys;
}

/* The light load on a healthy cluster with which the simulator's speed is measured. */
static void make_quiet(struct plan *plan)
{
    *plan = (struct plan){.layout = LAYOUT_QUIET,
                          .os = {.seed = plan->os.seed,
                                 .wake_us = 50,
                                 .work_us = 1,
                                 .latency_us = 300,
                                 .socket_bytes = 256 << 10,
                                 .sync_us = 2000},
                          .clusters = 1,
                          .members = 3,
                          .clients = 2,
                          .watchers = 1,
                          .requests = 300,
                          .duration = 30 * OS_S,
                          .keys = ALL_KEYS,
                          .value_bytes = 100,
                          .large_odds = 10,
                          .format = STATE_FORMAT_LATEST,
                          .election_ms = 500};
}

/* raftkv-etcd lacks the flags for some features. A conversion takes only a few seconds, so it gets more faults. */
static void make_etcd(struct prng *p, struct plan *plan)
{
    plan->format = STATE_FORMAT_LATEST;
    plan->memory_limit = 0;
    plan->injects = plan->audit = plan->reads_stale = false;
    plan->retention_ms = ONE_OF(p, 0, 0, 1000, 3000);
    plan->quota_bytes = one_in(p, 3) ? AMPLE_QUOTA_BYTES : 0;
    plan->two_peer_urls = one_in(p, 3);
    plan->acts += plan->auth ? 0 : 2;
    if (plan->layout == LAYOUT_CONVERSION) {
        plan->members = (unsigned)ONE_OF(p, 1, 3, 3, 3, 3, 3, 3, plan->tls ? 3 : 5);
        plan->faults += 2;
        plan->requests = plan->requests / 2;
    }
}

/* The limits are the real ones, and the memory is ample, so that only space is short. */
static void make_space(struct prng *p, struct plan *plan)
{
    bool etcd = prng_below(p, 7) < 3, auth = one_in(p, 2);
    unsigned clusters = !etcd && one_in(p, 2) ? 2 : 1;
    *plan = (struct plan){.layout = LAYOUT_SPACE,
                          .os = plan->os,
                          .clusters = clusters,
                          .format = STATE_FORMAT_LATEST,
                          .election_ms = plan->election_ms,
                          .etcd = etcd,
                          .tls = auth && !etcd,
                          .auth = auth};
    plan->members = (unsigned)(clusters > 1 ? ONE_OF(p, 1, 3, 3) : ONE_OF(p, 1, 3, 3, 3, 3, 5));
    plan->mirrors = clusters > 1 && one_in(p, 2);
    plan->quota_bytes = etcd && one_in(p, 3) ? ONE_OF(p, 2, 3) << 20 : 0;
    plan->format = !etcd && one_in(p, 4) ? STATE_FORMAT_6 : plan->format;
    plan->faults = (unsigned)ONE_OF(p, 0, 2, 4, 8);
    plan->duration = ONE_OF(p, 8, 16) * OS_S;
    plan->value_bytes = (uint32_t)ONE_OF(p, 380, 1000, 30000, 30000, 200000);
}

/* Nodes heal unless that would anticipate the operator's remedies. Scrubs cost time, so most are left to unattended runs. */
static void draw_healing(struct plan *plan)
{
    struct prng chance = random_stream("healing", 0), *p = &chance;
    const bool attended = !plan->unattended && plan_has_damage(plan);
    const bool all = !plan->etcd && !one_in(p, 5);
    plan->heal = attended ? "off" : all ? "all" : "state";
    if (plan->unattended || (!attended && plan->layout != LAYOUT_QUIET && one_in(p, 3)))
        plan->scrub_ms = plan->unattended ? ONE_OF(p, 1000, 2000, 4000) : 10000;
    if (!plan->unattended)
        return;
    plan->restore_at = UINT_MAX;
    plan->strands = all && plan->clusters == 1 && one_in(p, 4);
    plan->spares = plan->spares > 0 ? (unsigned)between(p, 1, plan->spares) : 0;
    plan->spare_ms = ONE_OF(p, 3000, 6000);
}

/* Draws the format in which the clusters begin. A run in format 6 may be upgraded by the
 * operator. */
static unsigned draw_format(struct prng *p, const struct plan *plan)
{
    struct prng chance = random_stream("format", 0);
    return (plan->clusters == 1 && one_in(p, 5)) || one_in(&chance, 4) ? STATE_FORMAT_6
                                                                       : STATE_FORMAT_7;
}

/* These layouts follow from the number of the seed, so that each short series has all of them. */
static enum layout draw_layout(struct prng *p)
{
    static const enum layout by_number[20] = {
        [3] = LAYOUT_ETCD,  [5] = LAYOUT_HEALING,  [7] = LAYOUT_CONVERSION,  [10] = LAYOUT_SPACE,
        [13] = LAYOUT_ETCD, [15] = LAYOUT_HEALING, [17] = LAYOUT_CONVERSION, [19] = LAYOUT_CLONES};
    enum layout drawn = (enum layout)ONE_OF(p, LAYOUT_CLUSTER, LAYOUT_CLUSTER, LAYOUT_MIRROR,
                                            LAYOUT_SHARDS, LAYOUT_SHARDS);
    enum layout fixed = world.setup->layout != LAYOUT_ANY
                            ? world.setup->layout
                            : by_number[world.setup->seed % COUNT(by_number)];
    return fixed != LAYOUT_ANY ? fixed : drawn;
}

static bool is_etcd(enum layout layout)
{
    return layout == LAYOUT_ETCD || layout == LAYOUT_CONVERSION;
}

/* A run of raftkv-etcd can have each theme that suits one cluster. */
static void draw_theme(struct plan *plan)
{
    struct plan single = {.layout = LAYOUT_CLUSTER};
    const bool etcd = is_etcd(plan->layout);
    theme_draw(etcd ? &single : plan);
    if (etcd && single.layout == LAYOUT_CLUSTER)
        plan->theme = single.theme;
}

void plan_register(void)
{
    themes_register();
    limits_register();
    scripted_clients_register();
}

void plan_draw(void)
{
    static const char *const layouts[LAYOUTS] = {"",
                                                 "one cluster",
                                                 "a mirror",
                                                 "shards",
                                                 "no faults",
                                                 "raftkv-etcd",
                                                 "a conversion",
                                                 "full disks",
                                                 [LAYOUT_NARROW] = "narrow links",
                                                 [LAYOUT_SIGNALS] = "signals",
                                                 [LAYOUT_CLONES] = "clones",
                                                 [LAYOUT_FORMATS] = "old formats",
                                                 [LAYOUT_LOAD] = "load"};
    struct plan *plan = &world.plan;
    struct prng chance = random_stream("plan", 0), *p = &chance;
    plan->layout = draw_layout(p);
    plan->unattended = plan->layout == LAYOUT_HEALING;
    plan->archives = plan->layout == LAYOUT_ARCHIVE;
    draw_theme(plan);
    plan->etcd = is_etcd(plan->layout);
    draw_system(p, &plan->os);
    plan->clusters = plan->layout == LAYOUT_SHARDS   ? (unsigned)between(p, 2, 3)
                     : plan->layout == LAYOUT_MIRROR ? 2
                                                     : 1;
    plan->members =
        (unsigned)(plan->clusters > 1 ? ONE_OF(p, 1, 1, 2, 3, 3) : ONE_OF(p, 1, 2, 3, 3, 3, 3, 5));
    plan->clients = (unsigned)between(p, 2, CLIENTS_MAX);
    plan->watchers = (unsigned)ONE_OF(p, 0, 1, 2, 4);
    plan->duration = ONE_OF(p, 4, 8, 8, 16) * OS_S;
    plan->requests = (unsigned)ONE_OF(p, 20, 50, 50, 120);
    plan->faults = (unsigned)ONE_OF(p, 0, 2, 4, 8, 16);
    plan->acts = (unsigned)(plan->clusters > 1 ? between(p, 2, 12) : ONE_OF(p, 0, 2, 4, 8));
    plan->keys = draw_keys(p);
    plan->value_bytes = (uint32_t)ONE_OF(p, 100, 400, 800, 5000, 60000);
    plan->large_odds = plan->value_bytes <= 5000 && one_in(p, 2) ? 2 : 10;
    plan->format = draw_format(p, plan);
    plan->election_ms = ONE_OF(p, 300, 500, 500, 1000);
    plan->unbounded = one_in(p, 4);
    plan->injects = one_in(p, 3);
    plan->audit = one_in(p, 6);
    theme_apply(plan);
    if (!rights_plan(p, plan) && one_in(p, 12))
        plan->memory_limit = MEMORY_LIMIT_BYTES;
    plan->restore_at = plan->clusters > 1 && one_in(p, 3)
                           ? (unsigned)between(p, 0, plan->layout == LAYOUT_SHARDS ? 2 : 0)
                           : UINT_MAX;
    struct prng read_mode = random_stream("read mode", 0);
    plan->reads_stale = plan->clusters == 1 && one_in(&read_mode, 6);
    if (plan->layout == LAYOUT_QUIET)
        make_quiet(plan);
    if (plan->etcd)
        make_etcd(p, plan);
    if (plan->layout == LAYOUT_SPACE)
        make_space(p, plan);
    if (plan->layout == LAYOUT_NARROW)
        narrow_plan(p, plan);
    if (plan->layout == LAYOUT_SIGNALS)
        signals_plan(p, plan);
    if (plan->layout == LAYOUT_CLONES)
        clones_plan(p, plan);
    if (plan->layout == LAYOUT_FORMATS)
        formats_plan(p, plan);
    if (plan->layout == LAYOUT_LOAD)
        load_plan(p, plan);
    draw_healing(plan);
    limits_draw(plan);
    tell("plan", "%s: %u x %u nodes, format %u%s%s%s, %u clients, %u watchers, %" PRIu64 " s",
         layouts[plan->layout], plan->clusters, plan->members, plan->format,
         plan->auth  ? plan->tls ? ", TLS and users" : ", users"
         : plan->tls ? ", TLS"
                     : "",
         plan->memory_limit > 0 ? ", little memory" : "",
         plan->reads_stale ? ", stale reads by default" : "", plan->clients, plan->watchers,
         plan->duration / OS_S);
    if (plan->unattended)
        tell("plan", "unattended: --heal %s, scrubs every %" PRIu64 " ms, %u spares%s", plan->heal,
             plan->scrub_ms, plan->spares, plan->strands ? ", any damage" : "");
    theme_tell();
}

bool plan_has_model(void)
{
    return world.plan.layout != LAYOUT_SPACE && !plan_has_scenes(&world.plan) && !world.rolled_back;
}

bool plan_has_scenes(const struct plan *plan)
{
    return plan->layout == LAYOUT_NARROW || plan->layout == LAYOUT_SIGNALS ||
           plan->layout == LAYOUT_CLONES || plan->layout == LAYOUT_FORMATS ||
           plan->layout == LAYOUT_LOAD;
}

bool plan_has_damage(const struct plan *plan)
{
    return plan->members >= 3 && plan->faults > 0 && plan->layout != LAYOUT_SPACE &&
           plan->layout != LAYOUT_FORMATS;
}

bool item_runs(unsigned number)
{
    return world.result->used[number] = !world.setup->skipped[number];
}
