/*
 * The client's retry loop, with its endpoints, deadlines and sessions. attempt.c builds and sends
 * each request, and verdict.c classifies its result.
 */
#include "lib/client/client.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/base/secret.h"
#include "lib/client/retry_internal.h"
#include "lib/net/http/http_server.h"
#include "lib/net/url.h"

enum {
    SILENCE_MS = 2000, /* the first value of retry.silence_ms, which doubles after each timeout */
    /* a backoff sleeps in steps this long, and polls `stop` between them */
    REST_MS = 50,
    /* minimum time left to retry a write, or a tenth of the timeout if less */
    TRY_NEEDS_MS = 200,
    QUEUED_US = 1000 * 1000, /* a wait that is denied only after this long had been accepted */
};

/* ---- construction ---- */

uint16_t client_default_port(enum client_protocol protocol)
{
    return protocol == CLIENT_ETCD ? ETCD_RPC_PORT : URL_PORT;
}

static int add_endpoint(struct client *c, const char *text, size_t len, struct err *err)
{
    char *item = mem_zalloc(len + 1), url[LIMIT_URL_BYTES + 1];
    struct err why;
    memcpy(item, text, len);
    const unsigned port = client_default_port(c->protocol);
    int code = c->tls ? url_complete_tls(item, port, url, &why)
                      : credentials_complete_url(&c->credentials, item, port, url, &why);
    if (code != 0)
        code = err_set(err, ERR_USAGE, "endpoint \"%s\": %s", item, why.text);
    else
        c->endpoints[c->endpoint_count++].url = mem_strdup(url);
    mem_free(item);
    return code;
}

static int add_endpoints(struct client *c, const char *list, struct err *err)
{
    if (strchr(list, '@')) /* the other messages would show the password */
        return err_set(err, ERR_USAGE,
                       "an endpoint cannot have a user name or a password; use --user instead");
    for (const char *from = list;; from++) {
        size_t len = strcspn(from, ",");
        if (len == 0)
            return err_set(err, ERR_USAGE,
                           "the list \"%s\" has an empty endpoint; use the form URL,URL,…", list);
        if (c->endpoint_count == LIMIT_ENDPOINTS)
            return err_set(err, ERR_USAGE, "too many endpoints: the limit is %d", LIMIT_ENDPOINTS);
        int code = add_endpoint(c, from, len, err);
        if (code != 0)
            return code;
        from += len;
        if (*from == '\0')
            return 0;
    }
}

int client_new(const struct client_options *options, struct client **out, struct err *err)
{
    ASSERT(options->timeout_ms > 0);
    struct client *c = mem_zalloc(sizeof(*c));
    c->timeout_ms = options->timeout_ms;
    c->follows_progress = options->follows_progress;
    c->consistency = options->consistency ? mem_strdup(options->consistency) : nullptr;
    c->protocol = options->protocol;
    c->etcd_cluster = options->etcd_cluster;
    c->tls = options->tls;
    c->read_headers = options->read_headers;
    c->stop = options->stop;
    c->argument = options->argument;
    if (options->cluster) {
        ASSERT(strlen(options->cluster) < sizeof(c->cluster));
        memcpy(c->cluster, options->cluster, strlen(options->cluster));
        c->cluster_leads = true;
    }
    c->session = (struct client_session){.broken = true, .seen = options->seen};
    c->credentials = options->credentials ? *options->credentials : credentials_usual;
    identity_encode(c);
    buf_init(&c->fences, LIMIT_HTTP_HEAD_BYTES);
    prng_seed(&c->prng, random_id());
    int code = add_endpoints(c, options->endpoints, err);
    if (code != 0) {
        client_free(c);
        return code;
    }
    c->wire = wire_new(c->tls);
    *out = c;
    return 0;
}

void client_free(struct client *c)
{
    if (!c)
        return;
    wire_free(c->wire);
    wire_free(c->side_wire);
    buf_release(&c->fences);
    client_shards_free(c->shards);
    for (size_t i = 0; i < c->endpoint_count; i++)
        mem_free(c->endpoints[i].url);
    mem_free(c->consistency);
    secret_wipe(c, sizeof(*c));
    mem_free(c);
}

