/* The memory limit: where its default comes from, and what the budget allows. */
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/base/budget.h"
#include "lib/base/mem.h"
#include "lib/node/memory.h"
#include "tests/support/cases.h"
#include "tests/unit/store.h"

#define MIB(n) ((uint64_t)(n) << 20)

static void put(const char *name, const char *text)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s%s", store_scratch(), name);
    for (char *slash = path + strlen(store_scratch()); slash; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        mkdir(path, 0700);
        *slash = '/';
    }
    FILE *f = fopen(path, "w");
    REQUIRE(f);
    fputs(text, f);
    fclose(f);
}

static void cgroups(void)
{
    const char *root = store_scratch();
    CHECK_EQ(memory_of_cgroup(root), MEMORY_UNSET);
    put("/proc/self/cgroup", "0::/a/b\n");
    put("/sys/fs/cgroup/a/b/memory.max", "max\n");
    CHECK_EQ(memory_of_cgroup(root), MEMORY_UNSET);
    put("/sys/fs/cgroup/a/memory.max", "5000\n");
    CHECK_EQ(memory_of_cgroup(root), 5000);
    put("/sys/fs/cgroup/a/b/memory.high", "4000\n");
    CHECK_EQ(memory_of_cgroup(root), 4000);
    put("/proc/self/cgroup", "4:cpu:/a\n3:memory:/not/mounted\n0::/\n");
    put("/sys/fs/cgroup/memory/memory.limit_in_bytes", "7000\n");
    CHECK_EQ(memory_of_cgroup(root), 7000);
}

static void default_is_raised(void)
{
    struct memory_options o = {
        .limit = MEMORY_UNSET, .write_buffer = MIB(1 << 24), .read_cache = MEMORY_UNSET};
    CHECK_EQ(memory_choose(&o, MIB(1), nullptr), 0);
    CHECK_EQ(o.limit, 3 * o.write_buffer);
    CHECK_EQ(o.read_cache, MIB(32));
}

static void write_buffer_ceiling(void)
{
    struct memory_options o = {
        .limit = MIB(2000), .write_buffer = MEMORY_UNSET, .read_cache = MEMORY_UNSET};
    CHECK_EQ(memory_choose(&o, MIB(1), nullptr), 0);
    CHECK_EQ(o.write_buffer_ceiling, MIB(400));
    o.write_buffer = MIB(100);
    CHECK_EQ(memory_choose(&o, MIB(1), nullptr), 0);
    CHECK_EQ(o.write_buffer_ceiling, MIB(100));
}

/* Setting the limit again discards the last measurement. */
static void levels(void)
{
    const uint64_t limit = MIB(200);
    void *blocks[200];
    size_t count = 0;
    for (budget_set(limit); count < 200 && budget_allows(BUDGET_LARGE, 0); budget_set(limit))
        blocks[count++] = memset(mem_alloc(MIB(1)), 1, MIB(1));
    CHECK(count > 80 && count <= 131);
    CHECK(!budget_allows_message(BUDGET_LARGE_BYTES, MIB(5)));
    CHECK(budget_allows_message(BUDGET_LARGE_BYTES - 1, MIB(5)));
    CHECK(!budget_allows(BUDGET_ORDINARY, MIB(40)) && budget_allows(BUDGET_VITAL, MIB(40)));
    while (count > 0)
        mem_free(blocks[--count]);
    budget_set(limit);
    CHECK(budget_allows(BUDGET_LARGE, MIB(80)));
}

static const struct test_case cases[] = {
    {"the lowest limit of the cgroup and its ancestors counts", cgroups},
    {"the default makes room for the buffers that were asked for", default_is_raised},
    {"only a write buffer that was not given may grow, to a fifth of the limit",
     write_buffer_ceiling},
    {"each level leaves a reserve, and freed memory counts at once", levels},
};

CASES_MAIN(cases)
