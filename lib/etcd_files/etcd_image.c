/* Builds an image: loads etcd's database, has the log replayed, and checks the result. */
#include <bsd/sys/endian.h>
#include <inttypes.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/etcd_files/etcd_image_internal.h"
#include "lib/etcd_files/image_size.h"
#include "lib/etcd_files/key_row.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/version_jump.h"

enum {
    TICK_STRIDE = 256,
    SHARES = 1000000, /* of the whole build */
};

#define COMPACT_ADVICE "delete it in etcd, and compact at the revision of that delete"

/* ---- what the files of an image share ---- */

int image_tick(struct etcd_image *i, enum image_phase phase, uint64_t done, uint64_t total,
               struct err *err)
{
    static const unsigned begins[] = {0, SHARES / 20 * 16, SHARES / 20 * 17, SHARES};
    const struct etcd_image_options *o = &i->options;
    if (i->ticks++ % TICK_STRIDE != 0)
        return 0;
    if (o->cancelled && *o->cancelled)
        return err_set(err, ERR_SHUTTING_DOWN, "reading etcd's files was cancelled");
    double part = done < total ? (double)done / (double)total : 1;
    unsigned share = begins[phase] + (unsigned)(part * (begins[phase + 1] - begins[phase]));
    if (o->progress && share > i->reported)
        o->progress(o->self, i->reported = share, SHARES);
    return scratch_status(i->scratch, err);
}

int image_value(struct etcd_image *i, struct scratch_value where, struct slice *out,
                struct err *err)
{
    const struct etcd_dir *d = i->dir;
    *out = slice_of(nullptr, 0);
    if (where.len == 0)
        return 0;
    if (where.file > d->log.segment_count || where.len > IMAGE_VALUE_BYTES)
        return err_set(err, ERR_IO, "the temporary file " SCRATCH_NAME " is damaged");
    int code = dir_file_load(where.file == 0 ? d->database : &d->log.segments[where.file - 1],
                             where.offset, where.len, &i->value, err);
    *out = slice_of(i->value.data, i->value.len);
    return code;
}

bool image_has_alarm(const struct etcd_image *i, enum etcd_alarm_type type)
{
    for (size_t n = 0; n < i->alarm_count; n++)
        if (i->alarms[n].alarm == type)
            return true;
    return false;
}

bool image_set_alarm(struct etcd_image *i, struct etcd_alarm_member alarm, bool on)
{
    for (size_t n = i->alarm_count; n-- > 0;)
        if (i->alarms[n].alarm == alarm.alarm && i->alarms[n].member_id == alarm.member_id)
            i->alarms[n] = i->alarms[--i->alarm_count];
    if (on && i->alarm_count == IMAGE_ALARMS_MAX)
        return false;
    if (on)
        i->alarms[i->alarm_count++] = alarm;
    return true;
}

/* ---- loading ---- */

static int load_alarm(void *image, const struct bolt_row *row, struct err *err)
{
    struct etcd_image *i = image;
    struct etcd_alarm_member alarm = {};
    if (!disk_decode(row->key, &etcd_alarm_member_message, &alarm) ||
        !image_set_alarm(i, alarm, true))
        return dir_file_damaged(i->dir->database, err, "an alarm is malformed");
    return 0;
}

static int load_lease(void *image, const struct bolt_row *row, struct err *err)
{
    struct etcd_image *i = image;
    struct disk_lease lease = {};
    if (!disk_decode(row->value, &disk_lease_message, &lease) || row->key.len != sizeof(lease.id) ||
        be64dec(row->key.data) != (uint64_t)lease.id || lease.id == 0 ||
        lease.ttl > (int64_t)(LEASE_TTL_CEILING_MS / 1000))
        return dir_file_damaged(i->dir->database, err, "the lease %s is malformed",
                                dir_file_quote(row->key).text);
    scratch_grant(i->scratch, lease.id, lease.ttl < 1 ? IMAGE_TTL_MIN_S : lease.ttl);
    return image_tick(i, IMAGE_LOADING, 0, 1, err);
}

static int load_key(void *image, const struct bolt_row *row, struct err *err)
{
    struct etcd_image *i = image;
    struct scratch_row stored;
    int code = key_row_decode(i->dir->database, row, &stored, err);
    if (code != 0)
        return code;
    i->revision = (int64_t)stored.revision;
    if (stored.key.len > 0)
        scratch_add(i->scratch, &stored);
    return image_tick(i, IMAGE_LOADING, bolt_read_passed(i->dir->bolt),
                      bolt_read_size(i->dir->bolt), err);
}

