/*
 * Disk space accounting. This file computes how much may still be written, so that every
 * accepted write can be stored and the node can always restart.
 *
 * The next flush writes each buffered row twice (to the WAL, then to kv.db) and at worst one WAL page
 * per row. What is free beyond that is available to writes down to the reserve, and to deletes, together
 * with the ballast, down to the floor. The replica accounts for pending writes. Free space is measured
 * once a second, and after every few MiB of writes.
 */
#include <stdio.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/member/archives.h"
#include "lib/member/snapshots_internal.h"
#include "lib/policy/flush_progress.h"
#include "lib/policy/memtable_size.h"
#include "lib/replica/hand_over.h"
#include "lib/store/state/kv_link.h"

enum {
    SPACE_POLL_BYTES = 4 << 20, /* bytes written between two measurements */
    SPACE_POLL_ADDED = 1 << 20, /* the same for events and overflow pages */
    SPACE_PAGE = 4096,
    SPACE_FORMER_BYTES = 450, /* the largest former row in an event */
    SPACE_EVENT_BYTES = LIMIT_KEY_BYTES + SPACE_FORMER_BYTES, /* the rest of an event, at most */
    SPACE_FLUSH_SHARE = 6,      /* a memtable may have a row for this many free pages */
    SPACE_FLUSH_ROWS_MIN = 128, /* lower bound of the row limit on a small disk */
    /* No entry may use this space. It remains for terms, votes and a step of trimming. */
    SPACE_FLOOR = 3 << 19,
    SPACE_LOGIN_MARGIN = 1 << 20, /* see struct replica_margins */
    /* Each byte of kv.db's free pages beyond SPACE_KV_SLACK lowers the reserve by SPACE_KV_WEIGHT
     * bytes, because rows reuse them. The log and the WAL cannot, so the reserve and the ballast
     * together stay at least SPACE_RESERVE_MIN. */
    SPACE_KV_SLACK = 8 << 20,
    SPACE_KV_WEIGHT = 4,
    SPACE_RESERVE_MIN = 12 << 20,
    /* On a nearly full disk, the trailing log and a segment may each take this part of the free
     * space, within the two bounds that follow. The space is also measured after that much. */
    SPACE_SMALL_SHARE = 16,
    SPACE_LOG_MIN = 128 << 10,
    SPACE_LOG_SMALL = 1 << 20,
    /* Otherwise they may take a quarter of what lies above the reserve. */
    SPACE_LOG_SHARE = 4,
    SPACE_TIGHT = 48 << 20, /* with less space for writes, a single one may not fit */
    /* With less space for writes, the log's unused space is released sooner. */
    SPACE_SCARCE = 1 << 30,
    /* A bulk delete may change two pages for each key, which is this many times its size. But it
     * needs no more than this many times the whole state, and the WAL takes up to two of those. */
    SPACE_BULK_FACTOR = 128,
    SPACE_BULK_STATES = 3,
    SPACE_BULK_WAL_STATES = 2,
    SPACE_WAIT_US = 4000000, /* a trim, a flush and a compaction of the log free space by then */
    SPACE_LEAD_US = 3000000, /* for this long, a leader that can free space does not hand over */
    SPACE_CUTS_QUIET_US = 600000000,
};

struct space {
    /* Free bytes for the data directory, and the lesser of that and the free bytes for raft.db,
     * which may be a link to another disk. */
    uint64_t disk_free, least_free;
    uint64_t bulk_limit;                                        /* see replica_bulk_limit */
    uint64_t ballast_bytes, flusher_cpu_us, flusher_sampled_us; /* at the last space_poll() */
    uint64_t polled;        /* replica_written() at the last space_poll() */
    uint64_t added;         /* about how much the entries applied since then add to kv.db */
    raft_index flush_asked; /* one past the index of the last flush that was requested */
    bool memtables_grown;   /* they are larger than in a small store */
    uint64_t log_excess;    /* what the next compaction may free */
    uint64_t writes_soon, deletes_soon; /* the space after that compaction and the next flush */
    /* Writes wait for space until this time. It is 0 if none has been refused since the last one fitted. */
    uint64_t due_us;
    uint64_t seen_us;       /* when there last was space for writes */
    uint64_t busy_until_us; /* until then, much has been written lately */
    uint64_t cuts_told, cuts_quiet_us;
    bool full_told, small_told;
};

