/* What clients read in format 3: replies, lines of a watch, and lines of a dump. Every decoder gets
 * every input. */
#include "lib/base/mem.h"
#include "lib/json/api_write.h"
#include "lib/json/client_auth.h"
#include "lib/json/client_indexes.h"
#include "lib/json/client_items.h"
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
    struct json_writer *w = JSON_TO(&text);
    json_write(w, JSON_OPEN_OBJECT);
    reply_item_fields(w, item);
    FUZZ_CHECK(json_end(w) == 0);
    FUZZ_CHECK(
        field_stream_decode(slice_of(text.data, text.len), dump_line_read, &again, nullptr) == 0);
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
    struct item_fields fields;
    struct api_page page;
    struct reply_lost lost;
    struct reply_item item;
    struct reply_txn txn;
    struct reply_found found;
    struct reply_leases leases;
    struct reply_events events;
    struct reply_auth auth;
    struct reply_indexes indexes;
    uint64_t version;
    bool created;
    char token[REPLY_TOKEN_BYTES];
    int64_t number;
    if (accepted(item_stream_parse(text, &fields, &err))) {
        const enum item_origin origin = item_stream_origin(&fields);
        if (origin != ITEM_OF_NOTHING && item_stream_decode(&fields, origin, &item, &err) == 0) {
            item.has_value = true; /* load stores a missing value as an empty one */
            check_round_trip(&item);
        }
        item_fields_release(&fields);
    }
    if (accepted(reply_txn_decode(text, &txn, &err)))
        reply_txn_release(&txn);
    if (accepted(reply_found_decode(text, &found, &err)))
        reply_found_release(&found);
    if (accepted(reply_leases_decode(text, &leases, &err)))
        reply_leases_release(&leases);
    if (accepted(reply_events_decode(text, &events, &err)))
        reply_events_release(&events);
    if (accepted(api_page_decode(text, &page, &err))) {
        reply_events_take_page(&events, &page);
        reply_events_release(&events);
        api_page_release(&page);
    }
    if (accepted(reply_lost_decode(text, &lost, &err))) {
        reply_events_release(&lost.events);
        mem_free(lost.next);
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
