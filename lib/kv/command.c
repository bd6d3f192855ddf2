/*
 * The encoding of commands.
 *
 *     command    = format u8, op u8, wall_ms u64, cluster_time_ms u64, then
 *     put/delete = condition u8, client_len u8, key_len u16, value_len u32,
 *                  [expected u64] if the condition is a version, [seq u64] if client_len > 0,
 *                  client, key, value
 *     expire     = count u8, { len u8, client }…
 *     batch      = client_len u8, count u16, [seq u64] if client_len > 0, client,
 *                  { op u8, key_len u16, value_len u32, key, value }…  keys strictly ascending
 *     txn        = client_len u8, queue u8, [waiter u64] if there is a queue,
 *                  [seq u64] if client_len > 0, client, steps (see txn.c)
 *     tick       = keep_ms u64, keep_bytes u64, standby_version u64, standby_bytes u64,
 *                  [floor u64] if it is not 0
 *     stage      = stage u8, mirror_revision u64
 *     mirror     = a step (see mirror_wire.c)
 *     upgrade    = [data format u8, blank index u64] from format 4 on
 *     index step = nothing
 *     prefer     = len u8, zone
 *
 * The format is 1, plus 1 if `since u64` follows, plus 2 if `user u64, credential u64` follow after that,
 * plus 4 if `delete_limit u64` comes last.
 *
 * Integers are little endian. Every command has exactly one encoding, apart from the packing of its
 * steps (txn_pack.c).
 */
#include "lib/kv/command.h"

#include <inttypes.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/kv/command_rows.h"
#include "lib/kv/shard/shard_internal.h"
#include "lib/kv/txn/trial.h"
#include "lib/kv/txn/txn_internal.h"
#include "lib/kv/wire_internal.h"
#include "lib/kv/zone.h"

enum {
    COMMAND_FORMAT = 1,
    WITH_SINCE = 1,
    WITH_IDENTITY = 2,
    WITH_DELETE_LIMIT = 4,
    IDENTITY_BYTES = 8 + 8,
    COMMON_BYTES = 1 + 1 + 8 + 8,
    WRITE_BYTES = 1 + 1 + 2 + 4,
    BATCH_BYTES = 1 + 2,
    BATCHED_BYTES = 1 + 2 + 4,
    TXN_BYTES = 1 + 1,
    TICK_BYTES = 4 * 8,
};

static_assert(LIMIT_KEY_BYTES <= UINT16_MAX, "key_len is a u16");
static_assert(COMMAND_CLIENT_BYTES <= UINT8_MAX, "client_len is a u8");
static_assert(COMMAND_EXPIRE_MAX <= UINT8_MAX, "count is a u8");
static_assert(COMMON_BYTES + WRITE_BYTES + 16 + COMMAND_CLIENT_BYTES + LIMIT_KEY_BYTES +
                      LIMIT_VALUE_BYTES_CEILING <=
                  LIMIT_ENTRY_BYTES,
              "a command fits into an entry");
static_assert(LIMIT_BATCH_WRITES <= UINT16_MAX, "count is a u16");
static_assert(COMMON_BYTES + BATCH_BYTES + 8 + COMMAND_CLIENT_BYTES +
                      LIMIT_BATCH_WRITES * BATCHED_BYTES + LIMIT_BATCH_BYTES <=
                  LIMIT_ENTRY_BYTES,
              "a batch fits into an entry");
static_assert(COMMON_BYTES + TXN_BYTES + 4 * 8 + IDENTITY_BYTES + COMMAND_CLIENT_BYTES +
                      TXN_BYTES_MAX <=
                  LIMIT_ENTRY_BYTES,
              "a transaction fits into an entry");
static_assert(LIMIT_LONG_ENTRY_BYTES - TXN_LONG_BYTES_MAX >= LIMIT_ENTRY_BYTES - TXN_BYTES_MAX,
              "so does a long one");

bool client_id_valid(const void *id, size_t len)
{
    const uint8_t *c = id;
    if (len < 1 || len > COMMAND_CLIENT_BYTES)
        return false;
    for (size_t i = 0; i < len; i++)
        if (c[i] < 0x20 || c[i] > 0x7e)
            return false;
    return true;
}

