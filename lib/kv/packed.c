/*
 * Packed sets of keys.
 *
 *     block = { shared u16, rest_len u16, step u16, rest }…
 *
 * `shared` is the length of the prefix that is left out, plus PACKED_EXPIRED.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/kv/packed_internal.h"
#include "lib/kv/wire_internal.h"

enum {
    PACKED_BLOCK_BYTES = 40, /* the memory of a block without its keys */
    PACKED_HEAD_BYTES = 6,
    PACKED_EXPIRED = 1 << 15,
};
static_assert((int)SYSTEM_KEY_BYTES < (int)PACKED_EXPIRED, "a length leaves the highest bit free");

struct packed_block {
    uint32_t count, len;
    uint8_t data[];
};

static size_t shared_of(const uint8_t *head)
{
    return le16dec(head) % PACKED_EXPIRED;
}

static struct slice rest_of(const uint8_t *head)
{
    return slice_of(head + PACKED_HEAD_BYTES, le16dec(head + 2));
}

static size_t shared_with(const struct packed_block *b, struct slice key)
{
    const struct slice first = rest_of(b->data);
    size_t len = 0;
    while (len < first.len && len < key.len && first.data[len] == key.data[len])
        len++;
    return len;
}

/* ---- building ---- */

void packed_release(struct packed *p)
{
    for (uint32_t i = 0; i < p->block_count; i++)
        mem_free(p->blocks[i]);
    mem_free(p->blocks);
    *p = (struct packed){};
}

static void add_block(struct packed *p, struct packed_block *b)
{
    if (p->block_count == p->space) {
        p->space = p->space ? 2 * p->space : 4;
        p->blocks = mem_realloc(p->blocks, p->space * sizeof(struct packed_block *));
    }
    p->blocks[p->block_count++] = b;
    p->count += b->count;
    p->bytes += PACKED_BLOCK_BYTES + b->len;
}

void packed_append(struct packed *p, const struct packed_key *k)
{
    ASSERT(k->key.len > 0 && k->key.len <= SYSTEM_KEY_BYTES);
    if (p->block_count == 0 ||
        p->blocks[p->block_count - 1]->count == tuning_default.packed_block_keys)
        add_block(p, mem_zalloc(sizeof(struct packed_block)));
    struct packed_block *b = p->blocks[p->block_count - 1];
    size_t shared = b->count > 0 ? shared_with(b, k->key) : 0, rest = k->key.len - shared;
    b = p->blocks[p->block_count - 1] =
        mem_realloc(b, sizeof(*b) + b->len + PACKED_HEAD_BYTES + rest);
    uint8_t *head = b->data + b->len;
    le16enc(head, (uint16_t)(shared + (k->expired ? PACKED_EXPIRED : 0)));
    le16enc(head + 2, (uint16_t)rest);
    le16enc(head + 4, k->step);
    memcpy(head + PACKED_HEAD_BYTES, k->key.data + shared, rest);
    b->count++;
    b->len += (uint32_t)(PACKED_HEAD_BYTES + rest);
    p->count++;
    p->bytes += PACKED_HEAD_BYTES + rest;
}

/* ---- reading ---- */

/* Returns the last block that does not begin above `key`, or 0. */
static uint32_t block_of(const struct packed *p, struct slice key)
{
    uint32_t low = 0, high = p->block_count;
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;
        if (slice_compare(rest_of(p->blocks[middle]->data), key) <= 0)
            low = middle;
        else
            high = middle;
    }
    return low;
}

bool packed_has(const struct packed *p, struct slice key)
{
    if (p->count == 0)
        return false;
    const struct packed_block *b = p->blocks[block_of(p, key)];
    size_t common = shared_with(b, key);
    for (const uint8_t *head = b->data; head < b->data + b->len;) {
        const struct slice rest = rest_of(head);
        size_t shared = shared_of(head);
        if (shared <= common && shared + rest.len == key.len && rest.data[0] == key.data[shared] &&
            memcmp(rest.data, key.data + shared, rest.len) == 0)
            return true;
        head = rest.data + rest.len;
    }
    return false;
}

void packed_step(struct packed_cursor *c)
{
    c->at = (struct packed_key){};
    if (c->block == c->set->block_count)
        return;
    const struct packed_block *b = c->set->blocks[c->block];
    const uint8_t *head = b->data + c->offset;
    const struct slice rest = rest_of(head);
    size_t shared = shared_of(head);
    memcpy(c->space, rest_of(b->data).data, shared);
    memcpy(c->space + shared, rest.data, rest.len);
    c->at = (struct packed_key){slice_of(c->space, shared + rest.len), le16dec(head + 4),
                                le16dec(head) >= PACKED_EXPIRED};
    c->offset += (uint32_t)(PACKED_HEAD_BYTES + rest.len);
    if (c->offset == b->len) {
        c->block++;
        c->offset = 0;
    }
}

void packed_seek(struct packed_cursor *c, const struct packed *p, struct slice from)
{
    c->set = p;
    c->block = block_of(p, from);
    c->offset = 0;
    do
        packed_step(c);
    while (c->at.key.len > 0 && slice_compare(c->at.key, from) < 0);
}

/* ---- rewriting ---- */

/* Steps a cursor of `p`, and frees the block that it has left. */
static void consume(struct packed_cursor *c, struct packed *p)
{
    if (c->offset == 0) {
        mem_free(p->blocks[c->block - 1]);
        p->blocks[c->block - 1] = nullptr;
    }
    packed_step(c);
}

void packed_merge(struct packed *p, struct packed *from)
{
    struct packed merged = {};
    struct packed_cursor a, b;
    if (from->count == 0)
        return;
    packed_seek(&b, from, slice_of(nullptr, 0));
    packed_seek(&a, p, b.at.key);
    if (a.at.key.len == 0) { /* the one follows the other, as the parts of a range do */
        for (uint32_t i = 0; i < from->block_count; i++)
            add_block(p, from->blocks[i]);
        from->block_count = 0;
        packed_release(from);
        return;
    }
    packed_seek(&a, p, slice_of(nullptr, 0));
    while (a.at.key.len > 0 || b.at.key.len > 0) {
        int order = a.at.key.len == 0   ? 1
                    : b.at.key.len == 0 ? -1
                                        : slice_compare(a.at.key, b.at.key);
        packed_append(&merged, order < 0 ? &a.at : &b.at);
        if (order <= 0)
            consume(&a, p);
        if (order >= 0)
            consume(&b, from);
    }
    packed_release(from);
    packed_release(p);
    *p = merged;
}

void packed_remove(struct packed *p, bool (*unwanted)(void *, struct slice key), void *argument)
{
    struct packed kept = {};
    struct packed_cursor c;
    for (packed_seek(&c, p, slice_of(nullptr, 0)); c.at.key.len > 0; consume(&c, p))
        if (!unwanted(argument, c.at.key))
            packed_append(&kept, &c.at);
    packed_release(p);
    *p = kept;
}
