#include "lib/store/backup/backup_open.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/base/temp_dir.h"
#include "lib/base/text_file.h"
#include "lib/json/manifest.h"
#include "lib/store/backup/backup_internal.h"
#include "lib/store/store_internal.h"

#define UNPACKED "unpacked.db"

enum backup_kind backup_kind_of(const char *path)
{
    uint8_t bytes[BACKUP_ETCD_MAGIC_END];
    struct stat st;
    const mode_t mode = stat(path, &st) == 0 ? st.st_mode : 0;
    if (strcmp(path, "-") == 0 || S_ISFIFO(mode))
        return BACKUP_STREAM;
    if (!S_ISREG(mode))
        return S_ISDIR(mode) ? BACKUP_SHARDS : BACKUP_FILE;
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return BACKUP_FILE;
    const ssize_t len = pread(fd, bytes, sizeof(bytes), 0);
    close(fd);
    const struct slice beginning = slice_of(bytes, len > 0 ? (size_t)len : 0);
    if (backup_is_of_etcd(beginning))
        return BACKUP_ETCD;
    return backup_is_compressed(beginning) ? BACKUP_STREAM : BACKUP_FILE;
}

bool backup_is_named_as_state(const char *path)
{
    const char *slash = strrchr(path, '/'), *suffix;
    uint64_t generation;
    return kv_file_parse(slash ? slash + 1 : path, &generation, &suffix) && *suffix == '\0';
}

bool backup_is_member_state(const char *path)
{
    struct backup_header header = {};
    struct err ignored;
    return backup_is_named_as_state(path) ||
           (backup_header_of_file(path, &header, &ignored) == 0 && header.of_member);
}

static bool lies_beside_log(const char *path, char directory[PATH_MAX])
{
    const char *slash = strrchr(path, '/');
    char log[PATH_MAX + sizeof("/raft.db")];
    struct stat st;
    snprintf(directory, PATH_MAX, "%.*s", slash && slash != path ? (int)(slash - path) : 1,
             slash ? path : ".");
    snprintf(log, sizeof(log), "%s/raft.db", directory);
    return backup_is_named_as_state(path) && lstat(log, &st) == 0;
}

/* Both the given path and its target are tested, because the file in the data directory may be a
 * link, and so may the user's name for it. */
bool backup_has_log(const char *path, char directory[PATH_MAX])
{
    char target[PATH_MAX];
    return realpath(strcmp(path, "-") == 0 ? "/dev/stdin" : path, target) &&
           (lies_beside_log(path, directory) || lies_beside_log(target, directory));
}

static struct backup_part *part_add(struct backup *b, const char *name)
{
    b->parts = mem_realloc(b->parts, (b->count + 1) * sizeof(*b->parts));
    b->parts[b->count] = (struct backup_part){.name = mem_strdup(name)};
    return &b->parts[b->count++];
}

static int view_open(const struct backup *b, struct backup_part *p, const char *file,
                     struct err *err)
{
    return b->wants_views ? kv_view_open_file(file, !p->facts.sqlite_copy, &p->view, err) : 0;
}

static int open_file(const struct backup *b, struct backup_part *p, struct err *err)
{
    struct backup_header header = {};
    char directory[PATH_MAX];
    int code = backup_prove(p->name, &p->facts, err);
    code = code ? code : backup_header_of_file(p->name, &header, err);
    if (code == 0 && header.of_member && !backup_has_log(p->name, directory))
        return backup_refuse_member(p->name, err);
    return code ? code : view_open(b, p, p->name, err);
}

