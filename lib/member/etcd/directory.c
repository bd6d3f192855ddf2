/* Judges what has been done to member/ since etcd was shut out. It only reads; origin.c writes. */
#include "lib/member/etcd/directory.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/etcd_files/bolt_write.h"
#include "lib/etcd_files/dir_file.h"
#include "lib/member/etcd/dropin_internal.h"
#include "lib/store/sectors.h"

const char *directory_path(const char *folder, const char *name, char out[PATH_MAX])
{
    if (snprintf(out, PATH_MAX, "%s/%s", folder, name) >= PATH_MAX)
        out[0] = '\0'; /* a truncated path could name another file */
    return out;
}

void directory_wal_path(const char *data_dir, const char *wal_dir, char out[PATH_MAX])
{
    if (wal_dir && *wal_dir)
        snprintf(out, PATH_MAX, "%s", wal_dir);
    else
        directory_path(data_dir, WAL_FOLDER, out);
}

static bool has(const char *data_dir, const char *name)
{
    char path[PATH_MAX];
    return access(directory_path(data_dir, name, path), F_OK) == 0;
}

/* ---- the seal ---- */

void directory_seal_text(uint64_t serial, char out[SEAL_BYTES])
{
    snprintf(out, SEAL_BYTES,
             "%020" PRIu64 "\nThis member runs RaftKV, and its data is not in member/.\n"
             "Make backups with etcdctl snapshot save; see raftkv-dropin(7).\n",
             serial);
}

#define SERIAL_UNREADABLE UINT64_MAX

/* Reads the serial number of a seal. `*serial` is 0 if the file is missing, or is no seal. */
static int read_seal(const char *data_dir, const char *name, uint64_t *serial, struct err *err)
{
    char path[PATH_MAX], text[SEAL_BYTES] = "";
    int code = 0, fd = open(directory_path(data_dir, name, path), O_RDONLY | O_CLOEXEC);
    const bool fails = fd < 0 ? errno != ENOENT : sectors_pread(fd, text, sizeof(text) - 1, 0) < 0;
    const bool unreadable = fails && fd >= 0 && errno == EIO;
    if (fails && !unreadable)
        code = err_errno(err, ERR_IO, errno, "%s: cannot read", path);
    if (fd >= 0)
        close(fd);
    *serial = unreadable ? SERIAL_UNREADABLE : strtoull(text, nullptr, 10);
    return code;
}

/* A half that the disk cannot read is still there, and is taken to match the other. */
static void complete_halves(uint64_t *seal, struct directory *out)
{
    const uint64_t known = *seal == SERIAL_UNREADABLE ? out->serial : *seal;
    const uint64_t serial = known == 0 || known == SERIAL_UNREADABLE ? 1 : known;
    out->damaged |= *seal == SERIAL_UNREADABLE || out->serial == SERIAL_UNREADABLE;
    *seal = *seal == SERIAL_UNREADABLE ? serial : *seal;
    out->serial = out->serial == SERIAL_UNREADABLE ? serial : out->serial;
}

/* ---- etcd's files before they are retired ---- */

static int64_t nanoseconds(struct statx_timestamp t)
{
    return t.tv_sec * 1000000000 + t.tv_nsec;
}

/* Two restores of one snapshot are equal, so only the times show that a WAL is younger than the record. A
 * copy can keep the time of the last write, but not that of the birth. The latter counts only if the record
 * was born when it was written, because a copy of the whole directory creates its files in any order. */
static bool is_younger(const char *path, const char *record_path)
{
    const unsigned times = STATX_MTIME | STATX_BTIME;
    struct statx file, record;
    if (statx(AT_FDCWD, path, 0, times, &file) != 0 ||
        statx(AT_FDCWD, record_path, 0, times, &record) != 0)
        return false;
    const int64_t written = nanoseconds(record.stx_mtime);
    if (!(file.stx_mask & record.stx_mask & STATX_BTIME))
        return nanoseconds(file.stx_mtime) > written;
    return nanoseconds(record.stx_btime) <= written && nanoseconds(file.stx_btime) > written;
}

