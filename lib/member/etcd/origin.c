/*
 * The files beside etcd's own. etcd refuses to start in a directory that has both member/ and proxy/, so
 * the second shuts it out. It holds the record of struct origin, which therefore disappears when an
 * operator lets etcd in again. directory.c judges what is found, and this file writes.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/durable_file.h"
#include "lib/base/hash.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/etcd_files/dir_file.h"
#include "lib/member/etcd/dropin_internal.h"
#include "lib/store/sectors.h"

#define RECORD_TEXT                                                                                \
    "files %" PRIx64 " term %" PRIu64 " index %" PRIu64 " attempt %" PRIu64 " wipes %" PRIu64      \
    " opened %" PRIu64
#define RETIRED  ".converted"
#define DATABASE SNAP_FOLDER "/db"

enum { RECORD_BYTES = 256 };

static const char *path_of(const struct dropin *d, const char *name, char out[PATH_MAX])
{
    return directory_path(d->options->data_dir, name, out);
}

static int failure(struct err *err, const char *path, const char *what)
{
    return err_errno(err, errno == ENOSPC || errno == EDQUOT ? ERR_DISK_FULL : ERR_IO, errno,
                     "%s: cannot %s", path, what);
}

static int sync_folder(const char *path, struct err *err)
{
    return durable_sync_directory(path) ? 0 : failure(err, path, "sync");
}

static int make_directory(const char *path, struct err *err)
{
    if (strlen(path) >= PATH_MAX)
        return err_set(err, ERR_USAGE, "the path of --data-dir is too long");
    return durable_mkdir_all(path) ? 0 : failure(err, path, "create the directory");
}

/* Supervisors take a member without these folders for empty, and restore a backup over it. */
static int make_folders(const struct dropin *d, struct err *err)
{
    char path[PATH_MAX];
    int code = make_directory(path_of(d, SNAP_FOLDER, path), err);
    code = code ? code : make_directory(path_of(d, WAL_FOLDER, path), err);
    return code ? code : make_directory(path_of(d, FENCE, path), err);
}

static int overwrite(const char *path, const char *text, struct err *err)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    int code = fd >= 0 && durable_write(fd, slice_str(text)) && durable_sync_file(fd)
                   ? 0
                   : failure(err, path, "write");
    if (fd >= 0)
        close(fd);
    return code;
}

