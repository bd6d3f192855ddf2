/*
 * Inspects raft.db. Unlike log_store_start, which stops at the first problem, this reports all
 * of them.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/mem.h"
#include "lib/store/inspect_internal.h"
#include "lib/store/log/log_store_internal.h"
#include "lib/store/sqlite/wal_scan.h"

#define FILE_NAME "raft.db"

struct look {
    const struct inspection *in;
    struct log_facts *facts;
    void (*entry)(void *self, const struct entry *e);
    void *self;
    sqlite3 *db;
    struct log_dir home;
    char file[LOG_NAME_BYTES]; /* whose rows are being read */
    raft_index end;            /* that file supplies the entries before this one */
    bool gap;                  /* an entry after the base was missing or damaged */
    raft_index expected;       /* the index that the next row should have */
    raft_term before;          /* the term of the previous entry */
    unsigned told;             /* number of bad rows so far */
    unsigned noted;            /* the same for compacted rows of segments */
};

/* ---- rows of meta ---- */

static const char *const meta_names[] = {"member_id",
                                         "name",
                                         "cluster_id",
                                         "term",
                                         "vote",
                                         "removed",
                                         "owes_term",
                                         "owes_index",
                                         "snapshot_index",
                                         "snapshot_term",
                                         "kv_generation",
                                         "snapshot_membership",
                                         "snapshot_membership_index",
                                         "segments",
                                         nullptr};

static bool told_ok(struct look *l, int code, const struct err *err)
{
    if (code)
        inspect_tell_failure(l->in, err);
    return code == 0;
}

static void meta_u64(struct look *l, struct sq_meta *meta, const char *name, uint64_t *out,
                     unsigned fact)
{
    struct err err = {};
    if (told_ok(l, sq_meta_u64(meta, name, out, &err), &err))
        l->facts->has |= fact;
}

static void meta_name(struct look *l, struct sq_meta *meta)
{
    struct slice bytes = {};
    struct err err = {};
    if (!told_ok(l, sq_meta_bytes(meta, "name", &bytes, &err), &err))
        return;
    if (member_name_valid((const char *)bytes.data, bytes.len)) {
        memcpy(l->facts->name, bytes.data, bytes.len);
        l->facts->has |= LOG_HAS_NAME;
    } else {
        inspect_tell(l->in, FINDING_WRONG, FILE_NAME,
                     "row 'name' of table meta is not a valid node name");
    }
}

static void meta_base(struct look *l, struct sq_meta *meta)
{
    struct log_facts *f = l->facts;
    struct slice bytes = {};
    struct err err = {};
    uint64_t membership_index = 0;
    bool good = told_ok(l, sq_meta_u64(meta, "snapshot_index", &f->base, &err), &err);
    good = told_ok(l, sq_meta_u64(meta, "snapshot_term", &f->base_term, &err), &err) && good;
    good =
        told_ok(l, sq_meta_u64(meta, "snapshot_membership_index", &membership_index, &err), &err) &&
        good;
    if (!told_ok(l, sq_meta_bytes(meta, "snapshot_membership", &bytes, &err), &err))
        return;
    int code = membership_decode(bytes, membership_index, &f->base_membership, &err);
    if (code) {
        inspect_tell(l->in, FINDING_WRONG, FILE_NAME, "row 'snapshot_membership' of table meta: %s",
                     err.text);
        return;
    }
    if (good)
        f->has |= LOG_HAS_BASE;
}

static void meta_read(struct look *l)
{
    struct sq_meta meta;
    struct err err = {};
    struct log_facts *f = l->facts;
    if (!told_ok(l, sq_meta_open(&meta, l->db, &err), &err))
        return;
    meta_u64(l, &meta, "member_id", &f->member_id, LOG_HAS_MEMBER_ID);
    meta_name(l, &meta);
    if (told_ok(l, sq_meta_digest(&meta, "cluster_id", &f->cluster_id, &err), &err))
        f->has |= LOG_HAS_CLUSTER;
    meta_u64(l, &meta, "term", &f->hard.term, LOG_HAS_TERM);
    meta_u64(l, &meta, "vote", &f->hard.vote, LOG_HAS_VOTE);
    meta_u64(l, &meta, "removed", &f->hard.removed, LOG_HAS_REMOVED);
    meta_u64(l, &meta, "kv_generation", &f->kv_generation, LOG_HAS_GENERATION);
    told_ok(l, sq_meta_u64_or_0(&meta, "owes_term", &f->hard.lost_term, &err), &err);
    told_ok(l, sq_meta_u64_or_0(&meta, "owes_index", &f->hard.lost_index, &err), &err);
    meta_base(l, &meta);
    sq_meta_close(&meta);
    inspect_meta_names(l->in, l->db, FILE_NAME, meta_names);
}

