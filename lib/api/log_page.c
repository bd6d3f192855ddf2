/*
 * A page is a head of little-endian numbers, and then the entries:
 *
 *     0  size of the head (4)    8  after.index    24  complete_ms    40  shard_revision    52  flags (4)
 *     4  after.crc (4)          16  after.term     32  version        48  size of the entries (4)
 *
 * A later release may lengthen the head and add flags, which the decoder skips.
 */
#include "lib/api/log_page.h"

#include <bsd/sys/endian.h>
#include <inttypes.h>

enum { FLAG_SERVES = 1 };

const uint32_t log_page_bytes_default = LOG_PAGE_BYTES;

void log_query_encode(const struct log_query *query, struct buf *url)
{
    buf_printf(url, "?after=%" PRIu64, query->after);
    if (query->archive != 0)
        buf_printf(
            url, "&archive=%016" PRIx64 "&archived=%" PRIu64 "&archived_ms=%" PRIu64 "&trouble=%d",
            query->archive, query->archived, query->archived_ms, (int)query->trouble);
}

void log_page_encode_head(const struct log_page *page, uint8_t out[LOG_PAGE_HEAD_BYTES])
{
    le32enc(out, LOG_PAGE_HEAD_BYTES);
    le32enc(out + 4, page->after.crc);
    le64enc(out + 8, page->after.index);
    le64enc(out + 16, page->after.term);
    le64enc(out + 24, page->complete_ms);
    le64enc(out + 32, page->version);
    le64enc(out + 40, page->shard_revision);
    le32enc(out + 48, (uint32_t)page->entries.len);
    le32enc(out + 52, page->serves ? FLAG_SERVES : 0);
}

int log_page_decode(struct slice in, struct log_page *page, struct err *err)
{
    const size_t head = in.len >= LOG_PAGE_HEAD_BYTES ? le32dec(in.data) : 0;
    if (head < LOG_PAGE_HEAD_BYTES || head > in.len || in.len - head != le32dec(in.data + 48))
        return err_set(err, ERR_CORRUPT, "a page of the log does not have its stated size");
    *page = (struct log_page){
        .after = {le64dec(in.data + 8), le64dec(in.data + 16), le32dec(in.data + 4)},
        .complete_ms = le64dec(in.data + 24),
        .version = le64dec(in.data + 32),
        .shard_revision = le64dec(in.data + 40),
        .serves = le32dec(in.data + 52) & FLAG_SERVES,
        .entries = slice_of(in.data + head, in.len - head),
    };
    if (page->after.index == 0 || page->after.term == 0)
        return err_set(err, ERR_CORRUPT, "a page of the log does not say where it begins");
    if ((page->complete_ms == 0) != (page->version == 0) ||
        (page->complete_ms == 0 && page->entries.len == 0))
        return err_set(err, ERR_CORRUPT, "a page of the log is neither full nor complete");
    return 0;
}
