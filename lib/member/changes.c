/* Membership changes and leadership transfers, and the requests that wait for them to complete. */
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/member/change_guard_internal.h"
#include "lib/member/tls_names.h"

enum { CHANGES_SILENT_TIMEOUTS = 4 }; /* see api_member_request.if_silent */

/* ---- waiting requests ---- */

enum waiter_kind { WAIT_ADDED, WAIT_MOVED, WAIT_VOTER, WAIT_GONE, WAIT_LEADER };

struct waiter {
    struct waiter *next;
    struct api_call *call;
    enum waiter_kind kind;
    raft_id id;
    raft_id replaced; /* WAIT_ADDED: the member that it replaces, or 0 */
    raft_index index; /* WAIT_MOVED: that of the configuration */
    uint64_t deadline_us;
    /* WAIT_LEADER: a member was told to campaign, and may do so even after the transfer has
     * timed out. */
    bool told;
};

static void wait_for(struct member *me, struct waiter what)
{
    struct waiter *w = mem_dup(&what, sizeof(what));
    w->next = me->waiters;
    me->waiters = w;
    changes_iterate(me, clock_now_us());
}

/* The replacement may have been a learner already, so its presence is not enough: the committed
 * configuration must also record the replacement, or no longer contain the replaced member. */
static bool is_added(const struct waiter *w, const struct raft_configuration *committed)
{
    const struct raft_member *m = raft_configuration_find(committed, w->id);
    return m && (w->replaced == 0 || m->replaces == w->replaced ||
                 !raft_configuration_find(committed, w->replaced));
}

static bool reached(const struct member *me, const struct waiter *w)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_configuration *committed = raft_configuration_committed(raft);
    const struct raft_member *m = raft_configuration_find(committed, w->id);
    switch (w->kind) {
    case WAIT_ADDED: return is_added(w, committed);
    case WAIT_MOVED: return raft_state(raft) == RAFT_LEADER && committed->index >= w->index;
    case WAIT_VOTER: return m && !committed->joint && (m->flags & RAFT_VOTER);
    case WAIT_GONE: return !m && !committed->joint;
    case WAIT_LEADER:
        return w->id ? raft_leader(raft) == w->id
                     : raft_leader(raft) != 0 && raft_leader(raft) != me->id;
    }
    return false;
}

/* Returns true if the same change was requested earlier and is in progress. The new request then
 * waits for it, because a refusal would wrongly say that the change does not take effect. */
static bool under_way(const struct member *me, const struct raft_change *change)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(me->replica));
    const struct raft_member *m = raft_configuration_find(c, change->id);
    const struct raft_member *next = raft_configuration_find(c, change->new_id);
    bool leaves = m && (m->flags & (RAFT_VOTER | RAFT_VOTER_OLD)) == RAFT_VOTER_OLD;
    switch (change->kind) {
    case RAFT_REMOVE: return !m || leaves;
    case RAFT_PROMOTE: return m && (m->flags & RAFT_VOTER);
    case RAFT_REPLACE:
        return next && (next->replaces == change->id || (leaves && (next->flags & RAFT_VOTER)));
    case RAFT_ADD_LEARNER:
    case RAFT_MOVE: return false; /* the replica detects these repetitions */
    }
    return false;
}

/* Returns the reason why further waiting is pointless, or NULL while the request may still
 * succeed. */
static const char *hopeless(const struct member *me, struct waiter *w, enum outcome *outcome)
{
    const struct raft *raft = replica_raft(me->replica);
    if (w->kind != WAIT_LEADER) {
        return raft_state(raft) != RAFT_LEADER
                   ? "leadership was lost; check GET /members to see whether the change took effect"
                   : nullptr;
    }
    w->told |= replica_timeout_now_sent(me->replica);
    if (raft_state(raft) != RAFT_LEADER || raft_transfer_target(raft) != 0)
        return nullptr;
    *outcome = w->told ? OUTCOME_UNKNOWN : OUTCOME_NOT_APPLIED;
    return "no other member took over leadership within an election timeout";
}

