/*
 * The transport of Raft messages; see peer_transport.h.
 *
 * There are three HTTP clients, each with its own connections: for large appends, for the other Raft messages, and for forwarded
 * requests and snapshots. A heartbeat thus finds an open connection when a burst of appends begins, whose data would delay its handshake.
 */
#include "lib/net/peer_transport.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/queue.h>

#include "lib/base/check.h"
#include "lib/base/hist.h"
#include "lib/base/limits.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/version.h"
#include "lib/net/heartbeat_pace.h"
#include "lib/net/names.h"
#include "lib/net/net_internal.h"

enum {
    PEERS_MAX = 2 * RAFT_MEMBERS_MAX, /* the members, and some former members */
    /* Enough for the appends of one loop iteration, and those sent while their failures are
     * reported. */
    REFUSED_APPENDS = 2 * PEERS_MAX * LIMIT_PEER_APPENDS,
    EXAMINE_US = 50000, /* how often the connections of large appends are examined */
    VOTE_TIMEOUTS = 5,  /* the election timeouts to wait for a vote, which the voter has to sync */
    /* The core repeats a request for a read index at each heartbeat interval. On a full link, more would only add to its queue. */
    READ_INDEXES_MAX = 4,
    HANDSHAKE_DELAYS = 2, /* a handshake passes a queue several times */
    /* The time for the first packets of an append, which are small and pass even a link that drops
     * the rest. */
    FIRST_PACKETS_US = 500000,
};

static const char message_path[] = "/raft/message", hello_path[] = "/raft/hello",
                  rate_test_path[] = "/raft/rate-test";

struct peer {
    raft_id id; /* 0: the peer is forgotten, and is kept only for its messages in flight */
    unsigned appends, others;
    unsigned read_indexes;         /* among the others */
    LIST_HEAD(, sending) sendings; /* the appends in flight, newest first */
    uint64_t stamp;                /* orders the peers by when their address was last set */
    uint64_t failures;
    uint64_t append_us;    /* see peer_transport_take_append_us */
    uint64_t heartbeat_us; /* when the last one was due to be sent, and its term */
    raft_term heartbeat_term;
    struct heartbeat_pace pace;
    bool takes_relays; /* according to its last reply to a pre-vote */
    enum http_trouble trouble;
    /* It has said so, and no exchange has failed since, as at a restart with another release. */
    bool reporting; /* a result is being reported, which may forget the peer */
    char url[LIMIT_URL_BYTES + sizeof(message_path)];
};

struct sending {
    struct peer_transport *transport;
    struct peer *peer;
    struct peer_request_info asked;
    struct http_pending *call;
    uint64_t began_us;
    LIST_ENTRY(sending) link;
    bool overtaken; /* a later append has been answered, or has begun another stream */
    struct digest cluster;
    raft_id self;
};

/* A message that was not sent. It is reported in the next loop iteration, never inside
 * peer_transport_send. */
struct refused {
    struct peer_request_info asked;
    int code;
};

struct peer_transport {
    struct loop *loop;
    struct peer_transport_events events;
    struct http_client *messages, *large_appends, *client;
    uint32_t timeout_ms;
    uint64_t election_us;
    struct digest cluster;
    raft_id self;
    struct peer *peers[PEERS_MAX];
    uint64_t stamp;
    struct refused refused[LIMIT_PEER_REFUSED + REFUSED_APPENDS];
    unsigned refused_count;
    uint64_t bytes_sent, moved_us;
    char troubles[PEER_TROUBLES_BYTES], zones[PEER_ZONES_BYTES], archives[PEER_ARCHIVES_BYTES];
    char terms[PEER_TERMS_BYTES], run[HEX64_BYTES];
    bool finishing, examining;
    struct loop_timer *examine_timer;
    struct hist heartbeat_gaps;
};

static struct peer *find_peer(struct peer_transport *t, raft_id id)
{
    for (int i = 0; i < PEERS_MAX; i++)
        if (t->peers[i] && t->peers[i]->id == id)
            return t->peers[i];
    return nullptr;
}

/* Frees a forgotten peer once it has no messages in flight. */
static void drop_peer(struct peer *p)
{
    if (p->id == 0 && p->appends + p->others == 0 && !p->reporting)
        mem_free(p);
}

