#include "lib/policy/forwarder.h"

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/policy/forward_window.h"

enum {
    /* The time reserved for answering the client, at most a twentieth of the timeout. */
    FORWARD_ANSWER_US = 100000,
    /* The time reserved for the leader's reply, at most a fifth of the remaining time. */
    FORWARD_LEADER_US = 250000,
    /* A former leader is given this long to report the outcome of a write. */
    FORWARD_DEPOSED_US = 1000000,
    FORWARD_EXPIRE_US = 10000, /* the shortest interval between two scans of the waiting items */
    FORWARD_SHARE = 4,         /* all followers together use 1/4 of the leader's connections */
    FORWARD_QUERIES_AHEAD = 16,
};

TAILQ_HEAD(forward_list, forward_item);

enum { LANE_RENEWALS, LANE_OTHERS, LANE_SCANS, LANES };

/* The items of one lane share a queue and limits. */
struct lane {
    struct forward_list waiting;
    uint32_t count, in_flight_count;
    uint64_t bytes;
};

struct forwarder {
    struct forwarder_options options;
    struct forwarder_io io;
    struct lane lanes[LANES];
    struct forward_list in_flight;
    uint32_t query_count;
    struct forward_window window;
    raft_id leader;   /* the leader at the last forwarder_poll() */
    uint64_t wake_us; /* UINT64_MAX if no wake-up is pending */
};

static const struct replica_answer not_reached = {
    .code = ERR_NO_LEADER,
    .outcome = OUTCOME_NOT_APPLIED,
    .retryable = true,
    .message = "the leader could not be reached",
};
static const struct replica_answer not_answered = {
    .code = ERR_TIMEOUT,
    .outcome = OUTCOME_UNKNOWN,
    .message = "the leader did not answer; whether the write took effect is unknown",
};
static const struct replica_answer not_read = {
    .code = ERR_OVERLOADED,
    .outcome = OUTCOME_NOT_APPLIED,
    .retryable = true,
    .message = "the leader has reached its connection limit",
};

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static bool is_idempotent(const struct forward_item *item)
{
    return item->kind != FORWARD_WRITE;
}

static struct lane *lane_of(struct forwarder *f, const struct forward_item *item)
{
    if (item->kind == FORWARD_RENEWAL)
        return &f->lanes[LANE_RENEWALS];
    return &f->lanes[item->scans ? LANE_SCANS : LANE_OTHERS];
}

/* ---- the end of an item ---- */

static void release(struct forwarder *f, const struct forward_item *item)
{
    struct lane *lane = lane_of(f, item);
    lane->count--;
    if (item->kind == FORWARD_QUERY)
        f->query_count--;
    lane->bytes -= item->bytes;
}

static void fail_unanswered(struct forwarder *f, struct forward_item *item, bool sent,
                            uint64_t now_us)
{
    bool timed_out = item->kind != FORWARD_QUERY && now_us >= item->deadline_us;
    release(f, item);
    f->io.fail(f->io.self, item, sent || item->in_doubt ? &not_answered : &not_reached, timed_out);
}

/* ---- waiting ---- */

static void wake_by(struct forwarder *f, uint64_t at_us)
{
    if (at_us < f->wake_us) {
        f->wake_us = at_us;
        f->io.wake_at(f->io.self, at_us);
    }
}

/* The window is limited to this follower's share of the leader's connections. */
static uint64_t in_flight_max(const struct forwarder *f, uint32_t members)
{
    uint32_t followers = members > 3 ? members - 1 : 2;
    uint64_t share = f->options.connections_max / FORWARD_SHARE / followers;
    return least(forward_window_size(&f->window), share > 0 ? share : 1);
}

static void send_item(struct forwarder *f, struct forward_item *item,
                      const struct forward_view *view)
{
    uint64_t left_us = item->deadline_us - view->now_us;
    uint64_t leader_us = left_us - least(left_us / 5, FORWARD_LEADER_US);
    struct forward_attempt attempt = {
        .leader = view->leader,
        .timeout_ms = (uint32_t)(left_us / 1000 + 1),
        .leader_timeout_ms = (uint32_t)(leader_us / 1000 + 1),
        /* The reply to a write's second transmission would hide the outcome of the first. */
        .transport_may_resend = item->kind == FORWARD_QUERY,
    };
    item->leader = view->leader;
    item->sent_us = view->now_us;
    TAILQ_INSERT_TAIL(&f->in_flight, item, link);
    lane_of(f, item)->in_flight_count++;
    f->io.send(f->io.self, item, &attempt);
}

static void send_waiting(struct forwarder *f, const struct forward_view *view)
{
    struct forward_item *item;
    for (struct lane *lane = f->lanes; lane < f->lanes + LANES; lane++) {
        while (view->leader != 0 && (item = TAILQ_FIRST(&lane->waiting)) != nullptr &&
               lane->in_flight_count < in_flight_max(f, view->members)) {
            TAILQ_REMOVE(&lane->waiting, item, link);
            if (f->io.abandoned(f->io.self, item) || view->now_us >= item->deadline_us)
                fail_unanswered(f, item, false, view->now_us);
            else
                send_item(f, item, view);
        }
    }
}

