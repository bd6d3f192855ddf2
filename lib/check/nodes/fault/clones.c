/*
 * Plans and runs the layout `clones`. Machines of one cluster are cloned, and then all machines stop and start in any order.
 * No member may turn to a clone. In the end members really move, a copy poses as a move, a former directory returns, or the operator lets a clone take over.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/program.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/check/nodes/fault/clones_internal.h"
#include "lib/check/nodes/fault/faults_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/net/peer_transport.h"

enum { MACHINES_MAX = 5, ROUNDS = 16, STATUS_OK = 200, STATUS_NOT_FOUND = 404 };
static constexpr uint64_t poll_us = 250 * OS_MS;
static constexpr uint64_t call_us = 3 * OS_S;
/* The time within which the members have stored a copy's claim. */
static constexpr uint64_t notice_us = 6 * OS_S;
/* The time within which the members have stored each other's progress. */
static constexpr uint64_t progress_us = 25 * OS_S;

struct machine_pair {
    struct node *member, *clone; /* the clone may be NULL */
    const char *name;
};

static struct {
    struct machine_pair pairs[MACHINES_MAX];
    bool keeps_address; /* the clones advertise the addresses of their originals */
    bool may_serve;   /* the clones may have formed their own cluster, out of the members' reach */
    unsigned written; /* the keys up to this number have been acknowledged */
    struct stream stream;
} scene;

#define EACH_PAIR(x) for (auto x = scene.pairs; x < scene.pairs + world.plan.members; x++)

/* ---- requests ---- */

/* Sends a request, and returns its status, or 0 if no response arrives in time. raftkv-etcd may
 * keep a request waiting for as long as it does not serve. */
static int request(const struct node *n, const char *method, const char *path)
{
    const uint64_t until = os_now() + call_us;
    stream_begin(&scene.stream, &(struct stream_request){n, PORT_HTTP, method, path, nullptr,
                                                         .body = slice_str("")});
    while (stream_advance(&scene.stream, until))
        continue;
    world.result->calls++;
    if (scene.stream.complete)
        return scene.stream.status;
    stream_close(&scene.stream);
    return 0;
}

static void insist(const struct node *n, const char *method, const char *path, int status,
                   const char *complaint)
{
    for (const uint64_t began = os_now(); request(n, method, path) != status; os_sleep(poll_us))
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, ALL_KEYS, "%s %s: %.400s", n->host->name, complaint,
                     scene.stream.body.len > 0 ? (char *)scene.stream.body.data : "no response");
}

static const char *next_key()
{
    return text("/kv/paid%u?timeout=1s", scene.written + 1);
}

static void write_at(const struct node *n)
{
    insist(n, "PUT", next_key(), STATUS_OK, "takes no write");
    scene.written++;
}

static void await_members()
{
    EACH_PAIR(x)
    insist(x->member, "GET", "/readyz?verbose", STATUS_OK, "does not take its place");
}

static void require_writes(const struct node *n)
{
    write_at(n);
    for (unsigned key = 1; key <= scene.written; key++)
        insist(n, "GET", text("/kv/paid%u", key), STATUS_OK, "has lost an acknowledged write");
    insist(n, "GET", "/kv/stray", STATUS_NOT_FOUND, "has a write that was sent to a clone");
}

/* Returns the code with which a node would take over, or NULL unless it reports that it is a clone. */
static const char *refusal_of(const struct node *n)
{
    const char *option = world.plan.etcd ? "RAFTKV_TAKE_OVER=" : "--take-over ";
    if (request(n, "GET", "/readyz?verbose") == 0 || scene.stream.body.len == 0)
        return nullptr;
    const char *reason = strstr((const char *)scene.stream.body.data, "has a copy of its data");
    const char *at = reason ? strstr(reason, option) : nullptr;
    return at ? text("%.16s", at + strlen(option)) : nullptr;
}

static const char *await_refusal(const struct node *n)
{
    for (const uint64_t began = os_now(); os_now() < patience_from(began); os_sleep(poll_us)) {
        const char *code = refusal_of(n);
        if (code)
            return code;
    }
    violated(PROMISE_PROGRESS, ALL_KEYS, "the clone %s does not say that it is one", n->host->name);
}

