/*
 * Switches a cluster to a later data format. A member of an earlier release stops at the first entry of
 * that format, so the leader asks every member first, and no such node may be added afterwards.
 *
 *   requested --> asking --all can--> proposed --applied--> answered
 *                   '--one cannot, or the members have changed--> refused
 *
 * A new cluster skips the asking, because its founders have just told each other what they can do. A majority
 * suffices to found a cluster of raftkv-etcd, so there the leader asks, and takes the latest format that all who
 * answer have.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/version.h"
#include "lib/member/member_internal.h"

#define FORMAT_HEADER     "RaftKV-Format"     /* the highest format that a node understands */
#define NEW_FORMAT_HEADER "RaftKV-New-Format" /* the format in which it would found a cluster */

enum {
    UPGRADE_ASK_MS = 2000,
    /* What the founders said is trusted for this many election timeouts from the first leader on. */
    UPGRADE_FOUNDING_TIMEOUTS = 4,
};

struct upgrade_question {
    struct upgrade *upgrade;
    struct member_address member;
};

struct upgrade {
    struct replica_request request; /* must be the first field */
    struct member *member;
    struct api_call *call; /* NULL in a new cluster */
    uint64_t format, deadline_us;
    raft_index configuration; /* the one whose members are asked */
    uint32_t unanswered;
    struct err obstacle; /* the first one found */
    struct upgrade_question questions[RAFT_MEMBERS_MAX];
};

/* ---- what nodes tell each other ---- */

void upgrade_hello_headers(const struct member *me, struct reply *reply)
{
    static const char *const names[] = {[STATE_FORMAT_2] = "2", "3", "4", "5", "6", "7"};
    static_assert(sizeof(names) / sizeof(names[0]) == STATE_FORMAT_LATEST + 1, "each has a name");
    reply_header(reply, FORMAT_HEADER, names[STATE_FORMAT_LATEST]);
    if (me->dropin)
        dropin_hello_header(me, reply);
    else
        reply_header(reply, NEW_FORMAT_HEADER, names[me->options.data_format]);
}

static uint64_t format_in(const struct http_result *hello, const char *header)
{
    const char *text = http_result_header(hello, header);
    return text ? strtoull(text, nullptr, 10) : STATE_FORMAT_2;
}

uint64_t upgrade_known_format(const struct http_result *hello)
{
    return format_in(hello, FORMAT_HEADER);
}

uint64_t upgrade_founder_format(const struct http_result *hello)
{
    return format_in(hello, NEW_FORMAT_HEADER);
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
    struct command command = {.op = COMMAND_UPGRADE,
                              .format = u->format > STATE_FORMAT_3 ? (uint8_t)u->format : 0,
                              .blank_index = blank_index(replica_raft(replica))};
    struct replica_answer refusal;
    raft_id leader;
    if (replica_route_write(replica, command_encoded_bytes(&command), command_need(&command), true,
                            &leader, &refusal) != REPLICA_HERE) {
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

static void decide(struct upgrade *u)
{
    struct member *me = u->member;
    struct api_error e;
    if (!me->replica) {
        err_set(&u->obstacle, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else if (u->obstacle.code == 0 && upgrade_members_changed(me, u->configuration)) {
        err_set(&u->obstacle, ERR_CONFLICT,
                "not upgraded: the members are being changed; try again when that has ended");
    }
    if (u->obstacle.code == 0) {
        propose(u);
    } else {
        api_error_from(&e, &u->obstacle, OUTCOME_NOT_APPLIED);
        finish(u, &e);
    }
}

static void member_answered(void *argument, const struct http_result *result)
{
    const struct upgrade_question *q = argument;
    struct upgrade *u = q->upgrade;
    struct err *obstacle = u->obstacle.code == 0 ? &u->obstacle : nullptr;
    struct hello h;
    if (!u->call) {
        uint64_t known = upgrade_known_format(result);
        if (format_has(known, FEATURE_STAGES) &&
            known < u->format) /* no release of raftkv-etcd has less */
            u->format = known;
    } else if (result->code != 0 || result->status != 200 ||
               hello_decode(result->body, &h, nullptr) != 0 || h.id != q->member.id) {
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
    if (me->upgrade) {
        api_refuse(call, ERR_OVERLOADED, "another request for the upgrade is in progress");
        return;
    }
    ask_members(begin(me, call, format, timeout_ms), ask_ms);
}

/* ---- a new cluster ---- */

bool upgrade_awaited(const struct member *me)
{
    return me->founding_until_us > 0 && me->replica &&
           !state_upgraded(replica_header(me->replica)) &&
           replica_membership(me->replica)->configuration.index <= 1 &&
           clock_now_us() < me->founding_until_us;
}

void upgrade_turn(struct member *me, uint64_t now_us)
{
    const struct raft *raft = replica_raft(me->replica);
    if (me->format_said < replica_header(me->replica)->format) {
        me->format_said = replica_header(me->replica)->format;
        me->founding_until_us = 0;
        log_info("data format", "format=%" PRIu64, me->format_said);
        dropin_members_changed(me);
    }
    if (me->founding_until_us == UINT64_MAX && raft_leader(raft) != 0) {
        me->founding_until_us =
            now_us + UPGRADE_FOUNDING_TIMEOUTS * me->options.election_timeout_ms * 1000;
    }
    if (!me->upgrade && raft_state(raft) == RAFT_LEADER && upgrade_awaited(me))
        propose(begin(me, nullptr, me->founding_format, API_TIMEOUT_MAX_MS));
    if (!me->upgrade && raft_leader_ready(raft) && me->dropin &&
        !format_has(me->format_said, FEATURE_STAGES))
        ask_members(begin(me, nullptr, me->options.data_format, API_TIMEOUT_MAX_MS),
                    (uint32_t)me->options.election_timeout_ms);
}