static unsigned *inflight(struct peer *p, enum raft_message_type type)
{
    return raft_message_has_entries(type) ? &p->appends : &p->others;
}

static enum raft_message_type reply_type(enum raft_message_type request)
{
    return (enum raft_message_type)(request + (RAFT_PRE_VOTE_REPLY - RAFT_PRE_VOTE));
}

/* ---- links with a long queue ---- */

/* A call that timed out would cost its connection, and the next handshake would add to the queue. */
static void follow_delays(struct peer_transport *t)
{
    uint64_t delay_us = 0;
    for (int i = 0; i < PEERS_MAX; i++)
        delay_us = MAX(delay_us, t->peers[i] ? t->peers[i]->pace.delay_us : 0);
    const unsigned timeout_ms = t->timeout_ms + (unsigned)(HANDSHAKE_DELAYS * delay_us / 1000);
    http_client_connect_timeout(t->messages, timeout_ms);
    http_client_connect_timeout(t->large_appends, timeout_ms);
    http_client_connect_timeout(t->client, timeout_ms);
}

void peer_transport_leader_is_delayed(struct peer_transport *t, raft_id leader, uint64_t delay_us)
{
    for (int i = 0; i < PEERS_MAX; i++)
        if (t->peers[i])
            heartbeat_pace_adopt_delay(&t->peers[i]->pace,
                                       t->peers[i]->id == leader ? delay_us : 0);
    follow_delays(t);
}

uint32_t peer_transport_delay_ms(struct peer_transport *t, raft_id peer)
{
    const struct peer *p = find_peer(t, peer);
    return p ? (uint32_t)(p->pace.delay_us / 1000) : 0;
}

/* ---- appends that take long ---- */

/* A peer answers the appends of a stream in their order, so one that has arrived is silent while an earlier one moves. */
static void prolong_appends(struct peer *p, uint64_t until_us)
{
    const struct sending *s;
    LIST_FOREACH(s, &p->sendings, link)
    {
        if (!s->overtaken)
            http_client_prolong(s->call, until_us);
    }
}

static void overtake_earlier(struct sending *s)
{
    while ((s = LIST_NEXT(s, link)) != nullptr)
        s->overtaken = true;
}

void peer_transport_note_transfer(struct peer_transport *t, raft_id peer, uint64_t bytes,
                                  uint64_t took_us)
{
    struct peer *p = find_peer(t, peer);
    if (took_us > FIRST_PACKETS_US)
        t->moved_us = loop_now_us(t->loop);
    if (p)
        heartbeat_pace_note_transfer(&p->pace, bytes, took_us, loop_now_us(t->loop));
}

static void examine_appends(struct peer_transport *t, struct peer *p)
{
    const struct sending *s, *oldest = nullptr;
    uint64_t until_us = 0;
    LIST_FOREACH(s, &p->sendings, link)
    {
        uint64_t deadline_us;
        if (s->asked.flight.bytes > LIMIT_PEER_HEAD_BYTES &&
            http_client_delivers(s->call, &deadline_us)) {
            until_us = MAX(until_us, deadline_us);
            oldest = s;
        }
    }
    if (!oldest)
        return;
    const uint64_t age_us = loop_now_us(t->loop) - oldest->began_us;
    p->append_us = MAX(p->append_us, age_us);
    prolong_appends(p, until_us);
    peer_transport_note_transfer(t, p->id, oldest->asked.flight.bytes, age_us);
    if (t->events.delivering)
        t->events.delivering(t->events.self, p->id, age_us);
}

static void examine_soon(struct peer_transport *t)
{
    if (!t->examining)
        loop_timer_at(t->examine_timer, loop_now_us(t->loop) + EXAMINE_US);
    t->examining = true;
}

static void examine_peers(void *transport)
{
    struct peer_transport *t = transport;
    t->examining = false;
    for (int i = 0; i < PEERS_MAX; i++)
        if (t->peers[i] && t->peers[i]->appends > 0) {
            examine_soon(t);
            examine_appends(t, t->peers[i]);
        }
}

/* ---- results ---- */

static void report(struct peer_transport *t, const struct peer_request_info *asked, int code,
                   const struct peer_refusal *refusal)
{
    if (!t->finishing)
        t->events.failed(t->events.self, asked, code, refusal);
}

