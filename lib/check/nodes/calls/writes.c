/* Puts, deletes, additions, batches, transactions and range deletes: what clients ask, and what must happen. */
#include <errno.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>

#include "lib/api/types.h"
#include "lib/check/nodes/client/client_internal.h"

enum { OPERATIONS_MAX = 4, COUNTER_BYTES_MAX = 48 /* with the spaces around it */ };

/* ---- conditions ---- */

static bool holds(const struct change *row, const json_t *condition)
{
    if (has(condition, "version"))
        return (row ? row->version : 0) == number_of(condition, "version");
    if (has(condition, "value"))
        return row && strcmp(row->value, string_of(condition, "value")) == 0;
    return has(condition, "present") == (row != nullptr);
}

/* HTTP lists all that was checked, and gRPC what did not hold. Returns whether all of the list hold. */
static bool check_list(struct sketch *d, const char *list, const char *label, json_t *refusal)
{
    bool all = true;
    EACH_IN(condition, d->request, list) {
        const struct change *row = sketch_get(d, key_number(string_of(condition, "key")));
        const char *before = string_of(refusal, "found");
        json_int_t version = row ? (json_int_t)row->version : 0;
        bool held = holds(row, condition);
        all &= held;
        if (d->http)
            append_to(refusal, "found",
                      json_pack("{s:s,s:I,s:b,s:b}", "key", string_of(condition, "key"), "version",
                                version, "held", held, "fence", label[0] == 'f'));
        else if (!held)
            set_string(refusal, "found",
                       text("%s%s%s[%zu]=%lld", before, *before ? "," : "", label, i_, version));
    }
    return all;
}

bool addition_keeps_lease(const json_t *o)
{
    return has(o, "by") && !has(o, "lease") && (!has(o, "keep_lease") || flag_of(o, "keep_lease"));
}

static bool finds_lease(struct sketch *d, const json_t *o)
{
    const struct change *row =
        addition_keeps_lease(o) ? sketch_get(d, key_number(string_of(o, "key"))) : nullptr;
    return row && row->lease;
}

/* Returns whether the refusal upgrade_pending is justified. Before format 7, a write with a session
 * cannot keep a lease, whichever branch would run. */
static bool lacks_format(struct sketch *d)
{
    if (world.plan.format >= STATE_FORMAT_7 || !has(d->request, "client") ||
        strcmp(string_of(d->reply, "error"), "upgrade_pending") != 0)
        return false;
    bool found = finds_lease(d, d->request);
    EACH_IN(o, d->request, "then_ops")
        found |= finds_lease(d, o);
    EACH_IN(o, d->request, "else_ops")
        found |= finds_lease(d, o);
    return found;
}

json_t *model_conditions(struct sketch *d, bool *held)
{
    json_t *refusal = sketch_refuse(d, "precondition_failed");
    const json_t *q = d->request;
    bool fenced = check_list(d, "fences", "fence", refusal), own = true;
    *held = check_list(d, "if_all", "if", refusal);
    if (has(q, "if_version") || has(q, "if_absent")) {
        const struct change *row = sketch_get(d, key_number(string_of(q, "key")));
        own = (row ? row->version : 0) == number_of(q, "if_version");
        json_int_t version = row ? (json_int_t)row->version : 0;
        set_number(refusal, "version", own ? 0 : (uint64_t)version);
        if (d->http && (has(q, "fences") || has(q, "by") || has(q, "lease") ||
                        has(q, "ttl_ms"))) /* it is a transaction */
            append_to(refusal, "found",
                      json_pack("{s:s,s:I,s:b}", "key", string_of(q, "key"), "version", version,
                                "held", own));
    }
    if (fenced && own && (*held || has(q, "else_ops") || has(q, "else_nothing"))) {
        json_decref(refusal);
        return lacks_format(d) ? sketch_refuse(d, "upgrade_pending") : nullptr;
    }
    if (has(d->reply, "results_gone") ||
        (has(q, "client") && !d->http && !has(d->reply, "found"))) {
        json_object_del(refusal, "found");
        set_flag(refusal, "results_gone", d->http);
    }
    return refusal;
}

/* ---- operations ---- */

