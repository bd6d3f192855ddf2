/* The thread that copies the log of one cluster into a line. uploader_step.h has its states. */
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "lib/archive/archiver/uploader_internal.h"
#include "lib/base/clock.h"
#include "lib/client/log_read.h"

enum {
    LAST_COPY_US = 10000000, /* how long a stop waits for the last entries */
    /* It then waits for the check while the bucket answers, within a limit that is below systemd's. */
    CONFIRM_SILENCE_US = 10000000,
    CONFIRM_US = 45000000,
};

static bool is_overdue(void *copier)
{
    const struct copier *c = copier;
    const uint64_t stop_us = c->archiver->stop_us, confirming_us = c->confirming_us,
                   answered_us = c->archive.answered_us;
    const uint64_t listing_until_us = c->listing_until_us;
    if (listing_until_us != 0 && clock_now_us() > listing_until_us)
        return true;
    if (confirming_us == 0)
        return stop_us != 0 && clock_now_us() > stop_us + LAST_COPY_US;
    return clock_now_us() >
           MIN(stop_us + CONFIRM_US, MAX(confirming_us, answered_us) + CONFIRM_SILENCE_US);
}

/* ---- the cluster ---- */

static int send_query(struct copier *c, const struct log_query *query, struct log_page *page,
                      struct err *err)
{
    archiver_lock(c->archiver);
    const struct client_options how = {.endpoints = c->uploader->endpoints,
                                       .timeout_ms = c->archiver->options->timeout_ms,
                                       .follows_progress = true,
                                       .cluster = c->uploader->name,
                                       .stop = is_overdue,
                                       .argument = c};
    int code = c->client ? 0 : client_new(&how, &c->client, err);
    archiver_unlock(c->archiver);
    code = code ? code : client_log_read(c->client, query, &c->reply, page, err);
    if (code != 0 && code != ERR_COMPACTED && code != ERR_FUTURE_VERSION) {
        client_free(c->client); /* the endpoints may have changed */
        c->client = nullptr;
        c->cluster_failed = true;
    }
    return code;
}

static struct log_query report_of(struct copier *c, raft_index after)
{
    const struct uploader *f = c->uploader;
    struct log_query query = {.after = after, .archived = after > 0 ? c->archived.index : 0};
    archiver_lock(c->archiver);
    query.archive = c->archiver->settings.id;
    query.archived_ms = f->view.restorable ? f->complete_ms : 0;
    if (f->view.fault.code != 0 || c->archiver->former_fault.code != 0 ||
        f->check_failure.count >= FAILURES_ALERT)
        query.trouble = ARCHIVE_UNVERIFIED;
    else if (f->base_failure.count >= FAILURES_ALERT)
        query.trouble = ARCHIVE_BASE_FAILS;
    archiver_unlock(c->archiver);
    return query;
}

int uploader_request(struct copier *c, raft_index after, bool holds, struct log_page *page,
                     struct err *err)
{
    const struct log_query query = holds ? report_of(c, after) : (struct log_query){.after = after};
    const int code = send_query(c, &query, page, err);
    archiver_lock(c->archiver);
    c->archiver->discovery_due |=
        code != 0 || !page->serves || page->shard_revision != c->shard_revision;
    if (code == 0 && page->version > 0) {
        c->uploader->rank = page_rank(page);
        c->uploader->serving_shard = page->serves && page->shard_revision > 0;
    }
    archiver_unlock(c->archiver);
    c->shard_revision = code == 0 ? page->shard_revision : c->shard_revision;
    return code;
}

static bool continues(const struct copier *c, const struct log_page *page,
                      struct log_position after)
{
    const enum log_relation relation = log_positions_relate(page->after, after);
    if (relation != LOG_UNPROVED)
        return relation == LOG_PROVED;
    return log_positions_relate(log_page_term(page, c->proved_term.index), c->proved_term) ==
           LOG_PROVED;
}

int uploader_read_page(struct copier *c, struct log_position after, struct log_page *page,
                       struct err *err)
{
    const int code = uploader_request(c, after.index, true, page, err);
    if (code != 0 && c->cluster_failed)
        return code;
    if (code != 0 || !continues(c, page, after))
        return err_set(err, LINE_LOST, "the cluster's log does not continue entry %" PRIu64,
                       after.index);
    return 0;
}

