/* The output of mirror lost --batches; see mirror_replay.h. */
#include "cmd/raftkv-ctl/mirror/mirror_replay.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/json/api_write.h"

struct replay_key {
    struct reply_item item; /* its last lost write, without a value for a delete */
    bool expired;
    uint64_t common_version; /* before its first lost write; 0: it was absent */
    bool had_lease;          /* at that version */
    size_t position, group;  /* of the version of `item`, and of the last version of its group */
};

static struct slice key_of(const struct reply_item *item)
{
    return slice_of(item->key.data, item->key.len);
}

/* Returns the slot that has the key, or the empty one in which it belongs. */
static struct replay_key **slot_of(const struct mirror_replay *r, struct slice key)
{
    size_t at = hash64(key.data, key.len, 0) % r->slot_count;
    while (r->slots[at] && slice_compare(key_of(&r->slots[at]->item), key) != 0)
        at = (at + 1) % r->slot_count;
    return &r->slots[at];
}

static void grow_table(struct mirror_replay *r)
{
    struct replay_key **old = r->slots;
    const size_t old_count = r->slot_count;
    r->slot_count = 2 * old_count + 64;
    r->slots = mem_calloc(r->slot_count, sizeof(*r->slots));
    for (size_t i = 0; i < old_count; i++)
        if (old[i])
            *slot_of(r, key_of(&old[i]->item)) = old[i];
    mem_free(old);
}

static void copy_bytes(struct buf *to, const struct buf *from)
{
    buf_release(to);
    buf_init(to, from->len);
    ASSERT(buf_append(to, from->data, from->len) == 0);
}

static size_t group_of(struct mirror_replay *r, size_t position)
{
    while (r->joined[position] != position) {
        r->joined[position] = r->joined[r->joined[position]];
        position = r->joined[position];
    }
    return position;
}

static struct replay_key *key_new(struct mirror_replay *r, const struct reply_event *e)
{
    struct replay_key *k = mem_alloc(sizeof(*k));
    *k = (struct replay_key){.common_version = e->before.version,
                             .had_lease = e->before.lease != 0,
                             .position = r->version_count - 1};
    copy_bytes(&k->item.key, &e->item.key);
    r->key_count++;
    return k;
}

int mirror_replay_add(struct mirror_replay *r, const struct reply_event *e, struct err *err)
{
    if (e->item.key.len == 0 || e->item.version == 0)
        return err_set(err, ERR_INTERNAL, "a lost write has no key or no version");
    if (!e->has_before && (e->deleted || e->item.created != e->item.version))
        return err_set(err, ERR_CONFLICT,
                       "the deposed cluster does not tell what its writes have replaced, so no "
                       "replay would be safe; restart its members with this release");
    if (e->item.version != r->version) {
        r->version = e->item.version;
        if ((r->version_count & (r->version_count - 1)) == 0) /* it doubles at each power of two */
            r->joined = mem_realloc(r->joined, (2 * r->version_count + 1) * sizeof(*r->joined));
        r->joined[r->version_count] = r->version_count;
        r->version_count++;
    }
    if (2 * r->key_count >= r->slot_count)
        grow_table(r);
    struct replay_key **slot = slot_of(r, key_of(&e->item));
    struct replay_key *k = *slot = *slot ? *slot : key_new(r, e);
    r->joined[group_of(r, k->position)] = r->version_count - 1;
    k->position = r->version_count - 1;
    k->expired = e->expired;
    k->item.has_value = !e->deleted;
    k->item.lease = e->item.lease;
    copy_bytes(&k->item.value, &e->item.value);
    return 0;
}

/* ---- printing ---- */

static int by_line(const void *left, const void *right)
{
    const struct replay_key *a = *(struct replay_key *const *)left,
                            *b = *(struct replay_key *const *)right;
    if (a->group != b->group)
        return a->group < b->group ? -1 : 1;
    if (a->position != b->position)
        return a->position < b->position ? -1 : 1;
    return slice_compare(key_of(&a->item), key_of(&b->item));
}

/* Returns whether the key needs a replay. A lost expiry needs none if both clusters had the lease,
 * which ends at the primary by itself unless its holder renews it there. */
static bool needs_write(const struct replay_key *k)
{
    return k->item.has_value || (k->common_version != 0 && !(k->expired && k->had_lease));
}

static void print_line(struct replay_key *const *keys, size_t count)
{
    struct json_writer *w = JSON_TO(stdout);
    json_begin(w, "if", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < count; i++)
        json_write_object(w, "key", json_bytes(json_contents(&keys[i]->item.key)), "version",
                          keys[i]->common_version);
    json_end(w);
    json_fields(w, "ops", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < count; i++) {
        json_begin(w, "op", keys[i]->item.has_value ? "put" : "delete");
        reply_item_fields(w, &keys[i]->item);
        json_end(w);
    }
    json_finish_line(w);
}

/* Returns the number of keys in the next line. The condition repeats each key. */
static size_t line_length(struct replay_key *const *keys, size_t left)
{
    size_t count = 0, bytes = 0;
    while (count < left && count < LIMIT_BATCH_WRITES && keys[count]->group == keys[0]->group) {
        bytes += 2 * keys[count]->item.key.len + keys[count]->item.value.len;
        if (count > 0 && bytes > LIMIT_BATCH_BYTES)
            break;
        count++;
    }
    return count;
}

uint64_t mirror_replay_print(struct mirror_replay *r)
{
    struct replay_key **written = mem_calloc(r->key_count + 1, sizeof(*written));
    size_t count = 0;
    uint64_t leased = 0;
    for (size_t i = 0; i < r->slot_count; i++) {
        struct replay_key *k = r->slots[i];
        if (!k)
            continue;
        k->group = group_of(r, k->position);
        if (k->item.lease != 0)
            leased++;
        else if (needs_write(k))
            written[count++] = k;
    }
    qsort(written, count, sizeof(*written), by_line);
    for (size_t at = 0, length; at < count; at += length) {
        length = line_length(written + at, count - at);
        print_line(written + at, length);
    }
    mem_free(written);
    return leased;
}

void mirror_replay_release(struct mirror_replay *r)
{
    for (size_t i = 0; i < r->slot_count; i++) {
        if (r->slots[i])
            reply_item_release(&r->slots[i]->item);
        mem_free(r->slots[i]);
    }
    mem_free(r->slots);
    mem_free(r->joined);
}
