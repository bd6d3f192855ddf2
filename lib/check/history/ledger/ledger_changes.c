/* The changes that the records of a ledger show, and what follows from them about a key. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/history/ledger/ledger_internal.h"

void change_add(struct judge *j, struct change c)
{
    j->changes = ledger_grow(j->changes, j->change_count, &j->change_space, sizeof(c));
    j->changes[j->change_count++] = c;
}

static int change_order(const void *a, const void *b)
{
    const struct change *x = a, *y = b;
    if (x->version != y->version)
        return x->version < y->version ? -1 : 1;
    if (x->key != y->key)
        return x->key < y->key ? -1 : 1;
    return (x->record > y->record) - (x->record < y->record);
}

static bool differ(const struct change *a, const struct change *b)
{
    return a->deleted != b->deleted || a->expired != b->expired ||
           (a->value && b->value && a->value != b->value) ||
           (a->lease_known && b->lease_known && a->lease != b->lease);
}

/* The merged change names the record that says the most about it. */
static void merge(struct judge *j, struct change *c, const struct change *other)
{
    if (differ(c, other))
        judge_violated(j, PROOF(c->record, other->record),
                       "two records disagree about what version %" PRIu64
                       " did to key %s: %s, or %s",
                       c->version, key_words(j, c->key).text, change_words(j, c).text,
                       change_words(j, other).text);
    if ((!c->value && other->value) || (c->maybe && !other->maybe))
        c->record = other->record;
    c->value = c->value ? c->value : other->value;
    c->lease = c->lease_known ? c->lease : other->lease;
    if (other->until > c->until) {
        c->until = other->until;
        c->until_record = other->until_record;
    }
    c->lease_known |= other->lease_known;
    c->owned |= other->owned;
    c->maybe &= other->maybe;
}

void changes_index(struct judge *j)
{
    uint32_t count = 0, keys = j->h->keys.count;
    if (j->change_count > 0)
        qsort(j->changes, j->change_count, sizeof(*j->changes), change_order);
    for (uint32_t i = 0; i < j->change_count; i++) {
        const struct change *c = &j->changes[i];
        struct change *last = &j->changes[count > 0 ? count - 1 : 0];
        if (count > 0 && last->version == c->version && last->key == c->key)
            merge(j, last, c);
        else
            j->changes[count++] = *c;
    }
    j->change_count = count;
    j->by_key = mem_realloc(j->by_key, ((size_t)count + 1) * sizeof(*j->by_key));
    memset(j->key_first, 0, ((size_t)keys + 2) * sizeof(*j->key_first));
    for (uint32_t i = 0; i < count; i++)
        j->key_first[j->changes[i].key]++;
    for (uint32_t key = 1; key <= keys + 1; key++)
        j->key_first[key] += j->key_first[key - 1];
    for (uint32_t i = count; i-- > 0;)
        j->by_key[--j->key_first[j->changes[i].key]] = i;
}

/* Returns the place in `by_key` after the key's changes up to `at`. */
static uint32_t place_after(const struct judge *j, uint32_t key, uint64_t at)
{
    uint32_t low = j->key_first[key], high = j->key_first[key + 1];
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (j->changes[j->by_key[middle]].version <= at)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct change *change_at(const struct judge *j, uint32_t key, uint64_t at)
{
    uint32_t place = place_after(j, key, at);
    return place > j->key_first[key] ? &j->changes[j->by_key[place - 1]] : nullptr;
}

const struct change *change_after(const struct judge *j, uint32_t key, uint64_t at)
{
    uint32_t place = place_after(j, key, at);
    return place < j->key_first[key + 1] ? &j->changes[j->by_key[place]] : nullptr;
}

uint32_t changes_from(const struct judge *j, uint64_t version)
{
    uint32_t low = 0, high = j->change_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (j->changes[middle].version < version)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Three things rule out a change: a later sighting of the same version, a complete ledger, and the
 * streams that have passed over those versions. */
bool change_lasts(const struct judge *j, uint32_t key, const struct change *c, uint64_t at,
                  bool or_expiry)
{
    uint64_t known = !c ? 0 : c->until > c->version ? c->until : c->version;
    if (!(or_expiry && change_may_expire(c)) && j->shown_until[key] > known)
        known = j->shown_until[key];
    for (uint32_t i = 0; known < at && i < j->l->stream_count; i++) {
        const struct coverage *s = &j->covered[i];
        if (s->from > known + 1)
            break;
        if (s->next > known + 1 && stream_selects(j, &j->l->streams[s->stream], key))
            known = s->next - 1;
    }
    return known >= at;
}
