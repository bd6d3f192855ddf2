/* Follows what the archivers write and report, and requires a cause for each new line and each alert. */
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "lib/archive/archive.h"
#include "lib/base/mem.h"
#include "lib/base/program.h"
#include "lib/check/nodes/archive/archive_internal.h"
#include "lib/check/nodes/inspection/reports_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/client/log_read.h"
#include "lib/member/archives.h"
#include "lib/member/log_reads.h"

enum { SHORT_HOLD_BYTES = 1000 };
enum { WRITE_SYNCS = 5 }; /* storing an object takes about so many */

enum situation {
    ARCHIVE_GAP,
    FORK,
    VERIFIED,
    FAILED,
    PARTS,
    OVERLAP,
    UNFINISHED,
    EXPIRED,
    SITUATIONS
};
static const char *const situations[SITUATIONS] = {
    [ARCHIVE_GAP] = "archive: a line begins after a gap",
    [FORK] = "archive: a line begins after a fork",
    [VERIFIED] = "archive: a base verifies the log",
    [FAILED] = "archive: a verification fails",
    [PARTS] = "archive: a base has several parts",
    [OVERLAP] = "archive: log objects overlap",
    [UNFINISHED] = "archive: a log object is full",
    [EXPIRED] = "archive: a base expires",
};

struct line_model *newest_line;
static struct digest cluster_ids[CLUSTERS_MAX];
static bool has_refused[CLUSTERS_MAX]; /* to serve entries that it had dropped */
static char base_changes;              /* its address is notified */

void archive_lines_register(void)
{
    for (size_t i = 0; i < SITUATIONS; i++)
        coverage_add_to(LAYOUT_ARCHIVE, situations[i]);
}

/* ---- clusters and lines ---- */

WRAP(void, member_log_read, struct member *me, struct api_call *call)
{
    cluster_ids[node_current()->cluster->number] = member_cluster(me);
    real_member_log_read(me, call);
}

static const struct cluster *cluster_with(const char *id)
{
    EACH_CLUSTER(c)
        if (strcmp(digest_shown(cluster_ids[c->number]), id) == 0)
            return c;
    violated(PROMISE_ARCHIVE, ALL_KEYS, "no cluster %s has served its log", id);
}

struct line_model *line_named(const char *name)
{
    EACH_LINE(l)
    if (strcmp(l->name, name) == 0)
        return l;
    violated(PROMISE_ARCHIVE, ALL_KEYS, "no archiver has written a line %s", name);
}

struct line_model *line_numbered(struct digest cluster, uint64_t number)
{
    EACH_LINE(l)
    if (digest_equal(l->id, cluster) && l->number == number)
        return l;
    return nullptr;
}

struct line_model *line_of_cluster(const struct cluster *c)
{
    EACH_LINE(l)
    if (digest_equal(l->id, cluster_ids[c->number]))
        return l;
    return nullptr;
}

bool lines_explain(int status)
{
    bool damaged = false, has_gap = false;
    EACH_LINE(l)
    {
        damaged |= l->damaged || l->unverified;
        has_gap |= l->overtaken || (l->ended && !l->has_base);
    }
    return status == EXIT_DONE || (status == err_exit_status(ERR_CORRUPT) && damaged) ||
           (status == err_exit_status(ERR_COMPACTED) && has_gap);
}

static bool has_another_leader(const struct line_model *l)
{
    const struct cluster *c = l->cluster;
    return cluster_latest(c)->term != c->commits[l->first - c->commits[0]->index]->term;
}

/* A leader's nonce may be lost with it, and only a line that has a base can then be proved by a replay. */
static void end_line(struct line_model *l)
{
    l->ended = true;
    if (!l->has_base && (has_another_leader(l) || has_refused[l->cluster->number]))
        return;
    ARCHIVE_REQUIRE(l->forked || l->overtaken || l->damaged, "line %s ends without a cause",
                    l->name);
    if (l->forked || l->overtaken)
        reach(situations[l->forked ? FORK : ARCHIVE_GAP]);
}

/* An archiver uses a number again if the bucket has lost all later lines. */
static struct line_model *revive(struct line_model *l)
{
    struct line_model *last = line_of_cluster(l->cluster), **link = &newest_line;
    if (l == last || !last->damaged || (l->number < last->number && archive_bucket_has(last)))
        return l;
    while (*link != l)
        link = &(*link)->former;
    *link = l->former;
    l->former = newest_line;
    return newest_line = l;
}

static struct line_model *line_of_object(const struct object *o)
{
    if (line_numbered(o->cluster, o->line))
        return revive(line_numbered(o->cluster, o->line));
    const char *id = digest_shown(o->cluster);
    const struct line_model line = {.former = newest_line,
                                    .cluster = cluster_with(id),
                                    .id = o->cluster,
                                    .number = o->line,
                                    .first = o->index,
                                    .name = text("%s/%" PRIu64, id, o->line)};
    if (line_of_cluster(line.cluster))
        end_line(line_of_cluster(line.cluster));
    return newest_line = mem_dup(&line, sizeof(line));
}

/* ---- archive gaps ---- */

WRAP(void, archives_set_space, struct archives *a, uint64_t bytes)
{
    real_archives_set_space(a, archive_site.short_hold ? MIN(bytes, SHORT_HOLD_BYTES) : bytes);
}

