/* The calls of etcd's API that concern one member's data: Defragment, the hashes, and Snapshot. */
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/sha256.h"
#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"
#include "lib/etcd_files/bolt_read.h"
#include "lib/net/grpc/protobuf.h"

enum { SNAPSHOT_US = 3000000, BOLT_PAGE_BYTES = 4096, REVISION_BYTES = 17, RANGE_RESPONSE_KVS = 2 };
enum {
    AUTH_RESPONSE_LIST = 2,
    USER_ROLES = 3,
    ROLE_PERMISSIONS = 2
}; /* fields of etcd's messages */

/* ---- Defragment ---- */

static bool draw_local(struct client *, struct call *call)
{
    return call->stale = true;
}

/* Defragment and Snapshot open the file again and read all of it, so they may be the first to find damage. */
bool etcd_maintenance_meets_damage(const struct call *call)
{
    return (call->kind == kind_named("etcd defragment") ||
            call->kind == kind_named("etcd snapshot")) &&
           damage_of(call->node)->id != 0 && call->message && strstr(call->message, "kv.");
}

static void check_defragment(struct client *, const struct call *call)
{
    if (json_object_size(call->reply) > 0 && !etcd_maintenance_meets_damage(call))
        violated(PROMISE_PROTOCOL, ALL_KEYS, "%s; but its files can shrink", call_shown(call));
}

/* ---- Hash and HashKV ---- */

static bool draw_hash_kv(struct client *c, struct call *call)
{
    const struct commit *latest = cluster_latest(call->node->cluster);
    if (latest && latest->version > 8 && !one_in(&c->prng, 3))
        set_number(call->request, "revision", latest->version + 1 - prng_below(&c->prng, 8));
    return call->stale = true;
}

static uint64_t revision_of(const struct call *call)
{
    return has(call->request, "revision") ? number_of(call->request, "revision") : call->version;
}

/* The nodes have keys that the model does not know, so another member is asked for the same hash. A
 * move or a copy adds keys without events, and so changes the hashes of the past. */
static void check_hash(struct client *c, const struct call *call)
{
    const char *error = string_of(call->reply, "error");
    if (*error && !is_one_of(error, " compacted future_version "))
        violated(PROMISE_PROTOCOL, ALL_KEYS, "%s; but no hash has this error", call_shown(call));
    if (*error || world.plan.layout == LAYOUT_SHARDS || world.plan.layout == LAYOUT_MIRROR)
        return;
    c->node = node_among(&c->prng, call->node->cluster);
    struct call *other = call_new(c, kind_named("etcd hash of a revision"));
    set_number(other->request, "revision", revision_of(call));
    other->stale = true;
    call_attempt(c, other);
    if (other->ending == CALL_ANSWERED && !has(other->reply, "error") && world.losses == 0 &&
        (number_of(other->reply, "hash") != number_of(call->reply, "hash") ||
         number_of(other->reply, "hash_revision") != revision_of(call)))
        violated(PROMISE_PROTOCOL, ALL_KEYS, "%s; but %s", call_shown(call), call_shown(other));
}

/* ---- Snapshot ---- */

/* Checks one response, given the bytes that the one before has announced. Returns those that remain. */
static uint64_t take_blob(const struct call *part, uint64_t left, struct buf *file)
{
    const json_t *blob = json_object_get(part->reply, "blob");
    uint64_t remaining = number_of(part->reply, "remaining_bytes");
    if (json_string_length(blob) == 0 ||
        (left != UINT64_MAX && left != remaining + json_string_length(blob)))
        violated(PROMISE_PROTOCOL, ALL_KEYS, "a snapshot of %s counts its remaining bytes wrongly",
                 part->node->host->name);
    buf_append(file, json_string_value(blob), json_string_length(blob));
    return remaining;
}

static void check_sum(const struct call *call, const struct buf *file)
{
    uint8_t sum[SHA256_BYTES];
    bool whole = file->len % BOLT_PAGE_BYTES == sizeof(sum);
    struct sha256 *s = sha256_new();
    sha256_add(s, file->data, whole ? file->len - sizeof(sum) : 0);
    sha256_finish(s, sum);
    sha256_free(s);
    if (!whole || memcmp(sum, file->data + file->len - sizeof(sum), sizeof(sum)) != 0)
        violated(PROMISE_PROTOCOL, ALL_KEYS, "a snapshot of %s does not end with its SHA-256",
                 call->node->host->name);
}

