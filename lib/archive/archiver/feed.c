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

#include "lib/archive/archiver/feed_internal.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/client/log_read.h"

enum {
    LAST_ROUND_US = 10000000, /* how long a stop waits for the last entries */
    BASE_FAILURES_ALERT = 3,  /* the failures in a row that raise the alert */
};

bool feed_is_overdue(void *archiver)
{
    const uint64_t stop_us = ((struct archiver *)archiver)->stop_us;
    return stop_us != 0 && clock_now_us() > stop_us + LAST_ROUND_US;
}

/* ---- the cluster ---- */

static int prepare_query(struct copier *c, struct log_query *query, struct err *err)
{
    const struct archiver_options *options = c->archiver->options;
    const struct feed *f = c->feed;
    archiver_lock(c->archiver);
    const struct client_options how = {.endpoints = f->endpoints,
                                       .timeout_ms = options->timeout_ms,
                                       .follows_progress = true,
                                       .cluster = f->name,
                                       .stop = feed_is_overdue,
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

int feed_read_page(struct copier *c, struct log_position after, struct log_page *page,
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
        code = feed_read_page(c, w.end, &page, err);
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
        code = feed_is_overdue(c->archiver) ? err_set(err, ERR_TIMEOUT, "the archiver is stopping")
                                            : copy_object(c, &complete, err);
    return code;
}

/* ---- the thread ---- */

static int run_round(struct copier *c, struct err *err)
{
    struct inventory v = {0};
    bool listed = false;
    int code = c->archived.index == 0 ? LINE_ENDS : copy_log(c, err);
    if (code == LINE_ENDS) {
        c->archived.index = 0;
        code = feed_read_inventory(c, &v, err);
        listed = code == 0;
    } else if (code == 0 && clock_now_us() >= c->listing_due_us) {
        listed = feed_check_inventory(c, &v);
    }
    code = listed ? feed_find_line(c, &v, err) : code;
    inventory_release(&v);
    return listed && code == 0 ? copy_log(c, err) : code;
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
        /* A check that is merely due is left to feed_confirm_end, which follows the last upload. */
        c.base_unlisted |= f->outdated || (stopping && f->line.base_ms == 0);
        if (f->outdated || stopping)
            c.listing_due_us = c.base_unlisted ? 0 : UINT64_MAX;
        c.is_last_round = stopping;
        f->urgent = f->outdated = false;
        archiver_unlock(a);
        err.code = run_round(&c, &err);
        if (err.code == 0 && stopping && !retired)
            err.code = feed_confirm_end(&c, &err);
        archiver_lock(a);
        f->failing = err.code != 0;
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
