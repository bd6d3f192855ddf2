/* The queue of writes that wait for a turn; see turns_internal.h. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/kv/txn/trial.h"
#include "lib/policy/fair_queue.h"
#include "lib/replica/delete_limit.h"
#include "lib/server/txn/turns_internal.h"

enum {
    SMALL_BYTES = 2 << 10,
    SMALL_US_A_BYTE = 500, /* at this rate, small writes enter even a log whose window is full */
    WRITE_COST = 256,      /* a write costs about as much as so many more bytes */
    /* The scan window is the number of scans that may be pending. It grows while they are applied within
     * APPLY_US and others wait, and shrinks otherwise. */
    SCAN_WINDOW_MIN = 16,
    SCAN_WINDOW_MAX = 128,
    APPLY_US = 25000,
    POLL_US = 5000,
    RELEASE_US = 5000, /* the time that released writes may take in one loop iteration */
    FORWARD_FIRST_BYTES = 2 * FLOW_WINDOW_MIN_BYTES,
    FORWARD_DELAY_US = 500000, /* longer than the leader's, so that its log stays full */
    /* A forwarded write occupies one of its member's few connections, and this node does not learn when its
     * client leaves. Only this many of the kind TURN_LARGE may therefore wait. */
    FORWARDED_MAX = 8,
    /* While the queue is full, clients that have nothing in it may use 1/N more. */
    NEWCOMER_SHARE = 4,
};

enum write_class { CLASS_SMALL, CLASS_PLAIN, CLASS_SCAN, CLASS_LARGE };
enum { ALL_CLASSES = (1U << (CLASS_LARGE + 1)) - 1 };

#define LOG_BUSY "the cluster receives more writes than it can commit"

struct waiter {
    struct fair_item item; /* must be the first field */
    RB_ENTRY(waiter) link;
    struct turn turn;
    uint64_t latest_turn_us; /* a later turn would leave it too little time */
    uint64_t number;
};

struct turns {
    struct server *server;
    struct loop_timer *timer;
    struct fair_queue *queue;
    RB_HEAD(waiters, waiter) by_time;
    bool stopped, measuring;
    struct turns_stats stats;
    uint64_t arrivals;
    uint64_t small_share_us; /* when the next small write may enter a full log */
    unsigned forwarded;
    struct flow_window
        forwards[CLASS_PLAIN + 1]; /* the writes that are on their way to the leader */
    /* A version that the leader has given to a forwarded write, and when this node learned of it. */
    kv_version awaited_version;
    uint64_t awaited_us;
    unsigned scan_window, scans;
    /* Scans that have timed out stay in the log, and count until the last of them is applied. */
    unsigned abandoned;
    raft_index abandoned_index;
};

static const struct flow_rules forward_rules = {FLOW_WINDOW_MIN_BYTES, FORWARD_FIRST_BYTES,
                                                FORWARD_DELAY_US, 0};

static int compare_waiters(const struct waiter *a, const struct waiter *b)
{
    if (a->latest_turn_us != b->latest_turn_us)
        return a->latest_turn_us < b->latest_turn_us ? -1 : 1;
    return a->number < b->number ? -1 : a->number > b->number;
}

RB_PROTOTYPE(waiters, waiter, link, compare_waiters)
RB_GENERATE(waiters, waiter, link, compare_waiters)

enum turn_kind turn_kind_of(const struct api_request *q)
{
    struct txn_step step;
    if (q->op != API_COMMAND || !q->command.command || q->command.command->op != COMMAND_TXN)
        return TURN_NONE;
    if (txn_is_long(q->command.command->steps)) /* a trial would put it into the log twice */
        return TURN_LARGE;
    for (struct txn_walk walk = {.rest = {q->command.command->steps}}; txn_walk_next(&walk, &step);)
        if (step.end.len > 0 || step.kind == TXN_DELETE_RANGE || step.kind == TXN_REVOKE)
            return TURN_SCAN;
    return TURN_NONE;
}