WRAP(void, peer_transport_address, struct peer_transport *t, raft_id peer, const char *url)
{
    EACH_PAIR(from)
    EACH_PAIR(to)
    if (url && to->clone && from->member == node_current() && strcmp(url, to->clone->peer_url) == 0)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "%s takes the clone %s for the member %s",
                 from->member->host->name, to->clone->host->name, to->name);
    real_peer_transport_address(t, peer, url);
}

/* ---- machines ---- */

static void take_down(struct prng *p, struct node *n, bool in_order)
{
    if (!node_runs(n))
        return;
    const bool loses_power = !in_order && world.plan.os.power_fails && one_in(p, 2);
    tell("fault", "%s %s", n->host->name,
         in_order      ? "stops"
         : loses_power ? "loses power"
                       : "crashes");
    world.result->faults++;
    node_hold(n);
    n->restart_at = os_now() + 1;
    if (loses_power)
        os_power_loss(n->process, os_now());
    else
        (in_order ? node_stop : node_kill)(n, os_now() + 1);
    os_wait(n->process, OS_NEVER);
}

static void bring_up(struct node *n)
{
    if (n->process)
        node_release(n);
    else
        node_start(n);
    while (!node_runs(n))
        os_sleep(OS_MS);
}

static void switch_off(struct prng *p, struct node *n)
{
    take_down(p, n, false);
    n->retired = true;
    n->stopping = false;
}

static void copy_disk(const struct node *from, const struct node *to)
{
    tell("fault", "the disk of %s is copied to %s", from->host->name, to->host->name);
    os_disk_write_back(to->host);
    os_disk_copy(from->host->directory, to->host->directory);
    os_disk_write_back(to->host);
    raft_states_roll_back(to);
}

static struct node *machine_for(const struct machine_pair *x)
{
    struct node *n = node_prepare(world.clusters);
    n->start[0] = text("--%s=%s", world.plan.etcd ? "name" : "node-id", x->name);
    return n;
}

/* Returns the option that lists the members, or their clones where they have any. */
static const char *list_option(bool of_clones)
{
    const char *list = "";
    EACH_PAIR(x)
    list =
        text("%s,%s=%s", list, x->name, (of_clones && x->clone ? x->clone : x->member)->peer_url);
    return text("--%scluster=%s", world.plan.etcd ? "initial-" : "", list + 1);
}

static void cut(const struct node *a, const struct node *b, uint64_t until)
{
    a->host->cut_until[b->host->number] = b->host->cut_until[a->host->number] = until;
}

static struct machine_pair *any_pair(struct prng *p, bool cloned)
{
    for (;;) {
        struct machine_pair *x = &scene.pairs[prng_below(p, world.plan.members)];
        if (x->clone || !cloned)
            return x;
    }
}

static void clone_machines(struct prng *p)
{
    const struct machine_pair *first = any_pair(p, false);
    const bool all = one_in(p, 2), cold = one_in(p, 2);
    EACH_PAIR(x)
    {
        if (x != first && !all && !one_in(p, 4))
            continue;
        x->clone = machine_for(x);
        if (cold)
            take_down(p, x->member, true);
        copy_disk(x->member, x->clone);
        bring_up(x->member);
        write_at(x->member);
    }
    EACH_PAIR(x)
    if (x->clone)
        x->clone->start[1] =
            !scene.keeps_address
                ? list_option(true)
                : text("--%s=%s", world.plan.etcd ? "initial-advertise-peer-urls" : "advertise",
                       x->member->peer_url);
    await_members();
}

/* ---- how the clones first start ---- */

static void start_beside(struct prng *)
{
    EACH_PAIR(x)
    if (x->clone)
        bring_up(x->clone);
    EACH_PAIR(x)
    if (x->clone)
        await_refusal(x->clone);
}

/* Makes a clone a second time, and starts it while its original is down. The new copy lacks
 * nothing, so only the members' files tell it from a move. */
