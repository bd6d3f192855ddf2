/*
 * dump --to-dir. It reads all keys and examines all their places before it writes. Each directory is opened relative to its
 * parent and without following links, and a file is replaced by a rename, so neither a symbolic nor a hard link leads out of
 * the folder. It deletes nothing, because a wrong DIR would then lose files that no history has.
 *
 * A sync deletes the keys that a folder lacks. The folder therefore gets every permanent key, or it is not written, or it keeps
 * the file FOLDER_UNFINISHED. Only keys with a lease are left out, which a sync never deletes.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/sync/folder.h"
#include "cmd/raftkv-ctl/undo/rows.h"
#include "lib/base/durable_file.h"
#include "lib/base/json_writer.h"

static const char temporary[] = ".raftkv-new-file";
constexpr uint64_t SURPLUS_NAMED_MAX = 20;

struct folder_dump {
    const char *path;
    int root;
    struct key_set keys; /* a key is marked if its file must be written */
    uint64_t created, replaced, left_out, surplus;
    uint64_t unlisted; /* the keys whose names the folder did not list at the start */
    struct buf bytes;
};

static int read_keys(struct ctl *c, struct folder_dump *d, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    struct rows rows = {.c = c, .keys.name = d->keys.prefix, .at = CLIENT_NOW};
    const struct row *row;
    uint64_t unfit = 0;
    int code;
    while ((code = rows_next(&rows, &row, err)) == 0 && row) {
        const struct slice name = key_set_name(&d->keys, row->key);
        const char *flaw = folder_flaw_of_name(name);
        if (!flaw && key_set_find_parent(&d->keys, row->key))
            flaw = FOLDER_PARENT_IS_KEY;
        if (row->lease) { /* a sync would make the key permanent, and it may be a lock */
            d->left_out++;
            ctl_note("dump: %s is left out, because it has a lease", shown_bytes(row->key, shown));
        } else if (flaw) {
            unfit++;
            ctl_note("dump: %s cannot be a file, because %s", shown_bytes(row->key, shown), flaw);
        } else if (!key_set_add(&d->keys, name, row->value, err)) {
            code = ERR_TOO_LARGE;
            break;
        }
    }
    if (code == 0 && rows.count == 0)
        code = err_set(err, ERR_NOT_FOUND, "no key begins with %s",
                       shown_bytes(d->keys.prefix, shown));
    if (code == 0 && unfit > 0)
        code = err_set(err, ERR_USAGE,
                       "nothing was written, because the folder would lack %" PRIu64
                       " of the keys; rename or delete them, or dump without --to-dir to a file, "
                       "which sync reads too",
                       unfit);
    rows_release(&rows);
    return code;
}

/* ---- the place of a key ---- */

struct place {
    int dir;          /* the directory of the file, or -1 with errno set */
    const char *name; /* within that */
    char path[LIMIT_KEY_BYTES + 1];
};

