/* The schemas of the formats 2 to 5, and the switch of a state file to a later format or the other layout. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/tuning.h"
#include "lib/store/migrate/migrate_internal.h"
#include "lib/store/state/kv_rows_internal.h"
#include "lib/store/state/kv_schema_internal.h"

static const char upgraded_schema[] = UPGRADED_TABLES("", "");

static const struct sq_format kv_format_5 = {
    .application_id = KV_APPLICATION_ID,
    .version = STATE_FORMAT_5,
    .schema = KV_BLOCKS_SCHEMA(""),
    .newer = &kv_format_6,
};

static const struct sq_format kv_format_4 = {
    .application_id = KV_APPLICATION_ID,
    .version = STATE_FORMAT_4,
    .schema = upgraded_schema,
    .newer = &kv_format_5,
};

static const struct sq_format kv_format_3 = {
    .application_id = KV_APPLICATION_ID,
    .version = STATE_FORMAT_3,
    .schema = upgraded_schema,
    .newer = &kv_format_4,
};

const struct sq_format kv_format = {
    .application_id = KV_APPLICATION_ID,
    .version = STATE_FORMAT_2, /* version 1 had no page checksums */
    .schema = KV_SQL_TABLE("", "") SQ_META_SCHEMA ";\n" SESSIONS_TABLE,
    .newer = &kv_format_3,
};

int kv_rows_convert(sqlite3 *db, bool to_blocks, struct err *err)
{
    struct kv_rows_writer *w = kv_rows_writer_new(db);
    int code = 0;
    kv_rows_writer_assume(w, to_blocks ? KV_LAYOUT_BLOCKS : KV_LAYOUT_TABLES);
    for (enum kv_table table = 0; table < KV_TABLES && code == 0; table++) {
        struct kv_rows *c = kv_rows_new(db, table);
        struct kv_stored s;
        kv_rows_assume(c, to_blocks ? KV_LAYOUT_TABLES : KV_LAYOUT_BLOCKS);
        kv_rows_seek(c, (struct slice){}, false, KV_PARTS_ALL);
        while (code == 0 && (code = kv_rows_next(c, &s, err)) == 0)
            code = kv_rows_put(w, table, &s, nullptr, nullptr, err);
        code = code == ERR_NOT_FOUND ? 0 : code;
        kv_rows_free(c);
    }
    code = kv_rows_finish(w, code, err);
    kv_rows_writer_free(w);
    if (code)
        return code;
    return sq_exec(db,
                   to_blocks ? "DELETE FROM kv; DELETE FROM system; DELETE FROM landmarks"
                             : "DELETE FROM blocks; DELETE FROM block_starts",
                   err);
}

int migrate_schema(sqlite3 *db, uint64_t from, uint64_t to, struct err *err)
{
    static const char additions[] =
        ADDED_COLUMNS(AS_ADDED) HISTORY_TABLES LANDMARKS_TABLE LARGE_TABLE("") SYSTEM_TABLE;
    char version[48];
    snprintf(version, sizeof(version), "PRAGMA user_version=%" PRIu64, to);
    const bool adds_blocks =
        !format_has(from, FEATURE_ROW_BLOCKS) && format_has(to, FEATURE_ROW_BLOCKS);
    int64_t pages = 0, free_pages = 0;
    page_sum_creating_tables(true);
    int code = from == STATE_FORMAT_2 ? sq_exec(db, additions, err) : 0;
    if (code == 0 && adds_blocks)
        code = sq_exec(db, BLOCK_TABLES "ALTER TABLE large ADD COLUMN " FRAME_COLUMN, err);
    page_sum_creating_tables(false);
    code = code ? code : sq_exec(db, version, err);
    code = code ? code : kv_file_guard(db, true, err);
    code = code ? code : kv_file_check(db, err);
    if (code || !adds_blocks)
        return code;
    code = sq_integer(db, "PRAGMA page_count", &pages, err);
    code = code ? code : sq_integer(db, "PRAGMA freelist_count", &free_pages, err);
    return code || pages - free_pages > tuning_default.converted_pages
               ? code
               : kv_rows_convert(db, true, err);
}

int migrate_state(struct sq_meta *meta, uint64_t from, struct kv_head *head, struct err *err)
{
    int code = migrate_schema(meta->db, from, head->header.format, err);
    if (code == 0 && state_has(&head->header, FEATURE_TOMBSTONES) &&
        !format_has(from, FEATURE_TOMBSTONES))
        code = sq_meta_set_bytes(meta, "tombstones", slice_str(""), err);
    if (from == STATE_FORMAT_2) {
        head->unmoved[0] = 0; /* the lowest key */
        head->unmoved_len = head->keys > 0;
    }
    return code;
}
