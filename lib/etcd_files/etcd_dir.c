/* Opens etcd's directory, and chooses the snapshot and the database as etcd does when it starts. */
#include <bsd/sys/endian.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>

#include "lib/base/mem.h"
#include "lib/etcd_files/dir_members.h"
#include "lib/etcd_files/etcd_dir_internal.h"
#include "lib/etcd_files/release.h"

enum { REVISION_BYTES = 17, SAMPLE_BYTES = 256 << 10, FOUND = 1 };
#define NUMBER_MAX (UINT64_C(1) << 62)

static char *joined(const char *directory, const char *rest)
{
    size_t space = strlen(directory) + strlen(rest) + 1;
    char *path = mem_alloc(space);
    snprintf(path, space, "%s%s", directory, rest);
    return path;
}

static struct etcd_dir *dir_new(const char *data_dir, const char *wal_dir)
{
    struct etcd_dir *d = mem_zalloc(sizeof(*d));
    d->snap_dir = joined(data_dir, "/member/snap");
    d->wal_dir = wal_dir && *wal_dir ? mem_strdup(wal_dir) : joined(data_dir, "/member/wal");
    return d;
}

/* A link to a volume that is not mounted must not pass for a directory without data. */
static int check_links(const struct etcd_dir *d, struct err *err)
{
    char *paths[] = {joined(d->snap_dir, "/db"), mem_strdup(d->wal_dir)};
    int code = 0;
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        code = code ? code : dir_file_follow(paths[i], err);
        mem_free(paths[i]);
    }
    return code;
}

/* A restore without --wal-dir leaves the former WAL there, which would be replayed over the restored data. */
static int check_one_wal(const struct etcd_dir *d, const char *data_dir, struct err *err)
{
    char *usual = joined(data_dir, "/member/wal");
    struct stat one, other;
    struct dir_name *names = nullptr;
    size_t count = 0;
    bool same = stat(usual, &one) == 0 && stat(d->wal_dir, &other) == 0 &&
                one.st_dev == other.st_dev && one.st_ino == other.st_ino;
    int code = same ? 0 : dir_file_list(usual, ".wal", &names, &count, err);
    if (code == 0 && count > 0)
        code = err_set(err, ERR_CORRUPT,
                       "%s has a WAL although --wal-dir is %s; after a restore, move the first in "
                       "place of the second, and otherwise move it away",
                       usual, d->wal_dir);
    mem_free(names);
    mem_free(usual);
    return code;
}

void etcd_dir_close(struct etcd_dir *d)
{
    if (!d)
        return;
    bolt_read_close(d->bolt);
    wal_log_release(&d->log);
    dir_file_close(&d->received);
    dir_file_close(&d->db);
    mem_free(d->snap_dir);
    mem_free(d->wal_dir);
    mem_free(d);
}

const struct etcd_dir_facts *etcd_dir_facts(const struct etcd_dir *d)
{
    return &d->facts;
}

/* ---- the database ---- */

static int take_meta(void *dir, const struct bolt_row *row, struct err *err)
{
    struct etcd_dir *d = dir;
    bool index = disk_is(row->key, "consistent_index"), term = disk_is(row->key, "term");
    bool mark = disk_is(row->key, "scheduledCompactRev") || disk_is(row->key, "finishedCompactRev");
    d->made_closed |= disk_is(row->key, RELEASE_CLOSED_KEY) ||
                      (disk_is(row->key, "storageVersion") && disk_is(row->value, "3.7.0"));
    if (!index && !term && !mark)
        return 0;
    if (row->value.len != (mark ? REVISION_BYTES : sizeof(uint64_t)) ||
        be64dec(row->value.data) > NUMBER_MAX)
        return dir_file_damaged(d->database, err, "its %s is malformed",
                                dir_file_quote(row->key).text);
    uint64_t number = be64dec(row->value.data);
    if (index)
        d->applied.index = number;
    else if (term)
        d->applied.term = number;
    else if ((int64_t)number > d->compacted) /* etcd finishes a compaction that was scheduled */
        d->compacted = (int64_t)number;
    return 0;
}

