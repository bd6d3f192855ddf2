/*
 * Requests that wait for a lock. The queue is replicated (see enum command_queue), and the node that
 * has the client's connection sends the same command again until it is decided:
 *
 *   QUEUE_WAIT --its turn has come, or its place must be kept, or the attempt failed--> QUEUE_WAIT
 *       |------the wait has ended--> QUEUE_LAST --> the lock, or a failed condition
 *       |------the client has gone--> QUEUE_LEAVE
 *       '------granted--> the lock; if the result was replayed, its lease is renewed first
 *
 * In format 7, one entry keeps the places of all idle waiters (keeper.c), and a waiter repeats its command only if that
 * entry fails or tells it to.
 *
 * If the node made the session up, nobody can ask again for a lock whose client has gone, so the node
 * releases it.
 *
 * The command always has a session, so at most one attempt takes the lock. A stopping node leaves its
 * waiters in the queue, because their clients may come back through another node.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/budget.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/kv/lease/places.h"
#include "lib/net/occupancy.h"
#include "lib/server/lease/keeper_internal.h"
#include "lib/server/txn/write_queue_internal.h"

enum {
    LOCK_WAITERS_MAX = 4096,
    LOCK_CONNECTIONS_SHARE = 2, /* waiters leave half of the connections to holders and others */
    LOCK_BYTES_MAX = 64 << 20,
    LOCK_VALUE_BYTES_MAX = 64 << 10, /* each attempt writes the value to the log */
    LOCK_EXTRAS_MAX = 256,           /* requests beyond these limits, which may try but not wait */
    LOCK_KEEPS = 3, /* a waiter is heard from this often within state_options.waiter_ms */
    /* An idle waiter uses its session after 1/N of the time or entries that the cluster needs to
     * forget a session. */
    LOCK_SESSION_SHARE = 4,
    LOCK_RETRY_US = 50000,
    LOCK_SWEEP_MIN_US = 10000,
    LOCK_SWEEP_MAX_US = 100000, /* a client that has gone is noticed within this time */
};

enum waiter_phase { WAITER_WAITS, WAITER_CONFIRMS, WAITER_LEAVES, WAITER_RELEASES };

struct waiter {
    struct txn_call txn; /* must be the first field; it has no outer call once it is answered */
    TAILQ_ENTRY(waiter) link, ready_link;
    enum waiter_phase phase;
    bool in_flight;
    bool extra;        /* the node is at its limit of waiters, so it gets one attempt */
    bool own_session;  /* the client has none, so the node made one up */
    bool queued;       /* it may have a place in the queue */
    bool in_doubt;     /* an attempt whose outcome is unknown may take the lock */
    bool guessed;      /* it has tried behind a release, before its turn was known */
    raft_index turn;   /* the last entry that has announced its turn */
    raft_index joined; /* the first entry that is known to have it in the queue; 0: none */
    uint64_t key_hash;
    uint64_t due_us; /* when the next attempt starts */
    uint64_t heard_us, wait_end_us, deadline_us;

    bool idle;       /* it has been told to wait, and has had no reason for an attempt since */
    uint64_t keeper; /* the number of the pending shared entry that keeps its place, or 0 */
    uint64_t keeper_bit;
    struct {
        raft_index index;
        uint64_t at_us, shard_revision;
    } repeated; /* the last attempt that was told to wait */

    /* The grant, and the command behind its fence: the renewal that checks a replayed result
     * (WAITER_CONFIRMS), or the delete (WAITER_RELEASES). */
    struct apply_result granted;
    struct buf results, fenced_steps;
    struct command fenced;
};

TAILQ_HEAD(waiter_list, waiter);

struct locks {
    struct server *server;
    struct waiter_list all;
    /* Waiters whose attempt starts now. Starting one may end the attempts of others, so `all` is not
     * traversed meanwhile. */
    struct waiter_list ready;
    uint64_t count, bytes;
    uint64_t extras;  /* included in `count` */
    uint64_t keepers; /* the number of the last shared entry */
    /* The last entry that locks_await_commit has examined, and the last of those that may free a
     * lock. */
    raft_index examined, may_free;
    struct loop_timer *timer;
    uint64_t timer_us;
    bool stopped;
};

