/*
 * Checks the objects of all clusters, beside the uploads. A check lists a cluster's objects, and reads back the new log objects and
 * a share of all others, which is called the scrub. It records each object that fails, so that a listing shows that from then on.
 */
#include <sys/param.h>

#include "lib/archive/archiver/archiver_internal.h"
#include "lib/archive/log_overlap.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"

enum {
    CHECK_INTERVALS = 120,
    CHECK_MAX_US = 600000000,
    FIRST_OBJECTS = 2 * CHECK_INTERVALS, /* an earlier archiver may not have read so many back */
    FAULTS_MAX = 4, /* each takes seconds, so a check leaves the further objects to the next one */
};

struct check {
    struct uploader *uploader;
    struct archive *archive;
    bool is_last;
    bool covers_former; /* branches too, for which it lists the whole archive */
    struct inventory inventory;
    unsigned faults;
    bool has_changed_records;
    /* As in the uploader when the check began. */
    struct branch branch;
    raft_index archived, checked;
    struct object term, border, read_until;
    uint64_t view_count;
    uint64_t scrub_from_ms, scrub_ms; /* the part of the scrub's interval that is due */
};

static int list(struct check *k, struct err *err)
{
    return faults_read_inventory(&k->inventory, k->archive,
                                 k->covers_former ? nullptr : &k->branch.cluster,
                                 k->archive->options.keys, err);
}

/* ---- former branches ---- */

/* With the mutex. */
static bool is_former(const struct check *k, const struct line *l)
{
    const struct archiver *a = k->uploader->archiver;
    const struct line *end = inventory_branch_end(&k->inventory, l->cluster, l->number);
    for (size_t i = 0; i < a->uploader_count; i++) {
        const struct uploader *f = a->uploaders[i];
        if (digest_equal(f->cluster, l->cluster) &&
            (f->view.number == 0 || object_is_in_branch(l->bases.at, f->cluster, f->view.number)))
            return false;
    }
    return k->covers_former && end->latest_ms + a->settings.retention.keep_ms > clock_wall_ms();
}

/* With the mutex. A former cluster may have had another key, and one that never got a base has promised nothing. */
static void judge_former(const struct check *k)
{
    struct archiver *a = k->uploader->archiver;
    const struct inventory *v = &k->inventory;
    struct err fault = {}, found;
    a->may_have_former = false;
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        const int code = is_former(k, l) ? line_judge(v, l, &found) : ERR_NOT_FOUND;
        a->may_have_former |= is_former(k, l);
        if (code == ERR_CORRUPT || code == ERR_COMPACTED)
            err_reword(&fault, code, &found, "in the former line %s, %s", l->name, found.text);
    }
    if (fault.code != 0 && a->former_fault.code == 0)
        archiver_log(LOG_ERROR, "archive incomplete", k->uploader, fault.text);
    a->former_fault = fault;
}

/* ---- reading ---- */

static int read_object(struct check *k, struct log_overlap *overlap, struct object *o,
                       struct err *err)
{
    struct buf contents;
    if (o->kind == OBJECT_LOG)
        return log_overlap_read(overlap, k->archive, o, err);
    const int code = archive_read(k->archive, o, &contents, err);
    buf_release(&contents);
    return code;
}

static bool is_new(const struct check *k, const struct line *l, const struct object *o)
{
    const bool is_own_line = l->number == k->branch.line;
    if (o->kind != OBJECT_LOG || !digest_equal(l->cluster, k->branch.cluster))
        return false;
    /* If another archiver is ahead, this one's own objects lie before the end that was read. */
    if (is_own_line && o->last > k->checked && o->index < k->archived)
        return true;
    /* The first check also covers the lines that were left. */
    if (k->read_until.line != k->branch.line)
        return l->terms.at - o <= FIRST_OBJECTS;
    return is_own_line && object_is_retained(o, &k->read_until);
}

/* An object's name gives it a place in the interval, so a restart of the archiver does not begin the scrub again. */
static bool is_scrubbed(const struct check *k, const struct object *o)
{
    const uint64_t interval_ms = k->uploader->archiver->options->scrub_interval_ms;
    return k->scrub_ms > 0 &&
           (object_hash(o) % interval_ms + interval_ms - k->scrub_from_ms % interval_ms) %
                   interval_ms <
               k->scrub_ms;
}

/* An object that has an entry from which a new one begins is read again, so that the two are compared. */
static size_t choose_objects(const struct check *k, const struct line *l, struct object **list)
{
    raft_index new_from = UINT64_MAX;
    size_t count = 0;
    for (const struct object *o = l->terms.at; o-- > l->logs.at;)
        new_from = is_new(k, l, o) && o->last > o->index ? o->index : new_from;
    for (struct object *o = l->terms.at; o-- > l->bases.at;)
        if (!o->unusable && archive_keys_find(k->archive->options.keys, o->key) &&
            (is_new(k, l, o) || is_scrubbed(k, o) || (o->last > o->index && o->last >= new_from)))
            list[count++] = o;
    return count;
}