struct space *space_new(void)
{
    struct space *s = mem_zalloc(sizeof(*s));
    s->disk_free = UINT64_MAX;
    return s;
}

struct space_figures space_figures(const struct member *me)
{
    const struct space *s = me->space;
    return (struct space_figures){s->disk_free, s->least_free, s->deletes_soon, s->bulk_limit};
}

void space_measure_directory(struct member *me)
{
    data_dir_free_bytes(me->dir, &me->space->disk_free, nullptr);
}

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t above(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static uint64_t state_bytes(const struct machine_stats *m)
{
    return above(m->kv_bytes + m->kv_owed_bytes, m->kv_free_bytes) + m->write_buffer_bytes +
           m->overflow_bytes;
}

static uint64_t bulk_needs(struct member *me, const struct machine_stats *m)
{
    return min_u64(replica_bulk_charge(me->replica, m->bulk_size > 0),
                   min_u64(m->bulk_size * SPACE_BULK_FACTOR, SPACE_BULK_STATES * state_bytes(m)));
}

/* What a flush needs stays reserved while its WAL grows, so the limit allows for both. Otherwise a
 * leader would find itself without space in the middle of the flush. */
static void report_bulk(struct member *me, const struct machine_stats *m, uint64_t space)
{
    bool ample =
        space + bulk_needs(me, m) > (SPACE_BULK_STATES + SPACE_BULK_WAL_STATES) * state_bytes(m);
    me->space->bulk_limit = ample ? 0 : space / 2 / SPACE_BULK_FACTOR + 1;
    replica_bulk_limit(me->replica, raft_self(replica_raft(me->replica)), me->space->bulk_limit);
}

static void report_flush(struct member *me, const struct machine_stats *m, uint64_t now_us)
{
    struct space *s = me->space;
    const struct flush_sample sample = {.elapsed_us = now_us - s->flusher_sampled_us,
                                        .cpu_us = above(m->flusher_cpu_us, s->flusher_cpu_us),
                                        .bulk = m->bulk_size > 0,
                                        .throttled = m->flush_throttled};
    if (s->flusher_cpu_us > 0 && flush_is_busy(&sample))
        replica_flush_busy(me->replica, now_us);
    s->flusher_cpu_us = m->flusher_cpu_us;
    s->flusher_sampled_us = now_us;
    replica_flush_pending(me->replica, m->frozen > 0, now_us);
}

/* Returns the space that the next flush needs. Buffered rows need it twice, in the WAL and in
 * kv.db, but the WAL file keeps its allocation between flushes. Pages that a backup or a
 * snapshot copy keeps in the WAL use part of that allocation, and need space in kv.db as well.
 * Without that space the WAL could never be checkpointed, nor the log compacted.
 *
 * Each row also becomes an event, which repeats its key, a small value and the row
 * that it replaces, and which may change a page of the landmarks. Long keys take overflow pages
 * besides. Only pages that exist can be changed; the new ones are counted as growth. */
static uint64_t flush_needs(const struct machine_stats *m)
{
    uint64_t grown = m->write_buffer_bytes +
                     min_u64(m->write_buffer_bytes, m->write_buffer_rows * SPACE_EVENT_BYTES) +
                     m->write_buffer_rows * SPACE_FORMER_BYTES + m->overflow_bytes;
    uint64_t pages = 2 * (uint64_t)m->memtable_rows * SPACE_PAGE;
    uint64_t wal = grown + min_u64(pages, m->kv_bytes);
    return m->kv_owed_bytes + grown + above(m->wal_bytes + wal, m->kv_wal_space);
}

/* Returns the most by which so many rows enlarge kv.db through splits. Each may fall into a full page
 * or block, as all are after a copy, and a split turns two of those into three. */
static uint64_t split_bytes(const struct machine_stats *m, uint64_t rows)
{
    return min_u64(rows * SPACE_PAGE, m->kv_bytes / 2);
}

/* Requests an immediate flush up to the commit index. No further flush is requested until a
 * later entry has been applied. */
static void ask_flush(struct member *me)
{
    raft_index commit = raft_commit_index(replica_raft(me->replica));
    if (me->space->flush_asked <= replica_applied_index(me->replica)) {
        me->space->flush_asked = commit + 1;
        machine_end_at(me->machine, commit);
    }
}

/* A leader keeps what a member lacks that still follows, because it may have no space for a snapshot. */
static raft_index stored_by_all(const struct member *me, raft_index index)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_configuration *c = raft_configuration_latest(raft);
    for (uint32_t i = 0; i < c->count && raft_state(raft) == RAFT_LEADER; i++) {
        raft_id id = c->members[i].id;
        raft_index match = raft_match_index(raft, id);
        if (id != me->id && availability_answers(me, id) && match >= raft_snapshot_index(raft))
            index = min_u64(index, match);
    }
    return index;
}

