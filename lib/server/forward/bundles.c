/* The follower's side of bundles; see bundles_internal.h. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/server/forward/bundle_codec.h"
#include "lib/server/forward/bundles_internal.h"
#include "lib/server/txn/write_queue_internal.h"

enum {
    OPEN_MAX = 8,        /* only this many of the latest bundles take further writes */
    DEADLINE_SHARE = 64, /* a write's timeout may be cut by 1/N, to that of its bundle */
    /* While this many bundles are in flight, the leader has enough to do, and further writes gather for
     * up to GATHER_US. */
    BUSY_BUNDLES = 2,
    GATHER_US = 1000,
    FRAMING_BYTES = 256, /* more than a command adds to its key, value, writes or steps */
};

struct bundle {
    struct server_attempt attempt; /* must be the first field */
    TAILQ_ENTRY(bundle) link;
    struct bundles *all;
    struct api_request request;
    enum forward_kind kind;
    enum command_need need;
    enum write_class class;
    raft_id leader;
    uint32_t longest_ms; /* of the writes' timeouts */
    struct buf body;
    struct api_clients clients;
    unsigned count;
    struct server_attempt *writes[BUNDLE_WRITES];
};

struct bundles {
    struct server *server;
    struct loop_timer *timer;
    TAILQ_HEAD(bundle_list, bundle) unsent;
    unsigned in_flight;
    struct bundle_turns *turns;
};

/* ---- the end ---- */

static void end_write(struct server_attempt *write, const struct link_reply *reply,
                      struct slice result)
{
    struct decoded_response d;
    struct api_error e;
    write->alone = bundle_result_is_alone(result);
    if (bundle_result_decode(write->request, result, &d)) {
        write->ended(write, reply, &d.response);
    } else {
        api_error_set(&e, ERR_INTERNAL, OUTCOME_UNKNOWN, "the leader's reply cannot be decoded");
        write->ended(write, reply, &(struct api_response){.error = &e});
    }
    shard_response_release(&d);
}

/* What has happened to the bundle as a whole has happened to each of its writes. */
static void ended(struct server_attempt *attempt, const struct link_reply *reply,
                  const struct api_response *response)
{
    struct bundle *b = (struct bundle *)attempt;
    struct slice results[BUNDLE_WRITES];
    bool served = response && !response->error;
    if (--b->all->in_flight < BUSY_BUNDLES && !TAILQ_EMPTY(&b->all->unsent))
        loop_timer_at(b->all->timer, 0);
    if (served)
        bundle_results_split(response->results, results);
    for (unsigned i = 0; i < b->count; i++) {
        if (served)
            end_write(b->writes[i], reply, results[i]);
        else
            b->writes[i]->ended(b->writes[i], reply, response);
    }
    buf_release(&b->body);
    mem_free(b);
}

/* ---- sending ---- */

static void send_all(void *bundles)
{
    static const struct link_reply withheld = {LINK_NOT_APPLIED, ERR_UNREACHABLE,
                                               .why = "it is no longer the leader"};
    struct bundles *all = bundles;
    struct server *s = all->server;
    struct bundle *b;
    while ((b = TAILQ_FIRST(&all->unsent)) != nullptr) {
        const struct member_address *leader = member_leader(s->member);
        TAILQ_REMOVE(&all->unsent, b, link);
        all->in_flight++;
        b->request.value = slice_of(b->body.data, b->body.len);
        if (leader && leader->id == b->leader) {
            s->bundled++;
            s->host.link.send(s->host.link.self, &b->attempt, leader);
            buf_release(&b->body);
        } else {
            ended(&b->attempt, &withheld, nullptr);
        }
    }
}

/* ---- gathering ---- */

static bool may_share(const struct forward_item *item, const struct server_attempt *write)
{
    const struct api_request *q = write->request;
    return !write->alone &&
           (q->op == API_PUT || q->op == API_DELETE || q->op == API_BATCH ||
            q->op == API_COMMAND) &&
           !item->scans && !q->timings &&
           item->bytes + q->key.len + FRAMING_BYTES <= BUNDLE_WRITE_BYTES;
}

