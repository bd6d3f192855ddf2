/* Leadership moves to the preferred zone, and does not flap. */
#include <string.h>

#include "lib/json/peer.h"
#include "lib/kv/zone.h"
#include "tests/support/replica_rig.h"

enum { STEADY = 10, SETTLED = 120, LONG = 100 };

static void prefer(struct rig *r, const char *zone)
{
    const struct command c = {.op = COMMAND_PREFER, .zone = slice_str(zone)};
    struct rig_request *q = rig_write(r, rig_leader(r), (struct rig_write){.command = &c});
    rig_run(r, 2 * RIG_HEARTBEAT);
    CHECK(q->answers == 1 && q->answer.code == 0 && q->answer.result.status == 0);
}

/* Node 1 leads, and node 3 is the only one in the zone "east", which is preferred. */
static struct rig *zoned(void)
{
    static const char *const zones[] = {nullptr, "west", nullptr, "east"};
    struct rig *r = rig_new((struct rig_plan){.spares = 1});
    for (raft_id id = 1; id <= 3; id++) {
        rig_stop(r, id);
        r->nodes[id].zone = zones[id];
        rig_start(r, id);
    }
    rig_elect(r, 1);
    rig_run(r, RIG_HEARTBEAT);
    prefer(r, "east");
    return r;
}

static uint64_t attempts(struct rig *r)
{
    uint64_t sum = 0;
    for (raft_id id = 1; id <= 2; id++) {
        struct replica_stats stats;
        replica_stats(rig_replica(r, id), &stats);
        sum += stats.zone_transfers;
    }
    return sum;
}

/* Returns the election timeouts until the next attempt, or `most` if there is none. */
static unsigned next_attempt(struct rig *r, unsigned most)
{
    unsigned timeouts = 0;
    for (uint64_t before = attempts(r); timeouts < most && attempts(r) == before; timeouts++)
        rig_run(r, RIG_ELECTION);
    return timeouts;
}

/* A round may end up to one heartbeat late. */
static bool waits(struct rig *r, unsigned timeouts)
{
    unsigned took = next_attempt(r, 2 * timeouts);
    return took >= timeouts && took <= timeouts + timeouts / 4 + 2;
}

static void gives_up(struct rig *r, raft_id to)
{
    CHECK_EQ(rig_leader(r), 3);
    CHECK_EQ(replica_transfer(rig_replica(r, 3), to, r->now_us, nullptr), 0);
    rig_run(r, RIG_HEARTBEAT);
    CHECK_EQ(rig_leader(r), to);
}

/* ---- moving ---- */

static void leadership_moves_and_stays(void)
{
    struct rig *r = zoned();
    CHECK(replica_leads_outside_zone(rig_replica(r, 1)));
    CHECK(waits(r, STEADY));
    CHECK_EQ(rig_leader(r), 3);
    raft_term term = raft_term_current(rig_core(r, 3));
    rig_run(r, (uint64_t)LONG * RIG_ELECTION);
    CHECK_EQ(raft_term_current(rig_core(r, 3)), term);
    CHECK(!replica_leads_outside_zone(rig_replica(r, 3)));
    rig_free(r);
}

static void preference_is_cleared(void)
{
    struct rig *r = zoned();
    prefer(r, "");
    CHECK_EQ(next_attempt(r, LONG), LONG);
    CHECK(!replica_leads_outside_zone(rig_replica(r, 1)));
    rig_free(r);
}

static void preference_is_stored(void)
{
    const char *longest = "0123456789.0123456789-0123456789";
    struct rig *r = zoned();
    prefer(r, longest);
    rig_checkpoint(r, 2);
    rig_stop(r, 2);
    rig_start(r, 2);
    CHECK(strcmp(replica_preferred_zone(rig_replica(r, 2)), longest) == 0);
    rig_free(r);
}

/* ---- who is no successor ---- */

static void learner_is_passed_over(void)
{
    const struct member_address address = {.id = 4, .name = "n4", .url = "http://n4:1"};
    const struct raft_change add = {.kind = RAFT_ADD_LEARNER, .id = 4};
    struct rig *r = zoned();
    r->nodes[4].zone = "south";
    rig_start(r, 4);
    CHECK_EQ(replica_change(rig_replica(r, 1), &add, &address, r->now_us, nullptr), 0);
    prefer(r, "south");
    CHECK_EQ(next_attempt(r, LONG), LONG);
    CHECK(strcmp(replica_zone_of(rig_replica(r, 1), 4), "south") == 0);
    rig_free(r);
}

static void unsteady_voter_is_passed_over(void)
{
    struct rig *r = zoned();
    for (int i = 0; i < 5; i++) {
        rig_run(r, (STEADY - 2) * RIG_ELECTION);
        rig_cut(r, 3, true);
        rig_run(r, 2 * RIG_ELECTION);
        rig_cut(r, 3, false);
    }
    CHECK_EQ(attempts(r), 0);
    CHECK(next_attempt(r, LONG) < 2 * STEADY);
    rig_free(r);
}

static void full_voter_is_passed_over(void)
{
    struct rig *r = zoned();
    replica_peer_space(rig_replica(r, 1), 3, PEER_SPACE_DELETES);
    CHECK_EQ(next_attempt(r, LONG), LONG);
    replica_peer_space(rig_replica(r, 1), 3, PEER_SPACE);
    CHECK(next_attempt(r, LONG) < 2 * STEADY);
    rig_free(r);
}

