/*
 * Dense versions. Each entry runs with the next version, and gives it back if nothing bears it afterwards. README.md
 * has the reasons.
 */
#include "lib/kv/state_internal.h"
#include "lib/kv/txn/txn_internal.h"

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
    result->version -= result->version == d->version;
    d->version--;
    d->header.unversioned++;
}
