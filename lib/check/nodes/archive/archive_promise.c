/*
 * Requires that an archive which raises no alert can restore each moment that it promises. The promise is taken from the options and
 * from the bases that were written, and not from what the archive says about itself.
 */
#include <sys/param.h>

#include "lib/base/history_point.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/archive/archive_internal.h"
#include "lib/check/nodes/inspection/inspection_internal.h"
#include "lib/check/nodes/inspection/reports_internal.h"

enum { CHECK_MS = 4000 }; /* an archiver's check, with the pauses for unreadable objects */

enum situation { KEPT, KEPT_DESPITE_DAMAGE, ALERTED, FORMER, SITUATIONS };
static const char *const situations[SITUATIONS] = {
    [KEPT] = "archive: the promised period is restored",
    [KEPT_DESPITE_DAMAGE] = "archive: the promised period is restored despite damage",
    [ALERTED] = "archive: a loss raises the alert",
    [FORMER] = "archive: the period of a former cluster is judged",
};

/* The bases of a cluster since its promise began, in the order of their writes. */
static struct period {
    struct object *bases;
    size_t count;
} periods[CLUSTERS_MAX];

void archive_promise_register(void)
{
    for (size_t i = 0; i < SITUATIONS; i++)
        coverage_add_to(LAYOUT_ARCHIVE, situations[i]);
}

void archive_promise_base(const struct cluster *c, const struct object *base)
{
    struct period *p = &periods[c->number];
    p->bases = mem_realloc(p->bases, (p->count + 1) * sizeof(*base));
    p->bases[p->count++] = *base;
}

void archive_promise_anew(const struct cluster *c)
{
    periods[c->number].count = 0;
}

/* ---- the promised moments ---- */

static bool ends_replay(const struct period *p, const struct commit *x, const struct commit *next)
{
    for (size_t i = 0; i < p->count; i++)
        if (x->version < p->bases[i].version && p->bases[i].version <= next->version)
            return true;
    return false;
}

/* With a short period, a base that was taken since the commit was chosen may have replaced it already. */
static bool has_expired(const struct period *p, const struct commit *x, uint64_t kept_ms)
{
    for (size_t i = 0; i < p->count; i++)
        if (p->bases[i].version > x->version && p->bases[i].latest_ms <= kept_ms)
            return true;
    return false;
}

/* Returns a promised commit that the copy cannot restore, or NULL. A replay passes all states since its base, so it suffices to ask for
 * the first commit, the last one before each base, and `last`. */
static const struct commit *find_loss(struct reader *copy, const struct cluster *c,
                                      const struct commit *last)
{
    const struct period *p = &periods[c->number];
    const uint64_t kept_ms =
        os_wall_ms(archive_site.host, os_now()) - archive_site.keep_ms + archive_skew_ms(c);
    bool has_begun = false;
    for (size_t i = 0; p->count > 0 && i < c->commit_count && c->commits[i] != last; i++) {
        const struct commit *x = c->commits[i];
        const bool begins = !has_begun && x->index >= p->bases->index && x->timestamp > kept_ms;
        has_begun |= begins;
        if ((begins || (has_begun && ends_replay(p, x, c->commits[i + 1]))) &&
            !archive_restores(copy, x))
            return x;
    }
    return has_expired(p, last, kept_ms) || archive_restores(copy, last) ? nullptr : last;
}

void archive_require_periods(struct reader *r)
{
    EACH_CLUSTER(c) {
        const struct line_model *l = line_of_cluster(c);
        if (c->stopped || !l || l->cluster != c || !l->has_base)
            continue;
        const struct commit *lost = find_loss(r, c, c->commits[l->last - c->commits[0]->index]);
        ARCHIVE_REQUIRE(!lost, "verify succeeds, but version %" PRIu64 " of cluster %c is lost:%s",
                        lost->version, c->name, archive_read_error());
    }
}

/* ---- the alert ---- */

static bool nodes_alert(struct prng *p, const struct cluster *c)
{
    const struct exchange list = {"GET /archives", 200, .parts = "'id'"};
    const struct node *n = c->first_to_apply;
    const char *failure;
    bool alerts = false;
    for (uint64_t began = os_now(); (failure = exchange_try(n, &list)); n = node_among(p, c))
        operator_waits(began, text("no node lists the archive: %s", failure));
    const json_t *archives = json_object_get(exchange_body(), "archives");
    for (size_t i = 0; i < json_array_size(archives); i++)
        alerts |= number_of(json_array_get(archives, i), "trouble") != 0;
    exchanges_close();
    return alerts;
}

static bool is_damaged(const struct cluster *c)
{
    bool damaged = false;
    EACH_LINE(l)
    damaged |= l->damaged && (!c || l->cluster == c);
    return damaged;
}

/* A base may wait most of a minute for a member that has been removed. */
static void await_bases(void)
{
    size_t counts[CLUSTERS_MAX] = {};
    const uint64_t began = os_now();
    EACH_CLUSTER(c)
        counts[c->number] = periods[c->number].count;
    EACH_CLUSTER(c)
        while (archive_serves(c) && periods[c->number].count == counts[c->number])
            operator_waits(began, "the archive gets no new base");
}

/* An archiver checks its objects after each base, and its scrub has reached all of them in the first check after one interval. A second
 * archiver learns the result when it tries to take the next base. */
void archive_await_scrub(void)
{
    if (!is_damaged(nullptr))
        return;
    for (uint64_t since = os_now();; since = os_now()) {
        os_sleep(archive_site.scrub_interval_ms * OS_MS);
        await_bases();
        os_sleep((archive_site.base_interval_ms + CHECK_MS) * OS_MS);
        if (archivers_run_since(since))
            return;
    }
}

static void judge(const struct cluster *c, const struct commit *last, bool alerts)
{
    struct reader *copy = archive_copy();
    const bool status_fails = archive_status_of(copy, c) != 0;
    const struct commit *lost = find_loss(copy, c, last);
    ARCHIVE_REQUIRE(!lost || (alerts && status_fails),
                    "version %" PRIu64 " of cluster %c cannot be restored, but %s:%s",
                    lost->version, c->name, alerts ? "the status is 0" : "no alert is raised",
                    archive_read_error());
    reach(situations[lost ? ALERTED : is_damaged(c) ? KEPT_DESPITE_DAMAGE : KEPT]);
}

void archive_judge_promise(struct prng *p, const struct cluster *c, const struct commit *last)
{
    judge(c, last, nodes_alert(p, c));
}

/* Nothing shows the loss of a line's last log objects, once no archiver continues it. */
void archive_judge_former(struct prng *p, const struct cluster *c, const struct cluster *serving)
{
    const struct period *period = &periods[c->number];
    if (period->count == 0)
        return;
    judge(c, c->commits[period->bases[period->count - 1].index - c->commits[0]->index],
          nodes_alert(p, serving));
    reach(situations[FORMER]);
}