static int read_line(struct check *k, const struct line *l, struct err *err)
{
    const size_t most = (size_t)(l->terms.at - l->bases.at);
    struct object **list = mem_calloc(most, sizeof(struct object *));
    const size_t count = choose_objects(k, l, list);
    struct log_overlap overlap;
    int code = 0;
    log_overlap_init(&overlap, list, count);
    archive_prefetch(k->archive, mem_dup(list, most * sizeof(struct object *)), count);
    for (size_t i = 0; code == 0 && i < count && k->faults < FAULTS_MAX; i++) {
        if ((code = read_object(k, &overlap, list[i], err)) != ERR_CORRUPT)
            continue;
        k->faults++;
        k->has_changed_records = true;
        code = faults_record(k->archive, l, list[i], err);
    }
    archive_prefetch(k->archive, nullptr, 0);
    if (code == 0 && overlap.fork != 0) {
        k->has_changed_records = true;
        code = faults_record_fork(k->archive, &k->inventory, l, overlap.fork, err);
    }
    log_overlap_release(&overlap);
    mem_free(list);
    return code;
}

static int retry_faults(struct check *k, const struct line *l, struct err *err)
{
    unsigned failures = 0;
    int code = 0;
    for (size_t i = 0; code == 0 && i < l->faults.count && failures < FAULTS_MAX; i++) {
        struct object *o = faults_accused(l, &l->faults.at[i]);
        if (!o)
            continue;
        struct log_overlap alone;
        log_overlap_init(&alone, &o, 1);
        /* The object already has a fault record, so a failing read need not be waited for. */
        k->archive->yields = true;
        code = read_object(k, &alone, o, err);
        k->archive->yields = false;
        log_overlap_release(&alone);
        if (archive_is_at_fault(code) || code == ERR_AGAIN) {
            failures++;
            code = 0;
        } else if (code == 0) {
            k->has_changed_records |= faults_withdraw(k->archive, &l->faults.at[i], err) == 0;
        }
    }
    return code;
}

/* The newest objects come first, because they matter most. */
static int read_branch(struct check *k, struct err *err)
{
    const struct inventory *v = &k->inventory;
    int code = 0;
    for (const struct line *l = v->lines + v->line_count; code == 0 && l-- > v->lines;) {
        archiver_lock(k->uploader->archiver);
        const bool is_watched =
            object_is_in_branch(l->bases.at, k->branch.cluster, k->branch.line) || is_former(k, l);
        archiver_unlock(k->uploader->archiver);
        if (!is_watched)
            continue;
        code = read_line(k, l, err);
        code = code || k->is_last ? code : retry_faults(k, l, err);
    }
    return code;
}

/* ---- records ---- */

static bool is_listed(const struct inventory *v, struct object o)
{
    for (size_t i = 0; i < v->objects.count; i++) {
        o.key = v->objects.at[i].key;
        if (object_compare(&v->objects.at[i], &o) == 0)
            return true;
    }
    return false;
}

static int restore_records(struct check *k, struct line_view *view, struct err *err)
{
    int code = 0;
    if (k->term.nonce != 0 && !is_listed(&k->inventory, k->term))
        code = archive_write_record(k->archive, &k->term, err);
    if (code == 0 && view->border.index > 0 && !view->ended &&
        !is_listed(&k->inventory, view->border)) {
        view->border.id = MAX(view->border.id, 1);
        code = archive_write_record(k->archive, &view->border, err);
    }
    return code;
}

/* That is the record of a second archiver, or of another cluster. */
static bool has_unknown_term(const struct check *k, const struct line *l)
{
    for (const struct object *o = l->terms.at;
         k->term.nonce != 0 && o < l->terms.at + l->terms.count; o++)
        if (o->term > k->term.term || (o->term == k->term.term && o->nonce != k->term.nonce))
            return true;
    return false;
}

/* ---- one check ---- */

static const struct uploader *first_copying_uploader(const struct archiver *a,
                                                     const struct uploader *otherwise)
{
    for (size_t i = 0; i < a->uploader_count; i++)
        if (a->uploaders[i]->state == UPLOADER_COPYING)
            return a->uploaders[i];
    return otherwise;
}

static struct check check_of(struct uploader *f, struct archive *archive, bool is_last)
{
    const uint64_t now_us = clock_now_us(), interval_ms = f->archiver->options->scrub_interval_ms;
    f->scrubbed_us = f->scrubbed_us ? f->scrubbed_us : now_us;
    const uint64_t scrub_ms = is_last ? 0 : MIN((now_us - f->scrubbed_us) / 1000, interval_ms);
    /* Each part begins a little early, because the two clocks are not read at once. */
    return (struct check){f,
                          archive,
                          is_last,
                          f->archiver->may_have_former &&
                              f == first_copying_uploader(f->archiver, f),
                          .branch = {f->cluster, f->view.number},
                          .archived = f->archived,
                          .checked = f->checked,
                          .term = f->term,
                          .border = f->view.border,
                          .read_until = f->read_until,
                          .view_count = f->view_count,
                          .scrub_from_ms = clock_wall_ms() - scrub_ms - 1,
                          .scrub_ms = scrub_ms > 0 ? scrub_ms + 2 : 0};
}

