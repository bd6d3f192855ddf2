/* The clients. They write to either cluster, and repeat any request at any later time. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/pair/world_internal.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/txn/txn.h"

enum { WRITES_MAX = 12, VALUE_BYTES = 700 };

const char *const lock_names[LOCKS] = {"lock0", "lock1"};

/* ---- commands ---- */

/* A command that is being made. A key or value is valid until the next one is made. */
struct maker {
    struct world *w;
    struct site *site;
    struct command command;
    struct buf payload;
    char key[LIMIT_KEY_BYTES], value[VALUE_BYTES];
};

/* Keys sort as their numbers do. One of them has the greatest length. */
static struct slice key_numbered(struct maker *m, uint64_t number)
{
    size_t len = (size_t)snprintf(m->key, sizeof(m->key), "k%02" PRIu64, number);
    if (number != 7)
        return slice_of(m->key, len);
    memset(m->key + len, 0xff, sizeof(m->key) - len);
    return slice_of(m->key, sizeof(m->key));
}

static struct slice any_key(struct maker *m)
{
    return one_in(m->w, 16) ? slice_str(lock_names[pick(m->w, LOCKS)])
                            : key_numbered(m, pick(m->w, m->w->settings.keys));
}

static struct slice any_value(struct maker *m)
{
    unsigned n = (unsigned)pick(m->w, 1000);
    int padding = one_in(m->w, 8) ? (int)pick(m->w, VALUE_BYTES - 64) : 0;
    if (one_in(m->w, 4))
        snprintf(m->value, sizeof(m->value), "%.0u", n % 10); /* empty for 0 */
    else
        snprintf(m->value, sizeof(m->value), "{\"n\":%u,\"s\":[\"%u\",\"%u\"]}%*s", n, n % 7, n % 5,
                 padding, "");
    return slice_str(m->value);
}

static uint64_t any_ttl(struct maker *m)
{
    return LEASE_TTL_MIN_MS + pick(m->w, TTL_MAX_MS - LEASE_TTL_MIN_MS);
}

static uint64_t any_lease(struct maker *m)
{
    const struct timeline *line = m->site->line;
    return line && line->lease_count > 0 ? line->leases[pick(m->w, line->lease_count)].id : 1;
}

static void add_step(struct maker *m, struct txn_step step)
{
    ASSERT(txn_step_append(&m->payload, &step) == 0);
}

static void make_lone(struct maker *m)
{
    m->command.op = one_in(m->w, 5) ? COMMAND_DELETE : COMMAND_PUT;
    m->command.key = any_key(m);
    if (m->command.op == COMMAND_PUT) {
        m->command.value = any_value(m);
        m->command.condition = one_in(m->w, 5) ? CONDITION_ABSENT : CONDITION_NONE;
    }
}

static void make_batch(struct maker *m)
{
    struct command *c = &m->command;
    uint64_t number = pick(m->w, m->w->settings.keys), count = 1 + pick(m->w, WRITES_MAX);
    c->op = COMMAND_BATCH;
    for (; c->write_count < count && number < m->w->settings.keys; c->write_count++) {
        struct command_write write = {.op = COMMAND_DELETE, .key = key_numbered(m, number++)};
        if (!one_in(m->w, 4)) {
            write.op = COMMAND_PUT;
            write.value = any_value(m);
        }
        ASSERT(command_write_append(&m->payload, &write) == 0);
    }
    c->writes = bytes_of(&m->payload);
}

/* The keys descend, so that the order of the operations is not that of the events. */
static void make_transaction(struct maker *m)
{
    static const enum txn_kind kinds[] = {TXN_PUT, TXN_PUT, TXN_PUT, TXN_DELETE, TXN_GET, TXN_ADD};
    uint64_t number = pick(m->w, m->w->settings.keys), count = 1 + pick(m->w, 4);
    if (one_in(m->w, 4))
        add_step(m, (struct txn_step){TXN_IF, TXN_PRESENT, .key = any_key(m)});
    for (uint64_t i = 0; i < count && i <= number; i++) {
        struct txn_step step = {TXN_THEN, kinds[pick(m->w, sizeof(kinds) / sizeof(kinds[0]))],
                                .key = key_numbered(m, number - i)};
        step.number = step.kind == TXN_ADD;
        if (step.kind == TXN_PUT) {
            step.value = any_value(m);
            step.flags = one_in(m->w, 3) ? TXN_FORMER : 0;
            if (one_in(m->w, 2))
                step.lease = any_lease(m);
            else if (one_in(m->w, 3))
                step.ttl_ms = any_ttl(m);
        }
        add_step(m, step);
    }
}

