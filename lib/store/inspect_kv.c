/* Inspects a state file (kv.<generation>.db) or a finished snapshot. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/kv/index/index_verify.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard_verify.h"
#include "lib/store/inspect_internal.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/state/kv_audit.h"

enum { SHOWN_KEY_BYTES = 256 };

struct look {
    const struct inspection *in;
    const char *file;
    struct kv_facts *facts;
    const struct kv_eyes *eyes;
    sqlite3 *db;
    unsigned told, system_faults;
    unsigned wrong_pages;
    struct kv_head head; /* only the applied index and the fields of format 3 */
    struct kv_audit audit;
};

static bool has_all(const struct kv_facts *f, unsigned facts)
{
    return (f->has & facts) == facts;
}

/* ---- pages ---- */

static void wrong_page(void *self, uint64_t number)
{
    struct look *l = self;
    if (l->wrong_pages++ < INSPECT_FINDINGS_MAX)
        inspect_tell(l->in, FINDING_WRONG, l->file, "page %" PRIu64 " is damaged: " PAGE_SUM_WRONG,
                     number);
    else if (l->wrong_pages == INSPECT_FINDINGS_MAX + 1)
        inspect_tell(l->in, FINDING_WRONG, l->file, "more pages are damaged, but are not listed");
}

/* SQLite's integrity check runs only if all checksums are right, because the contents of a
 * damaged page are meaningless. */
static void pages_look(struct look *l)
{
    struct err err = {};
    int frames, moved;
    int code = sq_checkpoint(l->db, SQLITE_CHECKPOINT_PASSIVE, &frames, &moved, &err);
    if (code == 0)
        code = page_sum_scan(l->db, wrong_page, l, &err);
    if (code)
        inspect_tell_failure(l->in, &err);
    else if (l->wrong_pages == 0)
        inspect_pages(l->in, l->db);
}

/* Reports a read error, unless it is a wrong checksum and those were reported already. */
static void read_failed(const struct look *l, const struct err *err)
{
    if (l->wrong_pages == 0 || err->cause != CAUSE_WRONG_CHECKSUM)
        inspect_tell_failure(l->in, err);
}

/* ---- rows of meta ---- */

enum { META_NAMES_3 = 1, META_NAMES_2 = 5 }; /* where the names of the earlier formats begin */
static const char *const meta_names[] = {
    "tombstones", "header",           "events_ever",     "events_trimmed",
    "unmoved",    "cluster_id",       "applied_index",   "applied_term",
    "membership", "membership_index", "cluster_time_ms", "digest",
    "keys",       "restored_after",   "restored_begins", nullptr};

static bool told_ok(struct look *l, int code, const struct err *err)
{
    if (code)
        read_failed(l, err);
    return code == 0;
}

static void meta_membership(struct look *l, struct sq_meta *meta)
{
    struct err err = {};
    struct slice bytes = {};
    uint64_t index = 0;
    if (!told_ok(l, sq_meta_u64(meta, "membership_index", &index, &err), &err) ||
        !told_ok(l, sq_meta_bytes(meta, "membership", &bytes, &err), &err))
        return;
    if (membership_decode(bytes, index, &l->facts->membership, &err) != 0)
        inspect_tell(l->in, FINDING_WRONG, l->file, "row 'membership' of table meta: %s", err.text);
    else
        l->facts->has |= KV_HAS_MEMBERSHIP;
}