static const char no_room[] = "this node has too many requests that wait for locks or changes";

/* Records that the limit on lasting calls has refused a waiter. The bounds on the bytes and on the
 * number of all waiters are not recorded, because they depend on no setting that an operator could
 * usually raise. */
static void note_no_room(const struct locks *l)
{
    if (l->bytes <= budget_scaled(LOCK_BYTES_MAX) && l->count < LOCK_WAITERS_MAX)
        limit_hit(HIT_LASTING_CALLS);
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t place_kept_us(void)
{
    return state_options_default.waiter_ms * 1000;
}

static uint64_t keep_period_us(void)
{
    return place_kept_us() / LOCK_KEEPS;
}

static bool shares_places(const struct locks *l)
{
    return format_has(server_format(l->server), FEATURE_SHARED_PLACES);
}

static uint64_t shard_revision(const struct locks *l)
{
    return server_shards(l->server)->revision;
}

static void sweep_by(struct locks *l, uint64_t at_us)
{
    if (at_us < l->timer_us) {
        l->timer_us = at_us;
        loop_timer_at(l->timer, at_us);
    }
}

/* ---- the end of a waiter ---- */

static void waiter_free(struct locks *l, struct waiter *w)
{
    TAILQ_REMOVE(&l->all, w, link);
    l->count--;
    l->extras -= w->extra;
    l->bytes -= w->txn.steps.len;
    ASSERT(TAILQ_EMPTY(&l->all) == (l->count == 0) && l->extras <= l->count);
    ASSERT(l->count > 0 || l->bytes == 0);
    buf_release(&w->txn.steps);
    buf_release(&w->results);
    buf_release(&w->fenced_steps);
    mem_free(w);
}

static void answer(struct locks *l, struct waiter *w, const struct api_response *response)
{
    txn_reply(w->txn.inner.outer, w->txn.command.steps, response);
    waiter_free(l, w);
}

/* Ends the waiter's call with an error. An error describes only the last attempt. If an earlier one
 * may have taken the lock, the client gets a timeout instead, which it cannot mistake for a reason
 * to start again with a new session. */
static void report_failure(struct waiter *w, const struct api_error *e)
{
    struct api_error unknown;
    if (w->in_doubt) {
        api_error_set(&unknown, ERR_TIMEOUT, OUTCOME_UNKNOWN,
                      "whether the lock was taken is unknown: %.400s", e->message);
        e = &unknown;
    }
    api_finish_error(w->txn.inner.outer, e);
    w->txn.inner.outer = nullptr;
}

static void fail(struct locks *l, struct waiter *w, int code, const char *why)
{
    struct api_error e;
    api_error_set(&e, code, OUTCOME_NOT_APPLIED, "%s", why);
    if (w->txn.inner.outer)
        report_failure(w, &e);
    waiter_free(l, w);
}

/* ---- attempts ---- */

static void make_session(struct waiter *w, kv_version seen)
{
    struct api_session *session = &w->txn.inner.call.request.session;
    char id[HEX64_BYTES];
    *session = (struct api_session){.seq = 1, .has_since = true, .since = seen};
    snprintf(session->client, sizeof(session->client), "lock-%s", hex64(random_id(), id));
}

/* The id follows from the session, so that a retry through another node keeps its place. */
static void take_session(struct waiter *w, kv_version seen)
{
    const struct api_session *session = &w->txn.inner.call.request.session;
    if (w->own_session)
        make_session(w, seen);
    const struct slice client = slice_str(session->client);
    w->txn.command.waiter = hash64(client.data, client.len,
                                   session->seq ^ w->txn.inner.call.request.caller.who.user << 24) %
                                INT64_MAX +
                            1;
}

static bool has_twin(const struct locks *l, const struct waiter *w)
{
    const struct waiter *other;
    TAILQ_FOREACH(other, &l->all, link)
    {
        if (other != w && other->txn.inner.outer &&
            other->txn.command.waiter == w->txn.command.waiter)
            return true;
    }
    return false;
}

/* A client that would now be refused counts as gone; see guard_unwanted. */
static bool client_gone(const struct waiter *w)
{
    return w->txn.inner.call.responder->gone(&w->txn.inner.call);
}

static struct txn_step put_of(const struct waiter *w)
{
    struct slice rest = w->txn.command.steps;
    struct txn_step put = {};
    for (struct txn_step step; txn_step_next(&rest, &step);)
        put = step; /* the last step is the put */
    return put;
}

/* The next attempts run `step` if the key still has the version of the grant. */
static void fence_by_grant(struct waiter *w, const struct txn_step *step)
{
    buf_release(&w->fenced_steps);
    buf_init(&w->fenced_steps, TXN_BYTES_MAX);
    txn_step_append(&w->fenced_steps, &(struct txn_step){TXN_FENCE, TXN_VERSION, put_of(w).key,
                                                         .number = w->granted.version});
    txn_step_append(&w->fenced_steps, step);
    w->fenced = (struct command){.op = COMMAND_TXN,
                                 .steps = slice_of(w->fenced_steps.data, w->fenced_steps.len)};
    w->txn.inner.call.request.session = (struct api_session){.seq = 0};
}

static void begin_release(struct waiter *w)
{
    w->phase = WAITER_RELEASES;
    fence_by_grant(w, &(struct txn_step){TXN_THEN, TXN_DELETE, .key = put_of(w).key});
}

/* Answers with an error, and prepares the command that gives up the place or the lock. Returns false
 * if none is needed, and the waiter has been freed. */
static bool dismiss(struct locks *l, struct waiter *w, int code, const char *why)
{
    struct api_error e;
    bool granted = w->phase == WAITER_CONFIRMS;
    api_error_set(&e, code, OUTCOME_NOT_APPLIED, "%s", why);
    report_failure(w, &e);
    /* A twin is the same client's retry on a new connection, which needs the place. */
    if (granted ? !w->own_session : !w->queued || has_twin(l, w)) {
        waiter_free(l, w);
        return false;
    }
    w->in_doubt &= w->own_session; /* a client's own retry settles its attempts */
    w->deadline_us = clock_now_us() + place_kept_us() + (uint64_t)API_TIMEOUT_DEFAULT_MS * 1000;
    if (granted) {
        begin_release(w);
        return true;
    }
    w->phase = WAITER_LEAVES;
    w->txn.command.queue = QUEUE_LEAVE;
    if (!w->in_doubt) /* otherwise the session replays the grant, or prevents a late one */
        w->txn.inner.call.request.session = (struct api_session){.seq = 0};
    return true;
}

/* Starts the next attempt, which may end, and free the waiter, before this returns. */
static void attempt(struct locks *l, struct waiter *w)
{
    struct api_request *q = &w->txn.inner.call.request;
    uint64_t now_us = clock_now_us();
    w->idle = false;
    w->keeper = 0;
    if (client_gone(w) && !dismiss(l, w, ERR_TIMEOUT, "the client has gone, or has lost its right"))
        return;
    if (w->txn.inner.outer) {
        uint64_t left_us = w->deadline_us > now_us ? w->deadline_us - now_us : 0;
        q->timeout_ms = least(w->txn.inner.outer->request.timeout_ms, left_us / 1000 + 1);
        w->txn.command.queue = now_us < w->wait_end_us ? QUEUE_WAIT : QUEUE_LAST;
    } else {
        q->timeout_ms = API_TIMEOUT_DEFAULT_MS;
    }
    bool granted = w->phase == WAITER_CONFIRMS || w->phase == WAITER_RELEASES;
    q->received_us = now_us;
    q->command.command = granted ? &w->fenced : &w->txn.command;
    w->in_flight = true;
    w->repeated.shard_revision = shard_revision(l);
    kv_write(l->server, &w->txn.inner.call);
}

/* Returns whether another attempt in this cluster can get another answer. */
static bool is_transient(const struct api_error *e)
{
    return e->outcome == OUTCOME_UNKNOWN ||
           (e->retryable && e->code != ERR_STANDBY && e->code != ERR_WRONG_SHARD);
}

/* Starts the next attempt after a pause, or returns false if that would be too late. */
static bool retry_before(struct locks *l, struct waiter *w, uint64_t until_us)
{
    w->due_us = clock_now_us() + LOCK_RETRY_US;
    if (l->stopped || w->due_us >= until_us)
        return false;
    sweep_by(l, w->due_us);
    return true;
}

static void attempt_failed(struct locks *l, struct waiter *w, const struct api_error *e)
{
    bool unknown = e->outcome == OUTCOME_UNKNOWN;
    w->in_doubt |= unknown;
    w->queued |= unknown;
    /* Before it has a place, a waiter is refused like any other write, except during an election. */
    bool retries = is_transient(e) && (w->queued || e->code == ERR_NO_LEADER);
    /* A node that is cut off gives up after a while, so that its client can turn to another. */
    uint64_t patience_us = place_kept_us() + w->txn.inner.outer->request.timeout_ms * 1000;
    if (!retries || !retry_before(l, w, least(w->deadline_us, w->heard_us + patience_us))) {
        report_failure(w, e);
        waiter_free(l, w);
    }
}

/* Sets the time at which a waiter repeats its command. An idle waiter gives the shared entry one
 * period, and then still has time to keep its place by itself. */
static void schedule_repetition(const struct locks *l, struct waiter *w)
{
    w->due_us = least(w->heard_us + (shares_places(l) ? 2 : 1) * keep_period_us(), w->wait_end_us);
}

static void keep_waiting(struct locks *l, struct waiter *w, const struct api_response *response)
{
    w->queued = true;
    w->joined = w->joined ? w->joined : response->written->index;
    w->repeated.index = response->written->index;
    w->repeated.at_us = w->heard_us;
    w->idle = true;
    schedule_repetition(l, w);
    if (w->turn > response->written->index) /* the turn has overtaken the leader's reply */
        attempt(l, w);
    else
        sweep_by(l, w->due_us);
}

/* ---- a replayed success ---- */

/* The lock may have been granted long ago. Only a renewal behind its fence shows that it is still
 * held. */
static void confirm(struct locks *l, struct waiter *w, const struct api_response *response)
{
    struct slice rest = response->results;
    struct txn_result put;
    if (!txn_result_next(&rest, &put) || put.row.lease == 0) {
        w->in_doubt = true;
        fail(l, w, ERR_TIMEOUT, "it was granted earlier, but its lease cannot be read");
        return;
    }
    w->phase = WAITER_CONFIRMS;
    w->in_doubt = true;
    w->granted = *response->written;
    buf_init(&w->results, response->results.len);
    buf_append(&w->results, response->results.data, response->results.len);
    fence_by_grant(w, &(struct txn_step){TXN_THEN, TXN_RENEW, .lease = put.row.lease});
    attempt(l, w);
}

static void start_again(struct locks *l, struct waiter *w, kv_version seen)
{
    buf_release(&w->results);
    buf_release(&w->fenced_steps);
    w->phase = WAITER_WAITS;
    w->in_doubt = w->queued = false;
    w->joined = 0;
    take_session(w, seen);
    attempt(l, w);
}

static void confirmed(struct locks *l, struct waiter *w, const struct api_response *response)
{
    struct api_error e;
    if (response->written->status == 0) {
        answer(l, w,
               &(struct api_response){.index = response->index,
                                      .replayed = !w->own_session,
                                      .written = &w->granted,
                                      .results = slice_of(w->results.data, w->results.len)});
    } else if (w->own_session) {
        start_again(l, w, response->index);
    } else {
        api_error_set(&e, ERR_LEASE_UNKNOWN, OUTCOME_UNKNOWN,
                      "an earlier attempt took the lock with version %" PRIu64
                      ", but its lease has ended or its key has changed; try again with a new "
                      "sequence number",
                      w->granted.version);
        answer(l, w, &(struct api_response){.error = &e, .index = response->index});
    }
}

/* ---- the end of an attempt ---- */

static void applied(struct locks *l, struct waiter *w, struct api_response *response)
{
    const struct apply_result *result = response->written;
    bool forgotten = result->status == ERR_SESSION_UNKNOWN;
    w->heard_us = clock_now_us();
    if (result->status == 0 && w->own_session && client_gone(w)) {
        if (w->phase == WAITER_WAITS)
            w->granted = *result;
        w->phase = WAITER_CONFIRMS;
        w->in_doubt = true;
        attempt(l, w); /* which dismisses the client, and releases the lock */
    } else if (guard_is_refusal(result->status) && w->in_doubt) {
        fail(l, w, ERR_TIMEOUT, "the user has no right to the key or its lease");
    } else if (w->phase == WAITER_CONFIRMS) {
        confirmed(l, w, response);
    } else if (result->status == 0 && result->replayed) {
        confirm(l, w, response);
    } else if (forgotten && w->in_doubt) {
        fail(l, w, ERR_TIMEOUT, "the cluster has forgotten the session");
    } else if (forgotten && w->own_session) { /* no attempt has taken the lock */
        make_session(w, response->index);     /* it keeps its id, and so its place */
        if (!retry_before(l, w, w->deadline_us))
            fail(l, w, ERR_TIMEOUT, "the cluster has forgotten the session");
    } else if (result->status != ERR_AGAIN) {
        response->replayed &= !w->own_session;
        answer(l, w, response);
    } else if (l->stopped) {
        fail(l, w, ERR_SHUTTING_DOWN, "this node is shutting down");
    } else if (w->extra) {
        /* It has joined and now leaves, because a session would replay a failed QUEUE_LAST. */
        w->queued = true;
        note_no_room(l);
        if (dismiss(l, w, ERR_OVERLOADED, no_room))
            attempt(l, w);
    } else {
        keep_waiting(l, w, response);
    }
}

/* A place soon expires by itself, so only a command that may have a lock to free is repeated. */
static void cleanup_ended(struct locks *l, struct waiter *w, const struct api_response *response)
{
    if (response->error && w->in_doubt && is_transient(response->error) &&
        retry_before(l, w, w->deadline_us))
        return;
    if (w->phase == WAITER_LEAVES && !response->error && !response->redirect &&
        response->written->status == 0) {
        w->granted = *response->written;
        begin_release(w);
        attempt(l, w);
    } else {
        waiter_free(l, w);
    }
}

static void attempt_ended(void *server, struct api_call *inner, struct api_response *response)
{
    struct locks *l = ((struct server *)server)->locks;
    struct waiter *w = (struct waiter *)inner;
    ASSERT(w->in_flight);
    w->in_flight = false;
    inner->request.redirect = false;
    if (!w->txn.inner.outer)
        cleanup_ended(l, w, response);
    else if (response->redirect)
        answer(l, w, response);
    else if (response->error)
        attempt_failed(l, w, response->error);
    else
        applied(l, w, response);
}

/* ---- what starts an attempt ---- */

static void make_ready(struct locks *l, struct waiter *w)
{
    if (!w->in_flight) {
        w->in_flight = true;
        TAILQ_INSERT_TAIL(&l->ready, w, ready_link);
    }
}

static void start_ready(struct locks *l)
{
    struct waiter *w;
    while ((w = TAILQ_FIRST(&l->ready)) != nullptr) {
        TAILQ_REMOVE(&l->ready, w, ready_link);
        attempt(l, w);
    }
}

static void note_turn(struct locks *l, uint64_t id, raft_index index)
{
    struct waiter *w;
    TAILQ_FOREACH(w, &l->all, link)
    {
        if (id == w->txn.command.waiter) {
            w->turn = index;
            make_ready(l, w);
        }
    }
}

static int by_place(const void *one, const void *other)
{
    const struct waiter *a = *(struct waiter *const *)one, *b = *(struct waiter *const *)other;
    if (a->key_hash != b->key_hash)
        return a->key_hash < b->key_hash ? -1 : 1;
    return a->joined < b->joined ? -1 : a->joined > b->joined;
}

/* An entry that frees several locks does not name their waiters. Only this node's first waiter of each
 * key tries, and those whose place is not known yet. If that guess is wrong, the right one finds out
 * when it next keeps its place. */
static void note_turns(struct locks *l, raft_index index)
{
    struct waiter **all = mem_alloc(l->count * sizeof(struct waiter *)), *w;
    size_t count = 0;
    TAILQ_FOREACH(w, &l->all, link)
    all[count++] = w;
    qsort(all, count, sizeof(struct waiter *), by_place);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || all[i - 1]->key_hash != all[i]->key_hash || all[i - 1]->joined == 0) {
            all[i]->turn = index;
            make_ready(l, all[i]);
        }
    }
    mem_free(all);
}

