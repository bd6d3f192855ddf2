/*
 * The simulated state machine thread and flusher. Applies and reads wait in one queue, and their
 * results in another. The flusher writes memtables to kv.db.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

enum {
    SIM_FAILING_AFTER = 5,
    SIM_FLUSH_AGAIN_US = 200000,
    /* The most rows that an entry writes, with the system table but without indexes. */
    SIM_ENTRY_ROWS = 8 * SIM_KEYS_MAX,
};

/* ---- queues ---- */

static struct sim_work *works_at(struct sim_works *w, size_t i)
{
    return &w->items[(w->first + i) & (w->space - 1)];
}

static void works_add(struct sim_works *w, const struct sim_work *work)
{
    if (w->count == w->space)
        w->items = sim_ring_grow(w->items, &w->space, w->first, sizeof(w->items[0]));
    *works_at(w, w->count++) = *work;
}

static struct sim_work works_take(struct sim_works *w)
{
    struct sim_work work = *works_at(w, 0);
    w->first = (w->first + 1) & (w->space - 1);
    w->count--;
    return work;
}

static void post(struct sim_node *n, const struct sim_work *work)
{
    struct sim *s = n->sim;
    works_add(&n->works, work);
    if (n->due_us[SIM_DUE_STATE] == UINT64_MAX) {
        uint64_t at_us = s->now_us + sim_draw(&s->state, 1, s->plan.state_range_us);
        if (at_us < n->state_stalled_until_us)
            at_us = n->state_stalled_until_us;
        sim_node_due(n, SIM_DUE_STATE, at_us);
    }
}

static void results_soon(struct sim_node *n)
{
    struct sim *s = n->sim;
    if (n->due_us[SIM_DUE_RESULTS] == UINT64_MAX && n->done.count > 0)
        sim_node_due(n, SIM_DUE_RESULTS, s->now_us + sim_draw(&s->state, 0, 50));
}

/* ---- callbacks of struct replica_io ---- */

/* Every node, including the leader, may apply only up to min(commit index, durable index). */
void sim_state_apply(void *self, struct entry **entries, size_t count)
{
    struct sim_node *n = self;
    struct sim_work work = {.entries = mem_dup(entries, count * sizeof(struct entry *)),
                            .count = count};
    audit_handed(n, entries, count);
    for (size_t i = 0; i < count; i++) {
        sim_check_apply(n, entries[i]);
        n->handed++;
    }
    read_cache_handed(n->cache, entries, count);
    post(n, &work);
}

void sim_state_read(void *self, struct replica_request *r)
{
    struct sim_node *n = self;
    struct sim *s = n->sim;
    struct sim_op *op = (struct sim_op *)r;
    if (n->installing)
        sim_violated(s, "n%" PRIu64 " reads its state during a snapshot installation", n->id);
    if (r->write || !op->held || r->index > n->handed)
        sim_violated(
            s, "n%" PRIu64 " starts a read before the state machine has the entries that it needs",
            n->id);
    audit_read(n, op);
    struct sim_work work = {.op = (uint32_t)(op - s->ops) + 1, .cached = sim_cache_find(n, op)};
    if (work.cached) {
        works_add(&n->done, &work);
        results_soon(n);
    } else {
        post(n, &work);
    }
}

void sim_state_expired(struct sim_node *n)
{
    struct sim_work work = {.expired = true,
                            .expired_ms = replica_cluster_time_ms(n->replica, sim_clock(n))};
    post(n, &work);
}

/* ---- evaluating ---- */

/* A real node does this only for its own clients, after the whole batch. Here each follower does it
 * for a share of the entries too. */
static void compute_results(struct sim_node *n, const struct entry *e, const struct apply_result *r)
{
    int code;
    if (raft_state(n->before) != RAFT_LEADER && (e->index + n->id) % 4 != 0)
        return;
    sim_base_risk(n);
    do
        code = sim_model_txn_results(n, e, r);
    while (sim_base_failed(n, code));
    SIM_MUST(n, code == 0, "cannot compute the results of a transaction");
}

