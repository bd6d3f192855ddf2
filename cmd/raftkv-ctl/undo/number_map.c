#include "cmd/raftkv-ctl/undo/number_map.h"

#include "lib/base/hash.h"
#include "lib/base/mem.h"

enum { SPACE_MIN = 64 };

static struct number_pair *slot_of(const struct number_map *m, uint64_t key)
{
    size_t i = hash64(&key, sizeof(key), 0) % m->space;
    while (m->slots[i].key != 0 && m->slots[i].key != key)
        i = (i + 1) % m->space;
    return &m->slots[i];
}

uint64_t number_map_get(const struct number_map *m, uint64_t key)
{
    return m->space > 0 ? slot_of(m, key)->value : 0;
}

static void grow(struct number_map *m)
{
    struct number_map former = *m;
    m->space = former.space > 0 ? 2 * former.space : SPACE_MIN;
    m->slots = mem_calloc(m->space, sizeof(*m->slots));
    for (size_t i = 0; i < former.space; i++)
        if (former.slots[i].key != 0)
            *slot_of(m, former.slots[i].key) = former.slots[i];
    number_map_release(&former);
}

void number_map_put(struct number_map *m, uint64_t key, uint64_t value)
{
    if (2 * m->count >= m->space)
        grow(m);
    struct number_pair *slot = slot_of(m, key);
    m->count += slot->key == 0;
    *slot = (struct number_pair){key, value};
}

void number_map_release(struct number_map *m)
{
    mem_free(m->slots);
    *m = (struct number_map){};
}
