/* Draws the arguments of requests, from what the clients have been told so far. */
#include <string.h>

#include "lib/check/nodes/client/client_internal.h"

enum { VERSIONS_KEPT = 4, LEASES_KEPT = 6, NOISE_BYTES_MAX = 5000 };
enum { OLD_CHANGES = 30 }; /* the mean age of an old version, in changes of its key */

static uint64_t versions[KEYS][VERSIONS_KEPT]; /* the latest first */
static uint64_t leases[LEASES_KEPT];

void hear_version(int key, uint64_t version)
{
    if (key < 0 || version <= versions[key][0])
        return;
    memmove(&versions[key][1], &versions[key][0], (VERSIONS_KEPT - 1) * sizeof(version));
    versions[key][0] = version;
}

void hear_lease(uint64_t id)
{
    if (id == 0 || id == leases[0])
        return;
    memmove(&leases[1], &leases[0], (LEASES_KEPT - 1) * sizeof(id));
    leases[0] = id;
}

uint64_t draw_version(struct prng *p, int key)
{
    const struct change *old = one_in(p, 8) ? truth_head(key) : nullptr;
    while (old && old->former && !one_in(p, OLD_CHANGES))
        old = old->former;
    if (old && old->version <= versions[key][0])
        return old->version;
    return versions[key][one_in(p, 3) ? prng_below(p, VERSIONS_KEPT) : 0];
}

uint64_t draw_lease(struct prng *p)
{
    return leases[prng_below(p, one_in(p, 2) ? 2 : LEASES_KEPT)];
}

int draw_key(struct prng *p)
{
    return key_among(p, world.plan.keys);
}

/* Most calls stay within one shard, because the others are only refused. */
uint32_t draw_neighbours(struct prng *p)
{
    int key = draw_key(p);
    uint32_t near = (KEY(BORDER_KEYS) - 1) << key / BORDER_KEYS * BORDER_KEYS;
    return world.plan.keys &
           (world.plan.layout == LAYOUT_SHARDS && !one_in(p, 8) ? near : ALL_KEYS);
}

/* Spaces can be compressed, and the random characters of a further field hardly. */
static const char *draw_padding(struct prng *p)
{
    size_t len = one_in(p, world.plan.large_odds) ? between(p, 0, world.plan.value_bytes) : 0;
    if (len == 0 || len > NOISE_BYTES_MAX || one_in(p, 2))
        return text("%*s", (int)len, "");
    char noise[NOISE_BYTES_MAX];
    for (size_t i = 0; i < len; i++)
        noise[i] =
            "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"[prng_below(p, 62)];
    return text(",\"p\":\"%.*s\"", (int)len, noise);
}

/* Nearly all values are unique, and have fields for indexes. */
const char *draw_value(struct prng *p, int key)
{
    static unsigned count;
    if (key % GROUP_KEYS == COUNTER_KEY && !one_in(p, 8))
        return one_in(p, 8) ? text("%" PRId64, INT64_MAX - 1) : text("%u", ++count * 1000);
    if (one_in(p, 30))
        return "";
    const char *padding = draw_padding(p);
    const char *tags = text("\"%c\"", 'a' + (int)prng_below(p, 5));
    if (one_in(p, 3))
        tags = text("[%s,1,\"%c\",\"c\"]", tags, 'a' + (int)prng_below(p, 5));
    return text("{\"id\":%u,\"n\":%" PRIu64 ",\"t\":%s%s}", ++count, prng_below(p, 5), tags,
                padding);
}

uint32_t range_of(const json_t *request)
{
    return keys_with_prefix(string_of(request, "prefix")) &
           keys_between(string_of(request, "start"), string_of(request, "end"));
}

uint32_t draw_range(struct prng *p, json_t *request)
{
    int key = draw_key(p), end = key + (int)between(p, 1, one_in(p, 2) ? BORDER_KEYS : KEYS);
    if (one_in(p, 2))
        set_string(request, "prefix", text("%.*s", (int)ONE_OF(p, 1, 2, 2, 3), key_name(key)));
    if (!has(request, "prefix") || one_in(p, 4)) {
        /* A start before the first key of a group could lie in a shard that has no key of the range. */
        int bytes = world.plan.layout == LAYOUT_SHARDS ? 3 : (int)ONE_OF(p, 2, 3, 3);
        if (!one_in(p, 4))
            set_string(request, "start", text("%.*s", bytes, key_name(key)));
        if (end < KEYS || !world.plan.unbounded)
            set_string(request, "end", end < KEYS ? key_name(end) : "e");
        else if (!has(request, "prefix") && !has(request, "start"))
            set_string(request, "prefix", "");
    }
    return range_of(request);
}

/* A min_index is the version of the client's last write, if that has changed the key which it reads. */
void draw_consistency(struct client *c, struct call *call)
{
    static const char *const modes[] = {nullptr, "LINEARIZABLE", "LEASE", "STALE"};
    const char *mode = modes[prng_below(&c->prng, COUNT(modes))];
    if (mode)
        set_string(call->request, "consistency", mode);
    call->stale = mode && strcmp(mode, "STALE") == 0;
    if (call->stale && call->protocol == API_BY_HTTP && one_in(&c->prng, 3))
        set_number(call->request, "max_stale_ms", ONE_OF(&c->prng, 1, 50, 1000));
    bool same_shard =
        c->last_write && (call->keys == KEY(c->last_key) || world.plan.layout != LAYOUT_SHARDS);
    if (same_shard && !one_in(&c->prng, 3)) {
        call->own_write = c->last_write;
        set_number(call->request, "min_index", c->last_write->version);
    }
}

void draw_fences(struct client *c, struct call *call)
{
    struct prng *p = &c->prng;
    bool locked = c->lock_key >= 0 && one_in(p, 3);
    if (!locked && !one_in(p, 15))
        return;
    int key = locked ? c->lock_key : key_among(p, call->keys ? call->keys : world.plan.keys);
    append_to(call->request, "fences",
              json_pack("{s:s,s:I}", "key", key_name(key), "version",
                        (json_int_t)(locked ? c->lock_token : draw_version(p, key))));
    call->keys |= KEY(key);
}
