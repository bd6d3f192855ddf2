/*
 * Audit of the disk space that a replica reserves for puts that keep their values, and for the rows
 * of indexes. Nothing else that a simulated client writes is large enough to need a reservation.
 *
 * The ledger adds up the reservations until all of their entries are applied. The replica may release a part
 * of them earlier, so the sum is an upper bound.
 */
#include "lib/check/sim/sim_internal.h"
#include "lib/kv/growth.h"

enum {
    AUDIT_KEPT_VALUES = 4, /* the most for which one transaction reserves space */
    AUDIT_KEPT_BYTES = 1 << 20,
    AUDIT_INDEXED_FACTOR = 40, /* an index reserves at most so many times a command's size */
};

static uint64_t reservation_of_kept(const struct sim_node *n, const struct command *c)
{
    uint64_t kept = 0;
    struct txn_step step;
    if (!n->sim->plan.keeps_values)
        return 0;
    for (struct txn_walk walk = {.rest = {c->steps}}; txn_walk_next(&walk, &step);)
        kept += (step.flags & TXN_KEEP_VALUE) != 0;
    return sim_min(kept, AUDIT_KEPT_VALUES) * AUDIT_KEPT_BYTES;
}

static uint64_t indexes_of(const struct sim_node *n)
{
    return sim_catalog_at(n->sim, n->ledger.applied).count;
}

static uint64_t reservation_of(const struct sim_node *n, const struct command *c)
{
    uint64_t indexed = indexes_of(n) * AUDIT_INDEXED_FACTOR * command_encoded_bytes(c);
    return reservation_of_kept(n, c) + indexed;
}

void audit_reservation_add(struct ledger_reservation *sum, struct ledger_reservation more)
{
    sum->bytes += more.bytes;
    sum->until = sim_max(sum->until, more.until);
}

/* The replica also reserves space for deletes, and releases that together with the reservations before them. */
static struct ledger_reservation reservation_at(const struct sim_node *n, const struct command *c,
                                                raft_index index)
{
    const uint64_t bytes = reservation_of(n, c);
    const bool deletes = command_need(c) == COMMAND_FREES || growth_of_command(c, 0).sweeps > 0;
    return (struct ledger_reservation){bytes, bytes > 0 || deletes ? index : 0};
}

struct ledger_reservation audit_reservation_of_append(const struct sim_node *n,
                                                      const struct peer_message *m)
{
    struct ledger_reservation sum = {};
    struct command c;
    bool reserved = n->sim->plan.keeps_values || indexes_of(n) > 0;
    for (uint32_t i = 0; reserved && i < m->message.entry_count; i++) {
        const struct entry *e = m->entries[i];
        if (e->kind == RAFT_NORMAL && raft_term_at(replica_raft(n->replica), e->index) != e->term &&
            command_decode(slice_of(e->data, e->size), &c, nullptr) == 0)
            audit_reservation_add(&sum, reservation_at(n, &c, e->index));
    }
    return sum;
}

void audit_reservations_release(struct sim_node *n)
{
    struct ledger *l = &n->ledger;
    if (l->applied >= l->reservation.until ||
        (l->applied >= raft_last_index(replica_raft(n->replica)) && l->writes == 0))
        l->reservation = (struct ledger_reservation){};
}

bool audit_reservations_fill(const struct sim_node *n, uint64_t bytes, bool deletes)
{
    const struct ledger *l = &n->ledger;
    uint64_t space = deletes ? l->delete_space : l->space;
    return space == 0 || AUDIT_COPIES * (l->reservation.bytes + bytes) > space;
}

void audit_reservation_of_write(struct sim_node *n, const struct command *c, bool refused)
{
    struct ledger *l = &n->ledger;
    enum command_need need = command_need(c);
    uint64_t own = reservation_of(n, c);
    if (refused) {
        uint64_t bytes = own + audit_backlog(n) + l->write_bytes + command_encoded_bytes(c);
        SIM_MUST(n,
                 own + l->reservation.bytes > 0 && need != COMMAND_RENEWS &&
                     audit_reservations_fill(n, bytes, need == COMMAND_FREES),
                 "refuses a write although its disk has space for all that is charged");
        return;
    }
    SIM_MUST(n, AUDIT_COPIES * reservation_of_kept(n, c) <= l->space,
             "admits a put although its disk has no space for the value that it keeps");
    audit_reservation_add(
        &l->reservation,
        reservation_at(n, c, raft_last_index(replica_raft(n->replica)) + l->writes + 1));
}
