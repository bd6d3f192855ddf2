/*
 * Gray faults, under which all nodes keep running while something is slow or works only in part;
 * see fault.h. Their severity is fixed, so that runs can be compared.
 */
#include <inttypes.h>

#include "lib/base/cause.h"
#include "lib/check/run/fault/fault.h"
#include "lib/check/run/fault/noise.h"

enum {
    SYNC_DELAY_MS = 400,
    FAR_MS = 100, /* in each direction */
    LOSS_PER_MILLE = 200,
    LARGEST_BYTES = 1400,
    NARROW_BYTES_A_MS = 500,
    NOISY_BYTES_A_MS = 2000,
    WINDOW_MS = 10, /* for so long, one connection may occupy a narrow link */
};

/* ---- targets ---- */

/* Without a known leader, any voter stands in for it. The result is 0 if no voter runs. */
static uint32_t the_leader(struct fault_run *f)
{
    int leader = fault_leader(f);
    if (leader < 0)
        leader = fault_pick(f, fault_candidates(f));
    return leader < 0 ? 0 : 1U << leader;
}

static uint32_t a_follower(struct fault_run *f, uint32_t except)
{
    int one = fault_pick(f, fault_candidates(f) & ~the_leader(f) & ~except);
    return one < 0 ? 0 : 1U << one;
}

static void blame(struct fault_run *f, uint32_t members, int cause, int other_cause)
{
    f->targets = members;
    f->culprit = (struct culprit){.members = members, .causes = {cause, other_cause}};
    fault_say_members(f, members);
}

/* ---- disks ---- */

static void delay_syncs(struct fault_run *f, uint32_t delay_ms)
{
    if (f->targets)
        sync_delay_set(f->fleet->syncs, (unsigned)__builtin_ctz(f->targets), delay_ms);
}

static void slow_down_disk(struct fault_run *f, uint32_t member)
{
    blame(f, member, CAUSE_MEMBER_DISK_SLOW, CAUSE_NONE);
    fault_say(f, ": each sync takes %d ms longer", SYNC_DELAY_MS);
    delay_syncs(f, SYNC_DELAY_MS);
}

static void begin_disk_of_leader(struct fault_run *f)
{
    slow_down_disk(f, the_leader(f));
}

static void begin_disk_of_follower(struct fault_run *f)
{
    slow_down_disk(f, a_follower(f, 0));
}

static void end_disk(struct fault_run *f)
{
    delay_syncs(f, 0);
}

/* ---- links ---- */

/* What a concurrent fault has set stays, unless this one sets it too. */
static struct proxy_link overlay(struct proxy_link link, const struct proxy_link *with)
{
    link.cut |= with->cut;
    link.delay_ms = with->delay_ms ? with->delay_ms : link.delay_ms;
    link.loss_per_mille = with->loss_per_mille ? with->loss_per_mille : link.loss_per_mille;
    link.bytes_a_ms = with->bytes_a_ms ? with->bytes_a_ms : link.bytes_a_ms;
    link.window_bytes = with->window_bytes;
    link.largest_bytes = with->largest_bytes;
    return link;
}

/* Sets both directions of the links between `a` and `b`. */
static void set_links(struct fault_run *f, uint32_t a, uint32_t b, struct proxy_link link)
{
    for (unsigned i = 0; i < f->fleet->count; i++)
        for (unsigned j = 0; j < f->fleet->count; j++) {
            if (i == j || !((a >> i & b >> j & 1) || (b >> i & a >> j & 1)))
                continue;
            const struct proxy_link one = overlay(proxy_get(f->fleet->proxy, i, j), &link);
            proxy_set(f->fleet->proxy, i, j, &one);
        }
}

static void start_noise(struct fault_run *f, uint32_t member, struct noise_options options)
{
    if (member)
        f->noise = noise_start(f->fleet, (unsigned)__builtin_ctz(member), &options);
}

static void end_links(struct fault_run *f)
{
    if (f->noise)
        fault_say(f, "; large writes answered: %" PRIu64, noise_stop(f->noise));
    f->noise = nullptr;
    proxy_heal(f->fleet->proxy);
}

static void begin_far(struct fault_run *f)
{
    blame(f, the_leader(f), CAUSE_MEMBER_LINKS_SLOW, CAUSE_NONE);
    fault_say(f, ": round trips of %d ms", 2 * FAR_MS);
    set_links(f, f->targets, UINT32_MAX, (struct proxy_link){.delay_ms = FAR_MS});
}

