/* See members_file.h. A thread writes the file, so that a slow disk does not delay the loop. */
#include "lib/member/members_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/durable_file.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/member/member_internal.h"

enum { FILE_BYTES = 64 << 10 };

struct members_file {
    struct work work; /* must be the first field */
    struct member *member;
    const char *name;
    members_file_written *written;
    struct worker *worker; /* NULL unless it writes */
    char *text;            /* what the file has, or is to have; NULL: nothing */
    bool failing;
    int code; /* of the last write */
    struct err err;
};

static const char *path_of(const struct members_file *f, const char *suffix, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/%s%s", data_dir_path(f->member->dir), f->name, suffix);
    return out;
}

bool members_file_exists(const struct members_file *f)
{
    char path[PATH_MAX];
    return access(path_of(f, "", path), F_OK) == 0;
}

const char *members_file_read(struct members_file *f)
{
    char path[PATH_MAX];
    mem_free(f->text);
    f->text = mem_zalloc(FILE_BYTES + 1);
    int fd = open(path_of(f, "", path), O_RDONLY | O_CLOEXEC);
    if (fd >= 0 ? read(fd, f->text, FILE_BYTES) < 0 : errno != ENOENT) {
        err_errno(&f->err, ERR_IO, errno, "cannot read %s", path);
        log_warn("members not recalled", "what=\"%s\"", f->err.text);
    }
    if (fd >= 0)
        close(fd);
    return f->text;
}

/* A group that may read the log, as for a copy of the directory, may read this file too. Some file systems have no modes. */
static void share_like_log(const struct members_file *f, int fd)
{
    char path[PATH_MAX];
    struct stat st;
    snprintf(path, sizeof(path), "%s/raft.db", data_dir_path(f->member->dir));
    if (fd >= 0 && stat(path, &st) == 0)
        (void)fchmod(fd, S_IRUSR | S_IWUSR | (st.st_mode & S_IRGRP));
}

static int replace(struct members_file *f)
{
    char path[PATH_MAX], next[PATH_MAX];
    unlink(path_of(f, ".new", next));
    int fd = open(next, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    share_like_log(f, fd);
    return durable_publish(fd, slice_str(f->text), next, path_of(f, "", path))
               ? 0
               : err_errno(&f->err, ERR_IO, errno, "cannot write %s", next);
}

static bool run(void *members_file, struct work_list *list)
{
    struct members_file *f = members_file;
    if (!STAILQ_EMPTY(list))
        f->code = replace(f);
    done_post(f->member->done, list);
    return false;
}

static void note_result(struct members_file *f)
{
    if (f->code != 0 && !f->failing)
        log_warn("members not stored", "what=\"%s\"", f->err.text);
    f->failing = f->code != 0;
}

static void ended(struct work *w)
{
    struct members_file *f = (struct members_file *)w;
    members_file_close(f);
    note_result(f);
    if (f->written)
        f->written(f->member, f->code == 0);
}

void members_file_write(struct members_file *f, const char *text)
{
    const struct worker_options options = {.name = "raftkv-members", .batch = run, .self = f};
    if (f->worker || (!f->failing && strcmp(text, f->text ? f->text : "") == 0))
        return;
    mem_free(f->text);
    f->text = mem_strdup(text);
    f->code = worker_start(&options, &f->worker, &f->err);
    if (f->code != 0) {
        note_result(f);
        return;
    }
    f->work = (struct work){.done = ended};
    worker_post(f->worker, &f->work);
    worker_flush(f->worker);
}

bool members_file_store(struct members_file *f, const char *text)
{
    mem_free(f->text);
    f->text = mem_strdup(text);
    f->code = replace(f);
    note_result(f);
    return f->code == 0;
}

bool members_file_busy(const struct members_file *f)
{
    return f->worker != nullptr;
}

struct members_file *members_file_new(struct member *me, const char *name,
                                      members_file_written *written)
{
    struct members_file *f = mem_zalloc(sizeof(*f));
    f->member = me;
    f->name = name;
    f->written = written;
    return f;
}

void members_file_close(struct members_file *f)
{
    worker_stop(f->worker);
    f->worker = nullptr;
}

void members_file_free(struct members_file *f)
{
    mem_free(f->text);
    mem_free(f);
}
