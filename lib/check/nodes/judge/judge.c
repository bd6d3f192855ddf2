/*
 * Judges all calls at the end of a run. Versions give the order of the history, so no search for one is needed:
 *
 *   1. Each answered write has a commit of its own, made after it was sent, at which the model gives its reply and
 *      its changes.
 *   2. Each other answer is what the model gives at a commit that was the latest at some time of the call.
 *   3. Each remaining commit with a change belongs to a different write of unknown outcome, or ends a lease.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/inspection/inspection_internal.h"

enum { DRIFT_PERCENT = 1, STALE_SLACK_MS = 5 };

/* ---- the commits that a call can have seen ---- */

/* Returns the position of the last commit that was known before the time `at`, or -1. */
static long last_known(const struct cluster *c, uint64_t at)
{
    long low = -1, high = (long)c->commit_count;
    while (high - low > 1) {
        long middle = (low + high) / 2;
        *(c->commits[middle]->known_at < at ? &low : &high) = middle;
    }
    return low;
}

static uint64_t earliest_of(const struct call *call)
{
    uint64_t bound_ms = number_of(call->request, "max_stale_ms"), sent_at = call->first->sent_at;
    uint64_t age = (bound_ms + bound_ms * DRIFT_PERCENT / 100 + STALE_SLACK_MS) * OS_MS;
    if (call->past || (call->stale && bound_ms == 0))
        return 0;
    return call->stale ? sent_at - (age < sent_at ? age : sent_at) : sent_at;
}

/* Visits them from the latest one back, until `visit` returns true. */
static bool each_visible(const struct call *call, uint64_t from,
                         bool (*visit)(struct commit *x, void *), void *argument)
{
    EACH_CLUSTER(c) {
        long first = last_known(c, from);
        for (long i = last_known(c, call->ended_at + 1); i >= 0 && i >= first; i--)
            if (visit(c->commits[i], argument))
                return true;
    }
    return false;
}

bool judge_each_moment(const struct call *call, bool (*visit)(struct commit *x, void *),
                       void *argument)
{
    return each_visible(call, earliest_of(call), visit, argument);
}

const struct commit *cluster_at(const struct cluster *c, uint64_t at)
{
    long i = last_known(c, at + 1);
    return i >= 0 ? c->commits[i] : nullptr;
}

struct presence {
    uint32_t absent, ever;
};

static bool note_presence(struct commit *x, void *presence)
{
    struct presence *p = presence;
    EACH_KEY(k, x->after->owned)
        *(present(x->after->rows[k]) ? &p->ever : &p->absent) |= KEY(k);
    return false;
}

void judge_presence(const struct call *call, uint32_t *always, uint32_t *ever)
{
    struct presence p = {};
    each_visible(call, earliest_of(call), note_presence, &p);
    *always = p.ever & ~p.absent;
    *ever = p.ever;
}

/* After a promotion, both clusters of a mirror may serve the same keys, and neither knows the other's leases. */
static bool is_rival(const struct cluster *c, const struct call *call)
{
    const struct commit *own = cluster_at(call->node->cluster, call->ended_at),
                        *other = cluster_at(c, call->ended_at);
    return c != call->node->cluster && !truth_sharded() && own && other &&
           (own->after->owned & other->after->owned) != 0;
}

bool judge_lease_lasts(const struct call *call, uint64_t id)
{
    EACH_CLUSTER(c) {
        if (is_rival(c, call))
            continue;
        long i = last_known(c, earliest_of(call)), last = last_known(c, call->ended_at + 1);
        while (i >= 0 && i <= last && snapshot_lease(c->commits[i]->after, id) &&
               c->commits[i]->after->owned == c->commits[last]->after->owned)
            i++;
        if (last >= 0 && i > last && !c->stopped && !c->restored &&
            c->commits[last]->after->owned && !c->commits[last]->moving)
            return true;
    }
    return false;
}

/* ---- trying the model ---- */

struct trial {
    struct call *call;
    bool applies;        /* it is a write that has been applied */
    bool cached;         /* it may show an entry that is committed, but not yet applied */
    json_t *expected;    /* at the most plausible commit so far */
    const char *trouble; /* why that one does not fit, if not because of the reply */
    const struct commit *nearest;
    struct sketch sketch;
};

/* The write has been acknowledged before, and no recovery can have lost it. */
static bool must_be_replayed(const struct call *call)
{
    return call != call->first && call_succeeded(call->first) && call_succeeded(call) &&
           !call->repeatable && world.losses == 0;
}

