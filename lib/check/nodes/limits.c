/*
 * The sizes, periods and thresholds that a seed may make small, so that 32 keys and some hundred entries reach the code
 * for large amounts of data. Each is set through an option of the command line, or through a field of the settings that
 * the product reads.
 */
#include <stddef.h>
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/tuning.h"
#include "lib/check/nodes/judge/truth_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/kv/index/index.h"
#include "lib/kv/mirror/mirror_page.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/kv/watch/history.h"
#include "lib/member/member.h"
#include "lib/replica/replica.h"
#include "lib/store/log/log_store.h"
#include "lib/store/state/kv_repack.h"
#include "lib/threads/machine.h"

WRAP_VARIABLE(struct tuning, tuning_default);
WRAP_VARIABLE(struct state_options, state_options_default);
WRAP_VARIABLE(struct shard_page_limits, shard_page_limits_default);
WRAP_VARIABLE(struct mirror_page_limits, mirror_page_limits_default);
WRAP_VARIABLE(uint32_t, event_visits_default);
WRAP_VARIABLE(uint32_t, log_segment_bytes_default);
WRAP_VARIABLE(uint32_t, kv_repack_step_bytes_default);
WRAP_VARIABLE(uint32_t, log_page_bytes_default);
WRAP_VARIABLE(uint32_t, log_object_bytes_default);
WRAP_VARIABLE(uint32_t, base_part_bytes_default);
WRAP_VARIABLE(uint32_t, archive_doubt_ms_default);

#define TRIM_BETWEEN_SLICES "the history is trimmed between two slices of a read"

/* ---- the table ---- */

/* All nodes share a default. Each start of a node decides again about the others. */
enum setting { BY_DEFAULT, BY_OPTION, BY_MEMBER, BY_REPLICA, BY_MACHINE };

#define FIELD(type, field) offsetof(type, field), sizeof(((type *)0)->field)
#define DEFAULT(name, variable, field)                                                             \
    name, BY_DEFAULT, &wrap_##variable.field, 0, sizeof(wrap_##variable.field)
#define TUNING(field)  DEFAULT(#field, tuning_default, field)
#define STATE(field)   DEFAULT(#field, state_options_default, field)
#define MOVE(field)    DEFAULT("move_page." #field, shard_page_limits_default, field)
#define MIRROR(field)  DEFAULT("mirror_page." #field, mirror_page_limits_default, field)
#define VARIABLE(name) #name, BY_DEFAULT, &wrap_##name##_default, 0, sizeof(wrap_##name##_default)
#define MEMBER(field)  #field, BY_MEMBER, nullptr, FIELD(struct member_options, field)
#define REPLICA(field) #field, BY_REPLICA, nullptr, FIELD(struct replica_options, field)
#define MACHINE(field) #field, BY_MACHINE, nullptr, FIELD(struct machine_options, field)
#define OPTION(name)   name, BY_OPTION, nullptr, 0, 0

