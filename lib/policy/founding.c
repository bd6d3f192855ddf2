#include "lib/policy/founding.h"

enum {
    FOUNDING_HEARTBEATS = 2,
    FOUNDING_BRIEF_MAX_US = 1000000,
    FOUNDING_PATIENT_MIN_US = 1200000, /* a member without a leader calls once a second */
    FOUNDING_PATIENT_MAX_US = 10000000,
    FOUNDING_QUIET_US = 10000000, /* members call at least once a second */
    FOUNDING_YOUNG_US = 60000000, /* longer than a name server's cache keeps a former address */
};

static uint64_t at_most(uint64_t value, uint64_t limit)
{
    return value < limit ? value : limit;
}

/* A leader calls in each heartbeat interval. If this node was the leader, the others begin to call within two election
 * timeouts. */
static uint64_t listening_us(const struct founding_facts *f)
{
    const uint64_t brief_us =
        at_most(FOUNDING_HEARTBEATS * f->heartbeat_interval_us, FOUNDING_BRIEF_MAX_US);
    const uint64_t patient_us =
        at_most(brief_us + 2 * f->election_timeout_us, FOUNDING_PATIENT_MAX_US);
    if (!f->patient)
        return brief_us;
    return patient_us > FOUNDING_PATIENT_MIN_US ? patient_us : FOUNDING_PATIENT_MIN_US;
}

enum founding_verdict founding_judge(const struct founding_facts *f)
{
    const bool called = f->called_us < FOUNDING_QUIET_US;
    if (f->founded_us != FOUNDING_NEVER)
        return called && !f->written && f->founded_us < FOUNDING_YOUNG_US ? FOUNDING_WITHDRAWN
                                                                          : FOUNDING_FINAL;
    if (called)
        return FOUNDING_FORBIDDEN;
    return f->listened_us < listening_us(f) ? FOUNDING_LISTENS : FOUNDING_ALLOWED;
}