static void open_place(const struct folder_dump *d, const struct row *row, bool creates,
                       struct place *p)
{
    const struct slice name = key_set_name(&d->keys, row->key);
    char *part = p->path;
    memcpy(p->path, name.data, name.len);
    p->path[name.len] = '\0';
    p->dir = fcntl(d->root, F_DUPFD_CLOEXEC, 0);
    for (char *slash; p->dir >= 0 && (slash = strchr(part, '/')); part = slash + 1) {
        const int parent = p->dir;
        *slash = '\0';
        p->dir = creates && mkdirat(parent, part, 0777) != 0 && errno != EEXIST
                     ? -1
                     : openat(parent, part, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        const int cause = errno;
        close(parent);
        errno = cause;
    }
    p->name = part;
}

static int compare_file(struct folder_dump *d, const struct place *p, struct key_entry *e,
                        struct err *err)
{
    struct stat st;
    if (p->dir < 0 && errno == ENOTDIR)
        return err_set(err, ERR_USAGE, "a link or a file is in the place of its folder; remove it");
    if (p->dir < 0 || fstatat(p->dir, p->name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
        d->created++;
        return errno == ENOENT ? 0 : err_errno(err, ERR_USAGE, errno, "cannot examine it");
    }
    if (!S_ISREG(st.st_mode))
        return err_set(err, ERR_USAGE, "a %s is in its place; remove it",
                       S_ISDIR(st.st_mode) ? "folder" : "link or a special file");
    if ((size_t)st.st_size == e->row.value.len) {
        const int fd = openat(p->dir, p->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
        if (fd < 0)
            return err_errno(err, ERR_USAGE, errno, "cannot read it");
        buf_clear(&d->bytes);
        const int code = ctl_read_fd(fd, "it", &d->bytes, err);
        close(fd);
        if (code != 0)
            return code;
        e->is_marked = slice_compare(slice_of(d->bytes.data, d->bytes.len), e->row.value) != 0;
    }
    d->replaced += e->is_marked;
    return 0;
}

/* Creates or replaces the file of a key. A replaced file keeps its mode, which may protect a
 * secret. */
static int write_file(struct folder_dump *, const struct place *p, struct key_entry *e,
                      struct err *err)
{
    struct stat st;
    if (p->dir < 0)
        return err_errno(err, ERR_IO, errno, "cannot create its folder");
    const bool exists = fstatat(p->dir, p->name, &st, AT_SYMLINK_NOFOLLOW) == 0;
    unlinkat(p->dir, temporary, 0);
    const int fd =
        openat(p->dir, temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, exists ? 0600 : 0666);
    if (fd < 0)
        return err_errno(err, ERR_IO, errno, "cannot create it");
    bool done = durable_write(fd, e->row.value) && (!exists || fchmod(fd, st.st_mode & 0777) == 0);
    done = close(fd) == 0 && done && durable_rename(p->dir, temporary, p->name, true);
    if (done)
        return 0;
    const int code = err_errno(err, ERR_IO, errno, "cannot write it");
    unlinkat(p->dir, temporary, 0);
    return code;
}

/* Compares all files with their keys, or writes those that differ. */
static int visit_files(struct folder_dump *d, bool writes, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    for (size_t i = 0; i < d->keys.count; i++) {
        struct key_entry *e = (struct key_entry *)d->keys.rows[i];
        struct place p;
        if (writes && !e->is_marked)
            continue;
        e->is_marked = true;
        open_place(d, &e->row, writes, &p);
        const int code = writes ? write_file(d, &p, e, err) : compare_file(d, &p, e, err);
        if (p.dir >= 0)
            close(p.dir);
        if (code != 0)
            return err_prefix(err, "%s: %s",
                              writes ? "the folder is incomplete" : "nothing was written",
                              shown_bytes(key_set_name(&d->keys, e->row.key), shown));
    }
    return 0;
}

/* ---- the folder ---- */

static int open_root(struct folder_dump *d, struct err *err)
{
    if (mkdir(d->path, 0777) != 0 && errno != EEXIST)
        return err_errno(err, ERR_USAGE, errno, "cannot create %s", d->path);
    d->root = open(d->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->root < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot open %s", d->path);
    if (flock(d->root, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
        return err_set(err, ERR_USAGE, "another dump is writing to %s", d->path);
    return 0;
}

static int name_surplus(struct folder_dump *d, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    struct key_set files = {.prefix = d->keys.prefix};
    const int code = folder_read(d->path, &files, nullptr, err);
    for (size_t i = 0; code == 0 && i < files.count; i++)
        if (!key_set_find(&d->keys, files.rows[i]->key) && d->surplus++ < SURPLUS_NAMED_MAX)
            ctl_note("dump: the file %s is not a part of the dump, and is left alone",
                     shown_bytes(key_set_name(&files, files.rows[i]->key), shown));
    d->unlisted = d->keys.count - (files.count - d->surplus);
    key_set_release(&files);
    return code ? err_prefix(err, "nothing was written: %s", d->path) : 0;
}

static int confirm_replacing(const struct folder_dump *d, struct err *err)
{
    char text[ERR_TEXT_BYTES];
    snprintf(text, sizeof(text), "files in %s that differ, and will be replaced: %" PRIu64, d->path,
             d->replaced);
    return d->replaced > 0 ? confirm_quietly(err, text, true) : 0;
}

/* Fails unless the folder has a file for every key. A file system may take two names for one, as by
 * ignoring case, and another program may have removed a file meanwhile. */
static int check_complete(const struct folder_dump *d, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    struct key_set files = {.prefix = d->keys.prefix};
    int code = folder_read(d->path, &files, nullptr, err);
    for (size_t i = 0; code == 0 && i < d->keys.count; i++)
        if (!key_set_find(&files, d->keys.rows[i]->key))
            code = err_set(err, ERR_IO,
                           "no file has the name %s; it was removed, or the file system changes "
                           "names or ignores their case",
                           shown_bytes(key_set_name(&d->keys, d->keys.rows[i]->key), shown));
    key_set_release(&files);
    return code ? err_prefix(err, "the folder is incomplete") : 0;
}

static int write_files(struct folder_dump *d, struct err *err)
{
    if (d->created + d->replaced + d->unlisted > 0 &&
        ((mknodat(d->root, FOLDER_UNFINISHED, S_IFREG | 0666, 0) != 0 && errno != EEXIST) ||
         !durable_sync_directory(d->path)))
        return err_errno(err, ERR_IO, errno, "cannot write to %s", d->path);
    const int code = visit_files(d, true, err);
    if (code != 0 || faccessat(d->root, FOLDER_UNFINISHED, F_OK, AT_SYMLINK_NOFOLLOW) != 0)
        return code;
    if (check_complete(d, err) != 0)
        return err->code;
    if (!durable_sync_file_system(d->root) || unlinkat(d->root, FOLDER_UNFINISHED, 0) != 0)
        return err_errno(err, ERR_IO, errno, "cannot write to %s", d->path);
    return 0;
}

static int report(const struct ctl *c, const struct folder_dump *d)
{
    const uint64_t written = d->created + d->replaced, unchanged = d->keys.count - written;
    if (c->output == OUTPUT_JSON)
        json_line(stdout, "written", written, "unchanged", unchanged, "skipped", d->left_out,
                  "surplus", d->surplus);
    else
        printf("%" PRIu64 " written and %" PRIu64 " unchanged\n", written, unchanged);
    fflush(stdout);
    if (d->surplus > 0)
        ctl_note("dump: files that are not a part of the dump: %" PRIu64
                 "; remove them, or a sync will make them keys",
                 d->surplus);
    return d->left_out + d->surplus > 0 ? EXIT_INCOMPLETE : EXIT_DONE;
}

int folder_dump(struct ctl *c, const char *prefix, const char *path)
{
    struct folder_dump d = {.path = path, .root = -1, .keys.prefix = slice_str(prefix)};
    struct err err;
    if (folder_check_prefix(c, prefix) != EXIT_DONE)
        return EXIT_USAGE;
    buf_init(&d.bytes, LIMIT_VALUE_BYTES_CEILING + 1);
    int code = read_keys(c, &d, &err);
    code = code ? code : open_root(&d, &err);
    code = code ? code : visit_files(&d, false, &err);
    code = code ? code : name_surplus(&d, &err);
    code = code ? code : confirm_replacing(&d, &err);
    code = code ? code : write_files(&d, &err);
    const int status = code == 0 ? report(c, &d) : ctl_failed(c, code, &err, nullptr);
    if (d.root >= 0)
        close(d.root);
    key_set_release(&d.keys);
    buf_release(&d.bytes);
    return status;
}