void locks_applied(struct locks *l, const struct replica_applied_entry *results, size_t count)
{
    raft_index many = 0;
    if (l->count == 0)
        return;
    for (size_t i = 0; i < count; i++) {
        if (results[i].result.turn == APPLY_TURN_MANY)
            many = results[i].result.index;
        else if (results[i].result.turn != 0)
            note_turn(l, results[i].result.turn, results[i].result.index);
    }
    if (many > 0)
        note_turns(l, many);
    start_ready(l);
}

/* A snapshot hides the turns of the entries that it covers. The replica is still busy with it, so the
 * attempts start from the timer. */
void locks_state_replaced(struct locks *l, raft_index index)
{
    struct waiter *w;
    TAILQ_FOREACH(w, &l->all, link)
    {
        w->turn = index;
        w->due_us = 0;
    }
}

/* ---- before a release is committed ---- */

/* Returns the key of a delete, which may have fences and conditions, and otherwise an empty slice. */
static struct slice deleted_key(const struct api_request *q)
{
    struct txn_step step;
    if (q->op == API_DELETE)
        return q->key;
    if (q->op != API_COMMAND)
        return (struct slice){};
    for (struct slice rest = q->command.command->steps; txn_step_next(&rest, &step);)
        if (step.part == TXN_THEN && step.kind == TXN_DELETE)
            return step.key;
    return (struct slice){};
}

