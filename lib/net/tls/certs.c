/* The files of a certificate authority; see certs.h. */
#include "lib/net/tls/certs.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/pem.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/durable_file.h"
#include "lib/base/owner.h"
#include "lib/net/tls/certs_internal.h"

enum { FILE_BYTES = CERTS_NAME_BYTES + 32 };

enum part { PART_KEY, PART_CERTIFICATE, PARTS };

static const struct {
    const char *suffix;
    mode_t mode;
} parts[PARTS] = {{"key", 0600}, {"crt", 0644}};

struct directory {
    const char *path;
    int fd;
};

static const char *file_name(const char *name, enum part part, char out[FILE_BYTES])
{
    snprintf(out, FILE_BYTES, "%s.%s", name, parts[part].suffix);
    return out;
}

static bool exists(const struct directory *d, const char *name, enum part part)
{
    char file[FILE_BYTES];
    struct stat status;
    return fstatat(d->fd, file_name(name, part, file), &status, AT_SYMLINK_NOFOLLOW) == 0;
}

/* Reports errno. A path that the user may not use is a mistake in the command. */
static int failed(const struct directory *d, const char *action, const char *file, struct err *err)
{
    bool usage = errno == EACCES || errno == ENOENT || errno == ENOTDIR || errno == EROFS;
    return err_errno(err, usage ? ERR_USAGE : ERR_IO, errno, "cannot %s %s%s%s", action, d->path,
                     *file ? "/" : "", file);
}

/* ---- writing ---- */

/* Returns the name under which `file` is written before it is renamed. The directory is locked, so
 * the name can be fixed, and the next command replaces what a crash has left. */
static const char *temporary_name(const char *file, char out[FILE_BYTES])
{
    snprintf(out, FILE_BYTES, ".%.*s.new", FILE_BYTES - (int)sizeof("..new"), file);
    return out;
}

/* Sets errno if it fails. */
static bool write_part(int dir, const char *file, const struct certs_pair *pair, enum part part)
{
    int fd = openat(dir, file, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, parts[part].mode);
    FILE *out = fd < 0 ? nullptr : fdopen(fd, "w");
    if (!out) {
        if (fd >= 0)
            close(fd);
        return false;
    }
    int written = part == PART_KEY
                      ? PEM_write_PrivateKey(out, pair->key, nullptr, nullptr, 0, nullptr, nullptr)
                      : PEM_write_X509(out, pair->certificate);
    bool good = written == 1 && fflush(out) == 0 && durable_sync_file(fd);
    return fclose(out) == 0 && good;
}

/* Writes a key and its certificate. Both files are complete before the first is renamed, so that a
 * full disk leaves an old pair intact, and a running node hardly ever sees a new key with an old
 * certificate. */
static int write_files(const struct directory *d, const char *const files[PARTS],
                       const struct certs_pair *pair, bool replace, struct err *err)
{
    char temporary[PARTS][FILE_BYTES];
    int code = 0;
    for (enum part part = 0; part < PARTS; part++) {
        unlinkat(d->fd, temporary_name(files[part], temporary[part]), 0);
        if (code == 0 && !write_part(d->fd, temporary[part], pair, part))
            code = failed(d, "write", files[part], err);
    }
    /* Once the key has its name, the temporary certificate stays for complete_authority. */
    bool has_key = false;
    for (enum part part = 0; part < PARTS; part++) {
        if (code == 0 && !durable_rename(d->fd, temporary[part], files[part], replace))
            code = failed(d, "write", files[part], err);
        has_key |= code == 0;
        if (!has_key)
            unlinkat(d->fd, temporary[part], 0);
    }
    return code;
}

static int write_pair(const struct directory *d, const char *name, const struct certs_pair *pair,
                      bool replace, struct err *err)
{
    char key[FILE_BYTES], certificate[FILE_BYTES];
    const char *const files[PARTS] = {file_name(name, PART_KEY, key),
                                      file_name(name, PART_CERTIFICATE, certificate)};
    return write_files(d, files, pair, replace, err);
}

/* ---- the authority ---- */

static int open_authority(const struct directory *d, enum part part, FILE **out, struct err *err)
{
    char file[FILE_BYTES];
    int fd = openat(d->fd, file_name(CERTS_AUTHORITY, part, file), O_RDONLY | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT)
        return err_set(err, ERR_USAGE,
                       "%s/%s is missing, and an authority needs both ca.crt and ca.key; put it "
                       "back, or use another directory for a new authority",
                       d->path, file);
    *out = fd < 0 ? nullptr : fdopen(fd, "r");
    if (*out)
        return 0;
    int code = failed(d, "read", file, err);
    if (fd >= 0)
        close(fd);
    return code;
}

