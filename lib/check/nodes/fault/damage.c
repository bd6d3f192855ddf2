/*
 * Damages the files of a member. If the operator has to repair that (remedies.c), a cluster has at most one damaged
 * member, and only if it has a majority without it. healing.c decides in the other runs.
 */
#include <dirent.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/program.h"
#include "lib/check/nodes/etcd/conversion_internal.h"
#include "lib/store/repair/repair_record.h"
#include "lib/store/sqlite/page_sum.h"

enum { SECTOR_BYTES = 512, VOTERS_MIN = 3, TRIES = 20, SETTLE_US = 50000, AT_LOG_VERSION = 60 };

static struct damage damages[NODES_MAX];
static unsigned departures[CLUSTERS_MAX];

struct damage *damage_of(const struct node *n)
{
    return &damages[n - world.nodes];
}

/* ---- which member ---- */

bool cluster_is_damaged(const struct cluster *c)
{
    EACH_NODE(n)
        if (n->cluster == c && damage_of(n)->present)
            return true;
    return false;
}

bool cluster_has_diverged(const struct cluster *c)
{
    EACH_NODE(n)
        if (n->cluster == c && damage_of(n)->diverged)
            return true;
    return false;
}

void damage_expect_departures(const struct cluster *c, int more)
{
    departures[c->number] += (unsigned)more;
}

static unsigned lasting_voters(const struct node *victim)
{
    const struct commit *x = cluster_latest(victim->cluster);
    const struct membership *m = x ? x->after->members : nullptr;
    unsigned voters = 0;
    if (!x && world.plan.layout == LAYOUT_CONVERSION)
        return world.plan.members;
    if (!m || m->configuration.joint || !membership_by_id(m, raft_states_id(victim)))
        return 0;
    for (uint32_t i = 0; i < m->configuration.count; i++)
        voters += (m->configuration.members[i].flags & RAFT_VOTER) != 0;
    return voters;
}

static bool may_be_damaged(const struct node *n)
{
    return !n->retired && raft_states_id(n) != 0 && !damage_of(n)->of_old_entries &&
           (world.plan.unattended ? healing_allows(n, false) : !cluster_is_damaged(n->cluster)) &&
           lasting_voters(n) >= VOTERS_MIN + departures[n->cluster->number];
}

/* ---- which file ---- */

struct file {
    const char *path;
    uint8_t *data;
    size_t len;
};

static unsigned weight_of_file(const char *name)
{
    if (strstr(name, "ballast") || strstr(name, "-shm"))
        return 0;
    if (strstr(name, SUM_LIST_SUFFIX))
        return 2;
    return strncmp(name, "kv.", 3) == 0 || strcmp(name, "raft.db-wal") == 0 ? 8
           : strcmp(name, "raft.db") == 0                                   ? 5
           : strstr(name, ".db") && !strstr(name, "-end")                   ? 2
                                                                            : 1;
}

static void draw_from(struct prng *p, const char *directory, const char **chosen, unsigned *sum)
{
    struct dirent **entries;
    int count = scandir(directory, &entries, nullptr, alphasort);
    for (int i = 0; i < count; i++) {
        const char *path = text("%s/%s", directory, entries[i]->d_name);
        unsigned weight = weight_of_file(entries[i]->d_name);
        struct stat st;
        if (weight > 0 && stat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_size > 0 &&
            prng_below(p, *sum += weight) < weight)
            *chosen = path;
        free(entries[i]);
    }
    if (count >= 0)
        free(entries);
}

/* A file that is missing has no bytes. */
static struct file read_file(const char *path)
{
    struct file f = {.path = path};
    struct stat st;
    int fd = path ? open(path, O_RDONLY) : -1;
    if (fd < 0)
        return f;
    ASSERT(fstat(fd, &st) == 0);
    f.len = (size_t)st.st_size;
    f.data = mem_zalloc(f.len + PAGE_BYTES);
    ASSERT(pread(fd, f.data, f.len, 0) == st.st_size);
    close(fd);
    return f;
}

