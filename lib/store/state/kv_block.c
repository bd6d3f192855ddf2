#include "lib/store/state/kv_block.h"

#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/tuning.h"
#include "lib/store/state/kv_coding_internal.h"

enum { DELETED = 1, EXPIRED = 2, HAS_FORMER = 4, HAS_STEP = 8, ABRIDGED = 16, ALL_FLAGS = 31 };
enum { OUT_OF_LINE = KV_INLINE_BYTES + 1, COMMON_BYTES_MIN = 5 };

struct event kv_event_plain(const struct kv_event *e)
{
    return (struct event){.row = e->now.row,
                          .deleted = e->deleted,
                          .expired = e->expired,
                          .step = e->step,
                          .former = e->former.row};
}

void kv_hash_encode(struct digest hash, uint8_t out[KV_HASH_BYTES])
{
    le64enc(out, hash.hi);
    le64enc(out + 8, hash.lo);
}

struct digest kv_hash_decode(const uint8_t in[KV_HASH_BYTES])
{
    return (struct digest){.hi = le64dec(in), .lo = le64dec(in + 8)};
}

int kv_event_order(kv_version a, struct slice a_key, kv_version b, struct slice b_key)
{
    if (a != b)
        return a < b ? -1 : 1;
    return slice_compare(a_key, b_key);
}

static void place_clear(struct kv_block_place *place)
{
    place->version = 0;
    place->timestamp_ms = 0;
    place->key_len = 0;
}

/* What an abridged former value leaves out. */
struct common {
    size_t head, tail;
};

/* Extends `*c`, which is known to be common, as far as possible. Returns false if the former value cannot be abridged. */
static bool common_of(const struct kv_event *e, struct common *c)
{
    const struct slice a = e->now.row.value, b = e->former.row.value;
    const size_t most = a.len < b.len ? a.len : b.len;
    size_t head = c->head, tail = c->tail;
    if (e->deleted || !e->former.row.version || e->now.value_id || e->former.value_id)
        return false;
    while (head < most && a.data[head] == b.data[head])
        head++;
    while (head + tail < most && a.data[a.len - 1 - tail] == b.data[b.len - 1 - tail])
        tail++;
    *c = (struct common){head, tail};
    return head + tail >= COMMON_BYTES_MIN;
}

/* ---- encoding ---- */

static uint8_t *put_difference(uint8_t *at, uint64_t difference)
{
    return put_number(at, difference >> 63 ? ~(difference << 1) : difference << 1);
}

static uint8_t *put_fields(uint8_t *at, const struct kv_stored *s)
{
    const struct row *row = &s->row;
    ASSERT(row->created > 0 && row->created <= row->version && row->writes > 0);
    at = put_number(at, row->version - row->created);
    at = put_number(at, row->writes);
    at = put_number(at, row->lease);
    if (s->value_id == 0) {
        ASSERT(row->value.len <= KV_INLINE_BYTES);
        return put_bytes(put_number(at, row->value.len), row->value.data, row->value.len);
    }
    at = put_number(put_number(at, OUT_OF_LINE), s->value_id);
    kv_hash_encode(s->hash, at);
    return at + KV_HASH_BYTES;
}

size_t kv_body_encode(const struct kv_event *e, uint8_t out[KV_BODY_BYTES_MAX])
{
    const struct row *row = &e->now.row, *former = &e->former.row;
    struct kv_stored kept = e->former;
    struct common c = {};
    const bool abridged = e->abridge && common_of(e, &c);
    uint8_t *at = out;
    ASSERT(former->version < row->version && (e->deleted || !e->expired));
    *at++ = (uint8_t)((e->deleted ? DELETED : 0) | (e->expired ? EXPIRED : 0) |
                      (former->version ? HAS_FORMER : 0) | (e->step ? HAS_STEP : 0) |
                      (abridged ? ABRIDGED : 0));
    if (e->step)
        at = put_number(at, e->step);
    if (!e->deleted)
        at = put_fields(at, &e->now);
    if (former->version) {
        at = put_number(at, row->version - former->version);
        at = put_difference(at, row->timestamp_ms - former->timestamp_ms);
        if (abridged) {
            at = put_number(put_number(at, c.head), c.tail);
            kept.row.value =
                slice_of(former->value.data + c.head, former->value.len - c.head - c.tail);
        }
        at = put_fields(at, &kept);
    }
    return (size_t)(at - out);
}

