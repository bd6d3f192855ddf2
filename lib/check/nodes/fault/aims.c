/*
 * Lets faults wait for situations that last only milliseconds, and that chance alone would rarely interrupt. The
 * situations are known by the functions that a node calls, by the files that it renames, and by its coverage marks.
 */
#include <bsd/sys/queue.h>
#include <string.h>

#include "lib/base/mark.h"
#include "lib/check/nodes/fault/faults_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/store/backup/backup.h"
#include "lib/store/log/log_store.h"
#include "lib/store/repair/repair_record.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/state/kv_repack.h"
#include "lib/store/state/kv_store.h"

enum { RARE_MARKS = 3 }; /* a mark that a run has reached more often is no longer aimed at */

static const struct {
    const char *name;
    unsigned share;      /* one in so many faults waits for it, because it may be frequent */
    unsigned odds;       /* such a fault strikes at one in so many occurrences */
    const char *renamed; /* a part of the name of the file that it renames */
    enum layout layout;
} aims[AIMS] = {
    [AIM_ROLL] = {"a roll of the log", 3, 3, "raft.db", LAYOUT_ANY},
    [AIM_COPY] = {"a copy of kv.db", 1, 4, "-repack", LAYOUT_ANY},
    [AIM_INSTALL] = {"the installation of a snapshot", 1, 4, "incoming.", LAYOUT_ANY},
    [AIM_SEND] = {"the sending of a snapshot", 1, 4, "snapshot.tmp", LAYOUT_ANY},
    [AIM_CONVERSION] = {"a conversion", 1, 5, nullptr, LAYOUT_CONVERSION},
    [AIM_START] = {"a start", 4, 2, "kv.new", LAYOUT_ANY},
    [AIM_REPAIR] = {"a repair", 1, 2, REPAIR_RECORD_NAME, LAYOUT_HEALING},
    [AIM_RECEIVE] = {"the receipt of a snapshot", 1, 3, nullptr, LAYOUT_ANY},
    [AIM_FLUSH] = {"a flush", 6, 4, nullptr, LAYOUT_ANY},
    [AIM_VOTE] = {"a vote", 4, 2, nullptr, LAYOUT_ANY},
    [AIM_TRANSFER] = {"a transfer of leadership", 1, 3, nullptr, LAYOUT_ANY},
    [AIM_KEYS] = {"a hand-over of keys, or the switch of an old format", 1, 5, nullptr, LAYOUT_ANY},
    [AIM_MEMBERS] = {"a change of members", 1, 5, nullptr, LAYOUT_ANY},
    [AIM_MARK] = {"a rare marked situation", 4, 4, nullptr, LAYOUT_ANY},
};

struct waiter {
    LIST_ENTRY(waiter) link;
    struct prng *prng;
    uint32_t wanted; /* a set of aims */
    bool needs_rename;
    struct node *node; /* these two are the result */
    enum aim aim;
};

static LIST_HEAD(, waiter) waiters;

/* ---- situations ---- */

/* The node is held until the fault's thread has usually had its turn. */
static void pass(enum aim aim, bool renames)
{
    struct node *n = node_current();
    struct waiter *w;
    LIST_FOREACH(w, &waiters, link)
    {
        if (!n || w->node || !(w->wanted >> aim & 1) || (w->needs_rename && !renames) ||
            !one_in(w->prng, w->needs_rename ? 2 : aims[aim].odds))
            continue;
        w->node = n;
        w->aim = aim;
        os_notify_supervisor(w);
        os_pause(n->process, os_now() + world.plan.os.wake_us + 2);
        return;
    }
}

void aims_pass(enum aim aim)
{
    pass(aim, false);
}

/* The other files that a conversion renames are etcd's, and the records beside them. */
static void on_sync(const char *renamed)
{
    for (enum aim aim = 0; aim < AIMS_WITH_RENAME; aim++) {
        if (aims[aim].renamed && strstr(renamed, aims[aim].renamed)) {
            pass(aim, true);
            return;
        }
    }
    if (world.plan.layout == LAYOUT_CONVERSION)
        pass(AIM_CONVERSION, true);
}

