#include "lib/policy/forward_window.h"

enum {
    RISE_PART = 32, /* in a wide window, the estimate rises by 1/N in each period */
    SLOW_PART = 3,  /* but at once by as much as keeps 1/N of FORWARD_WINDOW_RATE */
};

unsigned forward_window_size(const struct forward_window *w)
{
    return w->size > 0 ? w->size : FORWARD_WINDOW_MIN;
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t estimate_us(const struct forward_window *w)
{
    uint64_t risen_us = w->trip_us + w->trip_us / RISE_PART, floor_us = w->fastest_us / SLOW_PART;
    return least(w->fastest_us, risen_us > floor_us ? risen_us : floor_us);
}

/* A period lasts for two windows, so that some of its replies have waited for no handshake. */
void forward_window_answered(struct forward_window *w, uint64_t took_us)
{
    const unsigned size = forward_window_size(w), twice = 2 * size;
    if (w->answers == 0 || took_us < w->fastest_us)
        w->fastest_us = took_us;
    if (++w->answers < twice)
        return;
    w->answers = 0;
    w->trip_us = size == FORWARD_WINDOW_MIN ? w->fastest_us : estimate_us(w);
    uint64_t wanted =
        least(w->trip_us * FORWARD_WINDOW_RATE / 1000000, least(twice, FORWARD_WINDOW_MAX));
    w->size = wanted < FORWARD_WINDOW_MIN ? FORWARD_WINDOW_MIN : (unsigned)wanted;
}
