/* Copies a data directory for inspection, and reports findings about it. */
#include "lib/store/inspect.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/store/inspect_internal.h"
#include "lib/store/log/log_dir.h"
#include "lib/store/log/log_end.h"
#include "lib/store/sqlite/sum_list.h"

enum { COPY_SPARE_BYTES = 16 << 20 };

/* ---- the files of a node ---- */

raft_index inspect_snapshot_index(const char *name)
{
    static const char prefix[] = "snapshot.";
    if (strncmp(name, prefix, sizeof(prefix) - 1) != 0)
        return 0;
    const char *digits = name + sizeof(prefix) - 1;
    if (*digits < '1' || *digits > '9')
        return 0;
    char *end;
    errno = 0;
    unsigned long long v = strtoull(digits, &end, 10);
    return errno == 0 && strcmp(end, ".db") == 0 ? v : 0;
}

/* The -shm file is excluded, because it is only an index of the WAL, which SQLite rebuilds. */
static bool is_ours(const char *name)
{
    static const char *const logs[] = {"raft.db", "raft.db-wal", "raft.db-journal", LOG_END_NAME};
    uint64_t generation;
    const char *suffix;
    for (size_t i = 0; i < sizeof(logs) / sizeof(logs[0]); i++)
        if (strcmp(name, logs[i]) == 0)
            return true;
    if (kv_file_parse(name, &generation, &suffix))
        return strcmp(suffix, "-shm") != 0 && strcmp(suffix, KV_REPACK_SUFFIX) != 0;
    return inspect_snapshot_index(name) > 0;
}

static bool is_database(const char *name)
{
    uint64_t generation;
    const char *suffix;
    return strcmp(name, "raft.db") == 0 ||
           (kv_file_parse(name, &generation, &suffix) && *suffix == '\0');
}

/* ---- the original directory, which is only read ---- */

static int source_open(const char *path, struct data_dir *d, struct err *err)
{
    *d = (struct data_dir){.path = mem_strdup(path), .lock_fd = -1};
    d->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->fd >= 0)
        return 0;
    bool absent = errno == ENOENT || errno == ENOTDIR;
    return err_errno(err, absent ? ERR_NOT_FOUND : ERR_IO, errno, "%s: cannot open the directory",
                     path);
}

static void source_close(struct data_dir *d)
{
    if (d->lock_fd >= 0)
        close(d->lock_fd);
    if (d->fd >= 0)
        close(d->fd);
    mem_free(d->path);
}

