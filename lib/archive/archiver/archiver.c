#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "lib/archive/archiver/archiver_internal.h"
#include "lib/archive/workspace.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"

enum { STOP_POLL_US = 200000, LOG_AGAIN_US = 60000000, FETCHERS = 4 };

/* ---- for all threads ---- */

void archiver_lock(struct archiver *a)
{
    pthread_mutex_lock(&a->mutex);
}

void archiver_unlock(struct archiver *a)
{
    pthread_mutex_unlock(&a->mutex);
}

void archiver_wait(struct archiver *a, uint64_t until_us)
{
    const uint64_t now_us = clock_now_us();
    struct timespec until;
    clock_gettime(CLOCK_MONOTONIC, &until);
    const uint64_t ns = (uint64_t)until.tv_nsec + (MAX(until_us, now_us) - now_us) * 1000;
    until.tv_sec += (time_t)(ns / 1000000000);
    until.tv_nsec = (long)(ns % 1000000000);
    pthread_cond_timedwait(&a->changed, &a->mutex, &until);
}

bool archiver_stopping(void *archiver)
{
    return ((struct archiver *)archiver)->stop_us != 0;
}

static void stop(struct archiver *a)
{
    if (!archiver_stopping(a))
        a->stop_us = clock_now_us();
    pthread_cond_broadcast(&a->changed);
}

uint64_t archiver_interval_us(const struct archiver *a)
{
    return a->options->interval_ms * 1000;
}

int archiver_open(struct archiver *a, struct archive_options own, struct archive *out,
                  struct err *err)
{
    const struct archive_options *given = &a->options->archive;
    own.bucket.location = given->bucket.location;
    own.bucket.stall_ms = given->bucket.stall_ms;
    own.bucket.upload_headers = given->bucket.upload_headers;
    own.keys = given->keys;
    own.temp_dir = given->temp_dir;
    own.fetchers = FETCHERS;
    own.skips_expired = true;
    int code = out->bucket ? 0 : archive_open(out, &own, err);
    if (code != 0)
        archive_close(out);
    return code;
}

void archiver_log(enum log_level level, const char *event, const struct uploader *f,
                  const char *what)
{
    char quoted[2 * ERR_TEXT_BYTES];
    log_write(level, event, "cluster=%s what=%s", f->name, log_quote(what, quoted, sizeof(quoted)));
}

void archiver_adopt_view(struct uploader *f, const struct line_view *view)
{
    const struct err *before = &f->view.fault, *now = &view->fault;
    if (view->number != f->view.number)
        return;
    if (now->code != 0 && !view->has_later_line &&
        (before->code == 0 || strcmp(before->text, now->text) != 0))
        archiver_log(LOG_ERROR, "archive incomplete", f, now->text);
    else if (now->code == 0 && before->code != 0 && !view->ended)
        log_info("archive complete", "cluster=%s", f->name);
    const struct err kept = *before;
    f->view = *view;
    if (view->has_later_line) /* that line has the retention border */
        f->view.fault = kept;
    f->view_count++;
    f->line_doubted |= view->ended;
    pthread_cond_broadcast(&f->archiver->changed);
}

void archiver_failed(struct archiver *a, struct failure *f, const char *event, const char *cluster,
                     const struct err *err)
{
    const uint64_t now_us = clock_now_us();
    char what[2 * ERR_TEXT_BYTES];
    if ((!a->has_succeeded && (client_denied(err->code) || err->code == ERR_USAGE)) ||
        (a->options->takes_one_base && f->count + 1 >= FAILURES_ALERT)) {
        a->fatal = *err;
        stop(a);
    } else if (f->count == 0 || f->code != err->code || now_us >= f->logged_us + LOG_AGAIN_US) {
        log_warn(event, "%s%s%swhat=%s", cluster ? "cluster=" : "", cluster ? cluster : "",
                 cluster ? " " : "", log_quote(err->text, what, sizeof(what)));
        f->logged_us = now_us;
    }
    f->count++;
    f->code = err->code;
}

/* ---- the uploaders; these need the mutex ---- */

static int start_thread(pthread_t *thread, void *(*run)(void *), void *argument, struct err *err)
{
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const int errnum = pthread_create(thread, nullptr, run, argument);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return errnum ? err_errno(err, ERR_INTERNAL, errnum, "cannot start a thread") : 0;
}

static void uploader_free(struct uploader *f)
{
    mem_free(f->endpoints);
    mem_free(f);
}

static int require_uploader(struct archiver *a, struct digest cluster, const char *endpoints,
                            struct err *err)
{
    for (size_t i = 0; i < a->uploader_count; i++) {
        struct uploader *known = a->uploaders[i];
        if (known->state > UPLOADER_COPYING || !digest_equal(known->cluster, cluster))
            continue;
        mem_free(known->endpoints);
        known->endpoints = mem_strdup(endpoints);
        known->retired = false;
        return 0;
    }
    if (a->uploader_count == SURVEY_MAX)
        return err_set(err, ERR_TOO_LARGE, "there are more than %d clusters", SURVEY_MAX);
    struct uploader *f = mem_zalloc(sizeof(*f));
    *f = (struct uploader){.archiver = a, .cluster = cluster, .endpoints = mem_strdup(endpoints)};
    hex128(cluster, f->name);
    int code = start_thread(&f->thread, uploader_main, f, err);
    if (code == 0)
        a->uploaders[a->uploader_count++] = f;
    else
        uploader_free(f);
    return code;
}

