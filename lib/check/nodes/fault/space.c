/*
 * Fills the disks of some members, or the quota, while faults strike. The operator then does only what the manual
 * says, and the store must come back. space_calls.c has the calls and checks their answers.
 */
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/program.h"
#include "lib/check/nodes/fault/space_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/member/member.h"

enum { MIB = 1 << 20, SETTLE_S = 3, STOPPED_S = 15 };

enum share { MINORITY, MAJORITY, ALL, SHARES };
enum cause {
    OWN_DATA,     /* a few MiB are free beyond the reserve, and the client fills them */
    FOREIGN_FILE, /* it comes after the data, and leaves as much to an empty store */
    LARGE_FILE,   /* it leaves less than the reserve even to an empty store */
    QUOTA,
    CAUSES
};

static const char *const share_names[SHARES] = {"a minority", "a majority", "all members"};
static const char *const cause_names[CAUSES] = {"the data", "a foreign file",
                                                "a large foreign file", "the quota"};
static const char *const situations[] = {
    "space: a write is refused",
    "space: the quota is exceeded",
    "space: a foreign file takes the space of the ballast",
    "space: a login on full disks",
    "space: a backup with 4 MiB free",
    "space: a full minority leaves the history alone",
    "space: a full member is stopped",
    "space: a full member catches up without more space",
    "space: writes resume under raftkv-node",
    "space: writes resume under raftkv-etcd",
    "space: writes resume below the quota",
    "space: writes resume in a shard",
    "space: writes resume in a mirror",
    "space: a standby catches up",
    "space: Defragment packs the remaining keys",
    "space: Defragment empties a file",
};

static struct {
    enum share share;
    enum cause cause;
    uint64_t room; /* what an empty store has beyond the reserve */
    uint64_t left; /* what a large file leaves free */
    /* Whether that file first takes all space, and then also what the members have released. */
    bool takes_ballast;
    bool is_short[NODES_MAX];
    uint64_t empty_bytes[NODES_MAX];
} shortage;

#define EACH_SHORT_NODE(n)                                                                         \
    EACH_NODE(n)                                                                                   \
        if (shortage.is_short[(n) - world.nodes])

static const char *situation(enum cause cause, enum share share)
{
    return text("space: %s fills the disks of %s", cause_names[cause], share_names[share]);
}

void space_register(void)
{
    for (enum cause cause = 0; cause < QUOTA; cause++)
        for (enum share share = 0; share < SHARES; share++)
            coverage_add_to(LAYOUT_SPACE, situation(cause, share));
    coverage_add("space: a delete that does not fit succeeds in parts", false);
    for (size_t i = 0; i < COUNT(situations); i++)
        coverage_add_to(LAYOUT_SPACE, situations[i]);
}

/* ---- the shortage ---- */

static bool is_standby(const struct cluster *c)
{
    return world.plan.mirrors && c->number > 0;
}

/* A standby cannot delete what it has not yet received, so only a minority of it is short of space. */
static void draw_shortage(struct prng *p)
{
    unsigned members = world.plan.members;
    shortage.cause = world.plan.quota_bytes > 0
                         ? QUOTA
                         : (enum cause)ONE_OF(p, OWN_DATA, FOREIGN_FILE, LARGE_FILE);
    shortage.share =
        members == 1 || shortage.cause == QUOTA ? ALL : (enum share)prng_below(p, SHARES);
    shortage.room = ONE_OF(p, 4, 6) * MIB;
    shortage.left = ONE_OF(p, 4, 4, 8, 25, 45) * MIB;
    shortage.takes_ballast =
        shortage.cause == LARGE_FILE && shortage.left < MEMBER_DISK_RESERVE / 4 && !one_in(p, 3);
    ASSERT(members > 0);
    EACH_CLUSTER(c) {
        enum share share = is_standby(c) ? MINORITY : shortage.share;
        unsigned count = share == ALL ? members : members / 2 + (share == MAJORITY),
                 first = (unsigned)prng_below(p, members);
        for (unsigned i = 0; i < count && shortage.cause != QUOTA; i++)
            shortage.is_short[c->number * members + (first + i) % members] = true;
    }
    tell("plan", "%s limits %s", cause_names[shortage.cause], share_names[shortage.share]);
}

static void limit_disks(uint64_t left)
{
    EACH_SHORT_NODE(n)
    {
        uint64_t used = os_disk_used(n->host),
                 bytes = shortage.cause == LARGE_FILE ? used + left
                                                      : shortage.empty_bytes[n - world.nodes] +
                                                            MEMBER_DISK_RESERVE + shortage.room;
        tell("fault", "%s has %" PRIu64 " KiB free", n->host->name, (bytes - used) >> 10);
        os_disk_limit(n->host, bytes, OS_NEVER);
    }
}

