#include <inttypes.h>
#include <string.h>

#include "lib/archive/base.h"
#include "lib/archive/extract_internal.h"
#include "lib/archive/log_overlap.h"
#include "lib/archive/rebuild.h"
#include "lib/base/clock.h"
#include "lib/base/history_point.h"
#include "lib/base/mem.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard_page.h"

/* The archives of idle shards differ by up to a minute. */
enum { SHARD_LAG_MS = 120000 };

/* What is observed while a state is rebuilt. */
struct observer {
    struct extracted *state;
    uint64_t command_ms;
    uint64_t shard_revision, epochs;
};

/* An epoch rises whenever a range changes its owner. */
static uint64_t hash_epochs(const struct shard_map *map)
{
    uint64_t hash = 0;
    for (uint32_t i = 0; i < map->row_count; i++)
        hash = hash64(&map->rows[i].epoch, sizeof(kv_version), hash);
    return hash;
}

static int observe(void *observer, struct state *state, const struct entry *e,
                   const struct apply_result *result, bool *enough, struct err *err)
{
    struct observer *o = observer;
    const uint64_t time_ms = o->state->time_ms == 0 ? log_entry_time_ms(e) : 0;
    o->command_ms = time_ms > 0 ? time_ms : o->command_ms;
    *enough = o->state->wanted > 0 && result->present >= o->state->wanted;
    if (state_header(state)->shard_revision == o->shard_revision)
        return 0;
    const struct shard_map *map = state_shards(state, err);
    if (!map)
        return err->code;
    if (hash_epochs(map) != o->epochs)
        o->state->owners_index = e->index;
    o->shard_revision = state_header(state)->shard_revision;
    o->epochs = hash_epochs(map);
    return 0;
}

/* Closing a state file reports no error, so this also finds one that lacks its last changes. */
static int prove(struct archive *a, struct extracted *s, struct err *err)
{
    int code = archive_progress(a, "verifying", 0, 0, err);
    code = code ? code : backup_prove(s->workspace.state, &s->facts, err);
    if (code == 0 && s->facts.index != s->index)
        code = err_set(err, ERR_IO, "%s was not written completely", s->workspace.state);
    mem_free(s->map);
    s->map = shard_map_new();
    if (code == 0 && s->facts.header.shard_revision > 0)
        code = backup_read_shards(s->workspace.state, s->map, err);
    return code;
}

/* 0.4.0 has not stored why a verification failed, so the replay is repeated. */
static int refuse_disproved(struct archive *a, struct extracted *s, struct err *err)
{
    struct object *next = s->line->bases.at, *end = next + s->line->bases.count;
    struct base_manifest manifest;
    while (next < end && next->index <= s->index)
        next++;
    if (a->options.accepts_disproved || next == end || next->verdict != BASE_FAILED ||
        next->unusable || extract_base(s)->index == s->index ||
        extract_base(&(struct extracted){.line = s->line, .index = next->index - 1}) !=
            extract_base(s))
        return 0;
    struct rebuild r = {.archive = a, .line = s->line};
    int code = base_read_manifest(a, next, &manifest, err);
    code = code ? code : rebuild_open(&r, extract_base(s), err);
    code = code ? code : rebuild_compare(&r, next, manifest.digest, err);
    rebuild_close(&r);
    if (r.differs)
        line_disprove(s->line, next);
    return r.differs || !archive_is_at_fault(code) ? code : 0;
}

/* Builds the wanted state from one base and the log after it. If `yields` is set, a base that the
 * service fails to read gives ERR_AGAIN within seconds. */
static int build_from(struct archive *a, struct extracted *s, struct object *base, bool yields,
                      struct err *err)
{
    struct observer o = {.state = s, .command_ms = base->latest_ms};
    struct rebuild r = {.archive = a, .line = s->line, .applied = observe, .self = &o};
    workspace_close(&s->workspace);
    s->owners_index = base->index;
    s->base = base;
    a->yields = yields;
    int code = rebuild_open(&r, base, err);
    a->yields = false;
    const struct state_header *header = &r.side.image.image.header;
    if (header->timeline_last_ms > 0)
        o.command_ms = header->timeline_last_ms;
    if (code == 0 && r.version != s->wanted)
        code = rebuild_advance(&r, s->index, err);
    if (code == 0 && header->mirror_role == MIRROR_COPYING)
        code = err_set(err, ERR_COMPACTED, "line %s was then a standby whose copy was incomplete",
                       s->line->name);
    if (code == 0 && s->wanted > 0 && r.version != s->wanted)
        code = err_set(err, ERR_COMPACTED, "line %s has no version %" PRIu64 "; %s %" PRIu64,
                       s->line->name, s->wanted,
                       r.version > s->wanted ? "the next one is" : "it ends with", r.version);
    code = code ? code : rebuild_take(&r, &s->workspace, err);
    rebuild_close(&r);
    if (code == ERR_AGAIN || code == ERR_FORBIDDEN) /* another base may be tried */
        return code;
    s->index = r.position.index;
    s->version = r.version;
    s->time_ms = s->time_ms ? s->time_ms : o.command_ms;
    code = code ? code : refuse_disproved(a, s, err);
    return code ? code : prove(a, s, err);
}