void changes_iterate(struct member *me, uint64_t now_us)
{
    struct waiter **link = &me->waiters;
    while (*link) {
        struct waiter *w = *link;
        enum outcome outcome = OUTCOME_UNKNOWN;
        const char *why = nullptr;
        struct api_error e = {.code = ERR_NO_LEADER};
        if (!reached(me, w)) {
            why = hopeless(me, w, &outcome);
            if (!why && now_us >= w->deadline_us) {
                why = "the operation timed out; it may still take effect";
                e.code = ERR_TIMEOUT;
            }
            if (!why) {
                link = &w->next;
                continue;
            }
        }
        *link = w->next;
        if (!why) {
            member_report_status(me, w->call);
        } else {
            e.outcome = outcome;
            e.retryable = outcome == OUTCOME_NOT_APPLIED || w->kind == WAIT_LEADER;
            snprintf(e.message, sizeof(e.message), "%s", why);
            api_finish_error(w->call, &e);
        }
        mem_free(w);
    }
}

void changes_stop(struct member *me)
{
    struct waiter *w;
    while ((w = me->waiters) != nullptr) {
        struct api_error e = {.code = ERR_SHUTTING_DOWN, .outcome = OUTCOME_UNKNOWN};
        me->waiters = w->next;
        snprintf(e.message, sizeof(e.message),
                 "this node is shutting down; check GET /members on another node to see whether "
                 "the change took effect");
        api_finish_error(w->call, &e);
        mem_free(w);
    }
}

static bool is_called(const struct member_address *a, const char *name, size_t len, raft_id id)
{
    return a && (a->id == id || (strlen(a->name) == len && memcmp(a->name, name, len) == 0));
}

/* Finds a member in the committed configuration. A node that is being removed remains a member
 * until its removal is committed. */
static const struct member_address *find_leaving(const struct member *me, const char *name,
                                                 size_t len, raft_id id)
{
    const struct raft_configuration *c = raft_configuration_committed(replica_raft(me->replica));
    for (uint32_t i = 0; i < c->count; i++) {
        const struct member_address *a = replica_address(me->replica, c->members[i].id);
        if (is_called(a, name, len, id))
            return a;
    }
    return nullptr;
}

int member_find(const struct member *me, struct slice name, bool leaving, raft_id *id,
                struct err *err)
{
    const struct membership *m = replica_membership(me->replica);
    const struct member_address *a = nullptr;
    char text[LIMIT_NAME_BYTES + 1];
    raft_id number = 0;
    if (member_name_valid((const char *)name.data, name.len)) { /* an id is a valid name too */
        memcpy(text, name.data, name.len);
        text[name.len] = '\0';
        a = membership_by_name(m, text);
        if (!a && hex64_parse(text, name.len, &number) == 0)
            a = membership_by_id(m, number);
        if (!a && leaving)
            a = find_leaving(me, text, name.len, number);
    }
    *id = a ? a->id : 0;
    return a ? 0
             : err_set(err, ERR_NOT_FOUND, "no member has the name or id %.*s",
                       name.len < 100 ? (int)name.len : 100, (const char *)name.data);
}

static void log_change(const struct member *me, const struct change_order *o)
{
    static const char *const kinds[] = {[RAFT_ADD_LEARNER] = "add",
                                        [RAFT_PROMOTE] = "promote",
                                        [RAFT_REMOVE] = "remove",
                                        [RAFT_REPLACE] = "replace",
                                        [RAFT_MOVE] = "move"};
    bool adds = o->address.id != 0;
    log_info("membership change", "kind=%s name=%s%s%s%s", kinds[o->change.kind],
             adds ? o->address.name : member_name_of(me, o->change.id), adds ? " url=" : "",
             o->address.url, o->force ? " forced=true" : "");
}

static void await_change(struct member *me, const struct change_order *o)
{
    struct waiter w = {.call = o->call, .id = o->change.id, .deadline_us = o->deadline_us};
    if (o->change.kind == RAFT_MOVE) {
        w.kind = WAIT_MOVED;
        w.index = raft_configuration_latest(replica_raft(me->replica))->index;
    } else if (o->address.id != 0) {
        w.kind = WAIT_ADDED;
        w.id = o->address.id;
        w.replaced = o->change.kind == RAFT_REPLACE ? o->change.id : 0;
    } else {
        w.kind = o->change.kind == RAFT_REMOVE ? WAIT_GONE : WAIT_VOTER;
    }
    wait_for(me, w);
}

