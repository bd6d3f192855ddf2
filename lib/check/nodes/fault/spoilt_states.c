/*
 * Damages the states of a further cluster after a run has been judged, in two ways that random damage rarely has. Either
 * most states are lost on disks that are over half full, or a client needs a damaged value while a member is down.
 */
#include <fcntl.h>
#include <glob.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/inspection/inspection_internal.h"
#include "lib/check/nodes/inspection/reports_internal.h"
#include "lib/store/sqlite/page_sum.h"

enum { MEMBERS = 3, ROUNDS = 8, ROUND_US = 200000, VALUE_BYTES = 4 * PAGE_BYTES };
/* A member that repairs itself asks the others within this time. */
enum { ACQUAINTANCE_US = 3000000 };

static const struct exchange ready = {"GET /readyz", 200, .waits = true};
static const struct exchange repairing = {"GET /readyz?verbose", 503, "repair", .waits = true};
static const struct exchange put_other = {"PUT /kv/other $S", 200, .waits = true};
static const struct exchange has_paid = {"GET /kv/paid?consistency=stale", 200, "only-here",
                                         .waits = true};
static const struct exchange repaired = {"GET /metrics", 200, "\nraftkv_repairs_total 1\n",
                                         .waits = true};

/* The node stays down until it is released. Its state then has all that it has applied. */
static void stop(struct node *n)
{
    exchanges_close();
    node_hold(n);
    node_stop(n, os_now() + 1);
    os_wait(n->process, OS_NEVER);
    os_disk_write_back(n->host);
}

static bool is_header(const uint8_t *page)
{
    return memcmp(page, "SQLite", strlen("SQLite")) == 0;
}

/* In so small a state, only the large value fills a page. */
static bool is_full(const uint8_t *page)
{
    size_t zeros = 0;
    for (size_t i = 0; i < PAGE_BYTES; i++)
        if (page[i] == 0)
            zeros++;
    return zeros < PAGE_BYTES / 16;
}

/* A member that has started late has taken a snapshot, and so has a later generation. */
static const char *state_path(const struct node *n)
{
    glob_t found;
    ASSERT(glob(text("%s/kv.[0-9]*.db", node_directory(n)), 0, nullptr, &found) == 0);
    const char *path = text("%s", found.gl_pathv[found.gl_pathc - 1]);
    globfree(&found);
    return path;
}

/* Flips a bit in each such page of the state. Returns whether there was one. */
static bool spoil_pages(struct node *n, bool (*wanted)(const uint8_t *page))
{
    const char *path = state_path(n);
    const int fd = open(path, O_RDWR);
    uint8_t page[PAGE_BYTES];
    struct damage *d = damage_of(n);
    ASSERT(fd >= 0);
    for (off_t at = 0; pread(fd, page, sizeof(page), at) == PAGE_BYTES; at += PAGE_BYTES) {
        if (!wanted(page))
            continue;
        page[0] ^= 1;
        ASSERT(pwrite(fd, page, sizeof(page), at) == PAGE_BYTES);
        tell("fault", "%s: the page at %lld has a flipped bit", path, (long long)at);
        d->present = true;
        d->generation = UINT64_MAX;
    }
    close(fd);
    os_disk_write_back(n->host);
    return d->present;
}

static void lose_most_states(struct node *first)
{
    for (struct node *n = first; n < first + MEMBERS; n++)
        stop(n);
    for (struct node *n = first + 1; n < first + MEMBERS; n++)
        damage_of(n)->cramped = spoil_pages(n, is_header);
    /* The two damaged members can repair themselves one after the other only if they know of each
     * other before the intact member starts. */
    for (struct node *n = first + 1; n < first + MEMBERS; n++)
        node_release(n);
    for (struct node *n = first + 1; n < first + MEMBERS; n++)
        rollback_insist(n, &repairing, "does not report its repair");
    os_sleep(ACQUAINTANCE_US);
    node_release(first);
    for (struct node *n = first; n < first + MEMBERS; n++) {
        rollback_insist(n, &ready, "is not repaired, although its damaged state could make room");
        rollback_insist(n, &has_paid, "lacks a write");
        if (n != first)
            rollback_insist(n, &repaired, "has not counted its repair");
    }
}

/* The value has pages of its own, which only a read of it needs. Random letters need several, even if compressed. */
static const char *large_value(struct prng *p)
{
    char *letters = mem_zalloc(VALUE_BYTES + 1);
    for (size_t i = 0; i < VALUE_BYTES; i++)
        letters[i] = (char)('a' + prng_below(p, 26));
    const char *value = text("%s", letters);
    mem_free(letters);
    return value;
}

/* A member that lags behind the other's compacted log would need a snapshot, which a damaged state cannot give. */
static void await_log(const struct node *n, const struct node *stopped)
{
    const uint64_t began = os_now();
    for (; raft_states_last(n, CORE_DURABLE) < raft_states_last(stopped, CORE_APPLIED);
         os_sleep(ROUND_US))
        if (os_now() > patience_from(began))
            violated(PROMISE_HEALING, ALL_KEYS, "%s does not catch up", n->host->name);
}

static void read_damaged_value(struct prng *p, struct node *first)
{
    static const struct exchange fails = {"GET /kv/large?consistency=stale", 503, .waits = true};
    struct node *damaged = first + 1, *absent = first + 2;
    const char *value = large_value(p);
    const struct exchange has_value = {fails.request, 200, value, .waits = true};
    rollback_insist(first, &(struct exchange){text("PUT /kv/large %s", value), 200, .waits = true},
                    "takes no write");
    rollback_insist(damaged, &has_value, "lacks a write");
    stop(damaged);
    if (!spoil_pages(damaged, is_full))
        return;
    await_log(first, damaged);
    stop(absent);
    node_release(damaged);
    rollback_insist(first, &put_other, "takes no write, although a majority has intact logs");
    const unsigned starts = damaged->starts;
    for (int round = 0; round < ROUNDS; round++, os_sleep(ROUND_US)) {
        if (exchange_try(damaged, &fails)) /* an ordinary snapshot may have replaced the state */
            rollback_insist(damaged, &has_value, "does not refuse a read of damaged data");
        rollback_insist(first, &put_other, "takes no write while a read meets damage");
        if (damaged->starts != starts || !node_runs(damaged))
            violated(PROMISE_HEALING, ALL_KEYS, "%s restarts because a read has met damage",
                     damaged->host->name);
    }
    node_release(absent);
    for (const uint64_t began = os_now(); exchange_try(damaged, &repaired);) {
        rollback_insist(first, &put_other, "takes no write during a repair");
        if (os_now() > patience_from(began))
            violated(PROMISE_HEALING, ALL_KEYS, "%s is not repaired", damaged->host->name);
    }
    rollback_insist(damaged, &has_value, "lacks a write after its repair");
}

void spoilt_states_try(void)
{
    struct prng p = random_stream("spoilt states", 0);
    struct node *first = &world.nodes[world.node_count];
    world.rolled_back = true;
    wipes_found(MEMBERS, 0);
    if (!one_in(&p, 3))
        lose_most_states(first);
    else
        read_damaged_value(&p, first);
    exchanges_close();
    EACH_NODE(n)
        node_retire(n);
    os_sleep(OS_S);
}
