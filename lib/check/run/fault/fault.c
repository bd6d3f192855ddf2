/* Process faults, the table of all faults, and the helpers that they share; see fault.h. */
#include "lib/check/run/fault/fault.h"

#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/check/run/fault/noise.h"

enum { READY_MS = 5000, STOP_MS = 10000, FAULT_LIST_BYTES = 512 };

/* ---- choosing and describing targets ---- */

uint32_t fault_candidates(const struct fault_run *f)
{
    uint32_t bits = 0;
    for (unsigned i = 0; i < f->fleet->count; i++)
        if (f->fleet->members[i].votes && fleet_member_answers(&f->fleet->members[i]))
            bits |= 1U << i;
    return bits & fleet_site_members(f->fleet, f->site);
}

int fault_leader(const struct fault_run *f)
{
    struct observer_view view;
    observer_view(f->observer, &view);
    return view.place;
}

int fault_pick(struct fault_run *f, uint32_t of)
{
    int count = __builtin_popcount(of);
    if (count == 0)
        return -1;
    uint64_t which = prng_below(&f->prng, (uint64_t)count);
    for (; which > 0; which--)
        of &= of - 1;
    return __builtin_ctz(of);
}

uint32_t fault_minority(struct fault_run *f)
{
    uint32_t candidates = fault_candidates(f), chosen = 0;
    int voters = 0, leader = fault_leader(f);
    for (uint32_t left = fleet_site_members(f->fleet, f->site); left; left &= left - 1)
        voters += f->fleet->members[__builtin_ctz(left)].votes;
    int most = (voters - 1) / 2;
    int want = most > 1 ? 1 + (int)prng_below(&f->prng, (uint64_t)most) : 1;
    bool lead = prng_chance(&f->prng, 1, 2);
    if (lead && leader >= 0 && candidates >> leader & 1)
        chosen = 1U << leader;
    while (__builtin_popcount(chosen) < want) {
        int one = fault_pick(f, candidates & ~chosen);
        if (one < 0)
            break;
        chosen |= 1U << one;
    }
    return chosen;
}

void fault_say(struct fault_run *f, const char *fmt, ...)
{
    size_t len = strlen(f->text);
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(f->text + len, sizeof(f->text) - len, fmt, ap);
    va_end(ap);
}

void fault_say_members(struct fault_run *f, uint32_t which)
{
    const char *before = "";
    struct observer_view view;
    observer_view(f->observer, &view);
    int leader = view.leads ? view.place : -1;
    for (int i = 0; i < FLEET_NODES_MAX; i++)
        if (which >> i & 1) {
            fault_say(f, "%s%s%s", before, f->fleet->members[i].name,
                      i == leader ? " (leader)" : "");
            before = " ";
        }
}

void fault_restart(struct fault_run *f, uint32_t which)
{
    struct err err;
    for (unsigned i = 0; i < f->fleet->count; i++) {
        struct fleet_member *m = &f->fleet->members[i];
        if (which >> i & 1 && m->state == MEMBER_DOWN && fleet_member_start(f->fleet, m, &err) != 0)
            fault_say(f, " (%s cannot be started: %s)", m->name, err.text);
    }
    for (unsigned i = 0; i < f->fleet->count; i++)
        if (which >> i & 1)
            fleet_await_ready(f->fleet, &f->fleet->members[i], READY_MS);
}

void fault_stop(struct fault_run *f, struct fleet_member *m)
{
    char text[64];
    int status = fleet_member_end(f->fleet, m, SIGTERM, STOP_MS);
    if (status == 0 || m->may_end || f->fleet->interrupted)
        return;
    describe_status(status, text, sizeof(text));
    fleet_fail(f->fleet, "%s was asked to stop and exited with %s", m->name, text);
}

/* ---- kill, kill-all, pause ---- */

static void kill_targets(struct fault_run *f)
{
    fault_say_members(f, f->targets);
    for (unsigned i = 0; i < f->fleet->count; i++)
        if (f->targets >> i & 1)
            fleet_member_end(f->fleet, &f->fleet->members[i], SIGKILL, 0);
}

static void begin_kill(struct fault_run *f)
{
    f->targets = fault_minority(f);
    kill_targets(f);
}

static void begin_kill_all(struct fault_run *f)
{
    for (unsigned i = 0; i < f->fleet->count; i++)
        if (f->fleet->members[i].pid != 0 && f->fleet->members[i].site == f->site)
            f->targets |= 1U << i;
    kill_targets(f);
}

static void end_kill(struct fault_run *f)
{
    fault_restart(f, f->targets);
}

