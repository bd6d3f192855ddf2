/* The retention and the health over months, on the names of a made-up archive. */
#include <string.h>

#include "lib/archive/retention.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "tests/unit/tap.h"

#define HOUR_MS UINT64_C(3600000)

enum { OBJECTS_MAX = 4096 };

static struct {
    struct object objects[OBJECTS_MAX];
    size_t count;
    uint64_t line, now_ms;
    raft_index index;
} world;
static struct inventory inventory;

static void add(struct object o)
{
    must(world.count < OBJECTS_MAX);
    o.line = o.line ? o.line : world.line;
    o.bytes = 1000;
    world.objects[world.count++] = o;
}

static void add_log(uint64_t duration_ms, uint64_t entries)
{
    add((struct object){.kind = OBJECT_LOG,
                        .index = world.index,
                        .last = world.index + entries,
                        .version = world.index + entries,
                        .earliest_ms = world.now_ms,
                        .latest_ms = world.now_ms + duration_ms});
    world.index += entries;
    world.now_ms += duration_ms;
}

static void add_base(bool finished)
{
    const struct object base = {.index = world.index,
                                .version = world.index,
                                .latest_ms = world.now_ms,
                                .id = world.now_ms * BASE_IDS_PER_MS,
                                .parts = 2};
    add_log(1, 0);
    add(object_part(&base, 1));
    add(object_part(&base, 2));
    if (finished)
        add(base);
}

static void begin(void)
{
    memset(&world, 0, sizeof(world));
    world.line = world.index = 1;
    world.now_ms = 20000 * DAY_MS;
    add_base(true);
}

static bool follows_fork(const struct object *log)
{
    for (const struct object *o = world.objects; o < world.objects + world.count; o++)
        if (o->kind == OBJECT_FORK && o->line == log->line && o->index <= log->last)
            return true;
    return false;
}

static size_t count_logs_after_forks(void)
{
    size_t count = 0;
    for (const struct object *o = world.objects; o < world.objects + world.count; o++)
        if (o->kind == OBJECT_LOG && follows_fork(o))
            count++;
    return count;
}

static void list(void)
{
    char name[BUCKET_NAME_BYTES];
    inventory_release(&inventory);
    for (size_t i = 0; i < world.count; i++)
        must(inventory_add(&inventory, object_name(&world.objects[i], name), world.objects[i].bytes,
                           nullptr) == 0);
    inventory_finish(&inventory);
    must(inventory.objects.count == world.count - count_logs_after_forks());
}

static void delete_object(const struct object *o)
{
    for (size_t i = 0; i < world.count; i++)
        if (object_compare(&world.objects[i], o) == 0)
            world.objects[i] = world.objects[--world.count];
}

static struct branch branch(void)
{
    return (struct branch){.line = world.line};
}

static int judge(void)
{
    list();
    const struct object border = branch_border(&inventory, branch(), nullptr);
    return branch_judge(&inventory, branch(), &border, &(struct err){});
}

/* The archiver is killed after `deletions`. */
static void expire(struct retention policy, uint64_t deletions)
{
    list();
    const struct retention_request q = {branch(), policy,
                                        branch_border(&inventory, branch(), nullptr),
                                        world.now_ms - 1, 12 * HOUR_MS};
    const struct retention_plan plan = retention_decide(&inventory, &q);
    add(plan.border);
    for (size_t i = 0; i < inventory.objects.count && deletions > 0; i++)
        if (!plan.kept[i]) {
            delete_object(&inventory.objects.at[i]);
            deletions--;
        }
    mem_free(plan.kept);
    list();
}

static void run_days(unsigned days)
{
    for (unsigned i = 0; i < 2 * days; i++) {
        add_log(12 * HOUR_MS, 10);
        add_base(true);
        expire((struct retention){DAY_MS, 30}, UINT64_MAX);
    }
}

static void test_defaults(void)
{
    begin();
    run_days(50);
    is_u64(inventory.lines->bases.count, 31,
           "30 daily bases stay, and the one within the last day");
    is_u64(inventory.lines->bases.at->latest_ms / HOUR_MS, UINT64_C(20021) * 24,
           "a daily base is the first of its day");
    add_base(false);
    expire((struct retention){DAY_MS, 30}, UINT64_MAX);
    is_u64(inventory.lines->parts.count, 64, "the parts of an unfinished base stay at first");
    run_days(2);
    is_u64(inventory.lines->parts.count, 62, "and go after a day");

    add_log(HOUR_MS, 5);
    const raft_index end = world.index;
    world.line++;
    world.index = 1;
    add_base(true);
    run_days(29);
    is_u64(inventory.lines->windows[inventory.lines->window_count - 1].last, end,
           "the end of a line can be restored for 30 days");
    run_days(2);
    is_u64(inventory.lines->number, 2, "and then the line is gone");
}

