/*
 * Changes of members and of leadership, and who waits for them.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/node/change_guard.h"

/* ---- who waits ---- */

enum waiter_kind { WAIT_ADDED, WAIT_VOTER, WAIT_GONE, WAIT_LEADER };

struct waiter {
    struct waiter *next;
    struct http_request *request;
    enum waiter_kind kind;
    raft_id id;
    raft_id replaced; /* WAIT_ADDED: whose place it takes; 0: nobody's */
    uint64_t deadline_us;
    bool told; /* WAIT_LEADER: somebody was told to campaign, and may, also after the transfer */
};

static void wait_for(struct node *n, struct waiter what)
{
    struct waiter *w = mem_dup(&what, sizeof(what));
    w->next = n->waiters;
    n->waiters = w;
    http_members_look(n, clock_now_us());
}

/* Of a learner that was there before, only the committed replacement says that it takes a place. */
static bool is_added(const struct waiter *w, const struct raft_configuration *committed)
{
    const struct raft_member *m = raft_configuration_find(committed, w->id);
    return m && (w->replaced == 0 || m->replaces == w->replaced ||
                 !raft_configuration_find(committed, w->replaced));
}

static bool reached(const struct node *n, const struct waiter *w)
{
    const struct raft *raft = replica_raft(n->replica);
    const struct raft_configuration *committed = raft_configuration_committed(raft);
    const struct raft_member *m = raft_configuration_find(committed, w->id);
    switch (w->kind) {
    case WAIT_ADDED: return is_added(w, committed);
    case WAIT_VOTER: return m && !committed->joint && (m->flags & RAFT_VOTER);
    case WAIT_GONE: return !m && !committed->joint;
    case WAIT_LEADER:
        return w->id ? raft_leader(raft) == w->id
                     : raft_leader(raft) != 0 && raft_leader(raft) != n->id;
    }
    return false;
}

/* The same change was asked for before, and is not done: it is waited for once more, since to
 * refuse it would say that it does not happen. */
static bool under_way(const struct node *n, const struct raft_change *change)
{
    const struct raft_configuration *c = raft_configuration_latest(replica_raft(n->replica));
    const struct raft_member *m = raft_configuration_find(c, change->id);
    const struct raft_member *next = raft_configuration_find(c, change->new_id);
    bool leaves = m && (m->flags & (RAFT_VOTER | RAFT_VOTER_OLD)) == RAFT_VOTER_OLD;
    switch (change->kind) {
    case RAFT_REMOVE: return !m || leaves;
    case RAFT_PROMOTE: return m && (m->flags & RAFT_VOTER);
    case RAFT_REPLACE:
        return next && (next->replaces == change->id || (leaves && (next->flags & RAFT_VOTER)));
    case RAFT_ADD_LEARNER:
    case RAFT_MOVE: return false; /* the replica knows */
    }
    return false;
}

/* NULL while it may still happen. */
static const char *hopeless(const struct node *n, struct waiter *w, enum outcome *outcome)
{
    const struct raft *raft = replica_raft(n->replica);
    if (w->kind != WAIT_LEADER) {
        return raft_state(raft) != RAFT_LEADER
                   ? "leadership was lost; whether the change took effect, GET /members tells"
                   : NULL;
    }
    w->told |= replica_transfer_told(n->replica);
    if (raft_state(raft) != RAFT_LEADER || raft_transfer_target(raft) != 0)
        return NULL;
    *outcome = w->told ? OUTCOME_UNKNOWN : OUTCOME_NOT_APPLIED;
    return "nobody took over leadership within an election timeout";
}

void http_members_look(struct node *n, uint64_t now_us)
{
    struct waiter **link = &n->waiters;
    while (*link) {
        struct waiter *w = *link;
        enum outcome outcome = OUTCOME_UNKNOWN;
        const char *why = NULL;
        struct api_error e = {.code = ERR_NO_LEADER};
        if (!reached(n, w)) {
            why = hopeless(n, w, &outcome);
            if (!why && now_us >= w->deadline_us) {
                why = "not done in time; it may still be";
                e.code = ERR_TIMEOUT;
            }
            if (!why) {
                link = &w->next;
                continue;
            }
        }
        *link = w->next;
        if (!why) {
            reply_members(n, w->request);
        } else {
            e.outcome = outcome;
            e.retryable = outcome == OUTCOME_NOT_APPLIED || w->kind == WAIT_LEADER;
            snprintf(e.message, sizeof(e.message), "%s", why);
            reply_error(n, w->request, &e);
        }
        mem_free(w);
    }
}

