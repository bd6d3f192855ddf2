/* The clients: which call comes next, how one attempt goes, and the retries within a session. */
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/check/nodes/inspection/inspection_internal.h"

enum { ATTEMPTS_MAX = 6, LATE_US = 3000000, PROBES = 6, KINDS_MAX = 256 };

#define SHARED_SESSION "rights: two users write in sessions of the same name"

static const struct kind *const kind_lists[] = {
    read_kinds,       etcd_kv_kinds,          write_kinds,
    lease_kinds,      lease_read_kinds,       index_kinds,
    etcd_lease_kinds, etcd_lock_kinds,        etcd_member_kinds,
    report_kinds,     invalid_request_kinds,  version_kinds,
    user_kinds,       etcd_maintenance_kinds,
};

static const struct protocol {
    const char *name;
    void (*begin)(struct client *c, const struct call *call);
    void (*end)(struct client *c, struct call *call);
} protocols[API_PROTOCOLS] = {
    [API_BY_HTTP] = {"HTTP", native_begin, native_end},
    [API_BY_GRPC] = {"gRPC", native_begin, native_end},
    [API_BY_ETCD_GRPC] = {"etcd's gRPC", etcd_begin, etcd_end},
    [API_BY_ETCD_JSON] = {"etcd's gateway", etcd_begin, etcd_end},
};

struct call **calls;
size_t call_count;

#define EACH_KIND(k)                                                                               \
    for (size_t list_ = 0; list_ < COUNT(kind_lists); list_++)                                     \
        for (const struct kind *k = kind_lists[list_]; k->name; k++)

static const char *answer_situation(const struct kind *k, unsigned protocol)
{
    return text("answer to %s over %s", k->name, protocols[protocol].name);
}

/* Some hundred seeds are certain to send these, but not over each protocol. */
static bool is_rare(const struct kind *k)
{
    return k->weight == 0 && k->method && strstr(k->method, ".Auth/");
}

void clients_register(void)
{
    schema_init();
    etcd_register();
    schema_register();
    rights_register();
    inspection_register();
    coverage_add("a read at a time is served", true);
    coverage_add(SHARED_SESSION, true);
    EACH_KIND(k)
        for (unsigned p = 0; p < API_PROTOCOLS; p++)
            if (k->protocols & 1U << p)
                coverage_add(answer_situation(k, p), !is_rare(k));
    EACH_KIND(k)
        rights_register_kind(k);
}

const char *protocol_name(unsigned protocol)
{
    return protocols[protocol].name;
}

const struct kind *kind_numbered(size_t number)
{
    static const struct kind *all[KINDS_MAX];
    size_t count = 0;
    if (!all[0]) {
        EACH_KIND(k) {
            ASSERT(count + 1 < KINDS_MAX);
            all[count++] = k;
        }
    }
    return all[number];
}

const struct kind *kind_named(const char *name)
{
    EACH_KIND(k)
        if (strcmp(k->name, name) == 0)
            return k;
    check_failed("a known kind of call", __FILE__, __LINE__);
}

void client_init(struct client *c, const char *name)
{
    *c = (struct client){.prng = random_stream(name, 0), .lock_key = -1};
    snprintf(c->name, sizeof(c->name), "%s", name);
}

const char *call_shown(const struct call *call)
{
    const char *sent =
        text("call %u, %s %s over %s at %s", call->number, call->kind->name,
             json_shown(call->request), protocols[call->protocol].name, call->node->host->name);
    if (!call->reply)
        return sent;
    return text("%s, got %s%s%s%s", sent, json_shown(call->reply),
                call->version ? text(" at version %" PRIu64, call->version) : "",
                call->message ? ": " : "", call->message ? call->message : "");
}

static bool is_told(const struct call *call)
{
    const char *verdict = world.setup->verdict;
    return tells_detail(call->keys ? call->keys : ALL_KEYS) ||
           (verdict && strstr(verdict, text("call %u,", call->number)));
}

/* ---- one attempt ---- */

