/* What a node says of how it is operated; see setup.h. */
#include "lib/server/setup.h"

#include <string.h>

#include "lib/base/clock.h"
#include "lib/member/archives.h"
#include "lib/net/tls/tls.h"
#include "lib/server/server_internal.h"

/* How long a scrape counts as recent. Prometheus too regards a series without a sample in this time
 * as gone. */
enum { SCRAPE_RECENT_US = 5 * 60 * 1000000 };

void setup_note_scrape(struct server *s)
{
    s->scraped_until_us = clock_now_us() + SCRAPE_RECENT_US;
}

static bool has_fresh_archive(const struct server *s)
{
    const struct archives_view v = archives_view(s->member);
    for (size_t i = 0; i < v.table.count; i++) {
        const struct archive_record *r = &v.table.list[i];
        if (r->archived_ms > 0 && r->trouble == ARCHIVE_WELL && !archive_is_stale(r, v.expectation))
            return true;
    }
    return false;
}

/* Returns whether the options would bootstrap a cluster in an empty data directory. A founder may
 * have filled `join` from `cluster`, so `cluster` decides. */
static bool bootstraps(const struct member_options *o)
{
    if (o->etcd)
        return !o->etcd->existing;
    for (uint32_t i = 0; i < o->cluster_count; i++)
        if (strcmp(o->cluster[i].name, o->name) == 0)
            return !o->founders_file;
    return o->join_count == 0 && !o->standby;
}

struct api_setup setup_describe(const struct server *s)
{
    const struct member_options *o = member_options(s->member);
    struct tls_status tls = {};
    if (o->tls && !o->etcd)
        tls_status(o->tls, &tls);
    return (struct api_setup){.time_ms = clock_wall_ms(),
                              .trust = tls.trust,
                              .replaces_etcd = o->etcd != nullptr,
                              .bootstraps = bootstraps(o),
                              .insecure = s->options.insecure,
                              .expects_archive = o->expect_archive_ms > 0,
                              .archived = has_fresh_archive(s),
                              .scraped = clock_now_us() < s->scraped_until_us};
}
