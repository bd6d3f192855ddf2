/*
 * The data directory is only read. Its log is applied to a copy in a scratch directory, whose files
 * lose their names as soon as the state is open. All messages go to standard error, because the
 * snapshot may go to standard output.
 */
#include "cmd/raftkv-etcd/export.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-etcd/state_copy.h"
#include "lib/base/durable_file.h"
#include "lib/base/mem.h"
#include "lib/base/program.h"
#include "lib/base/temp_dir.h"
#include "lib/etcd_files/export.h"
#include "lib/member/etcd/directory.h"
#include "lib/member/member.h"
#include "lib/store/backup/backup_open.h"

static const char *temp_dir;
static struct salvage_options salvage = {.keeps_history = true};
static struct err incomplete; /* what the snapshot lacks; its code is 0 if nothing */

static const struct opt options[] = {
    {.name = "temp-dir",
     .type = OPT_STRING,
     .value = &temp_dir,
     .argument = "DIR",
     .help = "where to put a temporary copy of the data directory",
     .fallback = "the directory of FILE, or $TMPDIR"},
    SALVAGE_OPTIONS(salvage),
};

static const struct opt_set option_set = {
    .program = "raftkv-etcd export",
    .usage = "[options] DATA-DIR FILE",
    .summary = "Writes the data of a stopped member as a snapshot of etcd.",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer =
        "DATA-DIR may also be a data directory of raftkv-node, or a backup. FILE may be -.\n"
        "Of several members, use the one with the highest term, and then the highest log index.\n",
};

static void say(const char *text)
{
    fprintf(stderr, "%s: %s\n", option_set.program, text);
}

static void tell_left_out(void *, const char *text)
{
    say(text);
    if (incomplete.code == 0)
        err_set(&incomplete, ERR_PRECONDITION_FAILED,
                "the snapshot was written with all keys, but without what the lines above name");
}

/* ---- the state ---- */

static bool is_directory(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 && S_ISDIR(st.st_mode);
}

#define LOSS_ADVICE                                                                                \
    "Export another member, or bring back the missing files and export again. Restore this "       \
    "snapshot only if neither is possible"

static void note_loss(const struct latest_state *latest)
{
    if (latest->lost > 0)
        err_set(&incomplete, ERR_PRECONDITION_FAILED,
                "the snapshot was written, but it is incomplete: this member acknowledged entries "
                "up to %" PRIu64 ", and has lost some of them; its log ends at entry %" PRIu64
                ". " LOSS_ADVICE,
                latest->lost, latest->last);
    else if (latest->lacks_wal)
        err_set(&incomplete, ERR_PRECONDITION_FAILED,
                "the snapshot was written, but it may be incomplete: raft.db-wal is missing, which "
                "had any "
                "writes that this member acknowledged after entry %" PRIu64 ". " LOSS_ADVICE,
                latest->last);
    else if (latest->removed)
        err_set(&incomplete, ERR_PRECONDITION_FAILED,
                "the snapshot was written, but it ends where this member was removed. Export a "
                "present member, and restore this snapshot only if there is none");
}

static void tell(void *, enum finding kind, const char *text)
{
    fprintf(stderr, "%s: %s%s\n", option_set.program, kind == FINDING_NOTE ? "note: " : "", text);
}

static int open_salvaged(const char *path, struct kv_view **view, struct err *err)
{
    bool lacks;
    int code = state_copy_salvage(path, temp_dir, &salvage, &(struct finding_sink){.tell = tell},
                                  &lacks, view, err);
    if (lacks)
        err_set(&incomplete, ERR_PRECONDITION_FAILED,
                "the snapshot was written, but it lacks what the lines above list as dropped");
    return code;
}

static int open_copy(const char *path, struct kv_view **view, struct err *err)
{
    struct latest_state latest;
    int code = state_copy_open(path, temp_dir, &latest, view, err);
    note_loss(&latest);
    return code;
}

/* Opens the state in a data directory, and fails if it has none yet. A cluster of raftkv-etcd
 * leaves format 2 before it takes any keys. */
static int open_directory(const char *given, struct kv_view **view, struct err *err)
{
    char ours[PATH_MAX + 32], etcds[PATH_MAX + 32];
    snprintf(ours, sizeof(ours), "%s/" MEMBER_ETCD_FOLDER, given);
    snprintf(etcds, sizeof(etcds), "%s/member", given);
    const char *path = is_directory(ours) ? ours : given;
    int code = data_dir_recognise(path, err);
    enum directory_kind kind;
    if (code == ERR_NOT_FOUND && directory_classify(given, nullptr, &kind, err) == ERR_LOCKED)
        return ERR_LOCKED;
    if (code == ERR_NOT_FOUND && is_directory(etcds))
        return err_set(err, ERR_CONFLICT,
                       "%s has only etcd's own files, so etcd can be started on it", given);
    if (code == 0)
        code = salvage.wanted ? open_salvaged(path, view, err) : open_copy(path, view, err);
    if (code)
        return code;
    const struct state *state = (*view)->state;
    if (state_applied(state) == 0 || (path == ours && !state_upgraded(state_header(state))))
        return err_set(err, ERR_CONFLICT,
                       "%s has no state yet: its member has not joined a cluster, or its "
                       "conversion from etcd is unfinished",
                       given);
    return 0;
}

