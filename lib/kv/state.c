/* The life cycle of a state and of its memtables. state_internal.h lists the other files. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"

enum {
    /* The number of full memtables that the row hash holds without growing. */
    ROW_HASH_TABLES_EXPECTED = 4,
    UNSORTED_TABLES = 2, /* the rows or bytes of this many full memtables may wait unsorted */
    /* Rows dropped with each apply. Dropping 8,192 at once would pause for over 1 ms. */
    RETIRED_ROWS_A_STEP = 32,
};

const struct state_options state_options_default = {
    .memtable_rows_max = 65536,
    .memtable_bytes_max = 32 << 20,
    .index_stride = 65536,
    .tally_stride = 256,
    .sessions_max = 100000,
    .session_ttl_ms = UINT64_C(24) * 3600 * 1000,
    .txn_rows_max = TXN_RANGE_ROWS,
    .txn_bytes_max = 4 << 20,
    .tick_rows_max = COMMAND_TICK_ROWS,
    .leases_max = 10000000,
    .waiters_max = 100000,
    .waiter_ms = 5000,
    .group_ms = 1000,
    .group_bytes = 256 << 10,
    .history_min_ms = 1000,
    .index_rows_step = 4096,
    .index_rows_max = 65536,
    .index_rows_ceiling = 131072, /* enough for any batch of short keys without arrays */
    .index_visits_max = 2048,
    .span_rows_max = LIMIT_SPAN_ROWS,
    .pack_bytes = 1 << 20,
};

/* ---- creation and reset ---- */

static void publish(struct state *s)
{
    const struct memtable *active = state_active(s);
    atomic_store_explicit(&s->published.bytes, s->frozen_bytes + active->bytes,
                          memory_order_relaxed);
    atomic_store_explicit(&s->published.rows, s->frozen_rows + active->row_count,
                          memory_order_relaxed);
    atomic_store_explicit(&s->published.overflow, s->frozen_overflow + active->overflow_bytes,
                          memory_order_relaxed);
    atomic_store_explicit(&s->published.bulk, s->frozen_bulk, memory_order_relaxed);
    atomic_store_explicit(&s->published.data, s->frozen_data + active->data_bytes,
                          memory_order_relaxed);
    atomic_store_explicit(&s->published.frozen, s->frozen, memory_order_relaxed);
    atomic_store_explicit(&s->published.rows_most,
                          s->frozen_rows_most > active->row_count ? s->frozen_rows_most
                                                                  : active->row_count,
                          memory_order_relaxed);
    atomic_store_explicit(&s->published.applied, s->applied, memory_order_relaxed);
    atomic_store_explicit(&s->published.flushed, s->flushed, memory_order_relaxed);
}

static bool keeps_history(const struct state *s)
{
    return state_upgraded(&s->header) && s->header.mirror_role != MIRROR_COPYING;
}

static void load(struct state *s, const struct state_image *image)
{
    s->applied = image->applied;
    s->applied_term = image->applied_term;
    s->cluster_time_ms = image->cluster_time_ms;
    s->header = image->header;
    s->origin = image->origin;
    s->auth.loaded = false;
    s->membership = shared_membership_new(&image->membership);
    s->flushed = image->applied;
    s->flushed_version = state_version(s);
    s->frozen = 0;
    s->frozen_bulk = s->frozen_data = 0;
    s->frozen_bytes = s->frozen_overflow = s->frozen_rows = s->frozen_rows_most = 0;
    hash_index_init(&s->row_hash[TABLE_KEYS],
                    (size_t)s->options.memtable_rows_max * ROW_HASH_TABLES_EXPECTED);
    hash_index_init(&s->row_hash[TABLE_SYSTEM], s->options.memtable_rows_max);
    sessions_init(&s->sessions, s->options.sessions_max, s->options.session_ttl_ms);
    sessions_load(&s->sessions, image->sessions, image->session_count);
    passes_init(&s->passes);
    for (int table = 0; table < TABLES; table++)
        vacancies_init(&s->vacancies[table]);
    TAILQ_INIT(&s->tables);
    struct memtable *active =
        memtable_new(++s->table_number, s->applied + 1, false, keeps_history(s));
    TAILQ_INSERT_HEAD(&s->tables, active, tables);
    publish(s);
}

static void unload(struct state *s)
{
    struct memtable *m;
    while ((m = TAILQ_FIRST(&s->tables))) {
        TAILQ_REMOVE(&s->tables, m, tables);
        memtable_free(m, nullptr);
    }
    if (s->retired)
        memtable_free(s->retired, nullptr);
    s->retired = nullptr;
    shared_membership_unref(s->membership);
    index_catalog_forget(&s->indexes);
    passes_release(&s->passes);
    index_pasts_age(&s->indexes, true);
    index_truncated_forget(&s->indexes);
    mem_free(s->shards);
    s->shards = nullptr;
    for (int table = 0; table < TABLES; table++) {
        hash_index_release(&s->row_hash[table]);
        vacancies_clear(&s->vacancies[table]);
    }
    sessions_release(&s->sessions);
}

