/*
 * The backup of a sharded store: a file for each shard, and a manifest. The manifest is written last, so
 * a directory that has one is complete.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/shard/shard.h"
#include "lib/base/clock.h"
#include "lib/base/durable_file.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/json/manifest.h"
#include "lib/verify/backup/backup.h"

enum { TRIES = 5 };

struct set {
    const struct backup_options *how;
    size_t count;
    struct backup_result files[SURVEY_MAX];
    struct shard_map *maps[SURVEY_MAX]; /* as the files have them */
};

static int fail(const char *path, const char *what, struct err *err)
{
    int code = errno == ENOENT || errno == ENOTDIR ? ERR_USAGE : ERR_IO;
    return err_errno(err, code, errno, "%s: cannot %s", path, what);
}

static void forget_files(struct set *set, bool remove)
{
    for (size_t i = 0; i < set->count; i++) {
        if (remove)
            unlink(set->files[i].path);
        mem_free(set->files[i].path);
        mem_free(set->maps[i]);
    }
    set->count = 0;
}

static int fetch_file(struct set *set, const struct shard *s, struct err *err)
{
    struct backup_options how = *set->how;
    struct backup_result *file = &set->files[set->count];
    char path[PATH_MAX];
    if (!s->answers)
        return shard_silent(s, err);
    if (snprintf(path, sizeof(path), "%sshard%zu.db", how.path, set->count + 1) >= PATH_MAX)
        return err_set(err, ERR_USAGE, "the name of the directory is too long");
    how.path = path;
    how.endpoints = (const char *)s->endpoints.data;
    how.cluster = s->name;
    how.whole_store = how.is_directory = false;
    int code = backup_fetch(&how, file, err);
    if (code != 0)
        return err_prefix(err, "the shard at %s", shard_url(s));
    set->maps[set->count] = shard_map_new();
    return backup_read_shards(path, set->maps[set->count++], err);
}

/* Fails unless each key is in exactly one file, and no other file knows of a later owner. */
static int check_cover(const struct set *set, struct err *err)
{
    const struct shard_map *const *maps = (const struct shard_map *const *)set->maps;
    struct key_range piece = {{nullptr, 0}, {nullptr, 0}};
    char range[SHOWN_RANGE_BYTES];
    do {
        kv_version owned = 0, newest = 0;
        size_t owners = 0;
        piece.high = next_border(maps, set->count, piece.low);
        for (size_t i = 0; i < set->count; i++) {
            const struct shard_row *row = shard_row_of(maps[i], piece.low);
            newest = row->epoch > newest ? row->epoch : newest;
            owned = shard_owns_row(maps[i], row) ? row->epoch : owned;
            owners += shard_owns_row(maps[i], row);
        }
        if (owners != 1 || owned != newest)
            return err_set(err, ERR_AGAIN, "%s changed hands during the backup",
                           shown_range(piece, range));
        piece.low = piece.high;
    } while (piece.low.len > 0);
    return 0;
}

static int fetch_files(struct set *set, const struct survey *v, struct err *err)
{
    const struct shard_map *view = v->view;
    if (survey_check_view(v, err) != 0)
        return err->code;
    for (uint32_t i = 0; i < view->row_count; i++) {
        const struct shard *s = survey_find(v, view->rows[i].owner);
        bool known = false;
        for (uint32_t k = 0; k < i; k++)
            known |= digest_equal(view->rows[k].owner, view->rows[i].owner);
        if (!s || !s->asked || s->map->detached)
            return err_set(err, ERR_CONFLICT, "a shard is detached; see raftkv-ctl shard list");
        int code = known ? 0 : fetch_file(set, s, err);
        if (code != 0)
            return code;
    }
    return check_cover(set, err);
}

static void put_manifest(const struct set *set, struct buf *out)
{
    struct json_writer *w = JSON_TO(out);
    json_begin(w, "shards", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < set->count; i++) {
        const struct backup_facts *f = &set->files[i].facts;
        json_begin(w, "file", JSON_FORMAT("shard%zu.db", i + 1), "bytes", f->bytes, "cluster",
                   f->cluster_id, "index", f->index, "keys", f->keys, "digest", f->digest,
                   "confirmed", set->files[i].confirmed);
        put_ranges(w, set->maps[i], f->cluster_id);
        json_end(w);
    }
    json_finish_line(w);
}

