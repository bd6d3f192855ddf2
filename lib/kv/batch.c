/*
 * Applies a batch. All of its writes get the version of its entry. As with single
 * writes, every step that can fail is done first, for all writes, and the steps that change the
 * state cannot fail.
 */
#include <string.h>

#include "lib/base/check.h"
#include "lib/kv/state_internal.h"

struct place {
    struct command_write write;
    uint64_t hash;         /* the key's hash in the row hash */
    struct memrow *newest; /* the key's row in the row hash */
};

/* Decodes the writes and returns their number. Looking up a key takes three cache misses, for
 * the bucket, the row and the key, so these are prefetched for the whole batch together. The
 * prefetching is done here because gcc would optimize away a function that did nothing else. */
static uint32_t read_writes(const struct hash_index *row_hash, struct slice writes,
                            struct place *places)
{
    struct command_write w;
    uint32_t count = 0;
    while (command_write_next(&writes, &w))
        places[count++] = (struct place){.write = w, .hash = hash_index_hash(row_hash, w.key)};
    for (uint32_t i = 0; i < count; i++)
        __builtin_prefetch(hash_index_chain(row_hash, places[i].hash));
    for (uint32_t i = 0; i < count; i++) {
        const struct memrow *first = (struct memrow *)hash_index_chain(row_hash, places[i].hash);
        if (first) {
            __builtin_prefetch(first->row.key.data);
            __builtin_prefetch(first->link.next);
        }
    }
    return count;
}

/* Returns 0, or the status that refuses the batch. */
static int evaluate(struct draft *d, struct place *places, uint32_t count,
                    uint8_t existed[BATCH_EXISTED_BYTES])
{
    for (uint32_t i = 0; i < count; i++) {
        struct place *p = &places[i];
        if (draft_indexed_too_much(d))
            return ERR_TOO_LARGE;
        p->newest = row_hash_find(&d->state->row_hash[TABLE_KEYS], p->write.key, p->hash);
        draft_index_key(d, p->write.key, p->write.value);
        if (p->write.op != COMMAND_DELETE)
            continue;
        struct row row =
            draft_lookup(d, &(struct lookup){.key = p->write.key, .newest = p->newest});
        if (row.version > 0) {
            existed[i / 8] |= (uint8_t)(1u << i % 8);
            draft_key_goes(d, p->write.key, row.lease);
        }
    }
    return 0;
}

/* Each row gets its own entry, which holds only its key and value. If rows pointed into the
 * batch's entry, one row could keep two megabytes alive, and that memory would be charged either
 * to no row or to each of a thousand. */
static void write_row(struct draft *d, const struct place *place)
{
    struct memwrite w = {.hash = place->hash,
                         .newest = place->newest,
                         .row = {.key = place->write.key, .value = place->write.value},
                         .deleted = place->write.op == COMMAND_DELETE};
    w.entry = draft_row_copy(d, &w.row);
    draft_write_through(d, &w);
    entry_unref(w.entry);
}

void batch_apply(struct draft *d, const struct command *c, struct apply_result *result)
{
    struct place places[LIMIT_BATCH_WRITES];
    ASSERT(c->write_count <= LIMIT_BATCH_WRITES);
    memset(result->batch_existed, 0, sizeof(result->batch_existed));
    uint32_t count = read_writes(&d->state->row_hash[TABLE_KEYS], c->writes, places);
    result->status = evaluate(d, places, count, result->batch_existed);
    if (result->status != 0) {
        memset(result->batch_existed, 0, sizeof(result->batch_existed));
        draft_discard(d);
    }
    if (result->status != 0 || d->code != 0)
        return;
    for (uint32_t i = 0; i < count; i++)
        if (places[i].write.op == COMMAND_PUT || batch_existed(result->batch_existed, i))
            write_row(d, &places[i]);
    result->version = d->version;
    result->timestamp_ms = d->wall_ms;
}
