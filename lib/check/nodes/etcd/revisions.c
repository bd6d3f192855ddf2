/* raftkv-etcd begins at revision 1, and each entry that changes keys adds exactly 1. */
#include "lib/base/hash.h"
#include "lib/check/nodes/client/client_internal.h"

bool revisions_are_dense(const struct commit *x)
{
    return world.plan.etcd && x->after->facts->header.stage == STAGE_OPEN;
}

static int add_key(void *sum, const struct row *row)
{
    *(uint64_t *)sum +=
        hash64(&row->version, sizeof(row->version), hash64(row->key.data, row->key.len, 0));
    return 0;
}

/* With a small limit on sessions, an entry can push out one that was used at the present revision. */
static bool forgets_present_session(const struct commit *x, const struct commit *before)
{
    return x->op != COMMAND_EXPIRE_SESSIONS && limit_is_small("sessions_max") &&
           x->after->facts->header.session_floor > before->version;
}

void revisions_follow(struct commit *x, const struct commit *before, struct state *s,
                      struct snapshot *now)
{
    const struct state_scan all = {.keys_only = true, .limit = UINT32_MAX, .bytes_max = UINT64_MAX};
    struct err err;
    bool more;
    now->all_keys = 0;
    if (state_scan(s, &all, add_key, &now->all_keys, &more, &err) != 0)
        violated(PROMISE_CRASH, ALL_KEYS, "the keys cannot be read: %s", err.text);
    if (!before || !revisions_are_dense(x)) /* conversion.c checks the first */
        return;
    const bool opens = before->after->facts->header.stage != STAGE_OPEN,
               changes = now->all_keys != before->after->all_keys;
    const uint64_t due =
        opens ? 1 : before->version + (changes || forgets_present_session(x, before));
    if (x->version != due)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "entry %" PRIu64 " changes %s, and leads to revision %" PRIu64
                 " instead of %" PRIu64,
                 x->index, changes ? "keys" : "no key", x->version, due);
    x->unversioned = !changes;
}
