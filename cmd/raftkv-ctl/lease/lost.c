/* A put does not look at the former row, so this asks the history. The write has been applied, so a failure of that read only ends
 * the search. */
#include "cmd/raftkv-ctl/lease/lost.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "cmd/raftkv-ctl/undo/changes.h"
#include "lib/base/clock.h"

enum { SEARCH_US = 2000000 }; /* for one write; the cluster may have just failed */

static bool count_losses(void *losses, const struct reply_events *version)
{
    struct lost_leases *l = losses;
    for (const struct reply_event *e = version->events; e < version->events + version->count; e++)
        if (!e->deleted && e->item.lease == 0 && e->has_before && e->before.lease != 0 &&
            l->count++ == 0)
            shown_bytes(slice_of(e->item.key.data, e->item.key.len), l->first);
    return true;
}

/* Halves the sorted keys until they lie within one right and one shard. */
static void search(struct lost_leases *l, uint64_t version, const struct slice *keys, size_t count)
{
    uint8_t end[LIMIT_KEY_BYTES];
    const struct selection one = {.name = keys[0], .is_key = true},
                           range = {slice_str(""), .start = keys[0],
                                    .end = client_key_end(keys[count - 1], end)};
    struct changes changes = {
        count == 1 ? one : range, version,      version, .with_replaced_rows = true,
        .visit = count_losses,    .argument = l};
    const bool may_read = rights_allow(&l->caller, "read", keys[0], keys[count - 1]);
    if (l->has_failed)
        return;
    const int code = may_read ? changes_read(l->c, &changes, &(struct err){}) : ERR_FORBIDDEN;
    if (may_read && code != ERR_CROSS_SHARD) {
        l->has_failed = code != 0;
    } else if (count > 1) {
        search(l, version, keys, count / 2);
        search(l, version, keys + count / 2, count - count / 2);
    }
}

static bool is_overdue(void *losses)
{
    return clock_now_us() > ((const struct lost_leases *)losses)->until_us;
}

static int by_key(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

void lost_leases_find(struct lost_leases *l, struct slice *keys, size_t count)
{
    const uint64_t version = l->c->reply.version;
    if (count == 0 || l->has_failed)
        return;
    fflush(stdout);
    l->until_us = clock_now_us() + SEARCH_US;
    client_set_stop(l->c->client, is_overdue, l);
    l->has_failed = !l->knows_caller && rights_read(l->c, &l->caller, &(struct err){}) != 0;
    l->knows_caller = true;
    qsort(keys, count, sizeof(*keys), by_key);
    search(l, version, keys, count);
    client_set_stop(l->c->client, nullptr, nullptr);
}

void lost_leases_find_in_batch(struct lost_leases *l, struct slice writes)
{
    struct slice keys[LIMIT_BATCH_WRITES];
    struct command_write w;
    size_t count = 0;
    while (count < LIMIT_BATCH_WRITES && command_write_next(&writes, &w))
        if (w.op == COMMAND_PUT)
            keys[count++] = w.key;
    lost_leases_find(l, keys, count);
}

void lost_leases_report(struct lost_leases *l, const char *advice)
{
    const char *name = l->c->command->name;
    advice = advice ? advice : "a put keeps no TTL unless it states one";
    if (l->count == 1)
        ctl_note("%s %s: the key has lost its lease, and will not expire; %s", name, l->first,
                 advice);
    else if (l->count > 1)
        ctl_note("%s: %" PRIu64
                 " keys, such as %s, have lost their leases, and will not expire; %s",
                 name, l->count, l->first, advice);
    reply_auth_release(&l->caller);
}

void warn_of_lost_lease(struct ctl *c, const char *key, const char *advice)
{
    struct lost_leases l = {.c = c};
    struct slice only = slice_str(key);
    lost_leases_find(&l, &only, 1);
    lost_leases_report(&l, advice);
}
