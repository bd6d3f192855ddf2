/* The scenes in which a leader is slow. It must be named, and must hand over once if another member would do better. */
#include <string.h>
#include <sys/param.h>

#include "lib/base/cause.h"
#include "lib/base/program.h"
#include "lib/check/nodes/fault/signals_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum {
    SAMPLE_S = 3,
    STAY_S = 15, /* longer than a leader takes to decide on a hand-over */
    REST_S = 24, /* for so long, a slow leader passes over the members that were slow before */
    PAUSES = 3,
    LATENCY_FACTOR = 2,
    LATENCY_SPARE_US = 10000,
    BEARABLE_SYNC_US = 150000,
    UPLINK_PACKET_BYTES = 1500,
    RUNS_US = 10000, /* between two pauses of a throttled process */
};

/* ---- the faults, which last until the run ends ---- */

static void slow_disk(struct node *n, uint32_t us)
{
    n->host->slow_until = OS_NEVER;
    n->host->slow_min_us = us;
    n->host->slow_us = us / 10;
}

static void slow_links(struct node *n, uint32_t us)
{
    EACH_NODE(other)
        n->host->delay_us[other->host->number] = other->host->delay_us[n->host->number] = us / 2;
}

static uint32_t pause_us;

static void throttle(void *node)
{
    const struct node *n = node;
    for (; !n->retired; os_sleep(pause_us + RUNS_US))
        os_pause(n->process, os_now() + pause_us);
}

static void slow_processor(struct node *n, uint32_t us)
{
    pause_us = us;
    os_thread(throttle, n);
}

static void drop_large_packets(struct node *n, uint32_t)
{
    EACH_NODE(other)
        n->host->large_cut_until[other->host->number] = os_now() + 3600 * OS_S;
}

/* A packet takes `us`. */
static void narrow_uplink(struct node *n, uint32_t us)
{
    struct os_link *uplink =
        os_link_new(UPLINK_PACKET_BYTES * OS_S / us, (us % 2 == 0 ? 20 : 200) * OS_MS);
    EACH_NODE(other)
        n->host->links[other->host->number] = other != n ? uplink : nullptr;
}

enum { DISK, LINKS, PROCESSOR, PACKETS, UPLINK, FAULTS };

static const struct fault {
    const char *name;
    void (*begin)(struct node *n, uint32_t us);
    int cause;
    uint32_t least_us, most_us;
} faults[FAULTS] = {
    [DISK] = {"a slow disk", slow_disk, CAUSE_MEMBER_DISK_SLOW, 100000, 400000},
    [LINKS] = {"slow links", slow_links, CAUSE_MEMBER_LINKS_SLOW, 100000, 400000},
    [PROCESSOR] = {"a slow processor", slow_processor, CAUSE_MEMBER_PROCESSOR_SLOW, 200000, 300000},
    [PACKETS] = {"links that drop large packets", drop_large_packets, CAUSE_LINK_DROPS_LARGE, 0, 0},
    [UPLINK] = {"a narrow uplink", narrow_uplink, CAUSE_MEMBER_LINKS_SLOW, 5000, 12000},
};

static uint32_t draw_us(struct prng *p, const struct fault *f)
{
    return (uint32_t)between(p, f->least_us, f->most_us);
}

/* A leader steps down in any case if a roll of its log, which takes many syncs, lasts for four election timeouts. */
static uint32_t draw_bearable_us(struct prng *p, const struct fault *f)
{
    const uint32_t us = draw_us(p, f);
    return f == &faults[DISK] ? MIN(us, BEARABLE_SYNC_US) : us;
}

static void strike(const struct fault *f, struct node *n, uint32_t us)
{
    tell("fault", "%s has %s%s", n->host->name, f->name, us ? text(" (%u ms)", us / 1000) : "");
    f->begin(n, us);
}

/* ---- the demands ---- */

static void check_mention(const struct fault *f, const struct node *n, const char *cause,
                          const char *what, bool *named)
{
    const bool concerns = strstr(what, n->host->name) != nullptr;
    for (const struct fault *other = faults; other < faults + FAULTS; other++)
        if (strcmp(cause, cause_name(other->cause)) == 0 && (other->cause != f->cause || !concerns))
            violated(PROMISE_PROGRESS, ALL_KEYS, "%s has %s, but doctor says that %s",
                     n->host->name, f->name, what);
    *named |= concerns && strcmp(cause, cause_name(f->cause)) == 0;
}

