/*
 * Dense versions. Each entry runs with the next version, and gives it back if nothing bears it afterwards. README.md
 * has the reasons.
 */
#include "lib/base/mark.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"
#include "lib/kv/watch/history.h"

enum { KEPT_BYTES_MAX = 256 << 10, KEPT_EVENTS_MAX = 1024 };

bool session_may_expire(const struct state *s, const struct session *session)
{
    return s->header.frozen_version == 0 &&
           (!state_is_dense(&s->header) || session_base(session) < state_version(s));
}

/* Neither floor may lie above the version of the state. */
static bool gives_version_back(const struct draft *d)
{
    const struct state_header *h = &d->header;
    return state_is_dense(h) && !draft_changes_keys(d) && h->floor < d->version &&
           h->session_floor < d->version;
}

static bool displaces_recent_session(const struct state *s)
{
    const struct session_table *t = &s->sessions;
    return t->count >= t->max && !session_may_expire(s, &TAILQ_FIRST(&t->used)->session);
}

void dense_settle_result(const struct draft *d, const struct command *c, bool opens_session,
                         struct apply_result *result)
{
    if (!gives_version_back(d) || (opens_session && displaces_recent_session(d->state)))
        return;
    if (c->op == COMMAND_TXN)
        result->batch_existed[0] |= NUMBERS_UNVERSIONED;
    result->version -= result->version == d->version;
}

void dense_settle(struct draft *d, struct apply_result *result)
{
    if (!gives_version_back(d))
        return;
    /* A write gets here if the session that it displaces has left the floor below this version after all. */
    if (result->version == d->version) {
        MARK(RESULT_SETTLED);
        result->version--;
    }
    d->version--;
    d->header.unversioned++;
}

struct version_size {
    kv_version version;
    uint64_t events, bytes;
};

static bool is_small(const struct version_size *size)
{
    return size->events <= KEPT_EVENTS_MAX && size->bytes <= KEPT_BYTES_MAX;
}

static unsigned wants_former(void *, struct slice)
{
    return EVENT_FORMER;
}

static bool count_event(void *argument, const struct event *e)
{
    struct version_size *size = argument;
    if (e->row.version != size->version)
        return false;
    size->events++;
    size->bytes += e->row.key.len + e->former.value.len;
    return is_small(size);
}

kv_version state_large_compaction(struct state *s, bool *unreadable)
{
    const struct state_header *h = &s->header;
    *unreadable = false;
    if (!state_is_dense(h) || h->compacted <= h->floor)
        return 0;
    if (s->measured_compaction != h->compacted) {
        struct version_size size = {.version = h->compacted};
        const struct event_reader reader = {&size, wants_former, count_event, KEPT_EVENTS_MAX + 1};
        struct event_position at = {.version = h->compacted};
        struct err err;
        s->measured_compaction = h->compacted;
        s->compaction_is_unreadable = state_events(s, &at, &reader, &err) != 0;
        s->compaction_is_large = s->compaction_is_unreadable || !is_small(&size);
    }
    *unreadable = s->compaction_is_unreadable;
    return s->compaction_is_large ? h->compacted : 0;
}