static int replace_file(const struct dropin *d, const char *name, struct slice text,
                        struct err *err)
{
    char path[PATH_MAX], next[PATH_MAX + sizeof(".new")];
    snprintf(next, sizeof(next), "%s.new", path_of(d, name, path));
    int fd = open(next, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    return durable_publish(fd, text, next, path) ? 0 : failure(err, next, "write");
}

static int delete_file(const struct dropin *d, const char *name, struct err *err)
{
    char path[PATH_MAX];
    if (unlink(path_of(d, name, path)) != 0)
        return errno == ENOENT ? 0 : failure(err, path, "delete");
    return durable_sync_name(path) ? 0 : failure(err, path, "sync its folder");
}

/* ---- the record ---- */

/* The line ends with a hash of what precedes it. */
static size_t record_format(const struct origin *o, char out[RECORD_BYTES])
{
    size_t len = (size_t)snprintf(out, RECORD_BYTES, RECORD_TEXT, o->fingerprint, o->tip.term,
                                  o->tip.index, o->attempt, o->wipes, o->opened);
    return len + (size_t)snprintf(out + len, RECORD_BYTES - len, " sum %" PRIx64 "\n",
                                  hash64(out, len, 0));
}

/* The seal is completed only after the cluster has opened, and the rest of the record then no longer matters. */
static bool infer_record(const char *data_dir, struct origin *o)
{
    char path[PATH_MAX];
    *o = (struct origin){.opened = 1, .inferred = true};
    return access(directory_path(data_dir, SEAL_COPY, path), F_OK) == 0;
}

int origin_load(const char *data_dir, struct origin *o, bool *found, struct err *err)
{
    char path[PATH_MAX], text[RECORD_BYTES] = "", again[RECORD_BYTES];
    int fd = open(directory_path(data_dir, RECORD, path), O_RDONLY | O_CLOEXEC);
    *o = (struct origin){};
    *found = fd >= 0;
    if (fd < 0)
        return errno == ENOENT ? 0 : failure(err, path, "open");
    const bool fails = sectors_pread(fd, text, sizeof(text) - 1, 0) < 0;
    int code = fails && errno != EIO ? failure(err, path, "read") : 0;
    close(fd);
    /* NOLINTNEXTLINE(cert-err34-c): the text is compared with that of the result */
    sscanf(text, RECORD_TEXT, &o->fingerprint, &o->tip.term, &o->tip.index, &o->attempt, &o->wipes,
           &o->opened);
    record_format(o, again);
    if (code == 0 && strcmp(text, again) != 0 && !infer_record(data_dir, o))
        return err_caused(err, ERR_CORRUPT, CAUSE_DAMAGED, "%s is damaged%s", path,
                          fails ? ": " SECTORS_UNREADABLE : "");
    return code;
}

int origin_store(const struct dropin *d, struct err *err)
{
    char text[RECORD_BYTES];
    record_format(&d->origin, text);
    int code = make_folders(d, err);
    code = code ? code : replace_file(d, RECORD, slice_str(text), err);
    if (!d->origin.opened) { /* a seal would be that of a former member */
        code = code ? code : delete_file(d, SEAL_COPY, err);
        code = code ? code : delete_file(d, SEAL, err);
    }
    return code ? code : sync_folder(d->options->data_dir, err);
}

/* ---- the seal ---- */

static int retire_file(const char *folder, const char *name, struct err *err)
{
    char path[PATH_MAX], retired[PATH_MAX + sizeof(RETIRED)];
    snprintf(retired, sizeof(retired), "%s" RETIRED, directory_path(folder, name, path));
    return durable_rename(AT_FDCWD, path, retired, true) || errno == ENOENT
               ? 0
               : failure(err, path, "rename");
}

static int retire_all(const char *folder, const char *suffix, struct err *err)
{
    struct dir_name *names;
    size_t count;
    int code = dir_file_list(folder, suffix, &names, &count, err);
    for (size_t i = 0; code == 0 && i < count; i++)
        code = retire_file(folder, names[i].text, err);
    mem_free(names);
    return code || count == 0 ? code : sync_folder(folder, err);
}

/* The files stay in their folders, because each of those may be a volume of its own. */
static int retire_files(const struct dropin *d, bool has_data, struct err *err)
{
    char snap[PATH_MAX], wal[PATH_MAX];
    path_of(d, SNAP_FOLDER, snap);
    int code = has_data ? retire_file(snap, "db", err)
                        : 0; /* a blank one must not replace the retired one */
    code = code ? code : sync_folder(snap, err);
    code = code ? code : retire_all(snap, ".snap.db", err);
    code = code ? code : retire_all(snap, ".snap", err);
    directory_wal_path(d->options->data_dir, d->options->wal_dir, wal);
    return code ? code : retire_all(wal, ".wal", err);
}

/* The first half announces the renaming and the second ends it, so a start can finish what a crash has left. */
static int seal(const struct dropin *d, const struct directory *found, struct err *err)
{
    const uint64_t former_serial = found->serial;
    char text[SEAL_BYTES];
    directory_seal_text(former_serial != 0 ? former_serial + 1 : clock_wall_ms(), text);
    int code = origin_store(d, err);
    code = code ? code : replace_file(d, SEAL, slice_str(text), err);
    code = code ? code : retire_files(d, found->fingerprint != 0, err);
    code = code ? code : replace_file(d, SEAL_COPY, slice_str(text), err);
    if (code == 0 && former_serial == 0 && d->origin.fingerprint != 0)
        log_info("etcd's files retired",
                 "what=\"their names now end in " RETIRED ", and they may be deleted\"");
    return code;
}

/* Writing in place needs no space, and cannot bring back a seal that has just been deleted. */
static int renew_seal(const struct dropin *d, uint64_t serial, struct err *err)
{
    char path[PATH_MAX], text[SEAL_BYTES];
    directory_seal_text(serial + 1, text);
    int code = overwrite(path_of(d, SEAL, path), text, err);
    return code ? code : overwrite(path_of(d, SEAL_COPY, path), text, err);
}

void origin_seal(const struct dropin *d)
{
    struct err err;
    char quoted[2 * ERR_TEXT_BYTES];
    struct directory found;
    int code = directory_examine(d->options->data_dir, d->options->wal_dir, true, &found, &err);
    if (code == 0)
        code = found.serial != 0 && !found.damaged ? renew_seal(d, found.serial, &err)
                                                   : seal(d, &found, &err);
    if (code == 0 && found.damaged)
        log_warn("seal repaired",
                 "what=\"a damaged file of the seal or in " FENCE "/ has been written again\"");
    /* Release 0.5.0 and an offline defragmentation leave a database without data, which a copy would take for a backup. */
    if (code == 0 && found.fingerprint == 0)
        code = delete_file(d, DATABASE, &err);
    if (code != 0)
        log_warn("directory not sealed", "what=%s", log_quote(err.text, quoted, sizeof(quoted)));
}

/* ---- the start ---- */

static int wipe(struct dropin *d, struct err *err)
{
    const char *path = d->member->options.data_dir;
    char name[32], former[PATH_MAX], moved[PATH_MAX];
    bool keeps = d->origin.wipes > 1;
    DIR *dir = opendir(path);
    int code = dir || errno == ENOENT ? 0 : failure(err, path, "list");
    snprintf(name, sizeof(name), FORMER_FOLDER, d->origin.wipes);
    directory_path(path, name, former);
    if (dir && keeps)
        code = make_directory(former, err);
    for (const struct dirent *e; dir && code == 0 && (e = readdir(dir)) != nullptr;) {
        bool ours = strncmp(e->d_name, "raft.", 5) == 0 || strncmp(e->d_name, "kv.", 3) == 0;
        char file[PATH_MAX];
        directory_path(path, e->d_name, file);
        if (ours &&
            !(keeps ? durable_rename(AT_FDCWD, file, directory_path(former, e->d_name, moved), true)
                    : unlink(file) == 0))
            code = failure(err, file, keeps ? "move it aside" : "delete it");
    }
    if (dir) {
        closedir(dir);
        code = code || !keeps ? code : sync_folder(former, err);
        code = code ? code : sync_folder(path, err);
    }
    d->origin.wipes = 0;
    return code ? code : origin_store(d, err);
}

int origin_prepare(struct dropin *d, struct err *err)
{
    int code = make_directory(d->options->data_dir, err);
    code = code ? code : origin_load(d->options->data_dir, &d->origin, &d->fenced, err);
    return code == 0 && d->origin.wipes ? wipe(d, err) : code;
}

int origin_verify(struct dropin *d, struct err *err)
{
    const struct member_etcd *o = d->options;
    struct directory found;
    struct err why;
    int code = directory_examine(o->data_dir, o->wal_dir, true, &found, &why);
    if (found.kind == DIRECTORY_EMPTIED && o->existing) {
        d->former_id = d->member->stored.member_id;
        d->emptied = why;
        d->member->stored.has_cluster = false;
        return 0;
    }
    if (code != 0)
        return err_copy(err, code, &why);
    /* This node can no longer supply etcd's log, so it reports no end of that log. */
    if (found.fingerprint == 0 || d->origin.opened)
        d->origin.tip = (struct log_tip){};
    if (d->origin.opened) {
        origin_seal(d);
        return 0;
    }
    code = d->fenced ? make_folders(d, err) : origin_store(d, err);
    d->fenced = true;
    return code;
}