static struct file draw_file(struct prng *p, const struct node *n)
{
    const char *path = nullptr;
    unsigned sum = 0;
    draw_from(p, node_directory(n), &path, &sum);
    if (world.plan.etcd && !world.plan.unattended) /* only an operator can mend these */
        draw_from(p, text("%s/proxy", n->host->directory), &path, &sum);
    return read_file(path);
}

/* ---- which bytes ---- */

/* Most bytes of a small database are unused zeros. */
static size_t draw_offset(struct prng *p, const struct file *f)
{
    size_t at = prng_below(p, f->len);
    for (int i = 0; i < TRIES && f->data[at] == 0; i++)
        at = prng_below(p, f->len);
    return at;
}

static size_t draw_sector(struct prng *p, const struct file *f)
{
    return draw_offset(p, f) / SECTOR_BYTES * SECTOR_BYTES;
}

static const char *overwrite(const struct file *f, size_t at, const uint8_t *data, size_t len)
{
    int fd = open(f->path, O_WRONLY);
    len = len < f->len - at ? len : f->len - at;
    ASSERT(fd >= 0 && pwrite(fd, data, len, (off_t)at) == (ssize_t)len);
    close(fd);
    return text("%zu bytes at %zu", len, at);
}

static bool differs(const struct file *now, const struct file *before, size_t at, size_t len)
{
    return memcmp(now->data + at, before->data + at, len) != 0;
}

static bool is_state_file(const char *path)
{
    const char *name = strrchr(path, '/') + 1;
    return strncmp(name, "kv.", 3) == 0 && !strstr(name, "-wal") && !strstr(name, SUM_LIST_SUFFIX);
}

static bool is_log_file(const char *path)
{
    return strstr(path, "/raft.") != nullptr;
}

/* With `wanted` NULL, any file will do. */
static struct file prefer_file(struct prng *p, const struct node *n,
                               bool (*wanted)(const char *path))
{
    struct file f = draw_file(p, n);
    for (int i = 0; i < TRIES && f.path && wanted && !wanted(f.path); i++) {
        mem_free(f.data);
        f = draw_file(p, n);
    }
    return f;
}

static bool is_listed(const struct file *list, size_t page)
{
    enum { SECTOR_SUMS = 126 };
    static const uint8_t unknown[4];
    size_t at = page / SECTOR_SUMS * SECTOR_BYTES + page % SECTOR_SUMS * sizeof(unknown);
    return at < list->len && memcmp(list->data + at, unknown, sizeof(unknown)) != 0;
}

static bool loses_page(const struct file *now, const struct file *before, size_t at, size_t len)
{
    size_t page = at / PAGE_BYTES * PAGE_BYTES;
    return !differs(now, before, page, at - page) &&
           !differs(now, before, at + len, page + PAGE_BYTES - at - len);
}

/* Simulates a lost write, by putting back the earlier contents of one sector. A sector has
 * SECTOR_BYTES or PAGE_BYTES. A page of kv.db that is wholly an earlier version of itself has a
 * valid checksum, and only the sum list reveals it; see raftkv-limits(7). */
static const char *lose_write(struct prng *p, const struct file *now, const struct file *before)
{
    struct file list = read_file(text("%s" SUM_LIST_SUFFIX, now->path));
    bool needs_list = is_state_file(now->path);
    size_t chosen = 0, len = one_in(p, 3) || (needs_list && !list.len) ? SECTOR_BYTES : PAGE_BYTES;
    unsigned count = 0;
    for (size_t at = 0; at < now->len && at < before->len; at += len)
        if (differs(now, before, at, len) &&
            (!needs_list || is_listed(&list, at / PAGE_BYTES) ||
             !loses_page(now, before, at, len)) &&
            one_in(p, ++count))
            chosen = at;
    mem_free(list.data);
    if (count > 0 && needs_list && len == PAGE_BYTES)
        reach("damage: a page of kv.db is an earlier version");
    return count > 0 ? overwrite(now, chosen, before->data + chosen, len) : nullptr;
}

