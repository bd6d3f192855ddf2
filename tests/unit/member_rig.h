/*
 * A member's self-healing and its receiver of snapshots, with a real replica and a real data directory. The test plays
 * the other members, the state machine and the helper thread. It thus reaches the situations in which a single condition
 * decides whether data is kept, and which whole nodes meet too rarely.
 */
#ifndef RAFTKV_TESTS_UNIT_MEMBER_RIG_H
#define RAFTKV_TESTS_UNIT_MEMBER_RIG_H

#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/restart.h"
#include "lib/check/os/interpose.h"
#include "lib/kv/auth/auth.h"
#include "lib/member/heal/heal_internal.h"
#include "lib/member/snapshots_internal.h"
#include "lib/member/tls_names.h"
#include "lib/store/state/kv_link.h"
#include "lib/store/store_internal.h"
#include "tests/support/replica_rig.h"
#include "tests/unit/store.h"

enum { LEADER = 1, SELF = 2, MEMBERS_MAX = 5, SECOND = 1000000, STEP_US = 50000 };
enum { STATE_BYTES = 4096, REQUESTS_MAX = 4 * MEMBERS_MAX };

/* What another member answers. */
struct played {
    bool silent, damaged, diverged, removed, stateless;
    bool of_other_cluster, omits_self, lags;
    uint64_t digest, sessions;
    struct term_history terms;
};

/* A hello if `call` is NULL. */
struct request {
    raft_id to;
    struct link_call *call;
    http_done *done;
    void *argument;
    char path[128];
};

static struct {
    struct rig *rig;
    struct member me;
    struct snapshots snapshots;
    struct played played[MEMBERS_MAX + 1];
    bool leaderless; /* the others say so */
    struct request requests[REQUESTS_MAX];
    size_t request_count;
    struct request status; /* the last request for /status */
    void (*timer)(void *);
    void (*helped)(struct work *);
    struct work *posted; /* the last work for a worker */
    void (*closed)(void *);
    const char *host;               /* of every request that the member receives */
    uint64_t free_bytes, disk_free; /* for the state, and as space.c has measured it */
    uint64_t damages_copied;        /* that a copy of the live data has left behind */
    kv_version auth_version;
    unsigned deleted[DELETE_OTHERS + 1];
    raft_id fetches_from;
    bool renames_fail, restarts;
    char replacement[256]; /* the body of the last request for one */
} w;

/* ---- in place of the rest of a node ---- */

WRAP(uint64_t, clock_now_us, void)
{
    return w.rig->now_us;
}

WRAP(struct loop_timer *, loop_timer_new, struct loop *, void (*fn)(void *), void *)
{
    w.timer = fn;
    return nullptr;
}

WRAP(void, heal_log, enum log_level, const char *, const char *, const char *)
{
}

WRAP(void, loop_timer_at, struct loop_timer *, uint64_t)
{
}
WRAP(void, loop_timer_free, struct loop_timer *)
{
}
WRAP(void, tls_names_report, struct member *, const struct member_address *)
{
}
WRAP(void, addresses_greet_members, struct member *)
{
}
WRAP(void, peer_transport_terms, struct peer_transport *, const char *)
{
}
WRAP(void, machine_flush_soon, struct machine *, raft_index)
{
}
WRAP(void, member_enter_cluster, struct member *, struct digest, const struct membership *)
{
}
WRAP(void, worker_flush, struct worker *)
{
}
WRAP(void, snapshots_source_replaced, struct snapshots *)
{
}
WRAP(void, backup_drop, struct snapshots *)
{
}
WRAP(void, defragment_restart, struct snapshots *)
{
}

WRAP(void, worker_post, struct worker *, struct work *work)
{
    w.posted = work;
}

WRAP(void, snapshots_discard_damaged, struct member *)
{
    w.deleted[DELETE_KEPT]++;
}

WRAP(kv_version, auth_version, const struct auth *a)
{
    return a == w.me.auth ? w.auth_version : real_auth_version(a);
}

WRAP(bool, restart_process, void)
{
    w.restarts = true;
    return true;
}

WRAP(void, machine_open, struct machine *, uint64_t, void (*)(void *), void *)
{
}

WRAP(const struct member_address *, member_address_of, const struct member *me, raft_id id)
{
    return replica_address(me->replica, id);
}

WRAP(struct worker *, disk_worker, struct disk *)
{
    return nullptr;
}

WRAP(void, machine_stats, struct machine *, struct machine_stats *out)
{
    *out = (struct machine_stats){.damage.found = w.damages_copied};
}

WRAP(void, machine_close, struct machine *, void (*closed)(void *), void *)
{
    w.closed = closed;
}

WRAP(void, members_file_write, struct members_file *f, const char *text)
{
    if (strcmp(members_file_read(f), text) != 0)
        members_file_store(f, text);
}

WRAP(void, member_give_up, struct member *, const struct err *)
{
    w.restarts = true;
}

