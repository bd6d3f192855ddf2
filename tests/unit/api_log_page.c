/* The head of a page of the log. */
#include "lib/api/log_page.h"
#include "tests/unit/tap.h"

enum { ENTRY_BYTES = 3, PAGE_BYTES = LOG_PAGE_HEAD_BYTES + ENTRY_BYTES };

static const struct log_page sample = {.after = {7, 2, 99},
                                       .complete_ms = 1000,
                                       .version = 5,
                                       .shard_revision = 4,
                                       .serves = true,
                                       .entries.len = ENTRY_BYTES};

static int decode(struct log_page page, size_t len)
{
    uint8_t bytes[PAGE_BYTES + 1] = {0};
    log_page_encode_head(&page, bytes);
    return log_page_decode(slice_of(bytes, len), &page, NULL);
}

int main(void)
{
    uint8_t bytes[PAGE_BYTES + 8] = {0};
    struct log_page p;
    unsigned accepted = 0;
    log_page_encode_head(&sample, bytes);
    bytes[0] += 8;
    must(log_page_decode(slice_of(bytes, sizeof(bytes)), &p, NULL) == 0);
    ok(p.after.index == 7 && p.after.term == 2 && p.after.crc == 99 && p.complete_ms == 1000 &&
           p.version == 5 && p.shard_revision == 4 && p.serves,
       "a page keeps its fields");
    ok(p.entries.data == bytes + bytes[0] && p.entries.len == ENTRY_BYTES,
       "a longer head is skipped");
    for (size_t len = 0; len <= PAGE_BYTES + 1; len++)
        accepted += decode(sample, len) == 0;
    is_i64(accepted, 1, "a page that was cut or lengthened is refused");
    p.version = 0;
    is_i64(decode(p, PAGE_BYTES), ERR_CORRUPT, "a complete page needs a version");
    p.complete_ms = 0;
    is_i64(decode(p, PAGE_BYTES), 0, "a full page needs none");
    p.entries.len = 0;
    is_i64(decode(p, LOG_PAGE_HEAD_BYTES), ERR_CORRUPT, "a full page needs entries");
    return done();
}