/* Checks that the meta rows are consistent with each other. */
static void meta_judge(const struct look *l)
{
    const struct log_facts *f = l->facts;
    const struct inspection *in = l->in;
    if ((f->has & LOG_HAS_MEMBER_ID) && f->member_id == 0)
        inspect_tell(in, FINDING_WRONG, FILE_NAME, "table meta: the member id is 0");
    if ((f->has & LOG_HAS_GENERATION) && f->kv_generation == 0)
        inspect_tell(in, FINDING_WRONG, FILE_NAME,
                     "table meta: the generation of the state file is 0");
    if ((f->has & LOG_HAS_TERM) && (f->has & LOG_HAS_VOTE) && f->hard.term == 0 &&
        f->hard.vote != 0)
        inspect_tell(in, FINDING_WRONG, FILE_NAME,
                     "table meta: a vote for %016" PRIx64 " is recorded in term 0", f->hard.vote);
    if (!(f->has & LOG_HAS_BASE))
        return;
    const struct raft_configuration *c = &f->base_membership.configuration;
    if ((f->base == 0) != (f->base_term == 0) || (f->base == 0) != (c->count == 0) ||
        c->index > f->base)
        inspect_tell(
            in, FINDING_WRONG, FILE_NAME,
            "table meta: the start of the log is inconsistent: it begins after entry %" PRIu64
            " of term %" PRIu64 ", with %" PRIu32 " members from entry %" PRIu64,
            f->base, f->base_term, c->count, c->index);
    if ((f->has & LOG_HAS_TERM) && f->base_term > f->hard.term)
        inspect_tell(in, FINDING_WRONG, FILE_NAME,
                     "table meta: the log begins after an entry of term %" PRIu64
                     ", but the current term is only %" PRIu64,
                     f->base_term, f->hard.term);
}

/* ---- the log ---- */

static void wrong_row(struct look *l, raft_index index, const char *what)
{
    l->facts->whole = false;
    if (l->told++ < INSPECT_FINDINGS_MAX)
        inspect_tell(l->in, FINDING_WRONG, l->file, "table log, row %" PRIu64 ": %s", index, what);
    else if (l->told == INSPECT_FINDINGS_MAX + 1)
        inspect_tell(l->in, FINDING_WRONG, l->file,
                     "table log: more rows are wrong, but are not listed");
}

static int payload_check(const struct entry *e, struct err *err)
{
    struct slice data = slice_of(e->data, e->size);
    struct command c;
    struct membership m;
    switch (e->kind) {
    case RAFT_NORMAL: return command_decode(data, &c, err);
    case RAFT_CONFIGURATION: return membership_decode(data, e->index, &m, err);
    case RAFT_NOOP: return e->size ? err_set(err, ERR_CORRUPT, "a no-op entry has a payload") : 0;
    }
    return err_set(err, ERR_CORRUPT, "unknown kind of entry");
}

/* Checks the index and term of an entry after the base. Returns false if a gap precedes it. */
static bool place_check(struct look *l, const struct entry *e)
{
    const struct log_facts *f = l->facts;
    struct err why;
    if (e->index > l->expected) {
        err_set(&why, ERR_CORRUPT, "missing; the next row is %" PRIu64, e->index);
        wrong_row(l, l->expected, why.text);
    }
    if (e->term < l->before || ((f->has & LOG_HAS_TERM) && e->term > f->hard.term)) {
        err_set(&why, ERR_CORRUPT,
                "term %" PRIu64 " is not between that of the previous entry, %" PRIu64
                ", and the current term, %" PRIu64,
                e->term, l->before, f->hard.term);
        wrong_row(l, e->index, why.text);
    }
    if (e->term > l->before)
        l->before = e->term;
    bool next = e->index == l->expected;
    l->expected = e->index + 1;
    return next;
}