static enum ending classify(const struct call *call)
{
    const char *error = string_of(call->reply, "error"),
               *outcome = string_of(call->reply, "outcome");
    bool passing = error_passes(error);
    if (*error && call->writes && !*outcome)
        violated(PROMISE_PROTOCOL, call->keys, "%s: the error of a write has no outcome",
                 call_shown(call));
    refusal_needs_cause(call);
    if (call->writes && strcmp(outcome, "unknown") == 0 &&
        (passing || has(call->request, "wait_ms") || has(call->request, "client")))
        return CALL_UNKNOWN;
    return passing ? CALL_REFUSED : CALL_ANSWERED;
}

static void give_up(struct client *c, struct call *call, bool early)
{
    struct stream *s = &c->stream;
    if (s->silent && !early && !(call->kind->endless && s->grpc) &&
        call->node->disturbed_until + OS_S < call->sent_at)
        violated(PROMISE_PROGRESS, call->keys,
                 "%s has no response long after its timeout of %" PRIu64 " ms", call_shown(call),
                 call->timeout_ms + call->wait_ms);
    call->ending = call->writes && (s->sent || s->grpc) ? CALL_UNKNOWN : CALL_REFUSED;
    (one_in(&c->prng, 2) ? stream_cancel : stream_close)(s);
}

static void enlist(struct call *call)
{
    if ((call_count & (call_count + 1)) == 0)
        calls = mem_realloc(calls, (2 * call_count + 1) * sizeof(struct call *));
    calls[call_count++] = call;
    call->number = (unsigned)call_count;
    world.result->calls++;
}

void call_record(struct client *c, struct call *call)
{
    enlist(call);
    call->streamed = true;
    call->ending = classify(call);
    if (call->ending == CALL_ANSWERED)
        reach(answer_situation(call->kind, call->protocol));
    if (is_told(call))
        tell(c->name, "%s (item %u)", call_shown(call), c->item);
    rights_judge_call(call);
}

void call_attempt(struct client *c, struct call *call)
{
    struct stream *s = &c->stream;
    bool early = !c->patient && one_in(&c->prng, call->wait_ms > 0 ? 5 : 30);
    uint64_t limit = ((call->timeout_ms ? call->timeout_ms : 60000) + call->wait_ms) * OS_MS;
    if (world.plan.reads_stale && call->kind->has_mode && !call->writes &&
        !has(call->request, "consistency"))
        set_string(call->request, "consistency", "LINEARIZABLE");
    enlist(call);
    call->sent_at = os_now();
    if (is_told(call))
        tell(c->name, "%s (item %u)", call_shown(call), c->item);
    if (call->kind->method)
        schema_reach(call->kind->method, call->request);
    rights_identify(c, call);
    protocols[call->protocol].begin(c, call);
    uint64_t until = os_now() + (early ? between(&c->prng, 0, ONE_OF(&c->prng, 3000, 50000, limit))
                                       : limit + LATE_US);
    while (stream_advance(s, until))
        continue;
    call->ended_at = os_now();
    if (s->complete) {
        protocols[call->protocol].end(c, call);
        call->ending = classify(call);
    } else {
        give_up(c, call, early);
    }
    if (is_told(call))
        tell(c->name, "call %u: %s%s %s", call->number,
             call->reply ? json_shown(call->reply) : "no response",
             call->version ? text(" at version %" PRIu64, call->version) : "",
             call->message ? call->message : "");
    rights_judge_call(call);
    if (call->ending == CALL_ANSWERED)
        reach(answer_situation(call->kind, call->protocol));
}

struct call *call_new(struct client *c, const struct kind *kind)
{
    struct call *call = mem_zalloc(sizeof(*call));
    unsigned restless = world.plan.tls ? 24 : 8; /* handshakes are slow */
    unsigned offered = kind->protocols;
    if (world.plan.etcd && offered != 1 << API_BY_GRPC) /* raftkv-etcd has only etcd's gRPC */
        offered &= ~(1U << API_BY_GRPC);
    c->authorization = admin_authorization;
    if (!c->node || c->node->retired || one_in(&c->prng, restless))
        c->node = node_among(&c->prng, nullptr);
    if (!(offered & 1U << c->protocol) || one_in(&c->prng, restless))
        c->protocol = (enum api_protocol)key_among(&c->prng, offered);
    *call =
        (struct call){.kind = kind,
                      .request = json_object(),
                      .first = call,
                      .client = c,
                      .protocol = c->protocol,
                      .node = c->node,
                      .timeout_ms = c->patient ? 3000 : ONE_OF(&c->prng, 100, 1000, 1000, 3000)};
    return call;
}

