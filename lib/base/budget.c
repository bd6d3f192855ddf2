/* Measures the memory of the process against its limit; see budget.h. */
#include "lib/base/budget.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/clock.h"

enum {
    /* Page faults keep a process from growing faster than this, so an old measurement still gives
     * an upper bound. */
    GROWTH_BYTES_A_US = 8 << 10,
    FRESH_US = 1000, /* near the limit, a measurement is used for this long */
};

/* A server has either jemalloc or the allocator of a sanitizer. Clients may have neither. */
[[gnu::weak]] int mallctl(const char *name, void *old, size_t *old_len, void *value, size_t len);
[[gnu::weak]] size_t sanitizer_allocated(void) __asm__("__sanitizer_get_current_allocated_bytes");

static uint64_t limit;
static int statm = -1; /* it stays open, because clients may use up all descriptors */
static thread_local struct {
    uint64_t at_us, bytes;
    bool exact;
} last;

void budget_set(uint64_t bytes)
{
    limit = bytes;
    last.at_us = 0;
    if (statm < 0)
        statm = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
}

uint64_t budget_limit(void)
{
    return limit;
}

uint64_t budget_scaled(uint64_t full_bytes)
{
    if (limit == 0 || limit >= BUDGET_FULL_BYTES)
        return full_bytes;
    return full_bytes * (limit >> 20) / (BUDGET_FULL_BYTES >> 20);
}

/* Without /proc this returns the limit, which leaves the decision to the allocator's count. */
static uint64_t resident(void)
{
    char text[128] = "";
    const char *pages = pread(statm, text, sizeof(text) - 1, 0) > 0 ? strchr(text, ' ') : nullptr;
    uint64_t page_bytes = (uint64_t)getpagesize();
    return pages ? strtoull(pages, nullptr, 10) * page_bytes : limit;
}

static uint64_t allocated(void)
{
    uint64_t epoch = 1;
    size_t bytes = limit, len = sizeof(bytes);
    if (sanitizer_allocated)
        return sanitizer_allocated();
    if (mallctl && mallctl("epoch", nullptr, nullptr, &epoch, sizeof(epoch)) == 0)
        mallctl("stats.allocated", &bytes, &len, nullptr, 0);
    return bytes;
}

/* The resident size leaves out the pages that were allocated but never used. The allocator's count
 * limits what code and fragmentation can add, because no refusal would free those. */
uint64_t budget_used(void)
{
    uint64_t pages = resident(), blocks = allocated() + limit / 8;
    return pages < blocks ? pages : blocks;
}

bool budget_allows(enum budget_level level, uint64_t more)
{
    if (limit == 0)
        return true;
    uint64_t most = limit / 100 * level, now_us = clock_now_us(), age_us = now_us - last.at_us;
    if (last.bytes + age_us * GROWTH_BYTES_A_US + more <= most)
        return true;
    if (age_us >= FRESH_US) {
        last.at_us = now_us;
        last.bytes = resident();
        last.exact = false;
    }
    if (last.bytes + more > most && !last.exact) {
        if (mallctl) /* returns the free pages of all arenas to the system */
            mallctl("arena.4096.purge", nullptr, nullptr, nullptr, 0);
        last.bytes = budget_used();
        last.at_us = clock_now_us();
        last.exact = true;
    }
    return last.bytes + more <= most;
}

bool budget_allows_message(uint64_t size, uint64_t more)
{
    return size < BUDGET_SMALL_BYTES ||
           budget_allows(size < BUDGET_LARGE_BYTES ? BUDGET_ORDINARY : BUDGET_LARGE, more);
}
