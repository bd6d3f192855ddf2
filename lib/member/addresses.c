/*
 * The I/O of address discovery: this file sends and answers hellos (GET /raft/hello) and logs
 * the events. The decisions are made in lib/policy/discovery.h.
 */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/copies.h"
#include "lib/member/member_internal.h"
#include "lib/member/peer_urls.h"

static_assert(RAFT_MEMBERS_MAX + MEMBER_JOIN_MAX <= DISCOVERY_SEEDS_MAX,
              "every URL of --cluster and --join is a seed");

static const char by_header[] = "RaftKV-From", at_header[] = "RaftKV-Advertise",
                  reached_header[] = "RaftKV-Reached";
/* Marks a claim that goes to a URL at which its sender knows no member, such as a seed. That is not a call. */
static const char guess_header[] = "RaftKV-Guess";

static const char *const reach_words[DISCOVERY_REACHES] = {
    [DISCOVERY_REACHED_KNOWN] = "known", [DISCOVERY_REACHED_THERE] = "yes",
    [DISCOVERY_NOT_REACHED] = "no",      [DISCOVERY_REACH_LATER] = "later",
    [DISCOVERY_COPY] = "copy",
};

static bool is_active(const struct member *me)
{
    return member_is_active(me);
}

/* ---- sending hellos ---- */

struct question {
    struct member *member;
    struct discovery_question asked;
};

/* `word` is NULL if the peer runs an earlier release, which does not send the header. */
static enum discovery_reach reach_of(const char *word)
{
    for (int reach = 0; word && reach < DISCOVERY_REACHES; reach++)
        if (strcmp(word, reach_words[reach]) == 0)
            return (enum discovery_reach)reach;
    return DISCOVERY_REACHED_KNOWN;
}

bool addresses_read_answer(const struct member *me, const struct http_result *result,
                           struct hello *h, struct discovery_hello *heard)
{
    if (result->code != 0 || result->status != 200 || hello_decode(result->body, h, nullptr) != 0 ||
        !h->has_cluster || !digest_equal(h->cluster, me->cluster_id))
        return false;
    *heard = (struct discovery_hello){
        .id = h->id,
        .url = h->url,
        .members = h->list,
        .member_count = h->count,
        .reach = reach_of(http_result_header(result, reached_header)),
        .incarnation = incarnation_decode(http_result_header(result, INCARNATION_HEADER))};
    return true;
}

static void take_answer(struct member *me, const struct discovery_question *q,
                        const struct http_result *result)
{
    struct hello h;
    struct discovery_hello heard;
    const struct discovery_hello *answer = nullptr;
    const bool has_answer = addresses_read_answer(me, result, &h, &heard);
    const bool is_apart =
        has_answer && discovery_is_apart(&me->discovery, h.id, q->url, &heard.incarnation);
    /* The answer calls this node a copy. If its sender is apart (discovery_is_apart), only a node
     * without a leader accepts that verdict, because such a node has looked for its cluster
     * there. */
    if (has_answer && heard.reach == DISCOVERY_COPY && !q->request &&
        !(is_apart && member_leader(me))) {
        copies_objected(me, &h);
        return;
    }
    if (has_answer && !is_apart) {
        answer = &heard;
        peer_urls_heard(me, &h, result);
        heal_replacements_told(me, http_result_header(result, REPLACEMENTS_HEADER));
        if (url_is_tls(q->url))
            tls_names_heard(me, &h);
    }
    peer_errors_tls(me, q->to, q->url, result);
    if (discovery_misdirected(&me->discovery, q, answer))
        http_result_misdirected(result);
    discovery_answered(&me->discovery, q, answer, clock_now_us());
    copies_members_changed(me);
}

static void answered(void *argument, const struct http_result *result)
{
    struct question *q = argument;
    if (is_active(q->member))
        take_answer(q->member, &q->asked, result);
    else if (q->asked.request)
        reply_failure(&q->member->site, q->asked.request, ERR_SHUTTING_DOWN,
                      "this node is shutting down");
    mem_free(q);
}

void addresses_send_claim(struct member *me, const char *url, bool guesses, uint32_t timeout_ms,
                          http_done *done, void *argument)
{
    char from[HEX64_BYTES], incarnation[INCARNATION_BYTES];
    struct http_header claim[7] = {{"RaftKV-Cluster", me->site.cluster},
                                   {by_header, hex64(me->id, from)},
                                   {at_header, me->options.advertise},
                                   {INCARNATION_HEADER, copies_incarnation(me, incarnation)}};
    size_t count = 4;
    if (guesses)
        claim[count++] = (struct http_header){guess_header, "1"};
    /* The first header without a value ends the list. */
    claim[count] = (struct http_header){REPLACEMENTS_HEADER, heal_replacements_text(me)};
    peers_send_hello(me, url, claim, timeout_ms, done, argument);
}

static void ask(void *self, const struct discovery_question *asked)
{
    struct member *me = self;
    struct question *q = mem_alloc(sizeof(*q));
    *q = (struct question){.member = me, .asked = *asked};
    /* The reply to a claim waits for up to two address probes in the other direction. */
    const uint32_t delay_ms =
        (asked->request ? 1 : 3) * peer_transport_delay_ms(me->transport, asked->to);
    if (asked->request)
        peers_send_hello(me, asked->url, nullptr, asked->timeout_ms + delay_ms, answered, q);
    else
        addresses_send_claim(me, asked->url, asked->to == 0, asked->timeout_ms + delay_ms, answered,
                             q);
}

/* ---- receiving hellos ---- */

