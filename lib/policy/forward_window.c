#include "lib/policy/forward_window.h"

enum { RISE_PART = 32 }; /* the estimate may always rise by 1/N in a period */

unsigned forward_window_size(const struct forward_window *w)
{
    return w->size > 0 ? w->size : FORWARD_WINDOW_MIN;
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* A delay that the window causes grows in proportion to it. Any further rise belongs to the link. */
static uint64_t estimate_us(const struct forward_window *w, unsigned size)
{
    if (size == FORWARD_WINDOW_MIN)
        return w->fastest_us;
    uint64_t explained_us = w->former_us * size / least(size, w->former_size) + 1;
    uint64_t trip_us =
        w->fastest_us > explained_us ? w->trip_us * w->fastest_us / explained_us : w->trip_us;
    return least(w->fastest_us, trip_us + trip_us / RISE_PART);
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
    w->trip_us = estimate_us(w, size);
    w->former_us = w->fastest_us;
    w->former_size = size;
    uint64_t wanted =
        least(w->trip_us * FORWARD_WINDOW_RATE / 1000000, least(twice, FORWARD_WINDOW_MAX));
    w->size = wanted < FORWARD_WINDOW_MIN ? FORWARD_WINDOW_MIN : (unsigned)wanted;
}