static void reap_uploaders(struct archiver *a)
{
    for (size_t i = a->uploader_count; i-- > 0;) {
        struct uploader *f = a->uploaders[i];
        if (f->state != UPLOADER_ENDED || f->taking_base || f->checking)
            continue;
        pthread_join(f->thread, nullptr);
        a->may_have_former = true;
        uploader_free(f);
        a->uploaders[i] = a->uploaders[--a->uploader_count];
    }
}

static bool is_complete(const struct survey *store)
{
    bool complete = true;
    for (size_t i = 0; store && i < store->count; i++)
        complete &= store->list[i]->answers;
    return complete;
}

/* A shard that does not answer may know of others, and a cluster without a map says nothing about any shard. */
void archiver_retire_uploaders(struct archiver *a, const struct survey *store)
{
    for (size_t i = 0; is_complete(store) && i < a->uploader_count; i++)
        a->uploaders[i]->retired |= store || !a->uploaders[i]->serving_shard;
}

int archiver_assign_uploaders(struct archiver *a, struct digest first, const char *endpoints,
                              const struct survey *store, struct err *err)
{
    int code = require_uploader(a, first, endpoints, err);
    for (size_t i = 1; code == 0 && store && i < store->count; i++) {
        const struct shard *s = store->list[i];
        if (s->endpoints.len > 0)
            code = require_uploader(a, s->id, (const char *)s->endpoints.data, err);
    }
    a->discovery_due |= !is_complete(store);
    return code;
}

/* ---- the calling thread ---- */

static bool has_taken_all_bases(const struct archiver *a)
{
    bool all = a->options->takes_one_base && a->uploader_count > 0;
    for (size_t i = 0; i < a->uploader_count; i++)
        all &= a->uploaders[i]->has_taken_base;
    return all;
}

static void supervise(struct archiver *a, struct discovery *d)
{
    const uint64_t interval_us = archiver_interval_us(a);
    uint64_t earliest_us = 0, latest_us = 0;
    struct failure failure = {};
    struct err err;
    while (!archiver_stopping(a) && !d->how.stop(d->how.argument) && !has_taken_all_bases(a)) {
        const uint64_t now_us = clock_now_us();
        const uint64_t due_us = a->discovery_due || failure.count > 0 ? earliest_us : latest_us;
        reap_uploaders(a);
        if (now_us < due_us) {
            archiver_wait(a, MIN(due_us, now_us + STOP_POLL_US));
            continue;
        }
        a->discovery_due = false;
        archiver_unlock(a);
        err.code = discovery_run(a, d, &err);
        archiver_lock(a);
        if (err.code == 0)
            failure.count = 0;
        else if (!d->how.stop(d->how.argument))
            archiver_failed(a, &failure, "cluster not found", nullptr, &err);
        earliest_us = clock_now_us() + MIN(interval_us, RETRY_US);
        latest_us = earliest_us + IDLE_INTERVALS * interval_us;
    }
    stop(a);
    if (a->uploader_count == 0)
        err_set(&a->incomplete, ERR_UNREACHABLE,
                "nothing was archived, because no cluster was found");
    else if (a->options->takes_one_base && !has_taken_all_bases(a))
        err_set(&a->incomplete, ERR_UNREACHABLE, "it was stopped before the base was complete");
    for (reap_uploaders(a); a->uploader_count > 0; reap_uploaders(a))
        pthread_cond_wait(&a->changed, &a->mutex);
}

static int check_settings(const struct archiver_options *options, struct err *err)
{
    struct archive_options creating = options->archive;
    struct archive archive;
    struct workspace w = {};
    creating.bucket.creates = !options->takes_one_base;
    int code = archive_open(&archive, &creating, err);
    code = code ? code : workspace_open(&w, creating.temp_dir, err);
    workspace_close(&w);
    archive_close(&archive);
    return code;
}

static int run_threads(struct archiver *a, struct discovery *d, struct err *err)
{
    void *(*const mains[])(void *) = {base_taker_main, checker_main};
    pthread_t threads[sizeof(mains) / sizeof(mains[0])];
    size_t count = 0;
    int code = 0;
    while (count < sizeof(mains) / sizeof(mains[0]) &&
           (code = start_thread(&threads[count], mains[count], a, err)) == 0)
        count++;
    archiver_lock(a);
    if (code == 0)
        supervise(a, d);
    stop(a);
    archiver_unlock(a);
    while (count > 0)
        pthread_join(threads[--count], nullptr);
    const struct err *failure = a->fatal.code ? &a->fatal : &a->incomplete;
    return code == 0 && failure->code ? err_copy(err, failure->code, failure) : code;
}

int archiver_run(const struct archiver_options *options, struct err *err)
{
    struct archiver a = {.options = options};
    struct discovery d = {.how = {.endpoints = options->endpoints,
                                  .timeout_ms = options->timeout_ms,
                                  .stop = options->archive.bucket.stop,
                                  .argument = options->archive.bucket.self}};
    pthread_condattr_t monotonic;
    pthread_mutex_init(&a.mutex, nullptr);
    pthread_mutex_init(&a.settings_mutex, nullptr);
    pthread_mutex_init(&a.proof_mutex, nullptr);
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&a.changed, &monotonic);
    pthread_condattr_destroy(&monotonic);
    client_reply_init(&d.reply);
    int code = check_settings(options, err);
    code = code ? code : client_new(&d.how, &d.endpoints, err);
    code = code ? code : run_threads(&a, &d, err);
    client_free(d.endpoints);
    client_reply_release(&d.reply);
    pthread_cond_destroy(&a.changed);
    pthread_mutex_destroy(&a.proof_mutex);
    pthread_mutex_destroy(&a.settings_mutex);
    pthread_mutex_destroy(&a.mutex);
    return code;
}
