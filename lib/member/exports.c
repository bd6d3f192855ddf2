/*
 * Streams the state to a client as a snapshot of etcd (etcd_files/export.h).
 *
 *   APPLYING --> FLUSHING --kv.db has the index--> WORKING <--> OFFERING --the last piece is taken--> CLOSING
 *
 * The helper thread does one step at a time, and the next begins only when the client has taken the
 * piece. Like a backup, an export keeps later flushes in the WAL, so it is given up if disk space runs
 * short or the client stalls. A call may end at any stage, and the rest follows once the helper is done.
 */
#include <inttypes.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/etcd_files/export.h"
#include "lib/member/maintenance.h"
#include "lib/member/snapshots_internal.h"

enum {
    EXPORT_PATIENCE_US = 60000000, /* for the flush, and for a client that reads nothing */
    /* While entries are being applied, the helper thread rests this many times as long as it works. */
    EXPORT_RESTS = 2,
    EXPORT_BUSY_US = 100000, /* for this long after the last entry */
    EXPORT_APPLY_POLL_US = 10000,
};

enum export_stage {
    EXPORT_APPLYING,
    EXPORT_FLUSHING,
    EXPORT_WORKING,
    EXPORT_OFFERING,
    EXPORT_CLOSING
};

struct export_call {
    struct work work; /* must be the first field */
    struct snapshots *snapshots;
    struct api_call *call; /* NULL once it has ended */
    kv_version needed;
    export_authorizer *authorize; /* NULL once it has agreed */
    enum export_stage stage;
    raft_index index;
    uint64_t generation;
    uint64_t moved_us; /* when it last made progress */
    struct loop_timer *timer;
    raft_index applied; /* at `applied_us` */
    uint64_t applied_us, rested_us;

    /* These belong to the helper thread while it works. */
    struct kv_view *view;
    struct export *export;
    struct slice piece;
    uint64_t took_us;
    int code;
    struct err err;
};

/* ---- on the helper thread ---- */

static void log_loss(void *, const char *text)
{
    log_warn("export leaves out", "what=\"%s\"", text);
}

static int open_state(struct export_call *x)
{
    struct data_dir *dir = x->snapshots->member->dir;
    const struct export_options options = {.scratch = data_dir_path(dir)};
    int code = kv_view_open(dir, x->generation, &x->view, &x->err);
    if (code == 0)
        code = export_new(x->view, &options, &x->export, &x->err);
    if (code == 0)
        export_losses(x->export, log_loss, nullptr);
    return code;
}

void exports_run(struct work *w)
{
    struct export_call *x = (struct export_call *)w;
    uint64_t began_us = clock_now_us();
    if (x->stage == EXPORT_CLOSING) {
        export_free(x->export);
        kv_view_close(x->view);
    } else {
        x->code = x->export ? export_step(x->export, &x->piece, &x->err) : open_state(x);
    }
    x->took_us = clock_now_us() - began_us;
}

/* ---- the end ---- */

static void closed(struct work *w)
{
    struct export_call *x = (struct export_call *)w;
    for (size_t i = 0; i < EXPORTS_MAX; i++)
        if (x->snapshots->exports[i] == x)
            x->snapshots->exports[i] = nullptr;
    mem_free(x);
}

static void close_state(struct export_call *x)
{
    x->stage = EXPORT_CLOSING;
    if (x->snapshots->helper) {
        snapshots_help(x->snapshots, &x->work, HELPER_EXPORT, closed);
    } else { /* the node is stopping */
        exports_run(&x->work);
        closed(&x->work);
    }
}

static kv_version version_of(const struct export_call *x)
{
    return state_version(x->view->state);
}

/* Ends the export's call. `failure` is NULL after the last piece. */
static void end(struct export_call *x, const struct err *failure)
{
    struct api_call *call = x->call;
    x->call = nullptr;
    *call->request.flow = (struct api_flow){};
    loop_timer_free(x->timer);
    if (failure) {
        log_warn("export given up", "what=\"%s\"", failure->text);
        api_refuse_err(call, failure);
    } else {
        log_info("export sent", "revision=%" PRIu64, version_of(x));
        api_finish(call, &(struct api_response){.index = version_of(x)});
    }
    if (x->stage != EXPORT_WORKING)
        close_state(x);
}

static void give_up(struct export_call *x, int code, const char *why)
{
    struct err err;
    err_set(&err, code, "%s", why);
    end(x, &err);
}

void exports_drop(struct snapshots *s, int code, const char *why)
{
    for (size_t i = 0; i < EXPORTS_MAX; i++)
        if (s->exports[i] && s->exports[i]->call)
            give_up(s->exports[i], code, why);
}

/* ---- the steps ---- */

static void advance(void *export_call);

static void stepped(struct work *w)
{
    struct export_call *x = (struct export_call *)w;
    struct member *me = x->snapshots->member;
    x->stage = EXPORT_OFFERING;
    if (!x->call) {
        close_state(x);
        return;
    }
    if (x->code == ERR_CORRUPT) /* this node's own kv.db is corrupt */
        x->code = member_read_damaged(me, &x->err);
    if (x->code != 0) {
        end(x, &x->err);
        return;
    }
    x->moved_us = clock_now_us();
    if (x->applied != replica_applied_index(me->replica)) {
        x->applied = replica_applied_index(me->replica);
        x->applied_us = x->moved_us;
    }
    bool busy = x->moved_us < x->applied_us + EXPORT_BUSY_US;
    x->rested_us = x->moved_us + (busy ? EXPORT_RESTS * x->took_us : 0);
    advance(x);
}

static raft_index flushed(const struct member *me)
{
    struct machine_stats stats;
    machine_stats(me->machine, &stats);
    return stats.flushed;
}

