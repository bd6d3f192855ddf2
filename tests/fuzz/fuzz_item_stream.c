/* The input of raftkv-ctl load. The first byte chooses the size of its pieces, which must not affect the result. */
#include "lib/base/hash.h"
#include "lib/json/item_stream.h"
#include "tests/fuzz/fuzz.h"

enum { ITEM_BYTES = 2000 };

/* Returns a hash of the items, of their lines, of the numbers of dumps, and of the error. */
static uint64_t split(const uint8_t *data, size_t size, size_t piece_bytes)
{
    struct item_stream s;
    struct err err = {};
    struct slice item;
    uint64_t hash = 0;
    int code = 0;
    item_stream_init(&s, ITEM_BYTES);
    for (size_t at = 0; code == 0 && at < size; at += piece_bytes) {
        struct slice rest = slice_of(data + at, size - at < piece_bytes ? size - at : piece_bytes);
        while ((code = item_stream_next(&s, &rest, &item, &err)) == 0 && item.len > 0) {
            FUZZ_CHECK(item.data[0] == '{' && item.len <= ITEM_BYTES && s.item_line <= s.line);
            struct item_fields fields;
            struct item_details details = {};
            int verdict = item_stream_parse(item, &fields, &err);
            if (verdict == 0) {
                verdict = item_stream_details(&fields, &details, &err);
                item_fields_release(&fields);
            }
            FUZZ_CHECK(verdict == 0 || verdict == ERR_BAD_REQUEST);
            hash = hash64(item.data, item.len,
                          hash + s.item_line + details.ttl_ms + details.expires_ms);
        }
    }
    code = code ? code : item_stream_end(&s, &err);
    FUZZ_CHECK(code == 0 || code == ERR_BAD_REQUEST || code == ERR_TOO_LARGE);
    item_stream_release(&s);
    return hash + (uint64_t)code + (s.dumps_begun << 8) + (s.dumps_ended << 32);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const size_t piece_bytes = 1 + (size_t)fuzz_choose(&data, &size);
    FUZZ_CHECK(split(data, size, piece_bytes) == split(data, size, size + 1));
    FUZZ_CHECK(item_stream_look(slice_of(data, size)) != LOOKS_BASE64 || size > 0);
    return 0;
}
