/* State files: their creation and deletion, table meta, and sessions. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/store/backup/snapshot_internal.h"
#include "lib/store/state/kv_file_internal.h"
#include "lib/store/state/kv_link.h"

static void put64(uint8_t *out, uint64_t v)
{
    for (int i = 0; i < 8; i++)
        out[i] = (uint8_t)(v >> (8 * i));
}

/* Trailing zeros are dropped, so the column is empty except after a batch that deleted keys. */
struct slice kv_session_batch(const struct session *s)
{
    size_t len = sizeof(s->batch_existed);
    while (len > 0 && s->batch_existed[len - 1] == 0)
        len--;
    return slice_of(s->batch_existed, len);
}

uint32_t kv_session_crc(const struct session *s)
{
    uint8_t all[64];
    put64(all, s->seq);
    put64(all + 8, s->fingerprint);
    put64(all + 16, (uint64_t)s->status);
    put64(all + 24, s->existed);
    put64(all + 32, s->version);
    put64(all + 40, s->timestamp_ms);
    put64(all + 48, s->used_ms);
    put64(all + 56, s->used_index);
    uint32_t crc = crc32c(crc32c(0, s->client, strlen(s->client) + 1), all, sizeof(all));
    struct slice batch = kv_session_batch(s);
    return batch.len > 0 ? crc32c(crc, batch.data, batch.len) : crc;
}

int kv_session_read(sqlite3_stmt *st, struct session *s, struct err *err)
{
    const char *path = sqlite3_db_filename(sqlite3_db_handle(st), "main");
    struct slice client = sq_column_bytes(st, 0);
    if (client.len < 1 || client.len > COMMAND_CLIENT_BYTES)
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: a session is damaged: its client id has %zu bytes", path,
                          client.len);
    struct slice batch = sq_column_bytes(st, 5);
    if (batch.len > sizeof(s->batch_existed))
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: a session is damaged: it records a batch of more than %d writes",
                          path, LIMIT_BATCH_WRITES);
    *s = (struct session){
        .seq = sq_column_u64(st, 1),
        .fingerprint = sq_column_u64(st, 2),
        .status = (int32_t)sqlite3_column_int(st, 3),
        .existed = sqlite3_column_int(st, 4),
        .version = sq_column_u64(st, 6),
        .timestamp_ms = sq_column_u64(st, 7),
        .used_ms = sq_column_u64(st, 8),
        .used_index = sq_column_u64(st, 9),
    };
    memcpy(s->client, client.data, client.len);
    if (batch.len > 0)
        memcpy(s->batch_existed, batch.data, batch.len);
    if (kv_session_crc(s) != sq_column_u64(st, 10))
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED,
                          "%s: the session of client '%s' is damaged: wrong CRC", path, s->client);
    return 0;
}

int kv_sessions_read(sqlite3 *db, struct session **out, size_t *out_count, struct err *err)
{
    sqlite3_stmt *st = nullptr;
    struct session *sessions = nullptr;
    size_t count = 0, space = 0;
    int code = sq_prepare(db, KV_SESSIONS_SELECT, &st, err);
    while (code == 0 && (code = sq_row(st, err)) == 0) {
        if (count == space)
            sessions = mem_realloc(sessions, sizeof(*sessions) * (space = space ? space * 2 : 64));
        code = kv_session_read(st, &sessions[count++], err);
    }
    sqlite3_finalize(st);
    if (code != ERR_NOT_FOUND) {
        mem_free(sessions);
        return code;
    }
    *out = sessions;
    *out_count = count;
    return 0;
}

void kv_file_name(uint64_t generation, char out[KV_NAME_BYTES])
{
    snprintf(out, KV_NAME_BYTES, "kv.%" PRIu64 ".db", generation);
}

static int note_latest(void *latest, const char *name)
{
    uint64_t generation;
    const char *suffix;
    if (kv_file_parse(name, &generation, &suffix) && !*suffix && generation > *(uint64_t *)latest)
        *(uint64_t *)latest = generation;
    return 0;
}

uint64_t kv_file_latest(struct data_dir *dir)
{
    uint64_t latest = 0;
    data_dir_each(dir, note_latest, &latest, nullptr);
    return latest;
}

int kv_cache_set(sqlite3 *db, int kib, struct err *err)
{
    char sql[96];
    snprintf(sql, sizeof(sql), "PRAGMA cache_size=-%d; PRAGMA temp_store=MEMORY", kib);
    return sq_exec(db, sql, err);
}

int kv_file_check(sqlite3 *db, struct err *err)
{
    bool empty;
    int code = sq_format_check(db, &kv_format, &empty, err);
    if (code == 0 && empty)
        code =
            err_set(err, ERR_CORRUPT, "%s: the database is empty", sqlite3_db_filename(db, "main"));
    return code;
}