/* With the mutex. A view that another thread has adopted meanwhile may be newer, so the check is then repeated. */
static void conclude(struct check *k, const struct line_view *view, uint64_t began_us)
{
    struct uploader *f = k->uploader;
    const struct line *l = inventory_line(&k->inventory, k->branch.cluster, k->branch.line);
    if (k->faults < FAULTS_MAX) {
        f->read_until = k->read_until;
        if (k->branch.line == f->view.number)
            f->checked = MAX(f->checked, k->archived);
        f->scrubbed_us = began_us;
    }
    if (l && l->number == f->view.number)
        f->line_end = l->last;
    if (k->covers_former)
        judge_former(k);
    if (k->view_count != f->view_count) {
        f->check_due_us = 0;
        return;
    }
    f->line_doubted |= l && has_unknown_term(k, l) && object_compare(&k->term, &f->term) == 0;
    archiver_adopt_view(f, view);
}

static struct line_view view_of(const struct check *k)
{
    const struct line *l = inventory_line(&k->inventory, k->branch.cluster, k->branch.line);
    struct line_view view = line_view_of(&k->inventory, k->branch, &k->border, clock_wall_ms());
    const bool has_fork = l && l->forks.count > 0; /* the listing omits the objects after it */
    if (!has_fork && k->archived > (l ? l->last : 0)) {
        view.restorable = false;
        err_set(&view.fault, ERR_CORRUPT, "the last objects that were written are missing");
    }
    return view;
}

int checker_check(struct uploader *f, struct archive *archive, bool is_last, struct err *err)
{
    const uint64_t began_us = clock_now_us();
    struct line_view view;
    archiver_lock(f->archiver);
    struct check k = check_of(f, archive, is_last);
    archiver_unlock(f->archiver);
    int code = list(&k, err);
    code = code ? code : read_branch(&k, err);
    const struct line *l = inventory_line(&k.inventory, k.branch.cluster, k.branch.line);
    if (l && l->logs.count > 0)
        k.read_until = (struct object){
            .line = l->number, .index = l->last, .latest_ms = l->terms.at[-1].latest_ms};
    code = code || !k.has_changed_records ? code : list(&k, err);
    if (code == 0) {
        view = view_of(&k);
        code = is_last ? 0 : restore_records(&k, &view, err);
        archiver_lock(f->archiver);
        conclude(&k, &view, began_us);
        archiver_unlock(f->archiver);
    }
    inventory_release(&k.inventory);
    return code || is_last ? code : stored_settings_refresh(f->archiver, archive, err);
}

/* ---- the thread ---- */

static struct uploader *next_uploader(const struct archiver *a)
{
    struct uploader *next = nullptr;
    for (size_t i = 0; i < a->uploader_count; i++) {
        struct uploader *f = a->uploaders[i];
        if (f->state == UPLOADER_COPYING && (!next || f->check_due_us < next->check_due_us))
            next = f;
    }
    return next;
}

void *checker_main(void *archiver)
{
    struct archiver *a = archiver;
    const struct archive_options own = {.bucket = {.stop = archiver_stopping, .self = a}};
    const uint64_t period_us = MIN(CHECK_INTERVALS * archiver_interval_us(a), CHECK_MAX_US);
    struct archive archive = {};
    struct err err;
    archiver_lock(a);
    while (!archiver_stopping(a)) {
        struct uploader *f = next_uploader(a);
        if (!f || clock_now_us() < f->check_due_us) {
            archiver_wait(a, MIN(f ? f->check_due_us : UINT64_MAX, clock_now_us() + RETRY_US));
            continue;
        }
        f->checking = true;
        f->check_due_us = clock_now_us() + period_us;
        archiver_unlock(a);
        err.code = archiver_open(a, own, &archive, &err);
        err.code = err.code ? err.code : checker_check(f, &archive, false, &err);
        archiver_lock(a);
        if (err.code == 0) {
            f->check_failure.count = 0;
        } else if (!archiver_stopping(a)) {
            archiver_failed(a, &f->check_failure, "objects not checked", f->name, &err);
            f->check_due_us = clock_now_us() + period_us / (CHECK_INTERVALS / IDLE_INTERVALS);
        }
        f->checking = false;
        pthread_cond_broadcast(&a->changed);
    }
    archiver_unlock(a);
    archive_close(&archive);
    return nullptr;
}
