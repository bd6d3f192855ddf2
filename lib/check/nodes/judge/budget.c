/* Checks once in each second that no node spins, floods its log or exceeds its memory limit. */
#include "lib/check/nodes/client/client_internal.h"

/* A node may do this much in a second by itself, and again this much for each call, command and step of others. */
enum {
    IDLE_ITERATIONS = 3000,
    ITERATIONS_PER_CAUSE = 150,
    ITERATIONS_PER_CHUNK = 6,
    CHUNKS_MAX = 4000, /* a node that handles more repeats them */
    IDLE_ENTRIES = 60,
    ENTRIES_PER_CALL = 6,
    MEMORY_PERCENT = 115
};
enum { WAITER_ENTRIES = 36 };
enum { CATCH_UP_S = 10 }; /* a node may be this far behind with the work that calls have caused */

static uint64_t chunks[NODES_MAX]; /* since the last check */

void budget_allow_chunk(void)
{
    if (node_current() && chunks[node_current() - world.nodes] < CHUNKS_MAX)
        chunks[node_current() - world.nodes]++;
}

static void check_node(struct node *n, uint64_t causes)
{
    const struct os_usage *now = os_usage(n->process);
    uint64_t iterations = now->iterations - n->usage.iterations,
             sends = now->sends - n->usage.sends;
    if (iterations + sends > IDLE_ITERATIONS + causes * ITERATIONS_PER_CAUSE +
                                 chunks[n - world.nodes] * ITERATIONS_PER_CHUNK)
        violated(PROMISE_BUSY, ALL_KEYS,
                 "%s has made %" PRIu64 " loop iterations and %" PRIu64
                 " writes to sockets in one second",
                 n->host->name, iterations, sends);
    if (world.plan.memory_limit > 0 &&
        now->peak_bytes > world.plan.memory_limit / 100 * MEMORY_PERCENT)
        violated(PROMISE_MEMORY, ALL_KEYS,
                 "%s has used %" PRIu64 " KiB, although its limit is %" PRIu64 " KiB",
                 n->host->name, now->peak_bytes >> 10, world.plan.memory_limit >> 10);
    n->usage = *now;
    chunks[n - world.nodes] = 0;
}

/* Counts the calls that were open at some time since then. */
static uint64_t calls_since(uint64_t since)
{
    uint64_t count = 0;
    for (size_t i = 0; i < call_count; i++)
        count += calls[i]->ended_at == 0 || calls[i]->ended_at >= since;
    return count;
}

/* Only the state machine can tell that a lease is changing hands, so its renewal is repeated like a waiter's request. */
static void check_log(const struct cluster *c, uint64_t since)
{
    uint64_t entries = 0, repeats = world.renewals_lately * WAITER_ENTRIES,
             recent = calls_since(since > CATCH_UP_S * OS_S ? since - CATCH_UP_S * OS_S : 0);
    for (size_t i = c->commit_count; i > 0 && c->commits[i - 1]->applied_at >= since; i--) {
        const struct commit *x = c->commits[i - 1];
        if (x->changed || x->waiter) /* see check_waiters */
            continue;
        /* Tiny pages take many entries for the rows of an index, but each of those moves the standby on. */
        if (x->op == COMMAND_MIRROR && i > 1 && x->version > c->commits[i - 2]->version &&
            x->after->facts->header.frozen_version > 0)
            continue;
        if (x->moving && x->op == COMMAND_TXN && repeats > 0)
            repeats--;
        else
            entries++;
    }
    if (entries > IDLE_ENTRIES + calls_since(since) * ENTRIES_PER_CALL + recent / 4)
        violated(PROMISE_BUSY, ALL_KEYS,
                 "cluster %c has applied %" PRIu64 " entries in one second that changed no key",
                 c->name, entries);
}

/* A request is repeated after 50 ms, or while its key changes hands, after pauses that double from 2 to 32 ms. */
static void check_waiters(const struct cluster *c, uint64_t since)
{
    for (size_t i = c->commit_count; i > 0 && c->commits[i - 1]->applied_at >= since; i--) {
        const struct commit *last = c->commits[i - 1];
        unsigned entries = 0;
        for (size_t j = i; last->waiter && j > 0 && c->commits[j - 1]->applied_at >= since; j--)
            entries += c->commits[j - 1]->waiter == last->waiter;
        if (entries > WAITER_ENTRIES)
            violated(PROMISE_BUSY, ALL_KEYS,
                     "one request for a lock has written %u entries in one second to the log of "
                     "cluster %c",
                     entries, c->name);
    }
}

void budget_watch(void *)
{
    for (;;) {
        uint64_t since = os_now(), entries = world.result->commits + world.caught_up;
        world.renewals_lately = world.renewals;
        os_sleep(OS_S);
        EACH_CLUSTER(c) {
            check_waiters(c, since);
            check_log(c, since);
        }
        EACH_NODE(n)
            if (n->process)
                check_node(n,
                           calls_since(since) + world.result->commits + world.caught_up - entries);
    }
}
