/* Logs and directories of etcd for tests. */
#include "tests/support/etcd_maker.h"

#include <bsd/sys/endian.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/etcd_files/bolt_write.h"
#include "lib/etcd_files/dir_file.h"

enum { BYTES_MAX = 64 << 20 };

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

struct etcd_maker *etcd_maker_new(void)
{
    struct etcd_maker *m = mem_zalloc(sizeof(*m));
    m->states[0].revision = 1;
    return m;
}

void etcd_maker_free(struct etcd_maker *m)
{
    for (size_t i = 0; i < m->count; i++)
        buf_release(&m->data[i]);
    mem_free(m);
}

struct buf *etcd_maker_entry(struct etcd_maker *m)
{
    size_t i = m->count++;
    ASSERT(i < MAKER_ENTRIES);
    m->entries[i] = (struct wal_write_entry){.term = 2 + i / 50, .index = MAKER_SNAPSHOT + 1 + i};
    m->states[i + 1] = m->states[i];
    buf_init(&m->data[i], BYTES_MAX);
    return &m->data[i];
}

/* ---- the model ---- */

struct slice etcd_maker_key(unsigned key, struct maker_text *space)
{
    space->len = (size_t)snprintf(space->bytes, sizeof(space->bytes), "key/%02u", key);
    return slice_of(space->bytes, space->len);
}

struct slice etcd_maker_value(const struct maker_row *row, struct maker_text *space)
{
    struct prng p;
    prng_seed(&p, (uint64_t)row->revision * MAKER_KEYS + row->key);
    space->len = prng_below(&p, prng_chance(&p, 1, 20) ? sizeof(space->bytes) : 30);
    prng_fill(&p, space->bytes, space->len);
    return slice_of(space->bytes, row->writes > 0 ? space->len : 0);
}

static const struct maker_row *row_at(const struct etcd_maker *m, size_t rows, unsigned key,
                                      int64_t revision)
{
    while (rows-- > 0)
        if (m->rows[rows].key == key && m->rows[rows].revision <= revision)
            return m->rows[rows].writes > 0 ? &m->rows[rows] : nullptr;
    return nullptr;
}

const struct maker_row *etcd_maker_row(const struct etcd_maker *m, unsigned key, int64_t revision)
{
    return row_at(m, m->states[m->count].rows, key, revision);
}

/* Returns the new row, or NULL if there was nothing to delete. */
static const struct maker_row *change(struct etcd_maker *m, unsigned key, bool put, int64_t lease)
{
    const struct maker_row *former = etcd_maker_row(m, key, INT64_MAX);
    struct maker_state *before = &m->states[m->count - 1], *now = before + 1;
    if (!put && !former)
        return nullptr;
    now->revision = before->revision + 1;
    m->rows[now->rows] = (struct maker_row){key,
                                            now->revision,
                                            (int64_t)(now->rows - before->rows),
                                            former ? former->created : now->revision,
                                            put ? (former ? former->writes : 0) + 1 : 0,
                                            lease};
    return &m->rows[now->rows++];
}

/* Appends the operations of a transaction. Each has its own block of keys, and the blocks come in any order. */
static void random_txn(struct etcd_maker *m, struct prng *p, struct buf *out)
{
    enum { BLOCKS = 5, BLOCK = MAKER_KEYS / BLOCKS };
    uint64_t block = prng_below(p, BLOCKS), stride = 1 + prng_below(p, BLOCKS - 1);
    for (uint64_t n = 1 + prng_below(p, BLOCKS); n > 0; n--, block = (block + stride) % BLOCKS) {
        struct maker_text key, text;
        unsigned first = (unsigned)block * BLOCK;
        size_t mark;
        if (prng_chance(p, 1, 4)) {
            const struct etcd_delete_range_request d = {.key = etcd_maker_key(first, &key),
                                                        .range_end =
                                                            etcd_maker_key(first + BLOCK, &text)};
            for (unsigned k = first; k < first + BLOCK; k++)
                change(m, k, false, 0);
            protobuf_open(ETCD_TXN_SUCCESS, &mark, out);
            protobuf_put(ETCD_OP_DELETE_RANGE, &etcd_delete_range_request_message, &d, out);
            protobuf_close(mark, out);
            continue;
        }
        for (unsigned k = first + (unsigned)prng_below(p, BLOCK) + 1; k-- > first;) {
            int64_t lease = (int64_t)prng_below(p, MAKER_LEASES + 1);
            lease = m->states[m->count].leases[lease] ? lease : 0;
            const struct etcd_put_request put = {
                .key = etcd_maker_key(k, &key),
                .value = etcd_maker_value(change(m, k, true, lease), &text),
                .lease = lease};
            protobuf_open(ETCD_TXN_SUCCESS, &mark, out);
            protobuf_put(ETCD_OP_PUT, &etcd_put_request_message, &put, out);
            protobuf_close(mark, out);
        }
    }
}

