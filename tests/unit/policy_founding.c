/* When an empty node may found a cluster, and when it gives one up. */
#include "lib/policy/founding.h"
#include "tests/unit/tap.h"

#define MS    UINT64_C(1000)
#define NEVER FOUNDING_NEVER

static const struct {
    const char *name;
    struct founding_facts facts;
    enum founding_verdict verdict;
} cases[] = {
    /* clang-format off */
    {"a node listens for two heartbeats", {99 * MS, NEVER, NEVER, false, false, 50 * MS, 500 * MS}, FOUNDING_LISTENS},
    {"and then founds", {100 * MS, NEVER, NEVER, false, false, 50 * MS, 500 * MS}, FOUNDING_ALLOWED},
    {"rare heartbeats delay it by a second at most", {1000 * MS, NEVER, NEVER, false, false, 9000 * MS, 30000 * MS}, FOUNDING_ALLOWED},
    {"a patient node also waits for candidates", {2099 * MS, NEVER, NEVER, false, true, 50 * MS, 1000 * MS}, FOUNDING_LISTENS},
    {"for two election timeouts", {2100 * MS, NEVER, NEVER, false, true, 50 * MS, 1000 * MS}, FOUNDING_ALLOWED},
    {"for one round of their calls at least", {1199 * MS, NEVER, NEVER, false, true, 10 * MS, 100 * MS}, FOUNDING_LISTENS},
    {"and ten seconds at most", {10000 * MS, NEVER, NEVER, false, true, 50 * MS, 30000 * MS}, FOUNDING_ALLOWED},
    {"a call forbids the founding", {20 * MS, 0, NEVER, false, false, 50 * MS, 500 * MS}, FOUNDING_FORBIDDEN},
    {"also between two calls", {90000 * MS, 9999 * MS, NEVER, false, false, 50 * MS, 500 * MS}, FOUNDING_FORBIDDEN},
    {"until the calls have ended", {90000 * MS, 10000 * MS, NEVER, false, false, 50 * MS, 500 * MS}, FOUNDING_ALLOWED},
    {"a new cluster stays without a call", {0, NEVER, 0, false, false, 50 * MS, 500 * MS}, FOUNDING_FINAL},
    {"a late call ends it", {0, 0, 59999 * MS, false, false, 50 * MS, 500 * MS}, FOUNDING_WITHDRAWN},
    {"unless it has a write", {0, 0, 0, true, false, 50 * MS, 500 * MS}, FOUNDING_FINAL},
    {"or is a minute old", {0, 0, 60000 * MS, false, false, 50 * MS, 500 * MS}, FOUNDING_FINAL},
    /* clang-format on */
};

int main(void)
{
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        is_u64(founding_judge(&cases[i].facts), cases[i].verdict, "%s", cases[i].name);
    return done();
}