static void test_losses(void)
{
    unsigned unnoticed = 0;
    begin();
    run_days(4);
    must(judge() == 0);
    const size_t count = world.count;
    for (size_t i = 0; i < count; i++) {
        const struct object o = world.objects[i];
        /* A log object without entries only says that time has passed. */
        if (o.kind >= OBJECT_TERM || (o.kind == OBJECT_LOG && o.last == o.index))
            continue;
        world.objects[i].bytes = 0;
        unnoticed += judge() == 0;
        world.objects[i] = world.objects[--world.count];
        unnoticed += judge() == 0 && o.kind != OBJECT_BASE;
        world.objects[world.count++] = world.objects[i];
        world.objects[i] = o;
    }
    is_u64(unnoticed, 0,
           "each object that is empty, and each part or log that is missing, is noticed");

    list();
    delete_object(inventory.lines->bases.at);
    is_i64(judge(), ERR_CORRUPT, "so is a missing daily base");
    run_days(3);
    is_i64(judge(), ERR_CORRUPT, "and the retention does not hide that");
    struct object border = branch_border(&inventory, branch(), nullptr);
    must(branch_next_border(&inventory, branch(), &border));
    add(border);
    is_i64(judge(), 0, "until the loss is accepted");

    world.line++;
    world.index += 100;
    add_base(true);
    is_i64(judge(), ERR_COMPACTED, "a gap between two lines is not healthy");
    run_days(2);
    is_i64(judge(), 0, "until it has left the period");
}

static void test_forks(void)
{
    begin();
    run_days(1);
    struct object border = branch_border(&inventory, branch(), nullptr);
    add((struct object){.kind = OBJECT_FORK, .index = world.index + 1, .id = border.id});
    border.id++;
    add(border);
    is_i64(judge(), ERR_CORRUPT,
           "the other cluster's archiver does not hide a fork with its border");
    must(branch_next_border(&inventory, branch(), &border));
    add(border);
    is_i64(judge(), 0, "an operator can accept the fork");
    add((struct object){.kind = OBJECT_FORK, .index = world.index + 2, .id = border.id});
    is_i64(judge(), ERR_CORRUPT, "and a later one is reported again");
}

static void test_fork_before_border(void)
{
    for (raft_index index = 1; index <= 2; index++) { /* without and with a base before the fork */
        begin();
        run_days(4);
        struct object border = branch_border(&inventory, branch(), nullptr);
        add((struct object){.kind = OBJECT_FORK, .index = index, .id = border.id});
        is_i64(judge(), ERR_CORRUPT, "a fork before the border is reported");
        must(branch_next_border(&inventory, branch(), &border));
        add(border);
        is_i64(judge(), 0, "and can be accepted");
    }
}

static void test_fork_before_gap(void)
{
    begin();
    run_days(1);
    const struct object border = branch_border(&inventory, branch(), nullptr);
    add((struct object){.kind = OBJECT_FORK, .index = world.index + 1, .id = border.id});
    const raft_index common = world.index;
    add_log(HOUR_MS, 0);
    world.index++;
    add((struct object){.index = world.index,
                        .version = world.index,
                        .latest_ms = world.now_ms,
                        .id = world.now_ms * BASE_IDS_PER_MS,
                        .parts = 1});
    list();
    is_u64(inventory.lines->last, common, "a base after a fork is not part of its line");
    const ptrdiff_t count = inventory.lines->terms.at - inventory.lines->bases.at;
    world.line++;
    world.index += 100;
    add_base(true);
    run_days(40);
    is_i64(inventory.lines->terms.at - inventory.lines->bases.at, count,
           "no object of a line with a fork expires");
    is_i64(judge(), ERR_CORRUPT, "and the fork is still reported");
}

static raft_index first_late_entry(raft_index fork)
{
    list();
    return line_first_late_entry(&inventory, inventory.lines, fork);
}

static void test_late_entries(void)
{
    begin();
    run_days(4);
    list();
    const struct object border = branch_border(&inventory, branch(), nullptr);
    struct object log = {.kind = OBJECT_LOG,
                         .index = border.index - 4,
                         .last = border.index - 2,
                         .earliest_ms = border.latest_ms - 1,
                         .latest_ms = border.latest_ms - 1};
    add(log);
    is_u64(first_late_entry(UINT64_MAX), 0, "an expired object that is still there is not late");
    log.latest_ms = world.now_ms;
    log.last = border.index + 2;
    add(log);
    is_u64(first_late_entry(log.last + 1), 0,
           "nor is one that agrees with the log after the border");
    is_u64(first_late_entry(log.last), log.index + 1, "a fork within it moves to its first entry");
    log.last = --log.index;
    add(log);
    is_u64(first_late_entry(UINT64_MAX), 0, "an empty object has no late entry");
    log.last++;
    add(log);
    is_u64(first_late_entry(UINT64_MAX), log.last, "one that ends before the border has");
}

