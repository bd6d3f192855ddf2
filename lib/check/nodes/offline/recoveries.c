/*
 * Damages copies of a state file or a data directory, and recovers from them as an operator would. The product must
 * notice the damage, save all that it has not hit, and name what it drops.
 */
#include <bsd/sys/endian.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/offline/offline_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard.h"
#include "lib/store/backup/backup.h"
#include "lib/store/backup/restore.h"
#include "lib/store/salvage/salvage.h"
#include "lib/store/state/kv_walk.h"
#include "lib/verify/recover.h"

enum { PAGE = 4096, SUM = 8, DROPS_MAX = 4096, TRIES = 200, STEPS_MAX = 20000 };
enum { INNER_PAGE = 5 }; /* the first byte of an interior page of a table with row ids */
/* SQLite's header names the first trunk page of the free list, which has a count and the numbers of leaf pages. */
enum { FIRST_TRUNK_AT = 32, LEAF_COUNT_AT = 4, FIRST_LEAF_AT = 8 };

#define DAMAGED     SCRATCH "/damaged.db"
#define MEMBER_FILE SCRATCH "/member/kv.1.db"

static const char *const dropped_keys = "offline: a salvage drops some keys and saves others";
static const char *const whole_directory =
    "offline: a damaged directory is salvaged without a loss";
static const char *const free_page = "offline: a free page of a backup is damaged";

void recoveries_register(void)
{
    coverage_add(free_page, true);
    coverage_add(dropped_keys, true);
    coverage_add(whole_directory, true);
}

/* ---- damage ---- */

/* Most bytes of a small database are unused zeros. */
static size_t draw_offset(struct prng *p, const struct buf *file)
{
    size_t at = prng_below(p, file->len);
    for (int i = 0; i < TRIES && (file->data[at] == 0 || at % PAGE >= PAGE - SUM); i++)
        at = prng_below(p, file->len);
    return at;
}

static size_t flip_bit(struct prng *p, struct buf *file)
{
    size_t at = draw_offset(p, file);
    file->data[at] ^= (uint8_t)(1U << prng_below(p, 8));
    tell("check", "flips a bit at %zu", at);
    return at;
}

/* The first page, that of table meta and the interior ones are few, but much depends on them. */
static size_t draw_page(struct prng *p, const struct buf *file)
{
    size_t at = draw_offset(p, file) / PAGE * PAGE;
    uint64_t choice = prng_below(p, 8);
    for (int i = 0; choice < 2 && i < TRIES && file->data[at] != (choice ? INNER_PAGE : 2); i++)
        at = prng_below(p, file->len) / PAGE * PAGE;
    const uint8_t *meta = memmem(file->data, file->len, "applied_index", strlen("applied_index"));
    if (choice == 3 && meta)
        at = (size_t)(meta - file->data) / PAGE * PAGE;
    return choice == 2 ? 0 : at;
}

static void spoil_page(struct prng *p, struct buf *file, size_t at)
{
    const size_t most =
        file->len - at < PAGE ? file->len - at : PAGE; /* the log may have smaller pages */
    size_t len = ONE_OF(p, most, most, 512, 16), from = prng_below(p, most / len) * len;
    tell("check", "spoils %zu bytes at %zu", len, at + from);
    if (len == most && one_in(p, 2))
        memset(file->data + at, 0, len);
    else
        prng_fill(p, file->data + at + from, len);
}

/* ---- backups ---- */

static bool expects_whole;

/* Otherwise SQLite's slower checks would hide that the walk refuses an intact file. */
WRAP(bool, kv_walk, struct kv_walk *file)
{
    bool whole = real_kv_walk(file);
    REQUIRE(whole || !expects_whole, "the fast check of a backup refuses an intact file");
    return whole;
}