void etcd_maker_random(struct etcd_maker *m, struct prng *p)
{
    struct buf *out = etcd_maker_entry(m);
    struct maker_state *now = &m->states[m->count];
    struct maker_text key, value;
    unsigned k = (unsigned)prng_below(p, MAKER_KEYS);
    int64_t lease = 1 + (int64_t)prng_below(p, MAKER_LEASES);
    uint64_t kind = prng_below(p, 20);
    size_t mark;
    if (kind < 7) {
        struct etcd_put_request put = {.key = etcd_maker_key(k, &key),
                                       .lease = kind < 3 ? lease : 0};
        if (put.lease == 0 || now->leases[lease])
            put.value = etcd_maker_value(change(m, k, true, put.lease), &value);
        wal_write_request(out, nullptr, DISK_PUT, &etcd_put_request_message, &put);
    } else if (kind < 9) {
        change(m, k, false, 0);
        wal_write_request(out, nullptr, DISK_DELETE_RANGE, &etcd_delete_range_request_message,
                          &(struct etcd_delete_range_request){.key = etcd_maker_key(k, &key)});
    } else if (kind < 14) {
        protobuf_open(DISK_TXN, &mark, out);
        random_txn(m, p, out);
        protobuf_close(mark, out);
    } else if (kind < 17) {
        now->leases[lease] = true;
        wal_write_request(out, nullptr, DISK_LEASE_GRANT, &etcd_lease_grant_request_message,
                          &(struct etcd_lease_grant_request){.ttl = 100 * lease, .id = lease});
    } else if (kind == 17) {
        for (unsigned i = 0; i < MAKER_KEYS; i++) {
            const struct maker_row *row = etcd_maker_row(m, i, INT64_MAX);
            if (row && row->lease == lease)
                change(m, i, false, 0);
        }
        now->leases[lease] = false;
        wal_write_request(out, nullptr, DISK_LEASE_REVOKE, &etcd_lease_revoke_request_message,
                          &(struct etcd_lease_revoke_request){lease});
    } else if (kind == 18) {
        int64_t at = 1 + (int64_t)prng_below(p, (uint64_t)now->revision + 1);
        now->compacted = at > now->compacted && at <= now->revision ? at : now->compacted;
        wal_write_request(out, nullptr, DISK_COMPACTION, &etcd_compaction_request_message,
                          &(struct etcd_compaction_request){.revision = at});
    }
}

/* ---- files ---- */

struct database {
    const struct etcd_maker *maker;
    size_t flushed;
    bool tidy;
    struct buf value;
};

static struct slice encoded(struct database *d, const struct protobuf_message *m, const void *in)
{
    buf_clear(&d->value);
    protobuf_encode(m, in, &d->value);
    return contents(&d->value);
}

static struct slice revision_of(int64_t revision, int64_t sub, bool deleted, uint8_t out[18])
{
    be64enc(out, (uint64_t)revision);
    out[8] = '_';
    be64enc(out + 9, (uint64_t)sub);
    out[17] = 't';
    return slice_of(out, deleted ? 18 : 17);
}

static void fill_users(struct bolt_writer *w, struct database *d)
{
    const struct slice role = slice_str("readers"), user = slice_str("app");
    const struct etcd_permission permission = {.key = slice_str("a"), .range_end = slice_str("b")};
    bolt_writer_bucket(w, "auth");
    bolt_writer_put(w, slice_str("authEnabled"), slice_of("", 1));
    bolt_writer_bucket(w, "authRoles");
    encoded(d, &disk_role_message, &(struct disk_role){role});
    protobuf_put(DISK_ROLE_PERMISSIONS, &etcd_permission_message, &permission, &d->value);
    bolt_writer_put(w, role, contents(&d->value));
    bolt_writer_bucket(w, "authUsers");
    encoded(d, &disk_user_message,
            &(struct disk_user){.name = user, .password = slice_str("$2a$")});
    protobuf_nest(DISK_USER_ROLES, role, &d->value);
    bolt_writer_put(w, user, contents(&d->value));
}

static void fill(struct bolt_writer *w, void *database)
{
    struct database *d = database;
    const struct etcd_maker *m = d->maker;
    const struct maker_state *s = &m->states[d->flushed];
    uint8_t name[18];
    if (m->with_users)
        fill_users(w, d);
    bolt_writer_bucket(w, "key");
    for (const struct maker_row *row = m->rows; row < m->rows + s->rows; row++) {
        struct maker_text key, value;
        struct etcd_key_value kv = {.key = etcd_maker_key(row->key, &key)};
        if (row->writes > 0)
            kv = (struct etcd_key_value){
                kv.key,    row->created, row->revision, row->writes, etcd_maker_value(row, &value),
                row->lease};
        if (!d->tidy || row->revision > s->compacted ||
            row == row_at(m, s->rows, row->key, s->compacted))
            bolt_writer_put(w, revision_of(row->revision, row->sub, row->writes == 0, name),
                            encoded(d, &etcd_key_value_message, &kv));
    }
    bolt_writer_bucket(w, "lease");
    for (int64_t id = 1; id <= MAKER_LEASES; id++) {
        be64enc(name, (uint64_t)id);
        if (s->leases[id])
            bolt_writer_put(w, slice_of(name, 8),
                            encoded(d, &disk_lease_message, &(struct disk_lease){id, 100 * id}));
    }
    bolt_writer_bucket(w, "meta");
    be64enc(name, MAKER_SNAPSHOT + d->flushed);
    bolt_writer_put(w, slice_str("consistent_index"), slice_of(name, 8));
    if (s->compacted > 0)
        bolt_writer_put(w, slice_str(d->tidy ? "finishedCompactRev" : "scheduledCompactRev"),
                        revision_of(s->compacted, 0, false, name));
}

