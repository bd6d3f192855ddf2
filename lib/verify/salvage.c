/*
 * The state is the first of these that exists: the state file, once its flipped bits are corrected; an empty state, if
 * the log has every entry; and a state that is rebuilt from the readable rows. The log is then applied to it.
 */
#include "lib/verify/salvage.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/mem.h"
#include "lib/store/backup/backup_open.h"
#include "lib/verify/dropped_internal.h"
#include "lib/verify/replay_internal.h"
#include "lib/verify/scratch_internal.h"

enum { NAME_BYTES = 64 };

struct salvage {
    const struct salvage_options *options;
    struct dropped_list list;
    struct salvage_sink sink;
    bool is_backup;
    struct salvaged_log log;
    uint64_t generation;
    bool lacks_rows; /* the state lacks rows or the effects of entries */
    /* The entries that were applied to it from then on, and the end of the last gap in the log. */
    raft_index first_doubtful, last_doubtful, gap_end;
    raft_term term; /* of the last entry that was applied */
};

int salvage_options_check(const struct salvage_options *o, struct err *err)
{
    if (o->wanted || (!o->json && !o->without_auth))
        return 0;
    return err_set(err, ERR_USAGE, "%s can be used only with --salvage",
                   o->json ? "--json" : "--without-auth");
}

static void drop_entries(struct salvage *s, raft_index first, raft_index last)
{
    dropped_list_add(&s->list,
                     &(struct dropped){.kind = DROPPED_ENTRIES, .first = first, .last = last});
}

static void drop_other(struct salvage *s, const char *what)
{
    dropped_list_add(&s->list, &(struct dropped){.kind = DROPPED_OTHER, .what = what});
}

/* ---- the copy ---- */

static int copy(struct salvage *s, const char *path, const char *to, struct err *err)
{
    struct stat st;
    if (stat(path, &st) != 0)
        return err_errno(err, errno == ENOENT ? ERR_NOT_FOUND : ERR_IO, errno, "%s", path);
    s->is_backup = !S_ISDIR(st.st_mode);
    if (backup_kind_of(path) == BACKUP_STREAM)
        return err_set(err, ERR_USAGE,
                       "%s: --salvage needs a plain file; unpack it first, as with "
                       "'gzip -dc FILE >plain.db', even if that reports an error",
                       path);
    int code =
        s->is_backup ? data_dir_open(to, &s->sink.in.copy, err) : data_dir_recognise(path, err);
    if (code)
        return code;
    return s->is_backup ? state_file_copy(path, s->sink.in.copy, 1, err)
                        : data_dir_copy(path, to, &s->sink.in.copy, err);
}

/* ---- the state ---- */

static void take_highest(void *highest, const char *, uint64_t generation)
{
    if (*(uint64_t *)highest < generation)
        *(uint64_t *)highest = generation;
}

struct verdict {
    const struct finding_sink *sink; /* may be NULL */
    bool flawed;
    char first[ERR_TEXT_BYTES];
};

static void take_finding(void *self, enum finding kind, const char *text)
{
    struct verdict *v = self;
    if (kind != FINDING_WRONG && kind != FINDING_UNKNOWN)
        return;
    if (!v->flawed)
        snprintf(v->first, sizeof(v->first), "%s", text);
    v->flawed = true;
    if (v->sink)
        v->sink->tell(v->sink->self, FINDING_NOTE, text);
}

static void ignore_row(void *, const struct row *)
{
}

static void ignore_session(void *, const struct session *)
{
}

static const char *state_name(const struct salvage *s, char name[NAME_BYTES])
{
    snprintf(name, NAME_BYTES, "kv.%" PRIu64 ".db", s->generation);
    return name;
}

/* Makes the checks of `raftkv-check data`. */
static bool is_intact(const struct salvage *s, struct verdict *v)
{
    const struct inspection in = {s->sink.in.copy, s->sink.in.shown, {take_finding, v}};
    struct kv_facts *facts = mem_alloc(sizeof(*facts));
    char name[NAME_BYTES];
    kv_inspect(&in, state_name(s, name), &(struct kv_eyes){.row = ignore_row, ignore_session},
               facts);
    mem_free(facts);
    return !v->flawed;
}

static int state_choose(struct salvage *s, struct err *err)
{
    struct salvage_rebuild plan = {.log = &s->log, .without_auth = s->options->without_auth};
    uint64_t highest = 0;
    raft_index applied = 0;
    int code = inspect_files(&s->sink.in, take_highest, &highest, err);
    s->generation = s->log.kv_generation ? s->log.kv_generation : highest + (highest == 0);
    plan.from = s->generation;
    plan.to = 1 + (highest > plan.from ? highest : plan.from);
    if (code == 0)
        code = salvage_state_correct(&s->sink, s->generation, &applied, err);
    if (code || is_intact(s, &(struct verdict){.sink = &s->sink.in.sink}))
        return code;
    s->generation = plan.to;
    if (s->log.complete && s->log.last >= applied && (applied > 0 || !s->log.open_end)) {
        inspect_tell(&s->sink.in, FINDING_NOTE, "",
                     "the log has every entry, and replaces the state");
        return kv_store_ready(s->sink.in.copy, s->generation, true, err);
    }
    code = salvage_state_rebuild(&s->sink, &plan, err);
    s->lacks_rows = plan.lacks_rows;
    return code;
}

