/* The log, members, locks and fingerprint of etcd's directory, and the refusal of damage. */
#include <bsd/sys/endian.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "lib/etcd_files/wal_read.h"
#include "tests/support/etcd_maker.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

#define DB     "member/snap/db"
#define SNAP   "member/snap/0000000000000001-0000000000000003.snap"
#define FIRST  "member/wal/0000000000000000-0000000000000000.wal"
#define SECOND "member/wal/0000000000000001-0000000000000044.wal"
#define LAST   "member/wal/0000000000000002-0000000000000084.wal"

enum { ENTRIES = 150, PAGE = 4096 };

static const char *path;
static struct etcd_maker *maker;
static struct prng prng;
static struct err err;

static const char *full(const char *name)
{
    static char text[PATH_MAX];
    snprintf(text, sizeof(text), "%s/%s", path, name);
    return text;
}

static void save(const char *name, const struct buf *b)
{
    etcd_maker_save(path, name, slice_of(b->data, b->len));
}

static int read_facts(struct etcd_dir_facts *facts)
{
    struct etcd_dir *d;
    *facts = (struct etcd_dir_facts){};
    int code = etcd_dir_open(path, nullptr, &d, &err);
    if (code == 0)
        *facts = *etcd_dir_facts(d);
    etcd_dir_close(d);
    return code;
}

static uint64_t last_index(void)
{
    struct etcd_dir_facts facts;
    if (read_facts(&facts) != 0)
        diag("%s", err.text);
    return facts.last_index;
}

static void refused(const char *file, const char *cause)
{
    err = (struct err){};
    is_i64(etcd_maker_convert(path, nullptr, nullptr, &err), ERR_CORRUPT, "damage is refused: %s",
           cause);
    has_str(err.text, file, "the file is named");
    has_str(err.text, cause, "the cause is named");
    etcd_maker_write(maker, path, 100, false);
}

/* ---- the log and the members ---- */

static void add_change(struct buf *b, enum disk_change_type type, uint64_t id, const char *json)
{
    buf_init(b, 1024);
    protobuf_encode(&disk_change_message, &(struct disk_change){type, id, slice_str(json)}, b);
}

static void test_members(void)
{
    static const struct {
        uint64_t term, index;
        enum disk_change_type type;
        uint64_t id;
        const char *json;
    } log[] = {
        {2, 11, DISK_ADD, 5, "{\"id\":5,\"peerURLs\":[\"http://z\",\"http://e\"]}"},
        {2, 12, DISK_ADD, 6, "{\"peerURLs\":[\"http://z\"]}"}, /* the URL is taken */
        {2, 13, DISK_ADD_LEARNER, 7,
         "{\"peerURLs\":[\"http://g\"],\"isLearner\":true}"}, /* one too many */
        {2, 14, DISK_ADD, 0xf00, "{\"peerURLs\":null,\"isPromote\":true}"},
        {2, 15, DISK_REMOVE, 2, ""},
        {2, 16, DISK_ADD, 2, "{\"peerURLs\":[\"http://b\"]}"}, /* it was removed */
        {2, 17, DISK_REMOVE, 1, ""},                           /* these two are replaced */
        {2, 18, DISK_REMOVE, 5, ""},
        {3, 17, DISK_ADD_LEARNER, 3, "{\"peerURLs\":[\"http://c\"],\"isLearner\":true}"},
        {4, 18, DISK_UPDATE, 3, "{\"peerURLs\":[\"http://moved\"]}"},
    };
    enum { COUNT = sizeof(log) / sizeof(log[0]) };
    static const struct etcd_dir_member members[] = {
        {.id = 1, .learner = false, .url = "http://a"},
        {.id = 2, .learner = false, .url = "http://b"},
        {.id = 0xf00, .learner = true, .url = "http://f"}};
    struct wal_write_entry entries[COUNT];
    struct buf data[COUNT], text;
    struct etcd_dir_facts facts;
    for (size_t i = 0; i < COUNT; i++) {
        add_change(&data[i], log[i].type, log[i].id, log[i].json);
        entries[i] = (struct wal_write_entry){log[i].term, log[i].index,
                                              slice_of(data[i].data, data[i].len), true};
    }
    struct wal_write_dir what = {0xc1,    1,       members, 3,
                                 {10, 1}, entries, COUNT,   .segment_entries = 3};
    must(wal_write(path, nullptr, &what, &err) == 0 && read_facts(&facts) == 0);
    buf_init(&text, 1024);
    for (const struct etcd_dir_member *m = facts.members; m < facts.members + facts.member_count;
         m++)
        buf_printf(&text, "%" PRIx64 "%s=%s ", m->id, m->learner ? "?" : "", m->url);
    is_str((const char *)text.data, "1=http://a 3?=http://moved 5=http://e f00=http://f ",
           "uncommitted changes count, unless they were replaced or etcd rejects them");
    ok(facts.cluster_id == 0xc1 && facts.member_id == 1 && facts.last_term == 4 &&
           facts.last_index == 18,
       "the ids and the end of the log are found");
    is_i64(etcd_maker_convert(path, nullptr, nullptr, &err), 0, "the minimal database is valid");

    what.hard_state.commit = 19;
    must(wal_write(path, nullptr, &what, &err) == 0);
    refused("member/wal", "entry 19 was committed, but the log ends at 18");
    for (size_t i = 0; i < COUNT; i++)
        buf_release(&data[i]);
    buf_release(&text);
}

