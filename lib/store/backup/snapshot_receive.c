/*
 * Receiving a snapshot: writes its chunks to a file, and verifies that file before it may be
 * installed.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/store/backup/backup_internal.h"
#include "lib/store/backup/snapshot_internal.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/state/kv_file_internal.h"
#include "lib/store/state/kv_link.h"

enum { INCOMING_NAME_BYTES = 128 };

struct snapshot_receiver {
    struct data_dir *dir;
    struct snapshot_info expected;
    char name[INCOMING_NAME_BYTES];
    const volatile bool *hurried;
    struct plain_file file;
    uint64_t offset;
    uint64_t written_back; /* the offset up to which data has been written back */
    bool finished;
};

struct clearing {
    struct snapshot_receiver *r;
    struct err *err;
};

static int delete_other(void *argument, const char *name)
{
    struct clearing *c = argument;
    if (!data_dir_name_is(name, INCOMING_PATTERN) || strcmp(name, c->r->name) == 0)
        return 0;
    return store_delete(c->r->dir, name, c->r->hurried, c->err);
}

int snapshot_receive_open(struct data_dir *dir, const struct snapshot_info *expected,
                          const volatile bool *hurried, struct snapshot_receiver **out,
                          struct err *err)
{
    struct snapshot_receiver *r = mem_zalloc(sizeof(*r));
    r->dir = dir;
    r->hurried = hurried;
    r->expected = *expected;
    r->file.fd = -1;
    /* The name identifies the snapshot, so that only a transfer of the same one is resumed. */
    snprintf(r->name, sizeof(r->name),
             "incoming.%" PRIu64 ".%" PRIu64 ".%" PRIu64 ".%08" PRIx32 ".db", expected->index,
             expected->term, expected->bytes, expected->crc);
    struct clearing c = {.r = r, .err = err};
    int code = data_dir_each(dir, delete_other, &c, err);
    if (code == 0)
        code = kv_link_prepare(dir, r->name, err);
    if (code == 0)
        code = plain_open(&r->file, dir, r->name, true, err);
    if (code == 0)
        code = plain_size(&r->file, &r->offset, err);
    r->written_back = r->offset;
    if (code == 0 && r->offset > expected->bytes) {
        code = plain_truncate(&r->file, 0, err);
        r->offset = 0;
    }
    if (code) {
        plain_close(&r->file);
        mem_free(r);
        return code;
    }
    *out = r;
    return 0;
}

uint64_t snapshot_receive_offset(const struct snapshot_receiver *r)
{
    return r->offset;
}

int snapshot_receive_chunk(struct snapshot_receiver *r, uint64_t offset, const uint8_t *data,
                           size_t len, struct err *err)
{
    if (offset != r->offset)
        return err_set(err, ERR_BAD_REQUEST,
                       "snapshot %" PRIu64 ": received a chunk at offset %" PRIu64
                       ", expected offset %" PRIu64,
                       r->expected.index, offset, r->offset);
    if (len > r->expected.bytes - offset)
        return err_set(err, ERR_BAD_REQUEST,
                       "snapshot %" PRIu64 ": received more than the announced %" PRIu64 " bytes",
                       r->expected.index, r->expected.bytes);
    int code = plain_write(&r->file, offset, data, len, err);
    if (code)
        return code;
    r->offset += len;
    if (r->offset - r->written_back >= WRITE_BACK_BYTES) {
        plain_write_back(&r->file);
        r->written_back = r->offset;
    }
    return 0;
}

/* ---- cancelling ---- */

void snapshot_cancel_init(struct snapshot_cancel *c)
{
    *c = (struct snapshot_cancel){};
    pthread_mutex_init(&c->mutex, nullptr);
}

void snapshot_cancel_release(struct snapshot_cancel *c)
{
    pthread_mutex_destroy(&c->mutex);
}

void snapshot_cancel(struct snapshot_cancel *c)
{
    __atomic_store_n(&c->set, true, __ATOMIC_RELAXED);
    pthread_mutex_lock(&c->mutex);
    if (c->db)
        sqlite3_interrupt(c->db);
    pthread_mutex_unlock(&c->mutex);
}

/* Registers the connection for snapshot_cancel. An integrity check is a single SQLite step, so
 * only an interrupt can end it early. */
static void can_be_cancelled(struct snapshot_cancel *c, sqlite3 *db)
{
    if (!c)
        return;
    pthread_mutex_lock(&c->mutex);
    c->db = db;
    pthread_mutex_unlock(&c->mutex);
}

/* ---- verifying ---- */

static int bad(const struct snapshot_receiver *r, struct err *err, const char *what)
{
    return err_set(err, ERR_CORRUPT, "%s: received snapshot: %s", r->file.path, what);
}

static bool same_membership(const struct membership *a, const struct membership *b)
{
    struct buf x, y;
    buf_init(&x, LIMIT_MEMBERSHIP_BYTES);
    buf_init(&y, LIMIT_MEMBERSHIP_BYTES);
    membership_encode(a, &x);
    membership_encode(b, &y);
    bool same = a->configuration.index == b->configuration.index && x.len == y.len &&
                memcmp(x.data, y.data, x.len) == 0;
    buf_release(&x);
    buf_release(&y);
    return same;
}

static bool is_backup(const struct snapshot_receiver *r)
{
    return r->expected.term == 0;
}

