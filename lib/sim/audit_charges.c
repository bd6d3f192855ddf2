/*
 * Audit of the disk space that a replica reserves for puts that keep their values. No other write of a
 * simulated client is large enough to be charged.
 *
 * The ledger adds up the charges until all of their entries are applied. The replica may release a part
 * of them earlier, so the sum is an upper bound.
 */
#include "lib/sim/sim_internal.h"

enum {
    AUDIT_KEPT_VALUES = 4, /* the most that one transaction is charged for */
    AUDIT_KEPT_BYTES = 1 << 20,
};

static uint64_t charge_of(const struct command *c)
{
    uint64_t kept = 0;
    struct txn_step step;
    for (struct txn_walk walk = {.rest = {c->steps}}; txn_walk_next(&walk, &step);)
        kept += (step.flags & TXN_KEEP_VALUE) != 0;
    return sim_min(kept, AUDIT_KEPT_VALUES) * AUDIT_KEPT_BYTES;
}

void audit_charge(struct ledger_charge *sum, struct ledger_charge more)
{
    sum->bytes += more.bytes;
    sum->until = more.bytes > 0 ? sim_max(sum->until, more.until) : sum->until;
}

struct ledger_charge audit_charge_of_append(const struct sim_node *n, const struct peer_message *m)
{
    struct ledger_charge sum = {0};
    struct command c;
    for (uint32_t i = 0; n->sim->plan.keeps_values && i < m->message.entry_count; i++) {
        const struct entry *e = m->entries[i];
        if (e->kind == RAFT_NORMAL && raft_term_at(replica_raft(n->replica), e->index) != e->term &&
            command_decode(slice_of(e->data, e->size), &c, NULL) == 0)
            audit_charge(&sum, (struct ledger_charge){charge_of(&c), e->index});
    }
    return sum;
}

void audit_charges_settle(struct sim_node *n)
{
    struct ledger *l = &n->ledger;
    if (l->applied >= l->charge.until ||
        (l->applied >= raft_last_index(replica_raft(n->replica)) && l->writes == 0))
        l->charge = (struct ledger_charge){0};
}

bool audit_charges_fill(const struct sim_node *n, uint64_t bytes, bool deletes)
{
    const struct ledger *l = &n->ledger;
    uint64_t space = deletes ? l->delete_space : l->space;
    return space == 0 || AUDIT_COPIES * (l->charge.bytes + bytes) > space;
}

void audit_charged_write(struct sim_node *n, const struct command *c, bool refused)
{
    struct ledger *l = &n->ledger;
    enum command_need need = command_need(c);
    uint64_t own = n->sim->plan.keeps_values ? charge_of(c) : 0;
    if (refused) {
        uint64_t bytes = own + audit_backlog(n) + l->write_bytes + command_encoded_bytes(c);
        SIM_MUST(n,
                 own + l->charge.bytes > 0 && need != COMMAND_RENEWS &&
                     audit_charges_fill(n, bytes, need == COMMAND_FREES),
                 "refuses a write although its disk has space for all values that are kept");
        return;
    }
    SIM_MUST(n, AUDIT_COPIES * own <= l->space,
             "admits a put although its disk has no space for the value that it keeps");
    audit_charge(&l->charge, (struct ledger_charge){own, raft_last_index(replica_raft(n->replica)) +
                                                             l->writes + 1});
}
