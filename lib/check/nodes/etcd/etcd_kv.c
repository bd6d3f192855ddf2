/* etcd's KV service: what clients ask, and what must happen. */
#include <string.h>

#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/kv/state.h"

enum { OPERATIONS_MAX = 3, DEPTH_MAX = 2, OVERLAP_MAX = 16 };

/* The fields of a KeyValue, by the names that sorting and comparisons give them. */
static const struct {
    const char *target, *field;
} fields[] = {{"VERSION", "version"},  {"CREATE", "create_revision"},
              {"MOD", "mod_revision"}, {"VALUE", "value"},
              {"KEY", "key"},          {"LEASE", "lease"}};
enum { OF_WRITES, OF_CREATE, OF_MOD, OF_VALUE, OF_KEY, OF_LEASE };

static const struct {
    const char *name, *field;
    int sign;
} filters[] = {{"min_mod_revision", "mod_revision", -1},
               {"max_mod_revision", "mod_revision", 1},
               {"min_create_revision", "create_revision", -1},
               {"max_create_revision", "create_revision", 1}};

static const char *const branches[] = {"success", "failure"};

json_t *etcd_kv(const struct change *row, bool with_value)
{
    json_t *kv = json_object();
    set_string(kv, "key", key_name(row->key));
    set_string(kv, "value", with_value && row->value ? row->value : "");
    set_number(kv, "create_revision", row->created);
    set_number(kv, "mod_revision", row->version);
    set_number(kv, "version", row->writes);
    set_number(kv, "lease", row->lease);
    return kv;
}

uint32_t etcd_span(const json_t *request)
{
    const char *key = string_of(request, "key"), *end = string_of(request, "range_end");
    return *end ? keys_between(key, end) : KEY(key_number(key));
}

/* ---- requests ---- */

uint32_t etcd_draw_span(struct prng *p, uint32_t keys, json_t *request)
{
    int key = key_among(p, keys), end = key + (int)between(p, 1, one_in(p, 2) ? GROUP_KEYS : KEYS);
    int border = (key / BORDER_KEYS + 1) * BORDER_KEYS;
    if (world.plan.layout == LAYOUT_SHARDS && end > border && !one_in(p, 8))
        end = border;
    set_string(request, "key", key_name(key));
    if (one_in(p, 2))
        set_string(request, "range_end", end < KEYS ? key_name(end) : "e");
    return etcd_span(request);
}

static void maybe_flag(struct prng *p, unsigned odds, json_t *request, const char *name)
{
    if (one_in(p, odds))
        set_flag(request, name, true);
}

/* It may lie in a gap, or in the future. */
static uint64_t draw_revision(struct prng *p, uint32_t keys)
{
    uint64_t version = draw_version(p, key_among(p, keys));
    return version < 2 ? 1 : version - 1 + ONE_OF(p, 0, 1, 1, 1, 2, 20);
}

static uint32_t fill_range(struct prng *p, uint32_t keys, json_t *q)
{
    uint32_t span = etcd_draw_span(p, keys, q);
    maybe_flag(p, 2, q, "serializable");
    if (one_in(p, 3))
        return span;
    maybe_flag(p, 5, q, "keys_only");
    maybe_flag(p, 8, q, "count_only");
    if (one_in(p, 2))
        set_number(q, "limit", between(p, 1, 4));
    if (one_in(p, 4))
        set_number(q, "revision", draw_revision(p, span));
    if (one_in(p, 2))
        set_string(q, "sort_order", one_in(p, 3) ? "ASCEND" : "DESCEND");
    if (one_in(p, 2))
        set_string(q, "sort_target", fields[prng_below(p, OF_KEY + 1)].target);
    for (size_t i = 0; i < COUNT(filters); i++)
        if (one_in(p, 8))
            set_number(q, filters[i].name, draw_revision(p, span));
    return span;
}

