/* What one member says to another: messages, hellos, refusals, commit indexes, term histories, timings, and what it
 * stores of such things in raftkv.copies and raftkv.removed. The first byte chooses. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/json/peer.h"
#include "lib/json/peer_timings.h"
#include "lib/member/host_list.h"
#include "lib/policy/copy_table.h"
#include "lib/policy/term_history.h"
#include "lib/server/forward/commit_header.h"
#include "tests/fuzz/fuzz.h"

enum { TEXT_MAX = 1 << 20 };

static void fuzz_message(struct slice body)
{
    struct peer_message m, again;
    struct err err = {};
    int code = peer_message_decode(body, &m, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
        return;
    }
    struct buf text, second;
    buf_init(&text, TEXT_MAX);
    buf_init(&second, TEXT_MAX);
    FUZZ_CHECK(peer_message_encode(&m, &text) == 0);
    FUZZ_CHECK(peer_message_decode(slice_of(text.data, text.len), &again, &err) == 0);
    FUZZ_CHECK(peer_message_encode(&again, &second) == 0);
    fuzz_check_same(&text, &second);
    peer_message_release(&again);
    /* With a blank in front it is not what our writer writes: the parser reads it, the same. */
    buf_clear(&text);
    FUZZ_CHECK(buf_append_byte(&text, ' ') == 0);
    FUZZ_CHECK(buf_append(&text, second.data, second.len) == 0);
    FUZZ_CHECK(peer_message_decode(slice_of(text.data, text.len), &again, &err) == 0);
    buf_clear(&text);
    FUZZ_CHECK(peer_message_encode(&again, &text) == 0);
    fuzz_check_same(&text, &second);
    peer_message_release(&again);
    if (m.message.entry_count > 0) {
        buf_clear(&text);
        FUZZ_CHECK(peer_append_encode_binary(&m, &text) == 0);
        FUZZ_CHECK(peer_message_decode(slice_of(text.data, text.len), &again, &err) == 0);
        buf_clear(&text);
        FUZZ_CHECK(peer_message_encode(&again, &text) == 0);
        fuzz_check_same(&text, &second);
        peer_message_release(&again);
    }
    peer_message_release(&m);
    buf_release(&second);
    buf_release(&text);
}

static void fuzz_hello(struct slice body)
{
    struct hello h, again;
    struct err err = {};
    int code = hello_decode(body, &h, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
        return;
    }
    struct buf text, second;
    buf_init(&text, TEXT_MAX);
    buf_init(&second, TEXT_MAX);
    FUZZ_CHECK(hello_encode(&h, &text) == 0);
    FUZZ_CHECK(hello_decode(slice_of(text.data, text.len), &again, &err) == 0);
    FUZZ_CHECK(hello_encode(&again, &second) == 0);
    fuzz_check_same(&text, &second);
    buf_release(&second);
    buf_release(&text);
}

static void fuzz_refusal(struct slice body)
{
    struct peer_refusal r, again;
    struct err err = {};
    int code = peer_refusal_decode(body, &r, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
        return;
    }
    struct buf text;
    buf_init(&text, TEXT_MAX);
    FUZZ_CHECK(peer_refusal_encode(&r, &text) == 0);
    FUZZ_CHECK(peer_refusal_decode(slice_of(text.data, text.len), &again, &err) == 0);
    FUZZ_CHECK(again.code == r.code && again.configuration_index == r.configuration_index);
    buf_release(&text);
}

/* An append whose entries are right but for what stands in `damage`: pairs of place and new byte.
 * No fuzzer finds a CRC32C by itself. */
static void fuzz_entries(const uint8_t *damage, size_t size)
{
    struct entry *entries[3];
    struct buf text;
    struct err err = {};
    for (size_t i = 0; i < 3; i++) {
        uint8_t payload[8] = {(uint8_t)i};
        entries[i] = entry_new(i == 1 ? RAFT_NOOP : RAFT_NORMAL, payload, i * 4);
        entry_place(entries[i], 8 + i, 2 + i);
    }
    struct peer_message m = {.message = {.type = RAFT_APPEND,
                                         .from = 1,
                                         .to = 2,
                                         .term = 5,
                                         .prev_index = 7,
                                         .prev_term = 2,
                                         .entry_count = 3},
                             .entries = entries},
                        back;
    buf_init(&text, TEXT_MAX);
    FUZZ_CHECK(peer_message_encode(&m, &text) == 0);
    for (size_t i = 0; i + 2 < size; i += 3)
        text.data[((size_t)damage[i] << 8 | damage[i + 1]) % text.len] = damage[i + 2];
    int code = peer_message_decode(slice_of(text.data, text.len), &back, &err);
    if (code == 0)
        peer_message_release(&back);
    else
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
    for (size_t i = 0; i < 3; i++)
        entry_unref(entries[i]);
    buf_release(&text);
}

