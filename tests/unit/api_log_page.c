/* The head of a page of the log. */
#include "lib/api/log_page.h"
#include "tests/unit/tap.h"

enum { ENTRY_BYTES = 3, PAGE_BYTES = LOG_PAGE_HEAD_BYTES + ENTRY_BYTES };

static const struct log_page sample = {.after = {7, 2, .crc = 99},
                                       .complete_ms = 1000,
                                       .version = 5,
                                       .shard_revision = 4,
                                       .serves = true,
                                       .entries.len = ENTRY_BYTES};

static int decode(struct log_page page, size_t len)
{
    uint8_t bytes[PAGE_BYTES + 1] = {};
    log_page_encode_head(&page, bytes);
    return log_page_decode(slice_of(bytes, len), &page, nullptr);
}

static void test_positions(void)
{
    static const struct {
        struct log_position other;
        enum log_relation expected;
        const char *name;
    } cases[] = {
        {{7, 2, 99, .nonce = 5}, LOG_PROVED, "the nonce of the term proves the whole history"},
        {{7, 2, 0, .nonce = 5}, LOG_PROVED, "also without the entry"},
        {{7, 2, 99, .nonce = 6}, LOG_DIFFERS, "an equal entry of another leader is a fork"},
        {{7, 2, .crc = 99}, LOG_UNPROVED, "an equal entry alone proves nothing"},
        {{7, 2, 99, .timed = true}, LOG_PROVED, "unless it has a time"},
        {{7, 2, 98, .nonce = 5}, LOG_DIFFERS, "another entry is a fork"},
        {{7, .term = 3}, LOG_DIFFERS, "so is another term"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        is_i64(log_positions_relate((struct log_position){7, 2, 99, .nonce = 5}, cases[i].other),
               cases[i].expected, "%s", cases[i].name);
}

static void test_terms(void)
{
    uint8_t bytes[PAGE_BYTES + 2 * LOG_PAGE_TERM_BYTES] = {}, *terms = bytes + LOG_PAGE_HEAD_BYTES;
    struct log_page p = sample;
    p.terms.len = (size_t)2 * LOG_PAGE_TERM_BYTES;
    log_page_encode_head(&p, bytes);
    log_page_encode_term((struct log_position){3, 1, .nonce = 11}, terms);
    log_page_encode_term((struct log_position){6, 2, .nonce = 22}, terms + LOG_PAGE_TERM_BYTES);
    must(log_page_decode(slice_of(bytes, sizeof(bytes)), &p, nullptr) == 0);
    is_u64(p.after.nonce, 22, "the page's start has the nonce of its term");
    is_i64(log_page_relate(&p, (struct log_position){5, 1, .nonce = 11}), LOG_PROVED,
           "the terms prove an entry that the log has dropped");
    is_i64(log_page_relate(&p, (struct log_position){6, 1, .nonce = 11}), LOG_DIFFERS,
           "a term that went on for longer is a fork");
    is_i64(log_page_relate(&p, (struct log_position){8, 2, .nonce = 22}), LOG_DIFFERS,
           "so is an entry beyond the log");
    is_i64(log_page_relate(&p, (struct log_position){2, 1, .nonce = 11}), LOG_UNPROVED,
           "nothing is known before the first term");
    bytes[LOG_PAGE_HEAD_BYTES - 4]++;
    is_i64(log_page_decode(slice_of(bytes, sizeof(bytes)), &p, nullptr), ERR_CORRUPT,
           "terms beyond the head are refused");
}

int main(void)
{
    uint8_t bytes[PAGE_BYTES + 8] = {};
    struct log_page p;
    unsigned accepted = 0;
    log_page_encode_head(&sample, bytes);
    bytes[0] += 8;
    must(log_page_decode(slice_of(bytes, sizeof(bytes)), &p, nullptr) == 0);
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
    test_positions();
    test_terms();
    return done();
}
