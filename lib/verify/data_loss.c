/* Signs that data directories lack writes that were acknowledged, although no file is damaged, and accepting that loss. */
#include <inttypes.h>

#include "lib/store/log/log_store.h"
#include "lib/verify/data_internal.h"

/* Whether the log ends before the given entry, compared as in an election (§3.6.1). */
static bool ends_before(const struct data_directory *d, raft_term term, raft_index index)
{
    raft_term last_term = data_term_at(d, d->log.last);
    return last_term != term ? last_term < term : d->log.last < index;
}

void data_note_loss(const struct data_directory *d)
{
    const struct log_facts *f = &d->log;
    if (f->lacks_wal)
        inspect_tell(&d->in, FINDING_NOTE, "raft.db-wal",
                     "missing, although raft.db was last used with one. Unless sqlite3 has merged "
                     "it, the entries after %" PRIu64 " are in that file: copy it, too. Where "
                     "raft.db was a symbolic link, it is beside the link's target",
                     f->last);
    if (f->empty_wal)
        inspect_tell(
            &d->in, FINDING_NOTE, "raft.db-wal",
            "empty. A node that was killed before its first write to it leaves such a file, but "
            "so does sqlite3 in a copy that was made without it. If this directory is a "
            "copy, look in the original for entries after %" PRIu64,
            f->last);
    if (f->lost_end)
        inspect_tell(
            &d->in, FINDING_NOTE, "raft.db-end",
            "entry %" PRIu64 " was acknowledged, but the log ends at %" PRIu64
            ". The node does not start until raft.db-wal is restored, or this file is deleted",
            f->lost_end, f->last);
    if (f->hard.lost_index > 0 && ends_before(d, f->hard.lost_term, f->hard.lost_index))
        inspect_tell(&d->in, FINDING_NOTE, "raft.db",
                     "this directory was rolled back to an older copy: %s had acknowledged entries "
                     "up to %" PRIu64 ", but this log ends at %" PRIu64,
                     f->name, f->hard.lost_index, f->last);
}

static bool any_has(const struct data_directory *all, size_t count, raft_term term,
                    raft_index index)
{
    for (size_t i = 0; i < count; i++)
        if (!ends_before(&all[i], term, index))
            return true;
    return false;
}

bool data_tell_owed(const struct data_directory *all, size_t count, enum finding kind,
                    const struct finding_sink *sink)
{
    const struct log_facts *most = nullptr;
    for (size_t i = 0; i < count; i++) {
        const struct log_facts *f = &all[i].log;
        if (f->hard.lost_index > (most ? most->hard.lost_index : 0) &&
            !any_has(all, count, f->hard.lost_term, f->hard.lost_index))
            most = f;
    }
    if (!most)
        return false;
    data_tell(sink, FINDING_FACT,
              "entries up to %" PRIu64 " were acknowledged by %s, and the last of them are in none "
              "of these directories. Keep the disks of the other members: the leader of term "
              "%" PRIu64 " had them. To go on without them, use recover --accept-loss, or "
              "--write if no majority of the members is left",
              most->hard.lost_index, most->name, most->hard.lost_term);
    data_tell(sink, kind,
              "acknowledged writes are missing: no directory has the log up to entry %" PRIu64,
              most->hard.lost_index);
    return true;
}

/* ---- accepting the loss ---- */

/* Clears the record of lost entries in a directory's log. The record is compared first, because the
 * directory has been unlocked since it was inspected, so its node may have run meanwhile. */
static int forget_lost_entries(const struct data_directory *d, struct err *err)
{
    struct data_dir *dir = nullptr;
    struct log_store *log = nullptr;
    struct log_store_state state;
    int code = data_dir_open(d->in.shown, &dir, err);
    code = code ? code : log_store_open(dir, nullptr, &log, &state, err);
    if (code == 0 && (state.hard.lost_term != d->log.hard.lost_term ||
                      state.hard.lost_index != d->log.hard.lost_index))
        code = err_set(err, ERR_CONFLICT, "its node has run meanwhile; run this again");
    if (code == 0) {
        struct log_write write = {.hard_state = true, .hard = state.hard};
        write.hard.lost_term = write.hard.lost_index = 0;
        code = log_store_write(log, &write, 1, err);
    }
    if (log) {
        const int closed = log_store_close(log, code ? nullptr : err);
        code = code ? code : closed;
    }
    if (dir)
        data_dir_close(dir);
    return code;
}

void data_accept_loss(const struct data_directory *all, size_t count,
                      const struct finding_sink *sink)
{
    bool any = false;
    for (const struct data_directory *d = all; d < all + count; d++) {
        const struct raft_hard_state *hard = &d->log.hard;
        struct err err = {};
        if (hard->lost_index == 0 || !ends_before(d, hard->lost_term, hard->lost_index))
            continue;
        any = true;
        if (any_has(all, count, hard->lost_term, hard->lost_index))
            data_tell(sink, FINDING_FACT,
                      "%s was not changed, because another of these directories has the entries "
                      "that it has lost. Start the members, and it receives them again",
                      d->in.shown);
        else if (forget_lost_entries(d, &err) != 0)
            data_tell(sink, FINDING_UNKNOWN, "%s: the loss was not accepted: %s", d->in.shown,
                      err.text);
        else
            data_tell(sink, FINDING_FACT,
                      "%s: the loss is accepted, so %s votes and campaigns without the entries up "
                      "to %" PRIu64 ". Start the members again",
                      d->in.shown, d->log.name, hard->lost_index);
    }
    if (!any)
        data_tell(sink, FINDING_FACT,
                  "nothing was changed, because none of these directories waits for entries that "
                  "it has lost");
}