/* Returns the size that segments of the log should have. A roll stops the log for about seven
 * syncs, so a slow disk gets larger segments. */
static uint64_t wanted_segment_bytes(const struct member *me, uint64_t now_us)
{
    constexpr uint64_t step_us = 8000;
    constexpr uint64_t steps_max = 8;
    const uint64_t steps = replica_sync_us(me->replica, now_us) / step_us;
    return log_segment_bytes_default * min_u64(max_u64(steps, 1), steps_max);
}

/* Limits the log that is kept before the checkpoint. That log only helps slow followers, so on a
 * small disk less is kept and the space goes to clients. The log can be compacted only after a
 * flush, and repeated writes to a few keys never fill a memtable, so a growing log also triggers
 * a flush. A segment frees nothing until all of it is compacted, and the one that an upgrade leaves may hold
 * the whole log. */
static void bound_log(struct member *me, const struct log_store_stats *log, uint64_t reserve,
                      raft_index shed, uint64_t now_us)
{
    struct space *s = me->space;
    uint64_t least =
        min_u64(max_u64(s->least_free / SPACE_SMALL_SHARE, SPACE_LOG_MIN), SPACE_LOG_SMALL);
    uint64_t share =
        max_u64(above(s->least_free + log->file_bytes, reserve) / SPACE_LOG_SHARE, least);
    uint64_t keep = min_u64(MEMBER_TRAILING_BYTES, share);
    uint64_t segment = max_u64(above(s->least_free, reserve) / SPACE_LOG_SHARE, least);
    segment = min_u64(segment, wanted_segment_bytes(me, now_us));
    bool pinned = above(log->file_bytes, share) > 2 * segment;
    s->log_excess = above(log->file_bytes, keep);
    disk_segment_bytes(me->disk, (uint32_t)segment);
    if (shed == 0 && pinned)
        shed = stored_by_all(me, log->oldest_end);
    replica_drop_trailing(me->replica, shed);
    replica_set_trailing_bytes(me->replica, keep, now_us);
    /* ask_flush ends the memtable early. With large memtables, the log of a full write buffer must stay below this limit. */
    const uint64_t ahead_max =
        s->memtables_grown ? max_u64(keep / 2, 2 * me->options.write_buffer_bytes) : keep / 2;
    if (replica_log_ahead(me->replica) > ahead_max || (pinned && share == least))
        ask_flush(me);
}

/* Returns what the log may take for archives, given the space for writes. It is never the reason why a copy of the state,
 * with which kv.db shrinks, does not fit. */
