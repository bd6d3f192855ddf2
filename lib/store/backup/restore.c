#include "lib/store/backup/restore.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/owner.h"
#include "lib/base/prng.h"
#include "lib/kv/gaps.h"
#include "lib/kv/version_jump.h"
#include "lib/store/backup/backup_internal.h"
#include "lib/store/backup/backup_open.h"
#include "lib/store/backup/snapshot_internal.h"
#include "lib/store/inspect.h"
#include "lib/store/log/log_store_internal.h"
#include "lib/store/state/kv_file_internal.h"

enum { GENERATION = 2 }; /* raft.db is created with generation 1, which gets no file */

#define RESTORED_NODE "a restored node"

/* ---- the file ---- */

struct proved {
    const char *path;
    kv_version above; /* the operator's bound */
    struct stat before;
    struct backup backup;       /* a file is verified in place and then copied */
    struct backup_facts *facts; /* of a stream only once it is unpacked */
};

static int prove(struct proved *file, struct err *err)
{
    if (stat(file->path, &file->before) != 0)
        file->before = (struct stat){}; /* backup_open reports the error */
    int code = backup_open(&file->backup, file->path, err);
    file->facts = code ? nullptr : &file->backup.parts->facts;
    return code;
}

static int file_open(const char *path, struct plain_file *f, struct err *err)
{
    *f = (struct plain_file){.fd = open(path, O_RDONLY | O_CLOEXEC), .path = mem_strdup(path)};
    if (f->fd >= 0)
        return 0;
    return err_errno(err, errno == ENOENT ? ERR_NOT_FOUND : ERR_IO, errno, "%s: cannot open", path);
}

/* A newer backup may replace or overwrite the file between its verification and our copy. */
static int refuse_changed(const char *file, const struct stat *proved, struct err *err)
{
    struct stat now;
    if (stat(file, &now) == 0 && now.st_ino == proved->st_ino && now.st_size == proved->st_size &&
        now.st_mtim.tv_sec == proved->st_mtim.tv_sec &&
        now.st_mtim.tv_nsec == proved->st_mtim.tv_nsec)
        return 0;
    return err_set(err, ERR_IO, "%s: the file changed while it was being read; try again", file);
}

/* ---- the directory ---- */

/* Reads the name of the node that owns raft.db. The name is "" if the file is empty or belongs
 * to an unfinished restore. Neither the database nor its WAL is modified. */
static int owner_read(const char *dir, char name[LIMIT_NAME_BYTES + 1], bool *unfinished,
                      struct err *err)
{
    struct sq_meta meta = {};
    struct slice stored = {};
    struct digest cluster = {};
    sqlite3 *db = nullptr;
    bool empty = false;
    size_t space = strlen(dir) + sizeof("/raft.db");
    char *path = mem_alloc(space);
    snprintf(path, space, "%s/raft.db", dir);
    /* Check the file's header first, because SQLite would delete the WAL of an empty file. */
    int code = access(path, F_OK) == 0 || errno != ENOENT
                   ? sq_format_check_header(path, &log_format, &empty, err)
                   : 0;
    if (code == 0 && !empty)
        code = sq_open(path, SQ_WRITE, &db, err);
    if (code == 0 && !empty)
        code = sq_exec(db, "PRAGMA locking_mode=EXCLUSIVE", err); /* avoids a -shm file */
    if (code == 0 && !empty)
        code = sq_format_check(db, &log_format, &empty, err);
    if (code == 0 && !empty)
        code = sq_meta_open(&meta, db, err);
    if (code == 0 && !empty)
        code = sq_meta_digest(&meta, "cluster_id", &cluster, err);
    if (code == 0 && !empty)
        code = sq_meta_bytes(&meta, "name", &stored, err);
    *unfinished = slice_compare(stored, slice_str(LOG_STORE_UNNAMED)) == 0 &&
                  digest_equal(cluster, (struct digest){});
    name[0] = '\0';
    if (code == 0 && !empty && !*unfinished)
        snprintf(name, LIMIT_NAME_BYTES + 1, "%.*s", (int)stored.len, (const char *)stored.data);
    if (meta.get)
        sqlite3_reset(meta.get);
    sq_meta_close(&meta);
    sq_close(db);
    mem_free(path);
    return code;
}