static void apply(struct sim_node *n, struct sim_work *w)
{
    w->results = mem_alloc(w->count * sizeof(*w->results));
    struct err err = {};
    for (size_t i = 0; i < w->count; i++) {
        struct entry *e = w->entries[i];
        int code;
        sim_base_risk(n);
        do
            code = state_apply(n->state, e, &w->results[i].result, &err);
        while (sim_base_failed(n, code));
        if (code != 0)
            sim_violated(n->sim, "n%" PRIu64 " fails to apply an entry: %s", n->id, err.text);
        sim_model_result(n, e, &w->results[i].result);
        w->results[i].term = e->term;
        w->results[i].bytes = command_weight(e);
        w->results[i].cluster_time_ms = state_cluster_time_ms(n->state);
    }
    for (size_t i = 0; i < w->count; i++) {
        if (n->sim->model.results[w->entries[i]->index].is_txn)
            compute_results(n, w->entries[i], &w->results[i].result);
        entry_unref(w->entries[i]);
    }
    mem_free(w->entries);
    w->entries = nullptr;
    w->header = *state_header(n->state);
    buf_init(&w->auth, SIM_AUTH_BYTES);
    SIM_MUST(n, state_auth_changes(n->state, &w->auth, nullptr) == 0,
             "cannot read its users and roles");
}

static int read_state(struct sim_node *n, const struct sim_record *r, raft_index index)
{
    int code = sim_model_map(n); /* by which the server would refuse keys that have moved */
    if (code != 0)
        return code;
    switch (r->kind) {
    case SIM_SCAN: return sim_model_scan(n->sim, n->state, index, &r->scan, r->at);
    case SIM_LOOK: return sim_model_look(n, r->txn);
    case SIM_LEASES: return sim_model_read_leases(n->sim, n->state, index);
    case SIM_LOOKUP: return sim_model_lookup(n->sim, n->state, index, &r->query, r->who);
    default: return sim_model_get(n, r->key, r->at);
    }
}

static void serve(struct sim_node *n, struct sim_op *op)
{
    const struct sim_record *r = &n->sim->model.records[op->record];
    int code;
    op->evaluated_at = state_applied(n->state);
    sim_base_risk(n);
    do
        code = read_state(n, r, op->evaluated_at);
    while (sim_base_failed(n, code));
    SIM_MUST(n, code == 0, "cannot read its state");
}

static void report_write_buffer(struct sim_node *n)
{
    struct state_limits limits;
    state_limits(n->state, &limits);
    SIM_MUST(n,
             limits.applied == state_applied(n->state) &&
                 limits.write_buffer_bytes >= limits.write_buffer_rows &&
                 (limits.flushed < limits.applied || limits.write_buffer_bytes == 0),
             "miscounts the contents of its write buffer");
    uint32_t entry_rows = SIM_ENTRY_ROWS;
    if (n->sim->model.catalogs.count > 0)
        entry_rows += n->sim->model.catalogs.rows_max + INDEXES_MAX;
    if (sim_has(n->sim, SIM_WITH_MIRROR)) /* the same entry may trim the journal */
        entry_rows += n->sim->plan.bounds.tick_rows_max;
    SIM_MUST(n,
             limits.memtable_rows < n->sim->plan.memtable_rows + entry_rows &&
                 (limits.frozen > 0 ||
                  limits.write_buffer_bytes < sim_state_options(n->sim).memtable_bytes_max),
             "does not freeze a memtable that is full");
    audit_write_buffer(n, limits.write_buffer_bytes);
    replica_write_buffer_size(n->replica, limits.write_buffer_bytes, sim_clock(n));
}

static void evaluate(struct sim_node *n, struct sim_work *w)
{
    struct sim *s = n->sim;
    if (w->entries) {
        apply(n, w);
    } else if (w->expired) {
        char (*ids)[COMMAND_CLIENT_BYTES + 1] = mem_alloc(COMMAND_EXPIRE_MAX * sizeof(*ids));
        w->count = state_sessions_expired(n->state, w->expired_ms, ids);
        w->ids = ids;
        sim_model_expired(n, w->expired_ms, w->count);
    } else {
        serve(n, &s->ops[w->op - 1]);
    }
}

static void evaluate_all(struct sim_node *n)
{
    while (n->works.count > 0) {
        struct sim_work w = works_take(&n->works);
        evaluate(n, &w);
        works_add(&n->done, &w);
    }
}

void sim_state_evaluate(struct sim_node *n)
{
    struct sim *s = n->sim;
    if (n->state_stalled_until_us > s->now_us) {
        sim_node_due(n, SIM_DUE_STATE, n->state_stalled_until_us);
        return;
    }
    evaluate_all(n);
    report_write_buffer(n);
    if (state_oldest_frozen(n->state) && n->due_us[SIM_DUE_CHECKPOINT] == UINT64_MAX &&
        !n->installing)
        sim_node_due(n, SIM_DUE_FLUSH, s->now_us + 1);
    results_soon(n);
}

