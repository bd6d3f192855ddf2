/*
 * Breaks Raft's assumption after a run has been judged: the disks of all members but one, the keeper, are put back from
 * copies, and those members elect a leader. The keeper must keep the writes that only it has, and report the loss.
 */
#include "lib/check/nodes/inspection/inspection_internal.h"
#include "lib/check/nodes/inspection/reports_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum { POLL_US = 100000, SETTLE_S = 3, EXPOSED_S = 8 };
enum { FURTHER_TERMS = 5 }; /* more than a heartbeat names */

static const struct exchange put_paid = {"PUT /kv/paid only-here", 200, .waits = true};
static const struct exchange put_other = {"PUT /kv/other $S", 200, .waits = true};
static const struct exchange get_paid = {"GET /kv/paid", 200, "only-here", .waits = true};
static const struct exchange has_paid = {"GET /kv?prefix=paid&consistency=stale&fenced", 200,
                                         "'paid'", .waits = true};
static const struct exchange reports = {"GET /metrics", 200, "\nraftkv_commit_conflict 1\n",
                                        .waits = true};

void rollback_insist(const struct node *n, const struct exchange *e, const char *complaint)
{
    const uint64_t began = os_now();
    for (const char *why; (why = exchange_try(n, e)) != nullptr; os_sleep(POLL_US))
        if (os_now() > patience_from(began))
            violated(PROMISE_HEALING, ALL_KEYS, "%s %s: %s", n->host->name, complaint, why);
}

static void start(struct node *n)
{
    n->retired = false;
    node_start(n);
}

/* The thread that restarts a node ends a while after it. */
static void kill_all(void)
{
    exchanges_close();
    EACH_NODE(n)
        node_retire(n);
    os_sleep(OS_S);
}

static void start_others(const struct node *keeper)
{
    EACH_NODE(n)
        if (n->member && n != keeper)
            start(n);
}

static const char *copy_of(const struct node *n)
{
    return text("%s.copy", n->host->directory);
}

static void copy_others(const struct node *keeper)
{
    EACH_NODE(n)
        if (n->member && n != keeper)
            os_disk_copy(n->host->directory, copy_of(n));
}

/* After copies of a stopped cluster, the next term has two leaders. */
static void lose_writes(struct node *keeper, bool cold)
{
    if (cold)
        copy_others(keeper);
    start_others(keeper);
    start(keeper);
    rollback_insist(keeper, &put_other, "takes no write after a restart");
    if (!cold)
        copy_others(keeper);
    for (int i = 0; i < 8; i++)
        rollback_insist(keeper, &put_paid, "takes no write");
    rollback_insist(keeper, &get_paid, "lacks a write");
    os_sleep(SETTLE_S * OS_S); /* until it has noted on its disk that the write is committed */
    kill_all();
    tell("fault", "the disks of all members but %s are rolled back", keeper->host->name);
    EACH_NODE(n) {
        if (!n->member || n == keeper)
            continue;
        os_disk_copy(copy_of(n), n->host->directory);
        os_disk_write_back(n->host);
        raft_states_roll_back(n);
    }
}

/* With an earlier term, the others would only make the keeper their leader. */
static void reach_term(const struct node *keeper, const struct node *other, uint64_t term)
{
    for (;; kill_all()) {
        start_others(keeper);
        rollback_insist(other, &put_other, "takes no write after the rollback");
        if (raft_states_last(other, CORE_TERM) >= term)
            return;
    }
}

static void continue_without(const struct node *keeper, const struct node *other, bool compacts,
                             bool long_ago)
{
    reach_term(keeper, other, raft_states_last(keeper, CORE_TERM));
    for (int i = 0; i < (compacts ? 100 : 16); i++)
        rollback_insist(other, &put_other, "takes no write");
    os_sleep(SETTLE_S * OS_S);
    if (!long_ago)
        return;
    kill_all(); /* the terms of the compacted entries must outlast this */
    reach_term(keeper, other, raft_states_last(other, CORE_TERM) + FURTHER_TERMS);
}

void rollback_try(void)
{
    struct prng p = random_stream("rollback", 0);
    const bool compacts = one_in(&p, 2), long_ago = !one_in(&p, 3);
    struct node *keeper = nullptr, *other = nullptr;
    unsigned count = 0;
    EACH_NODE(n) {
        if (n->member && one_in(&p, ++count))
            keeper = n;
        if (compacts && !limit_is_small("trailing-entries"))
            n->start[1] = "--trailing-entries=0";
    }
    EACH_NODE(n)
        other = n->member && n != keeper ? n : other;
    if (count < 3 || !keeper || !other)
        return;
    world.rolled_back = true;
    damage_of(keeper)->diverges = true;
    kill_all();
    lose_writes(keeper, !long_ago);
    continue_without(keeper, other, compacts, long_ago);
    for (int starts = 0; starts < 2; starts++) {
        start(keeper);
        rollback_insist(keeper, &reports, "does not report that the cluster has lost its writes");
        os_sleep(EXPOSED_S * OS_S);
        rollback_insist(keeper, &has_paid, "has lost the writes that only it had");
        exchanges_close();
        node_retire(keeper);
        os_sleep(OS_S);
    }
    kill_all();
}