/* The small buckets come first, because a running etcd soon overwrites their pages. */
static int load(struct etcd_image *i, struct err *err)
{
    struct etcd_dir *d = i->dir;
    int code = accounts_load(&i->accounts, d->bolt, d->database, err);
    code = code ? code : bolt_read_walk(d->bolt, "alarm", load_alarm, i, err);
    code = code ? code
                : scratch_open(i->options.scratch_dir,
                               d->compacted > 0 ? (uint64_t)d->compacted : 0, &i->scratch, err);
    code = code ? code : bolt_read_walk(d->bolt, "lease", load_lease, i, err);
    code = code ? code : bolt_read_walk(d->bolt, "key", load_key, i, err);
    if (code != 0)
        return code;
    scratch_loaded(i->scratch);
    i->compacted = d->compacted;
    i->revision = i->compacted > i->revision ? i->compacted : i->revision;
    return scratch_status(i->scratch, err);
}

/* ---- checking ---- */

struct survey {
    struct etcd_image *image;
    struct buf key;
    /* The previous version of that key. Its revision is 0 if there is none. */
    struct scratch_row last;
    struct image_size size;
    uint64_t rows, total;
    int code;
    struct err *err;
};

static uint64_t bytes_of(const struct scratch_row *row)
{
    return IMAGE_ROW_BYTES + row->key.len + row->value.len;
}

static int check_row(const struct survey *s, const struct scratch_row *row)
{
    const char *path = s->image->dir->database->path;
    if (row->key.len > LIMIT_KEY_BYTES || row->value.len > LIMIT_VALUE_BYTES_CEILING)
        return err_set(s->err, ERR_TOO_LARGE,
                       "%s: at revision %" PRIu64
                       ", the key %s has %zu bytes and its value %" PRIu32
                       ", but RaftKV allows %d and %d; " COMPACT_ADVICE,
                       path, row->revision, dir_file_quote(row->key).text, row->key.len,
                       row->value.len, LIMIT_KEY_BYTES, LIMIT_VALUE_BYTES_CEILING);
    return 0;
}

/* A standby derives `created` and `writes` from the former row, so they must follow from it. */
static int check_event(struct survey *s, const struct scratch_row *row)
{
    const struct scratch_row *former = &s->last;
    bool follows = row->writes == 0
                       ? former->writes > 0
                       : row->writes == former->writes + 1 &&
                             row->created == (former->writes > 0 ? former->created : row->revision);
    s->image->facts.events++;
    s->image->event_bytes += bytes_of(row);
    image_size_add_event(&s->size, row, former);
    if (follows)
        return check_row(s, row);
    return dir_file_damaged(s->image->dir->database, s->err,
                            "revision %" PRIu64
                            " of the key %s does not follow from the one before; if etcd serves "
                            "the right data, compact at that revision",
                            row->revision, dir_file_quote(row->key).text);
}

/* `next` is the following version of the same key, or NULL. */
static int leave_version(struct survey *s, const struct scratch_row *next)
{
    struct etcd_image *i = s->image;
    if (s->last.writes == 0)
        return 0;
    i->facts.keys += !next;
    if (s->last.revision > i->origin.floor || (next && next->revision <= i->origin.floor))
        return 0;
    i->copy_bytes += bytes_of(&s->last);
    image_size_add_row(&s->size, &s->last);
    return check_row(s, &s->last);
}

static bool survey_row(void *survey, const struct scratch_row *row)
{
    struct survey *s = survey;
    bool same = slice_compare(row->key, s->last.key) == 0;
    s->code = leave_version(s, same ? row : nullptr);
    if (!same) {
        s->last = (struct scratch_row){};
        image_size_next_key(&s->size);
        buf_clear(&s->key);
        buf_append(&s->key, row->key.data, row->key.len);
    }
    if (s->code == 0 && row->revision > s->image->origin.floor)
        s->code = check_event(s, row);
    s->last = *row;
    s->last.key = slice_of(s->key.data, s->key.len);
    s->code = s->code ? s->code : image_tick(s->image, IMAGE_CHECKING, s->rows++, s->total, s->err);
    return s->code == 0;
}

