#include "lib/store/log/log_segments.h"

#include <bsd/sys/endian.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/store/log/log_store_internal.h"

enum { PAIR_BYTES = 16 };

static void append(struct log_segment **list, size_t count, struct log_segment segment)
{
    *list = mem_realloc(*list, (count + 1) * sizeof(**list));
    (*list)[count] = segment;
}

static uint64_t measure(struct log_segments *g, uint64_t id)
{
    char name[LOG_NAME_BYTES];
    uint64_t bytes = data_dir_file_bytes(&g->home->dir, log_segment_name(g->home, id, "", name));
    bytes += data_dir_file_bytes(&g->home->dir, log_segment_name(g->home, id, "-wal", name));
    g->bytes += bytes;
    return bytes;
}

/* ---- the list ---- */

static int decode(struct log_segments *g, struct sq_meta *meta, struct err *err)
{
    struct slice pairs;
    int code = sq_meta_bytes(meta, "segments", &pairs, err);
    if (code)
        return code;
    bool valid = pairs.len > 0 && pairs.len % PAIR_BYTES == 0;
    for (size_t i = 0; valid && i < pairs.len / PAIR_BYTES; i++) {
        const uint8_t *pair = pairs.data + i * PAIR_BYTES;
        append(&g->list, i, (struct log_segment){.id = le64dec(pair), le64dec(pair + 8)});
        valid = i == 0
                    ? g->list[i].id > 0
                    : g->list[i].id > g->list[i - 1].id && g->list[i].first > g->list[i - 1].first;
        g->count = i;
    }
    sqlite3_reset(meta->get);
    return valid ? 0
                 : err_set(err, ERR_CORRUPT,
                           "%s: row 'segments' of table meta is not a list of files",
                           sqlite3_db_filename(meta->db, "main"));
}

int log_segments_load(struct log_segments *g, struct sq_meta *meta, raft_index base,
                      struct err *err)
{
    int64_t version = 0;
    append(&g->list, 0, (struct log_segment){.id = 1, .first = 1});
    int code = sq_integer(meta->db, "PRAGMA user_version", &version, err);
    g->version = (uint32_t)version;
    if (code == 0 && version > LOG_VERSION_UNSEGMENTED)
        code = decode(g, meta, err);
    if (code)
        return code;
    log_segments_change(g, *log_segments_newest(g), base);
    g->obsolete_count = 0; /* log_segments_survey finds those that still exist */
    return 0;
}

int log_segments_store(const struct log_segments *g, struct log_segment newest,
                       struct sq_meta *meta, struct err *err)
{
    uint8_t *pairs = mem_alloc((g->count + 2) * PAIR_BYTES), *at = pairs;
    for (size_t i = 0;
         i <= g->count && g->list[i].first < newest.first && g->list[i].id < newest.id;
         i++, at += PAIR_BYTES) {
        le64enc(at, g->list[i].id);
        le64enc(at + 8, g->list[i].first);
    }
    le64enc(at, newest.id);
    le64enc(at + 8, newest.first);
    int code = sq_meta_set_bytes(meta, "segments",
                                 slice_of(pairs, (size_t)(at - pairs) + PAIR_BYTES), err);
    mem_free(pairs);
    return code;
}

static void reader_close(struct log_segment_reader *r)
{
    sqlite3_finalize(r->rows);
    sq_close(r->db);
    *r = (struct log_segment_reader){};
}

void log_segments_close(struct log_segments *g, uint64_t id)
{
    for (size_t i = 0; i < LOG_SEGMENT_READERS; i++)
        if (g->readers[i].id == id)
            reader_close(&g->readers[i]);
}

static void retire(struct log_segments *g, struct log_segment segment)
{
    log_segments_close(g, segment.id);
    append(&g->obsolete, g->obsolete_count++, segment);
}

void log_segments_change(struct log_segments *g, struct log_segment newest, raft_index base)
{
    size_t kept = 0;
    if (newest.id != log_segments_newest(g)->id) {
        log_segments_newest(g)->bytes = measure(g, log_segments_newest(g)->id);
        append(&g->list, ++g->count, newest);
    }
    for (size_t i = 0; i < g->count; i++) {
        raft_index end = g->list[i + 1].first < newest.first ? g->list[i + 1].first : newest.first;
        if (g->list[i].first < end && base + 1 < end)
            g->list[kept++] = g->list[i];
        else
            retire(g, g->list[i]);
    }
    g->count = kept;
    g->list[kept] = newest;
}

void log_segments_release(struct log_segments *g)
{
    for (size_t i = 0; i < LOG_SEGMENT_READERS; i++)
        reader_close(&g->readers[i]);
    mem_free(g->list);
    mem_free(g->obsolete);
}

/* ---- the files ---- */

struct survey {
    struct log_segments *segments;
    struct err *err;
};

