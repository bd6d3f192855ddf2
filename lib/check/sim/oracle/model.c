/*
 * The reference model. It applies the committed log a second time, in the simplest possible way
 * and without lib/kv's state machine. Every node must reach the same results, rows and sessions
 * as the model, and every client must receive those results.
 *
 * This also checks linearizability. The log defines the order: a write takes effect at its
 * index, and a read at the index that its node had applied. It remains to check that values
 * match this order, and that the order respects real time: a request that begins after a
 * response must come after it. One number suffices for that, the floor: the highest index that
 * any response has revealed.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"
#include "lib/kv/txn/trial.h"
#include "lib/kv/zone.h"

/* ---- records, sessions ---- */

uint64_t sim_model_record(struct sim *s, const struct sim_record *r)
{
    struct sim_model *m = &s->model;
    size_t space = m->records_space;
    m->records = sim_space(m->records, &space, ++m->record_count + 1, sizeof(*r));
    m->records_space = space;
    m->records[m->record_count] = *r;
    return m->record_count;
}

uint32_t sim_model_session(struct sim *s, uint64_t user)
{
    char id[COMMAND_CLIENT_BYTES], stored[COMMAND_CLIENT_BYTES + 1];
    struct sim_model *m = &s->model;
    size_t space = m->sessions_space;
    m->sessions = sim_space(m->sessions, &space, ++m->session_count + 1, sizeof(*m->sessions));
    m->sessions_space = (uint32_t)space;
    struct sim_session *one = &m->sessions[m->session_count];
    one->user = user > AUTH_MEMBER ? user : 0;
    one->name = sim_draw_session_name(s, m->session_count, user);
    const struct command c = {.client = sim_client_id(one->name, id), .who.user = user};
    const struct slice text = command_session(&c, stored);
    memcpy(one->stored, text.data, text.len);
    return m->session_count;
}

uint32_t sim_model_session_of(struct sim *s, struct slice stored)
{
    char text[COMMAND_CLIENT_BYTES + 1] = "";
    memcpy(text, stored.data, stored.len);
    unsigned long number = text[0] == 'c' ? strtoul(text + 1, nullptr, 10) : 0;
    for (uint32_t i = s->model.session_count; number == 0 && i > 0; i--)
        number = strcmp(s->model.sessions[i].stored, text) == 0 ? i : 0;
    if (number == 0 || number > s->model.session_count)
        sim_violated(s, "an entry names a client that does not exist: %s", text);
    return (uint32_t)number;
}

/* Finds the record from which a command was made. */
static uint64_t record_of(struct sim *s, const struct entry *e, const struct command *c)
{
    char id[COMMAND_CLIENT_BYTES];
    const struct sim_model *m = &s->model;
    uint64_t record = sim_check_known(s, e)->record;
    if (record == 0)
        sim_violated(s, "entry %" PRIu64 " contains a write that no client sent", e->index);
    const struct sim_record *r = &m->records[record];
    bool lone = c->op == COMMAND_PUT || c->op == COMMAND_DELETE;
    struct slice client = {nullptr, 0};
    if (r->session > 0)
        client = sim_client_id(m->sessions[r->session].name, id);
    if (r->kind != SIM_UPGRADE && r->kind != SIM_PREFER &&
        (c->who.user != r->who.user || c->who.credential != r->who.credential))
        sim_violated(s, "entry %" PRIu64 " has another identity than its sender", e->index);
    if (slice_compare(c->client, client) != 0 || c->seq != r->seq || c->condition != r->condition ||
        c->expected != r->expected || (lone && !sim_key_is(c->key, r->key)) ||
        (c->op == COMMAND_PUT && !sim_value_is(s, c->value, (struct sim_value){.record = record})))
        sim_violated(s, "an entry contains a different write than its client sent");
    if (c->has_since != r->has_since || (r->has_since && c->since != r->since))
        sim_violated(s, "entry %" PRIu64 " has another `since` than its client sent", e->index);
    return record;
}

/* ---- versions of keys ---- */

struct sim_version sim_model_version(const struct sim *s, uint32_t key, kv_version at)
{
    const struct sim_versions *v = &s->model.keys[key];
    size_t i = v->count;
    while (i > 0 && v->items[i - 1].version > at)
        i--;
    return i > 0 ? v->items[i - 1] : (struct sim_version){};
}

