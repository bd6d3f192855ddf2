#include "lib/policy/forward_window.h"

unsigned forward_window_size(const struct forward_window *w)
{
    return w->size > 0 ? w->size : FORWARD_WINDOW_MIN;
}

void forward_window_answered(struct forward_window *w, uint64_t took_us)
{
    if (w->answers == 0 || took_us < w->fastest_us)
        w->fastest_us = took_us;
    if (++w->answers < FORWARD_WINDOW_ANSWERS)
        return;
    w->answers = 0;
    uint64_t wanted = w->fastest_us * FORWARD_WINDOW_RATE / 1000000;
    w->size = wanted < FORWARD_WINDOW_MIN   ? FORWARD_WINDOW_MIN
              : wanted > FORWARD_WINDOW_MAX ? FORWARD_WINDOW_MAX
                                            : (unsigned)wanted;
}