static bool parse_counter(const char *value, int64_t *out)
{
    char *end;
    errno = 0;
    *out = strtoll(value, &end, 10);
    return *value && !*end && errno == 0 && end - value <= COUNTER_BYTES_MAX;
}

/* Runs an operation with the fields of Operation. Returns its Result, or a refusal. */
static json_t *operate(struct sketch *d, const char *op, const json_t *o)
{
    int key = key_number(string_of(o, "key"));
    const struct change *row = sketch_get(d, key);
    const char *value = string_of(o, "value");
    uint64_t lease = number_of(o, "lease");
    int64_t sum = 0;
    json_t *result;
    if (strcmp(op, "ADD") == 0) {
        if (row && !parse_counter(row->value, &sum))
            return sketch_refuse(d, "not_a_number");
        if (ckd_add(&sum, sum, (int64_t)number_of(o, "by")))
            return sketch_refuse(d, "overflow");
        value = text("%" PRId64, sum);
    }
    const bool keeps_lease = row && finds_lease(d, o);
    if (keeps_lease)
        lease = row->lease;
    bool ended = lease && !keeps_lease && !snapshot_lease(d->state, lease);
    EACH_KEY(k,
             lease && strcmp(string_of(d->reply, "error"), "lease_unknown") == 0 ? d->changed : 0)
        ended |= present(d->state->rows[k]) &&
                 d->state->rows[k]->lease == lease; /* it may be that key's own */
    if (ended)
        return sketch_refuse(d, "lease_unknown");
    if (strcmp(op, "GET") == 0) {
        result = row ? item_of(row, true) : json_object();
        set_flag(result, "found", row != nullptr);
    } else if (strcmp(op, "DELETE") == 0) {
        result = json_pack("{s:b,s:I,s:I}", "deleted", sketch_delete(d, key), "version",
                           (json_int_t)d->commit->version, "timestamp",
                           (json_int_t)d->commit->timestamp);
    } else {
        result = item_of(sketch_put(d, key, value,
                                    has(o, "ttl_ms") && !keeps_lease
                                        ? sketch_own_lease(d, key, number_of(o, "ttl_ms"))
                                        : lease),
                         op[0] == 'A');
    }
    if (strcmp(op, "PUT") == 0) {
        json_object_del(result, "created");
        json_object_del(result, "writes");
    }
    set_string(result, "key", key_name(key));
    return result;
}

json_t *model_written(const struct sketch *d, json_t *reply)
{
    if (!has(d->reply, "results_gone") || has(reply, "error") ||
        !(has(d->request, "client") || world.plan.memory_limit > 0 ||
          /* The results are read within the timeout of the call. */
          (d->call->timeout_ms > 0 &&
           d->call->ended_at >= d->call->sent_at + d->call->timeout_ms * OS_MS) ||
          /* A leader that the change removes can no longer read the results, nor can a quarantined one. */
          d->commit->after->members->configuration.joint ||
          cluster_has_diverged(d->commit->cluster)))
        return reply;
    json_t *rest = json_pack("{s:b}", "results_gone", true);
    set_number(rest, "version", d->commit->version);
    set_number(rest, "timestamp", has(d->reply, "timestamp") ? d->commit->timestamp : 0);
    set_flag(rest, "succeeded", flag_of(reply, "succeeded"));
    json_decref(reply);
    return rest;
}

/* ---- single keys ---- */

static void draw_life(struct prng *p, json_t *o)
{
    uint64_t lease = draw_lease(p);
    if (one_in(p, 8))
        set_number(o, "ttl_ms", between(p, 1000, 3000));
    else if (lease && one_in(p, 4))
        set_number(o, "lease", lease);
}

static json_t *draw_operation(struct prng *p, const char *op, int key)
{
    json_t *o = json_pack("{s:s}", "key", key_name(key));
    if (op[0] == 'P')
        set_string(o, "value", draw_value(p, key));
    if (op[0] == 'A')
        set_number(o, "by", between(p, 0, 12) - 3);
    if (op[0] == 'P' || op[0] == 'A')
        draw_life(p, o);
    return o;
}