kv_version sim_model_version_of(const struct sim *s, raft_index index)
{
    if (index == 0)
        return s->plan.shift;
    const struct state_header *h = &s->model.after[index].header;
    return h->frozen_version > 0 ? h->frozen_version : index + h->shift;
}

static struct sim_version version_add(struct sim *s, uint32_t key, struct sim_version next)
{
    struct sim_versions *v = &s->model.keys[key];
    next.version = s->model.entry.version;
    next.timestamp_ms = s->model.entry.wall_ms;
    next.step = s->model.entry.step;
    s->model.entry.changed |= 1u << key;
    sim_model_index_write(s, key, &next);
    v->items = sim_space(v->items, &v->space, v->count + 1, sizeof(v->items[0]));
    return v->items[v->count++] = next;
}

struct sim_version sim_model_put(struct sim *s, uint32_t key, struct sim_value value,
                                 uint64_t lease)
{
    struct sim_version old = sim_model_version(s, key, UINT64_MAX);
    bool follows = old.value.record > 0;
    return version_add(
        s, key,
        (struct sim_version){.value = value,
                             .created = follows ? old.created : s->model.entry.version,
                             .writes = follows ? old.writes + 1 : 1,
                             .lease = lease});
}

bool sim_model_delete(struct sim *s, uint32_t key, bool expired)
{
    struct sim_version old = sim_model_version(s, key, UINT64_MAX);
    if (old.value.record == 0)
        return false;
    version_add(s, key, (struct sim_version){.expired = expired});
    sim_model_detach(s, old.lease, key);
    return true;
}

void sim_model_undo(struct sim *s, const struct sim_leases *before)
{
    struct sim_model *m = &s->model;
    m->leases = *before;
    for (; m->entry.changed != 0; m->entry.changed &= m->entry.changed - 1)
        m->keys[__builtin_ctz(m->entry.changed)].count--;
}

/* ---- applying ---- */

static bool holds(const struct command *c, uint64_t version)
{
    return c->condition == CONDITION_NONE ||
           (c->condition == CONDITION_ABSENT ? version == 0 : version == c->expected);
}

/* Checks each write of a batch against the record, and applies them all at the same index. */
static void apply_batch(struct sim *s, const struct command *c, raft_index index, uint64_t record,
                        struct sim_expected *out)
{
    const struct sim_record *r = &s->model.records[record];
    const struct sim_leases before = s->model.leases;
    struct slice rest = c->writes;
    struct command_write w;
    uint32_t i = 0;
    for (; command_write_next(&rest, &w); i++) {
        bool deletes = r->deletes >> i & 1;
        if (i >= r->span || !sim_key_is(w.key, r->key + i) || (w.op == COMMAND_DELETE) != deletes)
            sim_violated(s, "entry %" PRIu64 " contains a different batch than its client sent",
                         index);
        if (sim_model_indexed_too_much(s))
            out->status = ERR_TOO_LARGE;
        else if (!deletes)
            sim_model_put(s, r->key + i, (struct sim_value){.record = record}, 0);
        else if (sim_model_delete(s, r->key + i, false))
            out->batch_existed |= 1u << i;
    }
    if (i != r->span)
        sim_violated(s, "entry %" PRIu64 " contains only part of a batch", index);
    if (out->status != 0) {
        sim_model_undo(s, &before);
        out->version = out->timestamp_ms = out->batch_existed = 0;
    }
}

static void apply_lone(struct sim *s, const struct command *c, uint64_t record,
                       struct sim_expected *out)
{
    uint32_t key = s->model.records[record].key;
    struct sim_version old = sim_model_version(s, key, UINT64_MAX);
    kv_version version = old.value.record > 0 ? old.version : 0;
    if (!holds(c, version)) {
        out->status = ERR_PRECONDITION_FAILED;
        out->version = version;
        out->timestamp_ms = 0;
    } else if (c->op == COMMAND_PUT) {
        sim_model_put(s, key, (struct sim_value){.record = record}, 0);
    } else {
        out->existed = sim_model_delete(s, key, false);
    }
}