static int has_data(const char *dir, const char *whose, struct err *err)
{
    return err_set(err, ERR_USAGE,
                   "%s: already holds the data of %s; a restore needs an empty directory", dir,
                   whose);
}

/* Recognizes the empty state file that a node creates before it notices that the restore is
 * unfinished. */
static bool is_blank_state(const char *path, const struct stat *st)
{
    enum { BLANK_BYTES = 4 * PAGE_BYTES };
    struct backup_facts facts;
    return st->st_size == BLANK_BYTES && backup_read(path, &facts, nullptr) == ERR_CORRUPT;
}

/* Whether the restore, or later the node, would delete or overwrite this file. Files left by an
 * unfinished restore do not count, because they may be replaced. */
static bool is_in_the_way(const char *dir, const char *name, bool unfinished)
{
    char path[PATH_MAX + NAME_MAX + 1];
    struct stat st;
    uint64_t generation;
    const char *suffix;
    snprintf(path, sizeof(path), "%s/%s", dir, name);
    if (stat(path, &st) != 0)
        st = (struct stat){};
    if (kv_file_parse(name, &generation, &suffix))
        return !unfinished || (generation != GENERATION && !is_blank_state(path, &st));
    if (kv_file_is_left_over(name))
        return !unfinished || (strcmp(name, SNAPSHOT_TEMPORARY) != 0 &&
                               strncmp(name, "kv.new", strlen("kv.new")) != 0);
    return false;
}

static int refuse_files(const char *path, bool unfinished, struct err *err)
{
    const struct dirent *entry;
    DIR *dir = opendir(path);
    if (!dir)
        /* data_dir_open creates it or reports the error */
        return errno == ENOENT || errno == ENOTDIR
                   ? 0
                   : err_errno(err, ERR_IO, errno, "%s: cannot list", path);
    do {
        errno = 0;
        entry = readdir(dir);
    } while (entry && !is_in_the_way(path, entry->d_name, unfinished));
    int code = 0;
    if (entry)
        code = data_dir_name_taken(path, entry->d_name, ERR_USAGE, err);
    else if (errno)
        code = err_errno(err, ERR_IO, errno, "%s: cannot list", path);
    closedir(dir);
    return code;
}

int restore_refuse_data(const char *dir, struct err *err)
{
    char name[LIMIT_NAME_BYTES + 1], whose[LIMIT_NAME_BYTES + 16];
    struct err why = {};
    bool unfinished = false;
    int code = data_dir_refuse_other_store(dir, err);
    if (code == 0)
        code = data_dir_refuse_foreign(dir, ERR_USAGE, err);
    if (code)
        return code;
    code = data_dir_recognise(dir, &why);
    if (code == ERR_NOT_FOUND)
        return refuse_files(dir, false, err);
    if (code)
        return err_copy(err, code, &why);
    if (owner_read(dir, name, &unfinished, nullptr) != 0)
        return has_data(dir, "a node", err);
    if (strcmp(name, LOG_STORE_UNNAMED) == 0)
        return has_data(dir, RESTORED_NODE, err);
    snprintf(whose, sizeof(whose), "node '%s'", name);
    return name[0] ? has_data(dir, whose, err) : refuse_files(dir, unfinished, err);
}

/* A restore first deletes the copy that an unfinished restore has left, so that copy cannot be its
 * input. */
static int refuse_own_copy(const char *file, const char *dir, struct err *err)
{
    char name[KV_NAME_BYTES], copy[PATH_MAX + KV_NAME_BYTES];
    struct stat source, own;
    kv_file_name(GENERATION, name);
    snprintf(copy, sizeof(copy), "%s/%s", dir, name);
    if ((strcmp(file, "-") == 0 ? fstat(STDIN_FILENO, &source) : stat(file, &source)) != 0 ||
        stat(copy, &own) != 0 || source.st_dev != own.st_dev || source.st_ino != own.st_ino)
        return 0;
    return err_set(err, ERR_USAGE, "%s: the restore would replace this file; move it out of %s",
                   copy, dir);
}

/* ---- the copy ---- */

static struct membership first_membership(raft_id id, raft_index index, const char *name,
                                          const char *url)
{
    struct membership m = {.configuration = {.index = index, .count = 1}};
    m.configuration.members[0] = (struct raft_member){.id = id, .flags = RAFT_VOTER};
    m.addresses[0].id = id;
    snprintf(m.addresses[0].name, sizeof(m.addresses[0].name), "%s", name);
    snprintf(m.addresses[0].url, sizeof(m.addresses[0].url), "%s", url);
    return m;
}