static int use_database(struct etcd_dir *d, const struct dir_file *f, struct err *err)
{
    bolt_read_close(d->bolt);
    d->database = f;
    d->applied = (struct disk_marker){};
    d->compacted = -1;
    d->made_closed = false;
    int code = bolt_read_open(f, &d->bolt, err);
    code = code ? code : bolt_read_check_buckets(d->bolt, err);
    return code ? code : bolt_read_walk(d->bolt, "meta", take_meta, d, err);
}

/* An unknown release may have changed any format, so its name takes precedence over what looks like damage. */
static int use_known_database(struct etcd_dir *d, const struct dir_file *f, struct err *err)
{
    struct err why;
    int code = use_database(d, f, err);
    int known = d->bolt ? release_load(d->bolt, f, &d->version, &why) : 0;
    return known != 0 && (code == 0 || known == ERR_TOO_LARGE) ? err_copy(err, known, &why) : code;
}

static int choose_database(struct etcd_dir *d, struct err *err)
{
    char name[32];
    if (d->db.path && d->applied.index >= d->snapshot.index)
        return 0;
    snprintf(name, sizeof(name), "%016" PRIx64 ".snap.db", d->snapshot.index);
    int code = dir_file_open(&d->received, d->snap_dir, name, err);
    if (code == ERR_NOT_FOUND && !d->db.path)
        return err_set(err, ERR_CORRUPT, "%s/db is missing", d->snap_dir);
    if (code == ERR_NOT_FOUND)
        return dir_file_damaged(&d->db, err,
                                "it ends at entry %" PRIu64
                                ", before the snapshot at entry %" PRIu64 ", and there is no %s",
                                d->applied.index, d->snapshot.index, name);
    code = code ? code : use_known_database(d, &d->received, err);
    if (d->applied.index < d->snapshot.index)
        d->applied = d->snapshot;
    return code;
}

/* A missing file is judged later, because a received one may take its place. */
static int open_db(struct etcd_dir *d, bool lock, struct err *err)
{
    struct err why;
    int code = dir_file_open(&d->db, d->snap_dir, "db", &why);
    if (code != 0)
        return code == ERR_NOT_FOUND ? 0 : err_copy(err, code, &why);
    if (!lock || flock(d->db.fd, LOCK_SH | LOCK_NB) == 0)
        return 0;
    if (errno == EWOULDBLOCK)
        return err_set(err, ERR_LOCKED, "%s is locked; stop etcd first", d->db.path);
    return err_errno(err, ERR_IO, errno, "%s: cannot lock", d->db.path);
}

/* ---- the snapshot and the members ---- */

/* Like etcd, this passes over a damaged file if an older one will do. `skipped` receives the first damage. */
static int choose_snapshot(struct etcd_dir *d, struct dir_members *members, struct err *skipped,
                           struct err *err)
{
    struct dir_name *names;
    size_t count;
    int code = dir_file_list(d->snap_dir, ".snap", &names, &count, err);
    while (code == 0 && count-- > 0 && d->snapshot.index == 0) {
        const struct disk_marker snapshot = {names[count].index, names[count].first};
        struct dir_file f;
        struct err why;
        if (snapshot.index == 0 || !wal_log_confirms(&d->log, snapshot))
            continue;
        code = dir_file_open(&f, d->snap_dir, names[count].text, &why);
        code = code ? code : dir_members_load(members, &f, snapshot, &why);
        dir_file_close(&f);
        if (code == 0) {
            d->snapshot = snapshot;
        } else if (code == ERR_CORRUPT) {
            *skipped = skipped->code ? *skipped : why;
            dir_members_release(members);
            code = 0;
        } else {
            err_copy(err, code, &why);
        }
    }
    mem_free(names);
    const struct disk_marker last = wal_log_last_snapshot(&d->log);
    d->lacks_snap_file = d->version >= RELEASE_3_7 && last.index > d->snapshot.index;
    if (d->lacks_snap_file)
        d->snapshot = last;
    return code;
}

static int match_name(void *name, const struct bolt_row *row, struct err *)
{
    return disk_is(row->key, name) ? FOUND : 0;
}

/* etcd allows one learner, unless a flag of release 3.6 says otherwise. Only the database shows that. */
static bool database_knows(void *dir, uint64_t id)
{
    struct etcd_dir *d = dir;
    char name[HEX64_BYTES];
    snprintf(name, sizeof(name), "%" PRIx64, id);
    return bolt_read_walk(d->bolt, "members", match_name, name, nullptr) == FOUND;
}