static void test_gaps(void)
{
    const struct retention policy = {DAY_MS, 0};
    begin();
    add((struct object){.kind = OBJECT_TERM, .index = 1, .term = 1});
    world.line++;
    world.index += 100;
    world.now_ms += 2 * DAY_MS;
    add_base(true);
    is_i64(judge(), ERR_COMPACTED, "a gap is found although no border has been written");
    add_log(HOUR_MS, 10);
    add_base(true);
    expire(policy, UINT64_MAX);
    is_i64(judge(), ERR_COMPACTED, "it stays a gap while the period begins in it");
    for (unsigned i = 0; i < 3; i++) {
        add_log(12 * HOUR_MS, 10);
        add_base(true);
        expire(policy, UINT64_MAX);
    }
    ok(judge() == 0 && inventory.line_count == 1, "and the line before it expires afterwards");
}

static void test_clocks(void)
{
    begin();
    run_days(5);
    const size_t bases = inventory.lines->bases.count;
    const uint64_t now_ms = world.now_ms;
    world.now_ms += 3650 * DAY_MS;
    add_base(true);
    expire((struct retention){DAY_MS, 30}, UINT64_MAX);
    ok(inventory.lines->bases.count >= bases && inventory.lines->logs.at->earliest_ms < now_ms,
       "clocks that are years ahead expire one interval at most");
    world.now_ms = now_ms;
    run_days(40);
    ok(inventory.lines->bases.count <= 32 && judge() == 0, "and the retention goes on after them");
}

static void test_clock_behind(void)
{
    begin();
    run_days(3);
    add_log(DAY_MS, 10);
    world.now_ms -= 365 * DAY_MS;
    add_base(true);
    world.now_ms += 365 * DAY_MS;
    run_days(4);
    const struct line *l = inventory.lines;
    bool ascends = true;
    for (size_t i = 1; i < l->window_count; i++)
        ascends &= l->windows[i - 1].from_ms <= l->windows[i].from_ms;
    ok(l->window_count > 4 && ascends, "a base of a clock that was behind hides no earlier one");
}

static void test_archive_without_policy(void)
{
    begin();
    for (unsigned day = 0; day < 40; day++) {
        add_log(DAY_MS, 10);
        add_base(true);
    }
    is_i64(judge(), 0, "an archive without a border is healthy");
    const struct retention unset = {RETENTION_UNSET, RETENTION_UNSET};
    const struct retention policy = retention_complete(&inventory, unset, world.now_ms);
    is_u64(retention_preview(&inventory, policy, world.now_ms).bytes, 0,
           "and the retention that it gets deletes nothing");
    is_u64(retention_preview(&inventory, RETENTION_DEFAULT, world.now_ms).bases, 11,
           "which the default would");
}

static bool random_run_keeps_period(struct prng *random)
{
    const struct retention policy = {prng_below(random, 4) * 20 * HOUR_MS, prng_below(random, 4)};
    begin();
    const uint64_t began_ms = world.now_ms;
    for (unsigned step = 0; step < 30; step++) {
        for (uint64_t logs = prng_below(random, 4); logs > 0; logs--)
            add_log(prng_below(random, 12 * HOUR_MS) + 1, prng_below(random, 3));
        add_base(true);
        expire(policy, prng_below(random, 20));
        if (judge() != 0)
            return false;
        const struct line *l = inventory.lines;
        if (l->damage.code != 0 || l->window_count == 0)
            return false;
        const struct recovery_window *w = &l->windows[l->window_count - 1];
        const uint64_t from_ms = w->bases.at->latest_ms;
        if (w->last != world.index || w->logs.count == 0 ||
            (from_ms > began_ms && from_ms + policy.keep_ms > world.now_ms))
            return false;
    }
    return true;
}

int main(void)
{
    struct prng random;
    unsigned failed = 0;
    prng_seed(&random, test_seed());
    test_defaults();
    test_losses();
    test_forks();
    test_fork_before_border();
    test_fork_before_gap();
    test_late_entries();
    test_gaps();
    test_clocks();
    test_clock_behind();
    test_archive_without_policy();
    for (unsigned run = 0; run < 50; run++)
        failed += !random_run_keeps_period(&random);
    is_u64(failed, 0, "wherever a deletion ends, the period is kept and nothing looks damaged");
    inventory_release(&inventory);
    return done();
}
