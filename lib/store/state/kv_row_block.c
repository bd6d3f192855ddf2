#include "lib/store/state/kv_row_block.h"

#include <bsd/sys/endian.h>

#include "lib/base/check.h"
#include "lib/store/state/kv_coding_internal.h"

enum {
    OFFSET_BYTES = 2,
    TRAILER_BYTES = OFFSET_BYTES + 1,
    /* A restart row may repeat this share of the bytes since the last one. */
    RESTART_COST_SHARE = 8,
};

/* ---- encoding ---- */

void kv_row_packer_init(struct kv_row_packer *p)
{
    buf_init(&p->bytes, KV_ROW_BLOCK_BYTES_MAX);
    kv_row_packer_clear(p);
}

void kv_row_packer_release(struct kv_row_packer *p)
{
    buf_release(&p->bytes);
}

void kv_row_packer_clear(struct kv_row_packer *p)
{
    buf_clear(&p->bytes);
    p->rows = p->restart_count = p->rows_since_restart = p->key_len = p->first_shared = 0;
}

static bool restart_is_due(const struct kv_row_packer *p, size_t repeated)
{
    if (p->rows_since_restart < KV_RESTART_ROWS)
        return false;
    size_t last = p->restart_count > 0 ? p->restarts[p->restart_count - 1] : 0;
    return repeated <= (p->bytes.len - last) / RESTART_COST_SHARE;
}

bool kv_row_packer_add(struct kv_row_packer *p, struct slice key, struct slice payload,
                       size_t bytes_max)
{
    uint8_t numbers[3 * NUMBER_BYTES_MAX];
    const size_t shared = common_prefix((struct slice){p->key, p->key_len}, key);
    ASSERT(key.len <= KV_SORTED_KEY_BYTES && shared < key.len &&
           (shared == p->key_len || p->key[shared] < key.data[shared]));
    const size_t first_shared = shared < p->first_shared ? shared : p->first_shared;
    const bool restart = restart_is_due(p, shared - first_shared);
    const size_t omitted = restart ? first_shared : shared, rest = key.len - omitted;
    uint8_t *at = put_number(put_number(put_number(numbers, omitted), rest), payload.len);
    const size_t numbers_len = (size_t)(at - numbers), row_len = numbers_len + rest + payload.len;
    const size_t len = p->bytes.len + p->restart_count * OFFSET_BYTES + TRAILER_BYTES;
    const size_t more = row_len + (restart ? OFFSET_BYTES : 0);
    if (p->rows > 0 && (len + more > bytes_max || !kv_block_takes(len, more, shared)))
        return false;
    if (p->bytes.len + row_len > p->bytes.cap) {
        int code = buf_reserve(&p->bytes, row_len + KV_BLOCK_BYTES);
        ASSERT(code == 0);
    }
    if (restart)
        p->restarts[p->restart_count++] = (uint16_t)p->bytes.len;
    p->rows_since_restart = restart ? 1 : p->rows_since_restart + 1;
    p->first_shared = first_shared;
    if (p->rows++ == 0) {
        p->first_at = numbers_len;
        p->first_len = p->first_shared = key.len;
    }
    at = put_bytes(p->bytes.data + p->bytes.len, numbers, numbers_len);
    put_bytes(put_bytes(at, key.data + omitted, rest), payload.data, payload.len);
    p->bytes.len += row_len;
    put_bytes(p->key + shared, key.data + shared, key.len - shared);
    p->key_len = key.len;
    return true;
}

struct slice kv_row_packer_end(struct kv_row_packer *p, uint8_t table)
{
    const size_t more = p->restart_count * OFFSET_BYTES + TRAILER_BYTES;
    int code = buf_reserve(&p->bytes, more);
    ASSERT(code == 0 && p->rows > 0);
    uint8_t *at = p->bytes.data + p->bytes.len;
    for (size_t i = 0; i < p->restart_count; i++, at += OFFSET_BYTES)
        le16enc(at, p->restarts[i]);
    le16enc(at, (uint16_t)p->restart_count);
    at[OFFSET_BYTES] = table;
    return slice_of(p->bytes.data, p->bytes.len + more);
}

/* ---- decoding ---- */

struct encoded_row {
    size_t shared, end;
    struct slice rest, payload;
};

static inline bool row_at(const struct kv_row_unpacker *u, size_t at, struct encoded_row *row)
{
    if (at >= u->rows.len)
        return false;
    struct input in = {.rest = {u->rows.data + at, u->rows.len - at}};
    uint64_t shared = take_number(&in), rest = take_number(&in), payload = take_number(&in);
    row->shared = (size_t)shared;
    row->rest = take(&in, rest);
    row->payload = take(&in, payload);
    row->end = u->rows.len - in.rest.len;
    return need(&in,
                rest > 0 && shared < KV_SORTED_KEY_BYTES && rest <= KV_SORTED_KEY_BYTES - shared);
}

