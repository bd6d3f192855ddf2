#include "lib/member/calls.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mark.h"
#include "lib/kv/auth/auth.h"
#include "lib/member/member_internal.h"

enum { FOUNDING_ENTRIES = 2 }; /* the first membership, and the first leader's no-op */

static uint64_t age_of(uint64_t at_us, uint64_t now_us)
{
    return at_us == 0 ? FOUNDING_NEVER : now_us - at_us;
}

/* Returns whether the cluster may have taken a write. A gated member counts as having one, because
 * it may have no history that would show it. */
static bool may_have_writes(const struct member *me)
{
    const struct state_header *h = replica_header(me->replica);
    const raft_index commit = raft_commit_index(replica_raft(me->replica));
    return commit > FOUNDING_ENTRIES &&
           (commit > replica_applied_index(me->replica) || upgrade_awaited(me) ||
            h->history_bytes > 0 || h->last_lease_id > 0 || h->leases > 0 || h->indexes > 0 ||
            h->mirror_revision > 0 || h->shard_revision > 0 || auth_version(me->auth) > 0 ||
            raft_configuration_latest(replica_raft(me->replica))->index > 1);
}

/* Returns whether a test has set this environment variable. The variable is ignored with --heal
 * all, because even a test may then wipe a member. */
static bool test_says(const struct member *me, const char *variable)
{
    const char *text = getenv(variable);
    return text && *text && me->options.heal != MEMBER_HEAL_ALL;
}

bool calls_address_is_new(const struct member *me)
{
    return test_says(me, "RAFTKV_TEST_NEW_ADDRESS");
}

/* Collects the facts for founding_judge, and returns its verdict. Test suites bootstrap thousands
 * of clusters at addresses that nobody calls, so their nodes may wait only for a leader, or not at
 * all. */
enum founding_verdict calls_judge(const struct member *me)
{
    const struct calls *c = &me->calls;
    const uint64_t now_us = clock_now_us();
    const struct founding_facts facts = {
        .listened_us = calls_address_is_new(me) ? UINT64_MAX : now_us - c->began_us,
        .called_us = age_of(c->called_us, now_us),
        .founded_us = age_of(c->founded_us, now_us),
        .written = member_has_replica(me) && may_have_writes(me),
        .patient = !test_says(me, "RAFTKV_TEST_BRIEF_LISTENING"),
        .heartbeat_interval_us = me->options.heartbeat_interval_ms * 1000,
        .election_timeout_us = me->options.election_timeout_ms * 1000,
    };
    return founding_judge(&facts);
}

/* Such a node has been called before its restart. */
void calls_begin(struct member *me)
{
    me->calls.began_us = clock_now_us();
    if (heal_has_retired(me))
        me->calls.called_us = me->calls.began_us;
}

/* Returns whether the request's Host header names this node. A request that was meant for another
 * host can arrive here while a name still has that host's former address. */
static bool is_meant_for(const struct member *me, struct http_request *r)
{
    const char *host = http_request_header(r, "Host", nullptr);
    const char *own = strstr(me->options.advertise, "://");
    return host && own && strcasecmp(host, own + strlen("://")) == 0;
}

void calls_note(struct member *me, struct http_request *r, raft_id from, const char *url)
{
    struct calls *c = &me->calls;
    if (member_has_replica(me) ? c->founded_us == 0 || !is_meant_for(me, r) : c->began_us == 0)
        return;
    c->called_us = clock_now_us();
    if (url && !c->caller.url[0]) {
        c->caller.id = from;
        snprintf(c->caller.url, sizeof(c->caller.url), "%s", url);
    }
    if (calls_judge(me) == FOUNDING_WITHDRAWN) {
        MARK(FOUNDING_WITHDRAWN);
        heal_retire(me, "a member of another cluster has called this node just after it had "
                        "bootstrapped one, which has no writes yet");
    }
}

void calls_forget_caller(struct member *me)
{
    me->calls.caller = (struct member_address){};
}

void calls_describe(const struct member *me, struct buf *out)
{
    const struct calls *c = &me->calls;
    buf_printf(out,
               "a member of an existing cluster%s%s calls this node's address, so the node "
               "bootstraps none. If that cluster is no longer wanted, stop its members",
               c->caller.url[0] ? " at " : "", c->caller.url);
}
