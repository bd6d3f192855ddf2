/*
 * Applies a batch. All of its writes get the index of its entry as their version. As with single
 * writes, every step that can fail is done first, for all writes, and the steps that change the
 * state cannot fail.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/state_internal.h"

struct place {
    struct command_write write;
    uint64_t hash;         /* the key's hash in the overlay */
    struct memrow *newest; /* the key's row in the overlay */
};

/* Decodes the writes and returns their number. Looking up a key takes three cache misses, for
 * the bucket, the row and the key, so these are prefetched for the whole batch together. The
 * prefetching is done here because gcc would optimize away a function that did nothing else. */
static uint32_t read_writes(const struct hash_index *overlay, struct slice writes,
                            struct place *places)
{
    struct command_write w;
    uint32_t count = 0;
    while (command_write_next(&writes, &w))
        places[count++] = (struct place){.write = w, .hash = hash_index_hash(overlay, w.key)};
    for (uint32_t i = 0; i < count; i++)
        __builtin_prefetch(hash_index_chain(overlay, places[i].hash));
    for (uint32_t i = 0; i < count; i++) {
        const struct memrow *first = (struct memrow *)hash_index_chain(overlay, places[i].hash);
        if (first) {
            __builtin_prefetch(first->row.key.data);
            __builtin_prefetch(first->link.next);
        }
    }
    return count;
}

static int evaluate(struct state *s, struct place *places, uint32_t count,
                    uint8_t existed[BATCH_EXISTED_BYTES], struct err *err)
{
    for (uint32_t i = 0; i < count; i++) {
        struct place *p = &places[i];
        uint64_t version;
        p->newest = overlay_find(&s->overlay, p->write.key, p->hash);
        if (p->write.op != COMMAND_DELETE)
            continue;
        int code = state_key_version(s, p->write.key, p->newest, &version, err);
        if (code != 0)
            return code;
        if (version > 0)
            existed[i / 8] |= (uint8_t)(1u << i % 8);
    }
    return 0;
}

/* Each row gets its own entry, which holds only its key and value. If rows pointed into the
 * batch's entry, one row could keep two megabytes alive, and that memory would be charged either
 * to no row or to each of a thousand. */
static void write_row(struct state *s, const struct place *place, uint64_t version,
                      uint64_t wall_ms)
{
    const struct command_write *w = &place->write;
    struct entry *own = entry_alloc(RAFT_NORMAL, w->key.len + w->value.len);
    uint8_t *value = own->data + w->key.len;
    memcpy(own->data, w->key.data, w->key.len);
    if (w->value.len > 0)
        memcpy(value, w->value.data, w->value.len);
    struct row row = {
        .key = slice_of(own->data, w->key.len),
        .value = slice_of(value, w->value.len),
        .version = version,
        .timestamp_ms = wall_ms,
    };
    memtable_write(state_active(s), &s->overlay, place->newest, place->hash, own, &row,
                   w->op == COMMAND_DELETE);
    entry_unref(own);
}

int batch_apply(struct state *s, const struct entry *e, const struct command *c,
                struct apply_result *result, struct err *err)
{
    struct place places[LIMIT_BATCH_WRITES];
    ASSERT(c->write_count <= LIMIT_BATCH_WRITES);
    memset(result->batch_existed, 0, sizeof(result->batch_existed));
    uint32_t count = read_writes(&s->overlay, c->writes, places);
    int code = evaluate(s, places, count, result->batch_existed, err);
    if (code != 0)
        return code;
    for (uint32_t i = 0; i < count; i++)
        if (places[i].write.op == COMMAND_PUT || batch_existed(result->batch_existed, i))
            write_row(s, &places[i], e->index, c->wall_ms);
    result->version = e->index;
    result->timestamp_ms = c->wall_ms;
    return 0;
}
