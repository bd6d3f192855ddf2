/* Corrects a damaged state file where that is possible, and otherwise writes a new one from its readable rows. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/repair.h"
#include "lib/kv/watch/history.h"
#include "lib/store/backup/backup.h"
#include "lib/store/migrate/migrate_internal.h"
#include "lib/store/salvage/collect_internal.h"

/* ---- correcting ---- */

static void take_applied(void *applied, const struct record *r)
{
    if (r->whole && slice_compare(r->columns[0].bytes, slice_str("applied_index")) == 0)
        *(raft_index *)applied = r->columns[1].number;
}

static int view_correct(const struct salvage_sink *sink, const char *name, enum wal_use use,
                        raft_index *applied, struct err *err)
{
    static const struct tree meta[] = {{"meta", {"tii"}, .order = 1}, {}};
    struct pages pages;
    *applied = 0;
    if (pages_open(&pages, sink->in.copy, name, true, use, err) == 0) {
        const uint64_t corrected = pages_correct(&pages);
        struct trees *t = trees_new(&pages, meta);
        trees_walk(t, 0, &(struct tree_visitor){.record = take_applied, .self = applied});
        trees_free(t);
        if (corrected > 0)
            inspect_tell(&sink->in, FINDING_NOTE, name,
                         "a flipped bit was corrected in %" PRIu64 " page%s", corrected,
                         corrected == 1 ? "" : "s");
    }
    pages_close(&pages);
    return pages.code;
}

/* If a WAL is cut or damaged after a checkpoint, its remaining commits are older than the file. */
int salvage_state_correct(const struct salvage_sink *sink, uint64_t generation, raft_index *applied,
                          struct err *err)
{
    char name[KV_NAME_BYTES], wal[KV_NAME_BYTES + sizeof("-wal")];
    raft_index with_wal = 0;
    kv_file_name(generation, name);
    snprintf(wal, sizeof(wal), "%s-wal", name);
    int code = view_correct(sink, name, WAL_IGNORED, applied, err);
    if (code != 0 || data_dir_file_bytes(sink->in.copy, wal) == 0)
        return code;
    code = view_correct(sink, name, WAL_VALID, &with_wal, err);
    if (code == 0 && with_wal < *applied)
        return data_dir_unlink(sink->in.copy, wal, err);
    *applied = with_wal;
    return code;
}

/* ---- rebuilding ---- */

struct rebuild {
    const struct salvage_sink *sink;
    struct salvage_rebuild *plan;
    const char *name; /* of the damaged file */
    struct collection found;
    struct kv_head head; /* of the new file */
    struct repair *repair;
    uint64_t named;     /* the keys that are dropped by name */
    struct digest read; /* of all rows as they were found */
    sqlite3 *db;
    struct kv_rows_writer *rows;
    sqlite3_stmt *large_put;
    int code;
    struct err *err;
};

static void drop(struct rebuild *b, struct dropped d)
{
    b->plan->lacks_rows |= d.kind != DROPPED_HISTORY;
    b->sink->dropped(b->sink->self, &d);
}

static void drop_other(void *self, const char *what)
{
    drop(self, (struct dropped){.kind = DROPPED_OTHER, .what = what});
}

/* ---- table meta ---- */

static bool header_read(struct salvage_stage *s, struct state_header *header)
{
    struct slice bytes;
    if (sq_meta_bytes(&s->meta, "header", &bytes, nullptr) == 0 &&
        state_header_decode(bytes, header, nullptr) == 0)
        return true;
    *header = (struct state_header){};
    return false;
}

static void membership_read(struct rebuild *b)
{
    struct salvage_stage *s = b->found.stage;
    const uint64_t index = stage_number(s, "membership_index");
    struct slice bytes;
    if (sq_meta_bytes(&s->meta, "membership", &bytes, nullptr) != 0 ||
        membership_decode(bytes, index, &b->head.membership, nullptr) != 0)
        b->head.membership = (struct membership){};
}

/* The versions of entries follow from the header and the applied index. Without those no entry can be applied, so
 * the state takes the place of the log's last entry. */
