/* etcd's Lease service, apart from the stream of renewals, which is in keep_alive.c. */
#include "lib/kv/lease/lease.h"
#include "lib/api_etcd/errors_internal.h"
#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/task_internal.h"
#include "lib/base/budget.h"
#include "lib/base/limit_hit.h"

enum { TTL_MIN_S = 2 }; /* etcd raises a TTL to this, given its default election timeout */

/* ---- granting and revoking ---- */

static void granted(struct etcd_task *t, const struct api_response *response)
{
    if (response->error) {
        etcd_task_fail_error(t, response->error);
    } else if (!response->first) {
        etcd_task_refuse(t, ETCD_TIMED_OUT);
    } else {
        const struct etcd_lease_grant_response r = {.id = (int64_t)response->first->row.lease,
                                                    .ttl = (int64_t)response->first->number / 1000};
        t->x->api->leases_granted++;
        protobuf_encode(&etcd_lease_grant_response_message, &r, &t->reply);
        etcd_task_reply(t, response->index);
    }
}

/* etcd's clients cannot name a key, so a lease begins in the shard to which its client talks. Returns the lowest key
 * of that shard, which is copied to `space`. */
static struct slice own_key(const struct server *server, struct buf *space)
{
    const struct shard_map *map = server_shards(server);
    const struct shard_row *row = map->rows, *end = row + map->row_count;
    while (row < end && !shard_owns_row(map, row))
        row++;
    if (row == end || row->start.len == 0)
        return slice_of(nullptr, 0);
    buf_append(space, row->start.data, row->start.len);
    return slice_of(space->data, space->len);
}

void etcd_lease_grant(struct etcd_exchange *x, struct slice request)
{
    struct etcd_lease_grant_request r = {};
    if (!etcd_decoded(x, request, &etcd_lease_grant_request_message, &r))
        return;
    if (r.ttl > (int64_t)(LEASE_TTL_CEILING_MS / 1000)) {
        etcd_refuse(x, ETCD_TTL_TOO_LARGE);
        return;
    }
    struct etcd_task *t = etcd_task_new(x, sizeof(*t));
    struct api_request *q = etcd_task_prepare(t, API_LEASE_GRANT);
    q->lease = (uint64_t)r.id;
    q->key = own_key(x->api->server, &t->steps);
    q->ttl_ms = (uint64_t)(r.ttl < TTL_MIN_S ? TTL_MIN_S : r.ttl) * 1000;
    etcd_task_submit(t, granted);
}

void etcd_lease_revoke(struct etcd_exchange *x, struct slice request)
{
    struct etcd_lease_revoke_request r = {};
    if (!etcd_decoded(x, request, &etcd_lease_revoke_request_message, &r))
        return;
    if (r.id == 0) {
        etcd_refuse(x, ETCD_LEASE_NOT_FOUND);
        return;
    }
    struct etcd_task *t = etcd_task_new(x, sizeof(*t));
    etcd_task_prepare(t, API_LEASE_REVOKE)->lease = (uint64_t)r.id;
    etcd_task_submit(t, etcd_task_acknowledge);
}

/* ---- lists, which the server returns in pages ---- */

struct listing {
    struct etcd_task task;
    struct etcd_lease_time_to_live_request of; /* the id is 0 in the list of leases */
    struct buf cursor;
};

static void listing_release(struct etcd_task *t)
{
    buf_release(&((struct listing *)t)->cursor);
}

static void reply_lease(struct listing *l, const struct api_lease *lease, kv_version revision)
{
    struct etcd_lease_time_to_live_response r = {.id = l->of.id, .ttl = -1};
    if (lease) {
        r.ttl = (int64_t)(lease->remaining_ms / 1000);
        r.granted_ttl = (int64_t)(lease->ttl_ms / 1000);
    } else {
        buf_clear(&l->task.reply);
    }
    protobuf_encode(&etcd_lease_time_to_live_response_message, &r, &l->task.reply);
    etcd_task_reply(&l->task, revision);
}

static int append_page(struct listing *l, const struct api_leases *page)
{
    int code = 0;
    for (size_t i = 0; code == 0 && l->of.keys && i < page->key_count; i++)
        code = protobuf_nest(ETCD_LEASE_KEYS, page->keys[i].key, &l->task.reply);
    for (size_t i = 0; code == 0 && l->of.id == 0 && i < page->count; i++) {
        const struct etcd_lease_status status = {(int64_t)page->leases[i].id};
        code = protobuf_put(ETCD_LEASE_LEASES, &etcd_lease_status_message, &status, &l->task.reply);
    }
    return code;
}

static void read_page(struct etcd_task *t);

static void page_read(struct etcd_task *t, const struct api_response *response)
{
    struct listing *l = (struct listing *)t;
    const struct api_leases *page = response->leases;
    if (response->error && response->error->code == ERR_LEASE_UNKNOWN) {
        reply_lease(l, nullptr, response->index);
    } else if (response->error) {
        etcd_task_fail_error(t, response->error);
    } else if (!budget_allows_message(t->reply.len, t->reply.len)) {
        const struct etcd_error_form *full = &etcd_errors[ETCD_TOO_MANY_REQUESTS];
        limit_hit(HIT_REQUEST_MEMORY);
        etcd_task_fail(t, full->status, full->text);
    } else if (append_page(l, page) != 0) {
        etcd_task_fail(t, GRPC_RESOURCE_EXHAUSTED,
                       "the list is larger than 64 MiB; read it with raftkv-ctl lease");
    } else if (page->next && (l->of.id == 0 || l->of.keys)) {
        buf_clear(&l->cursor);
        buf_append_str(&l->cursor, page->next);
        etcd_task_continue(t, read_page);
    } else if (l->of.id != 0) {
        reply_lease(l, page->leases, response->index);
    } else {
        etcd_task_reply(t, response->index);
    }
}

static void read_page(struct etcd_task *t)
{
    const struct listing *l = (struct listing *)t;
    struct api_request *q = etcd_task_prepare(t, l->of.id ? API_LEASE_SHOW : API_LEASE_LIST);
    q->lease = (uint64_t)l->of.id;
    q->read.consistency = server_strong_consistency(t->x->api->server);
    q->scan.limit = l->of.id == 0 || l->of.keys ? 0 : 1;
    q->scan.without_keys = l->of.id != 0 && !l->of.keys && server_replaces_etcd(t->x->api->server);
    if (l->cursor.len > 0)
        q->scan.cursor = slice_of(l->cursor.data, l->cursor.len);
    etcd_task_submit(t, page_read);
}

static struct listing *listing_new(struct etcd_exchange *x)
{
    struct listing *l = etcd_task_new(x, sizeof(*l));
    l->task.release = listing_release;
    buf_init(&l->cursor, LIMIT_CURSOR_BYTES);
    return l;
}

void etcd_lease_time_to_live(struct etcd_exchange *x, struct slice request)
{
    struct etcd_lease_time_to_live_request r = {};
    if (!etcd_decoded(x, request, &etcd_lease_time_to_live_request_message, &r))
        return;
    struct listing *l = listing_new(x);
    const struct api_site *site = server_site(x->api->server);
    l->of = r;
    if (r.id != 0)
        read_page(&l->task);
    else
        reply_lease(l, nullptr, site->applied(site));
}

void etcd_lease_leases(struct etcd_exchange *x, struct slice)
{
    read_page(&listing_new(x)->task);
}
