#include "lib/server/forward/bundle_codec.h"

#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/api/command_reply.h"
#include "lib/base/check.h"
#include "lib/server/server_internal.h"

enum {
    HEAD_BYTES = 1 + 4,
    VIA_ETCD = 1,
    WRITTEN = 0,
    FAILED = 1,
    ALONE = 2,
    WRITTEN_BYTES = 1 + 8
};

/* An error has the same encoding for every write. */
static const struct api_request any_write = {.op = API_PUT};

static void head_put(uint8_t *head, unsigned tag, size_t len)
{
    head[0] = (uint8_t)tag;
    le32enc(head + 1, (uint32_t)len);
}

static bool item_next(struct slice *rest, unsigned *tag, struct slice *item)
{
    if (rest->len < HEAD_BYTES || le32dec(rest->data + 1) > rest->len - HEAD_BYTES)
        return false;
    *tag = rest->data[0];
    *item = slice_of(rest->data + HEAD_BYTES, le32dec(rest->data + 1));
    *rest = slice_of(item->data + item->len, rest->len - HEAD_BYTES - item->len);
    return true;
}

/* ---- what a bundle may hold ---- */

bool bundle_admits(const struct command *c)
{
    for (enum txn_part part = TXN_THEN; c->op == COMMAND_TXN && part <= TXN_ELSE; part++) {
        const struct txn_branch branch = txn_branch_of(c->steps, part);
        if (branch.returns_rows && (branch.writes || c->queue != QUEUE_NONE || c->seq > 0))
            return false;
    }
    return true;
}

bool bundle_excludes(const struct command *c, const struct api_response *response)
{
    return response->results.len > BUNDLE_RESULTS_BYTES && response->written->status == 0 &&
           txn_branch_of(c->steps, response->written->existed ? TXN_THEN : TXN_ELSE).returns_rows;
}

/* ---- writes ---- */

void bundle_write_append(const struct api_request *q, struct buf *out)
{
    const struct command c = command_of(q);
    size_t len = command_encoded_bytes(&c);
    int code = buf_reserve(out, HEAD_BYTES + len);
    ASSERT(code == 0);
    head_put(out->data + out->len, q->via_etcd ? VIA_ETCD : 0, len);
    command_encode(&c, out->data + out->len + HEAD_BYTES);
    out->len += HEAD_BYTES + len;
}

/* This is the reverse of command_of. */
static bool request_of(struct command *c, struct api_request *q)
{
    *q = (struct api_request){.caller.who = c->who,
                              .session = {.seq = c->seq, .has_since = c->has_since, c->since}};
    if (c->client.len > 0)
        memcpy(q->session.client, c->client.data, c->client.len);
    switch (c->op) {
    case COMMAND_PUT:
    case COMMAND_DELETE:
        q->op = c->op == COMMAND_PUT ? API_PUT : API_DELETE;
        q->key = c->key;
        q->value = c->value;
        q->condition.kind = c->condition;
        q->condition.version = c->expected;
        return true;
    case COMMAND_BATCH:
        q->op = API_BATCH;
        q->batch.writes = c->writes;
        q->batch.count = c->write_count;
        return true;
    case COMMAND_TXN:
        q->op = API_COMMAND;
        q->command.command = c;
        q->command.counted_as = command_need(c) == COMMAND_RENEWS ? API_LEASE_RENEW : API_TXN;
        return true;
    default: return false;
    }
}

bool bundle_write_next(struct slice *rest, struct api_request *q, struct command *storage)
{
    struct slice after = *rest, encoded;
    unsigned flags;
    if (!item_next(&after, &flags, &encoded) || flags > VIA_ETCD ||
        encoded.len > BUNDLE_WRITE_BYTES || command_decode(encoded, storage, nullptr) != 0 ||
        storage->seq > API_NUMBER_MAX || !bundle_admits(storage) || !request_of(storage, q))
        return false;
    q->via_etcd = flags == VIA_ETCD;
    *rest = after;
    return true;
}

/* ---- results ---- */

static bool result_encode(const struct api_response *r, struct buf *out)
{
    uint8_t head[WRITTEN_BYTES] = {WRITTEN};
    if (!r)
        return buf_append_byte(out, ALONE) == 0;
    if (r->error) {
        const struct api_response error = {r->error, .index = r->index, .replayed = r->replayed};
        return buf_append_byte(out, FAILED) == 0 &&
               shard_response_encode(&any_write, &error, slice_of(nullptr, 0), out);
    }
    le64enc(head + 1, r->index);
    return buf_append(out, head, sizeof(head)) == 0 && command_reply_encode(r, out) == 0;
}

bool bundle_result_append(unsigned position, const struct api_response *response, struct buf *out)
{
    const uint8_t head[HEAD_BYTES] = {};
    size_t before = out->len;
    if (buf_append(out, head, sizeof(head)) != 0 || !result_encode(response, out)) {
        out->len = before;
        return false;
    }
    head_put(out->data + before, position, out->len - before - HEAD_BYTES);
    return true;
}

void bundle_results_split(struct slice reply, struct slice results[BUNDLE_WRITES])
{
    struct slice result;
    unsigned position;
    memset(results, 0, BUNDLE_WRITES * sizeof(*results));
    while (item_next(&reply, &position, &result) && position < BUNDLE_WRITES)
        results[position] = result;
}

bool bundle_result_is_alone(struct slice result)
{
    return result.len == 1 && result.data[0] == ALONE;
}

bool bundle_result_decode(const struct api_request *q, struct slice result,
                          struct decoded_response *out)
{
    struct api_response *r = &out->response;
    if (result.len > 0 && result.data[0] == FAILED)
        return shard_response_decode(&any_write, slice_of(result.data + 1, result.len - 1), out) &&
               r->error;
    memset(out, 0, sizeof(*out));
    if (result.len < WRITTEN_BYTES || result.data[0] != WRITTEN)
        return false;
    const struct slice steps =
        q->op == API_COMMAND ? q->command.command->steps : slice_of(nullptr, 0);
    r->index = le64dec(result.data + 1);
    if (command_reply_decode(slice_of(result.data + WRITTEN_BYTES, result.len - WRITTEN_BYTES),
                             steps, &out->written, r) != 0)
        return false;
    r->replayed = out->written.replayed;
    return q->op == API_COMMAND || out->written.status == 0;
}
