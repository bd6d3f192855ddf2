/* The terms of a state's digest. Members compare digests, so these are part of the format. */
#include "lib/store/state/kv_digest.h"

#include <endian.h>

enum { SEED_KEY, SEED_VALUE, SEED_ROW, SEED_SYSTEM, SEED_EVENT, SEED_HEADER, SEED_LARGE };

struct digest kv_value_hash(struct slice value)
{
    return digest_bytes(value.data, value.len, SEED_VALUE);
}

/* Hashes numbers in little-endian order, to which it converts them in place. */
static struct digest words_digest(uint64_t *words, size_t count, uint64_t seed)
{
    for (size_t i = 0; i < count; i++)
        words[i] = htole64(words[i]);
    return digest_bytes(words, count * sizeof(*words), seed);
}

/* Key and value are hashed separately, so that moving a byte between them changes the digest. */
static struct digest row_digest(const struct row *row, struct digest value, uint64_t seed)
{
    enum { WORDS_2 = 6, WORDS = 9 };
    struct digest key = digest_bytes(row->key.data, row->key.len, SEED_KEY);
    kv_version created = row->created ? row->created : row->version;
    uint64_t writes = row->writes ? row->writes : 1;
    uint64_t words[WORDS] = {key.hi,  key.lo, value.hi,  value.lo, row->version, row->timestamp_ms,
                             created, writes, row->lease};
    bool as_format_2 = created == row->version && writes == 1 && row->lease == 0;
    return words_digest(words, as_format_2 ? WORDS_2 : WORDS, seed);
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
    uint64_t words[] = {now.hi, now.lo, former.hi, former.lo,
                        e->deleted + 2U * e->expired + 4U * e->step};
    return words_digest(words, sizeof(words) / sizeof(words[0]), SEED_EVENT);
}

struct digest kv_stored_event_digest(const struct kv_event *e)
{
    struct digest former = {};
    if (e->former.row.version)
        former = kv_stored_digest(&e->former);
    return kv_event_digest_of(e, kv_stored_digest(&e->now), former);
}

struct digest kv_event_digest(const struct event *event)
{
    const struct kv_event e = {.now.row = event->row,
                               .former.row = event->former,
                               .deleted = event->deleted,
                               .expired = event->expired,
                               .step = event->step};
    return kv_stored_event_digest(&e);
}

struct digest kv_header_digest(const struct state_header *header)
{
    uint8_t encoded[STATE_HEADER_BYTES];
    if (!state_upgraded(header))
        return (struct digest){};
    size_t len = state_header_encode(header, encoded);
    return digest_bytes(encoded, len, SEED_HEADER);
}

struct digest kv_large_digest(uint64_t value_id, struct digest hash)
{
    uint64_t words[] = {value_id, hash.hi, hash.lo};
    return words_digest(words, sizeof(words) / sizeof(words[0]), SEED_LARGE);
}
