/* The clients. They mostly write to the owner of their keys, and repeat any request at any later time. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/trio/trio_internal.h"
#include "lib/kv/index/index.h"
#include "lib/kv/lease/lease.h"

enum { WRITES_MAX = 5, VALUE_BYTES = 700 };

/* ---- commands ---- */

/* A command that is being made. A value is valid until the next one is made. */
struct maker {
    struct trio *t;
    uint64_t number; /* of its first key */
    struct command command;
    struct buf payload;
    char value[VALUE_BYTES];
};

static struct slice key_after(const struct maker *m, uint64_t distance)
{
    return name_of(&m->t->keys[(m->number + distance) % m->t->settings.keys]);
}

static uint64_t any_count(struct maker *m)
{
    uint64_t left = m->t->settings.keys - m->number;
    return 1 + pick(m->t, left < WRITES_MAX ? left : WRITES_MAX);
}

static struct slice any_value(struct maker *m)
{
    unsigned n = (unsigned)pick(m->t, 1000);
    int padding = one_in(m->t, 8) ? (int)pick(m->t, VALUE_BYTES - 64) : 0;
    if (one_in(m->t, 4))
        snprintf(m->value, sizeof(m->value), "%.0u", n % 10); /* empty for 0 */
    else
        snprintf(m->value, sizeof(m->value), "{\"n\":%u,\"s\":[\"%u\",\"%u\"]}%*s", n, n % 7, n % 5,
                 padding, "");
    return slice_str(m->value);
}

static uint64_t any_ttl(struct maker *m)
{
    return LEASE_TTL_MIN_MS + pick(m->t, TTL_MAX_MS - LEASE_TTL_MIN_MS);
}

static uint64_t any_lease(struct maker *m)
{
    return m->t->lease_count > 0 ? m->t->leases[pick(m->t, m->t->lease_count)].id : 1;
}

static bool uses_lease(struct maker *m)
{
    return pick(m->t, 100) < m->t->settings.lease_percent;
}

static void add_step(struct maker *m, struct txn_step step)
{
    ASSERT(txn_step_append(&m->payload, &step) == 0);
}

static void make_lone(struct maker *m)
{
    m->command.op = one_in(m->t, 4) ? COMMAND_DELETE : COMMAND_PUT;
    m->command.key = key_after(m, 0);
    if (m->command.op == COMMAND_PUT) {
        m->command.value = any_value(m);
        m->command.condition = one_in(m->t, 5) ? CONDITION_ABSENT : CONDITION_NONE;
    }
}

static void make_batch(struct maker *m)
{
    struct command *c = &m->command;
    c->op = COMMAND_BATCH;
    for (uint64_t count = any_count(m); c->write_count < count; c->write_count++) {
        struct command_write write = {.op = COMMAND_DELETE, .key = key_after(m, c->write_count)};
        if (!one_in(m->t, 4)) {
            write.op = COMMAND_PUT;
            write.value = any_value(m);
        }
        ASSERT(command_write_append(&m->payload, &write) == 0);
    }
    c->writes = bytes_of(&m->payload);
}

static void make_transaction(struct maker *m)
{
    if (one_in(m->t, 6))
        add_step(m, (struct txn_step){TXN_IF, TXN_PRESENT, .key = key_after(m, pick(m->t, 3))});
    for (uint64_t i = one_in(m->t, 2) ? 1 : any_count(m); i-- > 0;) {
        struct txn_step step = {
            TXN_THEN, ONE_OF(m->t, TXN_PUT, TXN_PUT, TXN_PUT, TXN_DELETE, TXN_GET, TXN_ADD),
            .key = key_after(m, i)};
        step.number = step.kind == TXN_ADD;
        step.value = step.kind == TXN_PUT ? any_value(m) : step.value;
        if (step.kind == TXN_PUT && uses_lease(m))
            step.lease = any_lease(m);
        else if (step.kind == TXN_PUT && uses_lease(m))
            step.ttl_ms = any_ttl(m);
        add_step(m, step);
    }
}

static void make_range_delete(struct maker *m)
{
    uint64_t distance = 1 + pick(m->t, 10);
    add_step(m, (struct txn_step){TXN_THEN, TXN_DELETE_RANGE, .key = key_after(m, 0),
                                  .value = m->number + distance < m->t->settings.keys
                                               ? key_after(m, distance)
                                               : slice_str("")});
}

static void make_lease_call(struct maker *m)
{
    struct txn_step step = {TXN_THEN, one_in(m->t, 5) ? TXN_REVOKE : TXN_RENEW,
                            .lease = any_lease(m)};
    if (uses_lease(m))
        step = (struct txn_step){
            TXN_THEN, TXN_GRANT, .key = one_in(m->t, 4) ? slice_str("") : key_after(m, 0),
            .ttl_ms = any_ttl(m), .lease = one_in(m->t, 3) ? 1 + pick(m->t, 2) : 0};
    add_step(m, step);
}

