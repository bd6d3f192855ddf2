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
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/verify/backup/backup.h"

enum {
    /* A base is due early once the log since the last one exceeds both. */
    EARLY_LOG_BYTES = 1 << 30,
    EARLY_LOG_FACTOR = 4,
    UNVERIFIED_INTERVAL_MS =
        3600000,            /* the alert lasts until the next base, so that comes sooner */
    LOG_WAIT_US = 60000000, /* for a feed that fails without any progress */
    RETRY_DOUBLINGS = 9,
    NOT_NEEDED = 1, /* a result: the line has ended, or another archiver has taken the base */
};

struct attempt {
    struct feed *feed;
    struct archiver *archiver;
    struct archive *archive;
    char *endpoints;
    struct line_summary line;
    struct inventory inventory;
    struct object base;
    struct base_manifest manifest;
    bool has_parts;
};

/* ---- when a base is due ---- */

struct line_summary line_summarize(const struct inventory *of_cluster)
{
    struct line_summary s = {0};
    for (size_t i = 0; i < of_cluster->line_count; i++) {
        const struct object *last = line_last_base(&of_cluster->lines[i]);
        if (last && last->verdict != BASE_FIRST)
            s.unverified = last->verdict == BASE_FAILED;
        s.unverified |= of_cluster->lines[i].damage.code != 0;
    }
    if (of_cluster->line_count == 0)
        return s;
    const struct line *l = &of_cluster->lines[of_cluster->line_count - 1];
    const struct object *base = line_last_base(l);
    s.number = base && base->verdict == BASE_FAILED ? 0 : l->number;
    if (!base)
        return s;
    s.base_ms = base->latest_ms;
    for (size_t i = 0; i < l->parts.count; i++)
        s.base_bytes += l->parts.at[i].id == base->id ? l->parts.at[i].bytes : 0;
    for (size_t i = 0; i < l->logs.count; i++)
        s.log_bytes += l->logs.at[i].last > base->index ? l->logs.at[i].bytes : 0;
    return s;
}

/* The intervals count from 1970, so all shards take their bases at about the same time. */
static bool is_due(const struct feed *f)
{
    uint64_t interval_ms = f->archiver->options->base_interval_ms;
    if (f->ended || f->outdated || f->complete_ms == 0 || clock_now_us() < f->base_retry_us)
        return false;
    if (f->line.unverified || f->found_damage)
        interval_ms = MIN(interval_ms, UNVERIFIED_INTERVAL_MS);
    return f->complete_ms / interval_ms != f->line.base_ms / interval_ms ||
           f->line.log_bytes > MAX(EARLY_LOG_BYTES, EARLY_LOG_FACTOR * f->line.base_bytes);
}

/* Chooses the feed whose base is the oldest, so that none waits for ever. */
static struct feed *next_due(const struct archiver *a)
{
    struct feed *next = NULL;
    for (size_t i = 0; i < a->feed_count; i++)
        if (is_due(a->feeds[i]) && (!next || a->feeds[i]->line.base_ms < next->line.base_ms))
            next = a->feeds[i];
    return next;
}

/* ---- taking it ---- */

static int list_again(struct attempt *t, struct err *err)
{
    int code = inventory_read(&t->inventory, t->archive, &t->feed->cluster, err);
    if (code != 0)
        return code;
    const struct line_summary now = line_summarize(&t->inventory);
    return now.number == t->line.number && now.base_ms == t->line.base_ms ? 0 : NOT_NEEDED;
}

static void log_problem(enum log_level level, const char *event, const struct feed *f,
                        const struct err *problem)
{
    char what[2 * ERR_TEXT_BYTES];
    log_write(level, event, "cluster=%s what=%s", f->name,
              log_quote(problem->text, what, sizeof(what)));
}

static void note_source(void *attempt, const struct err *what)
{
    log_problem(LOG_WARN, "member skipped", ((struct attempt *)attempt)->feed, what);
}

static bool is_stopping(void *attempt)
{
    return archiver_stopping(((struct attempt *)attempt)->archiver);
}

