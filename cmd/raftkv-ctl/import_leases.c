/* The leases of import-etcd; see import.h. Their holders renew them only on the source, so the import
 * renews them on the target for as long as it runs. */
#include <inttypes.h>
#include <stdlib.h>

#include "cmd/raftkv-ctl/import.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"

enum { TTL_LEAST_S = 2 }; /* the target raises a shorter one */

static int by_id(const void *a, const void *b)
{
    int64_t x = ((const struct import_lease *)a)->id, y = ((const struct import_lease *)b)->id;
    return (x > y) - (x < y);
}

static bool listed(const struct import_lease *list, size_t count, int64_t id)
{
    const struct import_lease wanted = {.id = id};
    return count > 0 && bsearch(&wanted, list, count, sizeof(*list), by_id);
}

bool import_lease_known(const struct import *im, int64_t id)
{
    return listed(im->leases, im->lease_count, id);
}

int import_leases_list(struct import *im, struct import_side *side, struct import_lease **list,
                       size_t *count)
{
    struct etcd_lease_leases_response response = {.leases = 0};
    const struct import_call call = {.method = ETCD_RPC_LEASES,
                                     .tells = &etcd_lease_leases_response_message,
                                     .response = &response};
    *list = NULL;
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
        if (protobuf_decode(one, &etcd_lease_status_message, &lease, NULL) != 0)
            return err_set(&im->err, ERR_INTERNAL, "the %s has sent a malformed lease", side->name);
        (*list)[(*count)++].id = lease.id;
    }
    qsort(*list, *count, sizeof(**list), by_id);
    return 0;
}

int import_leases_read(struct import *im)
{
    size_t count;
    int code = import_leases_list(im, &im->source, &im->leases, &count);
    for (size_t i = 0; i < count && code == 0; i++) {
        const struct etcd_lease_time_to_live_request q = {.id = im->leases[i].id};
        struct etcd_lease_time_to_live_response told = {.granted_ttl = 0};
        const struct import_call call = {ETCD_RPC_TIME_TO_LIVE,
                                         &etcd_lease_time_to_live_request_message,
                                         &etcd_lease_time_to_live_response_message, &q, &told};
        if (q.id <= 0)
            return err_set(&im->err, ERR_TOO_LARGE,
                           "the source has the lease %" PRId64 ", but RaftKV needs positive ids",
                           q.id);
        import_progress(im, "reading leases", i, count);
        code = import_call(im, &im->source, &call);
        if (code == 0 && told.granted_ttl > 0) /* otherwise it has just ended */
            im->leases[im->lease_count++] = (struct import_lease){
                .id = q.id,
                .ttl_s = told.granted_ttl < TTL_LEAST_S ? TTL_LEAST_S : told.granted_ttl};
    }
    return code;
}

/* ---- the target ---- */

static uint64_t due_us(const struct import_lease *lease)
{
    return lease->renewed_us + (uint64_t)lease->ttl_s * 1000000 / 3;
}

static void schedule(struct import *im, const struct import_lease *lease)
{
    if (im->renew_us == 0 || due_us(lease) < im->renew_us)
        im->renew_us = due_us(lease);
}

/* Sets `*ttl_s` to the lease's TTL on the target, or to 0 if it does not exist there. */
static int renew(struct import *im, struct import_lease *lease, int64_t *ttl_s)
{
    const struct etcd_lease_keep_alive_request q = {.id = lease->id};
    struct etcd_lease_keep_alive_response told = {.ttl = 0};
    const struct import_call call = {ETCD_RPC_RENEW, &etcd_lease_keep_alive_request_message,
                                     &etcd_lease_keep_alive_response_message, &q, &told};
    lease->renewed_us = clock_now_us();
    int code = import_call(im, &im->target, &call);
    *ttl_s = told.ttl;
    return code;
}

static int renew_living(struct import *im, struct import_lease *lease)
{
    int64_t ttl_s;
    int code = renew(im, lease, &ttl_s);
    if (code == 0 && ttl_s <= 0)
        return err_set(&im->err, ERR_TIMEOUT,
                       "lease %" PRIx64 ", whose TTL is %" PRId64
                       " s, has ended on the target before it could be renewed",
                       (uint64_t)lease->id, lease->ttl_s);
    return code;
}

static int grant(struct import *im, struct import_lease *lease)
{
    const struct etcd_lease_grant_request q = {.id = lease->id, .ttl = lease->ttl_s};
    const struct import_call call = {
        .method = ETCD_RPC_GRANT, .asks = &etcd_lease_grant_request_message, .request = &q};
    lease->renewed_us = clock_now_us();
    return import_call(im, &im->target, &call);
}

static int revoke_lease(struct import *im, int64_t id)
{
    const struct etcd_lease_revoke_request q = {.id = id};
    const struct import_call call = {
        .method = ETCD_RPC_REVOKE, .asks = &etcd_lease_revoke_request_message, .request = &q};
    int code = import_call(im, &im->target, &call);
    return code == ERR_LEASE_UNKNOWN ? 0 : code;
}

int import_leases_keep(struct import *im)
{
    int code = 0;
    if (im->renew_us == 0 || clock_now_us() < im->renew_us)
        return 0;
    im->renew_us = 0;
    for (size_t i = 0; i < im->lease_count && code == 0; i++) {
        struct import_lease *lease = &im->leases[i];
        if (lease->renewed_us == 0)
            continue;
        if (due_us(lease) <= clock_now_us())
            code = renew_living(im, lease);
        schedule(im, lease);
    }
    return code;
}

static int copy_lease(struct import *im, struct import_lease *lease, bool present)
{
    int64_t ttl_s = 0;
    int code = present ? renew(im, lease, &ttl_s) : 0;
    if (code == 0 && ttl_s > 0 && ttl_s != lease->ttl_s)
        code = revoke_lease(im, lease->id);
    if (code == 0 && ttl_s != lease->ttl_s)
        code = grant(im, lease);
    schedule(im, lease);
    return code ? code : import_leases_keep(im);
}

int import_leases_copy(struct import *im)
{
    struct import_lease *present;
    size_t count;
    int code = import_leases_list(im, &im->target, &present, &count);
    for (size_t i = 0; i < count && code == 0; i++)
        if (!import_lease_known(im, present[i].id))
            code = revoke_lease(im, present[i].id);
    for (size_t i = 0; i < im->lease_count && code == 0; i++) {
        import_progress(im, "copying leases", i, im->lease_count);
        code = copy_lease(im, &im->leases[i], listed(present, count, im->leases[i].id));
    }
    mem_free(present);
    return code;
}

int import_leases_finish(struct import *im, bool *changed)
{
    struct import_lease *now;
    size_t count;
    int code = import_leases_list(im, &im->source, &now, &count);
    *changed = count != im->lease_count;
    for (size_t i = 0; i < count && !*changed; i++)
        *changed = now[i].id != im->leases[i].id;
    mem_free(now);
    for (size_t i = 0; i < im->lease_count && code == 0; i++) {
        import_progress(im, "renewing leases", i, im->lease_count);
        code = renew_living(im, &im->leases[i]);
        code = code ? code : import_leases_keep(im);
    }
    return code;
}