static int withdraw_id(struct copier *c, uint64_t id, struct err *err)
{
    return send_query(c, &(struct log_query){.archive = id, .trouble = ARCHIVE_WITHDRAWN},
                      &(struct log_page){}, err);
}

/* The nodes would report these as dead archives. By now they hold the log for the present id. */
static int withdraw_former_ids(struct copier *c, struct err *err)
{
    struct archiver *a = c->archiver;
    for (;; c->withdrawn_ids++) {
        archiver_lock(a);
        const bool done = c->withdrawn_ids == a->former_id_count;
        const uint64_t id = done ? 0 : a->former_ids[c->withdrawn_ids], own = a->settings.id;
        archiver_unlock(a);
        const int code = done || id == own ? 0 : withdraw_id(c, id, err);
        if (done || code != 0)
            return code;
    }
}

/* ---- copying ---- */

static void note_stored(struct copier *c, const struct log_writer *w, bool written,
                        uint64_t requested_us)
{
    struct archiver *a = c->archiver;
    struct uploader *f = c->uploader;
    c->was_idle = w->end.index == c->archived.index;
    c->archived = w->end;
    c->copied_us = clock_now_us();
    archiver_lock(a);
    a->has_succeeded |= written;
    if (f->view.base_ms == 0 && f->complete_ms == 0 && f->base_failure.count == 0)
        a->line_lacks_base = true;
    f->archived = w->end.index;
    f->term = c->term;
    f->view.log_bytes += w->object.bytes;
    f->complete_ms = w->complete_ms > 0 ? w->complete_ms : MAX(f->complete_ms, w->object.latest_ms);
    if (written && w->complete_ms > 0) {
        c->idle_until_us = requested_us + IDLE_INTERVALS * archiver_interval_us(a);
        f->written_ms = w->complete_ms;
        f->requested_us = requested_us;
    }
    if (f->taking_base || !f->view.restorable)
        pthread_cond_broadcast(&a->changed);
    archiver_unlock(a);
}

static int store_object(struct copier *c, struct log_writer *w, struct log_position term,
                        uint64_t requested_us, struct err *err)
{
    const bool needed = w->end.index > c->archived.index || requested_us >= c->idle_until_us;
    int code = uploader_require_line(c, w->end, err);
    if (code == 0 && needed)
        code = uploader_claim_line(c, term, err);
    if (code == 0 && needed)
        code = archive_write(&c->archive, &w->object, slice_of(w->contents.data, w->contents.len),
                             err);
    if (code == 0)
        note_stored(c, w, needed, requested_us);
    return code;
}

/* The entries that were read before the cluster failed are stored all the same, since they may be its last. */
static int copy_object(struct copier *c, bool *complete, struct err *err)
{
    struct log_writer w;
    struct log_page page = {};
    struct log_position term = {};
    uint64_t requested_us;
    int code;
    log_writer_init(&w, c->uploader->cluster, c->line, c->archived);
    do {
        requested_us = clock_now_us();
        code = uploader_read_page(c, w.end, &page, err);
        code = code ? code : log_writer_add(&w, &page, err);
        term = code ? term : log_page_term(&page, w.end.index);
    } while (code == 0 && w.complete_ms == 0 && w.contents.len < log_object_bytes_default);
    *complete = w.complete_ms > 0;
    const bool has_news = code == 0 || w.end.index > c->archived.index;
    const int stored = has_news ? store_object(c, &w, term, requested_us, err) : 0;
    buf_release(&w.contents);
    c->cluster_failed &= stored == 0;
    return stored ? stored : code;
}

static int copy_log(struct copier *c, struct err *err)
{
    archiver_lock(c->archiver);
    const bool is_doubted = c->uploader->line_doubted;
    archiver_unlock(c->archiver);
    int code = is_doubted ? err_set(err, LINE_LOST, "its line has ended") : 0;
    for (bool complete = false; code == 0 && !complete;)
        code = is_overdue(c) ? err_set(err, ERR_TIMEOUT, "the archiver is stopping")
                             : copy_object(c, &complete, err);
    return code ? code : withdraw_former_ids(c, err);
}