static int has_younger_wal(const char *data_dir, const char *wal_dir, bool *younger,
                           struct err *err)
{
    char folder[PATH_MAX], last[PATH_MAX], record[PATH_MAX];
    struct dir_name *names;
    size_t count;
    directory_wal_path(data_dir, wal_dir, folder);
    int code = dir_file_list(folder, ".wal", &names, &count, err);
    *younger = count > 0 && is_younger(directory_path(folder, names[count - 1].text, last),
                                       directory_path(data_dir, RECORD, record));
    mem_free(names);
    return code;
}

/* A defragmentation changes the fingerprint, but not the end of the log. All restored snapshots end at the same
 * entry of term 1, so that end identifies nothing. */
static bool ends_at(const char *data_dir, const char *wal_dir, struct log_tip tip)
{
    struct etcd_dir *dir;
    struct err ignored;
    if (tip.term <= 1 || etcd_dir_open(data_dir, wal_dir, &dir, &ignored) != 0)
        return false;
    const struct etcd_dir_facts *f = etcd_dir_facts(dir);
    bool same = f->last_term == tip.term && f->last_index == tip.index;
    etcd_dir_close(dir);
    return same;
}

/* ---- the judgement ---- */

static void add_no_buckets(struct bolt_writer *, void *)
{
}

/* Returns whether the snapshot folder has the blank database that release 0.5.0 kept in
 * member/snap/db, of which backup jobs have copies. Only identical bytes count, because an offline
 * defragmentation leaves another blank database in a new directory. */
static bool has_placeholder(const char *data_dir)
{
    char folder[PATH_MAX];
    struct dir_file file = {};
    struct buf own;
    struct err ignored;
    buf_init(&own, (size_t)16 * BOLT_WRITE_PAGE_BYTES);
    bolt_write(add_no_buckets, nullptr, &own);
    uint8_t *found = mem_alloc(own.len);
    const bool is_same =
        dir_file_open(&file, directory_path(data_dir, SNAP_FOLDER, folder), "db", &ignored) == 0 &&
        file.size == own.len && dir_file_read(&file, 0, found, own.len, &ignored) == 0 &&
        memcmp(found, own.data, own.len) == 0;
    dir_file_close(&file);
    mem_free(found);
    buf_release(&own);
    return is_same;
}

/* The remedy that loses nothing comes first. */
static int refuse(const char *data_dir, const char *wal_dir, const char *finding, struct err *err)
{
    return err_set(err, ERR_USAGE,
                   "%s %s. To keep RaftKV's data, move member/%s and proxy/ away. To discard "
                   "every write that RaftKV has taken, and start from what member/ has now, move "
                   "raftkv/ and proxy/ away instead; for a restore, do so on all members",
                   data_dir, finding, wal_dir && *wal_dir ? ", the directory of --wal-dir" : "");
}

static int refuse_both(const char *data_dir, const char *wal_dir, struct err *err)
{
    return refuse(data_dir, wal_dir,
                  "has data of both etcd and RaftKV, and etcd's was changed or put there after "
                  "the conversion",
                  err);
}

int directory_refuse_lost(const char *data_dir, const struct directory *found, struct err *err)
{
    if (found->placeholder)
        return err_set(err, ERR_LOCKED,
                       "%s/" SNAP_FOLDER "/db has no data: it is the empty placeholder of "
                       "raftkv-etcd, and no backup. Restore a file of etcdctl snapshot save, or "
                       "delete this one to found an empty cluster",
                       data_dir);
    return err_set(err, ERR_LOCKED,
                   "%s/" MEMBER_ETCD_FOLDER " has lost the data with which this member has served. "
                   "Bring that back, or replace the member; %s",
                   data_dir,
                   found->fingerprint != 0
                       ? "to start from etcd's files, without those writes, also delete proxy/"
                       : "member/ has no copy of it, so otherwise restore a snapshot into an "
                         "empty directory");
}

