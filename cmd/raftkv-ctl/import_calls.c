/* The calls of import-etcd to its source and its target; see import.h. */
#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/import.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/net/curl_usual.h"

enum {
    PAGE_KEYS_FIRST = 8,
    PAGE_KEYS_MAX = 2048,
    PAGE_BYTES = 4 << 20,
    TXN_OPS = 127, /* etcd's API allows 128, and one writes the mark */
    TXN_BYTES = 1 << 20,
    PROGRESS_US = 200 * 1000,
};

static int send_message(struct import *im, struct import_side *side, const struct import_call *call,
                        const struct buf *message)
{
    bool writes = call->method == ETCD_RPC_TXN || call->method == ETCD_RPC_GRANT ||
                  call->method == ETCD_RPC_REVOKE;
    ASSERT(side == &im->target || (!writes && call->method != ETCD_RPC_RENEW));
    curl_usual_tls(side->tls);
    int code =
        client_etcd_call(side->client, call->method, writes,
                         message->len ? slice_of(message->data, message->len) : slice_str(""),
                         &im->c->reply, &im->err);
    curl_usual_tls(im->target.tls);
    if (code == 0 && call->tells &&
        protobuf_decode(ctl_body(im->c), call->tells, call->response, NULL) != 0)
        code = err_set(&im->err, ERR_INTERNAL, "its reply is malformed");
    if (code != 0)
        err_prefix(&im->err, "the %s", side->name);
    return code;
}

int import_call(struct import *im, struct import_side *side, const struct import_call *call)
{
    struct buf message;
    buf_init(&message, LIMIT_CLIENT_REPLY_BYTES);
    if (call->asks)
        etcd_rpc_encode(call->asks, call->request, &message);
    int code = send_message(im, side, call, &message);
    buf_release(&message);
    return code;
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
    if (protobuf_decode(message, &etcd_key_value_message, kv, NULL) != 0 || kv->key.len == 0)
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
    int code = import_leases_keep(im);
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

/* ---- writing ---- */

int import_write_mark(struct import *im)
{
    const struct slice key = slice_str(IMPORT_MARK);
    const struct etcd_compare ours = {
        .key = key, .target = ETCD_TARGET_MOD, .mod_revision = im->mark_revision};
    struct etcd_txn_response response = {.succeeded = false};
    const struct import_call call = {
        .method = ETCD_RPC_TXN, .tells = &etcd_txn_response_message, .response = &response};
    etcd_rpc_if(ours, &im->txn);
    etcd_rpc_then_put(ETCD_TXN_SUCCESS, key, slice_str(im->mark), 0, &im->txn);
    int code = send_message(im, &im->target, &call, &im->txn);
    buf_clear(&im->txn);
    im->txn_ops = 0;
    if (code != 0)
        return code;
    if (!response.succeeded)
        return err_set(&im->err, ERR_CONFLICT,
                       "the target's key \"" IMPORT_MARK
                       "\" has changed; is another import running?");
    im->mark_revision = (int64_t)im->c->reply.index;
    return 0;
}

int import_flush(struct import *im)
{
    return im->txn_ops > 0 ? import_write_mark(im) : 0;
}

static int make_room(struct import *im, size_t bytes)
{
    int code = im->txn_ops == TXN_OPS || im->txn.len + bytes > TXN_BYTES ? import_flush(im) : 0;
    im->txn_ops++;
    return code;
}

int import_put(struct import *im, const struct etcd_key_value *kv)
{
    int code = make_room(im, kv->key.len + kv->value.len);
    etcd_rpc_then_put(ETCD_TXN_SUCCESS, kv->key, kv->value, (uint64_t)kv->lease, &im->txn);
    return code;
}

int import_delete(struct import *im, struct slice key)
{
    int code = make_room(im, key.len);
    etcd_rpc_then_delete(ETCD_TXN_SUCCESS, key, &im->txn);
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
