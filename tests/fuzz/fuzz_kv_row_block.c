/* A block of rows: no access is unsafe, and in a block that passes the check, all ways to a row agree. */
#include "lib/store/state/kv_digest.h"
#include "lib/store/state/kv_rows.h"
#include "tests/fuzz/fuzz.h"

static void payload_check(const struct kv_row_unpacker *u)
{
    static uint8_t key[LIMIT_KEY_BYTES], encoded[KV_SORTED_KEY_BYTES];
    struct kv_stored s, again;
    struct buf payload;
    if (u->table >= KV_TABLES || !kv_payload_decode(u->table, u->key, u->payload, key, &s))
        return;
    if (u->table == KV_TABLE_LANDMARKS) {
        FUZZ_CHECK(slice_compare(kv_landmark_encode(s.row.key, s.row.version, encoded), u->key) ==
                   0);
        return;
    }
    buf_init(&payload, KV_ROW_BLOCK_BYTES_MAX);
    FUZZ_CHECK(kv_payload_encode(u->table, &s, &payload) == 0);
    FUZZ_CHECK(
        kv_payload_decode(u->table, u->key, slice_of(payload.data, payload.len), key, &again));
    FUZZ_CHECK(again.value_id == s.value_id &&
               digest_equal(kv_stored_digest(&again), kv_stored_digest(&s)));
    buf_release(&payload);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct kv_row_unpacker scan, search;
    const struct slice block = slice_of(data, size);
    size_t before = 0;
    if (kv_row_unpacker_init(&scan, block) != 0 || kv_row_unpacker_init(&search, block) != 0)
        return 0;
    const bool whole = kv_row_unpacker_check(&search) == 0;
    for (; kv_row_unpacker_next(&scan) == 0; before = scan.at) {
        payload_check(&scan);
        int code = kv_row_unpacker_seek(&search, scan.key);
        FUZZ_CHECK(!whole ||
                   (code == 0 && search.at == scan.at && slice_compare(search.key, scan.key) == 0));
        code = code ? code : kv_row_unpacker_previous(&search);
        FUZZ_CHECK(!whole || (code == (scan.at ? 0 : ERR_NOT_FOUND) && search.at == before));
    }
    const int code = kv_row_unpacker_last(&search);
    FUZZ_CHECK(!whole || (code == 0 && search.at == before));
    return 0;
}