size_t client_endpoint_count(const struct client *c)
{
    return c->endpoint_count;
}

const char *client_endpoint(const struct client *c, size_t i)
{
    ASSERT(i < c->endpoint_count);
    return c->endpoints[i].url;
}

const char *client_cluster(const struct client *c)
{
    return c->cluster_leads ? c->cluster : "";
}

static void rotate(struct client *c)
{
    wire_pass_over(c->wire, &c->endpoints[c->at].name);
    c->at = (c->at + 1) % c->endpoint_count;
}

/* A node without a leader may be left over from an old cluster, so its cluster id is forgotten. */
void client_rotate_endpoint(struct client *c)
{
    if (!c->cluster_leads)
        c->cluster[0] = '\0';
    rotate(c);
}

void client_set_timeout(struct client *c, uint32_t timeout_ms)
{
    ASSERT(timeout_ms > 0);
    c->timeout_ms = timeout_ms;
    c->follows_progress = false;
}

void client_read_latest(struct client *c)
{
    char *latest = mem_strdup("linearizable");
    mem_free(c->consistency);
    c->consistency = latest;
}

void client_set_stop(struct client *c, bool (*stop)(void *argument), void *argument)
{
    c->stop = stop;
    c->argument = argument;
}

int client_fence_add(struct client *c, struct slice key, uint64_t version, struct err *err)
{
    size_t before = c->fences.len;
    ASSERT(c->protocol == CLIENT_HTTP);
    if (before == 0)
        routing_key_set(&c->fence_key, key);
    int code = buf_append_str(&c->fences, "RaftKV-If: ");
    code = code ? code : target_encode(key, true, &c->fences);
    code = code ? code : buf_printf(&c->fences, "=%" PRIu64, version);
    code = code ? code : buf_append_byte(&c->fences, '\0');
    if (code == 0)
        return 0;
    c->fences.len = before;
    return err_set(err, ERR_TOO_LARGE, "the fences are too long for a request");
}

void client_fences_clear(struct client *c)
{
    buf_clear(&c->fences);
}

const char *client_consistency(const struct client *c)
{
    return c->consistency;
}

void client_reply_init(struct client_reply *r)
{
    memset(r, 0, sizeof(*r));
    buf_init(&r->body, LIMIT_CLIENT_REPLY_BYTES);
}

void client_reply_release(struct client_reply *r)
{
    buf_release(&r->body);
}

static void reply_clear(struct client_reply *r)
{
    struct buf body = r->body;
    memset(r, 0, sizeof(*r));
    r->body = body;
    buf_clear(&r->body);
}

/* ---- one call ---- */

static bool is_write(const struct call *call)
{
    return call->kind != CALL_READ;
}

static void take_reply(struct retry *t, const struct wire_reply *wire)
{
    struct client_reply *reply = t->reply;
    reply->endpoint = retry_endpoint(t)->url;
    reply->sends += wire->sends;
    reply->status = 0;
    reply->node[0] = reply->leader[0] = reply->cluster[0] = reply->partner[0] = '\0';
    reply->has_version = reply->has_index = false;
    reply->shut_out = wire->exchange.tls_failed;
    memcpy(reply->causes, wire->causes, sizeof(reply->causes));
    buf_clear(&reply->body);
    if (wire->exchange.end != EXCHANGE_REPLIED)
        return;
    reply->status = wire->exchange.status;
    reply->shut_out = wire->exchange.from_node && reply->status >= 400 && reply->status <= 403;
    ASSERT(buf_append(&reply->body, wire->exchange.body.data, wire->exchange.body.len) == 0);
    reply->has_version = wire->has_version;
    reply->version = wire->version;
    reply->has_index = wire->has_index;
    reply->index = wire->index;
    reply->replayed = wire->replayed;
    memcpy(reply->node, wire->node, sizeof(reply->node));
    memcpy(reply->leader, wire->leader, sizeof(reply->leader));
    memcpy(reply->cluster, wire->cluster, sizeof(reply->cluster));
    memcpy(reply->partner, wire->partner, sizeof(reply->partner));
}

/* Learns the cluster id. Call it only after a success, because a refusal may come from a node
 * that is left over from an old cluster. */
