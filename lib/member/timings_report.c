/* Puts the timings of the cluster into the words of /health and of the log, and into the form of the API. */
#include <stdio.h>
#include <string.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/member/member_internal.h"
#include "lib/member/timings.h"
#include "lib/replica/hand_over.h"

static_assert((int)API_RESOURCES == (int)TIMING_RESOURCES, "the API shows each resource");

enum { TIME_BYTES = 24 };

static const struct {
    const char *name, *subject, *predicate;
    int cause;
} resources[TIMING_RESOURCES] = {
    [TIMING_DISK] = {"disk", "the disk", "is slow: a write of its log takes",
                     CAUSE_MEMBER_DISK_SLOW},
    [TIMING_PROCESSOR] = {"processor", "the processor", "is slow: its event loop is late by",
                          CAUSE_MEMBER_PROCESSOR_SLOW},
    [TIMING_LINKS] = {"links", "the network", "is slow: a round trip over its quickest link takes",
                      CAUSE_MEMBER_LINKS_SLOW},
};

static const struct raft_configuration *members(const struct member *me)
{
    return raft_configuration_latest(replica_raft(me->replica));
}

static const char *shown_time(uint64_t time_us, char out[TIME_BYTES])
{
    const double ms = (double)time_us / 1000;
    if (time_us == TIMING_NEVER)
        return "for ever";
    if (ms >= 2000)
        snprintf(out, TIME_BYTES, "%.1f s", ms / 1000);
    else
        snprintf(out, TIME_BYTES, ms >= 10 ? "%.0f ms" : "%.1f ms", ms);
    return out;
}

bool member_has_caught_up(const struct member *me)
{
    return member_has_replica(me) && replica_lag_us(me->replica, clock_now_us()) != TIMING_NEVER;
}

/* ---- what is slow ---- */

/* The distance between zones is intended. */
static bool crosses_zones(const struct member *me, raft_id from, raft_id to)
{
    const char *a = replica_zone_of(me->replica, from), *b = replica_zone_of(me->replica, to);
    return a[0] && b[0] && strcmp(a, b) != 0;
}

static struct timing_comparison compare_member(const struct member *me, raft_id id,
                                               enum timing_resource resource)
{
    struct timing_comparison found = timing_compare(replica_timings(me->replica), id, resource);
    const struct raft_configuration *c = members(me);
    bool has_neighbour = false;
    for (uint32_t i = 0; i < c->count; i++)
        has_neighbour |= c->members[i].id != id && !crosses_zones(me, id, c->members[i].id);
    found.slow &= resource != TIMING_LINKS || has_neighbour;
    return found;
}

static struct timing_comparison compare_link(const struct member *me, raft_id from, raft_id to)
{
    struct timing_comparison found = timing_compare_link(replica_timings(me->replica), from, to);
    found.slow &= !crosses_zones(me, from, to);
    return found;
}

static bool slows_its_links(const struct member *me, raft_id id)
{
    return compare_member(me, id, TIMING_PROCESSOR).slow ||
           compare_member(me, id, TIMING_LINKS).slow;
}

/* ---- /health ---- */

static enum peer_trouble trouble_of(const struct member *me, raft_id id)
{
    return peer_trouble_of(&availability_view(me)->troubles, id);
}

/* Returns what explains that a slow member still leads, or "". */
static const char *reason_to_stay(const struct member *me, raft_id id)
{
    const struct timing_table *t = replica_timings(me->replica);
    bool all_rest = id == raft_leader(replica_raft(me->replica));
    for (uint32_t i = 0; i < t->count; i++)
        all_rest &= t->rows[i].id == id || t->rows[i].rests ||
                    !raft_configuration_is_voter(members(me), t->rows[i].id);
    return all_rest ? "; it waits longer with a hand-over because the others have lately been slow "
                      "too, but raftkv-ctl leader transfer can move the leadership now"
                    : "";
}

static void describe_resources(const struct member *me, raft_id id, struct problems *problems)
{
    const char *name = member_name_of(me, id);
    char own[TIME_BYTES], peers[TIME_BYTES];
    for (enum timing_resource r = 0; r < TIMING_RESOURCES; r++) {
        const struct timing_comparison c = compare_member(me, id, r);
        if (c.slow)
            problems_add(problems, PROBLEM_WARNING, resources[r].cause, name,
                         "%s of %s %s %s, against %s at its peers%s", resources[r].subject, name,
                         resources[r].predicate, shown_time(c.own_us, own),
                         shown_time(c.peers_us, peers), reason_to_stay(me, id));
    }
}