/* ---- the end ---- */

static int check_last_objects(struct copier *c, struct err *err)
{
    const struct uploader *f = c->uploader;
    if (checker_check(c->uploader, &c->archive, true, err) != 0)
        return err_prefix(err, "its objects could not be checked");
    archiver_lock(c->archiver);
    const bool is_ahead = f->line_end > c->archived.index && !f->view.ended;
    archiver_unlock(c->archiver);
    return is_ahead ? uploader_compare_line(c, err) : 0;
}

/* A base that is being stored counts. The last request carries the alert, which then outlasts this process. */
static int confirm(struct copier *c, struct err *err)
{
    struct archiver *a = c->archiver;
    struct uploader *f = c->uploader;
    archiver_lock(a);
    while (f->taking_base || f->checking)
        pthread_cond_wait(&a->changed, &a->mutex);
    archiver_unlock(a);
    c->confirming_us = clock_now_us();
    const int code = check_last_objects(c, err);
    if (code != 0)
        return code;
    archiver_lock(a);
    struct line_view view = f->view;
    view.fault = view.fault.code != 0 || !view.restorable ? view.fault : a->former_fault;
    if (view.restorable && view.fault.code != 0 && a->incomplete.code == 0)
        err_reword(&a->incomplete, view.fault.code, &view.fault,
                   "the last writes of cluster %s are archived, but %s", f->name, view.fault.text);
    archiver_unlock(a);
    if (view.fault.code != 0)
        uploader_request(c, c->archived.index, true, &(struct log_page){}, err);
    if (view.restorable)
        return 0;
    if (view.has_later_line || (view.ended && view.fault.code == 0))
        return err_set(err, ERR_CORRUPT, "its line has ended");
    return err_set(err, ERR_CORRUPT, "%s",
                   view.base_ms == 0 && view.fault.code != ERR_CORRUPT ? "its line has no base yet"
                                                                       : view.fault.text);
}

static int withdraw(struct copier *c, struct err *err)
{
    const int code = withdraw_id(c, report_of(c, 0).archive, err);
    archiver_lock(c->archiver);
    c->archiver->discovery_due |=
        !c->uploader->retired; /* it may have been required again meanwhile */
    archiver_unlock(c->archiver);
    return code;
}

/* ---- the thread ---- */

static const struct {
    int (*work)(struct copier *c, struct err *err);
    const char *failure; /* the event in the log */
} states[UPLOADER_ENDED] = {
    [UPLOADER_RESOLVING] = {uploader_resolve, "archiving failed"},
    [UPLOADER_COPYING] = {copy_log, "archiving failed"},
    [UPLOADER_CONFIRMING] = {confirm, "archiving failed"},
    [UPLOADER_WITHDRAWING] = {withdraw, "withdrawal failed"},
};

static enum uploader_outcome work(struct copier *c, enum uploader_state state, struct err *err)
{
    const struct archive_options own = {.bucket = {.stop = is_overdue, .self = c}};
    c->cluster_failed = false;
    err->code = archiver_open(c->archiver, own, &c->archive, err);
    err->code = err->code ? err->code : states[state].work(c, err);
    if (err->code >= 0)
        return err->code == 0 ? UPLOADER_DONE : UPLOADER_LINE_LOST;
    return c->cluster_failed ? UPLOADER_CLUSTER_FAILED : UPLOADER_BUCKET_FAILED;
}

/* The following need the mutex. A bucket that has failed may return without its objects, so those are checked then. */
static void note_outcome(struct copier *c, const struct uploader_facts *facts,
                         const struct err *err)
{
    struct uploader *f = c->uploader;
    f->failing = err->code < 0;
    if (f->failing) {
        archiver_failed(c->archiver, &c->failure, states[facts->state].failure, f->name, err);
    } else if (c->failure.count > 0 && facts->state == UPLOADER_COPYING &&
               facts->outcome == UPLOADER_DONE) {
        log_info("archiving resumed", "cluster=%s", f->name);
        c->failure.count = 0;
    }
    if (facts->outcome == UPLOADER_BUCKET_FAILED)
        f->check_due_us = MIN(f->check_due_us,
                              clock_now_us() + IDLE_INTERVALS * archiver_interval_us(c->archiver));
}