static void begin_pause(struct fault_run *f)
{
    f->targets = fault_minority(f);
    fault_say_members(f, f->targets);
    for (unsigned i = 0; i < f->fleet->count; i++)
        if (f->targets >> i & 1)
            fleet_member_stop(f->fleet, &f->fleet->members[i]);
}

static void end_pause(struct fault_run *f)
{
    for (unsigned i = 0; i < f->fleet->count; i++)
        if (f->targets >> i & 1)
            fleet_member_continue(f->fleet, &f->fleet->members[i]);
}

static const struct fault fault_kill = {
    "kill",           "kill a minority of the nodes, then restart them",
    FAULT_OF_PROCESS, begin_kill,
    nullptr,          end_kill};
static const struct fault fault_kill_all = {
    "kill-all",       "kill all nodes at once, then restart them",
    FAULT_OF_PROCESS, begin_kill_all,
    nullptr,          end_kill};
static const struct fault fault_pause = {
    "pause",          "suspend a minority of the nodes, then resume them",
    FAULT_OF_PROCESS, begin_pause,
    nullptr,          end_pause};

/* ---- the table ---- */

static const struct fault *const faults[] = {
    &fault_kill,
    &fault_kill_all,
    &fault_pause,
    &fault_partition,
    &fault_halves,
    &fault_alone,
    &fault_one_way,
    &fault_ring,
    &fault_flapping,
    &fault_slow,
    &fault_lossy,
    &fault_disk_stall,
    &fault_disk_error,
    &fault_disk_full,
    &fault_clock_jump,
    &fault_clock_drift,
    &fault_crash,
    &fault_membership,
    &fault_transfer,
    &fault_rolling,
    &fault_connections,
    &fault_names,
    &fault_sites,
    &fault_crash_mirror,
    &fault_crash_shard,
    &fault_bit_flip,
    &fault_lost_sector,
    &fault_truncated_file,
    &fault_deleted_file,
    &fault_wipe,
    &fault_divergence,
    &fault_lost_machine,
    &fault_slow_disk_leader,
    &fault_slow_disk_follower,
    &fault_far_leader,
    &fault_lossy_leader,
    &fault_mtu_leader,
    &fault_partial_leader,
    &fault_partial_followers,
    &fault_narrow,
    &fault_noisy_client,
    nullptr,
};

const struct fault *fault_at(unsigned i)
{
    return i < sizeof(faults) / sizeof(faults[0]) ? faults[i] : nullptr;
}

const struct fault *fault_find(const char *name)
{
    for (unsigned i = 0; faults[i]; i++)
        if (strcmp(faults[i]->name, name) == 0)
            return faults[i];
    return nullptr;
}

/* A message has no room for the gray faults, which end the table. */
static int no_fault(const char *name, struct err *err)
{
    char all[FAULT_LIST_BYTES] = "";
    for (unsigned i = 0; faults[i] && !(faults[i]->needs & FAULT_OF_TIME); i++) {
        size_t len = strlen(all);
        snprintf(all + len, sizeof(all) - len, "%s%s", i > 0 ? ", " : "", faults[i]->name);
    }
    return err_set(err, ERR_USAGE,
                   "'%s' is not a fault; the faults are %s, and the gray faults in --help", name,
                   all);
}

/* Parses one item of the list, such as "kill+slow". */
static int parse_set(const char *word, struct fault_set *set, struct err *err)
{
    char name[FAULT_NAME_BYTES];
    memset(set, 0, sizeof(*set));
    if (strlen(word) >= sizeof(set->name))
        return err_set(err, ERR_USAGE, "'%.80s' is too long", word);
    snprintf(set->name, sizeof(set->name), "%.*s", FAULT_NAME_BYTES - 1, word);
    for (const char *from = word; *from;) {
        size_t len = strcspn(from, "+");
        snprintf(name, sizeof(name), "%.*s", (int)len, from);
        const struct fault *fault = fault_find(name);
        if (!fault)
            return no_fault(name, err);
        if (set->count == FAULT_PARTS_MAX)
            return err_set(err, ERR_USAGE, "'%s': at most %d faults can be combined", word,
                           FAULT_PARTS_MAX);
        for (unsigned i = 0; i < set->count; i++)
            if (set->parts[i] == fault)
                return err_set(err, ERR_USAGE, "'%s' names %s twice", word, name);
        if (fault->needs & fault_set_needs(set) & FAULT_OF_TIME)
            return err_set(err, ERR_USAGE,
                           "'%s': two gray faults cannot be combined; separate them by a comma",
                           word);
        set->parts[set->count++] = fault;
        from += len;
        if (*from == '+' && *++from == '\0')
            return err_set(err, ERR_USAGE, "'%s' ends in +", word);
    }
    if (set->count > 1 && fault_set_needs(set) & FAULT_OF_HEALING)
        return err_set(err, ERR_USAGE,
                       "'%s': a fault that damages a member cannot be combined with another; "
                       "separate them by a comma",
                       word);
    return set->count > 0 ? 0 : err_set(err, ERR_USAGE, "the list has an empty item");
}

