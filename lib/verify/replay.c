/*
 * Rebuilds a state from an earlier state and the log, with the code that a node uses. The
 * entries of raft.db pass through state_apply, and the memtables through kv_writer_flush, into a
 * separate file.
 *
 * The replay ends at the applied index of kv.<generation>.db, which is that of its last flush.
 * Later entries are only in the log, and may be uncommitted.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/temp_dir.h"
#include "lib/verify/replay_internal.h"
#include "lib/verify/scratch_internal.h"

struct replay {
    const struct replay_inputs *inputs;
    struct inspection in;
    struct data_dir *scratch; /* where the state is built */
    struct log_store *log;
    struct log_store_state start;
    char file[64]; /* the name of the state file that is checked */
    struct replay_side found, built;
};

/* ---- the starting state ---- */

struct choice {
    raft_index base, applied;
    raft_index index; /* of the oldest suitable snapshot; 0 if none */
};

static void choose(void *self, const char *name, uint64_t generation)
{
    struct choice *c = self;
    raft_index index = generation ? 0 : inspect_snapshot_index(name);
    if (index >= c->base && index > 0 && index < c->applied && (!c->index || index < c->index))
        c->index = index;
}

/* Copies a state file into `to`, and deletes all other states there. */
static int take_state(const char *path, struct data_dir *to, uint64_t generation, struct err *err)
{
    uint64_t repaired;
    int code = state_file_copy(path, to, generation, err);
    if (code == 0)
        code = kv_store_prepare(to, generation, false, err);
    if (code == 0)
        code = kv_store_repair_checksums(to, generation, &repaired, err);
    return code;
}

static int begin_with_snapshot(struct replay *p, struct err *err)
{
    struct choice c = {.base = p->start.snapshot_index, .applied = p->found.image.image.applied};
    int code = inspect_files(&p->in, choose, &c, err);
    if (code)
        return code;
    if (!c.index)
        return err_set(err, ERR_AGAIN,
                       "%s: cannot replay: the log begins after entry %" PRIu64
                       ", and the only usable state at or after that entry is %s itself; name a "
                       "starting state with --from",
                       p->in.shown, p->start.snapshot_index, p->file);
    char name[64];
    snprintf(name, sizeof(name), "snapshot.%" PRIu64 ".db", c.index);
    char *path = path_join(data_dir_path(p->in.copy), name);
    code = take_state(path, p->scratch, 1, err);
    mem_free(path);
    return code;
}

/* Checks that the starting state, from --from or a snapshot, is one that the log continues. */
static int begin_check(struct replay *p, struct err *err)
{
    raft_index at = p->built.image.image.applied, to = p->found.image.image.applied;
    if (at < p->start.snapshot_index)
        return err_set(err, ERR_AGAIN,
                       "%s: the starting state is too old: it is at log index %" PRIu64
                       ", but the log begins after %" PRIu64,
                       p->in.shown, at, p->start.snapshot_index);
    if (at > to)
        return err_set(err, ERR_AGAIN,
                       "%s: the starting state is too new: it is at log index %" PRIu64
                       ", but %s is at log index %" PRIu64,
                       p->in.shown, at, p->file, to);
    const struct state_image *image = &p->built.image.image;
    for (size_t i = 0; i < image->session_count; i++)
        if (image->sessions[i].used_index > at)
            return err_set(err, ERR_CORRUPT,
                           "%s: the starting state is at log index %" PRIu64
                           ", but has a session from the later entry %" PRIu64,
                           p->in.shown, at, image->sessions[i].used_index);
    return 0;
}

static int begin(struct replay *p, const char *from, struct err *err)
{
    int code;
    if (from)
        code = take_state(from, p->scratch, 1, err);
    else if (p->start.snapshot_index == 0)
        code = kv_store_prepare(p->scratch, 1, true, err);
    else
        code = begin_with_snapshot(p, err);
    if (code == 0)
        code = replay_side_open(&p->built, p->scratch, 1, &p->start.cluster_id, err);
    if (code == 0)
        code = begin_check(p, err);
    return code;
}

/* ---- the whole replay ---- */

static int rebuild(struct replay *p, struct err *err)
{
    raft_index to = p->found.image.image.applied;
    if (to > p->start.last_index)
        return err_set(err, ERR_CORRUPT,
                       "%s/%s: applied up to %" PRIu64 ", but the log in raft.db ends at %" PRIu64,
                       data_dir_path(p->in.copy), p->file, to, p->start.last_index);
    return replay_side_advance(&p->built, p->log, to, err);
}

