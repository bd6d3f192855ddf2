/* The leases of import-etcd; see import.h. Their holders renew them only on the source, so the import
 * renews them on the target for as long as it runs. */
#include <inttypes.h>
#include <stdlib.h>

#include "cmd/raftkv-ctl/import/import.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"

enum { TTL_LEAST_S = 2 }; /* the target raises a shorter one */

static int by_id(const void *a, const void *b)
{
    int64_t x = ((const struct import_lease *)a)->id, y = ((const struct import_lease *)b)->id;
    return (x > y) - (x < y);
}

static struct import_lease *find(const struct import *im, int64_t id)
{
    const struct import_lease wanted = {.id = id};
    return bsearch(&wanted, im->leases, im->lease_count, sizeof(wanted), by_id);
}

bool import_lease_known(const struct import *im, int64_t id)
{
    return find(im, id) != nullptr;
}

int import_leases_list(struct import *im, struct import_side *side, struct import_lease **list,
                       size_t *count)
{
    struct etcd_lease_leases_response response = {.leases = 0};
    const struct import_call call = {.method = ETCD_RPC_LEASES,
                                     .tells = &etcd_lease_leases_response_message,
                                     .response = &response};
    *list = nullptr;
    *count = 0;
    int code = import_call(im, side, &call);
    if (code != 0)
        return code;
    if (response.leases > IMPORT_LEASED_MAX)
        return err_set(&im->err, ERR_TOO_LARGE, "the %s has more than %d leases", side->name,
                       IMPORT_LEASED_MAX);
    *list = mem_calloc(response.leases + 1, sizeof(**list));
    struct slice rest = ctl_body(im->c), one;
    while (*count < response.leases && protobuf_next(&rest, ETCD_LEASE_LEASES, &one)) {
        struct etcd_lease_status lease = {.id = 0};
        if (protobuf_decode(one, &etcd_lease_status_message, &lease, nullptr) != 0)
            return err_set(&im->err, ERR_INTERNAL, "the %s has sent a malformed lease", side->name);
        (*list)[(*count)++].id = lease.id;
    }
    qsort(*list, *count, sizeof(**list), by_id);
    return 0;
}

/* ---- a call for each of many leases ---- */

struct batch {
    struct import *im;
    const char *doing;
    struct import_lease **leases;
    size_t count, answered;
};

/* Runs `series`, whose argument is a struct batch, for those leases of `list` that are `wanted`, or for all. */
static int call_each(struct import *im, const char *doing, struct import_series series,
                     struct import_lease *list, size_t count,
                     bool (*wanted)(const struct import *, const struct import_lease *))
{
    struct batch b = {
        .im = im, .doing = doing, .leases = mem_calloc(count + 1, sizeof(struct import_lease *))};
    for (size_t i = 0; i < count; i++)
        if (!wanted || wanted(im, &list[i]))
            b.leases[b.count++] = &list[i];
    series.count = b.count;
    series.argument = &b;
    int code = import_series(series.method == ETCD_RPC_TIME_TO_LIVE ? &im->source : &im->target,
                             &series, &im->err);
    mem_free(b.leases);
    return code;
}

static int answered(struct batch *b, struct err *err)
{
    import_progress(b->im, b->doing, b->answered++, b->count);
    return import_renewer_check(b->im->renewer, err);
}

/* ---- the source ---- */

static void ask_ttl(void *batch, size_t i, struct buf *message)
{
    const struct batch *b = batch;
    const struct etcd_lease_time_to_live_request q = {.id = b->leases[i]->id};
    etcd_rpc_encode(&etcd_lease_time_to_live_request_message, &q, message);
}

static int told_ttl(void *batch, size_t i, const struct etcd_rpc_reply *reply, struct err *err)
{
    struct batch *b = batch;
    struct etcd_lease_time_to_live_response told = {.granted_ttl = 0};
    if (protobuf_decode(reply->message, &etcd_lease_time_to_live_response_message, &told,
                        nullptr) != 0)
        return import_malformed(err);
    if (told.granted_ttl > 0) /* otherwise it has just ended */
        b->leases[i]->ttl_s = told.granted_ttl < TTL_LEAST_S ? TTL_LEAST_S : told.granted_ttl;
    return answered(b, err);
}

int import_leases_read(struct import *im)
{
    const struct import_series ttls = {
        .method = ETCD_RPC_TIME_TO_LIVE, .ask = ask_ttl, .told = told_ttl};
    size_t count;
    int code = import_leases_list(im, &im->source, &im->leases, &count);
    code = code ? code : call_each(im, "reading leases", ttls, im->leases, count, nullptr);
    for (size_t i = 0; i < count && code == 0; i++)
        if (im->leases[i].ttl_s > 0)
            im->leases[im->lease_count++] = im->leases[i];
    return code;
}

/* ---- the target ---- */

void import_lease_ask_renewal(const struct import_lease *lease, struct buf *message)
{
    const struct etcd_lease_keep_alive_request q = {.id = lease->id};
    etcd_rpc_encode(&etcd_lease_keep_alive_request_message, &q, message);
}

