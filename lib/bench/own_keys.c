/*
 * The keys that a load may write, as ranges: its numbered keys, and the clients' keys of the workload txn.
 * They can be required to be absent before the load, and deleted after it.
 */
#include "lib/base/check.h"
#include "lib/bench/bench_internal.h"
#include "lib/client/coordinate.h"
#include "lib/client/etcd.h"
#include "lib/json/api.h"

enum { ERASE_KEYS = 1000, ERASE_MS = 10000 };

static const uint64_t NUMBER_MAX = 999999999999; /* has the twelve digits of a key */

struct range {
    struct buf first, beyond;
};

/* Returns the number of ranges. The numbered keys end before `count`. */
static unsigned ranges_init(struct range r[2], const struct bench_options *o,
                            const struct keys *keys, uint64_t count)
{
    for (unsigned i = 0; i < 2; i++) {
        buf_init(&r[i].first, LIMIT_KEY_BYTES);
        buf_init(&r[i].beyond, LIMIT_KEY_BYTES);
    }
    keys_text(keys, 0, &r[0].first);
    keys_text(keys, count, &r[0].beyond);
    ASSERT(buf_printf(&r[1].first, "%sclient-0", o->keys.prefix) == 0 &&
           buf_printf(&r[1].beyond, "%sclient-:", o->keys.prefix) == 0); /* ':' follows '9' */
    return o->workload.ratio[BENCH_TXN] > 0 ? 2 : 1;
}

static void ranges_release(struct range r[2])
{
    for (unsigned i = 0; i < 2; i++) {
        buf_release(&r[i].first);
        buf_release(&r[i].beyond);
    }
}

/* Fetches the first keys of a range. The caller releases `page`, also after an error. */
static int first_keys(struct client *c, const struct range *r, uint32_t limit,
                      struct api_page *page, struct err *err)
{
    struct client_reply reply;
    int code;
    *page = (struct api_page){};
    client_reply_init(&reply);
    do { /* a page that ends at the border of a shard may be empty */
        struct api_page former = *page;
        const struct client_scan scan = {.start = slice_of(r->first.data, r->first.len),
                                         .end = slice_of(r->beyond.data, r->beyond.len),
                                         .cursor = former.next,
                                         .limit = limit,
                                         .keys_only = true};
        *page = (struct api_page){};
        code = client_scan(c, &scan, &reply, page, err);
        api_page_release(&former);
    } while (code == 0 && page->count == 0 && page->next);
    client_reply_release(&reply);
    return code;
}

static const char *advice(const struct bench_options *o)
{
    if (!bench_workload_writes(&o->workload) ||
        (bench_workload_is_ycsb(&o->workload) && !o->erases_keys))
        return ", or give --preload 0 to use the keys that exist";
    return o->erases_keys ? ", because an experiment deletes its keys after each run"
                          : ", or name a workload that writes, such as -w mixed, to allow that";
}

int own_keys_require_new(struct client *c, const struct bench_options *o, const struct keys *keys,
                         struct err *err)
{
    struct range ranges[2];
    unsigned count =
        ranges_init(ranges, o, keys, o->workload.inserts > 0 ? NUMBER_MAX : keys->options.count);
    int code = 0;
    for (unsigned i = 0; code == 0 && i < count; i++) {
        struct api_page page;
        code = first_keys(c, &ranges[i], 1, &page, err);
        if (code == 0 && page.count > 0)
            code = err_set(
                err, ERR_USAGE,
                "the cluster has keys that the load could overwrite; choose another --key-prefix%s",
                advice(o));
        api_page_release(&page);
    }
    ranges_release(ranges);
    return code;
}

static int delete_range(struct client *c, bool etcd, struct slice start, struct slice end,
                        struct err *err)
{
    struct client_reply reply;
    struct buf message;
    int code;
    client_reply_init(&reply);
    buf_init(&message, 3 * LIMIT_KEY_BYTES);
    if (etcd) {
        etcd_rpc_encode(&etcd_delete_range_request_message,
                        &(struct etcd_delete_range_request){.key = start, .range_end = end},
                        &message);
        code = client_etcd_call(c, ETCD_RPC_DELETE, true, slice_of(message.data, message.len),
                                &reply, err);
    } else {
        do
            code = client_delete_range(c, &(struct client_range){.start = start, .end = end},
                                       &reply, err);
        while (code == 0 && reply.more);
    }
    buf_release(&message);
    client_reply_release(&reply);
    return code;
}

/* Deletes a page at a time, because etcd's API refuses a range that is too large for one write. */
static int erase_range(struct client *c, bool etcd, struct range *r, struct err *err)
{
    for (;;) {
        struct api_page page;
        int code = first_keys(c, r, ERASE_KEYS, &page, err);
        const bool found = code == 0 && page.count > 0;
        if (found) {
            const struct api_item *first = page.items, *last = &page.items[page.count - 1];
            buf_clear(&r->first);
            code = buf_append(&r->first, last->key.data, last->key.len);
            code = code != 0 ? code : buf_append(&r->first, "", 1);
            if (code != 0)
                err_set(err, code,
                        "a key in the range of the load is too long to be one of its own");
            else
                code = delete_range(c, etcd, slice_of(first->key.data, first->key.len),
                                    slice_of(r->first.data, r->first.len), err);
        }
        api_page_release(&page);
        if (code != 0 || !found)
            return code;
    }
}

int own_keys_erase(const struct bench_options *o, const struct keys *keys, struct err *err)
{
    const struct client_options options = {.endpoints = o->endpoints,
                                           .protocol = o->etcd ? CLIENT_ETCD : CLIENT_HTTP,
                                           .timeout_ms = ERASE_MS};
    struct range ranges[2];
    struct client *c;
    int code = client_new(&options, &c, err);
    if (code != 0)
        return code;
    unsigned count = ranges_init(ranges, o, keys, atomic_load(&keys->count));
    for (unsigned i = 0; code == 0 && i < count; i++)
        code = erase_range(c, o->etcd, &ranges[i], err);
    ranges_release(ranges);
    client_free(c);
    return code;
}
