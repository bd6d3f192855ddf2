#include "lib/verify/recover.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/mem.h"
#include "lib/base/temp_dir.h"
#include "lib/store/backup/backup_open.h"
#include "lib/store/backup/restore.h"
#include "lib/store/log/log_end.h"
#include "lib/verify/data_internal.h"
#include "lib/verify/replay_internal.h"
#include "lib/verify/scratch_internal.h"

struct recovery {
    const struct finding_sink *sink;
    struct data_directory *all;
    size_t count;
    kv_version above;
    bool accepts_loss;
    unsigned flaws; /* findings that are FINDING_WRONG or FINDING_UNKNOWN */
};

static void count_flaws(void *self, enum finding kind, const char *text)
{
    struct recovery *r = self;
    r->flaws += kind == FINDING_WRONG || kind == FINDING_UNKNOWN;
    r->sink->tell(r->sink->self, kind, text);
}

[[gnu::format(printf, 3, 4)]] static void tell(const struct recovery *r, enum finding kind,
                                               const char *fmt, ...);

static void tell(const struct recovery *r, enum finding kind, const char *fmt, ...)
{
    struct err line;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&line, 0, fmt, ap);
    va_end(ap);
    r->sink->tell(r->sink->self, kind, line.text);
}

/* ---- the newest directory ---- */

static raft_term last_term(const struct data_directory *d)
{
    return data_term_at(d, d->log.last);
}

static bool is_newer(const struct data_directory *a, const struct data_directory *b)
{
    return last_term(a) != last_term(b) ? last_term(a) > last_term(b) : a->log.last > b->log.last;
}

static const struct data_directory *find_newest(const struct recovery *r)
{
    const struct data_directory *newest = &r->all[0];
    for (size_t i = 1; i < r->count; i++)
        if (is_newer(&r->all[i], newest))
            newest = &r->all[i];
    return newest;
}

static void tell_ends(const struct recovery *r)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct data_directory *d = &r->all[i];
        if (d->unread)
            continue;
        tell(r, FINDING_FACT, "%s: %s has the log up to entry %" PRIu64 " of term %" PRIu64,
             d->in.shown, d->log.name, d->log.last, last_term(d));
        if (d->log.hard.removed > 0)
            tell(r, FINDING_NOTE, "%s: %s was removed from the cluster by entry %" PRIu64,
                 d->in.shown, d->log.name, d->log.hard.removed);
    }
}

static void tell_newest(const struct recovery *r, const struct data_directory *newest)
{
    char time[64] = "";
    time_t seconds = (time_t)(newest->written_ms / 1000);
    struct tm utc;
    if (seconds > 0 && gmtime_r(&seconds, &utc))
        strftime(time, sizeof(time), "; its last write was at %Y-%m-%d %H:%M:%S UTC", &utc);
    tell(r, FINDING_FACT, "the newest is %s%s", newest->in.shown, time);
}

static bool any_unread(const struct recovery *r)
{
    for (size_t i = 0; i < r->count; i++)
        if (r->all[i].unread)
            return true;
    return false;
}

/* Says what the user must do before the newest directory can be determined. An unread directory
 * must not be omitted, because it may be the newest and writes would be lost. */
static const char *remedy(const struct recovery *r)
{
    if (any_unread(r))
        return "a directory could not be read (see above). If its node is running, stop the node, "
               "then run this again";
    for (size_t i = 0; i < r->count; i++)
        for (size_t k = 0; k < i; k++)
            if (data_clusters_differ(&r->all[i], &r->all[k]))
                return "the directories belong to different clusters. Run this again with those of "
                       "one cluster only";
    return r->count > 1 ? "there are problems (see above). Run this again without the damaged "
                          "directories; if all are damaged, give one of them with --salvage"
                        : "there are problems (see above). Run this again without the damaged "
                          "directories; if there is no other, --salvage saves all that is readable";
}

/* ---- what may be lost ---- */

/* Counts of the voters in a configuration, or in the old half of a joint one. */
struct voters {
    uint32_t all, missing;
};

/* Whether the member's directory was given; several copies count once. A directory without its
 * WAL does not show what the member had acknowledged, so the member then counts only if
 * `even_partly` is set. */
static bool is_here(const struct recovery *r, raft_id id, bool even_partly)
{
    bool found = false;
    for (size_t i = 0; i < r->count; i++) {
        if (r->all[i].log.member_id != id)
            continue;
        if ((r->all[i].log.lacks_wal || r->all[i].log.lost_end) && !even_partly)
            return false; /* another, complete copy may be older */
        found = true;
    }
    return found;
}

