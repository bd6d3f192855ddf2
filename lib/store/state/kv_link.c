#include "lib/store/state/kv_link.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/store/repair/damaged_files.h"
#include "lib/store/state/kv_file_internal.h"

#define INFIX "-state-"
#define DELETED_SUFFIX                                                                             \
    "-deleted" /* of the empty file that stands for a target deleted to make room */

enum { ADDED_BYTES = sizeof(INFIX) - 1 + HEX64_BYTES - 1 };

bool kv_link_exists(const struct data_dir *dir, const char *name)
{
    struct stat st;
    return fstatat(dir->fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISLNK(st.st_mode);
}

bool kv_link_dangles(const struct data_dir *dir, const char *name)
{
    return kv_link_exists(dir, name) && faccessat(dir->fd, name, F_OK, 0) != 0 && errno == ENOENT;
}

int kv_link_report_missing(const struct data_dir *dir, const char *name, struct err *err)
{
    char *target = nullptr;
    if (kv_link_exists(dir, name))
        data_dir_resolve(dir, name, "", &target, nullptr);
    int code = err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s/%s: the state file is missing%s%s",
                          dir->path, name, target ? ": it is a symbolic link to " : "",
                          target ? target : "");
    mem_free(target);
    return code;
}

/* The target's directory proves nothing, because it may be an empty mount point. */
static bool disk_is_there(const char *target)
{
    char deleted[PATH_MAX + sizeof(DELETED_SUFFIX)];
    snprintf(deleted, sizeof(deleted), "%s" DELETED_SUFFIX, target);
    return access(target, F_OK) == 0 || access(deleted, F_OK) == 0;
}

/* Returns the length of the path that the operator has chosen, with which those of all later states begin. */
static size_t stem_length(const char *path)
{
    const size_t len = strlen(path);
    return len > ADDED_BYTES && data_dir_name_is(path + len - ADDED_BYTES, INFIX "@")
               ? len - ADDED_BYTES
               : len;
}

static char *parent_of(const char *path)
{
    char *parent = mem_strdup(path), *slash = strrchr(parent, '/');
    slash[slash == parent] = '\0';
    return parent;
}

/* ---- where the next state belongs ---- */

struct kept_link {
    struct data_dir *dir;
    char name[NAME_MAX + 1 + KV_NAME_BYTES];
};

/* A node that becomes a new member has moved its link to a folder. That link counts only while its target exists. */
static int stop_at_kept_link(void *kept_link, const char *name)
{
    struct kept_link *k = kept_link;
    char state[KV_NAME_BYTES];
    if (strcmp(name, DAMAGED_FOLDER) != 0 && !data_dir_name_is(name, "former.@.#"))
        return 0;
    struct data_dir folder = {.path = data_dir_join(k->dir, name)};
    kv_file_name(kv_file_latest(&folder), state);
    mem_free(folder.path);
    snprintf(k->name, sizeof(k->name), "%s/%s", name, state);
    return kv_link_exists(k->dir, k->name) && faccessat(k->dir->fd, k->name, F_OK, 0) == 0;
}

/* `*target` is NULL for a state in the data directory. */
static int latest_target(struct data_dir *dir, char **target, struct err *err)
{
    struct kept_link link = {.dir = dir};
    const uint64_t own = kv_file_latest(dir);
    kv_file_name(own, link.name);
    *target = nullptr;
    const bool linked = own > 0 ? kv_link_exists(dir, link.name)
                                : data_dir_each(dir, stop_at_kept_link, &link, nullptr) > 0;
    return linked ? data_dir_resolve(dir, link.name, "", target, err) : 0;
}

/* Returns NULL for a state in the data directory. */
static char *target_of(const struct data_dir *dir, uint64_t generation)
{
    char name[KV_NAME_BYTES], *target = nullptr;
    kv_file_name(generation, name);
    if (kv_link_exists(dir, name))
        data_dir_resolve(dir, name, "", &target, nullptr);
    return target;
}

bool kv_link_is_hidden(const struct data_dir *dir, uint64_t generation)
{
    char *target = target_of(dir, generation);
    const bool hidden = target && !disk_is_there(target);
    mem_free(target);
    return hidden;
}

uint64_t kv_link_free_bytes(const struct data_dir *dir, uint64_t generation)
{
    char *target = target_of(dir, generation);
    struct statvfs v;
    uint64_t bytes = 0;
    char *parent = target && disk_is_there(target) ? parent_of(target) : nullptr;
    if (parent && statvfs(parent, &v) == 0)
        bytes = (uint64_t)v.f_bavail * v.f_frsize;
    else
        data_dir_free_bytes(dir, &bytes, nullptr);
    mem_free(parent);
    mem_free(target);
    return bytes;
}

static int link_make(struct data_dir *dir, const char *target, const char *name, struct err *err)
{
    if (symlinkat(target, dir->fd, name) != 0)
        return err_errno(err, errno == ENOSPC ? ERR_DISK_FULL : ERR_IO, errno,
                         "%s/%s: cannot create a link", dir->path, name);
    char *path = data_dir_join(dir, name);
    int code = data_dir_sync_beside(path, err);
    mem_free(path);
    return code;
}

