#include "lib/archive/archiver/feed_step.h"

static struct feed_step at_once(enum feed_state state)
{
    return (struct feed_step){state, FEED_NO_PAUSE};
}

static struct feed_step after_success(const struct feed_facts *f)
{
    if (f->state != FEED_COPYING)
        return at_once(FEED_COPYING);
    if (f->retired)
        return at_once(FEED_WITHDRAWING);
    return f->stopping ? at_once(FEED_CONFIRMING)
                       : (struct feed_step){FEED_COPYING, FEED_INTERVAL_PAUSE};
}

/* A retired cluster that still answers may have entries for which the bucket has failed. */
static struct feed_step after_failure(const struct feed_facts *f)
{
    if (f->stopping || (f->retired && f->outcome == FEED_CLUSTER_FAILED))
        return at_once(FEED_ENDED);
    return (struct feed_step){f->state, FEED_RETRY_PAUSE};
}

struct feed_step feed_step(const struct feed_facts *f)
{
    if (f->state >= FEED_CONFIRMING)
        return at_once(FEED_ENDED);
    if (f->refused)
        return at_once(f->is_first_line && f->outcome != FEED_CLUSTER_FAILED ? FEED_WITHDRAWING
                                                                             : FEED_ENDED);
    if (f->outcome == FEED_DONE)
        return after_success(f);
    if (f->outcome >= FEED_BUCKET_FAILED)
        return after_failure(f);
    if (f->overdue)
        return at_once(FEED_ENDED);
    /* Without the pause, a cluster that drops its log faster than it is read would cause line after line. */
    return (struct feed_step){FEED_RESOLVING, f->has_copied ? FEED_NO_PAUSE : FEED_RETRY_PAUSE};
}
