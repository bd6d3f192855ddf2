/*
 * Takes the bases of all clusters, one at a time, so that memory and temporary space are needed for only one state.
 *
 *     fetch a backup --> await the log up to it --> upload its parts --> read them back
 *         --> replay the previous base up to it --> write the manifest --> delete what has expired
 */
#include <inttypes.h>
#include <sys/param.h>

#include "lib/archive/archiver/archiver_internal.h"
#include "lib/archive/base.h"
#include "lib/archive/rebuild.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/verify/backup/backup.h"

enum {
    LOG_WAIT_US = 60000000, /* for an uploader that fails without any progress */
    PROGRESS_US = 30000000,
    RETRY_DOUBLINGS = 9,
    NOT_NEEDED = 1, /* a result: the line has ended, or another archiver has taken the base */
};

struct taker {
    struct archiver *archiver;
    struct archive archive;
    struct uploader *uploader; /* of the present work */
    atomic_bool gives_way;     /* to a line that has no base */
    uint64_t progress_us;      /* when that was last logged */
};

struct attempt {
    struct taker *taker;
    struct uploader *uploader;
    struct line_view view;
    struct inventory inventory;
    struct object base;
    struct base_manifest manifest;
    bool has_parts;
};

static bool is_interrupted(void *taker)
{
    const struct taker *t = taker;
    return archiver_stopping(t->archiver) || (t->gives_way && t->archiver->line_lacks_base);
}

static void log_progress(void *taker, const char *what, uint64_t done, uint64_t total)
{
    struct taker *t = taker;
    if (clock_now_us() < t->progress_us + PROGRESS_US)
        return;
    t->progress_us = clock_now_us();
    log_info("base in progress", "cluster=%s what=\"%s\" done=%" PRIu64 " total=%" PRIu64,
             t->uploader->name, what, done, total);
}

static void log_note(void *taker, const char *text)
{
    archiver_log(LOG_WARN, "base delayed", ((struct taker *)taker)->uploader, text);
}

/* ---- fetching ---- */

struct fetch {
    const struct uploader *uploader;
    const struct bucket_options *stops;
};

static void note_source(void *fetch, const struct err *what)
{
    archiver_log(LOG_WARN, "member skipped", ((struct fetch *)fetch)->uploader, what->text);
}

static bool stops_fetch(void *fetch)
{
    const struct bucket_options *stops = ((struct fetch *)fetch)->stops;
    return stops->stop(stops->self);
}

int base_taker_fetch(struct uploader *f, const struct archive *archive, const char *path,
                     struct backup_facts *facts, struct err *err)
{
    archiver_lock(f->archiver);
    char *endpoints = mem_strdup(f->endpoints);
    archiver_unlock(f->archiver);
    const struct backup_options how = {.endpoints = endpoints,
                                       .cluster = f->name,
                                       .timeout_ms = f->archiver->options->timeout_ms,
                                       .path = path,
                                       .note = note_source,
                                       .stop = stops_fetch,
                                       .self = &(struct fetch){f, &archive->options.bucket}};
    struct backup_result result = {};
    const int code = backup_fetch(&how, &result, err);
    *facts = result.facts;
    mem_free(result.path);
    mem_free(endpoints);
    return code;
}

/* ---- taking a base ---- */

static struct line_view view_of(const struct attempt *t)
{
    return line_view_of(&t->inventory, (struct branch){t->uploader->cluster, t->view.number},
                        &t->view.border, clock_wall_ms());
}

static void adopt_view(const struct attempt *t, const struct line_view *view)
{
    archiver_lock(t->uploader->archiver);
    archiver_adopt_view(t->uploader, view);
    archiver_unlock(t->uploader->archiver);
}

/* A failed listing leaves the former one in place. */
static int list_again(struct attempt *t, struct err *err)
{
    struct archive *archive = &t->taker->archive;
    struct inventory v = {};
    const int code =
        faults_read_inventory(&v, archive, &t->uploader->cluster, archive->options.keys, err);
    inventory_release(code ? &v : &t->inventory);
    if (code != 0)
        return code;
    t->inventory = v;
    const struct line_view now = view_of(t);
    if (!now.ended && (now.base_ms == t->view.base_ms || !now.restorable))
        return 0;
    adopt_view(t, &now);
    return NOT_NEEDED;
}

/* The backup belongs to the line only if the cluster's log still continues that line afterwards. */
static int await_log(struct attempt *t, struct err *err)
{
    struct uploader *f = t->uploader;
    struct archiver *a = f->archiver;
    const uint64_t fetched_us = clock_now_us();
    uint64_t until_us = 0;
    raft_index progress = 0;
    int code = 0;
    archiver_lock(a);
    f->object_wanted = true;
    pthread_cond_broadcast(&a->changed);
    while (code == 0 && f->requested_us < fetched_us) {
        if (clock_now_us() >= until_us || progress != f->archived)
            until_us = clock_now_us() + LOG_WAIT_US;
        progress = f->archived;
        if (f->state <= UPLOADER_COPYING)
            archiver_wait(a, until_us);
        if (f->state > UPLOADER_COPYING || f->view.number != t->view.number)
            code = NOT_NEEDED;
        else if (clock_now_us() >= until_us && f->failing)
            code = err_set(err, ERR_TIMEOUT, "the log up to the base could not be archived");
    }
    t->base.latest_ms = f->written_ms - 1;
    archiver_unlock(a);
    return code;
}