static uint32_t fill_put(struct prng *p, uint32_t keys, json_t *q)
{
    int key = key_among(p, keys);
    uint64_t lease = draw_lease(p);
    set_string(q, "key", key_name(key));
    maybe_flag(p, 3, q, "prev_kv");
    maybe_flag(p, 8, q, "ignore_value");
    maybe_flag(p, 8, q, "ignore_lease");
    if (!has(q, "ignore_value"))
        set_string(q, "value", draw_value(p, key));
    if (!has(q, "ignore_lease") && lease && one_in(p, 4))
        set_number(q, "lease", lease);
    return KEY(key);
}

static uint32_t fill_delete(struct prng *p, uint32_t keys, json_t *q)
{
    maybe_flag(p, 2, q, "prev_kv");
    return etcd_draw_span(p, keys, q);
}

static uint32_t fill_compare(struct prng *p, uint32_t keys, json_t *q)
{
    static const char *const results[] = {"EQUAL", "EQUAL", "GREATER", "LESS", "NOT_EQUAL"};
    uint32_t span = etcd_draw_span(p, keys, q);
    const struct change *row = present(truth_head(key_among(p, span)));
    uint64_t of = ONE_OF(p, OF_WRITES, OF_CREATE, OF_MOD, OF_VALUE, OF_LEASE);
    json_t *kv = etcd_kv(row && !one_in(p, 4) ? row : &(struct change){}, true);
    set_string(q, "result", results[prng_below(p, COUNT(results))]);
    set_string(q, "target", fields[of].target);
    json_object_set(q, fields[of].field, json_object_get(kv, fields[of].field));
    json_decref(kv);
    return span;
}

/* Adds the keys that a transaction may put and delete. Returns false if it could write one twice. */
static bool writes_once(const json_t *txn, uint32_t *puts, uint32_t *deletes)
{
    bool once = true;
    for (size_t b = 0; b < COUNT(branches); b++) {
        uint32_t all_put = 0, all_deleted = 0;
        EACH_IN(op, txn, branches[b]) {
            const json_t *put = json_object_get(op, "request_put"),
                         *delete = json_object_get(op, "request_delete_range");
            uint32_t p = put ? etcd_span(put) : 0, d = delete ? etcd_span(delete) : 0;
            once &= writes_once(json_object_get(op, "request_txn"), &p, &d);
            once &= !(p & (all_put | all_deleted)) && !(d & all_put);
            all_put |= p;
            all_deleted |= d;
        }
        *puts |= all_put;
        *deletes |= all_deleted;
    }
    return once;
}

static uint32_t fill_txn(struct prng *p, uint32_t keys, json_t *q, bool reads, int depth)
{
    static const struct {
        const char *name;
        uint32_t (*fill)(struct prng *p, uint32_t keys, json_t *q);
    } ops[] = {{"request_range", fill_range},
               {"request_put", fill_put},
               {"request_put", fill_put},
               {"request_delete_range", fill_delete}};
    uint32_t named = 0;
    for (uint64_t count = ONE_OF(p, 0, 1, 1, 2); count > 0; count--) {
        json_t *compare = json_object();
        named |= fill_compare(p, keys, compare);
        append_to(q, "compare", compare);
    }
    for (size_t b = 0; b < COUNT(branches); b++) {
        for (uint64_t count = between(p, b == 0, OPERATIONS_MAX - b); count > 0; count--) {
            uint64_t op = reads ? 0 : prng_below(p, COUNT(ops));
            bool nests = depth < DEPTH_MAX && one_in(p, 8);
            json_t *inner = json_object();
            named |=
                nests ? fill_txn(p, keys, inner, reads, depth + 1) : ops[op].fill(p, keys, inner);
            append_to(q, branches[b],
                      json_pack("{s:o}", nests ? "request_txn" : ops[op].name, inner));
        }
    }
    return named;
}

static bool draw_etcd_range(struct client *c, struct call *call)
{
    call->keys = fill_range(&c->prng, world.plan.keys, call->request);
    call->stale = has(call->request, "serializable");
    return true;
}

static bool is_streamable(const json_t *q)
{
    bool filtered = false;
    for (size_t i = 0; i < COUNT(filters); i++)
        filtered |= has(q, filters[i].name);
    return !filtered && strcmp(string_of(q, "sort_order"), "DESCEND") != 0 &&
           (!has(q, "sort_order") || !has(q, "sort_target") ||
            strcmp(string_of(q, "sort_target"), "KEY") == 0);
}

