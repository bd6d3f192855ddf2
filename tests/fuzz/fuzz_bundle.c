/* A bundle of forwarded writes, or the leader's reply to one. The first byte chooses. */
#include "lib/server/forward/bundle_codec.h"
#include "tests/fuzz/fuzz.h"

/* A write that is accepted could be forwarded again. */
static void fuzz_writes(struct slice rest)
{
    struct api_request q;
    struct command storage;
    while (bundle_write_next(&rest, &q, &storage)) {
        struct buf again;
        buf_init(&again, BUNDLE_BYTES);
        bundle_write_append(&q, &again);
        FUZZ_CHECK(again.len > 0);
        buf_release(&again);
    }
}

static void fuzz_reply(struct slice reply)
{
    struct slice results[BUNDLE_WRITES];
    bundle_results_split(reply, results);
    for (size_t i = 0; i < BUNDLE_WRITES; i++) {
        struct decoded_response d;
        if (bundle_result_decode(&(struct api_request){.op = API_PUT}, results[i], &d))
            FUZZ_CHECK(d.response.error || d.response.written->status == 0);
        shard_response_release(&d);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    switch (fuzz_choose(&data, &size)) {
    case 'w': fuzz_writes(slice_of(data, size)); break;
    case 'r': fuzz_reply(slice_of(data, size)); break;
    default: return -1;
    }
    return 0;
}