static enum write_class class_of(enum turn_kind kind, uint64_t bytes)
{
    if (kind == TURN_NONE)
        return bytes <= SMALL_BYTES ? CLASS_SMALL : CLASS_PLAIN;
    return kind == TURN_SCAN ? CLASS_SCAN : CLASS_LARGE;
}

/* ---- which writes may go ---- */

static bool takes_scan(struct turns *t, const struct replica *replica)
{
    if (replica_applied_index(replica) >= t->abandoned_index ||
        raft_last_index(replica_raft(replica)) < t->abandoned_index) {
        t->abandoned = 0;
        t->abandoned_index = 0;
    }
    return t->scans + t->abandoned < t->scan_window;
}

static bool has_applied_awaited(const struct turns *t)
{
    return t->server->site->applied(t->server->site) >= t->awaited_version;
}

/* Forwarded writes come back as appends, beside their replies. A follower whose link is as narrow as the others' would
 * therefore fall behind for as long as it forwards at the full rate, and could serve no reads. */
static bool forwards_more(const struct turns *t, const struct flow_window *w, uint64_t now_us)
{
    const bool lags = now_us > t->awaited_us + FORWARD_DELAY_US && !has_applied_awaited(t);
    return lags ? w->in_flight < forward_rules.min_bytes
                : flow_window_is_open(w, forward_rules, now_us);
}

/* The other kinds wait for their turn on the leader. Without a leader, all writes go, to be refused. */
static unsigned open_on_follower(const struct turns *t, uint64_t now_us)
{
    unsigned open = ALL_CLASSES;
    for (unsigned c = CLASS_SMALL; c <= CLASS_PLAIN && member_leader(t->server->member); c++)
        if (!forwards_more(t, &t->forwards[c], now_us))
            open &= ~(1U << c);
    return open;
}

/* Backpressure only spreads the writes over time, so it does not hold an `overdue` one. */
static unsigned open_classes(struct turns *t, bool overdue, uint64_t now_us)
{
    const struct replica *replica = member_replica(t->server->member);
    if (raft_state(replica_raft(replica)) != RAFT_LEADER)
        return open_on_follower(t, now_us);
    const struct replica_admission admission = replica_admission(replica, now_us);
    if (admission.paused && !overdue)
        return 0;
    if (admission.window_full)
        return now_us >= t->small_share_us ? 1U << CLASS_SMALL : 0;
    unsigned open = 1U << CLASS_SMALL | 1U << CLASS_PLAIN;
    if (takes_scan(t, replica))
        open |= 1U << CLASS_SCAN;
    if (!t->measuring && replica_admits_large(replica, now_us))
        open |= 1U << CLASS_LARGE;
    return open;
}

static void charge_small_share(struct turns *t, unsigned class, uint64_t cost, uint64_t now_us)
{
    if (class == CLASS_SMALL)
        t->small_share_us = now_us + cost * SMALL_US_A_BYTE;
}

/* ---- leaving the queue ---- */

static void refuse(struct turns *t, struct api_call *call, const char *why)
{
    t->stats.refused++;
    kv_write_refuse(t->server, call, ERR_OVERLOADED, why);
}

/* Unlike the other refusals, this one tells the client to pause. */
static void refuse_as_full(struct turns *t, struct api_call *call)
{
    const struct replica_answer full = {.code = ERR_OVERLOADED,
                                        .outcome = OUTCOME_NOT_APPLIED,
                                        .retryable = true,
                                        .message = "too many writes are pending"};
    struct api_error e;
    t->stats.refused++;
    error_from_answer(&e, &full);
    server_fail_here(t->server, call, &e);
}

static bool is_large_forward(const struct turn *turn)
{
    return turn->kind == TURN_LARGE && turn->call->request.caller.member;
}