static bool draw_range_stream(struct client *c, struct call *call)
{
    do {
        json_object_clear(call->request);
        draw_etcd_range(c, call);
    } while (!is_streamable(call->request) && !one_in(&c->prng, 6));
    return true;
}

static bool draw_put(struct client *c, struct call *call)
{
    call->keys = fill_put(&c->prng, world.plan.keys, call->request);
    return call->writes = true;
}

static bool draw_delete(struct client *c, struct call *call)
{
    call->keys = fill_delete(&c->prng, world.plan.keys, call->request);
    return call->writes = true;
}

/* A transaction is serializable if all of its operations are serializable ranges. */
static bool draw_txn(struct client *c, struct call *call)
{
    struct prng *p = &c->prng;
    uint32_t keys = draw_neighbours(p), puts, deletes;
    bool reads = one_in(p, 4);
    do {
        puts = deletes = 0;
        json_object_clear(call->request);
        call->keys = fill_txn(p, keys, call->request, reads, 0);
    } while (!writes_once(call->request, &puts, &deletes) && !one_in(p, 20));
    call->writes = (puts | deletes) != 0;
    call->stale = true;
    for (size_t b = 0; b < COUNT(branches); b++)
        EACH_IN(op, call->request, branches[b])
            call->stale &= has(json_object_get(op, "request_range"), "serializable");
    return true;
}

static bool draw_compact(struct client *c, struct call *call)
{
    set_number(call->request, "revision", draw_revision(&c->prng, world.plan.keys));
    maybe_flag(&c->prng, 2, call->request, "physical");
    return call->writes = true;
}

/* Half of the writers read from the same member at once, before it can have applied much more. */
static void follow_etcd_write(struct client *c, const struct call *call)
{
    if (!call_succeeded(call))
        return;
    int key = key_among(&c->prng, call->keys);
    hear_version(key, call->version);
    if (one_in(&c->prng, 2))
        return;
    struct call *read = call_new(c, kind_named("etcd range"));
    read->request = json_pack("{s:s,s:b}", "key", key_name(key), "serializable", true);
    read->node = call->node;
    read->keys = KEY(key);
    read->stale = true;
    call_attempt(c, read);
}

/* ---- the model ---- */

struct run {
    struct sketch *d;
    uint64_t now;      /* the revision of the state before the call */
    const char *error; /* the first one */
};

static json_t *fail(struct run *r, const char *error)
{
    r->error = r->error ? r->error : error;
    return json_object();
}

static bool reply_is(const struct sketch *d, const char *error)
{
    return strcmp(string_of(d->reply, "error"), error) == 0;
}

static const char *field_of(const char *target, size_t usual)
{
    for (size_t i = 0; i < COUNT(fields); i++)
        if (strcmp(fields[i].target, target) == 0)
            return fields[i].field;
    return fields[usual].field;
}

static int order_of(const json_t *a, const json_t *b, const char *field)
{
    uint64_t x = number_of(a, field), y = number_of(b, field);
    return x != y ? (x < y ? -1 : 1) : strcmp(string_of(a, field), string_of(b, field));
}

/* A standby shows a state of its source, but has a history of its own. */
static bool is_compacted(const struct sketch *d, uint64_t at)
{
    const struct cluster *own = d->call->node->cluster;
    bool on_standby = world.plan.layout == LAYOUT_MIRROR && d->call->stale;
    if (on_standby && reply_is(d, "compacted") && own->commit_count > 0 &&
        at < cluster_latest(own)->compacted)
        return true;
    return !(on_standby && own != d->commit->cluster) && at < d->commit->compacted;
}

static bool passes_filters(const json_t *kv, const json_t *q)
{
    for (size_t i = 0; i < COUNT(filters); i++) {
        uint64_t bound = number_of(q, filters[i].name), value = number_of(kv, filters[i].field);
        if (bound > 0 && (filters[i].sign < 0 ? value < bound : value > bound))
            return false;
    }
    return true;
}