static void put_v2(struct buf *b, const char *key, const char *json)
{
    protobuf_encode(&disk_v2_request_message,
                    &(struct disk_v2_request){slice_str("PUT"), slice_str(key), slice_str(json)},
                    b);
}

static void publish(struct buf *b, uint64_t id, const char *attributes)
{
    wal_write_request(b, nullptr, DISK_MEMBER_ATTRIBUTES, &disk_publication_message,
                      &(struct disk_publication){id, slice_str(attributes)});
}

static void test_attributes(void)
{
    enum { COUNT = 10, SNAPSHOT = 10 };
    static const struct etcd_dir_member members[] = {
        {1, false, "http://a", "one", "http://snapshot"},
        {2, false, "http://b", "two", "http://snapshot"},
        {3, false, "http://c", "three", "http://snapshot"},
        {.id = 4, .url = "http://d"},
        {.id = 0xf00, .url = "http://f"}};
    struct wal_write_entry entries[COUNT];
    struct buf data[COUNT], text;
    struct etcd_dir_facts facts;
    for (size_t i = 0; i < COUNT; i++)
        buf_init(&data[i], 1024);
    put_v2(&data[0], "/0/members/1/attributes", "{\"clientURLs\":[\"http://before\"]}");
    put_v2(&data[2], "/0/members/2/attributes", "{\"clientURLs\":[\"http://former\"]}");
    put_v2(&data[3], "/0/members/2/attributes",
           "{\"name\":\"t o\",\"clientURLs\":[\"http://v\",\"http://w\"]}");
    put_v2(&data[4], "/0/members/3/attributes", "{\"name\":\"bare\"}");
    put_v2(&data[5], "/0/members/3/attributes", "{\"clientURLs\":[\"http://cut\",");
    put_v2(&data[6], "/0/members/attributes", "{\"clientURLs\":[\"http://nobody\"]}");
    put_v2(&data[7], "/0/members/4/raftAttributes", "{\"clientURLs\":[\"http://other\"]}");
    publish(&data[8], 0xf00, "\n\004last\022\010http://x\022\010http://y");
    publish(&data[9], 0xf00, "\022\010http://z\022\010cut");
    for (size_t i = 0; i < COUNT; i++)
        entries[i] = (struct wal_write_entry){1, SNAPSHOT - 1 + i,
                                              slice_of(data[i].data, data[i].len), false};
    const struct wal_write_dir what = {
        0xc1, 1, members, 5, {SNAPSHOT, 1}, entries, .entry_count = COUNT};
    etcd_maker_remove(path);
    must(wal_write(path, nullptr, &what, &err) == 0 && read_facts(&facts) == 0);
    buf_init(&text, 1024);
    for (uint32_t i = 0; i < facts.member_count; i++)
        buf_printf(&text, "%s=%s ", facts.members[i].name, facts.members[i].client_urls);
    is_str(
        (const char *)text.data,
        "one=http://snapshot t o=http://v,http://w three=http://snapshot = last=http://x,http://y ",
        "a member has its latest name and valid client URLs from the snapshot or the WAL");
    for (size_t i = 0; i < COUNT; i++)
        buf_release(&data[i]);
    buf_release(&text);
}