static bool takes(const struct bundle *b, const struct forward_item *item, uint32_t timeout_ms)
{
    uint32_t shortest = timeout_ms < b->attempt.timeout_ms ? timeout_ms : b->attempt.timeout_ms;
    uint32_t longest = timeout_ms > b->longest_ms ? timeout_ms : b->longest_ms;
    return b->count < BUNDLE_WRITES && b->body.len + item->bytes <= BUNDLE_WRITE_BYTES &&
           b->kind == item->kind && b->leader == item->leader &&
           longest - shortest <= longest / DEADLINE_SHARE;
}

static struct bundle *bundle_for(struct bundles *all, const struct forward_item *item,
                                 const struct server_attempt *write, enum command_need need)
{
    const enum write_class class = write_is_small(write->request) ? WRITE_SMALL : WRITE_PLAIN;
    struct bundle *b = TAILQ_LAST(&all->unsent, bundle_list);
    if (!b)
        loop_timer_at(all->timer, all->in_flight < BUSY_BUNDLES
                                      ? 0
                                      : loop_now_us(all->server->loop) + GATHER_US);
    for (unsigned i = 0; b && i < OPEN_MAX; i++, b = TAILQ_PREV(b, bundle_list, link))
        if (b->need == need && b->class == class && takes(b, item, write->timeout_ms))
            return b;
    b = mem_alloc(sizeof(*b));
    *b = (struct bundle){.attempt = {.request = &b->request,
                                     .sender = write->sender,
                                     .timeout_ms = UINT32_MAX,
                                     .ended = ended},
                         .all = all,
                         .request = {.op = API_BUNDLE, .clients = &b->clients},
                         .kind = item->kind,
                         .need = need,
                         .class = class,
                         .leader = item->leader};
    buf_init(&b->body, BUNDLE_BYTES);
    TAILQ_INSERT_TAIL(&all->unsent, b, link);
    return b;
}

struct link_call *bundles_add(struct bundles *all, const struct forward_item *item,
                              struct server_attempt *attempt)
{
    if (!may_share(item, attempt))
        return nullptr;
    const struct command command = command_of(attempt->request);
    if (!bundle_admits(&command))
        return nullptr;
    struct bundle *b = bundle_for(all, item, attempt, command_need(&command));
    if (attempt->timeout_ms < b->attempt.timeout_ms) {
        b->attempt.timeout_ms = attempt->timeout_ms;
        b->attempt.leader_timeout_ms = attempt->leader_timeout_ms;
    }
    if (attempt->timeout_ms > b->longest_ms)
        b->longest_ms = attempt->timeout_ms;
    static_assert((int)BUNDLE_WRITES <= (int)API_CLIENTS_MAX, "each write names its client");
    memcpy(b->clients.addresses[b->clients.count++], api_client_of(&attempt->request->caller),
           sizeof(b->clients.addresses[0]));
    b->writes[b->count++] = attempt;
    bundle_write_append(attempt->request, &b->body);
    return &b->attempt.call;
}

/* ---- life cycle ---- */

struct bundles *bundles_new(struct server *s)
{
    struct bundles *all = mem_zalloc(sizeof(*all));
    all->server = s;
    all->timer = loop_timer_new(s->loop, send_all, all);
    TAILQ_INIT(&all->unsent);
    all->turns = bundle_turns_new(s);
    return all;
}

struct bundle_turns *bundles_turns(const struct bundles *all)
{
    return all->turns;
}

/* A node that has stopped knows no leader. */
void bundles_stop(struct bundles *all)
{
    send_all(all);
}

void bundles_free(struct bundles *all)
{
    bundle_turns_free(all->turns);
    loop_timer_free(all->timer);
    mem_free(all);
}