/* Returns a description. A lost write that finds no changed sector leaves zeros instead. */
static const char *spoil(struct prng *p, enum damage_kind kind, const struct file *f,
                         const struct file *before)
{
    static const uint8_t zeros[PAGE_BYTES];
    size_t at = kind == DAMAGE_BIT || one_in(p, 4) ? draw_offset(p, f) : draw_sector(p, f);
    const char *lost = kind == DAMAGE_LOST ? lose_write(p, f, before) : nullptr;
    if (lost)
        return lost;
    if (kind == DAMAGE_BIT) {
        /* A log with a higher version passes for that of a later release, which no node gives up. */
        if (world.plan.unattended && is_log_file(f->path) && at / 4 == AT_LOG_VERSION / 4)
            at = 0;
        uint8_t byte = f->data[at] ^ (uint8_t)(1U << prng_below(p, 8));
        return overwrite(f, at, &byte, 1);
    }
    if (kind == DAMAGE_CUT) {
        at = one_in(p, 6) ? 0 : at;
        ASSERT(truncate(f->path, (off_t)at) == 0);
        return text("%zu of %zu bytes remain", at, f->len);
    }
    if (kind == DAMAGE_DELETED) {
        os_disk_erase(f->path);
        return "deleted";
    }
    size_t len = ONE_OF(p, SECTOR_BYTES, sizeof(zeros)), from = draw_offset(p, f) / len * len;
    if (kind != DAMAGE_MISDIRECTED)
        return overwrite(f, at / len * len, zeros, len);
    return overwrite(f, at / len * len, f->data + from, len < f->len - from ? len : f->len - from);
}

static const char *make_unreadable(struct prng *p, const struct node *n, const struct file *f)
{
    const size_t at = one_in(p, 4) ? 0 : draw_offset(p, f);
    os_disk_spoil(n->host, f->path, at);
    return text("byte %zu is in an unreadable sector", at);
}

/* ---- the fault ---- */

void damage_forget_member(struct node *n)
{
    struct damage *d = damage_of(n);
    raft_states_forget(n);
    d->wipes++;
    d->replaced = world.plan.unattended;
    d->diverges = d->disputed || d->flushes_wrongly;
    d->quarantined = d->generation = 0;
    n->applied = 0;
}

void damage_erase(struct node *n)
{
    os_disk_write_back(n->host);
    os_disk_erase(n->host->directory);
    damage_forget_member(n);
}

/* A node that has founded its cluster alone would found another one. */
static void wipe(struct node *n, uint64_t until)
{
    node_kill(n, until);
    damage_erase(n);
    damage_of(n)->found = !world.plan.unattended;
    if (!n->start[0])
        n->start[0] = "--waiting";
}

/* raftkv-etcd refuses a wiped member only if the others know that it has run; see lib/member/etcd/README.md. */
static bool wipe_is_noticed(const struct node *victim)
{
    const struct cluster *c = victim->cluster;
    const struct commit *claim = nullptr;
    for (size_t i = c->commit_count; i-- > 0;) {
        const struct member_address *a =
            membership_by_id(c->commits[i]->after->members, raft_states_id(victim));
        if (!a || membership_unclaimed(a))
            break;
        claim = c->commits[i];
    }
    EACH_NODE(n)
        if (!claim || (!n->retired && n->applied < claim->index))
            return false;
    return true;
}

/* Only raft.db-end shows that the log has lost its end, and a power loss may set that file back; see raftkv-limits(7). */
static bool is_noticeable(const struct node *n, enum damage_kind kind, const char *path)
{
    const char *name = strrchr(path, '/') + 1;
    bool is_wal = strcmp(name, "raft.db-wal") == 0, lost_power = damage_of(n)->lost_power;
    if (kind == DAMAGE_LOST && (is_wal || strcmp(name, "raft.db") == 0))
        return !lost_power && !node_runs(n);
    return !is_wal || !lost_power || kind == DAMAGE_BIT || kind == DAMAGE_WIPE ||
           kind == DAMAGE_UNREADABLE;
}