static void test_databases(void)
{
    struct etcd_image_facts facts;
    struct buf db;
    etcd_maker_write(maker, path, ENTRIES, true);
    must(unlink(full(LAST)) == 0);
    is_u64(last_index(), MAKER_SNAPSHOT + ENTRIES, "a database may be ahead of the WAL");

    etcd_maker_write(maker, path, 0, true);
    etcd_maker_load(path, DB, &db);
    etcd_maker_save(path, "member/snap/0000000000000003.snap.db", slice_of(db.data, db.len));
    uint8_t *index = memmem(db.data, db.len, "consistent_index", 16);
    must(index);
    be64enc(index + 16, MAKER_SNAPSHOT - 1);
    save(DB, &db);
    ok(etcd_maker_convert(path, nullptr, &facts, &err) == 0 && facts.replayed == ENTRIES,
       "a received database replaces one that is older than the snapshot");
    must(unlink(full("member/snap/0000000000000003.snap.db")) == 0);
    refused(DB, "there is no 0000000000000003.snap.db");
    buf_release(&db);
}

/* ---- torn ends and damage ---- */

/* Returns the offset of the frame that has this offset, and counts the entries before it. */
static size_t frame_at(const struct buf *wal, size_t offset, uint64_t *entries)
{
    for (size_t at = 0;;) {
        size_t next = at + 8 + ((le64dec(wal->data + at) & UINT32_MAX) + 7) / 8 * 8;
        if (next > offset)
            return at;
        *entries += wal->data[at + 9] == DISK_ENTRY;
        at = next;
    }
}

static void test_torn_ends(void)
{
    struct buf wal, torn;
    bool right = true;
    etcd_maker_load(path, LAST, &wal);
    buf_init(&torn, wal.len + PAGE);
    for (size_t cut = 512; cut + 8 < wal.len; cut += 512) {
        uint64_t index = MAKER_SNAPSHOT + 128;
        size_t frame = frame_at(&wal, cut, &index);
        if (cut - frame >= 8 + (le64dec(wal.data + frame) & UINT32_MAX))
            continue;
        buf_clear(&torn);
        buf_append(&torn, wal.data, cut);
        save(LAST, &torn);
        right &= last_index() == index;
        while (buf_append_byte(&torn, 0) == 0)
            continue;
        save(LAST, &torn);
        right &= last_index() == index;
    }
    ok(right, "the log ends before a record that is cut short or lacks sectors");
    save(LAST, &wal);
    buf_release(&torn);
    buf_release(&wal);
}

static void flip(const char *name, size_t offset, uint8_t bits)
{
    struct buf b;
    etcd_maker_load(path, name, &b);
    must(offset < b.len);
    b.data[offset] ^= bits;
    save(name, &b);
    buf_release(&b);
}

/* Returns the offset of the last text like this one. */
static size_t find(const char *name, const char *text)
{
    struct buf b;
    etcd_maker_load(path, name, &b);
    size_t at = b.len - strlen(text);
    for (; memcmp(b.data + at, text, strlen(text)) != 0; at--)
        must(at > 0);
    buf_release(&b);
    return at;
}

static void test_damaged_wal(void)
{
    struct buf wal;
    uint64_t entries = 0;
    flip(FIRST, find(FIRST, "key/"), 1);
    refused(FIRST, "has a wrong checksum");
    etcd_maker_load(path, LAST, &wal);
    flip(LAST, frame_at(&wal, 200, &entries) + 4, 1);
    refused(LAST, "has a wrong length");
    buf_release(&wal);
    etcd_maker_load(path, SECOND, &wal);
    must(truncate(full(SECOND), (off_t)frame_at(&wal, wal.len / 2, &entries)) == 0);
    refused(LAST, "does not continue the previous segment");
    buf_release(&wal);
    must(truncate(full(LAST), 0) == 0);
    refused(LAST, "is missing");
    must(unlink(full(SECOND)) == 0);
    refused("member/wal", "the segment after 0000000000000000-0000000000000000.wal is missing");
    flip(SNAP, find(SNAP, "one:"), 1);
    refused(SNAP, "has a wrong checksum");
    must(unlink(full(SNAP)) == 0);
    refused("member/wal", "no segment or snapshot has the entries 1 to 3");
    etcd_maker_remove(full("member/wal"));
    refused(DB, "--wal-dir");
}

static void test_damaged_database(void)
{
    flip(DB, 40, 1);
    is_i64(etcd_maker_convert(path, nullptr, nullptr, &err), 0, "one meta page may be torn");
    flip(DB, PAGE + 40, 1);
    refused(DB, "neither of its meta pages is valid");
    must(truncate(full(DB), (off_t)3 * PAGE) == 0);
    refused(DB, "but has only 3");
    must(unlink(full(DB)) == 0);
    refused(DB, "is missing");
    flip(DB, find(DB, "lease"), 1);
    refused(DB, "have no bucket \"mease\"");
    size_t meta = find(DB, "consistent_index") / PAGE * PAGE;
    flip(DB, meta, 1);
    refused(DB, "of the bucket \"meta\" has the number of another page");
    flip(DB, meta + 8, 8);
    refused(DB, "is neither a branch nor a leaf");
    flip(DB, meta + 16 + 14, 1);
    refused(DB, "has an element with a wrong offset or length");
    flip(DB, find(DB, "key/") - 1, 0x40);
    refused(DB, "is malformed");
}

