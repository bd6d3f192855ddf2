/* The reads of import-etcd from its source and its target; see import.h. */
#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/import/import.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"

enum {
    PAGE_KEYS_FIRST = 8,
    PAGE_KEYS_MAX = 2048,
    PAGE_BYTES = 4 << 20,
    PROGRESS_US = 200 * 1000,
};

int import_told(struct import_side *side, int code, struct err *err)
{
    side->denied = client_denied(code);
    if (code != 0)
        err_prefix(err, "the %s", side->name);
    return code;
}

int import_malformed(struct err *err)
{
    return err_set(err, ERR_INTERNAL, "its reply is malformed");
}

/* The client gives up early if no member answers, but the only one that it knows may be restarting. */
bool import_retries(const struct import *im, int code, uint64_t start_us)
{
    if (code == 0 || im->c->reply.shut_out)
        return false;
    bool outage = code == ERR_UNREACHABLE || code == ERR_TIMEOUT || code == ERR_UNKNOWN ||
                  err_http_status(code) == err_http_status(ERR_NO_LEADER);
    return outage && poll_wait(start_us + im->c->timeout_ms * 1000);
}

int import_call(struct import *im, struct import_side *side, const struct import_call *call)
{
    struct buf message;
    ASSERT(call->method == ETCD_RPC_RANGE || call->method == ETCD_RPC_LEASES);
    buf_init(&message, LIMIT_CLIENT_REPLY_BYTES);
    if (call->asks)
        etcd_rpc_encode(call->asks, call->request, &message);
    const struct slice request = message.len ? slice_of(message.data, message.len) : slice_str("");
    const uint64_t start_us = clock_now_us();
    int code;
    do
        code =
            client_etcd_call(side->client, call->method, false, request, &im->c->reply, &im->err);
    while (import_retries(im, code, start_us));
    buf_release(&message);
    if (code == 0 && protobuf_decode(ctl_body(im->c), call->tells, call->response, nullptr) != 0)
        code = import_malformed(&im->err);
    return import_told(side, code, &im->err);
}

/* ---- reading ---- */

struct etcd_range_request import_all_keys(void)
{
    return (struct etcd_range_request){.key = slice_of("", 1), .range_end = slice_of("", 1)};
}

int import_range(struct import *im, struct import_side *side, const struct etcd_range_request *q,
                 struct etcd_range_response *response)
{
    const struct import_call call = {ETCD_RPC_RANGE, &etcd_range_request_message,
                                     &etcd_range_response_message, q, response};
    *response = (struct etcd_range_response){.count = 0};
    return import_call(im, side, &call);
}

static int decode_key(struct import *im, const struct import_side *side, struct slice message,
                      struct etcd_key_value *kv)
{
    *kv = (struct etcd_key_value){.value = slice_str("")};
    if (protobuf_decode(message, &etcd_key_value_message, kv, nullptr) != 0 || kv->key.len == 0)
        return err_set(&im->err, ERR_INTERNAL, "the %s has sent a malformed key", side->name);
    return 0;
}

int import_first(struct import *im, struct import_side *side, struct etcd_range_request q,
                 struct etcd_key_value *kv)
{
    struct etcd_range_response response = {.count = 0};
    struct slice one;
    q.limit = 1;
    *kv = (struct etcd_key_value){.lease = 0};
    int code = import_range(im, side, &q, &response);
    struct slice rest = ctl_body(im->c);
    return code == 0 && protobuf_next(&rest, ETCD_RANGE_KVS, &one) ? decode_key(im, side, one, kv)
                                                                   : code;
}

/* A range can only be limited in keys, so the limit follows the size of the last page. A page that is
 * too large for the client or takes too long is requested again with a few keys. */
static int read_page(struct import *im, struct import_cursor *cursor)
{
    struct etcd_range_request q = import_all_keys();
    struct etcd_range_response response = {.count = 0};
    struct buf after;
    buf_init(&after, cursor->kv.key.len + 1);
    ASSERT(buf_append(&after, cursor->kv.key.data, cursor->kv.key.len) == 0 &&
           buf_append_byte(&after, 0) == 0);
    q.key = slice_of(after.data, after.len);
    q.revision = cursor->revision;
    q.limit = cursor->limit ? cursor->limit : PAGE_KEYS_FIRST;
    int code = import_range(im, cursor->side, &q, &response);
    if (code != 0 && q.limit > PAGE_KEYS_FIRST) {
        q.limit = PAGE_KEYS_FIRST;
        code = import_range(im, cursor->side, &q, &response);
    }
    buf_release(&after);
    if (code != 0)
        return code;
    if (response.more && response.kvs == 0)
        return err_set(&im->err, ERR_INTERNAL, "the %s has sent an empty page", cursor->side->name);

    buf_release(&cursor->page);
    cursor->page = im->c->reply.body;
    buf_init(&im->c->reply.body, cursor->page.max);
    cursor->rest = slice_of(cursor->page.data, cursor->page.len);
    cursor->last_page = !response.more;
    if (cursor->page.len > PAGE_BYTES)
        cursor->limit = q.limit * PAGE_BYTES / (int64_t)cursor->page.len + 1;
    else
        cursor->limit = cursor->page.len < PAGE_BYTES / 2 && 2 * q.limit <= PAGE_KEYS_MAX
                            ? 2 * q.limit
                            : q.limit;
    return 0;
}

int import_next(struct import *im, struct import_cursor *cursor)
{
    int code = import_renewer_check(im->renewer, &im->err);
    while (code == 0) {
        if (protobuf_next(&cursor->rest, ETCD_RANGE_KVS, &cursor->encoded)) {
            code = decode_key(im, cursor->side, cursor->encoded, &cursor->kv);
            if (code == 0 && slice_compare(cursor->kv.key, slice_str(IMPORT_MARK)) != 0)
                return 0;
        } else if (cursor->last_page) {
            break;
        } else {
            code = read_page(im, cursor);
        }
    }
    cursor->kv.key.len = 0;
    return code;
}

/* ---- progress ---- */

void import_progress(struct import *im, const char *doing, uint64_t done, uint64_t total)
{
    if (!im->terminal || (im->shown_us != 0 && clock_now_us() - im->shown_us < PROGRESS_US))
        return;
    fprintf(stderr, "\r%s: %" PRIu64 " of %" PRIu64 "\033[K", doing, done, total);
    im->shown_us = clock_now_us();
}

void import_progress_end(struct import *im)
{
    if (im->shown_us != 0)
        fputs("\r\033[K", stderr);
    im->shown_us = 0;
}