static void note_heartbeat_reply(const struct sending *s, const struct http_result *result)
{
    struct peer_transport *t = s->transport;
    struct peer *p = s->peer;
    const uint64_t now_us = loop_now_us(t->loop), took_us = now_us - s->began_us;
    const bool late = heartbeat_pace_is_late(took_us, t->election_us);
    const uint64_t delay_before_us = p->pace.delay_us;
    heartbeat_pace_note_reply(&p->pace, took_us, late ? http_client_round_trip_us(s->call) : 0,
                              t->election_us, now_us);
    if (p->pace.delay_us != delay_before_us)
        follow_delays(t);
    if (http_result_header(result, PEER_ARRIVING_HEADER)) {
        prolong_appends(p, now_us + t->timeout_ms * UINT64_C(1000));
        t->moved_us = now_us;
    }
    if (p->pace.delay_us > 0 && t->events.delivering)
        t->events.delivering(t->events.self, s->asked.to, p->pace.delay_us);
    const char *archives = http_result_header(result, PEER_ARCHIVES_HEADER);
    if (archives && t->events.archives)
        t->events.archives(t->events.self, archives);
}

static void on_reply(struct sending *s, const struct http_result *result)
{
    struct peer_transport *t = s->transport;
    struct peer_message m = {.stream = 0};
    int code = peer_message_decode(result->body, &m, nullptr);
    if (code < 0) {
        http_result_misdirected(result);
        report(t, &s->asked, ERR_BAD_REQUEST, nullptr);
        return;
    }
    m.space = peer_space_of(http_result_header(result, PEER_SPACE_HEADER));
    m.condition = peer_condition_of(http_result_header(result, PEER_CONDITION_HEADER));
    const char *bulk_limit = http_result_header(result, PEER_BULK_HEADER);
    if (!bulk_limit || opt_parse_uint(bulk_limit, &m.bulk_limit) != 0)
        m.bulk_limit = 0;
    const char *writes = http_result_header(result, PEER_FREE_HEADER);
    const char *deletes = http_result_header(result, PEER_FREE_DELETES_HEADER);
    m.free.known = writes && deletes && opt_parse_uint(writes, &m.free.writes) == 0 &&
                   opt_parse_uint(deletes, &m.free.deletes) == 0;
    const char *held = http_result_header(result, PEER_HELD_HEADER);
    uint64_t held_ms;
    if (held && opt_parse_uint(held, &held_ms) == 0)
        s->asked.flight.held_us = MIN(held_ms * 1000, loop_now_us(t->loop) - s->began_us);
    m.message.may_lag = http_result_header(result, PEER_IDLE_HEADER) != nullptr;
    m.message.doubted = http_result_header(result, PEER_DOUBTED_HEADER) != nullptr;
    m.zone = http_result_header(result, PEER_ZONE_HEADER);
    if (!digest_equal(m.cluster, s->cluster)) {
        report(t, &s->asked, ERR_WRONG_CLUSTER, nullptr);
    } else if (m.message.from != s->asked.to || m.message.to != s->self ||
               m.message.type != reply_type(s->asked.type)) {
        report(t, &s->asked, ERR_BAD_REQUEST, nullptr);
    } else {
        if (s->asked.type == RAFT_PRE_VOTE)
            s->peer->takes_relays = http_result_header(result, PEER_RELAYS_HEADER) != nullptr;
        if (s->asked.type == RAFT_HEARTBEAT)
            note_heartbeat_reply(s, result);
        else if (s->asked.flight.bytes > 0 && m.message.accepted)
            t->moved_us = loop_now_us(t->loop);
        t->events.reply(t->events.self, &s->asked, &m);
    }
    peer_message_release(&m);
}