/* Rows that are equal in the sort target stay in key order. */
static void insert_sorted(json_t *kvs, json_t *kv, const json_t *q)
{
    const char *field = field_of(string_of(q, "sort_target"), OF_KEY);
    int sign = strcmp(string_of(q, "sort_order"), "DESCEND") == 0 ? -1 : 1;
    size_t at = json_array_size(kvs);
    while (at > 0 && sign * order_of(json_array_get(kvs, at - 1), kv, field) > 0)
        at--;
    json_array_insert(kvs, at, kv);
}

static json_t *run_range(struct run *r, const json_t *q)
{
    uint64_t at = number_of(q, "revision"), limit = number_of(q, "limit"), count = 0;
    uint32_t span = etcd_span(q);
    /* A range of several shards may be refused for its revision first. */
    r->d->needed |= has(r->d->reply, "error") && (span & r->d->state->owned) ? 0 : span;
    if (at > r->now)
        return fail(r, "future_version");
    if (at > 0 && is_compacted(r->d, at))
        return fail(r, "compacted");
    json_t *kvs = json_array(), *reply = json_pack("{s:o}", "kvs", kvs);
    EACH_KEY(k, span) {
        const struct change *row =
            at > 0 ? present(change_at(r->d->state->rows[k], at)) : sketch_get(r->d, k);
        json_t *kv = row ? etcd_kv(row, true) : nullptr;
        if (kv && !has(q, "count_only") && passes_filters(kv, q))
            insert_sorted(kvs, kv, q);
        count += row != nullptr;
        json_decref(kv);
    }
    set_number(reply, "count", count);
    set_flag(reply, "more", limit > 0 && json_array_size(kvs) > limit);
    while (limit > 0 && json_array_size(kvs) > limit)
        json_array_remove(kvs, limit);
    EACH_IN(kv, reply, has(q, "keys_only") ? "kvs" : "")
        json_object_del(kv, "value");
    return reply;
}

/* A key's own lease ends when the key is deleted or leaves it. */
static bool lease_has_ended(const struct sketch *d, uint64_t lease)
{
    bool ended = !snapshot_lease(d->state, lease);
    EACH_KEY(k, reply_is(d, "lease_unknown") ? d->changed : 0)
        ended |= present(d->state->rows[k]) && d->state->rows[k]->lease == lease;
    return ended;
}

static json_t *run_put(struct run *r, const json_t *q)
{
    int key = key_number(string_of(q, "key"));
    const struct change *row = sketch_get(r->d, key);
    bool keeps_value = has(q, "ignore_value"), keeps_lease = has(q, "ignore_lease");
    if (!row && (keeps_value || keeps_lease))
        return fail(r, "not_found");
    uint64_t lease = keeps_lease ? row->lease : number_of(q, "lease");
    if (lease && lease_has_ended(r->d, lease))
        return fail(r, "lease_unknown");
    json_t *reply =
        json_pack("{s:o*}", "prev_kv", row && has(q, "prev_kv") ? etcd_kv(row, true) : nullptr);
    sketch_put(r->d, key, keeps_value ? row->value : string_of(q, "value"), lease);
    return reply;
}

static json_t *run_delete(struct run *r, const json_t *q)
{
    json_t *reply = json_object();
    uint64_t deleted = 0;
    EACH_KEY(k, etcd_span(q)) {
        const struct change *row = sketch_get(r->d, k);
        if (row && has(q, "prev_kv"))
            append_to(reply, "prev_kvs", etcd_kv(row, true));
        deleted += sketch_delete(r->d, k);
    }
    set_number(reply, "deleted", deleted);
    return reply;
}

static bool relation_holds(const json_t *compare, const char *field, const struct change *row)
{
    const char *result = string_of(compare, "result");
    json_t *kv = row ? etcd_kv(row, true) : nullptr;
    int order = order_of(kv, compare, field);
    json_decref(kv);
    return result[0] == 'E'   ? order == 0
           : result[0] == 'G' ? order > 0
           : result[0] == 'L' ? order < 0
                              : order != 0;
}

