/*
 * Decides whether this node serves a long transaction (txn_is_long). Each member holds several copies of it at once, and
 * cannot refuse it once it is in the log, so its memory is estimated before.
 */
#include <inttypes.h>

#include "lib/base/budget.h"
#include "lib/base/limit_hit.h"
#include "lib/member/timings.h"
#include "lib/server/server_internal.h"

enum {
    /* The request, the steps, the entry, its row in the log, the memtable, and the query for the results. The leader
     * also has one for each follower. */
    COPIES = 6,
    STEP_BYTES = 512,   /* for its rows in the draft and the memtable, and for its result */
    LIMIT_PERCENT = 40, /* caches and buffers take as much, and the rest is kept for other calls */
};

static uint64_t peak_bytes(const struct server *s, struct txn_size size)
{
    const struct replica *replica = member_replica(s->member);
    const uint32_t members =
        replica && size.writes ? replica_membership(replica)->configuration.count : 1;
    return (COPIES - 1 + members) * size.bytes + STEP_BYTES * size.steps;
}

/* A transaction that only reads stays on this node, so only this node's memory limit counts for
 * it. */
int server_check_txn_size(const struct server *s, struct txn_size size, struct err *err)
{
    const uint64_t needed = peak_bytes(s, size) * 100 / LIMIT_PERCENT;
    const char *name = nullptr;
    const uint64_t limit = size.writes ? member_least_memory(s->member, &name) : budget_limit();
    if (limit == 0 || needed <= limit)
        return 0;
    return err_set(err, ERR_TOO_LARGE,
                   "the transaction is too large for the memory limit of %" PRIu64
                   "MiB%s%s; raise RAFTKV_MEMORY_LIMIT to at least %" PRIu64 "MiB on all members",
                   limit >> 20, name ? " at " : "", name ? name : "", (needed >> 20) + 1);
}

/* A member must accept what its leader has accepted, whatever its own flags are. */
size_t server_message_bytes_max(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    return server_replaces_etcd(s) || (replica && replica_header(replica)->stage == STAGE_OPEN)
               ? LIMIT_PEER_LONG_MESSAGE_BYTES
               : LIMIT_PEER_MESSAGE_BYTES;
}

size_t server_command_bytes_max(const struct server *s)
{
    return s->options.long_transactions ? LIMIT_LONG_ENTRY_BYTES : LIMIT_ENTRY_BYTES;
}

static int judge(const struct server *s, struct slice steps, struct err *err)
{
    if (!s->options.long_transactions)
        return txn_check(steps, err);
    const struct txn_size size = {steps.len, txn_step_count(steps), !txn_only_reads(steps)};
    int code = server_check_txn_size(s, size, err);
    /* The request and the steps exist already. */
    if (code == 0 && !budget_allows(BUDGET_ORDINARY, peak_bytes(s, size) - 2 * steps.len))
        code = err_set(err, ERR_OVERLOADED, "this node is near its memory limit; try again later");
    if (code != 0)
        limit_hit(code == ERR_OVERLOADED ? HIT_REQUEST_MEMORY : HIT_TXN_MEMORY);
    return code;
}

int long_txn_admit(const struct server *s, struct slice steps, struct api_error *e)
{
    struct err err;
    if (!txn_is_long(steps) || judge(s, steps, &err) == 0)
        return 0;
    return api_error_from(e, &err, OUTCOME_NOT_APPLIED);
}
