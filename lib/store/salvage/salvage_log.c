/*
 * Collects the entries of a damaged log. Each has a checksum that covers its index and term, so an entry that is
 * missing between two others is evident, and the structure of the files matters only for the end of the log.
 */
#include <bsd/sys/endian.h>
#include <inttypes.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/store/log/log_end.h"
#include "lib/store/log/log_store_internal.h"
#include "lib/store/salvage/stage_internal.h"
#include "lib/store/sqlite/wal_scan.h"

#define LOG_FILE "raft.db"

enum { TREE_LOG, TREE_META };
static const struct tree trees[] = {
    [TREE_LOG] = {"log", {"riiib"}, .checked = true},
    [TREE_META] = STAGE_META_TREE,
    {},
};

enum { SEGMENT_BYTES = 16 }; /* in the row `segments`; see log_segments.h */

struct reading {
    const struct salvage_sink *sink;
    struct salvaged_log *log;
    struct log_dir home;
    struct buf segments; /* empty if the list is lost */
    struct err *err;
    /* The rest describes the file that is being read. */
    raft_index first, end; /* it supplies the entries from the first up to the second */
    raft_index previous, highest, before_hole;
    bool has_hole;
};

static void entry_store(struct salvage_stage *s, const struct entry *e)
{
    /* An entry that was replaced nearly always has a lower term than its replacement. */
    sqlite3_stmt *st =
        stage_statement(s, "INSERT INTO log VALUES(?1, ?2, ?3, ?4, ?5) ON CONFLICT(idx) DO UPDATE "
                           "SET term=?2, kind=?3, crc=?4, data=?5 WHERE term<?2");
    if (!st)
        return;
    sq_bind_u64(st, 1, e->index);
    sq_bind_u64(st, 2, e->term);
    sq_bind_u64(st, 3, e->kind);
    sq_bind_u64(st, 4, e->crc);
    sq_bind_bytes(st, 5, slice_of(e->data, e->size));
    stage_step(s, st);
}

static void take_hole(void *self)
{
    struct reading *r = self;
    r->has_hole = true;
    if (r->before_hole < r->previous)
        r->before_hole = r->previous;
}

static void take_fragment(void *self)
{
    ((struct reading *)self)->previous = 0;
}

static void take_row(void *self, const struct record *record)
{
    struct reading *r = self;
    struct log_row row = {};
    struct err why = {};
    sqlite3_stmt *st = stage_statement(r->log->stage, "SELECT ?1, ?2, ?3, ?4, ?5");
    if (st && record->whole)
        record_bind(record, st);
    if (!record->whole || !stage_step(r->log->stage, st) || log_row_decode(st, &row, &why) != 0)
        take_hole(r);
    for (size_t i = 0; i < row.count; i++) {
        r->previous = row.entries[i]->index;
        if (r->highest < r->previous)
            r->highest = r->previous;
        if (r->previous > r->log->base && r->previous >= r->first && r->previous < r->end)
            entry_store(r->log->stage, row.entries[i]);
    }
    log_row_release(&row);
    sqlite3_reset(st);
}

static void meta_read(struct reading *r, struct trees *t)
{
    struct salvaged_log *log = r->log;
    struct salvage_stage *s = log->stage;
    struct slice list;
    log->complete = stage_meta(s, t, TREE_META); /* compacted rows may never have been committed */
    if (!log->complete)
        inspect_tell(&r->sink->in, FINDING_NOTE, LOG_FILE, "table meta is damaged");
    log->kv_generation = stage_number(s, "kv_generation");
    log->base = stage_number(s, "snapshot_index");
    log->removed = stage_number(s, "removed") > 0;
    log->acknowledged = stage_number(s, "owes_index");
    if (s->code == 0 && sq_meta_digest(&s->meta, "cluster_id", &log->cluster_id, nullptr) != 0)
        log->cluster_id = (struct digest){};
    if (s->code == 0 && sq_meta_bytes(&s->meta, "segments", &list, nullptr) == 0)
        buf_append(&r->segments, list.data, list.len - list.len % SEGMENT_BYTES);
}

/* Sets the range that a segment supplies, or raft.db if `id` is 0. */
static void range_find(struct reading *r, uint64_t id)
{
    r->first = 0;
    r->end = r->segments.len == 0 ? UINT64_MAX : 0;
    for (size_t at = 0; at < r->segments.len; at += SEGMENT_BYTES) {
        const uint8_t *pair = r->segments.data + at;
        const bool is_last = at + SEGMENT_BYTES == r->segments.len;
        if (is_last ? id == 0 : id == le64dec(pair)) {
            r->first = le64dec(pair + 8);
            r->end = is_last ? UINT64_MAX : le64dec(pair + SEGMENT_BYTES + 8);
        }
    }
}