static int upload(struct attempt *t, struct err *err)
{
    struct archive *archive = &t->taker->archive;
    struct backup_facts facts = {};
    struct workspace w;
    int code = workspace_open(&w, archive->options.temp_dir, err);
    code = code ? code : base_taker_fetch(t->uploader, archive, w.state, &facts, err);
    t->base = base_new(archive, t->view.number, &facts);
    t->manifest = base_manifest_of(&facts);
    code = code ? code : await_log(t, err);
    t->has_parts = code == 0;
    code = code ? code : base_write_parts(archive, &t->base, w.state, err);
    workspace_close(&w);
    return code ? code : base_prove(archive, &t->base, &t->manifest, err);
}

static enum base_verdict replay(struct attempt *t, struct err *why)
{
    const struct line *l = inventory_line(&t->inventory, t->base.cluster, t->base.line);
    if (!l || l->bases.count == 0)
        return BASE_FIRST;
    const struct recovery_window *w =
        l->window_count > 0 ? &l->windows[l->window_count - 1] : nullptr;
    struct object *previous =
        w && w->last >= t->base.index ? window_base(w, t->base.index, UINT64_MAX) : nullptr;
    struct rebuild r = {.archive = &t->taker->archive, .line = l};
    if (!previous) {
        err_set(why, ERR_CORRUPT, "%s",
                l->damage.code ? l->damage.text : "no earlier base leads to it");
        return BASE_FAILED;
    }
    int code = rebuild_open(&r, previous, why);
    code = code ? code : rebuild_compare(&r, &t->base, t->manifest.digest, why);
    rebuild_close(&r);
    return code == 0 ? BASE_VERIFIED : r.differs ? BASE_DISPROVED : BASE_FAILED;
}

/* Reports that the verification of a base has failed. A bucket that refuses or does not answer says
 * nothing of its objects, so the base then gets no verdict. Only a successful replay may end an
 * earlier alert, though. */
static void judge_failure(struct attempt *t, const struct err *why)
{
    struct archiver *a = t->uploader->archiver;
    const bool is_hindered = t->base.verdict == BASE_FAILED && !t->view.unverified &&
                             (why->code == ERR_FORBIDDEN || why->code == ERR_UNREACHABLE);
    if (!is_hindered) {
        archiver_log(LOG_ERROR, "verification failed", t->uploader, why->text);
        return;
    }
    t->base.verdict = BASE_FIRST;
    archiver_log(LOG_WARN, "base not verified", t->uploader, why->text);
    archiver_lock(a);
    if (a->options->takes_one_base && a->incomplete.code == 0)
        err_reword(&a->incomplete, why->code, why, "the base of cluster %s is not verified: %s",
                   t->uploader->name, why->text);
    archiver_unlock(a);
}

/* Sets the verdict. Whatever fails here, the base has been read back and is kept. Another archiver may delete what the replay needs,
 * but only after it has added a base. */
static int verify(struct attempt *t, struct err *err)
{
    struct archive *archive = &t->taker->archive;
    struct err why, ignored;
    archive->damaged = (struct object){};
    const int listed = list_again(t, &why);
    if (listed == NOT_NEEDED)
        return NOT_NEEDED;
    t->base.verdict = listed == 0 || t->view.base_ms == 0 ? replay(t, &why) : BASE_FAILED;
    if (t->base.verdict == BASE_FAILED && t->view.restorable &&
        archiver_stopping(t->uploader->archiver))
        return err_set(err, ERR_SHUTTING_DOWN, "the archiver is stopping");
    if (listed == 0 && t->base.verdict != BASE_FIRST && list_again(t, &ignored) == NOT_NEEDED)
        return NOT_NEEDED;
    if (t->base.verdict >= BASE_FAILED)
        judge_failure(t, &why);
    if (archive->damaged.index > 0)
        faults_record(archive, inventory_line(&t->inventory, t->base.cluster, t->base.line),
                      &archive->damaged, &ignored);
    return 0;
}