static json_t *run_model(struct sketch *d, const struct call *call, const struct commit *x,
                         bool applies)
{
    *d = (struct sketch){.call = call,
                         .request = call->request,
                         .reply = call->ending == CALL_ANSWERED ? call->reply : nullptr,
                         .http = call->protocol == API_BY_HTTP,
                         .commit = x,
                         .state = applies ? x->before : x->after};
    static struct snapshot empty;
    if (x->apart && call->stale) { /* a member may lag that far behind */
        empty = *x->after;
        empty.owned = ALL_KEYS;
        d->state = &empty;
    }
    json_t *expected = call->kind->model(d);
    if (has(call->request, "client"))
        set_flag(expected, "replayed",
                 must_be_replayed(call) ||
                     (flag_of(d->reply, "replayed") && sessions_replayed(call->request)));
    d->unfit |= (d->needed & ~d->state->owned) != 0;
    return without_defaults(expected);
}

/* A retry explains an entry only if an attempt that was sent in time has left its outcome open. */
static bool an_attempt_admits(const struct call *call, const struct commit *x)
{
    for (size_t i = call->first->number - 1; i < call_count; i++)
        if (calls[i]->first == call->first && calls[i]->sent_at <= x->known_at &&
            (calls[i]->ending == CALL_UNKNOWN || call_succeeded(calls[i])))
            return true;
    return false;
}

static bool try_commit(struct commit *x, void *trial)
{
    struct trial *t = trial;
    const struct call *call = t->call;
    struct sketch *d = &t->sketch;
    bool spans = truth_sharded() && has(call->request, "count") && crosses_border(call->keys) &&
                 (call->keys & ~x->after->owned);
    if ((call->version && !call->past && !spans && x->version != call->version) ||
        (t->applies && x->known_at < call->first->sent_at))
        return false;
    if (x->applied_at > call->ended_at && !t->cached && (x->op != COMMAND_PUT || !x->changed))
        return false;
    json_t *expected = run_model(d, call, x, t->applies);
    d->shares_commit = x->changed == 0 && !x->changes_leases && !x->changes_indexes;
    /* A renewal fits any entry that changes nothing, and must not be dated back to an attempt that was refused. */
    d->unfit |= t->applies && d->shares_commit && d->promise_count > 0 && call != call->first &&
                !an_attempt_admits(call, x);
    if (spans && has(call->reply, "index")) /* it is that of no part */
        set_number(expected, "index", number_of(call->reply, "index"));
    bool equal = json_equal(expected, call->reply);
    /* Two shards can apply attempts of one range delete at the same version. */
    bool needs_own_entry = call->repeatable && !flag_of(call->reply, "replayed");
    const char *trouble = d->unfit                        ? "that state cannot give this reply"
                          : t->applies && !sketch_fits(d) ? "that entry has made other changes"
                          : t->applies && !d->shares_commit && x->cause &&
                                  (x->cause != call->first || needs_own_entry)
                              ? "that entry belongs to another call"
                          : call->past && call->version && call->version != d->at
                              ? "the reply names another version"
                              : nullptr;
    if (!t->nearest || (!d->unfit && (t->trouble || equal))) {
        json_decref(t->expected);
        t->expected = json_incref(expected);
        t->trouble = trouble;
        t->nearest = x;
    }
    json_decref(expected);
    return equal && !trouble;
}

/* A plain put is acknowledged before it is applied, so a write with a version is not bound by the end of its call. */
static bool try_applied(struct trial *t)
{
    if (t->call->version == 0)
        return each_visible(t->call, t->call->first->sent_at, try_commit, t);
    EACH_CLUSTER(c)
        for (size_t i = (size_t)(last_known(c, t->call->first->sent_at) + 1);
             i < c->commit_count && c->commits[i]->version <= t->call->version; i++)
            if (try_commit(c->commits[i], t))
                return true;
    return false;
}

/* The read cache answers for all entries that have been passed to the state machine, if none of them writes the key. */
static bool try_cached(struct trial *t)
{
    const struct call *call = t->call;
    t->cached =
        !call->writes && !call->past && has(call->request, "key") && !has(call->reply, "error");
    EACH_CLUSTER(c)
        for (size_t i = (size_t)(last_known(c, call->ended_at + 1) + 1);
             t->cached && i < c->commit_count && c->commits[i]->version <= call->version &&
             !(c->commits[i]->changed & call->keys);
             i++)
            if (try_commit(c->commits[i], t))
                return true;
    return false;
}

