#include "cmd/raftkv-ctl/sync/key_set.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/mem.h"
#include "lib/base/printable.h"

enum { SHOWN_BYTES = 160 };

static int check_limits(const struct key_set *s, struct slice name, struct slice value,
                        size_t bytes, struct err *err)
{
    char shown[SHOWN_BYTES];
    if (s->prefix.len + name.len > LIMIT_KEY_BYTES)
        return err_set(err, ERR_TOO_LARGE, "the key of %s would have more than %d bytes",
                       printable_quote(name, shown, sizeof(shown)), LIMIT_KEY_BYTES);
    if (value.len > LIMIT_VALUE_BYTES_CEILING)
        return err_set(err, ERR_TOO_LARGE, "the value of %s has more than %d bytes",
                       printable_quote(name, shown, sizeof(shown)), LIMIT_VALUE_BYTES_CEILING);
    if (s->bytes + bytes > KEY_SET_BYTES_MAX)
        return err_set(err, ERR_TOO_LARGE,
                       "the keys and values need more than %zu MiB of memory; take one subfolder "
                       "at a time",
                       KEY_SET_BYTES_MAX >> 20);
    return 0;
}

static uint8_t *copy(uint8_t *to, struct slice from)
{
    return from.len > 0 ? mempcpy(to, from.data, from.len) : to;
}

struct key_entry *key_set_add(struct key_set *s, struct slice name, struct slice value,
                              struct err *err)
{
    const size_t key_len = s->prefix.len + name.len;
    const size_t bytes = sizeof(struct key_entry) + key_len + value.len;
    if (check_limits(s, name, value, bytes, err) != 0)
        return nullptr;
    struct key_entry *e = mem_alloc(bytes);
    *e = (struct key_entry){
        .row = {.key = {e->bytes, key_len}, .value = {e->bytes + key_len, value.len}}};
    copy(copy(copy(e->bytes, s->prefix), name), value);
    if ((s->count & (s->count - 1)) == 0)
        s->rows = mem_realloc(s->rows, (2 * s->count + 1) * sizeof(struct row *));
    s->rows[s->count++] = &e->row;
    s->bytes += bytes;
    return e;
}

static int by_key(const void *a, const void *b)
{
    return slice_compare((*(struct row *const *)a)->key, (*(struct row *const *)b)->key);
}

static struct key_entry *entry_at(const struct key_set *s, size_t i)
{
    return (struct key_entry *)s->rows[i];
}

int key_set_finish(struct key_set *s, struct err *err)
{
    char shown[SHOWN_BYTES];
    size_t kept = 0;
    if (s->count > 0)
        qsort(s->rows, s->count, sizeof(struct row *), by_key);
    for (size_t i = 1; i < s->count; i++) {
        const struct key_entry *a = entry_at(s, i - 1), *b = entry_at(s, i);
        if (slice_compare(a->row.key, b->row.key) == 0)
            return err_set(err, ERR_USAGE,
                           "line %" PRIu64 ": %s is already defined in line %" PRIu64
                           "; remove one of them",
                           MAX(a->line, b->line),
                           printable_quote(key_set_name(s, a->row.key), shown, sizeof(shown)),
                           MIN(a->line, b->line));
    }
    for (size_t i = 0; i < s->count; i++) {
        if (entry_at(s, i)->is_branch)
            mem_free(s->rows[i]);
        else
            s->rows[kept++] = s->rows[i];
    }
    s->count = kept;
    return 0;
}

void key_set_release(struct key_set *s)
{
    for (size_t i = 0; i < s->count; i++)
        mem_free(s->rows[i]);
    mem_free(s->rows);
    *s = (struct key_set){.prefix = s->prefix};
}

struct key_entry *key_set_find(const struct key_set *s, struct slice key)
{
    const struct row *const wanted = &(struct row){.key = key};
    struct row *const *found =
        s->count > 0 ? bsearch(&wanted, s->rows, s->count, sizeof(struct row *), by_key) : nullptr;
    return found ? (struct key_entry *)*found : nullptr;
}

struct key_entry *key_set_find_parent(const struct key_set *s, struct slice key)
{
    struct key_entry *found = nullptr;
    for (size_t len = s->prefix.len; !found && len < key.len; len++)
        if (key.data[len] == '/')
            found = key_set_find(s, slice_of(key.data, len));
    return found;
}
