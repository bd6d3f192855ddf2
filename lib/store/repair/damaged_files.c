#include "lib/store/repair/damaged_files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/mem.h"
#include "lib/store/backup/snapshot_internal.h"
#include "lib/store/log/log_dir.h"
#include "lib/store/log/log_end.h"
#include "lib/store/state/kv_file_internal.h"
#include "lib/store/state/kv_link.h"

/* ---- what the files show ---- */

bool error_is_damage(const struct err *err)
{
    return err->code == ERR_CORRUPT && !cause_is_misfit(err->cause);
}

bool damaged_log_header(struct data_dir *dir, const struct err *err)
{
    return err->code == ERR_CORRUPT && err->cause == CAUSE_OTHER_PROGRAM &&
           data_dir_file_bytes(dir, LOG_END_NAME) > 0;
}

bool damaged_state_header(struct data_dir *dir, uint64_t generation)
{
    char name[KV_NAME_BYTES];
    uint8_t page[PAGE_BYTES];
    size_t len = sizeof(page);
    struct plain_file f;
    kv_file_name(generation, name);
    int code = plain_open(&f, dir, name, false, nullptr);
    code = code ? code : plain_read(&f, 0, page, &len, nullptr);
    plain_close(&f);
    return code == 0 && (len < sizeof(page) || !page_sum_is_right(page, 1));
}

uint64_t damaged_state_bytes(struct data_dir *dir, uint64_t generation)
{
    char name[KV_NAME_BYTES];
    kv_file_name(generation, name);
    return data_dir_file_bytes(dir, name);
}

bool damaged_state_superseded(struct data_dir *dir, uint64_t generation)
{
    return damaged_state_bytes(dir, generation) == 0 && kv_file_latest(dir) > generation;
}

bool damaged_read_members(struct data_dir *dir, struct snapshot_info *out)
{
    char name[KV_NAME_BYTES];
    sqlite3 *db = nullptr;
    struct err ignored;
    kv_file_name(kv_file_latest(dir), name);
    char *path = data_dir_join(dir, name);
    bool read =
        sq_open_immutable(path, &db, &ignored) == 0 && snapshot_info_read(db, out, &ignored) == 0;
    sq_close(db);
    mem_free(path);
    return read;
}

bool damaged_log_is_linked(struct data_dir *dir)
{
    struct stat st;
    return file_stat(dir->fd, "raft.db", AT_SYMLINK_NOFOLLOW, &st, nullptr) != 0 ||
           S_ISLNK(st.st_mode);
}

const char *damaged_device(const struct data_dir *dir, char out[DAMAGED_DEVICE_BYTES])
{
    struct stat st = {};
    (void)fstat(dir->fd, &st);
    snprintf(out, DAMAGED_DEVICE_BYTES, "device %u:%u", major(st.st_dev), minor(st.st_dev));
    return out;
}

/* ---- the folder ---- */

struct selection {
    struct data_dir *dir;
    /* The generation of the state to select. 0 selects all states and snapshots, and the log. */
    uint64_t generation;
    const volatile bool *cancelled;
    struct err *err;
};

static bool is_selected(const struct selection *s, const char *name)
{
    uint64_t generation;
    const char *suffix;
    if (kv_file_parse(name, &generation, &suffix))
        return s->generation == 0 || generation == s->generation;
    const bool of_log = strncmp(name, "raft.", 5) == 0 && data_dir_name_is_reserved(name);
    return s->generation == 0 && (of_log || kv_file_is_left_over(name));
}

static int move_to(const struct selection *s, const char *name, const char *moved)
{
    if (!is_selected(s, name))
        return 0;
    return kv_link_exists(s->dir, name) ? kv_link_move(s->dir, name, moved, s->err)
                                        : data_dir_rename(s->dir, name, moved, s->err);
}