static struct waiter *first_waiter_of(const struct locks *l, uint64_t key_hash)
{
    struct waiter *first = nullptr, *w;
    TAILQ_FOREACH(w, &l->all, link)
    {
        if (w->key_hash == key_hash && w->phase == WAITER_WAITS && w->joined > 0 &&
            (!first || w->joined < first->joined))
            first = w;
    }
    return first;
}

/* If the waiter that tries behind the release is the next of the whole queue, it takes the lock in
 * the same commit. Otherwise the state machine tells it to wait, so a waiter makes only one such
 * guess. */
void locks_submit_write(struct locks *l, const struct kv_write *write)
{
    const struct slice key = l->count > 0 ? deleted_key(&write->call->request) : (struct slice){};
    const uint64_t key_hash = key.len > 0 ? hash64(key.data, key.len, 0) : 0;
    kv_write_resume(l->server, write, WRITE_NEW); /* which may free the key, and waiters */
    struct waiter *w = key.len > 0 && !l->stopped ? first_waiter_of(l, key_hash) : nullptr;
    if (w && w->idle && !w->guessed && !w->in_flight) {
        w->guessed = true;
        attempt(l, w);
    }
}

/* Returns whether the entry, which may be NULL if it is unknown, may give a waiter its turn. A
 * request for a lock passes the turn on only if it is refused, and the next heartbeat reports that
 * soon enough. */