static bool draw_single(struct client *c, struct call *call, const char *op)
{
    struct prng *p = &c->prng;
    int key = draw_key(p);
    key = op[0] == 'A' && !one_in(p, 10) ? key - key % GROUP_KEYS + COUNTER_KEY : key;
    call->request = draw_operation(p, op, key);
    call->keys = KEY(key);
    call->writes = true;
    uint64_t version = draw_version(p, key);
    if (version > 0 && one_in(p, 4))
        set_number(call->request, "if_version", version);
    else if (op[0] != 'D' && call->protocol == API_BY_GRPC && one_in(p, 12))
        set_number(call->request, "if_version", 0);
    else if (op[0] != 'D' && one_in(p, 6))
        set_flag(call->request, "if_absent", true);
    draw_fences(c, call);
    return true;
}

static bool draw_put(struct client *c, struct call *call)
{
    return draw_single(c, call, "PUT");
}

static bool draw_delete(struct client *c, struct call *call)
{
    return draw_single(c, call, "DELETE");
}

/* The console's route takes only the key in its query, so there is no lease, and the timeout is the default. */
static bool draw_for_console(struct client *c, struct call *call, const char *op)
{
    draw_single(c, call, op);
    json_object_del(call->request, "lease");
    json_object_del(call->request, "ttl_ms");
    call->timeout_ms = API_TIMEOUT_DEFAULT_MS;
    return true;
}

static bool draw_console_put(struct client *c, struct call *call)
{
    return draw_for_console(c, call, "PUT");
}

static bool draw_console_delete(struct client *c, struct call *call)
{
    return draw_for_console(c, call, "DELETE");
}

static void without_timeout(json_t *fields)
{
    json_object_del(fields, "timeout");
}

static bool draw_add(struct client *c, struct call *call)
{
    draw_single(c, call, "ADD");
    if (!has(call->request, "lease") && one_in(&c->prng, 3))
        set_flag(call->request, "keep_lease", one_in(&c->prng, 2));
    return true;
}

json_t *model_single(struct sketch *d)
{
    const char *op = has(d->request, "by") ? "ADD" : has(d->request, "value") ? "PUT" : "DELETE";
    bool held;
    json_t *reply = model_conditions(d, &held);
    reply = reply ? reply : operate(d, op, d->request);
    if (!d->http)
        json_object_del(reply, "key");
    if (op[0] == 'D')
        json_object_del(reply, "timestamp");
    if (!d->http && has(reply, "value"))
        set_number(reply, "value", (uint64_t)strtoll(string_of(reply, "value"), nullptr, 10));
    return model_written(d, reply);
}

void follow_write(struct client *c, const struct call *call)
{
    int key = key_number(string_of(call->request, "key"));
    if (!call_succeeded(call))
        return;
    hear_version(key, call->version);
    hear_lease(number_of(call->reply, "lease"));
    EACH_IN(result, call->reply, "results") {
        hear_version(key_number(string_of(result, "key")), number_of(result, "version"));
        hear_lease(number_of(result, "lease"));
    }
    if (key >= 0 &&
        (has(call->request, "value") || has(call->request, "by") || has(call->reply, "deleted"))) {
        c->last_write = c->old_writes[prng_below(&c->prng, OLD_WRITES)] = call;
        c->last_key = key;
    }
    misuse_session(c, call);
}

/* ---- transactions and batches ---- */

static void draw_branch(struct prng *p, struct call *call, const char *list, uint32_t keys,
                        bool reads)
{
    static const char *const ops[] = {"GET", "PUT", "PUT", "DELETE", "ADD"};
    uint32_t written = 0;
    for (uint64_t count = between(p, 1, OPERATIONS_MAX); count > 0; count--) {
        int key = key_among(p, keys);
        const char *op = reads || (written & KEY(key))
                             ? "GET"
                             : ops[prng_below(p, COUNT(ops) - (key % GROUP_KEYS != COUNTER_KEY))];
        json_t *o = draw_operation(p, op, key);
        set_string(o, "op", op);
        append_to(call->request, list, o);
        written |= op[0] != 'G' ? KEY(key) : 0;
        call->keys |= KEY(key);
    }
    call->writes |= written != 0;
}