/* ---- the log ---- */

/* Returns the entry at `index` in `out`. A no-op takes the place of a lost entry, so that the later
 * ones keep their versions. An entry whose term is lower than that of its predecessor had been
 * replaced by one that is lost. */
static int next_entry(void *self, raft_index index, struct entry **out, struct err *err)
{
    struct salvage *s = self;
    for (raft_index from = index; index > s->gap_end; from++) {
        struct entry *e = nullptr;
        int code = salvage_log_entry(&s->log, from, &e, err);
        if (code != 0 && code != ERR_NOT_FOUND)
            return code;
        const bool fits = !e || e->term >= s->term;
        from = e ? e->index : s->log.last + 1;
        if (e && fits && from == index) {
            if (s->lacks_rows && e->kind == RAFT_NORMAL) {
                s->first_doubtful = s->first_doubtful ? s->first_doubtful : index;
                s->last_doubtful = index;
            }
            s->term = e->term;
            *out = e;
            return 0;
        }
        entry_unref(e);
        if (fits) {
            s->gap_end = from - 1;
            s->lacks_rows = true;
            drop_entries(s, index, s->gap_end);
        }
    }
    *out = entry_new(RAFT_NOOP, "", 0);
    entry_place(*out, index, s->term + (s->term == 0));
    return 0;
}

static void tell_end(struct salvage *s, const struct state_image *state)
{
    struct err text;
    raft_index end = state->applied;
    if (s->first_doubtful > 0) {
        err_set(&text, 0,
                "the results of any of the log entries %" PRIu64 " to %" PRIu64 " that depend on "
                "what is lost; they were applied without it",
                s->first_doubtful, s->last_doubtful);
        drop_other(s, text.text);
    }
    if (s->log.acknowledged > end) {
        drop_entries(s, end + 1, s->log.acknowledged);
        end = s->log.acknowledged;
    }
    if (s->log.open_end)
        drop_entries(s, end + 1, 0);
    if (s->log.removed)
        drop_other(s, "all writes since this member was removed from its cluster");
    const struct raft_configuration *c = &state->membership.configuration;
    uint32_t voters = 0;
    for (uint32_t i = 0; i < c->count; i++)
        voters += raft_configuration_is_voter(c, c->members[i].id);
    if (s->is_backup && backup_is_member_state(s->sink.in.shown))
        drop_other(s, "any writes that were only in the log of this member");
    else if (!s->is_backup && voters > 2 &&
             !s->options->own_data_only) /* the others are a majority */
        drop_other(s, "any later writes that only the other voters have");
    else if (!s->is_backup && c->count > 1)
        inspect_tell(&s->sink.in, FINDING_NOTE, "",
                     "the cluster had other members, whose directories may have what is dropped "
                     "here, and later writes");
}

static int log_apply(struct salvage *s, struct err *err)
{
    const struct replay_source source = {.name = s->sink.in.shown, .next = next_entry, .self = s};
    struct replay_side side = {};
    int code = replay_side_open(&side, s->sink.in.copy, s->generation, &s->log.cluster_id, err);
    s->term = side.image.image.applied_term;
    if (code == 0)
        code = replay_side_apply(&side, &source, s->log.last, err);
    if (code == 0)
        tell_end(s, &side.image.image);
    replay_side_close(&side);
    return code;
}

/* ---- the whole salvage ---- */

/* The copy of a backup has a name that the user does not know. */
static void pass_on(void *self, enum finding kind, const char *text)
{
    const struct salvage *s = self;
    const char *shown = s->sink.in.shown, *own = "/kv.1.db";
    const size_t len = strlen(shown);
    struct err line;
    if (s->is_backup && strncmp(text, shown, len) == 0 &&
        strncmp(text + len, own, strlen(own)) == 0)
        err_set(&line, 0, "%s%s", shown, text + len + strlen(own));
    else
        err_set(&line, 0, "%s", text);
    s->list.sink->tell(s->list.sink->self, kind, line.text);
}

int verify_salvage(const char *path, const char *scratch, const struct salvage_options *options,
                   const struct finding_sink *sink, struct salvaged *out, struct err *err)
{
    struct salvage s = {.options = options, .list = {.options = options, .sink = sink}};
    struct verdict result = {};
    char *to = scratch_path(scratch, SCRATCH_COPY), name[NAME_BYTES];
    s.sink = (struct salvage_sink){dropped_list_add, &s.list, {nullptr, path, {pass_on, &s}}};
    int code = dropped_list_open(&s.list, err);
    if (code == 0)
        code = copy(&s, path, to, err);
    if (code == 0 && !s.is_backup)
        code = salvage_log_read(&s.sink, &s.log, err);
    if (code == 0)
        code = state_choose(&s, err);
    if (code == 0)
        code = log_apply(&s, err);
    if (code == 0 && !is_intact(&s, &result))
        code = err_set(err, ERR_CORRUPT, "the salvaged state is inconsistent: %s", result.first);
    code = dropped_list_close(&s.list, code, err);
    if (code == 0)
        *out = (struct salvaged){path_join(to, state_name(&s, name)), s.list.incomplete};
    salvage_log_release(&s.log);
    data_dir_close(s.sink.in.copy);
    mem_free(to);
    return code;
}
