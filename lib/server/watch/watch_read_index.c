/*
 * The read index that all watches share. One is in flight at a time, and it has four uses:
 *
 * - A watch begins with the first pass after a read index that was requested after its arrival.
 * - While any watch is open, one is requested every election timeout. A pass after it proves that the
 *   node has contact with a leader and applies entries, so that a silent stream really means that
 *   nothing has changed.
 * - A front end or monotonic_reads.c can ask for one, to reach a version that is not behind any other node's reads.
 * - Its reply carries the commit index, which a follower would otherwise learn only from the next
 *   append or heartbeat.
 */
#include "lib/server/watch/watch_feed_internal.h"

enum {
    PATIENCE_TIMEOUTS = 4, /* election timeouts without a confirmation, after which watches end */
    PATIENCE_MIN_US = 3000000,
    COMMIT_REQUESTS = 8, /* for the same entries; after that, a heartbeat will tell */
};

static uint64_t election_timeout_us(const struct watches *ws)
{
    return member_options(ws->server->member)->election_timeout_ms * 1000;
}

static uint64_t patience_us(const struct watches *ws)
{
    uint64_t us = PATIENCE_TIMEOUTS * election_timeout_us(ws);
    return us > PATIENCE_MIN_US ? us : PATIENCE_MIN_US;
}

bool watches_read_ready(struct watches *ws, const struct replica_request *r)
{
    if (r != &ws->request)
        return false;
    ws->read_index_state =
        WATCH_READ_INDEX_READY; /* the replica cannot be called from its own callback */
    return true;
}

/* The next sweep asks again for the watchers that remain. */
bool watches_read_refused(struct watches *ws, const struct replica_request *r,
                          const struct replica_answer *a)
{
    struct api_error e;
    if (r != &ws->request)
        return false;
    ws->read_index_state = WATCH_READ_INDEX_IDLE;
    error_from_answer(&e, a);
    for (struct watcher *w = TAILQ_FIRST(&ws->starting), *next; w; w = next) {
        next = TAILQ_NEXT(w, link);
        if (a->code != ERR_TIMEOUT && w->round <= ws->asked && !w->call->request.watch->etcd)
            watcher_end(w, &e);
    }
    return true;
}

/* Returns whether a follower with watches, or with waiters for locks, should ask if the entries that it
 * has stored are committed. */
static bool awaits_commit(struct watches *ws, const struct replica *replica)
{
    const struct raft *raft = replica_raft(replica);
    raft_index stored = raft_durable_index(raft);
    if (raft_state(raft) != RAFT_FOLLOWER || stored <= raft_commit_index(raft) ||
        !(ws->tree || locks_await_commit(ws->server->locks, replica)))
        return false;
    if (stored != ws->stored)
        ws->commit_requests = 0;
    ws->stored = stored;
    if (ws->commit_requests == COMMIT_REQUESTS)
        return false;
    ws->commit_requests++;
    return true;
}

void watch_read_index_iterate(struct watches *ws, struct replica *replica, uint64_t now_us)
{
    if (ws->read_index_state == WATCH_READ_INDEX_READY) {
        ws->read_index_state = replica_read_done(replica, &ws->request, now_us)
                                   ? WATCH_READ_INDEX_IDLE
                                   : WATCH_READ_INDEX_ASKED;
        if (ws->read_index_state == WATCH_READ_INDEX_IDLE)
            ws->indexed = ws->asked;
    }
    if (ws->read_index_state != WATCH_READ_INDEX_IDLE ||
        !(ws->read_index_wanted || awaits_commit(ws, replica)))
        return;
    ws->read_index_state = WATCH_READ_INDEX_ASKED;
    ws->read_index_wanted = false;
    ws->asked++;
    ws->request = (struct replica_request){.mode = REPLICA_LINEARIZABLE,
                                           .received_us = now_us,
                                           .deadline_us = now_us + patience_us(ws)};
    replica_read_request(replica, &ws->request, now_us);
    loop_wake_send(ws->wake); /* the replica has already run in this iteration */
}

bool watch_read_index_overdue(const struct watches *ws, uint64_t now_us)
{
    return ws->doubt_us != 0 && now_us > ws->doubt_us + patience_us(ws);
}

void watch_read_index_tick(struct watches *ws, uint64_t now_us)
{
    if (ws->doubt_us == 0 && now_us >= ws->served_us + election_timeout_us(ws))
        ws->doubt_us = now_us;
    bool awaited = !TAILQ_EMPTY(&ws->starting) || !TAILQ_EMPTY(&ws->confirming);
    ws->read_index_wanted |=
        (ws->doubt_us != 0 || awaited) && ws->read_index_state == WATCH_READ_INDEX_IDLE;
}

void watch_read_index_forget(struct watcher *w)
{
    if (w->confirmed)
        TAILQ_REMOVE(&w->watches->confirming, w, confirm_link);
    w->confirmed = nullptr;
}

void server_watch_confirm(struct api_watch *watch, server_watch_confirmed *confirmed)
{
    struct watcher *w = watch->watcher;
    struct watches *ws = w->watches;
    watch_read_index_forget(w);
    w->confirmed = confirmed;
    w->round = ws->asked + 1;
    TAILQ_INSERT_TAIL(&ws->confirming, w, confirm_link);
    ws->read_index_wanted = true;
    loop_wake_send(ws->wake);
}

uint64_t watches_request_read_index(struct watches *ws)
{
    ws->read_index_wanted |= !ws->stopped;
    return ws->asked + 1;
}

bool watches_read_index_applied(const struct watches *ws, uint64_t round)
{
    return ws->served >= round;
}

void watch_read_index_passed(struct watches *ws, uint64_t now_us)
{
    if (ws->pass.round > ws->served) {
        ws->served = ws->pass.round;
        ws->served_us = now_us;
        ws->doubt_us = 0;
    }
    for (struct watcher *w = TAILQ_FIRST(&ws->confirming), *next; w && w->round <= ws->served;
         w = next) {
        next = TAILQ_NEXT(w, confirm_link);
        if (w->confirmed(w->call, ws->version))
            watch_read_index_forget(w);
    }
}
