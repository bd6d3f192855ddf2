/* The window of bytes in flight; see flow_window.h. */
#include "lib/replica/flow_window.h"

#include <sys/param.h>

enum {
    /* A link may have changed after so long, so a larger window than the first must be earned again. */
    CONFIRMED_US = 5000000,
    /* A window that is always full hides that the round trip has become shorter. After so long, it is drained to 1/N. */
    FULL_US = 2000000,
    DRAINED_SHARE = 4,
    /* A shaper lets a first burst pass at any speed, so a flight justifies at most so many times the bytes that it has seen. */
    GROWTH_MAX = 4,
    WINDOW_MAX = 1 << 30,
};

uint64_t flow_window_size(const struct flow_window *w, struct flow_rules rules, uint64_t now_us)
{
    const uint64_t first = rules.first_bytes;
    if (rules.min_bytes == 0)
        return UINT64_MAX;
    if (w->bytes == 0)
        return first;
    return now_us > w->confirmed_us + CONFIRMED_US ? MIN(w->bytes, first) : w->bytes;
}

static uint64_t least_known(uint64_t a_us, uint64_t b_us)
{
    return a_us == 0 || b_us == 0 ? MAX(a_us, b_us) : MIN(a_us, b_us);
}

/* The distance is the least echo of the recent periods. An echo may have waited behind the window's
 * own bytes. Two periods in a row enclose a moment at which there were none. */
uint64_t flow_window_distance_us(const struct flow_window *w)
{
    const uint64_t *e = w->echoes_us;
    return e[1] == 0 ? 0 : least_known(e[0], least_known(e[1], e[2]));
}

static void end_echo_period(struct flow_window *w)
{
    uint64_t *e = w->echoes_us;
    if (w->in_flight > 0 || e[0] == 0)
        return;
    e[2] = e[1];
    e[1] = e[0];
    e[0] = 0;
}

void flow_window_echo(struct flow_window *w, uint64_t took_us)
{
    w->echoes_us[0] = least_known(w->echoes_us[0], MAX(took_us, 1));
    end_echo_period(w);
}

bool flow_window_is_open(const struct flow_window *w, struct flow_rules rules, uint64_t now_us)
{
    const uint64_t size = flow_window_size(w, rules, now_us);
    const bool drains = w->full_us > w->low_us + FULL_US &&
                        MAX(w->round_trip_us, flow_window_distance_us(w)) > rules.delay_us / 2;
    return w->in_flight < (drains ? size / DRAINED_SHARE : size);
}

/* The latest time may be mostly that of a sync, so it is extrapolated only as far as one flight lets the window grow. That flight may
 * also have overtaken those ahead of it, but a full window is meant to take two round trips. */
uint64_t flow_window_expected_us(const struct flow_window *w, uint64_t bytes)
{
    const struct flow_sample *s = &w->latest;
    const uint64_t total = w->in_flight + bytes;
    if (s->bytes == 0)
        return 0;
    return MAX(s->took_us * MIN(total, GROWTH_MAX * s->bytes) / s->bytes,
               2 * w->round_trip_us * MIN(total, w->bytes) / w->bytes);
}

struct flow_flight flow_window_begin(struct flow_window *w, struct flow_rules rules, uint64_t bytes,
                                     uint64_t now_us)
{
    if (w->in_flight == 0)
        w->last_began_us = w->last_ended_us = now_us;
    const struct flow_flight f = {bytes,        now_us,           w->in_flight,
                                  w->delivered, w->last_began_us, w->last_ended_us,
                                  .held_us = 0};
    const uint64_t size = flow_window_size(w, rules, now_us);
    if (w->in_flight <= size / DRAINED_SHARE)
        w->low_us = now_us;
    w->in_flight += bytes;
    if (w->in_flight >= size)
        w->full_us = now_us;
    return f;
}

