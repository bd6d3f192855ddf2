/*
 * Backups during the fault phase. The simulator picks an index and asks every running node to
 * end a memtable there, as a real backup does to obtain digests for verification. The first
 * kv.db that reaches this index is copied. Later the copy is restored, and must equal the result
 * of applying the committed log up to that index.
 *
 * The copy belongs to no node, so it is also used to test requests that a correct client never
 * sends.
 */

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/version_jump.h"

enum {
    SIM_BACKUP_US = 4000000,
    SIM_BACKUP_AHEAD = 8,
    SIM_BACKUP_SESSIONS = 3,
    SIM_MANY_KEYS = 300
};

static struct entry *entry_for(const struct state *state, const struct command *c)
{
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(c));
    command_encode(c, e->data);
    entry_seal(e);
    entry_place(e, state_applied(state) + 1, state_applied_term(state));
    return e;
}

/* Applies the record's command. A first attempt with one bit flipped must be rejected. */
static struct apply_result apply(struct sim_node *n, struct state *state,
                                 const struct sim_record *r, uint64_t record)
{
    struct sim_command made;
    struct apply_result result;
    sim_command_make(n->sim, &made, r, record);
    made.command.has_since = false;
    made.command.since = 0;
    struct entry *e = entry_for(state, &made.command);
    uint64_t at = prng_below(&n->sim->backups, e->size);
    e->data[at] ^= 1;
    SIM_MUST(n, state_apply(state, e, &result, nullptr) == ERR_CORRUPT, "applies a corrupt entry");
    e->data[at] ^= 1;
    SIM_MUST(n, state_apply(state, e, &result, nullptr) == 0,
             "has made a backup that rejects writes after a restore");
    entry_unref(e);
    buf_release(&made.writes);
    return result;
}

/* Changes one property of a transaction's step, if it has one that can be changed freely. */
static bool alter_step(struct sim_step *step)
{
    if (step->kind == TXN_KEEP_PLACES) /* the step's `number` is no part of the entry */
        return false;
    if (step->lease > 0)
        step->lease++;
    else if (step->ttl_ms > 0)
        step->ttl_ms++;
    else if (step->number > 0 || step->kind == TXN_ADD)
        step->number++;
    else
        return false;
    return true;
}

/* Changes one property of the write. */
static void alter(struct prng *g, struct sim_record *r, uint64_t *record)
{
    uint64_t how = prng_below(g, 3);
    if (r->kind == SIM_TXN) {
        r->txn = mem_dup(r->txn, sizeof(*r->txn) + r->txn->count * sizeof(r->txn->steps[0]));
        if (!alter_step(&r->txn->steps[prng_below(g, r->txn->count)]))
            r->kind = SIM_PUT;
    } else if (how == 0 && r->value_bytes > 0 && sim_need(r) == COMMAND_ADDS) {
        r->document = nullptr;
        r->value_bytes = (uint32_t)sim_max(r->value_bytes, sizeof(*record));
        ++*record;
    } else if (how == 1 && r->condition == CONDITION_VERSION) {
        r->expected++;
    } else if (how == 1 && r->kind == SIM_PUT) {
        r->condition = r->condition == CONDITION_NONE ? CONDITION_ABSENT : CONDITION_NONE;
    } else {
        r->key = (r->key + 1) % (SIM_KEYS_MAX - r->span);
    }
}

static struct digest sessions_now(struct state *state)
{
    state_freeze(state);
    return state_sessions_digest(state);
}

