/*
 * Lasting faults, during which a connected majority with working disks must still commit. The trait
 * of such a run is called "hardships".
 *
 * Random faults end before they can stop progress for good, and a frozen node disturbs the others
 * less than a member that answers but cannot write. Each lasting fault therefore starts from a
 * converged cluster, is built step by step with random details, and lasts until a write has
 * succeeded.
 *
 * The opposite state may follow: no majority can write, and the nodes must report that.
 */
#include "lib/check/sim/sim_internal.h"

enum {
    HARDSHIP_BUILD_US = 8000000, /* maximum time to build up a state */
    HARDSHIP_SPACE_BYTES = 6000, /* enough for three copies of a typical write */
};

static struct sim_node *leader_of(struct sim *s)
{
    return &s->nodes[sim_leader(s)];
}

/* Lets clients write until `enough` holds, or for `for_us` at most. */
static void write_until(struct sim *s, uint64_t for_us, bool (*enough)(struct sim *))
{
    s->quiet = false;
    sim_clients_go_on(s);
    sim_run_until(s, s->now_us + for_us, enough);
}

/* ---- a minority with dead or full disks ---- */

/* Whether the original leader's write buffer has filled up, or it has lost its leadership. */
static bool victim_is_through(struct sim *s)
{
    const struct sim_node *n = &s->nodes[s->victim];
    return sim_leader(s) != n->id ||
           n->ledger.write_buffer_bytes > n->options.write_buffer_bytes_max;
}

static void break_disk(struct sim *s, struct sim_node *n)
{
    uint64_t how = prng_below(&s->fault, 4);
    static const char *const notes[] = {"cannot write kv.db any more", "has a dead disk",
                                        "has a full disk", "has space for deletes only"};
    sim_note(s, n->id, "%s", notes[how]);
    if (how <= 1)
        n->flush_stalled_until_us = UINT64_MAX;
    if (how == 1)
        n->disk_stalled_until_us = s->now_us + SIM_NEVER_US;
    if (how >= 2) {
        n->space = 0;
        n->delete_space = how == 2 ? 0 : HARDSHIP_SPACE_BYTES;
    }
}

static void dead_disks(struct sim *s)
{
    s->victim = sim_leader(s);
    for (uint32_t left = sim_spare(s, witness_bit(s->victim), 0); left != 0;)
        break_disk(s, &s->nodes[witness_take(&left)]);
    write_until(s, HARDSHIP_BUILD_US, victim_is_through);
    sim_write_succeeds(s, ", while a minority has dead or full disks");
}

/* ---- a long uncommitted tail ---- */

static uint64_t tail_bytes(const struct sim_node *n)
{
    uint64_t bytes = 0;
    for (raft_index i = raft_commit_index(replica_raft(n->replica)) + 1; i <= sim_disk_last(n); i++)
        bytes += sim_disk_entry(n, i)->size;
    return bytes;
}

/* The followers answer but store nothing, so clients time out and the leader's log grows, while
 * the audit checks its memory use. Then the leader restarts. The remaining followers have disk
 * space to store its uncommitted tail in their logs, but not to apply all of it at once. */
static void long_tail(struct sim *s)
{
    struct sim_node *leader = leader_of(s);
    uint32_t others = leader->witness.sets.members & ~witness_bit(leader->id);
    uint32_t spare = sim_spare(s, 0, witness_bit(leader->id));
    uint64_t timeout_us = s->plan.timeout_us;
    sim_note(s, leader->id, "leads members whose logs hang");
    for (uint32_t left = others; left != 0;)
        s->nodes[witness_take(&left)].disk_stalled_until_us = s->now_us + SIM_NEVER_US;
    s->only_writes = false; /* these clients do not back off */
    s->plan.timeout_us = s->plan.election_us / 2;
    write_until(s, sim_draw(&s->fault, 0, HARDSHIP_BUILD_US), nullptr);
    s->plan.timeout_us = timeout_us;

    uint64_t space = sim_max(tail_bytes(leader), HARDSHIP_SPACE_BYTES);
    sim_node_kill(leader, false);
    sim_node_start(leader);
    for (uint32_t left = others; left != 0;) {
        struct sim_node *n = &s->nodes[witness_take(&left)];
        sim_heal_node(n);
        n->space = n->delete_space = sim_draw(&s->fault, space, space);
        if (n->replica)
            sim_node_space(n);
        sim_node_after(n);
    }
    sim_freeze(s, spare);
    sim_write_succeeds(s, ", after a long uncommitted tail");
}

/* ---- a diverged member with the longest log ---- */

static bool victim_has_diverged(struct sim *s)
{
    return s->nodes[s->victim].witness.diverged;
}

static bool victim_is_ahead(struct sim *s)
{
    for (raft_id id = 1; id <= s->node_count; id++)
        if (id != s->victim && id != sim_leader(s) && s->nodes[id].replica &&
            raft_last_index(replica_raft(s->nodes[id].replica)) >=
                sim_disk_last(&s->nodes[s->victim]))
            return false;
    return true;
}

