#include "lib/policy/replacement_table.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { DAY_MS = 24 * 3600 * 1000, ID_DIGITS = HEX64_BYTES - 1 };
enum { AT_TIME = HEX64_BYTES, AT_FLAGS = 2 * HEX64_BYTES, AT_NAME = AT_FLAGS + 2 };

static unsigned flags_of(const struct replacement_record *r)
{
    return (r->automatic ? 1U : 0U) | (r->displaced ? 2U : 0U);
}

static bool is_newer(const struct replacement_record *a, const struct replacement_record *b)
{
    if (a->wall_ms != b->wall_ms)
        return a->wall_ms > b->wall_ms;
    return a->former != b->former ? a->former > b->former : flags_of(a) > flags_of(b);
}

const struct replacement_record *replacement_table_find(const struct replacement_table *t,
                                                        raft_id former)
{
    for (uint32_t i = 0; i < t->count; i++)
        if (t->list[i].former == former)
            return &t->list[i];
    return nullptr;
}

void replacement_table_add(struct replacement_table *t, const struct replacement_record *r)
{
    const struct replacement_record *same = replacement_table_find(t, r->former);
    if (!same && t->count == REPLACEMENTS_MAX)
        same = &t->list[t->count - 1];
    if (same && !is_newer(r, same))
        return;
    size_t at = same ? (size_t)(same - t->list) : t->count++;
    for (; at > 0 && is_newer(r, &t->list[at - 1]); at--)
        t->list[at] = t->list[at - 1];
    t->list[at] = *r;
}

/* A record from the future counts, because the clocks of members differ. */
uint32_t replacement_table_today(const struct replacement_table *t, const char *name,
                                 uint64_t wall_ms)
{
    uint32_t count = 0;
    for (const struct replacement_record *r = t->list; r < t->list + t->count; r++) {
        const uint64_t apart_ms =
            wall_ms > r->wall_ms ? wall_ms - r->wall_ms : r->wall_ms - wall_ms;
        if (r->automatic && apart_ms < DAY_MS && (!name || strcmp(r->name, name) == 0))
            count++;
    }
    return count;
}

bool replacement_table_displaced(const struct replacement_table *t, const char *name)
{
    for (const struct replacement_record *r = t->list; r < t->list + t->count; r++)
        if (strcmp(r->name, name) == 0)
            return r->displaced;
    return false;
}

/* ---- the text ---- */

static uint64_t sum_of(const char *text, size_t len, struct digest cluster)
{
    return hash64(text, len, cluster.hi ^ cluster.lo);
}

void replacement_table_encode(const struct replacement_table *t, struct digest cluster,
                              char out[REPLACEMENT_TABLE_BYTES])
{
    size_t len = 0;
    for (const struct replacement_record *r = t->list; r < t->list + t->count; r++)
        len += (size_t)snprintf(out + len, REPLACEMENT_TABLE_BYTES - len,
                                "%016" PRIx64 ":%016" PRIx64 ":%x:%s,", r->former, r->wall_ms,
                                flags_of(r), r->name);
    hex64(sum_of(out, len, cluster), out + len);
}

static bool read_record(const char *text, size_t len, struct replacement_record *out)
{
    if (len <= AT_NAME || len - AT_NAME > LIMIT_NAME_BYTES || text[AT_FLAGS] < '0' ||
        text[AT_FLAGS] > '3')
        return false;
    const unsigned flags = (unsigned)(text[AT_FLAGS] - '0');
    *out = (struct replacement_record){.automatic = flags & 1U, .displaced = flags & 2U};
    memcpy(out->name, text + AT_NAME, len - AT_NAME);
    return hex64_parse(text, ID_DIGITS, &out->former) == 0 &&
           hex64_parse(text + AT_TIME, ID_DIGITS, &out->wall_ms) == 0;
}

void replacement_table_merge(struct replacement_table *t, const char *text, struct digest cluster)
{
    const char *last = text ? strrchr(text, ',') : nullptr;
    struct replacement_record r;
    uint64_t sum;
    if (!last || hex64_parse(last + 1, strlen(last + 1), &sum) != 0 ||
        sum != sum_of(text, (size_t)(last + 1 - text), cluster))
        return;
    for (size_t len; text < last; text += len + 1) {
        len = (size_t)(strchr(text, ',') - text);
        if (read_record(text, len, &r))
            replacement_table_add(t, &r);
    }
}
