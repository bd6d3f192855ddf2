#include "lib/archive/object.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/history_point.h"

#define FIELD(name) offsetof(struct object, name)

static const struct {
    const char *prefix;
    size_t fields[7]; /* ends with 0 */
} kinds[OBJECT_KINDS] = {
    [OBJECT_BASE] = {"/base",
                     {FIELD(index), FIELD(id), FIELD(parts), FIELD(version), FIELD(latest_ms),
                      FIELD(verdict)}},
    [OBJECT_PART] = {"/part", {FIELD(index), FIELD(id), FIELD(parts)}},
    [OBJECT_LOG] = {"/log",
                    {FIELD(index), FIELD(last), FIELD(version), FIELD(earliest_ms),
                     FIELD(latest_ms)}},
};

const char *object_name(const struct object *o, char out[BUCKET_NAME_BYTES])
{
    char cluster[HEX128_BYTES];
    size_t len = (size_t)snprintf(out, BUCKET_NAME_BYTES, "%s/%" PRIu64 "%s",
                                  hex128(o->cluster, cluster), o->line, kinds[o->kind].prefix);
    for (const size_t *field = kinds[o->kind].fields; *field; field++) {
        uint64_t value;
        memcpy(&value, (const char *)o + *field, sizeof(value));
        len += (size_t)snprintf(out + len, BUCKET_NAME_BYTES - len, "-%0*" PRIu64,
                                *field == FIELD(index) ? 16 : 1, value);
    }
    snprintf(out + len, BUCKET_NAME_BYTES - len, ".%08" PRIx32, o->key);
    return out;
}

static bool is_plausible(const struct object *o)
{
    return o->line > 0 && o->index > 0 && o->earliest_ms <= o->latest_ms &&
           o->verdict <= BASE_FAILED &&
           (o->kind == OBJECT_LOG ? o->last >= o->index : o->parts > 0) &&
           (o->line | o->index | o->last | o->version | o->latest_ms) <= HISTORY_POINT_NUMBER_MAX;
}

bool object_parse(const char *name, struct object *out)
{
    char canonical[BUCKET_NAME_BYTES], *at;
    *out = (struct object){0};
    if (strlen(name) < HEX128_BYTES || hex128_parse(name, HEX128_BYTES - 1, &out->cluster) != 0)
        return false;
    out->line = strtoull(name + HEX128_BYTES, &at, 10);
    while (!slice_has_prefix(slice_str(at), slice_str(kinds[out->kind].prefix)))
        if (++out->kind == OBJECT_KINDS)
            return false;
    at += strlen(kinds[out->kind].prefix);
    for (const size_t *field = kinds[out->kind].fields; *field && *at; field++) {
        const uint64_t value = strtoull(at + 1, &at, 10);
        memcpy((char *)out + *field, &value, sizeof(value));
    }
    out->key = *at ? (uint32_t)strtoul(at + 1, NULL, 16) : 0;
    return is_plausible(out) && strcmp(object_name(out, canonical), name) == 0;
}

int object_compare(const void *one, const void *other)
{
    const struct object *a = one, *b = other;
    const uint64_t pairs[][2] = {
        {a->cluster.hi, b->cluster.hi},
        {a->cluster.lo, b->cluster.lo},
        {a->line, b->line},
        {a->kind, b->kind},
        {a->index, b->index},
        {a->last, b->last},
        {a->latest_ms, b->latest_ms},
        {a->id, b->id},
        {a->key, b->key},
        {a->parts, b->parts},
        {a->earliest_ms, b->earliest_ms},
        {a->version, b->version},
        {a->verdict, b->verdict},
    };
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++)
        if (pairs[i][0] != pairs[i][1])
            return pairs[i][0] < pairs[i][1] ? -1 : 1;
    return 0;
}

struct object object_part(const struct object *base, uint64_t number)
{
    return (struct object){.cluster = base->cluster,
                           .line = base->line,
                           .kind = OBJECT_PART,
                           .key = base->key,
                           .index = base->index,
                           .id = base->id,
                           .parts = number};
}