static int read_authority(const struct directory *d, struct certs_pair *out, struct err *err)
{
    FILE *files[PARTS] = {nullptr, nullptr};
    int code = 0;
    for (enum part part = 0; code == 0 && part < PARTS; part++)
        code = open_authority(d, part, &files[part], err);
    if (code == 0 &&
        (code = certs_authority_read(files[PART_CERTIFICATE], files[PART_KEY], out, err)))
        err_prefix(err, "%s", d->path);
    for (enum part part = 0; part < PARTS; part++)
        if (files[part])
            fclose(files[part]);
    return code;
}

static int create_authority(const struct directory *d, struct certs_pair *out, struct err *err)
{
    int code = certs_authority_new(out, err);
    return code ? code : write_pair(d, CERTS_AUTHORITY, out, false, err);
}

/* Gives the authority's certificate its final name, if a command has ended between the two renames
 * of a new authority. */
static int complete_authority(const struct directory *d, struct err *err)
{
    char file[FILE_BYTES], temporary[FILE_BYTES];
    if (!exists(d, CERTS_AUTHORITY, PART_KEY) || exists(d, CERTS_AUTHORITY, PART_CERTIFICATE))
        return 0;
    temporary_name(file_name(CERTS_AUTHORITY, PART_CERTIFICATE, file), temporary);
    if (!durable_rename(d->fd, temporary, file, false))
        return errno == ENOENT ? 0 : failed(d, "write", file, err);
    owner_inherit(d->fd, file);
    return 0;
}

/* ---- the whole job ---- */

static int check_subjects(const struct certs_options *o, struct err *err)
{
    for (size_t i = 0; i < o->subject_count; i++) {
        int code = certs_subject_check(&o->subjects[i], err);
        if (code != 0)
            return code;
        for (size_t k = 0; k < i; k++)
            if (strcmp(o->subjects[k].name, o->subjects[i].name) == 0)
                return err_set(err, ERR_USAGE,
                               "the name '%s' is given twice; each certificate needs its own",
                               o->subjects[i].name);
    }
    return 0;
}

static int check_absent(const struct directory *d, const struct certs_options *o, struct err *err)
{
    char file[FILE_BYTES];
    for (size_t i = 0; i < o->subject_count; i++)
        for (enum part part = 0; part < PARTS; part++)
            if (exists(d, o->subjects[i].name, part))
                return err_set(err, ERR_USAGE,
                               "%s/%s already exists; use --replace to issue a new key and "
                               "certificate",
                               d->path, file_name(o->subjects[i].name, part, file));
    return 0;
}

/* A rename would replace a link, and leave its target as it is. Links are not followed, because root may be
 * writing into another user's directory. */
static int check_no_links(const struct directory *d, const struct certs_options *o, struct err *err)
{
    char file[FILE_BYTES], target[1];
    for (size_t i = 0; i < o->subject_count; i++)
        for (enum part part = 0; part < PARTS; part++)
            if (readlinkat(d->fd, file_name(o->subjects[i].name, part, file), target,
                           sizeof(target)) >= 0)
                return err_set(
                    err, ERR_USAGE,
                    "%s/%s is a symbolic link, whose target would not be renewed; remove "
                    "the link, and copy the new file to its target",
                    d->path, file);
    return 0;
}

static void hand_over(const struct directory *d, const char *name, enum part part)
{
    char file[FILE_BYTES];
    owner_inherit(d->fd, file_name(name, part, file));
}

/* A service gets the files of nodes, and never a client's key. */
static int write_subject(const struct directory *d, const struct certs_subject *subject,
                         const struct certs_pair *pair, bool replace, struct err *err)
{
    char file[FILE_BYTES];
    struct stat former[PARTS];
    bool existed[PARTS];
    for (enum part part = 0; part < PARTS; part++)
        existed[part] = fstatat(d->fd, file_name(subject->name, part, file), &former[part],
                                AT_SYMLINK_NOFOLLOW) == 0;
    int code = write_pair(d, subject->name, pair, replace, err);
    for (enum part part = 0; code == 0 && part < PARTS; part++) {
        if (existed[part])
            owner_keep(d->fd, file_name(subject->name, part, file), &former[part]);
        else if (subject->hosts)
            hand_over(d, subject->name, part);
    }
    return code;
}

