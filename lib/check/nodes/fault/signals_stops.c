/*
 * The scenes in which an operator relies on a signal. A ready member must answer a linearizable read in time, and once doctor
 * has succeeded, writes must go on without any one member.
 */
#include "lib/base/program.h"
#include "lib/check/nodes/fault/faults_internal.h"
#include "lib/check/nodes/fault/signals_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum {
    READ_S = 3,
    PAUSE_S = 2, /* writes may pause for so long, and for an election */
    PAUSE_TIMEOUTS = 3,
    STUCK_S = 5, /* after so long, a leader whose entries reach no majority gives up its office */
    PROOF_S = 6, /* a member may still be ready by a read index of this age */
    BACKLOG_S = 20,
    BACKLOG_VALUES = 40,
    BASE64_PERCENT = 134,
    QUEUE_US = 50000,
    POLL_US = 250000,
    CALLS_AFTER_START = 20,
    STATUS_OK = 200,
};

static struct stream stream;

/* ---- readiness ---- */

/* Asks one of the probes, and returns whether the member is ready. */
static bool check_readiness(struct prng *p, const struct node *n)
{
    static const struct {
        uint16_t port;
        const char *path;
    } probes[] = {{PORT_HTTP, "/readyz"}, {PORT_ETCD, "/readyz"}, {PORT_ETCD, "/health"}};
    const uint64_t i = prng_below(p, COUNT(probes));
    stream_begin(&stream, &(struct stream_request){n, probes[i].port, "GET", probes[i].path,
                                                   .headers = nullptr});
    for (const uint64_t until = os_now() + OS_S; stream_advance(&stream, until);)
        continue;
    if (!stream.complete || stream.status != STATUS_OK) {
        stream_close(&stream);
        return false;
    }
    const int status = narrow_request(
        &stream, n, "GET", text("/kv/flag1?consistency=linearizable&timeout=%ds", READ_S),
        slice_str(""));
    if (status != STATUS_OK)
        violated(
            PROMISE_PROGRESS, ALL_KEYS,
            "%s is ready according to %s at port %u, but a read of at most %d s gets status %d",
            n->host->name, probes[i].path, probes[i].port, READ_S, status);
    return true;
}

static void await_readiness(struct prng *p, const struct node *n, uint64_t until)
{
    for (; !check_readiness(p, n); os_sleep(POLL_US))
        if (os_now() > until)
            violated(PROMISE_PROGRESS, ALL_KEYS, "%s does not become ready", n->host->name);
    tell("run", "%s is ready", n->host->name);
}

/* ---- stopping a member ---- */

static void take_down(struct node *n, bool kills)
{
    tell("operator", "%s %s", kills ? "kills" : "stops", n->host->name);
    node_hold(n);
    (kills ? node_kill : node_stop)(n, os_now() + 1);
    os_wait(n->process, OS_NEVER);
}

static void bring_back(const struct node *n)
{
    for (node_release(n); !node_runs(n);)
        os_sleep(OS_MS);
}

/* Votes pass a link that drops large packets, so a member can win an election and then fail to commit. */
static bool drops_large_packets(const struct node *n)
{
    bool drops = false;
    EACH_NODE(other)
        drops |= n->host->large_cut_until[other->host->number] > os_now();
    return drops;
}

/* To be called when doctor has just succeeded. */
static void do_without(struct prng *p, struct node *n)
{
    const uint64_t election_ms = PAUSE_TIMEOUTS * world.plan.election_ms;
    uint64_t pause_ms = PAUSE_S * 1000 + election_ms;
    EACH_NODE(other)
        if (drops_large_packets(other))
            pause_ms = (PAUSE_S + STUCK_S) * 1000 + 2 * election_ms;
    take_down(n, one_in(p, 2));
    if (!signals_await_write(os_now() + pause_ms * OS_MS))
        violated(PROMISE_PROGRESS, ALL_KEYS,
                 "doctor has succeeded, but without %s no write succeeds for %" PRIu64 " ms",
                 n->host->name, pause_ms);
    bring_back(n);
}

/* Runs doctor, with --wait or repeatedly, for about that many seconds. */
static bool doctor_succeeds(struct prng *p, unsigned seconds)
{
    const char *urls = cluster_urls(world.clusters);
    if (!one_in(p, 3))
        return ctl(urls, "doctor --wait %us", seconds) == EXIT_DONE;
    for (const uint64_t until = os_now() + seconds * OS_S; ctl(urls, "doctor") != EXIT_DONE;
         os_sleep(OS_S))
        if (os_now() > until)
            return false;
    return true;
}

static void await_doctor(struct prng *p, unsigned seconds)
{
    if (!doctor_succeeds(p, seconds))
        violated(PROMISE_PROGRESS, ALL_KEYS, "doctor still fails after %u s: %.400s", seconds,
                 ctl_output());
}

/* ---- restarts ---- */