static bool votes(const struct member *me, raft_id id)
{
    const struct raft_member *m =
        raft_configuration_find(raft_configuration_latest(replica_raft(me->replica)), id);
    return m && (m->flags & RAFT_VOTER);
}

/* Returns whether an operator's replacement has collided with the newcomer's own request to join. */
static bool is_overtaken(const struct member *me, const struct change_order *o)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_member *m =
        raft_configuration_find(raft_configuration_latest(raft), o->change.new_id);
    return m && m->replaces == 0 && !o->automatic && !under_way(me, &o->change) &&
           (raft_change_pending(raft) || (o->change.kind == RAFT_REPLACE && votes(me, m->id)));
}

static void apply_change(struct member *me, const struct change_order *o)
{
    const struct member_address *address = o->address.id != 0 ? &o->address : nullptr;
    struct err err = {};
    if (is_overtaken(me, o)) {
        api_refuse(o->call, ERR_NO_LEADER, "the new node is just joining by itself; try again");
        return;
    }
    if (!under_way(me, &o->change) &&
        replica_change(me->replica, &o->change, address, clock_now_us(), &err) != 0) {
        api_refuse_err(o->call, &err);
        return;
    }
    log_change(me, o);
    if (o->change.new_id != 0)
        heal_note_replacement(me, o->change.id, o->address.name, o->automatic);
    await_change(me, o);
}

/* A change that is already in progress cannot be refused, so it bypasses the guard. */
static void submit_change(struct member *me, const struct change_order *o)
{
    if (under_way(me, &o->change))
        apply_change(me, o);
    else
        change_guard_submit(me, o);
}

struct asking { /* a hello in flight to a new node, to learn its member id */
    struct member *member;
    struct api_call *call;
    struct api_member_request node;
    raft_id replaced; /* the member to replace, or 0 for an addition */
    uint64_t deadline_us;
    bool force;
};

static bool stays_learner(const struct member *me, raft_id id)
{
    const struct raft_member *m =
        raft_configuration_find(raft_configuration_latest(replica_raft(me->replica)), id);
    return m && !(m->flags & (RAFT_VOTER | RAFT_VOTER_OLD | RAFT_AUTO_PROMOTE));
}

static int judge_newcomer(const struct member *me, const struct asking *a, const struct hello *h,
                          struct err *err)
{
    if (!a->replaced && a->node.auto_promote && stays_learner(me, h->id)) {
        return err_set(err, ERR_CONFLICT,
                       "%s is already a member, as a learner; to make it a voter, run: raftkv-ctl "
                       "member promote %s",
                       h->name, h->name);
    }
    if (strcmp(h->name, a->node.name) != 0) {
        return err_set(err, ERR_CONFLICT, "the node at %s is called %s, not %s", a->node.url,
                       h->name, a->node.name);
    }
    if (h->has_cluster && !digest_equal(h->cluster, me->cluster_id)) {
        return err_set(err, ERR_CONFLICT, "the node at %s belongs to another cluster", a->node.url);
    }
    if (!h->has_cluster && !h->waits) {
        return err_set(err, ERR_CONFLICT,
                       "the node at %s is bootstrapping a cluster of its own; start it with --join",
                       a->node.url);
    }
    /* A removed member cannot return with its old data, because that data may be the reason for
     * the removal, as with a diverged state. A node whose addition never completed has no such
     * data. */
    if (h->has_cluster && !h->waits && !membership_by_id(replica_membership(me->replica), h->id)) {
        return err_set(err, ERR_CONFLICT,
                       "the node at %s was a member of this cluster and was removed; empty its "
                       "data directory first",
                       a->node.url);
    }
    return 0;
}

/* An earlier attempt may have left a learner that is lost too, since another node answers at its address. The
 * newcomer then replaces that learner, and inherits its task. */
