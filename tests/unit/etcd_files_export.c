/* Exports of random states are read back as etcd would read them, and compared with each version of the state. */
#include <bsd/sys/endian.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/etcd_files/bolt_write.h"
#include "lib/etcd_files/export.h"
#include "lib/etcd_files/export_sort.h"
#include "lib/kv/auth/auth.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/watch/floor.h"
#include "lib/net/grpc/etcd_proto.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { PAGE = BOLT_WRITE_PAGE_BYTES, ROWS_MAX = 100000, LARGE = 1 << 30 };

/* ---- a reader of bbolt, which checks the structure ---- */

struct bucket {
    struct slice keys[ROWS_MAX], values[ROWS_MAX];
    size_t count;
    uint64_t pages;
};

static void tree_read(const struct buf *file, uint64_t id, struct bucket *b)
{
    must(id >= 3 && (id + 1) * PAGE <= file->len);
    const uint8_t *page = file->data + id * PAGE, *element = page + 16;
    const uint8_t *end = page + (1 + (size_t)le32dec(page + 12)) * PAGE;
    bool leaf = le16dec(page + 8) == 2;
    must(le64dec(page) == id && (leaf || (le16dec(page + 8) == 1 && le16dec(page + 10) >= 2)));
    b->pages += 1 + le32dec(page + 12);
    for (unsigned i = 0; i < le16dec(page + 10); i++, element += 16) {
        const uint8_t *at = element + (leaf ? 4 : 0);
        const struct slice key = slice_of(element + le32dec(at), le32dec(at + 4));
        size_t first = b->count, len = leaf ? le32dec(at + 8) : 0;
        must(key.data + key.len + len <= end && first < ROWS_MAX);
        if (leaf) {
            must(first == 0 || slice_compare(b->keys[first - 1], key) < 0);
            b->keys[b->count] = key;
            b->values[b->count++] = slice_of(key.data + key.len, len);
        } else {
            tree_read(file, le64dec(element + 8), b);
            must(b->count > first && slice_compare(b->keys[first], key) == 0);
        }
    }
}

/* The result is valid until the next call. Each page of the file must have exactly one use. */
static const struct bucket *bucket_read(const struct buf *file, const char *name)
{
    static struct bucket names, other, wanted;
    names.count = other.pages = names.pages = wanted.count = wanted.pages = 0;
    tree_read(file, le64dec(file->data + 32), &names);
    for (size_t i = 0; i < names.count; i++) {
        bool it = slice_compare(names.keys[i], slice_str(name)) == 0;
        other.count = 0;
        tree_read(file, le64dec(names.values[i].data), it ? &wanted : &other);
    }
    must(3 + names.pages + other.pages + wanted.pages == le64dec(file->data + 56));
    must(le64dec(file->data + 56) == file->len / PAGE && wanted.pages > 0);
    return &wanted;
}

static struct slice value_of(const struct bucket *b, struct slice key)
{
    for (size_t i = 0; i < b->count; i++)
        if (slice_compare(b->keys[i], key) == 0)
            return b->values[i];
    return slice_of(nullptr, 0);
}

/* ---- the writer and the sort ---- */

static void fill_randomly(struct bolt_writer *w, void *count)
{
    static uint8_t bytes[3 * PAGE];
    struct prng p;
    prng_seed(&p, test_seed());
    bolt_writer_bucket(w, "empty");
    bolt_writer_bucket(w, "rows");
    for (uint32_t i = 0; i < *(const uint32_t *)count; i++) {
        be32enc(bytes, i);
        size_t key_len = 4 + prng_below(&p, prng_below(&p, 4) ? 20 : 2 * PAGE);
        bolt_writer_put(w, slice_of(bytes, key_len),
                        slice_of(bytes, prng_below(&p, sizeof(bytes))));
    }
}

static void test_trees(void)
{
    bool whole = true;
    for (uint32_t count = 0; count < 3000; count += 1 + count / 8) {
        struct buf file;
        buf_init(&file, LARGE);
        bolt_write(fill_randomly, &count, &file);
        whole &= bucket_read(&file, "rows")->count == count;
        buf_release(&file);
    }
    ok(whole, "trees of all heights have their rows in order, and no branch has a single child");
}

static void test_sort(size_t run_bytes, uint32_t count)
{
    static uint8_t record[EXPORT_SORT_RECORD_BYTES];
    struct export_sort *s = export_sort_new(store_scratch(), run_bytes);
    struct slice got;
    bool ordered = true;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t number = (uint32_t)((uint64_t)i * 7919 % count);
        be32enc(record, number);
        must(export_sort_add(s, slice_of(record, number % 9 ? 4 : sizeof(record)), nullptr) == 0);
    }
    for (int pass = 0; pass < 2; pass++) {
        must(export_sort_rewind(s, nullptr) == 0);
        for (uint32_t i = 0; i < count; i++)
            ordered &= export_sort_next(s, &got, nullptr) == 0 && be32dec(got.data) == i &&
                       got.len == (i % 9 ? 4 : sizeof(record));
        ordered &= export_sort_next(s, &got, nullptr) == ERR_NOT_FOUND;
    }
    ok(ordered && store_count_files(store_scratch(), "export") == 0,
       "%u records are sorted in runs of %zu bytes, and can be read twice", count, run_bytes);
    export_sort_free(s);
}