WRAP(void, snapshots_help, struct snapshots *, struct work *, int, void (*done)(struct work *))
{
    w.helped = done;
}

WRAP(void, snapshots_delete, struct snapshots *, enum deletion what, uint64_t)
{
    w.deleted[what]++;
}

WRAP(uint64_t, kv_link_free_bytes, const struct data_dir *, uint64_t)
{
    return w.free_bytes;
}

WRAP(struct space_figures, space_figures, const struct member *)
{
    return (struct space_figures){.disk_free = w.disk_free};
}

WRAP(void, space_measure_directory, struct member *)
{
}

WRAP(int, data_dir_rename, struct data_dir *d, const char *from, const char *to, struct err *err)
{
    return w.renames_fail ? err_set(err, ERR_IO, "cannot rename %s", from)
                          : real_data_dir_rename(d, from, to, err);
}

WRAP(const char *, http_request_header, const struct http_request *, const char *, unsigned *)
{
    return w.host;
}

/* ---- the other members ---- */

static struct request request_to(const char *url)
{
    struct request q = {.to = (raft_id)(url[strlen("http://n")] - '0')};
    REQUIRE(q.to >= 1 && q.to <= MEMBERS_MAX && w.request_count < REQUESTS_MAX);
    snprintf(q.path, sizeof(q.path), "%s", url + strlen("http://n1"));
    return q;
}

WRAP(void, peers_send_hello, struct member *, const char *url, const struct http_header *, uint32_t,
     http_done *done, void *argument)
{
    struct request q = request_to(url);
    q.done = done;
    q.argument = argument;
    w.requests[w.request_count++] = q;
}

WRAP(const char *, http_result_header, const struct http_result *r, const char *)
{
    return r->opaque;
}

WRAP(struct link, member_link, const struct member *)
{
    return (struct link){};
}

/* A request for the state itself stays unanswered. */
WRAP(void, link_send, struct link, struct link_call *call, const struct link_request *request,
     link_ended *ended, void *argument)
{
    struct request q = request_to(request->url);
    *call = (struct link_call){.ended = ended, .argument = argument, .pending = call};
    q.call = call;
    if (strstr(q.path, "/raft/repair") || strstr(q.path, "&offset="))
        w.fetches_from = q.to;
    else
        w.requests[w.request_count++] = q;
}

WRAP(struct http_pending *, http_client_call, struct http_client *, const struct http_call *call,
     http_done *done, void *argument)
{
    if (call->body)
        snprintf(w.replacement, sizeof(w.replacement), "%.*s", (int)call->body_len,
                 (const char *)call->body);
    else
        w.status = (struct request){.done = done, .argument = argument};
    return nullptr;
}

static raft_index applied_index(void)
{
    return replica_applied_index(rig_replica(w.rig, LEADER));
}

static void answer_hello(const struct request *q, struct buf *body)
{
    const struct played *p = &w.played[q->to];
    struct hello h = {.id = q->to, .has_cluster = true, .cluster = w.rig->cluster_id};
    char terms[TERM_HISTORY_BYTES];
    h.cluster.lo += p->of_other_cluster;
    snprintf(h.name, sizeof(h.name), "n%d", (int)q->to);
    snprintf(h.url, sizeof(h.url), "http://n%d", (int)q->to);
    for (uint32_t i = 0; i < w.rig->first.configuration.count; i++)
        if (!p->omits_self || w.rig->first.addresses[i].id != SELF)
            h.list[h.count++] = w.rig->first.addresses[i];
    term_history_encode(&p->terms, q->to, terms);
    REQUIRE(hello_encode(&h, body) >= 0);
    q->done(q->argument, &(struct http_result){.code = p->silent ? ERR_UNREACHABLE : 0,
                                               .status = 200,
                                               .body = slice_of(body->data, body->len),
                                               .opaque = terms});
}

static void describe_node(raft_id id, struct buf *body)
{
    const struct played *p = &w.played[id];
    const char *role = id == LEADER && !w.leaderless ? "leader" : "follower";
    const raft_index applied = p->stateless ? 0 : p->lags ? 1 : applied_index();
    struct api_node n = {.id = id,
                         .version = "",
                         .state = p->removed ? "removed" : role,
                         .damaged = p->damaged || p->stateless,
                         .diverged = p->diverged,
                         .applied = applied,
                         .digest_index = applied,
                         .digest = {1, p->digest},
                         .sessions_digest = {1, p->sessions}};
    snprintf(n.name, sizeof(n.name), "n%d", (int)id);
    snprintf(n.leader, sizeof(n.leader), "%s", w.leaderless ? "" : "n1");
    REQUIRE(api_node_encode(&n, body) >= 0);
}

