/*
 * Decides whether one backup may take the place of another; see backup.h.
 *
 * The cluster id alone does not tell, because a cluster keeps it when its data directory is put back, and raftkv-etcd
 * derives it again after a wipe. The nonces of the terms do tell. The format of a backup has no room for them, so they are
 * an extended attribute of its file. That may be missing, so two states are also tested for what must hold if they come
 * from one log.
 */
#include <bsd/sys/endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "lib/api/log_page.h"
#include "lib/base/mem.h"
#include "lib/store/backup/backup_open.h"
#include "lib/verify/backup/backup.h"

constexpr uint32_t PAGE_ROWS = 10000;
constexpr size_t OWNER_BYTES = 24;
static constexpr char TERMS_ATTRIBUTE[] = "user.raftkv.terms";
constexpr size_t TERMS_BYTES_MAX =
    128 * (size_t)LOG_PAGE_TERM_BYTES; /* one block of ext4 holds that */

struct side {
    const char *path;
    const struct backup_facts *facts;
};

struct comparison {
    struct kv_view *earlier;
    kv_version version; /* of `earlier` */
    struct buf last_key;
    int code; /* ERR_CONFLICT once a row differs */
    struct err *err;
};

/* The attribute begins with this, because it survives when another backup is copied into the file. */
static void encode_owner(const struct backup_facts *facts, uint8_t out[OWNER_BYTES])
{
    le64enc(out, facts->index);
    le64enc(out + 8, facts->digest.hi);
    le64enc(out + 16, facts->digest.lo);
}

void backup_record_terms(const char *path, const struct backup_facts *facts, struct slice terms)
{
    uint8_t value[OWNER_BYTES + TERMS_BYTES_MAX];
    const size_t len = MIN(terms.len, TERMS_BYTES_MAX);
    if (len == 0)
        return;
    encode_owner(facts, value);
    memcpy(value + OWNER_BYTES, terms.data + terms.len - len, len);
    setxattr(path, TERMS_ATTRIBUTE, value, OWNER_BYTES + len, 0);
}

/* The result is of zeros unless the file has recorded the term of that entry. */
static struct log_position recorded_term(struct side file, raft_index index)
{
    uint8_t value[OWNER_BYTES + TERMS_BYTES_MAX], owner[OWNER_BYTES];
    const ssize_t len = getxattr(file.path, TERMS_ATTRIBUTE, value, sizeof(value));
    encode_owner(file.facts, owner);
    if (len <= (ssize_t)OWNER_BYTES || memcmp(value, owner, OWNER_BYTES) != 0)
        return (struct log_position){};
    const struct log_page page = {.terms =
                                      slice_of(value + OWNER_BYTES, (size_t)len - OWNER_BYTES)};
    return page.terms.len % LOG_PAGE_TERM_BYTES == 0 ? log_page_term(&page, index)
                                                     : (struct log_position){};
}

static bool has_terms(struct side file)
{
    return recorded_term(file, UINT64_MAX).term != 0;
}

static bool terms_differ(struct side earlier, struct side later)
{
    const struct log_position a = recorded_term(earlier, earlier.facts->index),
                              b = recorded_term(later, earlier.facts->index);
    return (b.term != 0 && b.term != earlier.facts->term) ||
           (a.nonce != 0 && b.nonce != 0 && a.nonce != b.nonce);
}

static int compare_row(void *comparison, const struct row *row)
{
    struct comparison *c = comparison;
    struct row old;
    buf_clear(&c->last_key);
    c->code = buf_append(&c->last_key, row->key.data, row->key.len);
    if (c->code != 0 || row->version > c->version)
        return c->code;
    c->code = state_get(c->earlier->state, row->key, &old, c->err);
    if (c->code == ERR_NOT_FOUND ||
        (c->code == 0 && (old.version != row->version || old.timestamp_ms != row->timestamp_ms)))
        c->code = ERR_CONFLICT;
    return c->code;
}

/* A key whose last write is not later than the earlier state must be in that state too, from the same write. */
static int compare_rows(struct side earlier, struct side later, struct err *err)
{
    struct comparison c = {
        .version = state_version_at(&earlier.facts->header, earlier.facts->index), .err = err};
    struct kv_view *view = nullptr;
    uint8_t after[LIMIT_KEY_BYTES];
    struct state_scan scan = {.keys_only = true, .limit = PAGE_ROWS, .bytes_max = UINT64_MAX};
    buf_init(&c.last_key, sizeof(after));
    int code = kv_view_open_file(earlier.path, !earlier.facts->sqlite_copy, &c.earlier, err);
    code = code ? code : kv_view_open_file(later.path, !later.facts->sqlite_copy, &view, err);
    if (code == 0)
        kv_view_measure(c.earlier, true);
    for (bool more = true; code == 0 && more;) {
        code = state_scan(view->state, &scan, compare_row, &c, &more, err);
        code = c.code ? c.code : code;
        if (c.last_key.len > 0)
            scan.after = slice_of(memcpy(after, c.last_key.data, c.last_key.len), c.last_key.len);
    }
    kv_view_close(view);
    kv_view_close(c.earlier);
    buf_release(&c.last_key);
    return code;
}