static void prove_intact(const char *file, const struct contents *c, size_t bytes)
{
    const struct kv_facts *k = &c->facts;
    struct backup_facts f = {};
    expects_whole = true;
    MUST(backup_prove(file, &f, &offline_err));
    expects_whole = false;
    REQUIRE(f.index == k->applied && f.term == k->applied_term && f.keys == k->keys &&
                f.bytes == bytes && !f.sqlite_copy && digest_equal(f.digest, k->digest) &&
                digest_equal(f.cluster_id, k->cluster_id) &&
                f.membership.configuration.index == k->membership.configuration.index &&
                memcmp(&f.header, &k->header, sizeof(f.header)) == 0,
            "%s is described wrongly as a backup", file);
    if (k->header.shard_revision == 0)
        return;
    struct shard_map *map = shard_map_new();
    MUST(backup_read_shards(file, map, &offline_err));
    REQUIRE(map->revision == k->header.shard_revision && map->detached == (k->header.detached > 0),
            "the backup of a shard gives a wrong map");
}

static void refuse_damage(struct prng *p, struct buf *file, const struct contents *)
{
    struct backup_facts f = {};
    const size_t at = draw_page(p, file);
    if (one_in(p, 4))
        file->len -= ONE_OF(p, 1, PAGE);
    else
        spoil_page(p, file, at);
    offline_write(DAMAGED, file);
    REQUIRE(backup_prove(DAMAGED, &f, nullptr) == ERR_CORRUPT || f.sqlite_copy,
            "a damaged backup is accepted");
    REQUIRE(at == 0 || contents_inspect(DAMAGED)->flaw, "raftkv-check data accepts a damaged page");
}

/* SQLite never reads a leaf of the free list, and random damage seldom hits one. */
static void refuse_damaged_free_page(struct buf *file)
{
    const size_t trunk = be32dec(file->data + FIRST_TRUNK_AT);
    if (trunk == 0 || be32dec(file->data + (trunk - 1) * PAGE + LEAF_COUNT_AT) == 0)
        return;
    const size_t leaf = be32dec(file->data + (trunk - 1) * PAGE + FIRST_LEAF_AT);
    uint8_t *byte = file->data + (leaf - 1) * PAGE;
    *byte ^= 1;
    offline_write(DAMAGED, file);
    *byte ^= 1;
    REQUIRE(backup_prove(DAMAGED, &(struct backup_facts){}, nullptr) == ERR_CORRUPT,
            "a backup with a damaged free page is accepted");
    reach(free_page);
}

/* ---- a member with a damaged page ---- */

static void read_damaged(struct data_dir *dir, const struct contents *c)
{
    struct kv_reader *reader;
    struct state_base base;
    struct row row;
    size_t count = 0;
    if (kv_reader_open(dir, 1, &reader, nullptr) != 0)
        return;
    kv_reader_base(reader, &base);
    int code = base.seek(base.self, slice_str(""), false, true, &offline_err);
    while (code == 0 && (code = base.next(base.self, &row, &offline_err)) == 0)
        REQUIRE(count < c->keys.count && row_same_write(&row, &c->keys.list[count++]),
                "a damaged page gives a wrong row");
    REQUIRE(code == ERR_CORRUPT || (code == ERR_NOT_FOUND && count == c->keys.count),
            "a damaged page hides rows");
    kv_reader_close(reader);
}

/* A read must be right or fail. A copy of the file must leave the damage behind, or fail. */
static void outlive_damage(struct prng *p, struct buf *file, const struct contents *c)
{
    struct data_dir *dir = offline_directory("member");
    struct kv_writer *w;
    raft_index index;
    flip_bit(p, file);
    offline_write(MEMBER_FILE, file);
    int code = kv_writer_open(dir, 1, nullptr, &w, &offline_err);
    if (code == 0) {
        read_damaged(dir, c);
        kv_writer_watch_damage(w);
        const uint64_t request = kv_writer_shrink(w);
        for (int i = 0;
             i < STEPS_MAX && (code = kv_writer_shrunk(w, request, &offline_err)) == ERR_AGAIN;
             i++) {
            code = kv_writer_checkpoint(w, &index, &offline_err);
            code = code ? code : kv_writer_cleanup(w, &offline_err);
            if (code != 0 && code != ERR_AGAIN)
                break;
        }
        kv_writer_close(w);
    }
    data_dir_close(dir);
    if (code == ERR_CORRUPT)
        return;
    REQUIRE(code == 0, "the copy of a damaged file neither ends nor fails: %s", offline_err.text);
    contents_require_equal(c, contents_read(MEMBER_FILE), "the copy of a damaged file");
}