static void draw_condition(struct prng *p, struct call *call, int key)
{
    json_t *condition = json_pack("{s:s}", "key", key_name(key));
    const struct change *row = present(truth_head(key));
    switch (prng_below(p, 5)) {
    case 0: set_flag(condition, "absent", true); break;
    case 1: set_flag(condition, "present", true); break;
    case 2: set_string(condition, "value", row ? row->value : ""); break;
    default: set_number(condition, "version", draw_version(p, key)); break;
    }
    append_to(call->request, "if_all", condition);
    call->keys |= KEY(key);
}

static bool draw_txn(struct client *c, struct call *call)
{
    struct prng *p = &c->prng;
    uint32_t keys = draw_neighbours(p);
    bool reads = one_in(p, 5);
    for (uint64_t count = ONE_OF(p, 0, 1, 1, 2); count > 0; count--)
        draw_condition(p, call, key_among(p, keys));
    draw_branch(p, call, "then_ops", keys, reads);
    if (has(call->request, "if_all") && one_in(p, 2))
        draw_branch(p, call, "else_ops", keys, reads);
    else if (has(call->request, "if_all") && one_in(p, 2))
        set_flag(call->request, "else_nothing", true);
    (call->writes ? draw_fences : draw_consistency)(c, call);
    return true;
}

static json_t *model_txn(struct sketch *d)
{
    static const char *const lists[] = {"then_ops", "else_ops"};
    bool held;
    json_t *reply = model_conditions(d, &held);
    if (reply)
        return reply;
    reply = json_pack("{s:b,s:I}", "succeeded", held, "version", (json_int_t)d->commit->version);
    EACH_IN(o, d->request, lists[!held]) {
        const char *op = string_of(o, "op");
        json_t *result = operate(d, op, o);
        if (has(result, "error")) {
            json_decref(reply);
            return result;
        }
        set_string(result, "op", op);
        if (d->http && (op[0] == 'P' || op[0] == 'D'))
            json_object_del(result, "timestamp");
        if (d->http && op[0] == 'D')
            json_object_del(result, "version");
        append_to(reply, "results", result);
    }
    return model_written(d, reply);
}

static json_t *operations_for_http(json_t *list)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        json_t *o = json_array_get(list, i);
        char op = string_of(o, "op")[0];
        set_string(o, "op", op == 'P' ? "put" : op == 'D' ? "delete" : op == 'A' ? "add" : "get");
        if (has(o, "lease"))
            set_string(o, "lease", text("%" PRIu64, number_of(o, "lease")));
        if (has(o, "ttl_ms"))
            set_string(o, "ttl", text("%" PRIu64 "ms", number_of(o, "ttl_ms")));
        json_object_del(o, "ttl_ms");
    }
    return list;
}

static void txn_for_http(json_t *fields)
{
    static const char *const names[][2] = {
        {"if_all", "if"}, {"then_ops", "then"}, {"else_ops", "else"}, {"ops", "ops"}};
    json_t *body = json_object();
    for (size_t i = 0; i < COUNT(names); i++) {
        json_t *list = json_object_get(fields, names[i][0]);
        if (list)
            json_object_set(body, names[i][1], i > 0 ? operations_for_http(list) : list);
        json_object_del(fields, names[i][0]);
    }
    if (json_object_del(fields, "else_nothing") == 0)
        json_object_set_new(body, "else", json_array());
    json_object_set_new(fields, "body", body);
}

static bool draw_batch(struct client *c, struct call *call)
{
    struct prng *p = &c->prng;
    uint32_t keys = draw_neighbours(p);
    for (uint64_t count = between(p, 1, 2 * OPERATIONS_MAX); count > 0 && keys != call->keys;
         count--) {
        int key = key_among(p, keys & ~call->keys);
        json_t *o =
            json_pack("{s:s,s:s}", "op", one_in(p, 3) ? "DELETE" : "PUT", "key", key_name(key));
        if (string_of(o, "op")[0] == 'P')
            set_string(o, "value", draw_value(p, key));
        append_to(call->request, "ops", o);
        call->keys |= KEY(key);
    }
    call->writes = true;
    draw_fences(c, call);
    return true;
}