int kv_head_read_format(struct sq_meta *meta, struct kv_head *out, struct err *err)
{
    struct slice bytes = {};
    uint64_t format = 0;
    out->header = (struct state_header){};
    out->events_ever = out->events_trimmed = (struct digest){};
    out->unmoved_len = 0;
    int code = kv_file_format(meta->db, &format, err);
    if (code || format == STATE_FORMAT_2)
        return code;
    code = sq_meta_bytes(meta, "header", &bytes, err);
    if (code == 0 &&
        (state_header_decode(bytes, &out->header, nullptr) != 0 || out->header.format != format))
        code = kv_damaged(meta->db, "meta", "row 'header' cannot be decoded", err);
    if (code == 0)
        code = sq_meta_digest(meta, "events_ever", &out->events_ever, err);
    if (code == 0)
        code = sq_meta_digest(meta, "events_trimmed", &out->events_trimmed, err);
    if (code == 0)
        code = sq_meta_bytes(meta, "unmoved", &bytes, err);
    if (code == 0 && bytes.len > sizeof(out->unmoved))
        code = kv_damaged(meta->db, "meta", "row 'unmoved' is longer than a key", err);
    if (code == 0 && bytes.len > 0)
        memcpy(out->unmoved, bytes.data, out->unmoved_len = bytes.len);
    if (code == 0 && format_has(format, FEATURE_TOMBSTONES))
        code = kv_tombstones_read(meta, &bytes, err);
    sqlite3_reset(meta->get);
    return code;
}

int kv_tombstones_read(struct sq_meta *meta, struct slice *encoded, struct err *err)
{
    int code = sq_meta_bytes(meta, "tombstones", encoded, err);
    if (code == 0 && !tombstones_valid(*encoded))
        code = kv_damaged(meta->db, "meta", "row 'tombstones' cannot be decoded", err);
    return code;
}

void kv_head_set_header(struct kv_head *head, const struct state_header *header)
{
    head->digest = digest_sub(head->digest, kv_header_digest(&head->header));
    head->header = *header;
    head->digest = digest_add(head->digest, kv_header_digest(header));
}

int kv_head_write_format(struct sq_meta *meta, const struct kv_head *head, struct err *err)
{
    uint8_t header[STATE_HEADER_BYTES];
    if (!state_upgraded(&head->header))
        return 0;
    size_t len = state_header_encode(&head->header, header);
    int code = sq_meta_set_bytes(meta, "header", slice_of(header, len), err);
    if (code == 0)
        code = sq_meta_set_digest(meta, "events_ever", head->events_ever, err);
    if (code == 0)
        code = sq_meta_set_digest(meta, "events_trimmed", head->events_trimmed, err);
    if (code == 0)
        code = sq_meta_set_bytes(meta, "unmoved", slice_of(head->unmoved, head->unmoved_len), err);
    return code;
}

int kv_head_read(struct sq_meta *meta, struct kv_head *out, struct err *err)
{
    struct slice encoded = {};
    uint64_t membership_index = 0;
    int code = sq_meta_u64(meta, "applied_index", &out->applied, err);
    if (code == 0)
        code = sq_meta_u64(meta, "applied_term", &out->applied_term, err);
    if (code == 0)
        code = sq_meta_u64(meta, "cluster_time_ms", &out->cluster_time_ms, err);
    if (code == 0)
        code = sq_meta_digest(meta, "cluster_id", &out->cluster_id, err);
    if (code == 0)
        code = sq_meta_digest(meta, "digest", &out->digest, err);
    if (code == 0)
        code = sq_meta_u64(meta, "keys", &out->keys, err);
    if (code == 0)
        code = sq_meta_u64_or_0(meta, "restored_after", &out->restored.after, err);
    if (code == 0)
        code = sq_meta_u64_or_0(meta, "restored_begins", &out->restored.begins, err);
    if (code == 0)
        code = sq_meta_u64(meta, "membership_index", &membership_index, err);
    if (code == 0)
        code = sq_meta_bytes(meta, "membership", &encoded, err);
    if (code == 0)
        code = membership_decode(encoded, membership_index, &out->membership, err);
    sqlite3_reset(meta->get);
    return code ? code : kv_head_read_format(meta, out, err);
}

/* ---- preparing the directory ---- */

struct cleaning {
    struct data_dir *dir;
    uint64_t generation;
    bool exists; /* whether the file of `generation` exists */
    const volatile bool *cancelled;
    struct err *err;
};

bool kv_file_is_left_over(const char *name)
{
    static const char *const patterns[] = {"snapshot.#.db", "snapshot.tmp",   INCOMING_PATTERN,
                                           "kv.new",        "kv.new-journal", "kv.new-wal"};
    for (size_t i = 0; i < sizeof(patterns) / sizeof(patterns[0]); i++)
        if (data_dir_name_is(name, patterns[i]))
            return true;
    return false;
}