/* The waiter has left the fair queue already. */
static struct turn dismiss(struct turns *t, struct waiter *w)
{
    const struct turn turn = w->turn;
    RB_REMOVE(waiters, &t->by_time, w);
    t->stats.writes--;
    t->stats.bytes -= w->item.cost - WRITE_COST;
    if (is_large_forward(&turn))
        t->forwarded--;
    ASSERT((t->stats.writes == 0) == RB_EMPTY(&t->by_time) && t->forwarded <= t->stats.writes);
    mem_free(w);
    return turn;
}

/* Under overload, most writes get their turn late. If they then timed out in the log, the links would carry little else. */
static bool has_time_left(const struct turns *t, const struct waiter *w, uint64_t now_us)
{
    const struct replica *replica = member_replica(t->server->member);
    const struct flow_window *window = raft_state(replica_raft(replica)) == RAFT_LEADER
                                           ? replica_log_window(replica)
                                           : &t->forwards[CLASS_PLAIN];
    return w->item.path[FAIR_CLASS] != CLASS_PLAIN ||
           now_us + flow_window_expected_us(window, w->item.cost) <= w->turn.deadline_us;
}

static void grant(struct turns *t, struct waiter *w, uint64_t now_us)
{
    const bool in_time = has_time_left(t, w, now_us);
    charge_small_share(t, (unsigned)w->item.path[FAIR_CLASS], w->item.cost, now_us);
    struct turn turn = dismiss(t, w);
    turn.granted = true;
    if (turn.call->responder->gone(turn.call))
        kv_write_refuse(t->server, turn.call, ERR_TIMEOUT, "the client has disconnected");
    else if (!in_time)
        refuse(t, turn.call, LOG_BUSY);
    else
        kv_write_in_turn(t->server, &turn, nullptr);
}

static void end_overdue(struct turns *t, uint64_t now_us)
{
    for (struct waiter *w;
         (w = RB_MIN(waiters, &t->by_time)) != nullptr && w->latest_turn_us <= now_us;) {
        const unsigned open = open_classes(t, true, now_us), own = 1U << w->item.path[FAIR_CLASS];
        fair_queue_remove(&w->item);
        const char *why =
            open & 1U << CLASS_PLAIN && w->turn.kind != TURN_NONE ? TRIAL_BUSY : LOG_BUSY;
        if (open & own)
            grant(t, w, now_us);
        else
            refuse(t, dismiss(t, w).call, why);
    }
}

void turns_serve(struct turns *t)
{
    if (t->stats.writes == 0)
        return;
    if (!member_replica(t->server->member)) {
        turns_stop(t);
        return;
    }
    const uint64_t until_us = clock_now_us() + RELEASE_US;
    uint64_t now_us;
    struct fair_item *item;
    /* Without a leader, a write that has never left this node waits for the next one. */
    const bool has_leader = member_leader(t->server->member) != nullptr;
    while ((now_us = clock_now_us()) < until_us && has_leader &&
           (item = fair_queue_take(t->queue, open_classes(t, false, now_us))) != nullptr)
        grant(t, (struct waiter *)item, now_us);
    end_overdue(t, now_us);
    if (t->stats.writes > 0)
        loop_timer_at(t->timer, now_us < until_us ? now_us + POLL_US : 0);
}

static void serve_due(void *turns)
{
    turns_serve(turns);
}

/* ---- entering the queue ---- */

/* A node that is asked by another member does not know the client, so that member stands for all of its clients. */
static struct fair_item item_of(const struct turn *turn, uint64_t bytes)
{
    const struct api_caller *caller = &turn->call->request.caller;
    return (struct fair_item){
        .path = {[FAIR_CLASS] = class_of(turn->kind, bytes),
                 [FAIR_USER] = caller->who.user,
                 [FAIR_ADDRESS] = hash64(caller->address, sizeof(caller->address), 0),
                 [FAIR_SIZE] = (uint64_t)__builtin_clzll(bytes + WRITE_COST),
                 [FAIR_CONNECTION] = caller->connection},
        .cost = bytes + WRITE_COST};
}

