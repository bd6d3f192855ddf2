/* Conclusions from the timings of a cluster; see timing_table.h. */
#include "lib/replica/timing_table.h"

#include <sys/param.h>

enum {
    SLOW_FACTOR = 4,
    SLOW_MARGIN_US = 50000,
    APPEND_ROUND_TRIPS = 16, /* TCP needs up to so many for a large append, even on a wide link */
    BUSY_RATE = 50000,
    USUAL_PAUSE_US = 10000,
    PAUSES_IN_A_FIGURE = 2, /* a sample shows about half of a pause */
    TESTED_RATE_FACTOR = 2, /* a rate test holds until the leader sends this much more */
};

const struct timing_row *timing_row_of(const struct timing_table *t, raft_id id)
{
    for (uint32_t i = 0; i < t->count; i++)
        if (t->rows[i].id == id)
            return &t->rows[i];
    return nullptr;
}

static const struct timing_link *link_in_row(const struct timing_table *t, raft_id from, raft_id to)
{
    const struct timing_row *row = timing_row_of(t, from);
    for (uint32_t i = 0; row && i < row->link_count; i++)
        if (row->links[i].to == to)
            return &row->links[i];
    return nullptr;
}

/* Returns the link with the shorter of the round trips that its ends have measured, and stores the longer. */
static struct timing_link both_ends(const struct timing_table *t, raft_id from, raft_id to,
                                    uint64_t *longer_us)
{
    const struct timing_link *out = link_in_row(t, from, to), *back = link_in_row(t, to, from);
    *longer_us = 0;
    if (!out && !back)
        return (struct timing_link){.to = to};
    out = out ? out : back;
    back = back ? back : out;
    *longer_us = MAX(out->round_trip_us, back->round_trip_us);
    return (struct timing_link){to, MAX(out->state, back->state),
                                MIN(out->round_trip_us, back->round_trip_us)};
}

struct timing_link timing_link_measured(const struct timing_table *t, raft_id from, raft_id to)
{
    uint64_t longer_us;
    struct timing_link link = both_ends(t, from, to, &longer_us);
    link.round_trip_us = link.round_trip_us > 0 ? longer_us : 0;
    return link;
}

struct timing_link timing_link_of(const struct timing_table *t, raft_id from, raft_id to)
{
    const struct timing_suspect *s = &t->suspect;
    struct timing_link link = timing_link_measured(t, from, to);
    if (link.round_trip_us > 0 && (from == s->id || to == s->id))
        link.round_trip_us = s->confirmed ? MAX(link.round_trip_us, s->own_us) : s->others_us;
    return link;
}

struct timing_suspect timing_suspect_of(const struct timing_table *t,
                                        const struct raft_configuration *c)
{
    const raft_id leader = t->leader;
    const struct timing_row *row = timing_row_of(t, leader);
    struct timing_suspect s = {leader, TIMING_NEVER, TIMING_NEVER, false};
    uint64_t tested_rate = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        const struct raft_member *a = &c->members[i];
        const struct timing_row *other = a->id != leader ? timing_row_of(t, a->id) : nullptr;
        tested_rate = MAX(tested_rate, other ? other->tested_rate : 0);
        for (const struct raft_member *b = a + 1; b < c->members + c->count; b++) {
            const struct timing_link link = timing_link_measured(t, a->id, b->id);
            uint64_t *quickest_us = a->id == leader || b->id == leader ? &s.own_us : &s.others_us;
            if (a->flags & b->flags & RAFT_VOTER && link.state == LINK_WORKS &&
                link.round_trip_us > 0)
                *quickest_us = MIN(*quickest_us, link.round_trip_us);
        }
    }
    if (!row || s.own_us == TIMING_NEVER || s.others_us == TIMING_NEVER)
        return (struct timing_suspect){};
    if (row->append_us / APPEND_ROUND_TRIPS > s.others_us)
        s.own_us = MAX(s.own_us, row->append_us);
    s.confirmed = timing_far_exceeds(s.own_us, s.others_us + row->pause_us) && tested_rate > 0 &&
                  row->send_rate <= TESTED_RATE_FACTOR * tested_rate;
    return timing_far_exceeds(s.own_us, s.others_us) ? s : (struct timing_suspect){};
}