/* Doctor must name that fault of that member, and no other of these faults. */
static void require_named(const struct fault *f, const struct node *n)
{
    bool named = false;
    ctl(cluster_urls(world.clusters), "doctor --output json");
    const json_t *report = json_loads(ctl_output(), 0, nullptr);
    const json_t *findings = json_object_get(report, "findings"),
                 *notes = json_object_get(report, "notes"),
                 *causes = json_object_get(report, "note_causes");
    for (size_t i = 0; i < json_array_size(findings); i++)
        check_mention(f, n, string_of(json_array_get(findings, i), "cause"),
                      string_of(json_array_get(findings, i), "what"), &named);
    for (size_t i = 0; i < json_array_size(notes); i++)
        check_mention(f, n, string_of(json_array_get(causes, i), "cause"),
                      json_string_value(json_array_get(notes, i)), &named);
    if (!named)
        violated(PROMISE_PROGRESS, ALL_KEYS, "doctor does not say that %s has %s: %.600s",
                 n->host->name, f->name, ctl_output());
}

static void require_office(const struct node *n, uint64_t since)
{
    if (n->led_until != OS_NEVER || n->led_from > since)
        violated(PROMISE_PROGRESS, ALL_KEYS, "%s should have stayed the leader", n->host->name);
}

static void require_hand_over(struct prng *p, const struct fault *f)
{
    struct node *slow = signals_leader();
    const uint64_t healthy_us = signals_write_us(SAMPLE_S, slow), began = os_now();
    strike(f, slow, draw_us(p, f));
    os_sleep(SIGNALS_NOTICE_S * OS_S);
    const uint64_t noticed = os_now();
    const struct node *successor = signals_leader();
    if (successor == slow || successor->led_from > noticed)
        violated(PROMISE_PROGRESS, ALL_KEYS, "%s has had %s for %d s, but has no successor",
                 slow->host->name, f->name, SIGNALS_NOTICE_S);
    tell("run", "%s leads after %" PRIu64 " ms", successor->host->name,
         (successor->led_from - began) / OS_MS);
    const bool shows_in_follower = f != &faults[UPLINK];
    if (shows_in_follower)
        require_named(f, slow);
    const uint64_t now_us = signals_write_us(STAY_S, slow);
    if (now_us > LATENCY_FACTOR * healthy_us + LATENCY_SPARE_US)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "a write at the other members took %" PRIu64 " ms, and now takes %" PRIu64 " ms",
                 healthy_us / OS_MS, now_us / OS_MS);
    if (shows_in_follower)
        require_named(f, slow);
    require_office(successor, noticed);
    EACH_NODE(n)
        if (n != successor && n->led_from > began)
            violated(PROMISE_PROGRESS, ALL_KEYS, "leadership has passed %s on its way to %s",
                     n->host->name, successor->host->name);
}

/* ---- the scenes ---- */

void signals_play_slow_disk(struct prng *p)
{
    require_hand_over(p, &faults[DISK]);
}

void signals_play_slow_links(struct prng *p)
{
    require_hand_over(p, &faults[LINKS]);
}

void signals_play_slow_processor(struct prng *p)
{
    require_hand_over(p, &faults[PROCESSOR]);
}

void signals_play_dropped_packets(struct prng *p)
{
    require_hand_over(p, &faults[PACKETS]);
}

void signals_play_distant_under_load(struct prng *p)
{
    signals_writers_add_large(signals_follower(p));
    require_hand_over(p, &faults[LINKS]);
}

void signals_play_narrow_uplink(struct prng *p)
{
    signals_writers_add_large(signals_follower(p));
    require_hand_over(p, &faults[UPLINK]);
}

/* The nodes have --hand-over off. */
void signals_play_kept_leader(struct prng *p)
{
    const struct fault *f = &faults[prng_below(p, FAULTS)];
    const uint64_t began = os_now();
    struct node *slow = signals_leader();
    if (f == &faults[UPLINK])
        signals_writers_add_large(slow);
    strike(f, slow, draw_bearable_us(p, f));
    os_sleep(SIGNALS_NOTICE_S * OS_S);
    require_named(f, slow);
    os_sleep(SAMPLE_S * OS_S);
    require_office(slow, began);
}

static struct node *prefer_leaders_zone(void)
{
    struct node *leader = signals_leader();
    ctl_insist(EXIT_DONE, cluster_urls(world.clusters), "leader prefer %s", node_zone(leader));
    return leader;
}

/* The first return to the zone would come after twenty election timeouts. */
void signals_play_faulty_zone(struct prng *p)
{
    prefer_leaders_zone();
    require_hand_over(p, &faults[ONE_OF(p, DISK, PROCESSOR, PACKETS)]);
    const uint64_t since = os_now();
    const struct node *successor = signals_leader();
    os_sleep(STAY_S * OS_S);
    require_office(successor, since);
}

void signals_play_distant_zone(struct prng *p)
{
    struct node *leader = prefer_leaders_zone();
    const uint64_t began = os_now();
    strike(&faults[LINKS], leader, draw_us(p, &faults[LINKS]));
    os_sleep((SIGNALS_NOTICE_S + SAMPLE_S) * OS_S);
    require_office(leader, began);
}

