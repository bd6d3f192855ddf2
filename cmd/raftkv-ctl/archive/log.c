/* archive log. */
#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"
#include "lib/archive/changes.h"
#include "lib/archive/health.h"
#include "lib/archive/log_overlap.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"

struct printer {
    struct archive_access *access;
    const struct line *line;
};

static int print_change(void *printer, const struct archived_change *c, struct err *err)
{
    struct printer *p = printer;
    char time[HISTORY_POINT_TEXT_BYTES];
    access_clear(p->access);
    if (p->access->ctl->output == OUTPUT_JSON) {
        json_line(stdout, "line", p->line->name, "version", c->version, "timestamp", c->time_ms,
                  "op", c->op, "user", json_bytes(slice_str(c->user)), "key", json_bytes(c->key));
    } else {
        printf("%" PRIu64 "\t%s\t", c->version, shown_time(c->time_ms, time));
        print_escaped(slice_str(*c->user ? c->user : "-"));
        printf("\t%s\t", c->op);
        print_escaped(c->key);
        putchar('\n');
    }
    return ferror(stdout) ? err_set(err, ERR_IO, "cannot write the output") : 0;
}

static int print_line(struct printer *p, const struct changes_request *request, size_t *windows,
                      struct err *err)
{
    const struct line *l = p->line;
    struct archive *archive = &p->access->archive;
    char from[HISTORY_POINT_TEXT_BYTES], to[HISTORY_POINT_TEXT_BYTES];
    int code = 0;
    for (const struct recovery_window *w = l->windows;
         code == 0 && w < l->windows + l->window_count; w++) {
        if (!archive_changes_overlap(w, request))
            continue;
        ++*windows;
        archive_note(archive, "line %s has the changes after version %" PRIu64 ", from %s to %s",
                     l->name, w->bases.at->version, shown_time(w->bases.at->latest_ms, from),
                     shown_time(w->until_ms, to));
        code = archive_changes_visit(archive, l, w, request, err);
    }
    return code;
}

/* ---- what the archive lacks of the period ---- */

/* Whether the recovery window has every change up to the point that follows its base. 0 stands for no bound. */
static bool reaches(const struct recovery_window *w, uint64_t to)
{
    return to > 0 && (history_point_is_time(to) ? history_point_ms(to) <= w->until_ms
                                                : to <= w->last_version + (w->last - w->versioned));
}

/* Returns whether the recovery window begins early enough to have every change from the point `from` on. */
static bool begins_by(const struct recovery_window *w, uint64_t from)
{
    return history_point_is_time(from) ? w->from_ms <= history_point_ms(from)
                                       : w->bases.at->version < from;
}

/* Sets `omission` if the archive has an archive gap within the requested period. Without --from, the period
 * of a branch begins with its first log, so the daily bases before that are no gaps. */
static void find_gaps(const struct inventory *v, const struct changes_request *request,
                      struct err *omission)
{
    const struct recovery_window *before = nullptr;
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        if (l > v->lines && !lines_share_branch(l - 1, l))
            before = nullptr;
        for (const struct recovery_window *w = l->windows; w < l->windows + l->window_count; w++) {
            if (omission->code == 0 && before && before->last < w->bases.at->index &&
                !reaches(before, request->to) && !begins_by(w, request->from))
                err_set(omission, ERR_COMPACTED,
                        "the archive has a gap between the versions %" PRIu64 " and %" PRIu64
                        " of line %s",
                        before->last_version, w->bases.at->version, l->name);
            if (before || request->from > 0 || w->last > w->bases.at->index)
                before = w;
        }
    }
}

static bool any_window(const struct inventory *v,
                       bool (*holds)(const struct recovery_window *, uint64_t), uint64_t point)
{
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++)
        for (const struct recovery_window *w = l->windows; w < l->windows + l->window_count; w++)
            if (holds(w, point))
                return true;
    return false;
}

/* Sets `omission` if a part of the line that may lie in the period cannot be listed. */
static void find_unlisted(const struct inventory *v, const struct line *l,
                          const struct changes_request *request, struct err *omission)
{
    if (history_point_is_time(request->from) && history_point_ms(request->from) > l->latest_ms)
        return;
    if (l->forks.count > 0 && !v->accepts_disproved &&
        (l->window_count == 0 || !reaches(&l->windows[l->window_count - 1], request->to)))
        err_set(omission, line_damage_is_past(v, l) ? ERR_COMPACTED : ERR_CORRUPT,
                "two clusters with one id have written line %s from entry %" PRIu64
                " on, so that part is left out",
                l->name, l->forks.at->index);
    else if (l->damage.code != 0)
        *omission = l->damage;
    else if (omission->code == 0 && l->window_count == 0 && l->logs.count > 0 &&
             !any_window(v, reaches, request->to))
        err_set(omission, ERR_COMPACTED, "line %s has no base, so its log is left out", l->name);
}

static int refuse_omissions(const struct inventory *v, const struct changes_request *request,
                            struct err *err)
{
    struct err omission = {};
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++)
        find_unlisted(v, l, request, &omission);
    find_gaps(v, request, &omission);
    if (omission.code == 0 && request->from > 0 && !any_window(v, begins_by, request->from))
        err_set(
            &omission, ERR_COMPACTED,
            "--from is older than the archive; without it, the list begins with the archive's log");
    if (omission.code == 0 && request->to > 0 && !any_window(v, reaches, request->to))
        err_set(&omission, ERR_COMPACTED,
                "--to is later than the archive; without it, the list ends with the archive's log");
    return omission.code == 0 ? 0
                              : err_reword(err, omission.code, &omission,
                                           "changes may be missing: %s", omission.text);
}

int archive_log(struct archive_access *a, struct inventory *v, struct err *err)
{
    const uint64_t now_ms = clock_wall_ms();
    struct printer p = {.access = a};
    const struct changes_request request = {
        .from = history_point_anchor(reading_options.from, now_ms),
        .to = history_point_anchor(reading_options.to, now_ms),
        .prefix = slice_str(reading_options.prefix ? reading_options.prefix : ""),
        .visit = print_change,
        .self = &p};
    size_t windows = 0;
    if (request.to > 0 && request.from > request.to &&
        history_point_is_time(request.from) == history_point_is_time(request.to))
        return err_set(err, ERR_USAGE, "--from is later than --to");
    int code = log_overlap_resolve_forks(&a->archive, v, err);
    for (p.line = v->lines; code == 0 && p.line < v->lines + v->line_count; p.line++)
        code = print_line(&p, &request, &windows, err);
    code = code ? code : refuse_omissions(v, &request, err);
    if (code == 0 && windows == 0)
        return err_set(err, ERR_COMPACTED,
                       "the archive has no log of that period; see 'raftkv-ctl archive status'");
    return code;
}