/* Only trimming changes the time at which a timeline begins, unless the timeline begins again at a later version. */
static bool timelines_differ(const struct state_header *earlier, kv_version version,
                             const struct state_header *later)
{
    return earlier->floor == earlier->history_start && later->floor == earlier->floor &&
           earlier->timeline_start_ms > 0 && later->timeline_start_ms > 0 &&
           later->timeline_start_version < version &&
           later->timeline_start_ms != earlier->timeline_start_ms;
}

/* A shard, and a cluster that changes its role in a mirror, receives keys with the versions of another cluster. */
static bool versions_are_comparable(const struct state_header *a, const struct state_header *b)
{
    return a->shard_revision == 0 && b->shard_revision == 0 &&
           a->ended_shard_revision == b->ended_shard_revision &&
           a->mirror_revision == b->mirror_revision;
}

/* Returns ERR_CONFLICT, without a text, if the two states of one cluster cannot come from one log. */
static int compare_logs(struct side earlier, struct side later, struct err *err)
{
    const struct backup_facts *a = earlier.facts, *b = later.facts;
    const kv_version version = state_version_at(&a->header, a->index);
    if (a->index == b->index)
        return a->term == b->term && digest_equal(a->digest, b->digest) ? 0 : ERR_CONFLICT;
    if (a->term > b->term || terms_differ(earlier, later))
        return ERR_CONFLICT;
    if (!versions_are_comparable(&a->header, &b->header))
        return 0;
    if (version > state_version_at(&b->header, b->index) ||
        timelines_differ(&a->header, version, &b->header))
        return ERR_CONFLICT;
    return compare_rows(earlier, later, err);
}

int backup_supersedes(const char *path, const struct backup_facts *facts, raft_index reach,
                      const char *old_path, const struct backup_facts *old, struct err *err)
{
    const struct side ours = {path, facts}, theirs = {old_path, old};
    char id[HEX128_BYTES];
    if (!digest_equal(old->cluster_id, facts->cluster_id))
        return err_set(err, ERR_CONFLICT, "%s has %" PRIu64 " keys of another cluster, %s",
                       old_path, old->keys, hex128(old->cluster_id, id));
    if (old->index > reach)
        return err_set(err, ERR_CONFLICT,
                       "%s has %" PRIu64 " keys at log index %" PRIu64
                       ", but the source of the new backup ends at %" PRIu64,
                       old_path, old->keys, old->index, reach);
    const int code = old->index <= facts->index ? compare_logs(theirs, ours, err)
                                                : compare_logs(ours, theirs, err);
    if (code == 0 && old->index != facts->index && has_terms(theirs) && !has_terms(ours))
        return err_set(err, ERR_CONFLICT,
                       "no leader has shown that the new backup continues the log of %s", old_path);
    if (code != ERR_CONFLICT)
        return code;
    return err_set(err, code,
                   "%s has %" PRIu64 " keys from another log of this cluster, which has been set "
                   "up again or put back to a copy",
                   old_path, old->keys);
}

/* Whether the file begins like a database of SQLite. One that cannot be read may be one. */
static bool may_be_database(const char *path)
{
    static constexpr char magic[] = "SQLite format 3";
    char head[sizeof(magic)] = {};
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return errno != ENOENT;
    const bool fails = read(fd, head, sizeof(head)) < 0;
    close(fd);
    return fails || memcmp(head, magic, sizeof(magic)) == 0;
}

int backup_refuse_replacing(const char *old_path, const char *path,
                            const struct backup_facts *facts, raft_index reach, struct err *err)
{
    const enum backup_kind kind = backup_kind_of(old_path);
    struct backup_facts old;
    struct err why;
    if (kind == BACKUP_FILE && !may_be_database(old_path))
        return 0;
    if (kind == BACKUP_ETCD || kind == BACKUP_STREAM)
        err_set(&why, ERR_CONFLICT, "%s is %s", old_path,
                kind == BACKUP_ETCD ? "a snapshot of etcd" : "compressed, and may be any backup");
    else if (backup_read(old_path, &old, &why) == 0 &&
             backup_supersedes(path, facts, reach, old_path, &old, &why) == 0)
        return 0;
    return err_set(err, ERR_USAGE,
                   "%s. That file may be the only copy of its data, so it is not replaced; move it "
                   "away, or choose another name",
                   why.text);
}