[[noreturn]] static void unexplained(const struct trial *t)
{
    const struct call *call = t->call;
    enum promise broken = has(call->request, "fences") ? PROMISE_FENCES : PROMISE_LINEARIZABILITY;
    if (!t->nearest)
        violated_at(call->ended_at, broken, call->keys,
                    "%s; but that version was not the latest at any time of the call",
                    call_shown(call));
    violated_at(call->ended_at, broken, call->keys,
                "%s; but at version %" PRIu64 " of cluster %c the model gives %s%s%s",
                call_shown(call), t->nearest->version, t->nearest->cluster->name,
                json_shown(t->expected), t->trouble ? ", and " : "", t->trouble ? t->trouble : "");
}

/* ---- 1. applied writes ---- */

/* An entry that was acknowledged may never be applied, if its cluster is stopped for good at that moment. */
static bool vanished(const struct call *call)
{
    EACH_CLUSTER(c)
        if (c->stopped && c->commit_count > 0 && call->version > cluster_latest(c)->version &&
            call->sent_at < c->stopped_at &&
            call->ended_at + 10 * OS_S > cluster_latest(c)->applied_at &&
            call->version - cluster_latest(c)->version < 1000)
            return true;
    return false;
}

static void judge_promise(const struct call *call, const struct commit *made, const struct lease *l)
{
    uint64_t until = call->first->sent_at + l->ttl_ms * OS_MS * (100 - DRIFT_PERCENT) / 100;
    EACH_CLUSTER(c) {
        bool same_history = c == made->cluster || (!made->cluster->superseded && !c->superseded);
        for (size_t i = (size_t)(last_known(c, made->known_at) + 1);
             same_history && i < c->commit_count && c->commits[i]->applied_at < until; i++) {
            const struct commit *x = c->commits[i];
            if (x->op == COMMAND_TICK && x->after->owned && snapshot_lease(x->before, l->id) &&
                !snapshot_lease(x->after, l->id))
                violated_at(x->applied_at, PROMISE_FENCES, call->keys | x->changed,
                            "%s; but the lease has ended after only %" PRIu64 " ms",
                            call_shown(call), (x->applied_at - call->first->sent_at) / OS_MS);
        }
    }
}

static bool is_lost_by(const struct commit *grant, uint64_t time)
{
    const struct commit *last = cluster_at(grant->cluster, time);
    int key = grant->changed ? __builtin_ctz(grant->changed) : 0;
    return grant->changed && last && last->index > grant->index &&
           last->after->rows[key] != grant->after->rows[key];
}

static void judge_earlier_attempts(const struct call *call, const struct commit *x)
{
    if (an_attempt_admits(call, x))
        return;
    violated_at(call->first->ended_at, PROMISE_LINEARIZABILITY, call->keys,
                "%s; but it was applied at version %" PRIu64 ", before any attempt that admits it",
                call_shown(call->first), x->version);
}

static void judge_applied(struct call *call)
{
    struct trial t = {.call = call, .applies = true};
    if (!try_applied(&t)) {
        if (vanished(call))
            return;
        unexplained(&t);
    }
    struct commit *x =
        t.sketch.commit->cluster
            ->commits[t.sketch.commit->index - t.sketch.commit->cluster->commits[0]->index];
    const struct commit *earlier = call->first->any_commit;
    if (earlier && earlier != x && !call->repeatable && !t.sketch.shares_commit &&
        !earlier->cluster->superseded && !x->cluster->superseded)
        violated_at(call->ended_at, PROMISE_LINEARIZABILITY, call->keys,
                    "%s; but an earlier attempt was applied at version %" PRIu64, call_shown(call),
                    earlier->version);
    if (call->wait_ms > 0 && call->kind == kind_named("lock") && is_lost_by(x, call->sent_at))
        violated_at(call->ended_at, PROMISE_FENCES, call->keys,
                    "%s; but that lock was lost before this attempt was sent", call_shown(call));
    if (call != call->first && !t.sketch.shares_commit)
        judge_earlier_attempts(call, x);
    call->commit = x;
    call->first->any_commit = earlier ? earlier : x;
    if (!t.sketch.shares_commit)
        x->cause = call->first;
    for (unsigned i = 0; i < t.sketch.promise_count; i++)
        judge_promise(call, x, &t.sketch.promises[i]);
    json_decref(t.expected);
}

