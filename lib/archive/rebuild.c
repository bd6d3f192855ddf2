#include "lib/archive/rebuild.h"

#include <inttypes.h>

#include "lib/archive/base.h"
#include "lib/base/mem.h"

int rebuild_open(struct rebuild *r, struct object *base, struct err *err)
{
    struct archive *a = r->archive;
    struct base_manifest manifest;
    int code = base_read_manifest(a, base, &manifest, err);
    if (code == 0)
        code = workspace_open(&r->workspace, a->options.temp_dir, err);
    if (code == 0)
        code = base_download(a, base, &manifest, r->workspace.state, err);
    if (code == 0)
        code =
            replay_side_open(&r->side, r->workspace.dir, WORKSPACE_GENERATION, &base->cluster, err);
    r->position =
        (struct log_position){.index = base->index, .term = r->side.image.image.applied_term};
    r->version = base->version;
    r->first = base->index;
    return code;
}

/* Advances `*next` to an object that has the entry after `index`. Those of two archivers overlap, so it may begin earlier. */
static struct object *find_object(const struct object_list *logs, size_t *next, raft_index index)
{
    while (*next < logs->count && (logs->at[*next].unusable || logs->at[*next].last <= index))
        ++*next;
    return *next < logs->count && logs->at[*next].index <= index ? &logs->at[*next] : nullptr;
}

static void announce_objects(struct rebuild *r)
{
    const struct object_list *logs = &r->line->logs;
    struct object **list = mem_calloc(logs->count + 1, sizeof(struct object *)), *o;
    raft_index index = r->reader.object ? r->reader.object->last : r->position.index;
    size_t next = r->next_log, count = 0;
    for (; index < r->goal && (o = find_object(logs, &next, index)) != nullptr; index = o->last)
        list[count++] = o;
    archive_prefetch(r->archive, list, count);
}

static int open_next_object(struct rebuild *r, struct err *err)
{
    const raft_index index = r->position.index;
    struct object *o = find_object(&r->line->logs, &r->next_log, index);
    if (!o)
        return err_set(err, ERR_CORRUPT,
                       "no intact object of line %s has entry %" PRIu64
                       ", which follows version %" PRIu64,
                       r->line->name, index + 1, r->version);
    int code = archive_progress(r->archive, "replaying the log", index - r->first,
                                r->goal - r->first, err);
    code = code ? code : log_reader_open(&r->reader, r->archive, o, err);
    code = code ? code : log_reader_skip(&r->reader, index, err);
    if (code == 0 && log_positions_relate(r->reader.position, r->position) == LOG_DIFFERS) {
        code = err_set(err, ERR_CORRUPT, "it continues another log at entry %" PRIu64, index);
        archive_reject(o, err);
    }
    return code;
}

static int next_entry(void *rebuild, raft_index index, struct entry **out, struct err *err)
{
    struct rebuild *r = rebuild;
    struct entry *e;
    int code = r->reader.object && index <= r->reader.object->last ? 0 : open_next_object(r, err);
    code = code ? code : log_reader_next(&r->reader, &e, err);
    if (code == 0)
        *out = entry_ref(e);
    return code;
}

static int entry_applied(void *rebuild, struct state *state, const struct entry *e,
                         const struct apply_result *result, bool *enough, struct err *err)
{
    struct rebuild *r = rebuild;
    int code = r->applied ? r->applied(r->self, state, e, result, enough, err) : 0;
    r->position = r->reader.position;
    r->version = result->present;
    return code;
}

int rebuild_advance(struct rebuild *r, raft_index to, struct err *err)
{
    const struct replay_source source = {.next = next_entry, .self = r, .applied = entry_applied};
    r->goal = to;
    announce_objects(r);
    const int code = replay_side_apply(&r->side, &source, to, err);
    archive_prefetch(r->archive, nullptr, 0);
    return code;
}

int rebuild_compare(struct rebuild *r, const struct object *base, struct digest digest,
                    struct err *err)
{
    char replayed[HEX128_BYTES], expected[HEX128_BYTES];
    int code = rebuild_advance(r, base->index, err);
    if (code != 0 || digest_equal(r->side.image.digest, digest))
        return code;
    r->differs = true;
    return err_set(err, ERR_CORRUPT,
                   "the log of line %s leads to digest %s at version %" PRIu64
                   ", but the cluster had %s",
                   r->line->name, hex128(r->side.image.digest, replayed), base->version,
                   hex128(digest, expected));
}

int rebuild_take(struct rebuild *r, struct workspace *out, struct err *err)
{
    raft_index checkpointed;
    kv_reader_refresh(r->side.reader);
    int code = kv_writer_checkpoint(r->side.writer, &checkpointed, err);
    if (code != 0)
        return code;
    replay_side_close(&r->side);
    *out = r->workspace;
    r->workspace.dir = nullptr;
    return 0;
}

void rebuild_close(struct rebuild *r)
{
    if (r->side.writer)
        kv_writer_give_up(r->side.writer); /* the file is deleted, so it needs no checkpoint */
    replay_side_close(&r->side);
    log_reader_release(&r->reader);
    workspace_close(&r->workspace);
}
