#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "lib/archive/extract_internal.h"
#include "lib/archive/rebuild.h"
#include "lib/archive/time_search.h"
#include "lib/base/history_point.h"
#include "lib/kv/mirror/mirror.h"

enum { POINT_BYTES = 2 * HISTORY_POINT_TEXT_BYTES };

static const char *describe_point(kv_version version, uint64_t time_ms, char out[POINT_BYTES])
{
    char time[HISTORY_POINT_TEXT_BYTES];
    snprintf(out, POINT_BYTES, "version %" PRIu64 " at %s", version,
             history_point_text(HISTORY_POINT_TIME | time_ms, time));
    return out;
}

struct object *extract_base(const struct extracted *s)
{
    for (size_t i = 0; i < s->line->window_count; i++)
        if (s->index <= s->line->windows[i].last)
            return window_base(&s->line->windows[i], s->index, s->wanted ? s->wanted : UINT64_MAX);
    return nullptr;
}

/* ---- one line ---- */

static bool begins_after(const struct recovery_window *w, uint64_t at)
{
    const struct object *base = w->bases.at;
    return at > 0 &&
           (history_point_is_time(at) ? w->from_ms > history_point_ms(at) : base->version > at);
}

/* Returns the last recovery window that does not begin after the point, or NULL. */
static const struct recovery_window *window_before(const struct line *l, uint64_t at)
{
    for (size_t i = l->window_count; i-- > 0;)
        if (!begins_after(&l->windows[i], at))
            return &l->windows[i];
    return nullptr;
}

static struct extracted end_of(struct line *l, const struct recovery_window *w)
{
    const bool timed = w->until_ms > w->bases.at->latest_ms; /* a base's own time is only a bound */
    return (struct extracted){.line = l, .index = w->last, .time_ms = timed ? w->until_ms : 0};
}

static bool is_continued(const struct inventory *v, const struct line *l)
{
    for (const struct line *later = l + 1;
         later < v->lines + v->line_count && lines_share_branch(later, l); later++)
        if (later->bases.count > 0 && later->last >= l->last)
            return true;
    return false;
}

/* A cluster that was restored or promoted begins after the end of the one that it replaces, and above its versions. One that was
 * merely emptied does not, and one with the same id may be a copy. */
static bool is_replaced(const struct inventory *v, const struct line *l)
{
    kv_version version = l->bases.count > 0 ? line_last_base(l)->version : 0;
    for (size_t i = 0; i < l->logs.count; i++)
        version = MAX(version, l->logs.at[i].version);
    for (const struct line *other = v->lines; other < v->lines + v->line_count; other++)
        if (!digest_equal(other->cluster, l->cluster) && other->window_count > 0 &&
            other->bases.at->latest_ms >= l->latest_ms && other->bases.at->version >= version)
            return true;
    return false;
}

static int refuse_cuts(struct archive *a, struct line *l, const struct time_cuts *cuts,
                       struct err *err)
{
    char versions[(TIME_CUTS_MAX + 2) * (DECIMAL_BYTES + 2)];
    size_t len = 0;
    for (size_t i = 0; i < cuts->count && i < TIME_CUTS_MAX; i++) {
        const struct extracted s = {.line = l, .index = cuts->indexes[i]};
        struct rebuild r = {.archive = a, .line = l};
        int code = rebuild_open(&r, extract_base(&s), err);
        code = code ? code : rebuild_advance(&r, s.index, err);
        rebuild_close(&r);
        if (code != 0)
            return code;
        len += (size_t)snprintf(versions + len, sizeof(versions) - len, "%s%" PRIu64,
                                i > 0 ? ", " : "", r.version);
    }
    if (cuts->count > TIME_CUTS_MAX)
        snprintf(versions + len, sizeof(versions) - len, ", or %zu more",
                 cuts->count - TIME_CUTS_MAX);
    return err_set(err, ERR_USAGE,
                   "a leader's clock went back across that time in line %s; for that line alone, "
                   "give one of these versions: %s",
                   l->name, versions);
}

/* Adds the line's state at the point, if it has one. */
static int choose_in(struct extraction *x, struct line *l, uint64_t at, struct err *err)
{
    const struct recovery_window *w = window_before(l, at);
    struct time_cuts cuts;
    if (at == 0) {
        if (w && w->last == l->last && !is_continued(&x->inventory, l))
            x->states[x->count++] = end_of(l, w);
        return 0;
    }
    if (history_point_is_version(at)) {
        if (w && at <= w->last_version + (w->last - w->versioned))
            x->states[x->count++] = (struct extracted){.line = l, .index = w->last, .wanted = at};
        return 0;
    }
    int code = time_search(x->archive, l, history_point_ms(at), &cuts, err);
    if (code != 0 || cuts.count == 0)
        return code;
    x->states[x->count++] =
        (struct extracted){.line = l, .index = cuts.indexes[0], .time_ms = history_point_ms(at)};
    return cuts.count > 1 ? refuse_cuts(x->archive, l, &cuts, err) : 0;
}