static void fuzz_commit_header(struct slice value)
{
    char again[COMMIT_HEADER_BYTES];
    uint64_t term, index, same_term, same_index;
    char *text = mem_zalloc(value.len + 1);
    memcpy(text, value.data, value.len);
    if (commit_header_parse(text, &term, &index)) {
        FUZZ_CHECK(strspn(text, "0123456789:") == strlen(text));
        snprintf(again, sizeof(again), "%" PRIu64 ":%" PRIu64, term, index);
        FUZZ_CHECK(commit_header_parse(again, &same_term, &same_index));
        FUZZ_CHECK(same_term == term && same_index == index);
    }
    mem_free(text);
}

/* The checksum is appended, because no mutation would find it. */
static void fuzz_term_history(struct slice value)
{
    struct term_history h, again;
    char encoded[TERM_HISTORY_BYTES], *text = mem_zalloc(value.len + HEX64_BYTES);
    memcpy(text, value.data, value.len);
    hex64(hash64(text, value.len, 1), text + value.len);
    term_history_decode(text, 1, &h);
    term_history_encode(&h, 1, encoded);
    term_history_decode(encoded, 1, &again);
    FUZZ_CHECK(again.count == h.count && again.last == h.last);
    FUZZ_CHECK(!term_history_conflicts(&h, &again));
    mem_free(text);
}

static void fuzz_timings(struct slice value)
{
    const struct digest cluster = {};
    struct timing_row row;
    char first[PEER_TIMINGS_BYTES], second[PEER_TIMINGS_BYTES];
    char *text = mem_zalloc(HEX128_BYTES + value.len);
    hex128(cluster, text);
    memcpy(text + HEX128_BYTES - 1, value.data, value.len);
    if (peer_timings_read(text, cluster, &row)) {
        peer_timings_write(cluster, &row, first);
        FUZZ_CHECK(peer_timings_read(first, cluster, &row));
        peer_timings_write(cluster, &row, second);
        FUZZ_CHECK(strcmp(first, second) == 0);
    }
    mem_free(text);
}

/* The allocation ends with the text, so that a read beyond it is found. */
static char *text_of(struct slice value)
{
    char *text = mem_zalloc(value.len + 1);
    memcpy(text, value.data, value.len);
    return text;
}

static void fuzz_incarnation(struct slice value)
{
    char *text = text_of(value), encoded[INCARNATION_BYTES];
    const struct incarnation i = incarnation_decode(text);
    const struct incarnation again = incarnation_decode(incarnation_encode(&i, encoded));
    FUZZ_CHECK(memcmp(&i, &again, sizeof(i)) == 0);
    static struct copy_table table;
    static const struct raft_configuration members = {.count = 1, .members = {{.id = 1}}};
    copy_table_learn_moves(&table, &i, 2, &members);
    mem_free(text);
}

static void recode_copies(const char *text, struct buf *out)
{
    static struct copy_table table;
    const struct digest cluster = {.hi = 1, .lo = 2};
    buf_init(out, COPY_TABLE_BYTES);
    copy_table_decode(text, cluster, 3, &table);
    copy_table_encode(&table, cluster, 3, out);
}

/* The input is decoded as it is, and then with its checksum. */
static void fuzz_copy_table(struct slice value)
{
    struct buf first, second;
    char *text = text_of(value);
    const size_t len = strlen(text);
    char *summed = mem_alloc(len + HEX64_BYTES + 1);
    snprintf(summed, len + HEX64_BYTES + 1, "%s%016" PRIx64 "\n", text, hash64(text, len, 0));
    recode_copies(text, &first);
    buf_release(&first);
    recode_copies(summed, &first);
    recode_copies((const char *)first.data, &second);
    fuzz_check_same(&first, &second);
    buf_release(&second);
    buf_release(&first);
    mem_free(summed);
    mem_free(text);
}

static void fuzz_host_list(struct slice value)
{
    struct host_list list, again;
    char *text = text_of(value), encoded[HOST_LIST_BYTES];
    host_list_decode(text, &list);
    host_list_decode(host_list_encode(&list, encoded), &again);
    FUZZ_CHECK(again.count == list.count);
    for (uint32_t i = 0; i < list.count; i++)
        FUZZ_CHECK(again.items[i].id == list.items[i].id &&
                   strcmp(again.items[i].host, list.items[i].host) == 0);
    mem_free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    switch (fuzz_choose(&data, &size)) {
    case 'm': fuzz_message(slice_of(data, size)); break;
    case 'h': fuzz_hello(slice_of(data, size)); break;
    case 'r': fuzz_refusal(slice_of(data, size)); break;
    case 'c': fuzz_commit_header(slice_of(data, size)); break;
    case 't': fuzz_term_history(slice_of(data, size)); break;
    case 's': fuzz_timings(slice_of(data, size)); break;
    case 'i': fuzz_incarnation(slice_of(data, size)); break;
    case 'o': fuzz_copy_table(slice_of(data, size)); break;
    case 'l': fuzz_host_list(slice_of(data, size)); break;
    case 'e': fuzz_entries(data, size); break;
    default: return -1;
    }
    return 0;
}