static void position_guess(struct rebuild *b, bool has_header)
{
    const struct salvaged_log *log = b->plan->log;
    struct kv_head *h = &b->head;
    struct err text;
    if (log->last > (h->applied ? h->applied : log->base)) {
        err_set(&text, 0,
                "the position of the state in the log, so any writes after version %" PRIu64
                " that are only in the log, which ends with entry %" PRIu64,
                b->found.highest, log->last);
        drop_other(b, text.text);
    }
    h->header.unversioned = 0; /* it held for another index, and no row may lie in the future */
    h->applied = log->last > h->applied ? log->last : h->applied;
    h->applied_term = log->last_term > h->applied_term ? log->last_term : h->applied_term;
    if (h->applied == 0 || (!state_upgraded(&h->header) && h->applied < b->found.highest))
        h->applied = b->found.highest + 1;
    if (h->applied < h->membership.configuration.index) /* that entry has changed no key */
        h->applied = h->membership.configuration.index;
    if (state_upgraded(&h->header) && h->header.frozen_version == 0 &&
        h->applied + h->header.shift < b->found.highest)
        h->header.shift = b->found.highest - h->applied;
    if (!has_header)
        drop_other(b, "the state's header, with any preferred zone and role in a mirror");
}

static int head_read(struct rebuild *b)
{
    struct salvage_stage *s = b->found.stage;
    struct kv_head *h = &b->head;
    const uint64_t version = trees_version(b->found.trees);
    if (version > STATE_FORMAT_LATEST)
        return err_caused(b->err, ERR_CORRUPT, CAUSE_OTHER_RELEASE,
                          "%s/%s has format %" PRIu64 "; use a newer release", b->sink->in.shown,
                          b->name, version);
    h->applied = stage_number(s, "applied_index");
    if (h->applied == 0 && b->found.highest == 0)
        return err_set(b->err, ERR_CORRUPT,
                       "%s: nothing of its state is readable, and no log leads to it; restore a "
                       "backup",
                       b->sink->in.shown);
    h->applied_term = stage_number(s, "applied_term");
    h->cluster_time_ms = stage_number(s, "cluster_time_ms");
    h->restored.after = stage_number(s, "restored_after");
    h->restored.begins = stage_number(s, "restored_begins");
    if (h->restored.after == 0 || h->restored.begins == 0)
        h->restored = (struct kv_restored){};
    if (sq_meta_digest(&s->meta, "cluster_id", &h->cluster_id, nullptr) != 0)
        h->cluster_id = b->plan->log->cluster_id;
    if (digest_equal(h->cluster_id, (struct digest){}))
        h->cluster_id = (struct digest){.hi = random_id(), .lo = random_id()};
    membership_read(b);
    const bool has_header = header_read(s, &h->header) || version == STATE_FORMAT_2 ||
                            (version == 0 && b->found.meta_whole && !b->found.upgraded);
    if (!has_header) /* a guess must not upgrade the store, or promise what its rows may lack */
        h->header.format = version ? version : STATE_FORMAT_SERVED;
    if (h->header.mirror_role == MIRROR_COPYING)
        return err_set(b->err, ERR_CORRUPT, "%s: " BACKUP_COPY_INCOMPLETE, b->sink->in.shown);
    if (h->applied == 0 || !has_header)
        position_guess(b, has_header);
    h->applied_term += h->applied_term == 0;
    return 0;
}

static int head_write(struct rebuild *b)
{
    struct kv_head *h = &b->head;
    const struct {
        const char *name;
        uint64_t value;
    } numbers[] = {{"applied_index", h->applied},
                   {"applied_term", h->applied_term},
                   {"cluster_time_ms", h->cluster_time_ms},
                   {"keys", h->keys},
                   {"membership_index", h->membership.configuration.index},
                   {"restored_after", h->restored.after},
                   {"restored_begins", h->restored.begins}};
    struct sq_meta meta = {};
    struct buf members;
    buf_init(&members, LIMIT_MEMBERSHIP_BYTES);
    membership_encode(&h->membership, &members);
    h->digest = digest_add(h->digest, kv_header_digest(&h->header));
    int code = sq_meta_open(&meta, b->db, b->err);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]) && code == 0; i++)
        code = sq_meta_set_u64(&meta, numbers[i].name, numbers[i].value, b->err);
    if (code == 0)
        code = sq_meta_set_digest(&meta, "cluster_id", h->cluster_id, b->err);
    if (code == 0)
        code = sq_meta_set_digest(&meta, "digest", h->digest, b->err);
    if (code == 0)
        code = sq_meta_set_bytes(&meta, "membership", slice_of(members.data, members.len), b->err);
    if (code == 0 && state_has(&h->header, FEATURE_TOMBSTONES))
        code = sq_meta_set_bytes(&meta, "tombstones", slice_str(""), b->err);
    if (code == 0)
        code = kv_head_write_format(&meta, h, b->err);
    sq_meta_close(&meta);
    buf_release(&members);
    return code;
}

/* ---- sessions; they decide how the entries of the log are applied ---- */