/* Reports a damaged row, which is only a note if the row is compacted and lies in a segment. A
 * start that drops damage leaves it in a segment which also has later entries. If the damage is in
 * a row's key, the entries that it hides are reported as missing, because the end of a segment is
 * known. */
static void damaged(struct look *l, raft_index index, const struct err *err)
{
    if (index <= l->facts->base && l->end != UINT64_MAX) {
        if (l->noted++ < INSPECT_FINDINGS_MAX)
            inspect_tell(l->in, FINDING_NOTE, l->file,
                         "table log, row %" PRIu64 " is damaged, but no longer part of the log",
                         index);
        return;
    }
    wrong_row(l, index, err->text);
    if (index >= l->expected)
        l->expected = index + 1;
    l->gap |= index > l->facts->base;
}

static void entry_look(struct look *l, const struct entry *e)
{
    struct err err = {};
    l->facts->rows++;
    if (payload_check(e, &err)) {
        damaged(l, e->index, &err);
        return;
    }
    /* Compacted rows are exempt: they may have gaps, and entries that were never committed. */
    if (e->index <= l->facts->base)
        return;
    l->gap |= !place_check(l, e);
    if (!l->gap)
        l->facts->last = e->index;
    if (l->entry)
        l->entry(l->self, e);
}

static void row_look(struct look *l, sqlite3_stmt *st)
{
    struct err err = {};
    struct log_row row;
    if (log_row_decode(st, &row, &err) != 0) {
        l->facts->rows++;
        damaged(l, sq_column_u64(st, 0), &err);
    }
    for (size_t i = 0; i < row.count && row.entries[i]->index < l->end; i++)
        entry_look(l, row.entries[i]);
    log_row_release(&row);
}

static void unreadable(struct look *l, const struct err *err)
{
    l->facts->whole = false;
    l->gap = true;
    inspect_tell_failure(l->in, err);
}

static void rows_read(struct look *l, sqlite3_stmt *st)
{
    struct err err = {};
    int code;
    sq_bind_u64(st, 1, 0);
    while ((code = sq_row(st, &err)) == 0)
        row_look(l, st);
    if (code != ERR_NOT_FOUND)
        unreadable(l, &err);
}

static void segment_read(struct look *l, struct log_segments *g, size_t i)
{
    struct err err = {};
    sqlite3_stmt *st;
    log_segment_name(&l->home, g->list[i].id, "", l->file);
    l->end = g->list[i + 1].first;
    if (log_segments_open(g, i, &st, &err) != 0) {
        unreadable(l, &err);
    } else {
        inspect_pages(l->in, sqlite3_db_handle(st));
        rows_read(l, st);
        if (l->expected < l->end) {
            wrong_row(l, l->expected, "missing; the segment or its WAL has lost its end");
            l->gap = true;
        }
    }
    l->expected = l->expected > l->end ? l->expected : l->end;
}

static void segments_read(struct look *l)
{
    struct log_segments g = {.home = &l->home, .member_id = l->facts->member_id};
    struct sq_meta meta;
    struct err err = {};
    int code = sq_meta_open(&meta, l->db, &err);
    if (code == 0)
        code = log_segments_load(&g, &meta, l->facts->base, &err);
    sq_meta_close(&meta);
    if (code == 0)
        code = log_segments_survey(&g, &err);
    if (code)
        unreadable(l, &err);
    for (size_t i = 0; code == 0 && i < g.count; i++)
        segment_read(l, &g, i);
    log_segments_release(&g);
}

static void log_read(struct look *l)
{
    struct log_facts *f = l->facts;
    sqlite3_stmt *st = nullptr;
    struct err err = {};
    f->whole = true;
    f->last = f->base;
    l->expected = f->base + 1;
    l->before = f->base_term;
    segments_read(l);
    snprintf(l->file, sizeof(l->file), FILE_NAME);
    l->end = UINT64_MAX;
    if (sq_prepare(l->db, LOG_ROWS_FROM, &st, &err) == 0)
        rows_read(l, st);
    else
        unreadable(l, &err);
    sqlite3_finalize(st);
}

/* The loss is no reason to call the directory damaged, because what remains can be recovered. */
static void end_look(const struct look *l)
{
    struct log_facts *f = l->facts;
    struct log_end found = {f->member_id, f->hard.term, f->last};
    if (f->whole && (f->has & LOG_HAS_TERM))
        f->lost_end = log_end_lost(l->in->copy, found);
}