/* Returns whether the line would have the point if it were not damaged. */
static bool has_lost(const struct inventory *v, const struct line *l, uint64_t at)
{
    bool reaches = false;
    if (l->damage.code == 0 || l->bases.count == 0 ||
        begins_after(
            &(struct recovery_window){.bases = l->bases, .from_ms = l->bases.at->latest_ms}, at))
        return false;
    if (at == 0)
        return !is_continued(v, l);
    if (history_point_is_time(at))
        return history_point_ms(at) < l->latest_ms;
    for (size_t i = 0; i < l->logs.count; i++)
        reaches |= l->logs.at[i].version >= at;
    return reaches || line_last_base(l)->version >= at;
}

static int refuse_lost(const struct line *l, uint64_t at, struct err *err)
{
    const struct recovery_window *w = window_before(l, at);
    char point[POINT_BYTES];
    if (!w)
        return err_copy(err, l->damage.code, &l->damage);
    return err_reword(err, l->damage.code, &l->damage,
                      "%s; the last state that can be reached is %s, which --or-earlier takes",
                      l->damage.text, describe_point(w->last_version, w->until_ms, point));
}

static int refuse_fork(const struct line *l, struct err *err)
{
    return err_set(err, ERR_CORRUPT,
                   "two clusters with one id have written line %s from entry %" PRIu64
                   " on; %s'archive get --accept-disproved' takes a later state, which "
                   "may have writes of both",
                   l->name, l->forks.at->index,
                   l->window_count > 0 ? "--or-earlier takes the last state before that, and "
                                       : "");
}

/* Returns whether the point may lie in the part of the line that the listing omits because of a fork. */
static bool is_after_fork(const struct inventory *v, const struct line *l, uint64_t at)
{
    return l->forks.count > 0 && !v->accepts_disproved &&
           (l->window_count == 0 || window_before(l, at) == &l->windows[l->window_count - 1]) &&
           (!history_point_is_time(at) || history_point_ms(at) <= l->latest_ms);
}

/* ---- all lines ---- */

static int refuse_absent(const struct inventory *v, uint64_t at, struct err *err)
{
    const struct recovery_window *before = nullptr, *after = nullptr;
    char asked[HISTORY_POINT_TEXT_BYTES], end[POINT_BYTES], start[POINT_BYTES];
    const char *noun = history_point_is_version(at) ? "version " : "";
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        for (const struct recovery_window *w = l->windows; w < l->windows + l->window_count; w++) {
            if (!begins_after(w, at))
                before = !before || w->until_ms > before->until_ms ? w : before;
            else if (!after || w->bases.at->latest_ms < after->bases.at->latest_ms)
                after = w;
        }
    }
    if (!before && !after)
        return err_set(err, ERR_COMPACTED, "the archive has no base yet");
    history_point_text(at, asked);
    if (after)
        describe_point(after->bases.at->version, after->bases.at->latest_ms, start);
    if (!before)
        return err_set(err, ERR_COMPACTED, "%s%s is older than the archive, which begins with %s",
                       noun, asked, start);
    describe_point(before->last_version, before->until_ms, end);
    if (!after)
        return err_set(
            err, ERR_COMPACTED,
            "%s%s is later than the archive, which ends with %s; --or-earlier takes that", noun,
            asked, end);
    return err_set(err, ERR_COMPACTED,
                   "%s%s lies in a gap of the archive, between %s and %s; --or-earlier takes the "
                   "former",
                   noun, asked, end, start);
}

/* The number of keys tells a lost cluster from an empty one, and only a replay finds it. */
static int describe_state(struct archive *a, struct extracted *s, struct err *err)
{
    char point[POINT_BYTES];
    int code = s->map ? 0 : extract_build(a, s, err);
    workspace_close(&s->workspace);
    if (code == ERR_COMPACTED)
        archive_note(a, "%s", err->text);
    if (code != 0)
        return code == ERR_COMPACTED ? 0 : code;
    const struct state_header *h = &s->facts.header;
    archive_note(a, "line %s%s has %" PRIu64 " keys in %s", s->line->name,
                 !mirror_owns(h->mirror_role) ? " (a standby)"
                 : h->shard_revision > 0      ? " (a shard)"
                                              : "",
                 s->facts.keys, describe_point(s->version, s->time_ms, point));
    return 0;
}

int extract_refuse_several(struct extraction *x, struct err *err)
{
    bool sharded = false;
    for (struct extracted *s = x->states; s < x->states + x->count; s++) {
        int code = describe_state(x->archive, s, err);
        if (code != 0)
            return code;
        sharded |= s->facts.header.shard_revision > 0;
    }
    return err_set(err, ERR_USAGE, "%zu lines match; choose with --line%s", x->count,
                   sharded ? "; all shards of a store need a time, and with get a directory" : "");
}

/* The versions of shards are not comparable. A line that replaces that of `s` begins later in the history of `s`. */
static bool may_be_former_shard(const struct line *l, const struct extracted *s)
{
    const struct state_header *h = &s->facts.header;
    return h->ended_shard_revision > 0 && l->bases.at->version < h->history_start;
}

