/*
 * A limit on the bytes that are under way to a receiver, which follows the measured rate and round trip.
 *
 * Bytes are sent in flights, such as one append. The time of a flight gives the rate, and that of a small one the round trip.
 * The window holds what that rate delivers in two round trips plus a permitted delay. More would only wait in a queue, where
 * nothing can overtake it. The second round trip is for a flight that must wait for the sync of the one before.
 *
 * Neither a slow disk nor a long distance may pass for a narrow link, and large flights alone cannot tell them apart. The
 * receiver therefore reports how long it has held each flight, and the times of heartbeats, called echoes, give the distance.
 */
#ifndef RAFTKV_REPLICA_FLOW_WINDOW_H
#define RAFTKV_REPLICA_FLOW_WINDOW_H

#include <stdint.h>

enum { FLOW_WINDOW_MIN_BYTES = 8 << 10 }; /* of a real node */

struct flow_rules {
    uint64_t min_bytes;   /* the smallest window; 0 means no limit */
    uint64_t first_bytes; /* the window before anything has been measured */
    uint64_t delay_us;
    /* A lower bound of the round trip that is known without the echoes, or 0. */
    uint64_t round_trip_us;
};

/* The window to one receiver. Initialize it with zeros. */
struct flow_window {
    uint64_t bytes, confirmed_us; /* the measured size, and when a flight last supported it */
    uint64_t in_flight, delivered;
    /* The start and the end of the latest delivered flight, or the time at which the window was
     * last empty. */
    uint64_t last_began_us, last_ended_us;
    struct flow_sample {
        uint64_t bytes, took_us;
    } latest; /* the latest delivered flight, with the bytes that were ahead of it */
    uint64_t round_trip_us;
    uint64_t small_took_us, small_ended_us; /* of the latest small flight that was timed */
    /* The least echo since the window was last empty, and in each of the two such periods before; 0 if there was none. */
    uint64_t echoes_us[3];
    /* When a flight last found the window nearly empty, and when one last filled it. */
    uint64_t low_us, full_us;
};

struct flow_flight {
    uint64_t bytes, began_us;
    uint64_t ahead, delivered; /* `in_flight` and `delivered` of the window at that time */
    uint64_t last_began_us, last_ended_us; /* likewise */
    uint64_t held_us; /* how long the receiver kept it after its arrival; 0 if that is not known */
};

uint64_t flow_window_size(const struct flow_window *w, struct flow_rules rules, uint64_t now_us);
/* Returns whether a further flight may begin. It may be of any size, so one is always possible. */
bool flow_window_is_open(const struct flow_window *w, struct flow_rules rules, uint64_t now_us);
/* Returns how long a further flight would take, judging by the latest one, or 0 if there was none. */
uint64_t flow_window_expected_us(const struct flow_window *w, uint64_t bytes);
struct flow_flight flow_window_begin(struct flow_window *w, struct flow_rules rules, uint64_t bytes,
                                     uint64_t now_us);
void flow_window_end(struct flow_window *w, struct flow_rules rules, const struct flow_flight *f,
                     bool delivered, uint64_t now_us);
/* After the end of a delivered flight, lets the window hold what its rate delivers in `wanted_us`, but at most `most_bytes`. */
void flow_window_widen(struct flow_window *w, const struct flow_flight *f, uint64_t wanted_us,
                       uint64_t most_bytes, uint64_t now_us);
/* Notes the round trip of a small message that takes the same link, and that the receiver answers at once. */
void flow_window_echo(struct flow_window *w, uint64_t took_us);
/* Returns the round trip of the link without the window's own queue, or 0 if it is not known yet. */
uint64_t flow_window_distance_us(const struct flow_window *w);

#endif