static void begin_lossy(struct fault_run *f)
{
    blame(f, the_leader(f), CAUSE_MEMBER_LINKS_SLOW, CAUSE_LINK_DOWN);
    fault_say(f, ": %d %% packet loss", LOSS_PER_MILLE / 10);
    set_links(f, f->targets, UINT32_MAX, (struct proxy_link){.loss_per_mille = LOSS_PER_MILLE});
}

/* The workloads' own writes are small, so this adds one that needs a full packet. */
static void begin_mtu(struct fault_run *f)
{
    blame(f, the_leader(f), CAUSE_LINK_DROPS_LARGE, CAUSE_NONE);
    fault_say(f, ": packets above %d bytes are dropped", LARGEST_BYTES);
    set_links(f, f->targets, UINT32_MAX, (struct proxy_link){.largest_bytes = LARGEST_BYTES});
    start_noise(f, f->targets, (struct noise_options){.writes = 1, .value_bytes = 4000});
}

static void cut_link(struct fault_run *f, uint32_t one_end)
{
    const uint32_t other_end = a_follower(f, one_end);
    blame(f, one_end | other_end, CAUSE_LINK_DOWN, CAUSE_MEMBER_SILENT);
    fault_say(f, ": the link between them is cut");
    set_links(f, one_end, other_end, (struct proxy_link){.cut = true});
}

static void begin_partial_leader(struct fault_run *f)
{
    cut_link(f, the_leader(f));
}

static void begin_partial_followers(struct fault_run *f)
{
    cut_link(f, a_follower(f, 0));
}

static void overload_links(struct fault_run *f, uint32_t bytes_a_ms, struct noise_options options)
{
    const uint32_t leader = the_leader(f);
    fault_say(f, "links of %" PRIu32 " kB/s, %u writes of %zu kB at once to ", bytes_a_ms,
              options.writes, options.value_bytes / 1000);
    fault_say_members(f, leader);
    set_links(
        f, UINT32_MAX, UINT32_MAX,
        (struct proxy_link){.bytes_a_ms = bytes_a_ms, .window_bytes = bytes_a_ms * WINDOW_MS});
    start_noise(f, leader, options);
}

static void begin_narrow(struct fault_run *f)
{
    overload_links(f, NARROW_BYTES_A_MS,
                   (struct noise_options){.writes = 4, .value_bytes = 1000000});
}

static void begin_noisy(struct fault_run *f)
{
    overload_links(f, NOISY_BYTES_A_MS,
                   (struct noise_options){.writes = 64, .value_bytes = 250000, .repeats = true});
}

/* ---- the rows ---- */

enum {
    OF_DISK = FAULT_OF_TIME | FAULT_OF_PROCESS | FAULT_OF_SYNCS,
    OF_LINK = FAULT_OF_TIME | FAULT_OF_LINK,
};

const struct fault fault_slow_disk_leader = {"slow-disk-leader",
                                             "delay each disk sync of the leader",
                                             OF_DISK,
                                             begin_disk_of_leader,
                                             nullptr,
                                             end_disk};
const struct fault fault_slow_disk_follower = {"slow-disk-follower",
                                               "delay each disk sync of a follower",
                                               OF_DISK,
                                               begin_disk_of_follower,
                                               nullptr,
                                               end_disk};
const struct fault fault_far_leader = {
    "far-leader", "delay the links of the leader", OF_LINK, begin_far, nullptr, end_links};
const struct fault fault_lossy_leader = {"lossy-leader", "lose packets on the links of the leader",
                                         OF_LINK,        begin_lossy,
                                         nullptr,        end_links};
const struct fault fault_mtu_leader = {
    "mtu-leader", "drop large packets on the links of the leader", OF_LINK, begin_mtu, nullptr,
    end_links};
const struct fault fault_partial_leader = {
    "partial-leader", "cut the link between the leader and one follower",
    OF_LINK,          begin_partial_leader,
    nullptr,          end_links};
const struct fault fault_partial_followers = {"partial-followers",
                                              "cut the link between two followers",
                                              OF_LINK,
                                              begin_partial_followers,
                                              nullptr,
                                              end_links};
const struct fault fault_narrow = {"narrow", "throttle all links, and send a burst of large writes",
                                   OF_LINK,  begin_narrow,
                                   nullptr,  end_links};
const struct fault fault_noisy_client = {
    "noisy-client", "throttle all links, and keep many large writes in flight",
    OF_LINK,        begin_noisy,
    nullptr,        end_links};