static void make_range_delete(struct maker *m)
{
    static const char *const ends[] = {"k03", "k10", "l", ""};
    add_step(m, (struct txn_step){TXN_THEN, TXN_DELETE_RANGE, .key = any_key(m),
                                  .value = slice_str(ends[pick(m->w, 4)])});
}

static void make_lease_call(struct maker *m)
{
    struct txn_step step = {TXN_THEN, one_in(m->w, 4) ? TXN_REVOKE : TXN_RENEW,
                            .lease = any_lease(m)};
    if (one_in(m->w, 3))
        step = (struct txn_step){TXN_THEN, TXN_GRANT, .ttl_ms = any_ttl(m),
                                 .lease = one_in(m->w, 4) ? 1 + pick(m->w, 3) : 0};
    add_step(m, step);
}

static void make_lock(struct maker *m)
{
    struct slice key = slice_str(lock_names[pick(m->w, LOCKS)]);
    add_step(m, (struct txn_step){TXN_IF, TXN_VERSION, .key = key});
    add_step(m, (struct txn_step){TXN_THEN, TXN_PUT, .key = key, .ttl_ms = any_ttl(m)});
    m->command.queue = one_in(m->w, 6) ? QUEUE_LAST : QUEUE_WAIT;
    m->command.waiter = 1 + pick(m->w, CLIENTS);
}

static void make_user_change(struct maker *m)
{
    const struct slice key = key_numbered(m, pick(m->w, 4));
    pair_user_change(&m->w->prng, key, any_ttl(m), &m->payload);
}

static void make_index_change(struct maker *m)
{
    pair_index_change(&m->w->prng, &m->payload);
}

static void make_version_change(struct maker *m)
{
    bool advances = m->site->header.history_bytes == 0;
    add_step(m, (struct txn_step){TXN_THEN, advances ? TXN_ADVANCE : TXN_COMPACT,
                                  .number = m->site->version + (advances ? 1000 : 0)});
}

typedef void maker_function(struct maker *m);

static maker_function *any_maker(struct world *w)
{
    static const struct {
        uint32_t percent;
        maker_function *make;
    } makers[] = {
        {26, make_lone},        {10, make_batch},       {20, make_transaction},
        {3, make_range_delete}, {16, make_lease_call},  {10, make_lock},
        {10, make_user_change}, {4, make_index_change}, {1, make_version_change},
    };
    size_t i = 0;
    for (uint64_t left = pick(w, 100); left >= makers[i].percent; i++)
        left -= makers[i].percent;
    return makers[i].make;
}

/* The caller releases m->payload. */
static void make(struct maker *m, struct world *w, struct site *s, maker_function *function)
{
    m->w = w;
    m->site = s;
    m->command = (struct command){.op = COMMAND_TXN};
    buf_init(&m->payload, TXN_BYTES_MAX);
    function(m);
    if (m->command.op == COMMAND_TXN)
        m->command.steps = bytes_of(&m->payload);
    if (state_upgraded(&s->header))
        m->command.who.user = AUTH_MEMBER;
}

/* ---- answers ---- */

static bool refused_by_role(struct world *w, const struct site *s, const struct apply_result *r)
{
    uint64_t role = s->header.role;
    bool refused = r->status == ERR_MOVING || r->status == ERR_STANDBY;
    if (mirror_refusal(role) != (refused ? r->status : 0))
        world_fail(w, "%s (%s) answers a write with %s", s->name, mirror_role_names[role],
                   err_name(r->status));
    return refused;
}

static uint64_t results_of(struct site *s, const struct command *c, const struct apply_result *r)
{
    struct buf results;
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    bool known = c->op == COMMAND_TXN && r->status == 0 &&
                 txn_results(s->leader->state, c->steps, r, &results, NULL) == 0;
    uint64_t hash = known ? hash64(results.data, results.len, 0) : 0;
    buf_release(&results);
    return hash;
}

static bool answers_equal(const struct answer *first, const struct answer *second)
{
    return pair_same_answer(&first->result, &second->result) &&
           (first->results == 0 || second->results == 0 || first->results == second->results);
}

/* Returns whether the request has had no effect, and has left no answer in its session. */
static bool turned_away(const struct apply_result *r)
{
    return !r->replayed && (r->status == ERR_SEQ_OLD || r->status == ERR_SESSION_UNKNOWN ||
                            r->status == ERR_UNAUTHENTICATED || r->status == ERR_FORBIDDEN ||
                            r->status == ERR_AGAIN);
}