/* The link is durable before its target exists, so no crash leaves a file there that nothing would delete. */
int kv_link_prepare(struct data_dir *dir, const char *name, struct err *err)
{
    char *target = nullptr, next[PATH_MAX + ADDED_BYTES], random[HEX64_BYTES];
    struct stat st;
    int code = kv_link_dangles(dir, name) ? data_dir_unlink(dir, name, err) : 0;
    code = code ? code : file_stat(dir->fd, name, AT_SYMLINK_NOFOLLOW, &st, err);
    if (code == 0 && st.st_mode == 0)
        code = latest_target(dir, &target, err);
    if (!target)
        return code;
    if (!disk_is_there(target)) {
        log_warn("linked state missing",
                 "target=\"%s\" what=\"the new state goes into the data directory\"", target);
        mem_free(target);
        return 0;
    }
    char *parent = parent_of(target);
    snprintf(next, sizeof(next), "%.*s" INFIX "%s", (int)stem_length(target), target,
             hex64(random_id(), random));
    if (access(parent, W_OK) != 0)
        code = err_errno(err, ERR_IO, errno,
                         "%s: the state is a symbolic link into %s, where no file can be created",
                         dir->path, parent);
    mem_free(parent);
    mem_free(target);
    return code ? code : link_make(dir, next, name, err);
}

int kv_link_sync(struct data_dir *dir, const char *name, struct err *err)
{
    char *target = nullptr;
    int code = kv_link_exists(dir, name) ? data_dir_resolve(dir, name, "", &target, err) : 0;
    if (target)
        code = data_dir_sync_beside(target, err);
    mem_free(target);
    return code;
}

/* A relative link would lead elsewhere from another directory, so a new one is made. */
int kv_link_move(struct data_dir *dir, const char *from, const char *to, struct err *err)
{
    char *target = nullptr;
    int code = data_dir_resolve(dir, from, "", &target, err);
    code = code ? code : data_dir_unlink(dir, to, err);
    code = code ? code : link_make(dir, target, to, err);
    mem_free(target);
    return code ? code : data_dir_unlink(dir, from, err);
}

/* ---- deleting ---- */

int kv_link_abandon(struct data_dir *dir, uint64_t generation, struct err *err)
{
    char name[KV_NAME_BYTES], *target = target_of(dir, generation);
    kv_file_name(generation, name);
    int code = kv_link_exists(dir, name) ? data_dir_unlink(dir, name, err) : 0;
    code = code ? code : data_dir_sync(dir, err);
    if (code == 0 && target)
        log_warn(
            "former state kept",
            "target=\"%s\" what=\"it was missing at the start, and stays until you delete it\"",
            target);
    mem_free(target);
    return code;
}

static int stop_at_successor(void *stem, const char *name)
{
    const size_t len = strlen(stem);
    return stem_length(name) == len && name[len] && strncmp(name, stem, len) == 0;
}

static bool is_ours(char *target)
{
    struct data_dir there = {.path = parent_of(target)};
    const bool ours =
        target[stem_length(target)] ||
        data_dir_each(&there, stop_at_successor, strrchr(target, '/') + 1, nullptr) > 0;
    mem_free(there.path);
    return ours;
}

struct sharing {
    struct data_dir *dir;
    const char *name, *target;
};

/* The operator may have copied a link. */
static int stop_at_other_link(void *sharing, const char *name)
{
    const struct sharing *s = sharing;
    char *target = nullptr;
    const bool same = strcmp(name, s->name) != 0 && kv_link_exists(s->dir, name) &&
                      data_dir_resolve(s->dir, name, "", &target, nullptr) == 0 &&
                      strcmp(target, s->target) == 0;
    mem_free(target);
    return same;
}

/* The file itself goes first, because without its WAL it could pass for an intact state. */
int kv_link_delete_target(struct data_dir *dir, const char *name, bool forced, struct err *err)
{
    static const char *const suffixes[] = {
        "", "-wal", "-shm", "-journal", SUM_LIST_SUFFIX, KV_REPACK_SUFFIX, DELETED_SUFFIX};
    char *target = nullptr, path[PATH_MAX + sizeof(DELETED_SUFFIX) + 1];
    if (data_dir_resolve(dir, name, "", &target, nullptr) != 0)
        return 0; /* the link leads nowhere */
    char *parent = parent_of(target);
    struct sharing sharing = {dir, name, target};
    const bool deletes = access(parent, F_OK) == 0 && (forced || is_ours(target)) &&
                         data_dir_each(dir, stop_at_other_link, &sharing, nullptr) == 0;
    const bool marks = deletes && forced && disk_is_there(target);
    int code = 0;
    for (size_t i = 0; deletes && code == 0 && i < sizeof(suffixes) / sizeof(suffixes[0]); i++) {
        snprintf(path, sizeof(path), "%s%s", target, suffixes[i]);
        code = data_dir_unlink(dir, path, err);
        code = code || i > 0 ? code : data_dir_sync_beside(target, err);
    }
    snprintf(path, sizeof(path), "%s" DELETED_SUFFIX, target);
    code = code || !marks ? code : plain_create(dir, path, err);
    code = code || !deletes ? code : data_dir_sync_beside(target, err);
    mem_free(parent);
    mem_free(target);
    return code;
}