/* Returns whether the client has taken the piece, if there is one. */
static bool offer(struct export_call *x)
{
    if (x->piece.len == 0)
        return true;
    const struct api_response event = {.index = version_of(x),
                                       .exported = {x->piece, export_left(x->export)}};
    if (!x->call->responder->event(x->call, &event))
        return false;
    x->piece.len = 0;
    return true;
}

static int describe_lack(kv_version needed, struct err *err)
{
    return err_set(err, ERR_CONFLICT,
                   "this member reaches no majority, and cannot confirm that it has all writes up "
                   "to revision %" PRIu64 ". Save the snapshot at another member, or stop this one "
                   "and run raftkv-etcd export, which includes its whole log",
                   needed);
}

/* Authorizes the export again. A member that is behind has admitted the call by users that are
 * older than the state which it has now opened, and only that state shows a dense version. Returns
 * whether the export goes on. */
static bool authorize_again(struct export_call *x)
{
    struct err err;
    if (replica_applied_index(x->snapshots->member->replica) < state_applied(x->view->state)) {
        loop_timer_at(x->timer, clock_now_us() + EXPORT_APPLY_POLL_US);
        return false;
    }
    if (x->authorize(x->call, &err) != 0 ||
        (version_of(x) < x->needed && describe_lack(x->needed, &err) != 0)) {
        end(x, &err);
        return false;
    }
    x->authorize = nullptr;
    return true;
}

static void advance(void *export_call)
{
    struct export_call *x = export_call;
    const struct member *me = x->snapshots->member;
    if (x->call->responder->gone(x->call)) {
        give_up(x, ERR_AGAIN, "the client has gone");
        return;
    }
    if (x->stage == EXPORT_APPLYING) {
        x->applied = replica_applied_index(me->replica);
        if (x->applied < x->index) {
            loop_timer_at(x->timer, clock_now_us() + EXPORT_APPLY_POLL_US);
            return;
        }
        x->stage = EXPORT_FLUSHING;
        machine_flush_soon(me->machine, x->applied);
    }
    if (x->stage == EXPORT_OFFERING && x->authorize && !authorize_again(x))
        return;
    if (x->stage == EXPORT_WORKING ||
        !(x->stage == EXPORT_FLUSHING ? flushed(me) >= x->index : offer(x)))
        return;
    if (x->export && export_left(x->export) == 0) {
        end(x, nullptr);
    } else if (clock_now_us() < x->rested_us) {
        loop_timer_at(x->timer, x->rested_us);
    } else {
        x->stage = EXPORT_WORKING;
        snapshots_help(x->snapshots, &x->work, HELPER_EXPORT, stepped);
    }
}

static void wake(void *export_call)
{
    loop_timer_at(((struct export_call *)export_call)->timer, 0);
}

void exports_flushed(struct snapshots *s)
{
    for (size_t i = 0; i < EXPORTS_MAX; i++) {
        struct export_call *x = s->exports[i];
        if (!x || !x->call)
            continue;
        if (x->stage <= EXPORT_FLUSHING)
            wake(x);
        else if (snapshots_hold_hinders_writes(s))
            give_up(x, ERR_DISK_FULL,
                    "this node lacks the disk space for the writes that arrive during the export");
    }
}

void exports_poll(struct snapshots *s, uint64_t now_us)
{
    for (size_t i = 0; i < EXPORTS_MAX; i++) {
        struct export_call *x = s->exports[i];
        if (x && x->call && x->stage != EXPORT_WORKING && now_us > x->moved_us + EXPORT_PATIENCE_US)
            give_up(x, ERR_TIMEOUT,
                    x->stage <= EXPORT_FLUSHING ? "kv.db has not been written for a minute"
                                                : "the client has read nothing for a minute");
    }
}

bool exports_running(const struct snapshots *s)
{
    for (size_t i = 0; i < EXPORTS_MAX; i++)
        if (s->exports[i])
            return true;
    return false;
}

void member_note_commit(struct member *me, raft_index index, raft_term term)
{
    struct snapshots *s = me->snapshots;
    if (index > s->noted_commit) {
        s->noted_commit = index;
        s->noted_term = term;
    }
}

void member_export(struct member *me, struct api_call *call, kv_version needed,
                   raft_index needed_index, export_authorizer *authorize)
{
    struct snapshots *s = me->snapshots;
    size_t slot = 0;
    while (slot < EXPORTS_MAX && s->exports[slot])
        slot++;
    if (!member_has_replica(me)) {
        api_refuse(call, ERR_SHUTTING_DOWN, "this node is shutting down");
        return;
    }
    if (slot == EXPORTS_MAX) {
        api_refuse(call, ERR_OVERLOADED, "this node is already sending %d snapshots", EXPORTS_MAX);
        return;
    }
    /* A follower answers a write before it hears of the commit, and the leader may have failed in between. */
    replica_commit_reported(me->replica, s->noted_commit, s->noted_term, clock_now_us());
    raft_index commit = raft_commit_index(replica_raft(me->replica));
    if (commit < needed_index || state_version_at(replica_header(me->replica), commit) < needed) {
        struct err err;
        describe_lack(needed, &err);
        api_refuse_err(call, &err);
        return;
    }
    struct export_call *x = s->exports[slot] = mem_zalloc(sizeof(*x));
    x->snapshots = s;
    x->call = call;
    x->authorize = authorize;
    x->index = commit;
    x->needed = needed;
    x->generation = me->kv_generation;
    x->moved_us = clock_now_us();
    x->timer = loop_timer_new(me->loop, advance, x);
    *call->request.flow = (struct api_flow){wake, x};
    wake(x);
}
