/* A put does not look at the former row, so this asks the history. The write has been applied, so a failure of that read is
 * ignored. */
#include "cmd/raftkv-ctl/lease/lost.h"

#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/undo/changes.h"

enum { READ_MS = 1000 }; /* the cluster may have just failed */

struct losses {
    uint64_t count;
    char first[SHOWN_KEY_BYTES];
};

static bool count_losses(void *losses, const struct reply_events *version)
{
    struct losses *l = losses;
    for (const struct reply_event *e = version->events; e < version->events + version->count; e++)
        if (!e->deleted && e->item.lease == 0 && e->has_before && e->before.lease != 0 &&
            l->count++ == 0)
            shown_bytes(slice_of(e->item.key.data, e->item.key.len), l->first);
    return true;
}

static void warn(struct ctl *c, struct selection keys, uint64_t first, uint64_t last,
                 const char *advice)
{
    struct losses l = {0};
    struct changes changes = {
        keys, first, last, .with_replaced_rows = true, .visit = count_losses, .argument = &l};
    fflush(stdout);
    client_set_timeout(c->client, READ_MS);
    changes_read(c, &changes, &(struct err){0});
    client_set_timeout(c->client, (uint32_t)c->timeout_ms);
    if (l.count == 1)
        ctl_note("%s %s: the key has lost its lease, and will not expire; %s", c->command->name,
                 l.first, advice);
    else if (l.count > 1)
        ctl_note("%s: %s and %" PRIu64 " more keys have lost their leases, and will not expire; %s",
                 c->command->name, l.first, l.count - 1, advice);
}

void warn_of_lost_lease(struct ctl *c, const char *key, const char *advice)
{
    const struct selection keys = {.name = slice_str(key), .is_key = true};
    warn(c, keys, c->reply.version, c->reply.version, advice);
}

void warn_of_lost_leases(struct ctl *c, const struct receipt *puts)
{
    if (puts->has_keys && puts->writes > 0)
        warn(c, (struct selection){.name = slice_str(puts->prefix)}, puts->first, puts->last,
             "a put keeps no TTL unless it states one");
}