static int file_read(struct reading *r, const char *name, uint64_t id)
{
    struct pages pages;
    int code = pages_open(&pages, r->sink->in.copy, name, false, WAL_ALL, r->err);
    struct trees *t = code == 0 ? trees_new(&pages, trees) : nullptr;
    if (t && id == 0)
        meta_read(r, t);
    range_find(r, id);
    r->highest = r->before_hole = 0;
    r->has_hole = false;
    if (t && r->end > 0)
        trees_walk(t, TREE_LOG, &(struct tree_visitor){take_row, take_hole, take_fragment, r});
    if (r->has_hole || pages.wal_damaged)
        inspect_tell(&r->sink->in, FINDING_NOTE, name, "%s is missing or damaged",
                     pages.wal_damaged ? "a part of its WAL" : "a part of the log");
    if (id == 0)
        r->log->open_end = pages.wal_damaged || (r->has_hole && r->before_hole >= r->highest);
    trees_free(t);
    pages_close(&pages);
    return pages.code;
}

static int segment_read(void *reading, const char *name)
{
    const char *suffix;
    const uint64_t id = log_segment_parse(LOG_FILE, name, &suffix);
    return id > 0 && *suffix == '\0' ? file_read(reading, name, id) : 0;
}

static void end_find(struct reading *r)
{
    struct salvaged_log *log = r->log;
    struct salvage_stage *s = log->stage;
    sqlite3_stmt *st = stage_statement(s, "SELECT max(idx), term, count(*) FROM log");
    if (stage_step(s, st)) {
        log->last = sq_column_u64(st, 0);
        log->last_term = sq_column_u64(st, 1);
        log->complete &= log->last > 0 && sq_column_u64(st, 2) == log->last;
    }
    if (log->last == 0) {
        log->last = log->base;
        log->last_term = stage_number(s, "snapshot_term");
    }
    if (log->last_term > stage_number(s, "owes_term"))
        log->acknowledged = 0;
    const uint64_t term = stage_number(s, "term");
    const struct log_end found = {stage_number(s, "member_id"), term ? term : log->last_term,
                                  log->last};
    /* The segments have every entry before the first of raft.db. */
    range_find(r, 0);
    const raft_index marks[] = {log_end_lost(r->sink->in.copy, found), r->first - (r->first > 0)};
    for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++)
        if (log->acknowledged < marks[i])
            log->acknowledged = marks[i];
}

int salvage_log_read(const struct salvage_sink *sink, struct salvaged_log *log, struct err *err)
{
    struct data_dir *dir = sink->in.copy;
    struct reading r = {.sink = sink, .log = log, .err = err};
    struct log_facts facts = {};
    struct wal_scan scan;
    unsigned restored;
    *log = (struct salvaged_log){
        .stage = stage_new(dir, "salvaged-log",
                           "CREATE TABLE log(idx INTEGER PRIMARY KEY, term, kind, crc, data)")};
    buf_init(&r.segments, LIMIT_VALUE_BYTES_CEILING);
    /* If one of these fails because of damage, the reading of the files shows that. */
    if (log_dir_open(dir, &r.home, nullptr) == 0)
        log_dir_settle(&r.home, nullptr);
    log_inspect_wal_presence(dir, &facts, nullptr);
    log_wal_restore(dir, &scan, &restored, nullptr);
    int code = file_read(&r, LOG_FILE, 0);
    if (code == 0)
        code = data_dir_each(dir, segment_read, &r, err);
    if (facts.lacks_wal)
        inspect_tell(&sink->in, FINDING_NOTE, LOG_FILE "-wal", "the file is missing");
    log->open_end |= facts.lacks_wal;
    end_find(&r);
    log_dir_close(&r.home);
    buf_release(&r.segments);
    return stage_result(log->stage, code, err);
}

int salvage_log_entry(struct salvaged_log *log, raft_index index, struct entry **out,
                      struct err *err)
{
    struct log_row row = {};
    sqlite3_stmt *st = stage_statement(log->stage, LOG_ROWS_FROM);
    if (st)
        sq_bind_u64(st, 1, index);
    if (!stage_step(log->stage, st))
        return log->stage->code != 0 ? stage_result(log->stage, 0, err) : ERR_NOT_FOUND;
    int code = log_row_decode(st, &row, err);
    if (code == 0)
        *out = entry_ref(row.entries[0]);
    log_row_release(&row);
    return code;
}

void salvage_log_release(struct salvaged_log *log)
{
    stage_free(log->stage);
    log->stage = nullptr;
}