static int find_members(struct etcd_dir *d, struct dir_members *members, struct err *err)
{
    const struct wal_change *changes = (const void *)d->log.changes.data;
    uint64_t known = d->lacks_snap_file ? d->applied.index : d->snapshot.index;
    if (d->lacks_snap_file) {
        dir_members_release(members);
        int code = dir_members_load_database(members, d->bolt, d->database, err);
        if (code != 0)
            return code;
    }
    for (size_t i = 0; i < d->log.changes.len / sizeof(*changes); i++) {
        const struct wal_change *c = &changes[i];
        if (c->index > known &&
            !dir_members_change(members, slice_of(c->data, c->len), database_knows, d))
            return err_set(err, ERR_CORRUPT,
                           "%s is damaged: entry %" PRIu64 " is not a valid change of members",
                           d->wal_dir, c->index);
    }
    int code = dir_members_report(members, &d->facts, err);
    if (code != 0 && err)
        err_prefix(err, "%s", d->wal_dir);
    return code;
}

/* The rows of the database can be out of date in etcd 3.5, so they count only for what the other places lack. */
static void find_attributes(struct etcd_dir *d)
{
    uint64_t index = d->lacks_snap_file ? d->applied.index : 0;
    dir_attributes_note_database(&d->log.attributes, index, d->bolt);
    dir_attributes_report(&d->log.attributes, &d->facts);
}

/* A follower applies committed entries while it writes them, so its database can be ahead of its WAL. */
static int find_end(struct etcd_dir *d, struct err *err)
{
    struct disk_marker end;
    int code = wal_log_end(&d->log, d->snapshot, &end, err);
    if (code != 0)
        return code;
    if (d->log.hard_state.commit > end.index)
        return err_set(err, ERR_CORRUPT,
                       "%s is damaged: entry %" PRIu64
                       " was committed, but the log ends at %" PRIu64,
                       d->wal_dir, d->log.hard_state.commit, end.index);
    if (d->applied.index > end.index) {
        end.index = d->applied.index;
        end.term = d->applied.term > end.term ? d->applied.term : end.term;
    }
    d->facts.last_index = end.index;
    d->facts.last_term = end.term;
    return 0;
}

static int read_dir(struct etcd_dir *d, struct err *err)
{
    struct dir_members *members = mem_alloc(sizeof(*members));
    struct err skipped = {};
    dir_members_init(members, &d->log.attributes);
    d->facts.cluster_id = d->log.ids.cluster;
    d->facts.member_id = d->log.ids.member;
    int code = d->db.path ? use_known_database(d, &d->db, err) : 0;
    code = code ? code : choose_snapshot(d, members, &skipped, err);
    code = code ? code : choose_database(d, err);
    code = code ? code : bolt_read_hold_end(d->bolt, "key", err);
    if (code == 0) {
        code = find_end(d, err);
        if (code != 0 && skipped.code != 0)
            code = err_copy(err, skipped.code, &skipped);
    }
    if (code == 0 && d->log.v2_index > d->snapshot.index)
        code = err_set(err, ERR_TOO_LARGE,
                       "%s: entry %" PRIu64 " writes the key %s of the v2 API. " DIR_V2_ADVICE,
                       d->wal_dir, d->log.v2_index, d->log.v2_key.text);
    code = code ? code : find_members(d, members, err);
    if (code == 0)
        find_attributes(d);
    dir_members_release(members);
    mem_free(members);
    return code;
}

static int any_row(void *, const struct bolt_row *, struct err *)
{
    return FOUND;
}

/* etcd creates its database before it joins a cluster, and leaves it behind if that fails. An offline
 * defragmentation creates a blank one where there is none. */
static bool is_unused(struct etcd_dir *d)
{
    return !d->db.path || bolt_read_is_blank(&d->db) ||
           (use_database(d, &d->db, nullptr) == 0 && d->applied.index == 0 &&
            bolt_read_walk(d->bolt, "key", any_row, nullptr, nullptr) == 0);
}