static int delete_other(void *argument, const char *name)
{
    const struct cleaning *p = argument;
    struct stat st;
    uint64_t generation;
    const char *suffix;
    bool other;
    /* A link that has lost its target still shows where the next state belongs. */
    if (kv_file_parse(name, &generation, &suffix))
        other = generation != p->generation || (!p->exists && *suffix);
    else
        other = kv_file_is_left_over(name);
    /* A node never creates a subdirectory, so one is left alone whatever its name. */
    if (!other || (fstatat(p->dir->fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode)))
        return 0;
    uint64_t bytes = data_dir_file_bytes(p->dir, name);
    int code = store_delete(p->dir, name, p->cancelled, p->err);
    if (code == 0 && p->dir->logs_deletions)
        log_info("unused file deleted", "file=%s bytes=%llu", name, (unsigned long long)bytes);
    return code;
}

static int fill_new(sqlite3 *db, struct err *err)
{
    struct sq_meta meta = {};
    struct buf encoded;
    buf_init(&encoded, LIMIT_MEMBERSHIP_BYTES);
    membership_encode(&(struct membership){}, &encoded);
    int code = sq_exec(db,
                       "PRAGMA page_size=4096; PRAGMA synchronous=FULL; "
                       "PRAGMA auto_vacuum=INCREMENTAL; BEGIN IMMEDIATE",
                       err);
    if (code == 0)
        code = sq_format_create(db, &kv_format, err);
    if (code == 0)
        code = sq_meta_open(&meta, db, err);
    static const char *const integers[] = {"applied_index", "applied_term", "cluster_time_ms",
                                           "keys", "membership_index"};
    for (size_t i = 0; i < sizeof(integers) / sizeof(integers[0]) && code == 0; i++)
        code = sq_meta_set_u64(&meta, integers[i], 0, err);
    if (code == 0)
        code = sq_meta_set_digest(&meta, "cluster_id", (struct digest){}, err);
    if (code == 0)
        code = sq_meta_set_digest(&meta, "digest", (struct digest){}, err);
    if (code == 0)
        code = sq_meta_set_bytes(&meta, "membership", slice_of(encoded.data, encoded.len), err);
    if (code == 0)
        code = sq_exec(db, "COMMIT", err);
    if (code)
        sq_rollback(db);
    sq_meta_close(&meta);
    buf_release(&encoded);
    return code;
}

/* The file is built under a temporary name, so a file with the final name is always complete. */
int kv_file_create(struct data_dir *dir, const char *name, struct err *err)
{
    char *path = data_dir_join(dir, "kv.new");
    sqlite3 *db = nullptr;
    int code = kv_link_prepare(dir, "kv.new", err);
    if (code == 0)
        code = plain_create(dir, "kv.new", err);
    if (code == 0)
        code = sq_open(path, SQ_CREATE | SQ_SUMS, &db, err);
    if (code == 0)
        code = fill_new(db, err);
    sq_close(db);
    mem_free(path);
    if (code == 0)
        code = kv_link_sync(dir, "kv.new", err);
    if (code == 0)
        code = data_dir_rename(dir, "kv.new", name, err);
    return code;
}

static int exists(const struct data_dir *dir, uint64_t generation, bool *found, struct err *err)
{
    char name[KV_NAME_BYTES];
    struct stat st;
    kv_file_name(generation, name);
    int code = file_stat(dir->fd, name, 0, &st, err);
    *found = st.st_mode != 0;
    return code;
}

int kv_store_clean(struct data_dir *dir, uint64_t generation, const volatile bool *cancelled,
                   struct err *err)
{
    ASSERT(generation > 0);
    struct cleaning c = {.dir = dir, .generation = generation, .cancelled = cancelled, .err = err};
    int code = exists(dir, generation, &c.exists, err);
    if (code == 0)
        code = data_dir_each(dir, delete_other, &c, err);
    return code ? code : data_dir_sync(dir, err);
}

int kv_store_delete(struct data_dir *dir, uint64_t generation, const volatile bool *cancelled,
                    struct err *err)
{
    char name[KV_NAME_BYTES]; /* The file was never opened, so it has no -wal or -shm file. */
    kv_file_name(generation, name);
    return store_delete(dir, name, cancelled, err);
}

int kv_store_ready(struct data_dir *dir, uint64_t generation, bool may_create, struct err *err)
{
    char name[KV_NAME_BYTES];
    kv_file_name(generation, name);
    bool found;
    int code = exists(dir, generation, &found, err);
    if (code != 0 || found)
        return code;
    if (!may_create)
        return kv_link_report_missing(dir, name, err);
    /* A leftover WAL must be deleted first, or SQLite would apply it to the new file. */
    code = kv_store_clean(dir, generation, nullptr, err);
    if (code == 0)
        code = kv_file_create(dir, name, err);
    return code ? code : data_dir_sync(dir, err);
}

int kv_store_prepare(struct data_dir *dir, uint64_t generation, bool may_create, struct err *err)
{
    int code = kv_store_ready(dir, generation, may_create, err);
    return code ? code : kv_store_clean(dir, generation, nullptr, err);
}