static void meta_read(struct look *l)
{
    struct kv_facts *f = l->facts;
    struct sq_meta meta;
    struct err err = {};
    if (!told_ok(l, sq_meta_open(&meta, l->db, &err), &err))
        return;
    bool index = told_ok(l, sq_meta_u64(&meta, "applied_index", &f->applied, &err), &err);
    bool term = told_ok(l, sq_meta_u64(&meta, "applied_term", &f->applied_term, &err), &err);
    if (index && term)
        f->has |= KV_HAS_APPLIED;
    if (told_ok(l, sq_meta_u64(&meta, "cluster_time_ms", &f->cluster_time_ms, &err), &err))
        f->has |= KV_HAS_TIME;
    if (told_ok(l, sq_meta_digest(&meta, "cluster_id", &f->cluster_id, &err), &err))
        f->has |= KV_HAS_CLUSTER;
    if (told_ok(l, sq_meta_digest(&meta, "digest", &f->digest, &err), &err))
        f->has |= KV_HAS_DIGEST;
    if (told_ok(l, sq_meta_u64(&meta, "keys", &f->keys, &err), &err))
        f->has |= KV_HAS_KEYS;
    meta_membership(l, &meta);
    bool readable = f->has != 0;
    if (told_ok(l, kv_head_read_format(&meta, &l->head, &err), &err)) {
        f->header = l->head.header;
        f->has |= readable ? KV_HAS_HEADER : 0;
    }
    l->head.applied = f->applied;
    sq_meta_close(&meta);
    if (readable)
        inspect_meta_names(l->in, l->db, l->file,
                           meta_names + (format_has(f->format, FEATURE_TOMBSTONES) ? 0
                                         : f->format == STATE_FORMAT_3             ? META_NAMES_3
                                                                                   : META_NAMES_2));
}

static void meta_judge(const struct look *l)
{
    const struct kv_facts *f = l->facts;
    if ((f->has & KV_HAS_APPLIED) && (f->applied == 0) != (f->applied_term == 0))
        inspect_tell(l->in, FINDING_WRONG, l->file,
                     "table meta: the applied index is %" PRIu64 " and its term is %" PRIu64
                     ", but either both or neither must be 0",
                     f->applied, f->applied_term);
    if ((f->has & KV_HAS_APPLIED) && (f->has & KV_HAS_MEMBERSHIP) &&
        f->membership.configuration.index > f->applied)
        inspect_tell(l->in, FINDING_WRONG, l->file,
                     "table meta: the membership comes from entry %" PRIu64
                     ", which is after the applied index, %" PRIu64,
                     f->membership.configuration.index, f->applied);
    if ((f->has & KV_HAS_APPLIED) && f->header.floor > state_version_at(&f->header, f->applied))
        inspect_tell(l->in, FINDING_WRONG, l->file,
                     "table meta: the history begins at version %" PRIu64
                     ", which is after the state's version, %" PRIu64,
                     f->header.floor, state_version_at(&f->header, f->applied));
}

/* ---- rows ---- */

static void wrong_row(struct look *l, struct slice key, const char *what)
{
    struct buf shown;
    if (l->told++ >= INSPECT_FINDINGS_MAX) {
        if (l->told == INSPECT_FINDINGS_MAX + 1)
            inspect_tell(l->in, FINDING_WRONG, l->file,
                         "table kv: more rows are wrong, but are not listed");
        return;
    }
    buf_init(&shown, SHOWN_KEY_BYTES);
    inspect_show_key(key, &shown);
    inspect_tell(l->in, FINDING_WRONG, l->file, "table kv, key %s: %s", (const char *)shown.data,
                 what);
    buf_release(&shown);
}

static void row_check(struct look *l, const struct row *row, const struct buf *before)
{
    const struct kv_facts *f = l->facts;
    kv_version newest = state_version_at(&f->header, f->applied);
    struct err why;
    if (row->key.len < 1 || row->key.len > LIMIT_KEY_BYTES ||
        row->value.len > LIMIT_VALUE_BYTES_CEILING)
        wrong_row(l, row->key, "the length of the key or value is out of range");
    if (f->rows > 0 && slice_compare(slice_of(before->data, before->len), row->key) >= 0)
        wrong_row(l, row->key, "the key is out of order");
    if (row->version == 0 ||
        (has_all(f, KV_HAS_APPLIED | KV_HAS_HEADER) && row->version > newest)) {
        err_set(&why, ERR_CORRUPT,
                "version %" PRIu64 " is not between 1 and the state's version, %" PRIu64,
                row->version, newest);
        wrong_row(l, row->key, why.text);
    }
    if (row->created > row->version || (row->created == 0) != (row->writes == 0))
        wrong_row(l, row->key, "the version of its creation or its number of writes is impossible");
}

