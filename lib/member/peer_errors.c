/*
 * Reports members that refuse the leader's appends, members that have lost acknowledged entries
 * because their disk was rolled back, failures of TLS, and messages from other clusters. The
 * reports appear in the logs of the leader and of the member, and in /health.
 *
 * Members that do not answer, or refuse only temporarily, are not reported here; /members shows
 * them. A member that refuses appends may still answer heartbeats, so nothing else would reveal
 * that no write reaches it.
 */
#include <stdio.h>
#include <string.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/member_internal.h"

enum {
    PEER_ERRORS_CHANGED_US = 1000000, /* minimum interval between log lines with different texts */
    /* The minimum interval between identical log lines. /health also reports a refusal by this
     * node for this long. */
    PEER_ERRORS_AGAIN_US = 60000000,
    /* How long a failure of TLS is reported if no hello follows it. */
    PEER_ERRORS_TLS_US = 10000000,
};

/* A refused Raft message. */
struct refusal {
    raft_id by;
    bool lasts;
    raft_index needed; /* the refusal ends when the member has this entry */
    uint64_t said_us;  /* when it was last logged */
    uint64_t last_us;
    int cause; /* with which /health reports it */
    char what[400];
};

struct peer_errors {
    struct refusal refusals[RAFT_MEMBERS_MAX];     /* members' refusals of this leader's appends */
    struct refusal tls_failures[RAFT_MEMBERS_MAX]; /* why TLS with each member fails */
    struct refusal refused_here; /* the last peer message that this node refused */
    struct {
        raft_id id;
        uint64_t said_us;
    } strangers[RAFT_MEMBERS_MAX]; /* members of other clusters that have been logged */
    uint64_t stranger_us;          /* when one of them was last encountered */
    /* Members that this leader has logged as having a rolled-back disk. */
    raft_id older[RAFT_MEMBERS_MAX];
    uint32_t older_count;
    /* If this node's disk was rolled back, the last index it had acknowledged. */
    raft_index older_here;
};

struct peer_errors *peer_errors_new(void)
{
    return mem_zalloc(sizeof(struct peer_errors));
}

static bool only_for_now(int code)
{
    switch (code) {
    case ERR_NO_LEADER: /* the member is installing a snapshot, or entering the cluster */
    case ERR_SHUTTING_DOWN:
    case ERR_OVERLOADED:
    case ERR_UNREACHABLE:
    case ERR_TIMEOUT:
    case ERR_UNKNOWN: return true;
    default: return false;
    }
}

/* Stores the text, and returns whether the rate limit allows it to be logged now. */
static bool to_be_said(struct refusal *f, const char *what, uint64_t now_us)
{
    uint64_t rest_us = strcmp(f->what, what) == 0 ? PEER_ERRORS_AGAIN_US : PEER_ERRORS_CHANGED_US;
    bool due = f->said_us == 0 || now_us - f->said_us >= rest_us;
    snprintf(f->what, sizeof(f->what), "%s", what);
    if (due)
        f->said_us = now_us;
    return due;
}

/* ---- as a leader ---- */

static struct refusal *find(struct refusal table[RAFT_MEMBERS_MAX], raft_id by)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (table[i].by == by)
            return &table[i];
    return nullptr;
}

/* The table has a slot for every member, since a new member takes a free slot or that of a
 * former member. */
static struct refusal *find_or_make(const struct member *me, struct refusal table[RAFT_MEMBERS_MAX],
                                    raft_id by)
{
    const struct raft_configuration *latest = raft_configuration_latest(replica_raft(me->replica));
    struct refusal *f = find(table, by);
    for (size_t i = 0; !f && i < RAFT_MEMBERS_MAX; i++) {
        if (!raft_configuration_find(latest, table[i].by)) {
            f = &table[i];
            memset(f, 0, sizeof(*f));
            f->by = by;
        }
    }
    return f;
}

void peer_errors_heard(struct member *me, raft_id by, int code, const struct peer_refusal *refusal)
{
    const struct raft *raft = replica_raft(me->replica);
    raft_index match = raft_match_index(raft, by);
    char what[sizeof(me->peer_errors->refusals[0].what)], quoted[2 * sizeof(what)];
    struct refusal *f;
    if (only_for_now(code) || raft_state(raft) != RAFT_LEADER ||
        !raft_configuration_find(raft_configuration_latest(raft), by) ||
        (f = find_or_make(me, me->peer_errors->refusals, by)) == nullptr)
        return;
    f->lasts = true;
    f->cause =
        code == ERR_CONFLICT ? CAUSE_MEMBER_CONTRADICTS_LEADER : CAUSE_MEMBER_REJECTS_ENTRIES;
    f->needed = match < raft_last_index(raft) ? match + 1 : match;
    snprintf(what, sizeof(what), "%s rejects the leader's log entries, so no write reaches it: %s",
             member_name_of(me, by), refusal ? refusal->message : err_name(code));
    if (to_be_said(f, what, clock_now_us())) {
        log_warn("append refused", "by=%s code=%s what=%s", member_name_of(me, by), err_name(code),
                 log_quote(what, quoted, sizeof(quoted)));
    }
}

