#include "tests/support/timings.h"

void test_timings_init(struct test_timings *t, uint32_t count)
{
    *t = (struct test_timings){.members.count = count, .table.count = count};
    for (raft_id id = 1; id <= count; id++) {
        struct timing_row *row = &t->table.rows[id - 1];
        t->members.members[id - 1] = (struct raft_member){.id = id, .flags = RAFT_VOTER};
        *row = (struct timing_row){.id = id, .sync_us = 1000, .pause_us = 100};
        for (raft_id to = 1; to <= count; to++)
            if (to != id)
                row->links[row->link_count++] = (struct timing_link){to, LINK_WORKS, 1000};
    }
}

void test_timings_link(struct test_timings *t, raft_id from, struct timing_link link)
{
    t->table.rows[from - 1].links[link.to - 1 - (link.to > from)] = link;
}

void test_timings_links_of(struct test_timings *t, raft_id id, enum link_state state,
                           uint64_t round_trip_us)
{
    for (raft_id other = 1; other <= t->members.count; other++) {
        if (other != id) {
            test_timings_link(t, id, (struct timing_link){other, state, round_trip_us});
            test_timings_link(t, other, (struct timing_link){id, state, round_trip_us});
        }
    }
}
