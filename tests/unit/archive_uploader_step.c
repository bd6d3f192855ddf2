/* The states of an archiver's uploader. */
#include "lib/archive/archiver/uploader_step.h"
#include "tests/unit/tap.h"

static const struct {
    struct uploader_facts facts;
    struct uploader_step expected;
    const char *name;
} cases[] = {
    {{UPLOADER_RESOLVING, .outcome = UPLOADER_DONE},
     {UPLOADER_COPYING, UPLOADER_NO_PAUSE},
     "a line that was found is copied at once"},
    {{UPLOADER_COPYING, .outcome = UPLOADER_DONE},
     {UPLOADER_COPYING, UPLOADER_INTERVAL_PAUSE},
     "uploads follow at the interval"},
    {{UPLOADER_COPYING, .outcome = UPLOADER_BUCKET_FAILED},
     {UPLOADER_COPYING, UPLOADER_RETRY_PAUSE},
     "a failed upload is repeated"},
    {{UPLOADER_COPYING, .outcome = UPLOADER_LINE_LOST, .has_copied = true},
     {UPLOADER_RESOLVING, UPLOADER_NO_PAUSE},
     "a lost line is looked for at once"},
    {{UPLOADER_COPYING, .outcome = UPLOADER_LINE_LOST},
     {UPLOADER_RESOLVING, UPLOADER_RETRY_PAUSE},
     "but not over and over"},
    {{UPLOADER_COPYING, .outcome = UPLOADER_DONE, .stopping = true},
     {UPLOADER_CONFIRMING, UPLOADER_NO_PAUSE},
     "a stop confirms the last upload"},
    {{UPLOADER_RESOLVING, .outcome = UPLOADER_DONE, .stopping = true},
     {UPLOADER_COPYING, UPLOADER_NO_PAUSE},
     "and copies before that"},
    {{UPLOADER_COPYING, .outcome = UPLOADER_DONE, .retired = true},
     {UPLOADER_WITHDRAWING, UPLOADER_NO_PAUSE},
     "a retired cluster is released"},
    {{UPLOADER_COPYING, .outcome = UPLOADER_BUCKET_FAILED, .retired = true},
     {UPLOADER_COPYING, UPLOADER_RETRY_PAUSE},
     "but only after its last entries are stored"},
    {{UPLOADER_RESOLVING, .outcome = UPLOADER_BUCKET_FAILED, .refused = true,
      .is_first_line = true},
     {UPLOADER_WITHDRAWING, UPLOADER_NO_PAUSE},
     "a mistaken first start leaves no record in the cluster"},
    {{UPLOADER_RESOLVING, .outcome = UPLOADER_BUCKET_FAILED, .refused = true},
     {UPLOADER_ENDED, UPLOADER_NO_PAUSE},
     "a later one leaves the alert on"},
};

static struct uploader_facts facts_of(unsigned n)
{
    const unsigned flags = n / UPLOADER_STATES / UPLOADER_OUTCOMES;
    return (struct uploader_facts){n % UPLOADER_STATES, n / UPLOADER_STATES % UPLOADER_OUTCOMES,
                                   flags & 1,           flags & 2,
                                   flags & 4,           flags & 8,
                                   flags & 16,          flags & 32};
}

static bool is_stop_bounded(struct uploader_facts f)
{
    for (unsigned steps = 0; steps < UPLOADER_STATES && f.state != UPLOADER_ENDED; steps++)
        f.state = uploader_step(&f).state;
    return f.state == UPLOADER_ENDED;
}

static void test_all_facts(void)
{
    unsigned unproved = 0, spinning = 0, endless = 0, silenced = 0;
    for (unsigned n = 0; n < UPLOADER_STATES * UPLOADER_OUTCOMES * 64; n++) {
        const struct uploader_facts f = facts_of(n);
        const struct uploader_step next = uploader_step(&f);
        unproved += next.state == UPLOADER_COPYING && f.state != UPLOADER_COPYING &&
                    f.outcome != UPLOADER_DONE;
        spinning += f.outcome >= UPLOADER_BUCKET_FAILED && next.state < UPLOADER_CONFIRMING &&
                    next.pause == UPLOADER_NO_PAUSE;
        endless += f.stopping && f.overdue && !is_stop_bounded(f);
        silenced += next.state == UPLOADER_WITHDRAWING && !f.retired && !f.is_first_line;
    }
    is_u64(unproved, 0, "copying begins only after a line was resolved");
    is_u64(spinning, 0, "no failure is repeated without a pause");
    is_u64(endless, 0, "an overdue stop ends");
    is_u64(silenced, 0, "an archive that is in use is never withdrawn");
}

int main(void)
{
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct uploader_step next = uploader_step(&cases[i].facts);
        ok(next.state == cases[i].expected.state && next.pause == cases[i].expected.pause, "%s",
           cases[i].name);
    }
    test_all_facts();
    return done();
}
