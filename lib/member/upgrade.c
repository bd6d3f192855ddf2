/*
 * Switches a cluster to a later data format. A member of an earlier release stops at the first entry of
 * that format, so the leader asks every member first, and no such node may be added afterwards.
 *
 *   requested --> asking --all can--> proposed --applied--> answered
 *                   '--one cannot, or the members have changed--> refused
 *
 * A member whose state is below STATE_FORMAT_SERVED is gated: it takes part in Raft, but serves no clients. That is how
 * every new cluster begins, and how old data is found. A gated leader switches unasked, and ignores members that do not
 * answer. It goes beyond STATE_FORMAT_SERVED only if the log has no command, so that a cluster with data can return to
 * the last release.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/version.h"
#include "lib/member/member_internal.h"

/* What a member does while its state is below STATE_FORMAT_SERVED. */
struct format_gate {
    uint64_t led_us;   /* when a leader was first known, or 0 */
    uint64_t due_us;   /* the earliest time for a leader's next attempt to switch */
    uint64_t asked_us; /* when a follower last sent its request */
    struct link_call request;
    char why[600];        /* empty unless the leader has refused the request */
    uint64_t format_said; /* the latest format that has been logged */
};

struct format_gate *upgrade_gate_new(void)
{
    return mem_zalloc(sizeof(struct format_gate));
}

#define FORMAT_HEADER     "RaftKV-Format"     /* the highest format that a node understands */
#define NEW_FORMAT_HEADER "RaftKV-New-Format" /* the format in which it would found a cluster */

enum {
    UPGRADE_ASK_MS = 2000,
    /* Requests wait for the switch until this long after a leader was first known. */
    UPGRADE_EXPECTED_US = 4000000,
};

struct upgrade_question {
    struct upgrade *upgrade;
    struct member_address member;
};

struct upgrade {
    struct replica_request request; /* must be the first field */
    struct member *member;
    struct api_call *call; /* NULL if a gated leader switches unasked */
    uint64_t format, deadline_us;
    raft_index configuration; /* the one whose members are asked */
    uint32_t unanswered;
    struct err obstacle; /* the first one found */
    struct upgrade_question questions[RAFT_MEMBERS_MAX];
};

/* ---- what nodes tell each other ---- */

void upgrade_hello_headers(const struct member *me, struct reply *reply)
{
    static const char *const names[] = {[STATE_FORMAT_SERVED] = "6", "7"};
    static_assert(sizeof(names) / sizeof(names[0]) == STATE_FORMAT_LATEST + 1, "each has a name");
    reply_header(reply, FORMAT_HEADER, names[STATE_FORMAT_LATEST]);
    reply_header(reply, NEW_FORMAT_HEADER, names[me->options.data_format]);
    if (me->dropin)
        dropin_hello_header(me, reply);
}

static uint64_t format_in(const struct http_result *hello, const char *header)
{
    const char *text = http_result_header(hello, header);
    return text ? strtoull(text, nullptr, 10) : 0;
}

uint64_t upgrade_known_format(const struct http_result *hello)
{
    return format_in(hello, FORMAT_HEADER);
}

/* A founder without NEW_FORMAT_HEADER, such as raftkv-etcd 0.5.0, counts as one of
 * STATE_FORMAT_SERVED. */
void upgrade_note_founder(struct member *me, const struct http_result *hello)
{
    const uint64_t format = MAX(format_in(hello, NEW_FORMAT_HEADER), STATE_FORMAT_SERVED);
    me->options.data_format = MIN(me->options.data_format, format);
}

int upgrade_judge_newcomer(const struct member *me, const struct http_result *hello,
                           const char *url, struct err *err)
{
    uint64_t known = upgrade_known_format(hello), used = state_format(replica_header(me->replica));
    if (known >= STATE_FORMAT_LATEST)
        return 0;
    if (known < used) {
        return err_set(err, ERR_CONFLICT,
                       "the node at %s runs an earlier release, which cannot read this cluster's "
                       "data format %" PRIu64 "; install version " RAFTKV_VERSION " there",
                       url, used);
    }
    if (!replica_format_settled(me->replica))
        return err_set(err, ERR_NO_LEADER, "the leader has not applied its whole log yet");
    return 0;
}

/* ---- the entry ---- */

static void finish(struct upgrade *u, const struct api_error *e)
{
    struct member *me = u->member;
    me->upgrade = nullptr;
    if (u->call && e)
        api_finish_error(u->call, e);
    else if (u->call)
        member_report_status(me, u->call);
    mem_free(u);
}

static void fail(struct upgrade *u, const struct replica_answer *a)
{
    struct api_error e = {.code = a->code, .outcome = a->outcome, .retryable = a->retryable};
    snprintf(e.message, sizeof(e.message), "%s", a->message);
    finish(u, &e);
}

/* Returns the last index if the log has no command, and otherwise 0. The first entry is a configuration, and each
 * leader begins with a no-op, so a command always has the term of the entry before it. */