static void start_twice(struct prng *p)
{
    const struct machine_pair *x = any_pair(p, true);
    start_beside(p);
    os_sleep(notice_us);
    take_down(p, x->clone, false);
    EACH_PAIR(each)
    take_down(p, each->member, false);
    copy_disk(x->member, x->clone);
    bring_up(x->clone);
    EACH_PAIR(each)
    if (each != x)
        bring_up(each->member);
    await_refusal(x->clone);
}

static void start_late(struct prng *)
{
    write_at(scene.pairs[0].member);
    os_sleep(progress_us);
}

static void start_isolated(struct prng *p)
{
    start_late(p);
    const uint64_t until = os_now() + between(p, 2, 10) * OS_S;
    unsigned count = 0;
    EACH_PAIR(x)
    {
        if (!x->clone)
            continue;
        EACH_PAIR(each)
        cut(x->clone, each->member, until);
        bring_up(x->clone);
        count++;
    }
    scene.may_serve = !scene.keeps_address && count > world.plan.members / 2;
    os_sleep_until(until - OS_S);
}

static const struct beginning {
    const char *name;
    void (*play)(struct prng *p);
    bool needs_address; /* the clones must advertise addresses of their own */
} beginnings[] = {
    {"clones: they start beside their originals", start_beside, false},
    {"clones: one is made again while its original is down", start_twice, true},
    {"clones: they first start at any time", start_late, false},
    {"clones: they first start in a network of their own", start_isolated, false},
};

/* ---- restarts in any order ---- */

static void restart_at_random(struct prng *p)
{
    for (int round = 0; round < ROUNDS; round++) {
        const struct machine_pair *x = any_pair(p, false);
        struct node *n = x->clone && one_in(p, 2) ? x->clone : x->member;
        if (node_runs(n) && !one_in(p, 3))
            take_down(p, n, one_in(p, 2));
        else
            bring_up(n);
        os_sleep(prng_below(p, 3 * OS_S));
        if (request(any_pair(p, false)->member, "PUT", next_key()) == STATUS_OK)
            scene.written++;
        n = any_pair(p, true)->clone;
        if (request(n, "PUT", "/kv/stray?timeout=1s") == STATUS_OK && !scene.may_serve)
            violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "the clone %s takes a write",
                     n->host->name);
    }
    EACH_PAIR(x)
    bring_up(x->member);
    await_members();
}

static void await_doctor(const char *finding)
{
    const char *urls = "";
    EACH_PAIR(x)
    urls = text("%s,%s", urls, x->member->url);
    for (const uint64_t began = os_now();; os_sleep(OS_S)) {
        const bool passes = ctl(urls + 1, "doctor") == EXIT_DONE;
        if (finding ? !passes && strstr(ctl_output(), finding) : passes)
            return;
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, ALL_KEYS, "doctor does not say '%s', but: %.400s",
                     finding ? finding : "nothing is wrong", ctl_output());
    }
}

static void remove_clones(struct prng *p)
{
    if (!scene.may_serve) {
        start_beside(p);
        await_doctor("runs on a copy of the data directory");
    }
    EACH_PAIR(x)
    if (x->clone)
        take_down(p, x->clone, false);
    await_doctor(nullptr);
    require_writes(any_pair(p, false)->member);
}

/* ---- how the run ends ---- */

/* Moves one member to a new machine, or all members if `only` is NULL. A former address refuses
 * connections, or drops their packets as the address of a deleted pod does. */
static void move(struct prng *p, const struct machine_pair *only)
{
    const bool lingers = one_in(p, 2);
    EACH_PAIR(x)
    {
        if (only && x != only)
            continue;
        struct node *former = x->member;
        take_down(p, former, one_in(p, 2));
        switch_off(p, former);
        x->member = machine_for(x);
        copy_disk(former, x->member);
    }
    EACH_NODE(former)
        EACH_PAIR(x)
    if (lingers && former->retired)
        cut(former, x->member, os_now() + 1000 * OS_S);
    EACH_PAIR(x)
    {
        x->member->start[1] = only ? nullptr : list_option(false);
        bring_up(x->member);
    }
}

