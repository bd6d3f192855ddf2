/*
 * Serves Raft messages and hellos, and sends hellos. The cluster id, the receiver's id and
 * the protocol version of every message are checked.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/archives.h"
#include "lib/member/copies.h"
#include "lib/member/member_internal.h"
#include "lib/member/peer_urls.h"
#include "lib/member/timings.h"
#include "lib/member/tls_names.h"
#include "lib/net/tls/tls.h"
#include "lib/replica/contact.h"

enum { PEER_REPLY_MAX = 64 << 10, HELLO_HEADERS_MAX = 12 };

void peers_reply(void *member, uint64_t context, const struct raft_message *reply)
{
    struct member *me = member;
    struct http_request *r = (struct http_request *)(uintptr_t)context;
    struct peer_message m = {.cluster = me->cluster_id, .message = *reply};
    struct buf body;
    struct http_header headers[10];
    char bulk_limit[24], writes[24], deletes[24], held[24], archives[ARCHIVE_TABLE_BYTES];
    struct http_reply out = {.status = 200, .content_type = "application/json", .headers = headers};
    const char *space = peer_space_name(replica_space(me->replica));
    const char *condition = peer_condition_name(replica_condition(me->replica, clock_now_us()));
    if (space)
        headers[out.header_count++] = (struct http_header){PEER_SPACE_HEADER, space};
    if (condition)
        headers[out.header_count++] = (struct http_header){PEER_CONDITION_HEADER, condition};
    if (space_figures(me).bulk_limit > 0) {
        snprintf(bulk_limit, sizeof(bulk_limit), "%llu",
                 (unsigned long long)space_figures(me).bulk_limit);
        headers[out.header_count++] = (struct http_header){PEER_BULK_HEADER, bulk_limit};
    }
    if (reply->type != RAFT_APPEND_REPLY) {
        const struct peer_free free_bytes = replica_free_space(me->replica);
        snprintf(writes, sizeof(writes), "%llu", (unsigned long long)free_bytes.writes);
        snprintf(deletes, sizeof(deletes), "%llu", (unsigned long long)free_bytes.deletes);
        headers[out.header_count++] = (struct http_header){PEER_FREE_HEADER, writes};
        headers[out.header_count++] = (struct http_header){PEER_FREE_DELETES_HEADER, deletes};
    }
    if (reply->type == RAFT_PRE_VOTE_REPLY)
        headers[out.header_count++] = (struct http_header){PEER_RELAYS_HEADER, "1"};
    if (reply->doubted)
        headers[out.header_count++] = (struct http_header){PEER_DOUBTED_HEADER, "1"};
    if (reply->may_lag)
        headers[out.header_count++] = (struct http_header){PEER_IDLE_HEADER, "1"};
    if (me->options.zone)
        headers[out.header_count++] = (struct http_header){PEER_ZONE_HEADER, me->options.zone};
    if (reply->type == RAFT_HEARTBEAT_REPLY &&
        replica_append_is_arriving(me->replica, clock_now_us()))
        headers[out.header_count++] = (struct http_header){PEER_ARRIVING_HEADER, "1"};
    if (reply->type == RAFT_HEARTBEAT_REPLY) {
        headers[out.header_count++] = (struct http_header){PEER_BINARY_HEADER, "1"};
        if (archives_reply(me->archives, archives))
            headers[out.header_count++] = (struct http_header){PEER_ARCHIVES_HEADER, archives};
        m.digest = replica_digest_last(me->replica);
    }
    const uint64_t held_ms = (clock_now_us() - r->received_us) / 1000;
    if (reply->type == RAFT_APPEND_REPLY && held_ms > 0) {
        snprintf(held, sizeof(held), "%llu", (unsigned long long)held_ms);
        headers[out.header_count++] = (struct http_header){PEER_HELD_HEADER, held};
    }
    buf_init(&body, PEER_REPLY_MAX);
    peer_message_encode(&m, &body);
    out.body = buf_take(&body, &out.body_len);
    out.body_take = true;
    http_reply(r, &out);
}

[[gnu::format(printf, 5, 6)]] static void refuse(struct member *me, struct http_request *r,
                                                 int code, raft_index configuration_index,
                                                 const char *fmt, ...);

static void refuse(struct member *me, struct http_request *r, int code,
                   raft_index configuration_index, const char *fmt, ...)
{
    struct api_error e = {.code = code, .retryable = code == ERR_AGAIN};
    struct reply reply = {};
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(e.message, sizeof(e.message), fmt, ap);
    va_end(ap);
    if (code == ERR_FORBIDDEN && configuration_index > 0) {
        e.has_configuration_index = true;
        e.configuration_index = configuration_index;
    }
    me->stats.peer_refused++;
    log_debug("peer refused", "code=%s what=\"%s\"", err_name(code), e.message);
    if (member_state(me) == MEMBER_LOG_LOST)
        reply_header(&reply, PEER_REPAIRING_HEADER, "1");
    reply_send_error(&me->site, r, &reply, &e);
}

/* Refuses a message from another cluster. This typically happens when former members return
 * after a restore. The sender's name is taken from its User-Agent header. */
