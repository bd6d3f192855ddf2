/*
 * The keys of import-etcd; see import.h.
 *
 * One pass walks through both clusters in key order, and either removes each difference or fails at
 * the first one. Keys without a lease are written in batches as they come. Keys with a lease must be
 * created in the order of their create revisions, because that is the order of the queues of locks and
 * elections. They wait in a temporary file until all of them are known.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cmd/raftkv-ctl/import/import.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"

enum { NAMED_MAX = 20 };

/* ---- before anything is written ---- */

static const char *misfit(const struct etcd_key_value *kv)
{
    static_assert(LIMIT_KEY_BYTES == 4096 && IMPORT_ITEM_BYTES == 1572608, "see the messages");
    if (kv->key.len > LIMIT_KEY_BYTES)
        return "has more than 4096 bytes";
    if (kv->key.len + kv->value.len > IMPORT_ITEM_BYTES)
        return "and its value have more than 1572608 bytes";
    return nullptr;
}

int import_keys_check(struct import *im)
{
    struct import_cursor from = {.side = &im->source, .revision = im->revision};
    uint64_t total = im->keys, misfits = 0;
    char shown[SHOWN_KEY_BYTES];
    int code;
    im->keys = 0;
    while ((code = import_next(im, &from)) == 0 && from.kv.key.len > 0) {
        const char *flaw = misfit(&from.kv);
        import_progress(im, "checking keys", im->keys++, total);
        im->leased_keys += from.kv.lease != 0;
        if (flaw && misfits++ < NAMED_MAX) {
            import_progress_end(im);
            ctl_note("import-etcd: the key %s %s", shown_bytes(from.kv.key, shown), flaw);
        }
    }
    buf_release(&from.page);
    if (code == 0 && misfits > 0)
        return err_set(&im->err, ERR_TOO_LARGE,
                       "%" PRIu64 " of the source's keys cannot be imported; nothing was written",
                       misfits);
    if (code == 0 && im->leased_keys > IMPORT_LEASED_MAX)
        return err_set(&im->err, ERR_TOO_LARGE, "the source has more than %d keys with a lease",
                       IMPORT_LEASED_MAX);
    return code;
}

/* ---- a pass ---- */

struct leased_key {
    int64_t created, created_there; /* on the source, and on the target or 0 */
    off_t offset;                   /* of its message in the file */
    uint32_t bytes;
    bool same; /* the target has the same value and lease */
};

struct pass {
    struct import *im;
    bool copies; /* otherwise it verifies */
    struct leased_key *leased;
    size_t count;
    FILE *file;
    off_t file_bytes;
    struct buf message; /* the one that was last read from the file */
};

static int differs(const struct pass *p, struct slice key, const char *how)
{
    char shown[SHOWN_KEY_BYTES];
    return err_set(&p->im->err, ERR_CONFLICT,
                   "verification failed: the key %s %s on the target; does a client write there?",
                   shown_bytes(key, shown), how);
}

static int file_failed(const struct pass *p)
{
    return err_set(&p->im->err, ERR_IO, "cannot keep the keys with leases in a temporary file: %s",
                   strerror(errno));
}

static int set_aside(struct pass *p, const struct import_cursor *from, int64_t created_there,
                     bool same)
{
    if (p->count == p->im->leased_keys)
        return err_set(&p->im->err, ERR_INTERNAL, "the source's keys differ within one revision");
    if (!p->file)
        p->file = tmpfile();
    if (!p->file || fwrite(from->encoded.data, from->encoded.len, 1, p->file) != 1)
        return file_failed(p);
    p->leased[p->count++] = (struct leased_key){from->kv.create_revision, created_there,
                                                p->file_bytes, (uint32_t)from->encoded.len, same};
    p->file_bytes += (off_t)from->encoded.len;
    return 0;
}

static int fetch(struct pass *p, const struct leased_key *key, struct etcd_key_value *kv)
{
    *kv = (struct etcd_key_value){.value = slice_str("")};
    ASSERT(buf_reserve(&p->message, key->bytes) == 0);
    if (fseeko(p->file, key->offset, SEEK_SET) != 0 ||
        fread(p->message.data, key->bytes, 1, p->file) != 1 ||
        protobuf_decode(slice_of(p->message.data, key->bytes), &etcd_key_value_message, kv,
                        nullptr) != 0)
        return file_failed(p);
    return import_renewer_check(p->im->renewer, &p->im->err);
}

static int write_key(struct pass *p, const struct etcd_key_value *kv, bool present)
{
    if (!p->copies)
        return differs(p, kv->key, present ? "has another value or lease" : "is missing");
    p->im->written++;
    return import_put(p->im, kv);
}

