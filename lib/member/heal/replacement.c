/* Asks the leader to let this node replace a silent member: its own former one, or for a spare any voter. */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/member/heal/heal_internal.h"

enum {
    REPLACEMENT_TIMEOUT_MS = 10000,
    SPARE_POLL_MAX_US = 2000000, /* a spare that has not run has observed nothing */
};

/* ---- the request ---- */

static void answered(void *healing, const struct http_result *result)
{
    struct healing *h = healing;
    struct replacement *r = &h->replacement;
    struct api_error e = {0};
    r->asked = false;
    if (h->stopped)
        return;
    if (result->code == 0 && result->status == 200) {
        h->member->joining.added = true;
        heal_log(LOG_WARN, "replacement accepted", r->subject, NULL);
        return;
    }
    if (result->code != 0 || api_error_decode(result->body, &e, NULL) != 0)
        snprintf(e.message, sizeof(e.message), "the request got no answer from a member");
    /* 0.3.0 names an unknown field only in its message. This affects nothing but the log. */
    const char *why = e.code == ERR_BAD_REQUEST && strstr(e.message, "if_silent")
                          ? "a member of an earlier release cannot check that the other is silent"
                          : e.message;
    if (strncmp(why, r->refusal, sizeof(r->refusal) - 1) != 0)
        heal_log(LOG_INFO, "replacement refused", r->subject, why);
    snprintf(r->refusal, sizeof(r->refusal), "%s", why);
}

void heal_ask_replacement(struct member *me, const char *url, const struct member_address *silent)
{
    static const struct http_header json[] = {{"Content-Type", "application/json"}};
    struct replacement *r = &me->healing->replacement;
    struct api_member_request q = {.if_silent = true};
    char target[LIMIT_URL_BYTES + 64], id[HEX64_BYTES];
    struct buf body;
    if (r->asked)
        return;
    r->asked = true;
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

/* ---- a spare ---- */

/* Returns how many zones may fail together if `in` is a voter in place of `out`. A member without a zone is alone in
 * its own. */
static uint32_t zones_survived(const struct member *me, raft_id out, raft_id in)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    const char *zones[RAFT_MEMBERS_MAX];
    uint32_t sizes[RAFT_MEMBERS_MAX] = {0}, voters = 0, survived = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        if (!(c->members[i].flags & RAFT_VOTER))
            continue;
        uint32_t first = 0;
        zones[voters] =
            replica_zone_of(me->replica, c->members[i].id == out ? in : c->members[i].id);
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

/* Only a learner that hears from a leader, and has not been given a task, watches the voters. */
static bool watches(const struct member *me, uint64_t now_us)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_member *self =
        raft_configuration_find(raft_configuration_latest(raft), me->id);
    return self && self->flags == 0 && self->replaces == 0 && member_leader(me) &&
           now_us < raft_leader_contact_us(raft) + me->options.election_timeout_ms * 1000;
}

static bool is_being_replaced(const struct raft_configuration *c, raft_id id)
{
    for (uint32_t i = 0; i < c->count; i++)
        if (c->members[i].replaces == id)
            return true;
    return false;
}

static void step_in(struct healing *h, raft_id silent)
{
    struct member *me = h->member;
    if (zones_survived(me, silent, me->id) >= zones_survived(me, silent, silent)) {
        heal_ask_replacement(me, member_leader(me)->url, member_address_of(me, silent));
    } else if (h->replacement.declined != silent) {
        h->replacement.declined = silent;
        log_warn(
            "replacement declined",
            "member=%s what=\"with this spare in its place, the cluster would survive the loss "
            "of fewer zones\"",
            member_name_of(me, silent));
    }
}

void spare_poll(struct healing *h, uint64_t now_us)
{
    struct member *me = h->member;
    struct replacement *r = &h->replacement;
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    const uint64_t passed_us = now_us - r->polled_us;
    r->polled_us = now_us;
    if (me->options.spare_ms == 0)
        return;
    const bool watching = watches(me, now_us) && passed_us <= SPARE_POLL_MAX_US;
    for (uint32_t i = 0; i < c->count; i++) {
        const raft_id id = c->members[i].id;
        const bool silent =
            watching && (c->members[i].flags & RAFT_VOTER) && !availability_answers(me, id);
        r->voters[i].silent_us =
            silent && r->voters[i].id == id ? r->voters[i].silent_us + passed_us : 0;
        r->voters[i].id = silent ? id : 0;
        if (r->voters[i].silent_us >= me->options.spare_ms * 1000 && !is_being_replaced(c, id))
            step_in(h, id);
    }
}