static void refuse_stranger(struct member *me, struct http_request *r, const struct peer_message *m)
{
    char cluster[HEX128_BYTES], id[HEX64_BYTES], what[ERR_TEXT_BYTES];
    const char *agent = http_request_header(r, "User-Agent", nullptr);
    const char *name = agent ? strchr(agent, '(') : nullptr;
    int len = name ? (int)strcspn(name + 1, ")") : 0;
    hex128(m->cluster, cluster);
    snprintf(what, sizeof(what),
             "%.*s (member %s) belongs to cluster %s and is refused. One of the two clusters was "
             "probably restored, and both may take writes. Keep all data directories; raftkv-ctl "
             "doctor with the URLs of all nodes shows both clusters",
             len > 0 && len <= LIMIT_NAME_BYTES ? len : 6,
             len > 0 && len <= LIMIT_NAME_BYTES ? name + 1 : "a node", hex64(m->message.from, id),
             cluster);
    peer_errors_stranger(me, m->message.from, what);
    peer_errors_own(me, CAUSE_OTHER_CLUSTER,
                    "it came from another cluster, which lists this node's address as that of one "
                    "of its members; run raftkv-ctl doctor with the URLs of all nodes");
    refuse(me, r, ERR_WRONG_CLUSTER, 0, "this is a member of cluster %s (%s), not of %s",
           me->site.cluster, me->options.name, cluster);
}

/* Refuses the request, and returns true, if this member has lost its log or may be a copy. The
 * others must treat such a member as if it were down. */
static bool is_absent(struct member *me, struct http_request *r)
{
    if (member_state(me) == MEMBER_LOG_LOST)
        refuse(me, r, ERR_NO_LEADER, 0, MEMBER_REPAIRING);
    else if (member_state(me) == MEMBER_HELD)
        refuse(me, r, ERR_NO_LEADER, 0, "%s", copies_why_held(me));
    return member_state(me) == MEMBER_LOG_LOST || member_state(me) == MEMBER_HELD;
}

/* Returns true if the message is addressed to this node and comes from its cluster; otherwise
 * refuses it. A node that is waiting for a cluster enters the one that knows its member id. */
static bool verify(struct member *me, struct http_request *r, const struct peer_message *m)
{
    char b[HEX64_BYTES], own[HEX64_BYTES];
    if (member_has_replica(me) && !digest_equal(m->cluster, me->cluster_id)) {
        calls_note(me, r, m->message.from, nullptr);
        refuse_stranger(me, r, m);
        return false;
    }
    if (!member_has_replica(me) && m->message.to != me->id)
        calls_note(me, r, m->message.from, nullptr);
    if (!member_has_replica(me) && me->dropin) {
        refuse(me, r, ERR_NO_LEADER, 0, "this node has not entered the cluster yet");
        return false;
    }
    if (m->message.to != me->id) {
        refuse(me, r, ERR_FORBIDDEN, 0, "this is member %s (%s), not %s", hex64(me->id, own),
               me->options.name, hex64(m->message.to, b));
        return false;
    }
    if (!member_has_replica(me)) {
        if (forming_adopt(me, m->cluster))
            refuse(me, r, ERR_NO_LEADER, 0, "this node is entering the cluster");
        else
            refuse(me, r, ERR_FORBIDDEN, 0, "this node belongs to no cluster");
        return false;
    }
    if (!addresses_admit(me, r, m->message.from)) {
        refuse(me, r, ERR_NO_LEADER, 0, ADDRESSES_DOUBT);
        return false;
    }
    if (copies_bar(me, &m->message, http_request_header(r, PEER_RUN_HEADER, nullptr))) {
        refuse(
            me, r, ERR_NO_LEADER, 0,
            "this node has a new address and waits for the other voters, or cannot store a move");
        return false;
    }
    const enum dropin_sender sender = dropin_judge_sender(me, &m->message);
    if (sender != SENDER_HEARD) {
        refuse(me, r, ERR_FORBIDDEN, sender == SENDER_FORCED_OUT ? DROPIN_FORCED_OUT : 0,
               "%s has been removed by --force-new-cluster", hex64(m->message.from, b));
        return false;
    }
    return true;
}

