/* Asks the leader to let this node replace a silent member: its own former one, or for a spare any voter. */
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/heal/heal_internal.h"

enum {
    REPLACEMENT_TIMEOUT_MS = 10000,
    SPARE_POLL_MAX_US = 2000000, /* a spare that has not run has observed nothing */
};

/* A voter that a spare misses. */
struct silent_voter {
    raft_id id;
    raft_id successor; /* the learner that is due to replace it, or 0 */
    uint64_t waited_us;
    const char *declined; /* the reason as last logged, or NULL */
};

struct replacement {
    bool asked;
    raft_id replaced, accepted; /* the member in the last request, and in the last accepted one */
    char subject[LIMIT_NAME_BYTES + 64]; /* what it asks for, as text */
    char refusal[ERR_TEXT_BYTES];        /* as last logged */
    bool at_limit;                       /* that is the reason of the last refusal */
    uint64_t polled_us;
    struct silent_voter voters[RAFT_MEMBERS_MAX];
};

struct replacement *replacement_new(void)
{
    return mem_zalloc(sizeof(struct replacement));
}

/* ---- the request ---- */

static void answered(void *healing, const struct http_result *result)
{
    struct healing *h = healing;
    struct replacement *r = h->replacement;
    struct api_error e = {};
    r->asked = false;
    if (h->stopped)
        return;
    if (result->code == 0 && result->status == 200) {
        h->member->joining.added = true;
        if (r->accepted != r->replaced)
            heal_log(LOG_WARN, "replacement accepted", r->subject, nullptr);
        r->accepted = r->replaced;
        return;
    }
    if (result->code != 0 || !link_error_decode(result, &e))
        snprintf(e.message, sizeof(e.message), "the request got no answer from a member");
    r->at_limit = e.cause == CAUSE_REPAIRS_STOPPED;
    if (strncmp(e.message, r->refusal, sizeof(r->refusal) - 1) != 0)
        heal_log(r->at_limit ? LOG_ERROR : LOG_INFO, "replacement refused", r->subject, e.message);
    snprintf(r->refusal, sizeof(r->refusal), "%s", e.message);
}

const char *heal_replacements_stopped(const struct member *me)
{
    const struct replacement *r = me->healing->replacement;
    return r->at_limit && !member_has_replica(me) ? r->refusal : nullptr;
}

void heal_ask_replacement(struct member *me, const char *url, const struct member_address *silent)
{
    static const struct http_header json[] = {{"Content-Type", "application/json"}};
    struct replacement *r = me->healing->replacement;
    struct api_member_request q = {.if_silent = true};
    char target[LIMIT_URL_BYTES + 64], id[HEX64_BYTES];
    struct buf body;
    if (r->asked)
        return;
    r->asked = true;
    r->replaced = silent->id;
    snprintf(r->subject, sizeof(r->subject), "this node takes the place of %s (member %s)",
             silent->name, hex64(silent->id, id));
    snprintf(q.name, sizeof(q.name), "%s", me->options.name);
    snprintf(q.url, sizeof(q.url), "%s", me->options.advertise);
    snprintf(target, sizeof(target), "%s/members/%s/replace", url, id);
    buf_init(&body, HEAL_REPLY_BYTES);
    api_member_request_encode(&q, false, &body);
    const struct http_call call = {.method = HTTP_POST,
                                   .url = target,
                                   .headers = json,
                                   .header_count = 1,
                                   .body = body.data,
                                   .body_len = body.len,
                                   .timeout_ms = REPLACEMENT_TIMEOUT_MS,
                                   .reply_max = HEAL_REPLY_BYTES,
                                   .idempotent = true};
    http_client_call(me->client, &call, answered, me->healing);
    buf_release(&body);
}

/* ---- the rules, which both a spare and the leader apply ---- */

bool heal_is_stalled(const struct member *me, raft_id id)
{
    const enum peer_trouble what = peer_trouble_of(&availability_view(me)->troubles, id);
    return what == PEER_SILENT || what == PEER_FULL || what == PEER_STALLED;
}

/* Returns the learner that is due to replace the voter, or 0. */
static raft_id successor_of(const struct member *me, raft_id voter)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    for (uint32_t i = 0; i < c->count; i++)
        if (c->members[i].replaces == voter)
            return c->members[i].id;
    return 0;
}

/* A successor that has not reported a zone yet is taken to be in the voter's. */
static const char *future_zone(const struct member *me, raft_id voter)
{
    const raft_id successor = successor_of(me, voter);
    const char *zone = successor ? replica_zone_of(me->replica, successor) : "";
    return zone[0] ? zone : replica_zone_of(me->replica, voter);
}

