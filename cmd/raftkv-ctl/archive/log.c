/* archive log. */
#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"
#include "lib/archive/changes.h"
#include "lib/archive/health.h"
#include "lib/archive/log_overlap.h"
#include "lib/base/clock.h"

struct printer {
    struct archive_access *access;
    const struct line *line;
    struct buf json;
};

static int print_change(void *printer, const struct archived_change *c, struct err *err)
{
    struct printer *p = printer;
    char time[HISTORY_POINT_TEXT_BYTES];
    access_clear(p->access);
    if (p->access->ctl->output == OUTPUT_JSON) {
        buf_clear(&p->json);
        json_bytes_member("user", slice_str(c->user), &p->json);
        buf_append_byte(&p->json, ',');
        json_bytes_member("key", c->key, &p->json);
        printf("{\"line\":\"%s\",\"version\":%" PRIu64 ",\"timestamp\":%" PRIu64
               ",\"op\":\"%s\",%s}\n",
               p->line->name, c->version, c->time_ms, c->op, (const char *)p->json.data);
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
    for (const struct window *w = l->windows; code == 0 && w < l->windows + l->window_count; w++) {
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

/* Returns whether the request goes beyond the entry at which a fork ends the line. */
static bool passes_fork(const struct inventory *v, const struct line *l, uint64_t to)
{
    if (l->forks.count == 0 || v->accepts_disproved)
        return false;
    if (to == 0 || l->window_count == 0)
        return true;
    const struct window *w = &l->windows[l->window_count - 1];
    return history_point_is_time(to) ? history_point_ms(to) > w->until_ms : to > w->last_version;
}

/* Sets `omission` if the line lacks changes of the period. A fork that an operator has accepted gets only a note. */
static void find_omission(const struct printer *p, const struct inventory *v,
                          const struct changes_request *request, struct err *omission)
{
    const struct line *l = p->line;
    struct err fork;
    if (history_point_is_time(request->from) && history_point_ms(request->from) > l->latest_ms)
        return;
    if (l->damage.code != 0)
        *omission = l->damage;
    if (!passes_fork(v, l, request->to))
        return;
    err_set(&fork, ERR_CORRUPT,
            "two clusters with one id have written line %s from entry %" PRIu64
            " on, so that part is left out",
            l->name, l->forks.at->index);
    if (line_damage_is_past(v, l))
        archive_note(&p->access->archive, "%s", fork.text);
    else
        *omission = fork;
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
    struct err omission = {};
    size_t windows = 0;
    if (request.to > 0 && request.from > request.to &&
        history_point_is_time(request.from) == history_point_is_time(request.to))
        return err_set(err, ERR_USAGE, "--from is later than --to");
    int code = log_overlap_resolve_forks(&a->archive, v, err);
    buf_init(&p.json, ITEM_JSON_BYTES);
    for (p.line = v->lines; code == 0 && p.line < v->lines + v->line_count; p.line++) {
        code = print_line(&p, &request, &windows, err);
        find_omission(&p, v, &request, &omission);
    }
    buf_release(&p.json);
    if (code == 0 && omission.code != 0)
        return err_reword(err, omission.code, &omission, "changes may be missing: %s",
                          omission.text);
    if (code == 0 && windows == 0)
        return err_set(err, ERR_COMPACTED,
                       "the archive has no log of that period; see 'raftkv-ctl archive status'");
    return code;
}
