/* Moves the retention border of an uploader's branch, and deletes what lies before it. */
#include <inttypes.h>

#include "lib/archive/archiver/archiver_internal.h"
#include "lib/archive/base.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"

static int prove_last_base(struct archive *archive, const struct line *l, struct err *err)
{
    struct object *base = window_base(&l->windows[l->window_count - 1], UINT64_MAX, UINT64_MAX);
    struct base_manifest manifest;
    const int code = base_read_manifest(archive, base, &manifest, err);
    return code ? code : base_prove(archive, base, &manifest, err);
}

static bool is_data(const struct object *o)
{
    return o->kind < OBJECT_TERM;
}

/* Deletes an object that the plan does not keep. The assertions hold for every listing, whatever the bucket has lost or
 * gained; see lib/store/deletions.md. */
static int delete_expired(struct archive *archive, const struct inventory *v,
                          const struct line *last, const struct object *o, struct err *err)
{
    const struct object *base = nullptr;
    for (const struct object *b = last->bases.at; b < last->bases.at + last->bases.count; b++)
        base = b->unusable ? base : b;
    ASSERT(object_is_in_branch(o, last->cluster, last->number));
    ASSERT(base && o != base && o != line_find_part(last, base, 1));
    ASSERT(o->kind != OBJECT_LOG || o->line != last->number || o->last <= base->index);
    ASSERT(!is_data(o) || inventory_line(v, o->cluster, o->line)->forks.count == 0);
    return archive_delete(archive, o, err);
}

/* A full disk has no room for the retention border until something has been deleted. The former border stays until then. */
static int apply_plan(struct uploader *f, struct archive *archive, const struct inventory *v,
                      const struct line *last, struct retention_plan *plan, struct err *err)
{
    uint64_t deleted = 0;
    const int recorded = archive_write_record(archive, &plan->border, err);
    int code = recorded == ERR_DISK_FULL ? 0 : recorded;
    for (size_t i = 0; code == 0 && i < v->objects.count; i++) {
        const struct object *o = &v->objects.at[i];
        if (plan->kept[i] || !is_data(o))
            continue;
        code = archive_progress(archive, "deleting expired objects", deleted++, 0, err);
        code = code ? code : delete_expired(archive, v, last, o, err);
    }
    if (code == 0 && recorded != 0)
        code = archive_write_record(archive, &plan->border, err);
    for (size_t i = 0; code == 0 && deleted > 0 && i < v->objects.count; i++)
        if (!plan->kept[i] && !is_data(&v->objects.at[i]))
            code = delete_expired(archive, v, last, &v->objects.at[i], err);
    if (code == 0 && deleted > 0)
        log_info("expired objects deleted", "cluster=%s objects=%" PRIu64, f->name, deleted);
    return code;
}

static int expire(struct uploader *f, struct archive *archive, struct inventory *v, bool is_proved,
                  struct err *err)
{
    struct archiver *a = f->archiver;
    int code = stored_settings_refresh(a, archive, err);
    archiver_lock(a);
    struct retention_request q = {{f->cluster, f->view.number},
                                  a->settings.retention,
                                  f->view.border,
                                  clock_wall_ms(),
                                  a->options->base_interval_ms};
    archiver_unlock(a);
    if (code == 0 || code == ERR_DISK_FULL)
        code = faults_read_inventory(v, archive, &f->cluster, archive->options.keys, err);
    if (code != 0)
        return code;
    const struct line_view view = line_view_of(v, q.branch, &q.border, q.wall_ms);
    if (view.ended || !view.restorable)
        return 0;
    q.border = view.border;
    if (!view.verified) { /* lifecycle rules spare a retention border that is as recent as the last base */
        q.border.id++;
        return is_proved ? archive_write_record(archive, &q.border, err) : 0;
    }
    struct retention_plan plan = retention_decide(v, &q);
    const struct line *last = inventory_line(v, f->cluster, view.number);
    if (!is_proved && plan.bases + plan.logs > 0)
        code = prove_last_base(archive, last, err);
    if (code == 0 && (is_proved || plan.bytes > 0))
        code = apply_plan(f, archive, v, last, &plan, err);
    mem_free(plan.kept);
    return code;
}

void expiry_run(struct uploader *f, struct archive *archive, bool is_proved)
{
    struct inventory v = {};
    struct err err;
    if (expire(f, archive, &v, is_proved, &err) != 0 && !archiver_stopping(f->archiver))
        archiver_log(LOG_WARN, "retention failed", f, err.text);
    inventory_release(&v);
}