/* ---- states ---- */

struct rig {
    struct store_file file;
    struct state *state;
    struct buf losses;
};

static void rig_open(struct rig *r)
{
    const struct state_options options = store_options();
    store_file_open(&r->file);
    r->state = state_new(&options, &r->file.base, &(struct state_image){});
    buf_init(&r->losses, LARGE);
}

static void rig_close(struct rig *r)
{
    state_free(r->state);
    store_file_close(&r->file);
    buf_release(&r->losses);
}

static void rig_flush(struct rig *r)
{
    for (const struct memtable *m; (m = state_freeze(r->state)) != nullptr;) {
        store_file_flush(&r->file, m);
        kv_reader_refresh(r->file.reader);
        state_flushed(r->state, m);
    }
}

static int rig_apply(struct rig *r, struct entry *e)
{
    struct apply_result result;
    must(state_apply(r->state, e, &result, nullptr) == 0);
    entry_unref(e);
    return result.status;
}

static void rig_play(struct rig *r, struct prng *p, unsigned count, raft_index upgrade_at)
{
    while (count-- > 0)
        rig_apply(r, store_history_entry(p, r->state, upgrade_at, 1));
    rig_flush(r);
}

static void note_loss(void *losses, const char *text)
{
    buf_printf(losses, "%s\n", text);
}

/* If `p` is not NULL, the state changes between the steps. */
static void rig_export(struct rig *r, size_t sort_bytes, struct prng *p, struct buf *out)
{
    const struct export_options options = {store_scratch(), sort_bytes};
    struct kv_view *view = nullptr;
    struct export *e = nullptr;
    uint8_t sum[SECRET_HASH_BYTES];
    buf_init(out, LARGE);
    must(kv_view_open(r->file.dir, 1, &view, nullptr) == 0);
    must(export_new(view, &options, &e, nullptr) == 0);
    export_losses(e, note_loss, &r->losses);
    while (export_left(e) > 0) {
        struct slice piece;
        if (p)
            rig_play(r, p, 10, 1);
        must(export_step(e, &piece, nullptr) == 0);
        buf_append(out, piece.data, piece.len);
    }
    export_free(e);
    kv_view_close(view);
    out->len -= sizeof(sum);
    secret_hash(out->data, out->len, sum);
    must(memcmp(sum, out->data + out->len, sizeof(sum)) == 0);
}

struct comparison {
    const struct bucket *rows;
    struct etcd_key_value *decoded;
    bool *live; /* the row is its key's newest one at the version, and no delete */
    size_t unmatched;
    bool same;
};

static int compare_row(void *comparison, const struct row *found)
{
    struct comparison *c = comparison;
    struct row row = *found;
    row_complete(&row);
    for (size_t i = 0; i < c->rows->count; i++) {
        const struct etcd_key_value *kv = &c->decoded[i];
        if (!c->live[i] || slice_compare(kv->key, row.key) != 0)
            continue;
        c->same &= slice_compare(kv->value, row.value) == 0 && kv->lease == (int64_t)row.lease &&
                   kv->mod_revision == (int64_t)row.version && kv->version == (int64_t)row.writes &&
                   kv->create_revision == (int64_t)row.created &&
                   be64dec(c->rows->keys[i].data) == row.version;
        c->unmatched--;
        return 0;
    }
    c->same = false;
    return 0;
}

static bool has_all_versions(struct state *state, const struct bucket *rows, kv_version from)
{
    struct comparison c = {rows, mem_calloc(rows->count + 1, sizeof(*c.decoded)),
                           mem_calloc(rows->count + 1, sizeof(bool)), .same = true};
    size_t next = 0, live = 0;
    for (kv_version at = from; at <= state_version(state); at++) {
        struct state_scan scan = {.limit = ROWS_MAX, .bytes_max = LARGE};
        bool more;
        for (; next < rows->count && be64dec(rows->keys[next].data) <= at; next++) {
            must(protobuf_decode(rows->values[next], &etcd_key_value_message, &c.decoded[next],
                                 nullptr) == 0);
            for (size_t i = 0; i < next; i++) {
                bool replaced =
                    c.live[i] && slice_compare(c.decoded[i].key, c.decoded[next].key) == 0;
                c.live[i] &= !replaced;
                live -= replaced;
            }
            live += c.live[next] = rows->keys[next].len == 17 && rows->values[next].len > 0;
        }
        scan.at = state_upgraded(state_header(state)) ? at : 0;
        c.unmatched = live;
        must(state_scan(state, &scan, compare_row, &c, &more, nullptr) == 0);
        c.same &= c.unmatched == 0;
    }
    mem_free(c.decoded);
    mem_free(c.live);
    return c.same && next == rows->count &&
           be64dec(rows->keys[next - 1].data) == state_version(state);
}

struct leases {
    const struct bucket *bucket;
    bool all;
};

