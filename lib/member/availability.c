/*
 * Describes the members that are down or impaired: in the log, in /health and /readyz, and in
 * the errors of clients that find no leader. 
 *
 * The verdicts come from lib/policy/health.h. This file supplies it with the node's facts, and
 * puts the troubles that a leader finds into its heartbeats.
 */
#include <stdio.h>
#include <string.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/availability.h"
#include "lib/member/member_internal.h"
#include "lib/replica/hand_over.h"

enum {
    AVAILABILITY_ALONE_TIMEOUTS = 3, /* election timeouts without a leader before that is logged */
    AVAILABILITY_AGAIN_US = 60000000,
    AVAILABILITY_TEXT_BYTES = LIMIT_NAME_BYTES + 128,
};

struct availability {
    struct health_view health;
    struct peer_troubles said; /* the members' troubles as last logged */
    uint64_t alone_us;         /* since when no leader has been known */
    uint64_t replied_us;       /* when another member last replied to a message of Raft */
    uint64_t why_us;
    char why[512];                       /* the last logged reason why there is no leader */
    raft_id repairing[RAFT_MEMBERS_MAX]; /* by position in the configuration; 0 for the others */
};

struct availability *availability_new(void)
{
    return mem_zalloc(sizeof(struct availability));
}

const struct health_view *availability_view(const struct member *me)
{
    return &me->availability->health;
}

void availability_note_reply(struct member *me)
{
    me->availability->replied_us = loop_now_us(me->loop);
}

enum { REPAIRING = HTTP_TROUBLES, ABSENCES }; /* why a member is missed; see enum http_trouble */

static const struct {
    const char *one, *several;
} words[ABSENCES] = {
    [REPAIRING] = {"is repairing its files", "are repairing their files"},
    [HTTP_NO_TROUBLE] = {"does not answer", "do not answer"},
    [HTTP_SILENT] = {"does not answer", "do not answer"},
    [HTTP_CLOSED] = {"refuses connections", "refuse connections"},
    [HTTP_NO_NAME] = {"has an address that cannot be resolved",
                      "have addresses that cannot be resolved"},
    [HTTP_NO_ROUTE] = {"cannot be reached", "cannot be reached"},
    [HTTP_TLS] = {"fails the TLS handshake", "fail the TLS handshake"},
};

static const struct raft_configuration *members(const struct member *me)
{
    return raft_configuration_latest(replica_raft(me->replica));
}

/* ---- the verdict ---- */

void availability_start(struct member *me)
{
    health_init(&me->availability->health, me->replica, me->id,
                me->options.election_timeout_ms * 1000);
}

static void tell_followers(struct member *me)
{
    char text[PEER_TROUBLES_BYTES];
    peer_troubles_write(&me->availability->health.troubles, text);
    peer_transport_troubles(me->transport, text);
}

void availability_iterate(struct member *me, uint64_t now_us)
{
    if (health_iterate(&me->availability->health, now_us))
        tell_followers(me);
}

void availability_told(struct member *me, const char *troubles)
{
    struct peer_troubles told;
    if (troubles)
        peer_troubles_read(troubles, &told);
    else /* a heartbeat without the header must not be logged as the members' recovery */
        me->availability->said.count = 0;
    health_told(&me->availability->health, troubles ? &told : nullptr);
}

bool availability_answers(const struct member *me, raft_id id)
{
    return health_answers(&me->availability->health, id);
}

bool availability_takes(const struct member *me, raft_id id)
{
    return health_takes(&me->availability->health, id);
}

bool availability_counts(const struct member *me, raft_id id)
{
    return health_counts(&me->availability->health, id);
}