static bool lists(const struct log_segment *list, size_t count, uint64_t id)
{
    for (size_t i = 0; i < count; i++)
        if (list[i].id == id)
            return true;
    return false;
}

static int survey_file(void *survey, const char *name)
{
    const struct survey *s = survey;
    struct log_segments *g = s->segments;
    const char *suffix;
    uint64_t id = log_segment_parse(g->home->name, name, &suffix);
    if (id >= log_segments_newest(g)->id)
        return err_set(s->err, ERR_CORRUPT,
                       "%s/%s is newer than %s, so that file is an older copy or was created anew",
                       g->home->dir.path, name, g->home->name);
    if (id > 0 && !lists(g->list, g->count, id) && !lists(g->obsolete, g->obsolete_count, id))
        retire(g, (struct log_segment){.id = id, .bytes = measure(g, id)});
    return 0;
}

int log_segments_survey(struct log_segments *g, struct err *err)
{
    for (size_t i = 0; i < g->count; i++)
        g->list[i].bytes = measure(g, g->list[i].id);
    return data_dir_each(&g->home->dir, survey_file, &(struct survey){g, err}, err);
}

/* If a deletion does not reach the disk, the next start repeats it. */
int log_segments_delete_one(struct log_segments *g, struct err *err)
{
    char name[LOG_NAME_BYTES];
    if (g->obsolete_count == 0)
        return 0;
    const struct log_segment gone = g->obsolete[--g->obsolete_count];
    g->bytes -= gone.bytes;
    int code =
        data_dir_unlink(&g->home->dir, log_segment_name(g->home, gone.id, "-wal", name), err);
    return code ? code
                : data_dir_unlink(&g->home->dir, log_segment_name(g->home, gone.id, "", name), err);
}

/* ---- reading ---- */

static int owner_check(sqlite3 *db, raft_id member_id, struct err *err)
{
    struct sq_meta meta;
    raft_id owner = 0;
    int code = sq_meta_open(&meta, db, err);
    if (code == 0)
        code = sq_meta_u64(&meta, "member_id", &owner, err);
    sq_meta_close(&meta);
    if (code == 0 && owner != member_id)
        return err_caused(err, ERR_CORRUPT, CAUSE_MISPLACED,
                          "%s: the file belongs to another member",
                          sqlite3_db_filename(db, "main"));
    return code;
}

/* Only a connection that could write can keep the index of a WAL in its own memory. No scan of the WAL is needed,
 * because the list says which entries the segment must have. */
static int reader_open(const struct log_segments *g, struct log_segment_reader *r, struct err *err)
{
    char name[LOG_NAME_BYTES];
    char *path = data_dir_join(&g->home->dir, log_segment_name(g->home, r->id, "", name));
    bool empty = false;
    int code = sq_format_check_header(path, &log_format, &empty, err);
    if (code == 0 && !empty)
        code = sq_open(path, SQ_WRITE, &r->db, err);
    if (code == 0 && !empty)
        code = sq_exec(
            r->db, "PRAGMA locking_mode=EXCLUSIVE; PRAGMA query_only=ON; PRAGMA cache_size=-256",
            err);
    if (code == 0 && !empty)
        code = sq_format_check(r->db, &log_format, &empty, err);
    if (code == 0 && empty)
        code = err_caused(
            err, ERR_CORRUPT, CAUSE_DAMAGED,
            "%s: this part of the log is missing or empty. If raft.db is a symbolic link, "
            "move all segments to the directory of its target",
            path);
    if (code == 0)
        code = owner_check(r->db, g->member_id, err);
    mem_free(path);
    return code ? code : sq_prepare(r->db, LOG_ROWS_FROM, &r->rows, err);
}

int log_segments_open(struct log_segments *g, size_t i, sqlite3_stmt **rows, struct err *err)
{
    struct log_segment_reader *r = g->readers;
    uint64_t id = g->list[i].id;
    for (size_t k = 1; k < LOG_SEGMENT_READERS && r->id != id; k++)
        if (g->readers[k].id == id || g->readers[k].used < r->used)
            r = &g->readers[k];
    if (r->id != id) {
        reader_close(r);
        r->id = id;
        int code = reader_open(g, r, err);
        if (code) {
            reader_close(r);
            return code;
        }
    }
    r->used = ++g->uses;
    *rows = r->rows;
    return 0;
}

int log_segments_walk(struct log_segments *g, sqlite3_stmt *rows, struct log_walk *walk,
                      raft_index last, struct err *err)
{
    for (size_t i = 0; i < g->count; i++) {
        raft_index end = g->list[i + 1].first - 1;
        bool is_last = last != LOG_WALK_TO_END && last <= end;
        sqlite3_stmt *older;
        if (walk->next > end)
            continue;
        int code = log_segments_open(g, i, &older, err);
        if (code == 0)
            code = log_rows_walk(older, walk, is_last ? last : end, err);
        if (code || is_last)
            return code;
    }
    return log_rows_walk(rows, walk, last, err);
}