static uint64_t hold_space(uint64_t space, const struct machine_stats *m,
                           const struct log_store_stats *log)
{
    const uint64_t whole = space + log->file_bytes, share = whole / SPACE_LOG_SHARE;
    if (space < SPACE_TIGHT)
        return 0;
    return whole > state_bytes(m) ? min_u64(share, whole - state_bytes(m)) : share;
}

static void say_changes(struct member *me, enum peer_space before)
{
    struct space *s = me->space;
    enum peer_space now = replica_space(me->replica);
    if (before == PEER_SPACE && now != PEER_SPACE && !s->full_told) {
        log_warn("disk nearly full",
                 "free=%llu what=\"writes are refused until disk space is freed\"",
                 (unsigned long long)s->least_free);
        s->full_told = true;
    } else if (s->full_told && now == PEER_SPACE &&
               s->least_free > 2 * (uint64_t)MEMBER_DISK_RESERVE) {
        log_info("disk has room again", "free=%llu", (unsigned long long)s->least_free);
        s->full_told = false;
    }
}

static void say_cuts(struct member *me, uint64_t now_us)
{
    struct space *s = me->space;
    struct replica_stats stats;
    replica_stats(me->replica, &stats);
    if (stats.history_cuts == s->cuts_told || now_us < s->cuts_quiet_us)
        return;
    s->cuts_told = stats.history_cuts;
    s->cuts_quiet_us = now_us + SPACE_CUTS_QUIET_US;
    log_warn("history shortened",
             "free=%llu what=\"a member lacks the disk space to keep the whole history; "
             "watches and reads of earlier versions may fail as compacted\"",
             (unsigned long long)s->least_free);
}

static void say_small(struct member *me)
{
    uint64_t whole = data_dir_disk_bytes(me->dir);
    if (!me->space->small_told && whole <= MEMBER_DISK_RESERVE) {
        me->space->small_told = true;
        log_warn("disk too small",
                 "bytes=%llu what=\"writes are refused unless %u MiB stay free; move %s to a "
                 "larger file system\"",
                 (unsigned long long)whole, MEMBER_DISK_RESERVE >> 20, data_dir_path(me->dir));
    }
}

/* Measures the free space for the state. A linked state may lie on a fuller disk than the data
 * directory. */
static int free_for_state(const struct member *me, uint64_t *bytes)
{
    const int code = data_dir_free_bytes(me->dir, bytes, nullptr);
    if (code == 0)
        *bytes = min_u64(*bytes, kv_link_free_bytes(me->dir, me->kv_generation));
    return code;
}

/* Limits the rows of a memtable according to the free space. Small writes may arrive much faster
 * than the space is measured, and each may dirty several pages. Space is reserved for the splits of
 * only one memtable, so each must fit into what the splits of those before it may leave. */
void space_memtables(struct member *me)
{
    struct machine_stats m;
    uint64_t free_bytes;
    machine_stats(me->machine, &m);
    const struct state_options *usual = machine_state_options(me->machine);
    struct memtable_facts facts = {.usual_rows = usual->memtable_rows_max,
                                   .usual_bytes = usual->memtable_bytes_max,
                                   .keys_per_row = tuning_default.memtable_keys_per_row,
                                   .keys = m.keys,
                                   .disk_rows = usual->memtable_rows_max,
                                   .write_buffer_ceiling = me->options.write_buffer_ceiling};
    if (free_for_state(me, &free_bytes) == 0) {
        const uint64_t space = above(free_bytes, split_bytes(&m, m.write_buffer_rows));
        facts.disk_rows = max_u64(space / (SPACE_FLUSH_SHARE * SPACE_PAGE), SPACE_FLUSH_ROWS_MIN);
    }
    const struct memtable_size size = memtable_size_for(&facts);
    me->space->memtables_grown = size.rows > facts.usual_rows;
    if (me->space->memtables_grown)
        MARK(MEMTABLE_GROWN);
    machine_rows(me->machine, size.rows);
    me->options.write_buffer_bytes =
        max_u64(me->options.write_buffer_bytes, size.write_buffer_bytes);
    if (member_has_replica(me))
        replica_grow_write_buffer(me->replica, me->options.write_buffer_bytes, clock_now_us());
}