/* ---- TLS ---- */

/* Notes whether a hello to the member `to` has failed because of TLS. Hellos reveal such failures,
 * because every member sends them to all others. A node answers a hello with one of the errors
 * below only if its TLS settings refuse the sender. */
void peer_errors_tls(struct member *me, raft_id to, const char *url,
                     const struct http_result *result)
{
    char what[sizeof(me->peer_errors->tls_failures[0].what)], quoted[2 * sizeof(what)];
    struct api_error said;
    struct refusal *f;
    if (!raft_configuration_find(raft_configuration_latest(replica_raft(me->replica)), to) ||
        (f = find_or_make(me, me->peer_errors->tls_failures, to)) == nullptr)
        return;
    bool refused = result->code == 0 && result->status != 200 &&
                   api_error_decode(result->body, &said, nullptr) == 0 &&
                   (said.code == ERR_UNAUTHENTICATED || said.code == ERR_BAD_REQUEST ||
                    (said.code == ERR_FORBIDDEN && url_is_tls(url)));
    const bool removed = refused && url_is_tls(url) && said.has_configuration_index;
    f->lasts = (refused && !removed) || result->trouble == HTTP_TLS;
    f->last_us = clock_now_us();
    if (removed)
        replica_removal_reported(me->replica, said.configuration_index, f->last_us);
    if (!f->lasts)
        return;
    snprintf(what, sizeof(what), "TLS with %.64s fails: %.300s", member_name_of(me, to),
             refused ? said.message : result->detail);
    if (to_be_said(f, what, f->last_us))
        log_warn("tls failed", "member=%s url=%s what=%s", member_name_of(me, to), url,
                 log_quote(what, quoted, sizeof(quoted)));
}

/* ---- rolled-back disks ---- */

static const char older_words[] =
    "its data directory was rolled back to an older copy, and lacks entries that it had "
    "acknowledged; it cannot become leader until the leader has sent them again";

static raft_index owed_by(const struct member *me, raft_id member)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(replica_raft(me->replica), views);
    for (uint32_t i = 0; i < count; i++)
        if (views[i].id == member)
            return views[i].lost_up_to;
    return 0;
}

static bool is_older(const struct member *me, raft_id member)
{
    for (uint32_t i = 0; i < me->peer_errors->older_count; i++)
        if (me->peer_errors->older[i] == member)
            return true;
    return false;
}

/* Logs the beginning and end of a member's recovery from a rolled-back disk. The core detects
 * the rollback from a rejected append, and an accepted one may complete the recovery. */
static void look_at_copy(struct member *me, const struct raft_message *reply)
{
    struct peer_errors *p = me->peer_errors;
    bool was_older = is_older(me, reply->from);
    raft_index lost_up_to = reply->accepted && !was_older ? 0 : owed_by(me, reply->from);
    const char *name = member_name_of(me, reply->from);
    uint32_t kept = 0;
    if (lost_up_to > 0 && !was_older && p->older_count < RAFT_MEMBERS_MAX) {
        p->older[p->older_count++] = reply->from;
        log_warn("older copy", "member=%s acknowledged=%llu what=\"%s: %s\"", name,
                 (unsigned long long)lost_up_to, name, older_words);
    } else if (lost_up_to == 0 && was_older) {
        for (uint32_t i = 0; i < p->older_count; i++)
            if (p->older[i] != reply->from)
                p->older[kept++] = p->older[i];
        p->older_count = kept;
        log_info("older copy",
                 "member=%s what=\"%s has recovered all entries that it had acknowledged\"", name,
                 name);
    }
}

void peer_errors_conflict(struct member *me, raft_id member)
{
    const struct peer_refusal refusal = {.code = ERR_CONFLICT, .message = PEER_ERRORS_CONFLICT};
    peer_errors_heard(me, member, refusal.code, &refusal);
}

/* A rejection whose hint lies after the rejected index can only come from a member that has
 * committed other entries than this leader has. */
static void look_for_contradiction(struct member *me, const struct raft_message *reply)
{
    if (!reply->accepted && reply->hint_index > reply->reject_index)
        peer_errors_conflict(me, reply->from);
}

/* ---- replies ---- */

void peer_errors_answered(struct member *me, const struct raft_message *reply)
{
    struct refusal *f;
    availability_note_reply(me);
    if (reply->type == RAFT_APPEND_REPLY && raft_state(replica_raft(me->replica)) == RAFT_LEADER) {
        look_at_copy(me, reply);
        look_for_contradiction(me, reply);
    }
    if (reply->type != RAFT_APPEND_REPLY || !reply->accepted ||
        (f = find(me->peer_errors->refusals, reply->from)) == nullptr || !f->lasts ||
        raft_match_index(replica_raft(me->replica), reply->from) < f->needed)
        return;
    f->lasts = false;
    log_info("append taken", "by=%s what=\"the member accepts the leader's log entries again\"",
             member_name_of(me, reply->from));
}

