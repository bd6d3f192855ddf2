/* The plan of a run: the parameters and the fault schedule that its seed selects. */
#ifndef RAFTKV_SIM_PLAN_H
#define RAFTKV_SIM_PLAN_H

#include "lib/check/sim/auth/auth.h"
#include "lib/check/sim/sim.h"
#include "lib/kv/state.h"

struct sim_fault {
    uint64_t at_us, for_us;
    enum sim_fault_kind kind;
    uint64_t pick; /* random bits that choose the target and other details */
};

/* Whether the fault is a disk error of kv.db rather than of raft.db. */
static inline bool sim_fault_breaks_state(const struct sim_fault *f)
{
    return f->kind == SIM_DISK_ERROR && f->pick >> 16 & 1;
}

enum sim_file { SIM_LOG_FILE, SIM_STATE_FILE };

/* Probabilities are in thousandths. */
struct sim_plan {
    uint32_t voters, clients, keys;
    uint64_t traits; /* bit mask of enum sim_trait */
    uint64_t election_us, heartbeat_us;
    uint64_t link_min_us, link_range_us, link_slow_us;
    uint32_t link_slow, loss, duplicate;
    uint64_t disk_min_us, disk_range_us, disk_slow_us;
    uint32_t disk_slow;
    uint32_t laggard;      /* the node that has a slow disk; 0: none */
    enum sim_file lagging; /* the file that is on that disk */
    uint64_t lag_us;       /* the extra delay of each access to it */
    uint64_t state_range_us, iteration_range_us;
    uint64_t flush_us;
    uint32_t memtable_rows, index_stride;
    uint64_t trailing, cache_bytes, apply_ahead_bytes, append_bytes, sending_bytes;
    uint32_t wire_inflight, inflight, append_entries, uncommitted, pending_writes, pending_reads;
    uint32_t drift_ppm; /* maximum drift of each clock */
    uint64_t session_ttl_ms;
    uint32_t sessions_max, writes_max, configurations_max, append_runs_max;
    uint64_t trailing_bytes, pending_bytes, write_buffer_bytes;
    uint64_t think_us, call_us, timeout_us;
    uint32_t tries, value_bytes;
    uint64_t read_cache_bytes, connections;
    uint32_t read_share, scan_share, condition_share, session_share;
    uint64_t chaos_us;      /* duration of the fault phase */
    bool loses_unsynced;    /* some fault reverts kv.db to its last sync */
    uint64_t value_scale;   /* the number of bytes that each byte of a value represents */
    uint64_t line_queue_us; /* the longest time that a small message waits behind appends */
    bool uplinks;           /* all links from a node share that bandwidth */
    uint64_t line_bytes_ms; /* link bandwidth in bytes per millisecond; 0: unlimited */
    uint64_t upgrade_us;    /* when clients begin to ask for the upgrade */
    uint64_t format, shift; /* the data format and the shift with which the run begins */
    /* Clients advance the version until this time, or until there have been so many elections. */
    uint64_t advance_us, advance_elections;
    bool keeps_values; /* puts may keep a value, for which members reserve disk space */
    uint32_t txn_share, lockers, watchers;
    uint64_t ttl_ms; /* the longest TTL */
    uint64_t history_ms, history_bytes;
    struct state_options bounds; /* only those from txn_rows_max on are set */
    uint32_t auth_share;         /* of the requests, those that change users, roles or tokens */
    struct sim_span spans[SIM_SPANS];
    uint32_t index_share; /* of the requests, those that create or drop an index */
    uint32_t crowd_share; /* of the puts, those with about as many fields as a key can have */
    uint32_t index_names;
    uint64_t index_pause_us;
    uint32_t mirror_share;  /* of the requests to a source, the steps of its mirror */
    uint32_t border;        /* the first key of the range that moves between shards */
    uint64_t standby_bytes; /* as in struct replica_options */
    uint32_t fault_count;
    struct sim_fault faults[SIM_FAULTS_MAX];
};

void sim_plan_make(struct sim_plan *p, const struct sim_setup *setup);
/* The header of an empty state. */
struct state_header sim_first_header(const struct sim_plan *p);

#endif