static struct sim_session *oldest_session(struct sim_model *m)
{
    struct sim_session *oldest = nullptr;
    for (uint32_t i = 1; i <= m->session_count; i++) {
        struct sim_session *one = &m->sessions[i];
        if (one->lives && (!oldest || one->used < oldest->used))
            oldest = one;
    }
    return oldest;
}

static void upgrade(struct sim *s, const struct command *c, struct sim_expected *out)
{
    out->timestamp_ms = 0;
    s->model.now.header.format = c->format;
}

static void prefer(struct sim *s, const struct sim_record *r, struct sim_expected *out)
{
    out->version = out->timestamp_ms = 0;
    zone_prefer(&s->model.now.header, slice_str(sim_zone_name(r->key)));
}

static void apply_write(struct sim *s, const struct command *c, raft_index index, uint64_t record,
                        struct sim_expected *out)
{
    struct sim_record *r = &s->model.records[record];
    if (r->applied > 0 && c->client.len == 0 && r->kind != SIM_DELETE)
        sim_violated(s, "a write is applied twice, at %" PRIu64 " and %" PRIu64, r->applied, index);
    out->version = s->model.entry.version;
    out->timestamp_ms = c->wall_ms;
    if (c->op == COMMAND_UPGRADE)
        upgrade(s, c, out);
    else if (c->op == COMMAND_PREFER)
        prefer(s, r, out);
    else if (c->op == COMMAND_MIRROR)
        sim_model_mirror(s, &r->step, out);
    else if (c->op == COMMAND_SHARD)
        sim_model_shard(s, &r->shard, out);
    else if (c->op == COMMAND_TXN)
        sim_model_txn(s, c, r->txn, out);
    else if (c->op == COMMAND_BATCH)
        apply_batch(s, c, index, record, out);
    else
        apply_lone(s, c, record, out);
    if (r->applied == 0 && out->status != ERR_AGAIN)
        r->applied = index;
}

static void session_ends(struct sim_model *m, struct sim_session *one)
{
    m->now.sessions_sum -= sim_session_sum((uint32_t)(one - m->sessions), one);
    m->now.sessions--;
    one->lives = false;
    m->now.header.session_floor =
        sim_max(m->now.header.session_floor,
                sim_max(one->used + m->now.header.shift, m->now.header.imported_sessions_version));
}

/* Makes space for a new session by evicting the least recently used one. */
static void make_space(struct sim *s)
{
    struct sim_model *m = &s->model;
    if (m->now.sessions++ < s->plan.sessions_max)
        return;
    struct sim_session *oldest = oldest_session(m);
    ASSERT(oldest);
    session_ends(m, oldest);
}

static void apply_anew(struct sim *s, const struct command *c, struct sim_session *known,
                       uint64_t record, struct sim_expected *out)
{
    const struct sim_moment *now = &s->model.entry;
    struct sim_record *r = &s->model.records[record];
    if (r->applied > 0)
        sim_violated(s,
                     "sequence number %" PRIu64 " of client c%u is applied twice, at %" PRIu64
                     " and %" PRIu64,
                     c->seq, r->session, r->applied, now->index);
    apply_write(s, c, now->index, record, out);
    if (!known->lives)
        make_space(s);
    known->lives = true;
    known->seq = c->seq;
    known->record = record;
    known->used_ms = now->time_ms;
    known->used = now->index;
    known->result = *out;
    known->base = out->status == ERR_PRECONDITION_FAILED ? now->version : out->version;
    if (out->status == ERR_AGAIN)
        known->result.status = SESSION_WAITS;
}

static bool admit_leases(struct sim *s, uint64_t record, struct sim_expected *out)
{
    if (sim_model_may_use_leases(s, &s->model.records[record]))
        return true;
    out->status = ERR_FORBIDDEN;
    out->is_txn = true;
    return false;
}

static bool is_replay(const struct sim *s, const struct sim_record *r)
{
    const struct sim_session *known = r->session > 0 ? &s->model.sessions[r->session] : nullptr;
    return known && known->lives && r->seq == known->seq && known->result.status != SESSION_WAITS;
}