bool peer_errors_last(const struct member *me, raft_id by)
{
    if (is_older(me, by))
        return true;
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (me->peer_errors->refusals[i].by == by)
            return me->peer_errors->refusals[i].lasts;
    return false;
}

/* ---- as a receiver ---- */

void peer_errors_own(struct member *me, int cause, const char *why)
{
    struct refusal *f = &me->peer_errors->refused_here;
    char what[sizeof(f->what)], quoted[2 * sizeof(what)];
    f->last_us = clock_now_us();
    f->cause = cause;
    snprintf(what, sizeof(what), "this node refused a message from a peer: %s", why);
    if (to_be_said(f, what, f->last_us))
        log_warn("peer refused", "what=%s", log_quote(what, quoted, sizeof(quoted)));
}

void peer_errors_stranger(struct member *me, raft_id id, const char *what)
{
    struct peer_errors *p = me->peer_errors;
    uint64_t now_us = clock_now_us();
    char quoted[2 * ERR_TEXT_BYTES];
    size_t at = 0;
    p->stranger_us = now_us;
    for (size_t i = 1; i < RAFT_MEMBERS_MAX && p->strangers[at].id != id; i++)
        if (p->strangers[i].id == id || p->strangers[i].said_us < p->strangers[at].said_us)
            at = i;
    if (p->strangers[at].id == id && now_us - p->strangers[at].said_us < PEER_ERRORS_AGAIN_US)
        return;
    p->strangers[at].id = id;
    p->strangers[at].said_us = now_us;
    log_warn("other cluster", "what=%s", log_quote(what, quoted, sizeof(quoted)));
}

void peer_errors_iterate(struct member *me)
{
    raft_index lost_up_to = raft_lost_index(replica_raft(me->replica));
    if (lost_up_to == me->peer_errors->older_here)
        return;
    if (lost_up_to > 0) {
        log_warn("older copy", "acknowledged=%llu what=\"this node: %s\"",
                 (unsigned long long)lost_up_to, older_words);
    } else {
        log_info("older copy",
                 "what=\"this node has recovered all entries that it had acknowledged\"");
    }
    me->peer_errors->older_here = lost_up_to;
}

/* ---- in either role ---- */

bool peer_errors_describe(const struct member *me, struct problems *problems)
{
    struct peer_errors *p = me->peer_errors;
    const struct refusal *own = &p->refused_here;
    const struct raft *raft = member_has_replica(me) ? replica_raft(me->replica) : nullptr;
    bool any = p->older_here > 0;
    for (size_t i = 0; raft && raft_state(raft) == RAFT_LEADER && i < RAFT_MEMBERS_MAX; i++) {
        const struct refusal *f = &p->refusals[i];
        if (f->lasts && raft_configuration_find(raft_configuration_latest(raft), f->by)) {
            problems_add(problems, PROBLEM_FAILURE, f->cause, member_name_of(me, f->by), "%s",
                         f->what);
            any = true;
        }
    }
    for (size_t i = 0; raft && i < RAFT_MEMBERS_MAX; i++) {
        const struct refusal *f = &p->tls_failures[i];
        if (f->lasts && clock_now_us() - f->last_us < PEER_ERRORS_TLS_US &&
            raft_configuration_find(raft_configuration_latest(raft), f->by))
            problems_add(problems, PROBLEM_FAILURE, CAUSE_MEMBER_TLS_FAILED,
                         member_name_of(me, f->by), "%s", f->what);
    }
    for (uint32_t i = 0; raft && i < p->older_count; i++) {
        if (raft_configuration_find(raft_configuration_latest(raft), p->older[i])) {
            const char *name = member_name_of(me, p->older[i]);
            problems_add(problems, PROBLEM_FAILURE, CAUSE_MEMBER_ROLLED_BACK, name, "%s: %s", name,
                         older_words);
            any = true;
        }
    }
    if (p->older_here > 0)
        problems_add(problems, PROBLEM_FAILURE, CAUSE_MEMBER_ROLLED_BACK, me->options.name,
                     "this node: %s", older_words);
    if (own->last_us > 0 && clock_now_us() - own->last_us < PEER_ERRORS_AGAIN_US) {
        problems_add(problems, PROBLEM_FAILURE, own->cause, nullptr, "%s", own->what);
        /* One bad message does not degrade the health status, but two clusters that claim the
         * same node do. */
        any |= p->stranger_us > 0 && clock_now_us() - p->stranger_us < PEER_ERRORS_AGAIN_US;
    }
    return any;
}

void peer_errors_forget(struct member *me)
{
    struct peer_errors *p = me->peer_errors;
    memset(p->refusals, 0, sizeof(p->refusals));
    p->older_count = 0;
}
