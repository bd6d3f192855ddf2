/* Chooses the line into which a feed copies the log. */
#include <inttypes.h>

#include "lib/archive/archiver/feed_internal.h"
#include "lib/base/log.h"

static void enter_line(struct copier *c, struct line_summary line, struct log_position end)
{
    struct feed *f = c->feed;
    archiver_lock(c->archiver);
    if (line.number != c->line)
        c->idle_until_us = f->complete_ms = f->requested_us = 0;
    if (line.number != f->line.number || !feed_listing_is_stale(c))
        f->line = line;
    archiver_unlock(c->archiver);
    c->line = line.number;
    c->archived = end;
}

static int continue_line(struct copier *c, const struct inventory *v, struct err *err)
{
    const struct line_summary line = line_summarize(v);
    struct log_position end = {0};
    struct log_page page = {0};
    c->log_differs = false;
    if (line.number == 0)
        return err_set(err, LINE_ENDS, "%s",
                       v->line_count > 0 ? "the last line has failed its verification"
                                         : "the archive has no line of this cluster");
    const struct line *l = &v->lines[v->line_count - 1];
    int code = l->damage.code ? err_copy(err, ERR_CORRUPT, &l->damage)
                              : log_read_end(&c->archive, l, &end, err);
    if (code == ERR_CORRUPT) {
        archiver_lock(c->archiver);
        c->feed->found_damage = true;
        archiver_unlock(c->archiver);
        err->code = LINE_ENDS;
        return err_prefix(err, "the last line is damaged");
    }
    c->archived = end;
    code = code ? code : feed_read_page(c, end, &page, err);
    c->archived.index = 0;
    if (code != 0)
        return code;
    if (line.number != c->line)
        log_info("line continued", "line=%s index=%" PRIu64, l->name, end.index);
    enter_line(c, line, end);
    return 0;
}

static struct object last_object(const struct inventory *v)
{
    return v->objects.count > 0 ? v->objects.at[v->objects.count - 1] : (struct object){0};
}

/* An object of another archiver may begin before the last one, and yet reach further. */
static raft_index last_index(const struct inventory *v)
{
    return v->line_count > 0 ? v->lines[v->line_count - 1].last : 0;
}

static int list_again(struct copier *c, struct inventory *v, bool *changed, struct err *err)
{
    const struct object before = last_object(v);
    const raft_index end = last_index(v);
    const int code = inventory_read(v, &c->archive, &c->feed->cluster, err);
    const struct object now = last_object(v);
    *changed = object_compare(&before, &now) != 0 || last_index(v) != end;
    return code;
}

/* Another archiver may have kept the former line going. That must be known before the request for the end of the log,
 * which moves the hold there. Two archivers that begin at once choose the same number, and one that comes later finds
 * the other's line in the listing after that request. `err` holds the reason for the new line. */
static int begin_line(struct copier *c, struct inventory *v, struct err *err)
{
    char why[2 * ERR_TEXT_BYTES];
    struct log_page page = {0};
    bool changed;
    log_quote(err->text, why, sizeof(why));
    int code = list_again(c, v, &changed, err);
    if (code == 0 && !changed) {
        code = feed_read_page(c, (struct log_position){0}, &page, err);
        code = code ? code : list_again(c, v, &changed, err);
    }
    if (code != 0)
        return code;
    if (changed) /* if the other gets ahead again, this fails, and the next round decides */
        return continue_line(c, v, err);
    const struct object now = last_object(v);
    const bool forks = c->log_differs || page.after.index < now.last;
    const uint64_t number =
        (forks ? (now.line / LINES_PER_BRANCH + 1) * LINES_PER_BRANCH : now.line) + 1;
    log_write(now.line > 0 ? LOG_WARN : LOG_INFO, "line begun",
              "line=%s/%" PRIu64 " index=%" PRIu64 " why=%s", c->feed->name, number,
              page.after.index, why);
    c->line = 0;
    c->is_first_line = now.line == 0;
    enter_line(c, (struct line_summary){number, .unverified = line_summarize(v).unverified},
               page.after);
    return 0;
}

static int refuse_encrypted(void *unused, const char *name, uint64_t bytes, struct err *err)
{
    struct object o;
    (void)unused, (void)bytes;
    if (!object_parse(name, &o) || o.key == 0)
        return 0;
    return err_set(err, ERR_UNAUTHENTICATED, "the archive is encrypted; give --archive-key");
}

/* The retention deletes a base only after a later one has been added. */
static void notice_lost_bases(struct copier *c, const struct inventory *v)
{
    struct feed *f = c->feed;
    for (size_t i = 0; i < v->line_count; i++)
        if (v->lines[i].number >= c->line && v->lines[i].bases.count > 0)
            return;
    archiver_lock(c->archiver);
    if (f->line.base_ms > 0 && !feed_listing_is_stale(c)) {
        log_error("bases missing",
                  "line=%s/%" PRIu64 " what=\"they were deleted from the archive\"", f->name,
                  c->line);
        f->found_damage = true;
        f->line.base_ms = 0;
    }
    archiver_unlock(c->archiver);
}

/* Returns whether the feed is copying into the last line, which still has all that it has stored. */
static bool is_confirmed(const struct copier *c, const struct inventory *v)
{
    return c->archived.index > 0 && line_summarize(v).number == c->line &&
           v->lines[v->line_count - 1].damage.code == 0 && last_index(v) >= c->archived.index;
}

int feed_find_line(struct copier *c, struct inventory *v, struct err *err)
{
    int code = 0;
    notice_lost_bases(c, v);
    if (is_confirmed(c, v)) { /* a download or a request that failed here would stop the uploads */
        enter_line(c, line_summarize(v), c->archived);
        return 0;
    }
    c->archived.index = 0;
    /* A new cluster has no object of its own that would reveal a forgotten key. */
    if (c->line == 0 && c->archive.options.keys->list[0].id == 0)
        code = bucket_list(c->archive.bucket, "", refuse_encrypted, NULL, err);
    code = code ? code : continue_line(c, v, err);
    return code == LINE_ENDS ? begin_line(c, v, err) : code;
}
