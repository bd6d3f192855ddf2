/* The requests of server reflection. A response repeats its request, and has exactly one result. */
#include "lib/api_grpc/reflection.h"
#include "lib/net/grpc/protobuf.h"
#include "tests/fuzz/fuzz.h"

static unsigned count(const struct buf *response, uint32_t number, struct slice *last)
{
    struct slice rest = slice_of(response->data, response->len), value;
    unsigned found = 0;
    for (; protobuf_next(&rest, number, &value); found++)
        *last = value;
    FUZZ_CHECK(rest.len == 0);
    return found;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf out;
    struct err err = {};
    struct slice value = {};
    int code = grpc_reflection_answer(slice_of(data, size), &out, &err);
    if (code != 0) {
        fuzz_check_error(code, size > 4096 ? ERR_TOO_LARGE : ERR_BAD_REQUEST, &err);
    } else {
        unsigned results = 0;
        FUZZ_CHECK(count(&out, 2, &value) == 1 && slice_compare(value, slice_of(data, size)) == 0);
        for (uint32_t number = 4; number <= 7; number++)
            results += count(&out, number, &value);
        FUZZ_CHECK(results == 1);
    }
    buf_release(&out);
    return 0;
}