static bool may_bring_turn(const struct entry *e)
{
    struct command c;
    if (!e || command_is_put(e))
        return !e;
    return e->kind == RAFT_NORMAL && command_decode_quickly(e, &c) == 0 && c.queue != QUEUE_WAIT;
}

bool locks_await_commit(struct locks *l, const struct replica *replica)
{
    const struct raft *raft = replica_raft(replica);
    const raft_index stored = raft_durable_index(raft), committed = raft_commit_index(raft);
    if (locks_waiting(l) == 0)
        return false;
    if (l->examined < committed || l->examined > stored)
        l->examined = l->may_free = committed;
    while (l->examined < stored)
        if (may_bring_turn(replica_log_entry(replica, ++l->examined)))
            l->may_free = l->examined;
    return l->may_free > committed;
}

/* ---- the places of idle waiters ---- */

/* Returns whether an idle waiter must repeat its own command. The shared entry does not use a
 * waiter's session, which expires or is displaced by those of later entries. Nor does it ask
 * whether this shard still has the key. */
static bool needs_own_entry(const struct locks *l, const struct waiter *w, raft_index index,
                            uint64_t now_us)
{
    const struct state_options *o = &state_options_default;
    return index > w->repeated.index + o->sessions_max / LOCK_SESSION_SHARE ||
           now_us > w->repeated.at_us + o->session_ttl_ms * 1000 / LOCK_SESSION_SHARE ||
           w->repeated.shard_revision != shard_revision(l);
}