void space_start(struct member *me)
{
    uint64_t free_bytes;
    data_dir_ask_quota(me->dir);
    if (data_dir_free_bytes(me->dir, &free_bytes, nullptr) != 0)
        return;
    free_bytes = min_u64(free_bytes, data_dir_log_free_bytes(me->dir));
    if (free_bytes < MEMBER_BALLAST && data_dir_ballast_drop(me->dir)) {
        log_warn("disk full",
                 "free=%llu what=\"deleted the ballast file to free space for startup\"",
                 (unsigned long long)free_bytes);
    }
}

/* Returns the free space below which writes are refused. */
static uint64_t reserve_of(const struct member *me, const struct machine_stats *m)
{
    uint64_t reused = SPACE_KV_WEIGHT * above(m->kv_free_bytes, SPACE_KV_SLACK);
    return max_u64(above(MEMBER_DISK_RESERVE, reused),
                   max_u64(above(SPACE_RESERVE_MIN, me->space->ballast_bytes), SPACE_FLOOR));
}

/* Returns whether accepted entries, which need `bytes`, depend on the ballast's space. */
static bool wants_ballast(const struct member *me, uint64_t bytes)
{
    return me->space->ballast_bytes > 0 && bytes > above(me->space->least_free, SPACE_FLOOR);
}

void space_poll(struct member *me, uint64_t now_us)
{
    struct space *s = me->space;
    struct machine_stats m;
    struct disk_stats d;
    if (free_for_state(me, &s->disk_free) != 0)
        return;
    uint64_t log_free = data_dir_log_free_bytes(me->dir);
    s->least_free = min_u64(s->disk_free, log_free);
    if (!member_has_replica(me))
        return;
    /* It is read after the free space, so that a deletion in between is not counted twice. */
    s->ballast_bytes = ballast_to_come(me->ballast) > 0 ? 0 : data_dir_ballast_bytes(me->dir);
    space_memtables(me);
    machine_stats(me->machine, &m);
    disk_stats(me->disk, &d);
    enum peer_space before = replica_space(me->replica);
    s->polled = replica_written(me->replica);
    s->added = 0;
    replica_state_bytes(me->replica, state_bytes(&m));
    bool fails = d.full || m.flush_failing;
    uint64_t needed = flush_needs(&m) + bulk_needs(me, &m);
    uint64_t reserve = reserve_of(me, &m), ballast = s->ballast_bytes;
    bool wanted = d.full || wants_ballast(me, needed + replica_reserved_space(me->replica));
    ballast_keep(me, above(s->least_free, reserve + needed), wanted, fails);
    reserve += ballast_to_come(me->ballast);
    uint64_t left = min_u64(above(s->disk_free + ballast, needed), log_free + ballast);
    /* Splits add their pages to the WAL and to kv.db. They may use half of the reserve. */
    uint64_t splits = above(2 * split_bytes(&m, m.memtable_rows), reserve / 2);
    uint64_t space =
        ballast_space_is_gone(me->ballast) ? 0 : above(left, ballast + reserve + splits);
    /* A failing write overrides the file system's figure. A flush that is due only makes deletes wait. */
    s->deletes_soon = fails ? 0 : above(s->least_free + ballast + s->log_excess, SPACE_FLOOR);
    uint64_t deletes = s->deletes_soon == 0 ? 0 : max_u64(above(left, SPACE_FLOOR), 1);
    replica_set_margins(
        me->replica,
        (struct replica_margins){.puts = ballast + max_u64(reserve / 8 * 5, SPACE_LOGIN_MARGIN),
                                 .awaited_puts = SPACE_LOGIN_MARGIN,
                                 .logins = SPACE_LOGIN_MARGIN});
    /* A copy of kv.db counts as free space, and is deleted before less than this is really left. */
    machine_room(me->machine, (int64_t)s->disk_free - (int64_t)(needed + MEMBER_DISK_RESERVE / 2));
    report_bulk(me, &m, space);
    report_flush(me, &m, now_us);
    if (space > 0)
        s->seen_us = now_us;
    /* A transfer would refuse the writes that wait, and the next leader would be as short of space. */
    bool frees = s->least_free + s->log_excess > reserve && now_us < s->seen_us + SPACE_LEAD_US;
    replica_expect_space(me->replica, frees && !fails);
    replica_disk_space(me->replica, space, deletes, now_us);
    disk_scarce(me->disk, space < SPACE_SCARCE);
    /* The log retained for a snapshot's receiver may take half of the space that was free. */
    replica_log_space(me->replica, above(s->least_free, MEMBER_DISK_RESERVE));
    archives_set_space(me->archives, hold_space(space, &m, &d.log));
    bound_log(me, &d.log, reserve, max_u64(defragment_shed(me, &m), heal_log_shed(me)), now_us);
    s->writes_soon = above(s->least_free + s->log_excess, reserve);
    bool tight = space < SPACE_TIGHT && needed > space;
    if ((tight || replica_space(me->replica) != PEER_SPACE) && m.write_buffer_rows > 0)
        ask_flush(me); /* the flush releases the space that is reserved for it */
    say_small(me);
    say_cuts(me, now_us);
    say_changes(me, before);
}