static void learn_cluster(struct retry *t, const struct wire_reply *wire)
{
    struct client *c = t->c;
    const char *cluster = t->owner ? t->referrer : wire->cluster;
    if (c->cluster_leads || !cluster[0])
        return;
    memcpy(c->cluster, cluster, sizeof(c->cluster));
    c->cluster_leads = wire->leader[0] || is_write(t->call);
}

/* Whether the node has refused the client's cluster id, but belongs to that cluster's partner. Only the
 * replies to this call count, because the two may have become independent since an earlier one. */
static bool is_partner(const struct retry *t)
{
    const struct client_reply *r = t->reply;
    const char *own = t->c->cluster;
    if (t->verdict.code != ERR_WRONG_CLUSTER || t->call->pinned || t->call->one_cluster || t->owner)
        return false;
    return own[0] && r->cluster[0] && strcmp(r->cluster, own) != 0 &&
           (strcmp(r->partner, own) == 0 || strcmp(r->cluster, t->primary) == 0);
}

static void note_standby(struct retry *t)
{
    const struct client_reply *r = t->reply;
    if (t->verdict.code != ERR_STANDBY) {
        t->standby_refusals = 0;
        return;
    }
    /* Replies in gRPC have no cluster id, so there each node may belong to another cluster. */
    bool same = r->cluster[0] && strcmp(r->cluster, t->standby) == 0;
    t->standby_refusals = same ? t->standby_refusals + 1 : 1;
    memcpy(t->standby, r->cluster, sizeof(t->standby));
    if (strcmp(r->cluster, t->c->cluster) == 0)
        memcpy(t->primary, r->partner, sizeof(t->primary));
    /* A cluster that is still copying, or was deposed, has versions that its primary never had. */
    if (t->session && t->session->seq == 1 && !t->maybe_applied)
        t->since = t->session->seen = 0;
}

/* A node's answer says more about why a call fails than an endpoint that is down, and the answer of
 * a node that knows a leader says most. A failed handshake counts as a node's answer, and so does the
 * refusal of a standby, whose leader does not matter. */
static unsigned failure_weight(const struct retry *t)
{
    if (!t->verdict.answered)
        return t->tls_failures > 0;
    if (t->verdict.code == ERR_STANDBY)
        return 1;
    return t->reply->leader[0] ? 3 : t->reply->cluster[0] ? 2 : 1;
}

/* Sends the request with this cluster id, and sets the verdict. */
static void send_once(struct retry *t, const char cluster[HEX128_BYTES])
{
    struct wire_reply wire;
    struct err why;
    memcpy(t->cluster, cluster, sizeof(t->cluster));
    retry_attempt(t, &wire);
    take_reply(t, &wire);
    t->tls_failures = wire.exchange.tls_failed ? t->tls_failures + 1 : 0;
    if (t->call->any_status && wire.exchange.end == EXCHANGE_REPLIED && wire.exchange.from_node &&
        !t->reply->shut_out) {
        memset(&t->verdict, 0, sizeof(t->verdict));
        t->verdict.kind = VERDICT_DONE;
    } else {
        verdict_of(&wire.exchange, is_write(t->call), &t->verdict);
    }
    /* An owner's URL may lead elsewhere from here, and another cluster may refuse even the credentials. */
    if (t->owner && t->verdict.kind == VERDICT_REFUSED && wire.cluster[0] &&
        strcmp(wire.cluster, t->cluster) != 0)
        t->verdict.answered = t->verdict.evaluated = false;
    if (t->verdict.kind == VERDICT_DONE && t->call->accept &&
        t->call->accept(t->call, t->reply, &why) != 0)
        verdict_garbled(why.text, &t->verdict);
    if (t->verdict.kind == VERDICT_DONE && !t->call->pinned)
        learn_cluster(t, &wire);
}