/* Handles the result of a shared entry. The waiters that must repeat their command do so from the
 * timer, because this function may be called while the waiters are traversed. */
static void places_kept(struct server *s, const struct keeper_result *result)
{
    struct locks *l = s->locks;
    const uint64_t now_us = clock_now_us();
    struct waiter *w;
    TAILQ_FOREACH(w, &l->all, link)
    {
        if (w->keeper != result->number)
            continue;
        w->keeper = 0;
        if ((result->repeats & w->keeper_bit) || needs_own_entry(l, w, result->index, now_us)) {
            w->idle = false;
            w->due_us = 0;
            sweep_by(l, now_us);
        } else {
            w->heard_us = now_us;
            schedule_repetition(l, w);
        }
    }
}

static bool may_be_kept(const struct waiter *w)
{
    return w->idle && w->keeper == 0;
}

static void keep_places(struct locks *l)
{
    struct buf places;
    size_t count = 0;
    buf_init(&places, (size_t)PLACES_MAX * PLACE_BYTES);
    l->keepers++;
    for (struct waiter *w = TAILQ_FIRST(&l->all); w && count < PLACES_MAX;
         w = TAILQ_NEXT(w, link)) {
        if (!may_be_kept(w))
            continue;
        w->keeper = l->keepers;
        w->keeper_bit = places_bit(count++);
        places_append(&places, w->txn.command.waiter, put_of(w).lease);
    }
    if (count > 0)
        keeper_submit(l->server, l->keepers, slice_of(places.data, places.len),
                      keep_period_us() / 1000, places_kept);
    buf_release(&places);
}