static int fetch(struct attempt *t, const char *path, struct err *err)
{
    const struct backup_options how = {.endpoints = t->endpoints,
                                       .cluster = t->feed->name,
                                       .timeout_ms = t->archiver->options->timeout_ms,
                                       .path = path,
                                       .note = note_source,
                                       .stop = is_stopping,
                                       .self = t};
    struct backup_result result = {0};
    int code = backup_fetch(&how, &result, err);
    t->base = base_new(t->archive, t->line.number, &result.facts);
    t->manifest = base_manifest_of(&result.facts);
    mem_free(result.path);
    return code;
}

/* The backup belongs to the line only if the cluster's log still continues that line afterwards. */
static int await_log(struct attempt *t, struct err *err)
{
    struct archiver *a = t->archiver;
    struct feed *f = t->feed;
    const uint64_t fetched_us = clock_now_us();
    uint64_t progress = 0, until_us = 0;
    int code = 0;
    archiver_lock(a);
    f->urgent = true;
    pthread_cond_broadcast(&a->changed);
    do {
        if (clock_now_us() >= until_us || progress != f->line.log_bytes)
            until_us = clock_now_us() + LOG_WAIT_US;
        progress = f->line.log_bytes;
        if (!f->ended)
            archiver_wait(a, until_us);
        if (f->ended || f->line.number != t->line.number)
            code = NOT_NEEDED;
        else if (clock_now_us() >= until_us && f->failing)
            code = err_set(err, ERR_TIMEOUT, "the log up to the base could not be archived");
    } while (code == 0 && f->requested_us < fetched_us);
    t->base.latest_ms = f->written_ms - 1;
    archiver_unlock(a);
    return code;
}

static int upload(struct attempt *t, struct err *err)
{
    struct workspace w;
    int code = workspace_open(&w, t->archive->options.temp_dir, err);
    code = code ? code : fetch(t, w.state, err);
    code = code ? code : await_log(t, err);
    t->has_parts = code == 0;
    code = code ? code : base_write_parts(t->archive, &t->base, w.state, err);
    workspace_close(&w);
    return code ? code : base_prove(t->archive, &t->base, &t->manifest, err);
}

/* Sets the verdict. Another archiver may delete what the replay needs, but only after it has added a base. */
static int verify(struct attempt *t, struct err *err)
{
    struct err why;
    int code = list_again(t, err);
    if (code != 0 || t->line.base_ms == 0)
        return code;
    const struct line *l = &t->inventory.lines[t->inventory.line_count - 1];
    struct rebuild r = {.archive = t->archive, .line = l};
    code = l->damage.code ? err_copy(&why, l->damage.code, &l->damage)
                          : rebuild_open(&r, line_last_base(l), &why);
    code = code ? code : rebuild_compare(&r, &t->base, t->manifest.digest, &why);
    rebuild_close(&r);
    if (code != 0 && !archive_is_at_fault(code))
        return err_copy(err, code, &why);
    t->base.verdict = code == 0 ? BASE_VERIFIED : BASE_FAILED;
    code = list_again(t, err);
    if (code == 0 && t->base.verdict == BASE_FAILED)
        log_problem(LOG_ERROR, "verification failed", t->feed, &why);
    return code;
}

static int take_base(struct attempt *t, struct err *err)
{
    int code = archiver_open(t->archiver, archiver_stopping, t->archiver, t->archive, err);
    code = code ? code : list_again(t, err);
    code = code ? code : upload(t, err);
    code = code ? code : verify(t, err);
    if (code != 0 && t->has_parts) /* otherwise the retention deletes them later */
        base_delete_parts(t->archive, &t->base, &(struct err){0});
    code = code ? code : base_write_manifest(t->archive, &t->base, &t->manifest, err);
    if (code == 0)
        log_info("base archived",
                 "line=%s/%" PRIu64 " version=%" PRIu64 " keys=%" PRIu64 " bytes=%" PRIu64
                 " replayed=%s",
                 t->feed->name, t->base.line, t->base.version, t->manifest.keys, t->manifest.bytes,
                 t->base.verdict == BASE_VERIFIED ? "yes" : "no");
    return code;
}

/* ---- the retention ---- */

struct deletion {
    struct archive *archive;
    struct object *unproven; /* the last base, unless it has just been read back */
    uint64_t objects;
};

