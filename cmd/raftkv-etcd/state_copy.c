/* Reads the latest state of a stopped member; see state_copy.h. */
#include "cmd/raftkv-etcd/state_copy.h"

#include <limits.h>
#include <signal.h>

#include "lib/base/mem.h"
#include "lib/base/temp_dir.h"

struct scratch {
    char path[PATH_MAX]; /* "" if it could not be made */
    sigset_t before;
};

static int scratch_begin(struct scratch *s, const char *temp_dir, struct err *err)
{
    sigset_t ending;
    sigemptyset(&ending);
    sigaddset(&ending, SIGINT);
    sigaddset(&ending, SIGTERM);
    sigaddset(&ending, SIGHUP);
    sigprocmask(SIG_BLOCK, &ending, &s->before);
    return temp_dir_make(temp_dir, "raftkv-export-", s->path, sizeof(s->path), err);
}

/* Opens `file` unless `code` is an error, and frees its name. */
static int scratch_end(struct scratch *s, int code, char *file, struct kv_view **view,
                       struct err *err)
{
    if (code == 0)
        code = kv_view_open_file(file, true, view, err);
    if (s->path[0] && temp_dir_erase(s->path, code ? nullptr : err) != 0 && code == 0)
        code = ERR_IO;
    sigprocmask(SIG_SETMASK, &s->before, nullptr);
    mem_free(file);
    return code;
}

int state_copy_open(const char *path, const char *temp_dir, struct latest_state *latest,
                    struct kv_view **view, struct err *err)
{
    struct scratch s;
    *latest = (struct latest_state){};
    int code = scratch_begin(&s, temp_dir, err);
    if (code == 0)
        code = verify_latest_state(path, s.path, latest, err);
    code = scratch_end(&s, code, latest->file, view, err);
    latest->file = nullptr;
    return code;
}

int state_copy_salvage(const char *path, const char *temp_dir,
                       const struct salvage_options *options, const struct finding_sink *sink,
                       bool *incomplete, struct kv_view **view, struct err *err)
{
    struct scratch s;
    struct salvaged saved = {};
    int code = scratch_begin(&s, temp_dir, err);
    if (code == 0)
        code = verify_salvage(path, s.path, options, sink, &saved, err);
    *incomplete = saved.incomplete;
    return scratch_end(&s, code, saved.file, view, err);
}