static void follow_users(struct sim_node *n, struct sim_work *w)
{
    raft_index index = w->results[w->count - 1].result.index;
    auth_update(n->auth, slice_of(w->auth.data, w->auth.len));
    if (w->auth.len > 0 || sim_rules_at(n->sim, index) != sim_rules_at(n->sim, index - w->count))
        audit_auth_copy(n, n->auth, index);
    buf_release(&w->auth);
}

static void result(struct sim_node *n, struct sim_work *w)
{
    struct sim *s = n->sim;
    if (w->results) {
        follow_users(n, w);
        audit_applied(n, w->results, w->count);
        replica_header_changed(n->replica, &w->header);
        replica_applied(n->replica, w->results, w->count, sim_clock(n));
        for (size_t i = 0; i < w->count; i++)
            sim_locks_turn(n, w->results[i].result.turn);
        mem_free(w->results);
    } else if (w->ids) {
        replica_sessions_expired(n->replica, w->ids, w->count, sim_clock(n));
        mem_free(w->ids);
    } else if (w->op > 0) {
        struct sim_op *op = &s->ops[w->op - 1];
        if (!replica_read_done(n->replica, &op->replica, sim_clock(n)))
            return;
        if (!w->cached)
            sim_cache_keep(n, op);
        sim_client_read_done(n, op);
    }
}

void sim_state_results(struct sim_node *n)
{
    for (size_t left = n->done.count; left > 0; left--) {
        struct sim_work w = works_take(&n->done);
        result(n, &w);
    }
}

/* ---- kv.db ---- */

struct state_options sim_state_options(const struct sim *s)
{
    const struct sim_plan *p = &s->plan;
    struct state_options options = p->bounds;
    options.memtable_rows_max = p->memtable_rows;
    options.memtable_bytes_max = p->write_buffer_bytes / 2;
    options.index_stride = p->index_stride;
    options.sessions_max = p->sessions_max;
    options.session_ttl_ms = p->session_ttl_ms;
    return options;
}

/* Called at a start, and after a snapshot is installed. */
void sim_state_open(struct sim_node *n)
{
    const struct state_options options = sim_state_options(n->sim);
    struct state_image image;
    base_map_image(n->map, &image);
    if (image.applied == 0)
        image.header = sim_first_header(&n->sim->plan);
    sim_base_open(&n->base, n->map);
    if (n->state)
        state_reset(n->state, &image);
    else
        n->state = state_new(&options, &n->base.keys.base, &image);
    n->handed = image.applied;
    sim_cache_open(n);
    n->flushing = nullptr;
    n->backup_at = n->ledger.write_buffer_bytes = 0;
    sim_model_image(n, &image, state_sessions_digest(n->state));
    sim_model_state(n);
    if (n->auth && auth_version(n->auth) != sim_rules_at(n->sim, image.applied)->version)
        MARK(USERS_INSTALLED);
    if (n->auth && image.header.indexes_building + image.header.indexes_dropping > 0)
        MARK(INDEX_WORK_INSTALLED);
    n->auth = n->auth ? n->auth : auth_new();
    audit_auth_load(n, n->auth, n->state, image.applied);
}

static void flush_failed(struct sim_node *n)
{
    if (++n->flush_failures == SIM_FAILING_AFTER)
        sim_node_space(n);
    sim_node_due(n, SIM_DUE_FLUSH, n->sim->now_us + SIM_FLUSH_AGAIN_US);
}

static void flush_ends(struct sim_node *n)
{
    if (!n->flushing)
        return;
    raft_index last = memtable_last_index(n->flushing);
    state_flushed(n->state, n->flushing);
    n->flushing = nullptr;
    report_write_buffer(n);
    if (last % n->sim->plan.index_stride == 0)
        audit_flushed(n, last);
}