/* A comparison sees the state before the transaction, even in a nested one. It must hold for each key of its
 * range. Without any key, the numbers are 0 and a comparison of the value fails. */
static bool compare_holds(struct run *r, const json_t *compare)
{
    const char *field = field_of(string_of(compare, "target"), OF_WRITES);
    bool all = true, any = false;
    r->d->needed |= etcd_span(compare);
    EACH_KEY(k, etcd_span(compare)) {
        const struct change *row = present(r->d->state->rows[k]);
        all &= !row || relation_holds(compare, field, row);
        any |= row != nullptr;
    }
    return any ? all : field != fields[OF_VALUE].field && relation_holds(compare, field, nullptr);
}

typedef json_t *operation(struct run *r, const json_t *q);

static json_t *run_txn(struct run *r, const json_t *q)
{
    static const struct {
        const char *request, *response;
        operation *run;
    } ops[] = {{"request_range", "response_range", run_range},
               {"request_put", "response_put", run_put},
               {"request_delete_range", "response_delete_range", run_delete},
               {"request_txn", "response_txn", run_txn}};
    bool held = true;
    EACH_IN(compare, q, "compare")
        held &= compare_holds(r, compare);
    json_t *reply = json_pack("{s:b}", "succeeded", held);
    EACH_IN(op, q, branches[!held]) {
        size_t i = 0;
        while (!has(op, ops[i].request))
            i++;
        json_t *response = ops[i].run(r, json_object_get(op, ops[i].request));
        uint64_t revision = ops[i].run == run_txn                     ? 0
                            : r->d->changed || !r->d->commit->changed ? r->d->commit->version
                                                                      : r->now;
        json_object_set_new(response, "header",
                            json_pack("{s:I}", "revision", (json_int_t)revision));
        append_to(reply, "responses", json_pack("{s:o}", ops[i].response, response));
    }
    return reply;
}

static json_t *run_checked_txn(struct run *r, const json_t *q)
{
    uint32_t puts = 0, deletes = 0;
    return writes_once(q, &puts, &deletes) ? run_txn(r, q) : fail(r, "conflict");
}

static json_t *run_compact(struct run *r, const json_t *q)
{
    uint64_t revision = number_of(q, "revision");
    if (revision <= r->d->state->compaction)
        return fail(r, "compacted");
    if (revision > r->now)
        return fail(r, "future_version");
    r->d->unfit |= r->d->commit->after->compaction != revision;
    return json_object();
}

bool etcd_is_outdated(const struct sketch *d)
{
    const struct cluster *c = d->commit->cluster;
    size_t next = d->commit->index - c->commits[0]->index + 1;
    return next < c->commit_count && c->commits[next]->known_at < d->call->sent_at &&
           world.plan.layout != LAYOUT_MIRROR;
}

static bool reads_up_to(const json_t *q, uint64_t revision)
{
    bool reads = has(q, "key") && has(q, "revision") && number_of(q, "revision") <= revision;
    for (size_t b = 0; b < COUNT(branches); b++)
        EACH_IN(op, q, branches[b])
            reads |= reads_up_to(json_object_iter_value(json_object_iter(op)), revision);
    return reads;
}

static bool puts_with_lease(const json_t *q)
{
    bool puts = has(q, "lease");
    for (size_t b = 0; b < COUNT(branches); b++)
        EACH_IN(op, q, branches[b])
            puts |= puts_with_lease(json_object_iter_value(json_object_iter(op)));
    return puts;
}

/* A revision from before a cluster got any key of the call counts as compacted, in whichever branch it is. */
static bool precedes_hand_over(const struct sketch *d)
{
    bool inherits = truth_sharded() || d->commit->cluster->number > 0;
    bool names_lease = puts_with_lease(d->request); /* which belongs to some other key */
    EACH_KEY(k, inherits ? (names_lease ? ALL_KEYS : d->call->keys) & d->state->owned : 0)
        if (reads_up_to(d->request, truth_gained(d->commit, k)))
            return true;
    return false;
}