static size_t restart_count(const struct kv_row_unpacker *u)
{
    return u->restarts.len / OFFSET_BYTES;
}

/* Restart rows are numbered from 1, and 0 stands for the first row. */
static size_t restart_offset(const struct kv_row_unpacker *u, size_t number)
{
    return number == 0 ? 0 : le16dec(u->restarts.data + (number - 1) * OFFSET_BYTES);
}

static void go_before(struct kv_row_unpacker *u, size_t restart)
{
    u->at = u->next = restart_offset(u, restart);
    u->key = slice_of(u->key_space, restart == 0 ? 0 : u->first.len);
    put_bytes(u->key_space, u->first.data, u->key.len);
}

int kv_row_unpacker_init(struct kv_row_unpacker *u, struct slice block)
{
    struct encoded_row first;
    if (block.len < TRAILER_BYTES || block.len > KV_ROW_BLOCK_BYTES_MAX - 2 * KV_WIDE_BYTES)
        return ERR_CORRUPT;
    const size_t end = block.len - TRAILER_BYTES;
    const size_t offsets = (size_t)le16dec(block.data + end) * OFFSET_BYTES;
    if (offsets > end)
        return ERR_CORRUPT;
    u->table = block.data[block.len - 1];
    u->rows = slice_of(block.data, end - offsets);
    u->restarts = slice_of(block.data + u->rows.len, offsets);
    if (!row_at(u, 0, &first) || first.shared > 0 ||
        (block.len > KV_WIDE_BYTES && first.end < u->rows.len))
        return ERR_CORRUPT;
    u->first = first.rest;
    go_before(u, 0);
    return 0;
}

int kv_row_unpacker_next(struct kv_row_unpacker *u)
{
    struct encoded_row row;
    u->at = u->next;
    if (u->at == u->rows.len)
        return ERR_NOT_FOUND;
    if (!row_at(u, u->at, &row) || row.shared > u->key.len)
        return ERR_CORRUPT;
    uint8_t *tail = u->key_space + row.shared;
    if (row.shared < u->key.len && row.rest.data[0] <= tail[0] &&
        slice_compare(row.rest, slice_of(tail, u->key.len - row.shared)) <= 0)
        return ERR_CORRUPT;
    memcpy(tail, row.rest.data, row.rest.len);
    u->key.len = row.shared + row.rest.len;
    u->payload = row.payload;
    u->next = row.end;
    return 0;
}

int kv_row_unpacker_previous(struct kv_row_unpacker *u)
{
    const size_t end = u->at;
    size_t restart = restart_count(u);
    int code;
    if (end == 0)
        return ERR_NOT_FOUND;
    while (restart_offset(u, restart) >= end)
        restart--;
    go_before(u, restart);
    while ((code = kv_row_unpacker_next(u)) == 0 && u->next < end)
        continue;
    return code == 0 && u->next == end ? 0 : ERR_CORRUPT;
}

int kv_row_unpacker_last(struct kv_row_unpacker *u)
{
    u->at = u->rows.len;
    return kv_row_unpacker_previous(u);
}

int kv_row_unpacker_seek(struct kv_row_unpacker *u, struct slice key)
{
    const size_t shared = common_prefix(u->first, key);
    size_t low = 0, high = slice_compare(key, u->first) > 0 ? restart_count(u) : 0;
    int code;
    while (low < high) { /* finds the last restart row that is not behind `key` */
        const size_t middle = (low + high + 1) / 2;
        struct encoded_row row;
        if (!row_at(u, restart_offset(u, middle), &row))
            return ERR_CORRUPT;
        /* A row that follows the first key further than `key` does precedes `key`. */
        if (row.shared > shared ||
            slice_compare(row.rest, slice_of(key.data + row.shared, key.len - row.shared)) <= 0)
            low = middle;
        else
            high = middle - 1;
    }
    go_before(u, low);
    while ((code = kv_row_unpacker_next(u)) == 0 && slice_compare(u->key, key) < 0)
        continue;
    return code;
}

int kv_row_unpacker_check(struct kv_row_unpacker *u)
{
    size_t restarts = 0;
    go_before(u, 0);
    while (u->next < u->rows.len) {
        struct encoded_row row;
        if (kv_row_unpacker_next(u) != 0)
            return ERR_CORRUPT;
        if (u->at == 0 || restarts == restart_count(u) || restart_offset(u, restarts + 1) != u->at)
            continue;
        restarts++;
        if (!row_at(u, u->at, &row) || row.shared > common_prefix(u->first, u->key))
            return ERR_CORRUPT;
    }
    return restarts == restart_count(u) ? 0 : ERR_CORRUPT;
}