struct health_verdict availability_judge(const struct member *me, bool refusals)
{
    if (!member_has_replica(me))
        return (struct health_verdict){.status = HEALTH_UNAVAILABLE};
    const struct raft_configuration *c = members(me);
    struct health_facts facts = {.stopping = member_stopping(me),
                                 .paused = me->faults && faults_have(me->faults, API_FAULT_PAUSE),
                                 .leader_missed = addresses_leader_missed(me),
                                 .lacks_space = snapshots_space_lacking(me),
                                 .lags = replica_lags(me->replica, clock_now_us()),
                                 .reads_hang = me->clients.reads_hang(me->clients.self),
                                 .refusals = refusals};
    for (uint32_t i = 0; i < c->count; i++)
        if (peer_errors_last(me, c->members[i].id))
            facts.refusing[facts.refusing_count++] = c->members[i].id;
    return health_judge(&me->availability->health, &facts, clock_now_us());
}

/* ---- descriptions ---- */

void availability_note_repair(struct member *me, raft_id id, bool repairing)
{
    const struct raft_member *m = raft_configuration_find(members(me), id);
    if (m)
        me->availability->repairing[m - members(me)->members] = repairing ? id : 0;
}

static int absence_of(const struct member *me, raft_id id)
{
    const enum http_trouble trouble = peer_transport_trouble(me->transport, id);
    const struct raft_member *m = raft_configuration_find(members(me), id);
    const bool repairs = m && me->availability->repairing[m - members(me)->members] == id;
    return trouble == HTTP_NO_TROUBLE && repairs ? REPAIRING : (int)trouble;
}

static const char *const obstacle_words[REPLICA_OBSTACLES] = {
    [REPLICA_NO_OBSTACLE] = "too few voters can confirm them",
    [REPLICA_HANDS_OVER] = "it is transferring leadership",
    [REPLICA_STOPPING] = "it is shutting down",
    [REPLICA_STALLED] = "a write to its disk hangs",
    [REPLICA_REPAIRS] = "it cannot use its state",
    [REPLICA_BUFFER_FULL] = "its write buffer is full until more of it has been flushed to kv.db",
    [REPLICA_BACKLOG] = "too many earlier writes are not applied yet",
    [REPLICA_NOT_READY] = "a majority has not stored the first entry of its term yet",
    [REPLICA_NO_COMMIT] = "a majority has stored no new entry for two election timeouts",
};

static void describe_one(const struct member *me, raft_id id, enum peer_trouble what, char *out,
                         size_t bytes)
{
    const char *name = member_name_of(me, id);
    bool leads = raft_state(replica_raft(me->replica)) == RAFT_LEADER;
    if (what == PEER_FULL)
        snprintf(out, bytes, "the disk of %s is nearly full", name);
    else if (what == PEER_BEHIND)
        snprintf(out, bytes,
                 "%s waits for a copy of the state (a snapshot), so it cannot confirm writes",
                 name);
    else if (what == PEER_STALLED)
        snprintf(out, bytes, "the disk of %s does not answer, so that member cannot confirm writes",
                 name);
    else if (what == PEER_SLOW)
        snprintf(out, bytes, "%s cannot bring its kv.db up to date: its disk hangs or is too slow",
                 name);
    else if (what == PEER_LAGS)
        snprintf(out, bytes,
                 "the disk of %s is slow: its writes take longer than an election timeout", name);
    else if (what == PEER_DIFFERS)
        snprintf(out, bytes, "the state of %s differs from that of a majority", name);
    else if (what == PEER_FLAWED)
        snprintf(out, bytes, "the files of %s are damaged", name);
    else if (what == PEER_BLOCKED)
        snprintf(out, bytes, "the leader %s cannot commit writes: %s", name,
                 leads ? obstacle_words[me->availability->health.obstacle]
                       : "its /health gives the reason");
    else if (leads)
        snprintf(out, bytes, "%s %s", name, words[absence_of(me, id)].one);
    else
        snprintf(out, bytes, "%s does not answer the leader", name);
}

