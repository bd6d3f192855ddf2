/*
 * Heartbeats do not show that a member can take part in a change: it may have died since the
 * last one, a new leader has not heard from any member yet, and a member whose disk hangs still
 * answers them. The leader therefore holds the request, appends an entry without effect (the
 * membership probe), and counts only the members that store it.
 *
 *     submitted --> held --a majority of the old and of the new voters has the probe--> applied
 *                    '--too many voters are known to be down, or the wait times out----> refused
 *
 * The probe tests only the leader's own links, which are of no use once the leader has left. A
 * leader that is to be removed or replaced therefore transfers leadership instead of applying
 * the change, and forwards the request to its successor, which checks it again.
 */
#include "lib/member/change_guard_internal.h"

#include <stdio.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"

enum {
    GUARD_PATIENCE = 2, /* election timeouts that a member has for storing the membership probe */
    GUARD_NAMES_BYTES = 256 /* limit on the names in a refusal, so that its advice fits */
};

struct held_change {
    struct held_change *next;
    struct change_order order;
    raft_index probe; /* the first index that was unused when the request arrived */
    uint64_t until_us;
    raft_index last_own; /* the last log index when the leadership transfer began; 0 before that */
};

/* What is known of a member, from good to bad. */
enum standing { STANDING_STORED, STANDING_AWAITED, STANDING_LATE, STANDING_FULL, STANDING_SILENT };

static const char *const standing_words[] = {
    [STANDING_LATE] = "has not stored the latest log entry",
    [STANDING_FULL] = "has a nearly full disk",
    [STANDING_SILENT] = "does not answer",
};

struct voter_set {
    const char *name;
    uint32_t count;
    struct {
        raft_id id;
        enum standing standing;
    } of[RAFT_MEMBERS_MAX];
};

/* ---- counting ---- */

static uint32_t majority_of(const struct voter_set *set)
{
    return set->count / 2 + 1;
}

/* Returns the number of voters whose standing is `worst` or better. */
static uint32_t count_up_to(const struct voter_set *set, enum standing worst)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < set->count; i++)
        count += set->of[i].standing <= worst;
    return count;
}

static enum standing standing_of(const struct member *me, const struct held_change *h,
                                 const struct raft_progress_view *v, uint64_t now_us)
{
    if (v->match >= h->probe)
        return STANDING_STORED;
    if (v->id != me->id && now_us > v->awaited_us + me->options.election_timeout_ms * 1000)
        return STANDING_SILENT;
    return now_us < h->until_us ? STANDING_AWAITED : STANDING_LATE;
}

static void add_voter(struct voter_set *set, raft_id id, enum standing standing)
{
    set->of[set->count].id = id;
    set->of[set->count++].standing = standing;
}

static bool majority_has_space(const struct member *me, const struct voter_set *set)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < set->count; i++) {
        count += set->of[i].standing <= STANDING_AWAITED &&
                 replica_space_of(me->replica, set->of[i].id) == PEER_SPACE;
    }
    return count >= majority_of(set);
}

/* Lists the voters before and after the change. A node that is added or replaces another becomes
 * a voter only when it has caught up, so it cannot weaken the new majority; `after` leaves it
 * out. */
static void survey_voters(const struct member *me, const struct held_change *h, uint64_t now_us,
                          struct voter_set *before, struct voter_set *after)
{
    const struct raft_change *change = &h->order.change;
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(replica_raft(me->replica), views);
    for (uint32_t i = 0; i < count; i++) {
        enum standing standing = standing_of(me, h, &views[i], now_us);
        bool votes = views[i].flags & RAFT_VOTER, named = views[i].id == change->id;
        if (votes)
            add_voter(before, views[i].id, standing);
        if (votes ? !(named && change->kind == RAFT_REMOVE) : named && change->kind == RAFT_PROMOTE)
            add_voter(after, views[i].id, standing);
    }
    /* A member with a nearly full disk stores the membership probe but no client's write. If too many disks
     * are full already, the change may be the remedy. Full disks therefore count only if the
     * change itself would leave no majority with space. */
    if (!majority_has_space(me, before))
        return;
    for (uint32_t i = 0; i < after->count; i++) {
        if (after->of[i].standing != STANDING_SILENT &&
            replica_space_of(me->replica, after->of[i].id) != PEER_SPACE)
            after->of[i].standing = STANDING_FULL;
    }
}

/* ---- deciding ---- */

/* Returns false for a change that concerns only learners, has been made already, or will be
 * refused by the core for another reason. */
static bool needs_check(const struct member *me, const struct raft_change *change)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_configuration *c = raft_configuration_latest(raft);
    const struct raft_member *m = raft_configuration_find(c, change->id);
    bool votes = m && (m->flags & RAFT_VOTER);
    if (member_stopping(me) || !raft_leader_ready(raft) || raft_handing_over(raft) ||
        raft_change_pending(raft))
        return false;
    switch (change->kind) {
    case RAFT_ADD_LEARNER: return !m && change->auto_promote;
    case RAFT_PROMOTE: return m && !votes;
    case RAFT_REMOVE:
    case RAFT_REPLACE: return votes;
    case RAFT_MOVE: return false;
    }
    return false;
}

static void refuse(const struct held_change *h, const char *reason)
{
    struct api_error e = {
        .code = ERR_CONFLICT, .outcome = OUTCOME_NOT_APPLIED, .cause = CAUSE_NEEDS_FORCE};
    char quoted[2 * sizeof(e.message)];
    snprintf(e.message, sizeof(e.message),
             "refused: %s; --force (?force over HTTP) overrides this check", reason);
    log_warn("membership change refused", "what=%s", log_quote(e.message, quoted, sizeof(quoted)));
    api_finish_error(h->order.call, &e);
}