static void apply_in_session(struct sim *s, const struct entry *e, const struct command *c,
                             uint64_t record, struct sim_expected *out)
{
    uint32_t number = s->model.records[record].session;
    struct sim_session *known = &s->model.sessions[number];
    const struct state_header *h = &s->model.now.header;
    bool too_late = c->has_since && c->since < h->session_floor;
    bool is_copy =
        known->used <= h->shared_sessions_index; /* another shard may have continued it */
    bool may_lack_writes = ((is_copy || h->is_move_source) && c->seq > known->seq + 1) ||
                           (is_copy && known->base < h->session_floor);
    s->model.now.record = record;
    s->model.now.sessions_sum -= sim_session_sum(number, known);
    if (!known->lives && (c->seq > 1 || too_late)) {
        out->status = ERR_SESSION_UNKNOWN;
        if (c->seq == 1 && s->model.records[record].applied > 0)
            MARK(SINCE_REFUSES);
    } else if (known->lives && c->seq < known->seq) {
        out->status = ERR_SEQ_OLD;
    } else if (is_replay(s, &s->model.records[record])) {
        *out = known->result;
        out->term = e->term;
        out->crc = e->crc;
        out->replayed = true;
        known->used_ms = is_copy ? known->used_ms : s->model.entry.time_ms;
        known->used = is_copy ? known->used : e->index;
    } else if (known->lives && may_lack_writes) {
        out->status = ERR_SESSION_UNKNOWN;
    } else if (admit_leases(s, record, out)) {
        apply_anew(s, c, known, record, out);
    }
    s->model.now.sessions_sum += sim_session_sum(number, known);
}

/* A write that is not allowed changes nothing, not even its session. */
static void apply_request(struct sim *s, const struct entry *e, const struct command *c,
                          struct sim_expected *out)
{
    uint64_t record = record_of(s, e, c);
    const struct sim_record *r = &s->model.records[record];
    bool writes = r->kind <= SIM_TXN;
    out->status = writes ? sim_model_closed(s, e->index - 1) : 0;
    if (out->status != 0)
        MARK(MIRROR_REFUSES);
    else if (writes)
        out->status = sim_model_admit(s, r);
    if (out->status == 0 && !is_replay(s, r)) {
        out->status = sim_model_misplaced(s, e->index - 1, r);
        if (out->status != 0)
            MARK(SHARD_REFUSES);
    }
    if (out->status != 0)
        out->is_txn = c->op == COMMAND_TXN;
    else if (c->client.len > 0)
        apply_in_session(s, e, c, record, out);
    else if (admit_leases(s, record, out))
        apply_write(s, c, e->index, record, out);
}

static void expire(struct sim *s, const struct command *c)
{
    for (uint32_t i = 0; i < c->expire_count; i++) {
        struct sim_session *known = &s->model.sessions[sim_model_session_of(s, c->expire[i])];
        if (known->lives && c->cluster_time_ms > known->used_ms &&
            c->cluster_time_ms - known->used_ms >= s->plan.session_ttl_ms)
            session_ends(&s->model, known);
    }
}

static void apply_command(struct sim *s, const struct entry *e, struct sim_expected *out)
{
    struct sim_model *m = &s->model;
    struct command c;
    struct err err = {};
    if (command_decode(slice_of(e->data, e->size), &c, &err) != 0)
        sim_violated(s, "entry %" PRIu64 " cannot be decoded: %s", e->index, err.text);
    uint64_t now_ms = sim_max(c.cluster_time_ms, m->now.time_ms);
    uint64_t passed_ms = (s->now_us - SIM_START_US) / 1000;
    if (c.cluster_time_ms > passed_ms + sim_drift_us(s, passed_ms))
        sim_violated(s,
                     "cluster time is %" PRIu64 " ms at entry %" PRIu64 ", but only %" PRIu64
                     " ms have passed",
                     c.cluster_time_ms, e->index, passed_ms);
    m->entry.time_ms = now_ms;
    m->entry.wall_ms = c.wall_ms;
    m->entry.has_room = c.delete_limit > COMMAND_TRIAL;
    m->entry.asked_us = sim_check_known(s, e)->asked_us;
    m->entry.written_us = sim_check_known(s, e)->at_us;
    m->now.is_tick = c.op == COMMAND_TICK;
    if (m->now.is_tick && (c.keep_ms != s->plan.history_ms || c.keep_bytes > s->plan.history_bytes))
        sim_violated(s, "entry %" PRIu64 " is a tick that keeps the wrong history", e->index);
    m->now.keep_bytes = c.keep_bytes;
    m->now.standby_bytes = c.standby_bytes;
    m->now.standby_version = c.standby_version;
    if (c.standby_version > s->partner_version || c.standby_bytes > s->plan.standby_bytes)
        sim_violated(s, "entry %" PRIu64 " keeps the wrong history for the standby", e->index);
    bool held = m->now.header.frozen_version > 0;
    if (c.op == COMMAND_TICK) {
        if (!held && now_ms >= m->now.header.lease_grace_ms)
            sim_model_tick(s);
        sim_model_trim(s, c.keep_bytes);
    } else if (c.op == COMMAND_INDEX_STEP) {
        if (!held)
            sim_model_index_step(s);
    } else if (c.op == COMMAND_EXPIRE_SESSIONS) {
        if (!held)
            expire(s, &c);
    } else {
        apply_request(s, e, &c, out);
    }
    if (m->now.header.timeline_start_ms == 0 ||
        m->now.header.timeline_start_ms > c.wall_ms + TIMELINE_SLACK_MS)
        m->now.header.timeline_start_ms = c.wall_ms;
    m->now.time_ms = now_ms;
}

