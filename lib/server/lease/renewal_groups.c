/* Renewals that share an entry of the log; see renewal_groups_internal.h. */
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/states.h"
#include "lib/server/lease/renewal_groups_internal.h"
#include "lib/server/txn/write_queue_internal.h"

enum {
    GROUP_RENEWALS = 16, /* their TTLs always fit into the numbers of an apply_result */
    OPEN_MAX = 8,        /* only this many of the latest groups take further renewals */
    DEADLINE_SHARE = 8,  /* a renewal's timeout may be cut by 1/N, to that of its group */
    MOVE_US = 1000000,   /* after a move has refused a group, renewals stay alone for this long */
};

struct group {
    struct inner_call inner; /* must be the first field */
    TAILQ_ENTRY(group) link;
    struct command command;
    struct buf steps;
    uint64_t earliest_us, latest_us; /* of the deadlines */
    unsigned count;
    struct api_call *calls[GROUP_RENEWALS];
};

struct renewal_groups {
    struct server *server;
    struct loop_timer *timer;
    TAILQ_HEAD(group_list, group) open;
    uint64_t alone_until_us;
};

static void group_free(struct group *g)
{
    buf_release(&g->steps);
    mem_free(g);
}

/* ---- the end ---- */

static void propose_call(struct server *s, struct api_call *call, uint64_t deadline_us)
{
    const struct kv_write w = kv_write_of(call, deadline_us);
    kv_write_resume(s, &w, WRITE_PRECHECKED);
}

static void propose_each(struct server *s, struct group *g)
{
    for (unsigned i = 0; i < g->count; i++)
        propose_call(s, g->calls[i], g->earliest_us);
}

/* Returns whether the group has failed for a reason that need not hold for each of its renewals. Unlike the group,
 * they can follow the leadership to another member. */
static bool splits(const struct api_response *r)
{
    if (!r->error)
        return r->written->status != 0;
    return r->error->code == ERR_WRONG_SHARD || r->error->code == ERR_CROSS_SHARD ||
           r->error->code == ERR_MOVING || r->error->code == ERR_NO_LEADER;
}

static void answer_each(struct server *s, struct group *g, const struct api_response *response)
{
    struct slice rest = response->results;
    uint64_t now_us = clock_now_us();
    for (unsigned i = 0; i < g->count; i++) {
        struct api_response own = *response;
        const struct slice before = rest;
        if (txn_result_next(&rest, &(struct txn_result){}))
            own.results = slice_of(before.data, before.len - rest.len);
        server_finish_here(s, g->calls[i], &own, now_us);
    }
}

static void ended(void *server, struct api_call *inner, struct api_response *response)
{
    struct group *g = (struct group *)inner;
    if ((response->error ? response->error->code : response->written->status) == ERR_MOVING)
        ((struct server *)server)->groups->alone_until_us = clock_now_us() + MOVE_US;
    if (response->error && response->error->outcome == OUTCOME_UNKNOWN)
        for (unsigned i = 0; i < g->count; i++)
            g->calls[i]->refused_outcome = OUTCOME_UNKNOWN;
    if (splits(response))
        propose_each(server, g);
    else
        answer_each(server, g, response);
    group_free(g);
}

/* ---- proposing ---- */

static void propose(struct server *s, struct group *g)
{
    struct api_request *q = &g->inner.call.request;
    buf_init(&g->steps, TXN_BYTES_MAX);
    for (unsigned i = 0; i < g->count; i++) {
        const struct slice step = g->calls[i]->request.command.command->steps;
        buf_append(&g->steps, step.data, step.len);
    }
    g->command =
        (struct command){.op = COMMAND_TXN, .steps = slice_of(g->steps.data, g->steps.len)};
    inner_call_init(&g->inner, s, g->calls[0], API_COMMAND, ended);
    g->inner.outer = nullptr; /* it does not end with any one client */
    q->caller.member = true;  /* so it is never forwarded or redirected */
    q->command.command = &g->command;
    q->command.counted_as = API_COMMAND;
    propose_call(s, &g->inner.call, g->earliest_us);
}

static void propose_all(void *groups)
{
    struct renewal_groups *all = groups;
    struct group *g;
    if (!member_has_replica(all->server->member))
        renewal_groups_stop(all);
    while ((g = TAILQ_FIRST(&all->open)) != nullptr) {
        TAILQ_REMOVE(&all->open, g, link);
        if (g->count > 1) {
            propose(all->server, g);
        } else {
            propose_each(all->server, g);
            group_free(g);
        }
    }
}

/* ---- gathering ---- */

static bool may_share(const struct server *s, const struct api_request *q)
{
    const struct replica *replica = member_replica(s->member);
    struct txn_step step;
    if (q->op != API_COMMAND || q->session.seq > 0 || q->timings ||
        q->command.command->op != COMMAND_TXN)
        return false;
    struct slice rest = q->command.command->steps;
    return txn_step_next(&rest, &step) && step.kind == TXN_RENEW && rest.len == 0 &&
           raft_state(replica_raft(replica)) == RAFT_LEADER;
}

static bool takes(const struct group *g, const struct api_request *q, uint64_t deadline_us)
{
    const struct identity who = g->calls[0]->request.caller.who;
    uint64_t slack_us = q->timeout_ms * 1000 / DEADLINE_SHARE;
    return g->count < GROUP_RENEWALS && who.user == q->caller.who.user &&
           who.credential == q->caller.who.credential && deadline_us <= g->earliest_us + slack_us &&
           g->latest_us <= deadline_us + slack_us;
}

static struct group *group_for(struct renewal_groups *all, const struct api_request *q,
                               uint64_t deadline_us)
{
    struct group *g = TAILQ_LAST(&all->open, group_list);
    if (!g)
        loop_timer_at(all->timer, 0);
    for (unsigned i = 0; g && i < OPEN_MAX; i++, g = TAILQ_PREV(g, group_list, link))
        if (takes(g, q, deadline_us))
            return g;
    g = mem_zalloc(sizeof(*g));
    g->earliest_us = g->latest_us = deadline_us;
    TAILQ_INSERT_TAIL(&all->open, g, link);
    return g;
}

bool renewal_groups_take(struct renewal_groups *all, struct api_call *call, uint64_t deadline_us)
{
    if (!may_share(all->server, &call->request) || clock_now_us() < all->alone_until_us)
        return false;
    struct group *g = group_for(all, &call->request, deadline_us);
    g->earliest_us = deadline_us < g->earliest_us ? deadline_us : g->earliest_us;
    g->latest_us = deadline_us > g->latest_us ? deadline_us : g->latest_us;
    g->calls[g->count++] = call;
    return true;
}

/* ---- life cycle ---- */

struct renewal_groups *renewal_groups_new(struct server *s)
{
    struct renewal_groups *all = mem_zalloc(sizeof(*all));
    all->server = s;
    all->timer = loop_timer_new(s->loop, propose_all, all);
    TAILQ_INIT(&all->open);
    return all;
}

void renewal_groups_stop(struct renewal_groups *all)
{
    struct group *g;
    while ((g = TAILQ_FIRST(&all->open)) != nullptr) {
        TAILQ_REMOVE(&all->open, g, link);
        for (unsigned i = 0; i < g->count; i++)
            kv_write_refuse(all->server, g->calls[i], ERR_SHUTTING_DOWN,
                            "this node is shutting down");
        group_free(g);
    }
}

void renewal_groups_free(struct renewal_groups *all)
{
    loop_timer_free(all->timer);
    mem_free(all);
}