static void hung_voter_is_passed_over(void)
{
    struct rig *r = zoned();
    r->nodes[3].hold.machine = true;
    rig_put_now(r, 1, "k", "v");
    CHECK_EQ(next_attempt(r, LONG), LONG);
    CHECK_EQ(replica_condition_of(rig_replica(r, 1), 3, r->now_us), PEER_STATE_HANGS);
    r->nodes[3].hold.machine = false;
    CHECK(next_attempt(r, LONG) < 2 * STEADY);
    rig_free(r);
}

static void stopping_leader_begins_nothing(void)
{
    struct rig *r = zoned();
    replica_shutdown(rig_replica(r, 1));
    CHECK_EQ(next_attempt(r, LONG), LONG);
    rig_free(r);
}

/* ---- failures ---- */

static void short_terms_double_the_wait(void)
{
    struct rig *r = zoned();
    for (unsigned i = 0; i < 8; i++) {
        CHECK(waits(r, (unsigned)STEADY << (i < 6 ? i : 6)));
        gives_up(r, 1 + i % 2);
    }
    rig_free(r);
}

static void failed_transfers_double_the_wait(void)
{
    struct rig *r = zoned();
    r->nodes[1].hold.iteration =
        true; /* so that the link can be cut as soon as a transfer begins */
    for (unsigned i = 0; i < 3; i++) {
        uint64_t began_us = r->now_us, wait_us = ((uint64_t)STEADY << i) * RIG_ELECTION;
        while (attempts(r) == i) {
            CHECK(r->now_us < began_us + 2 * wait_us);
            rig_run(r, RIG_HEARTBEAT);
            rig_iterate(r, 1);
        }
        CHECK(r->now_us + RIG_ELECTION >= began_us + wait_us); /* a round may have begun earlier */
        rig_cut(r, 3, true);
        rig_run(r, RIG_ELECTION + RIG_HEARTBEAT);
        rig_cut(r, 3, false);
        CHECK_EQ(rig_leader(r), 1);
    }
    rig_free(r);
}

static void failures_are_forgotten(void)
{
    struct rig *r = zoned();
    CHECK(waits(r, STEADY));
    gives_up(r, 2);
    CHECK(waits(r, 2 * STEADY));
    rig_run(r, (uint64_t)SETTLED * RIG_ELECTION);
    gives_up(r, 1);
    CHECK(waits(r, STEADY));
    gives_up(r, 2);
    prefer(r, "west");
    CHECK(waits(r, STEADY));
    CHECK_EQ(rig_leader(r), 1);
    rig_free(r);
}

/* ---- encodings ---- */

static void command_is_strict(void)
{
    struct command c = {.op = COMMAND_PREFER, .zone = slice_str("east")}, back;
    uint8_t bytes[64] = {};
    size_t len = command_encoded_bytes(&c);
    command_encode(&c, bytes);
    CHECK_EQ(command_decode(slice_of(bytes, len), &back, nullptr), 0);
    CHECK(back.op == COMMAND_PREFER && slice_compare(back.zone, c.zone) == 0);
    CHECK_EQ(command_decode(slice_of(bytes, len - 1), &back, nullptr), ERR_CORRUPT);
    CHECK_EQ(command_decode(slice_of(bytes, len + 1), &back, nullptr), ERR_CORRUPT);
    bytes[len - 1] = '"';
    CHECK_EQ(command_decode(slice_of(bytes, len), &back, nullptr), ERR_CORRUPT);
    CHECK(!zone_valid(slice_str("0123456789.0123456789-0123456789_")));
}

static void header_lists_zones(void)
{
    const char *longest = "0123456789.0123456789-0123456789";
    char list[PEER_ZONES_BYTES] = "", zone[LIMIT_ZONE_BYTES + 1];
    for (raft_id id = 1; id <= RAFT_MEMBERS_MAX; id++)
        peer_zones_append(list, id, longest);
    CHECK(strcmp(peer_zones_find(list, RAFT_MEMBERS_MAX, zone), longest) == 0);
    CHECK(strcmp(peer_zones_find(list, RAFT_MEMBERS_MAX + 1, zone), "") == 0);
    const char *odd = ",1=a,0000000000000002=<b>,0000000000000003=c,0000000000000004=";
    for (raft_id id = 1; id <= 4; id++)
        CHECK(strcmp(peer_zones_find(odd, id, zone), id == 3 ? "c" : "") == 0);
}

static const struct test_case cases[] = {
    {"leadership moves to the preferred zone, and stays there", leadership_moves_and_stays},
    {"… unless the preference is cleared", preference_is_cleared},
    {"the preference survives a restart", preference_is_stored},
    {"a learner in the zone is no successor", learner_is_passed_over},
    {"… nor is a voter that keeps dropping out", unsteady_voter_is_passed_over},
    {"… nor one without disk space", full_voter_is_passed_over},
    {"… nor one whose state machine hangs", hung_voter_is_passed_over},
    {"a leader that shuts down does not look for the zone", stopping_leader_begins_nothing},
    {"each leader in the zone that soon leaves doubles the wait", short_terms_double_the_wait},
    {"each failed transfer doubles the wait", failed_transfers_double_the_wait},
    {"a lasting leader or a new preference restores the short wait", failures_are_forgotten},
    {"the command has one encoding, and only valid names", command_is_strict},
    {"the header lists all members, and invalid items are ignored", header_lists_zones},
};
CASES_MAIN(cases)
