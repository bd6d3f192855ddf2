#include "lib/etcd_files/snapshot_keys.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/sha256.h"
#include "lib/base/temp_dir.h"
#include "lib/etcd_files/key_row.h"

enum { SECTOR_BYTES = 512, PIECE_BYTES = 1 << 20 };
#define LAST_REVISION (INT64_MAX / 2)

struct snapshot_keys {
    struct dir_file file;
    struct scratch *scratch;
    struct slice prefix; /* only while it is opened */
    struct buf value;
};

/* A snapshot ends with the SHA-256 of the database. A copy of member/snap/db has none. */
static int check_sum(struct snapshot_keys *s, struct err *err)
{
    uint8_t stored[SHA256_BYTES], found[SHA256_BYTES];
    if (s->file.size % SECTOR_BYTES == 0)
        return 0;
    if (s->file.size % SECTOR_BYTES != SHA256_BYTES)
        return dir_file_damaged(&s->file, err, "it is truncated");
    const uint64_t end = s->file.size - SHA256_BYTES;
    struct sha256 *sum = sha256_new();
    int code = dir_file_read(&s->file, end, stored, sizeof(stored), err);
    for (uint64_t at = 0; code == 0 && at < end; at += PIECE_BYTES) {
        code = dir_file_load(&s->file, at, end - at < PIECE_BYTES ? end - at : PIECE_BYTES,
                             &s->value, err);
        sha256_add(sum, s->value.data, s->value.len);
    }
    sha256_finish(sum, found);
    sha256_free(sum);
    if (code == 0 && memcmp(stored, found, sizeof(found)) != 0)
        return dir_file_damaged(&s->file, err, "its checksum is wrong");
    return code;
}

static int take_row(void *keys, const struct bolt_row *row, struct err *err)
{
    struct snapshot_keys *s = keys;
    struct scratch_row stored;
    int code = key_row_decode(&s->file, row, &stored, err);
    if (code == 0 && s->scratch && stored.key.len > 0 && slice_has_prefix(stored.key, s->prefix))
        scratch_add(s->scratch, &stored);
    return code;
}

/* The temporary file loses its name at once, so that no signal leaves it behind. */
static int open_scratch(struct snapshot_keys *s, const char *temp_dir, struct err *err)
{
    char directory[PATH_MAX];
    int code = temp_dir_make(temp_dir, "raftkv-backup-", directory, sizeof(directory), err);
    if (code != 0)
        return code;
    code = scratch_open(directory, LAST_REVISION, &s->scratch, err);
    temp_dir_erase(directory, nullptr);
    return code;
}

/* Without `temp_dir`, the keys are not kept. */
static int load(struct snapshot_keys *s, const char *path, const char *temp_dir, struct err *err)
{
    struct bolt_reader *bolt = nullptr;
    const char *slash = strrchr(path, '/');
    char directory[PATH_MAX];
    snprintf(directory, sizeof(directory), "%.*s", slash ? (int)(slash - path) : 1,
             slash ? path : ".");
    buf_init(&s->value, LIMIT_VALUE_BYTES_CEILING);
    int code = dir_file_open(&s->file, directory, slash ? slash + 1 : path, err);
    code = code ? code : check_sum(s, err);
    if (code == 0 && bolt_read_is_blank(&s->file))
        code = err_set(err, ERR_CORRUPT,
                       "%s has no data: it is the empty placeholder that raftkv-etcd 0.5.0 kept in "
                       "member/snap/db; make backups with etcdctl snapshot save",
                       path);
    code = code ? code : bolt_read_open(&s->file, &bolt, err);
    code = code || !temp_dir ? code : open_scratch(s, temp_dir, err);
    code = code ? code : bolt_read_walk(bolt, "key", take_row, s, err);
    bolt_read_close(bolt);
    return code;
}

int snapshot_keys_verify(const char *path, bool *summed, struct err *err)
{
    struct snapshot_keys *s = mem_zalloc(sizeof(*s));
    int code = load(s, path, nullptr, err);
    *summed = s->file.size % SECTOR_BYTES != 0;
    snapshot_keys_close(s);
    return code;
}

int snapshot_keys_open(const char *path, struct slice prefix, const char *temp_dir,
                       struct snapshot_keys **out, struct err *err)
{
    struct snapshot_keys *s = *out = mem_zalloc(sizeof(*s));
    s->prefix = prefix;
    int code = load(s, path, temp_dir, err);
    if (code != 0)
        return code;
    scratch_loaded(s->scratch);
    return scratch_status(s->scratch, err);
}

struct page {
    struct snapshot_keys *keys;
    const struct state_scan *scan;
    int (*emit)(void *, const struct row *);
    void *argument;
    uint64_t rows, bytes;
    bool more;
    int code;
    struct err *err;
};

static bool emit_row(void *page, const struct scratch_row *stored)
{
    struct page *p = page;
    struct snapshot_keys *s = p->keys;
    p->more = p->rows == p->scan->limit || p->bytes >= p->scan->bytes_max;
    if (p->more)
        return false;
    if (stored->key.len > LIMIT_KEY_BYTES || stored->value.len > LIMIT_VALUE_BYTES_CEILING)
        p->code =
            err_set(p->err, ERR_TOO_LARGE, "%s: the key %s or its value is too large for RaftKV",
                    s->file.path, dir_file_quote(stored->key).text);
    else
        p->code =
            dir_file_load(&s->file, stored->value.offset, stored->value.len, &s->value, p->err);
    const struct row row = {.key = stored->key,
                            .value = slice_of(s->value.data, s->value.len),
                            .version = stored->revision,
                            .created = stored->created,
                            .writes = stored->writes,
                            .lease = (uint64_t)stored->lease};
    p->code = p->code ? p->code : p->emit(p->argument, &row);
    p->rows++;
    p->bytes += row.key.len + row.value.len;
    return p->code == 0;
}

int snapshot_keys_scan(struct snapshot_keys *s, const struct state_scan *scan,
                       int (*emit)(void *, const struct row *), void *argument, bool *more,
                       struct err *err)
{
    struct page p = {.keys = s, .scan = scan, .emit = emit, .argument = argument, .err = err};
    scratch_keys(s->scratch, scan->start, scan->end, LAST_REVISION, emit_row, &p);
    *more = p.more;
    return p.code ? p.code : scratch_status(s->scratch, err);
}

void snapshot_keys_close(struct snapshot_keys *s)
{
    if (!s)
        return;
    scratch_close(s->scratch);
    dir_file_close(&s->file);
    buf_release(&s->value);
    mem_free(s);
}
