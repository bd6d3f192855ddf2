/*
 * The I/O of address discovery: hellos as GET /raft/hello, and the log. The decisions are in
 * lib/policy/discovery.h.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/node/node_internal.h"

_Static_assert(RAFT_MEMBERS_MAX + NODE_JOIN_MAX <= DISCOVERY_SEEDS_MAX,
               "every URL of --cluster and --join is a seed");

static const char by_header[] = "RaftKV-From", at_header[] = "RaftKV-Advertise",
                  reached_header[] = "RaftKV-Reached";

static const char *const reach_words[DISCOVERY_REACHES] = {
    [DISCOVERY_REACHED_KNOWN] = "known",
    [DISCOVERY_REACHED_THERE] = "yes",
    [DISCOVERY_NOT_REACHED] = "no",
    [DISCOVERY_REACH_LATER] = "later",
};

static bool is_active(const struct node *n)
{
    return n->replica && n->phase != NODE_STOPPING;
}

/* ---- sending hellos ---- */

struct question {
    struct node *node;
    struct discovery_question asked;
};

/* An earlier release does not send the header. */
static enum discovery_reach reach_of(const char *word)
{
    for (int reach = 0; word && reach < DISCOVERY_REACHES; reach++)
        if (strcmp(word, reach_words[reach]) == 0)
            return (enum discovery_reach)reach;
    return DISCOVERY_REACHED_KNOWN;
}

static void take_answer(struct node *n, const struct discovery_question *q,
                        const struct http_result *result)
{
    struct hello h;
    struct discovery_hello heard;
    const struct discovery_hello *answer = NULL;
    if (result->code == 0 && result->status == 200 && hello_decode(result->body, &h, NULL) == 0 &&
        h.has_cluster && digest_equal(h.cluster, n->cluster_id)) {
        heard =
            (struct discovery_hello){.id = h.id,
                                     .url = h.url,
                                     .members = h.list,
                                     .member_count = h.count,
                                     .reach = reach_of(http_result_header(result, reached_header))};
        answer = &heard;
    }
    if (discovery_misdirected(&n->discovery, q, answer))
        http_result_misdirected(result);
    discovery_answered(&n->discovery, q, answer, clock_now_us());
}

static void answered(void *argument, const struct http_result *result)
{
    struct question *q = argument;
    if (is_active(q->node))
        take_answer(q->node, &q->asked, result);
    else if (q->asked.request)
        reply_failure(q->node, q->asked.request, ERR_SHUTTING_DOWN, "this node shuts down");
    mem_free(q);
}

static void ask(void *self, const struct discovery_question *asked)
{
    struct node *n = self;
    char from[HEX64_BYTES], target[LIMIT_URL_BYTES + 16];
    struct http_header claim[] = {{"RaftKV-Cluster", n->header_cluster},
                                  {by_header, hex64(n->id, from)},
                                  {at_header, n->options.advertise}};
    struct http_call call = {.method = HTTP_GET,
                             .url = target,
                             .headers = claim,
                             .header_count = asked->request ? 0 : sizeof(claim) / sizeof(claim[0]),
                             .timeout_ms = asked->timeout_ms,
                             .reply_max = LIMIT_PEER_HELLO_BYTES,
                             .idempotent = true};
    struct question *q = mem_alloc(sizeof(*q));
    *q = (struct question){.node = n, .asked = *asked};
    snprintf(target, sizeof(target), "%s/raft/hello", asked->url);
    http_client_call(n->client, &call, answered, q);
}

/* ---- receiving hellos ---- */

bool addresses_told(struct node *n, struct http_request *r)
{
    const char *by = http_request_header(r, by_header, NULL);
    const char *url = http_request_header(r, at_header, NULL);
    raft_id id;
    return is_active(n) && by && url && http_request_header(r, "RaftKV-Cluster", NULL) &&
           hex64_parse(by, strlen(by), &id) == 0 && url_valid(url, NULL) &&
           discovery_claimed(&n->discovery, id, url, r);
}

static void reply(void *self, void *request, enum discovery_reach reach)
{
    reply_hello(self, request, &(struct http_header){reached_header, reach_words[reach]});
}

/* ---- results ---- */

static void route(void *self, raft_id id, const char *url)
{
    struct node *n = self;
    peer_transport_address(n->transport, id, url);
}

static void report(void *self, enum discovery_event event, const struct member_address *member,
                   const char *url)
{
    (void)self;
    switch (event) {
    case DISCOVERY_MEMBER_MOVED:
        log_info("member moved", "name=%s from=%s to=%s", member->name, member->url, url);
        break;
    case DISCOVERY_MOVE_WRITTEN:
        log_info("membership change", "kind=move name=%s url=%s", member->name, url);
        break;
    case DISCOVERY_SELF_MOVED:
        log_info(
            "address changed",
            "known=%s now=%s what=\"the members know this node at the former address, and take "
            "the latter if they do not reach it there any more\"",
            member->url, url);
        break;
    case DISCOVERY_UNREACHABLE:
        log_warn("not reached",
                 "by=%s url=%s what=\"this member does not reach this node there: --advertise is "
                 "to name a URL at which the others do\"",
                 member->name, url);
        break;
    case DISCOVERY_HANDED_OVER:
        log_warn("leadership handed over",
                 "url=%s what=\"most members do not reach this leader there, so what clients send "
                 "to them would not come here: --advertise is to name a URL at which they do\"",
                 url);
        break;
    case DISCOVERY_LOOPBACK:
        log_warn("loopback address",
                 "member=%s url=%s what=\"on any other machine this address leads to that "
                 "machine itself: start %s with --advertise and a URL at which the other "
                 "members reach it\"",
                 member->name, url, member->name);
        break;
    }
}

/* ---- calls from the rest of the node ---- */

void addresses_start(struct node *n)
{
    const struct discovery_io io = {
        .self = n, .ask = ask, .reply = reply, .route = route, .report = report};
    struct discovery_options o = {.id = n->id,
                                  .advertise = n->options.advertise,
                                  .election_timeout_us = n->options.election_timeout_ms * 1000};
    for (uint32_t i = 0; i < n->options.cluster_count; i++)
        o.seeds[o.seed_count++] = n->options.cluster[i].url;
    for (uint32_t i = 0; i < n->options.join_count; i++)
        o.seeds[o.seed_count++] = n->options.join[i];
    discovery_init(&n->discovery, &o, &io, n->replica);
}

const struct member_address *node_address(const struct node *n, raft_id id)
{
    return discovery_address(&n->discovery, id);
}

uint32_t addresses_list(const struct node *n, struct member_address out[RAFT_MEMBERS_MAX])
{
    return discovery_list(&n->discovery, out);
}

bool addresses_leader_missed(const struct node *n)
{
    return discovery_leader_missed(&n->discovery);
}

bool addresses_moved(struct node *n, const struct hello *h, const char *url)
{
    struct member_address met = {.id = h->id};
    memcpy(met.name, h->name, sizeof(met.name));
    memcpy(met.url, h->url, sizeof(met.url));
    return discovery_met(&n->discovery, &met, url);
}

void addresses_membership(struct node *n, const struct membership *m)
{
    discovery_membership(&n->discovery, m);
}

void addresses_state(struct node *n)
{
    discovery_state_changed(&n->discovery);
}

void addresses_look(struct node *n, uint64_t now_us)
{
    if (is_active(n))
        discovery_look(&n->discovery, now_us);
}

void addresses_turn(struct node *n, uint64_t now_us)
{
    if (is_active(n))
        discovery_turn(&n->discovery, now_us);
}
