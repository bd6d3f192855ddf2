/*
 * Reserves the disk space that accepted entries may take beyond their own size (kv/growth.h). An
 * entry holds its reservation until it is applied. From then on, the reported free space accounts
 * for its rows.
 *
 * Reservations are summed in two groups, so that nothing is stored for each entry. New ones are
 * added to the newer group, which replaces the older group once all entries of that group are
 * applied.
 */
#include "lib/kv/txn/trial.h"
#include "lib/replica/replica_internal.h"

enum {
    /* The reservation for a sweep, which is a range delete or a revocation, unless it has been measured.
     * Like the size of an entry, it is multiplied by REPLICA_COPIES, and then covers the flush of 1 MiB of keys. */
    RESERVATION_SWEEP = 9 << 20,
    /* A delete of everything takes a landmark and an event for each row, in the WAL and in kv.db. */
    RESERVATION_STATES = 5,
    /* The same for a key, whose row and landmark may each change a page. */
    RESERVATION_NAMED = 3 << 10,
};

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t named_deletes(const struct command *command)
{
    uint64_t count =
        command->op == COMMAND_BATCH ? command->write_count : command->op == COMMAND_DELETE;
    struct txn_step step;
    for (struct txn_walk walk = {.rest = {command->steps}};
         command->op == COMMAND_TXN && txn_walk_next(&walk, &step);)
        count += step.kind == TXN_DELETE || step.kind == TXN_CLEAR;
    return count;
}

/* Returns the charge that a delete limit states (replica_admits_cost), or 0 if it states none. */
static uint64_t limit_charge(const struct replica *replica, const struct command *command)
{
    uint64_t limit = command->delete_limit, before = replica->header.history_bytes;
    if (command->op != COMMAND_TXN || limit <= COMMAND_TRIAL || limit <= before ||
        limit > UINT64_MAX / REPLICA_LIMIT_FACTOR)
        return 0;
    return (limit - before) * REPLICA_LIMIT_FACTOR;
}

struct replica_charge replica_charge_of(const struct replica *replica,
                                        const struct command *command)
{
    const struct growth growth = growth_of_command(command, replica->header.indexes);
    uint64_t stated = growth.sweeps > 0 ? limit_charge(replica, command) : 0;
    struct replica_charge charge = {.overflow = growth.overflow_bytes,
                                    .swept = stated > 0 ? stated / REPLICA_COPIES
                                                        : growth.sweeps * RESERVATION_SWEEP,
                                    .measured = stated > 0};
    if (!charge.measured && command_need(command) == COMMAND_FREES)
        charge.named = named_deletes(command) * RESERVATION_NAMED;
    return charge;
}

/* Memtables are flushed one at a time, and their rows are limited, but an entry is never divided. Of
 * the deletes by name, only the largest entry therefore counts. */
static struct replica_charge sum_of(struct replica_charge a, struct replica_charge b)
{
    return (struct replica_charge){.overflow = a.overflow + b.overflow,
                                   .swept = a.swept + b.swept,
                                   .named = larger(a.named, b.named)};
}

void replica_reservation_add(struct replica *replica, struct replica_charge charge,
                             raft_index index)
{
    struct replica_reservation *c = &replica->reservations[replica->reservations[0].until > 0];
    if (charge.overflow + charge.swept + charge.named == 0)
        return;
    c->charge = sum_of(c->charge, charge);
    c->until = larger(index, c->until);
}

void replica_bulk_applying(struct replica *replica, const struct entry *e)
{
    struct command command;
    uint64_t charge =
        command_decode_quickly(e, &command) == 0 ? limit_charge(replica, &command) : 0;
    bool is_known = charge > 0 && charge < UINT64_MAX - replica->bulk_charge;
    replica->bulk_charge = is_known ? replica->bulk_charge + charge : UINT64_MAX;
}

uint64_t replica_bulk_charge(struct replica *replica, bool buffered)
{
    if (!buffered && replica->large_applying <= replica->applied)
        replica->bulk_charge = 0;
    return replica->bulk_charge;
}

/* The log may end before `until`, if entries were refused or replaced. */
void replica_reservations_release(struct replica *replica)
{
    bool idle =
        replica->applied >= raft_last_index(replica->raft) && replica->write_batch_count == 0;
    while (replica->reservations[0].until > 0 &&
           (idle || replica->reservations[0].until <= replica->applied)) {
        replica->reservations[0] = replica->reservations[1];
        replica->reservations[1] = (struct replica_reservation){};
    }
}

void replica_state_bytes(struct replica *replica, uint64_t bytes)
{
    replica->state_bytes = bytes;
}

uint64_t replica_state_charge(const struct replica *replica)
{
    return RESERVATION_STATES * replica->state_bytes / REPLICA_COPIES;
}

/* However many deletes are pending, they cannot delete more than the whole state. */
uint64_t replica_reserved_bytes(const struct replica *replica, struct replica_charge more)
{
    const struct replica_charge all =
        sum_of(sum_of(replica->reservations[0].charge, replica->reservations[1].charge), more);
    uint64_t deleted = all.swept + all.named, most = replica_state_charge(replica);
    return all.overflow + (deleted < most ? deleted : most);
}

uint64_t replica_reserved_space(const struct replica *replica)
{
    return REPLICA_COPIES * replica_reserved_bytes(replica, (struct replica_charge){});
}

/* Most sweeps delete little, so their reservations must not make other writes fail. Several may therefore
 * take only half of the space. */
bool replica_reservation_crowds_out(const struct replica *replica, struct replica_charge charge)
{
    if (replica->reservations[0].charge.swept + replica->reservations[1].charge.swept == 0)
        return false;
    uint64_t reserved = replica_reserved_bytes(replica, charge);
    return charge.swept > 0 && !charge.measured &&
           reserved > replica_reserved_bytes(replica, (struct replica_charge){}) &&
           replica_has_space(replica, RESERVATION_SWEEP, true) &&
           !replica_has_space(replica, 2 * reserved, true);
}

/* A follower refuses a delete that it cannot flush, so the charge must also fit a majority. */
bool replica_charge_fits(const struct replica *replica, const struct command *command,
                         struct replica_charge charge)
{
    uint64_t reserved = replica_reserved_bytes(replica, charge);
    if (reserved == 0)
        return true;
    enum command_need need = command_need(command);
    uint64_t bytes = replica_backlog(replica) + command_encoded_bytes(command) + reserved;
    return need == COMMAND_RENEWS ||
           (replica_has_space(replica, bytes, need == COMMAND_FREES) &&
            (charge.swept + charge.named == 0 ||
             reserved <= replica_majority_space(replica, true) / REPLICA_COPIES));
}
