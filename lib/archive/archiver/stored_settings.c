/* Keeps the archiver's settings and those in the archive equal. */
#include <inttypes.h>

#include "lib/archive/archiver/archiver_internal.h"

void stored_settings_add_former_id(struct archiver *a, uint64_t id)
{
    for (size_t i = 0; i < a->former_id_count; i++)
        if (a->former_ids[i] == id)
            return;
    if (a->former_id_count < sizeof(a->former_ids) / sizeof(a->former_ids[0]))
        a->former_ids[a->former_id_count++] = id;
}

static struct archive_settings own_settings(struct archiver *a)
{
    archiver_lock(a);
    const struct archive_settings s = a->settings;
    archiver_unlock(a);
    return s;
}

static bool are_equal(struct retention a, struct retention b)
{
    return a.keep_ms == b.keep_ms && a.keep_daily == b.keep_daily;
}

static void adopt(struct archiver *a, const struct archive_settings *s)
{
    char text[RETENTION_TEXT_BYTES];
    archiver_lock(a);
    if (a->settings.id != s->id || !are_equal(a->settings.retention, s->retention))
        log_info("archive settings", "id=%016" PRIx64 " retention=\"%s\"", s->id,
                 retention_text(s->retention, text));
    if (a->settings.number > 0 && a->settings.id != s->id)
        stored_settings_add_former_id(a, a->settings.id);
    for (size_t i = 0; i < s->rival_count; i++)
        stored_settings_add_former_id(a, s->rivals[i]);
    a->settings = *s;
    archiver_unlock(a);
}

/* ---- at the start ---- */

static int refuse_missing_key(struct err *err)
{
    return err_set(err, ERR_UNAUTHENTICATED, "the archive is encrypted; give --archive-key");
}

/* An archive of 0.4.0 has no settings that would reveal a wrong key, and must not get them with one. */
static int check_key(struct archive *archive, const struct inventory *v, struct err *err)
{
    struct object *newest = nullptr;
    struct buf contents;
    for (struct object *o = v->objects.at; o < v->objects.at + v->objects.count; o++)
        newest =
            o->kind == OBJECT_LOG && (!newest || o->latest_ms >= newest->latest_ms) ? o : newest;
    if (!newest || archive_keys_find(archive->options.keys, newest->key))
        return 0;
    const int code = archive_read(archive, newest, &contents, err);
    buf_release(&contents);
    return code;
}

static void announce_shortening(const struct inventory *v, struct retention before,
                                struct retention now)
{
    char text[RETENTION_TEXT_BYTES], what[2 * ERR_TEXT_BYTES];
    struct err expiry;
    settings_describe_expiry(v, now, &expiry);
    log_warn("retention shortened", "from=\"%s\" what=%s", retention_text(before, text),
             log_quote(expiry.text, what, sizeof(what)));
}

static bool shortens(struct retention before, struct retention given)
{
    return given.keep_ms < before.keep_ms || given.keep_daily < before.keep_daily;
}

/* The former id may still be that of the original, so only an operator can withdraw it. */
static bool renews_id(struct archive_settings *s, const char *location)
{
    if (settings_id_suits(s->id, location))
        return false;
    if (s->id != 0)
        log_warn("archive relocated",
                 "what=\"it gets a new id; unless the original is still in use, run: raftkv-ctl "
                 "archive withdraw %016" PRIx64 "\"",
                 s->id);
    s->id = settings_draw_id(location);
    return true;
}

static int store_first(struct archiver *a, struct archive *archive, struct archive_settings *s,
                       struct err *err)
{
    const struct retention given = a->options->retention, none = {RETENTION_UNSET, RETENTION_UNSET};
    const bool is_known = s->number > 0 && !s->damaged;
    struct inventory v = {};
    int code =
        is_known && !shortens(s->retention, given) ? 0 : inventory_read(&v, archive, nullptr, err);
    if (code == 0 && s->number == 0 && v.line_count == 0 && a->options->takes_one_base)
        code = err_set(err, ERR_USAGE,
                       "there is no archive at that location; 'archive run' begins one");
    if (code == 0 && s->number == 0 && v.line_count > 0 &&
        v.lines[v.line_count - 1].terms.count > 0)
        log_warn("archive settings lost",
                 "what=\"the archive gets a new id, and a retention that keeps what it has\"");
    if (code == 0 && s->damaged)
        log_warn(
            "archive settings damaged",
            "what=\"the archive gets a retention that keeps what it has, unless one is given\"");
    if (code == 0 && !is_known)
        code = check_key(archive, &v, err);
    if (code == 0) {
        const struct retention before = settings_retention(s, none, &v);
        s->retention = settings_retention(s, given, &v);
        const bool has_new_id = (s->id == 0 || !a->options->takes_one_base) &&
                                renews_id(s, archive->options.bucket.location);
        if (v.line_count > 0 && shortens(before, given))
            announce_shortening(&v, before, s->retention);
        if (!is_known || has_new_id || !are_equal(before, s->retention) ||
            s->key != archive->options.keys->list[0].id)
            code = settings_write(archive, s, err);
        /* A full disk has no room for the record until the shorter retention has made some. */
        code = code == ERR_DISK_FULL && is_known && !has_new_id ? 0 : code;
    }
    inventory_release(&v);
    return code;
}

int stored_settings_require(struct archiver *a, struct archive *archive, struct err *err)
{
    struct archive_settings s = {};
    int code = 0;
    pthread_mutex_lock(&a->settings_mutex);
    if (own_settings(a).number == 0) {
        code = settings_read(archive, &s, err);
        code = code ? code : store_first(a, archive, &s, err);
        if (code == 0)
            adopt(a, &s);
        if (code == ERR_UNAUTHENTICATED && archive->options.keys->list[0].id == 0)
            refuse_missing_key(err);
    }
    pthread_mutex_unlock(&a->settings_mutex);
    return code;
}

/* ---- later ---- */

/* Lifecycle rules remove the oldest objects first, and this is one. */
int stored_settings_refresh(struct archiver *a, struct archive *archive, struct err *err)
{
    struct archive_settings stored = {};
    pthread_mutex_lock(&a->settings_mutex);
    const struct archive_settings own = own_settings(a);
    int code = settings_read(archive, &stored, err);
    const bool is_unwritten = stored.number == own.number && stored.id == own.id &&
                              !are_equal(stored.retention, own.retention);
    if (code == 0 && (stored.number == 0 || stored.damaged || is_unwritten)) {
        const uint64_t number = stored.number > own.number ? stored.number : own.number;
        const struct retention named = stored.damaged ? stored.retention : own.retention;
        stored = own;
        stored.number = number;
        stored.retention = retention_longer(own.retention, named);
        code = settings_write(archive, &stored, err);
    }
    if (code == 0)
        adopt(a, &stored);
    pthread_mutex_unlock(&a->settings_mutex);
    return code;
}
