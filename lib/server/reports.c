/* Reports on this node: its status, its readiness once or as a stream, and its health. */
#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"
#include "lib/kv/version_jump.h"
#include "lib/member/states.h"
#include "lib/member/timings.h"
#include "lib/net/names.h"
#include "lib/server/archive_reports_internal.h"
#include "lib/server/auth/token_expiry_internal.h"
#include "lib/server/setup.h"

enum {
    CLOCK_SKEW_MS = 60000, /* a jump may have used the clock of another machine */
    READY_POLL_US = 1000000,
    HEALTH_MIRROR_MS = 500, /* a disk that hangs must not keep the report from saying so */
};

static void describe_limit_hits(struct problems *checks)
{
    char text[LIMIT_HIT_TEXT_BYTES];
    for (enum limit_hit hit = 0; hit < LIMIT_HITS; hit++) {
        const int cause = limit_hit_describe(hit, text);
        if (cause != CAUSE_NONE)
            problems_add_check(checks, PROBLEM_WARNING, cause, "limits", "%s", text);
    }
}

bool server_ready(struct server *s, struct problems *checks)
{
    bool ready = member_ready(s->member, checks);
    struct err dns;
    if (!checks)
        return ready;
    gate_describe(s, checks);
    if (names_trouble(&dns))
        problems_add_check(checks, PROBLEM_WARNING, CAUSE_DNS_FAILS, "names", "%s", dns.text);
    describe_limit_hits(checks);
    return ready;
}

void report_node(struct server *s, struct api_call *call)
{
    struct api_node node;
    member_describe(s->member, call->request.digest_at, &node);
    node.ready = server_ready(s, nullptr);
    node.open_to_network = exposure_is_open(s);
    node.setup = setup_describe(s);
    api_finish(call, &(struct api_response){.node = &node});
}

static enum mirror_role role_of(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    return replica ? (enum mirror_role)replica_header(replica)->mirror_role : MIRROR_NONE;
}

static bool is_detached(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    return replica && replica_header(replica)->detached;
}

/* Returns why this shard serves no keys, or CAUSE_NONE. */
static int shard_cause(const struct server *s)
{
    if (is_detached(s))
        return CAUSE_DETACHED;
    return shards_lack_users(s) ? CAUSE_LACKS_USERS : CAUSE_NONE;
}

static const char *shard_text(int cause)
{
    return cause == CAUSE_DETACHED ? shard_refusal_texts[SHARD_DETACHED] : SHARD_LACKS_USERS;
}

bool server_primary(const struct server *s, struct problems *checks)
{
    enum mirror_role role = role_of(s);
    const int cause = shard_cause(s);
    if (checks && cause != CAUSE_NONE)
        problems_add_check(checks, PROBLEM_FAILURE, cause, "primary", "%s", shard_text(cause));
    if (checks && !mirror_owns(role))
        problems_add_check(checks, PROBLEM_FAILURE, CAUSE_STANDBY, "primary",
                           "another cluster owns the keys, and the role of this one is %s",
                           mirror_role_names[role]);
    return mirror_owns(role) && cause == CAUSE_NONE;
}

/* ---- health ---- */

#define SHARD_ORPHAN "a range of keys has no owner; raftkv-ctl doctor names it"
#define SHARD_OWNER_SILENT                                                                         \
    "the owner of a range of keys does not answer; raftkv-ctl doctor names it"

uint64_t server_versions_ahead_ms(const struct server *s)
{
    kv_version version = member_has_replica(s->member) ? s->site->applied(s->site) : 0;
    kv_version clock = version_jump_clock(clock_wall_ms(), version);
    return version > clock ? (version - clock) / JUMP_VERSIONS_PER_MS : 0;
}

/* The leader of an earlier release sends no cause. */
static int mirror_cause(const struct api_mirror *mirror)
{
    if (mirror->broken)
        return CAUSE_MIRROR_BROKEN;
    return mirror->cause != CAUSE_NONE ? mirror->cause : CAUSE_MIRROR_STALLED;
}

/* Completes the health report, and ends the call. `mirror` is NULL if there is none. */
static void finish_health(struct server *s, struct api_call *call, const struct api_mirror *mirror)
{
    const int cause = shard_cause(s);
    struct api_health health;
    struct problems problems = {};
    member_health(s->member, &health, &problems);
    const size_t of_member = problems.count;
    health.writable &= mirror_takes_writes(role_of(s)) && cause == CAUSE_NONE;
    if (cause != CAUSE_NONE)
        problems_add(&problems, PROBLEM_FAILURE, cause, nullptr, "%s", shard_text(cause));
    if (mirror && mirror->problem[0])
        problems_add(&problems, PROBLEM_FAILURE, mirror_cause(mirror), nullptr, "the mirror %s: %s",
                     mirror->broken ? "is broken" : "does not advance", mirror->problem);
    if (shards_have_orphan(s)) {
        problems_add(&problems, PROBLEM_FAILURE, CAUSE_RANGE_UNOWNED, nullptr, SHARD_ORPHAN);
        health.status = "unavailable";
        health.serves = false;
    } else if (shards_miss_owner(s)) {
        problems_add(&problems, PROBLEM_FAILURE, CAUSE_RANGE_OWNER_SILENT, nullptr,
                     SHARD_OWNER_SILENT);
    }
    const bool degraded = problems.count > of_member;
    if (server_versions_ahead_ms(s) > CLOCK_SKEW_MS)
        problems_add(&problems, PROBLEM_WARNING, CAUSE_VERSIONS_AHEAD, nullptr,
                     "the versions are ahead of this node's version clock, so a recovery needs "
                     "--above-version; see VERSIONS AFTER A RECOVERY in raftkv-operations(7)");
    token_expiry_describe(s, &call->request.caller, &problems);
    if ((archive_reports_health(s, &problems) || degraded) && health.serves)
        health.status = "degraded";
    struct api_timing_table *timings = mem_alloc(sizeof(*timings));
    member_timings(s->member, timings);
    health.timings = timings;
    health.problems = &problems;
    api_finish(call, &(struct api_response){.health = &health});
    mem_free(timings);
    problems_release(&problems);
}