bool timing_keeps_up(const struct timing_table *t, raft_id id, raft_id leader)
{
    const struct timing_row *row = timing_row_of(t, id), *first = timing_row_of(t, leader);
    const uint64_t excused_us = first && first->lag_us != TIMING_NEVER ? first->lag_us : 0;
    return !row || id == leader || row->lag_us <= excused_us + TIMING_KEEPS_UP_US;
}

bool timing_far_exceeds(uint64_t time_us, uint64_t other_us)
{
    return other_us < time_us / SLOW_FACTOR && time_us - other_us > SLOW_MARGIN_US;
}

/* ---- pauses ---- */

static uint64_t pauses_of(const struct timing_row *row)
{
    return row && row->pause_us > USUAL_PAUSE_US ? PAUSES_IN_A_FIGURE * row->pause_us : 0;
}

uint64_t timing_inherited_us(const struct timing_table *t, raft_id leader, raft_id successor)
{
    const struct timing_row *row = timing_row_of(t, successor);
    return successor == leader || (row && row->has_spare_processor)
               ? 0
               : pauses_of(timing_row_of(t, leader));
}

uint64_t timing_rate_to_test(const struct timing_table *t, const struct raft_configuration *c,
                             raft_id follower)
{
    const struct timing_row *row = timing_row_of(t, t->leader);
    return pauses_of(row) > 0 && raft_configuration_is_voter(c, follower) &&
                   timing_far_exceeds(timing_commit_us(t, c, UINT32_MAX, t->leader),
                                      timing_commit_us(t, c, UINT32_MAX, follower))
               ? row->processor_rate
               : 0;
}

/* ---- majorities ---- */

static uint32_t voters_of(const struct raft_configuration *c)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < c->count; i++)
        voters |= c->members[i].flags & RAFT_VOTER ? 1U << i : 0;
    return voters;
}

static int size_of(uint32_t set)
{
    int size = 0;
    for (; set != 0; set &= set - 1)
        size++;
    return size;
}

static int majority_of(const struct raft_configuration *c)
{
    return size_of(voters_of(c)) / 2 + 1;
}

static void insert_sorted(uint64_t *list, int count, uint64_t value)
{
    for (; count > 0 && list[count - 1] > value; count--)
        list[count] = list[count - 1];
    list[count] = value;
}

static uint64_t sync_of(const struct timing_table *t, raft_id id)
{
    const struct timing_row *row = timing_row_of(t, id);
    return row ? row->sync_us : 0;
}

/* A leader applies only what is on its own disk, so its sync counts even if the others form a majority. */
uint64_t timing_commit_us(const struct timing_table *t, const struct raft_configuration *c,
                          uint32_t able, raft_id leader)
{
    const struct timing_row *own = timing_row_of(t, leader);
    const uint32_t voters = voters_of(c) & able;
    const int needed = majority_of(c) - 1;
    uint64_t times_us[RAFT_MEMBERS_MAX];
    int count = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        const raft_id id = c->members[i].id;
        const struct timing_link link = timing_link_of(t, leader, id);
        if (voters >> i & 1 && id != leader && link.state == LINK_WORKS)
            insert_sorted(times_us, count++, link.round_trip_us + sync_of(t, id));
    }
    if (count < needed)
        return TIMING_NEVER;
    const uint64_t others_us = needed > 0 ? times_us[needed - 1] : 0;
    return own ? MAX(own->sync_us, others_us) + own->pause_us : others_us;
}

static bool has_centre(const uint32_t reached[RAFT_MEMBERS_MAX], uint32_t left, int majority)
{
    for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (left >> i & 1 && size_of(reached[i] & left) >= majority)
            return true;
    return false;
}