static int membership_store(struct sq_meta *meta, const struct membership *m, struct err *err)
{
    struct buf encoded;
    buf_init(&encoded, LIMIT_MEMBERSHIP_BYTES);
    membership_encode(m, &encoded);
    int code = sq_meta_set_u64(meta, "membership_index", m->configuration.index, err);
    if (code == 0)
        code = sq_meta_set_bytes(meta, "membership", slice_of(encoded.data, encoded.len), err);
    buf_release(&encoded);
    return code;
}

/* Takes the row of gaps out of the digest, and copies its value. */
static int gaps_read(sqlite3 *db, struct kv_head *head, struct buf *list, struct err *err)
{
    struct kv_rows *c = kv_rows_new(db, KV_TABLE_SYSTEM);
    struct kv_stored s;
    int code = kv_rows_get(c, slice_str(GAPS_ROW), KV_PARTS_VALUE, &s, err);
    if (code == 0) {
        head->digest = digest_sub(head->digest, kv_system_digest(&s.row));
        code = gaps_valid(s.row.value)
                   ? buf_append(list, s.row.value.data, s.row.value.len)
                   : kv_damaged(db, "system", "the list of lost versions is malformed", err);
    }
    kv_rows_free(c);
    return code == ERR_NOT_FOUND ? 0 : code;
}

/* Records the versions that the restore skips. `head` is still that of the backup. */
static int gaps_store(sqlite3 *db, struct kv_head *head, const struct restored *r, struct err *err)
{
    struct kv_rows_writer *w = kv_rows_writer_new(db);
    struct buf list;
    buf_init(&list, GAPS_BYTES_MAX);
    int code = gaps_read(db, head, &list, err);
    if (code == 0) {
        gaps_restore(&list, &head->header, head->restored,
                     (struct kv_restored){r->version, r->begins});
        const struct row row = {slice_str(GAPS_ROW), slice_of(list.data, list.len),
                                .version = r->begins};
        head->digest = digest_add(head->digest, kv_system_digest(&row));
        code =
            kv_rows_put(w, KV_TABLE_SYSTEM, &(struct kv_stored){.row = row}, nullptr, nullptr, err);
    }
    code = kv_rows_finish(w, code, err);
    kv_rows_writer_free(w);
    buf_release(&list);
    return code;
}

/* Turns r->header into that of the new cluster, and stores it. */
static int header_store(struct sq_meta *meta, struct restored *r, struct err *err)
{
    struct kv_head *head = mem_zalloc(sizeof(*head));
    int code = kv_head_read(meta, head, err);
    if (code == 0 && state_has(&head->header, FEATURE_GAPS))
        code = gaps_store(meta->db, head, r, err);
    if (code == 0) {
        r->header.shift = 0;
        r->header.imported_sessions_version = 0; /* the new cluster has imported nothing */
        state_header_restore(&r->header, r->begins, head->cluster_time_ms);
        kv_head_set_header(head, &r->header);
        code = kv_head_write_format(meta, head, err);
    }
    if (code == 0)
        code = sq_meta_set_digest(meta, "digest", head->digest, err);
    mem_free(head);
    return code;
}

/* Gives the state file its new identity. Sessions are deleted, because their sequence numbers
 * and saved responses belong to a history in which writes may have been lost. */
static int identity_store(sqlite3 *db, struct sq_meta *meta, struct restored *r, raft_term term,
                          const struct membership *m, struct err *err)
{
    int code = sq_exec(db, "DELETE FROM sessions", err);
    code = code ? code : kv_file_guard(db, true, err);
    if (code == 0 && state_upgraded(&r->header))
        code = header_store(meta, r, err);
    if (code == 0)
        code = sq_meta_set_digest(meta, "cluster_id", r->cluster_id, err);
    if (code == 0)
        code = sq_meta_set_u64(meta, "applied_index", r->begins, err);
    if (code == 0)
        code = sq_meta_set_u64(meta, "applied_term", term, err);
    if (code == 0)
        code = sq_meta_set_u64(meta, "restored_after", r->version, err);
    if (code == 0)
        code = sq_meta_set_u64(meta, "restored_begins", r->begins, err);
    return code ? code : membership_store(meta, m, err);
}

