/* The first key of a group is put with a TTL, which needs no grant of its own, and the later ones join its lease. */
#include "cmd/raftkv-ctl/load_writes.h"

#include <inttypes.h>
#include <sys/param.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/client/coordinate.h"
#include "lib/kv/lease/lease.h"

static uint64_t time_left_ms(const struct load_terms *terms)
{
    return terms->expires_ms - MIN(terms->expires_ms, clock_wall_ms());
}

/* Returns the lease or the TTL with which a key is put. A key that is about to expire gets the
 * shortest TTL that a node accepts. */
static struct client_life life_of(const struct load_target *t, const struct load_terms *terms)
{
    const uint64_t lease = terms->group ? number_map_get(&t->leases, terms->group) : 0;
    const uint64_t ttl_ms = terms->group ? time_left_ms(terms) : terms->ttl_ms;
    if (lease > 0 || (!terms->group && ttl_ms == 0))
        return (struct client_life){.lease = lease};
    return (struct client_life){.ttl_ms = MAX(ttl_ms, LEASE_TTL_MIN_MS)};
}

/* ---- the target's keys ---- */

static int read_keys(struct ctl *c, const struct slice *keys, size_t count, struct reply_txn *found,
                     struct err *err)
{
    struct buf body;
    buf_init(&body, count * (API_BATCH_OP_BYTES + 6 * (size_t)LIMIT_KEY_BYTES));
    struct json_writer *w = JSON_TO(&body);
    json_begin(w, "then", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < count; i++)
        json_write_object(w, "op", "get", "key", json_bytes(keys[i]));
    int code = json_finish(w)
                   ? err_set(err, ERR_TOO_LARGE, "the key is too long")
                   : client_txn(c->client, slice_of(body.data, body.len), &c->reply, found, err);
    buf_release(&body);
    if (code != 0 || found->count == count)
        return code;
    reply_txn_release(found);
    return err_set(err, ERR_INTERNAL, "the reply from %s lacks results", c->reply.endpoint);
}

/* A refusal may be due to the number of keys or to a later key, so it is final only for the first key alone. */
int load_writes_read(struct load_target *t, const struct slice *keys, size_t count,
                     struct reply_txn *found, struct err *err)
{
    int code;
    do {
        code = read_keys(t->c, keys, count, found, err);
        count /= 2;
    } while (count > 0 && (code == ERR_TOO_LARGE || code == ERR_CROSS_SHARD ||
                           code == ERR_FORBIDDEN || code == ERR_BAD_REQUEST));
    if (code != 0)
        *found = (struct reply_txn){};
    return code;
}

int load_writes_examine(struct load_target *t, const struct reply_item *item,
                        const struct reply_item *now, struct load_terms *terms,
                        enum load_finding *finding, struct err *err)
{
    uint64_t end_ms = END_UNKNOWN;
    int code = 0;
    if (now->lease > 0 && slice_compare(slice_of(now->value.data, now->value.len),
                                        slice_of(item->value.data, item->value.len)) == 0)
        code = find_lease_end(t->c, now->lease, &t->ends, &end_ms, err);
    /* The margin covers the round trips of the two readings. */
    const bool is_copy = end_ms != END_UNKNOWN && end_ms != END_PASSED &&
                         end_ms + LEASE_TTL_MIN_MS >= terms->expires_ms;
    if (is_copy && number_map_get(&t->leases, terms->group) == 0)
        number_map_put(&t->leases, terms->group, now->lease);
    *finding = now->lease == 0 ? FOUND_NO_LEASE : is_copy ? FOUND_COPY : FOUND_OTHER;
    terms->condition = now->version > 0 ? CONDITION_VERSION : CONDITION_ABSENT;
    terms->version = now->version;
    return code;
}

/* ---- one key ---- */

static int put(struct load_target *t, const struct command_write *w, const struct load_terms *terms,
               struct err *err)
{
    struct ctl *c = t->c;
    const struct client_life life = life_of(t, terms);
    if (life.ttl_ms == 0 && life.lease == 0)
        return client_put(c->client, w->key, w->value, CONDITION_NONE, 0, &c->reply, err);
    const int code = client_put_leased(c->client, w->key, w->value, life, terms->condition,
                                       terms->version, &c->reply, err);
    if (code == 0 && terms->group && life.lease == 0)
        number_map_put(&t->leases, terms->group, c->reply.lease);
    return code;
}

/* Sends a single put. If the group's lease has ended, or belongs to another shard, the key begins a
 * new one that ends at the same time. */
