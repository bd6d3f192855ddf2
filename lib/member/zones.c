/*
 * Tells the replica the zones of the other members, and sets the preferred zone.
 *
 * A member's zone is an option of its node and is not in the log, where a member of an earlier release
 * could not read it. Each reply to the leader names it in a header, and the leader's heartbeats list all
 * zones. A later leader thus knows the zone of a member that is down.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/member_internal.h"

/* ---- what members tell each other ---- */

void zones_announce(struct member *me)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    char list[PEER_ZONES_BYTES];
    list[0] = '\0';
    for (uint32_t i = 0; i < c->count; i++)
        peer_zones_append(list, c->members[i].id, replica_zone_of(me->replica, c->members[i].id));
    peer_transport_zones(me->transport, list);
}

void zones_told(struct member *me, const char *list)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    char zone[LIMIT_ZONE_BYTES + 1];
    for (uint32_t i = 0; i < c->count; i++) {
        raft_id id = c->members[i].id;
        if (id != me->id)
            replica_peer_zone(me->replica, id, peer_zones_find(list, id, zone));
    }
}

void zones_transfer_begun(struct member *me, raft_id to)
{
    struct replica_stats stats;
    replica_stats(me->replica, &stats);
    if (stats.zone_transfers == me->zone_transfers_said)
        return;
    me->zone_transfers_said = stats.zone_transfers;
    log_info("preferred zone",
             "zone=%s to=%s what=\"this leader is outside the preferred zone, and transfers "
             "leadership to a voter in it\"",
             replica_preferred_zone(me->replica), member_name_of(me, to));
}

/* ---- the preference ---- */

struct preference {
    struct replica_request request;
    struct api_call *call;
};

static bool has_voter(const struct member *me, struct slice zone)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    for (uint32_t i = 0; i < c->count; i++)
        if ((c->members[i].flags & RAFT_VOTER) &&
            slice_compare(slice_str(replica_zone_of(me->replica, c->members[i].id)), zone) == 0)
            return true;
    return false;
}

static void refuse_zone(struct api_call *call, struct slice zone)
{
    struct api_error e;
    api_error_set(
        &e, ERR_CONFLICT, OUTCOME_NOT_APPLIED,
        "no voter is known to be in the zone %.*s; raftkv-ctl status shows the zones, and "
        "--force (?force over HTTP) overrides this check",
        (int)zone.len, (const char *)zone.data);
    e.retryable = false;
    e.cause = CAUSE_NEEDS_FORCE;
    api_finish_error(call, &e);
}

static void fail(struct api_call *call, const struct replica_answer *a)
{
    struct api_error e = {.code = a->code, .outcome = a->outcome, .retryable = a->retryable};
    snprintf(e.message, sizeof(e.message), "%s", a->message);
    api_finish_error(call, &e);
}

void member_prefer(struct member *me, struct api_call *call)
{
    struct command command = {.op = COMMAND_PREFER, .zone = call->request.change.zone};
    struct replica_answer refusal;
    raft_id leader;
    uint64_t now_us = clock_now_us();
    if (replica_route_write(me->replica, command_encoded_bytes(&command), command_need(&command),
                            true, &leader, &refusal) != REPLICA_HERE ||
        !replica_admits(me->replica, &command, &refusal)) {
        fail(call, &refusal);
    } else if (command.zone.len > 0 && !call->request.change.force &&
               !has_voter(me, command.zone)) {
        refuse_zone(call, command.zone);
    } else if (me->preference) {
        api_refuse(call, ERR_OVERLOADED, "another change of the preferred zone is in progress");
    } else {
        struct preference *p = me->preference = mem_zalloc(sizeof(*p));
        p->call = call;
        p->request.write = true;
        p->request.received_us = now_us;
        p->request.deadline_us = now_us + call->request.timeout_ms * 1000;
        replica_write_request(me->replica, &p->request, &command, now_us);
    }
}

bool zones_answered(struct member *me, struct replica_request *r, const struct replica_answer *a)
{
    if (!me->preference || r != &me->preference->request)
        return false;
    struct api_call *call = me->preference->call;
    mem_free(me->preference);
    me->preference = nullptr;
    if (a->code != 0)
        fail(call, a);
    else
        member_report_status(me, call);
    return true;
}