static bool has_room(struct turns *t, const struct fair_item *item)
{
    struct replica_stats pending;
    uint64_t writes_max = MEMBER_PENDING_WRITES, bytes_max = budget_scaled(MEMBER_PENDING_BYTES);
    replica_stats(member_replica(t->server->member), &pending);
    if (!fair_queue_has(t->queue, item->path, FAIR_ADDRESS)) {
        writes_max += writes_max / NEWCOMER_SHARE;
        bytes_max += bytes_max / NEWCOMER_SHARE;
    }
    return pending.pending_writes + t->stats.writes < writes_max &&
           pending.pending_bytes + t->stats.bytes + item->cost <= bytes_max;
}

static void enqueue(struct turns *t, const struct turn *turn, uint64_t bytes, uint64_t now_us)
{
    const struct fair_item item = item_of(turn, bytes);
    if (is_large_forward(turn) && t->forwarded == FORWARDED_MAX) {
        refuse(t, turn->call, TRIAL_BUSY);
        return;
    }
    if (!has_room(t, &item)) {
        refuse_as_full(t, turn->call);
        return;
    }
    struct waiter *w = mem_alloc(sizeof(*w));
    *w = (struct waiter){.item = item,
                         .turn = *turn,
                         .latest_turn_us = now_us / 4 + turn->deadline_us / 4 * 3,
                         .number = ++t->arrivals};
    fair_queue_add(t->queue, &w->item);
    RB_INSERT(waiters, &t->by_time, w);
    if (is_large_forward(turn))
        t->forwarded++;
    t->stats.bytes += bytes;
    if (t->stats.writes++ == 0)
        loop_timer_at(t->timer, now_us + POLL_US);
}

/* Such a write would only end with an unknown outcome, and would delay all others meanwhile. */
static bool refuses_as_late(struct turns *t, const struct turn *turn, uint64_t bytes,
                            uint64_t now_us)
{
    const uint64_t takes_us =
        replica_commit_estimate_us(member_replica(t->server->member), bytes, now_us);
    char why[sizeof(((struct replica_answer *)nullptr)->message)];
    if (takes_us == 0 || now_us + takes_us <= turn->deadline_us)
        return false;
    snprintf(why, sizeof(why),
             "at the cluster's present speed, this write needs %" PRIu64
             " ms to commit, which is more than is left of its timeout",
             takes_us / 1000);
    refuse(t, turn->call, why);
    return true;
}

bool turns_hold(struct turns *t, const struct turn *turn, uint64_t bytes)
{
    const uint64_t now_us = clock_now_us();
    const unsigned own = 1U << class_of(turn->kind, bytes);
    if (refuses_as_late(t, turn, bytes, now_us))
        return true;
    if (turn->granted || t->stopped)
        return false;
    const unsigned open = open_classes(t, false, now_us);
    if (open & own && (t->stats.writes == 0 || !(open & fair_queue_classes(t->queue)))) {
        charge_small_share(t, class_of(turn->kind, bytes), bytes + WRITE_COST, now_us);
        return false;
    }
    enqueue(t, turn, bytes, now_us);
    return true;
}

/* ---- forwarded writes ---- */

static struct flow_window *forward_window_of(struct turns *t, uint64_t cost)
{
    return &t->forwards[class_of(TURN_NONE, cost - WRITE_COST)];
}

struct flow_flight turns_forward_begins(struct turns *t, uint64_t bytes)
{
    const uint64_t cost = bytes + WRITE_COST;
    return flow_window_begin(forward_window_of(t, cost), forward_rules, cost, clock_now_us());
}

void turns_forward_ends(struct turns *t, const struct flow_flight *flight,
                        const struct api_response *response)
{
    const uint64_t now_us = clock_now_us();
    const bool served =
        response && (!response->error || response->error->code == ERR_PRECONDITION_FAILED);
    if (flight->bytes == 0)
        return;
    flow_window_end(forward_window_of(t, flight->bytes), forward_rules, flight, served, now_us);
    if (served && member_replica(t->server->member) && has_applied_awaited(t)) {
        t->awaited_version = response->index;
        t->awaited_us = now_us;
    }
}