/* Updates the state file's identity. If `r` is NULL, only the membership is updated. */
static int kv_change(struct data_dir *dir, uint64_t generation, struct restored *r, raft_term term,
                     const struct membership *m, struct err *err)
{
    char name[KV_NAME_BYTES];
    struct sq_meta meta = {};
    sqlite3 *db = nullptr;
    kv_file_name(generation, name);
    char *path = data_dir_join(dir, name);
    int code = sq_open(path, SQ_WRITE | SQ_SUMS, &db, err);
    if (code == 0)
        code = sq_exec(db, "PRAGMA synchronous=FULL; BEGIN IMMEDIATE", err);
    if (code == 0)
        code = sq_meta_open(&meta, db, err);
    if (code == 0)
        code = r ? identity_store(db, &meta, r, term, m, err) : membership_store(&meta, m, err);
    if (code == 0)
        code = sq_exec(db, "COMMIT", err);
    if (code && db)
        sq_rollback(db);
    sq_meta_close(&meta);
    sq_close(db);
    mem_free(path);
    return code;
}

/* Deletes the files of an earlier attempt, and puts the verified state in their place. */
static int kv_fetch(struct proved *file, struct data_dir *dir, struct err *err)
{
    char name[KV_NAME_BYTES];
    struct plain_file f = {.fd = -1};
    kv_file_name(GENERATION, name);
    int code = kv_store_clean(dir, 1, nullptr, err);
    if (code == 0 && file->backup.stream)
        return backup_stream_unpack(file->backup.stream, dir, name, file->facts, err);
    if (code == 0)
        code = file_open(file->path, &f, err);
    if (code == 0)
        code = plain_copy(&f, dir, name, err);
    if (code == 0)
        code = refuse_changed(file->path, &file->before, err);
    plain_close(&f);
    return code;
}

/* Takes a copy made by SQLite out of WAL mode. The checksum of its first page is deliberately
 * left wrong, because that makes kv_store_repair_checksums repair the file. */
static int leave_wal_mode(struct plain_file *f, struct err *err)
{
    uint8_t first[PAGE_BYTES] = {};
    size_t len = sizeof(first);
    int code = plain_read(f, 0, first, &len, err);
    kv_page_without_wal(first);
    first[PAGE_BYTES - 1] ^= 1;
    return code ? code : plain_write(f, 0, first, sizeof(first), err);
}

/* Makes the fetched state durable, with a valid checksum in every page. */
static int kv_secure(const struct proved *file, struct data_dir *dir, struct err *err)
{
    char name[KV_NAME_BYTES];
    struct plain_file f;
    uint64_t repaired;
    kv_file_name(GENERATION, name);
    int code = plain_open(&f, dir, name, true, err);
    if (code == 0 && file->facts->sqlite_copy)
        code = leave_wal_mode(&f, err);
    if (code == 0)
        code = plain_sync(&f, err);
    plain_close(&f);
    if (code == 0 && file->facts->sqlite_copy)
        code = kv_store_repair_checksums(dir, GENERATION, &repaired, err);
    return code;
}

/* ---- the whole restore ---- */

static int plan(const struct proved *file, struct restored *out, struct err *err)
{
    raft_index index = file->facts->index;
    kv_version version = state_version_at(&file->facts->header, index);
    *out = (struct restored){.from_cluster = file->facts->cluster_id,
                             .cluster_id = {.hi = random_id(), .lo = random_id()},
                             .after = index,
                             .version = version,
                             .keys = file->facts->keys,
                             .from_role = (enum mirror_role)file->facts->header.mirror_role,
                             .generation = GENERATION,
                             .header = file->facts->header};
    uint64_t now_ms = clock_wall_ms();
    kv_version above = mirror_promotion_bound(&out->header, now_ms);
    const uint64_t serial = state_serial_at(&out->header, index);
    struct err why;
    int code = version_jump_choose(now_ms, serial > index ? serial : index,
                                   above > file->above ? above : file->above, &out->begins, &why);
    if (code == 0)
        return 0;
    return err_reword(err, code == ERR_CONFLICT ? ERR_USAGE : code, &why, "%s: %s",
                      backup_input_name(file->path), why.text);
}