/* Takes a shared lock. A running node has created the lock file and holds it exclusively. */
static int source_lock(struct data_dir *d, struct err *err)
{
    d->lock_fd = openat(d->fd, "lock", O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (d->lock_fd < 0)
        return errno == ENOENT ? 0 : err_errno(err, ERR_IO, errno, "%s/lock: cannot open", d->path);
    if (flock(d->lock_fd, LOCK_SH | LOCK_NB) == 0)
        return 0;
    if (errno != EWOULDBLOCK)
        return err_errno(err, ERR_IO, errno, "%s/lock: cannot lock", d->path);
    char pid[32] = "";
    ssize_t n = pread(d->lock_fd, pid, sizeof(pid) - 1, 0);
    pid[n > 0 ? strspn(pid, "0123456789") : 0] = '\0';
    return err_set(
        err, ERR_LOCKED,
        "%s: process %s is using this data directory; stop it, or check a copy of the directory",
        d->path, *pid ? pid : "(unknown)");
}

static int stop_at_database(void *, const char *name)
{
    return is_database(name) ? ERR_AGAIN : 0;
}

int data_dir_recognise(const char *path, struct err *err)
{
    struct data_dir d;
    int code = source_open(path, &d, err);
    if (code == 0) {
        code = data_dir_each(&d, stop_at_database, nullptr, err);
        if (code == 0)
            code = err_set(err, ERR_NOT_FOUND,
                           "%s: not a data directory: there is neither raft.db nor kv.*.db", path);
        else if (code == ERR_AGAIN)
            code = 0;
    }
    source_close(&d);
    return code;
}

/* ---- copying ---- */

struct copying {
    struct data_dir *from, *to;
    struct log_dir home; /* of the log in `from` */
    bool rolls;          /* a roll of that log is under way */
    uint64_t bytes;
    struct err *err;
};

/* The list of a symbolic link is beside its target, so one beside the link was left behind. */
static bool is_left_behind(const struct copying *c, const char *name)
{
    char database[NAME_MAX + 1];
    uint64_t generation;
    const char *suffix;
    struct stat st;
    if (!kv_file_parse(name, &generation, &suffix) || strcmp(suffix, SUM_LIST_SUFFIX) != 0)
        return false;
    snprintf(database, sizeof(database), "%.*s", (int)(suffix - name), name);
    return fstatat(c->from->fd, database, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISLNK(st.st_mode);
}

/* During a roll, a link to raft.db may have no target. */
static bool is_copied(const struct copying *c, const char *name)
{
    return is_ours(name) && !is_left_behind(c, name) &&
           !(c->rolls && strcmp(name, "raft.db") == 0 &&
             faccessat(c->from->fd, name, F_OK, 0) != 0 && errno == ENOENT);
}

static int count_segment(void *argument, const char *name)
{
    struct copying *c = argument;
    const char *suffix;
    if (log_segment_parse(c->home.name, name, &suffix) > 0) {
        c->bytes += data_dir_file_bytes(&c->home.dir, name);
        c->rolls |= strcmp(suffix, "-next") == 0;
    }
    return 0;
}

static int copy_segment(void *argument, const char *name)
{
    struct copying *c = argument;
    char copy[LOG_NAME_BYTES];
    struct plain_file in;
    const char *suffix;
    if (log_segment_parse(c->home.name, name, &suffix) == 0)
        return 0;
    snprintf(copy, sizeof(copy), "raft.db%s", name + strlen(c->home.name));
    int code = plain_open(&in, &c->home.dir, name, false, c->err);
    return code ? code : plain_copy(&in, c->to, copy, c->err);
}

static int count_bytes(void *argument, const char *name)
{
    struct copying *c = argument;
    struct stat st;
    if (!is_copied(c, name))
        return 0;
    if (fstatat(c->from->fd, name, &st, 0) != 0)
        return err_errno(c->err, ERR_IO, errno, "%s/%s: cannot stat", c->from->path, name);
    if (!S_ISREG(st.st_mode))
        return err_set(c->err, ERR_IO, "%s/%s: not a regular file", c->from->path, name);
    c->bytes += (uint64_t)st.st_size;
    return 0;
}

/* An empty WAL is copied too, because it means something different from a missing one. */
static int copy_beside_target(struct copying *c, const char *name, const char *suffix)
{
    struct stat st;
    char copy[NAME_MAX + 1], *path;
    struct plain_file in = {.fd = -1};
    int code = data_dir_resolve(c->from, name, suffix, &path, c->err);
    snprintf(copy, sizeof(copy), "%s%s", name, suffix);
    if (code == 0)
        code = file_stat(c->from->fd, path, 0, &st, c->err);
    if (code == 0 && S_ISREG(st.st_mode))
        code = plain_open(&in, c->from, path, false, c->err);
    if (in.fd >= 0)
        code = plain_copy(&in, c->to, copy, c->err);
    mem_free(path);
    return code;
}

/* If a database is a symbolic link, its WAL and its sum list are beside the link's target. */
static int copy_linked_files(struct copying *c, const char *name)
{
    struct stat st;
    if (!is_database(name))
        return 0;
    int code = file_stat(c->from->fd, name, AT_SYMLINK_NOFOLLOW, &st, c->err);
    if (!S_ISLNK(st.st_mode))
        return code;
    code = data_dir_check_link(c->from, name, c->err);
    code = code ? code : copy_beside_target(c, name, "-wal");
    return code ? code : copy_beside_target(c, name, SUM_LIST_SUFFIX);
}

static int copy_file(void *argument, const char *name)
{
    struct copying *c = argument;
    struct plain_file in = {.fd = -1};
    int code = is_copied(c, name) ? plain_open(&in, c->from, name, false, c->err) : 0;
    if (in.fd >= 0)
        code = plain_copy(&in, c->to, name, c->err);
    return code ? code : copy_linked_files(c, name);
}

int state_file_copy(const char *from, struct data_dir *to, uint64_t generation, struct err *err)
{
    static const char *const suffixes[] = {"", "-wal"};
    size_t space = strlen(from) + 8;
    char *path = mem_alloc(space);
    int code = 0;
    for (size_t i = 0; i < 2 && code == 0; i++) {
        char name[64];
        snprintf(path, space, "%s%s", from, suffixes[i]);
        snprintf(name, sizeof(name), "kv.%" PRIu64 ".db%s", generation, suffixes[i]);
        struct plain_file in = {.fd = open(path, O_RDONLY | O_CLOEXEC), .path = mem_strdup(path)};
        if (in.fd >= 0) {
            code = plain_copy(&in, to, name, err);
            continue;
        }
        if (errno != ENOENT)
            code = err_errno(err, ERR_IO, errno, "%s: cannot open", path);
        else if (i == 0)
            code = err_set(err, ERR_NOT_FOUND, "%s: there is no such file", path);
        plain_close(&in);
    }
    mem_free(path);
    return code;
}

static int space_check(const struct copying *c, struct err *err)
{
    uint64_t there = 0;
    int code = data_dir_free_bytes(c->to, &there, err);
    if (code == 0 && there < c->bytes + COPY_SPARE_BYTES)
        code = err_set(err, ERR_DISK_FULL,
                       "%s: not enough disk space for a copy of %s: %" PRIu64
                       " bytes are needed, %" PRIu64 " are free",
                       c->to->path, c->from->path, c->bytes + COPY_SPARE_BYTES, there);
    return code;
}

int data_dir_copy(const char *from, const char *to, struct data_dir **copy, struct err *err)
{
    struct data_dir source;
    struct copying c = {.from = &source, .err = err};
    int code = source_open(from, &source, err);
    if (code == 0)
        code = source_lock(&source, err);
    /* Create the directory here, because data_dir_open would sync it, and the copy need not be
     * durable. */
    if (code == 0 && mkdir(to, 0700) != 0 && errno != EEXIST)
        code = err_errno(err, ERR_IO, errno, "%s: cannot create", to);
    if (code == 0)
        code = data_dir_open(to, &c.to, err);
    if (code == 0)
        code = log_dir_open(&source, &c.home, err);
    if (code == 0)
        code = data_dir_each(&c.home.dir, count_segment, &c, err);
    if (code == 0)
        code = data_dir_each(&source, count_bytes, &c, err);
    if (code == 0)
        code = space_check(&c, err);
    if (code == 0)
        code = data_dir_each(&source, copy_file, &c, err);
    if (code == 0)
        code = data_dir_each(&c.home.dir, copy_segment, &c, err);
    log_dir_close(&c.home);
    /* Without a lock file, nothing prevented a node from starting during the copy. */
    if (code == 0 && source.lock_fd < 0 && faccessat(source.fd, "lock", F_OK, 0) == 0)
        code = err_set(
            err, ERR_LOCKED,
            "%s: a node was started while the directory was being copied; stop it and try again",
            from);
    source_close(&source);
    if (code) {
        data_dir_close(c.to);
        return code;
    }
    *copy = c.to;
    return 0;
}

/* ---- findings ---- */

void inspect_show_key(struct slice key, struct buf *out)
{
    enum { SHOWN_BYTES = 64 };
    size_t len = key.len < SHOWN_BYTES ? key.len : SHOWN_BYTES;
    const char *cut = len < key.len ? "…" : "";
    bool printable = true;
    for (size_t i = 0; i < len; i++)
        printable = printable && key.data[i] >= 0x20 && key.data[i] < 0x7f && key.data[i] != '\'';
    if (printable) {
        (void)buf_printf(out, "'%.*s%s'", (int)len, key.len ? (const char *)key.data : "", cut);
        return;
    }
    (void)buf_append_str(out, "x'");
    for (size_t i = 0; i < len; i++)
        (void)buf_printf(out, "%02x", key.data[i]);
    (void)buf_printf(out, "%s'", cut);
}

void inspect_tell(const struct inspection *in, enum finding kind, const char *file, const char *fmt,
                  ...)
{
    struct err what = {}, line;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&what, ERR_CORRUPT, fmt, ap);
    va_end(ap);
    err_set(&line, ERR_CORRUPT, "%s%s%s: %s", in->shown, *file ? "/" : "", file, what.text);
    in->sink.tell(in->sink.self, kind, line.text);
}

void inspect_name_original(struct err *err, const char *copy, const char *shown)
{
    const char *rest = err ? strstr(err->text, copy) : nullptr;
    if (rest)
        err_reword(err, err->code, err, "%.*s%s%s", (int)(rest - err->text), err->text, shown,
                   rest + strlen(copy));
    else
        err_prefix(err, "%s", shown);
}

void inspect_tell_err(const struct inspection *in, enum finding kind, const struct err *err)
{
    struct err line = *err;
    inspect_name_original(&line, data_dir_path(in->copy), in->shown);
    in->sink.tell(in->sink.self, kind, line.text);
}

void inspect_tell_failure(const struct inspection *in, const struct err *err)
{
    inspect_tell_err(in, err->code == ERR_CORRUPT ? FINDING_WRONG : FINDING_UNKNOWN, err);
}

bool inspect_pages(const struct inspection *in, sqlite3 *db)
{
    const char *path = sqlite3_db_filename(db, "main");
    const char *file = path + strlen(data_dir_path(in->copy)) + 1;
    sqlite3_stmt *st = nullptr;
    struct err err = {};
    unsigned told = 0;
    char sql[64];
    snprintf(sql, sizeof(sql), "PRAGMA integrity_check(%d)", INSPECT_FINDINGS_MAX);
    int code = sq_prepare(db, sql, &st, &err);
    while (code == 0 && (code = sq_row(st, &err)) == 0) {
        const char *line = (const char *)sqlite3_column_text(st, 0);
        /* One row may hold several lines, after the heading "*** in database main ***". */
        while (line && *line) {
            int len = (int)strcspn(line, "\n");
            if (strncmp(line, "***", 3) != 0 && strncmp(line, "ok", (size_t)len) != 0 &&
                told++ < INSPECT_FINDINGS_MAX)
                inspect_tell(in, FINDING_WRONG, file, "integrity check: %.*s", len, line);
            line += len + (line[len] == '\n');
        }
    }
    sqlite3_finalize(st);
    if (code != ERR_NOT_FOUND)
        inspect_tell_failure(in, &err);
    return code == ERR_NOT_FOUND;
}

void inspect_meta_names(const struct inspection *in, sqlite3 *db, const char *file,
                        const char *const *names)
{
    sqlite3_stmt *st = nullptr;
    struct err err = {};
    int code = sq_prepare(db, "SELECT name FROM meta", &st, &err);
    while (code == 0 && (code = sq_row(st, &err)) == 0) {
        const char *name = (const char *)sqlite3_column_text(st, 0);
        const char *const *known = names;
        while (*known && name && strcmp(*known, name) != 0)
            known++;
        if (!*known)
            inspect_tell(in, FINDING_WRONG, file,
                         "row '%.64s' of table meta is not part of this file format",
                         name ? name : "");
    }
    sqlite3_finalize(st);
    if (code != ERR_NOT_FOUND)
        inspect_tell_failure(in, &err);
}

/* ---- files ---- */

struct listing {
    void (*visit)(void *self, const char *name, uint64_t generation);
    void *self;
};

static int list_one(void *argument, const char *name)
{
    const struct listing *l = argument;
    uint64_t generation;
    const char *suffix;
    if (kv_file_parse(name, &generation, &suffix))
        l->visit(l->self, name, generation);
    else if (inspect_snapshot_index(name) > 0)
        l->visit(l->self, name, 0);
    return 0;
}

int inspect_files(const struct inspection *in,
                  void (*visit)(void *self, const char *name, uint64_t generation), void *self,
                  struct err *err)
{
    struct listing l = {.visit = visit, .self = self};
    return data_dir_each(in->copy, list_one, &l, err);
}
