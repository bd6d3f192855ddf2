/* The timings of a cluster, as /health and the metrics show them. */
#ifndef RAFTKV_API_TIMINGS_H
#define RAFTKV_API_TIMINGS_H

#include "lib/raft/raft.h"

enum { API_RESOURCES = 3 };

/* The names are borrowed from the member. A time is UINT64_MAX if it is not known. */
struct api_timing_table {
    uint32_t member_count, link_count;
    struct api_member_timings {
        const char *name;
        bool is_self;
        uint64_t sync_us, pause_us, lag_us, commit_us;
        struct {
            const char *name;
            bool slow;
        } resources[API_RESOURCES];
    } members[RAFT_MEMBERS_MAX];
    struct api_link_timings {
        const char *ends[2];
        const char *state; /* "ok", "slow", "drops_large" or "down" */
        bool works;
        uint64_t round_trip_us;
    } links[RAFT_MEMBERS_MAX * (RAFT_MEMBERS_MAX - 1) / 2];
};

#endif
