#include "lib/archive/base.h"

#include <bsd/sys/endian.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "lib/archive/workspace.h"
#include "lib/base/clock.h"
#include "lib/base/durable_file.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/store/sqlite/write_pace.h"

enum { MANIFEST_NUMBERS = 4 };

/* This is not defined in archive.c, because the linker can replace a variable only outside the file
 * that defines it. */
const uint32_t archive_doubt_ms_default = ARCHIVE_PATIENCE_MS;

struct object base_new(const struct archive *a, uint64_t line, const struct backup_facts *facts)
{
    return (struct object){.cluster = facts->cluster_id,
                           .line = line,
                           .kind = OBJECT_BASE,
                           .key = a->options.keys->list[0].id,
                           .index = facts->index,
                           .version = state_version_at(&facts->header, facts->index),
                           .id = clock_wall_ms() * BASE_IDS_PER_MS + random_id() % BASE_IDS_PER_MS,
                           .parts = (facts->bytes + base_part_bytes_default - 1) /
                                    base_part_bytes_default};
}

struct base_manifest base_manifest_of(const struct backup_facts *facts)
{
    return (struct base_manifest){facts->bytes, facts->keys, facts->digest};
}

static int file_failed(const char *path, const char *what, int errnum, struct err *err)
{
    return err_errno(err, errnum == ENOSPC || errnum == EDQUOT ? ERR_DISK_FULL : ERR_IO, errnum,
                     "%s: cannot %s", path, what);
}

/* ---- writing ---- */

int base_write_parts(struct archive *a, const struct object *base, const char *path,
                     struct err *err)
{
    FILE *file = fopen(path, "re");
    if (!file)
        return file_failed(path, "open", errno, err);
    uint8_t *data = mem_alloc(base_part_bytes_default);
    int code = 0;
    for (uint64_t number = 1; code == 0 && number <= base->parts; number++) {
        struct object part = object_part(base, number);
        const size_t len = fread(data, 1, base_part_bytes_default, file);
        code = ferror(file) ? file_failed(path, "read", errno, err)
                            : archive_write(a, &part, slice_of(data, len), err);
        code = code ? code : archive_progress(a, "uploading a base", number, base->parts, err);
    }
    mem_free(data);
    fclose(file);
    return code;
}

int base_write_manifest(struct archive *a, struct object *base, const struct base_manifest *m,
                        struct err *err)
{
    const uint64_t numbers[MANIFEST_NUMBERS] = {htole64(m->bytes), htole64(m->keys),
                                                htole64(m->digest.hi), htole64(m->digest.lo)};
    return archive_write(a, base, slice_of(numbers, sizeof(numbers)), err);
}

int base_delete_parts(struct archive *a, const struct object *base, struct err *err)
{
    int code = 0;
    for (uint64_t number = 1; code == 0 && number <= base->parts; number++) {
        const struct object part = object_part(base, number);
        code = archive_delete(a, &part, err);
    }
    return code;
}

/* ---- reading ---- */

int base_read_manifest(struct archive *a, struct object *base, struct base_manifest *out,
                       struct err *err)
{
    struct buf contents;
    int code = archive_read(a, base, &contents, err);
    if (code == 0 && contents.len != MANIFEST_NUMBERS * sizeof(uint64_t)) {
        code = err_set(err, ERR_CORRUPT, "it is not a manifest");
        archive_reject(base, err);
    }
    if (code == 0) {
        const uint8_t *at = contents.data;
        *out = (struct base_manifest){
            le64dec(at), le64dec(at + 8), {le64dec(at + 16), le64dec(at + 24)}};
    }
    buf_release(&contents);
    return code;
}

/* Returns 0 or an errno. A node may use the same disk, so the data is written back in small steps. */
static int append(int fd, uint64_t *offset, struct slice data)
{
    while (data.len > 0) {
        const ssize_t n =
            pwrite(fd, data.data, data.len < WRITE_BACK_BYTES ? data.len : WRITE_BACK_BYTES,
                   (off_t)*offset);
        const int errnum = n < 0 ? errno : write_back(fd, (off_t)*offset, n);
        if (errnum != 0)
            return errnum;
        *offset += (size_t)n;
        data = slice_of(data.data + n, data.len - (size_t)n);
    }
    return 0;
}

static struct object *announce_parts(struct archive *a, const struct object *base, uint64_t bytes)
{
    struct object *parts = mem_calloc(base->parts, sizeof(*parts));
    struct object **list = mem_calloc(base->parts, sizeof(struct object *));
    for (uint64_t i = 0; i < base->parts; i++) {
        parts[i] = object_part(base, i + 1);
        parts[i].bytes = bytes / base->parts;
        list[i] = &parts[i];
    }
    archive_prefetch(a, list, base->parts);
    return parts;
}

static int download_parts(struct archive *a, struct object *base, uint64_t bytes, const char *path,
                          struct err *err)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        return file_failed(path, "create", errno, err);
    struct object *parts = announce_parts(a, base, bytes);
    uint64_t offset = 0;
    int code = 0, errnum;
    for (uint64_t i = 0; code == 0 && i < base->parts && offset <= bytes; i++) {
        struct buf contents;
        code = archive_read(a, &parts[i], &contents, err);
        if (parts[i].unusable)
            base->unusable = FLAW_PART;
        if (code == 0 && (errnum = append(fd, &offset, slice_of(contents.data, contents.len))) != 0)
            code = file_failed(path, "write", errnum, err);
        buf_release(&contents);
        code = code ? code : archive_progress(a, "downloading a base", offset, bytes, err);
    }
    archive_prefetch(a, nullptr, 0);
    mem_free(parts);
    if (code == 0 && !durable_sync_file(fd))
        code = file_failed(path, "sync", errno, err);
    close(fd);
    return code;
}

int base_download(struct archive *a, struct object *base, const struct base_manifest *m,
                  const char *path, struct err *err)
{
    struct backup_facts facts;
    int code = download_parts(a, base, m->bytes, path, err);
    if (code != 0)
        return code;
    code = backup_read(path, &facts, err);
    if (code == 0 && (!digest_equal(facts.cluster_id, base->cluster) ||
                      facts.index != base->index || !digest_equal(facts.digest, m->digest) ||
                      state_version_at(&facts.header, facts.index) != base->version))
        code = err_set(err, ERR_CORRUPT, "its parts hold another state");
    if (code == ERR_CORRUPT)
        archive_reject(base, err);
    return code;
}

int base_prove(struct archive *a, struct object *base, const struct base_manifest *m,
               struct err *err)
{
    struct workspace w;
    struct backup_facts facts;
    int code = workspace_open(&w, a->options.temp_dir, err);
    code = code ? code : base_download(a, base, m, w.state, err);
    if (code == 0 && (code = backup_prove(w.state, &facts, err)) == ERR_CORRUPT)
        archive_reject(base, err);
    workspace_close(&w);
    return code;
}
