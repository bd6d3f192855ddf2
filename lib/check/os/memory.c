/* Charges each allocation of RaftKV's own code to its process, for the memory budget and to find leaks. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/os/os_internal.h"

enum {
    FIRST_SLOTS = 1 << 14,
    BYTES_A_US = 4 << 10, /* base/budget.c relies on it that page faults slow a process down */
};

struct block {
    const void *address; /* NULL: the slot is free */
    struct os_process *process;
    size_t size;
    uint64_t number;
};

static struct block *slots; /* a hash table with linear probing */
static size_t slot_count, block_count;
static uint64_t last_number;

static size_t home_of(const void *address)
{
    return ((uintptr_t)address * UINT64_C(0x9e3779b97f4a7c15) >> 32) & (slot_count - 1);
}

static struct block *slot_of(const void *address)
{
    size_t i = home_of(address);
    while (slots[i].address && slots[i].address != address)
        i = (i + 1) & (slot_count - 1);
    return &slots[i];
}

static void discharge(const void *address)
{
    struct block *b = address && slots ? slot_of(address) : nullptr;
    if (!b || !b->address)
        return;
    b->process->usage.bytes -= b->size;
    block_count--;
    size_t mask = slot_count - 1, gap = (size_t)(b - slots);
    for (size_t i = (gap + 1) & mask; slots[i].address; i = (i + 1) & mask) {
        if (((i - home_of(slots[i].address)) & mask) >= ((i - gap) & mask)) {
            slots[gap] = slots[i];
            gap = i;
        }
    }
    slots[gap].address = nullptr;
}

WRAP(void, free, void *address)
{
    discharge(address);
    real_free(address);
}

static void grow(void)
{
    struct block *old = slots;
    size_t old_count = old ? slot_count : 0;
    slot_count = old ? 2 * old_count : FIRST_SLOTS;
    slots = os_alloc(slot_count * sizeof(*slots));
    for (size_t i = 0; i < old_count; i++)
        if (old[i].address)
            *slot_of(old[i].address) = old[i];
    real_free(old);
}

static void *charge(void *address, size_t size)
{
    if (!address || !os.current || os.current->unbilled > 0 || !os_process()->command.program)
        return address;
    struct os_usage *usage = &os_process()->usage;
    if (2 * block_count >= slot_count)
        grow();
    discharge(address); /* a library may have freed an earlier block at this address */
    *slot_of(address) = (struct block){address, os_process(), size, ++last_number};
    block_count++;
    usage->bytes += size;
    usage->peak_bytes = os_later(usage->peak_bytes, usage->bytes);
    os.now += size / BYTES_A_US;
    return address;
}

WRAP(void *, malloc, size_t size)
{
    return charge(real_malloc(size), size);
}

WRAP(void *, calloc, size_t count, size_t size)
{
    return charge(real_calloc(count, size), count * size);
}

WRAP(void *, realloc, void *address, size_t size)
{
    discharge(address);
    return charge(real_realloc(address, size), size);
}

void *os_alloc(size_t size)
{
    void *p = real_calloc(1, size + 1);
    ASSERT(p);
    return p;
}

void os_unbilled_begin(void)
{
    if (os.current)
        os.current->unbilled++;
}

void os_unbilled_end(void)
{
    if (os.current)
        os.current->unbilled--;
}

void os_memory_baseline(void)
{
    os_process()->baseline = last_number;
}

size_t os_leak(const struct os_process *p)
{
    const struct block *oldest = nullptr;
    for (const struct block *b = slots; b < slots + slot_count; b++) {
        if (b->address && b->process == p && b->number > p->baseline &&
            (!oldest || b->number < oldest->number))
            oldest = b;
    }
    return oldest ? oldest->size : 0;
}

[[gnu::weak]] void asan_is_linked(void) __asm__("__asan_init");

[[gnu::no_sanitize("address")]] void os_copy(void *to, const void *from, size_t size)
{
    if (!asan_is_linked) {
        memcpy(to, from, size);
        return;
    }
    size_t i = 0; /* both are aligned as the variables are that they hold */
    for (; i + sizeof(uint64_t) <= size; i += sizeof(uint64_t))
        *(volatile uint64_t *)(void *)((char *)to + i) =
            *(const uint64_t *)(const void *)((const char *)from + i);
    for (; i < size; i++)
        ((volatile char *)to)[i] = ((const char *)from)[i];
}