static void find_lease(void *leases, const struct lease *lease)
{
    struct leases *l = leases;
    struct etcd_lease_grant_request fields = {}; /* it has the two numbers in the other order */
    uint8_t id[8];
    be64enc(id, lease->id);
    protobuf_decode(value_of(l->bucket, slice_of(id, 8)), &etcd_lease_grant_request_message,
                    &fields, nullptr);
    l->all &=
        fields.ttl == (int64_t)lease->id && fields.id == (int64_t)(lease->ttl_ms + 999) / 1000;
}

static bool is_export_of(const struct buf *file, struct state *state)
{
    struct slice mark = value_of(bucket_read(file, "meta"), slice_str("finishedCompactRev"));
    kv_version compacted = mark.len > 0 ? be64dec(mark.data) : 1;
    const struct state_header *h = state_header(state);
    struct leases leases = {bucket_read(file, "lease"), true};
    bool more;
    if (state_upgraded(h))
        must(state_leases(state, 0, ROWS_MAX, find_lease, &leases, &more, nullptr) == 0);
    return leases.all &&
           compacted == (state_upgraded(h) ? floor_first_watchable(h) : state_version(state)) &&
           has_all_versions(state, bucket_read(file, "key"), compacted);
}

static void test_states(raft_index upgrade_at)
{
    struct rig r;
    struct prng p;
    bool right = true, same = true;
    prng_seed(&p, test_seed() + upgrade_at);
    rig_open(&r);
    for (int round = 0; round < 8; round++) {
        struct buf file, again;
        rig_play(&r, &p, 80, upgrade_at);
        rig_export(&r, 0, nullptr, &file);
        right &= is_export_of(&file, r.state);
        rig_export(&r, 512, state_upgraded(state_header(r.state)) ? &p : nullptr, &again);
        same &= file.len == again.len && memcmp(file.data, again.data, file.len) == 0;
        buf_release(&file);
        buf_release(&again);
    }
    ok(right, "with an upgrade at %u, exports have every readable version, and the leases",
       (unsigned)upgrade_at);
    ok(same, "a scratch file, and flushes during the export, change no byte");
    rig_close(&r);
}

/* ---- users ---- */

static void change(struct rig *r, enum auth_action action, const char *user, const char *role,
                   const char *secret)
{
    const struct auth_change c = {.action = action,
                                  .user = slice_str(user),
                                  .role = slice_str(role),
                                  .secret = slice_str(secret)};
    struct buf steps;
    buf_init(&steps, LARGE);
    must(auth_change_append(&steps, &c) == 0);
    const struct command command = {.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)};
    must(rig_apply(r, make_entry(&command, state_applied(r->state) + 1, 1)) == 0);
    buf_release(&steps);
}

#define is_message(b, name, bytes, what)                                                           \
    is_mem(value_of(b, slice_str(name)).data, value_of(b, slice_str(name)).len, bytes,             \
           sizeof(bytes) - 1, what)

static void test_users(void)
{
    struct rig r;
    struct prng p;
    struct buf file;
    prng_seed(&p, test_seed());
    rig_open(&r);
    rig_play(&r, &p, 3, 3); /* the first versions are the ids of the built-in roles */
    change(&r, AUTH_ROLE_ADD, "", "root", "");
    change(&r, AUTH_ROLE_ADD, "", "b", "");
    change(&r, AUTH_USER_ADD, "a", "", "$argon2id$x");
    change(&r, AUTH_USER_ADD, "b", "", "$2a$x");
    change(&r, AUTH_USER_ADD, "c", "", "");
    change(&r, AUTH_USER_GRANT, "a", "root", "");
    change(&r, AUTH_USER_GRANT, "b", "admin", "");
    change(&r, AUTH_USER_GRANT, "b", "b", "");
    change(&r, AUTH_USER_GRANT, "c", "monitor", "");
    change(&r, AUTH_ENABLE, "", "", "");
    rig_flush(&r);
    rig_export(&r, 0, nullptr, &file);
    const struct bucket *b = bucket_read(&file, "authUsers");
    is_message(b, "a", "\n\1a\32\5admin\42\0",
               "an Argon2 hash is lost, and the role root is admin");
    is_message(b, "b", "\n\1b\22\5$2a$x\32\1b\32\4root\42\0",
               "a bcrypt hash is kept, and admin is root");
    is_message(b, "c", "\n\1c\42\2\10\1", "the role monitor is lost, and no password stays none");
    is_u64(bucket_read(&file, "authRoles")->count, 3, "the other roles are exported");
    is_message(bucket_read(&file, "auth"), "authEnabled", "\1", "authentication stays enabled");
    has_str((const char *)r.losses.data, "need a new password: a\n", "the lost password is told");
    has_str((const char *)r.losses.data, "lose it: c\n", "and the lost role");
    has_str((const char *)r.losses.data, "no usable user root", "and that etcd lacks its root");
    buf_release(&file);
    rig_close(&r);
}

int main(void)
{
    test_trees();
    test_sort(1 << 20, 0);
    test_sort(1 << 20, 1000);
    test_sort(1, 50);
    test_sort(50000, 5000);
    test_states(0);
    test_states(1);
    test_states(200);
    test_users();
    return done();
}