/* bbolt has no checksums, so a changed byte may go unnoticed, but it must never give pages that do not fit. */
static void test_random_damage(void)
{
    unsigned refusals = 0;
    bool named = true;
    struct buf db;
    etcd_maker_load(path, DB, &db);
    for (int i = 0; i < 100; i++) {
        size_t offset =
            prng_below(&prng, db.len / PAGE) * PAGE + prng_below(&prng, i % 2 ? 64 : PAGE);
        struct kv_rig rig;
        flip(DB, offset, (uint8_t)(1 << prng_below(&prng, 8)));
        etcd_maker_standby(&rig);
        if (etcd_maker_convert(path, &rig, nullptr, &err) != 0) {
            named &= (err.code == ERR_CORRUPT || err.code == ERR_TOO_LARGE) && strstr(err.text, DB);
            refusals++;
        }
        kv_rig_release(&rig);
        save(DB, &db);
    }
    ok(named && refusals > 0, "random damage is refused by name, or gives valid pages");
    buf_release(&db);
}

/* ---- locks, the fingerprint, and cancelling ---- */

static void test_locks(void)
{
    struct flock lock = {.l_type = F_WRLCK};
    struct etcd_dir_facts facts;
    struct etcd_dir *d;
    int db = open(full(DB), O_RDWR), wal = open(full(LAST), O_RDWR);
    must(db >= 0 && wal >= 0 && etcd_dir_open(path, nullptr, &d, &err) == 0);
    ok(flock(db, LOCK_EX | LOCK_NB) != 0 && fcntl(wal, F_OFD_SETLK, &lock) != 0,
       "etcd gets neither of its locks while the directory is open");
    etcd_dir_close(d);
    must(flock(db, LOCK_EX | LOCK_NB) == 0);
    is_i64(read_facts(&facts), ERR_LOCKED, "etcd's lock of the database is heeded");
    close(db);
    must(fcntl(wal, F_OFD_SETLK, &lock) == 0);
    is_i64(read_facts(&facts), ERR_LOCKED, "and that of the WAL");
    is_i64(etcd_dir_open_unlocked(path, nullptr, &d, &err), 0, "but not by a check");
    close(wal);

    const bool cancelled = true;
    struct etcd_image *image;
    struct etcd_image_options o = {path, MAKER_SNAPSHOT + ENTRIES, .cancelled = &cancelled};
    is_i64(etcd_image_build(d, &o, &image, &err), ERR_SHUTTING_DOWN, "a build can be cancelled");
    o.index = MAKER_SNAPSHOT;
    is_i64(etcd_image_build(d, &o, &image, &err), ERR_CONFLICT,
           "an image cannot undo the database");
    etcd_dir_close(d);
}

static uint64_t fingerprint(void)
{
    uint64_t print;
    must(etcd_dir_fingerprint(path, nullptr, &print, &err) == 0);
    return print;
}

static void test_fingerprint(void)
{
    struct etcd_dir_facts facts;
    uint64_t first = fingerprint();
    etcd_maker_write(maker, path, 100, false);
    ok(first != 0 && fingerprint() == first, "a copy has the same fingerprint");
    etcd_maker_write(maker, path, 101, false);
    ok(fingerprint() != first, "a flush changes it");
    etcd_maker_entry(maker);
    etcd_maker_write(maker, path, 100, false);
    ok(fingerprint() != first, "so does an entry");
    etcd_maker_save(path, DB, slice_str("damaged"));
    ok(fingerprint() != 0, "a damaged directory has one");
    etcd_maker_remove(path);
    is_u64(fingerprint(), 0, "a missing directory has none");
    is_i64(read_facts(&facts), ERR_NOT_FOUND, "and cannot be opened");
}

int main(void)
{
    path = store_fresh_path("etcd");
    maker = etcd_maker_new();
    prng_seed(&prng, 65); /* the cases below rely on the shape of these files */
    while (maker->count < ENTRIES)
        etcd_maker_random(maker, &prng);
    prng_seed(&prng, test_seed());
    test_members();
    test_attributes();
    test_databases();
    test_torn_ends();
    test_damaged_wal();
    test_damaged_database();
    test_random_damage();
    test_locks();
    test_fingerprint();
    etcd_maker_free(maker);
    return done();
}