static raft_index blank_index(const struct raft *raft)
{
    if (raft_snapshot_index(raft) > 1)
        return 0;
    for (raft_index i = 2; i < raft_last_index(raft); i++)
        if (raft_term_at(raft, i) == raft_term_at(raft, i + 1))
            return 0;
    return raft_last_index(raft);
}

static void propose(struct upgrade *u)
{
    struct replica *replica = u->member->replica;
    const raft_index blank = blank_index(replica_raft(replica));
    struct command command = {.op = COMMAND_UPGRADE,
                              .format =
                                  u->call || blank > 0 ? (uint8_t)u->format : STATE_FORMAT_SERVED,
                              .blank_index = blank};
    struct replica_answer refusal;
    if (!replica_admits_switch(replica, &command, &refusal)) {
        fail(u, &refusal);
        return;
    }
    u->request.write = true;
    u->request.received_us = clock_now_us();
    u->request.deadline_us = u->deadline_us;
    replica_write_request(replica, &u->request, &command, u->request.received_us);
}

bool upgrade_answered(struct member *me, struct replica_request *r, const struct replica_answer *a)
{
    if (!me->upgrade || r != &me->upgrade->request)
        return false;
    if (a->code != 0)
        fail(me->upgrade, a);
    else
        finish(me->upgrade, nullptr);
    return true;
}

/* ---- asking the members ---- */

bool upgrade_members_changed(const struct member *me, raft_index since)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_configuration *latest = raft_configuration_latest(raft);
    return me->held_changes || latest->joint ||
           latest->index != raft_configuration_committed(raft)->index ||
           replica_membership(me->replica)->configuration.index != since;
}

/* Returns whether this node is a gated leader that may propose the switch. The part of its log that
 * it has yet to apply may contain a switch already. */
static bool may_switch(const struct member *me)
{
    const struct raft *raft = replica_raft(me->replica);
    return replica_gated(me->replica) && raft_state(raft) == RAFT_LEADER &&
           (blank_index(raft) > 0 || replica_format_settled(me->replica));
}

static void decide(struct upgrade *u)
{
    struct member *me = u->member;
    struct api_error e;
    if (!member_has_replica(me)) {
        err_set(&u->obstacle, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else if (u->obstacle.code == 0 && upgrade_members_changed(me, u->configuration)) {
        err_set(&u->obstacle, ERR_CONFLICT,
                "not upgraded: the members are being changed; try again when that has ended");
    }
    if (!u->call && (u->obstacle.code != 0 || !may_switch(me))) {
        finish(u, nullptr);
    } else if (u->obstacle.code == 0) {
        propose(u);
    } else {
        api_error_from(&e, &u->obstacle, OUTCOME_NOT_APPLIED);
        finish(u, &e);
    }
}

/* Stops this node because the member `outdated` prevents the switch. This node would otherwise lead
 * without serving, whereas the others can elect a leader that serves them. */
static void give_up(struct upgrade *u, const struct member_address *outdated)
{
    err_set(&u->obstacle, ERR_LOCKED,
            "the member %s at %s runs a release that lacks data format %d, without which this "
            "node cannot serve. Install version 0.5.0 on every member first, or stop them all and "
            "start version " RAFTKV_VERSION,
            outdated->name, outdated->url, STATE_FORMAT_SERVED);
    member_give_up(u->member, &u->obstacle);
}

static void member_answered(void *argument, const struct http_result *result)
{
    const struct upgrade_question *q = argument;
    struct upgrade *u = q->upgrade;
    struct err *obstacle = u->obstacle.code == 0 ? &u->obstacle : nullptr;
    struct hello h;
    const bool answers =
        result->code == 0 && result->status == 200 && hello_decode(result->body, &h, nullptr) == 0;
    if (!u->call) {
        if (answers)
            upgrade_note_founder(u->member, result);
        u->format = u->member->options.data_format;
        if (answers && h.id == q->member.id && upgrade_known_format(result) < STATE_FORMAT_SERVED)
            give_up(u, &q->member);
    } else if (!answers || h.id != q->member.id) {
        err_set(obstacle, ERR_CONFLICT,
                "not upgraded: %s does not answer at %s, so its release is unknown; start that "
                "member, or remove it",
                q->member.name, q->member.url);
    } else if (upgrade_known_format(result) < u->format) {
        err_set(obstacle, ERR_CONFLICT,
                "not upgraded: %s runs an earlier release; install version " RAFTKV_VERSION
                " there and restart it",
                q->member.name);
    }
    if (--u->unanswered == 0)
        decide(u);
}

static struct upgrade *begin(struct member *me, struct api_call *call, uint64_t format,
                             uint64_t timeout_ms)
{
    struct upgrade *u = me->upgrade = mem_zalloc(sizeof(*u));
    u->member = me;
    u->call = call;
    u->format = format;
    u->deadline_us = clock_now_us() + timeout_ms * 1000;
    return u;
}

static void ask_members(struct upgrade *u, uint32_t ask_ms)
{
    struct member *me = u->member;
    const struct raft_configuration *c = &replica_membership(me->replica)->configuration;
    u->configuration = c->index;
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].id == me->id)
            continue;
        u->questions[i] = (struct upgrade_question){u, *member_address_of(me, c->members[i].id)};
        u->unanswered++;
        peers_send_hello(me, u->questions[i].member.url, nullptr, ask_ms, member_answered,
                         &u->questions[i]);
    }
    if (u->unanswered == 0)
        decide(u);
}

