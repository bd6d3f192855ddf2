/*
 * Any node answers any request: what only the leader can do goes to it, one hop and never two.
 *
 *     came --place--> with the leader --reply--> passed on
 *      |                 |--another leads: had not left, or may come twice--> came
 *      |                 '--no reply--> not applied if it had not left, else unknown
 *      '--time is over--> not applied
 *
 * Requests go out in the order in which they came, as many at once as places.h allows; the others
 * wait here, also while nobody leads. A request has one deadline, the client's: the leader is told
 * what is left of it, a little less, so that its own word comes back in time, and the client is
 * answered before it is over.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/node/node_internal.h"
#include "lib/node/places.h"

enum {
    FORWARD_REPLY_MAX = 64 << 20,
    FORWARD_TIMING_MAX = 512,
    /* Kept back of a request's time, where it has enough: */
    FORWARD_ANSWER_US = 100000, /* for our answer, at most a twentieth */
    FORWARD_LEADER_US = 250000, /* for the leader's, at most a fifth */
    /* The leader before the present one may still know what became of a write. */
    FORWARD_LAST_WORD_US = 1000000,
    FORWARD_LOOK_US = 10000, /* between two looks at those that wait */
    FORWARD_SHARE = 4,       /* of the leader's connections: one in so many for all members */
    FORWARD_LOOKS = 16,      /* at the cluster, at a time, that go before writes */
};

_Static_assert(NODE_PENDING_WRITES / PLACES_RATE < NODE_TIMEOUT_DEFAULT_MS / 1000,
               "what is taken can be forwarded in its time");

struct forward {
    TAILQ_ENTRY(forward) link;
    struct node *node;
    struct http_request *request;
    struct http_pending *call; /* with the leader … */
    raft_id leader;            /* … which is this one */
    char name[LIMIT_NAME_BYTES + 1];
    void (*fallback)(struct node *, struct http_request *);
    bool repeatable;
    bool unknown; /* an earlier leader may have done it */
    uint64_t came_us, sent_us;
    uint64_t until_us; /* the client is answered by then */
    char target[];
};

TAILQ_HEAD(forward_list, forward);

struct forwards {
    struct forward_list waiting, sent;
    unsigned count, sent_count;
    unsigned looks; /* of them, those with a fallback */
    uint64_t bytes; /* of the bodies, which are kept until they are answered */
    struct places places;
    raft_id leader;
    struct loop_timer *timer; /* the time of one that waits is over */
    uint64_t timer_us;
};

/* Headers of the request that mean something to the leader, and of its reply that mean something to
 * the client. */
static const char *const there[] = {"If-Match",   "If-None-Match", "RaftKV-Client",
                                    "RaftKV-Seq", "Content-Type",  "Accept"};
static const char *const back[] = {"ETag", "RaftKV-Replayed", "Retry-After"};

/* What the leader says of its stages, and the way there and back; NULL if it says nothing. */
static const char *forwarded_timing(const struct forward *f, const struct http_result *result,
                                    struct buf *out)
{
    const char *stages = http_result_header(result, "Server-Timing");
    if (!stages || buf_append_str(out, stages) != 0)
        return NULL;
    timing_put(out, "forward", clock_now_us() - f->came_us);
    return (const char *)out->data;
}

bool request_forwarded(const struct http_request *r)
{
    return http_request_header(r, "RaftKV-Forwarded", NULL) != NULL;
}

/* ---- its end ---- */

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static void forward_free(struct forward *f)
{
    struct forwards *all = f->node->forwards;
    all->count--;
    all->looks -= f->fallback != NULL;
    all->bytes -= f->request->body.len;
    mem_free(f);
}

/* Nothing came from the leader. `a` says what is told of a write. */
static void answer_without(struct forward *f, const struct replica_answer *a)
{
    struct node *n = f->node;
    struct http_request *r = f->request;
    void (*fallback)(struct node *, struct http_request *) = f->fallback;

    n->meters.forward_failed++;
    forward_free(f);
    if (fallback)
        fallback(n, r);
    else
        reply_answer(n, r, a);
}