int forwarder_submit(struct forwarder *f, struct forward_item *item,
                     const struct forward_request *request, const struct forward_view *view,
                     struct err *err)
{
    uint64_t timeout_us = (uint64_t)request->timeout_ms * 1000;
    uint64_t deadline_us = view->now_us + timeout_us - least(timeout_us / 20, FORWARD_ANSWER_US);
    *item = (struct forward_item){
        .kind = request->kind,
        .scans = request->scans,
        .bytes = request->bytes,
        .submitted_us = view->now_us,
        .deadline_us = deadline_us,
    };
    struct lane *lane = lane_of(f, item);
    if (lane->count >= f->options.items_max || lane->bytes + request->bytes > f->options.bytes_max)
        return err_set(err, ERR_OVERLOADED,
                       "too many requests are being forwarded to the leader; try again later");
    lane->count++;
    if (item->kind == FORWARD_QUERY)
        f->query_count++;
    lane->bytes += item->bytes;
    /* Queries overtake writes, so that an operator can inspect a cluster under load. Only a few
     * do, so that many queries cannot starve the writes. */
    if (item->kind == FORWARD_QUERY && f->query_count <= FORWARD_QUERIES_AHEAD)
        TAILQ_INSERT_HEAD(&lane->waiting, item, link);
    else
        TAILQ_INSERT_TAIL(&lane->waiting, item, link);
    send_waiting(f, view);
    if (!TAILQ_EMPTY(&lane->waiting))
        wake_by(f, deadline_us);
    return 0;
}

void forwarder_expire(struct forwarder *f, uint64_t now_us)
{
    struct forward_list expired = TAILQ_HEAD_INITIALIZER(expired);
    struct forward_item *item, *next;
    uint64_t first_us = UINT64_MAX;
    for (struct lane *lane = f->lanes; lane < f->lanes + LANES; lane++) {
        for (item = TAILQ_FIRST(&lane->waiting); item; item = next) {
            next = TAILQ_NEXT(item, link);
            if (item->deadline_us <= now_us) {
                TAILQ_REMOVE(&lane->waiting, item, link);
                TAILQ_INSERT_TAIL(&expired, item, link);
            } else {
                first_us = least(first_us, item->deadline_us);
            }
        }
    }
    f->wake_us = UINT64_MAX;
    wake_by(f, first_us > now_us + FORWARD_EXPIRE_US ? first_us : now_us + FORWARD_EXPIRE_US);
    /* The callbacks run after the scan, because they may submit items and so change the queue. */
    for (item = TAILQ_FIRST(&expired); item; item = next) {
        next = TAILQ_NEXT(item, link);
        fail_unanswered(f, item, false, now_us);
    }
}

/* ---- in flight ---- */

/* Once an earlier attempt may have been applied, only the state machine's result for the write's
 * sequence number decides its outcome. Any other refusal describes the latest attempt alone. */
static bool settles(const struct forward_item *item, int code)
{
    return !item->in_doubt || item->kind == FORWARD_QUERY || code == 0 ||
           code == ERR_PRECONDITION_FAILED;
}

static bool may_retry(const struct forward_item *item, bool sent, const struct forward_view *view)
{
    bool new_leader = view->leader != 0 && view->leader != item->leader;
    return (!sent || is_idempotent(item)) && new_leader && view->now_us < item->deadline_us;
}

void forwarder_done(struct forwarder *f, struct forward_item *item,
                    const struct forward_result *result, const struct forward_view *view)
{
    /* Another program may have taken the leader's address. Its reply is never relayed, because the
     * client would take it for the cluster's. */
    bool by_member = result->responder == FORWARD_BY_MEMBER;

    TAILQ_REMOVE(&f->in_flight, item, link);
    lane_of(f, item)->in_flight_count--;
    if (by_member)
        forward_window_answered(&f->window, view->now_us - item->sent_us);
    if (by_member && !result->again && settles(item, result->code)) {
        release(f, item);
        f->io.relay(f->io.self, item, result);
    } else if (result->again || (!by_member && may_retry(item, result->sent, view))) {
        item->in_doubt |= result->sent && is_idempotent(item);
        TAILQ_INSERT_HEAD(&lane_of(f, item)->waiting, item, link);
        wake_by(f, item->deadline_us);
    } else if (!item->in_doubt && result->refused_unread) {
        release(f, item);
        f->io.fail(f->io.self, item, &not_read, false);
    } else {
        fail_unanswered(f, item, result->sent, view->now_us);
    }
    send_waiting(f, view);
}

void forwarder_poll(struct forwarder *f, const struct forward_view *view)
{
    struct forward_item *item;
    if (view->leader == f->leader)
        return;
    f->leader = view->leader; /* 0 is recorded too, because the same leader may be found again */
    if (view->leader == 0)
        return;
    f->window = (struct forward_window){}; /* the new leader may be at another distance */
    /* An attempt that can be repeated with the new leader ends at once. */
    TAILQ_FOREACH(item, &f->in_flight, link)
    {
        if (item->leader == view->leader)
            continue;
        bool wait = !is_idempotent(item) && f->io.was_sent(f->io.self, item);
        f->io.shorten(f->io.self, item, view->now_us + (wait ? FORWARD_DEPOSED_US : 0));
    }
    send_waiting(f, view);
}

/* ---- life cycle ---- */

struct forwarder *forwarder_new(const struct forwarder_options *options,
                                const struct forwarder_io *io)
{
    struct forwarder *f = mem_zalloc(sizeof(*f));
    f->options = *options;
    f->io = *io;
    for (int i = 0; i < LANES; i++)
        TAILQ_INIT(&f->lanes[i].waiting);
    TAILQ_INIT(&f->in_flight);
    f->wake_us = UINT64_MAX;
    return f;
}

void forwarder_free(struct forwarder *f, uint64_t now_us)
{
    struct forward_item *item;
    if (!f)
        return;
    ASSERT(TAILQ_EMPTY(&f->in_flight));
    for (struct lane *lane = f->lanes; lane < f->lanes + LANES; lane++) {
        while ((item = TAILQ_FIRST(&lane->waiting)) != nullptr) {
            TAILQ_REMOVE(&lane->waiting, item, link);
            fail_unanswered(f, item, false, now_us);
        }
    }
    mem_free(f);
}
