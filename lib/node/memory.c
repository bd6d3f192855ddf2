/* The default of --memory-limit, and what follows from the limit; see memory.h. */
#include "lib/node/memory.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/budget.h"
#include "lib/base/log.h"
#include "lib/base/opt.h"

enum {
    WRITE_BUFFER_BYTES = 192 << 20,
    READ_CACHE_BYTES = 32 << 20,
    BUFFERS_PART = 3, /* those two may take a third of the limit */
    CEILING_PART = 5, /* a write buffer that grows by itself may take a fifth */
    VALUE_PART = 32,  /* JSON can make a value six times as long, and it is copied on its way */
};

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* A file that is missing, or says "max", sets no limit. */
static uint64_t number_in(const char *path)
{
    char text[32];
    uint64_t number;
    FILE *f = fopen(path, "re");
    bool has_text = f && fscanf(f, "%31s", text) == 1;
    if (f)
        fclose(f);
    return has_text && opt_parse_uint(text, &number) == 0 ? number : MEMORY_UNSET;
}

/* A container may see its own group at the top of the mount, so the search goes on past missing ones. */
static uint64_t lowest_above(const char *root, const char *mount, const char *group,
                             const char *file)
{
    uint64_t lowest = MEMORY_UNSET;
    for (int len = (int)strlen(group); len >= 0; len--) {
        char path[2 * PATH_MAX];
        if (group[len] != '/' && group[len] != '\0')
            continue;
        snprintf(path, sizeof(path), "%s/sys/fs/cgroup%s%.*s/%s", root, mount, len, group, file);
        lowest = least(lowest, number_in(path));
    }
    return lowest;
}

uint64_t memory_of_cgroup(const char *root)
{
    static const struct {
        const char *controller, *mount, *file;
    } places[] = {{"::", "", "memory.max"},
                  {"::", "", "memory.high"},
                  {":memory:", "/memory", "memory.limit_in_bytes"}};
    uint64_t lowest = MEMORY_UNSET;
    char line[PATH_MAX];
    snprintf(line, sizeof(line), "%s/proc/self/cgroup", root);
    FILE *f = fopen(line, "re");
    while (f && fgets(line, sizeof(line), f)) { /* ID:CONTROLLER:GROUP; see cgroups(7) */
        line[strcspn(line, "\n")] = '\0';
        const char *rest = line + strcspn(line, ":");
        for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++) {
            size_t len = strlen(places[i].controller);
            if (strncmp(rest, places[i].controller, len) == 0)
                lowest =
                    least(lowest, lowest_above(root, places[i].mount, rest + len, places[i].file));
        }
    }
    if (f)
        fclose(f);
    return lowest;
}

/* The rest is for the kernel's socket buffers and page cache, and for other programs. */
static uint64_t usual_limit(void)
{
    uint64_t machine = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)getpagesize();
    return least(machine / 2, memory_of_cgroup("") / 5 * 4);
}

static uint64_t or_else(uint64_t given, uint64_t fallback)
{
    return given == MEMORY_UNSET ? fallback : given;
}

int memory_choose(struct memory_options *o, uint64_t value_bytes_max, struct err *err)
{
    uint64_t buffers = BUFFERS_PART * (or_else(o->write_buffer, 0) + or_else(o->read_cache, 0));
    uint64_t needed = VALUE_PART * value_bytes_max, limit = or_else(o->limit, usual_limit());
    needed = needed > buffers ? needed : buffers;
    needed = needed > BUDGET_MIN_BYTES ? needed : BUDGET_MIN_BYTES;
    uint64_t needed_mib = ((needed - 1) >> 20) + 1;
    if (o->limit < needed) {
        return err_set(err, ERR_USAGE,
                       "--memory-limit must be at least %" PRIu64
                       "MiB: %d times --write-buffer and --read-cache together, and %d times "
                       "--max-value-size",
                       needed_mib, BUFFERS_PART, VALUE_PART);
    }
    o->room = limit;
    o->limit = limit > needed ? limit : needed;
    budget_set(o->limit);
    o->write_buffer_ceiling = or_else(o->write_buffer, o->limit / CEILING_PART);
    o->write_buffer = or_else(o->write_buffer, budget_scaled(WRITE_BUFFER_BYTES));
    o->read_cache = or_else(o->read_cache, budget_scaled(READ_CACHE_BYTES));
    return 0;
}

void memory_warn(const struct memory_options *o)
{
    if (o->room < o->limit) {
        log_warn("little memory",
                 "what=\"these settings need a memory limit of %" PRIu64
                 "MiB, but the machine or cgroup has room for %" PRIu64
                 "MiB, so clients may exhaust its memory\"",
                 o->limit >> 20, o->room >> 20);
    }
}