static struct voters count_voters(const struct recovery *r, const struct membership *m,
                                  unsigned flag)
{
    struct voters v = {};
    for (uint32_t i = 0; i < m->configuration.count; i++) {
        const struct raft_member *member = &m->configuration.members[i];
        if (member->flags & flag) {
            v.all++;
            v.missing += !is_here(r, member->id, false);
        }
    }
    return v;
}

static bool majority_is_missing(struct voters v)
{
    return v.missing > v.all / 2;
}

static bool majority_is_here(struct voters v)
{
    return v.all - v.missing > v.all / 2;
}

/* A member that starts without its WAL would vote as if it had never acknowledged the entries in
 * it, so a restart is not recommended then. */
static bool can_restart(const struct recovery *r, struct voters v)
{
    for (size_t i = 0; i < r->count; i++)
        if (r->all[i].log.lacks_wal || r->all[i].log.lost_end)
            return false;
    return majority_is_here(v);
}

static void list_missing(const struct recovery *r, const struct membership *m, struct buf *out)
{
    for (uint32_t i = 0; i < m->configuration.count; i++)
        if (!is_here(r, m->addresses[i].id, false))
            (void)buf_printf(out, "%s%s%s", out->len ? ", " : "", m->addresses[i].name,
                             is_here(r, m->addresses[i].id, true) ? " (only its raft.db-wal)" : "");
}

/* Whether a majority of the voters would be missing if the empty WALs were not the nodes' own. */
static bool rests_on_empty_wal(const struct recovery *r, const struct membership *m, unsigned flag)
{
    struct voters v = count_voters(r, m, flag);
    for (uint32_t i = 0; i < m->configuration.count; i++) {
        const struct raft_member *member = &m->configuration.members[i];
        bool empty = false;
        for (size_t k = 0; k < r->count; k++)
            empty |= r->all[k].log.member_id == member->id && r->all[k].log.empty_wal;
        v.missing += empty && (member->flags & flag) && is_here(r, member->id, false);
    }
    return majority_is_missing(v);
}

static void tell_loss(const struct recovery *r, const struct data_directory *newest)
{
    const struct membership *m = &newest->latest;
    struct voters v = count_voters(r, m, RAFT_VOTER);
    struct buf names;
    struct voters old = m->configuration.joint ? count_voters(r, m, RAFT_VOTER_OLD) : v;
    /* During a membership change, either set of voters may have continued alone: the old one if
     * the change was discarded, or the new one after it was completed. */
    if (majority_is_missing(old) || majority_is_here(v))
        v = old;
    bool lost = majority_is_missing(v);
    bool doubtful = !lost && (rests_on_empty_wal(r, m, RAFT_VOTER) ||
                              (m->configuration.joint && rests_on_empty_wal(r, m, RAFT_VOTER_OLD)));
    buf_init(&names, ERR_TEXT_BYTES);
    list_missing(r, m, &names);
    const char *missing = names.len ? (const char *)names.data : "none";
    bool owed = data_tell_owed(r->all, r->count, FINDING_LOST, r->sink);
    if (lost && v.all == 1)
        tell(r, FINDING_FACT,
             "missing: %s, the only voter. Any writes that it acknowledged after entry %" PRIu64
             " are lost; only its data directory can show whether there were any",
             missing, newest->log.last);
    else if (lost)
        tell(r, FINDING_FACT,
             "missing: %s, a majority of the %" PRIu32
             " voters. Any writes that they acknowledged after entry %" PRIu64
             " are lost; only their data directories can show whether there were any",
             missing, v.all, newest->log.last);
    else if (owed || doubtful)
        tell(r, FINDING_FACT, "missing: %s", missing);
    else
        tell(r, FINDING_FACT,
             "missing: %s. %" PRIu32 " of %" PRIu32 " voters are here, so nothing that was "
             "acknowledged is lost%s",
             missing, v.all - v.missing, v.all,
             can_restart(r, v) ? ". Start these nodes again as before: no new cluster is needed"
                               : "");
    const enum finding kind = r->accepts_loss ? FINDING_LOSS : FINDING_LOST;
    if (lost && !owed)
        tell(r, kind,
             "acknowledged writes may be missing after entry %" PRIu64
             ": a complete log is here for %" PRIu32 " of %" PRIu32 " voters",
             newest->log.last, v.all - v.missing, v.all);
    if (doubtful && !owed)
        tell(r, kind,
             "acknowledged writes may be missing after entry %" PRIu64
             ", unless each empty raft.db-wal is the one that its node left",
             newest->log.last);
    buf_release(&names);
}

