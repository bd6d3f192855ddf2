/* The calls of etcd's API that concern one member's data: Defragment, the hashes, and Snapshot. */
#include <string.h>

#include "lib/base/sha256.h"
#include "lib/check/nodes/etcd_internal.h"

enum { SNAPSHOT_US = 3000000, BOLT_PAGE_BYTES = 4096 };

/* ---- Defragment ---- */

static bool draw_local(struct client *c, struct call *call)
{
    (void)c;
    return call->stale = true;
}

static void check_defragment(struct client *c, const struct call *call)
{
    (void)c;
    if (json_object_size(call->reply) > 0)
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

/* The stream is read here, so this call is not sent. Some clients leave early. */
static bool draw_snapshot(struct client *c, struct call *call)
{
    uint64_t until = os_now() + (one_in(&c->prng, 4) ? between(&c->prng, 0, 20000) : SNAPSHOT_US);
    uint64_t left = UINT64_MAX;
    struct call *part = NULL;
    struct buf file;
    buf_init(&file, BUFFER_BYTES);
    call->stale = true;
    etcd_stream_open(c, call, json_pack("[O]", call->request));
    while (left > 0 && (part = etcd_stream_call(c, call, until)) && !has(part->reply, "error")) {
        if (left == UINT64_MAX)
            check_revision(part);
        left = take_blob(part, left, &file);
        json_object_clear(part->reply);
    }
    if (left == 0)
        check_sum(call, &file);
    /* A shard or a standby refuses with the status of cross_shard. */
    if (part &&
        (world.plan.clusters == 1 || strcmp(string_of(part->reply, "error"), "cross_shard") != 0))
        call_record(c, part);
    stream_cancel(&c->stream);
    buf_release(&file);
    return false;
}

const struct kind etcd_maintenance_kinds[] = {
    {"etcd defragment", 1, BY_ETCD, ETCD("Maintenance/Defragment"), NULL, draw_local,
     .follow = check_defragment, .endless = true},
    {"etcd hash", 1, BY_ETCD, ETCD("Maintenance/Hash"), NULL, draw_local, .follow = check_hash},
    {"etcd hash of a revision", 1, BY_ETCD, ETCD("Maintenance/HashKV"), NULL, draw_hash_kv,
     .follow = check_hash},
    {"etcd snapshot", 1, BY_ETCD, ETCD("Maintenance/Snapshot"), NULL, draw_snapshot,
     .follow = NULL},
    {0},
};