/* An acknowledgement makes its entry known, and all before it. */
static void spread_knowledge(void)
{
    for (size_t i = 0; i < call_count; i++) {
        const struct commit *made = calls[i]->version ? calls[i]->commit : nullptr;
        if (!made || !call_succeeded(calls[i]))
            continue;
        struct commit **first = made->cluster->commits;
        for (struct commit **x = first + (made->index - first[0]->index) + 1;
             x > first && x[-1]->known_at > calls[i]->ended_at; x--)
            x[-1]->known_at = calls[i]->ended_at;
    }
}

/* ---- 2. other answers ---- */

static bool own_write_lost(const struct call *write)
{
    const struct commit *x = write->commit;
    bool lost = !x || x->changed == 0;
    EACH_KEY(k, x ? x->changed : 0)
        lost |= truth_lost(x->after->rows[k]);
    return lost && world.losses > 0;
}

static void judge_own_write(const struct call *call, const struct sketch *d)
{
    const struct commit *x = call->own_write->commit;
    bool shown = d->commit->version >= call->own_write->version;
    EACH_KEY(k, x ? x->changed & d->state->owned : 0)
        shown &= change_at(d->state->rows[k], x->version) == x->after->rows[k];
    if (!shown)
        violated_at(call->ended_at, PROMISE_OWN_WRITES, call->keys,
                    "%s, from a state without the write of %s", call_shown(call),
                    call_shown(call->own_write));
}

/* A restored shard lacks the earlier history, and may say so before it has been adopted. */
static bool precedes_restore(const struct call *call)
{
    const struct commit *x = cluster_at(call->node->cluster, call->ended_at);
    uint64_t at = number_of(call->request, "revision");
    return x && x->cluster->restored && !x->after->owned && at > 0 && at < x->floor;
}

static void judge_answer(struct call *call)
{
    struct trial t = {.call = call};
    const char *error = string_of(call->reply, "error");
    if (call->own_write && strcmp(error, "wrong_cluster") == 0) {
        if (!own_write_lost(call->own_write))
            violated_at(call->ended_at, PROMISE_OWN_WRITES, call->keys,
                        "%s; but the write of %s was not lost", call_shown(call),
                        call_shown(call->own_write));
        return;
    }
    if (has(call->request, "min_index") && strcmp(error, "wrong_cluster") == 0 && world.losses > 0)
        return; /* a flood waits for a version that the recovery has skipped */
    if (strcmp(error, "compacted") == 0 && precedes_restore(call))
        return;
    if (call->previous && *error && (world.losses > 0 || world.plan.layout == LAYOUT_MIRROR))
        return; /* a cursor is valid only in its own history */
    if (!each_visible(call, earliest_of(call), try_commit, &t) && !try_cached(&t))
        unexplained(&t);
    if (call->own_write && !*error)
        judge_own_write(call, &t.sketch);
    const struct commit *made = call->first->any_commit;
    if (call->writes && made && !call->repeatable && !made->cluster->superseded &&
        !t.sketch.commit->cluster->superseded && made->cause == call->first)
        violated_at(call->ended_at, PROMISE_LINEARIZABILITY, call->keys,
                    "%s; but another attempt was applied at version %" PRIu64, call_shown(call),
                    made->version);
    call->first->failed = call->writes && world.losses == 0;
    json_decref(t.expected);
}

/* An unknown outcome concerns the earlier attempts, so the lease must still be gone. */
static void judge_missing_lease(const struct call *call)
{
    if (strcmp(string_of(call->reply, "error"), "lease_unknown") == 0 && call->keys == 0 &&
        judge_lease_lasts(call, number_of(call->request, "lease")))
        violated_at(call->ended_at, PROMISE_FENCES, ALL_KEYS,
                    "%s; but that lease existed throughout the call", call_shown(call));
}

/* ---- 3. the remaining commits ---- */

static bool explains(const struct call *call, const struct commit *x)
{
    struct sketch d;
    json_decref(run_model(&d, call, x, true));
    return !d.unfit && sketch_fits(&d);
}

static bool may_cause(const struct call *call, const struct commit *x)
{
    const struct call *first = call->first;
    bool settled = first->failed || (first->any_commit && !first->any_commit->cluster->superseded &&
                                     !x->cluster->superseded);
    if (call->ending != CALL_UNKNOWN || call->sent_at > x->known_at ||
        (settled && !call->repeatable) || !call->kind->model)
        return false;
    return explains(call, x);
}

