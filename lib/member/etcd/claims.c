/*
 * etcd lists a member before a node runs as it. Such a member is unclaimed, and has a name that says so. The
 * leader writes the real name into the log as soon as the node answers, and no other node can then take its place.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/log.h"
#include "lib/base/version.h"
#include "lib/member/etcd/dropin_internal.h"

enum {
    CLAIMS_LAG_ENTRIES = 1000, /* a learner that lacks more committed entries is not in sync */
    CLAIMS_SUFFIX_BYTES = 1 + 16,
};

static bool may_change(const struct dropin *d)
{
    const struct raft *raft = replica_raft(d->member->replica);
    return raft_leader_ready(raft) && !raft_change_pending(raft) && !raft_handing_over(raft) &&
           !upgrade_awaited(d->member) && !d->member->held_changes;
}

/* Writes a member's name into the log. etcd allows two members to have the same name. The second
 * one then has its id appended. */
static void write_name(struct dropin *d, raft_id id, const char *name)
{
    struct replica *replica = d->member->replica;
    const struct member_address *listed = membership_by_id(replica_membership(replica), id);
    const struct member_address *namesake = membership_by_name(replica_membership(replica), name);
    char hex[HEX64_BYTES];
    if (!listed || !member_name_valid(name, strlen(name)))
        return;
    struct member_address a = *listed;
    if (namesake && namesake->id != id)
        snprintf(a.name, sizeof(a.name), "%.*s-%s", LIMIT_NAME_BYTES - CLAIMS_SUFFIX_BYTES, name,
                 hex64(id, hex));
    else
        snprintf(a.name, sizeof(a.name), "%s", name);
    if (strcmp(a.name, listed->name) != 0 && may_change(d) &&
        replica_change(replica, &(struct raft_change){.kind = RAFT_MOVE, .id = id}, &a,
                       clock_now_us(), nullptr) == 0)
        log_info("membership change", "kind=claim name=%s id=%s", a.name, hex64(id, hex));
}

static void say_earlier_release(struct dropin *d, const struct surveyed *s)
{
    if (d->outdated_told == s->asked.id)
        return;
    d->outdated_told = s->asked.id;
    log_warn("earlier release",
             "url=%s what=\"this node cannot read the cluster's data format, so it cannot become a "
             "member; install version " RAFTKV_VERSION " there\"",
             s->asked.url);
}

void claims_surveyed(struct dropin *d)
{
    for (const struct surveyed *s = d->surveyed; s < d->surveyed + d->surveyed_count; s++) {
        if (!survey_is_member(s))
            continue;
        if (s->format < member_data_format(d->member))
            say_earlier_release(d, s);
        else
            write_name(d, s->asked.id, s->hello.name);
    }
}

/* The log is withheld from a learner that no node has claimed. A node of an earlier release stores
 * entries before it finds that it cannot apply them. In between it would be promoted, and its exit
 * could then cost the majority. */
bool dropin_withholds_log(const struct member *me, raft_id id)
{
    const struct member_address *a =
        me->dropin && member_has_replica(me) ? replica_address(me->replica, id) : nullptr;
    return a && membership_unclaimed(a) &&
           !raft_configuration_is_voter(raft_configuration_latest(replica_raft(me->replica)), id);
}

bool claims_iterate(struct dropin *d)
{
    struct member *me = d->member;
    const struct membership *m = replica_membership(me->replica);
    bool any = false;
    if (raft_state(replica_raft(me->replica)) != RAFT_LEADER)
        return false;
    write_name(d, me->id, me->options.name);
    for (uint32_t i = 0; i < m->configuration.count; i++)
        any |= membership_unclaimed(&m->addresses[i]);
    if (any)
        survey_begin(d, m, dropin_closed(me) ? nullptr : membership_unclaimed);
    return any;
}

bool dropin_in_sync(const struct member *me, raft_id id)
{
    const struct raft *raft = replica_raft(me->replica);
    raft_index match = raft_match_index(raft, id);
    return !membership_unclaimed(replica_address(me->replica, id)) &&
           availability_answers(me, id) && match > 0 &&
           match + CLAIMS_LAG_ENTRIES >= raft_commit_index(raft);
}