/* Returns whether the node can still be damaged. */
static bool bring_down(struct node *n, bool in_order, uint64_t until)
{
    if (in_order) {
        node_stop(n, until);
        os_wait(n->process, until);
    } else {
        node_kill(n, until);
    }
    return may_be_damaged(n);
}

static bool hits_log(enum damage_kind kind, const char *path)
{
    return kind == DAMAGE_WIPE || is_log_file(path);
}

/* While a snapshot is being installed, the loss of the former state makes the log look like an older copy. */
static bool discredits_log(const struct node *n, enum damage_kind kind, const char *path)
{
    if ((kind != DAMAGE_DELETED && kind != DAMAGE_CUT) || !is_state_file(path))
        return false;
    const uint64_t generation = strtoull(strrchr(path, '/') + strlen("/kv."), nullptr, 10);
    return access(text("%s/kv.%" PRIu64 ".db", node_directory(n), generation + 1), F_OK) == 0;
}

/* A node takes a damaged lock file for a user's, and leaves it to the operator. Without its repair record, it forgets
 * its quarantine. */
static bool can_heal(const struct node *n, enum damage_kind kind, const char *path)
{
    if ((kind != DAMAGE_WIPE && strstr(path, "/lock")) || discredits_log(n, kind, path))
        return false;
    return hits_log(kind, path) ? strcmp(world.plan.heal, "all") == 0 && healing_allows(n, true)
                                : !damage_of(n)->diverges || !strstr(path, REPAIR_RECORD_NAME);
}

/* A file without a generation, such as a state that is being received, may become any later one. */
static void note_damage(const struct node *n, enum damage_kind kind, const char *path)
{
    struct damage *d = damage_of(n);
    const char *name = strrchr(path, '/') + 1;
    uint64_t generation = strncmp(name, "kv.", 3) == 0 ? strtoull(name + 3, nullptr, 10) : 0;
    generation = generation > 0 ? generation : UINT64_MAX;
    d->generation = d->present && d->generation > generation ? d->generation : generation;
    d->present = true;
    d->of_log |= world.plan.unattended && hits_log(kind, path);
    d->of_record = strstr(path, "/proxy/") != nullptr;
    d->exits = 0;
    d->id = d->replaced ? d->id : raft_states_id(n);
}

static bool strike(struct prng *p, struct node *n, enum damage_kind kind,
                   bool (*wanted)(const char *path), uint64_t until)
{
    struct file before = {};
    if (!may_be_damaged(n) || (kind == DAMAGE_WIPE && world.plan.etcd && !wipe_is_noticed(n)))
        return false;
    /* A checkpoint is rare within the time of a fault, but an orderly stop has one. */
    bool awaits_checkpoint = kind == DAMAGE_LOST && one_in(p, 2);
    if (kind == DAMAGE_LOST) {
        before = prefer_file(p, n, awaits_checkpoint ? is_state_file : wanted);
        os_sleep(SETTLE_US + prng_below(p, until - os_now()));
    }
    if (!may_be_damaged(n) || (node_runs(n) && (awaits_checkpoint || one_in(p, 2)) &&
                               !bring_down(n, awaits_checkpoint || one_in(p, 3), until)))
        return false;
    struct file f = kind == DAMAGE_LOST ? read_file(before.path) : prefer_file(p, n, wanted);
    bool strikes = f.len > 0 && is_noticeable(n, kind, f.path) &&
                   (!world.plan.unattended || can_heal(n, kind, f.path));
    if (strikes) {
        note_damage(n, kind, f.path);
        os_disk_write_back(n->host);
        reach(node_runs(n) ? "damage: the node runs" : "damage: the node is down");
        if (kind == DAMAGE_WIPE)
            wipe(n, until);
        else if (kind == DAMAGE_UNREADABLE)
            tell("fault", "%s: %s", f.path, make_unreadable(p, n, &f));
        else
            tell("fault", "%s: %s", f.path, spoil(p, kind, &f, &before));
    }
    mem_free(f.data);
    mem_free(before.data);
    return strikes;
}

