/*
 * A page is a head of little-endian numbers, and then the entries:
 *
 *     0  size of the head (4)    8  after.index    24  complete_ms    40  shard_revision    52  flags (4)
 *     4  after.crc (4)          16  after.term     32  version        48  size of the entries (4)
 *
 * With FLAG_TERMS, the number of terms (4) follows, and then the first index, the term and the nonce (4) of each. They count as a
 * part of the head. A later release may lengthen the head and add flags, which the decoder skips.
 */
#include "lib/api/log_page.h"

#include <bsd/sys/endian.h>
#include <inttypes.h>

enum { FLAG_SERVES = 1, FLAG_TERMS = 2, TERM_COUNT_AT = 56 };

const uint32_t log_page_bytes_default = LOG_PAGE_BYTES;

enum log_relation log_positions_relate(struct log_position a, struct log_position b)
{
    const bool has_crcs = a.crc != 0 && b.crc != 0, has_nonces = a.nonce != 0 && b.nonce != 0;
    if (a.index != b.index || a.term != b.term || (has_crcs && a.crc != b.crc) ||
        (has_nonces && a.nonce != b.nonce))
        return LOG_DIFFERS;
    return has_nonces || (has_crcs && (a.timed || b.timed)) ? LOG_PROVED : LOG_UNPROVED;
}

struct log_position log_page_term(const struct log_page *page, raft_index index)
{
    struct log_position found = {};
    for (size_t i = 0; i < page->terms.len; i += LOG_PAGE_TERM_BYTES) {
        const uint8_t *at = page->terms.data + i;
        if (le64dec(at) <= index)
            found = (struct log_position){
                .index = le64dec(at), .term = le64dec(at + 8), .nonce = le32dec(at + 16)};
    }
    return found;
}

enum log_relation log_page_relate(const struct log_page *end, struct log_position position)
{
    struct log_position known = log_page_term(end, position.index);
    if (position.index > end->after.index)
        return LOG_DIFFERS;
    known.index = position.index;
    return known.term == 0 ? LOG_UNPROVED : log_positions_relate(known, position);
}

void log_query_encode(const struct log_query *query, struct buf *url)
{
    buf_printf(url, "?after=%" PRIu64, query->after);
    if (query->archive != 0)
        buf_printf(
            url, "&archive=%016" PRIx64 "&archived=%" PRIu64 "&archived_ms=%" PRIu64 "&trouble=%d",
            query->archive, query->archived, query->archived_ms, (int)query->trouble);
}

void log_page_encode_term(struct log_position first, uint8_t out[LOG_PAGE_TERM_BYTES])
{
    le64enc(out, first.index);
    le64enc(out + 8, first.term);
    le32enc(out + 16, first.nonce);
}

void log_page_encode_head(const struct log_page *page, uint8_t out[LOG_PAGE_HEAD_BYTES])
{
    le32enc(out, (uint32_t)(LOG_PAGE_HEAD_BYTES + page->terms.len));
    le32enc(out + 4, page->after.crc);
    le64enc(out + 8, page->after.index);
    le64enc(out + 16, page->after.term);
    le64enc(out + 24, page->complete_ms);
    le64enc(out + 32, page->version);
    le64enc(out + 40, page->shard_revision);
    le32enc(out + 48, (uint32_t)page->entries.len);
    le32enc(out + 52, FLAG_TERMS | (page->serves ? FLAG_SERVES : 0));
    le32enc(out + TERM_COUNT_AT, (uint32_t)(page->terms.len / LOG_PAGE_TERM_BYTES));
}

int log_page_decode(struct slice in, struct log_page *page, struct err *err)
{
    const size_t head = in.len >= TERM_COUNT_AT ? le32dec(in.data) : 0;
    if (head < TERM_COUNT_AT || head > in.len || in.len - head != le32dec(in.data + 48))
        return err_set(err, ERR_CORRUPT, "a page of the log does not have its stated size");
    *page = (struct log_page){
        .after = {.index = le64dec(in.data + 8),
                  .term = le64dec(in.data + 16),
                  .crc = le32dec(in.data + 4)},
        .complete_ms = le64dec(in.data + 24),
        .version = le64dec(in.data + 32),
        .shard_revision = le64dec(in.data + 40),
        .serves = le32dec(in.data + 52) & FLAG_SERVES,
        .entries = slice_of(in.data + head, in.len - head),
    };
    if (le32dec(in.data + 52) & FLAG_TERMS && head >= LOG_PAGE_HEAD_BYTES)
        page->terms = slice_of(in.data + LOG_PAGE_HEAD_BYTES,
                               (size_t)le32dec(in.data + TERM_COUNT_AT) * LOG_PAGE_TERM_BYTES);
    if (page->terms.len > 0 && page->terms.len > head - LOG_PAGE_HEAD_BYTES)
        return err_set(err, ERR_CORRUPT, "a page of the log has fewer terms than it states");
    page->after.nonce = log_page_term(page, page->after.index).nonce;
    if (page->after.index == 0 || page->after.term == 0)
        return err_set(err, ERR_CORRUPT, "a page of the log does not say where it begins");
    if ((page->complete_ms == 0) != (page->version == 0) ||
        (page->complete_ms == 0 && page->entries.len == 0))
        return err_set(err, ERR_CORRUPT, "a page of the log is neither full nor complete");
    return 0;
}
