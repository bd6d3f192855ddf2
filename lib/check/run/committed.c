#include "lib/check/run/committed.h"

#include <inttypes.h>
#include <string.h>

#include "lib/base/mem.h"

struct key_state {
    uint64_t version; /* version of its row; 0 if it has no row */
    uint32_t value;
    uint64_t written; /* version of the last acknowledged write; 0 if there is none */
    bool as_written;  /* the row matches that write */
    bool as_unknown;  /* the row matches a write whose version is unknown */
};

static int read_rows(struct history *h, const struct state_base *rows, struct key_state *keys,
                     struct err *err)
{
    uint32_t known = h->keys.count;
    struct row row;
    int code = rows->seek(rows->self, slice_str(""), false, true, err);
    while (code == 0 && (code = rows->next(rows->self, &row, err)) == 0) {
        uint32_t key = intern_add(&h->keys, row.key);
        if (h->keys.count > known)
            return err_set(err, ERR_CORRUPT,
                           "version %" PRIu64 " belongs to a key that no client wrote",
                           row.version);
        keys[key].version = row.version;
        keys[key].value = intern_add(&h->values, row.value);
    }
    return code == ERR_NOT_FOUND ? 0 : code;
}

static bool ends_with(struct slice all, struct slice end)
{
    return all.len >= end.len && memcmp(all.data + all.len - end.len, end.data, end.len) == 0;
}

static void take_write(const struct history *h, const struct history_operation *op,
                       struct key_state *k, uint32_t value)
{
    bool fits = op->kind == HISTORY_APPEND && k->value != 0
                    ? ends_with(intern_get(&h->values, k->value), intern_get(&h->values, value))
                    : k->value == value;
    if (op->version == 0) {
        k->as_unknown |= fits;
    } else if (op->version > k->written) {
        k->written = op->version;
        k->as_written = fits && (value == 0 || k->version == op->version);
    }
}

static int take_writes(const struct history *h, uint64_t index, uint64_t asked_ns,
                       struct key_state *keys, struct err *err)
{
    for (uint32_t i = 0; i < h->count; i++) {
        const struct history_operation *op = &h->operations[i];
        if (history_is_read(op) || op->outcome == HISTORY_FAIL || op->existed == HISTORY_WAS_ABSENT)
            continue;
        if (op->version > index && op->return_ns < asked_ns)
            return err_set(err, ERR_CORRUPT,
                           "it lacks version %" PRIu64
                           ", which was acknowledged before the backup was requested",
                           op->version);
        if (op->version > index)
            continue;
        if (op->kind != HISTORY_BATCH)
            take_write(h, op, &keys[op->key], op->kind == HISTORY_DELETE ? 0 : op->value);
        for (uint32_t n = op->items; n < op->items + op->item_count; n++)
            take_write(h, op, &keys[h->items[n].key], h->items[n].value);
    }
    return 0;
}

static bool is_explained(const struct key_state *k, uint64_t index)
{
    if (k->version == 0)
        return k->written == 0 || k->as_written || k->as_unknown;
    return k->as_written || (k->as_unknown && k->version > k->written && k->version <= index);
}

int committed_judge(struct history *h, uint64_t index, uint64_t asked_ns,
                    const struct state_base *rows, struct err *err)
{
    uint32_t count = h->keys.count + 1;
    struct key_state *keys = mem_calloc(count, sizeof(*keys));
    int code = read_rows(h, rows, keys, err);
    if (code == 0)
        code = take_writes(h, index, asked_ns, keys, err);
    for (uint32_t i = 1; code == 0 && i < count; i++) {
        if (is_explained(&keys[i], index))
            continue;
        struct slice key = intern_get(&h->keys, i);
        code = err_set(err, ERR_CORRUPT,
                       "key '%.*s' has version %" PRIu64
                       " and does not match its last acknowledged write, version %" PRIu64,
                       (int)key.len, (const char *)key.data, keys[i].version, keys[i].written);
    }
    mem_free(keys);
    return code;
}
