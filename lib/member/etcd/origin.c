/*
 * The files beside etcd's own. etcd refuses to start in a directory that has both member/ and proxy/, so
 * the second shuts it out. It holds the record of struct origin, which therefore disappears when an
 * operator lets etcd in again.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/log.h"
#include "lib/member/etcd/dropin_internal.h"

#define FENCE  "proxy"
#define RECORD FENCE "/raftkv-origin"
#define RECORD_TEXT                                                                                \
    "files %" PRIx64 " term %" PRIu64 " index %" PRIu64 " attempt %" PRIu64 " wipes %" PRIu64      \
    " opened %" PRIu64

enum { RECORD_BYTES = 256 };

static const char *path_of(const struct dropin *d, const char *name, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/%s", d->options->data_dir, name);
    return out;
}

static int failure(struct err *err, const char *path, const char *what)
{
    return err_errno(err, errno == ENOSPC || errno == EDQUOT ? ERR_DISK_FULL : ERR_IO, errno,
                     "%s: cannot %s", path, what);
}

static int sync_path(const char *path, struct err *err)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    int code = fd >= 0 && fsync(fd) == 0 ? 0 : failure(err, path, "sync");
    if (fd >= 0)
        close(fd);
    return code;
}

/* Creates the directory and those above it, durably. */
static int make_directory(const char *path, struct err *err)
{
    char parent[PATH_MAX];
    struct stat st;
    if (stat(path, &st) == 0)
        return 0;
    size_t len = (size_t)snprintf(parent, sizeof(parent), "%s", path);
    if (len >= sizeof(parent))
        return err_set(err, ERR_USAGE, "the path of --data-dir is too long");
    while (len > 1 && parent[len - 1] == '/')
        len--;
    while (len > 0 && parent[len - 1] != '/')
        len--;
    snprintf(parent + len, sizeof(parent) - len, "%s", len > 0 ? "" : ".");
    int code = strcmp(parent, path) != 0 ? make_directory(parent, err) : 0;
    if (code == 0 && mkdir(path, 0700) != 0 && errno != EEXIST)
        code = failure(err, path, "create the directory");
    return code ? code : sync_path(parent, err);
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

static int record_load(struct dropin *d, struct err *err)
{
    char path[PATH_MAX], text[RECORD_BYTES] = "", again[RECORD_BYTES];
    struct origin *o = &d->origin;
    int fd = open(path_of(d, RECORD, path), O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return errno == ENOENT ? 0 : failure(err, path, "open");
    int code = read(fd, text, sizeof(text) - 1) < 0 ? failure(err, path, "read") : 0;
    close(fd);
    /* NOLINTNEXTLINE(cert-err34-c): the text is compared with that of the result */
    sscanf(text, RECORD_TEXT, &o->fingerprint, &o->tip.term, &o->tip.index, &o->attempt, &o->wipes,
           &o->opened);
    record_format(o, again);
    if (code == 0 && strcmp(text, again) != 0)
        return err_set(err, ERR_CORRUPT, "%s is damaged", path);
    d->fenced = true;
    return code;
}

int origin_store(const struct dropin *d, struct err *err)
{
    char path[PATH_MAX], next[PATH_MAX], text[RECORD_BYTES];
    size_t len = record_format(&d->origin, text);
    int code = make_directory(path_of(d, "member", path), err);
    code = code ? code : make_directory(path_of(d, FENCE, path), err);
    if (code != 0)
        return code;
    int fd = open(path_of(d, RECORD ".new", next), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    errno = fd >= 0 ? ENOSPC : errno; /* the cause of a short write */
    if (fd < 0 || write(fd, text, len) != (ssize_t)len || fsync(fd) != 0)
        code = failure(err, next, "write");
    if (fd >= 0)
        close(fd);
    if (code == 0 && rename(next, path_of(d, RECORD, path)) != 0)
        code = failure(err, path, "replace");
    code = code ? code : sync_path(path_of(d, FENCE, path), err);
    return code ? code : sync_path(d->options->data_dir, err);
}

/* ---- the start ---- */

static int wipe(struct dropin *d, struct err *err)
{
    const char *path = d->member->options.data_dir;
    DIR *dir = opendir(path);
    int code = dir || errno == ENOENT ? 0 : failure(err, path, "list");
    for (const struct dirent *e; dir && code == 0 && (e = readdir(dir)) != NULL;) {
        bool ours = strncmp(e->d_name, "raft.", 5) == 0 || strncmp(e->d_name, "kv.", 3) == 0;
        if (ours && unlinkat(dirfd(dir), e->d_name, 0) != 0)
            code = failure(err, path, "delete the files of an abandoned conversion");
    }
    if (dir) {
        closedir(dir);
        code = code ? code : sync_path(path, err);
    }
    d->origin.wipes = 0;
    return code ? code : origin_store(d, err);
}

int origin_prepare(struct dropin *d, struct err *err)
{
    int code = make_directory(d->options->data_dir, err);
    code = code ? code : record_load(d, err);
    return code == 0 && d->origin.wipes ? wipe(d, err) : code;
}

/* etcd's files may have been deleted, but other ones mean that somebody expects other data. */
int origin_verify(struct dropin *d, struct err *err)
{
    const char *dir = d->options->data_dir;
    char member[PATH_MAX];
    uint64_t fingerprint;
    int code = etcd_dir_fingerprint(dir, d->options->wal_dir, &fingerprint, err);
    if (code == 0 && fingerprint != 0 && fingerprint != d->origin.fingerprint) {
        return err_set(err, ERR_USAGE,
                       "%s has data of both etcd and RaftKV, and etcd's has changed since the "
                       "conversion. To convert etcd's data again, move " MEMBER_ETCD_FOLDER
                       "/ away on all members; to keep RaftKV's data, move member/ away",
                       dir);
    }
    bool shut = d->fenced && access(path_of(d, "member", member), F_OK) == 0;
    if (code == 0 && fingerprint == 0)
        d->origin.tip = (struct log_tip){0}; /* it can no longer supply that log */
    d->fenced = true;
    return code || shut ? code : origin_store(d, err);
}

/* ---- --force-new-cluster ---- */

/* A forced cluster has a range of this many terms to itself, which its former members never learn. */
enum { FORCED_TERMS = 1000000 };

/* The clock chooses the range, because this directory may be an old copy that knows of no later one. */
static raft_term forced_term(raft_term last)
{
    uint64_t next = last / FORCED_TERMS + 1, now_s = clock_wall_ms() / 1000 % (UINT64_C(1) << 32);
    return (now_s > next ? now_s : next) * FORCED_TERMS;
}

/* A later range means that the clock was behind at the force, or that this directory is an old copy
 * of a forced member. Only the flag tells which, so without it the others are not made to exit. */
enum dropin_sender dropin_judge_sender(const struct member *me, const struct raft_message *m)
{
    const struct raft *raft = replica_raft(me->replica);
    const struct raft_configuration *c = raft_configuration_latest(raft);
    const uint64_t theirs = m->term / FORCED_TERMS, ours = raft_term_current(raft) / FORCED_TERMS;
    if (!me->dropin || ours == 0 || theirs == ours || raft_configuration_find(c, m->from))
        return SENDER_HEARD;
    if (theirs < ours || me->options.etcd->force_new)
        return SENDER_FORCED_OUT;
    return raft_configuration_sole_voter(c, me->id) ? SENDER_REFUSED : SENDER_HEARD;
}

/* The force may have been a mistake, so nothing is recorded. */
void dropin_told_forced_out(struct member *me, raft_id by)
{
    struct err err;
    err_set(&err, ERR_LOCKED,
            "%s has left this cluster by --force-new-cluster. If that was a mistake, stop it, "
            "move its directory away, and start this member again; otherwise add this one there "
            "with an empty directory",
            member_name_of(me, by));
    member_give_up(me, &err);
}

static int append_membership(struct member *me, const struct membership *m, struct err *err)
{
    const raft_term term = forced_term(me->stored.hard.term);
    struct entry *e = forming_entry(m, me->stored.last_index + 1, term);
    const struct log_write write = {
        .hard_state = true, .hard.term = term, .entries = &e, .entry_count = 1};
    int code = log_store_write(me->log_store, &write, 1, err);
    entry_unref(e);
    return code;
}

/* The member keeps its whole log, and appends a configuration in which it is alone. */
int dropin_force(struct member *me, struct err *err)
{
    const struct log_store_state *s = &me->stored;
    struct membership alone = {
        .configuration = {.count = 1, .members = {{.id = s->member_id, .flags = RAFT_VOTER}}},
        .addresses = {{.id = s->member_id}}};
    if (s->hard.removed > 0)
        return err_set(err, ERR_LOCKED,
                       "this member has been removed, so it cannot be forced; to use its data, "
                       "restore the result of raftkv-etcd export");
    snprintf(alone.addresses[0].name, sizeof(alone.addresses[0].name), "%s", me->options.name);
    snprintf(alone.addresses[0].url, sizeof(alone.addresses[0].url), "%s", me->options.advertise);
    log_warn("cluster forced", "what=\"this node is now the only member; writes that it lacks are "
                               "lost, and the other members will exit when they reach it\"");
    int code = append_membership(me, &alone, err);
    int closed = log_store_close(me->log_store, code ? NULL : err);
    me->log_store = NULL;
    code = code ? code : closed;
    return code ? code : log_store_open(me->dir, DROPIN_LOG_NAME, &me->log_store, &me->stored, err);
}
