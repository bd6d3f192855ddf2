/* What clients read in format 3: replies, lines of a watch, and lines of a dump. Every decoder gets
 * every input. */
#include "lib/base/mem.h"
#include "lib/json/client_auth.h"
#include "lib/json/client_indexes.h"
#include "lib/json/client_replies.h"
#include "lib/json/item_stream.h"
#include "tests/fuzz/fuzz.h"

static struct err err;

static bool accepted(int code)
{
    if (code != 0)
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
    return code == 0;
}

static void check_round_trip(struct reply_item *item)
{
    struct reply_item again;
    struct buf text;
    buf_init(&text, 8 << 20);
    FUZZ_CHECK(buf_append_byte(&text, '{') == 0 && reply_item_encode(item, &text) == 0 &&
               buf_append_byte(&text, '}') == 0);
    FUZZ_CHECK(dump_line_decode(slice_of(text.data, text.len), &again, nullptr) == 0);
    fuzz_check_same(&item->key, &again.key);
    fuzz_check_same(&item->value, &again.value);
    FUZZ_CHECK(item->version == again.version && item->lease == again.lease);
    reply_item_release(&again);
    reply_item_release(item);
    buf_release(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice text = slice_of(data, size);
    struct reply_item item;
    struct reply_txn txn;
    struct reply_found found;
    struct reply_leases leases;
    struct reply_events events;
    struct reply_auth auth;
    struct reply_indexes indexes;
    uint64_t version;
    bool created;
    char *cursor, token[REPLY_TOKEN_BYTES];
    int64_t number;
    if (item_stream_decode(text, item_stream_origin(text), &item, &err) == 0) {
        item.has_value = true; /* load stores a missing value as an empty one */
        check_round_trip(&item);
    }
    if (accepted(reply_txn_decode(text, &txn, &err)))
        reply_txn_release(&txn);
    if (accepted(reply_found_decode(text, &found, &err)))
        reply_found_release(&found);
    if (accepted(reply_leases_decode(text, &leases, &err)))
        reply_leases_release(&leases);
    if (accepted(reply_events_decode(text, &events, &err)))
        reply_events_release(&events);
    if (accepted(reply_page_decode(text, &events, &cursor, &err))) {
        reply_events_release(&events);
        mem_free(cursor);
    }
    for (enum reply_auth_kind kind = REPLY_CALLER; kind <= REPLY_TOKENS; kind++)
        if (accepted(reply_auth_decode(text, kind, &auth, &err)))
            reply_auth_release(&auth);
    for (int single = 0; single < 2; single++)
        if (accepted(reply_indexes_decode(text, single, &indexes, &err)))
            reply_indexes_release(&indexes);
    accepted(reply_index_change_decode(text, &version, &created, &err));
    accepted(reply_token_decode(text, token, &err));
    request_txn_writes(text);
    reply_txn_version(text, &(uint64_t){}, nullptr);
    reply_integer(text, &number);
    return 0;
}