static void try_once(struct retry *t)
{
    struct failure before = {t->verdict, t->reply->endpoint};
    identity_refresh(t);
    send_once(t, t->owner ? t->owner->cluster : t->c->cluster);
    identity_note_verdict(t);
    if (t->call->waits && (t->verdict.answered || t->verdict.kind == VERDICT_LOST))
        t->begun |= !client_denied(t->verdict.code) || clock_now_us() - t->start_us >= QUEUED_US;
    if (t->owner && t->verdict.answered)
        t->owner->reached = true;
    if (is_partner(t)) {
        send_once(t, t->reply->cluster);
        if (t->verdict.evaluated || t->verdict.code == ERR_NOT_FOUND) /* it has served the call */
            memcpy(t->c->cluster, t->cluster, sizeof(t->cluster));
    }
    note_standby(t);
    t->reply->oldest = t->verdict.oldest;
    if (t->verdict.has_version) {
        t->reply->has_version = true;
        t->reply->version = t->verdict.version;
    }
    if (before.endpoint && before.verdict.code != t->verdict.code)
        t->other = before;
    bool supersedes = t->verdict.answered && t->reply->endpoint == t->telling.endpoint;
    if (supersedes || failure_weight(t) >= t->telling_weight) {
        t->telling = (struct failure){t->verdict, t->reply->endpoint};
        t->telling_weight = failure_weight(t);
    }
}

/* A session's sequence numbers must have no gaps. If the last write got no result from the state machine,
 * its number may be unused, so a new session starts. */
void retry_take_session(struct retry *t, struct client_session *s)
{
    if (s->broken) {
        *s = (struct client_session){.seen = s->seen};
        hex128((struct digest){random_id(), random_id()}, s->id);
    }
    s->seq++;
    t->session = t->c->last_session = s;
    t->since = s->seen;
}

/* Starts a new session if the cluster does not have ours, and returns whether it did. Sessions
 * expire when unused, or are evicted by newer ones, and a write may be forwarded to another shard.
 * Resending the write in a new session is safe only if no earlier attempt may have been applied. */
static bool session_forgotten(struct retry *t)
{
    struct client_session *s = t->session;
    if (t->verdict.code != ERR_SESSION_UNKNOWN || !s || t->maybe_applied || t->omits_since)
        return false;
    if (s->seq == 1 && t->c->protocol == CLIENT_HTTP && !t->reply->has_index)
        return false; /* every reply of a node has an index */
    /* The refusal's index suits the shard that has refused, but a call on a lease may pass through
     * several shards. After a second refusal, the session therefore opens without RaftKV-Since.
     * Only a repeated write needs that header, and sends the lowest version in it. */
    t->omits_since = s->seq == 1 && t->reopened;
    t->reopened = true;
    s->broken = true;
    retry_take_session(t, s);
    if (t->omits_since)
        t->since = 1;
    else if (t->reply->has_index)
        t->since = t->reply->index;
    return true;
}

/* A wait for a lock that has begun outlasts an outage, but not the replacement of its cluster. */
static bool keeps_waiting(const struct retry *t)
{
    return t->begun && retry_wait_ms(t) > 0 && t->verdict.code != ERR_WRONG_CLUSTER;
}

/* Whether the call ends with this attempt, because the result is final or because the request
 * must not be sent again. */
static bool settled(struct retry *t)
{
    const struct verdict *v = &t->verdict;
    if (v->code == ERR_TIMEOUT && t->silence_ms < t->c->timeout_ms)
        t->silence_ms *= 2;
    t->silent = v->answered ? 0 : t->silent + 1;
    t->unanswered = v->answered ? 0 : t->unanswered + 1;
    if (v->kind == VERDICT_LOST && is_write(t->call) && !t->maybe_applied) {
        t->maybe_applied = true;
        t->unsettled = (struct failure){*v, t->reply->endpoint};
    }
    if (v->answered && client_denied(v->code) && v->kind != VERDICT_RETRY)
        return true;
    switch (v->kind) {
    case VERDICT_DONE: return true;
    case VERDICT_REFUSED:
        /* A refusal without a RaftKV error comes from a node's HTTP parser or from another
         * program, so each endpoint gets one attempt. */
        return v->answered
                   ? !session_forgotten(t)
                   : t->call->pinned || (!t->owner && t->unanswered >= t->c->endpoint_count);
    case VERDICT_RETRY:
        t->reply->only_standby = t->standby_refusals >= client_node_count(t->c);
        return t->call->pinned || (t->reply->only_standby && !t->maybe_applied);
    case VERDICT_LOST: return t->call->kind == CALL_CHANGE || t->call->pinned;
    case VERDICT_UNREACHABLE:
        return t->call->pinned ||
               (!t->owner && t->tls_failures >= client_node_count(t->c) && !keeps_waiting(t));
    }
    return true;
}