/* Returns how many zones may fail together if `in` is a voter in place of `out`, and all other replacements have
 * finished. A member without a zone is alone in its own. */
static uint32_t zones_survived(const struct member *me, raft_id out, raft_id in)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    const char *zones[RAFT_MEMBERS_MAX];
    uint32_t sizes[RAFT_MEMBERS_MAX] = {}, voters = 0, survived = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        if (!(c->members[i].flags & RAFT_VOTER))
            continue;
        uint32_t first = 0;
        zones[voters] = c->members[i].id == out ? replica_zone_of(me->replica, in)
                                                : future_zone(me, c->members[i].id);
        while (first < voters && (!zones[voters][0] || strcmp(zones[first], zones[voters]) != 0))
            first++;
        sizes[first]++;
        voters++;
    }
    for (uint32_t left = voters;; survived++) {
        uint32_t largest = 0;
        for (uint32_t i = 1; i < voters; i++)
            largest = sizes[i] > sizes[largest] ? i : largest;
        left -= sizes[largest];
        sizes[largest] = 0;
        if (left <= voters / 2)
            return survived;
    }
}

const char *heal_zone_objection(const struct member *me, raft_id voter, raft_id spare)
{
    if (zones_survived(me, voter, spare) >= zones_survived(me, voter, voter))
        return nullptr;
    if (replica_zone_of(me->replica, voter)[0])
        return "with this spare in its place, the cluster would survive the loss of fewer zones";
    return "the zone of that member is unknown, so with this spare in its place the cluster might "
           "survive the loss of fewer zones; if that is not so, run raftkv-ctl member replace";
}

/* ---- a spare ---- */

/* Only a learner that hears from a leader, and has not been given a task, watches the voters. */
static bool watches(const struct member *me, uint64_t now_us)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_member *self =
        raft_configuration_find(raft_configuration_latest(raft), me->id);
    return self && self->flags == 0 && self->replaces == 0 && member_leader(me) &&
           now_us < raft_leader_contact_us(raft) + me->options.election_timeout_ms * 1000;
}

/* Returns why this spare should not replace the voter, or NULL. */
static const char *objection(const struct member *me, raft_id voter, uint64_t now_us)
{
    if (!availability_judge(me, false).ready || heal_is_stalled(me, me->id) ||
        replica_condition(me->replica, now_us) == PEER_DAMAGED)
        return "this spare is not fit to vote; its /health gives the reason";
    return heal_zone_objection(me, voter, me->id);
}

/* A node that replaces a learner inherits its task. */
static void step_in(struct member *me, struct silent_voter *v, uint64_t now_us)
{
    const char *why = objection(me, v->id, now_us);
    if (!why)
        heal_ask_replacement(me, member_leader(me)->url,
                             member_address_of(me, v->successor ? v->successor : v->id));
    else if (why != v->declined)
        log_warn("replacement declined", "member=%s what=\"%s\"", member_name_of(me, v->id), why);
    v->declined = why;
}

/* The time starts again with each successor, and runs only while that one is stalled. */
static struct silent_voter observe(const struct healing *h, raft_id id, uint64_t passed_us)
{
    const raft_id successor = successor_of(h->member, id);
    const bool waits = !successor || heal_is_stalled(h->member, successor);
    for (uint32_t i = 0; waits && i < RAFT_MEMBERS_MAX; i++) {
        struct silent_voter v = h->replacement->voters[i];
        if (v.id == id && v.successor == successor) {
            v.waited_us += passed_us;
            return v;
        }
    }
    return (struct silent_voter){.id = id, .successor = successor};
}

void spare_poll(struct healing *h, uint64_t now_us)
{
    struct member *me = h->member;
    struct replacement *r = h->replacement;
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    const uint64_t passed_us = now_us - r->polled_us;
    r->polled_us = now_us;
    if (me->options.spare_ms == 0)
        return;
    struct silent_voter voters[RAFT_MEMBERS_MAX] = {};
    const bool watching = watches(me, now_us) && passed_us <= SPARE_POLL_MAX_US;
    for (uint32_t i = 0; watching && i < c->count; i++) {
        const raft_id id = c->members[i].id;
        if (!(c->members[i].flags & RAFT_VOTER) || availability_answers(me, id))
            continue;
        voters[i] = observe(h, id, passed_us);
        if (voters[i].waited_us >= me->options.spare_ms * 1000)
            step_in(me, &voters[i], now_us);
    }
    memcpy(r->voters, voters, sizeof(voters));
}