static void make_user_change(struct maker *m)
{
    uint64_t ttl = any_ttl(m);
    pair_user_change(&m->t->prng, name_of(&m->t->keys[pick(m->t, 4)]), ttl, &m->payload);
}

static void make_index_change(struct maker *m)
{
    pair_index_change(&m->t->prng, &m->payload);
}

typedef void maker_function(struct maker *m);

static maker_function *any_maker(struct trio *t)
{
    static const struct {
        uint32_t percent;
        maker_function *make;
    } makers[] = {
        {30, make_lone},        {10, make_batch},      {28, make_transaction},
        {3, make_range_delete}, {17, make_lease_call}, {8, make_user_change},
        {4, make_index_change},
    };
    size_t i = 0;
    for (uint64_t left = pick(t, 100); left >= makers[i].percent; i++)
        left -= makers[i].percent;
    return makers[i].make;
}

/* The caller releases m->payload. */
static void make(struct maker *m, struct trio *t, uint64_t number, maker_function *function)
{
    m->t = t;
    m->number = number % t->settings.keys;
    m->command = (struct command){.op = COMMAND_TXN, .who.user = AUTH_MEMBER};
    buf_init(&m->payload, TXN_BYTES_MAX);
    function(m);
    if (m->command.op == COMMAND_TXN)
        m->command.steps = bytes_of(&m->payload);
}

/* ---- where a command goes ---- */

static struct slice key_of(const struct trio *t, const struct command *c)
{
    struct slice rest = c->op == COMMAND_TXN ? c->steps : c->writes;
    struct command_write write;
    struct txn_step step;
    if (c->op != COMMAND_TXN)
        return c->op == COMMAND_BATCH && command_write_next(&rest, &write) ? write.key : c->key;
    txn_step_next(&rest, &step);
    for (const struct model_lease *l = t->leases; l < t->leases + t->lease_count; l++)
        if ((step.kind == TXN_RENEW || step.kind == TXN_REVOKE) && l->id == step.lease)
            return l->home;
    return shard_key_of_steps(c->steps);
}

static struct shard *route(struct trio *t, const struct command *c)
{
    struct shard *owner = trio_owner(t, key_of(t, c)), *any = &t->shards[pick(t, SHARDS)];
    return owner && !one_in(t, 8) ? owner : in_store(t, any) ? any : t->shards;
}

/* ---- answers ---- */

static bool not_here(const struct apply_result *r)
{
    return r->status == ERR_WRONG_SHARD || r->status == ERR_MOVING;
}

static bool is_range_delete(const struct command *c, struct txn_step *step)
{
    struct slice rest = c->steps;
    return c->op == COMMAND_TXN && txn_step_next(&rest, step) && step->kind == TXN_DELETE_RANGE;
}

/* A range delete that says that it is complete leaves no key, and one that is not leaves the others alone. */
static void check_range_delete(struct trio *t, struct shard *s, const struct command *c,
                               const struct apply_result *r)
{
    struct txn_step step;
    struct txn_result result;
    struct buf results;
    if (r->status != 0 || r->replayed || !is_range_delete(c, &step))
        return;
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    ASSERT(txn_results(s->state, c->steps, r, &results, NULL) == 0);
    ASSERT(txn_result_next(&(struct slice){results.data, results.len}, &result));
    for (const struct model_key *key = t->keys; key < t->keys + t->settings.keys; key++) {
        const struct change *last = &key->changes[key->count - 1];
        if (key_range_has((struct key_range){step.key, step.value}, name_of(key))
                ? last->row != 0 && !result.flag
                : last->version == r->version && shard_owns(s->map, name_of(key)))
            trio_fail(t, "a range delete at %s is wrong about %.3s", s->name,
                      (const char *)key->name);
    }
    buf_release(&results);
}

static struct apply_result send_command(struct trio *t, struct shard *s, const struct command *c)
{
    const struct apply_result r = trio_commit(t, s, *c);
    if (c->key.len > 0 && !r.replayed && not_here(&r) == shard_serves(s->map, c->key))
        trio_fail(t, "%s answers a write of %.3s with %s", s->name, (const char *)c->key.data,
                  err_name(r.status));
    if (!t->violation[0])
        check_range_delete(t, s, c, &r);
    return r;
}

/* Returns whether the request has had no effect, and has left no answer in its session. */
static bool turned_away(const struct apply_result *r)
{
    return !r->replayed && (not_here(r) || r->status == ERR_CROSS_SHARD ||
                            r->status == ERR_SEQ_OLD || r->status == ERR_SESSION_UNKNOWN);
}

/* The keys of a request tie it to one shard at a time. A call on a lease has none, and each shard has a part of a
 * range delete. */
