/* A small file of the state with bytes changed: three bytes of input are place and value of one. */
#include "lib/store/sqlite/page_sum.h"
#include "lib/store/state/kv_walk.h"
#include "tests/fuzz/fuzz.h"

enum { PAGES = 16, END = PAGE_BYTES - PAGE_SUM_BYTES, LONG = END - (2 + 488 + 4) };

#define AT(offset) (offset) / 256, (offset) % 256
#define ROW(key)   7, 5, 14, 9, 8, 14, key, 'v'
#define VALUE(id)  4, id, 3, 0, 14, 'v'
/* A row of format 3 that refers to value 1. The 16 bytes of its hash follow. */
#define ROW_3(key) 27, 10, 14, 9, 8, 12, 9, 9, 8, 9, 44, key

/* Page 2 is the root of kv, over 5 and 6, whose row goes on in 7; 8 lists 9 as free. Page 14 is the
 * root of large, over 15 and 16. The other tables are empty. */
static const uint8_t whole[PAGES][PAGE_BYTES] = {
    {[20] = PAGE_SUM_BYTES, [35] = 8, [39] = 2},
    {2, [4] = 1, AT(END - 32), [11] = 6, AT(END - 32), [END - 29] = 5, ROW_3('b')},
    {10, [5] = AT(END)},
    {10, [5] = AT(END)},
    {10, AT(END - 4), 0, 1, AT(END - 12), 0, AT(END - 12), [END - 12] = ROW('a'), [END - 1] = 4},
    {10, [4] = 1, AT(LONG), 0, AT(LONG), [LONG] = 0x88, 0, 6, 14, 9, 8, 0x8f, 0x7e, 'c',
     [END - 1] = 7},
    {},
    {[7] = 1, [11] = 9},
    {},
    {10, [5] = AT(END)},
    {10, [5] = AT(END)},
    {10, [5] = AT(END)},
    {13, [5] = AT(END)},
    {5, [4] = 1, AT(END - 5), [11] = 16, AT(END - 5), [END - 2] = 15, 1},
    {13, [4] = 1, AT(END - 6), 0, AT(END - 6), [END - 6] = VALUE(1)},
    {13, [4] = 1, AT(END - 6), 0, AT(END - 6), [END - 6] = VALUE(2)},
};

static bool read_pages(void *bytes, uint64_t offset, void *out, size_t len)
{
    FUZZ_CHECK(offset % PAGE_BYTES == 0 && offset + len <= sizeof(whole));
    memcpy(out, (const uint8_t *)bytes + offset, len);
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static uint8_t bytes[sizeof(whole)];
    struct kv_walk file = {.read = read_pages,
                           .self = bytes,
                           .pages = PAGES,
                           .upgraded = true,
                           .roots = {2, 3, 4, 10, 11, 12, 13, 14}};
    memcpy(bytes, whole, sizeof(whole));
    for (size_t at = 0; at + 3 <= size; at += 3)
        bytes[((size_t)data[at] << 8 | data[at + 1]) % sizeof(bytes)] = data[at + 2];
    bool is_whole = kv_walk(&file);
    FUZZ_CHECK(size >= 3 || (is_whole && file.keys == 3));
    return 0;
}