static unsigned spans_over(const json_t *q, int key)
{
    unsigned count = has(q, "range_end") && (etcd_span(q) & KEY(key));
    EACH_IN(compare, q, "compare")
        count += spans_over(compare, key);
    for (size_t b = 0; b < COUNT(branches); b++)
        EACH_IN(op, q, branches[b])
            count += spans_over(json_object_iter_value(json_object_iter(op)), key);
    return count;
}

/* Returns the most keys that the ranges of the request can pass, in whichever branches. A key that the
 * request overwrites is passed in its old and its new state. */
static unsigned keys_passed(const struct sketch *d)
{
    uint32_t puts = 0, deletes = 0;
    unsigned count = 0;
    writes_once(d->request, &puts, &deletes);
    EACH_KEY(k, d->call->keys)
        count += spans_over(d->request, k) * (!!present(d->state->rows[k]) + (puts >> k & 1));
    return count;
}

/* Returns the reply that the model expects for an operation. The narrow limit on ranges applies to
 * writes while a disk is short of space. Even a serializable read asks the leader before it calls a
 * revision a future one. */
static json_t *model_of(struct sketch *d, operation *run)
{
    struct run r = {d, .now = d->commit->version -
                              (d->state == d->commit->before && !d->commit->unversioned)};
    json_t *reply = run(&r, d->request);
    bool limited = d->call->writes && disk_was_full();
    /* A write first counts its ranges of the past, in both branches. */
    bool tried = world.plan.small && d->call->writes && reads_up_to(d->request, UINT64_MAX);
    if (limited && reply_is(d, "too_large") && (tried || keys_passed(d) > limits_range_rows()))
        r.error = "too_large";
    if (reply_is(d, "compacted") && precedes_hand_over(d))
        r.error = "compacted";
    EACH_KEY(k, reply_is(d, "too_large") ? d->call->keys : 0)
        r.error = spans_over(d->request, k) > OVERLAP_MAX ? "too_large" : r.error;
    if (!r.error)
        return reply;
    json_decref(reply);
    json_t *refusal = sketch_refuse(d, r.error);
    d->unfit =
        d->state == d->commit->before || (reply_is(d, "future_version") && etcd_is_outdated(d));
    return refusal;
}

static json_t *model_range(struct sketch *d)
{
    return model_of(d, run_range);
}

/* A stream is in the order of the keys, whatever its sort target is. */
static json_t *run_range_stream(struct run *r, const json_t *q)
{
    json_t *unsorted = json_deep_copy(q);
    json_object_del(unsorted, "sort_target");
    return run_range(r, unsorted);
}

static json_t *model_range_stream(struct sketch *d)
{
    return is_streamable(d->request) ? model_of(d, run_range_stream)
                                     : sketch_refuse(d, "unimplemented");
}

static json_t *model_put(struct sketch *d)
{
    return model_of(d, run_put);
}

static json_t *model_delete(struct sketch *d)
{
    return model_of(d, run_delete);
}

static json_t *model_txn(struct sketch *d)
{
    return model_of(d, run_checked_txn);
}

static json_t *model_compact(struct sketch *d)
{
    return model_of(d, run_compact);
}

const struct kind etcd_kv_kinds[] = {
    {"etcd range", 8, BY_ETCD, ETCD("KV/Range"), nullptr, draw_etcd_range, model_range,
     .follow = nullptr},
    {"etcd range stream", 3, 1 << API_BY_ETCD_GRPC, ETCD("KV/RangeStream"), nullptr,
     draw_range_stream, model_range_stream, .endless = true},
    {"etcd put", 6, BY_ETCD, ETCD("KV/Put"), nullptr, draw_put, model_put,
     .follow = follow_etcd_write},
    {"etcd delete", 2, BY_ETCD, ETCD("KV/DeleteRange"), nullptr, draw_delete, model_delete,
     .follow = follow_etcd_write},
    {"etcd txn", 6, BY_ETCD, ETCD("KV/Txn"), nullptr, draw_txn, model_txn,
     .follow = follow_etcd_write},
    {"etcd compaction", 1, BY_ETCD, ETCD("KV/Compact"), nullptr, draw_compact, model_compact,
     .follow = nullptr},
    {},
};
