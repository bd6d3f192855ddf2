/* A cluster's timings for tests. The members have the ids 1 to `count`, and all are voters. */
#ifndef RAFTKV_TESTS_SUPPORT_TIMINGS_H
#define RAFTKV_TESTS_SUPPORT_TIMINGS_H

#include "lib/replica/timing_table.h"

struct test_timings {
    struct raft_configuration members;
    struct timing_table table;
};

/* Each sync and each round trip takes a millisecond. */
void test_timings_init(struct test_timings *t, uint32_t count);
/* Changes a link in the row of `from` alone. */
void test_timings_link(struct test_timings *t, raft_id from, struct timing_link link);
/* Changes all links of a member, at both ends. */
void test_timings_links_of(struct test_timings *t, raft_id id, enum link_state state,
                           uint64_t round_trip_us);

#endif