bool addresses_told(struct member *me, struct http_request *r)
{
    const char *by = http_request_header(r, by_header, nullptr);
    const char *url = http_request_header(r, at_header, nullptr);
    const char *of = http_request_header(r, "RaftKV-Cluster", nullptr);
    struct digest cluster;
    raft_id id;
    if (member_state(me) == MEMBER_LOG_LOST && url && of)
        heal_called_from(me, url);
    if (!by || !url || !of || hex64_parse(by, strlen(by), &id) != 0 || !url_valid(url, nullptr))
        return false;
    if (!member_has_replica(me) && !http_request_header(r, guess_header, nullptr) &&
        hex128_parse(of, strlen(of), &cluster) == 0 && !forming_expects(me, cluster))
        calls_note(me, r, id, url);
    if (!is_active(me))
        return false;
    heal_replacements_told(me, http_request_header(r, REPLACEMENTS_HEADER, nullptr));
    heal_greeted_by(me, url);
    const struct incarnation claimant =
        incarnation_decode(http_request_header(r, INCARNATION_HEADER, nullptr));
    return strcmp(of, me->site.cluster) == 0 &&
           discovery_claimed(&me->discovery, id, url, &claimant, r, clock_now_us());
}

bool addresses_admit(struct member *me, struct http_request *r, raft_id from)
{
    const char *text = http_request_header(r, PEER_RUN_HEADER, nullptr);
    uint64_t run = 0;
    return (!text || hex64_parse(text, strlen(text), &run) == 0) &&
           discovery_admits(&me->discovery, from, run);
}

static void reply(void *self, void *request, enum discovery_reach reach)
{
    reply_hello(self, request, &(struct http_header){reached_header, reach_words[reach]});
}

/* ---- results ---- */

static void route(void *self, raft_id id, const char *url)
{
    struct member *me = self;
    peer_transport_address(me->transport, id, url);
}

static void report(void *self, enum discovery_event event, const struct member_address *member,
                   const char *url)
{
    struct member *me = self;
    switch (event) {
    case DISCOVERY_MEMBER_MOVED:
        tls_names_moved(me);
        log_info("member moved", "name=%s from=%s to=%s", member->name, member->url, url);
        break;
    case DISCOVERY_MOVE_WRITTEN:
        log_info("membership change", "kind=move name=%s url=%s", member->name, url);
        break;
    case DISCOVERY_SELF_MOVED:
        log_info("address changed",
                 "known=%s now=%s what=\"the other members know this node at its former address; "
                 "they switch to the new one if the former no longer answers\"",
                 member->url, url);
        break;
    case DISCOVERY_UNREACHABLE:
        log_warn("not reached",
                 "by=%s url=%s what=\"that member cannot reach this node at this URL; advertise a "
                 "URL that the other members can reach, or with TLS, check the "
                 "certificates of both\"",
                 member->name, url);
        break;
    case DISCOVERY_LOOPBACK:
        log_warn("loopback address",
                 "member=%s url=%s what=\"other machines cannot reach a loopback address; let %s "
                 "advertise a URL that the other members can reach\"",
                 member->name, url, member->name);
        break;
    case DISCOVERY_COPY_HEARD:
        log_warn("copy refused",
                 "member=%s at=%s copy=%s what=\"another node runs on a copy of that member's data "
                 "directory; stop it, or see its log\"",
                 member->name, member->url, url);
        break;
    }
}

/* ---- calls from the rest of the node ---- */

void addresses_start(struct member *me)
{
    const struct discovery_io io = {
        .self = me, .ask = ask, .reply = reply, .route = route, .report = report};
    struct discovery_options o = {.id = me->id,
                                  .advertise = me->options.advertise,
                                  .tls_only = member_tls_only(me),
                                  .log_fixed = me->dropin != nullptr,
                                  .copies = copies_table(me),
                                  .election_timeout_us = me->options.election_timeout_ms * 1000};
    for (uint32_t i = 0; i < me->options.cluster_count; i++)
        o.seeds[o.seed_count++] = me->options.cluster[i].url;
    for (uint32_t i = 0; i < me->options.join_count; i++)
        o.seeds[o.seed_count++] = me->options.join[i];
    discovery_init(&me->discovery, &o, &io, me->replica);
    peer_transport_set_run(me->transport, incarnation_token(&o.copies->own));
}

const struct member_address *member_address_of(const struct member *me, raft_id id)
{
    return discovery_address(&me->discovery, id);
}

uint32_t addresses_list(const struct member *me, struct member_address out[RAFT_MEMBERS_MAX])
{
    return discovery_list(&me->discovery, out);
}

bool addresses_leader_missed(const struct member *me)
{
    return discovery_leader_missed(&me->discovery);
}

bool addresses_moved(struct member *me, const struct hello *h, const char *url)
{
    struct member_address met = {.id = h->id};
    memcpy(met.name, h->name, sizeof(met.name));
    memcpy(met.url, h->url, sizeof(met.url));
    return discovery_met(&me->discovery, &met, url);
}

void addresses_membership(struct member *me, const struct membership *m)
{
    discovery_membership(&me->discovery, m);
    copies_members_changed(me);
    dropin_members_changed(me);
    tls_names_update(me, m);
}

void addresses_greet_members(struct member *me)
{
    const struct membership *m = replica_membership(me->replica);
    for (uint32_t i = 0; is_active(me) && i < m->configuration.count; i++) {
        const raft_id id = m->addresses[i].id;
        discovery_offer(&me->discovery, id, member_address_of(me, id)->url);
    }
}

void addresses_state(struct member *me)
{
    discovery_state_changed(&me->discovery);
    copies_members_changed(me);
}

void addresses_poll(struct member *me, uint64_t now_us)
{
    if (!is_active(me))
        return;
    discovery_poll(&me->discovery, now_us);
    peer_urls_poll(me);
}

void addresses_iterate(struct member *me, uint64_t now_us)
{
    if (is_active(me))
        discovery_iterate(&me->discovery, now_us);
}