/* What other members can free is not known, but they free little unless much has been written lately. */
static bool others_may_free(const struct member *me, uint64_t now_us)
{
    return replica_others_have_space(me->replica, false) || now_us < me->space->busy_until_us;
}

bool member_awaits_space(struct member *me, uint64_t bytes, bool deletes, uint64_t since_us,
                         uint64_t now_us)
{
    struct space *s = me->space;
    if (deletes)
        return now_us < since_us + SPACE_WAIT_US && s->deletes_soon / REPLICA_COPIES > bytes &&
               replica_others_have_space(me->replica, true);
    if (s->due_us == 0)
        s->due_us = now_us + SPACE_WAIT_US;
    if (now_us >= min_u64(s->due_us, since_us + SPACE_WAIT_US) ||
        s->writes_soon / REPLICA_COPIES <= bytes || !others_may_free(me, now_us))
        return false;
    ask_flush(me);
    return true;
}

void member_measure_space(struct member *me)
{
    if (!member_paused(me))
        space_poll(me, clock_now_us());
}

void member_found_space(struct member *me)
{
    me->space->due_us = 0;
}

void space_iterate(struct member *me, uint64_t now_us)
{
    defragment_iterate(me, now_us);
    if (replica_written(me->replica) - me->space->polled >= SPACE_POLL_BYTES) {
        me->space->busy_until_us = now_us + 2 * (uint64_t)SPACE_WAIT_US;
        space_poll(me, now_us);
    }
    if (!ballast_is_busy(me->ballast) && wants_ballast(me, replica_reserved_space(me->replica)))
        space_poll(me, now_us);
}

void space_applied(struct member *me, const struct machine_apply *a, uint64_t now_us)
{
    struct space *s = me->space;
    s->added += a->added_rows * SPACE_FORMER_BYTES + a->added_overflow_bytes;
    /* On a nearly full disk, the pages that small entries change in the log and in kv.db matter too. */
    bool is_tight = s->least_free < 2 * (uint64_t)SPACE_RESERVE_MIN;
    s->added += is_tight ? 2 * (a->added_rows + 1) * SPACE_PAGE : 0;
    if (s->added >= min_u64(SPACE_POLL_ADDED, s->least_free / SPACE_SMALL_SHARE))
        space_poll(me, now_us);
}

void space_tick(struct member *me, uint64_t now_us)
{
    struct disk_stats d;
    disk_stats(me->disk, &d);
    if (d.full && replica_space(me->replica) != PEER_SPACE_NONE)
        space_poll(me, now_us);
}
