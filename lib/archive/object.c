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
    [OBJECT_TERM] = {"/" TERMS_FOLDER "term", {FIELD(index), FIELD(term), FIELD(nonce)}},
    [OBJECT_BORDER] = {"/border", {FIELD(index), FIELD(latest_ms), FIELD(id), FIELD(days)}},
    [OBJECT_FAULT] = {"/fault", {FIELD(index), FIELD(id), FIELD(faulty_kind)}},
    [OBJECT_END] = {"/end", {FIELD(index), FIELD(latest_ms)}},
    [OBJECT_FORK] = {"/fork", {FIELD(index), FIELD(id)}},
    [OBJECT_SETTINGS] = {SETTINGS_FOLDER "settings",
                         {FIELD(index), FIELD(id), FIELD(keep_ms), FIELD(days)}},
};

const char *object_name(const struct object *o, char out[BUCKET_NAME_BYTES])
{
    char cluster[HEX128_BYTES];
    size_t len = 0;
    if (o->kind != OBJECT_SETTINGS)
        len = (size_t)snprintf(out, BUCKET_NAME_BYTES, "%s/%" PRIu64, hex128(o->cluster, cluster),
                               o->line);
    len += (size_t)snprintf(out + len, BUCKET_NAME_BYTES - len, "%s", kinds[o->kind].prefix);
    for (const size_t *field = kinds[o->kind].fields; *field; field++) {
        uint64_t value;
        memcpy(&value, (const char *)o + *field, sizeof(value));
        len += (size_t)snprintf(out + len, BUCKET_NAME_BYTES - len, "-%0*" PRIu64,
                                *field == FIELD(index) ? 16 : 1, value);
    }
    snprintf(out + len, BUCKET_NAME_BYTES - len, ".%08" PRIx32, o->key);
    return out;
}

static bool suits_kind(const struct object *o)
{
    switch (o->kind) {
    case OBJECT_LOG: return o->last >= o->index;
    case OBJECT_FAULT: return o->faulty_kind <= UINT32_MAX;
    case OBJECT_END:
    case OBJECT_FORK: return true;
    case OBJECT_BORDER:
    case OBJECT_SETTINGS: return o->id > 0 && (o->id | o->days) <= HISTORY_POINT_NUMBER_MAX;
    default: return o->parts > 0;
    }
}

static bool is_plausible(const struct object *o)
{
    return suits_kind(o) && (o->line > 0) == (o->kind != OBJECT_SETTINGS) && o->index > 0 &&
           o->earliest_ms <= o->latest_ms && o->verdict <= BASE_DISPROVED &&
           (o->line | o->index | o->last | o->version | o->latest_ms) <= HISTORY_POINT_NUMBER_MAX;
}

bool object_parse(const char *name, struct object *out)
{
    char canonical[BUCKET_NAME_BYTES], *at = strchr(name, name[0]);
    *out = (struct object){};
    if (strlen(name) >= HEX128_BYTES && hex128_parse(name, HEX128_BYTES - 1, &out->cluster) == 0)
        out->line = strtoull(name + HEX128_BYTES, &at, 10);
    while (!slice_has_prefix(slice_str(at), slice_str(kinds[out->kind].prefix)))
        if (++out->kind == OBJECT_KINDS)
            return false;
    at += strlen(kinds[out->kind].prefix);
    for (const size_t *field = kinds[out->kind].fields; *field && *at; field++) {
        const uint64_t value = strtoull(at + 1, &at, 10);
        memcpy((char *)out + *field, &value, sizeof(value));
    }
    out->key = *at ? (uint32_t)strtoul(at + 1, nullptr, 16) : 0;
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

uint64_t object_hash(const struct object *o)
{
    char name[BUCKET_NAME_BYTES];
    object_name(o, name);
    return hash64(name, strlen(name), 0);
}

int object_describe_flaw(const struct object *o, struct err *err)
{
    static const char *const flaws[FLAWS] = {
        [FLAW_UNREADABLE] = "is altered, or cannot be read",
        [FLAW_CUT] = "is empty or cut off",
        [FLAW_PART] = "lacks a part that can be read",
        [FLAW_KEY] = "needs a key that the key file lacks",
        [FLAW_DISPROVED] = "leads to a state that a verification has disproved",
    };
    char name[BUCKET_NAME_BYTES];
    return err_set(err, o->unusable == FLAW_KEY ? ERR_UNAUTHENTICATED : ERR_CORRUPT, "object %s %s",
                   object_name(o, name), flaws[o->unusable]);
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
