/* Changes what no option of a node can: it makes limits small and passwords cheap, and hides the real machine. */
#include <argon2.h>
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/log.h"
#include "lib/base/usage.h"
#include "lib/check/nodes/world_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/kv/watch/history.h"
#include "lib/node/node.h"
#include "lib/store/fault/fault_vfs.h"
#include "lib/store/log/log_store.h"
#include "lib/store/state/kv_repack.h"

WRAP_VARIABLE(struct state_options, state_options_default);
WRAP_VARIABLE(uint32_t, event_visits_default);
WRAP_VARIABLE(uint32_t, log_segment_bytes_default);
WRAP_VARIABLE(uint32_t, kv_repack_step_bytes_default);

enum { SLOW_VISITS = 2, SLOW_US = 1500 };

static void enlarge_segments(void)
{
    wrap_log_segment_bytes_default = real_log_segment_bytes_default;
}

/* All nodes must agree on these. */
void limits_choose(void)
{
    struct state_options *o = &wrap_state_options_default;
    struct prng chance = random_stream("limits", 0), *p = &chance;
    *o = real_state_options_default;
    wrap_event_visits_default = world.plan.slow_watches ? SLOW_VISITS : real_event_visits_default;
    struct prng segments = random_stream("segments", 0);
    wrap_log_segment_bytes_default =
        (uint32_t)ONE_OF(&segments, 128 << 10, 512 << 10, real_log_segment_bytes_default);
    os_disk_crowded = enlarge_segments;
    wrap_kv_repack_step_bytes_default =
        world.plan.small
            ? 2048
            : real_kv_repack_step_bytes_default; /* so that flushes come between steps */
    if (!world.plan.small)
        return;
    o->memtable_rows_max = (uint32_t)ONE_OF(p, 8, 64, o->memtable_rows_max);
    o->index_stride = (uint32_t)ONE_OF(p, 32, 256, o->index_stride);
    o->sessions_max = (uint32_t)ONE_OF(p, 1, 3, 8, o->sessions_max);
    o->session_ttl_ms = ONE_OF(p, 3000, o->session_ttl_ms, o->session_ttl_ms);
    o->txn_rows_max = (uint32_t)ONE_OF(p, 3, o->txn_rows_max, o->txn_rows_max);
    o->tick_rows_max = (uint32_t)ONE_OF(p, 2, o->tick_rows_max);
    o->index_visits_max = (uint32_t)ONE_OF(p, 3, o->index_visits_max);
    o->group_ms = ONE_OF(p, 100, o->group_ms);
    o->history_min_ms = ONE_OF(p, 100, o->history_min_ms);
    o->tally_stride = (uint32_t)ONE_OF(p, 1, 2, o->tally_stride);
}

unsigned limits_range_rows(void)
{
    return wrap_state_options_default.txn_rows_max;
}

WRAP(int, replica_new, const struct replica_options *options, const struct replica_io *io,
     const struct replica_start *start, struct replica **out, struct err *err)
{
    struct replica_options o = *options;
    struct prng chance = random_stream("replica", node_current()->host->number), *p = &chance;
    if (world.plan.small) {
        o.raft.append_entries_max = (uint32_t)ONE_OF(p, 2, 16, o.raft.append_entries_max);
        o.cache_bytes_max = ONE_OF(p, 4096, o.cache_bytes_max);
        o.pending_writes_max = (uint32_t)ONE_OF(p, 4, o.pending_writes_max, o.pending_writes_max);
        o.pending_reads_max = (uint32_t)ONE_OF(p, 8, o.pending_reads_max, o.pending_reads_max);
        o.flush_timeout_us = ONE_OF(p, 300 * OS_MS, o.flush_timeout_us);
    }
    if (world.plan.memory_limit > 0) /* its size suits the lowest limit that a real node has */
        o.append_bytes_max /= BUDGET_MIN_BYTES / world.plan.memory_limit;
    return real_replica_new(&o, io, start, out, err);
}

/* ---- watches ---- */

/* The history of a run is short, so only a slow reader leaves watches behind for several passes. */
WRAP(int, state_events, struct state *s, struct event_position *at,
     const struct event_reader *reader, struct err *err)
{
    if (world.plan.slow_watches)
        os_sleep(SLOW_US);
    return real_state_events(s, at, reader, err);
}

/* ---- memory ---- */

WRAP(int, node_run, const struct node_options *options, struct err *err)
{
    struct node_options o = *options;
    os_memory_baseline();              /* the settings are never freed */
    if (world.plan.memory_limit > 0) { /* these two were chosen for the limit of the command line */
        budget_set(world.plan.memory_limit);
        o.member.write_buffer_bytes = budget_scaled(o.member.write_buffer_bytes);
        o.server.read_cache_bytes = budget_scaled(o.server.read_cache_bytes);
    }
    return real_node_run(&o, err);
}

int mallctl(const char *name, void *old, size_t *old_len, void *value, size_t len);
size_t __sanitizer_get_current_allocated_bytes(void); // NOLINT: the name is the sanitizers'

WRAP(int, mallctl, const char *name UNUSED, void *old UNUSED, size_t *old_len UNUSED,
     void *value UNUSED, size_t len UNUSED)
{
    return 0;
}

WRAP(size_t, __sanitizer_get_current_allocated_bytes, void) // NOLINT: the same
{
    return os_usage(node_current()->process)->bytes;
}

/* ---- passwords ---- */

enum { PASSWORD_US = 30000, LEAST_KIB = 8 };

WRAP(int, argon2id_hash_encoded, const uint32_t passes UNUSED, const uint32_t kib UNUSED,
     const uint32_t lanes UNUSED, const void *password, const size_t password_len, const void *salt,
     const size_t salt_len, const size_t hash_len, char *out, const size_t size)
{
    os_sleep(PASSWORD_US);
    return real_argon2id_hash_encoded(1, LEAST_KIB, 1, password, password_len, salt, salt_len,
                                      hash_len, out, size);
}

WRAP(int, argon2id_verify, const char *hash, const void *password, const size_t len)
{
    os_sleep(PASSWORD_US);
    return real_argon2id_verify(hash, password, len);
}

/* ---- the real process ---- */

/* Without its thread and its queue of 2 MiB, the log writes each line at once. */
WRAP(void, log_start, const struct log_options *options UNUSED)
{
}

/* These would lock the queue, which all processes share. */
WRAP(void, log_stop, void)
{
}

WRAP(void, log_stop_within, unsigned ms UNUSED)
{
}

WRAP(struct usage, usage_now, void)
{
    return (struct usage){0};
}

WRAP(void, data_dir_ask_quota, struct data_dir *d UNUSED)
{
}

/* The simulated disk has the faults. The rules of the fault VFS would apply to all nodes at once. */
WRAP(void, fault_vfs_enable, void)
{
}
