/*
 * Copies the log of one cluster into its last line.
 *
 *     list the archive --> read the end of the last line --> copy the log <--.
 *        ^      '--> there is none, or the cluster's log does    |   '-------'
 *        |           not continue it: begin another line ------->|
 *        '-- the log does not continue, or the listing is old ---'
 */
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "lib/archive/archiver/archiver_internal.h"
#include "lib/archive/log_object.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/client/log_read.h"

enum {
    LAST_ROUND_US = 10000000,    /* how long a stop waits for the last entries */
    CHECK_SILENCE_US = 10000000, /* how long uploads wait for the next page of a listing */
    LISTING_INTERVALS = 120,     /* how soon objects that somebody has deleted are missed */
    RELISTING_INTERVALS = 12,    /* the same after a listing has failed */
    BASE_FAILURES_ALERT = 3,     /* the failures in a row that raise the alert */
    LINE_ENDS = ERR_COMPACTED,   /* the result for every reason that a line cannot be continued */
};

/* A listing that only checks the stored objects, and that the uploads can do without. */
struct check {
    const struct inventory *inventory; /* NULL between checks */
    size_t objects;                    /* as many as it had at `progress_us` */
    uint64_t progress_us;
};

struct copier {
    struct feed *feed;
    struct archiver *archiver;
    struct archive archive;
    struct client *client;
    struct client_reply reply;
    struct failure failure;
    uint64_t line;
    struct log_position archived; /* its index is 0 until the archive has been listed */
    uint64_t idle_until_us;       /* no empty object is needed before this time */
    uint64_t listing_due_us;
    struct check check;
    uint64_t shard_revision;
    bool is_last_round;
    bool base_unlisted; /* the archive may have a base that no listing has shown yet */
    bool log_differs;   /* that is why the last line cannot be continued */
    bool is_first_line; /* the archive had no object of the cluster when this line was begun */
};

static bool is_overdue(void *archiver)
{
    const uint64_t stop_us = ((struct archiver *)archiver)->stop_us;
    return stop_us != 0 && clock_now_us() > stop_us + LAST_ROUND_US;
}

static bool interrupts_bucket(void *copier)
{
    struct copier *c = copier;
    struct check *k = &c->check;
    if (!k->inventory || c->is_last_round)
        return is_overdue(c->archiver);
    if (k->objects != k->inventory->objects.count)
        *k = (struct check){k->inventory, k->inventory->objects.count, clock_now_us()};
    return archiver_stopping(c->archiver) || clock_now_us() > k->progress_us + CHECK_SILENCE_US;
}

/* ---- the cluster ---- */

static int prepare_query(struct copier *c, struct log_query *query, struct err *err)
{
    const struct archiver_options *options = c->archiver->options;
    const struct feed *f = c->feed;
    archiver_lock(c->archiver);
    const struct client_options how = {.endpoints = f->endpoints,
                                       .timeout_ms = options->timeout_ms,
                                       .cluster = f->name,
                                       .stop = is_overdue,
                                       .argument = c->archiver};
    int code = c->client ? 0 : client_new(&how, &c->client, err);
    query->archive = c->archiver->id;
    query->archived = query->after > 0 ? c->archived.index : 0;
    query->archived_ms = f->line.base_ms > 0 ? f->complete_ms : 0;
    if (f->line.unverified || f->found_damage)
        query->trouble = ARCHIVE_UNVERIFIED;
    else if (f->base_failure.count >= BASE_FAILURES_ALERT)
        query->trouble = ARCHIVE_BASE_FAILS;
    archiver_unlock(c->archiver);
    return code;
}

/* Reads the entries after a position, or only finds the end of the log if that is of zeros. */
static int read_page(struct copier *c, struct log_position after, struct log_page *page,
                     struct err *err)
{
    struct log_query query = {.after = after.index};
    int code = prepare_query(c, &query, err);
    code = code ? code : client_log_read(c->client, &query, &c->reply, page, err);
    archiver_lock(c->archiver);
    c->archiver->discovery_due |=
        code != 0 || !page->serves || page->shard_revision != c->shard_revision;
    if (code == 0 && page->version > 0) {
        c->feed->rank = page_rank(page);
        c->feed->serving_shard = page->serves && page->shard_revision > 0;
    }
    archiver_unlock(c->archiver);
    if (code == ERR_COMPACTED)
        return err_set(err, LINE_ENDS, "the cluster no longer has entry %" PRIu64, after.index + 1);
    if (code == ERR_FUTURE_VERSION ||
        (code == 0 && after.index > 0 && !log_positions_agree(page->after, after))) {
        c->log_differs = true;
        return err_set(err, LINE_ENDS, "the cluster's log differs at entry %" PRIu64, after.index);
    }
    if (code == 0) {
        c->shard_revision = page->shard_revision;
    } else { /* the endpoints may have changed */
        client_free(c->client);
        c->client = NULL;
    }
    return code;
}

/* ---- copying ---- */