/* Returns the revision in the header of one of etcd's reads, or 0 if that fails. */
static uint64_t shown_revision(struct prng *p, const struct node *n, const char **call)
{
    static const char *const reads[][2] = {
        {"maintenance/status", "{}"},
        {"maintenance/alarm", "{}"},
        {"cluster/member/list", "{}"},
        {"lease/leases", "{}"},
        {"kv/range", "{\"key\":\"YQ==\",\"serializable\":true}"}};
    const char *const *read = reads[prng_below(p, COUNT(reads))];
    const json_t *reply = gateway_post(&stream, n, text("/v3/%s", read[0]), read[1]);
    *call = read[0];
    return gateway_integer(json_object_get(reply, "header"), "revision");
}

/* The member hears nobody for a moment, so that the first calls find the state with which it has started. */
static void restart_and_compare(struct prng *p, struct node *n)
{
    const char *call;
    const uint64_t before = shown_revision(p, n, &call);
    take_down(n, !one_in(p, 4));
    EACH_NODE(other)
        other->host->cut_until[n->host->number] = os_now() + world.plan.election_ms * OS_MS;
    bring_back(n);
    for (unsigned answers = 0, i = 0; answers < 3 && i < CALLS_AFTER_START; i++) {
        os_sleep(POLL_US / 2);
        const uint64_t after = shown_revision(p, n, &call);
        if (after > 0)
            answers++;
        if (after > 0 && after < before)
            violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                     "%s has shown the revision %" PRIu64 ", but after a restart %s has %" PRIu64,
                     n->host->name, before, call, after);
    }
}

void signals_play_restarts(struct prng *p)
{
    EACH_NODE(n) {
        await_doctor(p, SIGNALS_NOTICE_S);
        restart_and_compare(p, n);
        await_readiness(p, n, os_now() + SIGNALS_NOTICE_S * OS_S);
    }
}

/* ---- a member that is behind ---- */

/* Narrows the links to that member, and writes as much as they carry in BACKLOG_S. */
static void write_backlog(struct prng *p, const struct node *n)
{
    const uint64_t rate = ONE_OF(p, 100, 200) * 1000;
    struct os_link *link = os_link_new(rate, QUEUE_US);
    tell("fault", "the link to %s carries %" PRIu64 " kB/s", n->host->name, rate / 1000);
    EACH_NODE(other)
        other->host->links[n->host->number] = link;
    narrow_write_in_turn(signals_leader(), BACKLOG_VALUES,
                         rate * BACKLOG_S * 100 / BASE64_PERCENT / BACKLOG_VALUES);
}

static struct {
    const struct node *node;
    bool runs;
} probing;

static void probe_until_ready(void *)
{
    struct prng p = random_stream("probes", 0);
    await_readiness(&p, probing.node, os_now() + 2 * BACKLOG_S * OS_S);
    probing.runs = false;
    os_notify(&probing);
}

/* The member is needed for each write as soon as another is stopped. */
static void rely_on(struct prng *p, const struct node *n)
{
    struct node *other;
    probing.node = n;
    probing.runs = true;
    os_thread(probe_until_ready, nullptr);
    await_doctor(p, 2 * BACKLOG_S);
    while (probing.runs && os_await(&probing, os_now() + 2 * POLL_US))
        continue;
    if (probing.runs)
        violated(PROMISE_PROGRESS, ALL_KEYS, "doctor has succeeded, but %s is not ready",
                 n->host->name);
    while ((other = node_among(p, nullptr)) == n)
        continue;
    do_without(p, other);
}

void signals_play_backlog(struct prng *p)
{
    struct node *n = signals_follower(p);
    take_down(n, one_in(p, 2));
    write_backlog(p, n);
    bring_back(n);
    rely_on(p, n);
}

void signals_play_lag(struct prng *p)
{
    const struct node *n = signals_follower(p);
    write_backlog(p, n);
    os_sleep(PROOF_S * OS_S);
    rely_on(p, n);
}

/* ---- broken links ---- */

static void break_link(struct prng *p, const struct node *a, const struct node *b, uint64_t until)
{
    const bool large = one_in(p, 3), both_ways = !one_in(p, 3);
    tell("fault", "%s packets from %s to %s%s are dropped", large ? "large" : "all", a->host->name,
         b->host->name, both_ways ? " and back" : "");
    (large ? a->host->large_cut_until : a->host->cut_until)[b->host->number] = until;
    if (both_ways)
        (large ? b->host->large_cut_until : b->host->cut_until)[a->host->number] = until;
}

/* Among five members, the links that remain may or may not suffice without the leader. */
void signals_play_broken_links(struct prng *p)
{
    const uint64_t until = os_now() + 2 * SIGNALS_NOTICE_S * OS_S;
    const uint64_t percent = world.node_count == 3 ? 100 : ONE_OF(p, 30, 60, 100);
    struct node *leader = signals_leader();
    EACH_NODE(a)
        EACH_NODE(b)
            if (a < b && a != leader && b != leader && prng_below(p, 100) < percent)
                break_link(p, a, b, until);
    os_sleep(SIGNALS_NOTICE_S * OS_S);
    if (doctor_succeeds(p, 2))
        do_without(p, one_in(p, 4) ? signals_follower(p) : leader);
    os_sleep_until(until);
    await_doctor(p, SIGNALS_NOTICE_S);
    do_without(p, node_among(p, nullptr));
}
