/* A state file with its writer and its reader; see tests/unit/store.h. */
#include <stdio.h>

#include "lib/store/sqlite/sqlite_util.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

static void succeeds(int code, const struct err *err)
{
    if (code)
        diag("%s", err->text);
    must(code == 0);
}

void store_file_open(struct store_file *f)
{
    *f = (struct store_file){.path = store_fresh_path("state")};
    must(data_dir_open(f->path, &f->dir, nullptr) == 0);
    must(kv_store_prepare(f->dir, 1, true, nullptr) == 0);
    store_file_reopen(f);
}

void store_file_stop(struct store_file *f)
{
    kv_reader_close(f->reader);
    kv_writer_close(f->writer);
    f->reader = nullptr;
    f->writer = nullptr;
}

void store_file_reopen(struct store_file *f)
{
    struct err err = {};
    store_file_stop(f);
    succeeds(kv_writer_open(f->dir, 1, &(struct digest){1, 2}, &f->writer, &err), &err);
    succeeds(kv_reader_open(f->dir, 1, &f->reader, &err), &err);
    kv_reader_base(f->reader, &f->base);
}

void store_file_close(struct store_file *f)
{
    store_file_stop(f);
    data_dir_close(f->dir);
    store_remove_dir(f->path);
}

static void note_wal(struct store_file *f)
{
    uint64_t bytes = kv_writer_wal_bytes(f->writer);
    f->wal_most = bytes > f->wal_most ? bytes : f->wal_most;
}

void store_file_checkpoint(struct store_file *f)
{
    struct err err = {};
    raft_index index;
    kv_reader_refresh(f->reader);
    succeeds(kv_writer_checkpoint(f->writer, &index, &err), &err);
    must(kv_writer_wal_bytes(f->writer) == 0);
}

void store_file_flush(struct store_file *f, const struct memtable *m)
{
    struct err err = {};
    uint64_t keys;
    int code;
    while ((code = kv_writer_make_way(f->writer, m, &err)) == ERR_AGAIN) {
        note_wal(f);
        store_file_checkpoint(f);
    }
    succeeds(code ? code : kv_writer_flush(f->writer, m, &f->digest, &keys, &err), &err);
    note_wal(f);
}

bool store_file_tidy(struct store_file *f)
{
    struct err err = {};
    store_file_checkpoint(f);
    if (!kv_writer_needs_cleanup(f->writer))
        return false;
    succeeds(kv_writer_cleanup(f->writer, &err), &err);
    note_wal(f);
    return true;
}

int64_t store_file_number(struct store_file *f, const char *sql)
{
    struct err err = {};
    sqlite3 *db = nullptr;
    int64_t number = 0;
    char path[4096];
    snprintf(path, sizeof(path), "%s/kv.1.db", data_dir_path(f->dir));
    succeeds(sq_open(path, SQ_READ | SQ_SHARED | SQ_SUMS, &db, &err), &err);
    succeeds(sq_integer(db, sql, &number, &err), &err);
    sq_close(db);
    return number;
}