static int cause_of(const struct member *me, raft_id id, enum peer_trouble what)
{
    static const int causes[PEER_TROUBLE_KINDS] = {
        [PEER_SILENT] = CAUSE_MEMBER_SILENT,          [PEER_FULL] = CAUSE_MEMBER_DISK_FULL,
        [PEER_BEHIND] = CAUSE_MEMBER_AWAITS_SNAPSHOT, [PEER_STALLED] = CAUSE_MEMBER_DISK_HANGS,
        [PEER_SLOW] = CAUSE_MEMBER_FLUSH_HANGS,       [PEER_LAGS] = CAUSE_MEMBER_DISK_SLOW,
        [PEER_DIFFERS] = CAUSE_MEMBER_DIVERGED,       [PEER_FLAWED] = CAUSE_MEMBER_DAMAGED,
        [PEER_BLOCKED] = CAUSE_WRITES_BLOCKED,
    };
    if (what != PEER_SILENT || raft_state(replica_raft(me->replica)) != RAFT_LEADER)
        return causes[what];
    const int absence = absence_of(me, id);
    return absence == REPAIRING      ? CAUSE_MEMBER_REPAIRING
           : absence == HTTP_NO_NAME ? CAUSE_MEMBER_UNRESOLVED
                                     : CAUSE_MEMBER_SILENT;
}

static void add_one(const struct member *me, raft_id id, enum peer_trouble what, bool warns,
                    struct problems *problems)
{
    char text[AVAILABILITY_TEXT_BYTES];
    describe_one(me, id, what, text, sizeof(text));
    problems_add(problems, warns ? PROBLEM_WARNING : PROBLEM_FAILURE, cause_of(me, id, what),
                 member_name_of(me, id), "%s", text);
}

void availability_describe(const struct member *me, bool warns, struct problems *problems)
{
    const struct peer_troubles *t = &me->availability->health.troubles;
    for (uint32_t i = 0; i < t->count && raft_leader(replica_raft(me->replica)) != 0; i++)
        if (raft_configuration_find(members(me), t->of[i].id))
            add_one(me, t->of[i].id, t->of[i].what, warns, problems);
    if (member_has_replica(me) && health_omits_damage(&me->availability->health, clock_now_us()))
        add_one(me, me->id, PEER_FLAWED, warns, problems);
}

/* Lists the unreachable voters, as in "n2, n3 refuse connections; n4 does not answer". */
static void describe_missing(const struct member *me, char *out, size_t bytes)
{
    const struct raft_configuration *c = members(me);
    size_t len = 0;
    for (int what = HTTP_SILENT; what < ABSENCES; what++) {
        uint32_t count = 0;
        for (uint32_t i = 0; i < c->count && len < bytes; i++) {
            raft_id id = c->members[i].id;
            if (c->members[i].flags & RAFT_VOTER && id != me->id && absence_of(me, id) == what) {
                len += (size_t)snprintf(out + len, bytes - len, "%s%s",
                                        count++ > 0 ? ", "
                                        : len > 0   ? "; "
                                                    : "",
                                        member_name_of(me, id));
            }
        }
        if (count > 0 && len < bytes) {
            len += (size_t)snprintf(out + len, bytes - len, " %s",
                                    count > 1 ? words[what].several : words[what].one);
        }
    }
}

bool availability_majority_missing(const struct member *me, char *out, size_t bytes)
{
    const struct raft_configuration *c = members(me);
    const struct raft_member *self = raft_configuration_find(c, me->id);
    uint32_t voters = 0, up = 0, needed;
    char missing[RAFT_MEMBERS_MAX * (LIMIT_NAME_BYTES + 2)] = "";
    /* Only a voter asks the others for votes, so only a voter learns which of them answer. */
    if (raft_leader(replica_raft(me->replica)) != 0 || !self || !(self->flags & RAFT_VOTER))
        return false;
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->members[i].flags & RAFT_VOTER) {
            raft_id id = c->members[i].id;
            voters++;
            up += id == me->id || absence_of(me, id) == HTTP_NO_TROUBLE;
        }
    }
    needed = voters / 2 + 1;
    if (up >= needed)
        return false;
    describe_missing(me, missing, sizeof(missing));
    snprintf(out, bytes, "%u of %u voters answer%s, %u are needed: %s", up, voters,
             up == 1 ? "s" : "", needed, missing);
    return true;
}