/* Whether a call that was shut out is repeated, because it has new credentials or certificates. */
static bool is_readmitted(struct retry *t)
{
    if ((!client_denied(t->verdict.code) && t->tls_failures == 0) || !identity_renewed(t))
        return false;
    t->tls_failures = 0;
    return true;
}

/* The minimum time that must remain for another attempt. Without it, a write that was certainly
 * not applied could be resent at the last moment and end with an unknown outcome. */
static uint32_t needed_ms(const struct retry *t)
{
    uint32_t tenth = t->c->timeout_ms / 10;
    if (!is_write(t->call) || t->maybe_applied)
        return 0;
    return tenth < TRY_NEEDS_MS ? tenth : TRY_NEEDS_MS;
}

void client_rest(const struct client *c, uint32_t ms)
{
    while (ms > 0 && !client_is_stopped(c)) {
        uint32_t part = ms < REST_MS ? ms : REST_MS;
        struct timespec pause = {0, (long)part * 1000000};
        while (nanosleep(&pause, &pause) != 0)
            continue;
        ms -= part;
    }
}

/* The deadline of a wait for a lock is later than the timeout, but applies only once the wait has begun. */
static bool awaits_start(const struct retry *t)
{
    return t->c->awaits_endpoints && (clock_now_us() - t->start_us) / 1000 < t->c->timeout_ms;
}

/* Moves to the next endpoint, and backs off after each full round. Returns false if the call
 * should give up. */
static bool turn_to_next(struct retry *t)
{
    struct client *c = t->c;
    size_t nodes = retry_node_count(t);
    uint32_t wait = t->verdict.retry_after_ms;
    ASSERT(nodes > 0);
    if (t->owner) {
        wire_pass_over(c->wire, &retry_endpoint(t)->name);
        t->owner->at = (t->owner->at + 1) % t->owner->endpoint_count;
    } else {
        rotate(c);
    }
    /* Within a round, the next node is tried without a pause, even if this one was overloaded. */
    if (retry_reroute(t) || ++t->turns % nodes != 0)
        return retry_left_ms(t) > needed_ms(t);
    /* Give up after several rounds without any answer, unless a write may have been applied:
     * then any answer before the deadline could settle it. */
    if (t->silent >= nodes * LIMIT_CLIENT_SILENT_ROUNDS && !t->maybe_applied && !keeps_waiting(t) &&
        !awaits_start(t))
        return false;
    if (wait == 0) {
        wait = t->backoff_ms / 2 + (uint32_t)prng_below(&c->prng, t->backoff_ms / 2 + 1);
        t->backoff_ms = t->backoff_ms * 2 < LIMIT_CLIENT_BACKOFF_MAX_MS
                            ? t->backoff_ms * 2
                            : LIMIT_CLIENT_BACKOFF_MAX_MS;
    }
    if ((uint64_t)wait + needed_ms(t) >= retry_left_ms(t))
        return false;
    client_rest(c, wait);
    retry_end_round(t);
    return !client_is_stopped(c);
}

/* Builds the error message. If endpoints failed in different ways, either failure may be the
 * cause: for example, one node is down and another has no leader. Both are reported, the more
 * informative one first. */
static int tell(const struct retry *t, struct err *err)
{
    const struct failure last = {t->verdict, t->reply->endpoint};
    bool is_answer = t->verdict.kind == VERDICT_REFUSED && t->verdict.answered;
    const struct failure *first = is_answer ? &last : &t->telling;
    const struct failure *second = first->verdict.code != last.verdict.code ? &last : &t->other;
    if (is_answer || !second->endpoint || (second != &last && second->endpoint == first->endpoint))
        return err_caused(err, last.verdict.code, first->verdict.cause, "%s (%s)",
                          first->verdict.text, first->endpoint);
    const int cause =
        first->verdict.cause != CAUSE_NONE ? first->verdict.cause : second->verdict.cause;
    return err_caused(err, last.verdict.code, cause, "%s (%s); also: %s (%s)", first->verdict.text,
                      first->endpoint, second->verdict.text, second->endpoint);
}