/* The first response has the revision of the file. */
static void check_revision(const struct call *first)
{
    const struct commit *known = cluster_at(first->node->cluster, first->sent_at);
    if (known && first->version < known->version && !known->apart && !rights_may_lag(first))
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "a snapshot of %s has revision %" PRIu64 ", but %" PRIu64
                 " was committed before it began",
                 first->node->host->name, first->version, known->version);
}

/* A row has the revision and perhaps the mark of a delete, and a KeyValue. The keys of etcd's locks are left out. */
static int note_revision(void *latest, const struct bolt_row *row, struct err *)
{
    struct buf response;
    buf_init(&response, BUFFER_BYTES);
    protobuf_nest(RANGE_RESPONSE_KVS, row->value, &response);
    json_t *range = schema_decode(ETCD("KV/Range"), slice_of(response.data, response.len));
    EACH_IN(kv, range, "kvs") {
        if (row->key.len > REVISION_BYTES)
            json_object_del(latest, string_of(kv, "key"));
        else if (key_number(string_of(kv, "key")) >= 0)
            json_object_set(latest, string_of(kv, "key"), kv);
    }
    json_decref(range);
    buf_release(&response);
    return 0;
}

struct stored_lease {
    uint64_t id, ttl_s;
};

/* A row has the id, and a message with the id and the TTL in seconds. */
static int note_lease(void *ttls, const struct bolt_row *row, struct err *err)
{
    static const struct protobuf_field fields[] = {PROTOBUF_FIELD(1, UINT, stored_lease, id),
                                                   PROTOBUF_FIELD(2, UINT, stored_lease, ttl_s)};
    static const struct protobuf_message message = PROTOBUF_MESSAGE(fields);
    struct stored_lease lease = {};
    int code = protobuf_decode(row->value, &message, &lease, err);
    set_number(ttls, text("%" PRIu64, lease.id), lease.ttl_s);
    return code;
}

/* Returns an account with the name of the row. Its `part` is a repeated field of the row, which a response of etcd's
 * `method` has too. */
static json_t *account_of(const struct bolt_row *row, uint32_t field, const char *method,
                          const char *result, const char *part)
{
    struct slice rest = row->value, element;
    struct buf response;
    buf_init(&response, BUFFER_BYTES);
    while (protobuf_next(&rest, field, &element))
        protobuf_nest(AUTH_RESPONSE_LIST, element, &response);
    json_t *decoded = schema_decode(method, slice_of(response.data, response.len));
    buf_release(&response);
    return json_pack("{s:s%,s:O*}", "name", row->key.data, row->key.len, part,
                     json_object_get(decoded, result));
}

static int note_user(void *accounts, const struct bolt_row *row, struct err *)
{
    append_to(accounts, "users",
              account_of(row, USER_ROLES, ETCD("Auth/UserGet"), "roles", "roles"));
    return 0;
}

static int note_role(void *accounts, const struct bolt_row *row, struct err *)
{
    append_to(accounts, "roles",
              account_of(row, ROLE_PERMISSIONS, ETCD("Auth/RoleGet"), "perm", "rights"));
    return 0;
}

static int note_switch(void *accounts, const struct bolt_row *row, struct err *)
{
    if (slice_compare(row->key, slice_str("authEnabled")) == 0)
        set_flag(accounts, "enabled", row->value.len == 1 && row->value.data[0] == 1);
    return 0;
}

static void read_file(const struct call *call, const struct buf *file, json_t *keys, json_t *ttls,
                      json_t *accounts)
{
    static char name[] = "the snapshot";
    const struct dir_file copy = {name, memfd_create(name, MFD_CLOEXEC), file->len - SHA256_BYTES};
    FILE *stream = fdopen(copy.fd, "w");
    struct bolt_reader *reader = nullptr;
    struct err err;
    ASSERT(stream && fwrite(file->data, file->len, 1, stream) == 1 && fflush(stream) == 0);
    if (bolt_read_open(&copy, &reader, &err) != 0 || bolt_read_check_buckets(reader, &err) != 0 ||
        bolt_read_walk(reader, "key", note_revision, keys, &err) != 0 ||
        bolt_read_walk(reader, "lease", note_lease, ttls, &err) != 0 ||
        bolt_read_walk(reader, "auth", note_switch, accounts, &err) != 0 ||
        bolt_read_walk(reader, "authUsers", note_user, accounts, &err) != 0 ||
        bolt_read_walk(reader, "authRoles", note_role, accounts, &err) != 0)
        violated(PROMISE_PROTOCOL, ALL_KEYS, "%s: %s", call->node->host->name, err.text);
    bolt_read_close(reader);
    fclose(stream);
}