/* The *_flaw functions return NULL or a description of the problem. Both encoding and decoding
 * use them, so a node never writes a command that it could not read. */
static const char *session_flaw(const struct command *c)
{
    if (c->client.len > 0 && !client_id_valid(c->client.data, c->client.len))
        return "client id is not 1 to 64 printable characters";
    if ((c->client.len > 0) != (c->seq > 0))
        return "client id without a sequence number, or the reverse";
    return nullptr;
}

static const char *pair_flaw(enum command_op op, struct slice key, struct slice value)
{
    if (key.len < 1 || key.len > LIMIT_KEY_BYTES)
        return "key length out of range";
    if (value.len > LIMIT_VALUE_BYTES_CEILING)
        return "value too long";
    if (op == COMMAND_DELETE && value.len > 0)
        return "delete with a value";
    return nullptr;
}

static const char *write_flaw(const struct command *c)
{
    const char *flaw = pair_flaw(c->op, c->key, c->value);
    if (!flaw)
        flaw = session_flaw(c);
    if (flaw)
        return flaw;
    switch (c->condition) {
    case CONDITION_NONE: return c->expected == 0 ? nullptr : "expected version without a condition";
    case CONDITION_VERSION: return c->expected > 0 ? nullptr : "expected version is 0";
    case CONDITION_ABSENT:
        if (c->op != COMMAND_PUT)
            return "only a put can require that the key is absent";
        return c->expected == 0 ? nullptr : "expected version without a condition";
    }
    return "unknown condition";
}

static bool read_write(struct reader *r, struct command_write *w)
{
    w->op = (enum command_op)reader_u8(r);
    size_t key_len = reader_u16(r);
    size_t value_len = reader_u32(r);
    w->key = reader_bytes(r, key_len);
    w->value = reader_bytes(r, value_len);
    return !r->failed;
}

static const char *batch_flaw(const struct command *c)
{
    if (c->write_count < 1 || c->write_count > LIMIT_BATCH_WRITES)
        return "number of writes out of range";
    if (c->writes.len > (size_t)c->write_count * BATCHED_BYTES + LIMIT_BATCH_BYTES)
        return "batch too long";
    struct reader r = reader_of(c->writes);
    struct command_write w = {}, before;
    for (uint32_t i = 0; i < c->write_count; i++) {
        before = w;
        if (!read_write(&r, &w))
            return "batch is truncated";
        if (w.op != COMMAND_PUT && w.op != COMMAND_DELETE)
            return "unknown operation in a batch";
        const char *flaw = pair_flaw(w.op, w.key, w.value);
        if (flaw)
            return flaw;
        if (i > 0 && slice_compare(before.key, w.key) >= 0)
            return "keys of a batch are not in ascending order";
    }
    return r.left > 0 ? "extra bytes after the writes of a batch" : session_flaw(c);
}

static const char *txn_flaw(const struct command *c)
{
    if (txn_check_long(c->steps, nullptr) != 0)
        return "invalid steps of a transaction";
    if (c->queue > QUEUE_LEAVE || (c->queue != QUEUE_NONE) != (c->waiter > 0) ||
        c->waiter > INT64_MAX)
        return "invalid queue or waiter";
    if (c->queue != QUEUE_NONE && !txn_is_lock(c->steps))
        return "only a lock can wait in a queue";
    return session_flaw(c);
}

enum { STAGE_CLOSES_STATUS = 0x80 }; /* in the byte of the stage */

static bool is_housekeeping(enum command_op op)
{
    return op == COMMAND_EXPIRE_SESSIONS || op == COMMAND_UPGRADE || op == COMMAND_TICK ||
           op == COMMAND_INDEX_STEP || op == COMMAND_MIRROR || op == COMMAND_PREFER ||
           op == COMMAND_SHARD || op == COMMAND_STAGE;
}