static void answer_unanswered(struct forward *f, bool sent)
{
    struct replica_answer a;
    f->node->meters.timeouts += !f->fallback && clock_now_us() >= f->until_us;
    replica_forward_outcome(sent || f->unknown, ERR_TIMEOUT, 0, &a);
    answer_without(f, &a);
}

/* Refused before anybody read the request, by a node that has no connection left for it. Another
 * program that stands between may know less: that such a request had no effect is believed only of
 * a node's own words, or of the bare refusal that nothing but a node sends without a date. */
static bool refused_unread(const struct http_result *result)
{
    struct api_error e;
    if (result->code != 0 || (result->status != 503 && result->status != 429))
        return false;
    if (result->body.len == 0)
        return !http_result_header(result, "Date") && !http_result_header(result, "Server");
    return api_error_decode(result->body, &e, NULL) == 0 && e.code == ERR_OVERLOADED &&
           e.outcome == OUTCOME_NOT_APPLIED;
}

static void answer_refused(struct forward *f)
{
    struct replica_answer a = {
        .code = ERR_OVERLOADED, .outcome = OUTCOME_NOT_APPLIED, .retryable = true};
    snprintf(a.message, sizeof(a.message), "the leader has no connection left");
    answer_without(f, &a);
}

static void pass_on(struct forward *f, const struct http_result *result)
{
    struct node *n = f->node;
    struct http_request *r = f->request;
    struct buf body, timing;
    struct reply reply = {.status = result->status, .body = &body};
    const char *index, *timings;
    buf_init(&body, FORWARD_REPLY_MAX);
    buf_append(&body, result->body.data, result->body.len);
    reply.content_type = http_result_header(result, "Content-Type");
    for (size_t i = 0; i < sizeof(back) / sizeof(back[0]); i++) {
        const char *value = http_result_header(result, back[i]);
        if (value)
            reply.extra[reply.extra_count++] = (struct http_header){back[i], value};
    }
    buf_init(&timing, FORWARD_TIMING_MAX);
    timings = forwarded_timing(f, result, &timing);
    if (timings)
        reply.extra[reply.extra_count++] = (struct http_header){"Server-Timing", timings};
    index = http_result_header(result, "RaftKV-Index");
    if (index)
        reply.facts.index = strtoull(index, NULL, 10);
    forward_free(f);
    reply_send(n, r, &reply);
    buf_release(&timing);
}

/* ---- with the leader ---- */

static void send_waiting(struct node *n);
static void look_at(struct forwards *all, uint64_t when_us);

static bool another_leads(const struct forward *f)
{
    const struct member_address *leader = node_leader(f->node);
    return leader && leader->id != f->leader && clock_now_us() < f->until_us;
}

/* Once a write may have been done, only the state machine's word on its number says what became of
 * it: a later refusal is about the later sending. */
static bool settles(const struct forward *f, int status)
{
    return !f->unknown || f->fallback || status == 200 || status == 412;
}

static void forward_done(void *argument, const struct http_result *result)
{
    struct forward *f = argument;
    struct node *n = f->node;
    struct forwards *all = n->forwards;
    /* Another program may have the leader's address by now: its word is none of ours, and would
     * pass for it behind our headers. */
    const char *by = result->code == 0 ? http_result_header(result, "RaftKV-Node") : NULL;

    TAILQ_REMOVE(&all->sent, f, link);
    all->sent_count--;
    f->call = NULL;
    if (!by || strcmp(by, f->name) != 0)
        http_result_misdirected(result);
    if (by)
        places_answered(&all->places, clock_now_us() - f->sent_us);
    if (by && settles(f, result->status)) {
        pass_on(f, result);
    } else if (!by && (!result->sent || f->repeatable) && another_leads(f)) {
        f->unknown |= result->sent;
        TAILQ_INSERT_HEAD(&all->waiting, f, link);
        look_at(all, f->until_us);
    } else if (!f->unknown && refused_unread(result)) {
        answer_refused(f);
    } else {
        answer_unanswered(f, result->sent);
    }
    send_waiting(n);
}

