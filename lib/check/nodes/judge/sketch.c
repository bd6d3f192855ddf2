/* The model's state while it tries one call on one commit. */
#include <string.h>

#include "lib/check/nodes/client/client_internal.h"

const struct change *sketch_get(struct sketch *d, int key)
{
    d->needed |= KEY(key);
    return present(d->changed & KEY(key) ? &d->changes[key] : d->state->rows[key]);
}

const struct change *sketch_put(struct sketch *d, int key, const char *value, uint64_t lease)
{
    const struct change *former = sketch_get(d, key);
    d->changes[key] = (struct change){.key = key,
                                      .value = value,
                                      .version = d->commit->version,
                                      .timestamp = d->commit->timestamp,
                                      .created = former ? former->created : d->commit->version,
                                      .writes = former ? former->writes + 1 : 1,
                                      .lease = lease};
    d->changed |= KEY(key);
    d->steps[key] = ++d->step_count;
    return &d->changes[key];
}

bool sketch_delete(struct sketch *d, int key)
{
    bool existed = sketch_get(d, key) != nullptr;
    d->changes[key] = (struct change){.key = key};
    d->changed = present(d->state->rows[key]) ? d->changed | KEY(key) : d->changed & ~KEY(key);
    d->steps[key] = existed ? ++d->step_count : d->steps[key];
    return existed;
}

void sketch_promise(struct sketch *d, uint64_t lease, uint64_t ttl_ms)
{
    if (d->promise_count < KEYS)
        d->promises[d->promise_count++] = (struct lease){.id = lease, .ttl_ms = ttl_ms};
}

uint64_t sketch_grant(struct sketch *d, uint64_t id, uint64_t ttl_ms)
{
    const struct snapshot *after = d->commit->after;
    d->granted++;
    for (const struct lease *l = after->leases; l && l < after->leases + after->lease_count; l++) {
        if (snapshot_lease(d->state, l->id) || (id && l->id != id))
            continue;
        d->unfit |= l->ttl_ms != ttl_ms;
        sketch_promise(d, l->id, ttl_ms);
        return l->id;
    }
    d->unfit = true;
    return 0;
}

uint64_t sketch_own_lease(struct sketch *d, int key, uint64_t ttl_ms)
{
    const struct change *row = d->commit->after->rows[key];
    return sketch_grant(d, row ? row->lease : 0, ttl_ms);
}

json_t *sketch_refuse(struct sketch *d, const char *error)
{
    d->changed = d->granted = d->promise_count = 0;
    d->revoked = 0;
    d->unfit = false;
    return json_pack("{s:s,s:s}", "error", error, "outcome",
                     d->call->writes || has(d->request, "then_ops") ? "not_applied" : "");
}

uint32_t sketch_run(const struct sketch *d, uint32_t keys, bool reverse)
{
    uint32_t run = 0;
    for (int i = 0; i < KEYS; i++) {
        uint32_t key = KEY(reverse ? KEYS - 1 - i : i) & keys;
        if (key & ~d->state->owned)
            break;
        run |= key;
    }
    return run;
}

/* A key's own lease ends with the key, so only a lease that has lost none needs a revocation. */
static bool leases_fit(const struct sketch *d)
{
    const struct snapshot *before = d->commit->before, *after = d->commit->after;
    unsigned granted = 0;
    for (size_t i = 0; i < after->lease_count; i++)
        granted += !snapshot_lease(before, after->leases[i].id);
    for (size_t i = 0; i < before->lease_count; i++) {
        uint64_t id = before->leases[i].id;
        bool may_end = id == d->revoked;
        EACH_KEY(k, d->changed)
            may_end |= present(before->rows[k]) && before->rows[k]->lease == id;
        if (snapshot_lease(after, id) ? id == d->revoked : !may_end)
            return false;
    }
    return granted == d->granted;
}

bool sketch_fits(const struct sketch *d)
{
    if (d->changed != d->commit->changed || d->changes_indexes != d->commit->changes_indexes)
        return false;
    EACH_KEY(k, d->changed)
        if (!rows_equal(&d->changes[k], d->commit->after->rows[k]))
            return false;
    return leases_fit(d);
}

json_t *item_of(const struct change *row, bool with_value)
{
    json_t *item = json_object();
    set_string(item, "key", key_name(row->key));
    set_string(item, "value", with_value ? row->value : "");
    set_number(item, "version", row->version);
    set_number(item, "timestamp", row->timestamp);
    set_number(item, "created", row->created);
    set_number(item, "writes", row->writes);
    set_number(item, "lease", row->lease);
    return item;
}