static void mirror_known(void *server, struct api_call *call, struct api_response *response)
{
    struct api_mirror own;
    if (response->error)
        mirror_describe(server, &own);
    finish_health(server, ((struct inner_call *)call)->outer,
                  response->error ? &own : response->mirror);
    mem_free(call);
}

/* Only the leader knows the problems of a mirror, so it is asked for them. */
void report_health(struct server *s, struct api_call *call)
{
    if (role_of(s) == MIRROR_NONE) {
        finish_health(s, call, nullptr);
        return;
    }
    struct inner_call *inner = mem_alloc(sizeof(*inner));
    inner_call_init(inner, s, call, API_MIRROR_STATUS, mirror_known);
    inner->call.request.timeout_ms = HEALTH_MIRROR_MS;
    server_route_to_best(s, &inner->call);
}

/* ---- readiness ---- */

static int not_ready_code(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    if (member_stopping(s->member))
        return ERR_SHUTTING_DOWN;
    return replica && replica_removed(replica) ? ERR_REMOVED : ERR_NO_LEADER;
}

/* The result refers to `checks`, which the caller releases. */
static struct api_readiness readiness_now(struct server *s, struct problems *checks)
{
    bool ready = server_ready(s, checks);
    return (struct api_readiness){
        .ready = ready, .code = ready ? 0 : not_ready_code(s), .checks = checks};
}

void report_ready(struct server *s, struct api_call *call)
{
    struct problems checks = {};
    struct api_readiness readiness = readiness_now(s, &checks);
    if (call->request.primary && readiness.ready && !server_primary(s, &checks))
        readiness = (struct api_readiness){.code = is_detached(s)         ? ERR_REMOVED
                                                   : shards_lack_users(s) ? ERR_MOVING
                                                                          : ERR_STANDBY,
                                           .checks = &checks};
    struct buf causes;
    buf_init(&causes, API_REPORT_BYTES);
    problems_write_causes(&checks, &causes);
    readiness.causes = causes.len > 0 ? (const char *)causes.data : nullptr;
    api_finish(call, &(struct api_response){.readiness = &readiness});
    buf_release(&causes);
    problems_release(&checks);
}

/* A stream with one event at its start, and one for each change of readiness. */
struct ready_watch {
    TAILQ_ENTRY(ready_watch) link;
    struct api_call *call;
    enum api_choice delivered;
};

/* Sends the readiness to a watching client if it has changed. An event that the client is too slow
 * to take is offered again at the next poll. */
static void deliver(const struct server *s, struct ready_watch *w, struct api_readiness readiness)
{
    readiness.ready &= !w->call->request.primary || server_primary(s, nullptr);
    enum api_choice now = readiness.ready ? API_YES : API_NO;
    if (now != w->delivered &&
        w->call->responder->event(w->call, &(struct api_response){.readiness = &readiness}))
        w->delivered = now;
}

static void end_watch(struct server *s, struct ready_watch *w)
{
    TAILQ_REMOVE(&s->ready_watches, w, link);
    api_refuse(w->call, ERR_SHUTTING_DOWN, "this node is shutting down");
    mem_free(w);
}

static void poll_watches(void *server)
{
    struct server *s = server;
    struct ready_watch *next;
    struct problems checks = {};
    const struct api_readiness readiness = readiness_now(s, &checks);
    for (struct ready_watch *w = TAILQ_FIRST(&s->ready_watches); w; w = next) {
        next = TAILQ_NEXT(w, link);
        if (w->call->responder->gone(w->call))
            end_watch(s, w);
        else
            deliver(s, w, readiness);
    }
    problems_release(&checks);
    if (!TAILQ_EMPTY(&s->ready_watches))
        loop_timer_at(s->ready_timer, clock_now_us() + READY_POLL_US);
}

void report_ready_changes(struct server *s, struct api_call *call)
{
    if (member_stopping(s->member)) {
        api_refuse(call, ERR_SHUTTING_DOWN, "this node is shutting down");
        return;
    }
    struct ready_watch *w = mem_zalloc(sizeof(*w));
    struct problems checks = {};
    const struct api_readiness readiness = readiness_now(s, &checks);
    if (TAILQ_EMPTY(&s->ready_watches))
        loop_timer_at(s->ready_timer, clock_now_us() + READY_POLL_US);
    w->call = call;
    TAILQ_INSERT_TAIL(&s->ready_watches, w, link);
    deliver(s, w, readiness);
    problems_release(&checks);
}

void reports_start(struct server *s)
{
    TAILQ_INIT(&s->ready_watches);
    s->ready_timer = loop_timer_new(s->loop, poll_watches, s);
}

void server_quiesce(struct server *s)
{
    struct ready_watch *next;
    for (struct ready_watch *w = TAILQ_FIRST(&s->ready_watches); w; w = next) {
        next = TAILQ_NEXT(w, link);
        end_watch(s, w);
    }
    watches_stop(s->watches);
    locks_stop(s->locks);
}