/* Parses a positive number from a header; *out is 0 if the header is absent. Like all numbers between
 * peers, it must be below 2^53. Returns false if it has refused the request. */
static bool read_index(struct member *me, struct http_request *r, const char *header,
                       raft_index *out)
{
    const char *text = http_request_header(r, header, nullptr);
    size_t digits = text ? strspn(text, "0123456789") : 0;
    *out = digits > 0 && digits <= 16 && text[digits] == '\0' ? strtoull(text, nullptr, 10) : 0;
    if (!text || (*out > 0 && *out >> 53 == 0))
        return true;
    refuse(me, r, ERR_BAD_REQUEST, 0, "the header %s is not a valid log index", header);
    return false;
}

static void serve_message(void *member, struct http_request *r, struct slice)
{
    struct member *me = member;
    struct peer_message m = {};
    struct err err = {};
    char from[HEX64_BYTES], troubles[PEER_TROUBLES_BYTES], zones[PEER_ZONES_BYTES];
    char archives[PEER_ARCHIVES_BYTES], terms[PEER_TERMS_BYTES];
    const char *header = http_request_header(r, PEER_TROUBLES_HEADER, &(unsigned){});
    raft_id leader = 0;
    bool tells = false;
    raft_index configuration_index = 0, kept = 0, delay_ms = 0;
    /* PEER_HELD_HEADER must not include the time that the body took to arrive. */
    r->received_us = clock_now_us();
    int code = peer_message_decode(r->body, &m, &err);
    http_request_drop_body(r); /* free it now, because the reply to an append waits for the disk */
    if (code != 0) {
        peer_errors_own(me, CAUSE_MESSAGE_REFUSED, err.text);
        refuse(me, r, ERR_BAD_REQUEST, 0, "%s", err.text);
        return;
    }
    if (is_absent(me, r) || !verify(me, r, &m) ||
        !read_index(me, r, PEER_LOST_HEADER, &m.message.lost_up_to) ||
        !read_index(me, r, PEER_KEPT_HEADER, &kept) ||
        !read_index(me, r, PEER_DELAY_HEADER, &delay_ms)) {
        peer_message_release(&m);
        return;
    }
    if (raft_message_has_entries(m.message.type) && heal_has_conflict(me)) {
        refuse(me, r, ERR_CONFLICT, 0, PEER_ERRORS_CONFLICT);
        peer_message_release(&m);
        return;
    }
    if (m.message.type == RAFT_HEARTBEAT) {
        leader = m.message.from;
        snprintf(troubles, sizeof(troubles), "%s", header ? header : "");
        tells = header != nullptr;
        header = http_request_header(r, PEER_ZONES_HEADER, nullptr);
        snprintf(zones, sizeof(zones), "%s", header ? header : "");
        header = http_request_header(r, PEER_ARCHIVES_HEADER, nullptr);
        snprintf(archives, sizeof(archives), "%s", header ? header : "");
        header = http_request_header(r, PEER_TERMS_HEADER, nullptr);
        snprintf(terms, sizeof(terms), "%s", header ? header : "");
    }
    code = replica_peer_request(me->replica, &m, (uint64_t)(uintptr_t)r, clock_now_us(),
                                &configuration_index);
    if (code == 0) { /* accepted; peers_reply() may have run already, so `r` must not be used */
        if (leader != 0 && leader == raft_leader(replica_raft(me->replica))) {
            availability_told(me, tells ? troubles : nullptr);
            zones_told(me, zones);
            archives_told(me->archives, archives);
            heal_terms_told(me, leader, terms);
            replica_retain_log(me->replica, kept);
            replica_leader_is_delayed(me->replica, delay_ms * 1000, clock_now_us());
            peer_transport_leader_is_delayed(me->transport, leader, delay_ms * 1000);
        }
        return;
    }
    if (code == ERR_FORBIDDEN) {
        refuse(me, r, code, configuration_index,
               "%s is not a member of this cluster (configuration %llu)",
               hex64(m.message.from, from), (unsigned long long)configuration_index);
    } else if (code == ERR_AGAIN) {
        refuse(me, r, ERR_NO_LEADER, 0,
               "this node cannot take the message now: it is installing a snapshot, the end of its "
               "log is missing, or its disk is full or does not answer");
    } else {
        refuse(me, r, code, 0, "a %s is not a request", raft_message_name(m.message.type));
    }
    peer_message_release(&m);
}