static bool has_one_shard(const struct command *c)
{
    struct slice rest = c->steps;
    struct txn_step step;
    return c->op != COMMAND_TXN || !txn_step_next(&rest, &step) ||
           (step.kind != TXN_DELETE_RANGE && step.kind != TXN_RENEW && step.kind != TXN_REVOKE);
}

/* Returns the status of the answer. */
static int submit(struct trio *t, struct request *q)
{
    struct command c;
    ASSERT(command_decode(slice_of(q->command->data, q->command->size), &c, NULL) == 0);
    struct shard *s = route(t, &c);
    const struct apply_result r = send_command(t, s, &c);
    const char *fault = NULL;
    if (!has_one_shard(&c))
        return r.status;
    if (r.status == ERR_SESSION_UNKNOWN && q->applied && !t->settings.forgets_sessions)
        fault = "a session is lost";
    else if (turned_away(&r))
        return r.status;
    else if (!r.replayed && q->applied)
        fault = "a retry is applied twice";
    else if (r.status == ERR_SEQ_REUSED || (r.replayed && !pair_same_answer(&q->result, &r)))
        fault = "a retry gets another answer";
    if (fault)
        trio_fail(t, "%s: request %" PRIu64 " of %.*s at %s", fault, c.seq, (int)c.client.len,
                  (const char *)c.client.data, s->name);
    t->counts[TRIO_RETRIES] += r.replayed && q->applied != s;
    if (!r.replayed) {
        q->applied = s;
        q->result = r;
    }
    return r.status;
}

/* ---- clients ---- */

static void new_request(struct trio *t, struct client *client)
{
    char name[16];
    struct maker m;
    if (client->seq == 0) { /* a random prefix makes the order of names differ from that of use */
        client->session = (uint32_t)pick(t, 10) * 100000 + ++t->sessions;
        client->near = pick(t, t->settings.keys);
        client->version = 0;
    }
    maker_function *maker = any_maker(t);
    make(&m, t, client->near + pick(t, 3), maker);
    snprintf(name, sizeof(name), "c%" PRIu32, client->session);
    m.command.client = slice_str(name);
    m.command.seq = ++client->seq;
    /* Now and then the client has last heard from another shard. */
    const struct shard *owner =
        trio_owner(t, one_in(t, 4) ? slice_of(NULL, 0) : key_of(t, &m.command));
    m.command.has_since = client->seq == 1;
    m.command.since = client->seq == 1 && owner ? owner->version : 0;
    const struct request q = {.command =
                                  entry_alloc(RAFT_NORMAL, command_encoded_bytes(&m.command)),
                              .may_fork = !has_one_shard(&m.command)};
    command_encode(&m.command, q.command->data);
    buf_release(&m.payload);
    t->requests = array_grow(t->requests, t->request_count, sizeof(q));
    t->requests[t->request_count] = q;
    client->request = t->request_count++;
}

static void client_send(struct trio *t, struct client *client)
{
    struct request *q = &t->requests[client->request];
    const struct shard *before = q->applied;
    int status = submit(t, q);
    /* A shard relies on this when it judges a session that a move has brought. */
    if (q->applied && !before) {
        if (q->applied->version <= client->version)
            trio_fail(
                t, "the versions of a session go back: request %" PRIu64 " of c%" PRIu32 " at %s",
                client->seq, client->session, q->applied->name);
        client->version = q->applied->version;
    }
    client->answered = status != ERR_MOVING && status != ERR_WRONG_SHARD;
    if (status == ERR_SESSION_UNKNOWN || one_in(t, 12) || (t->settings.mixed && q->may_fork))
        client->seq = 0;
}

void trio_write(struct trio *t)
{
    struct client *client = &t->clients[pick(t, CLIENTS)];
    struct maker m;
    if (one_in(t, 2)) {
        maker_function *maker = any_maker(t);
        make(&m, t, pick(t, t->settings.keys), maker);
        send_command(t, route(t, &m.command), &m.command);
        buf_release(&m.payload);
        return;
    }
    if (client->seq == 0 || client->answered)
        new_request(t, client);
    client_send(t, client);
}

void trio_retry(struct trio *t)
{
    for (struct client *client = t->clients; client < t->clients + CLIENTS; client++)
        if (client->seq > 0)
            client_send(t, client);
}

void trio_repeat_old(struct trio *t)
{
    size_t count = t->request_count;
    if (count > 0)
        submit(t, &t->requests[count - 1 - pick(t, count < 16 || one_in(t, 2) ? count : 16)]);
}

void trio_change_users(struct trio *t, struct shard *s)
{
    struct maker m;
    make(&m, t, 0, make_user_change);
    trio_commit(t, s, m.command);
    buf_release(&m.payload);
}