struct call *call_simply(struct client *c, const char *kind, json_t *request, bool writes)
{
    struct call *call = call_new(c, kind_named(kind));
    int key = key_number(string_of(request, "key"));
    call->request = request;
    call->writes = writes;
    call->keys = key >= 0 ? KEY(key) : 0;
    call->wait_ms = number_of(request, "wait_ms");
    call_attempt(c, call);
    if (call->ending != CALL_ANSWERED)
        c->node = nullptr;
    return call;
}

/* ---- sessions ---- */

/* `since` must come from the shard of the write's keys. The user may lack the right to read them. */
static void add_session(struct client *c, struct call *call)
{
    static unsigned sessions;
    if (!rights_keep_session(c))
        return;
    if (!c->session) {
        const struct pass *pass = c->pass;
        int key = call->keys ? __builtin_ctz(call->keys) : 0;
        bool one_shard =
            world.plan.layout != LAYOUT_SHARDS || call->repeatable ||
            (call->keys && (call->keys >> key / BORDER_KEYS * BORDER_KEYS) < KEY(BORDER_KEYS));
        c->pass = nullptr;
        const struct call *read =
            one_shard ? call_simply(c, "get", json_pack("{s:s}", "key", key_name(key)), false)
                      : nullptr;
        c->pass = pass;
        if (!read || read->ending != CALL_ANSWERED)
            return;
        c->session = text("%s-%u", c->name, ++sessions);
        c->seq = 0;
        set_number(call->request, "since", read->version);
    }
    set_string(call->request, "client", c->session);
    set_number(call->request, "seq", ++c->seq);
}

static struct call *retry(struct client *c, const struct call *before)
{
    c->node = nullptr;
    struct call *call = call_new(c, before->kind);
    const struct call fresh = *call;
    *call = (struct call){.kind = before->kind,
                          .request = before->request,
                          .keys = before->keys,
                          .writes = before->writes,
                          .repeatable = before->repeatable,
                          .first = before->first,
                          .client = c,
                          .protocol = before->protocol,
                          .node = fresh.node,
                          .timeout_ms = fresh.timeout_ms,
                          .wait_ms = before->wait_ms};
    os_sleep(between(&c->prng, 0, ONE_OF(&c->prng, 1000, 100000, 1500000)));
    call_attempt(c, call);
    return call;
}

/* A write that has been answered is now and then repeated too, as if its response had been lost. */
static struct call *send_in_session(struct client *c, struct call *call)
{
    call_attempt(c, call);
    for (int attempts = 1; attempts < ATTEMPTS_MAX; attempts++) {
        if (is_one_of(string_of(call->reply, "error"),
                      " session_unknown cross_shard lease_unknown ") ||
            (call->ending == CALL_ANSWERED && !one_in(&c->prng, call->repeatable ? 2 : 5)))
            break;
        call = retry(c, call);
    }
    if (call->ending != CALL_ANSWERED || one_in(&c->prng, 10) ||
        (has(call->reply, "error") &&
         !is_one_of(string_of(call->reply, "error"), " precondition_failed ")))
        c->session = nullptr;
    return call;
}

struct call *call_in_session(struct client *c, struct call *call)
{
    add_session(c, call);
    if (has(call->request, "client"))
        return send_in_session(c, call);
    call_attempt(c, call);
    return call;
}

/* Another user begins a session of the same name, with the same request but for its value. Each user has sessions of
 * their own, so the judge treats both as if the names differed. The other's stored result would show as a
 * write without a commit. The first user may then ask for theirs again. */