bool member_misses_majority(const struct member *me)
{
    char why[AVAILABILITY_TEXT_BYTES];
    return availability_majority_missing(me, why, sizeof(why));
}

uint64_t member_last_reply_us(const struct member *me)
{
    return me->availability->replied_us;
}

/* ---- logging ---- */

static void say_change(struct member *me, raft_id id, enum peer_trouble before,
                       enum peer_trouble now)
{
    static const struct {
        const char *begins, *ends;
    } events[PEER_TROUBLE_KINDS] = {
        [PEER_SILENT] = {"member silent", "member back"},
        [PEER_FULL] = {"member full", "member has room"},
        [PEER_BEHIND] = {"member behind", "member caught up"},
        [PEER_STALLED] = {"member disk hangs", "member disk answers"},
        [PEER_SLOW] = {"member flush hangs", "member flushes"},
        [PEER_LAGS] = {"member disk slow", "member disk keeps up"},
        [PEER_DIFFERS] = {"member differs", "member agrees"},
        [PEER_FLAWED] = {"member damaged", "member sound"},
        [PEER_BLOCKED] = {"writes blocked", "writes resume"},
    };
    char text[AVAILABILITY_TEXT_BYTES], quoted[2 * sizeof(text)];
    const char *name = member_name_of(me, id);
    if (now == PEER_WELL) {
        log_info(events[before].ends, "who=%s", name);
        return;
    }
    describe_one(me, id, now, text, sizeof(text));
    log_warn(events[now].begins, "who=%s what=%s", name, log_quote(text, quoted, sizeof(quoted)));
}

static void say_changes(struct member *me)
{
    const struct raft_configuration *c = members(me);
    for (uint32_t i = 0; i < c->count; i++) {
        raft_id id = c->members[i].id;
        enum peer_trouble before = peer_trouble_of(&me->availability->said, id);
        enum peer_trouble now = peer_trouble_of(&me->availability->health.troubles, id);
        /* Problems of this node's own disk and state are logged elsewhere. */
        if (now != before &&
            (id != me->id || now == PEER_BLOCKED || (before == PEER_BLOCKED && now == PEER_WELL)))
            say_change(me, id, before, now);
    }
    me->availability->said = me->availability->health.troubles;
}

static void say_alone(struct member *me, uint64_t now_us)
{
    struct availability *p = me->availability;
    char text[sizeof(p->why)], quoted[2 * sizeof(text)];
    if (p->alone_us == 0)
        p->alone_us = now_us;
    if (now_us <
            p->alone_us + AVAILABILITY_ALONE_TIMEOUTS * me->options.election_timeout_ms * 1000 ||
        !availability_majority_missing(me, text, sizeof(text)) ||
        (strcmp(text, p->why) == 0 && now_us < p->why_us + AVAILABILITY_AGAIN_US))
        return;
    snprintf(p->why, sizeof(p->why), "%s", text);
    p->why_us = now_us;
    log_warn("no leader", "what=%s", log_quote(text, quoted, sizeof(quoted)));
}

void availability_poll(struct member *me, uint64_t now_us)
{
    const struct raft *raft = member_has_replica(me) ? replica_raft(me->replica) : nullptr;
    if (!raft || member_stopping(me) || replica_removed(me->replica))
        return;
    if (health_poll(&me->availability->health, now_us))
        tell_followers(me);
    if (raft_leader(raft) != 0) {
        me->availability->alone_us = 0;
        me->availability->why[0] = '\0';
        say_changes(me);
    } else {
        say_alone(me, now_us);
    }
}