static int delete_object(void *deletion, const struct object *o, struct err *err)
{
    struct deletion *d = deletion;
    int code = archive_progress(d->archive, "deleting", d->objects++, 0, err);
    if (code == 0 && d->unproven) {
        struct base_manifest manifest;
        code = base_read_manifest(d->archive, d->unproven, &manifest, err);
        code = code ? code : base_prove(d->archive, d->unproven, &manifest, err);
        d->unproven = NULL;
    }
    return code ? code : archive_delete(d->archive, o, err);
}

/* The earlier of two clocks counts, so that one that runs ahead cannot make everything expire. */
static void delete_expired(struct attempt *t)
{
    struct deletion d = {.archive = t->archive};
    struct err err;
    int code = archiver_open(t->archiver, archiver_stopping, t->archiver, t->archive, &err);
    code = code ? code : list_again(t, &err);
    const struct line *l = code ? NULL : &t->inventory.lines[t->inventory.line_count - 1];
    d.unproven = l && !t->has_parts ? line_last_base(l) : NULL;
    if (l && l->damage.code == 0 && line_last_base(l)->verdict == BASE_VERIFIED)
        code = retention_visit(&t->inventory, &t->archiver->options->retention,
                               MIN(t->line.base_ms, clock_wall_ms()), delete_object, &d, &err);
    if (code < 0 && !is_stopping(t))
        log_problem(LOG_WARN, "retention failed", t->feed, &err);
    else if (code == 0 && d.objects > 0)
        log_info("expired objects deleted", "cluster=%s objects=%" PRIu64, t->feed->name,
                 d.objects);
}

/* ---- the thread ---- */

static void record_result(const struct attempt *t, const struct err *result)
{
    struct feed *f = t->feed;
    const uint64_t pause_us = MIN(t->archiver->options->interval_ms * 1000, RETRY_US);
    if (result->code >= 0)
        f->base_failure.count = 0;
    else if (!archiver_stopping(t->archiver))
        archiver_failed(t->archiver, &f->base_failure, "base failed", f->name, result);
    f->base_retry_us = clock_now_us() + (pause_us << MIN(f->base_failure.count, RETRY_DOUBLINGS));
    f->found_damage &= result->code != 0 || t->base.verdict != BASE_VERIFIED;
    /* The alerts and the exit status must not wait for a listing, which may fail. */
    if (result->code == 0 && f->line.number == t->line.number) {
        f->bases_stored++;
        f->line.base_ms = t->base.latest_ms;
        f->line.log_bytes = 0;
        f->line.unverified |= t->base.verdict == BASE_FAILED;
    }
    f->outdated |= result->code >= 0;
    f->taking_base = false;
    pthread_cond_broadcast(&t->archiver->changed);
}

/* A full archive has no space for the next base, so a shorter retention must take effect without one. */
static bool apply_new_retention(struct archiver *a, struct archive *archive)
{
    for (size_t i = 0; i < a->feed_count; i++) {
        struct feed *f = a->feeds[i];
        if (f->retention_applied || f->line.base_ms == 0)
            continue;
        struct attempt t = {f, a, archive, .line = f->line};
        f->retention_applied = f->taking_base = true;
        archiver_unlock(a);
        delete_expired(&t);
        inventory_release(&t.inventory);
        archiver_lock(a);
        f->taking_base = false;
        pthread_cond_broadcast(&a->changed);
        return true;
    }
    return false;
}

void *base_taker_main(void *archiver)
{
    struct archiver *a = archiver;
    struct archive archive = {0};
    struct err err;
    archiver_lock(a);
    while (!archiver_stopping(a)) {
        if (apply_new_retention(a, &archive))
            continue;
        struct feed *f = next_due(a);
        if (!f) {
            archiver_wait(a, clock_now_us() + MIN(a->options->interval_ms * 1000, RETRY_US));
            continue;
        }
        struct attempt t = {f, a, &archive, mem_strdup(f->endpoints), .line = f->line};
        f->taking_base = true;
        archiver_unlock(a);
        err.code = take_base(&t, &err);
        t.line.base_ms = t.base.latest_ms;
        if (err.code == 0 && t.base.verdict == BASE_VERIFIED)
            delete_expired(&t);
        inventory_release(&t.inventory);
        mem_free(t.endpoints);
        archiver_lock(a);
        record_result(&t, &err);
    }
    archiver_unlock(a);
    archive_close(&archive);
    return NULL;
}
