/*
 * The undo command, which reverses the changes of some writes. It compares the keys before and after those, and
 * restores each that differs, unless it has changed again. The events only say which keys need to be compared.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/raftkv-ctl/rights.h"
#include "cmd/raftkv-ctl/undo/changes.h"
#include "cmd/raftkv-ctl/undo/reversal.h"
#include "cmd/raftkv-ctl/undo/series.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"

enum {
    LISTED_MAX = 256,      /* more changed keys are read as one range, instead of one by one */
    DELETED_MAX = 1 << 18, /* a range in which more keys were deleted later is examined in parts */
};

static uint64_t first_version, last_version;
static bool undo_all, is_range;

static const struct opt options[] = {
    {.name = "all",
     .type = OPT_FLAG,
     .value = &undo_all,
     .help = "reverse the changes of all keys in a range of versions"},
    REVERSAL_OPTIONS,
};

struct undoing {
    struct planning *planning;
    uint64_t present;
    /* The keys that the writes have changed. The list ends when it is full. */
    uint64_t count, writes, time_ms, version;
    struct slice listed[LISTED_MAX];
    struct buf lowest, highest;
    /* The hashes of the keys in that range that later writes have deleted. */
    struct number_map deleted;
    struct slice start; /* of the part that is being examined */
    struct buf border;  /* a random one of those keys, at which the part can be divided */
    uint64_t border_hash;
    struct rows now;
    const struct row *row; /* the next one of `now` */
};