static const struct limit {
    const char *name;
    enum setting setting;
    void *variable;
    size_t offset, size; /* of a field of the options */
    unsigned rarity;     /* above 1 for a limit that hides other situations, or costs much time */
    uint64_t values[2];  /* a theme prefers the first */
    const char *unit;    /* of an option */
} limits[] = {
    /* the log */
    {VARIABLE(log_segment_bytes), 1, {24 << 10, 128 << 10}, ""},
    {TUNING(log_run_bytes), 1, {100, 400}, ""},
    {TUNING(log_checkpoint_frames), 2, {8, 40}, ""},
    {TUNING(log_compact_rows_min), 1, {1, 4}, ""},
    {TUNING(log_compact_rows_max), 1, {3, 16}, ""},
    {TUNING(log_kept_pages), 1, {0, 0}, ""},
    {OPTION("trailing-entries"), 1, {0, 10}, ""},
    {REPLICA(trailing_bytes), 3, {1024, 8192}, ""},
    {TUNING(compaction_entries), 1, {1, 8}, ""},
    {REPLICA(cache_bytes_max), 1, {256, 4096}, ""},
    /* replication */
    {REPLICA(raft.append_entries_max), 1, {2, 16}, ""},
    {REPLICA(raft.inflight_max), 2, {1, 2}, ""},
    {REPLICA(raft.uncommitted_max), 4, {8, 16}, ""},
    {REPLICA(idle_after_us), 1, {OS_MS, 30 * OS_MS}, ""},
    {REPLICA(raft.lazy_entries), 2, {2, 8}, ""},
    {REPLICA(append_bytes_max), 2, {200, 2000}, ""},
    {REPLICA(append_runs_max), 2, {1, 2}, ""},
    {REPLICA(message_inflight_max), 2, {1, 2}, ""},
    {REPLICA(burst_bytes_max), 2, {100, 2000}, ""},
    {REPLICA(apply_ahead_bytes), 2, {128, 4096}, ""},
    {REPLICA(pending_writes_max), 3, {4, 8}, ""},
    {REPLICA(gather_peak), 3, {4, 6}, ""},
    {REPLICA(pending_reads_max), 3, {4, 8}, ""},
    {REPLICA(flush_timeout_us), 1, {300 * OS_MS, OS_S}, ""},
    {REPLICA(probe_idle_us), 2, {300 * OS_MS, OS_S}, ""},
    {REPLICA(sending_bytes_max), 2, {512, 8192}, ""},
    {TUNING(snapshot_chunk_bytes), 1, {16 << 10, 64 << 10}, ""},
    {TUNING(backup_piece_bytes), 1, {16 << 10, 64 << 10}, ""},
    /* memtables and kv.db */
    {STATE(memtable_rows_max), 1, {8, 64}, ""},
    {STATE(memtable_bytes_max), 3, {4096, 32768}, ""},
    {TUNING(memtable_keys_per_row), 3, {1, 0}, ""},
    {STATE(index_stride), 1, {16, 64}, ""},
    {MEMBER(write_buffer_bytes), 3, {64 << 10, 256 << 10}, ""},
    {MACHINE(pace_ms), 1, {200, 1000}, ""},
    {MACHINE(steady_entries), 2, {1, 5}, ""},
    {STATE(pack_bytes), 1, {0, 100}, ""},
    {TUNING(packed_block_keys), 1, {1, 3}, ""},
    {TUNING(block_bytes), 1, {100, 400}, ""},
    {TUNING(writer_cache_kib), 2, {8, 40}, ""},
    {TUNING(reader_cache_kib), 2, {8, 40}, ""},
    {TUNING(cleanup_bytes), 1, {8 << 10, 32 << 10}, ""},
    {TUNING(copy_gain_bytes), 1, {4096, 16 << 10}, ""},
    {VARIABLE(kv_repack_step_bytes), 1, {512, 2048}, ""},
    {TUNING(converted_pages), 1, {0, 0}, ""},
    {TUNING(count_step_rows), 1, {3, 40}, ""},
    {TUNING(checkpoint_pages), 1, {1, 8}, ""},
    /* the history */
    {OPTION("history-time"), 2, {1, 5}, "s"},
    {OPTION("history-size"), 2, {0, 4096}, ""},
    {STATE(history_min_ms), 1, {50, 100}, ""},
    {STATE(group_ms), 1, {20, 100}, ""},
    {STATE(group_bytes), 2, {1, 1000}, ""},
    {TUNING(tombstones), 1, {4, 8}, ""},
    /* reads */
    {OPTION("read-cache"), 1, {0, 4096}, ""},
    {TUNING(read_slice_rows), 1, {1, 3}, ""},
    {TUNING(hash_slice_rows), 1, {1, 3}, ""},
    {TUNING(range_chunk_bytes), 1, {1, 200}, ""},
    {TUNING(page_slices), 2, {2, 4}, ""},
    {TUNING(scan_steps_back), 2, {1, 8}, ""},
    {TUNING(pass_after_steps), 1, {0, 2}, ""},
    {TUNING(pass_cost_min), 1, {96, 160}, ""},
    {TUNING(pass_bytes), 2, {300, 1000}, ""},
    {TUNING(vacancy_keys), 1, {1, 2}, ""},
    {TUNING(vacancy_bytes), 2, {300, 2000}, ""},
    {STATE(tally_stride), 1, {1, 2}, ""},
    {TUNING(tally_events), 1, {1, 4}, ""},
    {STATE(index_visits_max), 1, {2, 3}, ""},
    {VARIABLE(event_visits), 2, {2, 2}, ""},
    /* the work of one entry */
    {STATE(sessions_max), 2, {2, 8}, ""},
    {STATE(session_ttl_ms), 2, {3000, 3000}, ""},
    {STATE(txn_rows_max), 2, {3, 3}, ""},
    {STATE(tick_rows_max), 1, {2, 4}, ""},
    {STATE(index_rows_step), 2, {1, 8}, ""},
    /* moves and mirrors */
    {MOVE(bytes), 2, {100, 1000}, ""},
    {MOVE(items), 1, {1, 3}, ""},
    {MOVE(events), 2, {4, 16}, ""},
    {MOVE(sessions), 1, {1, 3}, ""},
    {MIRROR(bytes), 2, {200, 1000}, ""},
    {MIRROR(items), 1, {2, 6}, ""},
    {MIRROR(sessions), 1, {1, 3}, ""},
    /* archives */
    {VARIABLE(log_page_bytes), 1, {1000, 4000}, ""},
    {VARIABLE(log_object_bytes), 1, {500, 4000}, ""},
    {VARIABLE(base_part_bytes), 1, {30000, 64 << 10}, ""},
};