static void sessions_write(struct rebuild *b)
{
    struct salvage_stage *stage = b->found.stage;
    sqlite3_stmt *from = stage_statement(stage, KV_SESSIONS_SELECT), *to = nullptr;
    struct session s;
    b->plan->lacks_rows |= !b->found.sessions_whole;
    b->code = sq_prepare(b->db, "INSERT INTO sessions VALUES(?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", &to,
                         b->err);
    while (b->code == 0 && stage_step(stage, from)) {
        if (kv_session_read(from, &s, nullptr) != 0 || s.used_index > b->head.applied) {
            b->plan->lacks_rows = true;
            continue;
        }
        if (b->head.cluster_time_ms < s.used_ms)
            b->head.cluster_time_ms = s.used_ms;
        for (int i = 0; i < sqlite3_column_count(from); i++)
            sqlite3_bind_value(to, i + 1, sqlite3_column_value(from, i));
        sqlite3_bind_text(to, 1, s.client, -1, SQLITE_STATIC);
        b->code = sq_done(to, b->err);
    }
    sqlite3_finalize(to);
}

/* ---- rows ---- */

/* The rows pass through the stage, which sorts them. */
static bool system_put(void *self, const struct row *row)
{
    struct salvage_stage *stage = ((struct rebuild *)self)->found.stage;
    sqlite3_stmt *st = stage_statement(stage, "INSERT OR IGNORE INTO repaired VALUES(?1, ?2, ?3)");
    if (!st)
        return false;
    sq_bind_bytes(st, 1, row->key);
    sq_bind_u64(st, 2, row->version);
    sq_bind_bytes(st, 3, row->value);
    stage_step(stage, st);
    return stage->code == 0 && sqlite3_changes(stage->db) > 0;
}

static void system_write(struct rebuild *b)
{
    struct salvage_stage *stage = b->found.stage;
    sqlite3_stmt *st =
        stage_statement(stage, "SELECT key, value, version FROM repaired ORDER BY key");
    while (b->code == 0 && stage_step(stage, st)) {
        const struct kv_stored s = {.row = {sq_column_bytes(st, 0), sq_column_bytes(st, 1),
                                            .version = sq_column_u64(st, 2)}};
        b->head.digest = digest_add(b->head.digest, kv_system_digest(&s.row));
        b->code = kv_rows_put(b->rows, KV_TABLE_SYSTEM, &s, nullptr, nullptr, b->err);
    }
}

static void system_hole(void *self, struct slice after, struct slice before)
{
    struct rebuild *b = self;
    b->plan->lacks_rows = true;
    repair_hole(b->repair, after, before);
}

static void system_take(void *self, const struct kv_stored *s, bool)
{
    struct rebuild *b = self;
    b->read = digest_add(b->read, kv_system_digest(&s->row));
    repair_system_row(b->repair, &s->row);
}

static int key_put(struct rebuild *b, struct kv_stored s)
{
    if (b->repair)
        row_complete(&s.row);
    if (b->repair && s.row.value.len > KV_INLINE_BYTES) {
        int code =
            kv_large_insert(b->large_put, s.row.value, (struct slice){}, &s.value_id, b->err);
        if (code)
            return code;
        s.hash = kv_value_hash(s.row.value);
        s.row.value = (struct slice){};
    }
    b->read = digest_add(b->read, kv_stored_digest(&s));
    b->head.digest = digest_add(b->head.digest, kv_stored_digest(&s));
    b->head.keys++;
    return kv_rows_put(b->rows, KV_TABLE_KEYS, &s, nullptr, nullptr, b->err);
}

/* A row after the state's version comes from a checkpoint whose WAL is lost, and the log writes it again. */
static void key_take(void *self, const struct kv_stored *s, bool readable)
{
    struct rebuild *b = self;
    if (b->code != 0)
        return;
    if (!readable || s->row.version > state_version_at(&b->head.header, b->head.applied)) {
        b->named++;
        drop(b, (struct dropped){.kind = DROPPED_KEY, .after = s->row.key});
        return;
    }
    b->code = key_put(b, *s);
    if (b->repair)
        repair_key(b->repair, &s->row);
}

static void keys_hole(void *self, struct slice after, struct slice before)
{
    drop(self, (struct dropped){.kind = DROPPED_KEYS, .after = after, .before = before});
}

/* The stored number of keys shows whether the holes had any. */
static void keys_write(struct rebuild *b)
{
    uint64_t stored = 0;
    collection_visit(&b->found, KV_TABLE_KEYS,
                     &(struct collection_visitor){.row = key_take, .self = b});
    const uint64_t known = b->head.keys + b->named;
    const bool counted = sq_meta_u64(&b->found.stage->meta, "keys", &stored, nullptr) == 0;
    if (counted && stored == known)
        return;
    collection_visit(&b->found, KV_TABLE_KEYS,
                     &(struct collection_visitor){.hole = keys_hole, .self = b});
    if (counted && stored > known)
        drop(b, (struct dropped){.kind = DROPPED_COUNT, .last = stored - known});
}

