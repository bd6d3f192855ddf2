/* The reader of damaged databases. Three bytes of input are the place and the value of one byte of a small file. Bytes that
 * are left over choose smaller pages. */
#include <sys/mman.h>
#include <unistd.h>

#include "lib/store/salvage/trees.h"
#include "tests/fuzz/fuzz.h"

enum { PAGES = 8, END = PAGE_BYTES, LONG = END - (2 + 489 + 4) };

#define AT(offset) (offset) / 256, (offset) % 256
#define ROW(key)   5, 3, 14, 14, key, 'v'

/* Page 2 is a root over 4 and 5, whose row goes on in 6. Page 3 has rowids, and 7 lists 8 as free. */
static const uint8_t whole[PAGES][PAGE_BYTES] = {
    {'S', 'Q', 'L', 'i', 't', 'e', ' ', 'f', 'o', 'r', 'm', 'a', 't', ' ', '3', [35] = 7, [39] = 2},
    {2, [4] = 1, AT(END - 10), [11] = 5, AT(END - 10), [END - 7] = 4, ROW('b')},
    {13, [4] = 1, AT(END - 6), 0, AT(END - 6), [END - 6] = 4, 1, 3, 0, 14, 'v'},
    {10, [4] = 1, AT(END - 6), 0, AT(END - 6), [END - 6] = ROW('a')},
    {10, [4] = 1, AT(LONG), 0, AT(LONG), [LONG] = 0x88, 0, 4, 14, 0x90, 2, 'c', [END - 1] = 6},
    {},
    {[7] = 1, [11] = 8},
    {10, [4] = 1, AT(END - 6), 0, AT(END - 6), [END - 6] = ROW('z')},
};

static void count(void *records, const struct record *r)
{
    for (size_t i = 0; r->shape[i]; i++)
        FUZZ_CHECK(r->columns[i].bytes.len == 0 || r->columns[i].bytes.data);
    *(size_t *)records += r->whole;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct tree list[] = {
        {"rows", {"bb"}, .order = 0}, {"large", {"rb"}, .order = 1, .checked = true, true}, {}};
    static uint8_t bytes[sizeof(whole)];
    uint64_t in_wal[PAGES + 1] = {};
    struct pages pages = {.file.fd = memfd_create("db", MFD_CLOEXEC),
                          .page_bytes = size > 3 ? PAGE_BYTES >> size % 3 : PAGE_BYTES,
                          .count = PAGES,
                          .in_wal = in_wal};
    char path[] = "db";
    pages.file.path = path;
    memcpy(bytes, whole, sizeof(whole));
    for (size_t at = 0; at + 3 <= size; at += 3)
        bytes[((size_t)data[at] << 8 | data[at + 1]) % sizeof(bytes)] = data[at + 2];
    FUZZ_CHECK(write(pages.file.fd, bytes, sizeof(bytes)) == sizeof(bytes));
    struct trees *t = trees_new(&pages, list);
    size_t records = 0;
    for (size_t i = 0; list[i].name; i++)
        trees_walk(t, i, &(struct tree_visitor){.record = count, .self = &records});
    FUZZ_CHECK(size >= 3 || records == 4);
    trees_free(t);
    close(pages.file.fd);
    return 0;
}