void etcd_maker_save(const char *directory, const char *name, struct slice bytes)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/%s", directory, name);
    FILE *f = fopen(path, "we");
    ASSERT(f && (bytes.len == 0 || fwrite(bytes.data, bytes.len, 1, f) == 1) && fclose(f) == 0);
}

void etcd_maker_load(const char *directory, const char *name, struct buf *out)
{
    struct dir_file f;
    buf_init(out, BYTES_MAX);
    ASSERT(dir_file_open(&f, directory, name, nullptr) == 0);
    ASSERT(dir_file_load(&f, 0, f.size, out, nullptr) == 0);
    dir_file_close(&f);
}

static int remove_one(const char *path, const struct stat *, int, struct FTW *)
{
    return remove(path);
}

void etcd_maker_remove(const char *path)
{
    nftw(path, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

void etcd_maker_write(struct etcd_maker *m, const char *path, size_t flushed, bool tidy)
{
    static const struct etcd_dir_member member = {.id = MAKER_MEMBER,
                                                  .learner = false,
                                                  .url = "http://one:2380",
                                                  .name = "one",
                                                  .client_urls = "http://client:2379"};
    struct database d = {.maker = m, .flushed = flushed, .tidy = tidy};
    struct buf file;
    for (size_t i = 0; i < m->count; i++)
        m->entries[i].data = contents(&m->data[i]);
    const struct wal_write_dir what = {.cluster_id = 0xc1,
                                       .member_id = MAKER_MEMBER,
                                       .members = &member,
                                       .member_count = 1,
                                       .snapshot = {MAKER_SNAPSHOT, 1},
                                       .entries = m->entries,
                                       .entry_count = m->count,
                                       .segment_entries = 64};
    etcd_maker_remove(path);
    ASSERT(wal_write(path, nullptr, &what, nullptr) == 0);
    buf_init(&d.value, BYTES_MAX);
    buf_init(&file, BYTES_MAX);
    bolt_write(fill, &d, &file);
    etcd_maker_save(path, "member/snap/db", contents(&file));
    buf_release(&file);
    buf_release(&d.value);
}

/* ---- conversion ---- */

static void take_step(struct kv_rig *rig, struct mirror_step step)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_ENTRY_BYTES);
    ASSERT(mirror_step_append(&bytes, &step) == 0);
    const struct command c = {.op = COMMAND_MIRROR, .mirror = contents(&bytes)};
    ASSERT(kv_rig_apply(rig, c).status == 0);
    buf_release(&bytes);
}

void etcd_maker_standby(struct kv_rig *rig)
{
    const struct state_options options = kv_rig_options();
    kv_rig_init(rig, &options);
    kv_rig_apply(rig, (struct command){.op = COMMAND_UPGRADE});
    kv_rig_apply(rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_4});
    take_step(rig, (struct mirror_step){
                       .kind = MIRROR_FOLLOW, .partner.lo = 1, .urls = slice_str("http://etcd")});
}

bool etcd_maker_feed(struct kv_rig *rig, struct etcd_image *image, struct buf *page)
{
    struct mirror at;
    struct mirror_page_facts facts;
    unsigned share;
    bool done;
    buf_clear(page);
    ASSERT(state_mirror(rig->state, &at, nullptr) == 0);
    ASSERT(etcd_image_page(image, &at.side, &at.position, page, &done, &share, nullptr) == 0);
    ASSERT(done == (share == 1000) && share <= 1000 && done == (page->len == 0));
    if (done)
        return false;
    ASSERT(mirror_page_check(contents(page), &facts) && facts.news);
    take_step(rig, (struct mirror_step){.kind = MIRROR_IMPORT,
                                        .revision = at.side.revision,
                                        .page = contents(page)});
    return true;
}

int etcd_maker_convert(const char *path, struct kv_rig *rig, struct etcd_image_facts *facts,
                       struct err *err)
{
    static const struct mirror_page_limits limits = {.bytes = 4096, .items = 8};
    struct etcd_dir *dir;
    struct etcd_image *image = nullptr;
    struct buf page;
    int code = etcd_dir_open(path, nullptr, &dir, err);
    if (code != 0)
        return code;
    const struct etcd_image_options o = {
        .scratch_dir = path, .index = etcd_dir_facts(dir)->last_index, .limits = &limits};
    code = etcd_image_build(dir, &o, &image, err);
    if (code == 0 && facts)
        *facts = *etcd_image_facts(image);
    buf_init(&page, MIRROR_PAGE_BYTES_MAX);
    while (code == 0 && rig && etcd_maker_feed(rig, image, &page))
        continue;
    buf_release(&page);
    etcd_image_free(image);
    etcd_dir_close(dir);
    return code;
}