static int open_state(const char *path, struct kv_view **view, struct err *err)
{
    char directory[PATH_MAX];
    if (is_directory(path))
        return open_directory(path, view, err);
    if (backup_has_log(path, directory))
        return open_directory(directory, view, err);
    if (salvage.wanted && backup_kind_of(path) != BACKUP_ETCD)
        return open_salvaged(path, view, err);
    struct backup backup = {.wants_views = true, .temp_dir = temp_dir};
    int code = backup_open(&backup, path, err);
    if (code == 0) {
        *view = backup.parts->view;
        backup.parts->view = nullptr;
    }
    backup_close(&backup);
    return code;
}

/* ---- the output ---- */

static int write_failed(const char *name, struct err *err)
{
    return err_errno(err, errno == ENOSPC || errno == EDQUOT ? ERR_DISK_FULL : ERR_IO, errno,
                     "cannot write %s", name);
}

static int write_all(struct export *e, int fd, const char *name, struct err *err)
{
    while (export_left(e) > 0) {
        struct slice piece = {};
        int code = export_step(e, &piece, err);
        if (code)
            return code;
        if (!durable_write(fd, piece))
            return write_failed(name, err);
    }
    return 0;
}

/* Writes the snapshot. As in etcdctl, the file gets its name only once it is complete. */
static int write_file(struct export *e, const char *file, struct err *err)
{
    char part[PATH_MAX + 32];
    snprintf(part, sizeof(part), "%s.part-XXXXXX", file);
    int fd = mkostemp(part, O_CLOEXEC);
    if (fd < 0)
        return write_failed(file, err);
    int code = write_all(e, fd, file, err);
    if (code == 0)
        return durable_publish(fd, slice_of(nullptr, 0), part, file) ? 0 : write_failed(file, err);
    close(fd);
    unlink(part);
    return code;
}

/* ---- the command ---- */

static int refuse_output(const char *file, struct err *err)
{
    struct stat st;
    if (strcmp(file, "-") == 0 && isatty(STDOUT_FILENO))
        return err_set(err, ERR_USAGE, "standard output is a terminal; name a file, or use a pipe");
    if (strcmp(file, "-") != 0 && lstat(file, &st) == 0)
        return err_set(err, ERR_USAGE, "%s exists; choose another name", file);
    return 0;
}

static void say_position(const struct state *state)
{
    char text[128];
    snprintf(text, sizeof(text), "Raft term %" PRIu64 ", index %" PRIu64 ", revision %" PRIu64,
             state_applied_term(state), state_applied(state), state_version(state));
    say(text);
}

static int run(const char *source, const char *file, struct err *err)
{
    bool piped = strcmp(file, "-") == 0;
    char *copy = mem_strdup(file);
    struct kv_view *view = nullptr;
    struct export *e = nullptr;
    if (!temp_dir)
        temp_dir = piped ? temp_dir_parent(nullptr) : dirname(copy);
    int code = salvage_options_check(&salvage, err);
    if (code == 0)
        code = refuse_output(file, err);
    if (code == 0)
        code = open_state(source, &view, err);
    if (code == 0)
        code = export_new(view, &(struct export_options){.scratch = temp_dir}, &e, err);
    if (code == 0) {
        say_position(view->state);
        export_losses(e, tell_left_out, nullptr);
        code =
            piped ? write_all(e, STDOUT_FILENO, "standard output", err) : write_file(e, file, err);
    }
    if (code == 0 && incomplete.code != 0)
        code = err_copy(err, incomplete.code, &incomplete);
    export_free(e);
    kv_view_close(view);
    mem_free(copy);
    return code;
}

int export_main(int argc, char **argv)
{
    const char **operands = mem_calloc((size_t)argc + 1, sizeof(*operands));
    struct err err = {};
    bool help = false;
    int count = 0;
    int code = opt_parse(&option_set, argc, argv, false, operands, &count, &help, nullptr, &err);
    if (code == 0 && help) {
        char *text = opt_help(&option_set);
        code = fputs(text, stdout) >= 0 && fflush(stdout) == 0
                   ? 0
                   : write_failed("standard output", &err);
        mem_free(text);
    } else if (code == 0 && count != 2) {
        code = err_set(&err, ERR_USAGE, "give DATA-DIR and FILE (see raftkv-etcd export --help)");
    } else if (code == 0) {
        code = run(operands[0], operands[1], &err);
    }
    if (code)
        say(err.text);
    if (backup_is_damaged(code, &err) && !salvage.wanted)
        say("export another member or backup. If there is none, --salvage saves all that is "
            "readable of damaged data");
    mem_free(operands);
    return err_exit_status(code);
}