static void ask_again(struct sim_node *n, struct state *state, const struct session *session)
{
    struct sim *s = n->sim;
    uint64_t record = s->model.after[session->used_index].record, other = record;
    struct sim_record same = s->model.records[record], altered = same, older = same;
    struct digest before = sessions_now(state);
    bool guarded = sim_rules_at(s, s->backup.index)->enabled && same.who.user != AUTH_MEMBER;
    alter(&s->backups, &altered, &other);
    int status = apply(n, state, &altered, other).status;
    SIM_MUST(n, status == ERR_SEQ_REUSED || (guarded && sim_is_denial(status)),
             "treats a different write with the same sequence number as a retry");
    mem_free(altered.txn);
    older.seq--;
    status = older.seq == 0 ? ERR_SEQ_OLD : apply(n, state, &older, record).status;
    SIM_MUST(n, status == ERR_SEQ_OLD || (guarded && sim_is_denial(status)),
             "accepts a write with a lower sequence number than its session has seen");
    SIM_MUST(n, digest_equal(before, sessions_now(state)),
             "changes a session through a write that it refuses");
    if (session->status == SESSION_WAITS) /* it has no response yet */
        return;
    struct apply_result again = apply(n, state, &same, record);
    if (guarded && sim_is_denial(again.status) && !again.replayed)
        return;
    SIM_MUST(n,
             again.replayed && again.status == session->status &&
                 again.version == session->version && again.existed == session->existed &&
                 again.timestamp_ms == session->timestamp_ms &&
                 sim_batch_bits(again.batch_existed) == sim_batch_bits(session->batch_existed),
             "does not answer a retried write with the original response");
}

/* Writes a batch of keys that clients do not use. Returns how many keys its deletes found. */
static uint32_t write_many(struct state *state, enum command_op op, uint32_t count)
{
    struct apply_result result;
    struct buf writes;
    uint32_t found = 0;
    buf_init(&writes, LIMIT_BATCH_BYTES);
    for (uint32_t i = 0; i < count; i++) {
        const uint8_t key[] = {'m', (uint8_t)(i >> 8), (uint8_t)i};
        const struct command_write w = {.op = op, .key = slice_of(key, sizeof(key))};
        ASSERT(command_write_append(&writes, &w) == 0);
    }
    struct entry *e =
        entry_for(state, &(struct command){.op = COMMAND_BATCH,
                                           .who.user = AUTH_MEMBER,
                                           .write_count = count,
                                           .writes = slice_of(writes.data, writes.len)});
    ASSERT(state_apply(state, e, &result, nullptr) == 0);
    for (uint32_t i = 0; i < count; i++)
        found += batch_existed(result.batch_existed, i);
    entry_unref(e);
    buf_release(&writes);
    return found;
}

/* Writes enough keys that tables must grow and a memtable is freed in several steps. */
static void crowd(struct sim_node *n, struct state *state, struct base_map *map)
{
    struct prng *g = &n->sim->backups;
    uint32_t count = 2 + (uint32_t)prng_below(g, SIM_MANY_KEYS);
    const struct {
        enum command_op op;
        uint32_t count, found;
    } steps[] = {{COMMAND_PUT, count, 0},
                 {COMMAND_DELETE, 1, 1},
                 {COMMAND_DELETE, count, count - 1},
                 {COMMAND_DELETE, 1, 0},
                 {COMMAND_DELETE, count, 0}};
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        SIM_MUST(n, write_many(state, steps[i].op, steps[i].count) == steps[i].found,
                 "loses keys, or finds deleted ones, in a large batch");
        const struct memtable *m = state_freeze(state);
        for (m = prng_chance(g, 1, 2) ? m : nullptr; m; m = state_oldest_frozen(state)) {
            base_map_flush(map, m);
            state_flushed(state, m);
        }
    }
}

struct renewals {
    uint64_t now_ms;
    bool all;
};

static void note_renewal(void *renewals, const struct lease *l)
{
    struct renewals *r = renewals;
    r->all &= l->deadline_ms >= r->now_ms + l->ttl_ms;
}

static bool leases_are_renewed(struct state *state)
{
    struct renewals r = {state_cluster_time_ms(state), true};
    bool more;
    return state_leases(state, 0, SIM_LEASES_MAX, note_renewal, &r, &more, nullptr) == 0 && r.all;
}