static json_t *model_batch(struct sketch *d)
{
    bool held;
    json_t *reply = model_conditions(d, &held);
    if (reply)
        return reply;
    reply = json_pack("{s:I,s:I}", "version", (json_int_t)d->commit->version, "timestamp",
                      (json_int_t)d->commit->timestamp);
    EACH_KEY(k, d->call->keys) {
        EACH_IN(o, d->request, "ops") {
            if (key_number(string_of(o, "key")) != k)
                continue;
            if (!has(o, "value")) {
                append_to(
                    reply, "deletes",
                    json_pack("{s:s,s:b}", "key", key_name(k), "deleted", sketch_delete(d, k)));
                continue;
            }
            sketch_put(d, k, string_of(o, "value"), 0);
            set_number(reply, "puts", number_of(reply, "puts") + 1);
        }
    }
    return model_written(d, reply);
}

/* ---- range deletes ---- */

static bool draw_delete_range(struct client *c, struct call *call)
{
    call->keys = draw_range(&c->prng, call->request);
    if (has(call->request, "prefix") && !string_of(call->request, "prefix")[0]) {
        json_object_del(call->request, "prefix"); /* a delete may not have an empty prefix */
        set_string(call->request, "start", "\x01");
    }
    call->writes = true;
    call->repeatable = world.plan.layout == LAYOUT_SHARDS;
    if (!call->repeatable)
        draw_fences(c, call);
    return call->keys != 0;
}

/* In a sharded store it deletes between two borders, which the node takes from a map that may be out of date. */
static json_t *model_delete_range(struct sketch *d)
{
    uint32_t range = range_of(d->request), keys = range & d->state->owned,
             changed = d->commit->changed & keys;
    uint64_t deleted = 0, found = 0;
    bool held;
    json_t *reply = model_conditions(d, &held);
    if (reply)
        return reply;
    uint32_t always = 0, ever;
    if (truth_sharded()) {
        int first = changed ? __builtin_ctz(changed) / BORDER_KEYS * BORDER_KEYS : 0;
        int after = changed ? __builtin_clz(changed) / BORDER_KEYS * BORDER_KEYS : 0;
        keys = changed ? range & ALL_KEYS << first & ALL_KEYS >> after : 0;
        judge_presence(d->call, &always, &ever);
    } else {
        keys = range;
    }
    /* The rows of indexes can end it at any key. */
    bool indexed = limit_is_small("index_rows_step") && changed &&
                   json_array_size(d->state->facts->indexes) > 0;
    unsigned most = indexed ? (unsigned)__builtin_popcount(changed) : KEYS;
    most = most < limits_range_rows() ? most : limits_range_rows();
    EACH_KEY(k, keys)
        if (sketch_get(d, k) && found++ < most)
            deleted += sketch_delete(d, k);
    reply = json_pack("{s:I,s:I}", "deleted", (json_int_t)deleted, "version",
                      (json_int_t)d->commit->version);
    set_flag(reply, "more",
             found > deleted || (always & range) || (truth_sharded() && flag_of(d->reply, "more")));
    return model_written(d, reply);
}

const struct kind write_kinds[] = {
    {"put", 10, BY_NATIVE, NATIVE("Put"), "PUT /kv/{key}", draw_put, model_single, follow_write,
     .sessions = true},
    {"delete", 3, BY_NATIVE, NATIVE("Delete"), "DELETE /kv/{key}", draw_delete, model_single,
     follow_write, .sessions = true},
    {"add", 4, BY_NATIVE, NATIVE("Add"), "POST /kv/{key}", draw_add, model_single, follow_write,
     .sessions = true},
    {"console put", 1, BY_HTTP, nullptr, "PUT /debug/kv", draw_console_put, model_single,
     follow_write, .for_http = without_timeout},
    {"console delete", 1, BY_HTTP, nullptr, "DELETE /debug/kv", draw_console_delete, model_single,
     follow_write, .for_http = without_timeout},
    {"txn", 6, BY_NATIVE, NATIVE("Txn"), "POST /txn", draw_txn, model_txn, follow_write,
     .sessions = true, .has_mode = true, .for_http = txn_for_http},
    {"batch", 3, BY_HTTP, nullptr, "POST /batch", draw_batch, model_batch, .sessions = true,
     .for_http = txn_for_http},
    {"range delete", 2, BY_NATIVE, NATIVE("DeleteRange"), "DELETE /kv", draw_delete_range,
     model_delete_range, .sessions = true},
    {.name = nullptr},
};