static void move_one(struct prng *p)
{
    move(p, any_pair(p, false));
}

static void move_all(struct prng *p)
{
    move(p, nullptr);
}

static void restart_with_code(struct prng *p, struct node *n, const char *code)
{
    take_down(p, n, true);
    tell("operator", "lets %s take over", n->host->name);
    setenv("RAFTKV_TAKE_OVER", world.plan.etcd ? code : "", true);
    n->start[1] = world.plan.etcd ? nullptr : text("--take-over=%s", code);
    bring_up(n);
}

static void take_over(struct prng *p)
{
    struct machine_pair *x = any_pair(p, true);
    struct node *clone = x->clone;
    bring_up(clone);
    const char *code = await_refusal(clone);
    switch_off(p, x->member);
    *x = (struct machine_pair){clone, nullptr, x->name};
    restart_with_code(p, clone, code);
}

/* Starts all members. A copy of `original` may have passed for a move. The original is refused if
 * that move comes to count before the members find it again, and then the operator must decide. */
static void reinstate(struct prng *p, struct node *original)
{
    EACH_PAIR(x)
    bring_up(x->member);
    EACH_PAIR(x)
    if (x->member != original)
        require_writes(x->member);
    const char *latest = text("/kv/paid%u?timeout=1s", scene.written), *code = nullptr;
    for (const uint64_t began = os_now(); !code && os_now() < patience_from(began);
         os_sleep(poll_us)) {
        if (request(original, "GET", latest) == STATUS_OK)
            return;
        code = refusal_of(original);
    }
    if (code)
        restart_with_code(p, original, code);
}

/* Checks that an older copy of a member cannot elect a leader. The largest minority misses a write,
 * and then runs with a copy that lacks the write too, so that no running member can object. */
static void copy_in_outage(struct prng *p)
{
    const unsigned last = world.plan.members / 2;
    struct node *original = scene.pairs[last].member, *copy = machine_for(&scene.pairs[last]);
    for (unsigned i = 0; i <= last; i++)
        take_down(p, scene.pairs[i].member, true);
    copy_disk(original, copy);
    bring_up(original);
    write_at(original);
    EACH_PAIR(x)
    take_down(p, x->member, false);
    for (unsigned i = 0; i < last; i++)
        bring_up(scene.pairs[i].member);
    bring_up(copy);
    os_sleep(between(p, 5, 20) * OS_S);
    if (request(copy, "PUT", "/kv/stray?timeout=1s") == STATUS_OK)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "the older copy %s has elected a leader",
                 copy->host->name);
    switch_off(p, copy);
    reinstate(p, original);
}

/* Moves a member, and leaves all machines down. The members before it in the table, which are the
 * largest minority, never reach the new address, and miss a write. Returns the former machine. */
static struct node *move_unseen(struct prng *p, struct machine_pair *moving)
{
    struct node *former = moving->member;
    for (auto x = scene.pairs; x < moving; x++)
        take_down(p, x->member, true);
    write_at(former); /* keeps the minority from leading */
    take_down(p, former, true);
    moving->member = machine_for(moving);
    copy_disk(former, moving->member);
    for (auto x = scene.pairs; x < moving; x++)
        cut(x->member, moving->member, os_now() + 1000 * OS_S);
    EACH_PAIR(x)
    bring_up(x->member);
    await_members();
    for (auto x = scene.pairs; x < moving; x++)
        take_down(p, x->member, false);
    write_at(moving->member);
    EACH_PAIR(x)
    take_down(p, x->member, false);
    for (auto x = scene.pairs; x < moving; x++)
        cut(x->member, moving->member, os_now());
    return former;
}

/* Starts the directory once at another address, which raises its count of moves. */
static void start_elsewhere(struct prng *p, const struct machine_pair *x, const struct node *home)
{
    struct node *away = machine_for(x);
    copy_disk(home, away);
    bring_up(away);
    os_sleep(OS_S);
    take_down(p, away, true);
    switch_off(p, away);
    copy_disk(away, home);
}