/* The alerts and the exit status must not wait for a listing, which may fail. */
static void adopt_base(struct attempt *t)
{
    struct line_view view = view_of(t);
    view.base_ms = t->base.latest_ms;
    view.log_bytes = 0;
    view.restorable = true;
    view.verified = t->base.verdict == BASE_VERIFIED;
    view.ended |= t->base.verdict == BASE_DISPROVED;
    if (t->base.verdict >= BASE_FAILED && view.fault.code == 0)
        err_set(&view.fault, ERR_CORRUPT, "the last verification has failed");
    view.unverified = view.fault.code != 0 && !view.verified;
    adopt_view(t, &view);
    log_info("base archived",
             "line=%s/%" PRIu64 " version=%" PRIu64 " keys=%" PRIu64 " bytes=%" PRIu64
             " replayed=%s",
             t->uploader->name, t->base.line, t->base.version, t->manifest.keys, t->manifest.bytes,
             view.verified ? "yes" : "no");
}

static int take_base(struct attempt *t, struct err *err)
{
    struct archive *archive = &t->taker->archive;
    int code = list_again(t, err);
    code = code ? code : upload(t, err);
    code = code < 0 && is_interrupted(t->taker) ? NOT_NEEDED : code;
    t->taker->gives_way = false;
    code = code ? code : verify(t, err);
    if (code != 0 && t->has_parts) /* otherwise the retention deletes them later */
        base_delete_parts(archive, &t->base, &(struct err){});
    code = code ? code : base_write_manifest(archive, &t->base, &t->manifest, err);
    if (code == 0)
        adopt_base(t);
    return code;
}

/* ---- the thread ---- */

static bool is_due(const struct uploader *f)
{
    const struct archiver_options *options = f->archiver->options;
    if (f->state != UPLOADER_COPYING || f->line_doubted || f->complete_ms == 0 ||
        clock_now_us() < f->base_retry_us)
        return false;
    return options->takes_one_base
               ? !f->has_taken_base
               : f->doubts != f->settled_doubts ||
                     line_view_needs_base(&f->view, f->complete_ms, options->base_interval_ms);
}

/* A full archive has no space for the next base, so a shorter retention must take effect without one. */
static bool needs_retention(const struct uploader *f)
{
    return f->state == UPLOADER_COPYING && !f->retention_applied && f->view.base_ms > 0;
}

/* Chooses the uploader whose base is the oldest, so that none waits for ever. */
static struct uploader *next_uploader(const struct archiver *a)
{
    struct uploader *next = nullptr;
    for (size_t i = 0; i < a->uploader_count; i++) {
        struct uploader *f = a->uploaders[i];
        if ((is_due(f) || needs_retention(f)) && (!next || f->view.base_ms < next->view.base_ms))
            next = f;
    }
    return next;
}

static void record_result(struct uploader *f, const struct err *result)
{
    struct archiver *a = f->archiver;
    const uint64_t pause_us = MIN(archiver_interval_us(a), RETRY_US);
    if (result->code >= 0)
        f->base_failure.count = 0;
    else if (!archiver_stopping(a))
        archiver_failed(a, &f->base_failure, "base failed", f->name, result);
    f->base_retry_us = clock_now_us() + (pause_us << MIN(f->base_failure.count, RETRY_DOUBLINGS));
    f->has_taken_base |= result->code == 0 && f->view.restorable && !f->view.ended;
}

/* Is called with the mutex, and releases it meanwhile. */
static void serve(struct taker *taker, struct uploader *f)
{
    const struct archive_options own = {.bucket = {.stop = is_interrupted, .self = taker},
                                        .patience_ms = ARCHIVE_PATIENCE_MS,
                                        .progress = log_progress,
                                        .note = log_note};
    const bool takes_base = !needs_retention(f);
    const unsigned doubts = f->doubts;
    struct attempt t = {taker, f, .view = f->view};
    struct err err;
    f->taking_base = f->retention_applied = true;
    taker->uploader = f;
    taker->gives_way = takes_base && f->view.restorable;
    taker->progress_us = clock_now_us();
    taker->archiver->line_lacks_base = false;
    archiver_unlock(taker->archiver);
    err.code = archiver_open(taker->archiver, own, &taker->archive, &err);
    err.code = err.code || !takes_base ? err.code : take_base(&t, &err);
    inventory_release(&t.inventory);
    if (err.code == 0)
        expiry_run(f, &taker->archive, takes_base);
    archiver_lock(taker->archiver);
    if (takes_base)
        record_result(f, &err);
    f->settled_doubts = takes_base && err.code == 0 ? doubts : f->settled_doubts;
    f->check_due_us = err.code == 0 ? 0 : f->check_due_us;
    f->taking_base = false;
    pthread_cond_broadcast(&taker->archiver->changed);
}

void *base_taker_main(void *archiver)
{
    struct archiver *a = archiver;
    struct taker taker = {.archiver = a};
    archiver_lock(a);
    while (!archiver_stopping(a)) {
        struct uploader *f = next_uploader(a);
        if (f)
            serve(&taker, f);
        else
            archiver_wait(a, clock_now_us() + MIN(archiver_interval_us(a), RETRY_US));
    }
    archiver_unlock(a);
    archive_close(&taker.archive);
    return nullptr;
}
