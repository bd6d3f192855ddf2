#include "lib/archive/verification.h"

#include <inttypes.h>

#include "lib/archive/base.h"
#include "lib/archive/health.h"
#include "lib/archive/log_overlap.h"
#include "lib/archive/rebuild.h"
#include "lib/base/mem.h"
#include "lib/kv/shard/shard.h"

struct verifier {
    struct archive *archive;
    const struct inventory *inventory;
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
        faults_record(v->archive, v->line, &v->archive->damaged, &(struct err){});
    v->archive->damaged = (struct object){};
    return count_damage(v, code, err);
}

static int read_base(struct verifier *v, struct object *base, struct err *err)
{
    struct base_manifest manifest;
    int code = base_read_manifest(v->archive, base, &manifest, err);
    code = code ? code : base_prove(v->archive, base, &manifest, err);
    if (code == 0)
        v->result->bases++;
    return code;
}

static int read_log(struct verifier *v, struct log_overlap *overlap, struct object *o,
                    struct err *err)
{
    const struct object_list *logs = &v->line->logs;
    const int code =
        archive_progress(v->archive, "reading the log", (uint64_t)(o - logs->at), logs->count, err);
    return code ? code : log_overlap_read(overlap, v->archive, o, err);
}

static int read_logs(struct verifier *v, struct err *err)
{
    const struct object_list *logs = &v->line->logs;
    struct object **list = mem_calloc(logs->count + 1, sizeof(struct object *));
    struct log_overlap overlap;
    int code = 0;
    for (size_t i = 0; i < logs->count; i++)
        list[i] = &logs->at[i];
    log_overlap_init(&overlap, list, logs->count);
    archive_prefetch(v->archive, list, logs->count);
    for (size_t i = 0; code == 0 && i < logs->count; i++)
        code = count_object(v, read_log(v, &overlap, &logs->at[i], err), err);
    archive_prefetch(v->archive, nullptr, 0);
    if (code == 0 && overlap.fork != 0) {
        faults_record_fork(v->archive, v->inventory, v->line, overlap.fork, &(struct err){});
        err_set(err, ERR_CORRUPT, "line %s has two different entries %" PRIu64, v->line->name,
                overlap.fork);
        code = count_damage(v, ERR_CORRUPT, err);
    }
    log_overlap_release(&overlap);
    return code;
}

/* Returns whether the verification has read an object. A part has been read if its base is
 * usable. */
static bool was_read(const struct line *l, const struct object *o)
{
    for (size_t i = 0; o->kind == OBJECT_PART && i < l->bases.count; i++)
        if (l->bases.at[i].id == o->id)
            return !l->bases.at[i].unusable;
    return o->kind != OBJECT_PART && !o->unusable;
}

static void withdraw_faults(const struct verifier *v)
{
    const struct object_list *faults = &v->line->faults;
    for (size_t i = 0; i < faults->count; i++) {
        const struct object *o = faults_accused(v->line, &faults->at[i]);
        if (o && was_read(v->line, o))
            faults_withdraw(v->archive, &faults->at[i], &(struct err){});
    }
}

static bool has_base_of(const struct inventory *v, struct digest cluster)
{
    for (const struct object *o = v->objects.at; o < v->objects.at + v->objects.count; o++)
        if (o->kind == OBJECT_BASE && digest_equal(o->cluster, cluster))
            return true;
    return false;
}

/* Only the map in a state shows that a whole shard is missing. */
static int require_shards(const struct verifier *v, struct rebuild *r, struct err *err)
{
    struct shard_map *map = shard_map_new();
    struct backup_facts facts;
    struct workspace w = {};
    char owner[HEX128_BYTES];
    int code = rebuild_take(r, &w, err);
    code = code ? code : backup_prove(w.state, &facts, err);
    if (code == 0 && facts.header.shard_revision > 0)
        code = backup_read_shards(w.state, map, err);
    for (uint32_t i = 0; code == 0 && !map->detached && i < map->row_count; i++)
        if (!has_base_of(v->inventory, map->rows[i].owner))
            code =
                err_set(err, ERR_CORRUPT,
                        "the archive has no base of shard %s, which owns keys according to line %s",
                        hex128(map->rows[i].owner, owner), v->line->name);
    workspace_close(&w);
    mem_free(map);
    return code;
}

static int replay_window(struct verifier *v, const struct recovery_window *w, struct err *err)
{
    struct rebuild r = {.archive = v->archive, .line = v->line};
    struct base_manifest manifest;
    const bool is_present = w->last == v->line->last && line_is_current(v->inventory, v->line);
    if (w->bases.count == 1 && w->last == w->bases.at->index && !is_present)
        return 0;
    int code = rebuild_open(&r, w->bases.at, err);
    for (size_t i = 1; code == 0 && i < w->bases.count; i++) {
        struct object *base = &w->bases.at[i];
        if (base->unusable)
            continue;
        code = base_read_manifest(v->archive, base, &manifest, err);
        code = code ? code : rebuild_compare(&r, base, manifest.digest, err);
        if (code == 0)
            v->result->compared++;
    }
    code = code ? code : rebuild_advance(&r, w->last, err);
    code = code || !is_present ? code : require_shards(v, &r, err);
    v->result->entries += r.position.index - r.first;
    rebuild_close(&r);
    return code;
}

int archive_verify_line(struct archive *a, const struct inventory *inventory, struct line *l,
                        struct verification *out, struct err *err)
{
    struct verifier v = {a, inventory, l, out};
    *out = (struct verification){};
    int code = count_damage(&v, l->damage.code, &l->damage);
    for (size_t i = 0; code == 0 && i < l->bases.count; i++)
        if (!l->bases.at[i].unusable)
            code = count_object(&v, read_base(&v, &l->bases.at[i], err), err);
    code = code ? code : read_logs(&v, err);
    if (code == 0)
        withdraw_faults(&v);
    line_drop_unusable(l, err);
    const uint64_t object_faults = out->faults;
    for (size_t i = 0; code == 0 && i < l->window_count; i++)
        code = count_damage(&v, replay_window(&v, &l->windows[i], err), err);
    out->failed_replays = out->faults - object_faults;
    return code;
}