void peers_send_hello(struct member *me, const char *url, const struct http_header *claim,
                      uint32_t timeout_ms, http_done *done, void *argument)
{
    char target[LIMIT_URL_BYTES + sizeof("/raft/hello")];
    struct http_header headers[HELLO_HEADERS_MAX];
    size_t header_count = 0;
    for (; claim && claim[header_count].value; header_count++) {
        ASSERT(header_count + 1 < HELLO_HEADERS_MAX);
        headers[header_count] = claim[header_count];
    }
    if (claim && tls_names_removed_text(me))
        headers[header_count++] =
            (struct http_header){REMOVED_HOSTS_HEADER, tls_names_removed_text(me)};
    const struct http_call call = {.method = HTTP_GET,
                                   .url = target,
                                   .headers = header_count > 0 ? headers : nullptr,
                                   .header_count = header_count,
                                   .timeout_ms = timeout_ms,
                                   .reply_max = LIMIT_PEER_HELLO_BYTES,
                                   .idempotent = true};
    snprintf(target, sizeof(target), "%s/raft/hello", url);
    http_client_call(me->client, &call, done, argument);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct member_address *)a)->name,
                  ((const struct member_address *)b)->name);
}

void member_hello(struct member *me, struct hello *h)
{
    memset(h, 0, sizeof(*h));
    snprintf(h->name, sizeof(h->name), "%s", me->options.name);
    snprintf(h->url, sizeof(h->url), "%s", me->options.advertise);
    h->id = me->id;
    h->has_cluster = member_knows_cluster(me);
    h->cluster = me->cluster_id;
    if (member_has_replica(me)) {
        h->count = addresses_list(me, h->list);
        qsort(h->list, h->count, sizeof(h->list[0]), compare_names);
        h->waits = replica_not_yet_member(me->replica);
    } else {
        h->empty = true;
        forming_hello(me, h);
    }
}

void reply_hello(struct member *me, struct http_request *r, const struct http_header *extra)
{
    struct hello h;
    struct buf body, etcd_urls;
    char terms[TERM_HISTORY_BYTES], incarnation[INCARNATION_BYTES];
    struct reply reply = {.status = 200, .body = &body};
    if (extra)
        reply.extra[reply.extra_count++] = *extra;
    reply_header(&reply, INCARNATION_HEADER, copies_incarnation(me, incarnation));
    upgrade_hello_headers(me, &reply);
    tls_required_hello_header(me, &reply);
    etcd_urls_hello_header(me, &reply, &etcd_urls);
    peer_urls_hello_header(me, &reply);
    if (member_has_replica(me))
        reply_header(&reply, PEER_TERMS_HEADER, heal_terms_text(me, terms));
    if (heal_replacements_text(me))
        reply_header(&reply, REPLACEMENTS_HEADER, heal_replacements_text(me));
    if (!member_has_replica(me) && me->joining.asked && me->options.heal == MEMBER_HEAL_ALL)
        reply_header(&reply, UNATTENDED_HEADER, "1");
    member_hello(me, &h);
    buf_init(&body, PEER_REPLY_MAX);
    hello_encode(&h, &body);
    reply_send(&me->site, r, &reply);
    buf_release(&etcd_urls);
}

static bool is_from_own_cluster(const struct member *me, const struct http_request *r)
{
    const char *cluster = http_request_header(r, "RaftKV-Cluster", nullptr);
    return member_has_replica(me) && cluster && strcmp(cluster, me->site.cluster) == 0;
}

