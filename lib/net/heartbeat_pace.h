/*
 * Adapts the heartbeats to one peer to its link. This uses no clock or I/O.
 *
 * A link is narrow while a transfer crosses it slowly, or while heartbeats queue on it. It then gets fewer of them. If its queue
 * is long, each heartbeat also announces how late the next one may be.
 *
 * A silent peer gets fewer too. Each needs a new connection then, and so many handshakes could keep a narrow link full for ever.
 */
#ifndef RAFTKV_NET_HEARTBEAT_PACE_H
#define RAFTKV_NET_HEARTBEAT_PACE_H

#include <stdint.h>

/* The pace of the heartbeats to one peer. Initialize it with zeros. */
struct heartbeat_pace {
    uint64_t narrow_until_us;
    uint64_t next_us; /* the earliest time of the next heartbeat on a narrow link */
    /* The shortest time of a heartbeat in this period, and in the last; 0 if there was none. */
    uint64_t quickest_us[2];
    uint64_t period_end_us;
    uint64_t delay_us;            /* by which the next heartbeat may be late, or 0 */
    uint64_t delay_until_us;      /* `delay_us` does not fall before this time */
    uint64_t sent_us, replied_us; /* of the latest heartbeat, and of the latest reply */
    uint64_t silent_gap_us;       /* between heartbeats while the peer is silent, or 0 */
};

/* So many bytes have been on their way to the peer for so long. */
void heartbeat_pace_note_transfer(struct heartbeat_pace *p, uint64_t bytes, uint64_t took_us,
                                  uint64_t now_us);
/* Returns whether heartbeat_pace_note_reply needs the kernel's round trip for a heartbeat that took so long. */
bool heartbeat_pace_is_late(uint64_t took_us, uint64_t election_us);
/* `round_trip_us` is the kernel's, or 0. It tells a queue on the link from a pause of the peer. */
void heartbeat_pace_note_reply(struct heartbeat_pace *p, uint64_t took_us, uint64_t round_trip_us,
                               uint64_t election_us, uint64_t now_us);
/* Reports that a heartbeat has timed out after `took_us`. */
void heartbeat_pace_note_timeout(struct heartbeat_pace *p, uint64_t took_us, uint64_t now_us);
/* Takes over the delay that the leader announces. A follower calls this, because it sends no
 * heartbeats of its own. */
void heartbeat_pace_adopt_delay(struct heartbeat_pace *p, uint64_t delay_us);
/* Returns whether a heartbeat is to be sent beside `in_flight` small messages, and if so counts it as sent. */
bool heartbeat_pace_admits(struct heartbeat_pace *p, unsigned in_flight, uint64_t election_us,
                           uint64_t now_us);

#endif
