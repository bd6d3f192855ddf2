/* The part of doctor that judges how the voters are spread over zones. */
#include <string.h>

#include "lib/doctor/doctor_internal.h"

/* With `zone` NULL, counts all voters. The zone "" holds those whose zone is not known. */
static unsigned voters_in(const struct api_status *s, const char *zone)
{
    unsigned count = 0;
    for (uint32_t i = 0; i < s->member_count; i++)
        count += strcmp(s->members[i].role, "learner") != 0 &&
                 (!zone || strcmp(s->members[i].zone, zone) == 0);
    return count;
}

static unsigned majority_of(const struct api_status *s)
{
    return voters_in(s, nullptr) / 2 + 1;
}

static bool is_first_in_zone(const struct api_status *s, uint32_t member)
{
    for (uint32_t i = 0; i < member; i++)
        if (strcmp(s->members[i].zone, s->members[member].zone) == 0)
            return false;
    return s->members[member].zone[0] != '\0';
}

/* A cluster whose voters share one zone is not reported here, because it does not try to survive the
 * loss of that zone. */
void doctor_examine_zones(struct doctor *d)
{
    const struct api_status *s = &d->status;
    const unsigned all = voters_in(s, nullptr);
    struct err what;
    for (uint32_t i = 0; i < s->member_count; i++) {
        const char *zone = s->members[i].zone;
        unsigned there = voters_in(s, zone);
        if (!is_first_in_zone(s, i) || there == all || all - there >= majority_of(s))
            continue;
        err_set(&what, 0,
                "the zone %s has %u of the %u voters, so losing that zone loses the majority", zone,
                there, all);
        doctor_find(d, CAUSE_ZONE_HAS_MAJORITY, "cluster", what.text,
                    "spread the voters over at least three zones, so that each has fewer than half "
                    "of them; with only two sites, keep the voters in one and run a standby "
                    "cluster in the other");
    }
    if (s->preferred_zone[0] && voters_in(s, s->preferred_zone) == 0) {
        err_set(&what, 0, "the preferred zone %s has no voter, so the leader cannot move there",
                s->preferred_zone);
        doctor_find(d, CAUSE_ZONE_WITHOUT_VOTER, "cluster", what.text,
                    "start a voter with that --zone, or run: raftkv-ctl leader prefer --clear");
    }
}

void doctor_note_zones(struct doctor *d)
{
    const struct api_status *s = &d->status;
    const struct api_member *leader = status_leader(s);
    const unsigned all = voters_in(s, nullptr), unknown = voters_in(s, "");
    struct err text;
    if (!leader || unknown == all)
        return;
    const unsigned near = voters_in(s, leader->zone);
    if (unknown > 0)
        err_set(&text, 0,
                "the zone of %u of the %u voters is not known, so doctor cannot tell whether the "
                "cluster survives the loss of any one zone; start every member with --zone",
                unknown, all);
    else if (near == all)
        err_set(&text, 0, "all voters are in the zone %s, so the cluster stops if it is lost",
                leader->zone);
    else if (near < majority_of(s))
        err_set(&text, 0,
                "each commit waits for another zone, because the leader's zone %s has %u of the "
                "%u voters that a majority needs",
                leader->zone, near, majority_of(s));
    if (unknown > 0 || near == all || near < majority_of(s))
        doctor_note(d,
                    unknown > 0   ? CAUSE_ZONES_UNKNOWN
                    : near == all ? CAUSE_SINGLE_ZONE
                                  : CAUSE_COMMITS_CROSS_ZONES,
                    text.text);
    if (leader_is_outside_zone(s) && voters_in(s, s->preferred_zone) > 0) {
        err_set(&text, 0,
                "the leader %s is outside the preferred zone %s; it hands over once a voter there "
                "has been healthy for long enough",
                leader->name, s->preferred_zone);
        doctor_note(d, CAUSE_LEADER_OUTSIDE_ZONE, text.text);
    }
}