void http_members_stop(struct node *n)
{
    struct waiter *w;
    while ((w = n->waiters) != NULL) {
        struct api_error e = {.code = ERR_SHUTTING_DOWN, .outcome = OUTCOME_UNKNOWN};
        n->waiters = w->next;
        snprintf(e.message, sizeof(e.message),
                 "this node shuts down; GET /members elsewhere tells");
        reply_error(n, w->request, &e);
        mem_free(w);
    }
}

/* `force` is NULL where the request has no such parameter. */
static int change_parameters(const struct http_request *r, uint64_t *timeout_ms, bool *redirect,
                             bool *force, struct err *err)
{
    struct query_parameter p[] = {{.name = "timeout"}, {.name = "redirect"}, {.name = "force"}};
    size_t count = force ? 3 : 2;
    int code = parse_query(r, p, count, err);
    *timeout_ms = NODE_TIMEOUT_DEFAULT_MS;
    *redirect = false;
    if (code == 0)
        code = parse_timeout(&p[0], timeout_ms, err);
    if (code == 0)
        code = parse_flag(&p[1], redirect, err);
    if (code == 0 && force)
        code = parse_flag(&p[2], force, err);
    query_release(p, count);
    return code;
}

/* Membership and leadership are the leader's. true: this node leads, and has until *deadline_us;
 * false: answered, redirected or forwarded. */
static bool leads(struct node *n, struct http_request *r, uint64_t *deadline_us, bool *force)
{
    const struct member_address *leader = node_leader(n);
    struct err err = {0};
    struct buf target;
    uint64_t timeout_ms;
    bool redirect;
    if (change_parameters(r, &timeout_ms, &redirect, force, &err) != 0) {
        reply_err(n, r, &err, OUTCOME_NOT_APPLIED);
    } else if (replica_removed(n->replica)) {
        reply_failure(n, r, ERR_REMOVED, "this node was removed from the cluster");
    } else if (n->phase == NODE_STOPPING) {
        reply_failure(n, r, ERR_SHUTTING_DOWN, "this node shuts down");
    } else if (raft_state(replica_raft(n->replica)) == RAFT_LEADER) {
        *deadline_us = clock_now_us() + timeout_ms * 1000;
        return true;
    } else if (!leader || request_forwarded(r)) {
        reply_failure(n, r, ERR_NO_LEADER, "no leader is known");
    } else if (redirect) {
        forward_redirect(n, r, leader);
    } else {
        buf_init(&target, LIMIT_QUERY_BYTES);
        buf_printf(&target, "%.*s%s", (int)r->path.len, (const char *)r->path.data,
                   force && *force ? "?force" : "");
        forward_request(n, r, (const char *)target.data, (uint32_t)timeout_ms, false, NULL);
        buf_release(&target);
    }
    return false;
}

static bool is_called(const struct member_address *a, const char *name, size_t len, raft_id id)
{
    return a && (a->id == id || (strlen(a->name) == len && memcmp(a->name, name, len) == 0));
}

/* Who leaves is a member until that is committed. */
static const struct member_address *find_leaving(const struct node *n, const char *name, size_t len,
                                                 raft_id id)
{
    const struct raft_configuration *c = raft_configuration_committed(replica_raft(n->replica));
    for (uint32_t i = 0; i < c->count; i++) {
        const struct member_address *a = replica_address(n->replica, c->members[i].id);
        if (is_called(a, name, len, id))
            return a;
    }
    return NULL;
}