static raft_id member_to_replace(const struct asking *a, raft_id newcomer)
{
    const struct membership *all = replica_membership(a->member->replica);
    for (uint32_t i = 0; i < all->configuration.count; i++) {
        const struct raft_member *m = &all->configuration.members[i];
        if (m->replaces == a->replaced && m->id != newcomer &&
            strcmp(all->addresses[i].url, a->node.url) == 0)
            return m->id;
    }
    return a->replaced;
}

/* The member may have moved, or this node may only just have begun to lead. */
static bool is_silent(const struct member *me, raft_id id)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    const uint32_t count = raft_progress(replica_raft(me->replica), views);
    const uint64_t limit_us = CHANGES_SILENT_TIMEOUTS * me->options.election_timeout_ms * 1000;
    for (uint32_t i = 0; i < count; i++)
        if (views[i].id == id)
            return id != me->id && clock_now_us() > views[i].awaited_us + limit_us;
    return false;
}

/* Returns the voter that the member is due to replace, or else the member itself. */
static raft_id seat_of(const struct member *me, raft_id id)
{
    const struct raft_member *m =
        raft_configuration_find(raft_configuration_latest(replica_raft(me->replica)), id);
    return m && m->replaces ? m->replaces : id;
}

static int check_silence(const struct asking *a, raft_id newcomer, struct err *err)
{
    const struct member *me = a->member;
    const raft_id replaced = member_to_replace(a, newcomer);
    if (!a->node.if_silent || (is_silent(me, a->replaced) && is_silent(me, replaced)))
        return 0;
    const raft_id voter = seat_of(me, a->replaced);
    if (voter != a->replaced && is_silent(me, voter) && heal_is_stalled(me, a->replaced))
        return 0;
    return err_set(err, ERR_CONFLICT,
                   "the leader has not missed %s for %d election timeouts, so it is not replaced",
                   member_name_of(me, a->replaced), CHANGES_SILENT_TIMEOUTS);
}

/* Only an operator may replace a node too often, or bring back one whose place another has taken. */
static int check_history(const struct asking *a, const struct http_result *hello, raft_id newcomer,
                         struct err *err)
{
    if (a->node.if_silent)
        return heal_judge_replacement(a->member, member_to_replace(a, newcomer), a->node.name, err);
    if (!a->replaced && a->node.auto_promote && http_result_header(hello, UNATTENDED_HEADER))
        return heal_judge_joiner(a->member, a->node.name, err);
    return 0;
}

/* The spare has checked the zones, but may not have known of another spare's request. */
static void apply_for_spare(struct member *me, const struct change_order *o)
{
    const char *why = heal_zone_objection(me, seat_of(me, o->change.id), o->change.new_id);
    if (!why || under_way(me, &o->change)) {
        apply_change(me, o);
        return;
    }
    struct api_error refusal = {.code = ERR_CONFLICT, .outcome = OUTCOME_NOT_APPLIED};
    snprintf(refusal.message, sizeof(refusal.message), "%s", why);
    api_finish_error(o->call, &refusal);
}

static struct change_order order_for(const struct asking *a, raft_id newcomer)
{
    const bool is_spare = a->node.if_silent && stays_learner(a->member, newcomer);
    struct change_order o = {
        .call = a->call,
        .change = {.kind = a->replaced ? RAFT_REPLACE : RAFT_ADD_LEARNER,
                   .id = a->replaced ? member_to_replace(a, newcomer) : newcomer,
                   .new_id = a->replaced ? newcomer : 0,
                   .auto_promote = a->node.auto_promote},
        .address.id = newcomer,
        .deadline_us = a->deadline_us,
        .force = a->force,
        .automatic = a->node.if_silent,
        .apply = is_spare ? apply_for_spare : apply_change,
    };
    snprintf(o.address.name, sizeof(o.address.name), "%s", a->node.name);
    /* A node with --join may have become a voter by itself, which leaves only the removal to be done. */
    if (a->replaced && !a->node.if_silent && votes(a->member, newcomer)) {
        o.change.kind = RAFT_REMOVE;
        o.address.id = 0;
    } else {
        snprintf(o.address.url, sizeof(o.address.url), "%s", a->node.url);
    }
    return o;
}