const char *command_flaw(const struct command *c)
{
    if (c->has_since && c->seq != 1)
        return "only the first write of a session has a starting version";
    if (c->who.user == 0 ? c->who.credential != 0 : is_housekeeping(c->op))
        return "only the write of a user has an identity";
    if (c->delete_limit > 0 && c->op != COMMAND_TXN && c->op != COMMAND_TICK)
        return "only a transaction or a tick has a ceiling";
    switch (c->op) {
    case COMMAND_UPGRADE:
        return c->format == 0 || (c->format >= STATE_FORMAT_4 && c->format <= STATE_FORMAT_LATEST)
                   ? nullptr
                   : "unknown data format";
    case COMMAND_INDEX_STEP:
    case COMMAND_TICK: return nullptr;
    case COMMAND_MIRROR:
        return mirror_step_decode(c->mirror, &(struct mirror_step){}) ? nullptr
                                                                      : "invalid step of a mirror";
    case COMMAND_SHARD:
        return shard_step_decode(c->shard, &(struct shard_step){}) ? nullptr
                                                                   : "invalid step of a shard";
    case COMMAND_STAGE:
        return c->stage == STAGE_OPEN || (c->stage == STAGE_ABANDONED && !c->closes_status)
                   ? nullptr
                   : "unknown stage";
    case COMMAND_TXN: return txn_flaw(c);
    case COMMAND_PUT:
    case COMMAND_DELETE: return write_flaw(c);
    case COMMAND_BATCH: return batch_flaw(c);
    case COMMAND_PREFER: return c->zone.len == 0 || zone_valid(c->zone) ? nullptr : "invalid zone";
    case COMMAND_EXPIRE_SESSIONS:
        if (c->expire_count < 1 || c->expire_count > COMMAND_EXPIRE_MAX)
            return "number of sessions to expire out of range";
        for (uint32_t i = 0; i < c->expire_count; i++)
            if (!client_id_valid(c->expire[i].data, c->expire[i].len))
                return "client id is not 1 to 64 printable characters";
        return nullptr;
    }
    return "unknown operation";
}

size_t command_encoded_bytes(const struct command *c)
{
    size_t bytes = COMMON_BYTES + (c->has_since ? sizeof(c->since) : 0) +
                   (c->who.user ? IDENTITY_BYTES : 0) +
                   (c->delete_limit ? sizeof(c->delete_limit) : 0);
    if (c->op == COMMAND_UPGRADE)
        return bytes + (c->format > 0 ? 1 + sizeof(c->blank_index) : 0);
    if (c->op == COMMAND_STAGE)
        return bytes + 1 + sizeof(c->mirror_revision) +
               (c->opening_version > 0 ? sizeof(c->opening_version) : 0);
    if (c->op == COMMAND_TICK)
        return bytes + TICK_BYTES + (c->floor > 0 ? sizeof(c->floor) : 0);
    if (c->op == COMMAND_PREFER)
        return bytes + 1 + c->zone.len;
    if (c->op == COMMAND_EXPIRE_SESSIONS) {
        bytes += 1;
        for (uint32_t i = 0; i < c->expire_count; i++)
            bytes += 1 + c->expire[i].len;
        return bytes;
    }
    if (is_housekeeping(c->op))
        return bytes + c->mirror.len + c->shard.len;
    bytes += c->client.len > 0 ? 8 + c->client.len : 0;
    if (c->op == COMMAND_TXN)
        return bytes + TXN_BYTES + (c->queue != QUEUE_NONE ? sizeof(c->waiter) : 0) + c->steps.len;
    if (c->op == COMMAND_BATCH)
        return bytes + BATCH_BYTES + c->writes.len;
    bytes += WRITE_BYTES;
    bytes += c->condition == CONDITION_VERSION ? 8 : 0;
    return bytes + c->key.len + c->value.len;
}

static uint8_t *put_bytes(uint8_t *out, struct slice bytes)
{
    if (bytes.len > 0)
        memcpy(out, bytes.data, bytes.len);
    return out + bytes.len;
}

static uint8_t *put_u64(uint8_t *out, uint64_t v)
{
    le64enc(out, v);
    return out + 8;
}

static uint8_t *put_session(uint8_t *out, const struct command *c)
{
    if (c->client.len > 0)
        out = put_u64(out, c->seq);
    return put_bytes(out, c->client);
}