/* Another program does not maintain the checksums, and leaves that of the first page wrong too. */
static void repair_checksums(struct prng *p, struct buf *file, const struct contents *c)
{
    const struct buf before = offline_read(DAMAGED);
    struct data_dir *dir = offline_directory("member");
    bool alters = one_in(p, 2);
    uint64_t wrong = 0, repaired = 0;
    if (alters)
        flip_bit(p, file);
    for (size_t at = 0; at < file->len; at += PAGE) {
        if (at > 0 && !one_in(p, 3))
            continue;
        file->data[at + PAGE - 1] ^= 1;
        wrong++;
    }
    offline_write(MEMBER_FILE, file);
    int code = kv_store_repair_checksums(dir, 1, &repaired, &offline_err);
    data_dir_close(dir);
    if (alters && code == ERR_CORRUPT)
        return;
    offline_require_success(code, "kv_store_repair_checksums");
    const struct buf after = offline_read(MEMBER_FILE);
    REQUIRE(alters || (repaired == wrong && after.len == before.len &&
                       memcmp(after.data, before.data, after.len) == 0),
            "the repair of checksums does not give back the file");
    const struct contents *now = alters ? contents_inspect(MEMBER_FILE) : nullptr;
    if (now && !now->flaw)
        contents_require_equal(c, now, "a file that has got new checksums");
}

/* ---- restores ---- */

/* The gzip format (RFC 1952), with blocks that are stored as they are (RFC 1951, 3.2.4). */
static struct buf gzipped(const struct buf *plain)
{
    static const uint8_t head[] = {0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3};
    struct buf out = {.max = BUFFER_BYTES};
    uint32_t table[256], crc = UINT32_MAX;
    uint8_t field[8];
    for (uint32_t i = 0; i < COUNT(table); i++) {
        table[i] = i;
        for (int bit = 0; bit < 8; bit++)
            table[i] = table[i] >> 1 ^ (table[i] & 1 ? 0xedb88320 : 0);
    }
    buf_append(&out, head, sizeof(head));
    for (size_t at = 0; at < plain->len; at += PAGE) {
        field[0] = at + PAGE == plain->len;
        le16enc(field + 1, PAGE);
        le16enc(field + 3, UINT16_MAX - PAGE);
        buf_append(&out, field, 5);
        buf_append(&out, plain->data + at, PAGE);
    }
    for (size_t i = 0; i < plain->len; i++)
        crc = crc >> 8 ^ table[(crc ^ plain->data[i]) & 0xff];
    le32enc(field, ~crc);
    le32enc(field + 4, (uint32_t)plain->len);
    buf_append(&out, field, sizeof(field));
    return out;
}

static void refuse_stream(struct prng *p, struct buf *file, const char *to)
{
    struct restored r;
    struct buf stream = gzipped(file);
    if (one_in(p, 2))
        stream.len = between(p, 1, stream.len - 1);
    else /* it is none of the bits that only fill the header of a block */
        stream.data[between(p, PAGE / 2, stream.len - 1)] ^= 2;
    offline_write(DAMAGED, &stream);
    int code = restore_state(DAMAGED, to, &r, &offline_err);
    REQUIRE(code == ERR_CORRUPT, "a damaged stream gives: %s", code ? offline_err.text : "success");
}