static int write_manifest(const struct set *set, const struct buf *text, struct err *err)
{
    char path[PATH_MAX + 32], part[PATH_MAX + 64];
    snprintf(path, sizeof(path), "%s" MANIFEST, set->how->path);
    snprintf(part, sizeof(part), "%s.raftkv-part", path);
    int fd = open(part, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (durable_publish(fd, slice_of(text->data, text->len), part, path))
        return 0;
    int code = fail(set->how->path, "write the manifest", err);
    unlink(path);
    return code;
}

int backup_shards_finish(const char *directory, const struct backup_result *files,
                         struct shard_map *const *maps, size_t count, struct err *err)
{
    const struct backup_options how = {.path = directory};
    struct set *set = mem_zalloc(sizeof(*set));
    struct buf manifest;
    set->how = &how;
    for (; set->count < count; set->count++) {
        set->files[set->count] = files[set->count];
        set->maps[set->count] = maps[set->count];
    }
    buf_init(&manifest, MANIFEST_BYTES);
    put_manifest(set, &manifest);
    int code = check_cover(set, err);
    code = code ? code : write_manifest(set, &manifest, err);
    buf_release(&manifest);
    mem_free(set);
    return code;
}

static int fill(struct set *set, struct survey *v, struct err *err)
{
    struct buf manifest;
    int code = fetch_files(set, v, err);
    for (unsigned tries = 1; code == ERR_AGAIN && tries < TRIES; tries++) {
        err_prefix(err, "backup: starting again");
        set->how->note(set->how->self, err);
        forget_files(set, true);
        poll_wait(UINT64_MAX);
        survey_repeat(v);
        code = fetch_files(set, v, err);
    }
    if (code != 0)
        return code;
    buf_init(&manifest, MANIFEST_BYTES);
    put_manifest(set, &manifest);
    code = write_manifest(set, &manifest, err);
    for (size_t i = 0; code == 0 && survey_ctl(v)->output == OUTPUT_TEXT && i < set->count; i++)
        backup_report(survey_ctl(v), set->how, &set->files[i]);
    if (code == 0 && survey_ctl(v)->output == OUTPUT_JSON)
        fputs((const char *)manifest.data, stdout);
    buf_release(&manifest);
    return code;
}

static int write_set(struct survey *v, const struct backup_options *how, struct err *err)
{
    struct set *set = mem_zalloc(sizeof(*set));
    char manifest[PATH_MAX + 32];
    struct stat st;
    int code;
    set->how = how;
    snprintf(manifest, sizeof(manifest), "%s" MANIFEST, how->path);
    const bool made = durable_mkdir(how->path, 0700);
    if (!made && (errno != EEXIST || stat(how->path, &st) != 0))
        code = fail(how->path, "create the directory", err);
    else if (lstat(manifest, &st) == 0)
        code = err_set(err, ERR_USAGE, "%s has a backup already; give a new directory", how->path);
    else
        code = fill(set, v, err);
    forget_files(set, code != 0);
    if (code != 0 && made)
        rmdir(how->path);
    mem_free(set);
    return code;
}

/* ---- a directory of such backups, which are numbered because the clock can go backwards ---- */

/* The name is that of a backup file without its suffix. Returns 0 for any other. */
static uint64_t number_of(const char *name)
{
    char file[NAME_MAX + sizeof(".db")];
    uint64_t number;
    snprintf(file, sizeof(file), "%s.db", name);
    return backup_name_index(file, &number) ? number : 0;
}

static int is_set(const struct dirent *entry)
{
    return number_of(entry->d_name) > 0;
}

static int newest_first(const struct dirent **a, const struct dirent **b)
{
    const uint64_t x = number_of((*a)->d_name), y = number_of((*b)->d_name);
    return x > y ? -1 : x < y;
}

static int read_set(struct set *set, const char *directory, bool prove, struct err *err)
{
    char path[PATH_MAX + 32];
    snprintf(path, sizeof(path), "%s" MANIFEST, directory);
    int code = access(path, F_OK) == 0 ? 0 : err_errno(err, ERR_IO, errno, "%s", path);
    while (code == 0 && set->count < SURVEY_MAX) {
        struct backup_result *file = &set->files[set->count];
        struct stat st;
        snprintf(path, sizeof(path), "%sshard%zu.db", directory, set->count + 1);
        const bool exists = lstat(path, &st) == 0;
        if (set->count > 0 && !exists)
            break;
        /* Counting a link could cause the deletion of its target. */
        if (exists && S_ISLNK(st.st_mode))
            return err_set(err, ERR_CORRUPT, "%s is a symbolic link", path);
        file->path = mem_dup(path, strlen(path) + 1);
        set->maps[set->count] = shard_map_new();
        code = backup_read_shards(path, set->maps[set->count++], err);
        if (code == 0 && set->maps[set->count - 1]->revision == 0)
            code = err_set(err, ERR_CORRUPT, "%s is not the backup of a shard", path);
        code = code ? code : (prove ? backup_prove : backup_read)(path, &file->facts, err);
    }
    if (code == 0 && check_cover(set, err) != 0)
        return err_set(err, ERR_CORRUPT, "%s lacks the file of a shard", directory);
    return code;
}

static bool supersedes_file(const struct set *made, const struct backup_result *old)
{
    for (const struct backup_result *f = made->files; f < made->files + made->count; f++)
        if (digest_equal(f->facts.cluster_id, old->facts.cluster_id))
            return backup_supersedes(f->path, &f->facts, f->facts.index, old->path, &old->facts,
                                     &(struct err){}) == 0;
    return false;
}

/* Returns whether `made` and `old` are backups of one store, in which each shard has continued its
 * log. A shard that has left may have been replaced by an older copy. */
static bool supersedes(const struct set *made, const struct set *old)
{
    for (size_t i = 0; i < old->count; i++)
        if (!supersedes_file(made, &old->files[i]))
            return false;
    return digest_equal(made->maps[0]->store, old->maps[0]->store);
}

/* Deletes a backup that `made` supersedes, or counts it if it is intact and still `*wanted`. */
static int keep_set(const struct set *made, const char *name, uint64_t *wanted, struct err *err)
{
    const struct backup_options *how = made->how;
    struct set *set = mem_zalloc(sizeof(*set));
    char directory[PATH_MAX], manifest[PATH_MAX + 32];
    struct stat st;
    struct err why = {};
    int code = 0;
    snprintf(directory, sizeof(directory), "%s/%s", how->path, name);
    bool ours = lstat(directory, &st) == 0 && S_ISDIR(st.st_mode);
    snprintf(directory, sizeof(directory), "%s/%s/", how->path, name);
    snprintf(manifest, sizeof(manifest), "%s" MANIFEST, directory);
    if (ours && read_set(set, directory, *wanted > 0, &why) != 0) {
        err_prefix(&why, "this backup failed its check, so it is neither counted nor deleted");
        how->note(how->self, &why);
        ours = false;
    }
    ours = ours && supersedes(made, set);
    const bool deletes = ours && *wanted == 0;
    if (ours && !deletes)
        --*wanted;
    if (deletes && unlink(manifest) != 0)
        code = err_errno(err, ERR_IO, errno, "%s: cannot delete", manifest);
    forget_files(set, deletes && code == 0);
    if (deletes && code == 0 && rmdir(directory) != 0)
        code = err_errno(err, ERR_IO, errno, "%s: cannot delete", directory);
    mem_free(set);
    return code;
}

static int write_and_keep(struct survey *v, const struct backup_options *how, uint64_t keep,
                          struct err *err)
{
    struct backup_options one = *how;
    struct dirent **older;
    char name[BACKUP_NAME_BYTES], path[PATH_MAX];
    if (strlen(how->path) + 2 * sizeof(name) > sizeof(path))
        return err_set(err, ERR_USAGE, "the name of the directory is too long");
    int count = durable_mkdir(how->path, 0700) || errno == EEXIST
                    ? scandir(how->path, &older, is_set, newest_first)
                    : -1;
    if (count < 0)
        return fail(how->path, "create the directory", err);
    backup_name(clock_wall_ms(), count > 0 ? number_of(older[0]->d_name) + 1 : 1, name);
    snprintf(path, sizeof(path), "%s/%.*s/", how->path, (int)strcspn(name, "."), name);
    one.path = path;
    struct set *made = mem_zalloc(sizeof(*made));
    uint64_t wanted = keep - 1;
    made->how = how;
    int code = write_set(v, &one, err);
    code = code ? code : read_set(made, path, false, err);
    for (int i = 0; i < count; i++) {
        code = code ? code : keep_set(made, older[i]->d_name, &wanted, err);
        free(older[i]);
    }
    free((void *)older);
    forget_files(made, false);
    mem_free(made);
    return code;
}

int backup_shards(struct survey *v, const struct backup_options *how, uint64_t keep,
                  struct err *err)
{
    return keep > 0 ? write_and_keep(v, how, keep, err) : write_set(v, how, err);
}