static void answer_call(const struct request *q, struct buf *body)
{
    const bool silent = w.played[q->to].silent;
    if (strstr(q->path, "/node"))
        describe_node(q->to, body);
    else
        buf_printf(body, "{\"state\":\"ready\",\"bytes\":%d}", STATE_BYTES);
    q->call->pending = nullptr;
    q->call->ended(q->call->argument,
                   &(struct link_reply){.verdict = silent ? LINK_NOT_APPLIED : LINK_ANSWERED,
                                        .code = silent ? ERR_UNREACHABLE : 0,
                                        .why = "it is silent",
                                        .status = silent ? 0 : 200,
                                        .body = slice_of(body->data, body->len)});
}

static void answer_requests(void)
{
    while (w.request_count > 0) {
        const struct request q = w.requests[--w.request_count];
        struct buf body;
        buf_init(&body, HEAL_REPLY_BYTES);
        (q.call ? answer_call : answer_hello)(&q, &body);
        buf_release(&body);
    }
}

/* Answers the last request for /status, if there was one. */
static void answer_status(const struct api_status *s)
{
    const struct request q = w.status;
    struct buf body;
    if (!q.done)
        return;
    w.status.done = nullptr;
    buf_init(&body, HEAL_REPLY_BYTES);
    REQUIRE(api_status_encode(s, &body) >= 0);
    q.done(q.argument, &(struct http_result){.status = 200, .body = slice_of(body.data, body.len)});
    buf_release(&body);
}

/* ---- the member ---- */

/* Time passes until the member asks for a state. Returns whom it asks, or 0. */
static raft_id run(unsigned seconds)
{
    for (uint64_t us = 0; us < (uint64_t)seconds * SECOND && !w.fetches_from; us += STEP_US) {
        rig_sleep(w.rig, STEP_US);
        if (us % SECOND == 0)
            heal_poll(&w.me, w.rig->now_us);
        if (w.me.healing->task != TASK_NONE)
            w.timer(w.me.healing);
        answer_requests();
    }
    return w.fetches_from;
}

/* Takes the member back to its start, or gives it a replica as a start does. */
static void set_replica(struct replica *replica)
{
    w.me.replica = replica;
    w.me.state = MEMBER_STARTING;
    if (replica)
        member_enter(&w.me, heal_lacks_state(&w.me) ? MEMBER_STATELESS : MEMBER_RUNNING);
}

static void start(void)
{
    struct member *me = &w.me;
    struct err err = {};
    set_replica(nullptr);
    me->healing = heal_new(me);
    me->stored.kv_generation = me->kv_generation;
    REQUIRE(heal_prepare(me, &err) == 0 && heal_resume(me, &err) == 0);
    set_replica(rig_replica(w.rig, SELF));
    heal_replica_started(me);
}

static void stop(void)
{
    heal_leave(w.me.healing);
    answer_requests();
    heal_close(w.me.healing);
    heal_free(w.me.healing);
    mem_free(w.snapshots.receive.chunk);
    w.snapshots = (struct snapshots){.member = &w.me, .helper = (struct worker *)&w};
    w.fetches_from = 0;
    w.restarts = false;
}

static void restart(void)
{
    stop();
    rig_stop(w.rig, SELF);
    rig_start(w.rig, SELF);
    start();
}

static void finish(void)
{
    stop();
    auth_free(w.me.auth);
    mem_free(w.me.availability);
    mem_free(w.me.gate);
    data_dir_close(w.me.dir);
    rig_free(w.rig);
}

static void write_file(const char *name)
{
    static const char bytes[STATE_BYTES];
    store_write_file(data_dir_path(w.me.dir), name, bytes, sizeof(bytes));
}

static size_t count_files(const char *prefix)
{
    return store_count_files(data_dir_path(w.me.dir), prefix);
}

/* Starts a follower of a cluster that has committed its first entries. */
static struct member *begin(raft_id voters)
{
    struct member *me = &w.me;
    memset(&w, 0, sizeof(w));
    w.rig = rig_new((struct rig_plan){.voters = voters, .spares = 1});
    rig_elect(w.rig, LEADER);
    rig_run(w.rig, 2 * RIG_HEARTBEAT);
    w.snapshots = (struct snapshots){.member = me, .helper = (struct worker *)&w};
    w.free_bytes = w.disk_free = UINT64_C(1) << 40;
    w.host = "n2";
    me->options = (struct member_options){.name = "n2",
                                          .advertise = "http://n2",
                                          .heal = MEMBER_HEAL_ALL,
                                          .heal_limit = 2,
                                          .election_timeout_ms = RIG_ELECTION / 1000};
    me->id = me->stored.member_id = SELF;
    me->stored.has_cluster = true;
    member_name_cluster(me, w.rig->cluster_id);
    me->availability = availability_new();
    me->gate = upgrade_gate_new();
    me->stored.snapshot_membership = w.rig->first;
    me->kv_generation = 1;
    me->snapshots = &w.snapshots;
    me->machine = (struct machine *)&w; /* only the functions above receive it */
    me->auth = auth_new();
    REQUIRE(data_dir_open(store_fresh_path("member"), &me->dir, nullptr) == 0);
    write_file("kv.1.db");
    write_file("raft.db");
    start();
    return me;
}

#endif
