/* Opens, lists and reads the files of etcd's directory. */
#include "lib/etcd_files/dir_file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/base/progress.h"

int dir_file_open(struct dir_file *f, const char *directory, const char *name, struct err *err)
{
    size_t space = strlen(directory) + strlen(name) + 2;
    struct stat status;
    *f = (struct dir_file){.path = mem_alloc(space)};
    snprintf(f->path, space, "%s/%s", directory, name);
    f->fd = open(f->path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    int code = 0;
    if (f->fd < 0 || fstat(f->fd, &status) != 0)
        code = err_errno(err, errno == ENOENT ? ERR_NOT_FOUND : ERR_IO, errno, "%s", f->path);
    else if (!S_ISREG(status.st_mode))
        code = dir_file_damaged(f, err, "it is not a regular file");
    else
        f->size = (uint64_t)status.st_size;
    if (code != 0)
        dir_file_close(f);
    return code;
}

void dir_file_close(struct dir_file *f)
{
    if (f->path && f->fd >= 0)
        close(f->fd);
    mem_free(f->path);
    *f = (struct dir_file){};
}

int dir_file_read(const struct dir_file *f, uint64_t offset, void *out, size_t len, struct err *err)
{
    for (size_t done = 0; done < len;) {
        ssize_t got = pread(f->fd, (uint8_t *)out + done, len - done, (off_t)(offset + done));
        if (got == 0)
            return dir_file_damaged(f, err, "it ends before offset %" PRIu64, offset + len);
        if (got < 0 && errno != EINTR)
            return err_errno(err, ERR_IO, errno, "%s: cannot read at offset %" PRIu64, f->path,
                             offset + done);
        done += got > 0 ? (size_t)got : 0;
        progress_note();
    }
    return 0;
}

int dir_file_load(const struct dir_file *f, uint64_t offset, size_t len, struct buf *out,
                  struct err *err)
{
    buf_clear(out);
    int code = buf_reserve(out, len);
    ASSERT(code == 0);
    code = dir_file_read(f, offset, out->data, len, err);
    out->len = code == 0 ? len : 0;
    return code;
}

int dir_file_damaged(const struct dir_file *f, struct err *err, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(err, ERR_CORRUPT, fmt, ap);
    va_end(ap);
    if (err)
        err_prefix(err, "%s is damaged", f->path);
    return ERR_CORRUPT;
}

int dir_file_follow(char *path, struct err *err)
{
    struct stat status;
    while (stat(path, &status) != 0 && errno == ENOENT) {
        char *slash = strrchr(path, '/');
        if (lstat(path, &status) == 0)
            return err_set(err, ERR_IO, "%s is a symbolic link to something that does not exist",
                           path);
        if (!slash || slash == path)
            break;
        *slash = '\0';
    }
    return 0;
}

static bool parse_name(const char *text, const char *suffix, struct dir_name *name)
{
    enum { DIGITS = 16, STEM = 2 * DIGITS + 1 };
    size_t len = strlen(text);
    if (len <= STEM || len >= sizeof(name->text) || strcmp(text + STEM, suffix) != 0 ||
        text[DIGITS] != '-')
        return false;
    memcpy(name->text, text, len + 1);
    return hex64_parse(text, DIGITS, &name->first) == 0 &&
           hex64_parse(text + DIGITS + 1, DIGITS, &name->index) == 0;
}

static int by_text(const void *one, const void *other)
{
    return strcmp(((const struct dir_name *)one)->text, ((const struct dir_name *)other)->text);
}

int dir_file_list(const char *directory, const char *suffix, struct dir_name **names, size_t *count,
                  struct err *err)
{
    *names = nullptr;
    *count = 0;
    DIR *dir = opendir(directory);
    if (!dir)
        return errno == ENOENT ? 0 : err_errno(err, ERR_IO, errno, "%s", directory);
    struct buf list;
    int code = 0;
    buf_init(&list, DIR_NAMES_MAX * sizeof(**names));
    while (code == 0) {
        struct dir_name name = {};
        errno = 0;
        const struct dirent *entry = readdir(dir);
        if (!entry) {
            code = errno == 0 ? 0 : err_errno(err, ERR_IO, errno, "%s", directory);
            break;
        }
        if (parse_name(entry->d_name, suffix, &name) && buf_append(&list, &name, sizeof(name)) != 0)
            code =
                err_set(err, ERR_TOO_LARGE, "%s has more than %d files", directory, DIR_NAMES_MAX);
    }
    closedir(dir);
    if (code == 0 && list.len > 0) {
        *names = mem_dup(list.data, list.len);
        *count = list.len / sizeof(**names);
        qsort(*names, *count, sizeof(**names), by_text);
    }
    buf_release(&list);
    return code;
}

struct dir_quoted dir_file_quote(struct slice bytes)
{
    struct dir_quoted q = {"\""};
    size_t len = 1, i = 0;
    for (; i < bytes.len && len + sizeof("\\x00...\"") < sizeof(q.text); i++) {
        uint8_t byte = bytes.data[i];
        if (byte >= ' ' && byte <= '~' && byte != '"' && byte != '\\')
            q.text[len++] = (char)byte;
        else
            len += (size_t)snprintf(q.text + len, sizeof(q.text) - len, "\\x%02x", byte);
    }
    snprintf(q.text + len, sizeof(q.text) - len, "%s\"", i < bytes.len ? "..." : "");
    return q;
}