#define EACH_LIMIT(l) for (const struct limit *l = limits; l < limits + COUNT(limits); l++)

static struct choice {
    bool small, everywhere;
    uint64_t value;
} choices[COUNT(limits)];

static struct choice *choice_of(const struct limit *l)
{
    return &choices[l - limits];
}

/* ---- the choice of a seed ---- */

void limits_register(void)
{
    EACH_LIMIT(l)
        coverage_add(text("small: %s", l->name), true);
    coverage_add(TRIM_BETWEEN_SLICES, true);
}

static const struct limit *limit_named(const char *name)
{
    EACH_LIMIT(l)
        if (strcmp(l->name, name) == 0)
            return l;
    check_failed("a known limit", __FILE__, __LINE__);
}

bool limit_is_small(const char *name)
{
    return choice_of(limit_named(name))->small;
}

/* Speeds are measured with the real limits, and the checks of full disks rely on all but the first. A write
 * buffer must hold the largest request. */
static bool may_be_small(const struct plan *plan, const struct limit *l)
{
    return plan->layout != LAYOUT_QUIET && !plan_has_scenes(plan) &&
           (plan->layout != LAYOUT_SPACE || l == limits) &&
           (l->setting != BY_OPTION || !plan->etcd) &&
           (l->setting != BY_MEMBER || (plan->value_bytes <= 5000 && plan->memory_limit == 0));
}

void limits_draw(struct plan *plan)
{
    struct prng chance = random_stream("limits", 0);
    uint64_t percent = ONE_OF(&chance, 0, 30, 50, 50, 70, 90);
    EACH_LIMIT(l) {
        struct prng p = random_stream(l->name, 1);
        bool small =
            theme_weight(l->name) > 0 || prng_below(&p, 100 * (uint64_t)l->rarity) < percent;
        bool smallest = theme_weight(l->name) > 0 && !one_in(&p, 4);
        choice_of(l)->small = small && may_be_small(plan, l);
        choice_of(l)->value = l->values[smallest ? 0 : prng_below(&p, COUNT(l->values))];
    }
    plan->slow_watches = limit_is_small("event_visits");
    plan->small = limit_is_small("txn_rows_max") || limit_is_small("tick_rows_max") ||
                  limit_is_small("index_rows_step");
}

void limits_set(const char *name, uint64_t value)
{
    *choice_of(limit_named(name)) = (struct choice){.small = true, .everywhere = true, value};
}

void limits_shorten_log(void)
{
    static const char *const names[] = {"trailing-entries", "compaction_entries", "pace_ms"};
    for (size_t i = 0; i < COUNT(names); i++)
        limits_set(names[i], limit_named(names[i])->values[0]);
}

/* ---- putting it into effect ---- */

/* Members with small and usual limits must work together. */
static bool applies(const struct limit *l, enum setting setting, struct prng *p)
{
    return l->setting == setting && choice_of(l)->small &&
           (setting == BY_DEFAULT || choice_of(l)->everywhere || !one_in(p, 5));
}

static void set_fields(enum setting setting, void *options, struct prng *p)
{
    EACH_LIMIT(l) {
        if (!applies(l, setting, p))
            continue;
        void *field = options ? (char *)options + l->offset : l->variable;
        ASSERT(l->size == sizeof(uint32_t) || l->size == sizeof(uint64_t));
        if (l->size == sizeof(uint32_t))
            *(uint32_t *)field = (uint32_t)choice_of(l)->value;
        else
            *(uint64_t *)field = choice_of(l)->value;
    }
}

static void enlarge_segments(void)
{
    wrap_log_segment_bytes_default = real_log_segment_bytes_default;
}