/* A link without its target is not kept. Its disk may come back, and the target would then be discarded with the folder. */
static int move_one(void *selection, const char *name)
{
    const struct selection *s = selection;
    char moved[sizeof(DAMAGED_FOLDER "/") + NAME_MAX];
    snprintf(moved, sizeof(moved), DAMAGED_FOLDER "/%s", name);
    if (is_selected(s, name) && kv_link_dangles(s->dir, name))
        return store_delete(s->dir, name, nullptr, s->err);
    return move_to(s, name, moved);
}

/* `fd` is -1 if it is missing, or is no directory. */
static struct data_dir folder_open(struct data_dir *dir)
{
    struct data_dir folder = {.path = data_dir_join(dir, DAMAGED_FOLDER)};
    folder.fd = open(folder.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return folder;
}

static void folder_close(struct data_dir *folder)
{
    if (folder->fd >= 0)
        close(folder->fd);
    mem_free(folder->path);
}

static bool is_marked(const struct data_dir *folder)
{
    return folder->fd >= 0 && faccessat(folder->fd, DAMAGED_MARK, F_OK, 0) == 0;
}

static int stop_at_file(void *, const char *name)
{
    return strcmp(name, ".") != 0 && strcmp(name, "..") != 0;
}

static int stop_at_selected(void *selection, const char *name)
{
    return is_selected(selection, name);
}

bool damaged_may_keep(struct data_dir *dir)
{
    struct data_dir folder = folder_open(dir);
    struct stat st;
    const bool ours =
        folder.fd < 0
            ? file_stat(dir->fd, DAMAGED_FOLDER, AT_SYMLINK_NOFOLLOW, &st, nullptr) == 0 &&
                  !st.st_mode
            : is_marked(&folder) || data_dir_each(&folder, stop_at_file, nullptr, nullptr) == 0;
    folder_close(&folder);
    return ours;
}

bool damaged_has_files(struct data_dir *dir)
{
    struct data_dir folder = folder_open(dir);
    const bool has = is_marked(&folder) &&
                     data_dir_each(&folder, stop_at_selected, &(struct selection){}, nullptr) > 0;
    folder_close(&folder);
    return has;
}

static int folder_make(struct data_dir *dir, struct err *err)
{
    char *path = data_dir_join(dir, DAMAGED_FOLDER);
    int code = 0;
    if (!damaged_may_keep(dir))
        code = data_dir_name_taken(dir->path, DAMAGED_FOLDER, ERR_USAGE, err);
    else if (mkdir(path, 0700) != 0 && errno != EEXIST)
        code = err_errno(err, errno == ENOSPC ? ERR_DISK_FULL : ERR_IO, errno,
                         "%s: cannot create the directory", path);
    mem_free(path);
    return code ? code : data_dir_sync(dir, err);
}

static int keep(struct data_dir *dir, uint64_t generation, struct err *err)
{
    int code = folder_make(dir, err);
    struct data_dir folder = folder_open(dir);
    code = code ? code : plain_create(&folder, DAMAGED_MARK, err);
    code = code ? code : data_dir_sync(&folder, err);
    code = code ? code
                : data_dir_each(dir, move_one, &(struct selection){dir, generation, nullptr, err},
                                err);
    code = code ? code : data_dir_sync(&folder, err);
    folder_close(&folder);
    return code ? code : data_dir_sync(dir, err);
}

int damaged_keep_state(struct data_dir *dir, uint64_t generation, struct err *err)
{
    return keep(dir, generation, err);
}

int damaged_keep_all(struct data_dir *dir, struct err *err)
{
    return keep(dir, 0, err);
}

static int delete_one(void *selection, const char *name)
{
    const struct selection *s = selection;
    return is_selected(s, name) ? store_delete(s->dir, name, s->cancelled, s->err) : 0;
}

/* The file itself goes first, because without its WAL it could pass for an intact state. A link stays, and so shows
 * where the next state belongs. */
int damaged_delete_state(struct data_dir *dir, uint64_t generation, struct err *err)
{
    char name[KV_NAME_BYTES];
    kv_file_name(generation, name);
    if (kv_link_exists(dir, name))
        return kv_link_delete_target(dir, name, true, err);
    int code = kv_store_delete(dir, generation, nullptr, err);
    code = code ? code : data_dir_sync(dir, err);
    return code ? code
                : data_dir_each(dir, delete_one, &(struct selection){dir, generation, nullptr, err},
                                err);
}

/* A link is deleted from the data directory, whose other links may still need its target. */
static int discard_link(void *selection, const char *name)
{
    const struct selection *s = selection;
    char kept[sizeof(DAMAGED_FOLDER "/") + NAME_MAX];
    snprintf(kept, sizeof(kept), DAMAGED_FOLDER "/%s", name);
    return is_selected(s, name) && kv_link_exists(s->dir, kept)
               ? store_delete(s->dir, kept, s->cancelled, s->err)
               : 0;
}

int damaged_discard(struct data_dir *dir, const volatile bool *cancelled, struct err *err)
{
    struct data_dir folder = folder_open(dir);
    struct selection links = {dir, 0, cancelled, err}, all = {&folder, 0, cancelled, err};
    const bool ours = is_marked(&folder);
    int code = ours ? data_dir_each(&folder, discard_link, &links, err) : 0;
    code = code || !ours ? code : data_dir_each(&folder, delete_one, &all, err);
    folder_close(&folder);
    return code;
}

/* ---- diverged states ---- */

struct diverged {
    struct selection files;
    raft_id member; /* the generations of a member that replaces this one begin again */
    char *name;
};

static int rename_diverged(void *diverged, const char *name)
{
    const struct diverged *d = diverged;
    char kept[DIVERGED_NAME_BYTES], id[HEX64_BYTES];
    uint64_t generation;
    const char *suffix;
    if (!kv_file_parse(name, &generation, &suffix) || generation != d->files.generation)
        return 0;
    snprintf(kept, sizeof(kept), "diverged.%s.%.60s", hex64(d->member, id), name);
    if (!*suffix)
        memcpy(d->name, kept, sizeof(kept));
    return data_dir_rename(d->files.dir, name, kept, d->files.err);
}

int damaged_keep_diverged(struct data_dir *dir, raft_id member, uint64_t generation,
                          char name[DIVERGED_NAME_BYTES], struct err *err)
{
    struct diverged d = {{dir, generation, nullptr, err}, member, name};
    name[0] = '\0';
    int code = data_dir_each(dir, rename_diverged, &d, err);
    return code ? code : data_dir_sync(dir, err);
}

/* ---- former members ---- */

struct former {
    struct selection files;
    const char *folder;
};

static int move_former(void *former, const char *name)
{
    const struct former *f = former;
    char moved[FORMER_NAME_BYTES + NAME_MAX + 1];
    snprintf(moved, sizeof(moved), "%s/%s", f->folder, name);
    return move_to(&f->files, name, moved);
}

int damaged_keep_former(struct data_dir *dir, raft_id member, uint64_t seconds,
                        char name[FORMER_NAME_BYTES], struct err *err)
{
    char id[HEX64_BYTES];
    snprintf(name, FORMER_NAME_BYTES, "former.%s.%llu", hex64(member, id),
             (unsigned long long)seconds);
    struct data_dir folder = {.path = data_dir_join(dir, name), .fd = -1};
    int code = 0;
    if (mkdir(folder.path, 0700) == 0 || errno == EEXIST)
        folder.fd = open(folder.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder.fd < 0)
        code = err_errno(err, errno == ENOSPC ? ERR_DISK_FULL : ERR_IO, errno,
                         "%s: cannot create the directory", folder.path);
    code = code ? code : data_dir_sync(dir, err);
    code =
        code ? code
             : data_dir_each(dir, move_former, &(struct former){{dir, 0, nullptr, err}, name}, err);
    code = code ? code : data_dir_sync(&folder, err);
    folder_close(&folder);
    return code ? code : data_dir_sync(dir, err);
}