static void check_answer(struct world *w, struct request *q, const struct command *c,
                         const struct answer *now)
{
    const struct apply_result *r = &now->result;
    const struct answer *shared = &q->answers[0];
    bool promoted = now->site == w->promoted;
    struct answer *first = &q->answers[promoted];
    bool inherited = promoted && shared->site && shared->version <= w->parted;
    const char *fault = NULL;
    if (r->status == ERR_SESSION_UNKNOWN && first->site && !w->settings.forgets_sessions)
        fault = "a session is lost";
    else if (turned_away(r))
        return;
    else if (!r->replayed && (first->site || inherited))
        fault = "a retry is applied twice";
    else if (r->status == ERR_SEQ_REUSED || (r->replayed && !answers_equal(first, now)))
        fault = "a retry gets another answer";
    if (fault)
        world_fail(w, "%s: request %" PRIu64 " of %.*s at %s", fault, c->seq, (int)c->client.len,
                   (const char *)c->client.data, now->site->name);
    else if (r->replayed)
        w->counts[PAIR_RETRIES] += first->site != now->site;
    else
        *first = *now;
}

/* Returns the status of the answer. */
static int submit(struct world *w, struct site *s, struct request *q)
{
    struct command c;
    if (!s->line || (q->after_promotion && s != w->promoted))
        return ERR_STANDBY;
    ASSERT(command_decode(slice_of(q->command->data, q->command->size), &c, NULL) == 0);
    struct answer answer = {.site = s, .result = site_commit(w, s, c)};
    if (!w->violation[0] && !refused_by_role(w, s, &answer.result)) {
        answer.version = s->version;
        answer.results = results_of(s, &c, &answer.result);
        check_answer(w, q, &c, &answer);
    }
    return answer.result.status;
}

/* ---- clients ---- */

static void new_request(struct world *w, struct site *s, struct client *client)
{
    char name[16];
    struct maker m;
    make(&m, w, s, any_maker(w));
    if (client->seq == 0) { /* a random prefix makes the order of names differ from that of use */
        const struct auth_user *user = auth_user_named(s->members[0].auth, slice_str("ann"));
        client->session = (uint32_t)pick(w, 10) * 100000 + ++w->sessions;
        client->who.user = user && one_in(w, 4) ? user->id : AUTH_MEMBER;
        m.command.has_since = true;
        m.command.since = s->version;
    }
    snprintf(name, sizeof(name), "c%" PRIu32, client->session);
    m.command.client = slice_str(name);
    m.command.seq = ++client->seq;
    m.command.who = client->who;
    struct request q = {.command = entry_alloc(RAFT_NORMAL, command_encoded_bytes(&m.command)),
                        .after_promotion = s == w->promoted};
    command_encode(&m.command, q.command->data);
    buf_release(&m.payload);
    w->requests = array_grow(w->requests, w->request_count, sizeof(q));
    w->requests[w->request_count] = q;
    client->request = w->request_count++;
}

static void client_send(struct world *w, struct site *s, struct client *client)
{
    int status = submit(w, s, &w->requests[client->request]);
    client->answered = status != ERR_MOVING && status != ERR_STANDBY && status != ERR_AGAIN;
    if (status == ERR_SESSION_UNKNOWN || one_in(w, 12))
        client->seq = 0;
}

static void write_without_session(struct world *w, struct site *s, maker_function *function)
{
    struct maker m;
    make(&m, w, s, function);
    struct apply_result result = site_commit(w, s, m.command);
    refused_by_role(w, s, &result);
    buf_release(&m.payload);
}

void clients_write(struct world *w, struct site *s)
{
    struct client *client = &w->clients[pick(w, CLIENTS)];
    if (!s->line && s->header.role == MIRROR_NONE) /* a key would prevent FOLLOW */
        return;
    if (!state_upgraded(&s->header) || !s->line || one_in(w, 3)) {
        write_without_session(w, s, state_upgraded(&s->header) ? any_maker(w) : make_lone);
        return;
    }
    if (client->seq == 0 || client->answered)
        new_request(w, s, client);
    client_send(w, s, client);
}

void clients_retry(struct world *w, struct site *s)
{
    for (struct client *client = w->clients; client < w->clients + CLIENTS; client++)
        if (client->seq > 0)
            client_send(w, s, client);
}

void clients_repeat_old(struct world *w, struct site *s)
{
    size_t count = w->request_count;
    if (count > 0)
        submit(w, s, &w->requests[count - 1 - pick(w, count < 16 || one_in(w, 2) ? count : 16)]);
}

void clients_change_users(struct world *w, struct site *s)
{
    write_without_session(w, s, make_user_change);
}
