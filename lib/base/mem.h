/*
 * Memory allocation. These functions abort the process instead of returning NULL: a node that
 * cannot allocate memory within its own limits cannot keep its guarantees either, and it
 * recovers from the log on disk. In libraftkv they end only the call; see lib/public/guard_internal.h.
 */
#ifndef RAFTKV_BASE_MEM_H
#define RAFTKV_BASE_MEM_H

#include <stddef.h>

enum { CACHE_LINE_BYTES = 64 }; /* the processor's cache line, for prefetching */

#define MEM_EXHAUSTED "out of memory"
/* Fails like an assertion whose expression is MEM_EXHAUSTED. */
[[noreturn, gnu::cold]] void mem_exhausted(void);

[[gnu::malloc, gnu::alloc_size(1), gnu::returns_nonnull]] void *mem_alloc(size_t size);
[[gnu::malloc, gnu::alloc_size(1), gnu::returns_nonnull]] void *mem_zalloc(size_t size);
[[gnu::malloc, gnu::alloc_size(1, 2), gnu::returns_nonnull]] void *mem_calloc(size_t n,
                                                                              size_t size);
[[gnu::alloc_size(2), gnu::returns_nonnull]] void *mem_realloc(void *old, size_t size);
[[gnu::returns_nonnull]] char *mem_strdup(const char *s);
[[gnu::returns_nonnull]] void *mem_dup(const void *data, size_t size);
void mem_free(void *p); /* accepts NULL */
/* Returns the memory that an allocation of `size` really occupies, which can be half as much
 * again. Memory limits count this amount. */
size_t mem_footprint(size_t size);

#endif
