/*
 * The timings of a cluster: what each member has measured of its own disk, event loop and lag, and of its links to the
 * others. The members exchange their rows, so each has the whole table. This uses no clock or I/O.
 *
 * A member may have no row yet. Whatever is not known counts as working and quick.
 *
 * A leader's own data lengthens the round trips of its links, and would do the same to any other leader. If all of its links are far
 * slower than one between two followers, it is therefore only a suspect. Its links count as slow once a follower has shown, in a
 * rate test (policy/rate_test.h), that its own would carry that data with ease. Until then, they count as equal to that other link.
 *
 * The pauses of a leader's event loop may likewise come from its load, or from a CPU quota that all members have. A follower is
 * therefore expected to inherit them, unless it has passed a processor test (policy/processor_test.h).
 */
#ifndef RAFTKV_REPLICA_TIMING_TABLE_H
#define RAFTKV_REPLICA_TIMING_TABLE_H

#include "lib/raft/raft.h"

#define TIMING_NEVER UINT64_MAX
enum {
    TIMING_KEEPS_UP_US = 2000000, /* the longest lag of a member that counts for fault tolerance */
    TIMING_READY_US = 4000000,    /* and that of a ready one */
};

enum link_state { LINK_WORKS, LINK_DROPS_LARGE, LINK_DOWN, LINK_STATES };

struct timing_link {
    raft_id to;
    enum link_state state;
    uint64_t round_trip_us; /* of a message above one packet; 0 if it is not measured yet */
};

struct timing_row {
    raft_id id;
    uint64_t sync_us;   /* a write of its log */
    uint64_t pause_us;  /* by which its event loop is late */
    uint64_t lag_us;    /* see replica_lag_us */
    bool rests;         /* it has lately given up leadership because it was slow */
    uint64_t send_rate; /* the bytes a second that it has lately sent, to members and to clients */
    uint64_t append_us; /* for so long, each of its links carries a large append; usually 0 */
    uint64_t tested_rate; /* for which it has lately passed the rate test with a majority, or 0 */
    uint32_t link_count;
    struct timing_link links[RAFT_MEMBERS_MAX];
    uint64_t processor_rate;   /* the microseconds of processor time that it uses in a second */
    uint64_t longest_pause_us; /* of the latest samples */
    bool has_spare_processor;  /* it has lately passed the processor test */
};

struct timing_suspect {
    raft_id id;         /* 0 if there is none */
    uint64_t own_us;    /* the time on its quickest link */
    uint64_t others_us; /* the same between two other voters */
    bool confirmed;
};

struct timing_table {
    uint32_t count;
    struct timing_row rows[RAFT_MEMBERS_MAX];
    raft_id leader;
    struct timing_suspect suspect; /* the owner sets it from timing_suspect_of */
};

const struct timing_row *timing_row_of(const struct timing_table *t, raft_id id); /* or NULL */
/* Returns the link as both of its ends see it: the worse state, and the longer round trip once both have measured one. */
struct timing_link timing_link_measured(const struct timing_table *t, raft_id from, raft_id to);
struct timing_suspect timing_suspect_of(const struct timing_table *t,
                                        const struct raft_configuration *c);
/* Returns the link as it counts in all of the following, which differs from the measured one for a suspect. */
struct timing_link timing_link_of(const struct timing_table *t, raft_id from, raft_id to);
/* The lag of the leader does not count against the others, because the load then causes it. */
bool timing_keeps_up(const struct timing_table *t, raft_id id, raft_id leader);

/* This is the one comparison by which anything counts as slow: four times as long, and 50 ms longer. */
bool timing_far_exceeds(uint64_t time_us, uint64_t other_us);

/* Returns by how much the load of `leader` would delay a commit under `successor`. */
uint64_t timing_inherited_us(const struct timing_table *t, raft_id leader, raft_id successor);
/* Returns the processor rate of the leader if a processor test of that follower could lead to a hand-over, and otherwise 0. */
uint64_t timing_rate_to_test(const struct timing_table *t, const struct raft_configuration *c,
                             raft_id follower);

/* In the following, a set has a bit for each position in the configuration. */

/* Estimates the time of a commit if `leader` led, and only the voters in `able` confirmed. Returns TIMING_NEVER if too few
 * of them have a working link to it. */
uint64_t timing_commit_us(const struct timing_table *t, const struct raft_configuration *c,
                          uint32_t able, raft_id leader);
/* Returns how many of the voters in `able` may fail, whichever they are, so that another still has working links to a majority. A
 * link whose round trip exceeds `election_us` does not count, because votes would come too late. */
int timing_tolerance(const struct timing_table *t, const struct raft_configuration *c,
                     uint32_t able, uint64_t election_us);

enum timing_resource { TIMING_DISK, TIMING_PROCESSOR, TIMING_LINKS, TIMING_RESOURCES };

struct timing_comparison {
    uint64_t own_us, peers_us; /* the latter is the lower median of the other members */
    bool slow;
};

/* Compares a resource of one member with those of the others. The figure of a member's links is
 * that of its quickest one. A member's pauses lengthen all that it measures, so they are allowed
 * for, and a member whose event loop is slow is not blamed for anything else. */
struct timing_comparison timing_compare(const struct timing_table *t, raft_id id,
                                        enum timing_resource resource);
/* The same for one link, against the quickest of the cluster. Both of its ends must find it slow. A busy leader may fill one of
 * its links more than the others, so those do not count. */
struct timing_comparison timing_compare_link(const struct timing_table *t, raft_id from,
                                             raft_id to);

#endif