/* ---- large writes and scans ---- */

struct measurement {
    struct inner_call inner; /* must be the first field */
    struct turn turn;
    struct delete_cost cost;
};

static void measured(void *server, struct api_call *inner, struct api_response *read)
{
    struct server *s = server;
    struct measurement *m = (struct measurement *)inner;
    s->turns->measuring = false;
    if (s->turns->stopped || !member_replica(s->member))
        kv_write_refuse(s, m->turn.call, ERR_SHUTTING_DOWN, "this node is shutting down");
    else if (read->error)
        kv_write_refuse(s, m->turn.call, read->error->code, read->error->message);
    else
        kv_write_in_turn(s, &m->turn, &m->cost);
    mem_free(m);
}

void turns_measure(struct turns *t, const struct turn *turn)
{
    struct measurement *m = mem_zalloc(sizeof(*m));
    uint64_t now_us = clock_now_us();
    if (now_us >= turn->deadline_us) {
        mem_free(m);
        kv_write_refuse(t->server, turn->call, ERR_OVERLOADED, TRIAL_BUSY);
        return;
    }
    m->turn = *turn;
    m->turn.granted = true;
    t->measuring = true;
    inner_call_init(&m->inner, t->server, turn->call, API_COMMAND, measured);
    m->inner.call.request.timeout_ms = (turn->deadline_us - now_us) / 1000 + 1;
    txn_measure_submit(t->server, &m->inner.call, turn->call->request.command.command->steps,
                       &m->cost);
}

void turns_scan_begins(struct turns *t)
{
    t->scans++;
}

void turns_scan_ends(struct turns *t)
{
    t->scans--;
}

/* The wait for the leader's own disk does not count. */
static bool was_quick(const struct server *s, raft_index index)
{
    uint64_t us[API_WRITE_TIMINGS];
    return stages_of(&s->stages, index, 0, clock_now_us(), us) &&
           (us[API_TIMING_APPLY] < APPLY_US ||
            us[API_TIMING_COMMIT] + us[API_TIMING_APPLY] < us[API_TIMING_PERSIST] + APPLY_US);
}

void turns_scan_answered(struct turns *t, raft_index index)
{
    const struct replica *replica = member_replica(t->server->member);
    bool is_abandoned = replica && index > replica_applied_index(replica);
    bool is_wanted = fair_queue_classes(t->queue) & 1U << CLASS_SCAN;
    if (is_abandoned)
        t->abandoned++;
    if (is_abandoned && index > t->abandoned_index)
        t->abandoned_index = index;
    const bool kept_up = is_wanted && !is_abandoned && index > 0 && was_quick(t->server, index);
    if (kept_up && t->scan_window < SCAN_WINDOW_MAX)
        t->scan_window++;
    else if (!kept_up && t->scan_window > SCAN_WINDOW_MIN)
        t->scan_window--;
    turns_scan_ends(t);
}

/* ---- life cycle ---- */

struct turns_stats turns_stats(const struct turns *t)
{
    return t->stats;
}

struct turns *turns_new(struct server *s)
{
    struct turns *t = mem_zalloc(sizeof(*t));
    t->server = s;
    t->timer = loop_timer_new(s->loop, serve_due, t);
    t->queue = fair_queue_new();
    t->scan_window = SCAN_WINDOW_MIN;
    return t;
}

void turns_stop(struct turns *t)
{
    t->stopped = true;
    for (struct fair_item *item; (item = fair_queue_take(t->queue, ALL_CLASSES)) != nullptr;)
        kv_write_refuse(t->server, dismiss(t, (struct waiter *)item).call, ERR_SHUTTING_DOWN,
                        "this node is shutting down");
}

void turns_free(struct turns *t)
{
    fair_queue_free(t->queue);
    loop_timer_free(t->timer);
    mem_free(t);
}