struct state *state_new(const struct state_options *options, const struct state_base *base,
                        const struct state_image *image)
{
    ASSERT(options->memtable_rows_max > 0 && options->memtable_bytes_max > 0);
    ASSERT(options->sessions_max > 0);
    struct state *s = mem_zalloc(sizeof(*s));
    s->options = s->usual = *options;
    s->base = base;
    draft_init(&s->draft, s);
    s->auth.copy = auth_new();
    index_parser_init(&s->indexes.parser);
    buf_init(&s->auth.changes, STATE_AUTH_BYTES_MAX);
    load(s, image);
    return s;
}

void state_free(struct state *s)
{
    if (!s)
        return;
    unload(s);
    draft_release(&s->draft);
    auth_free(s->auth.copy);
    index_parser_release(&s->indexes.parser);
    buf_release(&s->auth.changes);
    mem_free(s);
}

void state_reset(struct state *s, const struct state_image *image)
{
    unload(s);
    load(s, image);
}

/* ---- memtables ---- */

/* Drops rows of the retired memtable, which has already been flushed. If such a row is still the
 * newest for its key, the base has the same row, so reads are correct whether or not it is still
 * in the row hash. That requires older rows to be dropped before newer ones, so only one memtable
 * is retired at a time. */
static void drop_retired(struct state *s, uint32_t rows)
{
    if (!s->retired || memtable_drop(s->retired, s->row_hash, rows))
        return;
    memtable_free(s->retired, s->row_hash);
    s->retired = nullptr;
}

static void freeze(struct state *s)
{
    struct memtable *m = state_active(s);
    m->membership = shared_membership_ref(s->membership);
    m->cluster_time_ms = s->cluster_time_ms;
    m->header = s->header;
    s->frozen++;
    s->frozen_bytes += m->bytes;
    s->frozen_overflow += m->overflow_bytes;
    s->frozen_bulk += memtable_bulk_size(m);
    s->frozen_data += m->data_bytes;
    s->frozen_rows += m->row_count;
    if (s->frozen_rows_most < m->row_count)
        s->frozen_rows_most = m->row_count;
    sessions_frozen(&s->sessions);
    m->sessions_digest = s->sessions.digest;
    /* Keep the next memtable sorted if this one was scanned, or if much waits for the flusher,
     * because a scan would otherwise have to pass it all. That doubles the cost of applying a put,
     * so a flusher that is only briefly behind does not count. Long keys take longer to sort. */
    bool in_order = m->rows[TABLE_KEYS].scanned ||
                    s->frozen_rows / UNSORTED_TABLES >= s->options.memtable_rows_max ||
                    s->frozen_bytes / UNSORTED_TABLES >= s->options.memtable_bytes_max;
    struct memtable *active =
        memtable_new(++s->table_number, m->last + 1, in_order, keeps_history(s));
    /* This macro evaluates its arguments repeatedly. */
    TAILQ_INSERT_HEAD(&s->tables, active, tables);
}

static bool ends_here(const struct state *s)
{
    for (size_t i = 0; i < STATE_ENDS_MAX; i++)
        if (s->ends[i] == s->applied)
            return true;
    return s->options.index_stride > 0 && s->applied % s->options.index_stride == 0;
}

static void freeze_if_full(struct state *s)
{
    const struct memtable *m = state_active(s);
    const struct state_options *o = &s->options;
    bool switched = keeps_history(s) != m->keeps_history || s->draft.ends_memtable;
    s->draft.ends_memtable = false;
    if (m->row_count >= o->memtable_rows_max || m->bytes >= o->memtable_bytes_max || ends_here(s) ||
        switched)
        freeze(s);
}

void state_memtable_rows(struct state *s, uint32_t max)
{
    ASSERT(max > 0);
    const uint32_t growth = max > s->usual.memtable_rows_max ? max / s->usual.memtable_rows_max : 1;
    s->options.memtable_rows_max = max;
    s->options.memtable_bytes_max = growth * s->usual.memtable_bytes_max;
    s->options.index_stride = growth * s->usual.index_stride;
}

void state_end_at(struct state *s, raft_index index)
{
    for (size_t i = 0; i < STATE_ENDS_MAX; i++)
        if (s->ends[i] == index && index > s->applied)
            return;
    if (index == s->applied && !memtable_empty(state_active(s))) {
        freeze(s);
        publish(s);
    } else if (index > s->applied) {
        s->ends[s->ends_next++ % STATE_ENDS_MAX] = index;
    }
}

const struct memtable *state_freeze(struct state *s)
{
    passes_age(&s->passes);
    index_pasts_age(&s->indexes, false);
    drop_retired(s, UINT32_MAX);
    if (!memtable_empty(state_active(s))) {
        freeze(s);
        publish(s);
    }
    return state_oldest_frozen(s);
}

