#include "lib/archive/verification.h"

#include "lib/archive/base.h"
#include "lib/archive/health.h"
#include "lib/archive/rebuild.h"
#include "lib/base/mem.h"

struct verifier {
    struct archive *archive;
    struct line *line;
    struct verification *result;
};

/* Damage is counted, and the verification goes on. */
static int count_damage(struct verifier *v, int code, const struct err *err)
{
    if (code != ERR_CORRUPT)
        return code;
    v->result->faults++;
    archive_note(v->archive, "%s", err->text);
    return 0;
}

/* A reader need not be allowed to write. */
static int count_object(struct verifier *v, int code, const struct err *err)
{
    if (code == ERR_CORRUPT && v->archive->damaged.index > 0)
        faults_record(v->archive, &v->archive->damaged, &(struct err){0});
    v->archive->damaged = (struct object){0};
    return count_damage(v, code, err);
}

static int read_base(struct verifier *v, struct object *base, struct err *err)
{
    struct base_manifest manifest;
    int code = base_read_manifest(v->archive, base, &manifest, err);
    code = code ? code : base_prove(v->archive, base, &manifest, err);
    v->result->bases += code == 0;
    return code;
}

static int read_log(struct verifier *v, struct object *o, struct err *err)
{
    const struct object_list *logs = &v->line->logs;
    struct log_reader reader = {0};
    int code =
        archive_progress(v->archive, "reading the log", (uint64_t)(o - logs->at), logs->count, err);
    code = code ? code : log_reader_open(&reader, v->archive, o, err);
    code = code ? code : log_reader_skip(&reader, o->last, err);
    log_reader_release(&reader);
    return code;
}

static int read_logs(struct verifier *v, struct err *err)
{
    const struct object_list *logs = &v->line->logs;
    struct object **list = mem_calloc(logs->count + 1, sizeof(struct object *));
    int code = 0;
    for (size_t i = 0; i < logs->count; i++)
        list[i] = &logs->at[i];
    archive_prefetch(v->archive, list, logs->count);
    for (size_t i = 0; code == 0 && i < logs->count; i++)
        code = count_object(v, read_log(v, &logs->at[i], err), err);
    archive_prefetch(v->archive, NULL, 0);
    return code;
}

static int replay_window(struct verifier *v, const struct window *w, struct err *err)
{
    struct rebuild r = {.archive = v->archive, .line = v->line};
    struct base_manifest manifest;
    if (w->bases.count == 1 && w->last == w->bases.at->index)
        return 0;
    int code = rebuild_open(&r, w->bases.at, err);
    for (size_t i = 1; code == 0 && i < w->bases.count; i++) {
        struct object *base = &w->bases.at[i];
        if (base->unusable)
            continue;
        code = base_read_manifest(v->archive, base, &manifest, err);
        code = code ? code : rebuild_compare(&r, base, manifest.digest, err);
        v->result->compared += code == 0;
    }
    code = code ? code : rebuild_advance(&r, w->last, err);
    v->result->entries += r.position.index - r.first;
    rebuild_close(&r);
    return code;
}

int archive_verify_line(struct archive *a, struct line *l, struct verification *out,
                        struct err *err)
{
    struct verifier v = {a, l, out};
    *out = (struct verification){0};
    int code = count_damage(&v, l->damage.code, &l->damage);
    for (size_t i = 0; code == 0 && i < l->bases.count; i++)
        if (!l->bases.at[i].unusable)
            code = count_object(&v, read_base(&v, &l->bases.at[i], err), err);
    code = code ? code : read_logs(&v, err);
    line_drop_unusable(l, err);
    const uint64_t object_faults = out->faults;
    for (size_t i = 0; code == 0 && i < l->window_count; i++)
        code = count_damage(&v, replay_window(&v, &l->windows[i], err), err);
    out->failed_replays = out->faults - object_faults;
    return code;
}