int extract_refuse_regression(struct extraction *x, uint64_t at, struct err *err)
{
    const struct extracted *s = x->states;
    char point[POINT_BYTES];
    for (size_t i = 0; i < x->inventory.line_count; i++) {
        const struct line *l = &x->inventory.lines[i];
        const struct recovery_window *w = window_before(l, at);
        if (w && !lines_share_branch(l, s->line) && w->last_version > s->version &&
            !may_be_former_shard(l, s))
            return err_set(err, ERR_USAGE,
                           "line %s has %" PRIu64 " keys in version %" PRIu64
                           " at that time, but line %s had already reached %s; choose with --line",
                           s->line->name, s->facts.keys, s->version, l->name,
                           describe_point(w->last_version, w->until_ms, point));
    }
    return 0;
}

static const struct extracted *state_of(const struct extraction *x, struct digest cluster)
{
    for (size_t i = 0; i < x->count; i++)
        if (digest_equal(x->states[i].line->cluster, cluster))
            return &x->states[i];
    return nullptr;
}

/* Adds each line's last state before the point, unless its branch has a later one. */
static void choose_earlier(struct extraction *x, uint64_t at)
{
    for (size_t i = x->inventory.line_count; i-- > 0;) {
        struct line *l = &x->inventory.lines[i];
        const struct recovery_window *w = window_before(l, at);
        for (size_t k = 0; k < x->count; k++)
            w = lines_share_branch(x->states[k].line, l) ? nullptr : w;
        if (w && !(x->skips_replaced && is_replaced(&x->inventory, l)))
            x->states[x->count++] = end_of(l, w);
    }
}

/* Only a replay shows which of several lines belong to former shards. */
static int drop_former_shards(struct extraction *x, struct err *err)
{
    for (struct extracted *s = x->states; s < x->states + x->count; s++) {
        const int code = extract_build(x->archive, s, err);
        workspace_close(&s->workspace);
        if (code != 0)
            return code == ERR_COMPACTED ? 0 : code; /* extract_refuse_several reports that */
    }
    extract_drop_former_shards(x);
    return 0;
}

static bool is_chosen(const struct extraction *x, const struct line *l)
{
    for (size_t i = 0; i < x->count; i++)
        if (x->states[i].line == l)
            return true;
    return false;
}

/* Notes each other line that may have the point after its fork, and returns their number. */
static size_t note_forked_lines(const struct extraction *x, uint64_t at)
{
    const struct inventory *v = &x->inventory;
    size_t count = 0;
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        if (!is_after_fork(v, l, at) || (at != 0 && is_chosen(x, l)) ||
            (x->skips_replaced && is_replaced(v, l)))
            continue;
        archive_note(x->archive,
                     "line %s has a fork at entry %" PRIu64
                     ", and its states after that need 'archive get --accept-disproved'",
                     l->name, l->forks.at->index);
        count += is_chosen(x, l) ? 0 : 1;
    }
    return count;
}

int extract_choose(struct extraction *x, const struct extract_request *request, struct err *err)
{
    const struct inventory *v = &x->inventory;
    const struct line *unrestorable = inventory_unrestorable_end(v);
    bool lost = false;
    if (request->at == 0 && !request->or_earlier && unrestorable && v->line_count > 1)
        return err_set(
            err, ERR_COMPACTED,
            "the latest line, %s, has no base; --or-earlier takes the last state before it",
            unrestorable->name);
    for (struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        const size_t before = x->count;
        if (x->skips_replaced && is_replaced(v, l)) {
            x->has_skipped = true;
            continue;
        }
        int code = choose_in(x, l, request->at, err);
        if (code != 0)
            return code;
        lost |= x->count == before && has_lost(v, l, request->at);
        if (lost && !request->or_earlier)
            return refuse_lost(l, request->at, err);
    }
    if (request->or_earlier && (x->count == 0 || lost || request->shards))
        choose_earlier(x, request->at);
    for (size_t i = 0; x->count == 0 && i < v->line_count; i++)
        if (has_lost(v, &v->lines[i], request->at))
            return refuse_lost(&v->lines[i], request->at, err);
    for (size_t i = 0; x->count == 0 && i < v->line_count; i++)
        if (is_after_fork(v, &v->lines[i], request->at))
            return refuse_fork(&v->lines[i], err);
    if (x->count == 0)
        return refuse_absent(v, request->at, err);
    const size_t other_forks = note_forked_lines(x, request->at);
    if (x->count > 1 && !request->shards && drop_former_shards(x, err) != 0)
        return err->code;
    for (const struct extracted *s = x->states + 1; s < x->states + x->count; s++)
        if (!request->shards || state_of(x, s->line->cluster) != s)
            return extract_refuse_several(x, err);
    /* The last state before a fork is not the last state of either cluster. */
    for (size_t i = 0; request->at == 0 && !request->or_earlier && i < x->count; i++)
        if (is_after_fork(v, x->states[i].line, 0))
            return refuse_fork(x->states[i].line, err);
    if (request->at == 0 && !request->or_earlier && other_forks > 0)
        return err_set(err, ERR_USAGE,
                       "the latest state is that of line %s, or of a line with a fork; choose with "
                       "--line",
                       x->states->line->name);
    return 0;
}