/* A restore that has failed can be repeated, and one that has succeeded cannot. */
static void restore(struct prng *p, struct buf *file, const struct contents *c)
{
    const char *to = offline_path("restored");
    const struct kv_facts *k = &c->facts;
    struct restored r, again;
    if (one_in(p, 2)) {
        const struct buf stream = gzipped(file);
        refuse_stream(p, file, to);
        offline_write(DAMAGED, &stream);
    }
    int code = restore_state(DAMAGED, to, &r, &offline_err);
    if (code == ERR_USAGE && !mirror_owns(k->header.mirror_role))
        return; /* its partner may have been promoted */
    offline_require_success(code, "restore_state");
    REQUIRE(restore_state(DAMAGED, to, &again, nullptr) == ERR_USAGE, "a restore replaces data");
    const struct contents *now = contents_read(text("%s/kv.%" PRIu64 ".db", to, r.generation));
    const struct kv_facts *f = &now->facts;
    rows_require_equal(&c->keys, &now->keys, "a restored state");
    REQUIRE(r.keys == k->keys && r.after == k->applied &&
                r.version == state_version_at(&k->header, k->applied) && r.begins > r.version &&
                f->applied == r.begins && state_version_at(&f->header, f->applied) == r.begins &&
                f->sessions == 0 && now->event_count == 0 && f->header.mirror_role == MIRROR_NONE &&
                f->header.leases == k->header.leases && f->membership.configuration.count == 1 &&
                digest_equal(r.from_cluster, k->cluster_id) &&
                digest_equal(r.cluster_id, f->cluster_id) &&
                memcmp(&r.header, &f->header, sizeof(r.header)) == 0,
            "a restored state has wrong metadata");
}

/* ---- the salvage of a state file ---- */

struct drops {
    struct dropped list[DROPS_MAX];
    size_t count;
    uint64_t unnamed;
    bool has_count, has_other;
};

static struct slice kept(struct slice key)
{
    return key.len > 0 ? slice_of(mem_dup(key.data, key.len), key.len) : key;
}

static void note_drop(void *drops, const struct dropped *d)
{
    struct drops *all = drops;
    all->has_other |= d->kind == DROPPED_OTHER;
    all->has_count |= d->kind == DROPPED_COUNT;
    all->unnamed += d->kind == DROPPED_COUNT ? d->last : 0;
    if (d->what)
        tell("check", "dropped: %s", d->what);
    if ((d->kind == DROPPED_KEY || d->kind == DROPPED_KEYS) && all->count < DROPS_MAX)
        all->list[all->count++] =
            (struct dropped){.kind = d->kind, .after = kept(d->after), .before = kept(d->before)};
}

static void tell_finding(void *flawed, enum finding kind, const char *line)
{
    if (flawed)
        *(bool *)flawed |= kind != FINDING_FACT && kind != FINDING_NOTE;
    if (world.setup->telling == TELL_ALL)
        tell("check", "%s", line);
}

static bool is_dropped(const struct drops *drops, enum dropped_kind kind, struct slice key)
{
    for (const struct dropped *d = drops->list; d < drops->list + drops->count; d++) {
        int order = slice_compare(key, d->after);
        if (d->kind == kind &&
            (kind == DROPPED_KEY
                 ? order == 0
                 : order > 0 && (d->before.len == 0 || slice_compare(key, d->before) < 0)))
            return true;
    }
    return false;
}

/* Returns the number of keys that are lost. */
static size_t check_saved_keys(const struct contents *c, const struct contents *now,
                               const struct drops *drops)
{
    size_t unnamed = 0;
    for (const struct row *r = now->keys.list; r < now->keys.list + now->keys.count; r++) {
        const struct row *was = rows_find(&c->keys, r->key);
        REQUIRE(was && (drops->has_other ? row_same_write(was, r) : row_same(was, r)) &&
                    !is_dropped(drops, DROPPED_KEY, r->key) &&
                    !is_dropped(drops, DROPPED_KEYS, r->key),
                "a salvage gives a row that did not exist, or that it lists as dropped");
    }
    for (const struct row *r = c->keys.list; r < c->keys.list + c->keys.count; r++) {
        if (rows_find(&now->keys, r->key) || is_dropped(drops, DROPPED_KEY, r->key))
            continue;
        REQUIRE(is_dropped(drops, DROPPED_KEYS, r->key), "a salvage drops a key without saying so");
        unnamed++;
    }
    REQUIRE(!drops->has_count || drops->unnamed == unnamed, "a salvage counts its losses wrongly");
    if (now->keys.count > 0 && now->keys.count < c->keys.count)
        reach(dropped_keys);
    return c->keys.count - now->keys.count;
}