/* Returns a lease of the state that the file lacks, or 0. */
static uint64_t lacked_lease(const struct snapshot *s, const json_t *ttls)
{
    for (const struct lease *l = s->leases; l && l < s->leases + s->lease_count; l++)
        if (number_of(ttls, text("%" PRIu64, l->id)) != (l->ttl_ms + 999) / 1000)
            return l->id;
    return 0;
}

/* Several commits can have the revision. A member with a leader sends none that was outdated when it was asked. */
static void check_leases(const struct call *call, uint64_t revision, const json_t *ttls)
{
    const struct cluster *c = call->node->cluster;
    const struct commit *known = rights_may_lag(call) ? nullptr : cluster_at(c, call->sent_at);
    uint64_t lacked = 0;
    for (size_t i = 0; i < c->commit_count; i++) {
        const struct commit *x = c->commits[i];
        if (x->version == revision && (!known || x->index >= known->index) &&
            (lacked = lacked_lease(x->after, ttls)) == 0)
            return;
    }
    if (lacked != 0)
        violated(PROMISE_FENCES, ALL_KEYS,
                 "a snapshot of %s at revision %" PRIu64 " lacks lease %" PRIu64 " or its TTL: %s",
                 call->node->host->name, revision, lacked, json_shown(ttls));
}

static void check_contents(const struct call *call, uint64_t revision, const struct buf *file)
{
    json_t *keys = json_object(), *ttls = json_object();
    struct call *whole = mem_dup(call, sizeof(*call));
    whole->version = revision;
    whole->ended_at = os_now();
    whole->reply = json_object();
    read_file(call, file, keys, ttls, whole->reply);
    if (call->guarded && call->node->started_at < call->sent_at)
        users_judge_snapshot(whole);
    check_leases(call, revision, ttls);
    EACH_KEY(k, ALL_KEYS) {
        const struct change *row;
        if (!truth_at(call->node->cluster, k, revision, &row))
            continue;
        json_t *due = present(row) ? without_defaults(etcd_kv(row, true)) : nullptr,
               *found = json_object_get(keys, key_name(k));
        if ((due || found) && !json_equal(due, found))
            violated(PROMISE_LINEARIZABILITY, KEY(k),
                     "a snapshot of %s at revision %" PRIu64 " has %s instead of %s",
                     call->node->host->name, revision, found ? json_shown(found) : "nothing",
                     due ? json_shown(due) : "nothing");
        json_decref(due);
    }
    json_decref(keys);
    json_decref(ttls);
}

/* The stream is read here, so this call is not sent. Some clients leave early. */
static bool draw_snapshot(struct client *c, struct call *call)
{
    uint64_t until = os_now() + (one_in(&c->prng, 4) ? between(&c->prng, 0, 20000) : SNAPSHOT_US);
    uint64_t left = UINT64_MAX, revision = 0;
    struct call *part = nullptr;
    struct buf file;
    buf_init(&file, BUFFER_BYTES);
    call->stale = true;
    etcd_stream_open(c, call, json_pack("[O]", call->request));
    while (left > 0 && (part = etcd_stream_call(c, call, until)) && !has(part->reply, "error")) {
        if (left == UINT64_MAX) {
            check_revision(part);
            revision = part->version;
        }
        left = take_blob(part, left, &file);
        json_object_clear(part->reply);
    }
    if (left == 0) {
        check_sum(call, &file);
        check_contents(call, revision, &file);
    }
    /* A shard or a standby refuses with the status of cross_shard. */
    if (part && !etcd_maintenance_meets_damage(part) &&
        (world.plan.clusters == 1 || strcmp(string_of(part->reply, "error"), "cross_shard") != 0))
        call_record(c, part);
    stream_cancel(&c->stream);
    buf_release(&file);
    return false;
}

const struct kind etcd_maintenance_kinds[] = {
    {"etcd defragment", 1, BY_ETCD, ETCD("Maintenance/Defragment"), nullptr, draw_local,
     .follow = check_defragment, .endless = true},
    {"etcd hash", 1, BY_ETCD, ETCD("Maintenance/Hash"), nullptr, draw_local, .follow = check_hash},
    {"etcd hash of a revision", 1, BY_ETCD, ETCD("Maintenance/HashKV"), nullptr, draw_hash_kv,
     .follow = check_hash},
    {"etcd snapshot", 1, BY_ETCD, ETCD("Maintenance/Snapshot"), nullptr, draw_snapshot,
     .follow = nullptr},
    {},
};