WRAP(void, mark_reach, enum mark mark)
{
    real_mark_reach(mark);
    if (mark_counts[mark] <= RARE_MARKS)
        aims_pass(AIM_MARK);
}

WRAP(int, log_store_open, struct data_dir *dir, const char *name, struct log_store **out,
     struct log_store_state *state, struct err *err)
{
    aims_pass(AIM_START);
    return real_log_store_open(dir, name, out, state, err);
}

WRAP(void, wal_header_make, uint8_t *out, uint32_t page_bytes, uint64_t salts)
{
    aims_pass(AIM_ROLL);
    real_wal_header_make(out, page_bytes, salts);
}

WRAP(int, kv_repack_step, struct kv_repack *c, uint64_t bytes, struct err *err)
{
    aims_pass(AIM_COPY);
    return real_kv_repack_step(c, bytes, err);
}

WRAP(int, snapshot_read, struct data_dir *dir, raft_index index, uint64_t offset, uint8_t *out,
     size_t *len, struct err *err)
{
    aims_pass(AIM_SEND);
    if (node_current())
        repairs_state_sent(node_current());
    budget_allow_chunk();
    return real_snapshot_read(dir, index, offset, out, len, err);
}

WRAP(int, snapshot_receive_chunk, struct snapshot_receiver *r, uint64_t offset, const uint8_t *data,
     size_t len, struct err *err)
{
    aims_pass(AIM_RECEIVE);
    budget_allow_chunk();
    return real_snapshot_receive_chunk(r, offset, data, len, err);
}

WRAP(int, log_store_install, struct log_store *s, uint64_t kv_generation, raft_index index,
     raft_term term, const struct membership *membership, bool *kept_tail, struct err *err)
{
    aims_pass(AIM_INSTALL);
    int code = real_log_store_install(s, kv_generation, index, term, membership, kept_tail, err);
    if (code == 0 && node_current())
        repairs_state_replaced(node_current(), kv_generation);
    return code;
}

/* ---- waiting ---- */

static const char *situation_of(enum aim aim)
{
    return text("aim: a fault strikes during %s", aims[aim].name);
}

void aims_register(void)
{
    for (enum aim aim = 0; aim < AIMS; aim++)
        coverage_add_to(aims[aim].layout, situation_of(aim));
    os_disk_renaming = on_sync;
}

/* The fault strikes at once, or during one of the next few syncs, or a little later. */
static struct node *await(struct waiter *w, uint64_t until)
{
    LIST_INSERT_HEAD(&waiters, w, link);
    os_await(w, until);
    LIST_REMOVE(w, link);
    if (!w->node)
        return nullptr;
    tell("fault", "is aimed at %s at %s", aims[w->aim].name, w->node->host->name);
    reach(situation_of(w->aim));
    uint64_t syncs_us = (w->needs_rename ? 3 : 8) * (uint64_t)world.plan.os.sync_us;
    os_sleep(prng_below(w->prng, ONE_OF(w->prng, 1, 1, 1, syncs_us, syncs_us, 20000)));
    return w->node;
}

/* A step of a move or a switch also concerns the leader of the partner. */
struct node *aims_await_any(struct prng *p, uint64_t until)
{
    struct waiter w = {.prng = p};
    for (enum aim aim = 0; aim < AIMS; aim++)
        w.wanted |= (uint32_t)one_in(p, aims[aim].share) << aim;
    if (world.plan.unattended && one_in(p, 2))
        w.wanted = 1U << AIM_REPAIR | 1U << AIM_RECEIVE | 1U << AIM_INSTALL;
    struct node *victim = await(&w, until);
    EACH_CLUSTER(c)
        if (w.node && w.aim == AIM_KEYS && c != w.node->cluster && !c->stopped &&
            (c->moving || c->role != 0) && one_in(p, 2))
            victim = c->first_to_apply;
    return victim;
}

struct node *aims_await_rename(struct prng *p, enum aim aim, uint64_t until)
{
    return await(&(struct waiter){.prng = p, .wanted = UINT32_C(1) << aim, .needs_rename = true},
                 until);
}