static void require_no_leader(struct prng *p, const struct node *former)
{
    os_sleep(between(p, 2, 5) * OS_S);
    if (request(scene.pairs[0].member, "PUT", "/kv/stray?timeout=1s") == STATUS_OK)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "the former directory %s has elected a leader",
                 former->host->name);
}

/* Checks that the former directory of a moved member cannot elect a leader with a minority that
 * lacks a write, even after a start elsewhere or the operator's decision. */
static void former_in_outage(struct prng *p)
{
    struct machine_pair *moving = &scene.pairs[world.plan.members / 2];
    struct node *former = move_unseen(p, moving);
    const bool has_been_away = one_in(p, 3);
    if (has_been_away)
        start_elsewhere(p, moving, former);
    bring_up(former);
    os_sleep(prng_below(p, 3 * OS_S));
    for (auto x = scene.pairs; x < moving; x++)
        bring_up(x->member);
    require_no_leader(p, former);
    const char *code = has_been_away ? nullptr : await_refusal(former);
    if (code && one_in(p, 2)) {
        restart_with_code(p, former, code);
        require_no_leader(p, former);
        switch_off(p, moving->member);
        moving->member = former;
    } else {
        switch_off(p, former);
    }
    reinstate(p, moving->member);
}

static const struct last_act {
    const char *name;
    void (*play)(struct prng *p);
} endings[] = {
    {"clones: a member moves", move_one},
    {"clones: all members move at once", move_all},
    {"clones: an older copy starts in an outage", copy_in_outage},
    {"clones: a former directory starts in an outage", former_in_outage},
    {"clones: one takes over", take_over}, /* must be the last */
};

/* ---- the run ---- */

void clones_register()
{
    for (size_t i = 0; i < COUNT(beginnings); i++)
        coverage_add_to(LAYOUT_CLONES, beginnings[i].name);
    for (size_t i = 0; i < COUNT(endings); i++)
        coverage_add_to(LAYOUT_CLONES, endings[i].name);
}

/* Draws the plan of the layout. The simulated system gets only short delays, because a probe that
 * times out makes a living member look dead. */
void clones_plan(struct prng *p, struct plan *plan)
{
    *plan = (struct plan){.layout = LAYOUT_CLONES,
                          .os = plan->os,
                          .clusters = 1,
                          .format = STATE_FORMAT_LATEST,
                          .election_ms = plan->election_ms,
                          .without_zones = true};
    plan->members = one_in(p, 5) ? MACHINES_MAX : 3;
    plan->etcd = one_in(p, 2);
    plan->os.jitter_us = MIN(plan->os.jitter_us, 50000);
    plan->os.preempt_us = MIN(plan->os.preempt_us, 10000);
}

void clones_run()
{
    struct prng chance = random_stream("clones", 0);
    struct prng *p = &chance;
    const struct beginning *beginning = &beginnings[prng_below(p, COUNT(beginnings))];
    limits_choose();
    operator_prepare();
    cluster_found(world.plan.members);
    os_thread(budget_watch, nullptr);
    for (unsigned i = 0; i < world.plan.members; i++)
        scene.pairs[i] = (struct machine_pair){&world.nodes[i], nullptr, world.nodes[i].host->name};
    scene.keeps_address = !beginning->needs_address && one_in(p, 4);
    tell("plan", "%s%s, under %s", beginning->name,
         scene.keeps_address ? ", and advertise the same addresses" : "",
         world.plan.etcd ? "raftkv-etcd" : "raftkv-node");
    await_members();
    write_at(world.nodes);
    clone_machines(p);
    beginning->play(p);
    reach(beginning->name);
    restart_at_random(p);
    remove_clones(p);
    const bool may_take_over = !scene.keeps_address && !scene.may_serve;
    const struct last_act *ending = &endings[prng_below(p, COUNT(endings) - !may_take_over)];
    tell("plan", "%s", ending->name);
    ending->play(p);
    await_members();
    EACH_PAIR(x)
    {
        require_writes(x->member);
        if (x->clone)
            switch_off(p, x->clone);
    }
    reach(ending->name);
    stream_close(&scene.stream);
    nodes_stop();
}
