#include "lib/archive/archive.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>
#include <time.h>

#include "lib/archive/base.h"
#include "lib/archive/envelope.h"
#include "lib/archive/prefetch.h"
#include "lib/base/clock.h"

enum {
    PAUSE_US = 500000, /* doubles with each failure of a step */
    PAUSE_DOUBLINGS = 4,
    STOP_POLL_US = 100000,
    NOTE_US = 30000000,
    /* An object is not given up before it has failed this often in a row while others could be
     * read. */
    LONE_FAILURES = 3,
    WITNESS_BYTES_MAX = 64 << 10,
};

/* The linker can replace a variable only outside the file that defines it. */
const uint32_t base_part_bytes_default = BASE_PART_BYTES;

/* ---- repeating a step ---- */

static bool is_stopped(const struct archive *a)
{
    return a->options.bucket.stop && a->options.bucket.stop(a->options.bucket.self);
}

/* Returns false if it was stopped. */
static bool pause_for(const struct archive *a, uint64_t time_us)
{
    for (uint64_t slept_us = 0; slept_us < time_us && !is_stopped(a); slept_us += STOP_POLL_US)
        nanosleep(&(struct timespec){.tv_nsec = STOP_POLL_US * 1000L}, nullptr);
    return !is_stopped(a);
}

/* Announces the next attempt, and waits for it. Returns false if the archive was stopped. */
static bool back_off(struct archive *a, unsigned failures, uint64_t left_us, const struct err *why)
{
    const uint64_t now_us = clock_now_us();
    if (is_stopped(a))
        return false;
    if (a->noted_us == 0 || now_us >= a->noted_us + NOTE_US) {
        a->noted_us = now_us;
        archive_note(a, "%s; trying again for %" PRIu64 " s", why->text, left_us / 1000000);
    }
    return pause_for(a, (uint64_t)PAUSE_US << MIN(failures - 1, PAUSE_DOUBLINGS));
}

/* Decides whether a failed step is repeated, and if so waits for the next attempt. A bucket that
 * has never answered probably has a wrong address, so its failure is reported at once. */
static bool repeats_step(void *archive, unsigned failures, const struct err *why)
{
    struct archive *a = archive;
    const uint64_t now_us = clock_now_us();
    a->failing_us = failures == 1 ? now_us : a->failing_us;
    const uint64_t until_us = a->failing_us + a->options.patience_ms * 1000;
    const bool has_answered = a->answered_us != 0 || bucket_was_busy(a->bucket);
    return has_answered && now_us < until_us && back_off(a, failures, until_us - now_us, why);
}

static bool repeats(struct archive *a, int code, unsigned failures, const struct err *why)
{
    if (code == 0 || code == ERR_NOT_FOUND)
        a->answered_us = clock_now_us();
    return code == ERR_UNREACHABLE && repeats_step(a, failures, why);
}

/* Returns whether this error of a read may mean that the object is damaged. Storage reports damage
 * as an error more often than as wrong bytes. */
static bool may_be_damage(int code)
{
    return code == ERR_CORRUPT || code == ERR_IO;
}

/* Returns whether another object can be read at the first attempt. That object must exist, because
 * a service answers for a missing one without its disks and its key management. */
static bool reads_others(struct archive *a, const struct object *o, struct buf *scratch)
{
    for (size_t kind = OBJECT_KINDS; kind-- > 0;) {
        const struct object *other = &a->witnesses[kind];
        const uint64_t repetitions = bucket_repetitions(a->bucket);
        char name[BUCKET_NAME_BYTES];
        if (other->bytes == 0 || object_compare(other, o) == 0)
            continue;
        const int code = bucket_get(a->bucket, object_name(other, name), scratch, &(struct err){});
        if (code == 0 || code == ERR_UNREACHABLE)
            return code == 0 && bucket_repetitions(a->bucket) == repetitions;
    }
    return false;
}

/* Reads an object with retries, and returns ERR_CORRUPT if it keeps failing while others can be
 * read. A service fails on a damaged object as it does in a passing fault of some of its servers,
 * so only time tells the two apart. Damaged objects that follow each other share that time. A
 * disk's error needs no wait, because the system has already tried again. */
static int fetch(struct archive *a, const struct object *o, const char *name, struct buf *sealed,
                 struct err *err)
{
    const uint64_t doubt_us = a->has_waited ? 0 : archive_doubt_ms_default * UINT64_C(1000);
    uint64_t until_us = 0;
    for (unsigned failures = 0, lone_failures = 0;;) {
        int code = bucket_get(a->bucket, name, sealed, err);
        const bool may_pass = code == ERR_CORRUPT;
        lone_failures = may_be_damage(code) && reads_others(a, o, sealed) ? lone_failures + 1 : 0;
        const uint64_t now_us = clock_now_us();
        until_us = lone_failures == 1 ? now_us + doubt_us : until_us;
        if (may_pass)
            code = err->code = ERR_UNREACHABLE;
        bool goes_on;
        if (lone_failures == 0) {
            goes_on = repeats(a, code, ++failures, err);
        } else if (lone_failures < LONE_FAILURES) {
            goes_on = pause_for(a, PAUSE_US);
        } else if (may_pass && a->yields) {
            return err->code = ERR_AGAIN;
        } else if (may_pass && now_us < until_us) {
            goes_on = back_off(a, lone_failures - LONE_FAILURES + 1, until_us - now_us, err);
        } else {
            a->has_waited = may_pass;
            err->code = ERR_CORRUPT;
            return err_prefix(err, "it cannot be read, although other objects can");
        }
        if (!goes_on)
            return code;
    }
}

/* ---- objects ---- */