static void on_done(void *argument, const struct http_result *result)
{
    struct sending *s = argument;
    struct peer_transport *t = s->transport;
    struct peer_refusal refusal;
    --*inflight(s->peer, s->asked.type);
    if (s->asked.type == RAFT_READ_INDEX)
        s->peer->read_indexes--;
    if (s->asked.type == RAFT_APPEND && result->status == 200)
        overtake_earlier(s);
    if (s->asked.type == RAFT_APPEND)
        LIST_REMOVE(s, link);
    s->peer->failures += result->code < 0;
    s->peer->trouble = result->trouble;
    if (s->asked.type == RAFT_HEARTBEAT && result->trouble == HTTP_SILENT)
        heartbeat_pace_note_timeout(&s->peer->pace, loop_now_us(t->loop) - s->began_us,
                                    loop_now_us(t->loop));
    if (s->asked.flight.bytes > 0 && result->code == 0 && result->status != 200)
        t->moved_us = loop_now_us(t->loop);
    bool known = s->peer->id == s->asked.to && !t->finishing; /* otherwise it is not reported */
    s->peer->reporting = true;
    if (known && result->code < 0)
        report(t, &s->asked, result->code, nullptr);
    else if (known && result->status == 200)
        on_reply(s, result);
    else if (known && peer_refusal_decode(result->body, &refusal, nullptr) == 0) {
        if (refusal.code == ERR_WRONG_CLUSTER ||
            (refusal.code == ERR_FORBIDDEN && refusal.configuration_index == 0))
            http_result_misdirected(result);
        refusal.repairing = http_result_header(result, PEER_REPAIRING_HEADER) != nullptr;
        report(t, &s->asked, refusal.code, &refusal);
    } else if (known) {
        if (!http_result_header(result, "RaftKV-Node"))
            http_result_misdirected(result);
        report(t, &s->asked, ERR_BAD_REQUEST, nullptr);
    }
    s->peer->reporting = false;
    drop_peer(s->peer);
    mem_free(s);
}

static void report_refused(void *transport)
{
    struct peer_transport *t = transport;
    /* failures added by the callbacks wait for the next iteration */
    unsigned count = t->refused_count;
    for (unsigned i = 0; i < count; i++)
        report(t, &t->refused[i].asked, t->refused[i].code, nullptr);
    t->refused_count -= count;
    memmove(t->refused, t->refused + count, t->refused_count * sizeof(t->refused[0]));
    if (t->refused_count)
        loop_again(t->loop);
}

static void refuse_sending(struct peer_transport *t, const struct peer_message *m, int code)
{
    bool is_append = raft_message_has_entries(m->message.type);
    /* The caller counts its appends in flight, so each must be reported, and they have reserved
     * space. Reports of other messages may be dropped, because the core gets enough of them. */
    unsigned space = LIMIT_PEER_REFUSED + (is_append ? REFUSED_APPENDS : 0);
    if (t->refused_count >= space) {
        ASSERT(!is_append);
        return;
    }
    t->refused[t->refused_count++] = (struct refused){peer_request_info_of(m), code};
    loop_again(t->loop);
}

void peer_transport_withhold(struct peer_transport *t, const struct peer_message *m)
{
    refuse_sending(t, m, ERR_OVERLOADED);
}

/* ---- sending ---- */

/* Records that the core wants to send a heartbeat, and returns false if the link is too narrow for it. */
static bool heartbeat_is_due(struct peer_transport *t, struct peer *p, const struct raft_message *m)
{
    const uint64_t now_us = loop_now_us(t->loop);
    const bool same_term = p->heartbeat_term == m->term;
    if (same_term && m->sent_us >= p->heartbeat_us)
        hist_record(&t->heartbeat_gaps, m->sent_us - p->heartbeat_us);
    p->heartbeat_us = m->sent_us;
    p->heartbeat_term = m->term;
    /* No connection is left to a peer that has just refused one. The handshakes of many at once would fill a narrow link. */
    if (p->trouble == HTTP_CLOSED && p->others > 0 && same_term)
        return false;
    return heartbeat_pace_admits(&p->pace, p->others, t->election_us, now_us) || !same_term;
}

/* A follower is silent while it writes an append to its disk, which matters only for a long transaction. */
static uint32_t writing_ms(size_t bytes)
{
    enum { BYTES_A_MS = 10000 };
    return bytes > LIMIT_PEER_MESSAGE_BYTES ? (uint32_t)(bytes / BYTES_A_MS) : 0;
}