void member_upgrade(struct member *me, struct api_call *call)
{
    uint64_t timeout_ms = call->request.timeout_ms, format = call->request.change.format;
    uint32_t ask_ms =
        (uint32_t)(timeout_ms / 2 < UPGRADE_ASK_MS ? timeout_ms / 2 + 1 : UPGRADE_ASK_MS);
    if (state_format(replica_header(me->replica)) >= format) {
        member_report_status(me, call);
        return;
    }
    if (upgrade_awaited(me)) {
        api_refuse(call, ERR_NO_LEADER, "the leader has not switched the data format yet");
        return;
    }
    if (me->upgrade) {
        api_refuse(call, ERR_OVERLOADED, "another request for the upgrade is in progress");
        return;
    }
    ask_members(begin(me, call, format, timeout_ms), ask_ms);
}

/* ---- the gate ---- */

bool upgrade_awaited(const struct member *me)
{
    return member_has_replica(me) && replica_gated(me->replica);
}

const char *upgrade_describe(const struct member *me)
{
    return me->gate->why[0] ? me->gate->why
                            : "this node has not applied the switch to data format 6 or later yet";
}

bool member_switch_expected(const struct member *me)
{
    return upgrade_awaited(me) && member_leader(me) && !member_stopping(me) && !me->gate->why[0] &&
           (me->gate->led_us == 0 || clock_now_us() < me->gate->led_us + UPGRADE_EXPECTED_US);
}

static void leader_answered(void *member, const struct link_reply *reply)
{
    struct format_gate *gate = ((struct member *)member)->gate;
    char why[sizeof(gate->why)] = "", quoted[2 * sizeof(why)];
    struct api_error e;
    if (reply->verdict == LINK_ANSWERED && !link_served(reply, &e) && e.code != ERR_NO_LEADER &&
        e.code != ERR_OVERLOADED)
        snprintf(why, sizeof(why),
                 "this node needs data format 6, and the leader refuses the switch: %.400s",
                 e.message);
    if (why[0] && strcmp(why, gate->why) != 0)
        log_warn("not serving yet", "what=%s", log_quote(why, quoted, sizeof(quoted)));
    memcpy(gate->why, why, sizeof(why));
}

/* Asks the leader to switch the format. A leader of 0.5.0 switches only on request. A leader of
 * this release has had time to switch by now, and would refuse. */
static void ask_leader(struct member *me, const struct member_address *leader)
{
    char user[ROUTE_USER_BYTES];
    const struct link_request request = {
        .method = LINK_POST,
        .url = leader->url,
        .path = "/upgrade?format=6",
        .cluster = me->site.cluster,
        .forwarded_by = me->id,
        .headers = {{"RaftKV-User", route_user((struct identity){.user = AUTH_MEMBER}, user)}},
        .content_type = "application/json",
        .timeout_ms = 2 * UPGRADE_ASK_MS,
        .reply_max = 1 << 20};
    link_send(member_link(me), &me->gate->request, &request, leader_answered, me);
}

void upgrade_iterate(struct member *me, uint64_t now_us)
{
    const struct raft *raft = replica_raft(me->replica);
    struct format_gate *gate = me->gate;
    if (gate->format_said < replica_header(me->replica)->format) {
        gate->format_said = replica_header(me->replica)->format;
        log_info("data format", "format=%" PRIu64, gate->format_said);
        dropin_members_changed(me);
    }
    const struct member_address *leader = upgrade_awaited(me) ? member_leader(me) : nullptr;
    if (!leader || member_is_ending(me) || heal_refuses_clients(me))
        return;
    const uint32_t ask_ms = (uint32_t)MIN(me->options.election_timeout_ms, UPGRADE_ASK_MS);
    const uint64_t timeout_us = ask_ms * UINT64_C(1000);
    if (gate->led_us == 0)
        gate->led_us = now_us;
    if (leader->id == me->id) {
        gate->why[0] = '\0';
        if (!me->upgrade && now_us >= gate->due_us && may_switch(me)) {
            gate->due_us = now_us + timeout_us / 10;
            ask_members(begin(me, nullptr, me->options.data_format, API_TIMEOUT_MAX_MS), ask_ms);
        }
    } else if (!gate->request.pending && now_us >= MAX(gate->led_us, gate->asked_us) + timeout_us &&
               raft_term_at(raft, replica_applied_index(me->replica)) == raft_term_current(raft)) {
        gate->asked_us = now_us;
        ask_leader(me, leader);
    }
}