/* Checks a row, and returns it with its value, which `large` may hold. */
static struct row row_read(struct look *l, const struct kv_stored *s, const char *flaw,
                           struct kv_large_reader *large, const struct buf *before)
{
    struct err err = {};
    struct row row = s->row;
    if (flaw)
        wrong_row(l, row.key, flaw);
    kv_audit_row(&l->audit, s);
    int code = flaw ? 0 : kv_audit_value(large, s, &row.value, &err);
    if (code == ERR_CORRUPT)
        wrong_row(l, row.key, "its value in table large is missing or damaged");
    else if (code)
        read_failed(l, &err);
    row_check(l, &row, before);
    if (large->select)
        row_complete(&row);
    return row;
}

static void rows_read(struct look *l)
{
    struct kv_facts *f = l->facts;
    struct kv_rows *c = kv_rows_new(l->db, KV_TABLE_KEYS);
    struct kv_large_reader large = {};
    struct kv_stored s;
    struct err err = {};
    struct buf before;
    buf_init(&before, LIMIT_KEY_BYTES * 2);
    int code = format_has(f->format, FEATURE_SYSTEM_TABLE) ? kv_large_open(&large, l->db, &err) : 0;
    kv_rows_seek(c, (struct slice){}, false, KV_PARTS_ALL);
    while (code == 0 && ((code = kv_rows_next(c, &s, &err)) == 0 || kv_rows_flaw(c))) {
        struct row row = row_read(l, &s, kv_rows_flaw(c), &large, &before);
        code = 0;
        f->rows++;
        buf_clear(&before);
        if (row.key.len <= LIMIT_KEY_BYTES)
            ASSERT(buf_append(&before, row.key.data, row.key.len) == 0);
        l->eyes->row(l->eyes->self, &row);
    }
    kv_rows_free(c);
    kv_large_close(&large);
    buf_release(&before);
    f->whole = code == ERR_NOT_FOUND;
    if (!f->whole)
        read_failed(l, &err);
    else if ((f->has & KV_HAS_KEYS) && f->keys != f->rows)
        inspect_tell(l->in, FINDING_WRONG, l->file,
                     "table kv has %" PRIu64 " rows, but row 'keys' of table meta says %" PRIu64,
                     f->rows, f->keys);
}

/* The tables of format 3 are judged by table meta, so they are skipped if that is damaged. */
static void other_tables_read(struct look *l)
{
    struct kv_facts *f = l->facts;
    bool known = has_all(f, KV_HAS_APPLIED | KV_HAS_HEADER);
    l->audit.incomplete = !f->whole;
    f->whole &= known;
    for (size_t i = 0; i < KV_AUDIT_TABLES && known; i++) {
        struct err err = {};
        f->whole &= told_ok(l, kv_audit_tables[i](&l->audit, &err), &err);
    }
    f->system_rows = l->audit.system_rows;
    f->events = l->audit.events;
}

static void digest_check(const struct look *l)
{
    const struct kv_facts *f = l->facts;
    char found[HEX128_BYTES], stored[HEX128_BYTES];
    struct digest digest = kv_audit_digest(&l->audit);
    if (f->whole && (f->has & KV_HAS_DIGEST) && !digest_equal(f->digest, digest))
        inspect_tell(l->in, FINDING_WRONG, l->file,
                     "the digest of the rows of %s is %s, but row 'digest' of table meta says %s",
                     format_has(f->format, FEATURE_SYSTEM_TABLE) ? "tables kv and system"
                                                                 : "table kv",
                     hex128(digest, found), hex128(f->digest, stored));
}

/* ---- sessions ---- */