void signals_play_all_slow(struct prng *p)
{
    const struct fault *f = &faults[ONE_OF(p, DISK, LINKS, UPLINK)];
    const uint32_t us = draw_bearable_us(p, f);
    const uint64_t began = os_now();
    struct node *leader = signals_leader();
    if (f == &faults[UPLINK] || one_in(p, 2))
        signals_writers_add_large(leader);
    EACH_NODE(n)
        strike(f, n, us);
    os_sleep(2 * SIGNALS_NOTICE_S * OS_S);
    require_office(leader, began);
}

/* The client that holds a lease while all disks pause. */
static struct {
    const struct node *node;
    const char *path; /* of the lease's renewals; NULL tells the client to stop */
    bool runs;
} holder;

/* Renews a lease until it is told to stop. It repeats each renewal that fails, so it must never
 * lose the lease. */
static void hold_lease(void *)
{
    constexpr uint64_t interval_us = 300 * OS_MS;
    constexpr int not_found = 404;
    struct stream s = {};
    for (; holder.path; os_sleep(interval_us))
        if (narrow_request(&s, holder.node, "POST", holder.path, slice_str("")) == not_found)
            violated(PROMISE_PROGRESS, ALL_KEYS,
                     "a lease has ended although it was renewed on time");
    stream_close(&s);
    holder.runs = false;
    os_notify(&holder);
}

static void begin_to_hold_lease(const struct node *n)
{
    struct stream s = {};
    narrow_request(&s, n, "POST", "/leases", slice_str("{\"ttl\":\"3s\"}"));
    json_t *answer = json_loadb((const char *)s.body.data, s.body.len, 0, nullptr);
    const char *id = json_string_value(json_object_get(answer, "lease"));
    if (!id)
        violated(PROMISE_PROGRESS, ALL_KEYS, "%s grants no lease", n->host->name);
    holder.node = n;
    holder.path = text("/leases/%s/renew", id);
    holder.runs = true;
    json_decref(answer);
    stream_close(&s);
    os_thread(hold_lease, nullptr);
}

/* Pauses all disks together, several times. The disks resume at slightly different times. */
void signals_play_shared_pauses(struct prng *p)
{
    const uint64_t began = os_now();
    const struct node *leader = signals_leader();
    begin_to_hold_lease(one_in(p, 2) ? leader : signals_follower(p));
    for (int i = 0; i < PAUSES; i++) {
        const uint64_t pause_ms = between(p, 400, one_in(p, 2) ? 2500 : 8000);
        tell("fault", "all disks pause for %" PRIu64 " ms", pause_ms);
        EACH_NODE(n)
            n->host->stall_until = os_now() + (pause_ms + between(p, 0, 100)) * OS_MS;
        os_sleep(pause_ms * OS_MS + SAMPLE_S * OS_S);
        require_office(leader, began);
        if (!signals_await_write(os_now() + SAMPLE_S * OS_S))
            violated(PROMISE_PROGRESS, ALL_KEYS, "no write succeeds after a pause of the disks");
    }
    for (holder.path = nullptr; holder.runs;)
        os_await(&holder, OS_NEVER);
}

/* Slows the leader's disk until the leader has handed over, which it must do within `seconds`.
 * Returns how long it has led meanwhile. */
static uint64_t slow_spell(struct prng *p, unsigned seconds)
{
    struct node *slow = signals_leader();
    const uint64_t began = os_now();
    strike(&faults[DISK], slow, BEARABLE_SYNC_US - (uint32_t)between(p, 0, 20000));
    for (; slow->led_until == OS_NEVER; os_sleep(100 * OS_MS))
        if (os_now() > began + seconds * OS_S)
            violated(PROMISE_PROGRESS, ALL_KEYS,
                     "%s has had a slow disk for %u s, but leads beside healthy members",
                     slow->host->name, seconds);
    slow->host->slow_until = 0;
    return slow->led_until - began;
}

/* Slows the disk of each leader in turn. The third leader finds only members that were slow a short
 * time ago. It must neither hand over at once nor lead for ever. */
void signals_play_slow_in_office(struct prng *p)
{
    bool has_led[NODES_MAX] = {};
    for (unsigned i = 1; i < world.node_count; i++) {
        has_led[signals_leader() - world.nodes] = true;
        slow_spell(p, SIGNALS_NOTICE_S);
        if (has_led[signals_leader() - world.nodes])
            violated(PROMISE_PROGRESS, ALL_KEYS, "leadership returns at once to %s, which was slow",
                     signals_leader()->host->name);
    }
    if (slow_spell(p, REST_S + SIGNALS_NOTICE_S) < REST_S * OS_S)
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "leadership goes round in a circle while its slowness follows it");
}
