/* Reads and replaces the files in the directory of init. Only their owner can read them. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/init/init.h"
#include "lib/base/durable_file.h"
#include "lib/base/text_file.h"

#define UNFINISHED ".unfinished"

const char *init_path(const struct init *in, char out[PATH_MAX], const char *format, ...)
{
    const size_t len = (size_t)snprintf(out, PATH_MAX, "%s/", in->dir);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(out + len, PATH_MAX - len, format, arguments);
    va_end(arguments);
    return out;
}

const char *init_authority_path(const struct init *in, enum init_authority which, const char *name,
                                const char *suffix, char out[PATH_MAX])
{
    return init_path(in, out, INIT_AUTHORITY "/%" PRIu64 "%s%s%s", init_generation(in, which) + 1,
                     *name ? "/" : "", name, suffix);
}

int init_read(const char *path, struct buf *out, struct err *err)
{
    struct text_file file;
    int code = text_file_open(&file, path, err);
    if (code != 0)
        return code;
    while (code == 0 && !file.ended)
        code = text_file_read(&file, TEXT_PIECE_BYTES, out, err);
    text_file_close(&file);
    return code;
}

static bool has_content(const char *path, struct slice text)
{
    struct buf old;
    struct err ignored;
    buf_init(&old, DEPLOYMENT_FILE_BYTES);
    const bool equal = init_read(path, &old, &ignored) == 0 &&
                       slice_compare(slice_of(old.data, old.len), text) == 0;
    buf_release(&old);
    return equal;
}

static void note_change(struct init *in, const char *folder)
{
    for (size_t at = 0; at < in->changed.len; at += strlen((char *)in->changed.data + at) + 1)
        if (strcmp((char *)in->changed.data + at, folder) == 0)
            return;
    buf_append(&in->changed, folder, strlen(folder) + 1);
}

void init_begin(struct init *in)
{
    char path[PATH_MAX];
    struct buf text;
    struct err ignored;
    buf_init(&text, DEPLOYMENT_FILE_BYTES);
    in->resumes = init_read(init_path(in, path, UNFINISHED), &text, &ignored) == 0 && text.len > 0;
    in->first_step =
        in->resumes ? strtoull((const char *)text.data, nullptr, 10) : in->plan.authority_step;
    buf_release(&text);
}

int init_end(const struct init *in, struct err *err)
{
    char path[PATH_MAX];
    if (unlink(init_path(in, path, UNFINISHED)) == 0 ? durable_sync_directory(in->dir)
                                                     : errno == ENOENT)
        return 0;
    return err_errno(err, ERR_IO, errno, "cannot delete %s", path);
}

static int replace(const struct init *in, const char *folder, const char *name, struct slice text,
                   struct err *err)
{
    char path[PATH_MAX];
    char temporary[PATH_MAX];
    if (!durable_mkdir_all(init_path(in, path, "%s", folder)))
        return err_errno(err, ERR_IO, errno, "cannot create %s", path);
    const int fd = open(init_path(in, temporary, "%s/.%s.new", folder, name),
                        O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC,
                        strcmp(name, "install") == 0 ? 0700 : 0600);
    return durable_publish(fd, text, temporary, init_path(in, path, "%s/%s", folder, name))
               ? 0
               : err_errno(err, ERR_IO, errno, "cannot write %s", path);
}

static int note_unfinished(const struct init *in, struct err *err)
{
    char path[PATH_MAX];
    char step[sizeof("18446744073709551615\n")];
    snprintf(step, sizeof(step), "%" PRIu64 "\n", in->first_step);
    return access(init_path(in, path, UNFINISHED), F_OK) == 0
               ? 0
               : replace(in, ".", UNFINISHED, slice_str(step), err);
}

int init_put(struct init *in, const char *folder, const char *name, struct slice text,
             struct err *err)
{
    char path[PATH_MAX];
    const bool differs = !has_content(init_path(in, path, "%s/%s", folder, name), text);
    if (differs && (note_unfinished(in, err) != 0 || replace(in, folder, name, text, err) != 0))
        return ERR_IO;
    /* The file "settings" does not count as a change. It changes alone only when the founders are
     * removed, which their nodes have done too. */
    if ((differs || in->resumes) && strcmp(folder, ".") != 0 && strcmp(name, "settings") != 0)
        note_change(in, folder);
    return 0;
}

int init_copy(struct init *in, const char *from, const char *folder, const char *name,
              struct err *err)
{
    struct buf text;
    buf_init(&text, DEPLOYMENT_FILE_BYTES);
    int code = init_read(from, &text, err);
    code = code ? code : init_put(in, folder, name, slice_of(text.data, text.len), err);
    buf_release(&text);
    return code;
}