static uint8_t *put_write(uint8_t *out, const struct command *c)
{
    *out++ = (uint8_t)c->condition;
    *out++ = (uint8_t)c->client.len;
    le16enc(out, (uint16_t)c->key.len);
    le32enc(out + 2, (uint32_t)c->value.len);
    out += 6;
    if (c->condition == CONDITION_VERSION)
        out = put_u64(out, c->expected);
    out = put_session(out, c);
    out = put_bytes(out, c->key);
    return put_bytes(out, c->value);
}

static uint8_t *put_batch(uint8_t *out, const struct command *c)
{
    *out++ = (uint8_t)c->client.len;
    le16enc(out, (uint16_t)c->write_count);
    out = put_session(out + 2, c);
    return put_bytes(out, c->writes);
}

static uint8_t *put_txn(uint8_t *out, const struct command *c)
{
    *out++ = (uint8_t)c->client.len;
    *out++ = (uint8_t)c->queue;
    if (c->queue != QUEUE_NONE)
        out = put_u64(out, c->waiter);
    return put_bytes(put_session(out, c), c->steps);
}

static uint8_t *put_expire(uint8_t *out, const struct command *c)
{
    *out++ = (uint8_t)c->expire_count;
    for (uint32_t i = 0; i < c->expire_count; i++) {
        *out++ = (uint8_t)c->expire[i].len;
        out = put_bytes(out, c->expire[i]);
    }
    return out;
}

void command_encode(const struct command *c, uint8_t *out)
{
    ASSERT(command_flaw(c) == nullptr);
    uint8_t *const begin = out;
    *out++ =
        (uint8_t)(COMMAND_FORMAT + (c->has_since ? WITH_SINCE : 0) +
                  (c->who.user ? WITH_IDENTITY : 0) + (c->delete_limit ? WITH_DELETE_LIMIT : 0));
    *out++ = (uint8_t)c->op;
    out = put_u64(out, c->wall_ms);
    out = put_u64(out, c->cluster_time_ms);
    switch (c->op) {
    case COMMAND_PUT:
    case COMMAND_DELETE: out = put_write(out, c); break;
    case COMMAND_BATCH: out = put_batch(out, c); break;
    case COMMAND_PREFER:
        *out++ = (uint8_t)c->zone.len;
        out = put_bytes(out, c->zone);
        break;
    case COMMAND_EXPIRE_SESSIONS: out = put_expire(out, c); break;
    case COMMAND_TXN: out = put_txn(out, c); break;
    case COMMAND_TICK:
        out = put_u64(put_u64(out, c->keep_ms), c->keep_bytes);
        out = put_u64(put_u64(out, c->standby_version), c->standby_bytes);
        if (c->floor > 0)
            out = put_u64(out, c->floor);
        break;
    case COMMAND_STAGE:
        *out++ = (uint8_t)(c->stage | (c->closes_status ? STAGE_CLOSES_STATUS : 0));
        out = put_u64(out, c->mirror_revision);
        if (c->opening_version > 0)
            out = put_u64(out, c->opening_version);
        break;
    case COMMAND_SHARD: out = put_bytes(out, c->shard); break;
    case COMMAND_MIRROR: out = put_bytes(out, c->mirror); break;
    case COMMAND_UPGRADE:
        if (c->format > 0)
            out = put_u64(put_bytes(out, slice_of(&c->format, 1)), c->blank_index);
        break;
    case COMMAND_INDEX_STEP: break;
    }
    if (c->has_since)
        out = put_u64(out, c->since);
    if (c->who.user)
        out = put_u64(put_u64(out, c->who.user), c->who.credential);
    if (c->delete_limit)
        out = put_u64(out, c->delete_limit);
    ASSERT((size_t)(out - begin) == command_encoded_bytes(c));
}

size_t command_write_bytes(const struct command_write *w)
{
    return BATCHED_BYTES + w->key.len + w->value.len;
}