static struct slice bytes_of(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static uint64_t hash_of(struct slice key)
{
    return hash64(key.data, key.len, 0) | 1;
}

/* ---- the events ---- */

static void widen(struct buf *bound, struct slice key, int direction)
{
    if (bound->len > 0 && slice_compare(key, bytes_of(bound)) * direction <= 0)
        return;
    buf_clear(bound);
    buf_append(bound, key.data, key.len);
}

static bool take_undone(void *undoing, const struct reply_events *version)
{
    struct undoing *u = undoing;
    for (const struct reply_event *e = version->events; e < version->events + version->count; e++) {
        const struct slice key = bytes_of(&e->item.key);
        if (u->count < LISTED_MAX)
            u->listed[u->count] = slice_of(mem_dup(key.data, key.len), key.len);
        u->count++;
        widen(&u->lowest, key, -1);
        widen(&u->highest, key, 1);
    }
    if (u->writes == 0)
        u->time_ms = version->events->item.timestamp_ms;
    if (version->events->item.version != u->version)
        u->writes++;
    u->version = version->events->item.version;
    return true;
}

static bool take_later(void *undoing, const struct reply_events *version)
{
    struct undoing *u = undoing;
    for (const struct reply_event *e = version->events; e < version->events + version->count; e++) {
        const struct slice key = bytes_of(&e->item.key);
        const uint64_t hash = hash_of(key);
        if (!e->deleted)
            continue;
        number_map_put(&u->deleted, hash, 1);
        if (hash >= u->border_hash && slice_compare(key, u->start) > 0) {
            u->border_hash = hash;
            buf_clear(&u->border);
            buf_append(&u->border, key.data, key.len);
        }
    }
    return u->deleted.count <= DELETED_MAX;
}

/* Refuses one write of a series, because the user would take its undo for that of the whole command. */
static int check_whole(const struct undoing *u, const struct selection *keys, struct err *err)
{
    struct series s;
    const bool may_read_all = rights_allow_prefix(&u->planning->caller, "read", slice_str(""));
    const int code = series_find(u->planning->c, keys, may_read_all, first_version, u->time_ms,
                                 u->present, &s, err);
    if (code != 0 || s.first == s.last)
        return code;
    return err_set(
        err, ERR_USAGE,
        "nothing was changed, because this write seems to be a part of one delete, load or "
        "revert; give %" PRIu64 "..%" PRIu64 " for all of that, or %" PRIu64 "..%" PRIu64
        " for this part, with --prefix or --all; the range may include other commands, so check it "
        "with history first",
        s.first, s.last, first_version, first_version);
}

/* Narrows the selection to the changed keys. */
static int find_keys(struct undoing *u, struct selection *keys, struct err *err)
{
    struct ctl *c = u->planning->c;
    char time[HISTORY_POINT_TEXT_BYTES];
    struct changes changes = {*keys, first_version, last_version, .visit = take_undone,
                              .argument = u};
    int code = changes_read(c, &changes, err);
    if (code == 0 && u->count > 0 && !is_range)
        code = check_whole(u, keys, err);
    if (code != 0)
        return code;
    if (u->count == 0)
        return err_set(err, ERR_NOT_FOUND,
                       "no key%s was changed then; history --prefix lists the writes",
                       keys->name.len > 0 ? " with this prefix" : "");
    ctl_note("undo: %" PRIu64 " change%s in %" PRIu64 " write%s%s%s", u->count,
             u->count == 1 ? "" : "s", u->writes, u->writes == 1 ? "" : "s",
             u->time_ms == 0  ? ""
             : u->writes == 1 ? " at "
                              : " from ",
             u->time_ms ? history_point_text(HISTORY_POINT_TIME | u->time_ms, time) : "");
    keys->start = bytes_of(&u->lowest);
    if (buf_append_byte(&u->highest, 0) == 0)
        keys->end = bytes_of(&u->highest);
    return 0;
}

/* ---- the states ---- */

static int undo_key(void *undoing, const struct row *before, const struct row *after,
                    struct err *err)
{
    struct undoing *u = undoing;
    const struct row *either = before ? before : after;
    ASSERT(either);
    int code = 0;
    if (before && after && before->version == after->version) {
        progress_add(&u->planning->progress, 1);
        return 0;
    }
    while (code == 0 && u->row && slice_compare(u->row->key, either->key) < 0)
        code = rows_next(&u->now, &u->row, err);
    const struct row *now =
        u->row && slice_compare(u->row->key, either->key) == 0 ? u->row : nullptr;
    if (code != 0 || planning_is_same(before, now) || planning_is_same(before, after))
        return code;
    const bool untouched = after ? now && now->version == after->version
                                 : !now && !number_map_get(&u->deleted, hash_of(either->key));
    return untouched ? planning_restore(u->planning, before, now, err)
                     : planning_spare(u->planning, either->key, err);
}

static int undo_keys(struct undoing *u, struct selection keys, struct err *err)
{
    struct ctl *c = u->planning->c;
    struct rows before = {.c = c,
                          .keys = keys,
                          .at = first_version - (first_version > STATE_FIRST_VERSION)},
                after = {.c = c, .keys = keys, .at = last_version};
    u->now = (struct rows){.c = c, .keys = keys, .at = u->present};
    int code = rows_next(&u->now, &u->row, err);
    code = code ? code : rows_merge(&before, &after, undo_key, u, err);
    rows_release(&before);
    rows_release(&after);
    rows_release(&u->now);
    return code;
}

static int by_key(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

static int undo_listed(struct undoing *u, const struct selection *part, struct err *err)
{
    int code = 0;
    qsort(u->listed, u->count, sizeof(u->listed[0]), by_key);
    for (size_t i = 0; code == 0 && i < u->count; i++)
        if ((i == 0 || by_key(&u->listed[i - 1], &u->listed[i]) != 0) &&
            slice_compare(u->listed[i], part->start) >= 0 &&
            (!part->end.data || slice_compare(u->listed[i], part->end) < 0))
            code = undo_keys(u, (struct selection){.name = u->listed[i], .is_key = true}, err);
    return code;
}

/* Fills u->deleted, or stops when that has too many keys. */
static int find_later_deletes(struct undoing *u, struct selection part, struct err *err)
{
    struct changes later = {part, last_version + 1, u->present, .visit = take_later, .argument = u};
    number_map_release(&u->deleted);
    u->deleted = (struct number_map){};
    u->start = part.start;
    u->border_hash = 0;
    return changes_read(u->planning->c, &later, err);
}

static int undo_in_parts(struct undoing *u, struct selection keys, struct err *err)
{
    uint8_t start[LIMIT_KEY_BYTES], end[LIMIT_KEY_BYTES];
    struct selection part = keys;
    int code;
    while ((code = find_later_deletes(u, part, err)) == 0) {
        if (u->deleted.count > DELETED_MAX) {
            part.end = slice_of(memcpy(end, u->border.data, u->border.len), u->border.len);
            continue;
        }
        code = u->count <= LISTED_MAX ? undo_listed(u, &part, err) : undo_keys(u, part, err);
        if (code != 0 || part.end.data != end)
            break;
        part.start = slice_of(memcpy(start, end, part.end.len), part.end.len);
        part.end = keys.end;
    }
    return code;
}

static int examine(struct undoing *u, struct selection keys, struct err *err)
{
    struct ctl *c = u->planning->c;
    int code = selection_version_at(c, &keys, CLIENT_NOW, &u->present, nullptr, err);
    code = code ? code : selection_version_at(c, &keys, u->present, &u->present, nullptr, err);
    if (code == ERR_CROSS_SHARD)
        return err_set(err, ERR_USAGE,
                       "these keys belong to several shards, each with its own versions; give a "
                       "--prefix within one shard");
    if (code == 0 && last_version > u->present)
        return err_set(err, ERR_NOT_FOUND, "the latest version is %" PRIu64, u->present);
    code = code ? code : find_keys(u, &keys, err);
    return code ? code : undo_in_parts(u, keys, err);
}

static int compare(const struct reversal *r, struct planning *p, struct err *err)
{
    struct undoing u = {.planning = p};
    buf_init(&u.lowest, LIMIT_KEY_BYTES);
    buf_init(&u.highest, LIMIT_KEY_BYTES);
    buf_init(&u.border, LIMIT_KEY_BYTES);
    int code = examine(&u, r->keys, err);
    if (code == ERR_COMPACTED)
        err_set(err, code,
                "nothing was changed, because the history of these keys does not reach back before "
                "version %" PRIu64 "; use revert --from-backup",
                first_version);
    for (size_t i = 0; i < LISTED_MAX; i++)
        mem_free((void *)(uintptr_t)u.listed[i].data);
    buf_release(&u.lowest);
    buf_release(&u.highest);
    buf_release(&u.border);
    number_map_release(&u.deleted);
    return code;
}

/* ---- the command ---- */

static bool parse_versions(const char *text)
{
    char *first = mem_strdup(text), *dots = strstr(first, "..");
    is_range = dots != nullptr;
    if (dots)
        *dots = '\0';
    const bool valid = opt_parse_uint(first, &first_version) == 0 &&
                       opt_parse_uint(dots ? dots + 2 : first, &last_version) == 0;
    mem_free(first);
    return valid && first_version > 0 && first_version <= last_version &&
           history_point_is_version(last_version);
}

static int run_undo(struct ctl *c, int argc, const char *const *argv)
{
    struct reversal r = {.compare = compare};
    char shown[SHOWN_KEY_BYTES];
    const char *prefix = reversal_options.prefix;
    if (reversal_options.resume)
        return reversal_resume(c, argc > 0 || undo_all);
    if (argc == 0)
        return command_usage(c->command, "give the version of a write, which history prints");
    if (!parse_versions(argv[0]))
        return command_usage(c->command,
                             "%s is not a version such as 57, or a range such as 57..60; for a key "
                             "or a time, use revert",
                             shown_key(argv[0], shown));
    if (prefix ? undo_all : first_version < last_version && !undo_all)
        return command_usage(c->command,
                             "a range of versions can have other people's writes, so give either "
                             "--prefix or --all");
    if (selection_from(c, nullptr, prefix, !prefix, &r.keys) != EXIT_DONE)
        return EXIT_USAGE;
    return reversal_run(c, &r);
}

const struct ctl_command undo_command = {
    .command =
        {.name = "undo",
         .usage = "[options] VERSION | VERSION..VERSION | --resume PLAN_FILE",
         .summary = "reverse the changes of one write, or of several",
         .footer =
             "Keys that have changed since are left alone, and so are keys with a lease. They are\n"
             "named, and the exit status is then 3. On a terminal you are asked first, unless you\n"
             "give --yes.\n\n"
             "  raftkv-ctl history --prefix cfg/\n"
             "  raftkv-ctl undo 57 --dry-run\n",
         .options = options,
         .option_count = sizeof(options) / sizeof(options[0]),
         .operands_max = 1},
    .run = run_undo,
    .reads_latest = true,
};
