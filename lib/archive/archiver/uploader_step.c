#include "lib/archive/archiver/uploader_step.h"

static struct uploader_step at_once(enum uploader_state state)
{
    return (struct uploader_step){state, UPLOADER_NO_PAUSE};
}

static struct uploader_step after_success(const struct uploader_facts *f)
{
    if (f->state != UPLOADER_COPYING)
        return at_once(UPLOADER_COPYING);
    if (f->retired)
        return at_once(UPLOADER_WITHDRAWING);
    return f->stopping ? at_once(UPLOADER_CONFIRMING)
                       : (struct uploader_step){UPLOADER_COPYING, UPLOADER_INTERVAL_PAUSE};
}

/* A retired cluster that still answers may have entries for which the bucket has failed. */
static struct uploader_step after_failure(const struct uploader_facts *f)
{
    if (f->stopping || (f->retired && f->outcome == UPLOADER_CLUSTER_FAILED))
        return at_once(UPLOADER_ENDED);
    return (struct uploader_step){f->state, UPLOADER_RETRY_PAUSE};
}

struct uploader_step uploader_step(const struct uploader_facts *f)
{
    if (f->state >= UPLOADER_CONFIRMING)
        return at_once(UPLOADER_ENDED);
    if (f->refused)
        return at_once(f->is_first_line && f->outcome != UPLOADER_CLUSTER_FAILED
                           ? UPLOADER_WITHDRAWING
                           : UPLOADER_ENDED);
    if (f->outcome == UPLOADER_DONE)
        return after_success(f);
    if (f->outcome >= UPLOADER_BUCKET_FAILED)
        return after_failure(f);
    if (f->overdue)
        return at_once(UPLOADER_ENDED);
    /* Without the pause, a cluster that drops its log faster than it is read would cause line after line. */
    return (struct uploader_step){UPLOADER_RESOLVING,
                                  f->has_copied ? UPLOADER_NO_PAUSE : UPLOADER_RETRY_PAUSE};
}