static size_t overflow_bytes(void)
{
    return tuning_default.block_bytes + (KV_OVERFLOW_BYTES - KV_BLOCK_BYTES);
}

size_t kv_block_wide_bytes(void)
{
    return tuning_default.block_bytes + KV_WIDE_OVERFLOWS * overflow_bytes();
}

bool kv_block_takes(size_t len, size_t more, size_t shared)
{
    enum { WASTE_SHARE = 8, SHARED_BYTES_PER_PAGE = 400 };
    if (len == 0 || len + more <= tuning_default.block_bytes)
        return true;
    size_t pages = 1, room = tuning_default.block_bytes;
    for (; room < len; room += overflow_bytes())
        pages++;
    return len + more <= kv_block_wide_bytes() &&
           (len + more <= room || room - len > room / WASTE_SHARE ||
            pages <= shared / SHARED_BYTES_PER_PAGE);
}

void kv_packer_clear(struct kv_packer *p)
{
    place_clear(&p->last);
    p->len = 0;
}

size_t kv_packer_separator(const struct kv_packer *p, const struct row *next)
{
    const struct kv_block_place *last = &p->last;
    if (next->version != last->version)
        return 0;
    return common_prefix(slice_of(last->key, last->key_len), next->key) + 1;
}

bool kv_packer_add(struct kv_packer *p, const struct row *row, struct slice body)
{
    return kv_packer_fill(p, row, body, KV_FILL_PAGE);
}

bool kv_packer_fill(struct kv_packer *p, const struct row *row, struct slice body,
                    enum kv_fill fill)
{
    struct kv_block_place *last = &p->last;
    uint8_t numbers[32];
    const size_t shared = common_prefix(slice_of(last->key, last->key_len), row->key);
    const bool same_version = row->version == last->version;
    ASSERT(row->key.len <= LIMIT_KEY_BYTES && body.len <= KV_BODY_BYTES_MAX);
    ASSERT(kv_event_order(last->version, slice_of(last->key, last->key_len), row->version,
                          row->key) < 0);
    size_t rest = row->key.len - shared;
    uint8_t *at = put_number(numbers, row->version - last->version);
    at = put_difference(at, row->timestamp_ms - last->timestamp_ms);
    at = put_number(put_number(at, shared), rest);
    size_t numbers_len = (size_t)(at - numbers), len = p->len + numbers_len + rest + body.len;
    if (p->len > 0 && len > (fill == KV_FILL_PAGE ? tuning_default.block_bytes : KV_WIDE_BYTES))
        return false;
    if (fill == KV_FILL_PAGES && !kv_block_takes(p->len, len - p->len, same_version ? shared : 0))
        return false;
    at = put_bytes(p->block + p->len, numbers, numbers_len);
    at = put_bytes(at, row->key.data + shared, rest);
    put_bytes(at, body.data, body.len);
    p->len = len;
    put_bytes(last->key + shared, row->key.data + shared, rest);
    last->key_len = row->key.len;
    last->version = row->version;
    last->timestamp_ms = row->timestamp_ms;
    return true;
}

/* ---- decoding ---- */

static uint64_t take_difference(struct input *in)
{
    uint64_t number = take_number(in);
    return number & 1 ? ~(number >> 1) : number >> 1;
}

static void take_fields(struct input *in, struct kv_stored *s)
{
    uint64_t age = take_number(in);
    s->row.created = s->row.version - age;
    s->row.writes = take_number(in);
    s->row.lease = take_number(in);
    uint64_t len = take_number(in);
    need(in, age < s->row.version && s->row.writes > 0 && len <= OUT_OF_LINE);
    if (len != OUT_OF_LINE) {
        s->row.value = take(in, len);
        return;
    }
    s->value_id = take_number(in);
    struct slice hash = take(in, KV_HASH_BYTES);
    if (need(in, s->value_id > 0 && s->value_id <= INT64_MAX))
        s->hash = kv_hash_decode(hash.data);
}