void limits_choose(void)
{
    const char *shown = "";
    wrap_tuning_default = real_tuning_default;
    wrap_state_options_default = real_state_options_default;
    wrap_shard_page_limits_default = real_shard_page_limits_default;
    wrap_mirror_page_limits_default = real_mirror_page_limits_default;
    wrap_event_visits_default = real_event_visits_default;
    wrap_log_segment_bytes_default = real_log_segment_bytes_default;
    wrap_kv_repack_step_bytes_default = real_kv_repack_step_bytes_default;
    wrap_log_page_bytes_default = real_log_page_bytes_default;
    wrap_log_object_bytes_default = real_log_object_bytes_default;
    wrap_base_part_bytes_default = real_base_part_bytes_default;
    /* A run is too short for the real time of doubt. */
    wrap_archive_doubt_ms_default = real_archive_doubt_ms_default / 100;
    set_fields(BY_DEFAULT, nullptr, nullptr);
    os_disk_crowded = enlarge_segments;
    EACH_LIMIT(l) {
        if (!choice_of(l)->small)
            continue;
        reach(text("small: %s", l->name));
        shown = text("%s %s=%" PRIu64 "%s", shown, l->name, choice_of(l)->value, l->unit);
    }
    if (*shown)
        tell("plan", "small limits:%s", shown);
}

unsigned limits_range_rows(void)
{
    return wrap_state_options_default.txn_rows_max;
}

void limits_add_options(struct arguments *a, struct prng *p)
{
    EACH_LIMIT(l)
        if (applies(l, BY_OPTION, p))
            arguments_add(a, text("--%s=%" PRIu64 "%s", l->name, choice_of(l)->value, l->unit));
}

static struct prng stream_of_start(const char *part)
{
    const struct node *n = node_current();
    return random_stream(part, (uint64_t)n->starts * NODES_MAX + n->host->number);
}

void limits_set_member(struct member_options *o)
{
    struct prng p = stream_of_start("member");
    set_fields(BY_MEMBER, o, &p);
}

WRAP(int, replica_new, const struct replica_options *options, const struct replica_io *io,
     const struct replica_start *start, struct replica **out, struct err *err)
{
    struct replica_options o = *options;
    struct prng p = stream_of_start("replica");
    if (world.plan.memory_limit > 0) /* its size suits the lowest limit that a real node has */
        o.append_bytes_max /= BUDGET_MIN_BYTES / world.plan.memory_limit;
    set_fields(BY_REPLICA, &o, &p);
    return real_replica_new(&o, io, start, out, err);
}

WRAP(int, machine_start, const struct machine_options *options, struct machine **out,
     struct err *err)
{
    struct machine_options o = *options;
    struct prng p = stream_of_start("machine");
    set_fields(BY_MACHINE, &o, &p);
    return real_machine_start(&o, out, err);
}

/* ---- the time that slices take ---- */

enum { EVENTS_US = 1500, SLICE_MS = 40, TRIM_MS = 400 };

/* The history of a run is short, so only a slow reader leaves watches behind for several passes. */
WRAP(int, state_events, struct state *s, struct event_position *at,
     const struct event_reader *reader, struct err *err)
{
    if (world.plan.slow_watches)
        os_sleep(EVENTS_US);
    return real_state_events(s, at, reader, err);
}

/* Computing takes no virtual time, so no write would otherwise come between two slices of a read. If the history is
 * short, a follower's slice lasts until the leader has trimmed the read's version. */
static void end_slice(unsigned odds, kv_version version)
{
    static uint64_t slices;
    struct prng p = random_stream("slice", slices++);
    if (world.busy == 0 || !node_current() || !plan_has_model() || !one_in(&p, odds))
        return;
    const struct node *n = node_current();
    bool awaits = limit_is_small("history-size") && limit_is_small("history_min_ms") &&
                  n->led_until != OS_NEVER;
    uint64_t until = os_now() + (awaits ? TRIM_MS * OS_MS : 0);
    do
        os_sleep(between(&p, 1, SLICE_MS) * OS_MS);
    while (os_now() < until && cluster_latest(n->cluster)->floor <= version);
    if (cluster_latest(n->cluster)->floor > version)
        reach(TRIM_BETWEEN_SLICES);
}

WRAP(int, state_index_count, struct state *s, const struct index_query *query,
     struct index_count *count, struct err *err)
{
    int code = real_state_index_count(s, query, count, err);
    if (code == 0 && !count->complete)
        end_slice(3, count->version);
    return code;
}

WRAP(int, state_scan, struct state *s, const struct state_scan *scan,
     int (*emit)(void *, const struct row *), void *argument, bool *more, struct err *err)
{
    int code = real_state_scan(s, scan, emit, argument, more, err);
    if (code == 0 && *more && scan->visited && scan->at > 0 &&
        scan->limit == wrap_tuning_default.read_slice_rows)
        end_slice(16, scan->at);
    return code;
}