static bool status_is_possible(int status, uint64_t format)
{
    switch (status) {
    case 0:
    case ERR_PRECONDITION_FAILED: return true;
    case SESSION_WAITS:
    case ERR_LEASE_UNKNOWN:
    case ERR_NOT_A_NUMBER:
    case ERR_OVERFLOW:
    case ERR_NOT_FOUND:
    case ERR_COMPACTED:
    case ERR_LEASE_EXISTS:
    case ERR_FUTURE_VERSION:
    case ERR_INDEX_EXISTS:
    case ERR_TOO_LARGE: return format_has(format, FEATURE_SYSTEM_TABLE);
    default: return false;
    }
}

static void session_check(struct look *l, const struct session *s)
{
    const struct kv_facts *f = l->facts;
    if (s->seq == 0 || !status_is_possible(s->status, f->format) ||
        !client_id_valid(s->client, strlen(s->client)) || s->used_index == 0 ||
        ((f->has & KV_HAS_APPLIED) && s->used_index > f->applied) ||
        ((f->has & KV_HAS_TIME) && s->used_ms > f->cluster_time_ms))
        inspect_tell(l->in, FINDING_WRONG, l->file,
                     "table sessions, client '%s': invalid session (sequence %" PRIu64
                     ", status %d, last used by entry %" PRIu64 " at %" PRIu64
                     " ms) in a state applied up to %" PRIu64 " at %" PRIu64 " ms",
                     s->client, s->seq, (int)s->status, s->used_index, s->used_ms, f->applied,
                     f->cluster_time_ms);
}

static void sessions_read(struct look *l)
{
    sqlite3_stmt *st = nullptr;
    struct err err = {};
    struct session session;
    unsigned told = 0;
    int code = sq_prepare(l->db, KV_SESSIONS_SELECT, &st, &err);
    while (code == 0 && (code = sq_row(st, &err)) == 0) {
        l->facts->sessions++;
        if (kv_session_read(st, &session, &err) == 0) {
            session_check(l, &session);
            l->eyes->session(l->eyes->self, &session);
        } else if (told++ < INSPECT_FINDINGS_MAX)
            inspect_tell_failure(l->in, &err);
    }
    sqlite3_finalize(st);
    if (code != ERR_NOT_FOUND) {
        l->facts->whole = false;
        read_failed(l, &err);
    }
}

/* ---- indexes, mirrors and shards ---- */

static void wrong_index(void *self, const struct index_fault *fault)
{
    struct look *l = self;
    struct buf place;
    if (l->system_faults++ >= INSPECT_FINDINGS_MAX) {
        if (l->system_faults == INSPECT_FINDINGS_MAX + 1)
            inspect_tell(l->in, FINDING_WRONG, l->file,
                         "table system has more faults, which are not listed");
        return;
    }
    buf_init(&place, 2 * SHOWN_KEY_BYTES);
    if (fault->index.len > 0)
        buf_printf(&place, "index '%.*s'", (int)fault->index.len, (const char *)fault->index.data);
    else
        buf_append_str(&place, fault->key.len > 0 ? "table system" : "table meta");
    if (fault->key.len > 0) {
        buf_append_str(&place, ", key ");
        inspect_show_key(fault->key, &place);
    }
    inspect_tell(l->in, FINDING_WRONG, l->file, "%s: %s", (const char *)place.data, fault->what);
    buf_release(&place);
}

static void wrong_record(void *self, struct slice key, const char *what)
{
    wrong_index(self, &(struct index_fault){.key = key, .what = what});
}

/* This must come last, because it closes the connection. */
static void system_check(struct look *l)
{
    const struct state_header *header = &l->facts->header;
    struct kv_reader *reader = nullptr;
    struct state_base base;
    struct err err = {};
    int code = kv_reader_adopt(l->in->copy, l->db, &reader, &err);
    l->db = nullptr;
    if (code == 0) {
        kv_reader_base(reader, &base);
        code = mirror_verify(&base, header, wrong_record, l, &err);
    }
    if (code == 0)
        code = shard_verify(&base, header, wrong_record, l, &err);
    /* The rows of indexes are copied before the keys. */
    if (code == 0 && header->mirror_role == MIRROR_COPYING && header->indexes > 0)
        inspect_tell(l->in, FINDING_NOTE, l->file,
                     "the indexes are not compared with the keys, because this standby's copy of "
                     "its primary is incomplete");
    else if (code == 0)
        code = index_verify(&base, header, wrong_index, l, &err);
    told_ok(l, code, &err);
    kv_reader_close(reader);
}