void peer_transport_send(struct peer_transport *t, const struct peer_message *m)
{
    const struct raft_message *raft = &m->message;
    ASSERT(raft_message_is_request(raft->type));
    struct peer *p = find_peer(t, raft->to);
    if (!p) {
        refuse_sending(t, m, ERR_UNREACHABLE);
        return;
    }
    if ((raft->type == RAFT_HEARTBEAT && !heartbeat_is_due(t, p, raft)) ||
        (raft->type == RAFT_RELAY && !p->takes_relays) ||
        (raft->type == RAFT_READ_INDEX && p->read_indexes >= READ_INDEXES_MAX)) {
        refuse_sending(t, m, ERR_OVERLOADED);
        return;
    }
    unsigned *sent = inflight(p, raft->type);
    if (*sent >= (raft_message_has_entries(raft->type)
                      ? LIMIT_PEER_APPENDS
                      : LIMIT_PEER_INFLIGHT - LIMIT_PEER_APPENDS)) {
        refuse_sending(t, m, ERR_OVERLOADED);
        return;
    }
    struct buf body;
    const bool binary = raft_message_has_entries(raft->type) && raft->entry_count > 0;
    buf_init(&body, binary ? LIMIT_PEER_LONG_MESSAGE_BYTES : LIMIT_PEER_MESSAGE_BYTES);
    if ((binary ? peer_append_encode_binary : peer_message_encode)(m, &body) < 0) {
        buf_release(&body);
        refuse_sending(t, m, ERR_TOO_LARGE);
        return;
    }
    struct http_header headers[9] = {
        {"Content-Type", binary ? "application/octet-stream" : "application/json"}};
    size_t header_count = 1;
    const uint32_t delay_ms = (uint32_t)(p->pace.delay_us / 1000);
    char lost_up_to[24], kept[24], delay[12];
    if (raft->lost_up_to > 0) {
        snprintf(lost_up_to, sizeof(lost_up_to), "%" PRIu64, raft->lost_up_to);
        headers[header_count++] = (struct http_header){PEER_LOST_HEADER, lost_up_to};
    }
    if (m->retained_index > 0) {
        snprintf(kept, sizeof(kept), "%" PRIu64, m->retained_index);
        headers[header_count++] = (struct http_header){PEER_KEPT_HEADER, kept};
    }
    if (t->run[0])
        headers[header_count++] = (struct http_header){PEER_RUN_HEADER, t->run};
    if (raft->type == RAFT_HEARTBEAT && delay_ms > 0) {
        snprintf(delay, sizeof(delay), "%" PRIu32, delay_ms);
        headers[header_count++] = (struct http_header){PEER_DELAY_HEADER, delay};
    }
    if (raft->type == RAFT_HEARTBEAT && t->troubles[0])
        headers[header_count++] = (struct http_header){PEER_TROUBLES_HEADER, t->troubles};
    if (raft->type == RAFT_HEARTBEAT && t->zones[0])
        headers[header_count++] = (struct http_header){PEER_ZONES_HEADER, t->zones};
    if (raft->type == RAFT_HEARTBEAT && t->archives[0])
        headers[header_count++] = (struct http_header){PEER_ARCHIVES_HEADER, t->archives};
    if (raft->type == RAFT_HEARTBEAT && t->terms[0])
        headers[header_count++] = (struct http_header){PEER_TERMS_HEADER, t->terms};
    struct http_call call = {
        .method = HTTP_POST,
        .url = p->url,
        .headers = headers,
        .header_count = header_count,
        .body_take = true,
        .reply_max = LIMIT_PEER_REPLY_BYTES,
        /* The core tolerates duplicates of most messages. But an append has a sequence number
         * that must arrive only once, and a late TIMEOUT_NOW would start another election. */
        .idempotent = raft->type != RAFT_APPEND && raft->type != RAFT_TIMEOUT_NOW,
    };
    call.body = buf_take(&body, &call.body_len);
    t->bytes_sent += call.body_len;
    if (raft_message_has_entries(raft->type))
        call.silence_ms = t->timeout_ms + writing_ms(call.body_len);
    else
        call.timeout_ms =
            MAX(t->timeout_ms + delay_ms,
                raft->type == RAFT_VOTE ? (uint32_t)(VOTE_TIMEOUTS * t->election_us / 1000) : 0);
    struct sending *s = mem_alloc(sizeof(*s));
    *s = (struct sending){t,
                          p,
                          peer_request_info_of(m),
                          .began_us = loop_now_us(t->loop),
                          .cluster = t->cluster,
                          .self = t->self};
    ++*sent;
    if (raft->type == RAFT_READ_INDEX)
        p->read_indexes++;
    if (raft->type == RAFT_APPEND)
        LIST_INSERT_HEAD(&p->sendings, s, link);
    if (raft->type == RAFT_APPEND && m->seq == 1)
        overtake_earlier(s);
    const bool is_large = m->flight.bytes > LIMIT_PEER_HEAD_BYTES;
    if (is_large)
        examine_soon(t);
    s->call = http_client_call(is_large ? t->large_appends : t->messages, &call, on_done, s);
}