int fault_sets_parse(const char *text, struct fault_set sets[FAULT_SETS_MAX], unsigned *count,
                     struct err *err)
{
    char word[FAULT_NAME_BYTES * 2];
    *count = 0;
    if (strcmp(text, "none") == 0)
        return 0;
    for (const char *from = text;; from++) {
        size_t len = strcspn(from, ",");
        snprintf(word, sizeof(word), "%.*s", (int)len, from);
        if (*count == FAULT_SETS_MAX)
            return err_set(err, ERR_USAGE, "the list has more than %d items", FAULT_SETS_MAX);
        int code = parse_set(word, &sets[*count], err);
        if (code != 0)
            return code;
        ++*count;
        from += len;
        if (*from == '\0')
            return 0;
    }
}

unsigned fault_set_needs(const struct fault_set *set)
{
    unsigned needs = 0;
    for (unsigned i = 0; i < set->count; i++)
        needs |= set->parts[i]->needs;
    return needs;
}

unsigned fault_sets_needs(const struct fault_set *sets, unsigned count)
{
    unsigned needs = 0;
    for (unsigned i = 0; i < count; i++)
        needs |= fault_set_needs(&sets[i]);
    return needs;
}

uint64_t fault_sets_gray(const struct fault_set *sets, unsigned count)
{
    uint64_t gray = 0;
    for (unsigned i = 0; i < count; i++)
        gray |= fault_set_needs(&sets[i]) & FAULT_OF_TIME ? UINT64_C(1) << i : 0;
    return gray;
}

/* ---- running ---- */

int fault_prepare_fleet(struct fleet *c, unsigned needs, uint64_t seed, uint32_t clients,
                        struct err *err)
{
    c->faults = needs & FAULT_OF_NODE;
    c->heals = needs & FAULT_OF_HEALING;
    c->names = needs & FAULT_OF_NAMES;
    /* The limit on connections is one that the fault can fill, but that is enough for the
     * clients. */
    if (needs & FAULT_OF_CLIENTS)
        c->connections = 256 + 2 * clients;
    int code = proxy_new(seed, &c->proxy, err);
    if (code == 0 && needs & FAULT_OF_TIME)
        proxy_limit_buffers(c->proxy);
    if (code == 0 && needs & FAULT_OF_SYNCS)
        code = sync_delay_new(&c->syncs, err);
    return code;
}

void fault_init(struct fault_run *f, const struct fault *fault, struct fleet *c, unsigned site,
                struct observer *o, uint64_t seed)
{
    memset(f, 0, sizeof(*f));
    f->fault = fault;
    f->fleet = c;
    f->site = site;
    f->observer = o;
    prng_seed(&f->prng, seed);
}

void fault_begin(struct fault_run *f)
{
    f->fault->begin(f);
}

void fault_tick(struct fault_run *f)
{
    f->ticks++;
    if (f->fault->tick)
        f->fault->tick(f);
}

void fault_end(struct fault_run *f)
{
    if (f->fault->end)
        f->fault->end(f);
}

static void abandon(struct fault_run *f)
{
    if (f->noise)
        noise_stop(f->noise);
    f->noise = nullptr;
}

void fault_group_begin(struct fault_group *g, const struct fault_set *set, struct fleet *c,
                       unsigned site, struct observer *o, uint64_t seed)
{
    *g = (struct fault_group){.count = set->count, .seed = seed};
    for (unsigned i = 0; i < g->count; i++) {
        fault_init(&g->parts[i], set->parts[i], c, site, o, seed + i);
        fault_begin(&g->parts[i]);
    }
}

void fault_group_end(struct fault_group *g)
{
    const struct fleet *c = g->parts[0].fleet;
    for (unsigned i = 0; i < g->count && !c->interrupted; i++)
        fault_end(&g->parts[g->seed & 1 ? i : g->count - 1 - i]);
    for (unsigned i = 0; i < g->count && c->interrupted; i++)
        abandon(&g->parts[i]);
}

void fault_group_describe(const struct fault_group *g, char *out, size_t bytes)
{
    size_t len = 0;
    out[0] = '\0';
    for (unsigned i = 0; i < g->count && len < bytes; i++)
        len += (size_t)snprintf(out + len, bytes - len, "%s%s", i ? "; " : "", g->parts[i].text);
}