static void forward_send(struct forward *f, const struct member_address *leader)
{
    struct node *n = f->node;
    struct http_request *r = f->request;
    struct http_header headers[8];
    struct buf url;
    char id[HEX64_BYTES];
    uint64_t now_us = clock_now_us();
    uint64_t left_us = f->until_us > now_us ? f->until_us - now_us : 0;
    struct http_call call = {
        .method = r->method == HTTP_HEAD ? HTTP_GET : r->method, /* the answer has its length */
        .headers = headers,
        .body = r->body.data,
        .body_len = r->body.len,
        .timeout_ms = (uint32_t)(left_us / 1000 + 1),
        .reply_max = FORWARD_REPLY_MAX,
        /* Of a write, the answer to a second sending would hide what became of the first. */
        .idempotent = f->fallback != NULL,
    };
    for (size_t i = 0; i < sizeof(there) / sizeof(there[0]); i++) {
        const char *value = http_request_header(r, there[i], NULL);
        if (value)
            headers[call.header_count++] = (struct http_header){there[i], value};
    }
    headers[call.header_count++] = (struct http_header){"RaftKV-Forwarded", hex64(n->id, id)};
    headers[call.header_count++] = (struct http_header){"RaftKV-Cluster", n->header_cluster};
    buf_init(&url, LIMIT_URL_BYTES + 3 * LIMIT_KEY_BYTES + LIMIT_QUERY_BYTES + 64);
    buf_printf(&url, "%s%s", leader->url, f->target);
    if (!f->fallback) {
        buf_printf(&url, "%ctimeout=%llums", strchr(f->target, '?') ? '&' : '?',
                   (unsigned long long)(left_us - least(left_us / 5, FORWARD_LEADER_US)) / 1000 +
                       1);
    }
    call.url = (const char *)url.data;
    f->leader = leader->id;
    snprintf(f->name, sizeof(f->name), "%s", leader->name);
    f->sent_us = now_us;
    f->call = http_client_call(n->client, &call, forward_done, f);
    buf_release(&url);
}

/* ---- waiting ---- */

/* The leader has other followers, and, it is to be hoped, as many connections as this node. */
static unsigned places(const struct node *n)
{
    uint32_t members = raft_configuration_latest(replica_raft(n->replica))->count;
    uint32_t followers = members > 3 ? members - 1 : 2;
    uint64_t share = n->options.connections_max / FORWARD_SHARE / followers;
    unsigned wanted = places_count(&n->forwards->places);
    return wanted < share ? wanted : share > 0 ? (unsigned)share : 1;
}

static void send_waiting(struct node *n)
{
    struct forwards *all = n->forwards;
    const struct member_address *leader = node_leader(n);
    struct forward *f;
    while (leader && all->sent_count < places(n) && (f = TAILQ_FIRST(&all->waiting)) != NULL) {
        TAILQ_REMOVE(&all->waiting, f, link);
        if (http_request_gone(f->request) || clock_now_us() >= f->until_us) {
            answer_unanswered(f, false);
            continue;
        }
        TAILQ_INSERT_TAIL(&all->sent, f, link);
        all->sent_count++;
        forward_send(f, leader);
    }
}

static void look_at(struct forwards *all, uint64_t when_us)
{
    if (when_us < all->timer_us) {
        all->timer_us = when_us;
        loop_timer_at(all->timer, when_us);
    }
}

static void look_at_waiting(void *argument)
{
    struct node *n = argument;
    struct forwards *all = n->forwards;
    uint64_t now_us = clock_now_us(), first_us = UINT64_MAX;
    struct forward *f, *next;
    for (f = TAILQ_FIRST(&all->waiting); f; f = next) {
        next = TAILQ_NEXT(f, link);
        if (f->until_us <= now_us) {
            TAILQ_REMOVE(&all->waiting, f, link);
            answer_unanswered(f, false);
        } else {
            first_us = least(first_us, f->until_us);
        }
    }
    all->timer_us = UINT64_MAX;
    if (first_us != UINT64_MAX)
        look_at(all, first_us > now_us + FORWARD_LOOK_US ? first_us : now_us + FORWARD_LOOK_US);
}