/* Returns the row that has the same deadline in the other order, or NULL. A salvage makes no deadline urgent. */
static const struct row *reordered(const struct rows *rows, const struct row *r, char from, char to)
{
    uint8_t name[SYSTEM_KEY_BYTES];
    if (kind_of_row(r) != from)
        return nullptr;
    memcpy(name, r->key.data, r->key.len);
    name[0] = (uint8_t)to;
    return rows_find(rows, slice_of(name, r->key.len));
}

/* A salvage leaves out the history and the journal, and completes the indexes. */
static void check_saved_rest(const struct contents *c, const struct contents *now)
{
    const struct state_header *a = &c->facts.header, *b = &now->facts.header;
    const char *changed = a->indexes_building + a->indexes_dropping > 0 ? "gjix" : "gj";
    for (int side = 0; side < 2; side++) {
        const struct rows *own = side ? &c->system : &now->system;
        for (const struct row *r = own->list; r < own->list + own->count; r++) {
            const struct row *other = rows_find(side ? &now->system : &c->system, r->key);
            if (!other)
                other = side ? reordered(&now->system, r, 'e', 'd')
                             : reordered(&c->system, r, 'd', 'e');
            REQUIRE(strchr(changed, kind_of_row(r)) ||
                        (other && slice_compare(other->value, r->value) == 0),
                    "a salvage %s a system row of kind '%c' without saying so",
                    side ? "drops or changes" : "adds", kind_of_row(r));
        }
    }
    REQUIRE(digest_equal(c->sessions, now->sessions) && a->format == b->format &&
                a->frozen_version == b->frozen_version && a->mirror_role == b->mirror_role &&
                a->shard_revision == b->shard_revision && a->detached == b->detached,
            "a salvage changes the header or the sessions without saying so");
}

/* A recovery founds a new cluster, so a salvage need not report the loss of these. */
static void check_saved_position(const struct kv_facts *a, const struct kv_facts *b)
{
    REQUIRE(a->applied == b->applied && a->applied_term == b->applied_term &&
                a->header.shift == b->header.shift && a->cluster_time_ms <= b->cluster_time_ms &&
                a->membership.configuration.count == b->membership.configuration.count &&
                digest_equal(a->cluster_id, b->cluster_id),
            "a salvage changes metadata that the damage has not hit");
}

/* Whatever is lost, no store may be left open. */
static void check_saved_auth(const struct contents *c, const struct contents *now)
{
    static const uint8_t name[] = {'a', [1 + 8] = 'S'}; /* see kv/auth/auth_internal.h */
    const struct slice setting = slice_of(name, sizeof(name));
    REQUIRE(!rows_find(&c->system, setting) || rows_find(&now->system, setting),
            "a salvage disables authentication");
}

static void salvage(struct prng *p, struct buf *file, const struct contents *c)
{
    struct drops *drops = mem_zalloc(sizeof(*drops));
    const struct salvage_sink sink = {
        note_drop, drops, {offline_directory("member"), "member", {tell_finding, nullptr}}};
    const struct salvaged_log log = {};
    struct salvage_rebuild plan = {.from = 1, .to = 2, .log = &log};
    unsigned pages = (unsigned)ONE_OF(p, 0, 1, 1, 1, 4, 12);
    bool hits_rows = false;
    raft_index applied;
    for (unsigned i = 0; i < pages; i++) {
        size_t at = draw_page(p, file);
        hits_rows |= pages > 1 || (at > 0 && file->data[at] != INNER_PAGE);
        spoil_page(p, file, at);
    }
    if (pages == 0)
        flip_bit(p, file);
    offline_write(MEMBER_FILE, file);
    MUST(salvage_state_correct(&sink, 1, &applied, &offline_err));
    int code = salvage_state_rebuild(&sink, &plan, &offline_err);
    data_dir_close(sink.in.copy);
    if (code == ERR_CORRUPT && hits_rows && (pages > 1 || c->keys.count == 0))
        return; /* both the metadata and all rows are lost */
    offline_require_success(code, "salvage_state_rebuild");
    const struct contents *now = contents_read(SCRATCH "/member/kv.2.db");
    size_t lost = check_saved_keys(c, now, drops);
    REQUIRE(hits_rows || (lost == 0 && applied == c->facts.applied),
            "a salvage drops what the damage has not hit");
    REQUIRE(pages > 0 || !plan.lacks_rows, "a salvage does not correct a flipped bit");
    REQUIRE(lost == 0 || plan.lacks_rows, "a salvage that drops keys counts as complete");
    check_saved_auth(c, now);
    if (!hits_rows)
        check_saved_position(&c->facts, &now->facts);
    if (!plan.lacks_rows)
        check_saved_rest(c, now);
}

