/*
 * Decides whether one backup may take the place of another; see backup.h.
 *
 * The cluster id alone does not tell, because a cluster keeps it when its data directory is put back, and raftkv-etcd
 * derives it again after a wipe. The nonces of the terms do tell. The format of a backup has no room for them, so they are
 * an extended attribute of its file. That may be missing, so two states are also tested for what must hold if they come
 * from one log, and they must have a write in common.
 */
#include <bsd/sys/endian.h>
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "lib/api/log_page.h"
#include "lib/base/mem.h"
#include "lib/kv/watch/history.h"
#include "lib/store/backup/backup_open.h"
#include "lib/verify/backup/backup.h"

constexpr uint32_t PAGE_ROWS = 10000;
constexpr size_t OWNER_BYTES = 24;
static constexpr char TERMS_ATTRIBUTE[] = "user.raftkv.terms";
/* The most bytes of terms that are recorded. One block of ext4 holds them. */
constexpr size_t TERMS_BYTES_MAX = 128 * (size_t)LOG_PAGE_TERM_BYTES;

struct side {
    const char *path;
    const struct backup_facts *facts;
};

struct comparison {
    struct kv_view *earlier, *later;
    kv_version version; /* of `earlier` */
    bool comparable;    /* see versions_are_comparable */
    bool related;       /* the terms, or a write that both states have, show a common log */
    struct err *err;
};

/* Returns ERR_CONFLICT if the row rules out that the states come from one log. */
typedef int row_test(struct comparison *c, const struct row *row);

struct walk {
    struct comparison *comparison;
    row_test *test;
    struct buf last_key;
    int code;
};

/* Encodes the index and the digest of a backup. The attribute begins with them, because an
 * attribute survives when another backup is copied into the file. */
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

/* Returns the term that the file has recorded for the entry at `index`, or zeros if it has none. */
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

static bool terms_agree(struct side earlier, struct side later)
{
    const uint64_t nonce = recorded_term(earlier, earlier.facts->index).nonce;
    return nonce != 0 && nonce == recorded_term(later, earlier.facts->index).nonce;
}

static bool is_same_write(const struct row *a, const struct row *b)
{
    return a->version == b->version && a->timestamp_ms == b->timestamp_ms;
}

/* Tests a row of the later state. A key whose last write is not later than the earlier state must
 * be in that state too, from the same write. */
static int test_later_row(struct comparison *c, const struct row *row)
{
    struct row old;
    if (row->version > c->version)
        return 0;
    const int code = state_get(c->earlier->state, row->key, &old, c->err);
    return code == ERR_NOT_FOUND || (code == 0 && !is_same_write(&old, row)) ? ERR_CONFLICT : code;
}

/* Returns ERR_CONFLICT unless the key was deleted after the earlier state. Each delete is either
 * still a landmark in the file, or has left a tombstone. */
static int require_delete(struct comparison *c, struct slice key)
{
    const struct history_base *history = c->later->base.history;
    uint8_t end[LIMIT_KEY_BYTES + 1];
    kv_version last = 0;
    int code = history->landmark(history->self, key, c->version, &last, c->err);
    if (code != ERR_NOT_FOUND)
        return code;
    memcpy(end, key.data, key.len);
    end[key.len] = 0;
    code = history->last_delete(history->self, key, slice_of(end, key.len + 1), &last, c->err);
    return code == 0 && last <= c->version ? ERR_CONFLICT : code;
}

/* Tests a row of the earlier state. The key must have stayed as it is, or have been written or
 * deleted since. The later state is read as far back as its history permits. */
static int test_earlier_row(struct comparison *c, const struct row *old)
{
    struct state *later = c->later->state;
    const struct state_header *h = state_header(later);
    const bool has_past = c->comparable && state_upgraded(h);
    struct row row;
    const int code = has_past
                         ? state_get_at(later, old->key, MAX(c->version, h->floor), &row, c->err)
                         : state_get(later, old->key, &row, c->err);
    if (code != 0 && code != ERR_NOT_FOUND)
        return code;
    if (code == 0 && is_same_write(old, &row)) {
        c->related = true;
        return 0;
    }
    if (has_past && h->floor <= c->version)
        return ERR_CONFLICT;
    if (!has_past || h->history_start == 0 || h->history_start > c->version)
        return 0; /* the later state does not know all that has happened since */
    if (code == ERR_NOT_FOUND || row.created > c->version)
        return require_delete(c, old->key);
    return row.created == old->created && row.writes > old->writes ? 0 : ERR_CONFLICT;
}

static int visit_row(void *walk, const struct row *row)
{
    struct walk *w = walk;
    buf_clear(&w->last_key);
    w->code = buf_append(&w->last_key, row->key.data, row->key.len);
    w->code = w->code ? w->code : w->test(w->comparison, row);
    return w->code;
}