int archive_open(struct archive *a, const struct archive_options *options, struct err *err)
{
    struct bucket_options bucket = options->bucket;
    *a = (struct archive){.options = *options};
    bucket.repeats_page = repeats_step;
    bucket.owner = a;
    return bucket_open(&bucket, &a->bucket, err);
}

void archive_close(struct archive *a)
{
    archive_prefetch(a, nullptr, 0);
    bucket_close(a->bucket);
    a->bucket = nullptr;
}

void archive_prefetch(struct archive *a, struct object **list, size_t count)
{
    prefetch_free(a->prefetch);
    a->prefetch = prefetch_new(&a->options.bucket, a->options.fetchers, list, count);
}

int archive_write(struct archive *a, struct object *o, struct slice contents, struct err *err)
{
    const struct archive_key *key = &a->options.keys->list[0];
    char name[BUCKET_NAME_BYTES];
    struct buf sealed;
    buf_init(&sealed, ENVELOPE_BYTES_MAX);
    o->key = key->id;
    envelope_seal(key, object_name(o, name), contents, &sealed);
    o->bytes = sealed.len;
    int code;
    unsigned failures = 0;
    do
        code = bucket_put(a->bucket, name, slice_of(sealed.data, sealed.len), err);
    while (repeats(a, code, ++failures, err));
    buf_release(&sealed);
    return code;
}

/* An envelope cannot be empty. */
int archive_write_record(struct archive *a, struct object *o, struct err *err)
{
    return archive_write(a, o, slice_str("\n"), err);
}

int archive_reject(struct object *o, struct err *err)
{
    char name[BUCKET_NAME_BYTES];
    o->unusable = err->code == ERR_UNAUTHENTICATED ? FLAW_KEY : FLAW_UNREADABLE;
    return err_prefix(err, "object %s", object_name(o, name));
}

/* Anybody who can write to the bucket can make an unencrypted object, so a reader with a key accepts none. */
static int refuse_key(const struct archive *a, uint32_t id, struct err *err)
{
    if (id == 0)
        return err_set(err, ERR_UNAUTHENTICATED, "it is not encrypted, but --archive-key is given");
    return err_set(err, ERR_UNAUTHENTICATED, "it needs key %08" PRIx32 "%s", id,
                   a->options.keys->list[0].id ? ", which the key file lacks"
                                               : "; give --archive-key");
}

int archive_read(struct archive *a, struct object *o, struct buf *contents, struct err *err)
{
    const struct archive_key *key = archive_keys_find(a->options.keys, o->key);
    char name[BUCKET_NAME_BYTES];
    struct buf sealed;
    buf_init(&sealed, ENVELOPE_BYTES_MAX);
    buf_init(contents, ENVELOPE_CONTENTS_MAX);
    object_name(o, name);
    const bool has_arrived = prefetch_take(a->prefetch, o, &sealed);
    int code = !key          ? refuse_key(a, o->key, err)
               : has_arrived ? 0
                             : fetch(a, o, name, &sealed, err);
    a->has_waited &= code == ERR_CORRUPT;
    if (code == 0)
        a->answered_us = clock_now_us();
    if (code == 0)
        code = envelope_open(key, name, &sealed, contents, err);
    else if (code == ERR_NOT_FOUND)
        code = err_set(err, ERR_CORRUPT, "it is missing");
    else if (code == ERR_TOO_LARGE)
        code = err_set(err, ERR_CORRUPT, "it has more than %d bytes", ENVELOPE_BYTES_MAX);
    buf_release(&sealed);
    if (archive_is_at_fault(code))
        archive_reject(o, err);
    if (code == ERR_CORRUPT)
        a->damaged = *o;
    return code;
}

int archive_delete(struct archive *a, const struct object *o, struct err *err)
{
    char name[BUCKET_NAME_BYTES];
    int code;
    unsigned failures = 0;
    do
        code = bucket_delete(a->bucket, object_name(o, name), err);
    while (repeats(a, code, ++failures, err));
    return code;
}

struct listing {
    struct archive *archive;
    bucket_visitor *visit;
    void *self;
    uint64_t names;
};

static int visit_name(void *listing, const char *name, uint64_t bytes, struct err *err)
{
    enum { PROGRESS_NAMES = 1000 };
    struct listing *l = listing;
    const struct archive_options *options = &l->archive->options;
    struct object o;
    l->archive->answered_us = clock_now_us();
    if (bytes > 0 && bytes <= WITNESS_BYTES_MAX && object_parse(name, &o)) {
        o.bytes = bytes;
        l->archive->witnesses[o.kind] = o;
    }
    if (++l->names % PROGRESS_NAMES == 0 && options->progress)
        options->progress(options->bucket.self, "listing the objects", l->names, 0);
    return l->visit(l->self, name, bytes, err);
}

int archive_list(struct archive *a, const char *folder, bucket_visitor *visit, void *self,
                 struct err *err)
{
    struct listing l = {a, visit, self, 0};
    const int code = bucket_list(a->bucket, folder, visit_name, &l, err);
    if (code == 0)
        a->answered_us = clock_now_us();
    return code;
}

/* ---- reports ---- */

int archive_progress(const struct archive *a, const char *what, uint64_t done, uint64_t total,
                     struct err *err)
{
    if (is_stopped(a))
        return err_set(err, ERR_SHUTTING_DOWN, "interrupted");
    if (a->options.progress)
        a->options.progress(a->options.bucket.self, what, done, total);
    return 0;
}

void archive_note(const struct archive *a, const char *fmt, ...)
{
    struct err note;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&note, 0, fmt, ap);
    va_end(ap);
    if (a->options.note)
        a->options.note(a->options.bucket.self, note.text);
}