static void serve_hello(void *member, struct http_request *r, struct slice)
{
    struct member *me = member;
    defragment_told(me, r);
    if (is_from_own_cluster(me, r))
        tls_names_removed_told(me, http_request_header(r, REMOVED_HOSTS_HEADER, nullptr));
    if (!addresses_told(me, r) && !is_absent(me, r) && !timings_answer(me->timings, r))
        reply_hello(me, r, nullptr);
}

static void serve_snapshot(void *member, struct http_request *r, struct slice)
{
    if (!is_absent(member, r))
        snapshots_receive_chunk(member, r);
}

static void serve_repair(void *member, struct http_request *r, struct slice)
{
    snapshots_serve_repair(member, r);
}

static void serve_rate_test(void *, struct http_request *r, struct slice)
{
    http_reply(r, &(struct http_reply){.status = 200});
}

static void message_arriving(void *member, uint64_t began_us)
{
    const uint64_t now_us = clock_now_us();
    struct member *me = member;
    if (member_has_replica(me) && !member_paused(me))
        replica_append_arrives(me->replica, now_us > began_us ? now_us - began_us : 0, now_us);
}

static void message_too_large(void *member, const char *why)
{
    peer_errors_own(member, CAUSE_MESSAGE_REFUSED, why);
}

/* ---- hellos from unknown hosts ---- */

/* Returns the index of the committed configuration if that shows that the member was removed, and otherwise 0. */
static raft_index removal_of(const struct member *me, raft_id id)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_configuration *committed = raft_configuration_committed(raft);
    const bool listed = raft_configuration_find(committed, id) ||
                        raft_configuration_find(raft_configuration_latest(raft), id);
    return listed || raft_leader(raft) == 0 ? 0 : committed->index;
}

/* Amends the refusal of a hello from an unknown host. A certificate that lacks only a member's host
 * gives no rights. But a newcomer must learn the members' hosts, in order to accept the leader that
 * adds it, and a removed member must learn of its removal. An empty node notes the call of such a
 * host, and may then ask it whether that is this node's cluster. */
static void hello_refused(void *member, struct http_request *r, struct api_error *e,
                          struct reply *reply)
{
    struct member *me = member;
    if (!me->options.tls || r->method != HTTP_GET ||
        tls_peer_member(me->options.tls, r->peer) != TLS_WRONG_NAME)
        return;
    const char *from = http_request_header(r, "RaftKV-From", nullptr);
    raft_id id;
    if (member_has_replica(me)) {
        reply_header(reply, MEMBER_HOSTS_HEADER, tls_names_members_text(me));
        if (is_from_own_cluster(me, r) && from && hex64_parse(from, strlen(from), &id) == 0)
            e->configuration_index = removal_of(me, id);
        e->has_configuration_index = e->configuration_index > 0;
    } else if (forming_waits(me)) {
        addresses_told(me, r);
        if (me->options.join_count > 0 && !tls_names_any_reported(me))
            api_error_set(e, ERR_NO_LEADER, OUTCOME_NOT_APPLIED,
                          "%s does not know the members' hosts yet, because no node of its --join "
                          "has named them; see its /readyz",
                          me->options.name);
    }
}

void member_routes(struct member *me, struct http_routes *out)
{
    static const struct http_route routes[] = {
        {HTTP_POST, "/raft/message", BODY_PEER, API_WRITES | API_BEFORE_CLUSTER, serve_message,
         ROUTE_MEMBER},
        {HTTP_GET, "/raft/hello", BODY_NONE, API_BEFORE_CLUSTER, serve_hello, ROUTE_MEMBER},
        {HTTP_POST, "/raft/snapshot", BODY_CHUNK, API_WRITES | API_BEFORE_CLUSTER, serve_snapshot,
         ROUTE_MEMBER},
        {HTTP_POST, "/raft/repair", BODY_NONE, API_WRITES | API_BEFORE_SWITCH, serve_repair,
         ROUTE_MEMBER},
        {HTTP_POST, "/raft/rate-test", BODY_CHUNK, API_BEFORE_SWITCH, serve_rate_test,
         ROUTE_MEMBER},
    };
    *out = (struct http_routes){.table = routes,
                                .count = sizeof(routes) / sizeof(routes[0]),
                                .self = me,
                                .part = message_arriving,
                                .too_large = message_too_large,
                                .refused = hello_refused};
}
