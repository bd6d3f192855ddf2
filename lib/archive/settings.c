#include "lib/archive/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/history_point.h"
#include "lib/base/prng.h"

enum { LOCATION_HASHES = 1 << 20 };

/* Of records with one number, all archivers take the last one in the inventory's order. */
static struct object *valid_record(const struct inventory *v)
{
    struct object *valid = nullptr;
    for (size_t i = 0; i < v->objects.count && v->objects.at[i].kind == OBJECT_SETTINGS; i++)
        valid = &v->objects.at[i];
    return valid;
}

struct archive_settings settings_listed(const struct inventory *v)
{
    const struct object *valid = valid_record(v);
    if (!valid)
        return (struct archive_settings){};
    struct archive_settings s = {
        valid->index, valid->id, {valid->keep_ms, valid->days}, .key = valid->key};
    for (const struct object *o = v->objects.at; o < valid; o++)
        if (o->index == s.number && o->id != s.id && s.rival_count < SETTINGS_RIVALS_MAX)
            s.rivals[s.rival_count++] = o->id;
    return s;
}

/* An object counts as unreadable only beside others that can be read, and only a listing of the whole archive shows any. */
static int read_record(struct archive *a, struct object *record, struct err *err)
{
    struct inventory all = {};
    struct buf contents;
    int code = archive_read(a, record, &contents, err);
    buf_release(&contents);
    if ((code == ERR_IO || code == ERR_UNREACHABLE) &&
        inventory_read(&all, a, nullptr, &(struct err){}) == 0) {
        code = archive_read(a, record, &contents, err);
        buf_release(&contents);
    }
    inventory_release(&all);
    return code;
}

static int read_records(struct archive *a, struct inventory *v, struct archive_settings *out,
                        struct err *err)
{
    int code = archive_list(a, SETTINGS_FOLDER, inventory_add, v, err);
    inventory_finish(v);
    *out = settings_listed(v);
    if (code != 0 || out->number == 0)
        return code;
    code = read_record(a, valid_record(v), err);
    out->damaged = code == ERR_CORRUPT;
    return out->damaged ? 0 : code;
}

/* Another archiver may replace the record between the listing and the read. */
int settings_read(struct archive *a, struct archive_settings *out, struct err *err)
{
    int code = 0;
    for (uint64_t number = 0; code == 0; number = out->number) {
        struct inventory v = {};
        code = read_records(a, &v, out, err);
        inventory_release(&v);
        if (!out->damaged || out->number == number)
            break;
    }
    return code;
}

int settings_write(struct archive *a, struct archive_settings *s, struct err *err)
{
    struct object record = {.kind = OBJECT_SETTINGS,
                            .index = s->number + 1,
                            .id = s->id,
                            .keep_ms = s->retention.keep_ms,
                            .days = s->retention.keep_daily};
    struct inventory v = {};
    int code = archive_write_record(a, &record, err);
    code = code ? code : read_records(a, &v, s, err);
    if (code == 0 && (s->number == 0 || s->damaged)) {
        archive_delete(a, &record, err); /* or each retry would leave one */
        code = err_set(err, ERR_UNREACHABLE, "the archive's settings cannot be read back");
    }
    for (size_t i = 0; code == 0 && i < v.objects.count; i++)
        if (v.objects.at[i].index < s->number) {
            ASSERT(!s->damaged &&
                   &v.objects.at[i] != valid_record(&v)); /* which has been read back */
            archive_delete(a, &v.objects.at[i], &(struct err){});
        }
    inventory_release(&v);
    return code;
}

struct retention settings_retention(const struct archive_settings *s, struct retention given,
                                    const struct inventory *v)
{
    struct retention r = s->retention;
    if (s->number == 0 || s->damaged)
        r = retention_longer(r, retention_complete(v, given, clock_wall_ms()));
    return (struct retention){given.keep_ms == RETENTION_UNSET ? r.keep_ms : given.keep_ms,
                              given.keep_daily == RETENTION_UNSET ? r.keep_daily
                                                                  : given.keep_daily};
}

const char *retention_text(struct retention r, char out[RETENTION_TEXT_BYTES])
{
    static const struct {
        uint64_t ms;
        const char *name;
    } units[] = {{DAY_MS, "d"}, {3600000, "h"}, {60000, "m"}, {1000, "s"}, {1, "ms"}};
    size_t i = 0;
    while (r.keep_ms % units[i].ms != 0)
        i++;
    snprintf(out, RETENTION_TEXT_BYTES, "--keep %" PRIu64 "%s --keep-daily %" PRIu64,
             r.keep_ms / units[i].ms, units[i].name, r.keep_daily);
    return out;
}

void settings_describe_expiry(const struct inventory *v, struct retention r, struct err *out)
{
    const struct retention_plan plan = retention_preview(v, r, clock_wall_ms());
    char policy[RETENTION_TEXT_BYTES], time[HISTORY_POINT_TEXT_BYTES];
    retention_text(r, policy);
    if (plan.bases + plan.logs == 0)
        err_set(out, 0, "%s deletes nothing at present", policy);
    else
        err_set(out, 0,
                "%s deletes %" PRIu64 " bases and %" PRIu64
                " log objects with %.1f MB, and keeps every moment from %s on",
                policy, plan.bases, plan.logs, (double)plan.bytes / 1e6,
                history_point_text(HISTORY_POINT_TIME | plan.border.latest_ms, time));
}

uint64_t settings_former_id(const char *location)
{
    char *path = bucket_is_remote(location) ? nullptr : realpath(location, nullptr);
    struct slice name = slice_str(path ? path : location);
    while (name.len > 0 && name.data[name.len - 1] == '/')
        name.len--;
    const uint64_t id = hash64(name.data, name.len, 0) % HISTORY_POINT_NUMBER_MAX + 1;
    free(path);
    return id;
}

uint64_t settings_draw_id(const char *location)
{
    return (random_id() % (HISTORY_POINT_NUMBER_MAX / LOCATION_HASHES) + 1) * LOCATION_HASHES +
           settings_former_id(location) % LOCATION_HASHES;
}

bool settings_id_suits(uint64_t id, const char *location)
{
    return id != 0 && id % LOCATION_HASHES == settings_former_id(location) % LOCATION_HASHES;
}