/* ---- the file ---- */

/* Commits to a state file are not synced individually, so any frame may be bad after a power
 * loss. That is harmless: SQLite falls back to the preceding commit, and the log has the rest. */
static void wal_look(const struct inspection *in, const char *file)
{
    struct wal_scan scan;
    struct err err = {};
    char name[KV_NAME_BYTES + 8];
    snprintf(name, sizeof(name), "%s-wal", file);
    char *wal = data_dir_join(in->copy, name);
    int code = wal_scan(wal, PAGE_BYTES, &scan, &err);
    mem_free(wal);
    if (code == ERR_CORRUPT || (code == 0 && (scan.torn || scan.frames > scan.committed)))
        inspect_tell(
            in, FINDING_NOTE, name,
            "only the first %" PRIu64
            " frames are valid and committed; the node replays the later changes from the log",
            scan.committed);
    else if (code)
        inspect_tell_failure(in, &err);
}

/* Pages written by another program, such as sqlite3, are not corruption. Real corruption is
 * ignored here, and reported page by page later. */
static int reseal(const struct inspection *in, const char *file, struct err *err)
{
    uint64_t generation = 0, pages;
    const char *suffix;
    if (!kv_file_parse(file, &generation, &suffix))
        return 0;
    int code = kv_store_repair_checksums(in->copy, generation, &pages, err);
    if (pages > 0)
        inspect_tell(in, FINDING_NOTE, file,
                     "%" PRIu64 " pages were written by another program; the data is intact, and "
                     "the node repairs their checksums at its next start",
                     pages);
    return code == ERR_CORRUPT ? 0 : code;
}

static bool file_open(struct look *l)
{
    bool empty = false, plain = inspect_snapshot_index(l->file) > 0;
    struct err err = {};
    char *path = data_dir_join(l->in->copy, l->file);
    int code = sq_format_check_header(path, &kv_format, &empty, &err);
    if (code == 0 && empty)
        code = err_set(&err, ERR_CORRUPT, "%s: missing or empty", path);
    if (code == 0 && !plain)
        wal_look(l->in, l->file);
    if (code == 0)
        code = reseal(l->in, l->file, &err);
    if (code == 0)
        code = plain ? sq_open_immutable(path, &l->db, &err)
                     : sq_open(path, SQ_WRITE | SQ_SUMS, &l->db, &err);
    if (code == 0 && !plain)
        code = sq_exec(l->db, "PRAGMA locking_mode=EXCLUSIVE", &err);
    if (code == 0)
        code = kv_file_check(l->db, &err);
    if (code == 0)
        code = kv_file_format(l->db, &l->facts->format, &err);
    mem_free(path);
    if (code)
        inspect_tell_failure(l->in, &err);
    return code == 0;
}

void kv_inspect(const struct inspection *in, const char *name, const struct kv_eyes *eyes,
                struct kv_facts *out)
{
    struct look l = {.in = in, .file = name, .facts = out, .eyes = eyes};
    memset(out, 0, sizeof(*out));
    if (file_open(&l)) {
        pages_look(&l);
        meta_read(&l);
        meta_judge(&l);
        l.audit = (struct kv_audit){.db = l.db, .head = &l.head, .eyes = eyes};
        rows_read(&l);
        if (format_has(out->format, FEATURE_SYSTEM_TABLE))
            other_tables_read(&l);
        digest_check(&l);
        sessions_read(&l);
        if (format_has(out->format, FEATURE_SYSTEM_TABLE) && out->whole)
            system_check(&l);
    }
    sq_close(l.db);
}
