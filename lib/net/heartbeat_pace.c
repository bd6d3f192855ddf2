/* The pace of heartbeats; see heartbeat_pace.h. */
#include "lib/net/heartbeat_pace.h"

#include <sys/param.h>

enum {
    /* A link is narrow for NARROW_AFTER_US if a transfer takes longer than both of these. */
    NARROW_US = 200000,
    NARROW_US_A_BYTE = 4,
    NARROW_AFTER_US = 2000000,
    /* It is narrow for a period if the round trip exceeds the shortest of the last period by this much. One that has merely
     * become longer thus counts as narrow for two periods at most. */
    NARROW_QUEUE_US = 100000,
    PERIOD_US = 10000000,
    NARROW_HEARTBEATS = 3, /* those of one election timeout on such a link */
    NARROW_IN_FLIGHT = 4,  /* each further one would need a connection, and with TLS a handshake */
    SILENT_GAP_MAX_US = 500000,
    /* A round trip above 1/N of the election timeout is that of a queue, in which TCP may pause for several of them. */
    QUEUE_SHARE = 4,
    QUEUE_ROUND_TRIPS = 4,
    DELAY_MAX_US = 2000000,
    DELAY_MEMORY_US = 5000000, /* TCP empties the queue after each loss, and then fills it again */
};

void heartbeat_pace_note_transfer(struct heartbeat_pace *p, uint64_t bytes, uint64_t took_us,
                                  uint64_t now_us)
{
    if (took_us > MAX(NARROW_US, bytes * NARROW_US_A_BYTE))
        p->narrow_until_us = MAX(p->narrow_until_us, now_us + NARROW_AFTER_US);
}

bool heartbeat_pace_is_late(uint64_t took_us, uint64_t election_us)
{
    return took_us > MIN(NARROW_QUEUE_US, election_us / QUEUE_SHARE);
}

/* Returns the shortest time of the last period or two. */
static uint64_t note_quickest(struct heartbeat_pace *p, uint64_t took_us, uint64_t now_us)
{
    if (now_us >= p->period_end_us) {
        p->quickest_us[1] = p->quickest_us[0] ? p->quickest_us[0] : took_us;
        p->quickest_us[0] = took_us;
        p->period_end_us = now_us + PERIOD_US;
    }
    p->quickest_us[0] = MIN(p->quickest_us[0], took_us);
    return MIN(p->quickest_us[0], p->quickest_us[1]);
}

void heartbeat_pace_note_reply(struct heartbeat_pace *p, uint64_t took_us, uint64_t round_trip_us,
                               uint64_t election_us, uint64_t now_us)
{
    const uint64_t quickest_us = note_quickest(p, MAX(took_us, 1), now_us);
    const uint64_t on_link_us = MIN(took_us, round_trip_us);
    const uint64_t delay_us = on_link_us > election_us / QUEUE_SHARE
                                  ? MIN(QUEUE_ROUND_TRIPS * on_link_us, DELAY_MAX_US)
                                  : 0;
    p->replied_us = now_us;
    p->silent_gap_us = 0;
    if (on_link_us > quickest_us + NARROW_QUEUE_US && now_us >= p->narrow_until_us)
        p->narrow_until_us = now_us + PERIOD_US;
    if (delay_us >= p->delay_us || now_us >= p->delay_until_us) {
        p->delay_us = delay_us;
        p->delay_until_us = now_us + DELAY_MEMORY_US;
    }
}

void heartbeat_pace_note_timeout(struct heartbeat_pace *p, uint64_t took_us, uint64_t now_us)
{
    if (p->replied_us + took_us <= now_us)
        p->silent_gap_us = MIN(took_us / NARROW_IN_FLIGHT, SILENT_GAP_MAX_US);
}

void heartbeat_pace_adopt_delay(struct heartbeat_pace *p, uint64_t delay_us)
{
    p->delay_us = MIN(delay_us, DELAY_MAX_US);
    p->delay_until_us = 0;
}

bool heartbeat_pace_admits(struct heartbeat_pace *p, unsigned in_flight, uint64_t election_us,
                           uint64_t now_us)
{
    if (now_us < p->narrow_until_us && (now_us < p->next_us || in_flight >= NARROW_IN_FLIGHT))
        return false;
    if (in_flight > 0 && now_us < p->sent_us + p->silent_gap_us)
        return false;
    p->sent_us = now_us;
    p->next_us = now_us + election_us / NARROW_HEARTBEATS;
    return true;
}
