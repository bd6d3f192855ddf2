/*
 * Damages log entries that the state of a stopped member has, or one bit in the WAL of a killed member. That costs no
 * information, so the member must start with its id and its vote in every mode of healing, whatever the others do. To the
 * other checks, its log is intact.
 */
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/check/nodes/fault/faults_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/store/log/log_repair.h"
#include "lib/store/log/log_segments.h"
#include "lib/store/sqlite/wal_scan.h"
#include "lib/store/sqlite/wal_seal.h"

#define IN_SEGMENT "damage: a segment that the state covers"
#define IN_ROW     "damage: a row of raft.db that the state covers"

/* What the files of a member say. Each is 0 if there is no such thing. */
struct covered {
    uint64_t segment;
    raft_index row;
};

void old_entries_register(void)
{
    coverage_add_to(LAYOUT_HEALING, IN_SEGMENT);
    coverage_add_to(LAYOUT_HEALING, IN_ROW);
}

static bool has_file(const struct node *n, const char *name)
{
    return access(text("%s/%s", node_directory(n), name), F_OK) == 0;
}

/* Returns 0 if the state has not been closed in order. */
static raft_index applied_of(const struct node *n, uint64_t generation)
{
    const char *name = text("kv.%" PRIu64 ".db", generation);
    struct sq_meta meta = {};
    sqlite3 *db = nullptr;
    uint64_t applied = 0;
    if (!has_file(n, text("%s-wal", name)) &&
        sq_open_unsummed(text("%s/%s", node_directory(n), name), &db, nullptr) == 0 &&
        sq_meta_open(&meta, db, nullptr) == 0)
        (void)sq_meta_u64(&meta, "applied_index", &applied, nullptr);
    sq_meta_close(&meta);
    sq_close(db);
    return applied;
}

static struct covered find_covered(struct prng *p, const struct node *n, sqlite3 *log)
{
    struct covered c = {};
    struct log_segments g = {};
    struct sq_meta meta = {};
    uint64_t generation = 0, base = 0;
    int64_t row = 0;
    ASSERT(sq_meta_open(&meta, log, nullptr) == 0 &&
           sq_meta_u64(&meta, "kv_generation", &generation, nullptr) == 0 &&
           sq_meta_u64(&meta, "snapshot_index", &base, nullptr) == 0 &&
           log_segments_load(&g, &meta, base, nullptr) == 0);
    const raft_index applied = applied_of(n, generation), first = log_segments_newest(&g)->first;
    for (size_t i = 0; i < g.count; i++)
        if (g.list[i + 1].first - 1 <= applied && one_in(p, (unsigned)i + 1))
            c.segment = g.list[i].id;
    base = base + 1 > first ? base : first - 1;
    if (applied > base)
        ASSERT(sq_integer(log,
                          text("SELECT min(idx) FROM log WHERE idx>%" PRIu64 " AND idx<=%" PRIu64,
                               base + prng_below(p, applied - base), applied),
                          &row, nullptr) == 0);
    c.row = (raft_index)row;
    sq_meta_close(&meta);
    log_segments_release(&g);
    return c;
}

static void spoil_segment(struct prng *p, const struct node *n, uint64_t id)
{
    const char *path = text("%s/raft.db-segment-%" PRIu64, node_directory(n), id);
    const uint64_t how = prng_below(p, 3);
    if (how == 0)
        os_disk_spoil(n->host, path, 0);
    else if (how == 1)
        os_disk_erase(path);
    else
        ASSERT(truncate(path, 0) == 0);
    tell("fault", "%s is %s", path, how == 0 ? "unreadable" : how == 1 ? "deleted" : "empty");
    reach(IN_SEGMENT);
}

/* Each checksum covers the term, and a run repeats it. */
static void spoil_row(sqlite3 *log, raft_index row)
{
    ASSERT(sq_exec(log, text("UPDATE log SET term=0 WHERE idx=%" PRIu64, row), nullptr) == 0);
    tell("fault", "%s: row %" PRIu64 " is wrong", sqlite3_db_filename(log, "main"), row);
    reach(IN_ROW);
}

/* The checksums identify a low bit of a word that lies amid a page. */
static bool spoil_wal(struct prng *p, const struct node *n)
{
    const char *path = text("%s/raft.db-wal", node_directory(n));
    struct data_dir dir = {.fd = open(node_directory(n), O_RDONLY | O_DIRECTORY)};
    const uint32_t page_bytes = log_file_page_bytes(&dir, "raft.db");
    struct wal_scan scan;
    uint8_t byte;
    close(dir.fd);
    if (wal_scan(path, page_bytes, &scan, nullptr) != 0 || scan.committed == 0 || scan.torn)
        return false;
    const uint64_t frame = prng_below(p, scan.committed);
    const off_t at =
        (off_t)(WAL_HEADER_BYTES + frame * (WAL_FRAME_HEADER_BYTES + page_bytes) + page_bytes / 2);
    const int fd = open(path, O_RDWR);
    ASSERT(pread(fd, &byte, 1, at) == 1);
    byte ^= 1;
    ASSERT(pwrite(fd, &byte, 1, at) == 1);
    close(fd);
    tell("fault", "%s: frame %" PRIu64 " has a flipped bit", path, frame + 1);
    return true;
}

bool old_entries_spoil(struct prng *p, const struct node *n)
{
    sqlite3 *log = nullptr;
    if (!has_file(n, "raft.db"))
        return false;
    os_disk_write_back(n->host);
    if (has_file(n, "raft.db-wal"))
        return spoil_wal(p, n);
    ASSERT(sq_open(text("%s/raft.db", node_directory(n)), SQ_WRITE, &log, nullptr) == 0 &&
           sq_exec(log, "PRAGMA synchronous=OFF; PRAGMA journal_mode=MEMORY", nullptr) == 0);
    const struct covered c = find_covered(p, n, log);
    if (c.segment > 0)
        spoil_segment(p, n, c.segment);
    else if (c.row > 0)
        spoil_row(log, c.row);
    sq_close(log);
    return c.segment > 0 || c.row > 0;
}

WRAP(int, log_correct_wals, struct data_dir *dir, struct err *err)
{
    int code = real_log_correct_wals(dir, err);
    damage_of(node_current())->of_old_entries &= code != 0;
    return code;
}

WRAP(int, log_drop_damage, struct data_dir *dir, const char *name, raft_index *base,
     struct err *err)
{
    const struct node *n = node_current();
    aims_pass(AIM_REPAIR);
    int code = real_log_drop_damage(dir, name, base, err);
    if (code == ERR_CORRUPT && damage_of(n)->of_old_entries)
        violated(PROMISE_HEALING, ALL_KEYS, "%s cannot drop entries that its state has: %s",
                 n->host->name, err->text);
    damage_of(n)->of_old_entries &= code != 0;
    return code;
}