static void sweep(void *locks)
{
    struct locks *l = locks;
    struct waiter *w;
    uint64_t now_us = clock_now_us(), next_us = now_us + LOCK_SWEEP_MAX_US;
    bool keeps = false;
    TAILQ_FOREACH(w, &l->all, link)
    {
        keeps |= may_be_kept(w) && w->heard_us + keep_period_us() <= now_us;
        if (w->due_us <= now_us || client_gone(w))
            make_ready(l, w);
        else
            next_us = least(next_us, w->due_us);
    }
    l->timer_us = UINT64_MAX;
    if (l->count > 0)
        sweep_by(l, next_us > now_us + LOCK_SWEEP_MIN_US ? next_us : now_us + LOCK_SWEEP_MIN_US);
    start_ready(l);
    /* All waiters are kept when the first is due, so that they fall due together from then on. */
    for (uint64_t first = 0; keeps && shares_places(l) && first < l->count; first += PLACES_MAX)
        keep_places(l);
}

uint64_t locks_waiting_max(const struct locks *l)
{
    uint64_t share = l->server->options.connections_max / LOCK_CONNECTIONS_SHARE;
    return least(LOCK_WAITERS_MAX, share > 0 ? share : 1);
}

static bool too_many(const struct locks *l)
{
    const struct server *s = l->server;
    const uint64_t most = occupancy_max(OCCUPANT_WAIT, s->options.connections_max);
    uint64_t waiting = locks_waiting(l);
    const struct watch_stats watches = watches_stats(s->watches);
    return waiting > locks_waiting_max(l) || l->bytes > budget_scaled(LOCK_BYTES_MAX) ||
           waiting + watches.open - watches.etcd > most ||
           s->host.shared_occupancy(s->host.self) > most;
}

