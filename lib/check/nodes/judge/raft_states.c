/*
 * The states through which the Raft core of each node has passed, with which its reports are compared. A
 * node must also keep what it has promised: it votes once in a term, and starts again with all that was durable.
 */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/inspection/reports_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/replica/replica.h"

struct moment {
    uint64_t at;
    unsigned start; /* of the node */
    uint64_t fields[CORE_FIELDS];
};

static struct {
    struct moment *moments;
    size_t count;
    uint64_t applied;
    raft_id id, lost_id;
    raft_term durable_term;   /* of the last entry that is durable */
    struct raft_message vote; /* the last one that it has granted */
} cores[NODES_MAX];

static void add(const struct node *n, struct moment now)
{
    typeof(*cores) *core = &cores[n - world.nodes];
    os_unbilled_begin();
    if (!core->moments || (core->count & (core->count + 1)) == 0)
        core->moments = mem_realloc(core->moments, (2 * core->count + 1) * sizeof(now));
    os_unbilled_end();
    core->moments[core->count++] = now;
}

uint64_t raft_states_id(const struct node *n)
{
    return cores[n - world.nodes].id;
}

void raft_states_forget(const struct node *n)
{
    if (cores[n - world.nodes].id != 0)
        cores[n - world.nodes].lost_id = cores[n - world.nodes].id;
    cores[n - world.nodes].id = 0;
    add(n, (struct moment){.at = os_now(), .start = n->starts + 1});
}

void raft_states_roll_back(const struct node *n)
{
    cores[n - world.nodes].id = 0;
}

uint64_t raft_states_last(const struct node *n, int field)
{
    const typeof(*cores) *core = &cores[n - world.nodes];
    return core->count > 0 ? core->moments[core->count - 1].fields[field] : 0;
}

static void note(const struct raft *r)
{
    struct node *n = node_current();
    if (!n)
        return;
    typeof(*cores) *core = &cores[n - world.nodes];
    const struct moment *last = core->count > 0 ? &core->moments[core->count - 1] : nullptr;
    if (core->applied < raft_snapshot_index(r))
        core->applied = n->applied = raft_snapshot_index(r);
    core->durable_term = raft_term_at(r, raft_durable_index(r));
    const struct moment now = {os_now(),
                               n->starts,
                               {[CORE_TERM] = raft_term_current(r),
                                [CORE_LEADS] = raft_state(r) == RAFT_LEADER,
                                [CORE_FIRST] = raft_first_index(r),
                                [CORE_SNAPSHOT] = raft_snapshot_index(r),
                                [CORE_APPLIED] = core->applied,
                                [CORE_COMMIT] = raft_commit_index(r),
                                [CORE_DURABLE] = raft_durable_index(r),
                                [CORE_LAST] = raft_last_index(r),
                                [CORE_CONFIGURATION] = raft_configuration_latest(r)->index}};
    if (!last || last->start != now.start ||
        memcmp(last->fields, now.fields, sizeof(now.fields)) != 0)
        add(n, now);
}

/* The installation of a snapshot may drop entries before the core learns of it. Entries of the snapshot's own term
 * continue it, and so must stay. */
static void check_start(const struct node *n, const struct raft_start *start)
{
    const typeof(*cores) *core = &cores[n - world.nodes];
    const uint64_t *last = core->moments[core->count - 1].fields;
    if (start->last_index < last[CORE_DURABLE] && (start->snapshot.index <= last[CORE_SNAPSHOT] ||
                                                   start->snapshot.term == core->durable_term))
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "%s starts with a log that ends at entry %" PRIu64 ", although entry %" PRIu64
                 " was durable",
                 n->host->name, start->last_index, last[CORE_DURABLE]);
    if (start->hard.term < core->vote.term ||
        (start->hard.term == core->vote.term && core->vote.to && start->hard.vote != core->vote.to))
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "%s has forgotten its vote of term %" PRIu64,
                 n->host->name, core->vote.term);
}