bool damage_strike(struct prng *p, struct node *n, enum damage_kind kind, uint64_t until)
{
    if (!world.plan.unattended || one_in(p, 2))
        return strike(p, n, kind, nullptr, until);
    return strike(p, n, kind, strcmp(world.plan.heal, "all") == 0 ? is_log_file : is_state_file,
                  until);
}

/* Members that are stopped first have no leader when they return. A quarantine is short, so the damage must
 * then show at once. */
bool damage_strike_states(struct prng *p, const struct node *kept, uint64_t until)
{
    const bool urgent = damage_of(kept)->quarantined, stops = urgent || one_in(p, 2);
    unsigned struck = 0;
    EACH_NODE(n) {
        if (n->cluster != kept->cluster || n == kept || !may_be_damaged(n))
            continue;
        if (stops && node_runs(n))
            node_kill(n, until);
        uint64_t kind = urgent ? DAMAGE_DELETED
                               : ONE_OF(p, DAMAGE_BIT, DAMAGE_ZEROS, DAMAGE_CUT, DAMAGE_DELETED);
        struck += strike(p, n, (enum damage_kind)kind, is_state_file, until);
    }
    return struck > 1;
}

/* The state must be sound, and stays so until the member has started. */
bool damage_strike_old_entries(struct prng *p, struct node *n, uint64_t until)
{
    struct damage *d = damage_of(n);
    if (d->present || d->diverges || !may_be_damaged(n) || !bring_down(n, one_in(p, 2), until) ||
        node_runs(n) || d->present || d->diverges || !old_entries_spoil(p, n))
        return false;
    note_damage(n, DAMAGE_OLD_ENTRIES, "/raft.db");
    d->of_log = false;
    d->of_old_entries = true;
    return true;
}

/* ---- its consequences ---- */

#define READ_FAILS "damage: a read meets an unreadable sector"

static void read_failed(void)
{
    reach(READ_FAILS);
}

void damage_register(void)
{
    os_disk_read_failed = read_failed;
    coverage_add_to(LAYOUT_HEALING, READ_FAILS);
    old_entries_register();
    coverage_add("damage: the node runs", true);
    coverage_add("damage: the node is down", true);
    coverage_add("damage: a page of kv.db is an earlier version", false);
    coverage_add("damage: the node exits and names the file", true);
}

/* A record that is missing or has another number looks like an operator's change of the folder member. */
static bool reports_damage(const struct node *n, int status, const char *line)
{
    if (damage_of(n)->of_record && status == err_exit_status(ERR_USAGE))
        return strstr(line, "move member/ and proxy/ away") != nullptr;
    return status == EXIT_INTERNAL && (strstr(line, "raft.db") || strstr(line, "kv.") ||
                                       strstr(line, text("%s/", n->host->directory)));
}

/* A backup cannot tell which of two members has diverged if it has not reached the third. */
bool damage_is_named(const char *line)
{
    EACH_NODE(n)
        if (damage_of(n)->diverged && (strstr(line, text("the state of %s (", n->host->name)) ||
                                       strstr(line, "no majority agrees on the state")))
            return true;
    EACH_NODE(n)
        if (damage_of(n)->present && damage_of(n)->of_record &&
            strstr(line, text("%s/proxy/", n->host->directory)))
            return true;
    return false;
}

/* A wiped node may have been replaced meanwhile, and is then refused by the nodes of its --cluster list. */
bool damage_explains_exit(const struct node *n, int status, const char *last_line)
{
    struct damage *d = damage_of(n);
    if (d->present && d->found && d->wipes > 0 && status == err_exit_status(ERR_LOCKED))
        return true;
    if (!d->present || !reports_damage(n, status, last_line))
        return false;
    reach("damage: the node exits and names the file");
    d->found |= ++d->exits > 1;
    return true;
}
