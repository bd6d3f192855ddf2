/* Allocation that aborts on failure; see mem.h. */
#include "lib/base/mem.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"

void mem_exhausted(void)
{
    check_failed(MEM_EXHAUSTED, __FILE__, __LINE__);
}

void *mem_alloc(size_t size)
{
    void *p = malloc(size ? size : 1);
    if (!p)
        mem_exhausted();
    return p;
}

void *mem_zalloc(size_t size)
{
    return mem_calloc(1, size);
}

void *mem_calloc(size_t n, size_t size)
{
    /* glibc's calloc fails if the product overflows, which is also reported as out of memory. */
    void *p = n && size ? calloc(n, size) : calloc(1, 1);
    if (!p)
        mem_exhausted();
    return p;
}

void *mem_realloc(void *old, size_t size)
{
    void *p = realloc(old, size ? size : 1);
    if (!p)
        mem_exhausted();
    return p;
}

char *mem_strdup(const char *s)
{
    return mem_dup(s, strlen(s) + 1);
}

void *mem_dup(const void *data, size_t size)
{
    void *p = mem_alloc(size);
    if (size)
        memcpy(p, data, size);
    return p;
}

void mem_free(void *p)
{
    if (p) /* jemalloc takes its slow path for NULL */
        free(p);
}

/* This follows jemalloc(3): four size classes for each power of two, and one extra page for
 * large blocks. The size is computed instead of asked of the allocator, so that all builds count
 * alike. The few bytes that tiny blocks waste are ignored. */
size_t mem_footprint(size_t size)
{
    enum { TINY = 256, LARGE = 16 << 10, PAGE = 4 << 10 };
    if (size <= TINY)
        return size;
    size_t step = TINY / 4;
    while (step * 8 < size)
        step *= 2;
    size = (size + step - 1) & ~(step - 1);
    return size >= LARGE ? size + PAGE : size;
}