static void share_session(struct client *c, const struct call *write)
{
    if (!world.plan.auth || !call_succeeded(write) || number_of(write->request, "seq") != 1 ||
        !is_one_of(write->kind->name, " put add delete "))
        return;
    const struct client own = *c;
    int user = (int)prng_below(&c->prng, USERS);
    bool by_admin =
        write->pass && (credentials[write->pass->credential].user == user || one_in(&c->prng, 3));
    c->pass = by_admin ? nullptr : users_pass(&c->prng, user);
    if ((by_admin || c->pass) && rights_keep_session(c)) {
        struct call *call = call_new(c, write->kind);
        call->request = json_deep_copy(write->request);
        call->protocol = write->protocol;
        call->keys = write->keys;
        call->writes = true;
        if (has(call->request, "value"))
            set_string(call->request, "value", draw_value(&c->prng, __builtin_ctz(call->keys)));
        if (call_succeeded(send_in_session(c, call)))
            reach(SHARED_SESSION);
    }
    c->pass = own.pass;
    c->session = own.session;
    c->denied = own.denied;
    if (one_in(&c->prng, 2) && !call_succeeded(retry(c, write)))
        c->session = nullptr;
}

/* ---- the thread ---- */

static const struct kind *draw_kind(struct prng *p)
{
    const struct kind *chosen = kind_named("put");
    unsigned sum = 1;
    EACH_KIND(k) {
        unsigned weight = weight_of(k->name, k->weight);
        if (weight > 0 && prng_below(p, sum += weight) < weight)
            chosen = k;
    }
    return chosen;
}

static void follow(struct client *c, const struct call *call)
{
    share_session(c, call);
    if (call->ending == CALL_ANSWERED && call->kind->follow)
        call->kind->follow(c, call);
    else if (call->ending != CALL_ANSWERED &&
             !is_one_of(string_of(call->reply, "error"), " forbidden unauthenticated "))
        c->node = nullptr;
}

/* What follows from a probe, such as further pages, belongs to the same user. */
static void probe_rights(struct client *c, uint64_t until)
{
    const struct pass *own = c->pass;
    const char *session = c->session;
    uint64_t seq = c->seq;
    bool of_leases = one_in(&c->prng, 8);
    c->pass = nullptr;
    if (of_leases)
        rights_share_lease(c);
    for (int probes = 0; probes < PROBES && c->node && os_now() < until; probes++) {
        c->pass = own;
        struct call *call = rights_draw_probe(c, of_leases);
        if (!call)
            continue;
        c->pass = call->pass;
        c->session = nullptr;
        if (call->writes && call->kind->sessions && one_in(&c->prng, 6))
            call = call_in_session(c, call);
        else
            call_attempt(c, call);
        follow(c, call);
    }
    c->pass = own;
    c->session = session;
    c->seq = seq;
    c->denied = false;
}

void client_run(void *client)
{
    struct client *c = client;
    const struct plan *plan = &world.plan;
    uint64_t slot = plan->duration / plan->requests, end = world.began + plan->duration;
    unsigned first = c->item, session_odds = (unsigned)ONE_OF(&c->prng, 1, 2, 1000);
    unsigned burst =
        (unsigned)ONE_OF(&c->prng, 1, 1, 5); /* requests that follow each other without a pause */
    bool queues = one_in(&c->prng, 5);       /* it nearly always waits for a lock */
    for (unsigned i = 0; i < plan->requests && os_now() < end; i++) {
        c->item = first + i;
        if (!item_runs(c->item))
            continue;
        c->prng = random_stream("request", c->item);
        os_sleep_until(world.began + (i - i % burst) * slot + prng_below(&c->prng, slot));
        rights_choose(c);
        struct call *call =
            call_new(c, queues && !one_in(&c->prng, 5) ? kind_named("lock") : draw_kind(&c->prng));
        if (!call->kind->draw(c, call))
            continue;
        if (call->writes && call->kind->sessions && one_in(&c->prng, session_odds))
            call = call_in_session(c, call);
        else
            call_attempt(c, call);
        follow(c, call);
        if (plan->auth && c->node)
            probe_rights(c, end);
    }
    stream_close(&c->stream);
    thread_ends();
}