static void take_head(struct input *in, struct kv_block_place *last)
{
    uint64_t increase = take_number(in), difference = take_difference(in);
    uint64_t shared = take_number(in);
    struct slice rest = take(in, take_number(in));
    if (!need(in, increase <= INT64_MAX - last->version && last->version + increase > 0 &&
                      shared <= last->key_len && shared + rest.len > 0 &&
                      shared + rest.len <= LIMIT_KEY_BYTES))
        return;
    /* The first bytes in which the keys differ; -1 stands for the end of a key. */
    int before = shared < last->key_len ? last->key[shared] : -1;
    int now = rest.len > 0 ? rest.data[0] : -1;
    need(in, now > before || (increase > 0 && (now != before || now < 0)));
    put_bytes(last->key + shared, rest.data, rest.len);
    last->key_len = (size_t)shared + rest.len;
    last->version += increase;
    last->timestamp_ms += difference;
}

static void take_abridged(struct input *in, struct kv_event *e, uint8_t whole[KV_INLINE_BYTES])
{
    uint64_t head = take_number(in), tail = take_number(in);
    take_fields(in, &e->former);
    const struct slice now = e->now.row.value, middle = e->former.row.value;
    struct common c = {(size_t)head, (size_t)tail};
    if (!need(in, now.len > 0 && head <= now.len && tail <= now.len - head &&
                      head + middle.len + tail <= KV_INLINE_BYTES))
        return;
    uint8_t *at = put_bytes(put_bytes(whole, now.data, head), middle.data, middle.len);
    at = put_bytes(at, now.data + now.len - tail, tail);
    e->former.row.value = slice_of(whole, (size_t)(at - whole));
    need(in, common_of(e, &c) && c.head == head && c.tail == tail);
}

static void take_body(struct input *in, struct kv_event *e, uint8_t former[KV_INLINE_BYTES])
{
    const struct row *row = &e->now.row;
    uint64_t flags = take_number(in);
    e->deleted = flags & DELETED;
    e->expired = flags & EXPIRED;
    e->abridge = flags & ABRIDGED;
    need(in, flags <= ALL_FLAGS && (e->deleted || !e->expired) &&
                 (!e->abridge || (flags & HAS_FORMER)));
    if (flags & HAS_STEP) {
        uint64_t step = take_number(in);
        need(in, step > 0 && step <= UINT16_MAX);
        e->step = (uint16_t)step;
    }
    if (!e->deleted)
        take_fields(in, &e->now);
    if (!(flags & HAS_FORMER))
        return;
    uint64_t age = take_number(in);
    need(in, age > 0 && age < row->version);
    e->former.row.key = row->key;
    e->former.row.version = row->version - age;
    e->former.row.timestamp_ms = row->timestamp_ms - take_difference(in);
    if (e->abridge)
        take_abridged(in, e, former);
    else
        take_fields(in, &e->former);
}

void kv_unpacker_init(struct kv_unpacker *u, struct slice block)
{
    place_clear(&u->last);
    u->rest = block;
}

int kv_unpacker_next(struct kv_unpacker *u, struct kv_event *e)
{
    struct input in = {.rest = u->rest};
    bool first = u->last.version == 0;
    if (in.rest.len == 0)
        return first ? ERR_CORRUPT : ERR_NOT_FOUND;
    take_head(&in, &u->last);
    *e = (struct kv_event){.now.row = {.key = slice_of(u->last.key, u->last.key_len),
                                       .version = u->last.version,
                                       .timestamp_ms = u->last.timestamp_ms}};
    u->body = in.rest;
    take_body(&in, e, u->former);
    u->body.len -= in.rest.len;
    if (!need(&in, u->rest.len <= KV_WIDE_BYTES))
        return ERR_CORRUPT;
    u->rest = in.rest;
    return 0;
}