static int check_keys(struct etcd_image *i, struct err *err)
{
    struct survey s = {.image = i, .total = i->ticks, .err = err};
    buf_init(&s.key, IMAGE_VALUE_BYTES);
    scratch_versions(i->scratch, survey_row, &s);
    s.code = s.code ? s.code : leave_version(&s, nullptr);
    buf_release(&s.key);
    image_size_add_records(&s.size, i->facts.leases + i->facts.users + i->facts.roles);
    i->facts.scratch_bytes = scratch_disk_bytes(i->scratch);
    i->facts.data_bytes = s.size.data_bytes;
    i->facts.bytes_in_use = s.size.page_bytes;
    i->facts.bytes_needed = image_size_needed(&s.size) + scratch_bytes(i->scratch);
    return s.code;
}

static int check_leases(struct etcd_image *i, struct err *err)
{
    const char *path = i->dir->database->path;
    int code = 0;
    for (int64_t id = INT64_MIN, ttl; code == 0 && scratch_next_lease(i->scratch, &id, &ttl);
         id++) {
        if (++i->facts.leases > state_options_default.leases_max)
            return err_set(err, ERR_TOO_LARGE, "%s: there are more than %" PRIu32 " leases", path,
                           state_options_default.leases_max);
        code = image_tick(i, IMAGE_CHECKING, 0, 1, err);
        if (id == INT64_MAX)
            break;
    }
    return code;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* A standby records a compaction only below its version. */
static void choose_origin(struct etcd_image *i)
{
    struct etcd_image_facts *f = &i->facts;
    uint64_t own = i->compacted > 0 ? (uint64_t)i->compacted : 0;
    f->compacted = larger(own, scratch_irregular(i->scratch));
    f->history_cut = f->compacted > own;
    f->etcd_revision = (uint64_t)i->revision;
    f->revision =
        larger(larger(f->etcd_revision, f->compacted + 1), accounts_last_id(&i->accounts));
    f->users = i->accounts.users.count;
    f->roles = i->accounts.roles.count;
    f->auth_enabled = i->accounts.enabled;
    i->origin = (struct mirror_origin){larger(f->compacted, 1), f->revision, f->compacted};
}

static int check(struct etcd_image *i, struct err *err)
{
    const char *path = i->dir->database->path;
    if (image_has_alarm(i, ETCD_ALARM_CORRUPT))
        return err_set(err, ERR_CORRUPT,
                       "%s: etcd has raised the alarm CORRUPT, so its members may have different "
                       "data; repair that and disarm the alarm first",
                       path);
    if ((uint64_t)i->revision >= JUMP_VERSION_MAX)
        return err_set(err, ERR_TOO_LARGE,
                       "%s: the revision is %" PRId64 ", but RaftKV needs one below %" PRIu64, path,
                       i->revision, JUMP_VERSION_MAX);
    int code = accounts_finish(&i->accounts, err);
    if (code != 0)
        return err ? err_prefix(err, "%s", path) : code;
    choose_origin(i);
    code = check_leases(i, err);
    code = code ? code : check_keys(i, err);
    return code ? code : scratch_status(i->scratch, err);
}

/* ---- the life cycle ---- */

int etcd_image_build(struct etcd_dir *d, const struct etcd_image_options *o,
                     struct etcd_image **out, struct err *err)
{
    ASSERT(o->index <= d->facts.last_index);
    *out = nullptr;
    if (o->index < d->applied.index)
        return err_set(err, ERR_CONFLICT,
                       "%s has entry %" PRIu64
                       " already, so it cannot give the state at entry %" PRIu64,
                       d->database->path, d->applied.index, o->index);
    struct etcd_image *i = mem_zalloc(sizeof(*i));
    i->dir = d;
    i->options = *o;
    i->limits = o->limits ? *o->limits : mirror_page_limits_default;
    i->revision = 1;
    buf_init(&i->value, IMAGE_VALUE_BYTES);
    buf_init(&i->resume.key, LIMIT_KEY_BYTES);
    int code = load(i, err);
    code = code ? code : image_replay(i, err);
    code = code ? code : check(i, err);
    if (code != 0) {
        etcd_image_free(i);
        return code;
    }
    if (o->progress)
        o->progress(o->self, SHARES, SHARES);
    i->options = (struct etcd_image_options){};
    *out = i;
    return 0;
}

const struct etcd_image_facts *etcd_image_facts(const struct etcd_image *i)
{
    return &i->facts;
}

void etcd_image_free(struct etcd_image *i)
{
    if (!i)
        return;
    scratch_close(i->scratch);
    accounts_release(&i->accounts);
    buf_release(&i->value);
    buf_release(&i->resume.key);
    mem_free(i);
}