static void apply_members(struct sim *s, const struct entry *e)
{
    struct membership m;
    ASSERT(membership_decode(slice_of(e->data, e->size), e->index, &m, nullptr) == 0);
    sim_admin_committed(s, &m);
    s->result->changes += e->index > 1;
    s->model.members = witness_sets_of(&m.configuration).members;
    s->model.now.members_sum = sim_members_sum(&m);
}

void sim_model_apply(struct sim *s, const struct entry *e)
{
    struct sim_model *m = &s->model;
    ASSERT(e->index == m->applied + 1);
    m->results = sim_space(m->results, &m->results_space, e->index + 1, sizeof(m->results[0]));
    struct sim_expected out = {.term = e->term, .crc = e->crc};
    m->entry = (struct sim_moment){.index = e->index,
                                   .term = e->term,
                                   .version = m->now.header.frozen_version > 0
                                                  ? m->now.header.frozen_version
                                                  : e->index + m->now.header.shift};
    m->now.is_tick = false;
    if (e->kind == RAFT_NORMAL)
        apply_command(s, e, &out);
    else if (e->kind == RAFT_CONFIGURATION)
        apply_members(s, e);
    out.turn = sim_model_leases_settle(s);
    sim_model_history_settle(s);
    m->after = sim_space(m->after, &m->after_space, e->index + 1, sizeof(m->after[0]));
    m->after[e->index] = m->now;
    m->results[e->index] = out;
    m->applied = e->index;
}

static bool result_is(const struct apply_result *r, const struct sim_expected *want)
{
    bool has_flags =
        !want->is_txn && want->status != ERR_CONFLICT; /* a refused step has its reason there */
    return r->status == want->status && r->version == want->version &&
           r->existed == want->existed && r->timestamp_ms == want->timestamp_ms &&
           (!has_flags || sim_batch_bits(r->batch_existed) == want->batch_existed);
}

void sim_model_result(struct sim_node *n, const struct entry *e, const struct apply_result *r)
{
    struct sim *s = n->sim;
    ASSERT(e->index <= s->model.applied);
    const struct sim_expected *want = &s->model.results[e->index];
    if (r->index != e->index || r->replayed != want->replayed || !result_is(r, want))
        sim_violated(s,
                     "n%" PRIu64 " computes the wrong result for entry %" PRIu64
                     ": %s version %" PRIu64 "%s, expected %s version %" PRIu64 "%s",
                     n->id, e->index, err_name(r->status), r->version,
                     r->replayed ? " (replayed)" : "", err_name(want->status), want->version,
                     want->replayed ? " (replayed)" : "");
    const struct sim_after *after = &s->model.after[e->index];
    SIM_MUST(n,
             state_session_count(n->state) == after->sessions &&
                 state_cluster_time_ms(n->state) == after->time_ms,
             "has a session count or cluster time that does not follow from the log");
    SIM_MUST(n, r->turn == want->turn || (r->turn == APPLY_TURN_MANY && after->is_tick),
             "names the wrong waiter, or none, as the next for a lock");
    sim_model_header(n, state_header(n->state), e->index);
}