/* A later leader may have begun with a snapshot, or may not have heard of the archive in time. */
static bool hold_may_end(const struct line_model *l)
{
    const struct cluster *c = l->cluster;
    const bool has_newcomers = cluster_latest(c)->after->members != c->commits[1]->after->members;
    return archive_site.short_hold || l->withdrawn || disk_was_full() || cluster_is_damaged(c) ||
           (has_another_leader(l) && (world.result->faults > 0 || has_newcomers));
}

static bool has_dropped(const struct cluster *c, uint64_t index)
{
    EACH_NODE(n)
        if (n->cluster == c && raft_states_last(n, CORE_SNAPSHOT) >= index)
            return true;
    return cluster_is_damaged(c); /* the member that has answered may have been wiped since */
}

static bool has_disk_failed(void)
{
    return archive_site.host->full_until > 0 || archive_site.host->sync_failed;
}

static bool may_alert(void)
{
    return has_disk_failed() || lines_explain(err_exit_status(ERR_CORRUPT)) ||
           lines_explain(err_exit_status(ERR_COMPACTED));
}

static void note_withdrawal(const struct cluster *c)
{
    struct line_model *l = line_of_cluster(c);
    for (size_t i = 0; l && i < c->commit_count; i++)
        l->withdrawn |=
            c->superseded || (c->commits[i]->index >= l->first && !c->commits[i]->after->owned);
}

WRAP(int, client_log_read, struct client *client, const struct log_query *query,
     struct client_reply *reply, struct log_page *page, struct err *err)
{
    ARCHIVE_REQUIRE(query->trouble != ARCHIVE_UNVERIFIED || may_alert(),
                    "an archiver raises the alert without a cause");
    if (query->trouble == ARCHIVE_WITHDRAWN)
        note_withdrawal(cluster_with(client_cluster(client)));
    const int code = real_client_log_read(client, query, reply, page, err);
    if (world.setup->telling == TELL_ALL)
        tell(ARCHIVE_HOST, "has read the log after %" PRIu64 ", with %" PRIu64 " archived: %s",
             query->after, query->archived, code ? err->text : "ok");
    if (code != ERR_COMPACTED)
        return code;
    const struct cluster *c = cluster_with(client_cluster(client));
    struct line_model *l = line_of_cluster(c);
    has_refused[c->number] = true;
    if (l && query->after >= l->last && has_dropped(c, query->after + 1) && hold_may_end(l))
        l->overtaken = true;
    return code;
}

/* ---- writes and deletions ---- */

static void note_written(struct line_model *l, const struct object *o)
{
    if (o->kind == OBJECT_BASE) {
        l->has_base = true;
        archive_promise_base(l->cluster, o);
        if (o->verdict != BASE_FIRST)
            reach(situations[o->verdict == BASE_VERIFIED ? VERIFIED : FAILED]);
        if (o->parts > 1)
            reach(situations[PARTS]);
    } else if (o->kind == OBJECT_LOG) {
        if (o->index < l->last && l->last < o->last)
            reach(situations[OVERLAP]);
        if (o->version == 0)
            reach(situations[UNFINISHED]);
        l->written_at = os_now();
        l->last = MAX(l->last, o->last);
        l->last_version = MAX(l->last_version, o->version);
        l->latest_ms = MAX(l->latest_ms, o->latest_ms);
    }
}

static void admit_write(struct line_model *l, const struct object *o)
{
    ARCHIVE_REQUIRE(MAX(o->index, o->last) <= cluster_latest(l->cluster)->index,
                    "line %s gets entry %" PRIu64 ", which its cluster has not committed", l->name,
                    MAX(o->index, o->last));
    ARCHIVE_REQUIRE(o->verdict != BASE_DISPROVED, "line %s leads to another state", l->name);
    ARCHIVE_REQUIRE(o->verdict != BASE_FAILED || l->damaged || has_disk_failed(),
                    "line %s fails its verification without a cause", l->name);
    l->unverified |= o->verdict == BASE_FAILED;
    if (o->kind == OBJECT_BASE && o->verdict == BASE_FIRST)
        l->first_ms = MAX(l->first_ms, o->latest_ms);
    if (o->kind != OBJECT_LOG)
        os_notify_supervisor(&base_changes);
}

/* Records do not pass here, because archive.c writes them itself. */
WRAP(int, archive_write, struct archive *a, struct object *o, struct slice contents,
     struct err *err)
{
    struct line_model *l = line_of_object(o);
    admit_write(l, o);
    const int code = real_archive_write(a, o, contents, err);
    if (code == 0)
        note_written(l, o);
    return code;
}

WRAP(int, archive_delete, struct archive *a, const struct object *o, struct err *err)
{
    if (o->kind == OBJECT_BASE) {
        reach(situations[EXPIRED]);
        os_notify_supervisor(&base_changes);
    }
    return real_archive_delete(a, o, err);
}

void archive_await_moment(struct prng *p)
{
    const uint64_t duration = world.plan.duration;
    os_sleep_until(world.began + prng_below(p, duration));
    for (uint64_t changes = ONE_OF(p, 0, 0, 1, 1, 2, 3, 5); changes > 0; changes--)
        os_await(&base_changes, world.began + duration);
    os_sleep(prng_below(p, WRITE_SYNCS * (uint64_t)world.plan.os.sync_us));
}