void recoveries_try_file(struct prng *p, const char *file, const struct contents *c)
{
    static void (*const others[])(struct prng *, struct buf *, const struct contents *) = {
        refuse_damage, outlive_damage, outlive_damage, repair_checksums, restore, restore};
    struct buf bytes = offline_read(file);
    prove_intact(file, c, bytes.len);
    refuse_damaged_free_page(&bytes);
    offline_write(DAMAGED, &bytes);
    others[prng_below(p, COUNT(others))](p, &bytes, c);
    buf_release(&bytes);
    bytes = offline_read(file);
    salvage(p, &bytes, c);
    buf_release(&bytes);
}

/* ---- the salvage of a directory ---- */

static void note_state_file(void *path, const char *name, uint64_t generation)
{
    if (generation > 0 && strcmp(name + strlen(name) - strlen(".db"), ".db") == 0)
        *(const char **)path = text(SCRATCH "/damaged/%s", name);
}

static const char *draw_file(struct prng *p, struct data_dir *copy)
{
    const char *path = SCRATCH "/damaged/raft.db", *wal = text("%s-wal", path);
    struct log_facts unused;
    struct stat st;
    MUST(log_inspect_wal_presence(copy, &unused, &offline_err)); /* it settles a roll */
    if (one_in(p, 3))
        MUST(inspect_files(&(struct inspection){.copy = copy}, note_state_file, &path,
                           &offline_err));
    return stat(wal, &st) == 0 && st.st_size > PAGE && one_in(p, 3) ? wal : path;
}

/* Damage must be reported, unless the result is right. */
void recoveries_try_directory(struct prng *p, const char *directory, const struct contents *c)
{
    const char *copied = offline_path("damaged");
    bool flawed = false, damages = !one_in(p, 4);
    const struct finding_sink sink = {tell_finding, &flawed};
    struct data_dir *copy;
    struct salvaged saved;
    REQUIRE(restore_refuse_data(directory, nullptr) == ERR_USAGE, "a restore would replace %s",
            directory);
    MUST(data_dir_copy(directory, copied, &copy, &offline_err));
    const char *path = draw_file(p, copy);
    data_dir_close(copy);
    if (damages) {
        struct buf bytes = offline_read(path);
        tell("check", "damages %s", path);
        if (one_in(p, 2) || strstr(path, "-wal"))
            flip_bit(p, &bytes);
        else
            spoil_page(p, &bytes, draw_page(p, &bytes));
        offline_write(path, &bytes);
        MUST(verify_data(&copied, 1, SCRATCH, &sink, &offline_err));
    }
    int code = verify_salvage(copied, SCRATCH,
                              &(struct salvage_options){.wanted = true, .own_data_only = true},
                              &(struct finding_sink){tell_finding, nullptr}, &saved, &offline_err);
    if (flawed && (code == ERR_CORRUPT ? strstr(offline_err.text, "nothing of its state") != nullptr
                                       : code == 0 && saved.incomplete))
        return;
    offline_require_success(code, "verify_salvage");
    REQUIRE(!saved.incomplete, "the salvage of a directory without findings is incomplete");
    const struct contents *now = contents_read(saved.file);
    rows_require_equal(&c->keys, &now->keys, "a complete salvage");
    REQUIRE(now->facts.applied == c->facts.applied, "a complete salvage lacks entries");
    if (damages)
        reach(whole_directory);
}