static int store_object(struct copier *c, struct log_writer *w, uint64_t requested_us,
                        struct err *err)
{
    struct archiver *a = c->archiver;
    struct feed *f = c->feed;
    const bool needed = w->end.index > c->archived.index || requested_us >= c->idle_until_us;
    const struct slice contents = slice_of(w->contents.data, w->contents.len);
    int code = needed ? archive_write(&c->archive, &w->object, contents, err) : 0;
    if (code != 0)
        return code;
    c->archived = w->end;
    archiver_lock(a);
    a->has_succeeded |= needed;
    f->line.log_bytes += w->object.bytes;
    f->complete_ms = w->complete_ms > 0 ? w->complete_ms : MAX(f->complete_ms, w->object.latest_ms);
    if (needed && w->complete_ms > 0) {
        c->idle_until_us = requested_us + IDLE_INTERVALS * a->options->interval_ms * 1000;
        f->written_ms = w->complete_ms;
        f->requested_us = requested_us;
    }
    if (f->taking_base || f->line.base_ms == 0)
        pthread_cond_broadcast(&a->changed);
    archiver_unlock(a);
    return 0;
}

/* The entries that were read before the cluster failed are stored all the same, since they may be its last. */
static int copy_object(struct copier *c, bool *complete, struct err *err)
{
    struct log_writer w;
    struct log_page page = {0};
    uint64_t requested_us;
    int code;
    log_writer_init(&w, c->feed->cluster, c->line, c->archived);
    do {
        requested_us = clock_now_us();
        code = read_page(c, w.end, &page, err);
        code = code ? code : log_writer_add(&w, &page, err);
    } while (code == 0 && w.complete_ms == 0 && w.contents.len < log_object_bytes_default);
    *complete = w.complete_ms > 0;
    const bool has_news = code == 0 || w.end.index > c->archived.index;
    const int stored = has_news ? store_object(c, &w, requested_us, err) : 0;
    buf_release(&w.contents);
    return stored ? stored : code;
}

static int copy_log(struct copier *c, struct err *err)
{
    int code = 0;
    for (bool complete = false; code == 0 && !complete;)
        code = is_overdue(c->archiver) ? err_set(err, ERR_TIMEOUT, "the archiver is stopping")
                                       : copy_object(c, &complete, err);
    return code;
}

/* ---- lines ---- */

static void enter_line(struct copier *c, struct line_summary line, struct log_position end)
{
    struct feed *f = c->feed;
    archiver_lock(c->archiver);
    if (line.number != c->line)
        c->idle_until_us = f->complete_ms = f->requested_us = 0;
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
    int code = l->damage.code ? err_set(err, ERR_CORRUPT, "%s", l->damage.text)
                              : log_read_end(&c->archive, l, &end, err);
    if (code == ERR_CORRUPT) {
        archiver_lock(c->archiver);
        c->feed->found_damage = true;
        archiver_unlock(c->archiver);
        err->code = LINE_ENDS;
        return err_prefix(err, "the last line is damaged");
    }
    c->archived = end;
    code = code ? code : read_page(c, end, &page, err);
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
        code = read_page(c, (struct log_position){0}, &page, err);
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
    if (f->line.base_ms > 0) {
        log_error("bases missing",
                  "line=%s/%" PRIu64 " what=\"they were deleted from the archive\"", f->name,
                  c->line);
        f->found_damage = true;
        f->line.base_ms = 0;
    }
    archiver_unlock(c->archiver);
}

static int read_inventory(struct copier *c, struct inventory *v, struct err *err)
{
    int code = archiver_open(c->archiver, interrupts_bucket, c, &c->archive, err);
    code = code ? code : inventory_read(v, &c->archive, &c->feed->cluster, err);
    c->base_unlisted &= code != 0;
    c->listing_due_us = clock_now_us() + (code ? RELISTING_INTERVALS : LISTING_INTERVALS) *
                                             c->archiver->options->interval_ms * 1000;
    return code;
}

/* Somebody may have deleted objects since the last listing. A listing that fails casts no doubt on the stored writes, and
 * must not hold up the next ones. */
static bool check_inventory(struct copier *c, struct inventory *v)
{
    char what[2 * ERR_TEXT_BYTES];
    struct err why;
    c->check = (struct check){v, .progress_us = clock_now_us()};
    const int code = read_inventory(c, v, &why);
    c->check.inventory = NULL;
    /* The last round repeats a check that the stop has interrupted. */
    if (code != 0 && (c->is_last_round || !archiver_stopping(c->archiver)))
        log_warn("objects not checked", "cluster=%s what=%s", c->feed->name,
                 log_quote(why.text, what, sizeof(what)));
    return code == 0;
}

static int find_line(struct copier *c, struct inventory *v, struct err *err)
{
    int code = 0;
    c->archived.index = 0;
    notice_lost_bases(c, v);
    /* A new cluster has no object of its own that would reveal a forgotten key. */
    if (c->line == 0 && c->archive.options.keys->list[0].id == 0)
        code = bucket_list(c->archive.bucket, "", refuse_encrypted, NULL, err);
    code = code ? code : continue_line(c, v, err);
    return code == LINE_ENDS ? begin_line(c, v, err) : code;
}