raft_id http_member_find(struct node *n, struct http_request *r, struct slice raw, bool leaving)
{
    const struct membership *m = replica_membership(n->replica);
    struct buf text;
    struct err err = {0};
    raft_id id = 0, found = 0;
    buf_init(&text, LIMIT_NAME_BYTES);
    if (target_decode(raw, false, &text, &err) == 0) {
        const struct member_address *a = member_name_valid((const char *)text.data, text.len)
                                             ? membership_by_name(m, (const char *)text.data)
                                             : NULL;
        if (!a && hex64_parse((const char *)text.data, text.len, &id) == 0)
            a = membership_by_id(m, id);
        if (!a && leaving)
            a = find_leaving(n, (const char *)text.data, text.len, id);
        found = a ? a->id : 0;
    }
    if (found == 0) {
        reply_failure(n, r, ERR_NOT_FOUND, "no member has the name or id %.*s",
                      raw.len < 100 ? (int)raw.len : 100, (const char *)raw.data);
    }
    buf_release(&text);
    return found;
}

static void log_change(const struct node *n, const struct change_order *o)
{
    static const char *const kinds[] = {[RAFT_ADD_LEARNER] = "add",
                                        [RAFT_PROMOTE] = "promote",
                                        [RAFT_REMOVE] = "remove",
                                        [RAFT_REPLACE] = "replace"};
    bool adds = o->address.id != 0;
    log_info("membership change", "kind=%s name=%s%s%s%s", kinds[o->change.kind],
             adds ? o->address.name : node_member_name(n, o->change.id), adds ? " url=" : "",
             o->address.url, o->force ? " forced=true" : "");
}

static void await_change(struct node *n, const struct change_order *o)
{
    struct waiter w = {.request = o->request, .id = o->change.id, .deadline_us = o->deadline_us};
    if (o->address.id != 0) {
        w.kind = WAIT_ADDED;
        w.id = o->address.id;
        w.replaced = o->change.kind == RAFT_REPLACE ? o->change.id : 0;
    } else {
        w.kind = o->change.kind == RAFT_REMOVE ? WAIT_GONE : WAIT_VOTER;
    }
    wait_for(n, w);
}

static void apply_change(struct node *n, const struct change_order *o)
{
    const struct member_address *address = o->address.id != 0 ? &o->address : NULL;
    struct err err = {0};
    if (!under_way(n, &o->change) &&
        replica_change(n->replica, &o->change, address, clock_now_us(), &err) != 0) {
        reply_err(n, o->request, &err, OUTCOME_NOT_APPLIED);
        return;
    }
    log_change(n, o);
    await_change(n, o);
}

/* A change that is under way cannot be refused any more. */
static void submit_change(struct node *n, const struct change_order *o)
{
    if (under_way(n, &o->change))
        apply_change(n, o);
    else
        change_guard_submit(n, o);
}

struct asking { /* the URL of a new member is asked for its member id */
    struct node *node;
    struct http_request *request;
    struct api_member_request member;
    raft_id replaced; /* 0: add */
    uint64_t deadline_us;
    bool force;
};

static bool stays_learner(const struct node *n, raft_id id)
{
    const struct raft_member *m =
        raft_configuration_find(raft_configuration_latest(replica_raft(n->replica)), id);
    return m && !(m->flags & (RAFT_VOTER | RAFT_VOTER_OLD | RAFT_AUTO_PROMOTE));
}

static int judge_newcomer(const struct node *n, const struct asking *a, const struct hello *h,
                          struct err *err)
{
    if (!a->replaced && a->member.auto_promote && stays_learner(n, h->id)) {
        return err_set(err, ERR_CONFLICT,
                       "%s is a member already, as a learner: member promote %s makes it a voter",
                       h->name, h->name);
    }
    if (strcmp(h->name, a->member.name) != 0) {
        return err_set(err, ERR_CONFLICT, "the node at %s is called %s, not %s", a->member.url,
                       h->name, a->member.name);
    }
    if (h->has_cluster && !digest_equal(h->cluster, n->cluster_id)) {
        return err_set(err, ERR_CONFLICT, "the node at %s belongs to another cluster",
                       a->member.url);
    }
    if (!h->has_cluster && !h->waits) {
        return err_set(err, ERR_CONFLICT,
                       "the node at %s forms a cluster of its own; start it with --join or "
                       "--standby",
                       a->member.url);
    }
    /* What a removed member has kept is not taken back: it may have been removed for that, as one
     * whose state had diverged. Who was never more than on its way in has nothing of the kind. */
    if (h->has_cluster && !h->waits && !membership_by_id(replica_membership(n->replica), h->id)) {
        return err_set(err, ERR_CONFLICT,
                       "the node at %s was a member of this cluster and was removed; it comes "
                       "back with an empty data directory",
                       a->member.url);
    }
    return 0;
}

