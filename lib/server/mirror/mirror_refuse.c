/* What clients of a cluster that takes no writes are told. While it is sealed, their writes wait in txn/write_queue.c. */
#include <stdio.h>
#include <string.h>

#include "lib/server/mirror/mirror_internal.h"

int mirror_judge_read(const struct kv_read *r, const struct state *state, struct err *err)
{
    uint64_t role = state_header(state)->mirror_role;
    bool allowed = mirror_owns(role) || (role == MIRROR_STANDBY && (r->stale || r->continued));
    /* The version stands still, so waiting for a later one is of no use. */
    bool early = r->min_version > state_version(state) ||
                 (!mirror_takes_writes(role) && r->seen > state_version(state));
    if (r->kind->any_role || (allowed && !early))
        return 0;
    return err_set(err, mirror_owns(role) ? ERR_MOVING : ERR_STANDBY, MIRROR_MOVING);
}

bool mirror_explain(const struct server *s, const struct api_error *e, struct api_error *out)
{
    const struct replica *replica = member_replica(s->member);
    const char *urls = s->mover->record.urls;
    uint64_t role = replica ? replica_header(replica)->mirror_role : MIRROR_STANDBY;
    if (e->code != ERR_STANDBY && e->code != ERR_MOVING)
        return false;
    *out = *e;
    out->retryable = true;
    if (e->code == ERR_MOVING) {
        snprintf(out->message, sizeof(out->message), MIRROR_MOVING);
        return true;
    }
    out->primary = urls[0] ? urls : nullptr;
    snprintf(out->message, sizeof(out->message), "%s; use the other cluster%s%.*s",
             role == MIRROR_DEPOSED
                 ? "this cluster has stopped serving, because its standby has been promoted"
             : role == MIRROR_COPYING
                 ? "this cluster is a standby that is still copying its primary"
                 : "this cluster is a standby, and serves only reads with "
                   "consistency=stale of the versions that it has",
             urls[0] ? ", for example at " : "", (int)strcspn(urls, ","), urls);
    return true;
}

static bool needs_primary(const struct api_request *q)
{
    switch (operations[operation_of(q)].rule) {
    case RULE_GET:
    case RULE_SCAN:
    case RULE_RANGE:
    case RULE_SOME_KEY: return q->read.consistency != API_STALE;
    case RULE_USER: return q->op == API_INDEX_LIST && q->read.consistency != API_STALE;
    case RULE_STATED: return q->needs == 0; /* a watch, or a request with a large body */
    case RULE_WATCH:
    case RULE_WRITE:
    case RULE_AUTH_CHANGE: return true;
    default: return false;
    }
}

/* The caller may be a stranger, so the error does not say where the primary is. */
bool mirror_leaves_to_primary(const struct server *s, const struct api_request *q,
                              const struct api_error *e, struct api_error *out)
{
    if (!guard_is_refusal(e->code) || q->caller.credentials.proof == API_NO_PROOF ||
        server_primary(s, nullptr) || server_shards(s)->detached || shards_lack_users(s) ||
        !needs_primary(q))
        return false;
    api_error_set(out, ERR_STANDBY, e->outcome,
                  "this cluster is not the primary of its mirror, and does not accept the "
                  "credentials for this request; use the other cluster");
    out->retryable = true;
    return true;
}
