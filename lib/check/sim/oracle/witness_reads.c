/* Witness of a core: read indexes (§6.4) and read leases (§6.4.1). */
#include "lib/check/sim/sim_internal.h"

/* The node itself, and the members that have answered a request sent at or after `since_us`. */
static uint32_t confirming(const struct witness_step *x, uint64_t since_us)
{
    uint32_t nodes = witness_bit(x->n->id);
    for (uint32_t left = x->w->sets.members; left != 0;) {
        raft_id id = witness_take(&left);
        nodes |= x->w->peers[id].confirmed_us >= since_us ? witness_bit(id) : 0;
    }
    return nodes;
}

static void check_read_lease(const struct witness_step *x, uint64_t until_us)
{
    struct witness *w = x->w;
    uint32_t nodes = witness_bit(x->n->id);
    for (uint32_t left = w->sets.members; left != 0;) {
        raft_id id = witness_take(&left);
        nodes |= w->peers[id].promised_us >= until_us ? witness_bit(id) : 0;
    }
    SIM_MUST(x->n, x->leads && x->now_us < until_us && witness_majority(&w->sets, nodes),
             "holds a read lease for longer than a majority has promised");
    SIM_MUST(x->n, x->u->commit >= w->first && raft_transfer_target(x->after) == 0,
             "holds a read lease before its no-op is committed, or during a leadership transfer");
    w->read_lease_us = until_us == UINT64_MAX ? 0 : until_us;
}

static void check_confirmed(const struct witness_step *x, const struct witness_read *read,
                            uint32_t asker)
{
    SIM_MUST(x->n, x->led && x->u->commit >= x->w->first,
             "issues a read index before its no-op is committed");
    SIM_MUST(x->n, witness_majority(&x->w->sets, confirming(x, read->asked_us) | asker),
             "issues a read index that no majority has confirmed since the request");
}

static void check_result(const struct witness_step *x, const struct raft_read_result *result)
{
    const struct witness_read *read = &x->w->asked[result->id % WITNESS_READS];
    SIM_MUST(x->n,
             result->status == 0 || x->u->state_changed ||
                 (x->heard == RAFT_READ_INDEX_REPLY && !x->m->granted),
             "drops a read without a reason");
    if (result->status != 0 || read->id != result->id)
        return;
    SIM_MUST(x->n, result->index >= read->commit,
             "issues a read index below the commit index at the time of the request");
    if (result->read_lease_until_us > 0)
        check_read_lease(x, result->read_lease_until_us);
    else if (x->led)
        check_confirmed(x, read, 0);
    else
        SIM_MUST(x->n,
                 x->heard == RAFT_READ_INDEX_REPLY && x->m->granted &&
                     x->m->sent_us >= read->asked_us,
                 "serves a read with the reply to an earlier read index request");
}

static void check_replies(const struct witness_step *x)
{
    for (uint32_t i = 0; i < x->u->message_count; i++) {
        const struct raft_message *m = &x->u->messages[i];
        if (m->type != RAFT_READ_INDEX_REPLY || !m->granted)
            continue;
        struct witness_read read = {.asked_us = x->n->sim->exchanges[m->context - 1].arrived_us};
        check_confirmed(x, &read, witness_bit(m->to));
    }
}

void witness_reads(const struct witness_step *x)
{
    struct witness *w = x->w;
    const struct raft_event *e = x->event;
    if (e->type == RAFT_READ && x->status == 0) {
        w->asked[e->read.id % WITNESS_READS] =
            (struct witness_read){e->read.id, x->now_us, x->n->sim->check.commit};
        w->reads++;
    }
    if (!x->leads || x->u->configuration_changed || e->type == RAFT_TRANSFER)
        w->read_lease_us = 0;
    for (uint32_t i = 0; i < x->u->read_count; i++)
        check_result(x, &x->u->reads[i]);
    w->reads -= x->u->read_count;
    if (x->sent & witness_bit(RAFT_READ_INDEX_REPLY))
        check_replies(x);
    if (x->leads &&
        (x->u->configuration_changed || x->u->state_changed || e->type == RAFT_TRANSFER) &&
        raft_read_lease_until_us(x->after) != 0)
        check_read_lease(x, raft_read_lease_until_us(x->after));
    if (w->reads == 0)
        return;
    SIM_MUST(x->n, !x->u->state_changed, "keeps reads pending across a change of leader");
    SIM_MUST(x->n, x->leads || x->u->wake_us <= x->now_us + x->n->sim->plan.heartbeat_us,
             "has pending reads, but will not repeat its read index request in time");
}