static bool call_peer(struct peer_transport *t, raft_id peer, const char *path,
                      struct http_call call, http_done *done, void *argument)
{
    const struct peer *p = find_peer(t, peer);
    char url[LIMIT_URL_BYTES + sizeof(rate_test_path)];
    if (!p)
        return false;
    snprintf(url, sizeof(url), "%.*s%s", (int)(strlen(p->url) - strlen(message_path)), p->url,
             path);
    call.url = url;
    call.timeout_ms = t->timeout_ms + (uint32_t)(p->pace.delay_us / 1000);
    call.reply_max = LIMIT_PEER_HELLO_BYTES;
    call.idempotent = call.body_take = true;
    call.body = call.body_len > 0 ? mem_zalloc(call.body_len) : nullptr;
    http_client_call(call.body_len > 0 ? t->large_appends : t->messages, &call, done, argument);
    return true;
}

bool peer_transport_probe_link(struct peer_transport *t, raft_id peer, struct http_header header,
                               http_done *done, void *argument)
{
    const struct http_call call = {.method = HTTP_GET, .headers = &header, .header_count = 1};
    return call_peer(t, peer, hello_path, call, done, argument);
}

bool peer_transport_test_rate(struct peer_transport *t, raft_id peer, size_t bytes, http_done *done,
                              void *argument)
{
    const struct http_call call = {.method = HTTP_POST, .body_len = bytes};
    return call_peer(t, peer, rate_test_path, call, done, argument);
}

/* ---- life cycle ---- */

int peer_transport_new(struct loop *l, const struct peer_transport_events *events,
                       uint32_t timeout_ms, struct peer_transport **out, struct err *err)
{
    struct peer_transport *t = mem_zalloc(sizeof(*t));
    t->loop = l;
    t->events = *events;
    t->timeout_ms = timeout_ms;
    t->examine_timer = loop_timer_new(l, examine_peers, t);
    struct http_client_options options = {.connections_per_host = LIMIT_PEER_INFLIGHT,
                                          .connect_timeout_ms = timeout_ms,
                                          .lane = TLS_LANE_CONSENSUS,
                                          .direct = true};
    loop_hook_add(l, LOOP_FIRST, report_refused, t);
    int code = http_client_new(l, &options, &t->messages, err);
    if (code == 0)
        code = http_client_new(l, &options, &t->large_appends, err);
    options.connections_per_host = LIMIT_PEER_CONNECTIONS;
    options.lane = TLS_LANE_MEMBER;
    options.direct = false;
    if (code == 0)
        code = http_client_new(l, &options, &t->client, err);
    if (code < 0) {
        peer_transport_free(t);
        return code;
    }
    *out = t;
    return 0;
}

void peer_transport_election_timeout(struct peer_transport *t, uint32_t timeout_ms)
{
    t->election_us = timeout_ms * UINT64_C(1000);
}

void peer_transport_free(struct peer_transport *t)
{
    if (!t)
        return;
    t->finishing = true;
    http_client_free(t->messages);
    http_client_free(t->large_appends);
    http_client_free(t->client);
    loop_timer_free(t->examine_timer);
    loop_hook_remove(t->loop, LOOP_FIRST, report_refused, t);
    for (int i = 0; i < PEERS_MAX; i++)
        mem_free(t->peers[i]);
    mem_free(t);
}

void peer_transport_identity(struct peer_transport *t, struct digest cluster, raft_id self)
{
    t->cluster = cluster;
    t->self = self;
}

void peer_transport_set_run(struct peer_transport *t, uint64_t run)
{
    hex64(run, t->run);
}

const char *peer_transport_run(const struct peer_transport *t)
{
    return t->run;
}

void peer_transport_name(struct peer_transport *t, const char *name)
{
    char text[LIMIT_NAME_BYTES + 64];
    snprintf(text, sizeof(text), "raftkv-node/" RAFTKV_VERSION " (%s)", name);
    http_client_user_agent(t->messages, text);
    http_client_user_agent(t->large_appends, text);
    http_client_user_agent(t->client, text);
}

