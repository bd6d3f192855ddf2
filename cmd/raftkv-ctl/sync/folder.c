#include "cmd/raftkv-ctl/sync/folder.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

int folder_check_prefix(const struct ctl *c, const char *prefix)
{
    char shown[SHOWN_KEY_BYTES];
    const size_t len = strlen(prefix);
    if (strspn(prefix, "/") == len) /* it usually comes from a variable that is not set */
        return command_usage(c->command, "the prefix must name a folder of keys, such as cfg/");
    if (prefix[len - 1] != '/')
        return command_usage(c->command,
                             "the prefix %s must end with a slash, because it would also select "
                             "the keys of its neighbours",
                             shown_key(prefix, shown));
    if (len > LIMIT_KEY_BYTES)
        return command_usage(c->command, "a key may have at most %d bytes", LIMIT_KEY_BYTES);
    return EXIT_DONE;
}

const char *folder_flaw_of_name(struct slice name)
{
    unsigned depth = 0;
    for (size_t start = 0, i = 0; i <= name.len; i++) {
        if (i < name.len && name.data[i] == 0)
            return "a file's name cannot have a NUL byte";
        if (i < name.len && name.data[i] != '/')
            continue;
        if (i == start)
            return "a part of its path would be empty";
        if (name.data[start] == '.')
            return "names that begin with a dot are ignored in a folder";
        if (i - start > NAME_MAX)
            return "its name is too long for a file";
        if (++depth > KEY_SET_DEPTH_MAX)
            return "its path has too many levels";
        start = i + 1;
    }
    return nullptr;
}

/* ---- reading ---- */

struct walk {
    struct key_set *files, *skipped;
    struct buf path; /* of the current file, below the folder */
    struct buf value;
};

static struct slice path_of(const struct walk *w)
{
    return slice_of(w->path.data, w->path.len);
}

static int cannot_read(const struct walk *w, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    const int cause = errno;
    return err_errno(err, ERR_USAGE, cause, "cannot read %s",
                     w->path.len > 0 ? shown_bytes(path_of(w), shown) : "the folder");
}

static int add_name(const struct walk *w, struct key_set *set, struct err *err)
{
    return !set || key_set_add(set, path_of(w), slice_str(""), err) ? 0 : ERR_TOO_LARGE;
}

static int read_file(struct walk *w, int dir, const char *name, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    const int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return cannot_read(w, err);
    buf_clear(&w->value);
    int code = ctl_read_fd(fd, "the file", &w->value, err);
    close(fd);
    if (code != 0)
        return err_prefix(err, "%s", shown_bytes(path_of(w), shown));
    return key_set_add(w->files, path_of(w), slice_of(w->value.data, w->value.len), err)
               ? 0
               : ERR_TOO_LARGE;
}

static int read_directory(struct walk *w, int fd, unsigned depth, struct err *err);

/* NOLINTNEXTLINE(misc-no-recursion): the depth is limited */
static int read_entry(struct walk *w, int dir, const struct dirent *e, unsigned depth,
                      struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    struct stat st = {.st_mode = DTTOIF((mode_t)e->d_type)};
    if (w->skipped && strcmp(e->d_name, FOLDER_UNFINISHED) == 0)
        return err_set(err, ERR_USAGE,
                       "it has the file %s, so a dump has not written all keys; repeat that dump",
                       FOLDER_UNFINISHED);
    if (e->d_name[0] == '.')
        return 0;
    if (buf_printf(&w->path, "%s%s", depth > 0 ? "/" : "", e->d_name) != 0 ||
        depth == KEY_SET_DEPTH_MAX)
        return err_set(err, ERR_TOO_LARGE, "a path has more than %d bytes or %u levels: %s",
                       LIMIT_KEY_BYTES, KEY_SET_DEPTH_MAX, shown_bytes(path_of(w), shown));
    if (e->d_type == DT_UNKNOWN && fstatat(dir, e->d_name, &st, AT_SYMLINK_NOFOLLOW) != 0)
        return cannot_read(w, err);
    if (S_ISDIR(st.st_mode))
        return read_directory(
            w, openat(dir, e->d_name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), depth + 1,
            err);
    if (!S_ISREG(st.st_mode))
        return add_name(w, w->skipped, err);
    return w->skipped ? read_file(w, dir, e->d_name, err) : add_name(w, w->files, err);
}

/* Closes `fd`, which is -1 if the directory could not be opened. */
/* NOLINTNEXTLINE(misc-no-recursion): the depth is limited */
static int read_directory(struct walk *w, int fd, unsigned depth, struct err *err)
{
    const size_t path_len = w->path.len;
    DIR *dir = fd < 0 ? nullptr : fdopendir(fd);
    if (!dir) {
        const int code = cannot_read(w, err);
        if (fd >= 0)
            close(fd);
        return code;
    }
    int code = 0;
    for (const struct dirent *e; code == 0 && (errno = 0, e = readdir(dir));) {
        code = read_entry(w, fd, e, depth, err);
        w->path.len = path_len;
    }
    if (code == 0 && errno != 0)
        code = cannot_read(w, err);
    closedir(dir);
    return code;
}

/* Fails if a folder above `path` is an unfinished dump, because every part of such a dump is
 * unfinished too. */
static int check_ancestors(const char *path, struct err *err)
{
    char above[PATH_MAX + sizeof(FOLDER_UNFINISHED)];
    if (!realpath(path, above))
        return 0; /* the walk reports a folder that cannot be read */
    for (char *slash; (slash = strrchr(above, '/')); *slash = '\0') {
        memcpy(slash + 1, FOLDER_UNFINISHED, sizeof(FOLDER_UNFINISHED));
        if (access(above, F_OK) == 0)
            return err_set(err, ERR_USAGE,
                           "the file %s exists, so a dump has not written all keys; repeat that "
                           "dump",
                           above);
    }
    return 0;
}

int folder_read(const char *path, struct key_set *files, struct key_set *skipped, struct err *err)
{
    struct walk w = {.files = files, .skipped = skipped};
    if (skipped && check_ancestors(path, err) != 0)
        return err->code;
    buf_init(&w.path, LIMIT_KEY_BYTES);
    buf_init(&w.value, LIMIT_VALUE_BYTES_CEILING + 1);
    int code = read_directory(&w, open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC), 0, err);
    buf_release(&w.path);
    buf_release(&w.value);
    code = code ? code : key_set_finish(files, err);
    return code != 0 || !skipped ? code : key_set_finish(skipped, err);
}
