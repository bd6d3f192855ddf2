/* The terms of a state's digest. Members compare digests, so these are part of the format. */
#include "lib/store/kv_digest.h"

#include <bsd/sys/endian.h>

enum { SEED_KEY, SEED_VALUE, SEED_ROW, SEED_SYSTEM, SEED_EVENT, SEED_HEADER, SEED_LARGE };

struct digest kv_value_hash(struct slice value)
{
    return digest_bytes(value.data, value.len, SEED_VALUE);
}

/* Key and value are hashed separately, so that moving a byte between them changes the digest. */
static struct digest row_digest(const struct row *row, struct digest value, uint64_t seed)
{
    enum { FORMAT_2_BYTES = 48 };
    uint8_t all[72];
    kv_version created = row->created ? row->created : row->version;
    kv_hash_encode(digest_bytes(row->key.data, row->key.len, SEED_KEY), all);
    kv_hash_encode(value, all + 16);
    le64enc(all + 32, row->version);
    le64enc(all + 40, row->timestamp_ms);
    if (created == row->version && row->writes <= 1 && row->lease == 0)
        return digest_bytes(all, FORMAT_2_BYTES, seed);
    le64enc(all + 48, created);
    le64enc(all + 56, row->writes ? row->writes : 1);
    le64enc(all + 64, row->lease);
    return digest_bytes(all, sizeof(all), seed);
}

struct digest kv_row_digest(const struct row *row)
{
    return row_digest(row, kv_value_hash(row->value), SEED_ROW);
}

struct digest kv_stored_digest(const struct kv_stored *s)
{
    return s->value_id ? row_digest(&s->row, s->hash, SEED_ROW) : kv_row_digest(&s->row);
}

struct digest kv_system_digest(const struct row *row)
{
    const struct row bare = {.key = row->key, .version = row->version};
    return row_digest(&bare, kv_value_hash(row->value), SEED_SYSTEM);
}

struct digest kv_event_digest_of(const struct kv_event *e, struct digest now, struct digest former)
{
    uint8_t all[2 * KV_HASH_BYTES + 2] = {e->deleted, e->expired};
    kv_hash_encode(now, all + 2);
    kv_hash_encode(former, all + 2 + KV_HASH_BYTES);
    return digest_bytes(all, sizeof(all), SEED_EVENT);
}

struct digest kv_stored_event_digest(const struct kv_event *e)
{
    struct digest former = {0};
    if (e->former.row.version)
        former = kv_stored_digest(&e->former);
    return kv_event_digest_of(e, kv_stored_digest(&e->now), former);
}

struct digest kv_event_digest(const struct event *event)
{
    const struct kv_event e = {.now.row = event->row,
                               .former.row = event->former,
                               .deleted = event->deleted,
                               .expired = event->expired};
    return kv_stored_event_digest(&e);
}

struct digest kv_header_digest(const struct state_header *header)
{
    uint8_t encoded[STATE_HEADER_BYTES];
    if (!state_upgraded(header))
        return (struct digest){0};
    state_header_encode(header, encoded);
    return digest_bytes(encoded, sizeof(encoded), SEED_HEADER);
}

struct digest kv_large_digest(uint64_t value_id, struct digest hash)
{
    uint8_t all[8 + KV_HASH_BYTES];
    le64enc(all, value_id);
    kv_hash_encode(hash, all + 8);
    return digest_bytes(all, sizeof(all), SEED_LARGE);
}