static void forget_peer(struct peer_transport *t, int at)
{
    t->peers[at]->id = 0;
    drop_peer(t->peers[at]);
    t->peers[at] = nullptr;
}

/* Returns a free index in `peers`, forgetting the least recently updated peer if necessary. That
 * peer is no longer a member, because the addresses of all members are set with each
 * configuration. */
static int new_place(struct peer_transport *t)
{
    int oldest = 0;
    for (int i = 0; i < PEERS_MAX; i++) {
        if (!t->peers[i])
            return i;
        if (t->peers[i]->stamp < t->peers[oldest]->stamp)
            oldest = i;
    }
    forget_peer(t, oldest);
    return oldest;
}

void peer_transport_address(struct peer_transport *t, raft_id peer, const char *url)
{
    ASSERT(peer != 0);
    int at = -1;
    for (int i = 0; i < PEERS_MAX; i++)
        if (t->peers[i] && t->peers[i]->id == peer)
            at = i;
    if (!url && at >= 0)
        forget_peer(t, at);
    if (!url)
        return;
    if (at < 0)
        at = new_place(t);
    if (!t->peers[at]) {
        t->peers[at] = mem_zalloc(sizeof(struct peer));
        t->peers[at]->id = peer;
    }
    t->peers[at]->stamp = ++t->stamp;
    ASSERT(strlen(url) <= LIMIT_URL_BYTES);
    snprintf(t->peers[at]->url, sizeof(t->peers[at]->url), "%s%s", url, message_path);
}

void peer_transport_look_up(struct peer_transport *t)
{
    for (int i = 0; i < PEERS_MAX; i++)
        if (t->peers[i])
            http_client_look_up(t->peers[i]->url, true);
    names_refresh();
}

void peer_transport_troubles(struct peer_transport *t, const char *text)
{
    snprintf(t->troubles, sizeof(t->troubles), "%s", text);
}

void peer_transport_zones(struct peer_transport *t, const char *text)
{
    snprintf(t->zones, sizeof(t->zones), "%s", text);
}

void peer_transport_archives(struct peer_transport *t, const char *text)
{
    snprintf(t->archives, sizeof(t->archives), "%s", text);
}

void peer_transport_terms(struct peer_transport *t, const char *text)
{
    snprintf(t->terms, sizeof(t->terms), "%s", text);
}

enum http_trouble peer_transport_trouble(struct peer_transport *t, raft_id peer)
{
    const struct peer *p = find_peer(t, peer);
    return p ? p->trouble : HTTP_NO_TROUBLE;
}

uint64_t peer_transport_take_append_us(struct peer_transport *t, raft_id peer)
{
    struct peer *p = find_peer(t, peer);
    const uint64_t append_us = p ? p->append_us : 0;
    if (p)
        p->append_us = 0;
    return append_us;
}

uint64_t peer_transport_moved_us(const struct peer_transport *t)
{
    return t->moved_us;
}

uint64_t peer_transport_bytes_sent(const struct peer_transport *t)
{
    return t->bytes_sent;
}

struct http_traffic peer_transport_traffic(const struct peer_transport *t)
{
    struct http_traffic a = http_client_traffic(t->messages), b = http_client_traffic(t->client);
    const struct http_traffic c = http_client_traffic(t->large_appends);
    return (struct http_traffic){a.sent + b.sent + c.sent, a.received + b.received + c.received};
}

uint64_t peer_transport_late_heartbeats(const struct peer_transport *t, uint64_t gap_us)
{
    return t->heartbeat_gaps.count - hist_count_below(&t->heartbeat_gaps, gap_us);
}

uint64_t peer_transport_failures(struct peer_transport *t, raft_id peer)
{
    const struct peer *p = find_peer(t, peer);
    return p ? p->failures : 0;
}

struct http_client *peer_transport_client(struct peer_transport *t)
{
    return t->client;
}

void peer_transport_fates(struct peer_transport *t, http_fate_of *fate_of, void *argument)
{
    http_client_fates(t->messages, fate_of, argument);
    http_client_fates(t->large_appends, fate_of, argument);
    http_client_fates(t->client, fate_of, argument);
}
