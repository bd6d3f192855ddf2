/* The metrics of this member's own timings. Those of the others are theirs to export. */
#include <math.h>

#include "lib/base/mem.h"
#include "lib/member/timings.h"
#include "lib/server/metrics_internal.h"

static double seconds(uint64_t time_us)
{
    return time_us == UINT64_MAX ? NAN : (double)time_us / 1e6;
}

static void add_member(const struct api_member_timings *m, struct samples *out)
{
    const struct metric table[] = {
        {"raftkv_sync_seconds", "gauge", "the usual time of a recent write of the log",
         seconds(m->sync_us)},
        {"raftkv_pause_seconds", "gauge", "the usual recent delay of the event loop",
         seconds(m->pause_us)},
        {"raftkv_lag_seconds", "gauge", "how far this node is behind its leader",
         seconds(m->lag_us)},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
    for (size_t i = 0; i < API_RESOURCES; i++)
        metrics_add_labelled(
            out,
            &(struct metric){"raftkv_slow", "gauge",
                             "1 if this resource is far slower here than at the other members",
                             m->resources[i].slow},
            "resource", m->resources[i].name);
}

static const char *other_end(const struct api_link_timings *link, const char *self)
{
    return link->ends[0] == self ? link->ends[1] : link->ends[1] == self ? link->ends[0] : nullptr;
}

static void add_links(const struct api_timing_table *t, const char *self, struct samples *out)
{
    struct metric up = {"raftkv_link_up", "gauge",
                        "1 if the link to this member carries large messages in both directions",
                        0};
    struct metric round_trip = {"raftkv_link_round_trip_seconds", "gauge",
                                "the round trip of a message above one packet", 0};
    for (uint32_t i = 0; i < t->link_count; i++) {
        up.value = t->links[i].works;
        if (other_end(&t->links[i], self))
            metrics_add_labelled(out, &up, "peer", other_end(&t->links[i], self));
    }
    for (uint32_t i = 0; i < t->link_count; i++) {
        round_trip.value = seconds(t->links[i].round_trip_us);
        if (other_end(&t->links[i], self) && !isnan(round_trip.value))
            metrics_add_labelled(out, &round_trip, "peer", other_end(&t->links[i], self));
    }
}

void metrics_timings(const struct server *s, const struct replica *replica, struct samples *out)
{
    struct api_timing_table *t = mem_alloc(sizeof(*t));
    struct replica_stats stats;
    replica_stats(replica, &stats);
    const struct metric hand_overs = {"raftkv_slow_hand_overs_total", "counter",
                                      "times that this node gave up leadership because it was slow",
                                      (double)stats.slow_hand_overs};
    metrics_add(out, &hand_overs, 1);
    member_timings(s->member, t);
    for (uint32_t i = 0; i < t->member_count; i++) {
        if (t->members[i].is_self) {
            add_member(&t->members[i], out);
            add_links(t, t->members[i].name, out);
        }
    }
    mem_free(t);
}