static int conclude(struct retry *t, struct err *err)
{
    const struct verdict *v = &t->verdict;
    if (v->kind == VERDICT_DONE)
        return 0;
    bool settles = v->kind == VERDICT_REFUSED && v->answered && v->code == t->call->settling;
    if (t->maybe_applied && !((v->evaluated || settles) && t->call->kind != CALL_CHANGE)) {
        t->reply->outcome = OUTCOME_UNKNOWN;
        if (client_denied(v->code) && !client_denied(t->unsettled.verdict.code))
            return err_set(err, ERR_UNKNOWN,
                           "outcome unknown, it may have been applied: %s (%s); a further attempt "
                           "was refused: %s",
                           t->unsettled.verdict.text, t->unsettled.endpoint, v->text);
        return err_set(err, ERR_UNKNOWN, "outcome unknown, it may have been applied: %s (%s)",
                       t->unsettled.verdict.text, t->unsettled.endpoint);
    }
    if (is_write(t->call))
        t->reply->outcome = OUTCOME_NOT_APPLIED;
    return tell(t, err);
}

int client_retry(struct client *c, const struct call *call, uint64_t start_us,
                 struct client_reply *reply, struct err *err)
{
    struct retry t = {.c = c,
                      .call = call,
                      .reply = reply,
                      .start_us = start_us,
                      .deadline_us = start_us + ((uint64_t)c->timeout_ms + call->wait_ms) * 1000,
                      .begun = call->continues,
                      .session = call->resumes ? c->last_session : nullptr,
                      .since = call->resumes ? c->last_session->seen : 0,
                      .backoff_ms = LIMIT_CLIENT_BACKOFF_MIN_MS,
                      .silence_ms = SILENCE_MS};
    reply_clear(reply);
    buf_init(&t.url, LIMIT_URL_BYTES + strlen(call->target) + 96);
    buf_init(&t.message, LIMIT_CLIENT_REPLY_BYTES);
    retry_aim(&t);
    if (call_has_session(call) && !t.session)
        retry_take_session(&t, &c->session);
    do
        try_once(&t);
    while (settled(&t) ? is_readmitted(&t) : turn_to_next(&t) && identity_allows_retry(&t));
    c->awaits_endpoints &= call->pinned;
    if (t.session)
        t.session->broken = !t.verdict.evaluated;
    int code = conclude(&t, err);
    buf_release(&t.url);
    buf_release(&t.message);
    return code;
}

int client_call(struct client *c, const struct call *call, struct client_reply *reply,
                struct err *err)
{
    return (c->protocol == CLIENT_ETCD ? client_call_etcd : client_retry)(c, call, clock_now_us(),
                                                                          reply, err);
}

int client_call_at(struct client *c, size_t endpoint, const struct call *call,
                   struct client_reply *reply, struct err *err)
{
    ASSERT(endpoint < c->endpoint_count && call->pinned);
    size_t at = c->at;
    c->at = endpoint;
    int code = client_call(c, call, reply, err);
    c->at = at;
    return code;
}

int client_exit_status(int code, const struct client_reply *reply)
{
    if (code == 0)
        return 0;
    if (reply->outcome == OUTCOME_UNKNOWN)
        return err_exit_status(ERR_UNKNOWN);
    if (err_exit_status(code) == err_exit_status(ERR_UNKNOWN))
        return err_exit_status(ERR_UNREACHABLE);
    return err_exit_status(code);
}

/* A proxy in front of nodes that are down answers without a RaftKV error. */
bool client_is_outage(int code, const struct client_reply *reply)
{
    if (code == ERR_INTERNAL)
        return !reply->node[0];
    return client_exit_status(code, reply) == err_exit_status(ERR_UNREACHABLE) &&
           code != ERR_CROSS_SHARD && code != ERR_WRONG_SHARD && code != ERR_WRONG_CLUSTER &&
           code != ERR_UPGRADE_PENDING;
}