static int write_all(const struct directory *d, const struct certs_options *o,
                     struct certs_result *result, struct err *err)
{
    struct certs_pair authority = {};
    result->new_authority =
        !exists(d, CERTS_AUTHORITY, PART_KEY) && !exists(d, CERTS_AUTHORITY, PART_CERTIFICATE);
    int code = result->new_authority ? create_authority(d, &authority, err)
                                     : read_authority(d, &authority, err);
    if (code == 0 && result->new_authority) /* no service needs the authority's key */
        hand_over(d, CERTS_AUTHORITY, PART_CERTIFICATE);
    if (code == 0)
        result->until_s = certs_until(&authority, o->days);
    for (size_t i = 0; code == 0 && i < o->subject_count; i++) {
        struct certs_pair pair = {};
        code = certs_issue(&authority, &o->subjects[i], result->until_s, &pair, err);
        if (code == 0 &&
            !(o->keep_usable &&
              certs_is_usable(d->path, &authority, o->subjects[i].name, pair.certificate))) {
            code = certs_record(d->path, o->subjects[i].name, pair.certificate, err);
            code = code ? code : write_subject(d, &o->subjects[i], &pair, o->replace, err);
        }
        certs_pair_release(&pair);
    }
    certs_pair_release(&authority);
    return code;
}

int certs_write(const struct certs_options *options, struct certs_result *result, struct err *err)
{
    struct directory d = {.path = options->dir};
    int code = check_subjects(options, err);
    if (code != 0)
        return code;
    const bool made = durable_mkdir(d.path, 0755);
    if (!made && errno != EEXIST)
        return failed(&d, "create the directory", "", err);
    d.fd = open(d.path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d.fd < 0)
        return failed(&d, "open the directory", "", err);
    if (made)
        owner_inherit(d.fd, ".");
    flock(d.fd, LOCK_EX); /* commands that run at the same time then share one new authority */
    code = options->replace ? check_no_links(&d, options, err) : check_absent(&d, options, err);
    code = code ? code : complete_authority(&d, err);
    if (code == 0)
        code = write_all(&d, options, result, err);
    if (code == 0 && !durable_sync_directory(d.path))
        code = failed(&d, "sync", "", err);
    close(d.fd);
    return code;
}

int certs_revoke(const char *dir, const char *name, size_t *found, struct err *err)
{
    struct certs_pair authority = {};
    const struct directory d = {.path = dir, .fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
    if (d.fd < 0)
        return failed(&d, "open the directory", "", err);
    flock(d.fd, LOCK_EX);
    int code = name ? certs_subject_check(&(struct certs_subject){.name = name}, err) : 0;
    code = code ? code : read_authority(&d, &authority, err);
    code = code ? code : certs_update_list(dir, &authority, name, found, err);
    certs_pair_release(&authority);
    close(d.fd);
    return code;
}

/* ---- self-signed certificates ---- */

int certs_self_sign(const char *dir, const char *hosts, unsigned days, struct err *err)
{
    static const char *const files[PARTS] = {CERTS_SELF_KEY, CERTS_SELF_CERT};
    const struct certs_subject subject = {.name = "raftkv-etcd", .hosts = hosts};
    struct directory d = {.path = dir};
    struct certs_pair pair = {};
    int code = 0;
    if (!durable_mkdir_all(dir))
        return failed(&d, "create the directory", "", err);
    d.fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d.fd < 0)
        return failed(&d, "open the directory", "", err);
    flock(d.fd, LOCK_EX);
    if (faccessat(d.fd, CERTS_SELF_KEY, F_OK, 0) != 0 ||
        faccessat(d.fd, CERTS_SELF_CERT, F_OK, 0) != 0) {
        unlinkat(d.fd, CERTS_SELF_CERT, 0); /* a crash must not leave it beside the new key */
        code = certs_issue(&pair, &subject, time(nullptr) + (int64_t)days * 24 * 3600, &pair, err);
        code = code ? code : write_files(&d, files, &pair, true, err);
        if (code == 0 && !durable_sync_directory(d.path))
            code = failed(&d, "sync", "", err);
    }
    certs_pair_release(&pair);
    close(d.fd);
    return code;
}