static struct change_order order_for(const struct asking *a, raft_id newcomer)
{
    struct change_order o = {
        .request = a->request,
        .change = {.kind = a->replaced ? RAFT_REPLACE : RAFT_ADD_LEARNER,
                   .id = a->replaced ? a->replaced : newcomer,
                   .new_id = a->replaced ? newcomer : 0,
                   .auto_promote = a->member.auto_promote},
        .address.id = newcomer,
        .deadline_us = a->deadline_us,
        .force = a->force,
        .apply = apply_change,
    };
    snprintf(o.address.name, sizeof(o.address.name), "%s", a->member.name);
    snprintf(o.address.url, sizeof(o.address.url), "%s", a->member.url);
    return o;
}

static void newcomer_answered(void *argument, const struct http_result *result)
{
    struct asking *a = argument;
    struct node *n = a->node;
    struct hello h;
    struct err err = {0};
    struct api_error refusal = {.code = ERR_CONFLICT, .outcome = OUTCOME_NOT_APPLIED};
    bool for_good = false; /* trying again will not help */
    bool moved = false;
    int code;
    struct api_error said;
    if (result->code != 0) {
        code =
            err_set(&err, ERR_NO_LEADER, "%s does not answer: %s", a->member.url, result->detail);
    } else if (result->status != 200 && api_error_decode(result->body, &said, NULL) == 0) {
        for_good = said.code == ERR_FORBIDDEN;
        code = err_set(&err, ERR_NO_LEADER, "%s refuses: %s", a->member.url, said.message);
    } else if (result->status != 200) {
        code =
            err_set(&err, ERR_NO_LEADER, "%s does not answer: no raftkv-node there", a->member.url);
    } else if (!n->replica) {
        code = err_set(&err, ERR_SHUTTING_DOWN, "this node shuts down");
    } else {
        code = hello_decode(result->body, &h, &err);
        if (code == 0) {
            code = judge_newcomer(n, a, &h, &err);
            for_good = code != 0;
        }
        moved = code == 0 && addresses_moved(n, &h, a->member.url) && a->replaced == 0;
        if (code == 0 && a->replaced == h.id) {
            code = err_set(&err, ERR_BAD_REQUEST,
                           "the node at %s is %s itself, with its data: there is nothing to "
                           "replace, and a new address of it becomes known by itself",
                           a->member.url, h.name);
        }
    }
    if (for_good) {
        snprintf(refusal.message, sizeof(refusal.message), "%s", err.text);
        reply_error(n, a->request, &refusal);
    } else if (code != 0) {
        reply_err(n, a->request, &err, OUTCOME_NOT_APPLIED);
    } else {
        struct change_order order = order_for(a, h.id);
        if (moved)
            await_change(n, &order);
        else
            submit_change(n, &order);
    }
    mem_free(a);
}

static void ask_newcomer(struct node *n, struct http_request *r, raft_id replaced,
                         uint64_t deadline_us, bool force)
{
    uint64_t now_us = clock_now_us();
    struct asking *a = mem_zalloc(sizeof(*a));
    struct err err = {0};
    char url[LIMIT_URL_BYTES + 16];
    struct http_call call = {
        .method = HTTP_GET,
        .url = url,
        .timeout_ms = deadline_us > now_us + 1000 ? (uint32_t)((deadline_us - now_us) / 1000) : 1,
        .reply_max = LIMIT_PEER_HELLO_BYTES,
        .idempotent = true};
    int code = api_member_request_decode(r->body, replaced == 0, &a->member, &err);
    if (code == 0 && !url_valid(a->member.url, &err))
        code = err.code;
    if (code != 0) {
        reply_err(n, r, &err, OUTCOME_NOT_APPLIED);
        mem_free(a);
        return;
    }
    a->node = n;
    a->request = r;
    a->replaced = replaced;
    a->deadline_us = deadline_us;
    a->force = force;
    snprintf(url, sizeof(url), "%s/raft/hello", a->member.url);
    http_client_call(n->client, &call, newcomer_answered, a);
}

