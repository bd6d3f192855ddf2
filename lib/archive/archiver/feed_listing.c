/* The listings by which a feed learns what the archive holds, and how long it waits for them. */
#include "lib/archive/archiver/feed_internal.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"

enum {
    CHECK_SILENCE_US = 10000000, /* how long uploads wait for the next page of a listing */
    LISTING_INTERVALS = 120,     /* how soon objects that somebody has deleted are missed */
    RELISTING_INTERVALS = 12,    /* the same after a listing has failed */
};

static bool interrupts_bucket(void *copier)
{
    struct copier *c = copier;
    struct check *k = &c->check;
    if (!k->inventory || c->is_last_round)
        return feed_is_overdue(c->archiver);
    if (k->objects != k->inventory->objects.count)
        *k = (struct check){k->inventory, k->inventory->objects.count, clock_now_us()};
    return archiver_stopping(c->archiver) || clock_now_us() > k->progress_us + CHECK_SILENCE_US;
}

int feed_read_inventory(struct copier *c, struct inventory *v, struct err *err)
{
    archiver_lock(c->archiver);
    c->bases_stored = c->feed->bases_stored;
    archiver_unlock(c->archiver);
    int code = archiver_open(c->archiver, interrupts_bucket, c, &c->archive, err);
    code = code ? code : inventory_read(v, &c->archive, &c->feed->cluster, err);
    c->base_unlisted &= code != 0;
    c->listing_due_us = clock_now_us() + (code ? RELISTING_INTERVALS : LISTING_INTERVALS) *
                                             c->archiver->options->interval_ms * 1000;
    return code;
}

bool feed_check_inventory(struct copier *c, struct inventory *v)
{
    char what[2 * ERR_TEXT_BYTES];
    struct err why;
    c->check = (struct check){v, .progress_us = clock_now_us()};
    const int code = feed_read_inventory(c, v, &why);
    if (code != 0 && interrupts_bucket(c))
        err_set(&why, code, "the bucket has not answered the listing in time");
    c->check.inventory = NULL;
    /* The last round repeats a check that the stop has interrupted. */
    if (code != 0 && (c->is_last_round || !archiver_stopping(c->archiver)))
        log_warn("objects not checked", "cluster=%s what=%s", c->feed->name,
                 log_quote(why.text, what, sizeof(what)));
    return code == 0;
}

bool feed_listing_is_stale(const struct copier *c)
{
    return c->bases_stored != c->feed->bases_stored;
}

/* A listing that fails counts as one that reaches the last stored write. */
static bool listing_reaches_end(struct copier *c)
{
    struct inventory v = {0};
    bool reached = !feed_check_inventory(c, &v);
    for (size_t i = 0; !reached && i < v.line_count; i++) {
        const struct line *l = &v.lines[i];
        reached = l->number >= c->line && l->window_count > 0 &&
                  l->windows[l->window_count - 1].last >= c->archived.index;
    }
    inventory_release(&v);
    return reached;
}

int feed_confirm_end(struct copier *c, struct err *err)
{
    struct feed *f = c->feed;
    bool lost = false;
    for (bool stale = true; stale;) {
        if (listing_reaches_end(c))
            return 0;
        archiver_lock(c->archiver);
        stale = feed_listing_is_stale(c);
        lost = !stale && (f->line.base_ms > 0 || f->found_damage);
        f->found_damage |= lost;
        archiver_unlock(c->archiver);
    }
    if (!lost)
        return err_set(err, ERR_UNREACHABLE, "its line has no base yet");
    /* A last request raises the alert, which then outlasts this process. */
    feed_read_page(c, c->archived, &(struct log_page){0}, err);
    return err_set(err, ERR_CORRUPT, "the base or the log that leads to them is missing");
}