int timing_tolerance(const struct timing_table *t, const struct raft_configuration *c,
                     uint32_t able, uint64_t election_us)
{
    const uint32_t voters = voters_of(c) & able;
    const int majority = majority_of(c);
    uint32_t reached[RAFT_MEMBERS_MAX] = {};
    bool complete = true;
    for (uint32_t i = 0; i < c->count; i++) {
        for (uint32_t k = 0; k < c->count; k++) {
            const struct timing_link link = timing_link_of(t, c->members[i].id, c->members[k].id);
            reached[i] |=
                link.state == LINK_WORKS && link.round_trip_us <= election_us ? 1U << k : 0;
        }
        complete &= !(voters >> i & 1) || (reached[i] & voters) == voters;
    }
    int tolerance = size_of(voters) - majority;
    for (uint32_t left = voters; !complete && left != 0 && tolerance > 0;
         left = (left - 1) & voters) {
        const int failed = size_of(voters & ~left);
        if (failed <= tolerance && !has_centre(reached, left, majority))
            tolerance = failed - 1;
    }
    return MAX(tolerance, 0);
}

/* ---- outliers ---- */

/* Returns TIMING_NEVER if none of the member's links works. */
static uint64_t figure_of(const struct timing_table *t, const struct timing_row *row,
                          enum timing_resource resource)
{
    uint64_t quickest_us = TIMING_NEVER;
    if (resource != TIMING_LINKS)
        return resource == TIMING_DISK ? row->sync_us : row->pause_us;
    for (uint32_t i = 0; i < row->link_count; i++) {
        const struct timing_link link = timing_link_of(t, row->id, row->links[i].to);
        if (link.state == LINK_WORKS && link.round_trip_us > 0)
            quickest_us = MIN(quickest_us, link.round_trip_us);
    }
    return quickest_us;
}

static struct timing_comparison compare(const struct timing_table *t, const struct timing_row *row,
                                        enum timing_resource resource)
{
    const uint64_t own_us = figure_of(t, row, resource);
    uint64_t others_us[RAFT_MEMBERS_MAX];
    int count = 0;
    for (uint32_t i = 0; i < t->count; i++) {
        const uint64_t figure_us = figure_of(t, &t->rows[i], resource);
        if (&t->rows[i] != row && figure_us > 0 && figure_us != TIMING_NEVER)
            insert_sorted(others_us, count++, figure_us);
    }
    if (count == 0 || own_us == TIMING_NEVER)
        return (struct timing_comparison){};
    const uint64_t peers_us = others_us[(count - 1) / 2];
    const bool slow = resource == TIMING_PROCESSOR
                          ? timing_far_exceeds(own_us, peers_us)
                          : timing_far_exceeds(own_us - MIN(row->longest_pause_us, own_us),
                                               peers_us + pauses_of(row));
    return (struct timing_comparison){own_us, peers_us, slow};
}

struct timing_comparison timing_compare(const struct timing_table *t, raft_id id,
                                        enum timing_resource resource)
{
    const struct timing_row *row = timing_row_of(t, id);
    if (!row)
        return (struct timing_comparison){};
    struct timing_comparison c = compare(t, row, resource);
    c.slow &= resource == TIMING_PROCESSOR || !compare(t, row, TIMING_PROCESSOR).slow;
    return c;
}

struct timing_comparison timing_compare_link(const struct timing_table *t, raft_id from, raft_id to)
{
    const struct timing_link link = timing_link_of(t, from, to);
    uint64_t quickest_us = link.round_trip_us;
    for (uint32_t i = 0; i < t->count; i++)
        quickest_us = MIN(quickest_us, figure_of(t, &t->rows[i], TIMING_LINKS));
    const struct timing_row *leader = timing_row_of(t, t->leader);
    const bool may_be_filled =
        leader && leader->send_rate > BUSY_RATE && (from == t->leader || to == t->leader);
    uint64_t longer_us;
    const uint64_t agreed_us =
        MIN(link.round_trip_us, both_ends(t, from, to, &longer_us).round_trip_us);
    return (struct timing_comparison){link.round_trip_us, quickest_us,
                                      link.state == LINK_WORKS && !may_be_filled &&
                                          timing_far_exceeds(agreed_us, quickest_us)};
}
