/* How many requests a follower has with the leader at once. */
#include "lib/policy/forward_window.h"

#include "tests/unit/tap.h"

static void answers(struct forward_window *w, unsigned count, uint64_t took_us)
{
    for (unsigned i = 0; i < count; i++) {
        forward_window_answered(w, took_us);
    }
}

int main(void)
{
    struct forward_window w = {};

    is_u64(forward_window_size(&w), FORWARD_WINDOW_MIN, "at first few");
    answers(&w, 2 * FORWARD_WINDOW_MIN, 2000);
    is_u64(forward_window_size(&w), FORWARD_WINDOW_MIN, "few on a quick line");
    answers(&w, 2 * FORWARD_WINDOW_MIN, 100000);
    is_u64(forward_window_size(&w) / 2, FORWARD_WINDOW_MIN, "it doubles at most");
    answers(&w, 2 * (128 + 256 + 512), 100000);
    is_u64(forward_window_size(&w), FORWARD_WINDOW_RATE / 10,
           "on a long one as many as bear the same rate");
    answers(&w, 2 * forward_window_size(&w) - 1, 5000000);
    answers(&w, 1, 20000);
    is_u64(forward_window_size(&w), FORWARD_WINDOW_RATE / 50,
           "the fastest answer tells how long it is");
    answers(&w, 2 * (128 + 256 + 512), 200000); /* the link has become slower */
    ok(forward_window_size(&w) >= FORWARD_WINDOW_RATE / 5 / 3,
       "a third of the rate returns at once");
    answers(&w, 50000, 200000);
    is_u64(forward_window_size(&w), FORWARD_WINDOW_MAX, "never more than there are connections");
    answers(&w, 2 * FORWARD_WINDOW_MAX, 1);
    is_u64(forward_window_size(&w), FORWARD_WINDOW_MIN, "few again");
    for (uint64_t period = 0; period < 16; period++) /* with noise of 50% */
        answers(&w, 2 * forward_window_size(&w),
                (period % 2 ? 420 : 280) * (uint64_t)forward_window_size(&w));
    ok(forward_window_size(&w) < 3 * FORWARD_WINDOW_MIN, "a delay of its own making adds few");
    return done();
}