static bool describe_lag(const struct member *me, raft_id id, struct problems *problems)
{
    const struct timing_row *row = timing_row_of(replica_timings(me->replica), id);
    const char *name = member_name_of(me, id);
    char lag[TIME_BYTES];
    if (!health_trails(availability_view(me), id))
        return false;
    if (row && row->lag_us != TIMING_NEVER)
        problems_add(problems, PROBLEM_FAILURE, CAUSE_MEMBER_LAGS, name,
                     "%s lags behind the leader by %s", name, shown_time(row->lag_us, lag));
    else
        problems_add(problems, PROBLEM_FAILURE, CAUSE_MEMBER_LAGS, name,
                     "%s has not caught up with the leader yet", name);
    return true;
}

/* Returns whether all links of a member with several have this fault, so that the member itself is its cause. */
static bool all_links_are(const struct member *me, raft_id id, enum link_state state)
{
    const struct raft_configuration *c = members(me);
    uint32_t count = 0;
    for (uint32_t i = 0; i < c->count; i++)
        if (timing_link_of(replica_timings(me->replica), id, c->members[i].id).state == state)
            count++;
    return count > 1 && count == c->count - 1;
}

static bool describe_link(const struct member *me, raft_id from, raft_id to,
                          struct problems *problems)
{
    const enum link_state state = timing_link_of(replica_timings(me->replica), from, to).state;
    const struct timing_comparison c = compare_link(me, from, to);
    const char *a = member_name_of(me, from), *b = member_name_of(me, to);
    const char *culprit = all_links_are(me, from, state) == all_links_are(me, to, state) ? nullptr
                          : all_links_are(me, from, state)                               ? a
                                                                                         : b;
    const bool too_slow = c.own_us > me->options.election_timeout_ms * 1000;
    char own[TIME_BYTES], peers[TIME_BYTES];
    if (state == LINK_DOWN)
        problems_add(problems, PROBLEM_FAILURE, CAUSE_LINK_DOWN, culprit,
                     "the link between %s and %s is down, in at least one direction", a, b);
    else if (state == LINK_DROPS_LARGE)
        problems_add(problems, PROBLEM_FAILURE, CAUSE_LINK_DROPS_LARGE, culprit,
                     "the link between %s and %s carries small messages, but drops large ones", a,
                     b);
    else if (too_slow)
        problems_add(problems, PROBLEM_FAILURE, CAUSE_LINK_SLOW, nullptr,
                     "the link between %s and %s is too slow for an election: a round trip takes "
                     "%s, which exceeds the election timeout",
                     a, b, shown_time(c.own_us, own));
    else if (c.slow && !slows_its_links(me, from) && !slows_its_links(me, to))
        problems_add(problems, PROBLEM_WARNING, CAUSE_LINK_SLOW, nullptr,
                     "the link between %s and %s is slow: a round trip takes %s, against %s on the "
                     "quickest link",
                     a, b, shown_time(c.own_us, own), shown_time(c.peers_us, peers));
    return state != LINK_WORKS || too_slow;
}

/* A member that does not answer the leader is reported as such, and not once for each of its links. */
bool timings_describe(const struct member *me, struct problems *problems)
{
    const struct raft_configuration *c = members(me);
    bool fails = false;
    for (uint32_t i = 0; i < c->count && raft_leader(replica_raft(me->replica)) != 0; i++) {
        const raft_id id = c->members[i].id;
        if (trouble_of(me, id) == PEER_SILENT)
            continue;
        describe_resources(me, id, problems);
        if (trouble_of(me, id) == PEER_WELL)
            fails |= describe_lag(me, id, problems);
        for (uint32_t k = i + 1; k < c->count; k++)
            if (trouble_of(me, c->members[k].id) != PEER_SILENT)
                fails |= describe_link(me, id, c->members[k].id, problems);
    }
    return fails;
}

/* ---- the API ---- */

/* Returns whether this node is paused, or isolated by an injected fault. Such a node need not wait
 * for its link probes to fail, and its rows of the other members are out of date. */