static int fill(struct proved *file, struct data_dir *dir, struct log_store *log, raft_id id,
                struct restored *r, struct err *err)
{
    int code = kv_fetch(file, dir, err);
    if (code == 0)
        code = plan(file, r, err);
    raft_term term = file->facts->term + 1;
    struct membership m = first_membership(id, r->begins, LOG_STORE_UNNAMED, LOG_STORE_UNNAMED);
    if (code == 0)
        code = kv_secure(file, dir, err);
    if (code == 0)
        code = kv_change(dir, GENERATION, r, term, &m, err);
    if (code == 0)
        code = data_dir_sync(dir, err);
    if (code == 0)
        return log_store_found(log, r->cluster_id, GENERATION, r->begins, term, &m, err);
    kv_store_delete(dir, GENERATION, nullptr, nullptr);
    return code;
}

static int hand_over_file(void *dir, const char *name)
{
    if (data_dir_name_is_reserved(name))
        owner_inherit(((const struct data_dir *)dir)->fd, name);
    return 0;
}

/* Root often restores for a service. After a failure, the service's user can then repeat the restore. */
static void hand_over(struct data_dir *dir, bool is_new)
{
    if (is_new)
        owner_inherit(dir->fd, ".");
    (void)data_dir_each(dir, hand_over_file, dir, nullptr);
}

int restore_state_above(const char *file, const char *dir, kv_version above, struct restored *out,
                        struct err *err)
{
    struct proved proved = {.path = file, .above = above};
    struct log_store_state state = {};
    struct log_store *log = nullptr;
    struct data_dir *d = nullptr;
    const bool is_new = access(dir, F_OK) != 0;
    *out = (struct restored){};
    int code = restore_refuse_data(dir, err);
    if (code == 0)
        code = refuse_own_copy(file, dir, err);
    if (code == 0)
        code = prove(&proved, err);
    if (code == 0 && !proved.backup.stream)
        code = plan(&proved, out, err); /* so that a refusal creates nothing */
    if (code == 0)
        code = data_dir_open(dir, &d, err);
    if (code == 0)
        code = restore_refuse_data(dir, err); /* again, now that the directory is locked */
    if (code == 0)
        code = log_store_open(d, LOG_STORE_UNNAMED, &log, &state, err);
    if (code == 0 && state.has_cluster)
        code = has_data(dir, RESTORED_NODE, err);
    if (code == 0)
        code = fill(&proved, d, log, state.member_id, out, err);
    int closed = log_store_close(log, code ? nullptr : err);
    if (d)
        hand_over(d, is_new);
    data_dir_close(d);
    backup_close(&proved.backup);
    return code ? code : closed;
}

const char *restore_mirror_advice(const struct restored *r)
{
    if (mirror_is_source(r->from_role))
        return "The former cluster was the primary of a mirror, and the new one has no mirror. The "
               "standby may have later writes; to keep those, promote it instead of starting the "
               "new cluster.";
    if (!mirror_owns(r->from_role))
        return "The former cluster was not the primary of its mirror, so its partner may have "
               "later writes. The new cluster has no mirror, and accepts writes of its own.";
    return nullptr;
}

const char *restore_version_advice(const struct restored *r, kv_version above)
{
    if (above > 0 || state_has(&r->header, FEATURE_GAPS) || r->begins >= JUMP_LONG_VERSION)
        return nullptr;
    return "If the store has been recovered since this backup, by version 0.2.0 or earlier or by a "
           "promotion in data format 3, fencing tokens can go back. In that case do not start this "
           "node, but repeat the "
           "command with an empty directory and --above-version 100000000000000.";
}

int restore_check_start(const struct data_dir *dir, const struct log_store_state *state,
                        struct err *err)
{
    if (!state->has_cluster)
        return err_caused(
            err, ERR_CORRUPT, CAUSE_MISPLACED,
            "%s: a restore into this directory was not finished; repeat the restore, or "
            "start with an empty directory",
            data_dir_path(dir));
    return refuse_files(data_dir_path(dir), true, err);
}

int restore_settle(struct log_store *log, struct log_store_state *state, const char *name,
                   const char *url, struct err *err)
{
    struct data_dir *dir = log_store_dir(log);
    ASSERT(state->has_cluster);
    state->snapshot_membership =
        first_membership(state->member_id, state->snapshot_index, name, url);
    int code = kv_change(dir, state->kv_generation, nullptr, 0, &state->snapshot_membership, err);
    if (code == 0)
        code = log_store_name(log, name, &state->snapshot_membership, err);
    return code;
}
