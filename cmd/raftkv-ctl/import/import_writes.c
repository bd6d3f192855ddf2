/*
 * The transactions of import-etcd; see import.h.
 *
 * Each transaction writes the next number into the mark, and requires the mark of its predecessor. Many
 * can therefore be in flight: one that overtakes another or arrives twice changes nothing, and the mark
 * that it reads instead tells which of these has happened. The numbers of an import begin at random.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "cmd/raftkv-ctl/import/import.h"
#include "lib/base/check.h"

enum {
    TXN_OPS = 127, /* etcd's API allows 128, and one writes the mark */
    QUEUE_BYTES = 1 << 20,
    NUMBER_DIGITS = HEX64_BYTES - 1,
};

/* Returns the value of the mark after `applied` of the queued transactions. */
static struct slice mark_after(const struct import *im, uint64_t applied,
                               char text[IMPORT_MARK_BYTES])
{
    int len = snprintf(text, IMPORT_MARK_BYTES, "%s n=%016" PRIx64, im->mark,
                       im->writes.number + applied);
    ASSERT(len < IMPORT_MARK_BYTES);
    return slice_str(text);
}

static void ask_txn(void *import, size_t i, struct buf *message)
{
    const struct import *im = import;
    const struct import_writes *w = &im->writes;
    const struct slice key = slice_str(IMPORT_MARK);
    char text[IMPORT_MARK_BYTES];
    struct etcd_compare ours = {.key = key, .target = i ? ETCD_TARGET_VALUE : ETCD_TARGET_MOD};
    size_t start = i ? w->ends[i - 1] : 0;
    if (i == 0)
        ours.mod_revision = im->mark_revision;
    else
        ours.value = mark_after(im, i, text);
    etcd_rpc_if(ours, message);
    if (w->ends[i] > start)
        ASSERT(buf_append(message, w->ops.data + start, w->ends[i] - start) == 0);
    etcd_rpc_then_put(ETCD_TXN_SUCCESS, key, mark_after(im, i + 1, text), 0, message);
    etcd_rpc_then_get(ETCD_TXN_FAILURE, key, false, message);
}

/* Returns how many of the queued transactions have led to this mark, or UINT64_MAX if it is not ours. */
static uint64_t applied_at(const struct import *im, const struct etcd_key_value *mark)
{
    char text[IMPORT_MARK_BYTES];
    const struct slice value = mark->value;
    uint64_t number;
    if (mark->mod_revision == im->mark_revision)
        return 0;
    if (value.len < NUMBER_DIGITS ||
        hex64_parse((const char *)value.data + value.len - NUMBER_DIGITS, NUMBER_DIGITS, &number) !=
            0)
        return UINT64_MAX;
    uint64_t applied = number - im->writes.number;
    bool queued = applied > 0 && applied <= im->writes.count;
    return queued && slice_compare(value, mark_after(im, applied, text)) == 0 ? applied
                                                                              : UINT64_MAX;
}

static int told_txn(void *import, size_t i, const struct etcd_rpc_reply *reply, struct err *err)
{
    struct import *im = import;
    struct etcd_txn_response response = {.succeeded = false};
    struct etcd_rpc_result mark = {.kv.mod_revision = reply->header.revision};
    struct slice rest = reply->message;
    if (protobuf_decode(rest, &etcd_txn_response_message, &response, nullptr) != 0 ||
        (!response.succeeded && !etcd_rpc_next_result(&rest, &mark)))
        return import_malformed(err);
    uint64_t applied = response.succeeded ? i + 1 : applied_at(im, &mark.kv);
    if (applied == UINT64_MAX)
        return err_set(err, ERR_CONFLICT,
                       "its key \"" IMPORT_MARK "\" has changed; is another import running?");
    im->writes.revision = MAX(im->writes.revision, mark.kv.mod_revision);
    return applied > i ? 0 : ERR_AGAIN;
}

static void queue_txn(struct import_writes *w)
{
    w->ends[w->count++] = (uint32_t)w->ops.len;
    w->open_ops = 0;
}

int import_flush(struct import *im)
{
    struct import_writes *w = &im->writes;
    if (w->open_ops > 0)
        queue_txn(w);
    const struct import_series series = {ETCD_RPC_TXN, w->count, ask_txn, told_txn, im, nullptr};
    int code = import_series(&im->target, &series, &im->err);
    im->mark_revision = w->revision;
    w->number += w->count;
    w->count = 0;
    buf_clear(&w->ops);
    if (code == ERR_LEASE_UNKNOWN)
        return err_set(&im->err, ERR_TIMEOUT,
                       "a lease has ended on the target before it could be renewed");
    return code;
}

int import_write_mark(struct import *im)
{
    queue_txn(&im->writes);
    return import_flush(im);
}

int import_end_txn(struct import *im)
{
    if (im->writes.open_ops > 0)
        queue_txn(&im->writes);
    return im->writes.count == IMPORT_QUEUED_TXNS ? import_flush(im) : 0;
}

/* A large item is thus first in the queue, where the short comparison leaves it IMPORT_ITEM_BYTES. */
static int make_room(struct import *im, size_t bytes)
{
    struct import_writes *w = &im->writes;
    int code = w->open_ops == TXN_OPS || w->ops.len + bytes > QUEUE_BYTES ? import_flush(im) : 0;
    w->open_ops++;
    return code;
}

int import_put(struct import *im, const struct etcd_key_value *kv)
{
    int code = make_room(im, kv->key.len + kv->value.len);
    etcd_rpc_then_put(ETCD_TXN_SUCCESS, kv->key, kv->value, (uint64_t)kv->lease, &im->writes.ops);
    return code;
}

int import_delete(struct import *im, struct slice key)
{
    int code = make_room(im, key.len);
    etcd_rpc_then_delete(ETCD_TXN_SUCCESS, key, &im->writes.ops);
    return code;
}