static void refuse_value(struct server *s, struct api_call *call)
{
    struct api_error e;
    api_error_set(&e, ERR_TOO_LARGE, OUTCOME_NOT_APPLIED,
                  "the value has %zu bytes, but the limit for a request with wait is %d",
                  call->request.value.len, LOCK_VALUE_BYTES_MAX);
    e.has_limit = true;
    e.limit = LOCK_VALUE_BYTES_MAX;
    e.actual = call->request.value.len;
    server_fail_here(s, call, &e);
}

void lock_serve(struct server *s, struct api_call *call)
{
    const struct api_request *q = &call->request;
    struct locks *l = s->locks;
    if (q->value.len > LOCK_VALUE_BYTES_MAX) {
        refuse_value(s, call);
        return;
    }
    struct waiter *w = mem_zalloc(sizeof(*w));
    if (txn_call_init(&w->txn, s, call, attempt_ended) != 0) {
        mem_free(w);
        return;
    }
    TAILQ_INSERT_TAIL(&l->all, w, link);
    l->count++;
    l->bytes += w->txn.steps.len;
    w->extra = too_many(l);
    l->extras += w->extra;
    if (l->extras > LOCK_EXTRAS_MAX) {
        note_no_room(l);
        fail(l, w, ERR_OVERLOADED, no_room);
        return;
    }
    w->heard_us = clock_now_us();
    w->wait_end_us = w->heard_us + q->wait_ms * 1000;
    w->deadline_us = (w->extra ? w->heard_us : w->wait_end_us) + q->timeout_ms * 1000;
    w->key_hash = hash64(q->key.data, q->key.len, 0);
    w->own_session = q->session.seq == 0;
    take_session(w, s->site->applied(s->site));
    sweep_by(l, w->heard_us + LOCK_SWEEP_MAX_US);
    attempt(l, w);
}

/* ---- life cycle ---- */

struct locks *locks_new(struct server *s)
{
    struct locks *l = mem_zalloc(sizeof(*l));
    l->server = s;
    TAILQ_INIT(&l->all);
    TAILQ_INIT(&l->ready);
    l->timer = loop_timer_new(s->loop, sweep, l);
    l->timer_us = UINT64_MAX;
    return l;
}

uint64_t locks_waiting(const struct locks *l)
{
    return l->count - l->extras;
}

void locks_stop(struct locks *l)
{
    struct waiter *next;
    l->stopped = true;
    for (struct waiter *w = TAILQ_FIRST(&l->all); w; w = next) {
        next = TAILQ_NEXT(w, link);
        if (!w->in_flight)
            fail(l, w, ERR_SHUTTING_DOWN, "this node is shutting down");
    }
}

void locks_free(struct locks *l)
{
    loop_timer_free(l->timer);
    mem_free(l);
}