/* ---- responses to clients ---- */

/* Checks a node's answer to a write, whether or not the client is still waiting. */
void sim_model_answered(const struct sim_node *n, const struct sim_op *op,
                        const struct apply_result *r)
{
    struct sim *s = n->sim;
    sim_check_told(s, r->index);
    const struct sim_expected *want = &s->model.results[r->index];
    SIM_MUST(n, result_is(r, want) && r->replayed == want->replayed,
             "answers a write with a result that differs from its entry's");
    if (sim_is_session_error(r->status) && s->model.records[op->record].applied > 0)
        SIM_MUST(n, replica_refusal_outcome(r->status) == OUTCOME_UNKNOWN,
                 "reports not_applied for a write whose first attempt was applied");
}

static void note_floor(struct sim *s, raft_index index)
{
    s->model.floor = sim_max(s->model.floor, index);
}

static void told_write(struct sim *s, const struct sim_op *op, bool replayed)
{
    const struct sim_record *r = &s->model.records[op->record];
    const struct apply_result *a = &op->answer.result;
    if (r->applied == 0)
        sim_violated(s, "client %u receives an acknowledgement of a write that is not committed",
                     r->client);
    raft_index at = r->applied;
    const struct sim_expected *want = &s->model.results[at];
    if (!result_is(a, want) || (!replayed && a->index != at))
        sim_violated(s,
                     "client %u receives %s version %" PRIu64 " for entry %" PRIu64
                     ", expected %s version %" PRIu64,
                     r->client, err_name(a->status), a->version, at, err_name(want->status),
                     want->version);
    if (r->applied <= r->floor)
        sim_violated(s,
                     "a write takes effect at index %" PRIu64
                     ", although a client had seen index %" PRIu64 " before the write began",
                     r->applied, r->floor);
    note_floor(s, r->applied);
}

static void told_read(struct sim *s, const struct sim_op *op)
{
    const struct sim_record *r = &s->model.records[op->record];
    static const char *const modes[] = {"linearizable", "lease", "stale"};
    raft_index least = r->min_index;
    if (r->mode != REPLICA_STALE && least < r->floor)
        least = r->floor;
    if (op->evaluated_at < least)
        sim_violated(s,
                     "a %s read is served by n%" PRIu64 " at index %" PRIu64
                     ", but must reflect at least index %" PRIu64,
                     modes[r->mode], op->at, op->evaluated_at, least);
    if (r->mode != REPLICA_STALE)
        note_floor(s, op->evaluated_at);
}

void sim_model_told(struct sim *s, const struct sim_op *op, bool replayed)
{
    if (op->replica.write)
        told_write(s, op, replayed);
    else
        told_read(s, op);
}

/* ---- the end ---- */

void sim_model_end(struct sim *s)
{
    const struct sim_model *m = &s->model;
    for (uint64_t i = 1; i <= m->record_count; i++) {
        const struct sim_record *r = &m->records[i];
        if (r->told_failed && r->applied > 0 && (r->kind != SIM_DELETE || r->session > 0))
            sim_violated(s,
                         "client %u was told that its write is not applied, but it was applied at "
                         "index %" PRIu64,
                         r->client, r->applied);
    }
}

void sim_model_free(struct sim *s)
{
    struct sim_model *m = &s->model;
    for (uint32_t i = 0; i < SIM_KEYS_MAX; i++)
        mem_free(m->keys[i].items);
    for (uint64_t i = 1; i <= m->record_count; i++) {
        mem_free(m->records[i].txn);
        mem_free(m->records[i].document);
    }
    for (size_t i = 0; i < m->catalogs.count; i++)
        mem_free(m->catalogs.items[i].items);
    mem_free(m->catalogs.items);
    mem_free(m->catalogs.places);
    mem_free(m->outcomes.items);
    mem_free(m->history.changes);
    mem_free(m->history.groups);
    mem_free(m->auth.rules);
    mem_free(m->auth.tokens);
    mem_free(m->results);
    mem_free(m->sessions);
    mem_free(m->records);
    mem_free(m->after);
}