void forward_request(struct node *n, struct http_request *r, const char *target,
                     uint32_t timeout_ms, bool repeatable,
                     void (*fallback)(struct node *, struct http_request *))
{
    struct forwards *all = n->forwards;
    size_t target_bytes = strlen(target) + 1;
    uint64_t now_us = clock_now_us(), time_us = (uint64_t)timeout_ms * 1000;
    uint64_t until_us = now_us + time_us - least(time_us / 20, FORWARD_ANSWER_US);
    struct forward *f;
    if (all->count >= NODE_PENDING_WRITES || all->bytes + r->body.len > NODE_PENDING_BYTES) {
        reply_failure(n, r, ERR_OVERLOADED, "too many requests are on their way to the leader");
        return;
    }
    f = mem_alloc(sizeof(*f) + target_bytes);
    *f = (struct forward){
        .node = n,
        .request = r,
        .fallback = fallback,
        .repeatable = repeatable,
        .came_us = now_us,
        .until_us = until_us,
    };
    memcpy(f->target, target, target_bytes);
    all->count++;
    all->bytes += r->body.len;
    n->meters.forwarded++;
    /* Who looks at the cluster does not wait behind its load, nor does that wait behind many who
     * look. */
    all->looks += fallback != NULL;
    if (fallback && all->looks <= FORWARD_LOOKS)
        TAILQ_INSERT_HEAD(&all->waiting, f, link);
    else
        TAILQ_INSERT_TAIL(&all->waiting, f, link);
    send_waiting(n);
    if (!TAILQ_EMPTY(&all->waiting))
        look_at(all, until_us);
}

/* ---- life ---- */

void forward_turn(struct node *n, uint64_t now_us)
{
    struct forwards *all = n->forwards;
    raft_id leader = raft_leader(replica_raft(n->replica));
    struct forward *f;
    if (leader != 0 && !node_leader(n))
        leader = 0; /* its address is to come */
    if (leader == all->leader)
        return;
    all->leader = leader; /* 0 too: the same one may be found again */
    if (leader == 0)
        return;
    TAILQ_FOREACH(f, &all->sent, link)
    {
        bool wait = http_client_sent(f->call) && !f->repeatable;
        if (f->leader != leader)
            http_client_until(f->call, now_us + (wait ? FORWARD_LAST_WORD_US : 0));
    }
    send_waiting(n);
}

void forward_start(struct node *n)
{
    n->forwards = mem_zalloc(sizeof(*n->forwards));
    TAILQ_INIT(&n->forwards->waiting);
    TAILQ_INIT(&n->forwards->sent);
    n->forwards->timer = loop_timer_new(n->loop, look_at_waiting, n);
    n->forwards->timer_us = UINT64_MAX;
}

void forward_stop(struct node *n)
{
    struct forward *f;
    if (!n->forwards)
        return;
    while ((f = TAILQ_FIRST(&n->forwards->waiting)) != NULL) {
        TAILQ_REMOVE(&n->forwards->waiting, f, link);
        answer_unanswered(f, false);
    }
    loop_timer_free(n->forwards->timer);
    mem_free(n->forwards);
    n->forwards = NULL;
}

bool forward_redirect(struct node *n, struct http_request *r, const struct member_address *leader)
{
    struct reply reply = {.status = 307};
    struct buf location;
    buf_init(&location, LIMIT_URL_BYTES + 3 * LIMIT_KEY_BYTES + LIMIT_QUERY_BYTES + 64);
    buf_printf(&location, "%s%.*s", leader->url, (int)r->path.len, (const char *)r->path.data);
    if (r->query.data)
        buf_printf(&location, "?%.*s", (int)r->query.len, (const char *)r->query.data);
    reply.extra[reply.extra_count++] =
        (struct http_header){"Location", (const char *)location.data};
    n->meters.redirected++;
    reply_send(n, r, &reply);
    buf_release(&location);
    return true;
}