static int send_one(struct load_target *t, struct slice writes, const struct load_terms *terms,
                    struct err *err)
{
    struct command_write w;
    ASSERT(command_write_next(&writes, &w));
    const int code = put(t, &w, terms, err);
    if (!terms->group || (code != ERR_LEASE_UNKNOWN && code != ERR_CROSS_SHARD))
        return code;
    number_map_put(&t->leases, terms->group, 0);
    return put(t, &w, terms, err);
}

/* ---- several keys ---- */

static void put_conditions(struct json_writer *w, struct slice writes,
                           const struct load_terms *terms)
{
    bool any = false;
    for (struct command_write write; command_write_next(&writes, &write); terms++) {
        if (terms->condition == CONDITION_NONE)
            continue;
        if (!any)
            json_fields(w, "if", JSON_OPEN_ARRAY);
        json_write_object(w, "key", json_bytes(write.key), "version",
                          JSON_IF_NONZERO(terms->version), "absent",
                          JSON_IF_TRUE(terms->version == 0));
        any = true;
    }
    if (any)
        json_end(w);
}

/* Sends the puts as a transaction, which unlike a batch can give a key a TTL. */
static int send_transaction(struct load_target *t, struct slice writes,
                            const struct load_terms *terms, struct buf *body, struct err *err)
{
    struct command_write write = {.op = COMMAND_PUT};
    struct json_writer *w = JSON_TO(body);
    json_write(w, JSON_OPEN_OBJECT);
    put_conditions(w, writes, terms);
    json_fields(w, "then", JSON_OPEN_ARRAY);
    for (; command_write_next(&writes, &write); terms++) {
        const struct client_life life = life_of(t, terms);
        json_write_object(w, "op", "put", "ttl",
                          JSON_IF(life.ttl_ms, JSON_FORMAT("%" PRIu64 "ms", life.ttl_ms)), "lease",
                          JSON_IF(life.lease, json_decimal(life.lease)), "key",
                          json_bytes(write.key), "value", json_bytes(write.value));
    }
    const int code = json_finish(w);
    return code ? code
                : client_txn_write(t->c->client, write.key, json_contents(body), &t->c->reply, err);
}

/* Records each group's lease from the results of a transaction. The reply to a late retry has no
 * results. The next key of each group then begins another lease, which ends at the same time. */
static void learn_leases(struct load_target *t, const struct load_terms *terms, uint32_t count)
{
    struct reply_txn txn;
    if (reply_txn_decode(ctl_body(t->c), &txn, &(struct err){}) != 0)
        return;
    for (size_t i = 0; i < MIN(txn.count, count); i++)
        if (terms[i].group)
            number_map_put(&t->leases, terms[i].group, txn.results[i].item.lease);
    reply_txn_release(&txn);
}

/* Grants a lease to each group that has none yet and has several keys in this write. Several keys
 * cannot begin one lease in the same write. */
static int grant_shared(struct load_target *t, struct slice writes, const struct load_terms *terms,
                        struct err *err)
{
    struct number_map seen = {};
    struct command_write w;
    int code = 0;
    for (; code == 0 && command_write_next(&writes, &w); terms++) {
        const uint64_t ttl_ms = life_of(t, terms).ttl_ms;
        if (!terms->group || ttl_ms == 0)
            continue;
        if (number_map_get(&seen, terms->group) == 0)
            number_map_put(&seen, terms->group, 1);
        else if ((code = client_lease_grant_for(t->c->client, w.key, ttl_ms, &t->c->reply, err)) ==
                 0)
            number_map_put(&t->leases, terms->group, t->c->reply.lease);
    }
    number_map_release(&seen);
    return code;
}

int load_writes_send(struct load_target *t, struct slice writes, const struct load_terms *terms,
                     uint32_t count, struct err *err)
{
    struct ctl *c = t->c;
    struct buf body;
    bool has_ttl = false, has_groups = false;
    if (count == 1)
        return send_one(t, writes, terms, err);
    if (count > LIMIT_BATCH_WRITES || writes.len > LIMIT_BATCH_BYTES)
        return ERR_TOO_LARGE;
    for (uint32_t i = 0; i < count; i++) {
        has_ttl |= terms[i].ttl_ms > 0;
        has_groups |= terms[i].group > 0;
    }
    const bool is_plain = !has_ttl && !has_groups;
    buf_init(&body, 2 * LIMIT_BATCH_BYTES + LIMIT_BATCH_WRITES * API_BATCH_OP_BYTES);
    ASSERT(!is_plain || api_batch_encode(writes, &body) == 0);
    int code = has_groups ? grant_shared(t, writes, terms, err) : 0;
    if (code == 0)
        code = is_plain ? client_batch(c->client, slice_of(body.data, body.len), &c->reply, err)
                        : send_transaction(t, writes, terms, &body, err);
    if (code == 0 && has_groups)
        learn_leases(t, terms, count);
    buf_release(&body);
    return code;
}