/* Restores as lib/store/backup/restore.c does: the index jumps ahead, and the sessions and history end. */
static void restore(struct sim *s)
{
    enum { RESTORE_AFTER_MS = 24 * 3600 * 1000 };
    struct sim_backup *b = &s->backup;
    struct sim_node *n = &s->nodes[b->node];
    const struct state_options options = sim_state_options(s);
    struct state_image image;
    base_map_image(b->copy, &image);
    struct state *state = state_new(&options, base_map_base(b->copy), &image);
    sim_model_image(n, &image, b->sessions);
    const struct sim_record last = {SIM_PUT, .key = SIM_KEYS_MAX - 1};
    size_t asked = sim_model_closed(s, b->index) || sim_model_misplaced(s, b->index, &last)
                       ? 0
                       : SIM_BACKUP_SESSIONS;
    for (size_t i = 0; i < sim_min(image.session_count, asked); i++)
        ask_again(n, state, &image.sessions[image.session_count - 1 - i]);
    kv_version known = sim_max(image.applied, state_version_at(&image.header, image.applied));
    ASSERT(version_jump_choose(JUMP_ORIGIN_MS + RESTORE_AFTER_MS, known, known, &image.applied,
                               nullptr) == 0);
    image.header.shift = 0;
    image.session_count = 0;
    state_header_restore(&image.header, image.applied, image.cluster_time_ms);
    state_reset(state, &image);
    SIM_MUST(n, leases_are_renewed(state), "restores a lease with less than its full TTL");
    image.header.leases_renewed_ms = 0; /* the model has the deadlines that are stored */
    state_reset(state, &image);
    SIM_MUST(n,
             sim_model_scan(s, state, b->index, &sim_scan_all, 0) == 0 &&
                 state_session_count(state) == 0,
             "has made a backup that does not restore correctly");
    SIM_MUST(n,
             image.header.floor == state_version(state) &&
                 image.header.session_floor >= sim_model_version_of(s, b->index) &&
                 sim_model_read_leases(s, state, b->index) == 0,
             "restores a backup with its former history or sessions, or without its leases");
    SIM_MUST(n, sim_model_read_indexes(s, state, b->index) == 0,
             "restores a backup without its indexes");
    struct auth *users = auth_new();
    audit_auth_load(n, users, state, b->index);
    auth_free(users);
    if (prng_chance(&s->backups, 1, 16) && asked > 0) {
        base_map_image(b->copy, &image);
        state_reset(state, &image);
        crowd(n, state, b->copy);
    }
    state_free(state);
    MARK(RESTORED);
}

void sim_backup_flushed(struct sim_node *n, const struct memtable *m)
{
    struct sim_backup *b = &n->sim->backup;
    if (n->backup_at == 0 || memtable_last_index(m) < n->backup_at)
        return;
    SIM_MUST(n, memtable_last_index(m) == n->backup_at,
             "makes a backup at a different index than the one requested");
    if (!b->copy && n->backup_at == b->index) {
        b->copy = base_map_clone(n->map);
        b->node = n->id;
        b->sessions = memtable_sessions_digest(m);
    }
    n->backup_at = 0;
}

void sim_backup_event(struct sim *s)
{
    struct sim_backup *b = &s->backup;
    if (b->copy)
        restore(s);
    base_map_free(b->copy);
    *b = (struct sim_backup){};
    if (s->calm || !sim_has(s, SIM_WITH_BACKUPS))
        return;
    b->index = sim_draw(&s->backups, s->model.applied, SIM_BACKUP_AHEAD);
    for (raft_id id = 1; id <= s->node_count; id++) {
        struct sim_node *n = &s->nodes[id];
        if (!sim_runs(n) || base_map_applied(n->map) >= b->index)
            continue;
        n->backup_at = b->index;
        state_end_at(n->state, b->index);
    }
    sim_push(s, sim_draw(&s->backups, s->now_us, SIM_BACKUP_US), SIM_BACKUP, 0, 0);
}