/* Returns whether the store has refused a write. */
static bool fill(void)
{
    uint64_t half = world.plan.duration / 2;
    bool may_be_refused = shortage.share != MINORITY;
    EACH_NODE(n)
        shortage.empty_bytes[n - world.nodes] = os_disk_used(n->host);
    if (shortage.cause == QUOTA)
        return !space_write(2 * world.plan.quota_bytes, 2 * half, true);
    reach(situation(shortage.cause, shortage.share));
    if (shortage.cause == OWN_DATA) {
        limit_disks(0);
        return !space_write(shortage.room + MIB, half, may_be_refused);
    }
    space_write(shortage.cause == LARGE_FILE ? 2 * MIB : shortage.room, half, false);
    if (shortage.takes_ballast) {
        limit_disks(0);
        space_delete_nothing();
        os_sleep(SETTLE_S * OS_S);
        EACH_SHORT_NODE(n)
        if (access(text("%s/raftkv.ballast", node_directory(n)), F_OK) != 0)
            reach("space: a foreign file takes the space of the ballast");
    }
    limit_disks(shortage.left);
    os_sleep(SETTLE_S * OS_S);
    return !space_write(MIB / 2, OS_S, may_be_refused);
}

/* A member's last report of its space must not outlast it. */
static void check_minority(struct prng *p)
{
    if (one_in(p, 2)) {
        reach("space: a full member is stopped");
        EACH_SHORT_NODE(n)
        node_stop(n, os_now() + STOPPED_S * OS_S);
        os_sleep((STOPPED_S - SETTLE_S) * OS_S);
    }
    space_write_probe();
    os_sleep(SETTLE_S * OS_S);
    if (space_read_history())
        reach("space: a full minority leaves the history alone");
}

/* ---- the way out ---- */

/* Only the history of raftkv-etcd follows a compaction. That of raftkv-node gives way by itself. */
static void reclaim(void)
{
    space_read();
    if (!world.plan.etcd)
        return;
    space_compact();
    EACH_NODE(n)
        space_try_defragment(n);
    space_disarm();
}

static bool mirror_is_broken(void)
{
    return majority_lacked_space() && ctl(store_urls(), "doctor") != EXIT_DONE &&
           blames_full_disk();
}

static void await_members(void)
{
    EACH_NODE(n) {
        for (uint64_t began = os_now(); !space_has_probe(n); space_pause(began, "a stale read"))
            if (is_standby(n->cluster) && mirror_is_broken())
                return;
    }
    if (world.plan.mirrors)
        reach("space: a standby catches up");
}

static void note_recovery(bool was_refused)
{
    const struct plan *plan = &world.plan;
    if (shortage.cause != LARGE_FILE && shortage.share == MINORITY)
        reach("space: a full member catches up without more space");
    if (shortage.cause != LARGE_FILE && was_refused)
        reach(shortage.cause == QUOTA ? "space: writes resume below the quota"
              : plan->etcd            ? "space: writes resume under raftkv-etcd"
              : plan->mirrors         ? "space: writes resume in a mirror"
              : plan->clusters > 1    ? "space: writes resume in a shard"
                                      : "space: writes resume under raftkv-node");
}

static void recover(struct prng *p)
{
    if (shortage.cause == QUOTA || one_in(p, 2)) {
        space_delete_some();
        reclaim();
    }
    /* A burst of writes can pass the quota by far before the alarm is raised. */
    if (shortage.cause != QUOTA || space_keys_fill_quota()) {
        /* A primary deletes no more at once than the history that it can keep for its standby. */
        space_delete_all(shortage.takes_ballast || world.plan.mirrors);
        reclaim();
    }
    if (shortage.cause == LARGE_FILE) {
        tell("operator", "deletes the foreign file");
        EACH_SHORT_NODE(n)
        n->host->full_until = os_now();
    }
    space_write_probe();
    await_members();
    space_read();
    EACH_NODE(n)
        if (world.plan.clusters == 1)
            space_defragment(n);
}

/* ---- the run ---- */

void space_run(void)
{
    struct prng p = random_stream("space", 0);
    limits_choose();
    operator_prepare();
    for (unsigned i = 0; i < world.plan.clusters; i++)
        cluster_found(world.plan.members);
    os_thread(budget_watch, nullptr);
    draw_shortage(&p);
    space_set_up();
    os_sleep(SETTLE_S * OS_S);
    faults_start();
    bool was_refused = fill();
    tell("run", "the client has ended%s", was_refused ? ", because a write is refused" : "");
    if (was_refused)
        reach(shortage.cause == QUOTA ? "space: the quota is exceeded"
                                      : "space: a write is refused");
    if (shortage.share == MINORITY)
        check_minority(&p);
    space_log_in();
    space_read();
    space_back_up();
    if (was_refused && shortage.cause != QUOTA && world.plan.auth)
        reach("space: a login on full disks");
    if (shortage.cause == LARGE_FILE && shortage.share != MINORITY && shortage.left == 4 * MIB)
        reach("space: a backup with 4 MiB free");
    recover(&p);
    note_recovery(was_refused);
    while (world.busy > 0)
        os_await(&world.busy, OS_NEVER);
    space_write_probe();
    await_members();
    nodes_stop();
}