static int examine_sealed(const char *data_dir, const char *wal_dir, uint64_t seal,
                          struct directory *out, struct err *err)
{
    if (out->fingerprint != 0)
        return refuse_both(data_dir, wal_dir, err);
    if (seal == 0 || !has(data_dir, SNAP_FOLDER)) {
        out->kind = DIRECTORY_EMPTIED;
        return refuse(data_dir, wal_dir, "has RaftKV's data, but member/ has been emptied", err);
    }
    /* A renewal writes this half first. A copy of a running member can have its halves from different renewals. */
    if (seal != out->serial && seal != out->serial + 1)
        return err_set(
            err, ERR_USAGE,
            "%s/member is %s than the rest of the directory: that was copied while its member "
            "ran, or member/ has been replaced by a copy, which has none of RaftKV's data. "
            "To keep the data in raftkv/, move member/ and proxy/ away. To return to "
            "other data, restore a snapshot, or a copy of a stopped member's whole directory",
            data_dir, seal < out->serial ? "older" : "newer");
    return 0;
}

/* The conversion is unfinished, or release 0.3.0 has finished it, which allowed deleting etcd's files. */
static int examine_unsealed(const char *data_dir, const char *wal_dir, const struct origin *origin,
                            bool retiring, struct directory *out, struct err *err)
{
    bool younger;
    if (out->fingerprint == 0)
        return 0;
    int code = has_younger_wal(data_dir, wal_dir, &younger, err);
    if (code != 0)
        return code;
    if (younger || !(retiring || out->fingerprint == origin->fingerprint ||
                     ends_at(data_dir, wal_dir, origin->tip)))
        return refuse_both(data_dir, wal_dir, err);
    out->kind = origin->opened ? DIRECTORY_RAFTKV : DIRECTORY_CONVERTING;
    return 0;
}

int directory_examine(const char *data_dir, const char *wal_dir, bool has_cluster,
                      struct directory *out, struct err *err)
{
    struct origin origin;
    uint64_t seal = 0;
    bool fenced;
    *out = (struct directory){.kind = DIRECTORY_RAFTKV};
    int code = origin_load(data_dir, &origin, &fenced, err);
    code = code ? code : etcd_dir_fingerprint(data_dir, wal_dir, &out->fingerprint, err);
    code = code ? code : read_seal(data_dir, SEAL, &seal, err);
    code = code || !origin.opened ? code : read_seal(data_dir, SEAL_COPY, &out->serial, err);
    if (code != 0)
        return code;
    out->damaged = origin.inferred;
    complete_halves(&seal, out);
    if (!has_cluster) {
        out->kind = out->fingerprint != 0 ? DIRECTORY_ETCD : DIRECTORY_EMPTY;
        out->placeholder =
            out->fingerprint == 0 && seal == 0 && !fenced && has_placeholder(data_dir);
        out->lost = out->fingerprint == 0
                        ? origin.opened || (seal != 0 && !fenced) || out->placeholder
                        : origin.opened && (seal != 0 || out->fingerprint == origin.fingerprint);
        return 0;
    }
    if (out->serial != 0)
        return examine_sealed(data_dir, wal_dir, seal, out, err);
    return examine_unsealed(data_dir, wal_dir, &origin, origin.opened && seal != 0, out, err);
}

/* A member creates its log before it has a cluster, and shuts etcd out only when it enters one. */
int directory_classify(const char *data_dir, const char *wal_dir, enum directory_kind *kind,
                       struct err *err)
{
    struct directory found;
    bool has_log = has(data_dir, MEMBER_ETCD_FOLDER "/raft.db");
    bool has_cluster = has_log && (has(data_dir, RECORD) || has(data_dir, SEAL));
    int code = directory_examine(data_dir, wal_dir, has_cluster, &found, err);
    *kind = found.kind == DIRECTORY_EMPTY && has_log ? DIRECTORY_RAFTKV : found.kind;
    return code == 0 && found.lost ? directory_refuse_lost(data_dir, &found, err) : code;
}