/* A conversion that begins again founds another cluster with the same ids. */
WRAP(int, raft_init, struct raft *r, const struct raft_options *options,
     const struct raft_start *start)
{
    const struct node *n = node_current();
    int code = real_raft_init(r, options, start);
    if (code != 0 || !n)
        return code;
    typeof(*cores) *core = &cores[n - world.nodes];
    if (options->id == core->lost_id && !world.plan.etcd)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "%s has lost its log and its vote, but may vote again under the same id",
                 n->host->name);
    if (core->id == options->id && !(start->fresh && world.plan.layout == LAYOUT_CONVERSION))
        check_start(n, start);
    else
        core->vote = (struct raft_message){};
    core->id = options->id;
    core->applied = start->commit;
    note(r);
    return 0;
}

static void note_vote(const struct node *n, const struct raft_message *m)
{
    struct raft_message *last = &cores[n - world.nodes].vote;
    if (m->term < last->term || (m->term == last->term && m->to != last->to))
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "%s votes twice in term %" PRIu64,
                 n->host->name, m->term);
    *last = *m;
    aims_pass(AIM_VOTE);
}

WRAP(void, replica_applied, struct replica *replica, const struct replica_applied_entry *results,
     size_t count, uint64_t now_us)
{
    real_replica_applied(replica, results, count, now_us);
    cores[node_current() - world.nodes].applied = replica_applied_index(replica);
    note(replica_raft(replica));
}

WRAP(int, raft_step, struct raft *r, const struct raft_event *event, struct raft_update *update)
{
    int code = real_raft_step(r, event, update);
    struct node *n = node_current();
    if (n &&
        event->type == RAFT_SNAPSHOT_INSTALLED) /* that of a repair may be older than the state */
        cores[n - world.nodes].applied = n->applied = event->snapshot->index;
    note(r);
    if (n && world.plan.spares > 0 && event->type == RAFT_MESSAGE)
        repairs_hear(n, event->message);
    for (uint32_t i = 0; code == 0 && n && i < update->message_count; i++) {
        const struct raft_message *m = &update->messages[i];
        if (m->type == RAFT_VOTE_REPLY && m->granted)
            note_vote(n, m);
        if (m->type == RAFT_TIMEOUT_NOW || m->type == RAFT_TIMEOUT_NOW_REPLY)
            aims_pass(AIM_TRANSFER);
    }
    return code;
}

/* Iterates over the node's moments up to the end of the call, from the latest one back. */
#define EACH_MOMENT(m, n, call)                                                                    \
    for (size_t i_ = cores[(n) - world.nodes].count; i_-- > 0;)                                    \
        for (const struct moment *(m) = &cores[(n) - world.nodes].moments[i_];                     \
             (m) && (m)->at <= (call)->ended_at; (m) = nullptr)

/* A node that has no cluster yet, or has lost its log, has no core, and reports zeros. One without a state has applied
 * nothing. */
bool raft_states_had(const struct node *n, const struct call *call,
                     const char *const names[CORE_FIELDS])
{
    bool empty = true;
    for (int f = 0; f < CORE_FIELDS; f++)
        empty &= !names[f] || number_of(call->reply, names[f]) == 0;
    const bool hurt = world.plan.unattended && (damage_of(n)->id != 0 || damage_of(n)->diverged);
    if (empty && hurt)
        return true;
    EACH_MOMENT(m, n, call) {
        bool equal = true;
        for (int f = 0; f < CORE_FIELDS; f++)
            equal &= !names[f] || number_of(call->reply, names[f]) == m->fields[f] ||
                     (hurt && f == CORE_APPLIED && number_of(call->reply, names[f]) == 0);
        if (equal || m->at < call->sent_at)
            return equal;
    }
    return empty;
}

uint64_t raft_states_durable(const struct node *n, const struct call *call)
{
    uint64_t highest = 0;
    EACH_MOMENT(m, n, call)
        highest = m->fields[CORE_DURABLE] > highest ? m->fields[CORE_DURABLE] : highest;
    return highest;
}

bool raft_states_lasted(const struct call *earlier, const struct call *later)
{
    unsigned start = 0;
    EACH_MOMENT(m, later->node, later) {
        start = start > 0 ? start : m->start;
        if (m->at < earlier->sent_at)
            return m->start == start;
    }
    return false;
}