int import_lease_renewed(const struct import_lease *lease, const struct etcd_rpc_reply *reply,
                         struct err *err)
{
    struct etcd_lease_keep_alive_response told = {.ttl = 0};
    if (protobuf_decode(reply->message, &etcd_lease_keep_alive_response_message, &told, nullptr) !=
            0 ||
        told.id != lease->id)
        return import_malformed(err);
    if (told.ttl != lease->ttl_s)
        return err_set(err, ERR_TIMEOUT,
                       "lease %" PRIx64 ", whose TTL is %" PRId64
                       " s, has ended before it could be renewed",
                       (uint64_t)lease->id, lease->ttl_s);
    return 0;
}

static void ask_renewal(void *batch, size_t i, struct buf *message)
{
    struct import_lease *lease = ((struct batch *)batch)->leases[i];
    lease->sent_us = clock_now_us();
    import_lease_ask_renewal(lease, message);
}

static int told_renewal(void *batch, size_t i, const struct etcd_rpc_reply *reply, struct err *err)
{
    struct batch *b = batch;
    int code = import_lease_renewed(b->leases[i], reply, err);
    return code ? code : answered(b, err);
}

/* Handles the target's reply to the renewal of a lease of an earlier import. The lease is kept if
 * it still lives, and has the source's TTL. */
static int told_earlier(void *batch, size_t i, const struct etcd_rpc_reply *reply, struct err *err)
{
    struct batch *b = batch;
    struct import_lease *lease = find(b->im, b->leases[i]->id);
    int code = import_lease_renewed(lease, reply, nullptr);
    if (code == 0) {
        lease->sent_us = b->leases[i]->sent_us;
        import_renewer_add(b->im->renewer, lease, lease->sent_us);
    }
    return code == 0 || code == ERR_TIMEOUT ? answered(b, err) : import_malformed(err);
}

static void ask_revoke(void *batch, size_t i, struct buf *message)
{
    const struct batch *b = batch;
    const struct etcd_lease_revoke_request q = {.id = b->leases[i]->id};
    etcd_rpc_encode(&etcd_lease_revoke_request_message, &q, message);
}

static int told_revoke(void *batch, size_t, const struct etcd_rpc_reply *, struct err *err)
{
    return answered(batch, err);
}

static void ask_grant(void *batch, size_t i, struct buf *message)
{
    struct import_lease *lease = ((struct batch *)batch)->leases[i];
    const struct etcd_lease_grant_request q = {.id = lease->id, .ttl = lease->ttl_s};
    if (lease->sent_us == 0) /* the first attempt may be the one that is applied */
        lease->sent_us = clock_now_us();
    etcd_rpc_encode(&etcd_lease_grant_request_message, &q, message);
}

static int told_grant(void *batch, size_t i, const struct etcd_rpc_reply *, struct err *err)
{
    struct batch *b = batch;
    import_renewer_add(b->im->renewer, b->leases[i], b->leases[i]->sent_us);
    return answered(b, err);
}

static bool is_known(const struct import *im, const struct import_lease *lease)
{
    return import_lease_known(im, lease->id);
}

static bool is_not_kept(const struct import *im, const struct import_lease *lease)
{
    const struct import_lease *ours = find(im, lease->id);
    return !ours || ours->sent_us == 0;
}

int import_leases_copy(struct import *im)
{
    static const struct import_series renewals = {
        .method = ETCD_RPC_RENEW, .ask = ask_renewal, .told = told_earlier};
    static const struct import_series revocations = {.method = ETCD_RPC_REVOKE,
                                                     .ask = ask_revoke,
                                                     .told = told_revoke,
                                                     .harmless =
                                                         "etcdserver: requested lease not found"};
    static const struct import_series grants = {.method = ETCD_RPC_GRANT,
                                                .ask = ask_grant,
                                                .told = told_grant,
                                                .harmless = "etcdserver: lease already exists"};
    struct import_lease *present;
    size_t count;
    int code = import_leases_list(im, &im->target, &present, &count);
    code = code ? code : call_each(im, "renewing leases", renewals, present, count, is_known);
    code = code ? code : call_each(im, "revoking leases", revocations, present, count, is_not_kept);
    mem_free(present);
    return code ? code
                : call_each(im, "copying leases", grants, im->leases, im->lease_count, is_not_kept);
}

int import_leases_finish(struct import *im, bool *changed)
{
    static const struct import_series renewals = {
        .method = ETCD_RPC_RENEW, .ask = ask_renewal, .told = told_renewal};
    struct import_lease *now;
    size_t count;
    int code = import_leases_list(im, &im->source, &now, &count);
    *changed = count != im->lease_count;
    for (size_t i = 0; i < count && !*changed; i++)
        *changed = now[i].id != im->leases[i].id;
    mem_free(now);
    return code ? code
                : call_each(im, "renewing leases", renewals, im->leases, im->lease_count, nullptr);
}