void http_members_add(struct node *n, struct http_request *r)
{
    uint64_t deadline_us;
    bool force = false;
    if (leads(n, r, &deadline_us, &force))
        ask_newcomer(n, r, 0, deadline_us, force);
}

void http_member_replace(struct node *n, struct http_request *r, struct slice id)
{
    uint64_t deadline_us;
    raft_id replaced;
    bool force = false;
    if (leads(n, r, &deadline_us, &force) && (replaced = http_member_find(n, r, id, false)) != 0)
        ask_newcomer(n, r, replaced, deadline_us, force);
}

static void change_member(struct node *n, struct http_request *r, struct slice raw,
                          enum raft_change_kind kind)
{
    struct change_order order = {.request = r, .change.kind = kind, .apply = apply_change};
    struct err err = {0};
    if (!leads(n, r, &order.deadline_us, &order.force))
        return;
    if (api_empty_request_decode(r->body, &err) != 0) {
        reply_err(n, r, &err, OUTCOME_NOT_APPLIED);
        return;
    }
    raft_id id = http_member_find(n, r, raw, kind == RAFT_REMOVE);
    if (id == 0)
        return;
    order.change.id = id;
    if (kind == RAFT_PROMOTE && reached(n, &(struct waiter){.kind = WAIT_VOTER, .id = id}))
        reply_members(n, r); /* asked again: it is done */
    else
        submit_change(n, &order);
}

void http_member_remove(struct node *n, struct http_request *r, struct slice id)
{
    change_member(n, r, id, RAFT_REMOVE);
}

void http_member_promote(struct node *n, struct http_request *r, struct slice id)
{
    change_member(n, r, id, RAFT_PROMOTE);
}

void http_leader_get(struct node *n, struct http_request *r)
{
    const struct member_address *leader = node_leader(n);
    struct buf body;
    struct reply reply = {.status = 200, .body = &body};
    char id[HEX64_BYTES];
    if (!no_query(n, r))
        return;
    if (n->replica && replica_removed(n->replica)) {
        reply_failure(n, r, ERR_REMOVED, "this node was removed from the cluster");
        return;
    }
    if (!leader) {
        reply_failure(n, r, ERR_NO_LEADER, "no leader is known");
        return;
    }
    buf_init(&body, NODE_ADMIN_BODY);
    buf_printf(&body, "{\"leader\":\"%s\",\"id\":\"%s\",\"url\":\"%s\",\"term\":%s}", leader->name,
               hex64(leader->id, id), leader->url, n->header_term);
    reply_send(n, r, &reply);
}

void http_leader_post(struct node *n, struct http_request *r)
{
    struct api_leader_request q;
    struct err err = {0};
    uint64_t deadline_us;
    raft_id to = 0, running;
    if (!leads(n, r, &deadline_us, NULL))
        return;
    if (api_leader_request_decode(r->body, &q, &err) != 0) {
        reply_err(n, r, &err, OUTCOME_NOT_APPLIED);
        return;
    }
    if (q.to[0]) {
        to = http_member_find(n, r, slice_str(q.to), false);
        if (to == 0)
            return;
    }
    if (to == n->id) {
        reply_members(n, r); /* it leads already */
        return;
    }
    /* The same again while it runs: to refuse it would say that it does not happen. */
    running = raft_transfer_target(replica_raft(n->replica));
    if ((running == 0 || (to != 0 && to != running)) &&
        replica_transfer(n->replica, to, clock_now_us(), &err) != 0) {
        reply_err(n, r, &err, OUTCOME_NOT_APPLIED);
        return;
    }
    wait_for(n, (struct waiter){
                    .request = r, .kind = WAIT_LEADER, .id = to, .deadline_us = deadline_us});
}