/* ---- the thread ---- */

static int run_round(struct copier *c, struct err *err)
{
    struct inventory v = {0};
    bool listed = false;
    int code = c->archived.index == 0 ? LINE_ENDS : copy_log(c, err);
    if (code == LINE_ENDS) {
        c->archived.index = 0;
        code = read_inventory(c, &v, err);
        listed = code == 0;
    } else if (code == 0 && clock_now_us() >= c->listing_due_us) {
        listed = check_inventory(c, &v);
    }
    code = listed ? find_line(c, &v, err) : code;
    inventory_release(&v);
    return listed && code == 0 ? copy_log(c, err) : code;
}

/* A last request raises the alert, which then outlasts this process. */
static int confirm_end(struct copier *c, struct err *err)
{
    struct inventory v = {0};
    bool reached = !check_inventory(c, &v);
    for (size_t i = 0; !reached && i < v.line_count; i++) {
        const struct line *l = &v.lines[i];
        reached = l->number >= c->line && l->window_count > 0 &&
                  l->windows[l->window_count - 1].last >= c->archived.index;
    }
    inventory_release(&v);
    archiver_lock(c->archiver);
    const bool lost = !reached && (c->feed->line.base_ms > 0 || c->feed->found_damage);
    c->feed->found_damage |= lost;
    archiver_unlock(c->archiver);
    if (!lost) /* report_end names a line that has no base yet */
        return 0;
    read_page(c, c->archived, &(struct log_page){0}, err);
    return err_set(err, ERR_CORRUPT, "the base or the log that leads to them is missing");
}

static void report_end(const struct copier *c, const struct err *last_round)
{
    const struct feed *f = c->feed;
    if (f->retired || (last_round->code == 0 && f->line.base_ms > 0))
        log_info("archiving ended", "cluster=%s index=%" PRIu64, f->name, c->archived.index);
    else
        err_set(&c->archiver->incomplete, ERR_UNREACHABLE,
                "the archive may lack the last writes of cluster %s: %s", f->name,
                last_round->code ? last_round->text : "its line has no base yet");
}

/* With the mutex: tells the cluster not to wait for this archive, which is retired or could not be begun. */
static void withdraw(struct copier *c)
{
    struct log_query query = {0};
    struct log_page page = {0};
    struct err err;
    archiver_unlock(c->archiver);
    int code = prepare_query(c, &query, &err);
    query.trouble = ARCHIVE_WITHDRAWN;
    code = code ? code : client_log_read(c->client, &query, &c->reply, &page, &err);
    archiver_lock(c->archiver);
    if (code != 0)
        archiver_failed(c->archiver, &c->failure, "withdrawal failed", c->feed->name, &err);
    c->archiver->discovery_due |= !c->feed->retired; /* it may have been required again meanwhile */
}

void *feed_main(void *feed)
{
    struct feed *f = feed;
    struct archiver *a = f->archiver;
    struct copier c = {.feed = f, .archiver = a};
    const uint64_t interval_us = a->options->interval_ms * 1000;
    struct err err = {0};
    client_reply_init(&c.reply);
    archiver_lock(a);
    while (a->fatal.code == 0) {
        const bool stopping = archiver_stopping(a), retired = f->retired;
        uint64_t due_us = clock_now_us() + interval_us;
        if (f->urgent || stopping || retired)
            c.idle_until_us = 0;
        /* A check that is merely due is left to confirm_end, which follows the last upload. */
        c.base_unlisted |= f->outdated || (stopping && f->line.base_ms == 0);
        if (f->outdated || stopping)
            c.listing_due_us = c.base_unlisted ? 0 : UINT64_MAX;
        c.is_last_round = stopping;
        f->urgent = f->outdated = false;
        archiver_unlock(a);
        err.code = run_round(&c, &err);
        if (err.code == 0 && stopping && !retired)
            err.code = confirm_end(&c, &err);
        archiver_lock(a);
        if (err.code != 0) {
            archiver_failed(a, &c.failure, "archiving failed", f->name, &err);
            due_us = clock_now_us() + MIN(interval_us, RETRY_US);
            if (c.client) /* the bucket has failed, and may return without its objects */
                c.listing_due_us = 0;
        } else if (c.failure.count > 0) {
            log_info("archiving resumed", "cluster=%s", f->name);
            c.failure.count = 0;
        }
        /* A retired cluster that still answers may have entries for which the bucket has failed. */
        if (stopping || (retired && f->retired && (err.code == 0 || !c.client)))
            break;
        while (clock_now_us() < due_us && !f->urgent && !f->outdated && !archiver_stopping(a))
            archiver_wait(a, due_us);
    }
    if (a->fatal.code == 0)
        report_end(&c, &err);
    if (c.client && (a->fatal.code ? c.is_first_line : f->retired && c.failure.count == 0))
        withdraw(&c);
    f->ended = true;
    pthread_cond_broadcast(&a->changed);
    archiver_unlock(a);
    client_free(c.client);
    client_reply_release(&c.reply);
    archive_close(&c.archive);
    return NULL;
}