/* Finds an augmenting path, because a greedy choice could take the only call that explains another commit. */
static bool assign(struct commit *x, unsigned round)
{
    for (size_t i = 0; i < call_count; i++) {
        struct call *call = calls[i],
                    *owner = call->repeatable || x->cluster->superseded ? call : call->first;
        if (owner->visited == round || !may_cause(call, x))
            continue;
        owner->visited = round;
        if (!owner->assigned || assign(owner->assigned, round)) {
            owner->assigned = x;
            x->cause = call->first;
            return true;
        }
    }
    return false;
}

static bool only_deletes(const struct commit *x, bool of_ended_leases)
{
    EACH_KEY(k, x->changed) {
        const struct change *former = present(x->before->rows[k]);
        if (present(x->after->rows[k]) || !former || !former->lease ||
            (of_ended_leases && snapshot_lease(x->after, former->lease)))
            return false;
    }
    return true;
}

/* A node releases a lock whose client has gone, unless a retry may come. */
static bool releases_lock(const struct commit *x)
{
    const struct call *holder = __builtin_popcount(x->changed) == 1 && only_deletes(x, false)
                                    ? x->before->rows[__builtin_ctz(x->changed)]->commit->cause
                                    : nullptr;
    return holder && holder->ending == CALL_UNKNOWN && has(holder->request, "wait_ms") &&
           !has(holder->request, "client");
}

/* A node that does not learn of a grant before the lock is lost asks for the lock again. */
static bool grants_lock_in_vain(struct commit *x)
{
    for (size_t i = 0; i < call_count; i++) {
        struct call *call = calls[i];
        bool may = call->ending == CALL_UNKNOWN ||
                   (has(call->reply, "error") && is_lost_by(x, call->ended_at)) ||
                   (call->commit && call->commit->number > x->number);
        struct call unanswered = *call;
        unanswered.ending = CALL_UNKNOWN;
        if (may && has(call->request, "wait_ms") && !has(call->request, "client") &&
            call->sent_at <= x->known_at && explains(&unanswered, x)) {
            x->cause = call;
            return true;
        }
    }
    return false;
}

static int by_time(const void *a, const void *b)
{
    const struct commit *x = *(struct commit *const *)a, *y = *(struct commit *const *)b;
    return x->number < y->number ? -1 : x->number > y->number;
}

static void judge_commits(void)
{
    struct commit **all = mem_calloc(world.result->commits, sizeof(struct commit *));
    size_t count = 0;
    EACH_CLUSTER(c)
        for (size_t i = 0; i < c->commit_count; i++)
            all[count++] = c->commits[i];
    qsort(all, count, sizeof(struct commit *), by_time);
    for (size_t i = 0; i < count; i++) {
        struct commit *x = all[i];
        bool hands_over =
            x->op == COMMAND_SHARD || x->op == COMMAND_MIRROR || x->before->owned == 0;
        if (x->cause || inspection_explains(x) ||
            (x->changed == 0 && !x->changes_indexes && (!x->changes_leases || hands_over)))
            continue;
        if (x->op == COMMAND_TICK
                ? only_deletes(x, true)
                : releases_lock(x) || grants_lock_in_vain(x) || assign(x, (unsigned)i + 1))
            continue;
        int key = x->changed ? __builtin_ctz(x->changed) : -1;
        violated_at(x->applied_at, PROMISE_LINEARIZABILITY, x->changed ? x->changed : ALL_KEYS,
                    "version %" PRIu64 " of cluster %c has %s %s, which no request explains: a "
                    "write was applied twice, wrongly, or after its refusal",
                    x->version, x->cluster->name,
                    key < 0                        ? "changed"
                    : present(x->after->rows[key]) ? "written"
                                                   : "deleted",
                    key < 0 ? "a lease or an index" : key_name(key));
    }
}

void judge_calls(void)
{
    for (size_t i = 0; i < call_count; i++)
        if (calls[i]->writes && call_succeeded(calls[i]) && calls[i]->kind->model)
            judge_applied(calls[i]);
    spread_knowledge();
    for (size_t i = 0; i < call_count; i++) {
        struct call *call = calls[i];
        if (call->commit && call_succeeded(call) && call->version &&
            call->commit->known_at < call->first->sent_at)
            violated_at(call->ended_at, PROMISE_LINEARIZABILITY, call->keys,
                        "%s; but a later version was acknowledged before it was sent",
                        call_shown(call));
        if (call->ending == CALL_ANSWERED && !(call->writes && call_succeeded(call)) &&
            call->kind->model)
            judge_answer(call);
        if (call->ending == CALL_UNKNOWN)
            judge_missing_lease(call);
    }
    judge_commits();
}
