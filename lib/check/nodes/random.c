/* The keys, and the drawing of random choices. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/check/nodes/world_internal.h"

const char *key_name(int key)
{
    static char names[KEYS][sizeof("a/0")];
    ASSERT(key >= 0 && key < KEYS);
    names[key][0] = (char)('a' + key / GROUP_KEYS);
    names[key][1] = '/';
    names[key][2] = (char)('0' + key % GROUP_KEYS);
    return names[key];
}

int key_number(const char *name)
{
    int key = strlen(name) == 3 ? (name[0] - 'a') * GROUP_KEYS + name[2] - '0' : -1;
    return key >= 0 && key < KEYS && strcmp(name, key_name(key)) == 0 ? key : -1;
}

uint32_t keys_between(const char *start, const char *end)
{
    uint32_t keys = 0;
    EACH_KEY(k, ALL_KEYS)
        if (strcmp(key_name(k), start) >= 0 && (!*end || strcmp(key_name(k), end) < 0))
            keys |= KEY(k);
    return keys;
}

uint32_t keys_with_prefix(const char *prefix)
{
    uint32_t keys = 0;
    EACH_KEY(k, ALL_KEYS)
        if (strncmp(key_name(k), prefix, strlen(prefix)) == 0)
            keys |= KEY(k);
    return keys;
}

struct prng random_stream(const char *part, uint64_t number)
{
    struct prng p;
    prng_seed(&p, hash64(part, strlen(part), hash64(&number, sizeof(number), world.setup->seed)));
    return p;
}

uint64_t between(struct prng *p, uint64_t least, uint64_t most)
{
    return least + prng_below(p, most - least + 1);
}

bool one_in(struct prng *p, unsigned odds)
{
    return prng_below(p, odds) == 0;
}

int key_among(struct prng *p, uint32_t keys)
{
    for (uint64_t skip = prng_below(p, (uint64_t)__builtin_popcount(keys)); skip > 0; skip--)
        keys &= keys - 1;
    return __builtin_ctz(keys);
}

unsigned weight_of(const char *choice, unsigned usual)
{
    struct prng p = random_stream(choice, 0);
    if (theme_weight(choice) > 0)
        return theme_weight(choice);
    return usual * (unsigned)ONE_OF(&p, 0, 0, 0, 1, 1, 1, 2, 3, 8);
}