static void refuse_for(struct member *me, const struct held_change *h, const struct voter_set *set)
{
    char names[GUARD_NAMES_BYTES] = "";
    struct err why;
    size_t len = 0;
    for (uint32_t i = 0; i < set->count && len < sizeof(names); i++) {
        if (set->of[i].standing > STANDING_AWAITED) {
            len += (size_t)snprintf(names + len, sizeof(names) - len, "%s%s %s", len ? ", " : "",
                                    member_name_of(me, set->of[i].id),
                                    standing_words[set->of[i].standing]);
        }
    }
    err_set(&why, ERR_CONFLICT,
            "the cluster would have no reachable majority. It needs %u of the %u %s, but "
            "%s. Bring back or remove the failed members first",
            majority_of(set), set->count, set->name, names);
    refuse(h, why.text);
}

/* The membership probe is a command that expires a session. It changes nothing unless that session has
 * expired, and members of every release can read it. The replica may decline it for now; any
 * later entry also serves as the probe. */
static void append_probe(struct member *me, uint64_t now_us)
{
    char session[1][COMMAND_CLIENT_BYTES + 1] = {"raftkv-membership-probe"};
    replica_sessions_expired(me->replica, session, 1, now_us);
}

/* Begins a leadership transfer. Returns true if that failed and the request has been answered. */
static bool hand_over(struct member *me, struct held_change *h, uint64_t now_us)
{
    struct err err;
    h->last_own = raft_last_index(replica_raft(me->replica));
    if (replica_transfer(me->replica, 0, now_us, &err) == 0)
        return false;
    api_refuse_err(h->order.call, &err);
    return true;
}

/* Forwards the request once the successor has committed an entry of its own, because it accepts
 * no change before that. Returns whether the request was forwarded or answered. */
static bool await_successor(struct member *me, const struct held_change *h, uint64_t now_us)
{
    const struct raft *raft = replica_raft(me->replica);
    struct api_call *call = h->order.call;
    if (now_us >= h->order.deadline_us) {
        api_refuse(
            call, ERR_NO_LEADER,
            "the change would remove the leader, but no other voter took over leadership in time");
    } else if (raft_state(raft) == RAFT_LEADER) {
        if (raft_transfer_target(raft) != 0)
            return false;
        refuse(h,
               "the change would remove the leader, but no other voter has taken over "
               "leadership, so the cluster might have no reachable majority. Check the network "
               "between the other voters, and with raftkv-ctl doctor that their states are sound");
    } else if (member_leader(me) && raft_commit_index(raft) > h->last_own) {
        call->request.timeout_ms = (h->order.deadline_us - now_us) / 1000 + 1;
        me->clients.forward(me->clients.self, call);
    } else {
        return false;
    }
    return true;
}

/* Returns whether the order was applied, forwarded or refused. */
static bool decide(struct member *me, struct held_change *h, uint64_t now_us)
{
    struct voter_set sets[] = {{.name = "present voters"}, {.name = "voters after the change"}};
    bool proven = true;
    if (h->last_own != 0)
        return await_successor(me, h, now_us);
    if (needs_check(me, &h->order.change)) {
        survey_voters(me, h, now_us, &sets[0], &sets[1]);
        /* If no voter would be left, the core refuses the change, with or without force. */
        for (size_t i = 0; i < 2 && sets[1].count > 0; i++) {
            if (count_up_to(&sets[i], STANDING_AWAITED) < majority_of(&sets[i])) {
                refuse_for(me, h, &sets[i]);
                return true;
            }
            proven &= count_up_to(&sets[i], STANDING_STORED) >= majority_of(&sets[i]);
        }
    }
    /* Only a removal or a replacement names the leader. If a single voter remains, there are no
     * links between voters to test. */
    if (proven && h->order.change.id == me->id && sets[1].count > 1)
        return hand_over(me, h, now_us);
    if (proven)
        h->order.apply(me, &h->order);
    else if (raft_last_index(replica_raft(me->replica)) < h->probe)
        append_probe(me, now_us);
    return proven;
}

/* ---- waiting orders ---- */

void change_guard_submit(struct member *me, const struct change_order *order)
{
    uint64_t now_us = clock_now_us();
    uint64_t until_us = now_us + GUARD_PATIENCE * me->options.election_timeout_ms * 1000;
    struct held_change h = {
        .next = me->held_changes,
        .order = *order,
        .probe = raft_last_index(replica_raft(me->replica)) + 1,
        .until_us = until_us < order->deadline_us ? until_us : order->deadline_us,
    };
    if (order->force)
        order->apply(me, order);
    else if (!decide(me, &h, now_us))
        me->held_changes = mem_dup(&h, sizeof(h));
}

void change_guard_iterate(struct member *me, uint64_t now_us)
{
    struct held_change **link = &me->held_changes;
    while (*link) {
        struct held_change *h = *link;
        if (decide(me, h, now_us)) {
            *link = h->next;
            mem_free(h);
        } else {
            link = &h->next;
        }
    }
}

void change_guard_stop(struct member *me)
{
    struct err err;
    err_set(&err, ERR_SHUTTING_DOWN, "this node is shutting down");
    while (me->held_changes) {
        struct held_change *h = me->held_changes;
        me->held_changes = h->next;
        api_refuse_err(h->order.call, &err);
        mem_free(h);
    }
}