static void newcomer_answered(void *argument, const struct http_result *result)
{
    struct asking *a = argument;
    struct member *me = a->member;
    struct hello h;
    struct err err = {};
    struct api_error refusal = {.code = ERR_CONFLICT, .outcome = OUTCOME_NOT_APPLIED};
    bool for_good = false; /* trying again will not help */
    bool moved = false;
    int code;
    struct api_error said;
    tls_names_end_visit(me, a->node.url);
    if (result->code != 0) {
        for_good = result->trouble == HTTP_TLS;
        code = err_set(&err, ERR_NO_LEADER, "%s %s: %s", a->node.url,
                       for_good ? "fails the TLS handshake" : "does not answer", result->detail);
    } else if (result->status != 200 && api_error_decode(result->body, &said, nullptr) == 0) {
        for_good = said.code == ERR_FORBIDDEN || said.code == ERR_UNAUTHENTICATED;
        code =
            err_set(&err, ERR_NO_LEADER, "%s refused the request: %s", a->node.url, said.message);
    } else if (result->status != 200) {
        code = err_set(&err, ERR_NO_LEADER, "the server at %s is not a raftkv-node", a->node.url);
    } else if (!member_has_replica(me)) {
        code = err_set(&err, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else {
        code = hello_decode(result->body, &h, &err);
        if (code == 0) {
            code = judge_newcomer(me, a, &h, &err);
            code = code ? code : upgrade_judge_newcomer(me, result, a->node.url, &err);
            code = code ? code : tls_required_judge_newcomer(me, result, a->node.url, &err);
            code = code ? code : check_silence(a, h.id, &err);
            code = code ? code : check_history(a, result, h.id, &err);
            for_good = code == ERR_CONFLICT;
            refusal.cause = err.cause;
            /* A displaced request may be repeated: it may be an operator's, which has collided with
             * the node's own request to join. The node stops asking when it is refused. */
            refusal.retryable = err.cause == CAUSE_DISPLACED;
        }
        moved = code == 0 && addresses_moved(me, &h, a->node.url) && a->replaced == 0;
        if (code == 0 && a->replaced == h.id) {
            code = err_set(
                &err, ERR_BAD_REQUEST,
                "the node at %s is %s itself and still has its data, so there is nothing to "
                "replace; if its address has changed, the cluster detects that automatically",
                a->node.url, h.name);
        }
    }
    if (for_good) {
        snprintf(refusal.message, sizeof(refusal.message), "%s", err.text);
        api_finish_error(a->call, &refusal);
    } else if (code != 0) {
        api_refuse_err(a->call, &err);
    } else {
        struct change_order order = order_for(a, h.id);
        if (moved)
            await_change(me, &order);
        else
            submit_change(me, &order);
    }
    mem_free(a);
}

static uint64_t deadline_of(const struct api_call *call)
{
    return clock_now_us() + call->request.timeout_ms * 1000;
}

static int check_newcomer_url(const struct member *me, const char *url, struct err *err)
{
    const struct member_options *o = &me->options;
    if (!url_valid(url, err))
        return ERR_BAD_REQUEST;
    if ((o->tls || url_is_tls(url)) && !o->tls_members) {
        return err_set(err, ERR_BAD_REQUEST,
                       "%s has no --tls-ca, so it cannot recognise members by their certificates",
                       o->name);
    }
    if (member_tls_only(me) && !url_is_tls(url))
        return err_set(err, ERR_BAD_REQUEST,
                       "this cluster uses TLS, so a member's URL must begin with " URL_PREFIX_TLS);
    return 0;
}

static void ask_newcomer(struct member *me, struct api_call *call, raft_id replaced)
{
    const struct api_change_request *q = &call->request.change;
    struct err err = {};
    if (check_newcomer_url(me, q->node->url, &err) != 0) {
        api_refuse_err(call, &err);
        return;
    }
    struct asking *a = mem_alloc(sizeof(*a));
    *a = (struct asking){.member = me,
                         .call = call,
                         .node = *q->node,
                         .replaced = replaced,
                         .deadline_us = deadline_of(call),
                         .force = q->force};
    tls_names_visit(me, a->node.url);
    peers_send_hello(me, a->node.url, nullptr, (uint32_t)call->request.timeout_ms,
                     newcomer_answered, a);
}

/* ---- operations ---- */

/* Returns the member that the request names. If there is none, refuses the call and returns 0. */
static raft_id subject_of(const struct member *me, struct api_call *call, bool leaving)
{
    struct err err = {};
    raft_id id;
    if (member_find(me, call->request.change.member, leaving, &id, &err) != 0)
        api_refuse_err(call, &err);
    return id;
}

static bool is_forced(const struct member *me, const struct api_call *call)
{
    return call->request.change.force || (me->dropin && !me->options.etcd->strict);
}

/* raftkv-etcd lists a URL without asking who is there, for a new member or for the member `id`. */
static void list_url(struct member *me, struct api_call *call, raft_id id)
{
    const struct api_member_request *node = call->request.change.node;
    struct change_order o = {.call = call,
                             .change = {.kind = id ? RAFT_MOVE : RAFT_ADD_LEARNER,
                                        .id = id ? id : random_id(),
                                        .auto_promote = node->auto_promote},
                             .deadline_us = deadline_of(call),
                             .force = is_forced(me, call),
                             .apply = apply_change};
    struct err err = {};
    if (strcmp(node->name, MEMBER_UNSTARTED) != 0) {
        api_refuse(call, ERR_BAD_REQUEST,
                   "this is a cluster of raftkv-etcd; change its members with etcdctl member");
        return;
    }
    if (check_newcomer_url(me, node->url, &err) != 0) {
        api_refuse_err(call, &err);
        return;
    }
    o.address.id = o.change.id;
    if (id != 0)
        o.address = *replica_address(me->replica, id);
    else
        membership_unclaim(&o.address);
    snprintf(o.address.url, sizeof(o.address.url), "%s", node->url);
    submit_change(me, &o);
}

void member_add(struct member *me, struct api_call *call)
{
    (me->dropin ? list_url : ask_newcomer)(me, call, 0);
}

void member_replace(struct member *me, struct api_call *call)
{
    raft_id replaced = subject_of(me, call, false);
    if (replaced != 0)
        (me->dropin ? list_url : ask_newcomer)(me, call, replaced);
}

static void change_member(struct member *me, struct api_call *call, enum raft_change_kind kind)
{
    raft_id id = subject_of(me, call, kind == RAFT_REMOVE);
    if (id == 0)
        return;
    const struct change_order order = {.call = call,
                                       .change = {.kind = kind, .id = id},
                                       .deadline_us = deadline_of(call),
                                       .force = is_forced(me, call),
                                       .apply = apply_change};
    if (kind == RAFT_PROMOTE && reached(me, &(struct waiter){.kind = WAIT_VOTER, .id = id}))
        member_report_status(me, call); /* it is a voter already */
    else if (kind == RAFT_PROMOTE && me->dropin && !dropin_in_sync(me, id))
        api_refuse(call, ERR_CONFLICT, "the learner has not caught up with the leader");
    else
        submit_change(me, &order);
}

void member_remove(struct member *me, struct api_call *call)
{
    change_member(me, call, RAFT_REMOVE);
}

void member_promote(struct member *me, struct api_call *call)
{
    change_member(me, call, RAFT_PROMOTE);
}

void member_transfer(struct member *me, struct api_call *call)
{
    struct err err = {};
    raft_id to = 0;
    if (call->request.change.member.len > 0 && (to = subject_of(me, call, false)) == 0)
        return;
    if (to == me->id) {
        member_report_status(me, call); /* this node is the leader already */
        return;
    }
    /* A repeated request waits for the transfer in progress, because a refusal would wrongly say
     * that the transfer does not take effect. */
    raft_id running = raft_transfer_target(replica_raft(me->replica));
    if ((running == 0 || (to != 0 && to != running)) &&
        replica_transfer(me->replica, to, clock_now_us(), &err) != 0) {
        api_refuse_err(call, &err);
        return;
    }
    wait_for(me,
             (struct waiter){
                 .call = call, .kind = WAIT_LEADER, .id = to, .deadline_us = deadline_of(call)});
}