/* Flushes one memtable. Until flush_ends, its rows are both in memory and in the file. */
static bool flush_one(struct sim_node *n)
{
    uint32_t stride = n->sim->plan.index_stride;
    flush_ends(n);
    const struct memtable *m = state_oldest_frozen(n->state);
    n->flushing = m = m ? m : state_freeze(n->state);
    if (!m)
        return false;
    SIM_MUST(n, (memtable_first_index(m) - 1) / stride == (memtable_last_index(m) - 1) / stride,
             "does not end a memtable at the index where all nodes must");
    struct memtable_change *changes =
        memtable_last_index(m) % stride == 0 ? memtable_changes(m, nullptr, nullptr) : nullptr;
    for (uint32_t i = 1; changes && i < memtable_row_count(m); i++) {
        const struct row *a = changes[i - 1].row, *b = changes[i].row;
        int order = slice_compare(a->key, b->key);
        SIM_MUST(
            n, order < 0 || (order == 0 && memtable_event_count(m) > 0 && a->version < b->version),
            "flushes rows out of order");
    }
    mem_free(changes);
    base_map_flush(n->map, m);
    if (sim_catalog_at(n->sim, memtable_first_index(m) - 1).items !=
        sim_catalog_at(n->sim, memtable_last_index(m)).items)
        sim_model_index_rows(n);
    sim_backup_flushed(n, m);
    return true;
}

void sim_state_flush_all(struct sim_node *n)
{
    while (!n->installing && flush_one(n)) {
    }
    sim_node_after(n);
}

/* If kv.db is stalled, postpones the job and returns true. */
static bool flush_hangs(struct sim_node *n, enum sim_due due)
{
    if (n->flush_stalled_until_us <= n->sim->now_us)
        return false;
    sim_node_due(n, due, n->sim->now_us + SIM_FLUSH_AGAIN_US);
    return true;
}

void sim_state_flush(struct sim_node *n)
{
    struct sim *s = n->sim;
    if (n->installing || flush_hangs(n, SIM_DUE_FLUSH))
        return;
    if (n->flush_breaks) {
        flush_failed(n);
        return;
    }
    if (!flush_one(n) && n->flush_failures == 0 && base_map_applied(n->map) == n->synced_index) {
        sim_node_due(n, SIM_DUE_FLUSH, s->now_us + s->plan.flush_us);
        return;
    }
    sim_node_due(n, SIM_DUE_CHECKPOINT,
                 s->now_us + sim_disk_lag_us(n, SIM_STATE_FILE) +
                     sim_draw(&s->disk, s->plan.disk_min_us, s->plan.disk_range_us));
}

void sim_state_synced(struct sim_node *n)
{
    n->synced_index = base_map_applied(n->map);
    if (n->sim->plan.loses_unsynced)
        base_map_mark(n->map);
}

/* A second sync would wrongly report success, so the process exits. Everything written to the
 * file since the last successful sync may be lost. */
static void sync_failed(struct sim_node *n)
{
    struct sim *s = n->sim;
    n->sync_breaks = false;
    sim_note(s, n->id, "a sync of kv.db fails");
    sim_node_kill(n, false);
    if (prng_chance(&s->disk, 1, 2)) {
        MARK(STATE_SYNC_FAILS);
        base_map_return(n->map);
    }
    sim_push(s, s->now_us + 200000, SIM_RESTART, (uint32_t)n->id, n->life);
}

void sim_state_checkpoint(struct sim_node *n)
{
    struct sim *s = n->sim;
    if (n->installing || flush_hangs(n, SIM_DUE_CHECKPOINT))
        return;
    if (n->sync_breaks) {
        sync_failed(n);
        return;
    }
    if (n->flush_breaks) {
        flush_failed(n);
        return;
    }
    n->flush_failures = 0;
    sim_state_synced(n);
    flush_ends(n);
    if (!s->cuts_wait)
        audit_checkpointed(n, base_map_applied(n->map));
    sim_node_due(n, SIM_DUE_FLUSH,
                 s->now_us + (state_oldest_frozen(n->state) ? 1 : s->plan.flush_us));
}

/* ---- crashes and cleanup ---- */

static void works_drop(struct sim_node *n, struct sim_works *works)
{
    while (works->count > 0) {
        struct sim_work w = works_take(works);
        for (size_t i = 0; w.entries && i < w.count; i++)
            entry_unref(w.entries[i]);
        mem_free(w.entries);
        mem_free(w.results);
        mem_free(w.ids);
        buf_release(&w.auth);
        if (w.op > 0)
            sim_client_lost(n, &n->sim->ops[w.op - 1]);
    }
}

void sim_state_crash(struct sim_node *n, bool power)
{
    works_drop(n, &n->works);
    works_drop(n, &n->done);
    sim_cache_close(n);
    state_free(n->state);
    n->state = nullptr;
    auth_free(n->auth);
    n->auth = nullptr;
    n->flush_failures = 0;
    if (power)
        base_map_return(n->map);
}

void sim_state_free(struct sim_node *n)
{
    base_map_free(n->map);
    mem_free(n->works.items);
    mem_free(n->done.items);
}