/* The view keeps the unpacked file open after it is deleted. */
static int open_stream(struct backup *b, struct backup_part *p, const char *path, struct err *err)
{
    char scratch[PATH_MAX], file[PATH_MAX + sizeof("/" UNPACKED)];
    struct data_dir *dir = nullptr;
    int code = backup_stream_open(path, &b->stream, err);
    if (code != 0 || !b->temp_dir)
        return code;
    code = temp_dir_make(b->temp_dir, "raftkv-backup-", scratch, sizeof(scratch), err);
    if (code != 0)
        return code;
    snprintf(file, sizeof(file), "%s/" UNPACKED, scratch);
    code = data_dir_open(scratch, &dir, err);
    code = code ? code : backup_stream_unpack(b->stream, dir, UNPACKED, &p->facts, err);
    code = code ? code : view_open(b, p, file, err);
    data_dir_close(dir);
    temp_dir_erase(scratch, nullptr);
    return code;
}

static int manifest_read(const char *directory, struct manifest *out, struct err *err)
{
    char path[PATH_MAX + sizeof("/" MANIFEST)];
    struct buf text;
    snprintf(path, sizeof(path), "%s/" MANIFEST, directory);
    if (!text_file_filled(path))
        return err_set(err, ERR_NOT_FOUND,
                       "%s: the directory has no " MANIFEST ", so it is not the complete backup of "
                       "a sharded store; to use a backup in it, give the name of that file",
                       directory);
    struct err why;
    int code = text_file_whole(path, MANIFEST_BYTES, &text, err);
    if (code == 0 && manifest_decode(slice_of(text.data, text.len), out, &why) != 0)
        code = err_set(err, ERR_BAD_REQUEST, "%s: %s", path, why.text);
    buf_release(&text);
    return code;
}

/* The manifest was written only after its files had been found to have each key exactly once. */
static int open_shards(struct backup *b, const char *directory, struct err *err)
{
    struct manifest m = {};
    int code = manifest_read(directory, &m, err);
    if (code != 0)
        return code;
    for (const struct manifest_file *file = m.files; file < m.files + m.count; file++) {
        char path[PATH_MAX + sizeof(file->name)];
        snprintf(path, sizeof(path), "%s%s%.*s", directory,
                 directory[strlen(directory) - 1] == '/' ? "" : "/", (int)sizeof(file->name),
                 file->name);
        struct backup_part *p = part_add(b, path);
        p->failure.code = b->temp_dir && backup_kind_of(path) == BACKUP_STREAM
                              ? open_stream(b, p, path, &p->failure)
                              : open_file(b, p, &p->failure);
        backup_stream_close(b->stream);
        b->stream = nullptr;
        if (p->failure.code == 0 && (p->facts.header.shard_revision == 0 ||
                                     !digest_equal(p->facts.cluster_id, file->cluster) ||
                                     !digest_equal(p->facts.digest, file->digest)))
            err_set(&p->failure, ERR_CORRUPT, "%s is not the backup that the manifest lists", path);
        if (code == 0 && p->failure.code != 0)
            code = err_copy(err, p->failure.code, &p->failure);
    }
    return code;
}

int backup_open(struct backup *b, const char *path, struct err *err)
{
    b->kind = backup_kind_of(path);
    if (b->kind == BACKUP_ETCD)
        return b->accepts_etcd ? 0 : backup_refuse_etcd(path, err);
    if (b->kind == BACKUP_SHARDS)
        return b->accepts_shards
                   ? open_shards(b, path, err)
                   : err_caused(err, ERR_CORRUPT, CAUSE_MISPLACED,
                                "%s: not a regular file, but a directory; give one backup in it",
                                path);
    struct backup_part *p = part_add(b, backup_input_name(path));
    p->failure.code = b->kind == BACKUP_STREAM ? open_stream(b, p, path, &p->failure)
                                               : open_file(b, p, &p->failure);
    return p->failure.code ? err_copy(err, p->failure.code, &p->failure) : 0;
}

void backup_close(struct backup *b)
{
    for (size_t i = 0; i < b->count; i++) {
        kv_view_close(b->parts[i].view);
        mem_free(b->parts[i].name);
    }
    mem_free(b->parts);
    backup_stream_close(b->stream);
    *b = (struct backup){};
}

bool backup_is_damaged(int code, const struct err *err)
{
    return code == ERR_CORRUPT && err->cause != CAUSE_MISPLACED;
}