/* Reports a loss that is certain. This follows tell_loss, whose clause for the result line it replaces. */
static void tell_known_loss(const struct recovery *r, const struct data_directory *newest)
{
    raft_index lost = 0;
    for (size_t i = 0; i < r->count; i++)
        if (r->all[i].log.lost_end > lost && r->all[i].log.hard.term >= last_term(newest))
            lost = r->all[i].log.lost_end;
    if (lost > newest->log.last)
        tell(r, FINDING_LOST,
             "acknowledged writes are missing: no directory has the log up to entry %" PRIu64,
             lost);
    else if (newest->log.hard.removed > 0)
        tell(r, FINDING_LOST,
             "acknowledged writes may be missing after entry %" PRIu64
             ": the newest directory is that of a removed member, which lacks all later writes",
             newest->log.last);
}

static void tell_uncommitted(const struct recovery *r, const struct data_directory *newest)
{
    raft_index committed = 0;
    for (size_t i = 0; i < r->count; i++)
        if (data_applied(&r->all[i]) > committed)
            committed = data_applied(&r->all[i]);
    if (newest->log.last > committed)
        tell(r, FINDING_NOTE,
             "the entries after %" PRIu64 " are only in the log; a new cluster will apply them, "
             "including writes whose clients never got a response",
             committed);
}

/* ---- the new cluster ---- */

/* Applies the whole log to the state file, and closes that so that it has no WAL. */
static int apply_log(struct data_dir *copy, struct log_store_state *start, raft_index *lost,
                     struct err *err)
{
    struct log_store *log = nullptr;
    struct replay_side side = {};
    uint64_t repaired;
    int code = log_store_open(copy, nullptr, &log, start, err);
    if (code)
        return code;
    *lost =
        log_end_lost(copy, (struct log_end){start->member_id, start->hard.term, start->last_index});
    if (start->hard.lost_index > *lost)
        *lost = start->hard.lost_index;
    code = kv_store_ready(copy, start->kv_generation, start->snapshot_index == 0, err);
    if (code == 0)
        code = kv_store_repair_checksums(copy, start->kv_generation, &repaired, err);
    if (code == 0)
        code = replay_side_open(&side, copy, start->kv_generation, &start->cluster_id, err);
    if (code == 0)
        code = replay_side_advance(&side, log, start->last_index, err);
    replay_side_close(&side);
    log_store_close(log, nullptr);
    return code;
}

int verify_latest_state(const char *path, const char *scratch, struct latest_state *out,
                        struct err *err)
{
    char *to = scratch_path(scratch, SCRATCH_COPY), name[64];
    struct data_dir *copy = nullptr;
    struct log_store_state start;
    struct log_facts facts = {};
    raft_index lost = 0;
    int code = data_dir_copy(path, to, &copy, err);
    if (code == 0)
        code = log_inspect_wal_presence(copy, &facts, err);
    if (code == 0)
        code = apply_log(copy, &start, &lost, err);
    data_dir_close(copy);
    if (code == 0) {
        snprintf(name, sizeof(name), "kv.%" PRIu64 ".db", start.kv_generation);
        *out = (struct latest_state){.file = path_join(to, name),
                                     .removed = start.hard.removed > 0,
                                     .last = start.last_index,
                                     .lost = lost,
                                     .lacks_wal = facts.lacks_wal};
    }
    mem_free(to);
    return code;
}

static int copy_and_found(const char *from, const char *to, kv_version above, const char *scratch,
                          struct restored *restored, struct err *err)
{
    char *path = scratch_path(scratch, SCRATCH_COPY);
    struct latest_state latest = {};
    int code = verify_latest_state(from, scratch, &latest, err);
    if (code == 0)
        code = restore_state_above(latest.file, to, above, restored, err);
    if (temp_dir_erase(path, code ? nullptr : err) != 0 && code == 0)
        code = ERR_IO;
    mem_free(latest.file);
    mem_free(path);
    return code;
}

static void tell_founded(const struct recovery *r, const char *to, const struct restored *restored)
{
    char id[HEX128_BYTES], format[VERIFY_FORMAT_BYTES];
    tell(r, FINDING_FACT,
         "%s: the first member of cluster %s, with %" PRIu64 " keys; its log begins at index "
         "%" PRIu64,
         to, hex128(restored->cluster_id, id), restored->keys, restored->begins);
    tell(r, FINDING_FACT, "%s: %s", to, verify_format(&restored->header, format));
    const char *advice = restore_mirror_advice(restored);
    if (advice)
        tell(r, FINDING_NOTE, "%s", advice);
    advice = restore_version_advice(restored, r->above);
    if (advice)
        tell(r, FINDING_NOTE, "%s", advice);
    if (restored->header.detached)
        tell(r, FINDING_NOTE,
             "the cluster was a shard, and serves no keys until 'raftkv-ctl shard adopt' has "
             "returned it to its store; see raftkv-shards(7)");
    tell(r, FINDING_FACT, "start it: raftkv-node --data-dir %s --node-id NAME …", to);
    tell(r, FINDING_FACT,
         "do not give it --cluster; start the other members with empty data directories and "
         "--join");
}