static int drop_key(struct pass *p, struct slice key)
{
    if (!p->copies)
        return differs(p, key, "exists only");
    p->im->deleted++;
    return import_delete(p->im, key);
}

/* Brings one key of the target in line with the source. `there` is the same key on the target, or
 * NULL. */
static int take_key(struct pass *p, const struct import_cursor *from,
                    const struct etcd_key_value *there)
{
    const struct etcd_key_value *kv = &from->kv;
    bool same = there && there->lease == kv->lease && slice_compare(there->value, kv->value) == 0;
    if (misfit(kv))
        return err_set(&p->im->err, ERR_INTERNAL, "the source's keys differ within one revision");
    if (kv->lease == 0)
        return same ? 0 : write_key(p, kv, there != nullptr);
    if (import_lease_known(p->im, kv->lease))
        return set_aside(p, from, there ? there->create_revision : 0, same);
    p->im->orphans += p->copies;
    return there ? drop_key(p, kv->key) : 0;
}

static int walk(struct pass *p)
{
    struct import *im = p->im;
    struct import_cursor from = {.side = &im->source, .revision = im->revision};
    struct import_cursor to = {.side = &im->target};
    uint64_t done = 0;
    int code = import_next(im, &from);
    code = code ? code : import_next(im, &to);
    while (code == 0 && (from.kv.key.len > 0 || to.kv.key.len > 0)) {
        int order = from.kv.key.len == 0 ? 1
                    : to.kv.key.len == 0 ? -1
                                         : slice_compare(from.kv.key, to.kv.key);
        import_progress(im, p->copies ? "copying keys" : "verifying keys", done, im->keys);
        code =
            order > 0 ? drop_key(p, to.kv.key) : take_key(p, &from, order == 0 ? &to.kv : nullptr);
        done += order <= 0;
        if (code == 0 && order <= 0)
            code = import_next(im, &from);
        if (code == 0 && order >= 0)
            code = import_next(im, &to);
    }
    buf_release(&from.page);
    buf_release(&to.page);
    return code;
}

static int by_creation(const void *a, const void *b)
{
    const struct leased_key *x = a, *y = b;
    if (x->created != y->created)
        return x->created < y->created ? -1 : 1;
    return (x->created_there > y->created_there) - (x->created_there < y->created_there);
}

/* Returns how many of the sorted keys, from the first on, the target has in the right order. */
static size_t in_order(const struct pass *p)
{
    int64_t last = 0;
    for (size_t i = 0; i < p->count; i++) {
        bool twin = i > 0 && p->leased[i].created == p->leased[i - 1].created;
        if (!twin && p->leased[i].created_there <= last)
            return i;
        last = p->leased[i].created_there;
    }
    return p->count;
}

/* A new key comes after all others. So from the first key that is missing or out of order on, all are
 * deleted and created again, with one transaction for each create revision. */
static int settle_leased(struct pass *p)
{
    struct etcd_key_value kv;
    int code = 0;
    qsort(p->leased, p->count, sizeof(*p->leased), by_creation);
    size_t kept = in_order(p);
    for (size_t i = 0; i < p->count && code == 0; i++) {
        const struct leased_key *key = &p->leased[i];
        if (i < kept ? key->same : p->copies && key->created_there == 0)
            continue;
        code = fetch(p, key, &kv);
        if (code == 0 && i < kept)
            code = write_key(p, &kv, true);
        else if (code == 0)
            code = p->copies ? import_delete(p->im, kv.key)
                             : differs(p, kv.key, "is missing or out of order");
    }
    for (size_t i = kept; i < p->count && code == 0; i++) {
        import_progress(p->im, "creating keys with leases", i - kept, p->count - kept);
        if (i == kept || p->leased[i].created != p->leased[i - 1].created)
            code = import_end_txn(p->im);
        code = code ? code : fetch(p, &p->leased[i], &kv);
        code = code ? code : write_key(p, &kv, false);
    }
    return code;
}

static int run_pass(struct import *im, bool copies)
{
    struct pass p = {
        .im = im, .copies = copies, .leased = mem_calloc(im->leased_keys + 1, sizeof(*p.leased))};
    buf_init(&p.message, LIMIT_CLIENT_REPLY_BYTES);
    int code = walk(&p);
    code = code ? code : settle_leased(&p);
    code = code ? code : import_flush(im);
    if (p.file)
        fclose(p.file);
    buf_release(&p.message);
    mem_free(p.leased);
    return code;
}

int import_keys_copy(struct import *im)
{
    return run_pass(im, true);
}

int import_keys_verify(struct import *im)
{
    return run_pass(im, false);
}