/* A flight shares the link with every flight that overlaps it in time, including later ones on other connections. While many bytes
 * are in flight, its duration includes queueing, so it may only lower the estimate of the round trip. If the round trip has grown,
 * the window shrinks until few bytes are in flight. Two flights in a row must agree, because one may have met a pause. */
static void note_round_trip(struct flow_window *w, struct flow_rules rules,
                            const struct flow_flight *f, uint64_t took_us)
{
    if (MAX(MAX(f->ahead, w->in_flight), f->bytes) <= rules.min_bytes &&
        f->began_us >= w->small_ended_us) {
        w->round_trip_us = w->small_took_us > 0 ? MIN(w->small_took_us, took_us) : took_us;
        w->small_took_us = took_us;
        w->small_ended_us = f->began_us + took_us;
    }
    w->round_trip_us = MIN(w->round_trip_us, took_us);
}

/* Returns the time in which the bytes moved that were delivered during a flight. Flights often end together, so a short one may
 * see many bytes that set out long before it. They cannot have moved faster than they were sent, or than they were answered. */
static uint64_t interval_us(const struct flow_flight *f, uint64_t took_us)
{
    return MAX(f->began_us - MIN(f->last_began_us, f->began_us),
               f->began_us - MIN(f->last_ended_us, f->began_us) + took_us);
}

static uint64_t took_us_of(const struct flow_flight *f, uint64_t now_us)
{
    return now_us > f->began_us ? now_us - f->began_us : 1;
}

static uint64_t moved_during(const struct flow_window *w, const struct flow_flight *f)
{
    return MIN(w->delivered - MIN(f->delivered, w->delivered), WINDOW_MAX);
}

void flow_window_end(struct flow_window *w, struct flow_rules rules, const struct flow_flight *f,
                     bool delivered, uint64_t now_us)
{
    const uint64_t took_us = took_us_of(f, now_us);
    const uint64_t link_us = took_us - MIN(f->held_us, took_us - 1);
    w->in_flight -= MIN(f->bytes, w->in_flight);
    if (f->bytes == 0 || rules.min_bytes == 0)
        return;
    end_echo_period(w);
    if (delivered) {
        w->delivered += f->bytes;
        w->last_began_us = f->began_us;
        w->last_ended_us = now_us;
        w->latest = (struct flow_sample){f->ahead + f->bytes, took_us};
        note_round_trip(w, rules, f, took_us);
    }
    const uint64_t wanted_us =
        2 * MAX(w->round_trip_us, rules.round_trip_us + flow_window_distance_us(w)) +
        rules.delay_us;
    const uint64_t moved = moved_during(w, f);
    /* The link has at least each of these rates. The first is limited by the window itself while flights wait for a disk. */
    const uint64_t by_all = moved * wanted_us / interval_us(f, took_us);
    const uint64_t by_own = delivered ? f->bytes * wanted_us / link_us : 0;
    const uint64_t fitting = MAX(MIN(MAX(by_all, by_own), GROWTH_MAX * moved), rules.min_bytes);
    /* A flight that was on time may have had too little to carry, so it never shrinks the window. Of late ones that end
     * together, only the last has seen all that was delivered. */
    w->bytes = link_us > wanted_us ? fitting : MAX(fitting, flow_window_size(w, rules, now_us));
    if (fitting >= w->bytes / 2)
        w->confirmed_us = now_us;
}

void flow_window_widen(struct flow_window *w, const struct flow_flight *f, uint64_t wanted_us,
                       uint64_t most_bytes, uint64_t now_us)
{
    const uint64_t moved = moved_during(w, f);
    const uint64_t by_rate = moved * wanted_us / interval_us(f, took_us_of(f, now_us));
    const uint64_t fitting = MIN(MIN(by_rate, GROWTH_MAX * moved), most_bytes);
    w->bytes = MAX(w->bytes, fitting);
    if (fitting >= w->bytes / 2)
        w->confirmed_us = now_us;
}