static int test_rows(struct comparison *c, const struct kv_view *view, row_test *test)
{
    struct walk w = {.comparison = c, .test = test};
    uint8_t after[LIMIT_KEY_BYTES];
    struct state_scan scan = {.keys_only = true, .limit = PAGE_ROWS, .bytes_max = UINT64_MAX};
    int code = 0;
    buf_init(&w.last_key, sizeof(after));
    for (bool more = true; code == 0 && more;) {
        code = state_scan(view->state, &scan, visit_row, &w, &more, c->err);
        code = w.code ? w.code : code;
        if (w.last_key.len > 0)
            scan.after = slice_of(memcpy(after, w.last_key.data, w.last_key.len), w.last_key.len);
    }
    buf_release(&w.last_key);
    return code;
}

static int compare_rows(struct side earlier, struct side later, struct comparison *c)
{
    int code = kv_view_open_file(earlier.path, !earlier.facts->sqlite_copy, &c->earlier, c->err);
    code =
        code ? code : kv_view_open_file(later.path, !later.facts->sqlite_copy, &c->later, c->err);
    if (code == 0)
        kv_view_measure(c->earlier, true);
    if (code == 0 && c->comparable)
        code = test_rows(c, c->later, test_later_row);
    if (code == 0 && !c->related)
        code = test_rows(c, c->earlier, test_earlier_row);
    kv_view_close(c->later);
    kv_view_close(c->earlier);
    return code;
}

/* Returns whether the two states have different timelines. Only trimming changes the time at which
 * a timeline begins, unless the timeline begins again at a later version. */
static bool timelines_differ(const struct state_header *earlier, kv_version version,
                             const struct state_header *later)
{
    return earlier->floor == earlier->history_start && later->floor == earlier->floor &&
           earlier->timeline_start_ms > 0 && later->timeline_start_ms > 0 &&
           later->timeline_start_version < version &&
           later->timeline_start_ms != earlier->timeline_start_ms;
}

/* Returns whether the versions of two states can be compared. A shard, and a cluster that changes
 * its role in a mirror, receives keys with the versions of another cluster. */
static bool versions_are_comparable(const struct state_header *a, const struct state_header *b)
{
    return a->shard_revision == 0 && b->shard_revision == 0 &&
           a->ended_shard_revision == b->ended_shard_revision &&
           a->mirror_revision == b->mirror_revision;
}

/* Returns ERR_CONFLICT, without a text, if the two states of one cluster cannot come from one log. Otherwise `*related` tells
 * whether there is evidence that they do. */
static int compare_logs(struct side earlier, struct side later, bool *related, struct err *err)
{
    const struct backup_facts *a = earlier.facts, *b = later.facts;
    struct comparison c = {.version = state_version_at(&a->header, a->index),
                           .comparable = versions_are_comparable(&a->header, &b->header),
                           .related = terms_agree(earlier, later),
                           .err = err};
    *related = a->index == b->index;
    if (*related)
        return a->term == b->term && digest_equal(a->digest, b->digest) ? 0 : ERR_CONFLICT;
    if (a->term > b->term || terms_differ(earlier, later))
        return ERR_CONFLICT;
    if (c.comparable && (c.version > state_version_at(&b->header, b->index) ||
                         timelines_differ(&a->header, c.version, &b->header)))
        return ERR_CONFLICT;
    const int code = compare_rows(earlier, later, &c);
    *related = c.related;
    return code;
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
    bool related = false;
    const int code = old->index <= facts->index ? compare_logs(theirs, ours, &related, err)
                                                : compare_logs(ours, theirs, &related, err);
    if (code == 0 && old->index != facts->index && has_terms(theirs) && !has_terms(ours))
        return err_set(err, ERR_CONFLICT,
                       "no leader has shown that the new backup continues the log of %s", old_path);
    if (code == 0 && !related && old->keys > 0)
        return err_set(err, ERR_CONFLICT,
                       "%s has %" PRIu64 " keys, and nothing shows that the new backup comes from "
                       "the same log",
                       old_path, old->keys);
    if (code != ERR_CONFLICT)
        return code;
    return err_set(err, code,
                   "%s has %" PRIu64 " keys from another log of this cluster, which has been set "
                   "up again or put back to a copy",
                   old_path, old->keys);
}

int backup_refuse_replacing(const char *old_path, const char *path,
                            const struct backup_facts *facts, raft_index reach, struct err *err)
{
    const enum backup_kind kind = backup_kind_of(old_path);
    struct backup_facts old;
    struct err why;
    struct stat st;
    if (stat(old_path, &st) == 0 ? st.st_size == 0 : errno == ENOENT)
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