/* A page that the disk has failed to replace has a valid checksum. Only the digest reveals it. */
static void digest_compare(struct rebuild *b)
{
    struct sq_meta *meta = &b->found.stage->meta;
    struct digest stored, events = {};
    struct state_header header;
    if (b->named > 0 || (b->plan->lacks_rows && b->found.holed[KV_TABLE_KEYS]) ||
        b->found.holed[KV_TABLE_SYSTEM] || sq_meta_digest(meta, "digest", &stored, nullptr) != 0 ||
        header_read(b->found.stage, &header) != state_upgraded(&b->head.header) ||
        (state_upgraded(&header) && sq_meta_digest(meta, "events_ever", &events, nullptr) != 0))
        return;
    if (!digest_equal(stored, digest_add(digest_add(b->read, events), kv_header_digest(&header))))
        drop_other(b, "changes that cannot be named: the rows do not match their digest, so some "
                      "of them, which may include users and roles, are out of date");
}

static void rows_write(struct rebuild *b)
{
    const struct repair_plan plan = {.header = &b->head.header,
                                     .applied = b->head.applied,
                                     .cluster_time_ms = &b->head.cluster_time_ms,
                                     .without_auth = b->plan->without_auth,
                                     .put = system_put,
                                     .lost = drop_other,
                                     .self = b};
    if (state_upgraded(&b->head.header)) {
        b->repair = repair_new(&plan);
        collection_visit(&b->found, KV_TABLE_SYSTEM,
                         &(struct collection_visitor){.hole = system_hole, .self = b});
        collection_visit(&b->found, KV_TABLE_SYSTEM,
                         &(struct collection_visitor){.row = system_take, .self = b});
    }
    keys_write(b);
    digest_compare(b);
    if (!b->repair)
        return;
    repair_finish(b->repair);
    system_write(b);
    drop(b, (struct dropped){.kind = DROPPED_HISTORY, .last = b->head.header.floor});
}

static int file_create(struct rebuild *b)
{
    struct data_dir *dir = b->sink->in.copy;
    const uint64_t format = state_format(&b->head.header);
    char name[KV_NAME_BYTES];
    kv_file_name(b->plan->to, name);
    char *path = data_dir_join(dir, name);
    int code = kv_file_create(dir, name, b->err);
    if (code == 0)
        code = sq_open(path, SQ_WRITE | SQ_SUMS, &b->db, b->err);
    mem_free(path);
    if (code == 0)
        code = sq_exec(b->db, "PRAGMA synchronous=OFF; PRAGMA cache_size=-65536; BEGIN", b->err);
    if (code == 0 && format_has(format, FEATURE_SYSTEM_TABLE))
        code = migrate_schema(b->db, STATE_FORMAT_2, format, b->err);
    if (code == 0 && format_has(format, FEATURE_SYSTEM_TABLE))
        code = sq_prepare(b->db,
                          format_has(format, FEATURE_COMPRESSED_VALUES) ? KV_LARGE_INSERT_FRAME
                                                                        : KV_LARGE_INSERT,
                          &b->large_put, b->err);
    if (code == 0)
        b->rows = kv_rows_writer_new(b->db);
    return code;
}

int salvage_state_rebuild(const struct salvage_sink *sink, struct salvage_rebuild *plan,
                          struct err *err)
{
    char name[KV_NAME_BYTES];
    struct rebuild *b = mem_alloc(sizeof(*b));
    *b = (struct rebuild){.sink = sink, .plan = plan, .name = name, .err = err};
    kv_file_name(plan->from, name);
    b->code = collection_open(&b->found, sink->in.copy, name, err);
    if (b->code == 0)
        b->code = head_read(b);
    if (b->code == 0)
        b->code = file_create(b);
    if (b->code == 0)
        sessions_write(b);
    if (b->code == 0)
        rows_write(b);
    int code = stage_result(b->found.stage, b->code ? b->code : b->found.pages.code, err);
    if (b->rows)
        code = kv_rows_finish(b->rows, code, err);
    if (code == 0)
        code = head_write(b);
    if (code == 0)
        code = sq_exec(b->db, "COMMIT", err);
    kv_rows_writer_free(b->rows);
    sqlite3_finalize(b->large_put);
    sq_close(b->db);
    collection_close(&b->found);
    mem_free(b);
    return code;
}