/* Replaces the report of a damaged WAL if the database names an unknown release. */
static int blame_release(struct etcd_dir *d, struct err *err)
{
    struct err why;
    if (!d->db.path)
        open_db(d, false, &why);
    if (d->db.path && use_known_database(d, &d->db, &why) == ERR_TOO_LARGE)
        return err_copy(err, ERR_TOO_LARGE, &why);
    return ERR_CORRUPT;
}

static int open_dir(const char *data_dir, const char *wal_dir, bool lock, struct etcd_dir **out,
                    struct err *err)
{
    struct etcd_dir *d = dir_new(data_dir, wal_dir);
    int code = check_links(d, err);
    code = code ? code : check_one_wal(d, data_dir, err);
    code = code || !lock ? code : open_db(d, true, err);
    code = code ? code : wal_log_open(&d->log, d->wal_dir, lock, err);
    if (code == ERR_CORRUPT)
        code = blame_release(d, err);
    if (code == 0 && !lock) /* the file may have grown meanwhile */
        code = open_db(d, false, err);
    if (code == ERR_NOT_FOUND && d->log.segment_count == 0 && !is_unused(d))
        code = err_set(err, ERR_CORRUPT,
                       "%s exists, but %s has no WAL; if etcd ran with --wal-dir, give that too",
                       d->db.path, d->wal_dir);
    code = code ? code : read_dir(d, err);
    if (code != 0)
        etcd_dir_close(d);
    *out = code == 0 ? d : nullptr;
    return code;
}

int etcd_dir_open(const char *data_dir, const char *wal_dir, struct etcd_dir **out, struct err *err)
{
    return open_dir(data_dir, wal_dir, true, out, err);
}

int etcd_dir_open_unlocked(const char *data_dir, const char *wal_dir, struct etcd_dir **out,
                           struct err *err)
{
    return open_dir(data_dir, wal_dir, false, out, err);
}

/* ---- the fingerprint, which may be stored, and which damage does not prevent ---- */

/* The CRC at the end of the last segment covers all that etcd has ever logged. */
static int hash_wal(const struct etcd_dir *d, const char *name, uint64_t *hash, struct err *err)
{
    struct dir_file f;
    struct wal_reader reader;
    struct wal_record record;
    struct err why;
    uint8_t end[12];
    int code = dir_file_open(&f, d->wal_dir, name, err);
    if (code != 0)
        return code;
    wal_read_init(&reader, &f, 1);
    while ((code = wal_read_next(&reader, &record, &why)) == 0)
        continue;
    le64enc(end, reader.at.offset);
    le32enc(end + 8, reader.at.crc);
    *hash = hash64(end, sizeof(end), hash64(name, strlen(name), *hash));
    wal_read_release(&reader);
    dir_file_close(&f);
    return code == ERR_IO ? err_copy(err, code, &why) : 0;
}

/* Each transaction changes a meta page. Two restored databases may agree in those, so more is sampled. */
static int hash_db(struct etcd_dir *d, uint64_t *hash, struct err *err)
{
    uint64_t size = use_database(d, &d->db, nullptr) == 0 ? bolt_read_size(d->bolt) : d->db.size;
    size_t len = size < SAMPLE_BYTES ? size : SAMPLE_BYTES;
    struct buf sample;
    int code = 0;
    buf_init(&sample, SAMPLE_BYTES);
    for (uint64_t half = 0; half <= 2 && code == 0 && len > 0; half++) {
        code = dir_file_load(&d->db, (size - len) * half / 2, len, &sample, err);
        *hash = hash64(sample.data, sample.len, *hash);
    }
    buf_release(&sample);
    return code;
}

int etcd_dir_fingerprint(const char *data_dir, const char *wal_dir, uint64_t *print,
                         struct err *err)
{
    struct etcd_dir *d = dir_new(data_dir, wal_dir);
    struct dir_name *names = nullptr;
    size_t count = 0;
    uint64_t hash = 0;
    int code = check_links(d, err);
    code = code ? code : dir_file_list(d->wal_dir, ".wal", &names, &count, err);
    code = code ? code : open_db(d, false, err);
    if (code == 0 && (count > 0 || !is_unused(d))) {
        code = count > 0 ? hash_wal(d, names[count - 1].text, &hash, err) : 0;
        code = code || !d->db.path ? code : hash_db(d, &hash, err);
        hash += hash == 0;
    }
    *print = hash;
    mem_free(names);
    etcd_dir_close(d);
    return code;
}
