#include "lib/replica/lag_trend.h"

enum {
    KEEPS_UP_US = 1000000, /* a shorter delay ends the lag */
    PERIOD_US = 5000000,   /* delays are compared across this time, so that one pause is no trend */
    GAIN_SHARE = 16,       /* a member gains if the delay has shrunk by this part */
};

void lag_trend_note(struct lag_trend *t, uint64_t delay_us, uint64_t now_us)
{
    if (delay_us < KEEPS_UP_US)
        *t = (struct lag_trend){};
    else if (t->delay_us == 0)
        *t = (struct lag_trend){now_us, delay_us, false};
    else if (now_us >= t->noted_us + PERIOD_US)
        *t =
            (struct lag_trend){now_us, delay_us, delay_us > t->delay_us - t->delay_us / GAIN_SHARE};
}