/* ---- the file ---- */

static void wal_look(const struct inspection *in)
{
    struct wal_scan scan;
    struct err err = {};
    unsigned restored;
    int code = log_wal_restore(in->copy, &scan, &restored, &err);
    if (restored)
        inspect_tell(in, FINDING_NOTE, FILE_NAME "-wal",
                     "a bit in the last commit has flipped; the node repairs it at its next start");
    if (code)
        inspect_tell_failure(in, &err);
    else if (scan.torn || scan.frames > scan.committed)
        inspect_tell(
            in, FINDING_NOTE, FILE_NAME "-wal",
            "%" PRIu64
            " valid frames are followed by an incomplete write, which was never acknowledged",
            scan.committed);
}

/* A node that stops cleanly takes raft.db out of WAL mode, and a node that is killed leaves its
 * WAL. So if a file in WAL mode has no WAL, it was copied without the WAL, or sqlite3 has since
 * merged it. A WAL without a header is ambiguous: a node that is killed between startup or a roll and its
 * next write leaves one, but so does sqlite3 when it reads a copy that has none. */
static int wal_presence(struct data_dir *dir, struct log_facts *facts, struct err *err)
{
    enum {
        AT_WRITING = 18,
        HAS_WAL = 2,
        WAL_HEADER = 32
    }; /* https://www.sqlite.org/fileformat2.html */
    struct plain_file file = {.fd = -1};
    struct stat wal;
    uint8_t writing = 0;
    size_t len = 1;
    int code = plain_open(&file, dir, FILE_NAME, false, err);
    if (code == 0)
        code = plain_read(&file, AT_WRITING, &writing, &len, err);
    plain_close(&file);
    if (code == 0)
        code = file_stat(dir->fd, FILE_NAME "-wal", 0, &wal, err);
    if (code == 0 && writing == HAS_WAL) {
        facts->lacks_wal = !S_ISREG(wal.st_mode);
        facts->empty_wal = !facts->lacks_wal && wal.st_size < WAL_HEADER;
    }
    return code;
}

int log_inspect_wal_presence(struct data_dir *dir, struct log_facts *facts, struct err *err)
{
    struct log_dir home;
    int code = log_dir_open(dir, &home, err);
    if (code == 0)
        code = log_dir_settle(&home, err);
    log_dir_close(&home);
    return code ? code : wal_presence(dir, facts, err);
}

/* Returns false, after reporting the reason, if the file cannot be inspected. */
static bool file_open(const struct inspection *in, struct log_dir *home, sqlite3 **db,
                      struct log_facts *facts)
{
    bool empty = false;
    struct err err = {};
    char *path = data_dir_join(in->copy, FILE_NAME);
    *db = nullptr;
    int code = log_dir_open(in->copy, home, &err);
    if (code == 0)
        code = log_dir_settle(home, &err);
    if (code == 0)
        code = sq_format_check_header(path, &log_format, &empty, &err);
    if (code == 0 && empty)
        code = err_set(&err, ERR_CORRUPT, "%s: missing or empty", path);
    if (code == 0)
        code = wal_presence(in->copy, facts, &err);
    if (code == 0)
        wal_look(in);
    if (code == 0)
        code = sq_open(path, SQ_WRITE, db, &err);
    if (code == 0)
        code = sq_exec(*db, "PRAGMA locking_mode=EXCLUSIVE", &err);
    if (code == 0)
        code = sq_format_check(*db, &log_format, &empty, &err);
    if (code == 0 && empty)
        code = err_set(&err, ERR_CORRUPT, "%s: the database is empty", path);
    mem_free(path);
    if (code)
        inspect_tell_failure(in, &err);
    return code == 0;
}

void log_inspect(const struct inspection *in, void (*entry)(void *self, const struct entry *e),
                 void *self, struct log_facts *out)
{
    struct look l = {.in = in, .facts = out, .entry = entry, .self = self};
    memset(out, 0, sizeof(*out));
    if (file_open(in, &l.home, &l.db, out)) {
        inspect_pages(in, l.db);
        meta_read(&l);
        meta_judge(&l);
        if (out->has & LOG_HAS_BASE)
            log_read(&l);
        end_look(&l);
    }
    sq_close(l.db);
    log_dir_close(&l.home);
}