static int verify_head(struct snapshot_receiver *r, const struct kv_head *head, struct err *err)
{
    const struct snapshot_info *e = &r->expected;
    struct digest none = {};
    if (!digest_equal(head->cluster_id, e->cluster_id)) {
        char theirs[HEX128_BYTES], ours[HEX128_BYTES];
        return err_set(err, ERR_WRONG_CLUSTER,
                       "%s: received snapshot: it belongs to cluster %s, expected %s", r->file.path,
                       hex128(head->cluster_id, theirs), hex128(e->cluster_id, ours));
    }
    if (head->applied != e->index || (head->applied_term != e->term && !is_backup(r)))
        return bad(r, err, "its index or term differs from the announced one");
    if (e->membership.configuration.count && !same_membership(&head->membership, &e->membership))
        return bad(r, err, "its membership differs from the announced one");
    if (!digest_equal(e->state_digest, none) && !digest_equal(head->digest, e->state_digest))
        return bad(r, err, "its digest differs from the announced one");
    return 0;
}

static int verify_database(struct snapshot_receiver *r, struct snapshot_cancel *cancel,
                           struct kv_head *head, struct err *err)
{
    sqlite3 *db = nullptr;
    bool empty = false;
    int code = sq_format_check_header(r->file.path, &kv_format, &empty, err);
    if (code == 0 && empty)
        code = bad(r, err, "the file is empty");
    if (code == 0)
        code = sq_open_immutable(r->file.path, &db, err);
    can_be_cancelled(cancel, db);
    if (code == 0)
        code = is_backup(r) ? backup_prove_open(db, r->file.path, head, err)
                            : kv_file_verify(db, head, err);
    if (code == 0)
        code = verify_head(r, head, err);
    can_be_cancelled(cancel, nullptr);
    sq_close(db);
    return code;
}

static int verify(struct snapshot_receiver *r, struct snapshot_cancel *cancel, struct kv_head *head,
                  struct err *err)
{
    const volatile bool *cancelled = cancel ? &cancel->set : nullptr;
    uint64_t bytes = r->expected.bytes;
    uint32_t crc = r->expected.crc;
    int code = is_backup(r) ? 0 : snapshot_checksum(&r->file, cancelled, &bytes, &crc, err);
    if (code == 0 && (bytes != r->expected.bytes || crc != r->expected.crc))
        code = bad(r, err, "wrong CRC");
    if (code == 0)
        code = verify_database(r, cancel, head, err);
    /* After a cancellation, the error is a result of the interrupt and says nothing about the
     * file. */
    if (code && snapshot_is_set(cancelled))
        code = err_set(err, ERR_AGAIN, "%s: verification was cancelled", r->name);
    return code;
}

/* ---- renaming into place ---- */

static int put_in_place(struct snapshot_receiver *r, uint64_t generation, struct err *err)
{
    static const char *const leftovers[] = {"-wal", "-shm", "-journal", SUM_LIST_SUFFIX};
    char name[KV_NAME_BYTES], beside[KV_NAME_BYTES + 16];
    kv_file_name(generation, name);
    int code = plain_sync(&r->file, err);
    code = code ? code : kv_link_sync(r->dir, r->name, err);
    if (code == 0 && kv_link_exists(r->dir, name)) /* an earlier one that was not installed */
        code = store_delete(r->dir, name, nullptr, err);
    for (size_t i = 0; i < sizeof(leftovers) / sizeof(leftovers[0]) && code == 0; i++) {
        snprintf(beside, sizeof(beside), "%s%s", name, leftovers[i]);
        code = data_dir_unlink(r->dir, beside, err);
    }
    if (code == 0)
        code = data_dir_rename(r->dir, r->name, name, err);
    if (code == 0)
        r->finished = true;
    if (code == 0)
        code = data_dir_sync(r->dir, err);
    return code;
}

int snapshot_receive_finish(struct snapshot_receiver *r, uint64_t generation,
                            struct snapshot_cancel *cancel, struct snapshot_info *info,
                            struct err *err)
{
    ASSERT(!r->finished);
    if (r->offset != r->expected.bytes)
        return err_set(err, ERR_BAD_REQUEST,
                       "snapshot %" PRIu64 ": only %" PRIu64 " of %" PRIu64
                       " bytes have been received",
                       r->expected.index, r->offset, r->expected.bytes);
    struct kv_head *head = mem_zalloc(sizeof(*head));
    int code = verify(r, cancel, head, err);
    if (code == 0)
        code = put_in_place(r, generation, err);
    if (code == ERR_CORRUPT || code == ERR_WRONG_CLUSTER || r->file.lost) {
        /* Discard the data, because resuming the transfer would fail in the same way. */
        if (store_empty(&r->file, cancel ? &cancel->set : nullptr, nullptr) == 0)
            r->offset = r->written_back = 0;
    }
    if (code == 0) {
        *info = r->expected;
        info->term = head->applied_term;
        info->membership = head->membership;
        info->state_digest = head->digest;
    }
    mem_free(head);
    return code;
}

void snapshot_receive_close(struct snapshot_receiver *r, bool keep_file)
{
    if (!r)
        return;
    bool lost = r->file.lost;
    plain_close(&r->file);
    if ((!keep_file || lost) && !r->finished)
        store_delete(r->dir, r->name, r->hurried, nullptr);
    mem_free(r);
}