static void diverged_ahead(struct sim *s)
{
    struct sim_node *leader = leader_of(s);
    uint32_t voters = leader->witness.sets.voters & ~witness_bit(leader->id);
    uint32_t spare = sim_spare(s, witness_bit(leader->id), 0), left = voters & ~spare;
    if (!(spare & witness_bit(leader->id)))
        return;
    do
        s->victim = witness_take(&left);
    while (s->nodes[s->victim].wiped);
    sim_note(s, s->victim, "diverges");
    s->nodes[s->victim].ledger.diverged = true;
    s->cuts_wait = true; /* no compaction: a diverged member cannot send snapshots */
    write_until(s, HARDSHIP_BUILD_US, victim_has_diverged);
    for (raft_id id = 1; id <= s->node_count; id++)
        if (id != s->victim)
            leader->cut_until_us[id] = UINT64_MAX;
    write_until(s, s->plan.election_us, victim_is_ahead);
    sim_freeze(s, spare);
    sim_write_succeeds(s, ", while a diverged member has the longest log");
    s->cuts_wait = false;
}

/* ---- no majority ---- */

/* Freezes voters, or gives them dead or full disks, until nothing can commit. Clients then write
 * for longer than a node may report itself writable; health.c checks the reports. */
static void no_majority(struct sim *s)
{
    const struct sim_node *leader = leader_of(s);
    uint32_t voters = leader->witness.sets.voters, others = voters & ~witness_bit(leader->id);
    uint64_t how = prng_below(&s->fault, 4);
    sim_note(s, leader->id, "loses its majority");
    for (int left = (__builtin_popcount(voters) + 1) / 2; left > 0 && others != 0; left--) {
        struct sim_node *n = &s->nodes[witness_take(&others)];
        uint64_t own = how < 3 ? how : prng_below(&s->fault, 3);
        if (own == 0)
            sim_freeze(s, witness_bit(n->id));
        else if (own == 1)
            n->disk_stalled_until_us = s->now_us + SIM_NEVER_US;
        else
            n->space = n->delete_space = 0;
    }
    s->only_writes = true;
    write_until(s, 2 * sim_health_bound_us(s), nullptr);
}

/* ---- a hub that lacks entries ---- */

static void cut_link(struct sim *s, raft_id a, raft_id b)
{
    s->nodes[a].cut_until_us[b] = s->nodes[b].cut_until_us[a] = UINT64_MAX;
}

static bool victim_leads(struct sim *s)
{
    const struct replica *replica = s->nodes[s->victim].replica;
    return replica && raft_leader_ready(replica_raft(replica));
}

/* Cuts a voter off while the others write, and then makes it the hub: the only voter that reaches a
 * majority. If it has led, its log may end in entries that the others have replaced. */
static void stale_hub(struct sim *s)
{
    raft_id hub = sim_leader(s);
    const uint32_t voters = leader_of(s)->witness.sets.voters;
    for (uint32_t left = voters; left != 0;) {
        const raft_id id = witness_take(&left);
        hub = !s->nodes[id].wiped && prng_chance(&s->fault, 1, 4) ? id : hub;
    }
    sim_note(s, hub, "is cut off, and will then be the hub");
    s->cuts_wait = true; /* no compaction: only a leader sends snapshots */
    for (raft_id id = 1; id <= s->node_count; id++)
        cut_link(s, hub, id);
    write_until(s, sim_draw(&s->fault, 0, 5 * s->plan.election_us), nullptr);
    const uint32_t lost =
        sim_spare(s, witness_bit(sim_leader(s)) & ~witness_bit(hub), witness_bit(hub));
    for (raft_id a = 1; a <= s->node_count; a++)
        for (raft_id b = 1; b <= s->node_count; b++)
            s->nodes[a].cut_until_us[b] =
                (a == hub || b == hub) && !(lost & (witness_bit(a) | witness_bit(b))) ? 0
                                                                                      : UINT64_MAX;
    s->victim = hub;
    write_until(s, sim_progress_us(s), victim_leads);
    SIM_MUST(&s->nodes[hub], victim_leads(s) || s->setup.until_us > 0,
             "is the only voter that reaches a majority, but is not elected");
    sim_write_succeeds(s, ", while one voter alone reaches a majority");
    s->cuts_wait = false;
}

/* ---- choosing a lasting fault ---- */

static void recover(struct sim *s)
{
    s->quiet = true;
    for (raft_id id = 1; id <= s->node_count; id++)
        sim_heal_node(&s->nodes[id]);
    sim_everybody_agrees(s);
}

void sim_lasting_fault(struct sim *s)
{
    static void (*const lasting_faults[])(struct sim *) = {dead_disks, dead_disks, long_tail,
                                                           long_tail, diverged_ahead};
    lasting_faults[prng_below(&s->fault, sizeof(lasting_faults) / sizeof(lasting_faults[0]))](s);
    recover(s);
    if (__builtin_popcount(leader_of(s)->witness.sets.voters) > 1 && prng_chance(&s->fault, 1, 2)) {
        no_majority(s);
        recover(s);
    }
    if (__builtin_popcount(leader_of(s)->witness.sets.voters) > 3) {
        stale_hub(s);
        recover(s);
    }
}