static void found(const struct recovery *r, const struct data_directory *newest, const char *to,
                  const char *scratch)
{
    struct restored restored;
    struct err err = {};
    if (r->flaws > 0)
        tell(r, FINDING_UNKNOWN, "%s was not created because of the problems above", to);
    else if (copy_and_found(newest->in.shown, to, r->above, scratch, &restored, &err) != 0)
        tell(r, FINDING_UNKNOWN, "%s was not created: %s", to, err.text);
    else
        tell_founded(r, to, &restored);
}

/* ---- the whole recovery ---- */

static int recover(struct recovery r, const char *const *paths, const char *to, const char *scratch,
                   struct err *err)
{
    const size_t count = r.count;
    const struct finding_sink counted = {.tell = count_flaws, .self = &r};
    int code = to ? restore_refuse_data(to, err) : 0;
    for (size_t i = 0; i < count && code == 0; i++)
        code = data_dir_recognise(paths[i], err);
    if (code)
        return code;
    r.all = mem_calloc(count, sizeof(r.all[0]));
    for (size_t i = 0; i < count; i++)
        data_directory_look(&r.all[i], paths[i], scratch, &counted);
    data_compare(r.all, count, scratch, &counted);
    const struct data_directory *newest = find_newest(&r);
    if (newest->log.last == 0 && !any_unread(&r)) {
        tell(&r, FINDING_UNKNOWN, "there is no log to recover anything from");
    } else {
        tell_ends(&r);
        if (r.flaws == 0) {
            tell_newest(&r, newest);
            tell_loss(&r, newest);
            tell_known_loss(&r, newest);
            tell_uncommitted(&r, newest);
        } else {
            tell(&r, FINDING_FACT, "cannot tell which directory is the newest: %s", remedy(&r));
        }
        if (to)
            found(&r, newest, to, scratch);
        else if (r.accepts_loss && r.flaws > 0)
            tell(&r, FINDING_UNKNOWN, "no loss was accepted because of the problems above");
        else if (r.accepts_loss)
            data_accept_loss(r.all, count, r.sink);
    }
    for (size_t i = 0; i < count; i++)
        data_directory_release(&r.all[i]);
    mem_free(r.all);
    return 0;
}

int verify_recover(const char *const *paths, size_t count, const char *to, uint64_t above,
                   const char *scratch, const struct finding_sink *sink, struct err *err)
{
    const struct recovery r = {.sink = sink, .count = count, .above = above};
    return recover(r, paths, to, scratch, err);
}

int verify_accept_loss(const char *const *paths, size_t count, const char *scratch,
                       const struct finding_sink *sink, struct err *err)
{
    const struct recovery r = {.sink = sink, .count = count, .accepts_loss = true};
    return recover(r, paths, nullptr, scratch, err);
}

int verify_recover_salvaging(const char *path, const char *to, uint64_t above,
                             const struct salvage_options *options, const char *scratch,
                             const struct finding_sink *sink, struct err *err)
{
    const struct recovery r = {.sink = sink, .above = above};
    struct salvaged saved = {};
    char directory[PATH_MAX];
    struct restored restored;
    int code = to ? restore_refuse_data(to, err) : 0;
    if (code)
        return code;
    if (backup_has_log(path, directory))
        path = directory;
    code = verify_salvage(path, scratch, options, sink, &saved, err);
    if (code == ERR_USAGE || code == ERR_NOT_FOUND)
        return code;
    if (code != 0)
        tell(&r, code == ERR_CORRUPT ? FINDING_WRONG : FINDING_UNKNOWN, "%s", err->text);
    else if (to && restore_state_above(saved.file, to, above, &restored, err) != 0)
        tell(&r, FINDING_UNKNOWN, "%s was not created: %s", to, err->text);
    else if (to)
        tell_founded(&r, to, &restored);
    if (saved.incomplete)
        tell(&r, FINDING_LOST,
             "the salvage is incomplete; see the lines above that begin with 'dropped'");
    else if (code == 0)
        tell(&r, FINDING_LOSS, "the salvage has all the data that a recovery takes from %s", path);
    mem_free(saved.file);
    return 0;
}