int command_write_append(struct buf *out, const struct command_write *w)
{
    ASSERT(pair_flaw(w->op, w->key, w->value) == nullptr);
    size_t bytes = command_write_bytes(w);
    int code = buf_reserve(out, bytes);
    if (code != 0)
        return code;
    uint8_t *at = out->data + out->len;
    *at++ = (uint8_t)w->op;
    le16enc(at, (uint16_t)w->key.len);
    le32enc(at + 2, (uint32_t)w->value.len);
    at = put_bytes(put_bytes(at + 6, w->key), w->value);
    *at = 0;
    out->len += bytes;
    return 0;
}

bool command_write_next(struct slice *rest, struct command_write *w)
{
    struct reader r = reader_of(*rest);
    if (rest->len == 0)
        return false;
    bool whole = read_write(&r, w);
    ASSERT(whole);
    *rest = slice_of(r.at, r.left);
    return true;
}

static void decode_write(struct reader *r, struct command *c)
{
    c->condition = (enum command_condition)reader_u8(r);
    size_t client_len = reader_u8(r);
    size_t key_len = reader_u16(r);
    size_t value_len = reader_u32(r);
    if (c->condition == CONDITION_VERSION)
        c->expected = reader_u64(r);
    if (client_len > 0)
        c->seq = reader_u64(r);
    c->client = reader_bytes(r, client_len);
    c->key = reader_bytes(r, key_len);
    c->value = reader_bytes(r, value_len);
}

static void decode_batch(struct reader *r, struct command *c)
{
    size_t client_len = reader_u8(r);
    c->write_count = reader_u16(r);
    if (client_len > 0)
        c->seq = reader_u64(r);
    c->client = reader_bytes(r, client_len);
    c->writes = reader_bytes(r, r->left);
}

static void decode_expire(struct reader *r, struct command *c)
{
    c->expire_count = reader_u8(r);
    for (uint32_t i = 0; i < c->expire_count && i < COMMAND_EXPIRE_MAX; i++) {
        size_t len = reader_u8(r);
        c->expire[i] = reader_bytes(r, len);
    }
}

static void decode_txn(struct reader *r, struct command *c)
{
    size_t client_len = reader_u8(r);
    c->queue = (enum command_queue)reader_u8(r);
    if (c->queue != QUEUE_NONE)
        c->waiter = reader_u64(r);
    if (client_len > 0)
        c->seq = reader_u64(r);
    c->client = reader_bytes(r, client_len);
    c->steps = reader_bytes(r, r->left);
}

/* Reads a last field that is left out if it is 0. */
static uint64_t optional_u64(struct reader *r)
{
    return r->left >= sizeof(uint64_t) && le64dec(r->at) > 0 ? reader_u64(r) : 0;
}

/* Decodes the fields without judging them. */
static void decode_fields(struct reader *r, struct command *c)
{
    /* Do not clear the whole struct: `expire` takes a kilobyte and writes do not use it. */
    memset(c, 0, offsetof(struct command, expire));
    unsigned with = reader_u8(r) - (unsigned)COMMAND_FORMAT;
    if ((with & WITH_DELETE_LIMIT) && r->left >= sizeof(c->delete_limit)) {
        r->left -= sizeof(c->delete_limit);
        c->delete_limit = le64dec(r->at + r->left);
    }
    if ((with & WITH_IDENTITY) && r->left >= IDENTITY_BYTES) {
        r->left -= IDENTITY_BYTES;
        c->who = (struct identity){le64dec(r->at + r->left), le64dec(r->at + r->left + 8)};
    }
    c->has_since = with & WITH_SINCE;
    if (c->has_since && r->left >= sizeof(c->since)) {
        r->left -= sizeof(c->since);
        c->since = le64dec(r->at + r->left);
    }
    c->op = (enum command_op)reader_u8(r);
    c->wall_ms = reader_u64(r);
    c->cluster_time_ms = reader_u64(r);
    switch (c->op) {
    case COMMAND_EXPIRE_SESSIONS: decode_expire(r, c); break;
    case COMMAND_PREFER: c->zone = reader_bytes(r, reader_u8(r)); break;
    case COMMAND_BATCH: decode_batch(r, c); break;
    case COMMAND_TXN: decode_txn(r, c); break;
    case COMMAND_TICK:
        c->keep_ms = reader_u64(r);
        c->keep_bytes = reader_u64(r);
        c->standby_version = reader_u64(r);
        c->standby_bytes = reader_u64(r);
        c->floor = optional_u64(r);
        break;
    case COMMAND_STAGE:
        c->stage = reader_u8(r);
        c->closes_status = c->stage & STAGE_CLOSES_STATUS;
        c->stage &= (uint8_t)~STAGE_CLOSES_STATUS;
        c->mirror_revision = reader_u64(r);
        c->opening_version = optional_u64(r);
        break;
    case COMMAND_SHARD: c->shard = reader_bytes(r, r->left); break;
    case COMMAND_MIRROR: c->mirror = reader_bytes(r, r->left); break;
    case COMMAND_UPGRADE:
        c->format = r->left > 0 && r->at[0] > 0 ? reader_u8(r) : 0;
        c->blank_index = c->format > 0 ? reader_u64(r) : 0;
        break;
    case COMMAND_INDEX_STEP: break;
    default: decode_write(r, c); break;
    }
}

