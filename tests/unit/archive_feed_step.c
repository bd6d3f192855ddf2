/* The states of an archiver's feed. */
#include "lib/archive/archiver/feed_step.h"
#include "tests/unit/tap.h"

static const struct {
    struct feed_facts facts;
    struct feed_step expected;
    const char *name;
} cases[] = {
    {{FEED_RESOLVING, .outcome = FEED_DONE},
     {FEED_COPYING, FEED_NO_PAUSE},
     "a line that was found is copied at once"},
    {{FEED_COPYING, .outcome = FEED_DONE},
     {FEED_COPYING, FEED_INTERVAL_PAUSE},
     "uploads follow at the interval"},
    {{FEED_COPYING, .outcome = FEED_BUCKET_FAILED},
     {FEED_COPYING, FEED_RETRY_PAUSE},
     "a failed upload is repeated"},
    {{FEED_COPYING, .outcome = FEED_LINE_LOST, .has_copied = true},
     {FEED_RESOLVING, FEED_NO_PAUSE},
     "a lost line is looked for at once"},
    {{FEED_COPYING, .outcome = FEED_LINE_LOST},
     {FEED_RESOLVING, FEED_RETRY_PAUSE},
     "but not over and over"},
    {{FEED_COPYING, .outcome = FEED_DONE, .stopping = true},
     {FEED_CONFIRMING, FEED_NO_PAUSE},
     "a stop confirms the last upload"},
    {{FEED_RESOLVING, .outcome = FEED_DONE, .stopping = true},
     {FEED_COPYING, FEED_NO_PAUSE},
     "and copies before that"},
    {{FEED_COPYING, .outcome = FEED_DONE, .retired = true},
     {FEED_WITHDRAWING, FEED_NO_PAUSE},
     "a retired cluster is released"},
    {{FEED_COPYING, .outcome = FEED_BUCKET_FAILED, .retired = true},
     {FEED_COPYING, FEED_RETRY_PAUSE},
     "but only after its last entries are stored"},
    {{FEED_RESOLVING, .outcome = FEED_BUCKET_FAILED, .refused = true, .is_first_line = true},
     {FEED_WITHDRAWING, FEED_NO_PAUSE},
     "a mistaken first start leaves no record in the cluster"},
    {{FEED_RESOLVING, .outcome = FEED_BUCKET_FAILED, .refused = true},
     {FEED_ENDED, FEED_NO_PAUSE},
     "a later one leaves the alert on"},
};

static struct feed_facts facts_of(unsigned n)
{
    const unsigned flags = n / FEED_STATES / FEED_OUTCOMES;
    return (struct feed_facts){n % FEED_STATES, n / FEED_STATES % FEED_OUTCOMES,
                               flags & 1,       flags & 2,
                               flags & 4,       flags & 8,
                               flags & 16,      flags & 32};
}

static bool is_stop_bounded(struct feed_facts f)
{
    for (unsigned steps = 0; steps < FEED_STATES && f.state != FEED_ENDED; steps++)
        f.state = feed_step(&f).state;
    return f.state == FEED_ENDED;
}

static void test_all_facts(void)
{
    unsigned unproved = 0, spinning = 0, endless = 0, silenced = 0;
    for (unsigned n = 0; n < FEED_STATES * FEED_OUTCOMES * 64; n++) {
        const struct feed_facts f = facts_of(n);
        const struct feed_step next = feed_step(&f);
        unproved += next.state == FEED_COPYING && f.state != FEED_COPYING && f.outcome != FEED_DONE;
        spinning += f.outcome >= FEED_BUCKET_FAILED && next.state < FEED_CONFIRMING &&
                    next.pause == FEED_NO_PAUSE;
        endless += f.stopping && f.overdue && !is_stop_bounded(f);
        silenced += next.state == FEED_WITHDRAWING && !f.retired && !f.is_first_line;
    }
    is_u64(unproved, 0, "copying begins only after a line was resolved");
    is_u64(spinning, 0, "no failure is repeated without a pause");
    is_u64(endless, 0, "an overdue stop ends");
    is_u64(silenced, 0, "an archive that is in use is never withdrawn");
}

int main(void)
{
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct feed_step next = feed_step(&cases[i].facts);
        ok(next.state == cases[i].expected.state && next.pause == cases[i].expected.pause, "%s",
           cases[i].name);
    }
    test_all_facts();
    return done();
}