/* Returns the latest usable base before `base` from which the log leads to `base`, or NULL. */
static struct object *substitute_for(const struct line *l, struct object *base)
{
    for (const struct recovery_window *w = l->windows; w < l->windows + l->window_count; w++) {
        if (base <= w->bases.at || base >= w->bases.at + w->bases.count)
            continue;
        for (struct object *o = base; o-- > w->bases.at;)
            if (!o->unusable)
                return o;
    }
    return nullptr;
}

/* A base that is passed over stays usable. If its substitute is damaged or refused, the base is
 * thus read again, and then for the whole time of doubt. */
int extract_build(struct archive *a, struct extracted *s, struct err *err)
{
    struct object *const best = extract_base(s);
    for (struct object *base = best;;) {
        struct object *substitute = substitute_for(s->line, base);
        const int code = build_from(a, s, base, substitute != nullptr, err);
        if (code == ERR_FORBIDDEN && base != best)
            return build_from(a, s, best, false, err);
        if (code != ERR_AGAIN || !substitute)
            return code;
        archive_note(a, "%s; trying an earlier base", err->text);
        base = substitute;
    }
}

void extract_remove(struct extraction *x, size_t i)
{
    workspace_close(&x->states[i].workspace);
    mem_free(x->states[i].map);
    x->count--;
    memmove(&x->states[i], &x->states[i + 1], (x->count - i) * sizeof(*x->states));
}

static int try_extraction(struct extraction *x, const struct extract_request *request,
                          struct err *err)
{
    while (x->count > 0)
        extract_remove(x, x->count - 1);
    int code = extract_choose(x, request, err);
    for (size_t i = 0; code == 0 && i < x->count; i++)
        code = extract_build(x->archive, &x->states[i], err);
    if (code == 0 && request->shards)
        code = extract_reconcile_shards(x, err);
    if (code == 0 && history_point_is_time(request->at) && x->states->map->revision == 0)
        code = extract_refuse_regression(x, request->at, err);
    return code;
}

/* Another base, or the log of a second archiver, may lead to the same state. */
static bool drop_unusable(struct extraction *x, const struct err *why)
{
    bool dropped = false;
    for (size_t i = 0; i < x->inventory.line_count; i++)
        dropped |= line_drop_unusable(&x->inventory.lines[i], why);
    return dropped;
}

static int extract_intact(struct extraction *x, const struct extract_request *request,
                          struct err *err)
{
    int code;
    do
        code = try_extraction(x, request, err);
    while (archive_is_at_fault(code) && drop_unusable(x, err));
    return code;
}

static void note_doubts(const struct extraction *x, const struct extracted *s)
{
    const struct object *last = line_last_base(s->line);
    uint64_t newest_ms = 0;
    for (size_t i = 0; i < x->count; i++)
        newest_ms = x->states[i].time_ms > newest_ms ? x->states[i].time_ms : newest_ms;
    if (s->line->latest_ms + SHARD_LAG_MS < newest_ms)
        archive_note(x->archive, "line %s ends %" PRIu64 " s before the state of another shard",
                     s->line->name, (newest_ms - s->line->latest_ms) / 1000);
    if (s->line->damage.code != 0)
        archive_note(x->archive, "the archive is damaged: %s", s->line->damage.text);
    const struct object *used = s->base, *best = extract_base(s);
    for (const struct object *o = used + 1; o <= last && o->index <= s->index; o++)
        if (o->unusable || (best && o <= best))
            archive_note(x->archive,
                         "the base of version %" PRIu64 " in line %s cannot be used, so the state "
                         "was built from the base of version %" PRIu64 " and the log",
                         o->version, s->line->name, used->version);
    if (last->verdict >= BASE_FAILED && s->index < last->index)
        archive_note(
            x->archive,
            "line %s has failed its last verification; 'raftkv-ctl archive verify' says why",
            s->line->name);
}

int archive_extract(struct archive *a, const struct extract_request *request,
                    struct extraction *out, struct err *err)
{
    struct extract_request anchored = *request;
    anchored.at = history_point_anchor(request->at, clock_wall_ms());
    *out = (struct extraction){
        .archive = a, .or_earlier = request->or_earlier, .skips_replaced = request->at == 0};
    int code = inventory_read(&out->inventory, a, nullptr, err);
    code = code ? code : inventory_select(&out->inventory, a, request->lines, err);
    code = code ? code : log_overlap_resolve_forks(a, &out->inventory, err);
    if (code != 0)
        return code;
    out->states = mem_calloc(out->inventory.line_count, sizeof(*out->states));
    code = extract_intact(out, &anchored, err);
    if (code == ERR_COMPACTED && out->has_skipped && request->shards) { /* that was an idle shard */
        out->skips_replaced = out->has_skipped = false;
        code = extract_intact(out, &anchored, err);
    }
    if (code == 0 && out->has_skipped)
        archive_note(
            a,
            "the lines of a cluster that this one has replaced are left out; --line takes those");
    for (size_t i = 0; code == 0 && i < out->count; i++)
        note_doubts(out, &out->states[i]);
    return code;
}

void extraction_release(struct extraction *x)
{
    while (x->count > 0)
        extract_remove(x, x->count - 1);
    mem_free(x->states);
    inventory_release(&x->inventory);
    *x = (struct extraction){};
}
