/* A page of the log if the first byte is even, and otherwise the text of a table of archives. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/policy/archive_table.h"
#include "tests/fuzz/fuzz.h"

static void check_page(struct slice in)
{
    struct log_page page;
    struct err err = {};
    uint8_t head[LOG_PAGE_HEAD_BYTES];
    int code = log_page_decode(in, &page, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_CORRUPT, &err);
        return;
    }
    FUZZ_CHECK(page.terms.len + page.entries.len < in.len);
    FUZZ_CHECK(page.terms.len == 0 || page.terms.data + page.terms.len <= page.entries.data);
    FUZZ_CHECK(page.entries.data + page.entries.len == in.data + in.len);
    log_page_encode_head(&page, head);
    FUZZ_CHECK(memcmp(head + 4, in.data + 4, 48) == 0); /* between size and flags */
}

static void check_table(struct slice in)
{
    struct archive_table table = {}, again = {};
    char encoded[ARCHIVE_TABLE_BYTES], *text = mem_zalloc(in.len + 1);
    if (in.len > 0)
        memcpy(text, in.data, in.len);
    archive_table_merge(&table, text, 0);
    archive_table_encode(&table, encoded);
    archive_table_merge(&again, encoded, 0);
    FUZZ_CHECK(table.count == again.count &&
               memcmp(table.list, again.list, sizeof(table.list)) == 0);
    mem_free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (fuzz_choose(&data, &size) % 2 == 0)
        check_page(slice_of(data, size));
    else
        check_table(slice_of(data, size));
    return 0;
}