/* A shard that a move adds can be restored only from its first base on, so a change of the map must not wait for the next copy. This
 * releases the mutex meanwhile. */
static void look_for_move(struct copier *c)
{
    archiver_unlock(c->archiver);
    uploader_request(c, 0, false, &(struct log_page){}, &(struct err){});
    archiver_lock(c->archiver);
}

static void pause_for(struct copier *c, enum uploader_pause pause, uint64_t began_us)
{
    struct archiver *a = c->archiver;
    const struct uploader *f = c->uploader;
    uint64_t look_us = clock_now_us() + RETRY_US;
    const uint64_t due_us = pause == UPLOADER_INTERVAL_PAUSE
                                ? began_us + archiver_interval_us(a)
                                : clock_now_us() + MIN(archiver_interval_us(a), RETRY_US);
    while (pause != UPLOADER_NO_PAUSE && clock_now_us() < due_us &&
           (pause == UPLOADER_RETRY_PAUSE ||
            !(f->object_wanted || f->line_doubted || archiver_stopping(a)))) {
        if (clock_now_us() < look_us) {
            archiver_wait(a, MIN(due_us, look_us));
        } else {
            look_for_move(c);
            look_us = clock_now_us() + RETRY_US;
        }
    }
}

/* Without the record, the line would look like that of a shard whose archiving has stopped. This releases the mutex meanwhile. */
static void record_end(struct copier *c)
{
    struct object end = {.cluster = c->uploader->cluster,
                         .line = c->line,
                         .kind = OBJECT_END,
                         .index = c->archived.index,
                         .latest_ms = c->uploader->complete_ms};
    struct err err;
    archiver_unlock(c->archiver);
    if (end.index > 0 && archive_write_record(&c->archive, &end, &err) != 0)
        archiver_log(LOG_WARN, "end not recorded", c->uploader, err.text);
    archiver_lock(c->archiver);
    c->archiver->discovery_due |= !c->uploader->retired;
}

static void report_end(const struct copier *c, const struct err *last_work)
{
    const struct uploader *f = c->uploader;
    if (f->retired || last_work->code == 0)
        log_info("archiving ended", "cluster=%s index=%" PRIu64, f->name, c->archived.index);
    else
        err_set(&c->archiver->incomplete, ERR_UNREACHABLE,
                "the archive may lack the last writes of cluster %s: %s", f->name, last_work->text);
}

void *uploader_main(void *uploader)
{
    struct uploader *f = uploader;
    struct archiver *a = f->archiver;
    struct copier c = {.uploader = f, .archiver = a};
    struct uploader_facts facts = {};
    struct err err = {};
    client_reply_init(&c.reply);
    archiver_lock(a);
    while (f->state != UPLOADER_ENDED) {
        const uint64_t began_us = clock_now_us();
        facts = (struct uploader_facts){
            f->state, .stopping = archiver_stopping(a), .retired = f->retired,
            .has_copied = facts.has_copied && f->state == UPLOADER_COPYING};
        if (f->object_wanted || facts.stopping || facts.retired)
            c.idle_until_us = 0;
        f->object_wanted = false;
        archiver_unlock(a);
        facts.outcome = work(&c, facts.state, &err);
        archiver_lock(a);
        note_outcome(&c, &facts, &err);
        facts.retired &= f->retired;
        facts.overdue = is_overdue(&c);
        facts.refused = a->fatal.code != 0;
        facts.has_copied |= facts.state == UPLOADER_COPYING && facts.outcome == UPLOADER_DONE;
        facts.is_first_line = c.is_first_line;
        const struct uploader_step step = uploader_step(&facts);
        if (step.state == UPLOADER_ENDED && f->retired)
            record_end(&c);
        if (step.state != f->state) /* a base that awaits the log must learn that none follows */
            pthread_cond_broadcast(&a->changed);
        f->state = step.state;
        pause_for(&c, step.pause, began_us);
    }
    if (a->fatal.code == 0)
        report_end(&c, &err);
    pthread_cond_broadcast(&a->changed);
    archiver_unlock(a);
    client_free(c.client);
    client_reply_release(&c.reply);
    archive_close(&c.archive);
    return nullptr;
}