static bool is_cut_off(const struct member *me)
{
    return member_paused(me) || (me->faults && faults_have(me->faults, API_FAULT_ISOLATE));
}

static const struct timing_row *present_row(const struct member *me, raft_id id)
{
    return id != me->id && is_cut_off(me) ? nullptr
                                          : timing_row_of(replica_timings(me->replica), id);
}

static struct api_link_timings link_for_api(const struct member *me, raft_id from, raft_id to)
{
    static const char *const states[LINK_STATES] = {
        [LINK_WORKS] = "ok", [LINK_DROPS_LARGE] = "drops_large", [LINK_DOWN] = "down"};
    const struct timing_link link =
        is_cut_off(me) ? (struct timing_link){.state = LINK_DOWN}
                       : timing_link_measured(replica_timings(me->replica), from, to);
    const bool works = link.state == LINK_WORKS;
    return (struct api_link_timings){
        .ends = {member_name_of(me, from), member_name_of(me, to)},
        .state = works && compare_link(me, from, to).slow ? "slow" : states[link.state],
        .works = works,
        .round_trip_us = works && link.round_trip_us > 0 ? link.round_trip_us : UINT64_MAX};
}

static struct api_member_timings member_for_api(const struct member *me,
                                                const struct timing_row *row)
{
    const struct raft_configuration *c = members(me);
    const bool votes = raft_configuration_is_voter(c, row->id);
    struct api_member_timings m = {
        .name = member_name_of(me, row->id),
        .is_self = row->id == me->id,
        .sync_us = row->sync_us > 0 ? row->sync_us : UINT64_MAX,
        .pause_us = row->pause_us > 0 ? row->pause_us : UINT64_MAX,
        .lag_us = row->lag_us,
        .commit_us = votes ? timing_commit_us(replica_timings(me->replica), c, UINT32_MAX, row->id)
                           : UINT64_MAX};
    for (enum timing_resource r = 0; r < TIMING_RESOURCES; r++) {
        m.resources[r].name = resources[r].name;
        m.resources[r].slow = compare_member(me, row->id, r).slow;
    }
    return m;
}

/* A link is left out if neither of its ends has a row, because nothing is known of it then. */
void member_timings(const struct member *me, struct api_timing_table *out)
{
    out->member_count = out->link_count = 0;
    if (!member_has_replica(me))
        return;
    const struct raft_configuration *c = members(me);
    for (uint32_t i = 0; i < c->count; i++) {
        const struct timing_row *row = present_row(me, c->members[i].id);
        if (row)
            out->members[out->member_count++] = member_for_api(me, row);
        for (uint32_t k = i + 1; k < c->count; k++)
            if (row || present_row(me, c->members[k].id))
                out->links[out->link_count++] =
                    link_for_api(me, c->members[i].id, c->members[k].id);
    }
}

/* ---- the log ---- */

void timings_say_hand_over(struct member *me, raft_id to)
{
    static const char *const abstentions[] = {
        [LEADERSHIP_SLOW] =
            "another voter would commit far sooner, but cannot be brought up to date",
        [LEADERSHIP_STUCK] = "its entries do not reach the other members, although those answer",
        [LEADERSHIP_DAMAGED] =
            "its state is damaged, and a sound voter needs entries that its log no longer has"};
    const struct timing_table *t = replica_timings(me->replica);
    char own[TIME_BYTES], other[TIME_BYTES];
    struct replica_stats stats;
    replica_stats(me->replica, &stats);
    const bool is_new = stats.slow_hand_overs != me->slow_hand_overs_said;
    me->slow_hand_overs_said = stats.slow_hand_overs;
    if (to == 0)
        log_warn("leadership handed over",
                 "what=\"%s, so this leader steps down, and abstains from the next elections\"",
                 abstentions[replica_abstains_for(me->replica)]);
    else if (is_new)
        log_warn("leadership handed over",
                 "to=%s what=\"a commit takes %s under this leader, and would take %s under that "
                 "member; /health says what is slow\"",
                 member_name_of(me, to),
                 shown_time(timing_commit_us(t, members(me), UINT32_MAX, me->id), own),
                 shown_time(timing_commit_us(t, members(me), UINT32_MAX, to), other));
}
