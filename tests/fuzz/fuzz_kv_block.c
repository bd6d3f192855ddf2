/* A block of events: whatever the decoder accepts, the encoder must produce byte for byte. */
#include "lib/store/state/kv_block.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct kv_unpacker unpacker;
    static struct kv_packer packer;
    struct kv_event e;
    int code;
    kv_unpacker_init(&unpacker, slice_of(data, size));
    kv_packer_clear(&packer);
    while ((code = kv_unpacker_next(&unpacker, &e)) == 0) {
        uint8_t body[KV_BODY_BYTES_MAX];
        FUZZ_CHECK(kv_packer_fill(&packer, &e.now.row, slice_of(body, kv_body_encode(&e, body)),
                                  KV_FILL_ALL));
    }
    FUZZ_CHECK(code == ERR_CORRUPT || (code == ERR_NOT_FOUND && packer.len == size));
    FUZZ_CHECK(packer.len == 0 || memcmp(packer.block, data, packer.len) == 0);
    return 0;
}
