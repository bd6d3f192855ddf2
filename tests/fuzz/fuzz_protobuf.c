/* Protobuf: what is read and written again is read as the same. */
#include <stddef.h>

#include "lib/net/grpc/protobuf.h"
#include "tests/fuzz/fuzz.h"

struct sample {
    uint64_t number;
    struct protobuf_optional optional;
    bool flag;
    struct slice bytes, text;
};
static const struct protobuf_field fields[] = {
    PROTOBUF_FIELD(1, UINT, sample, number), PROTOBUF_FIELD(2, OPTIONAL, sample, optional),
    PROTOBUF_FIELD(3, BOOL, sample, flag), PROTOBUF_FIELD(4, BYTES, sample, bytes),
    PROTOBUF_FIELD(5, STRING, sample, text)};
static const struct protobuf_message message = PROTOBUF_MESSAGE(fields);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct sample first = {}, second = {};
    struct err err = {};
    struct buf once, twice;
    int code = protobuf_decode(slice_of(data, size), &message, &first, &err);
    if (code != 0) {
        fuzz_check_error(code, ERR_BAD_REQUEST, &err);
        return 0;
    }
    buf_init(&once, size + 64);
    buf_init(&twice, size + 64);
    FUZZ_CHECK(protobuf_encode(&message, &first, &once) == 0);
    FUZZ_CHECK(protobuf_decode(slice_of(once.data, once.len), &message, &second, &err) == 0);
    FUZZ_CHECK(protobuf_encode(&message, &second, &twice) == 0);
    fuzz_check_same(&once, &twice);
    buf_release(&once);
    buf_release(&twice);
    return 0;
}