int command_decode(struct slice in, struct command *c, struct err *err)
{
    struct reader r = reader_of(in);
    uint8_t format = in.len > 0 ? in.data[0] : 0;
    decode_fields(&r, c);
    if (format < COMMAND_FORMAT ||
        format > COMMAND_FORMAT + WITH_SINCE + WITH_IDENTITY + WITH_DELETE_LIMIT)
        return err_caused(err, ERR_CORRUPT, CAUSE_OTHER_RELEASE, "command: unknown format %u",
                          format);
    if (r.failed)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "command: truncated at %zu bytes",
                          in.len);
    if (((format - COMMAND_FORMAT) & WITH_DELETE_LIMIT) && c->delete_limit == 0)
        return err_set(err, ERR_CORRUPT, "command: its ceiling is 0");
    bool unnamed = ((format - COMMAND_FORMAT) & WITH_IDENTITY) && c->who.user == 0;
    const char *flaw = unnamed ? "its identity has no user" : command_flaw(c);
    if (flaw)
        return err_set(err, ERR_CORRUPT, "command: %s", flaw);
    if (r.left > 0)
        return err_set(err, ERR_CORRUPT, "command: %zu extra bytes after the end", r.left);
    return 0;
}

int command_decode_quickly(const struct entry *e, struct command *c)
{
    const struct slice in = slice_of(e->data, e->size);
    struct reader r = reader_of(in);
    if (in.len > COMMON_BYTES && in.data[1] == COMMAND_TXN) {
        decode_fields(&r, c);
        if (txn_is_long(c->steps))
            return 0;
    }
    return command_decode(in, c, nullptr);
}

bool command_is_put(const struct entry *e)
{
    return e->kind == RAFT_NORMAL && e->size >= COMMON_BYTES && e->data[1] == COMMAND_PUT;
}

bool command_has_delete_limit(const struct entry *e)
{
    return e->kind == RAFT_NORMAL && e->size > COMMON_BYTES &&
           e->data[0] >= COMMAND_FORMAT + WITH_DELETE_LIMIT &&
           le64dec(e->data + e->size - sizeof(uint64_t)) != COMMAND_TRIAL;
}

uint32_t command_rows(const struct command *c)
{
    enum { WAITER_ROWS = 5 };
    return c->write_count + txn_rows(c->steps) + mirror_step_rows(c->mirror) +
           shard_step_rows(c->shard) + (c->queue != QUEUE_NONE ? WAITER_ROWS : 0) +
           (c->op == COMMAND_TICK ? COMMAND_TICK_ROWS : 0) +
           (c->op == COMMAND_INDEX_STEP ? 2 * COMMAND_TICK_ROWS : 0);
}

uint32_t command_weight(const struct entry *e)
{
    struct reader r = reader_of(slice_of(e->data, e->size));
    struct command c;
    if (e->kind != RAFT_NORMAL || e->size < COMMON_BYTES || e->data[1] < COMMAND_BATCH)
        return (uint32_t)entry_held_bytes(e);
    decode_fields(&r, &c);
    return (uint32_t)entry_held_bytes(e) + command_rows(&c) * COMMAND_ROW_BYTES;
}