const struct memtable *state_oldest_frozen(const struct state *s)
{
    return s->frozen > 0 ? TAILQ_LAST(&s->tables, memtable_queue) : nullptr;
}

void state_flushed(struct state *s, const struct memtable *m)
{
    ASSERT(s->frozen > 0);
    struct memtable *oldest = TAILQ_LAST(&s->tables, memtable_queue);
    ASSERT(m == oldest && oldest->first == s->flushed + 1);
    TAILQ_REMOVE(&s->tables, oldest, tables);
    s->flushed = oldest->last;
    s->flushed_version = state_version_at(&oldest->header, oldest->last);
    s->frozen--;
    s->frozen_bytes -= oldest->bytes;
    s->frozen_overflow -= oldest->overflow_bytes;
    s->frozen_bulk -= memtable_bulk_size(oldest);
    s->frozen_data -= oldest->data_bytes;
    s->frozen_rows -= oldest->row_count;
    ASSERT(s->frozen > 0 || (s->frozen_bytes | s->frozen_overflow | s->frozen_bulk |
                             s->frozen_data | s->frozen_rows) == 0);
    s->frozen_rows_most = 0;
    const struct memtable *t = state_active(s);
    while ((t = TAILQ_NEXT(t, tables)))
        if (s->frozen_rows_most < t->row_count)
            s->frozen_rows_most = t->row_count;
    drop_retired(s, UINT32_MAX);
    for (int table = 0; table < TABLES; table++)
        vacancies_age(&s->vacancies[table]);
    s->retired = oldest;
    if (oldest->bulk) /* it no longer hides the rows of its memtable */
        drop_retired(s, UINT32_MAX);
    publish(s);
}

/* ---- applying ---- */

int state_apply(struct state *s, struct entry *e, struct apply_result *result, struct err *err)
{
    ASSERT(e->index == s->applied + 1);
    ASSERT(e->term >= s->applied_term);
    *result = (struct apply_result){.index = e->index};
    struct memtable *active = state_active(s);
    uint32_t rows_before = active->row_count;
    state_begin(s);
    int code = apply_entry(s, e, result, err);
    if (code != 0) {
        *result = (struct apply_result){.index = e->index, .status = code};
        err_prefix(err, "entry %" PRIu64, e->index);
        return code;
    }
    s->applied = e->index;
    result->present = state_version(s);
    s->applied_term = e->term;
    active->last = e->index;
    active->last_term = e->term;
    uint32_t rows = active->row_count - rows_before; /* a batch adds many rows */
    freeze_if_full(s);
    drop_retired(s, RETIRED_ROWS_A_STEP + rows);
    publish(s);
    return 0;
}

/* ---- inspection ---- */

raft_index state_applied(const struct state *s)
{
    return s->applied;
}

kv_version state_version(const struct state *s)
{
    return state_version_at(&s->header, s->applied);
}

const struct state_header *state_header(const struct state *s)
{
    return &s->header;
}

raft_term state_applied_term(const struct state *s)
{
    return s->applied_term;
}

uint64_t state_cluster_time_ms(const struct state *s)
{
    return s->cluster_time_ms;
}

const struct membership *state_membership(const struct state *s)
{
    return &s->membership->value;
}

size_t state_session_count(const struct state *s)
{
    return s->sessions.count;
}

struct digest state_sessions_digest(const struct state *s)
{
    return s->sessions.digest;
}

size_t state_sessions_expired(const struct state *s, uint64_t cluster_time_ms,
                              char ids[COMMAND_EXPIRE_MAX][COMMAND_CLIENT_BYTES + 1])
{
    size_t count = 0;
    const struct live_session *live;
    TAILQ_FOREACH(live, &s->sessions.used, uses)
    {
        if (count == COMMAND_EXPIRE_MAX || !session_may_expire(s, &live->session) ||
            !session_expired(&s->sessions, &live->session, cluster_time_ms))
            break;
        memcpy(ids[count++], live->session.client, sizeof(live->session.client));
    }
    return count;
}

void state_limits(const struct state *s, struct state_limits *out)
{
    *out = (struct state_limits){
        .write_buffer_bytes = atomic_load_explicit(&s->published.bytes, memory_order_relaxed),
        .write_buffer_rows = atomic_load_explicit(&s->published.rows, memory_order_relaxed),
        .overflow_bytes = atomic_load_explicit(&s->published.overflow, memory_order_relaxed),
        .bulk_size = atomic_load_explicit(&s->published.bulk, memory_order_relaxed),
        .data_bytes = atomic_load_explicit(&s->published.data, memory_order_relaxed),
        .frozen = atomic_load_explicit(&s->published.frozen, memory_order_relaxed),
        .memtable_rows = atomic_load_explicit(&s->published.rows_most, memory_order_relaxed),
        .applied = atomic_load_explicit(&s->published.applied, memory_order_relaxed),
        .flushed = atomic_load_explicit(&s->published.flushed, memory_order_relaxed),
    };
}