static void tell_extent(const struct replay *p, raft_index from)
{
    raft_index to = p->found.image.image.applied;
    char format[VERIFY_FORMAT_BYTES];
    const char *began = from == 0 ? "an empty state" : "a snapshot";
    inspect_tell(&p->in, FINDING_FACT, p->file,
                 "rebuilt from entry %" PRIu64 ", starting with %s, up to entry %" PRIu64
                 "; %" PRIu64 " keys, %zu sessions; %s",
                 from + 1, began, to, p->built.image.keys, p->built.image.image.session_count,
                 verify_format(&p->built.image.image.header, format));
    if (p->start.last_index > to)
        inspect_tell(&p->in, FINDING_NOTE, p->file,
                     "applied up to %" PRIu64 "; the later entries up to %" PRIu64
                     " are only in the log, and may be uncommitted",
                     to, p->start.last_index);
}

static int open_found(struct replay *p, struct err *err)
{
    const struct replay_inputs *inputs = p->inputs;
    uint64_t generation = p->start.kv_generation, repaired;
    int code;
    snprintf(p->file, sizeof(p->file), "kv.%" PRIu64 ".db", generation);
    if (inputs->found_path) {
        char *path = path_join(inputs->found_path, inputs->found_file);
        snprintf(p->file, sizeof(p->file), "%s", inputs->found_file);
        code = kv_store_clean(p->in.copy, ++generation, nullptr, err);
        code = code ? code : take_state(path, p->in.copy, generation, err);
        mem_free(path);
    } else { /* as at startup, in case sqlite3 has opened the file */
        code = kv_store_repair_checksums(p->in.copy, generation, &repaired, err);
    }
    return code ? code
                : replay_side_open(&p->found, p->in.copy, generation, &p->start.cluster_id, err);
}

static int run(struct replay *p, struct err *err)
{
    int code = log_store_open(p->in.copy, nullptr, &p->log, &p->start, err);
    if (code)
        return code;
    code = open_found(p, err);
    if (code == 0)
        code = begin(p, p->inputs->from, err);
    raft_index began = code ? 0 : p->built.image.image.applied;
    if (code == 0)
        code = rebuild(p, err);
    if (code)
        return code;
    if (p->inputs->found_path)
        p->in.shown = p->inputs->found_path;
    tell_extent(p, began);
    replay_compare(&p->in, p->file, &p->found, &p->built);
    return 0;
}

static void release(struct replay *p)
{
    replay_side_close(&p->found);
    replay_side_close(&p->built);
    log_store_close(p->log, nullptr);
    data_dir_close(p->in.copy);
    data_dir_close(p->scratch);
}

/* Reports an error as FINDING_WRONG if the files are at fault, and otherwise as FINDING_UNKNOWN. */
static void tell_failure(const struct replay *p, const struct err *err)
{
    enum finding kind = err->code == ERR_CORRUPT || err->code == ERR_WRONG_CLUSTER
                            ? FINDING_WRONG
                            : FINDING_UNKNOWN;
    if (p->in.copy && strncmp(err->text, p->in.shown, strlen(p->in.shown)) != 0)
        inspect_tell_err(&p->in, kind, err);
    else
        p->in.sink.tell(p->in.sink.self, kind, err->text);
}

int replay_run(const struct replay_inputs *inputs, const char *scratch,
               const struct finding_sink *sink, struct err *err)
{
    const char *path = inputs->path;
    struct replay p = {.inputs = inputs, .in = {.shown = path, .sink = *sink}};
    struct err why = {};
    int code = data_dir_recognise(path, err);
    if (code == ERR_NOT_FOUND)
        return code;
    char *copy = scratch_path(scratch, SCRATCH_COPY);
    char *built = scratch_path(scratch, SCRATCH_BUILT);
    code = data_dir_copy(path, copy, &p.in.copy, &why);
    if (code == 0)
        code = data_dir_open(built, &p.scratch, &why);
    if (code == 0)
        code = run(&p, &why);
    bool usage = code == ERR_NOT_FOUND && inputs->from;
    if (usage)
        *err = why;
    else if (code)
        tell_failure(&p, &why);
    release(&p);
    if (temp_dir_erase(copy, &why) != 0 || temp_dir_erase(built, &why) != 0)
        sink->tell(sink->self, FINDING_NOTE, why.text);
    mem_free(copy);
    mem_free(built);
    return usage ? ERR_NOT_FOUND : 0;
}

int verify_replay(const char *path, const char *from, const char *scratch,
                  const struct finding_sink *sink, struct err *err)
{
    return replay_run(&(struct replay_inputs){.path = path, .from = from}, scratch, sink, err);
}
